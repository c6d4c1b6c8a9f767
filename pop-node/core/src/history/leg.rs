//! The history of one leg, and searching for it.

use std::net::SocketAddr;

use pop_sip::sip::{Flow, Status};
use proto::id::{CallId, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::figures::{Outcome, Tallies, Tally};
use super::step::{Step, cut};

/// A leg with more messages keeps its first and its last ones.
const STEPS_MAX: usize = 64;
const PEERS_MAX: usize = 8;
const JOINED_MAX: usize = 16;
/// Fewer digits are a short code or an extension, and not the end of a number.
const SUFFIX_DIGITS_MIN: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The peer called us.
    In,
    Out,
}

impl Direction {
    pub const fn name(self) -> &'static str {
        match self {
            Self::In => "in",
            Self::Out => "out",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    pub at: Instant,
    /// A cause of call records, the reason of a refusal, or `moved`.
    pub cause: &'static str,
    pub status: u16,
}

/// Why a leg came from another POP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveReason {
    PopLost,
    Drained,
    Sick,
    Shutdown,
    /// The SIP peer no longer responded to that POP.
    PeerUnreachable,
}

impl MoveReason {
    pub const fn name(self) -> &'static str {
        match self {
            Self::PopLost => "pop_lost",
            Self::Drained => "drained",
            Self::Sick => "sick",
            Self::Shutdown => "shutdown",
            Self::PeerUnreachable => "peer_unreachable",
        }
    }

    /// Returns why a running POP hands its calls over. Only a shutdown leaves no trace in its registration.
    pub(crate) fn of_handover(pop: Option<&proto::control::Pop>) -> Self {
        match pop {
            Some(pop) if pop.draining => Self::Drained,
            Some(pop) if pop.is_leaving() => Self::Sick,
            _ => Self::Shutdown,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LegMove {
    pub reason: MoveReason,
    /// When this POP took the leg.
    pub at: Instant,
}

#[derive(Clone)]
pub struct LegHistory {
    /// An INVITE that was asked to come again, and has not, belongs to no call.
    pub call_id: Option<CallId>,
    /// Later it became a part of these calls.
    pub joined: Vec<CallId>,
    pub sip_call_id: Box<str>,
    /// The Call-ID of the call's other leg, or empty.
    pub other_sip_call_id: Box<str>,
    pub direction: Direction,
    pub trunk: Option<TrunkId>,
    /// The trunk is the account of a phone or PBX.
    pub is_of_account: bool,
    pub from: Box<str>,
    pub to: Box<str>,
    /// The app that controls the leg.
    pub app: Option<Box<str>>,
    pub moved_from: Option<PopId>,
    pub moved: Option<LegMove>,
    pub started: Instant,
    /// The time until the first 18x or 2xx.
    pub post_dial_delay: Option<Duration>,
    pub answered: Option<Instant>,
    /// There is none during the set-up, or if that was at another POP.
    pub outcome: Option<Outcome>,
    pub end: Option<End>,
    pub steps: Vec<Step>,
    /// Number of steps omitted in the middle.
    pub omitted: u32,
    pub(crate) peers: Vec<SocketAddr>,
}

impl std::fmt::Debug for LegHistory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // It has whole numbers.
        f.debug_struct("LegHistory").field("call_id", &self.call_id).finish_non_exhaustive()
    }
}

impl LegHistory {
    pub fn new(direction: Direction, sip_call_id: &str, started: Instant) -> Self {
        Self {
            call_id: None,
            joined: Vec::new(),
            sip_call_id: cut(sip_call_id).into(),
            other_sip_call_id: Box::default(),
            direction,
            trunk: None,
            is_of_account: false,
            from: Box::default(),
            to: Box::default(),
            app: None,
            moved_from: None,
            moved: None,
            started,
            post_dial_delay: None,
            answered: None,
            outcome: None,
            end: None,
            steps: Vec::with_capacity(8),
            omitted: 0,
            peers: Vec::with_capacity(1),
        }
    }

    /// Returns the address that a message came from or went to.
    pub fn peer(&self, step: &Step) -> Option<SocketAddr> {
        self.peers.get(usize::from(step.peer)).copied()
    }

    /// Returns whether it ended by anything but a decision of the two people, or a move.
    pub fn has_failed(&self) -> bool {
        self.end.is_some_and(|end| Search::is_failure(end.cause, end.status))
    }

    pub(super) fn join(&mut self, call_id: CallId) {
        if !self.is_of(call_id) && self.joined.len() < JOINED_MAX {
            self.joined.push(call_id);
        }
    }

    fn is_of(&self, call_id: CallId) -> bool {
        self.call_id == Some(call_id) || self.joined.contains(&call_id)
    }

