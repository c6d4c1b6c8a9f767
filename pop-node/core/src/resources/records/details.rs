//! The fields of a record used to reconcile it with a carrier's, and the samples that routing takes from it.

use std::fmt;

use pop_sip::sip::Request;
use proto::call::{CallRate, CallerCheck, SipSide};
use proto::control::Trunk;
use proto::id::CallId;
use proto::time::Duration;

use crate::dialplan::DialPlan;
use crate::resources::{CalledParty, Cdr, CdrRole, EndCause, Refusal, Resources};
use crate::route::Sample;

/// Peers choose these texts, and they must fit into a checkpoint.
const CALL_ID_BYTES_MAX: usize = 256;

const NUMBER_BYTES_MAX: usize = 64;

/// A shorter call says little of how its trunk sounds.
const RATED_FROM: Duration = Duration::from_secs(5);

/// For the side where the call left, these are the details of the last attempt.
#[derive(Clone, Default, PartialEq)]
pub struct Details {
    /// The caller's INVITE.
    pub side_in: Option<SipSide>,
    /// Our INVITE.
    pub side_out: Option<SipSide>,
    /// What `trunk_out` charged when the call began.
    pub rate: Option<CallRate>,
    /// The cause that a peer gave.
    pub q850: Option<u8>,
    /// The caller asked not to be shown.
    pub withheld: bool,
    /// The caller dialled urn:service:sos, which a trunk may map to a full number.
    pub is_sos: bool,
    /// The peer of a leg sent no media to the POP that took the leg over.
    pub moved_without_media: bool,
    /// The app that answered or placed the call.
    pub app: Option<String>,
    /// The call whose program dialled this one.
    pub parent: Option<CallId>,
    /// The trunk that transferred or forwarded the call to its callee.
    pub diverted_by: Option<proto::id::TrunkId>,
    /// The call that ended by the transfer which began this one.
    pub transferred_from: Option<CallId>,
    /// The results of STIR verification and screening.
    pub check: Option<Box<CallerCheck>>,
    /// The inbound POP was lost before its checkpoint arrived, so the call may have no billable record.
    pub lacks_checkpoint: bool,
    /// The call ended during a failure, which may have delayed the BYE.
    pub is_end_estimated: bool,
    /// No other POP has a record of the call. Of a provisional record, that holds only once it is confirmed.
    pub is_only_record: bool,
}

impl fmt::Debug for Details {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The sides have whole numbers.
        f.debug_struct("Details").field("q850", &self.q850).finish_non_exhaustive()
    }
}

impl Details {
    pub(crate) fn of_caller(invite: &Request, trunk: &Trunk) -> Self {
        let to = DialPlan::of(trunk).find_called(invite).text;
        Self { side_in: Some(sip_side(invite, &to)), ..Self::default() }
    }
}

pub(crate) fn sip_side(invite: &Request, to: &str) -> SipSide {
    let cut = |text: &str, most| text.split_at(text.floor_char_boundary(most)).0.to_owned();
    let from = invite.headers.from().and_then(|from| from.uri.user_unescaped());
    SipSide {
        call_id: cut(&invite.headers.call_id().unwrap_or_default(), CALL_ID_BYTES_MAX),
        from: cut(&from.unwrap_or_default(), NUMBER_BYTES_MAX),
        to: cut(to, NUMBER_BYTES_MAX),
        signature: String::new(),
    }
}

impl Cdr {
    /// Returns whether it is the billable record of an answered call.
    pub(crate) fn is_billed_talk(&self) -> bool {
        self.answered.is_some() && self.role != CdrRole::Egress
    }

    /// Returns the Q.850 cause that a peer gave, else the one that fits the end (RFC 3398).
    pub fn q850(&self) -> u8 {
        self.details.q850.unwrap_or_else(|| q850_of(self.cause, self.status))
    }

    /// Tells routing how the last attempt went.
    pub(crate) fn measure_trunk(&self, resources: &mut Resources) {
        let (CalledParty::Number(to), Some(trunk)) = (&self.to, &self.trunk_out) else { return };
        if self.role == CdrRole::Egress || self.details.side_out.is_none() {
            return;
        }
        let sample = match (self.answered, &self.quality_out) {
            (None, _) => Sample::Unanswered,
            // No audio at all is the worst there is.
            (Some(at), Some(heard)) if self.ended.since(at) >= RATED_FROM => {
                Sample::Mos(if heard.received == 0 { 1.0 } else { heard.mos })
            }
            _ => return,
        };
        resources.measure_trunk(to, trunk, sample, self.ended);
    }
}

/// Returns the Q.850 cause of a call whose peers gave none. A status is mapped by RFC 3398 §8.2.6.1.
const fn q850_of(cause: EndCause, status: u16) -> u8 {
    match (cause, status) {
        (EndCause::CalleeHungUp | EndCause::CallerHungUp | EndCause::CallerCancelled, _) => 16,
        (EndCause::Transferred, _) | (EndCause::AppFailed, 200 | 487) => 16,
        (EndCause::RingTimeout, _) => 19,
        (EndCause::NoRoute, _) => 3,
        (EndCause::Overload, _) => 34,
        (EndCause::NoMedia, _) | (_, 488 | 606) => 65,
        (EndCause::Refused(Refusal::BadNumber), _) | (_, 484) => 28,
        (EndCause::AckMissing | EndCause::PeerVanished | EndCause::SessionExpired, _)
        | (_, 408 | 504) => 102,
        (_, 404 | 485 | 604) => 1,
        (_, 486 | 600) => 17,
        (_, 480) => 18,
        (_, 401..=403 | 407 | 603 | 608) => 21,
        (_, 410) => 22,
        (_, 482 | 483) => 25,
        (_, 502) => 38,
        (_, 200 | 400 | 481 | 500 | 503) => 41,
        (_, 405) => 63,
        (_, 406 | 415 | 501) => 79,
        (_, 413 | 414 | 416 | 420 | 421 | 423 | 505 | 513) => 127,
        _ => 31,
    }
}
