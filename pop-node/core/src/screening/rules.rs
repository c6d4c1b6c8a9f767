//! Decides which rules a call matches, and what happens to it.
//!
//! A switchboard makes many calls with one caller ID. The rules that count therefore weigh a caller's
//! conversations against the other calls.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::call::CallerEventKind as Kind;
use proto::control::{CallerList, Screening, ScreeningAction};
use proto::e164::E164;
use proto::screening::{Rule, RuleSettings};
use proto::time::{Duration, Instant};

use super::activity::Event;
use super::{CallerLog, to_digits};

/// A dialler skips some numbers, and others belong to another tenant.
const SEQUENCE_GAP_MAX: u64 = 3;

/// What is known of one call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence<'a> {
    /// `None` without a caller ID.
    pub(crate) key: Option<u64>,
    pub(crate) to: &'a E164,
    pub(crate) list: CallerList,
    pub(crate) is_invalid: bool,
    pub(crate) shows_own_number: bool,
    pub(crate) is_to_honeypot: bool,
    pub(crate) has_failed_stir: bool,
    pub(crate) reputation: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) action: ScreeningAction,
    /// The action if all rules were enforced.
    pub(crate) would: ScreeningAction,
    /// The deciding rule comes first.
    pub(crate) matches: Vec<(Rule, RuleSettings)>,
}

/// The log must have the call's own event already.
pub(crate) fn judge(
    screening: &Screening,
    evidence: Evidence<'_>,
    log: &CallerLog,
    now: Instant,
) -> Verdict {
    let events = evidence.key.map(|key| log.activity.of(key)).unwrap_or_default();
    let active = Rule::ALL.into_iter().filter_map(|rule| Some((rule, screening.settings(rule)?)));
    let mut matches: Vec<_> = active
        .filter(|(rule, settings)| {
            let from = now.before(Duration::from_secs(settings.window_s.into()));
            let (_, window) = events.split_at(events.partition_point(|event| event.at < from));
            is_match(*rule, settings.limit as usize, evidence, window)
        })
        .collect();
    matches.sort_by_key(|(_, settings)| Reverse((settings.is_enforced, settings.action)));
    let enforced = matches.first().filter(|(_, settings)| settings.is_enforced);
    Verdict {
        action: enforced.map(|(_, settings)| settings.action).unwrap_or_default(),
        would: matches.iter().map(|(_, settings)| settings.action).max().unwrap_or_default(),
        matches,
    }
}

fn is_match(rule: Rule, limit: usize, evidence: Evidence<'_>, events: &[Event]) -> bool {
    let of = |kind| events.iter().filter(move |event| event.kind == kind);
    let called = |kind| BTreeSet::from_iter(of(kind).map(|event| event.called));
    let conversations = of(Kind::Conversation).count();
    let is_excessive = |count: usize| count >= limit && count > 2 * conversations;
    match rule {
        Rule::BlockList => evidence.list == CallerList::Block,
        Rule::Reported => evidence.list == CallerList::Reported,
        Rule::StirFailed => evidence.has_failed_stir,
        Rule::InvalidCallerId => evidence.is_invalid,
        Rule::OwnNumber => evidence.shows_own_number,
        Rule::Honeypot => evidence.is_to_honeypot || is_excessive(of(Kind::Honeypot).count()),
        Rule::OneRing => is_excessive(called(Kind::OneRing).len()),
        Rule::SequentialDialling => {
            is_excessive(sequence_length(&called(Kind::Call), to_digits(evidence.to)))
        }
        Rule::ShortCalls => is_excessive(of(Kind::Short).chain(of(Kind::OneRing)).count()),
        Rule::CallsPerCaller => of(Kind::Call).count() > limit + conversations,
        Rule::Reputation => evidence.reputation.is_some_and(|score| score as usize >= limit),
    }
}

/// Returns how many numbers form a run with this one. Events of several POPs arrive in any order.
fn sequence_length(numbers: &BTreeSet<u64>, number: u64) -> usize {
    let run = |others: &mut dyn Iterator<Item = &u64>| {
        let mut last = number;
        let gaps = others.map(|next| std::mem::replace(&mut last, *next).abs_diff(*next));
        gaps.take_while(|gap| *gap <= SEQUENCE_GAP_MAX).count()
    };
    1 + run(&mut numbers.range(..number).rev()) + run(&mut numbers.range(number + 1..))
}
