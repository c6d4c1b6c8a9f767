//! The transaction machines of RFC 3261 §17 and RFC 6026, one file each.
//!
//! A state machine sends through its [`Context`], returns what its user must be told, and keeps its
//! own timers. It knows nothing of other transactions: the endpoint does the matching.

mod invite_client;
mod invite_server;
mod non_invite_client;
mod non_invite_server;

use std::collections::VecDeque;

use bytes::Bytes;
pub(super) use invite_client::{InviteClient, ResponseOutcome};
pub(super) use invite_server::{InviteServer, Missing};
pub(super) use non_invite_client::NonInviteClient;
pub(super) use non_invite_server::NonInviteServer;
use proto::time::{Duration, Instant};

use super::counters::Counters;
use super::endpoint::Transmit;
use super::flow::Flow;

/// The timers of RFC 3261 §17 (table 4), RFC 6026 §7, and three guards of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// It retransmits an INVITE, over unreliable transports only (§17.1.1.2).
    A,
    /// It times an INVITE client out (§17.1.1.2).
    B,
    /// It waits for response retransmits to an INVITE (§17.1.1.2).
    D,
    /// It retransmits a non-INVITE request (§17.1.2.2).
    E,
    /// It times a non-INVITE client out (§17.1.2.2).
    F,
    /// It retransmits the final response to an INVITE (§17.2.1).
    G,
    /// It waits for ACK (§17.2.1).
    H,
    /// It waits for ACK retransmits (§17.2.1).
    I,
    /// It waits for non-INVITE request retransmits (§17.2.2).
    J,
    /// It waits for response retransmits (§17.1.2.2).
    K,
    /// It waits for accepted INVITE retransmits and for the ACK to the 2xx (RFC 6026 §7.1).
    L,
    /// It waits for 2xx retransmits (RFC 6026 §7.2).
    M,
    /// It repeats a reliable provisional response until its PRACK comes (RFC 3262 §3).
    Reliable,
    /// The PRACK never came (RFC 3262 §3).
    PrackMissing,
    /// It retransmits the 2xx until the ACK comes (§13.3.1.4).
    Success,
    /// It ends a cancelled INVITE that gets no final response (§9.1).
    Cancelled,
    /// It ends a non-INVITE request that our own user never answers: the client has given up (RFC 4320).
    Unanswered,
}

/// The timers follow from these values (RFC 3261 §17, table 4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimerValues {
    /// T1 estimates the round trip and is 500 ms by default.
    pub t1: Duration,
    /// T2 is the longest interval of retransmissions, 4 s by default.
    pub t2: Duration,
    /// T4 is the longest life of a message in the network, 5 s by default.
    pub t4: Duration,
}

impl Default for TimerValues {
    fn default() -> Self {
        Self {
            t1: Duration::from_millis(500),
            t2: Duration::from_secs(4),
            t4: Duration::from_secs(5),
        }
    }
}

impl TimerValues {
    /// Timers B, F, H, J, L and M last 64·T1.
    pub(super) const fn give_up(&self) -> Duration {
        self.t1.saturating_mul(64)
    }

    /// Timer D lasts at least 32 s (§17.1.1.2), less only if the whole clock is scaled down.
    const fn invite_linger(&self) -> Duration {
        self.give_up()
    }

    /// The retransmit interval doubles, up to T2.
    fn doubled(&self, interval: Duration) -> Duration {
        interval.saturating_mul(2).min(self.t2)
    }
}

/// One transaction runs at most three timers.
#[derive(Clone, Debug, Default)]
pub(super) struct Timers(Vec<(Timer, Instant)>);

impl Timers {
    pub(super) fn set(&mut self, timer: Timer, at: Instant) {
        self.cancel(timer);
        self.0.push((timer, at));
    }

    pub(super) fn cancel(&mut self, timer: Timer) {
        self.0.retain(|(running, _)| *running != timer);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.0.iter().map(|(_, at)| *at).min()
    }

    /// Takes the earliest timer that is due; of two at once, the first in the alphabet: a last
    /// retransmit still goes out.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<Timer> {
        let (timer, _) =
            self.0.iter().filter(|(_, at)| *at <= now).min_by_key(|(timer, at)| (*at, *timer))?;
        let timer = *timer;
        self.cancel(timer);
        Some(timer)
    }
}

pub(super) struct Context<'a> {
    pub(super) values: &'a TimerValues,
    pub(super) now: Instant,
    pub(super) transmits: &'a mut VecDeque<Transmit>,
    pub(super) counters: &'a mut Counters,
}

impl Context<'_> {
    pub(super) fn send(&mut self, flow: Flow, bytes: &Bytes) {
        self.transmits.push_back(Transmit { flow, bytes: bytes.clone() });
    }

    pub(super) fn resend(&mut self, flow: Flow, bytes: &Bytes) {
        self.counters.retransmissions_sent += 1;
        self.send(flow, bytes);
    }

    pub(super) fn after(&self, delay: Duration) -> Instant {
        self.now + delay
    }
}

/// The responses of a server transaction go here (§18.2.2).
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplyPath {
    pub(super) flow: Flow,
    /// A new connection goes to the sent-by port, if that of `flow` is gone.
    pub(super) fallback: Option<Flow>,
}

impl ReplyPath {
    /// Takes the fallback; `false` if there is none left.
    fn fall_back(&mut self, failed: &Flow) -> bool {
        match self.fallback.take() {
            Some(fallback) if self.flow.is_hit_by(failed) => {
                self.flow = fallback;
                true
            }
            other => {
                self.fallback = other;
                false
            }
        }
    }
}
