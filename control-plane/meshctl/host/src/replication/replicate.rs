//! `meshctl desk replicate`.
//!
//! desk stays on SQLite until desk.toml changes, in one step after the copy was verified. The other hosts' instances
//! wait until the settings are stored in the copy, which follows that step. Each step can be repeated.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;
use mesh_host::diagnosis::facts::ReplicationStatus;
use meshctl_client::table::{Printer, note};
use serde_json::json;

use super::checks::{self, Inspection, Plan};
use crate::config::{Config, Host, Layout, Port, Replication, Role};
use crate::hosts::add::{self, Add};
use crate::hosts::database::check_residency;
use crate::hosts::inventory::{Entry, Inventory};
use crate::up::database::certificates::{self, Keys};
use crate::up::database::cluster::Cluster;
use crate::up::database::status::{self, Status};
use crate::up::database::{SHARED_ENVIRONMENT, await_desk, run_desk, services};
use crate::up::storage::DeskConfig;
use crate::up::{self, Run};

const CLOCK_TOLERANCE_MS: i64 = 2_000;
/// Each standby copies the whole database.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Args)]
#[command(after_help = "Example, on the first of three hosts:
  meshctl desk replicate --host-name eu.voice.example.com

It checks all hosts and takes a backup first, and can be repeated. See `meshctl docs replicate`.")]
pub struct Replicate {
    /// DNS name that leads to this host alone, unless it has one; its POP then restarts
    #[arg(long, value_name = "NAME", value_parser = crate::up::flags::name)]
    host_name: Option<String>,
    /// Print the commands for the other hosts, instead of running them there with ssh
    #[arg(long)]
    no_ssh: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(args: &Replicate, printer: &Printer) -> Result<()> {
    let own = add::load_own()?;
    let _lock = up::lock(&own.layout)?;
    let mut run = Run::new(own, printer)?;
    let inventory = Inventory::fetch(&run.mesh()?).await?;
    let hosts = choose_hosts(&run.host, &inventory)?;
    let id = run.host.settings.id.clone();
    let others = Vec::from_iter(hosts.iter().copied().filter(|host| host.id != id));
    let is_switched =
        Config::read(&run.host.layout, Role::Desk)?.text("replication.host").is_some();
    let planned = args.check(&run.host, &hosts, printer).await.context("nothing was changed")?;
    if run.host.settings.replication.is_none() {
        args.confirm(&hosts)?;
    }
    if !is_switched {
        take_backup(&run.host, printer)?;
        certificates::create_ca(&run.host.layout)?;
        share_variables(&run.host)?;
    }
    // Another host's copy is outdated until the first host has switched to it.
    let is_first = !run.host.is_replicated();
    if !is_first {
        await_desk(&run.host).context("nothing was changed")?;
    }
    Keys::issue(planned.settings.addresses().advertised(), false)?.install(&planned)?;
    add::create_forwarding_key(&planned)?;
    run.host = planned;
    run.host.settings.forwards = true;
    run.converge().await?;
    run.wait_for_certificates().await?;
    args.set_up(&mut run, &others, printer).await?;
    if !is_switched {
        copy(&mut run, printer).await?;
    }
    if is_first {
        switch(&mut run, printer).await?;
    }
    printer.hint("waiting for desk on each host");
    run_desk(&run.host, &["wait", "--all"]).context("correct this, then run the command again")?;
    printer.hint("deleting the SQLite database");
    run_desk(&run.host, &["delete-originals"])?;
    report(&run.host, &hosts, printer).await
}

/// Returns the hosts with the votes of the control plane.
fn choose_hosts<'a>(own: &Host, inventory: &'a Inventory) -> Result<Vec<&'a Entry>> {
    ensure!(own.has_workspace(), "this host has no workspace: run this on the host with desk");
    let votes = |host: &&Entry| host.control.as_ref().is_some_and(|node| node.is_voter);
    let hosts = Vec::from_iter(inventory.hosts.iter().filter(votes));
    ensure!(
        hosts.len() == ReplicationStatus::HOSTS && hosts.iter().any(|it| it.id == own.settings.id),
        "this needs exactly three hosts that are voters in `meshctl hosts list`, and there are {}: see `meshctl docs hosts`",
        hosts.len()
    );
    for Entry { id, url, is_alive, .. } in hosts.iter().filter(|it| it.id != own.settings.id) {
        ensure!(*is_alive, "{id} is lost: start or replace it first");
        ensure!(
            !url.is_empty(),
            "{id} serves no browsers: add it again with `meshctl hosts add {id} --name NAME`"
        );
    }
    Ok(hosts)
}

