//! `meshctl calls`

pub(crate) mod export;
mod find;
mod ladder;

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey::pops;
use meshctl_client::table::{Printer, or_dash};
use meshctl_client::voters::{too_few_without, voters};
use meshctl_views::calls::programs::{Loss, Program, live_nodes};
use meshctl_views::calls::quality::CallQuality;
use meshctl_views::calls::{
    CallSurvey, Half, Impact, Missing, Standby, all, fetch_calls, forecast, only_if,
};
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Call {
    /// List live calls and their standby POPs
    List {
        /// Only this POP
        pop: Option<String>,
    },
    /// Find live or ended calls by number, SIP Call-ID or time
    Find(find::Find),
    /// Print exactly one billable CDR for each call of a period, merged from all POPs
    Export(export::Export),
    /// Show the SIP ladder diagram of both legs of a call, with its audio quality
    Ladder {
        /// Call id, SIP Call-ID of either leg, or a number (selects its newest call)
        call: String,
    },
    /// Show a live or recent call: its legs, its audio quality, and which POP or region failures it would
    /// survive
    Show {
        /// Call id, from `meshctl calls list` or a CDR
        call: String,
    },
}

pub(crate) async fn run(command: Call, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Call::List { pop } => list(pop, mesh, printer).await,
        Call::Find(wanted) => find::run(wanted, mesh, printer).await,
        Call::Export(export) => export::from_pops(&export, mesh, printer).await,
        Call::Ladder { call } => ladder::run(&call, mesh, printer).await,
        // Apps identify a call by its CallSid.
        Call::Show { call } => show(call.strip_prefix("CA").unwrap_or(&call), mesh, printer).await,
    }
}

fn guards(half: &Half) -> String {
    let standby = |g: &Standby| format!("{}{}", g.name(), if g.fresh { "" } else { " (not yet)" });
    or_dash(half.standbys.iter().map(standby).collect::<Vec<_>>().join(", "))
}

/// Lists the standby POPs with the age of their checkpoints.
fn checkpoints(half: &Half) -> String {
    let standby = |g: &Standby| match (g.fresh, g.checkpoint_age_seconds) {
        (true, Some(age)) => format!("{} (capsule {age:.0} s old)", g.name()),
        (false, Some(age)) => format!("{} (outdated capsule, {age:.0} s old)", g.name()),
        (true, None) => g.name(),
        (false, None) => format!("{} (not yet)", g.name()),
    };
    or_dash(half.standbys.iter().map(standby).collect::<Vec<_>>().join(", "))
}

fn describe(half: &Half) -> Vec<String> {
    let since = half.moved_from.as_ref().map_or(String::new(), |pop| format!(", before at {pop}"));
    let mut lines = vec![format!(
        "{} at {}{since}: {}, for {:.0} s; guarded by {}",
        half.role,
        half.pop,
        half.phase.replace('_', " "),
        half.age_seconds,
        checkpoints(half)
    )];
    lines.extend(describe_relay(half));
    lines.extend(half.program.iter().map(Program::words));
    lines.extend(forecast::known_obstacle(half).map(|why| format!("It cannot move: {why}")));
    lines
}

fn describe_relay(half: &Half) -> Option<String> {
    let place = match half.kernel_streams.filter(|_| half.phase == "answered")? {
        0 => "user space",
        1 => "the kernel in one direction",
        _ => "the kernel in both directions",
    };
    Some(format!("{} relays its audio in {place}.", half.pop))
}

async fn list(pop: Option<String>, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let CallSurvey { halves, missing, .. } = match pop {
        Some(pop) => fetch_calls(mesh, &pop, "", 0).await?,
        None => all(mesh, &pops(mesh).await?, "").await,
    };
    let row = |half: &Half| {
        let app = half.program.as_ref().map(|program| format!("app/{}", program.app));
        let text = |value: &Option<String>| or_dash(value.clone().unwrap_or_default());
        vec![
            half.call_id.clone(),
            half.pop.clone(),
            half.role.clone(),
            half.phase.clone(),
            text(&half.trunk_in),
            text(&half.trunk_out.clone().or(app)),
            text(&half.peer),
            format!("{:.0}", half.age_seconds),
            half.mos.map_or("-".to_owned(), |mos| format!("{mos:.2}")),
            guards(half),
        ]
    };
    let mut rows: Vec<_> = halves.iter().map(row).collect();
    let mut documents: Vec<_> = halves.iter().map(|half| json!(half)).collect();
    for one in missing {
        documents.push(json!(one));
        rows.push(vec![format!("no answer: {}", one.error), one.pop]);
    }
    let head = ["CALL", "POP", "ROLE", "PHASE", "IN", "OUT", "PEER", "AGE S", "MOS", "GUARDIANS"];
    printer.list(&documents, &head, &rows)
}

