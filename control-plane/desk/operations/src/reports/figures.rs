//! The definitions of the figures.

use std::collections::BTreeMap;
use std::num::ParseIntError;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::calls::CallCounts;
use super::first_contact::RESOLVED;

/// The condition that the ticket `t` has a result that [`Sums::add_tickets`] counts as `lost`.
pub(super) const IS_LOST: &str = "(t.result = 'lost' OR (t.kind = 'inbound' AND t.result NOT IN \
    ('answered', 'abandoned', 'callback', 'timeout', 'full', 'left', 'redirected', 'error', 'closed')))";

/// The sums of the tickets that have one key and one outcome.
#[derive(Deserialize)]
pub(super) struct TicketSums {
    pub(super) key: String,
    /// The result of an inbound ticket, or else `reconnected`, `warm_transfer`, `outbound` or `outbound_unanswered`.
    outcome: String,
    /// Empty if no incoming call counts with these tickets.
    call_result: String,
    tickets: i64,
    firsts: i64,
    transfers: i64,
    in_target: i64,
    short: i64,
    wait_ms: i64,
    handle_ms: i64,
    surveys: i64,
    satisfied: i64,
    repeats: i64,
    first_contacts: i64,
    first_contacts_resolved: i64,
}

/// The sums of the first responses that have one key and one result.
#[derive(Deserialize)]
pub(super) struct FirstResponseSums {
    pub(super) key: String,
    result: String,
    conversations: i64,
    late: i64,
    transfers: i64,
    wait_ms: i64,
    seconds: Seconds,
    /// The conversations whose handle time is known.
    handled: i64,
    handle_ms: i64,
}

/// Durations, which SQL has joined with spaces.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Seconds(Vec<i64>);

impl TryFrom<String> for Seconds {
    type Error = ParseIntError;

