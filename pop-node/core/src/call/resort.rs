//! A peer that answers nothing here. Perhaps only our way to it is cut: before its call ends, the half is
//! offered to its guardian (`pop/guard/rescue.rs`), which calls the peer over to its own address.
//!
//! Once for each half, so that no two POPs pass it to and fro. A peer that says that it knows no such call
//! (481) has answered: that one ends at once.
//! Bound: [`LAST_CHANCE`]; then the call ends as it would have without.

use proto::time::{Duration, Instant};

use super::session::Session;
use super::{State, Turn, ending, reason};
use crate::resources::EndCause;

/// For a guardian to call the peer over, and for its word about that.
pub(crate) const LAST_CHANCE: Duration = Duration::from_secs(10);

/// Whether another POP may try to reach the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resort {
    /// None was asked.
    Left,
    /// One may be trying. The call ends then, for this reason; `None`: the peer was heard meanwhile.
    Asked(Instant, Option<EndCause>),
    /// One did not reach it, and gave the half away.
    Spent,
}

impl Session {
    /// The peer answers nothing.
    pub(super) fn give_up(mut self: Box<Self>, cause: EndCause, turn: &mut Turn<'_>) -> State {
        match self.liveness.resort {
            Resort::Left => {
                self.liveness.resort = Resort::Asked(turn.now + LAST_CHANCE, Some(cause));
                turn.resources.unanswered.push(turn.half.key);
                State::Talking(self)
            }
            Resort::Asked(..) => State::Talking(self),
            Resort::Spent => self.end(cause, 408, turn),
        }
    }

    /// No other POP reaches the peer, or none could try.
    pub(super) fn forsaken(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let cause = match self.liveness.resort {
            Resort::Asked(_, Some(cause)) => cause,
            Resort::Asked(_, None) => {
                self.liveness.resort = Resort::Left;
                self.call_back(turn);
                return State::Talking(self);
            }
            // It was offered with the other half of its call.
            Resort::Left | Resort::Spent => EndCause::PeerVanished,
        };
        self.end(cause, 408, turn)
    }

    /// We were asked to take the half, and it comes to nothing. Its POP writes the record, and does not
    /// reach the peer: we tell it.
    pub(super) fn dismiss(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        self.exchange.refuse_pending(turn.resources, turn.now);
        turn.leave();
        let told = reason(408, EndCause::PeerVanished.name());
        ending::end(self.dialog, None, Some(told), turn)
    }
}