/// Finds a call and, while its app has bridged it to another party, the call to that party.
async fn find(mesh: &Mesh, pops: &[(String, String)], call: &str) -> CallSurvey {
    let known = all(mesh, pops, call).await;
    match known.halves.iter().find(|half| half.call_id != call) {
        Some(dialled) => all(mesh, pops, &dialled.call_id).await,
        None => known,
    }
}

async fn show(call: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let pops = pops(mesh).await?;
    let CallSurvey { halves, sounds, missing, .. } = find(mesh, &pops, call).await;
    let gaps: Vec<String> = missing.iter().map(Missing::words).collect();
    if halves.is_empty() && sounds.is_empty() {
        if !gaps.is_empty() {
            bail!("call {call:?} was not found on the POPs that responded. {}", gaps.join(" "));
        }
        bail!("call {call:?} was not found in memory: `meshctl calls find` also searches the CDRs");
    }
    let halves: Vec<&Half> = halves.iter().collect();
    let mut words = Vec::from_iter(halves.iter().copied().flat_map(describe));
    let voters = voters(mesh).await?;
    let nodes = live_nodes(mesh).await?;
    let mut losses = Vec::new();
    let of_pop = |pop| Loss::new(BTreeSet::from([pop]), None, &nodes);
    let at: BTreeSet<&str> = halves.iter().map(|half| half.pop.as_str()).collect();
    losses.extend(at.iter().map(|pop| (format!("POP {pop}"), of_pop(*pop), None)));
    let regions: BTreeSet<&str> = pops
        .iter()
        .filter(|(id, _)| at.contains(id.as_str()))
        .map(|(_, region)| region.as_str())
        .collect();
    for region in regions {
        let of = pops.iter().filter(|(_, r)| r == region).map(|(id, _)| id.as_str());
        let stuck = too_few_without(region, &voters);
        losses.push((
            format!("region {region}"),
            Loss::new(of.collect(), Some(region), &nodes),
            stuck,
        ));
    }
    let mut outcomes = Vec::new();
    for (what, loss, stuck) in &losses {
        let impact = loss.judge(&halves, stuck.is_none());
        let word = match impact {
            Impact::Untouched => "is not touched by",
            Impact::Survives | Impact::OnlyIf(_) => "survives",
            Impact::Unknown => "may or may not survive",
            Impact::Lost => "does NOT survive",
            Impact::SettingUp => "is not answered yet, and would be tried again or fail after",
        };
        let unconfirmed = if let Impact::OnlyIf(pops) = &impact { Some(pops) } else { None };
        let condition = unconfirmed.map_or(String::new(), |pops| format!(" {}", only_if(pops)));
        words.push(format!("It {word} the loss of {what}{condition}."));
        words.extend(stuck.clone().filter(|_| impact == Impact::Lost));
        let survives = impact == Impact::Survives || unconfirmed.is_some();
        outcomes.push(
            json!({ "loss_of": what, "survives": survives, "only_if_accepted": unconfirmed }),
        );
    }
    words.extend(sounds.iter().flat_map(CallQuality::words).chain(gaps));
    let document =
        json!({ "halves": halves, "losses": outcomes, "sound": sounds, "missing": missing });
    printer.done(&document, &words.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_checkpoint_is_said_where_it_is_known() {
        let standby = |pop, fresh| json!({ "pop": pop, "fresh": fresh });
        let mut half: Half = serde_json::from_value(json!({
            "call_id": "c", "role": "ingress", "phase": "answered", "age_seconds": 1, "cost": 1,
            "guardians": [standby("sin1", true), standby("iad1", false)],
        }))
        .unwrap();
        assert_eq!(checkpoints(&half), "sin1, iad1 (not yet)");
        half.standbys.iter_mut().for_each(|standby| standby.checkpoint_age_seconds = Some(12.3));
        let reply = "sin1 (capsule 12 s old), iad1 (outdated capsule, 12 s old)";
        assert_eq!(checkpoints(&half), reply);
    }
}
