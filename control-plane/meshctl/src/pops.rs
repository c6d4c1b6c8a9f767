//! `meshctl pops`

use meshctl_client::survey::REPORT_AGE_MAX_MS;
use std::collections::VecDeque;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::{Args, Subcommand};
use futures_util::future::try_join_all;
use meshctl_client::documents::PopDoc;
use meshctl_client::mesh::{Channel, LIST_BYTES_MAX, Mesh};
use meshctl_client::pop_state::PopState;
use meshctl_client::refusal::Refusal;
use meshctl_client::sites;
use meshctl_client::table::{Printer, note, or_dash};
use meshctl_client::values::{Read, counted, duration_ms};
use meshctl_client::write::{Write, options};
use proto::control::pops_client::PopsClient;
use proto::control::{ListPopsRequest, ListPopsResponse, SteerPopRequest, SteerPopResponse};
use serde_json::json;
use tonic::{Request, Response, Status};

/// The polling interval during a drain.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many samples the drain rate is computed from.
const RATE_SAMPLES: usize = 10;
/// How long to wait for a POP without heartbeats.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the call count may stall before the POP is asked why; also the timeout of that request.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

const HEAD: [&str; 11] = [
    "POP", "REGION", "STATE", "CALLS", "EPOCH", "VIEW", "OVERLAY", "SIP", "VERSION", "WEB", "SITE",
];