fn name_of(host: &Entry) -> Result<String> {
    // It comes from that host's POP, and must not become an option of ssh.
    let url = host.url.parse::<url::Url>()?;
    up::flags::name(url.host_str().unwrap_or_default())
        .with_context(|| format!("{} has no valid name", host.id))
}

fn run_on(host: &Entry, command: &str, input: &str, errors: Stdio) -> Result<Output> {
    let login = format!("root@{}", name_of(host)?);
    let fix = "add --no-ssh, which prints the commands for the other hosts";
    let mut ssh = Command::new("ssh");
    ssh.args([&login, command]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors);
    let mut child =
        ssh.spawn().with_context(|| format!("ssh cannot be run: install it, or {fix}"))?;
    // If ssh has ended already, its status says why.
    let _closed = child.stdin.take().map(|mut pipe| pipe.write_all(input.as_bytes()));
    let output = child.wait_with_output()?;
    ensure!(
        output.status.code() != Some(255),
        "`ssh {login}` has failed: let root log in there, or {fix}\n{}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(output)
}

fn inspect(host: &Entry, plan: &Plan) -> Result<()> {
    let sent_ms = Timestamp::now().as_millisecond();
    let output =
        run_on(host, "meshctl desk inspect", &serde_json::to_string(plan)?, Stdio::piped())?;
    ensure!(
        output.status.code() != Some(2),
        "it has an older Voxmesh: install {} there",
        plan.version
    );
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", errors.trim().replace("meshctl: ", ""));
    // A login script may print something first.
    let printed = String::from_utf8_lossy(&output.stdout);
    let Inspection { unix_ms } = serde_json::from_str(printed.lines().last().unwrap_or_default())?;
    let allowed =
        sent_ms - CLOCK_TOLERANCE_MS..Timestamp::now().as_millisecond() + CLOCK_TOLERANCE_MS;
    ensure!(
        allowed.contains(&unix_ms),
        "its clock differs from this host's by over 2 s: run NTP on both"
    );
    Ok(())
}

fn check_storage(layout: &Layout) -> Result<()> {
    let config = DeskConfig::load(layout)?;
    ensure!(
        !config.has_postgres(),
        "desk has a PostgreSQL database already: add instances as `meshctl docs postgresql` describes"
    );
    ensure!(
        !config.has_recordings_in_directory()
            && (config.has_recordings() || !layout.has_default_recordings()),
        "the recordings are in a directory, which the other hosts cannot read: first move them to a bucket, as \
         `meshctl docs replicate#recordings` describes"
    );
    Ok(())
}

impl Replicate {
    /// Returns this host with the settings that it is to have.
    async fn check(&self, own: &Host, hosts: &[&Entry], printer: &Printer) -> Result<Host> {
        let mut planned = own.clone();
        let settings = &mut planned.settings;
        let id = &own.settings.id;
        let name = settings.name();
        settings.host_name = self.host_name.clone().or(settings.host_name.take());
        ensure!(
            settings.own_name() != name,
            "{name} will lead to all three hosts, so this one needs a name of its own: create the DNS record, and \
             add --host-name {id}.{name}"
        );
        if settings.host_name != own.settings.host_name {
            up::settle(settings, up::Occasion::First, printer)?;
            ensure!(
                settings.addresses().advertised() == own.settings.addresses().advertised(),
                "--host-name does not lead to this host: correct its DNS record"
            );
        }
        check_storage(&own.layout)?;
        let mut members = BTreeMap::new();
        for host in hosts {
            check_residency(&own.layout, &host.id, &host.region)?;
            let address = host.address.parse();
            members.insert(
                host.id.clone(),
                address.with_context(|| format!("{} has no IP address", host.id))?,
            );
        }
        let first = settings.replication.as_ref();
        let postgresql = first.map_or_else(checks::find_postgresql, |it| Ok(it.postgresql));
        let postgresql = postgresql.with_context(|| id.clone())?;
        let mut plan = Plan {
            version: env!("CARGO_PKG_VERSION").into(),
            id: id.clone(),
            replication: Replication { postgresql, members, joins: false, is_preparing: true },
            ports: settings.ports.clone(),
            data_bytes: checks::measure_data(&own.layout)?,
        };
        plan.ports.retain(|port, _| Port::DATABASE.contains(port));
        printer.hint("checking the hosts");
        plan.check(planned.clone(), printer).await.with_context(|| id.clone())?;
        planned.settings.replication.get_or_insert_with(|| plan.replication.clone());
        plan.replication.is_preparing = false;
        for host in hosts.iter().filter(|host| host.id != *id && !self.no_ssh) {
            plan.id.clone_from(&host.id);
            inspect(host, &plan).with_context(|| host.id.clone())?;
        }
        Ok(planned)
    }

    fn confirm(&self, hosts: &[&Entry]) -> Result<()> {
        let places = Vec::from_iter(hosts.iter().map(|it| format!("{} ({})", it.id, it.region)));
        let calls = match self.host_name {
            Some(_) => "--host-name restarts this host's POP, which can end its calls",
            None => "calls and queues continue",
        };
        let warning = format!(
            "Each of {} will hold all of the workspace's data and its keys. The workspace pauses while the data \
             is copied; {calls}.",
            places.join(", ")
        );
        if self.yes {
            note(&warning);
            return Ok(());
        }
        ensure!(std::io::stdin().is_terminal(), "{warning} To agree without a terminal, add --yes");
        let is_agreed = meshctl_client::text::confirm(&format!("{warning} Continue?"))?;
        ensure!(is_agreed, "cancelled: nothing was changed");
        Ok(())
    }

    /// Returns once both standbys follow the primary.
    async fn set_up(&self, run: &mut Run<'_>, others: &[&Entry], printer: &Printer) -> Result<()> {
        let mut lines = String::new();
        for host in others {
            let id = &host.id;
            lines += &format!(
                "\n  meshctl hosts add {id} --keep-regions | ssh root@{} meshctl join -",
                name_of(host)?
            );
            if self.no_ssh {
                continue;
            }
            printer.hint(&format!("setting up {id}"));
            let file = add::prepare(&Add::again(id), run, printer).await?;
            let joined =
                run_on(host, "meshctl join -", &serde_json::to_string(&file)?, Stdio::inherit())?;
            ensure!(
                joined.status.success(),
                "{id} was not set up: correct the problem above, then run the command again"
            );
        }
        let cluster = Cluster::new(&run.host)?;
        if self.no_ssh {
            let members = cluster.etcd_members().await.unwrap_or_default();
            let has_started =
                |host: &&Entry| members.iter().any(|it| it.name == host.id && it.has_started());
            ensure!(
                others.iter().all(has_started),
                "run these lines, then this command again:{lines}"
            );
        }
        printer.hint("waiting for both standbys");
        status::wait(&cluster, CLUSTER_TIMEOUT, Status::is_whole).await.map(drop).or_else(|last| {
            bail!(
                "the standbys do not follow the primary yet:\n{}See `journalctl -u voxmesh-database -u voxmesh-etcd` on each \
                 host, and check that its firewall admits TCP {}, {} and {} from the others. Then run the command again",
                last.table(),
                run.host.port(Port::Postgres),
                run.host.port(Port::Etcd),
                run.host.port(Port::Patroni)
            )
        })
    }
}

fn take_backup(host: &Host, printer: &Printer) -> Result<()> {
    printer.hint("taking a backup");
    let mut command = Command::new(Layout::program(Role::Proxy)?);
    command.arg("backup").arg("--config").arg(host.layout.operator_config());
    if host.settings.backup.is_none() {
        command
            .args(["--keep", "1", "--to"])
            .arg(crate::recovery::home(&host.layout).join("replicate"));
    }
    let status = command.stdout(std::io::stderr()).status().context("meshctl cannot be run")?;
    ensure!(
        status.success(),
        "the backup failed, and nothing was changed: correct the cause above"
    );
    Ok(())
}

/// Moves the variables for a bucket from desk.env to the file that desk shares.
fn share_variables(Host { layout, .. }: &Host) -> Result<()> {
    let path = layout.environment_file(Role::Desk);
    let text = if path.exists() { meshctl_client::text::read(&path)? } else { String::new() };
    let (shared, own): (Vec<_>, Vec<_>) =
        text.split_inclusive('\n').partition(|line| line.trim_start().starts_with("AWS_"));
    if shared.is_empty() {
        return Ok(());
    }
    let file = layout.home(Role::Desk).join(SHARED_ENVIRONMENT);
    let earlier = if file.exists() { Layout::read_owned(&file)? } else { String::new() };
    let name = |line: &str| line.split('=').next().map(|name| name.trim().to_owned());
    let kept = earlier.lines().filter(|old| shared.iter().all(|new| name(new) != name(old)));
    let lines = kept.chain(shared.iter().map(|line| line.trim_end()));
    let text = String::from_iter(lines.map(|line| format!("{line}\n")));
    layout.write(Some(Role::Desk), &file, &text, 0o600)?;
    layout.write(None, &path, &own.concat(), 0o600)
}

/// Leaves desk stopped.
async fn copy(run: &mut Run<'_>, printer: &Printer) -> Result<()> {
    let host = run.host.clone();
    status::switch_over(&Cluster::new(&host)?, &host.settings.id, printer).await?;
    let version = host.settings.replication.as_ref().map_or(0, |it| it.postgresql);
    services::create_database(&host, version)?;
    let mut arguments = vec![format!("--to={}", host.database_url())];
    arguments
        .extend((!DeskConfig::load(&host.layout)?.has_bucket()).then(|| "--with-files".into()));
    run.copy(&arguments, &BTreeMap::new())
}

async fn switch(run: &mut Run<'_>, printer: &Printer) -> Result<()> {
    if let Some(replication) = &mut run.host.settings.replication {
        replication.is_preparing = false;
    }
    // It precedes host.toml, or a later `up` would switch to a copy that is outdated by then.
    run.update_config(Role::Desk)?;
    run_desk(&run.host, &["begin"])
        .context("the workspace is down until you run the command again")?;
    printer.hint("switched desk to the replicated database");
    run.converge().await
}

async fn report(own: &Host, hosts: &[&Entry], printer: &Printer) -> Result<()> {
    let status = Status::fetch(&Cluster::new(own)?).await?;
    let name = own.settings.name();
    let kind = if own.settings.address.is_ipv4() { "A" } else { "AAAA" };
    let records = Vec::from_iter(hosts.iter().map(|it| format!("{name}. {kind} {}", it.address)));
    let mut text = format!(
        "\n{}\nThe workspace now survives the loss of any one host, once its name has these records:\n  {}",
        status.table(),
        records.join("\n  ")
    );
    if Config::read(&own.layout, Role::Desk)?.text("engines.embeddings.path").is_some() {
        text += "\nThe bot has a model, so run `desk model fetch` on the other two hosts.";
    }
    printer.done(&json!({ "hosts": status.hosts, "records": records }), &text)
}
