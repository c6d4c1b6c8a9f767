//! The reports of docs/guides/queues.md, computed from the events of 1,000 scripted calls.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Dial, Reply, Report};
use chaos::lab::process::Process;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use futures_util::future::try_join_all;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::peers::eventually;
use tokio::time::sleep;

use super::{create_tenant, dial, log, meshctl, read_secret, start_app};
use crate::interop::beside;
use crate::machine::TIMEOUT;
use crate::run;

const CALLS: usize = 1_000;
const CALL_INTERVAL: Duration = Duration::from_millis(80);
const AGENTS: usize = 50;
/// The first agents serve the queue `late`, and ring for longer than its target.
const LATE_AGENTS: usize = 8;
const LATE_RING: Duration = Duration::from_millis(1_500);
/// The length of each talk, hold and wrap-up.
const STEP: Duration = Duration::from_millis(400);
/// The script and the product read their clocks at different places.
const MEAN_TOLERANCE_MS: f64 = 150.0;
const CENTRE: &str = r#"
skills = ["quick", "late", "nobody"]
calendars.never = { time_zone = "UTC", except = [{ days = "01-01..12-31" }] }
[queues]
quick = { steps = [{ skills = { quick = 1 } }] }
late = { steps = [{ skills = { late = 1 } }], target_s = 1 }
nobody = { steps = [{ skills = { nobody = 1 } }] }
full = { steps = [{ skills = { nobody = 1 } }], max_waiting = 1 }
closed = { calendar = "never" }
"#;
const QUEUES: [&str; 5] = ["quick", "late", "nobody", "full", "closed"];

#[derive(Clone, Copy, PartialEq)]
enum Script {
    Answered,
    Held,
    Transferred,
    Late,
    Abandoned,
    Short,
    Full,
    Closed,
}

impl Script {
    /// The first caller fills the queue `full`, and abandons it at the end.
    const fn of(call: usize) -> Self {
        match call % 20 {
            0 => Self::Abandoned,
            1 | 11 => Self::Held,
            3 | 13 => Self::Transferred,
            5 => Self::Late,
            7 | 17 => Self::Short,
            9 | 19 => Self::Full,
            15 => Self::Closed,
            _ => Self::Answered,
        }
    }

    fn count(scripts: &[Self]) -> usize {
        (0..CALLS).filter(|call| scripts.contains(&Self::of(*call))).count()
    }
}

fn calling_number(call: usize) -> String {
    format!("+4930123{call:05}")
}

fn queue_number(queue: &str) -> String {
    format!("+49800000000{}", QUEUES.iter().position(|name| *name == queue).unwrap_or_default())
}

/// The times that the agents took, by their own clock.
#[derive(Default)]
struct Timesheet {
    handled: Duration,
    held: Duration,
    available: Duration,
}

#[test]
fn long_reports_from_events_agree_with_the_script_and_the_call_records() {
    run(async {
        let (mesh, app, agents) = open().await?;
        let host = mesh.site("fra1")?.carrier;
        let quiet = |ip| Config {
            packet_log: true,
            packet_stride: 10,
            ..Config::new((ip, SIP_PORT).into())
        };
        let late = Reply::Answer { ring: LATE_RING, codecs: vec![Codec::Pcmu] };
        let replies = (0..LATE_AGENTS).map(|agent| (phone_number(agent), late.clone())).collect();
        let phones = Agent::start(Config { replies, ..quiet(beside(host)) })?;
        let callers = Agent::start(quiet(host))?;
        let is_over = std::cell::Cell::new(false);
        let calling = async {
            place_calls(&mesh, &callers).await?;
            is_over.set(true);
            Ok(())
        };
        let working = try_join_all(agents.iter().map(|agent| work(agent, || is_over.get())));
        let ((), sheets) = tokio::try_join!(calling, working).with_context(|| log(&mesh))?;
        let events = Events::collect(&app, &sheets).await.with_context(|| log(&mesh))?;
        events.check_counts();
        events.check_times(&sheets, &callers.reports()?, &phones.reports()?);
        events.check_records();
        Ok(())
    });
}

