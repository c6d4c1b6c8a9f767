//! `meshctl capacity`: whether the live mesh survives each loss, and how large a new one has to be.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, or_dash, table};
use meshctl_client::values::{counted, duration_ms};
use meshctl_client::voters::{too_few_without, voters};
use meshctl_client::{sites, survey};
use pop_core::capacity::{self, Demand, Forecast, Plan, PopLoad, UnitCosts};
use proto::control::CapacityQuestion;
use proto::control::pop_question::About;
use serde::Serialize;
use serde_json::json;

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Capacity {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// A loss also fails if its last re-INVITE would take longer than this
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, default_value = "15s")]
    recovery: u64,
    /// Also list the loss of each member of a site; it is listed anyway if the mesh would not survive it
    #[arg(long)]
    members: bool,
}

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Size a new mesh that survives the loss of a region; needs no mesh
    #[command(
        after_help = "Example:\n  meshctl capacity plan --calls 20000 --hold 180s --regions 3 --transcoded 10%"
    )]
    Plan(PlanOptions),
}

#[derive(clap::Args)]
pub(crate) struct PlanOptions {
    /// Concurrent calls at the peak
    #[arg(long)]
    calls: u32,
    /// Mean length of a call
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, default_value = "180s")]
    hold: u64,
    /// Regions of equal size
    #[arg(long, default_value_t = 3)]
    regions: u32,
    /// Sites of equal size in all regions together [default: one in each region]
    #[arg(long)]
    sites: Option<u32>,
    /// POP processes in all regions together [default: as few as signaling and --host-cores allow]
    #[arg(long)]
    pops: Option<u32>,
    /// Cores of the largest host that you would use
    #[arg(long, value_name = "N", default_value_t = 64)]
    host_cores: u32,
    /// Share of the calls that are transcoded
    #[arg(long, value_name = "PERCENT", value_parser = share, default_value = "0%")]
    transcoded: f64,
    /// Share of the calls whose legs are at two POPs
    #[arg(long, value_name = "PERCENT", value_parser = share, default_value = "100%")]
    across_pops: f64,
    /// Time in which all re-INVITEs are to be sent after the loss
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, default_value = "15s")]
    recovery: u64,
    /// TOML file with your hardware's unit costs; its keys are those of `costs` in the JSON output
    #[arg(long, value_name = "FILE")]
    costs: Option<PathBuf>,
}

fn share(text: &str) -> Result<f64, String> {
    let percent = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
    percent.map(|percent: f64| percent / 100.0).ok_or_else(|| "write 0% to 100%".to_owned())
}

pub(crate) fn plan(options: &PlanOptions, printer: &Printer) -> Result<()> {
    let &PlanOptions { calls, regions, sites, pops, host_cores, transcoded, across_pops, .. } =
        options;
    let [hold, recovery] = [options.hold, options.recovery].map(Duration::from_millis);
    let costs: UnitCosts = match &options.costs {
        Some(path) => toml::from_str(&meshctl_client::text::read(path)?)
            .with_context(|| format!("--costs {}", path.display()))?,
        None => UnitCosts::default(),
    };
    let plan = capacity::plan(
        &Demand {
            calls,
            hold,
            regions,
            pops,
            sites,
            host_cores,
            transcoded,
            across_pops,
            recovery,
        },
        &costs,
    )?;
    let warning = find_bottleneck(&plan, recovery, host_cores);
    let mut text = format!(
        "{calls} calls of {} s on hosts with up to {host_cores} cores. {:.0}% are transcoded, and {:.0}% cross POPs \
         and count at both.\n\n",
        hold.as_secs(),
        transcoded * 100.0,
        across_pops * 100.0,
    );
    text += &describe_plan(&plan, regions, recovery);
    text += &describe_hosts(&plan);
    text.extend(warning.iter().map(|warning| format!("Warning: {warning}\n")));
    printer.screen(&json!({ "plan": plan, "costs": costs, "warning": warning }), &text)?;
    Ok(())
}

