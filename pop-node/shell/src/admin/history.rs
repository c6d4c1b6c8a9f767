//! Answers from the history of this POP: a trunk's figures, unknown sources, legs and traces.

use std::path::PathBuf;

use pop_core::history::{Direction, LegHistory, Search, Step, Tally, TraceOrder};
use pop_core::pop::Pop;
use proto::control::{
    CdrsQuestion, Erasure, LegsQuestion, PopAnswer, TenantErasure, TraceQuestion, TrunkQuestion,
};
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use proto::time::{Duration, Instant};
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::ask::inspect;
use crate::cdr;
use crate::clock::{Clock, WallClockReading};
use crate::erase::Eraser;
use crate::signaling::StatusRequest;

const CALLS_MAX: u32 = 100;
/// Up to this many legs fit into an answer, without their steps and with them.
const LEGS_MAX: usize = 400;
const LADDERS_MAX: usize = 64;

type StatusSender = mpsc::Sender<StatusRequest>;
type Answer = Result<PopAnswer, String>;

fn to_answer(document: &Value) -> PopAnswer {
    PopAnswer { document: document.to_string(), ..PopAnswer::default() }
}

fn parse_trunk(id: &str) -> Result<TrunkId, String> {
    TrunkId::new(id).map_err(|error| format!("trunk_id {error}"))
}

pub(super) async fn erase(
    wanted: &Erasure,
    eraser: &mut Eraser,
    signaling: &StatusSender,
) -> Answer {
    erase_from_memory(wanted, None, signaling).await?;
    eraser.answer(wanted)
}

/// The history in memory knows no tenants, and loses the number for all of them.
pub(super) async fn erase_for_tenant(
    wanted: &TenantErasure,
    eraser: &mut Eraser,
    signaling: &StatusSender,
) -> Answer {
    let erasure = wanted.erasure.clone().unwrap_or_default();
    erase_from_memory(&erasure, Some(wanted.tenant.clone()), signaling).await?;
    eraser.answer_for_tenant(wanted)
}

async fn erase_from_memory(
    wanted: &Erasure,
    tenant: Option<String>,
    signaling: &StatusSender,
) -> Result<(), String> {
    if wanted.begin
        && !wanted.validate_only
        && let Ok(number) = E164::parse(&wanted.e164)
    {
        let erase = move |pop: &mut Pop, _| {
            pop.erase_from_history(&number);
            pop.forget_caller(&number, tenant.as_deref());
        };
        inspect(signaling, erase).await?;
    }
    Ok(())
}

pub(super) async fn on_trunk(
    about: TrunkQuestion,
    signaling: &StatusSender,
    clock: Clock,
) -> Answer {
    let trunk = parse_trunk(&about.trunk_id)?;
    let window = Duration::from_secs(about.seconds.into()).min(clock.uptime());
    inspect(signaling, move |pop, now| to_answer(&describe_trunk(pop, &trunk, window, now))).await
}

fn describe_trunk(pop: &Pop, trunk: &TrunkId, window: Duration, now: Instant) -> Value {
    let history = pop.history();
    let since = now.before(window).max(history.horizon().unwrap_or(Instant::ZERO));
    let legs = history.begun_after(trunk, since);
    let directions = [Direction::In, Direction::Out].map(|direction| {
        let mut tally = Tally::default();
        let mut delays = Vec::new();
        for leg in legs.iter().filter(|leg| leg.direction == direction) {
            tally.add_attempt(leg);
            tally.add_end(leg);
            delays.extend(leg.post_dial_delay);
        }
        delays.sort_unstable();
        let delay =
            |percent: usize| delays.get(delays.len() * percent / 100).map(Duration::as_secs_f64);
        let outcomes =
            tally.outcomes.iter().map(|(outcome, n)| (outcome.name().to_owned(), json!(n)));
        json!({
            "direction": direction.name(),
            "calls": history.count_live(trunk, direction),
            "outcomes": outcomes.collect::<Map<_, _>>(),
            "statuses": tally.statuses,
            "causes": tally.causes,
            "post_dial_delay_p50_seconds": delay(50),
            "post_dial_delay_p95_seconds": delay(95),
        })
    });
    let health = pop.trunk_health(trunk, now);
    let registration = pop.registration(trunk, now);
    json!({
        "pop": pop.id().as_str(),
        "seconds": now.since(since).as_secs(),
        "health": { "state": health.state.name(), "finding": health.to_string() },
        "registration": registration.map(|it| json!({ "state": it.state.name(), "finding": it.finding })),
        "directions": directions,
        "max_calls": pop.view().trunk(trunk).and_then(|it| pop.view().call_limit(it, pop.id())),
    })
}

pub(super) async fn on_sources(signaling: &StatusSender, clock: Clock) -> Answer {
    let sources = inspect(signaling, |pop, _| pop.unknown_sources(Instant::ZERO)).await?;
    let wall = clock.read_wall();
    let sources = sources.iter().map(|source| {
        json!({
            "address": source.address.to_string(),
            "transport": source.transport.as_param(),
            "count": source.count,
            "invites": source.invites,
            "last": wall.to_text(source.last),
            "nearest_trunk": source.nearest.as_ref().map(|nearest| nearest.trunk.as_str()),
            "nearest_source": source.nearest.as_ref().map(|nearest| &nearest.source),
        })
    });
    Ok(to_answer(&sources.collect()))
}