fn phone_number(agent: usize) -> String {
    format!("+120255501{agent:02}")
}

async fn open() -> Result<(Mesh, Process, Vec<Client>)> {
    let mut topology = Topology { browsers: true, ..Topology::three_regions(&bin_dir()?) };
    topology.control.truncate(1);
    topology.pops.truncate(1);
    topology.apps.children = vec!["fra1".into()];
    let mesh = Mesh::prepare(&topology)?;
    let host = mesh.site("fra1")?.carrier;
    let secret = mesh.dir().join("events.secret");
    std::fs::write(&secret, format!("whsec_{}", "dGVz".repeat(8)))?;
    let events =
        ["call.ended", "ticket.queued", "ticket.ended", "ticket.wrapped", "agent.interval"];
    writeln!(
        std::fs::File::options().append(true).open(mesh.config(&Node::pop("fra1")))?,
        "[[outbox]]\nname = 'reports'\nurl = 'http://{host}:8081/events'\n\
         secret_file = {secret:?}\nevents = {events:?}"
    )?;
    let mesh = mesh.bring_up().await?;
    let phones = beside(host);
    meshctl(
        &mesh,
        &format!("trunks put carrier --pop fra1 --host {phones} --source {host} --source {phones}"),
    )
    .await?;
    meshctl(&mesh, "routes put agents --prefix 1202 --to carrier").await?;
    let acme = create_tenant(&mesh).await?;
    let mut secrets = Vec::new();
    for queue in QUEUES {
        let url = format!("http://{host}:8081/enqueue?queue={queue}");
        let prefix = &queue_number(queue)[1..];
        meshctl(&mesh, &format!("apps put {queue} --tenant acme --url {url}")).await?;
        meshctl(&mesh, &format!("routes put {queue} --prefix {prefix} --to app/{queue}")).await?;
        secrets.push(read_secret(&mesh, queue).await?);
    }
    acme.put_centre(&mesh, CENTRE).await?;
    let app = start_app(&mesh, host, &secrets.join(",")).await?;
    let mut agents = Vec::new();
    for agent in 0..AGENTS {
        let skill = if agent < LATE_AGENTS { "late" } else { "quick" };
        let claims =
            json!({ "role": "agent", "phone": phone_number(agent), "skills": { skill: 1 } });
        agents.push(Client::log_in(mesh.apps(), acme.token(&format!("u{agent}"), &claims)?).await?);
    }
    Ok((mesh, app, agents))
}

async fn place_calls(mesh: &Mesh, callers: &Agent) -> Result<()> {
    let await_open = async |count| {
        let is_reached = async || Ok((callers.open() == count).then_some(()));
        eventually("the calls end", TIMEOUT, is_reached).await
    };
    let first = callers.dial(dial(mesh, &calling_number(0), &queue_number("full"))?);
    let is_listed = async || Ok(meshctl(mesh, "tickets list").await?.get(0).map(drop));
    eventually("the first caller waits", TIMEOUT, is_listed).await?;
    for call in 1..CALLS {
        let (queue, patience_s) = match Script::of(call) {
            Script::Answered | Script::Held | Script::Transferred => ("quick", None),
            Script::Late => ("late", None),
            Script::Abandoned => ("nobody", Some(8)),
            Script::Short => ("nobody", Some(2)),
            Script::Full => ("full", None),
            Script::Closed => ("closed", None),
        };
        let dial = dial(mesh, &calling_number(call), &queue_number(queue))?;
        callers.dial(Dial { talk: patience_s.map(Duration::from_secs), ..dial });
        sleep(CALL_INTERVAL).await;
    }
    await_open(1).await?;
    callers.hang_up(first);
    await_open(0).await
}

