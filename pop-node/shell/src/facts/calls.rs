//! The facts that the signaling loop has.

use std::collections::BTreeMap;

use mesh_host::diagnosis::facts::{
    Case, CredentialFacts, EventCount, FailedLogin, PopFacts, Reflection, SymptomFacts, TrunkFacts,
};
use pop_core::bans::{Ban, BanReason};
use pop_core::call::EndCause;
use pop_core::health::TrunkState;
use pop_core::history::{Direction, LegHistory, Outcome};
use pop_core::pop::{Pop, RegistrationState};
use pop_core::symptoms::{self, LoginReport};
use proto::id::{CallId, TrunkId};
use proto::profile::phone::is_phone;
use proto::symptom::Symptom;
use proto::time::{Duration, Instant};

/// Callers begin to give up when they hear nothing for this long.
const SLOW_SETUP: Duration = Duration::from_secs(8);
/// Of a trunk this many statuses, and this many bans, are reported.
const LISTED_MAX: usize = 10;

/// An account has no address of its own, so only the user ties a ban to it.
fn banned_trunk(pop: &Pop, ban: &Ban) -> Option<TrunkId> {
    let user = ban.user.as_deref().and_then(|user| user.strip_suffix("@phones"));
    user.and_then(|user| TrunkId::new(user).ok())
        .filter(|id| pop.view().trunk(id).is_some_and(is_phone))
        .or_else(|| pop.view().acl().trunk(ban.source.address()).cloned())
}

/// Returns the facts since `from`, of one call or of all.
pub(super) fn gather(pop: &Pop, from: Instant, only: Option<CallId>, now: Instant) -> PopFacts {
    let mut trunks = BTreeMap::<TrunkId, TrunkFacts>::new();
    for leg in pop.history().live().chain(pop.history().ended_after(from)) {
        let is_meant = only.is_none_or(|id| leg.call_id == Some(id) || leg.joined.contains(&id));
        if let Some(id) = leg.trunk.as_ref().filter(|_| is_meant) {
            let trunk = trunks.entry(id.clone()).or_default();
            count_leg(trunk, leg, from, now);
            trunk.symptoms.extend(only.and_then(|_| describe_app_failure(leg)));
        }
    }
    for (id, noted) in pop.symptoms(from, only, now) {
        let trunk = trunks.entry(id).or_default();
        trunk.examined = noted.calls;
        for (symptom, seen) in noted.seen {
            trunk.symptoms.insert(symptom.name().to_owned(), describe(seen, now));
        }
    }
    add_standing(&mut trunks, pop, from, now);
    let known = trunks.into_iter().filter_map(|(id, facts)| {
        let limit = pop.view().call_limit(pop.view().trunk(&id)?, pop.id()).unwrap_or(0);
        let is_meant = only.is_none() || facts.calls + facts.attempts + facts.examined > 0;
        is_meant.then(|| (id.to_string(), TrunkFacts { limit, ..facts }))
    });
    PopFacts {
        calls: pop.active_calls(),
        calls_limit: pop.calls_limit(),
        ports_used: pop.ports_used(),
        ports_limit: pop.ports_limit(),
        unguarded_by_residency: pop.unguarded_by_residency(),
        trunks: known.collect(),
        takeovers: takeovers(pop, from, now),
        failed_logins: if only.is_none() { failed_logins(pop, from, now) } else { BTreeMap::new() },
        ..PopFacts::default()
    }
}

fn takeovers(pop: &Pop, from: Instant, now: Instant) -> BTreeMap<String, EventCount> {
    let recent = pop.calls_taken_over().filter_map(|(lost, calls)| {
        let last = calls.last().filter(|last| *last >= from)?;
        let last_seconds_ago = now.since(last).as_secs();
        Some((lost.to_string(), EventCount { count: calls.since(from), last_seconds_ago }))
    });
    recent.collect()
}

/// Returns the last failed login of each account, unless its address has logged in since.
pub(crate) fn failed_logins(
    pop: &Pop,
    from: Instant,
    now: Instant,
) -> BTreeMap<String, FailedLogin> {
    let open = pop.failed_logins().filter(|login| login.at >= from && !login.is_resolved);
    open.map(|login| (login.account.to_string(), describe_login(&login, now))).collect()
}

pub(crate) fn describe_login(login: &LoginReport<'_>, now: Instant) -> FailedLogin {
    FailedLogin {
        source: login.source.to_string(),
        cause: login.fault.name().to_owned(),
        count: login.count,
        seconds_ago: now.since(login.at).as_secs(),
        is_registered: login.is_registered,
    }
}