fn describe_plan(plan: &Plan, regions: u32, recovery: Duration) -> String {
    let ports = plan
        .media_ports_per_pop
        .map_or("too many: set [media] shared_port".into(), |ports| format!("{ports:.0}"));
    format!(
        "{} POP processes, {} in each of {regions} regions, for {:.1} new calls per second.\n\
         Each needs this to carry its share after the loss of a region:\n\n  \
         [limits] max_calls  {:.0} ({:.0} in use before the loss)\n  \
         cores               {:.0}\n  \
         memory              {:.0} MiB\n  \
         media ports         {ports}\n  \
         bandwidth each way  {:.0} Mbit/s to carriers, {:.0} Mbit/s to other POPs\n\n\
         To move {:.0} legs in {} s, a region's carriers must together accept {:.0} INVITEs per second\n\
         (failover.invites_per_second of their trunks), unless the POPs use IP failover.\n",
        plan.pops,
        plan.pops / regions,
        plan.calls_per_second,
        plan.max_calls,
        plan.calls_per_pop.ceil(),
        plan.cores_per_pop,
        plan.memory_mib_per_pop,
        plan.carrier_mbit_per_pop.ceil(),
        plan.overlay_mbit_per_pop.ceil(),
        plan.legs_to_move,
        recovery.as_secs(),
        plan.carrier_invites_per_second.ceil(),
    )
}

fn describe_hosts(plan: &Plan) -> String {
    let &Plan { pops, sites, hosts_per_site, pops_per_host, .. } = plan;
    let of_host = |per_pop: f64| (per_pop * f64::from(pops_per_host)).ceil();
    format!(
        "\n{} hosts: {sites} sites of {}, with {} at each site. Each host has\n\n  \
         POP processes       {pops_per_host} (meshctl up --members)\n  \
         cores               {}\n  \
         memory              {} GiB\n  \
         bandwidth each way  {} Mbit/s\n",
        u64::from(sites) * u64::from(hosts_per_site),
        counted(pops / sites, "member"),
        counted(hosts_per_site, "host"),
        of_host(plan.cores_per_pop),
        of_host(plan.memory_mib_per_pop / 1_024.0),
        of_host(plan.carrier_mbit_per_pop + plan.overlay_mbit_per_pop),
    )
}

fn find_bottleneck(plan: &Plan, recovery: Duration, host_cores: u32) -> Option<String> {
    let cores = host_cores.min(capacity::MEDIA_THREADS_MAX + 1);
    let recovery = recovery.as_secs_f64();
    let problem = match plan.takeover_seconds_min {
        _ if plan.signaling_load >= 1.0 => "cannot take the new calls".to_owned(),
        seconds if seconds > recovery => format!("need {seconds:.0} s for the move"),
        seconds if plan.signaling_load + seconds / recovery > 1.0 => {
            "refuse new calls during the move".to_owned()
        }
        _ if plan.cores_per_pop > cores.into() => {
            return Some(format!(
                "each POP needs more than the {cores} cores that it can use. Raise --pops."
            ));
        }
        _ => return None,
    };
    Some(format!("the signaling threads of so few POPs {problem}. Raise --pops."))
}

#[derive(Serialize)]
struct Loss {
    what: String,
    pops: BTreeSet<String>,
    /// Empty if the mesh survives it.
    problems: Vec<String>,
    #[serde(flatten)]
    forecast: Forecast,
}