async fn work(agent: &Client, is_over: impl Fn() -> bool) -> Result<Timesheet> {
    let mut sheet = Timesheet::default();
    agent.set_status("available").await?;
    let start = Instant::now();
    while !is_over() {
        let Some(item) = agent.items().into_iter().find(|item| item.state == "active") else {
            sleep(Duration::from_millis(10)).await;
            continue;
        };
        let answered = Instant::now();
        let ticket = &item.ticket;
        let script = Script::of(item.from.context("no caller")?["+4930123".len()..].parse()?);
        sleep(STEP).await;
        if script == Script::Held {
            let held = Instant::now();
            for (on, state) in [(true, "held"), (false, "active")] {
                agent.command(json!({ "type": "hold", "ticket": ticket, "on": on })).await?;
                sheet.held += if on { Duration::ZERO } else { held.elapsed() };
                agent.item(state).await?;
                sleep(STEP).await;
            }
        }
        let is_transferred = script == Script::Transferred && ticket.ends_with("-1");
        let kind = if is_transferred { "transfer" } else { "end" };
        agent
            .command(json!({ "type": kind, "ticket": ticket, "to": { "queue": "quick" } }))
            .await?;
        agent.item("wrap_up").await?;
        sleep(STEP).await;
        agent.command(json!({ "type": "done", "ticket": ticket, "code": "solved" })).await?;
        sheet.handled += answered.elapsed();
    }
    agent.set_status("offline").await?;
    sheet.available = start.elapsed();
    Ok(sheet)
}

/// What `standardwebhooks` has verified, by id.
struct Events(BTreeMap<String, Value>);

fn answered_tickets() -> usize {
    Script::count(&[Script::Answered, Script::Held, Script::Transferred, Script::Late])
        + Script::count(&[Script::Transferred])
}

fn total<'a>(events: impl IntoIterator<Item = &'a Value>, field: &str) -> f64 {
    events.into_iter().filter_map(|event| event[field].as_f64()).sum()
}

fn total_ms(sheets: &[Timesheet], time: fn(&Timesheet) -> Duration) -> f64 {
    sheets.iter().map(time).sum::<Duration>().as_secs_f64() * 1e3
}

impl Events {
    async fn collect(app: &Process, sheets: &[Timesheet]) -> Result<Self> {
        let tickets = CALLS + Script::count(&[Script::Transferred]);
        let answered = answered_tickets();
        let kinds = ["ticket.queued", "ticket.ended", "ticket.wrapped", "call.ended"];
        let mut counts = [0; 4];
        eventually("all events have arrived", TIMEOUT, async || {
            sleep(Duration::from_secs(1)).await;
            let log = app.log_tail(usize::MAX);
            let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let by_id = lines.filter_map(|event| Some((event["id"].as_str()?.to_owned(), event)));
            let events = Self(by_id.collect());
            counts = kinds.map(|kind| events.of(kind).count());
            let covered = total(events.available(), "duration_ms");
            let is_complete = counts == [tickets, tickets, answered, CALLS + answered]
                && covered > 0.99 * total_ms(sheets, |sheet| sheet.available);
            Ok(is_complete.then_some(events))
        })
        .await
        .with_context(|| format!("{kinds:?}: {counts:?}\n{}", app.log_tail(5)))
    }

    fn of(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.0.values().filter(move |event| event["type"] == kind).map(|event| &event["data"])
    }

    fn ended(&self, result: &str) -> impl Iterator<Item = &Value> {
        self.of("ticket.ended").filter(move |ticket| ticket["result"] == result)
    }

    fn available(&self) -> impl Iterator<Item = &Value> {
        self.of("agent.interval").filter(|interval| interval["status"] == "available")
    }

