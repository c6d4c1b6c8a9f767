//! The verdict on one address of a trunk.

use pop_sip::sip::Status;
use proto::profile::health::Rules;
use proto::time::{Duration, Instant};

use super::{AddressState, Fault};

/// Calls on trial become rarer by this factor at most.
const TRIAL_FACTOR_MAX: u32 = 10;

/// An observation about an address.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sign {
    CallResponse(Status),
    CallFailed {
        fault: Fault,
        sent: Instant,
    },
    /// A 503 to an INVITE asked for this rest.
    RetryAfter(Duration),
    PingAnswered,
    PingFailed {
        fault: Fault,
        sent: Instant,
    },
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Pings {
    #[default]
    NeverAnswered,
    Answered,
    /// It takes calls while they fail, so they say nothing of it.
    Ignored,
}

#[derive(Debug, Default)]
pub(super) struct Address {
    pub(super) fault: Option<Fault>,
    pings: Pings,
    /// The number of consecutive pings answered.
    answered: u32,
    failed: u32,
    answered_at: Instant,
    /// The address last responded to an INVITE then.
    last_response: Option<Instant>,
    rests_until: Instant,
    trial_at: Instant,
    trial_factor: u32,
}

impl Address {
    pub(super) fn note(&mut self, sign: Sign, rules: &Rules, now: Instant) {
        match sign {
            Sign::CallResponse(status) => {
                self.last_response = Some(now);
                // A server that is out of service still sends these two.
                let serves = !matches!(status, Status::TRYING | Status::SERVICE_UNAVAILABLE);
                if serves && self.failed > 0 {
                    self.pings = Pings::Ignored;
                }
                if serves || self.fault != Some(Fault::Unavailable) {
                    self.fault = None;
                }
            }
            // Other calls got through meanwhile.
            Sign::CallFailed { sent, .. } if self.last_response.is_some_and(|at| at >= sent) => {}
            Sign::CallFailed { fault, .. } => self.fall(fault, rules, now),
            Sign::RetryAfter(time) => {
                self.last_response = Some(now);
                self.rests_until = now + time;
            }
            Sign::PingAnswered => {
                self.pings = Pings::Answered;
                self.answered_at = now;
                self.answered = self.answered.saturating_add(1);
                self.failed = 0;
                if self.answered >= rules.up_after {
                    self.fault = None;
                }
            }
            // With a short interval pings overlap, and a later one may be answered first.
            Sign::PingFailed { sent, .. } if self.answered_at > sent => {}
            Sign::PingFailed { fault, .. } => {
                self.answered = 0;
                self.failed = self.failed.saturating_add(1);
                if self.pings == Pings::NeverAnswered && self.last_response.is_some() {
                    self.pings = Pings::Ignored;
                }
                if self.failed >= rules.down_after && self.pings != Pings::Ignored {
                    self.fall(fault, rules, now);
                }
            }
        }
    }

    fn fall(&mut self, fault: Fault, rules: &Rules, now: Instant) {
        self.answered = 0;
        if self.fault.replace(fault).is_none() {
            // Pings will most likely tell when such a one is back, and they keep no caller waiting.
            self.trial_factor = if self.pings == Pings::Answered { TRIAL_FACTOR_MAX } else { 1 };
            self.trial_at = now + rules.trial * self.trial_factor;
        }
    }

    pub(super) fn is_avoided(&self, now: Instant) -> bool {
        self.rests_until > now || (self.fault.is_some() && self.trial_at > now)
    }

    /// A call goes there first. If that is a trial, the calls after it do not.
    pub(super) fn take_call(&mut self, rules: &Rules, now: Instant) {
        if self.fault.is_some() && self.trial_at <= now {
            self.trial_factor = (self.trial_factor * 2).min(TRIAL_FACTOR_MAX);
            self.trial_at = now + rules.trial * self.trial_factor;
        }
    }

    pub(super) fn state(&self, now: Instant) -> AddressState {
        match self.fault {
            Some(fault) => AddressState::Down(fault),
            None if self.rests_until > now => AddressState::Down(Fault::Resting),
            None if self.last_response.is_some() || self.pings == Pings::Answered => {
                AddressState::Up
            }
            None => AddressState::Unknown,
        }
    }
}