#[derive(Subcommand)]
pub(crate) enum Pop {
    /// List POPs and their state
    List(Read),
    /// Show a POP's state, calls, addresses and version
    Show {
        /// POP name
        name: String,
        #[command(flatten)]
        read: Read,
    },
    /// Stop sending new calls to a POP; calls in progress continue
    Cordon {
        /// POP name, or site:NAME for all members of a site
        name: String,
        #[command(flatten)]
        write: Write,
    },
    /// Cordon a POP, move its calls to other POPs, and wait until none is left
    Drain(Drain),
    /// Delete a POP that is permanently gone, and revoke its certificates
    #[command(alias = "remove")]
    Delete {
        /// POP name
        name: String,
        #[command(flatten)]
        write: Write,
    },
    /// Let a cordoned or drained POP accept calls again
    Uncordon {
        /// POP name, or site:NAME for all members of a site
        name: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct Drain {
    /// POP name, or site:NAME for all members of a site
    name: String,
    /// Start the drain and return immediately
    #[arg(long)]
    no_wait: bool,
    /// Maximum time to wait, such as 90s or 10m [default: until no call is left]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, conflicts_with = "no_wait")]
    wait_at_most: Option<u64>,
    #[command(flatten)]
    write: Write,
}

pub(crate) async fn run(command: Pop, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Pop::List(read) => list(read, mesh, printer).await,
        Pop::Show { name, read } => show(&name, read, mesh, printer).await,
        Pop::Cordon { name, write } => {
            let ask = async |channel, request| PopsClient::new(channel).cordon(request).await;
            let revision = steer(&name, &write, mesh, ask).await?;
            let sentence = format!("{name} takes no new calls, as of revision {revision}");
            printer.done(&json!({ "cordoned": name, "revision": revision }), &sentence)
        }
        Pop::Uncordon { name, write } => {
            let ask = async |channel, request| PopsClient::new(channel).uncordon(request).await;
            let revision = steer(&name, &write, mesh, ask).await?;
            let sentence = format!("{name} takes calls again, as of revision {revision}");
            printer.done(&json!({ "uncordoned": name, "revision": revision }), &sentence)
        }
        Pop::Delete { name, write } => {
            let revision = meshctl_client::pops::remove(&name, &write, mesh).await?;
            let sentence = format!("{name} is removed and revoked, as of revision {revision}");
            printer.done(&json!({ "removed": name, "revision": revision }), &sentence)
        }
        Pop::Drain(drain) => self::drain(&drain, mesh, printer).await,
    }
}

async fn steer(
    name: &str,
    write: &Write,
    mesh: &Mesh,
    ask: impl AsyncFn(Channel, Request<SteerPopRequest>) -> Result<Response<SteerPopResponse>, Status>,
) -> Result<u64> {
    steer_each(&sites::expand(&[name.to_owned()], mesh).await?, write, mesh, ask).await
}

async fn steer_each(
    pops: &[String],
    write: &Write,
    mesh: &Mesh,
    ask: impl AsyncFn(Channel, Request<SteerPopRequest>) -> Result<Response<SteerPopResponse>, Status>,
) -> Result<u64> {
    let mut revision = 0;
    for pop_id in pops.iter().cloned() {
        let mut options = options(write);
        // A request id stands for one write, and a dry run has none.
        if let Some(options) = options.as_mut().filter(|_| pops.len() > 1 && !write.dry_run) {
            options.request_id += &format!("-{pop_id}");
        }
        let response = mesh.call(SteerPopRequest { options, pop_id }, &ask).await?;
        revision = response.header.unwrap_or_default().revision;
    }
    Ok(revision)
}

/// Drains a POP as a step of a larger command.
pub(crate) async fn empty(name: &str, timeout_ms: u64, mesh: &Mesh) -> Result<()> {
    let write = Write { request_id: None, dry_run: false };
    let ask = async |channel, request| PopsClient::new(channel).drain(request).await;
    let revision = steer(name, &write, mesh, ask).await?;
    wait(name, name, Some(timeout_ms), revision, mesh, Instant::now()).await.map(drop)
}

/// Undoes [`empty`], and returns the revision.
pub(crate) async fn end_drain(name: &str, stays_cordoned: bool, mesh: &Mesh) -> Result<u64> {
    let ask = async |channel, request| match stays_cordoned {
        true => PopsClient::new(channel).cordon(request).await,
        false => PopsClient::new(channel).uncordon(request).await,
    };
    steer(name, &Write { request_id: None, dry_run: false }, mesh, ask).await
}

async fn entries(mesh: &Mesh, read: Read) -> Result<ListPopsResponse> {
    let request = ListPopsRequest { read: read.options(), consistency: 0 };
    let ask = async |channel, request| {
        let client = PopsClient::new(channel);
        client.max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    mesh.call(request, ask).await
}

async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let entries = entries(mesh, read).await?.pops;
    print(&Vec::from_iter(entries.into_iter().map(Into::into)), printer)
}

pub(crate) fn print(pops: &[PopDoc], printer: &Printer) -> Result<()> {
    let is_shown = |column: &&str| match *column {
        "WEB" => pops.iter().any(|pop| pop.web_url.is_some()),
        "SITE" => pops.iter().any(|pop| pop.site.is_some()),
        _ => true,
    };
    let head = Vec::from_iter(HEAD.into_iter().filter(is_shown));
    let cells = |pop| HEAD.iter().zip(row(pop)).filter(|(it, _)| head.contains(it)).map(|it| it.1);
    printer.list(&pops, &head, &Vec::from_iter(pops.iter().map(|pop| cells(pop).collect())))
}

async fn show(name: &str, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let all = entries(mesh, read).await?;
    let mut pops = all.pops.into_iter().chain(all.app_nodes).map(PopDoc::from);
    let pop = pops.find(|pop| pop.id == name).ok_or_else(|| Refusal::not_found("pop", name))?;
    let fields = HEAD.iter().zip(row(&pop));
    let rows: Vec<_> = fields.map(|(field, value)| vec![field.to_lowercase(), value]).collect();
    printer.list(&pop, &["FIELD", "VALUE"], &rows)
}

pub(crate) async fn list_app_nodes(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let nodes: Vec<PopDoc> =
        entries(mesh, read).await?.app_nodes.into_iter().map(Into::into).collect();
    let rows: Vec<Vec<String>> = nodes.iter().map(row).collect();
    printer.list(&nodes, &["NODE", "REGION", "STATE", "CALLS", "EPOCH", "VIEW", "OVERLAY"], &rows)
}

pub(crate) fn state(pop: &PopDoc) -> PopState<'_> {
    PopState {
        is_fenced: pop.fenced,
        is_unreachable: !pop.alive,
        sickness: pop.sickness.as_ref().map(|sickness| sickness.words.as_str()),
        is_cordoned: pop.cordoned,
        is_draining: pop.draining,
        calls: pop.silent_ms.filter(|ms| *ms <= REPORT_AGE_MAX_MS).map(|_| pop.calls),
    }
}