    /// The service level and the abandon rate are quotients of these counts.
    fn check_counts(&self) {
        let waited = |ticket: &Value, seconds| ticket["wait_ms"].as_u64() <= Some(seconds * 1_000);
        let is_in_time = |ticket: &&Value| waited(ticket, ticket["target_s"].as_u64().unwrap_or(0));
        let count = Script::count;
        let answered = || self.ended("answered");
        for (name, from_events, scripted) in [
            (
                "offered",
                self.of("ticket.ended").count() - self.ended("closed").count(),
                CALLS + count(&[Script::Transferred]) - count(&[Script::Closed]),
            ),
            ("answered", answered().count(), answered_tickets()),
            (
                "answered within the target",
                answered().filter(is_in_time).count(),
                answered_tickets() - count(&[Script::Late]),
            ),
            (
                "abandoned",
                self.ended("abandoned").count(),
                count(&[Script::Abandoned, Script::Short]),
            ),
            (
                "short abandons",
                self.ended("abandoned").filter(|ticket| waited(ticket, 5)).count(),
                count(&[Script::Short]),
            ),
            ("full", self.ended("full").count(), count(&[Script::Full])),
            (
                "held",
                answered().filter(|ticket| ticket["hold_ms"] != 0).count(),
                count(&[Script::Held]),
            ),
            (
                "transferred",
                answered().filter(|ticket| ticket["ended_by"] == "transfer").count(),
                count(&[Script::Transferred]),
            ),
        ] {
            println!("{name}: {from_events}");
            assert_eq!(from_events, scripted, "{name}");
        }
    }

    fn check_times(&self, sheets: &[Timesheet], callers: &[Report], phones: &[Report]) {
        // A wait begins when Enqueue answers the caller, or when the agent before is hung up on.
        let mut since: BTreeMap<_, _> =
            callers.iter().map(|call| (&call.from, call.answered)).collect();
        let mut waited = Duration::ZERO;
        for call in phones {
            let began = since.insert(&call.from, Some(call.ended)).flatten();
            waited += call.answered.expect("an answer") - began.expect("a caller");
        }
        let sum = |field| total(self.ended("answered"), field);
        let handled = sum("talk_ms") + sum("hold_ms") + total(self.of("ticket.wrapped"), "wrap_ms");
        let busy =
            total(self.available().filter(|interval| interval["busy"] == true), "duration_ms");
        let answered = answered_tickets();
        let scripted_handled = total_ms(sheets, |sheet| sheet.handled);
        let mut is_close = true;
        for (name, from_events, scripted, count) in [
            ("ASA", sum("wait_ms"), waited.as_secs_f64() * 1e3, answered),
            ("AHT", handled, scripted_handled, answered),
            (
                "hold",
                sum("hold_ms"),
                total_ms(sheets, |sheet| sheet.held),
                Script::count(&[Script::Held]),
            ),
            ("busy", busy, scripted_handled, answered),
        ] {
            let [from_events, scripted] = [from_events, scripted].map(|ms| ms / count as f64);
            println!("{name}: {from_events:.0} ms, by the script {scripted:.0} ms");
            is_close &= (from_events - scripted).abs() < MEAN_TOLERANCE_MS;
        }
        let occupancy = busy / total(self.available(), "duration_ms");
        let scripted = scripted_handled / total_ms(sheets, |sheet| sheet.available);
        println!("occupancy: {occupancy:.3}, by the script {scripted:.3}");
        assert!(is_close && (occupancy - scripted).abs() < 0.03);
    }

    fn check_records(&self) {
        let record = |id: &Value| &self.0[id.as_str().expect("a call's id")]["data"];
        for ticket in self.of("ticket.ended") {
            let call = record(&ticket["call_id"]);
            assert!(
                call["from"] == ticket["from"] && call["to"] == ticket["to"],
                "{ticket} {call}"
            );
        }
        for ticket in self.ended("answered") {
            let call = record(&ticket["offers"][0]["call_id"]);
            let talked_ms = total([ticket], "talk_ms") + total([ticket], "hold_ms");
            let is_as_long = (total([call], "talk_seconds") * 1e3 - talked_ms).abs() < 1_000.0;
            assert!(call["parent_call_id"] == ticket["call_id"] && is_as_long, "{ticket} {call}");
        }
    }
}