    pub(super) fn add(&mut self, mut step: Step, flow: &Flow) {
        let known = self.peers.iter().position(|peer| *peer == flow.remote);
        step.peer = known.unwrap_or(self.peers.len()) as u8;
        if known.is_none() && self.peers.len() < PEERS_MAX {
            self.peers.push(flow.remote);
        }
        if self.steps.len() == STEPS_MAX {
            self.steps.remove(STEPS_MAX / 2);
            self.omitted = self.omitted.saturating_add(1);
        }
        self.steps.push(step);
    }

    pub(super) fn follow_setup(&mut self, step: Step, tallies: &mut Tallies) {
        let is_of_callee = step.is_sent == (self.direction == Direction::In);
        let Some(status) = Status::new(step.status) else { return };
        if !is_of_callee
            || status < Status::RINGING
            || status.is_failure()
            || step.method() != "INVITE"
        {
            return;
        }
        if self.post_dial_delay.is_none() {
            self.post_dial_delay = Some(step.at.since(self.started));
            tallies.count(self, Tally::add_delay);
        }
        if status.is_success() {
            self.answered = Some(step.at);
            self.outcome = Some(Outcome::Answered);
            tallies.count(self, Tally::add_attempt);
        }
    }
}

/// All that is given must hold.
#[derive(Clone, Default)]
pub struct Search {
    text: String,
    call_id: Option<CallId>,
    /// The text as a number, without what people write between digits.
    number: String,
    pub trunk: Option<TrunkId>,
    /// The call went on at some time between these two.
    pub from: Option<Instant>,
    pub until: Option<Instant>,
    pub only_failed: bool,
}

impl Search {
    /// Looks for a call's id, a SIP Call-ID, a whole number with `+`, or the end of a number. The text
    /// `is:moved` finds the legs that came from another POP.
    pub fn of(text: &str) -> Self {
        let mut number = text.replace("(0)", "").replace([' ', '-', '(', ')', '/', '.'], "");
        if !number.trim_start_matches('+').bytes().all(|byte| byte.is_ascii_digit()) {
            number.clear();
        }
        // Programs know a call by its CallSid.
        let call_id = CallId::parse(text.strip_prefix("CA").unwrap_or(text));
        Self { text: cut(text).to_owned(), call_id, number, ..Self::default() }
    }

    pub fn is_failure(cause: &str, status: u16) -> bool {
        let is_wanted = [
            "callee_hung_up",
            "caller_cancelled",
            "caller_hung_up",
            "moved",
            "screened",
            "transferred",
        ];
        let is_busy = matches!(
            Status::new(status),
            Some(Status::BUSY_HERE | Status::BUSY_EVERYWHERE | Status::DECLINE)
        );
        !(is_wanted.contains(&cause) || cause == "rejected" && is_busy)
    }

    pub fn is_party(&self, party: &str) -> bool {
        let end = self.number.trim_start_matches('0');
        let is_country = |code: &str| code.starts_with('+') && code.len() <= 4;
        party == self.text
            || !self.number.is_empty() && party.strip_suffix(&self.number).is_some_and(is_country)
            || end.len() >= SUFFIX_DIGITS_MIN && party.ends_with(end)
    }

    /// Returns texts of which a record has one at least, if it is looked for.
    pub fn clues(&self) -> Vec<String> {
        let end = Some(self.number.trim_start_matches('0')).filter(|end| !end.is_empty());
        let id = self.call_id.map(|id| id.to_string());
        [Some(self.text.clone()), end.map(str::to_owned), id].into_iter().flatten().collect()
    }

    /// Returns whether this is the id of the call, ours or SIP's.
    pub fn is_id(&self, id: &str) -> bool {
        self.text.is_empty()
            || self.text == id
            || self.call_id.is_some() && self.call_id == CallId::parse(id)
    }

    pub(super) fn finds(&self, leg: &LegHistory) -> bool {
        (self.trunk.is_none() || self.trunk == leg.trunk)
            && self.until.is_none_or(|until| leg.started <= until)
            && self.from.is_none_or(|from| leg.end.is_none_or(|end| end.at >= from))
            && (!self.only_failed || leg.has_failed())
            && (self.is_id(&leg.sip_call_id)
                || self.call_id.is_some_and(|id| leg.is_of(id))
                || self.text == "is:moved" && leg.moved_from.is_some()
                || self.is_party(&leg.from)
                || self.is_party(&leg.to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_country_code_that_was_dialled_alone_is_no_party_of_other_searches() {
        assert!(Search::of("112").is_party("+49112") && Search::of("+49").is_party("+49"));
        assert!(!Search::of("a84b4c76@pbx.example").is_party("+49"));
    }
}
