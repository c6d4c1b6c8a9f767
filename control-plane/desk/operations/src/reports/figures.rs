//! The definitions of the figures.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The condition that the ticket `t` has a result that [`Sums::add_tickets`] counts as `lost`.
pub(super) const IS_LOST: &str = "(t.result = 'lost' OR (t.kind = 'inbound' AND t.result NOT IN \
    ('answered', 'abandoned', 'callback', 'timeout', 'full', 'left', 'redirected', 'error', 'closed')))";

/// The sums of the tickets that have one key and one outcome.
#[derive(Deserialize)]
pub(super) struct TicketSums {
    pub(super) key: String,
    /// The result of an inbound ticket, or else `outbound` or `outbound_unanswered`.
    outcome: String,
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
}

#[derive(Clone, Default, Serialize, JsonSchema)]
pub(super) struct Counts {
    /// Inbound tickets: the sum of `answered`, `abandoned`, `callbacks`, `timed_out`, `full`, `left`, `redirected`, `errors` and `lost`.
    offered: i64,
    /// The offered tickets that are the first of their call or conversation.
    callers: i64,
    /// The offered tickets that ended with a transfer.
    transfers: i64,
    pub(super) answered: i64,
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
    /// Tickets whose result is not known.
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
    /// For calls, it includes the offers that the router has withdrawn.
    declined_offers: i64,
}

#[derive(Default)]
pub(super) struct Sums {
    counts: Counts,
    in_target: i64,
    wait_ms: i64,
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
    pub(super) service_level: Option<f64>,
    abandon_rate: Option<f64>,
    answer_time_s: Option<f64>,
    pub(super) handle_time_s: Option<f64>,
    occupancy: Option<f64>,
    /// The share of the answers that are 4 or 5.
    csat: Option<f64>,
}

impl Figures {
    /// The columns of an export. New ones go last, because programs may read them by position.
    pub(super) const COLUMNS: &str = "offered answered abandoned short_abandoned service_level abandon_rate \
        answer_time_s handle_time_s occupancy surveys csat repeat_contacts callbacks outbound callers transfers \
        timed_out full left redirected errors lost closed outbound_unanswered missed_offers declined_offers";
}

impl Sums {
    pub(super) fn add_tickets(&mut self, sums: &TicketSums) {
        let counts = &mut self.counts;
        let count = match sums.outcome.as_str() {
            // A transfer does not place a second call.
            "outbound" => return counts.outbound += sums.firsts,
            "outbound_unanswered" => return counts.outbound_unanswered += sums.firsts,
            "closed" => return counts.closed += sums.tickets,
            "answered" => {
                self.in_target += sums.in_target;
                self.wait_ms += sums.wait_ms;
                self.handle_ms += sums.handle_ms;
                self.satisfied += sums.satisfied;
                counts.surveys += sums.surveys;
                counts.repeat_contacts += sums.repeats;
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

    pub(super) const fn add_offers(&mut self, missed: i64, declined: i64) {
        self.counts.missed_offers += missed;
        self.counts.declined_offers += declined;
    }

    pub(super) const fn add_time(&mut self, is_busy: bool, ms: i64) {
        self.staffed_ms += ms;
        self.busy_ms += if is_busy { ms } else { 0 };
    }

    pub(super) const fn add_time_of(&mut self, other: &Self) {
        self.staffed_ms += other.staffed_ms;
        self.busy_ms += other.busy_ms;
    }

    pub(super) fn figures(&self) -> Figures {
        let ratio = |part: i64, whole: i64| {
            (whole > 0).then(|| (part as f64 / whole as f64 * 1e4).round() / 1e4)
        };
        let counts = &self.counts;
        let counted = counts.offered - counts.short_abandoned - counts.callbacks;
        Figures {
            counts: counts.clone(),
            service_level: ratio(self.in_target, counted),
            abandon_rate: ratio(counts.abandoned - counts.short_abandoned, counted),
            answer_time_s: ratio(self.wait_ms, counts.answered * 1_000),
            handle_time_s: ratio(self.handle_ms, counts.answered * 1_000),
            occupancy: ratio(self.busy_ms, self.staffed_ms),
            csat: ratio(self.satisfied, counts.surveys),
        }
    }
}