fn count_leg(trunk: &mut TrunkFacts, leg: &LegHistory, from: Instant, now: Instant) {
    trunk.calls += u64::from(leg.end.is_none());
    let Some(outcome) = leg.outcome.filter(|_| leg.started >= from) else { return };
    trunk.attempts += 1;
    trunk.answered += u64::from(outcome == Outcome::Answered);
    if leg.direction == Direction::Out {
        trunk.sent += 1;
        if leg.post_dial_delay >= Some(SLOW_SETUP) {
            trunk.slow += 1;
            keep_latest(&mut trunk.slow_seconds_ago, now.since(leg.started));
        }
    }
    let Some(end) = leg.end.filter(|_| outcome != Outcome::Answered) else { return };
    if leg.direction == Direction::In {
        let ago = now.since(end.at).as_secs();
        let first = EventCount { count: 0, last_seconds_ago: ago };
        let cause = trunk.causes.entry(end.cause.to_owned()).or_insert(first);
        *cause = EventCount {
            count: cause.count + 1,
            last_seconds_ago: cause.last_seconds_ago.min(ago),
        };
    } else if outcome == Outcome::Failed {
        trunk.failed += 1;
        keep_latest(&mut trunk.failed_seconds_ago, now.since(end.at));
        if trunk.statuses.len() < LISTED_MAX || trunk.statuses.contains_key(&end.status) {
            *trunk.statuses.entry(end.status).or_default() += 1;
        }
    }
}

fn keep_latest(seconds_ago: &mut Option<u64>, age: Duration) {
    *seconds_ago = Some(seconds_ago.unwrap_or(u64::MAX).min(age.as_secs()));
}

/// The history has every such call of an outage, while only the last cases of a symptom are kept.
fn describe_app_failure(leg: &LegHistory) -> Option<(String, SymptomFacts)> {
    leg.end.filter(|end| end.cause == EndCause::AppFailed.name())?;
    let evidence = vec![("app".to_owned(), leg.app.as_deref()?.to_owned())];
    let seen = SymptomFacts { count: 1, evidence, ..SymptomFacts::default() };
    Some((Symptom::AppFailed.name().to_owned(), seen))
}

fn describe(seen: symptoms::SymptomSummary, now: Instant) -> SymptomFacts {
    let case = |case: &symptoms::Case| Case {
        call: case.call.to_string(),
        seconds_ago: now.since(case.at).as_secs(),
        lasted_seconds: case.lasted.as_secs(),
        hung_up: case.hung_up,
    };
    SymptomFacts {
        count: seen.count,
        calls_since: seen.calls_since,
        cases: seen.cases.iter().rev().map(case).collect(),
        evidence: seen.evidence.into_iter().map(|(label, is)| (label.to_owned(), is)).collect(),
    }
}

/// Adds what is known of trunks outside of their calls.
fn add_standing(
    trunks: &mut BTreeMap<TrunkId, TrunkFacts>,
    pop: &Pop,
    from: Instant,
    now: Instant,
) {
    for echo in pop.reflections(from) {
        let Ok(id) = TrunkId::new(&echo.trunk) else { continue };
        trunks.entry(id).or_default().reflection = Some(Reflection {
            seconds_ago: now.since(echo.at).as_secs(),
            local: Some(echo.local.ip()),
            told_sip: echo.told_sip,
            told_media: echo.told_media.to_string(),
            seen: echo.seen,
            changed_via: echo.changed_via,
        });
    }
    for (id, last) in pop.authentications() {
        trunks.entry(id.clone()).or_default().credentials = Some(CredentialFacts {
            refusals: last.refusals,
            status: last.status,
            seconds_ago: now.since(last.at).as_secs(),
            is_missing: pop.view().trunk(id).is_some_and(|trunk| trunk.outbound_auth.is_none()),
        });
    }
    for (id, health) in pop.watched_trunks(now) {
        // A standby pings nothing, so what it knows is from its time as the active POP.
        if health.state == TrunkState::Down && !pop.is_standby() {
            trunks.entry(id).or_default().down = Some(health.to_string());
        }
    }
    for (id, registration) in pop.registrations(now) {
        if matches!(registration.state, RegistrationState::Failed) {
            trunks.entry(id).or_default().unregistered = Some(registration.finding);
        } else if registration.is_blocked {
            trunks.entry(id).or_default().registration_moved = Some(registration.finding);
        }
    }
    // Scanners are banned and unknown all day. Only what is at or near a trunk's address is told,
    // and what bars the user of an account.
    for ban in pop.bans(now).filter(|ban| ban.offence != BanReason::ForgedTokens) {
        let Some(id) = banned_trunk(pop, &ban) else { continue };
        let bans = &mut trunks.entry(id).or_default().bans;
        let left = ban.until.since(now);
        if bans.len() < LISTED_MAX {
            bans.push(format!(
                "{} for {} s more: {}",
                ban.source,
                left.as_secs(),
                ban.offence.name()
            ));
        }
    }
    for source in pop.unknown_sources(from) {
        let Some(nearest) = source.nearest else { continue };
        // A connection is closed before it can say anything.
        let count = if source.transport.is_reliable() { source.count } else { source.invites };
        if count > 0 {
            let counted = EventCount { count, last_seconds_ago: now.since(source.last).as_secs() };
            trunks
                .entry(nearest.trunk)
                .or_default()
                .strangers
                .insert(source.address.to_string(), counted);
        }
    }
}