    fn try_from(list: String) -> Result<Self, ParseIntError> {
        list.split(' ').map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

/// The next responses, or the resolutions, that have one key.
#[derive(Deserialize)]
pub(super) struct DurationSums {
    pub(super) key: String,
    first_contact: u8,
    seconds: Seconds,
    reopened: i64,
    surveys: i64,
    satisfied: i64,
}

/// How often each number of seconds occurs.
#[derive(Default)]
struct Histogram(BTreeMap<i64, i64>);

impl Histogram {
    fn add(&mut self, seconds: &Seconds) {
        seconds.0.iter().for_each(|seconds| *self.0.entry(*seconds).or_default() += 1);
    }

    fn count(&self) -> i64 {
        self.0.values().sum()
    }

    /// Returns the least value that this share of the values does not exceed.
    fn percentile(&self, percent: i64) -> Option<i64> {
        let mut missing = self.count() * percent;
        let found = self.0.iter().find(|(_, count)| {
            missing -= **count * 100;
            missing <= 0
        });
        found.map(|(seconds, _)| *seconds)
    }
}

#[derive(Default)]
struct TextSums {
    waiting: i64,
    no_reply: i64,
    overdue: i64,
    /// Those of `waiting` and `no_reply` that are not late.
    uncounted: i64,
    first: Histogram,
    next: Histogram,
    resolution: Histogram,
    reopened: i64,
}

/// What only conversations have. Times leave out the time in which a conversation was pending.
#[derive(Serialize, JsonSchema)]
pub(super) struct TextFigures {
    /// Offered conversations that still wait for their first response.
    waiting: i64,
    /// Offered conversations that were resolved, or set to pending, without a response.
    no_reply: i64,
    /// First responses that have missed their deadline, whatever became of them.
    overdue: i64,
    first_response_median_s: Option<i64>,
    first_response_p90_s: Option<i64>,
    next_responses: i64,
    next_response_median_s: Option<i64>,
    next_response_p90_s: Option<i64>,
    /// Conversations count in the interval of their last resolution.
    resolved: i64,
    resolution_median_s: Option<i64>,
    resolution_p90_s: Option<i64>,
    /// The share of `resolved` that had been reopened.
    reopen_rate: Option<f64>,
}

impl TextFigures {
    /// The further columns of an export.
    pub(super) const COLUMNS: &str = "waiting no_reply overdue first_response_median_s first_response_p90_s \
        next_responses next_response_median_s next_response_p90_s resolved resolution_median_s resolution_p90_s reopen_rate";
}

impl TextSums {
    fn figures(&self) -> TextFigures {
        TextFigures {
            waiting: self.waiting,
            no_reply: self.no_reply,
            overdue: self.overdue,
            first_response_median_s: self.first.percentile(50),
            first_response_p90_s: self.first.percentile(90),
            next_responses: self.next.count(),
            next_response_median_s: self.next.percentile(50),
            next_response_p90_s: self.next.percentile(90),
            resolved: self.resolution.count(),
            resolution_median_s: self.resolution.percentile(50),
            resolution_p90_s: self.resolution.percentile(90),
            reopen_rate: ratio(self.reopened, self.resolution.count()),
        }
    }
}

pub(crate) fn ratio(part: i64, whole: i64) -> Option<f64> {
    (whole > 0).then(|| (part as f64 / whole as f64 * 1e4).round() / 1e4)
}

#[derive(Clone, Default, Serialize, JsonSchema)]
pub(super) struct Counts {
    /// Waits in a queue: the sum of `answered`, `abandoned`, `callbacks`, `timed_out`, `full`, `left`, `redirected`, `errors` and `lost`.
    /// A conversation counts once, and adds `text.waiting` and `text.no_reply` to this sum.
    offered: i64,
    /// The offered tickets that are the first of their call.
    callers: i64,
    /// The inbound tickets that ended with a transfer, or the conversations that another agent has gone on with.
    transfers: i64,
    /// Offered tickets. A warm transfer does not add one.
    answered: i64,
    /// Calls that an agent or a supervisor has taken over from a colleague. They count for the handle time.
    warm_transfers: i64,
    /// Including the short ones, of at most 5 s.
    abandoned: i64,
    short_abandoned: i64,
    /// Callers who left the queue for a call-back. They count neither for nor against the service level.
    callbacks: i64,
    timed_out: i64,
    full: i64,
    left: i64,
    redirected: i64,
    errors: i64,
    /// Tickets whose result is not known, and waits that a failure has ended without a reconnection.
    lost: i64,
    /// Tickets that met a closed queue. They are not offered.
    closed: i64,
    surveys: i64,
    /// Answered calls of contacts who had also called in the seven days before.
    repeat_contacts: i64,
    /// Outbound calls, call-backs and calls of campaigns that the customer answered. They are in no inbound figure.
    pub(super) outbound: i64,
    /// Without the call-backs that were never dialled.
    outbound_unanswered: i64,
    /// Offers that rang out.
    missed_offers: i64,
    declined_offers: i64,
    /// Answered calls, or resolved conversations with a reply, of customers who had no answered call and began no
    /// conversation in the seven days before.
    first_contacts: i64,
    /// Those that were not reopened, and after which the customer has not called or written within seven days.
    first_contacts_resolved: i64,
    /// New calls in which an agent has answered the customer of a dropped call. They are in no other figure.
    reconnected: i64,
}

#[derive(Default)]
pub(super) struct Sums {
    counts: Counts,
    pub(super) calls: CallCounts,
    text: TextSums,
    pub(super) in_target: i64,
    wait_ms: i64,
    handled: i64,
    handle_ms: i64,
    satisfied: i64,
    busy_ms: i64,
    /// Busy or available.
    staffed_ms: i64,
}

/// A share is from 0 to 1. A quotient is null if its divisor is 0.
#[derive(Serialize, JsonSchema)]
pub(super) struct Figures {
    #[serde(flatten)]
    pub(super) counts: Counts,
    /// The service level is `in_time` divided by `counted`.
    in_time: i64,
    /// Also the divisor of the abandon rate. It leaves out short abandons, call-backs, and conversations that have
    /// no reply but are not late.
    counted: i64,
    pub(super) service_level: Option<f64>,
    abandon_rate: Option<f64>,
    answer_time_s: Option<f64>,
    pub(super) handle_time_s: Option<f64>,
    occupancy: Option<f64>,
    /// The share of the answers that are 4 or 5.
    csat: Option<f64>,
    /// The share of `first_contacts` that are resolved. It can fall until seven days after the period.
    first_contact_resolution: Option<f64>,
    /// Absent for conversations.
    #[serde(skip_serializing_if = "Option::is_none")]
    calls: Option<CallCounts>,
    /// Absent for calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<TextFigures>,
}

impl Figures {
    /// The columns of an export. New ones go last, because programs may read them by position.
    pub(super) const COLUMNS: &str = "offered answered abandoned short_abandoned service_level abandon_rate \
        answer_time_s handle_time_s occupancy surveys csat repeat_contacts callbacks outbound callers transfers \
        timed_out full left redirected errors lost closed outbound_unanswered missed_offers declined_offers";
    /// They follow those of [`TextFigures`].
    pub(super) const LATER_COLUMNS: &str = "in_time counted warm_transfers first_contacts \
        first_contacts_resolved first_contact_resolution";
}

impl Sums {
    pub(super) fn add_tickets(&mut self, sums: &TicketSums) {
        self.calls.add(&sums.call_result, sums.tickets);
        let counts = &mut self.counts;
        if matches!(sums.outcome.as_str(), "answered" | "warm_transfer") {
            self.handled += sums.tickets;
            self.handle_ms += sums.handle_ms;
            self.satisfied += sums.satisfied;
            counts.surveys += sums.surveys;
            counts.repeat_contacts += sums.repeats;
            counts.first_contacts += sums.first_contacts;
            counts.first_contacts_resolved += sums.first_contacts_resolved;
        }
        let count = match sums.outcome.as_str() {
            // A transfer does not place a second call.
            "outbound" => return counts.outbound += sums.firsts,
            "outbound_unanswered" => return counts.outbound_unanswered += sums.firsts,
            "reconnected" => return counts.reconnected += sums.tickets,
            "closed" => return counts.closed += sums.tickets,
            "warm_transfer" => {
                counts.transfers += sums.transfers;
                return counts.warm_transfers += sums.tickets;
            }
            "answered" => {
                self.in_target += sums.in_target;
                self.wait_ms += sums.wait_ms;
                &mut counts.answered
            }
            "abandoned" => {
                counts.short_abandoned += sums.short;
                &mut counts.abandoned
            }
            "callback" => &mut counts.callbacks,
            "timeout" => &mut counts.timed_out,
            "full" => &mut counts.full,
            "left" => &mut counts.left,
            "redirected" => &mut counts.redirected,
            "error" => &mut counts.errors,
            _ => &mut counts.lost,
        };
        *count += sums.tickets;
        counts.offered += sums.tickets;
        counts.callers += sums.firsts;
        counts.transfers += sums.transfers;
    }

    pub(super) fn add_first_responses(&mut self, sums: &FirstResponseSums) {
        let in_time = sums.conversations - sums.late;
        let count = match sums.result.as_str() {
            "answered" => {
                self.in_target += in_time;
                self.text.first.add(&sums.seconds);
                self.wait_ms += sums.wait_ms;
                self.handled += sums.handled;
                self.handle_ms += sums.handle_ms;
                &mut self.counts.answered
            }
            "abandoned" => &mut self.counts.abandoned,
            result => {
                self.text.uncounted += in_time;
                if result == "waiting" { &mut self.text.waiting } else { &mut self.text.no_reply }
            }
        };
        *count += sums.conversations;
        self.text.overdue += sums.late;
        self.counts.offered += sums.conversations;
        self.counts.callers += sums.conversations;
        self.counts.transfers += sums.transfers;
    }

    pub(super) fn add_next_responses(&mut self, sums: &DurationSums) {
        self.text.next.add(&sums.seconds);
    }

    pub(super) fn add_resolutions(&mut self, sums: &DurationSums) {
        self.text.resolution.add(&sums.seconds);
        self.text.reopened += sums.reopened;
        let count = sums.seconds.0.len() as i64;
        self.counts.first_contacts += if sums.first_contact > 0 { count } else { 0 };
        self.counts.first_contacts_resolved +=
            if sums.first_contact == RESOLVED { count } else { 0 };
        self.counts.surveys += sums.surveys;
        self.satisfied += sums.satisfied;
    }

    pub(super) const fn add_offers(&mut self, missed: i64, declined: i64) {
        self.counts.missed_offers += missed;
        self.counts.declined_offers += declined;
    }

    pub(super) const fn add_time(&mut self, is_busy: bool, ms: i64) {
        self.staffed_ms += ms;
        self.busy_ms += if is_busy { ms } else { 0 };
    }

    /// Takes over the agents' time, the next responses and the resolutions, which only `other` has.
    pub(super) fn merge_durations(&mut self, other: Self) {
        self.staffed_ms = other.staffed_ms;
        self.busy_ms = other.busy_ms;
        self.text.next = other.text.next;
        self.text.resolution = other.text.resolution;
        self.text.reopened = other.text.reopened;
        self.counts.surveys += other.counts.surveys;
        self.counts.first_contacts += other.counts.first_contacts;
        self.counts.first_contacts_resolved += other.counts.first_contacts_resolved;
        self.satisfied += other.satisfied;
    }

    /// Returns the divisor of the service level.
    pub(super) const fn counted(&self) -> i64 {
        let counts = &self.counts;
        counts.offered - counts.short_abandoned - counts.callbacks - self.text.uncounted
    }

    pub(super) fn resolved(&self) -> i64 {
        self.text.resolution.count()
    }

    /// Returns how often an agent has talked with a caller.
    pub(super) const fn handled_calls(&self) -> i64 {
        self.counts.answered + self.counts.warm_transfers
    }

    /// Unlike `done`, counts a call that was taken over once.
    pub(super) fn calls_done(&self) -> i64 {
        self.counts.answered + self.counts.outbound
    }

    pub(super) fn done(&self) -> i64 {
        self.handled_calls() + self.counts.outbound + self.resolved()
    }

    pub(super) fn figures(&self, has_text: bool) -> Figures {
        let counts = &self.counts;
        let counted = self.counted();
        Figures {
            counts: counts.clone(),
            in_time: self.in_target,
            counted,
            service_level: ratio(self.in_target, counted),
            abandon_rate: ratio(counts.abandoned - counts.short_abandoned, counted),
            answer_time_s: ratio(self.wait_ms, counts.answered * 1_000),
            handle_time_s: ratio(self.handle_ms, self.handled * 1_000),
            occupancy: ratio(self.busy_ms, self.staffed_ms),
            csat: ratio(self.satisfied, counts.surveys),
            first_contact_resolution: ratio(counts.first_contacts_resolved, counts.first_contacts),
            calls: (!has_text).then(|| self.calls.clone()),
            text: has_text.then(|| self.text.figures()),
        }
    }
}