fn row(pop: &PopDoc) -> Vec<String> {
    let state = state(pop);
    let state = match pop.silent_ms {
        Some(ms) if !pop.alive && !pop.fenced => format!("{state} (silent for {} s)", ms / 1_000),
        _ => state.with_role(pop.standby),
    };
    vec![
        pop.id.clone(),
        pop.region.clone(),
        state,
        pop.calls.to_string(),
        pop.epoch.to_string(),
        pop.view_revision.to_string(),
        or_dash(&pop.overlay_address),
        or_dash(pop.sip_addresses.join(" ")),
        or_dash(&pop.version),
        or_dash(pop.web_url.as_deref().unwrap_or_default()),
        or_dash(pop.site.as_deref().unwrap_or_default()),
    ]
}

async fn drain(drain: &Drain, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let name = &drain.name;
    let mut pops = vec![name.clone()];
    if proto::site::is_named(&pops) {
        let mut members = sites::fetch_pops(mesh).await?;
        let ids = proto::site::expand(&pops, &members)?;
        if !members.iter().any(|pop| !ids.contains(&pop.pop_id) && pop.is_in_service()) {
            note(&format!("no POP outside {name} is in service, so its calls stay until they end"));
        }
        members.retain(|pop| ids.contains(&pop.pop_id) && !pop.fenced);
        ensure!(!members.is_empty(), "all members of {name} are lost, and have no calls");
        // Otherwise the first member's calls would move to the next. A cordon would end a drain.
        let open = members.iter().filter(|pop| !pop.draining).map(|pop| pop.pop_id.clone());
        let write = Write { request_id: None, dry_run: drain.write.dry_run };
        let ask = async |channel, request| PopsClient::new(channel).cordon(request).await;
        steer_each(&Vec::from_iter(open), &write, mesh, ask).await?;
        pops = members.into_iter().map(|pop| pop.pop_id).collect();
    }
    let ask = async |channel, request| PopsClient::new(channel).drain(request).await;
    let revision = steer_each(&pops, &drain.write, mesh, ask).await?;
    if drain.no_wait || drain.write.dry_run {
        let sentence = format!("{name} is draining, as of revision {revision}");
        return printer.done(&json!({ "draining": name, "revision": revision }), &sentence);
    }
    let began = Instant::now();
    let mut moved = 0;
    // A member that is empty may still get the other leg of a call from one that is not.
    for is_first_pass in [true, false].into_iter().take(pops.len()) {
        let wait = |pop| wait(pop, name, drain.wait_at_most, revision, mesh, began);
        let peaks = try_join_all(pops.iter().map(String::as_str).map(wait)).await?;
        moved += if is_first_pass { peaks.into_iter().sum() } else { 0 };
    }
    let seconds = began.elapsed().as_secs_f64();
    let sentence =
        format!("{name} carries no call any more: {moved} moved or ended in {seconds:.0} s");
    let document =
        json!({ "drained": name, "revision": revision, "calls": moved, "seconds": seconds });
    printer.done(&document, &sentence)
}