impl Loss {
    fn new(
        what: String,
        pops: BTreeSet<String>,
        loads: &BTreeMap<String, PopLoad>,
        recovery: f64,
    ) -> Self {
        let forecast = capacity::forecast(loads, &pops);
        let Forecast { calls_without_room: no_room, calls_without_standby: no_standby, .. } =
            forecast;
        let full = forecast.survivors.iter().filter(|(_, survivor)| survivor.is_full);
        let full = Vec::from_iter(full.map(|(pop, _)| pop.as_str())).join(", ");
        let mut problems = Vec::from_iter(
            forecast.survivors.is_empty().then(|| "no POP would be left".to_owned()),
        );
        problems.extend((no_room > 0).then(|| {
            format!("{no_room} calls would find no room: raise max_calls, max_cost or the media ports of {full}")
        }));
        problems.extend((no_standby > 0).then(|| {
            format!("{no_standby} calls have no surviving standby that their carrier accepts: see `meshctl drills preview`")
        }));
        problems.extend(forecast.seconds.iter().filter(|(_, seconds)| **seconds > recovery).map(|(trunk, seconds)| {
            format!("the re-INVITEs to {trunk} would take {seconds:.0} s: raise its failover.invites_per_second, or use IP failover")
        }));
        Self { what, pops, problems, forecast }
    }

    fn row(&self) -> Vec<String> {
        let Forecast {
            calls_affected,
            calls_without_room,
            calls_without_standby,
            survivors,
            seconds,
        } = &self.forecast;
        let loads = survivors.iter().map(|(pop, it)| (100 * it.calls / it.max_calls.max(1), pop));
        let fullest = loads.max().map(|(percent, pop)| format!("{pop} {percent}%"));
        let slowest = seconds.iter().max_by(|left, right| left.1.total_cmp(right.1));
        vec![
            self.what.clone(),
            calls_affected.to_string(),
            (calls_without_room + calls_without_standby).to_string(),
            or_dash(fullest.unwrap_or_default()),
            or_dash(
                slowest
                    .map(|(trunk, seconds)| format!("{trunk} {seconds:.1} s"))
                    .unwrap_or_default(),
            ),
            if self.problems.is_empty() { "yes" } else { "NO" }.to_owned(),
        ]
    }
}

pub(crate) async fn run(options: Capacity, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let pops = survey::pops(mesh).await?;
    anyhow::ensure!(!pops.is_empty(), "there is no live POP: see `meshctl pops list`");
    let ask =
        async |pop: &str| survey::read(mesh, pop, About::Capacity(CapacityQuestion {}), 0).await;
    let mut loads = BTreeMap::new();
    for (pop, load) in survey::each(&pops, ask).await {
        // Without all POPs a loss could look safe.
        let load = load.with_context(|| format!("cannot compute the capacity without {pop}"))?;
        loads.insert(pop, load);
    }
    let recovery = options.recovery as f64 / 1e3;
    let mut losses = Vec::new();
    let mut regions: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let mut sites: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let all = sites::fetch_pops(mesh).await?;
    for pop in all.iter().filter(|pop| loads.contains_key(&pop.pop_id)) {
        let id = &pop.pop_id;
        regions.entry(&pop.region).or_default().insert(id.clone());
        let loss = Loss::new(format!("POP {id}"), [id.clone()].into(), &loads, recovery);
        if !pop.site.is_empty() {
            sites.entry(&pop.site).or_default().insert(id.clone());
        }
        let is_listed = pop.site.is_empty() || options.members || !loss.problems.is_empty();
        losses.extend(is_listed.then_some(loss));
    }
    let of_site = |(site, lost)| Loss::new(format!("site {site}"), lost, &loads, recovery);
    losses.extend(sites.into_iter().map(of_site));
    let voters = voters(mesh).await?;
    for (region, lost) in regions {
        let mut loss = Loss::new(format!("region {region}"), lost, &loads, recovery);
        loss.problems.extend(too_few_without(region, &voters));
        losses.push(loss);
    }
    let head = ["LOSS", "CALLS AFFECTED", "CALLS LOST", "FULLEST POP", "SLOWEST TRUNK", "SURVIVES"];
    let mut text = table(&head, &Vec::from_iter(losses.iter().map(Loss::row)));
    for Loss { what, problems, .. } in &losses {
        text.extend(problems.iter().map(|problem| format!("{what}: {problem}\n")));
    }
    let survives = losses.iter().all(|loss| loss.problems.is_empty());
    printer.screen(&json!({ "survives": survives, "losses": losses }), &text)?;
    Ok(if survives { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