pub(super) async fn on_cdrs(about: CdrsQuestion, data_dir: PathBuf) -> Answer {
    let page = tokio::task::spawn_blocking(move || cdr::export::read_page(&data_dir, &about));
    Ok(to_answer(&json!(page.await.map_err(|error| error.to_string())??)))
}

pub(super) async fn on_legs(
    about: LegsQuestion,
    data_dir: PathBuf,
    signaling: &StatusSender,
    clock: Clock,
) -> Answer {
    if !(1..=CALLS_MAX).contains(&about.limit) {
        return Err(format!("limit is {}: give 1 to {CALLS_MAX}", about.limit));
    }
    let wall = clock.read_wall();
    let mut search = Search::of(&about.text);
    if !about.trunk_id.is_empty() {
        search.trunk = Some(parse_trunk(&about.trunk_id)?);
    }
    let moment = |unix_ms: u64| (unix_ms > 0).then(|| wall.to_instant(unix_ms));
    search.from = moment(about.from_ms);
    search.until = moment(about.until_ms);
    search.only_failed = about.only_failed;
    let limit = about.limit as usize;
    // Only records have the result of screening.
    let most = match (about.only_screened, about.with_steps) {
        (true, _) => 0,
        (_, true) => LADDERS_MAX,
        _ => LEGS_MAX,
    };
    let find = move |pop: &mut Pop, _| {
        let legs = pop.history().find(&search, limit).into_iter().take(most);
        (pop.id().clone(), legs.cloned().collect::<Vec<_>>())
    };
    let (pop, legs) = inspect(signaling, find).await?;
    let describe = move || {
        let legs = legs.iter().map(|leg| describe_leg(leg, &pop, about.with_steps, wall));
        let found = cdr::search::find(&data_dir, &about);
        let legs: Value = legs.collect();
        to_answer(
            &json!({ "legs": legs, "recorded": found.legs, "unread_before": found.unread_before }),
        )
    };
    tokio::task::spawn_blocking(describe).await.map_err(|error| error.to_string())
}

fn describe_leg(leg: &LegHistory, pop: &PopId, with_steps: bool, wall: WallClockReading) -> Value {
    let steps = leg.steps.iter().filter(|_| with_steps);
    json!({
        "pop": pop.as_str(),
        "call_id": leg.call_id.map(|id| id.to_string()),
        "joined": leg.joined.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "sip_call_id": leg.sip_call_id,
        "direction": leg.direction.name(),
        "trunk": leg.trunk.as_ref().map(TrunkId::as_str),
        "from": Some(&leg.from).filter(|from| !from.is_empty()),
        "to": leg.to,
        "app": leg.app,
        "moved_from": leg.moved_from.as_ref().map(PopId::as_str),
        "moved_reason": leg.moved.map(|moved| moved.reason.name()),
        "moved_at": leg.moved.map(|moved| wall.to_text(moved.at)),
        "started": wall.to_text(leg.started),
        "answered": leg.answered.map(|at| wall.to_text(at)),
        "ended": leg.end.map(|end| wall.to_text(end.at)),
        "cause": leg.end.map(|end| end.cause),
        "status": leg.end.map(|end| end.status),
        "steps": steps.map(|step| describe_step(step, leg.peer(step), wall)).collect::<Value>(),
        "omitted": leg.omitted,
    })
}

fn describe_step(step: &Step, peer: Option<std::net::SocketAddr>, wall: WallClockReading) -> Value {
    json!({
        "unix_ns": wall.to_unix_ns(step.at),
        "sent": step.is_sent,
        "method": step.method(),
        "status": (step.status > 0).then_some(step.status),
        "sequence": step.sequence,
        "sdp": step.has_sdp,
        "peer": peer.map(|peer| peer.to_string()),
    })
}

pub(super) async fn on_trace(
    about: TraceQuestion,
    signaling: &StatusSender,
    clock: Clock,
) -> Answer {
    let TraceQuestion { trace_id: id, trunk_id, whole: is_whole, cursor } = about;
    if !(1..=64).contains(&id.len()) {
        return Err("trace_id needs 1 to 64 random characters".into());
    }
    let order = TraceOrder { id, trunk: Some(parse_trunk(&trunk_id)?), is_whole };
    let page = inspect(signaling, move |pop, now| pop.read_trace(&order, cursor, now)).await?;
    let page = page.ok_or("too many traces are running at this POP: end one, and wait 10 s")?;
    let wall = clock.read_wall();
    let messages = page.messages.iter().map(|message| {
        json!({
            "step": describe_step(&message.step, Some(message.flow.remote), wall),
            "transport": message.flow.transport.as_param(),
            "call_id": message.call_id.map(|id| id.to_string()),
            "sip_call_id": message.sip_call_id,
            "bytes": message.bytes,
            "text": is_whole.then_some(&message.text),
        })
    });
    Ok(to_answer(&json!({
        "messages": messages.collect::<Value>(),
        "cursor": page.cursor,
        "dropped": page.dropped,
        "new": page.is_new,
    })))
}