/// Waits until the POP has seen the drain order and carries no call. Returns its peak call count.
/// `target` is what the user has drained: the POP or its site.
async fn wait(
    name: &str,
    target: &str,
    timeout_ms: Option<u64>,
    revision: u64,
    mesh: &Mesh,
    began: Instant,
) -> Result<u32> {
    let mut peak = 0;
    let mut last = None;
    let mut last_report = began;
    let mut progress = DrainProgress::default();
    let mut left = 0;
    let mut since = began;
    let mut last_obstacles = String::new();
    loop {
        let all = entries(mesh, Read::default()).await?;
        let found = all.pops.into_iter().chain(all.app_nodes);
        let mut found = found.filter(|e| e.pop.as_ref().is_some_and(|pop| pop.pop_id == name));
        let Some(entry) = found.next() else {
            bail!("POP \"{name}\" is no longer a member of this mesh")
        };
        let pop = entry.pop.clone().unwrap_or_default();
        if pop.fenced {
            bail!(
                "POP \"{name}\" was fenced during the drain: its calls were taken over, see `meshctl pops list`"
            );
        }
        if !pop.draining {
            bail!(
                "the drain of POP \"{name}\" was cancelled by someone else: {} left",
                counted(entry.calls, "call")
            );
        }
        if entry.silent_ms.is_some_and(|ms| ms <= REPORT_AGE_MAX_MS) {
            last_report = Instant::now();
            peak = peak.max(entry.calls);
            // A count from before the POP saw the order is not final.
            if entry.calls == 0 && entry.view_revision >= revision {
                return Ok(peak);
            }
            progress.add(began.elapsed(), entry.calls);
            let text = progress.describe(entry.calls);
            if last.as_ref() != Some(&text) {
                // A failed write to standard error does not affect the outcome.
                let _ = writeln!(std::io::stderr(), "{name}: {text}");
                last = Some(text);
            }
            if entry.calls != left {
                left = entry.calls;
                since = Instant::now();
            } else if since.elapsed() >= STALL_TIMEOUT {
                let why = obstacles(mesh, name).await;
                if why != last_obstacles && !why.is_empty() {
                    let _ = writeln!(
                        std::io::stderr(),
                        "{name}: these stay until they move or end:{why}"
                    );
                }
                last_obstacles = why;
                since = Instant::now();
            }
        } else if last_report.elapsed() > HEARTBEAT_TIMEOUT {
            bail!(
                "no heartbeats arrive from POP \"{name}\": see `meshctl pops list`; it stays draining"
            );
        }
        if timeout_ms.is_some_and(|ms| began.elapsed() >= Duration::from_millis(ms)) {
            let why = obstacles(mesh, name).await;
            bail!(
                "POP \"{name}\" still carries {}; it stays draining: run the same command \
                 to keep waiting, or cancel with `meshctl pops uncordon {target}`{why}",
                counted(entry.calls, "call")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Lists the calls that cannot move, one reason per line; empty if the POP does not answer.
async fn obstacles(mesh: &Mesh, pop: &str) -> String {
    let text =
        tokio::time::timeout(STALL_TIMEOUT, meshctl_views::calls::obstacles(mesh, pop)).await;
    let lines = text.ok().and_then(Result::ok).unwrap_or_default();
    lines.iter().flat_map(|line| ["\n  ", line.as_str()]).collect()
}

/// Recent call counts, with their times.
#[derive(Default)]
struct DrainProgress(VecDeque<(Duration, u32)>);

impl DrainProgress {
    fn add(&mut self, at: Duration, calls: u32) {
        if self.0.len() > RATE_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back((at, calls));
    }

    fn describe(&self, left: u32) -> String {
        let calls = counted(left, "call");
        let pace = match (self.0.front(), self.0.back()) {
            (Some((from, before)), Some((to, now))) if to > from && before > now => {
                f64::from(before - now) / (*to - *from).as_secs_f64()
            }
            _ => return format!("{calls} left"),
        };
        let eta = f64::from(left) / pace;
        format!("{calls} left, {pace:.1} a second, {eta:.0} s to go")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_the_pace_of_the_last_looks() {
        let mut progress = DrainProgress::default();
        let at = Duration::from_secs;
        progress.add(at(0), 200);
        assert_eq!(progress.describe(200), "200 calls left");
        progress.add(at(1), 180);
        assert_eq!(progress.describe(180), "180 calls left, 20.0 a second, 9 s to go");
        // After a pause, old samples no longer count toward the rate.
        (2..=12).for_each(|second| progress.add(at(second), 180));
        assert_eq!(progress.describe(180), "180 calls left");
        // New calls must not make the rate negative.
        progress.add(at(13), 190);
        assert_eq!(progress.describe(190), "190 calls left");
        assert_eq!(progress.describe(1), "1 call left");
    }
}
