//! The record of a call (CDR).
//!
//! The POP where the call came in writes the one that is billed (`Ingress` or `Local`); the POP
//! where it left writes its half (`Egress`), to be compared with it.

use std::fmt;

use pop_media::codec::Codec;
use pop_media::media::{BrowserFault, QualityReport};
use pop_sip::sip::Status;
use proto::e164::{E164, redact};
use proto::id::{CallId, PopId, TrunkId};
use proto::time::Instant;

use crate::resources::{Details, Refusal};

/// The called party. Redacted when printed.
#[derive(Clone, PartialEq, Eq)]
pub enum CalledParty {
    /// A number, or a short code with its country.
    Number(E164),
    /// Dialled text that is neither; such a call is refused.
    Unread(String),
}

impl CalledParty {
    /// The text is the caller's, so it is cut short and loses what no number or name has.
    pub(crate) fn unread(dialled: &str) -> Self {
        let plain =
            |c: char| if c.is_ascii_alphanumeric() || "+*#.-_".contains(c) { c } else { '?' };
        Self::Unread(dialled.chars().take(32).map(plain).collect())
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Number(number) => number.as_str(),
            Self::Unread(dialled) => dialled,
        }
    }

    /// Returns whether it is short enough to be an emergency call.
    pub fn is_short(&self) -> bool {
        match self {
            Self::Number(number) => number.short_code().is_some(),
            Self::Unread(dialled) => dialled.len() <= 4 && dialled.parse::<u16>().is_ok(),
        }
    }
}

impl fmt::Debug for CalledParty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // A short code is nobody's personal number.
            _ if self.is_short() => f.write_str(self.as_str()),
            Self::Number(number) => write!(f, "{number}"),
            Self::Unread(dialled) => f.write_str(&redact(dialled, 3)),
        }
    }
}

/// Which part of the call this POP had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CdrRole {
    /// It left here; it came in elsewhere.
    Egress,
    /// It came in here, and left elsewhere or not at all.
    Ingress,
    /// It came in and left here.
    Local,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EndCause {
    /// Our 2xx was never acknowledged.
    AckMissing,
    /// Either side hung up after the call's app had failed.
    AppFailed,
    /// A browser's media did not connect, or was lost.
    Browser(BrowserFault),
    /// The callee hung up.
    CalleeHungUp,
    /// The caller gave up before the answer.
    CallerCancelled,
    /// The caller hung up.
    CallerHungUp,
    /// A leg no longer knew the dialog, or did not answer in it.
    DialogLost,
    /// The stream to the other POP broke.
    LinkLost,
    /// No media could be agreed on although the call was answered.
    NoMedia,
    /// There is no route to the number.
    NoRoute,
    /// The POP that had the leg was lost, and the peer did not follow to another one.
    NotMoved,
    /// The POP or the trunk is at its call limit, or no media port is free.
    Overload,
    /// The other POP ended it for a reason of its own; the status says more.
    PeerEnded,
    /// An interim record: the POP has not seen the call end.
    PopLost,
    /// Nobody answered in time.
    RingTimeout,
    /// Not admitted by this POP.
    Refused(Refusal),
    /// It was refused by the callee, or by the carrier of the last candidate.
    Rejected,
    /// The peer of a leg answers nothing any more: no probe, no refresh, no PRACK.
    PeerVanished,
    /// The tenant's screening has rejected the caller.
    Screened,
    /// The peer should have refreshed the session and did not (RFC 4028 §10).
    SessionExpired,
    /// The POP was shut down.
    Shutdown,
    /// The POP that had the leg was lost, and an operator ended what waited to be re-INVITEd.
    TakeoverAborted,
    /// One party went on in a new call with somebody else.
    Transferred,
    /// The last candidate, or its POP, could not be reached or did not respond.
    Unreachable,
    /// The host name of the last candidate did not resolve.
    Unresolved,
}

impl EndCause {
    /// Returns the name in records and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AckMissing => "ack_missing",
            Self::AppFailed => "app_failed",
            Self::Browser(fault) => fault.name(),
            Self::CalleeHungUp => "callee_hung_up",
            Self::CallerCancelled => "caller_cancelled",
            Self::CallerHungUp => "caller_hung_up",
            Self::DialogLost => "dialog_lost",
            Self::LinkLost => "link_lost",
            Self::NoMedia => "no_media",
            Self::NoRoute => "no_route",
            Self::NotMoved => "not_moved",
            Self::Overload => "overload",
            Self::PeerEnded => "peer_ended",
            Self::PeerVanished => "peer_vanished",
            Self::PopLost => "pop_lost",
            Self::RingTimeout => "ring_timeout",
            Self::Refused(refusal) => refusal.name(),
            Self::Rejected => "rejected",
            Self::Screened => "screened",
            Self::SessionExpired => "session_expired",
            Self::Shutdown => "shutdown",
            Self::TakeoverAborted => "takeover_aborted",
            Self::Transferred => "transferred",
            Self::Unreachable => "unreachable",
            Self::Unresolved => "unresolved",
        }
    }

    /// Returns the CDR cause of a call that was refused for this reason.
    pub(crate) const fn of_refusal(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NoRoute => Self::NoRoute,
            Refusal::NoPort | Refusal::Overload | Refusal::TrunkFull => Self::Overload,
            other => Self::Refused(other),
        }
    }

    /// Returns why a candidate failed, by the reason that the other half gave.
    pub(crate) fn of_reject(reason: &str) -> Self {
        if let Some(refusal) = Refusal::ALL.iter().find(|refusal| refusal.name() == reason) {
            return match Self::of_refusal(*refusal) {
                Self::Overload => Self::Overload,
                denied @ Self::Refused(
                    Refusal::CapReached | Refusal::DestinationClosed | Refusal::DestinationHeld,
                ) => denied,
                _ => Self::Unreachable,
            };
        }
        let reportable = [Self::Unreachable, Self::Unresolved];
        reportable.into_iter().find(|cause| cause.name() == reason).unwrap_or(Self::Rejected)
    }

    /// Returns why the other half ended the call, by the name it gave.
    pub(crate) fn of_other_half(name: &str) -> Self {
        let reportable = [
            Self::NoMedia,
            Self::NotMoved,
            Self::PeerVanished,
            Self::SessionExpired,
            Self::TakeoverAborted,
            Self::Refused(Refusal::CapReached),
            Self::Refused(Refusal::DestinationClosed),
        ];
        let mut reportable = reportable.into_iter().chain(BrowserFault::ALL.map(Self::Browser));
        reportable.find(|cause| cause.name() == name).unwrap_or(Self::PeerEnded)
    }
}

/// The record of a finished call. Times are on the POP's own clock.
#[derive(Debug, Clone, PartialEq)]
pub struct Cdr {
    /// The same at each POP.
    pub call_id: CallId,
    pub pop: PopId,
    pub role: CdrRole,
    /// An anonymous caller has none.
    pub from: Option<E164>,
    pub to: CalledParty,
    /// Set if the call came in here.
    pub trunk_in: Option<TrunkId>,
    /// The call left by this trunk, or tried it last.
    pub trunk_out: Option<TrunkId>,
    /// The POP with the other half, if another.
    pub peer: Option<PopId>,
    /// The INVITE or setup came then.
    pub started: Instant,
    /// The first 18x came then.
    pub ringing: Option<Instant>,
    /// The 2xx came then.
    pub answered: Option<Instant>,
    pub ended: Instant,
    pub cause: EndCause,
    /// The SIP status: 200 after an answer, else the one that the caller got.
    pub status: u16,
    /// Number of candidates tried.
    pub attempts: u32,
    /// The POP that had a half of the call before this one took it over.
    pub moved_from: Option<PopId>,
    /// The codec towards the caller (for `Egress`: of the overlay).
    pub codec_in: Option<Codec>,
    /// The codec towards the callee (for `Ingress`: of the overlay).
    pub codec_out: Option<Codec>,
    /// What the leg to the caller received.
    pub quality_in: Option<QualityReport>,
    /// What the leg to the callee received; for a leg at another POP, its last report.
    pub quality_out: Option<QualityReport>,
    pub details: Details,
}

/// The record of a call in progress.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) from: Option<E164>,
    pub(crate) to: E164,
    pub(crate) trunk_in: Option<TrunkId>,
    pub(crate) trunk_out: Option<TrunkId>,
    /// The POP of the other half, if another.
    pub(crate) peer: Option<PopId>,
    pub(crate) started: Instant,
    pub(crate) ringing: Option<Instant>,
    pub(crate) answered: Option<Instant>,
    pub(crate) attempts: u32,
    /// The POP that had this half before.
    pub(crate) moved_from: Option<PopId>,
    /// The POP that had the other half before it came here.
    pub(crate) other_from: Option<PopId>,
    pub(crate) details: Details,
}

impl Record {
    pub(crate) fn new(from: Option<E164>, to: E164, details: Details, started: Instant) -> Self {
        Self {
            from,
            to,
            trunk_in: None,
            trunk_out: None,
            peer: None,
            started,
            ringing: None,
            answered: None,
            attempts: 0,
            moved_from: None,
            other_from: None,
            details,
        }
    }

    /// A call that a program places has no ingress, so the attempt that is answered is the one to bill.
    pub(crate) fn is_answered_for_app(&self) -> bool {
        self.details.app.is_some() && self.answered.is_some()
    }

    /// Returns the interim CDR of a call that goes on at `pop`, or did until `now`.
    pub(crate) fn to_interim(&self, pop: &PopId, call: CallId, role: CdrRole, now: Instant) -> Cdr {
        let status = if self.answered.is_some() { Status::OK } else { Status::SERVICE_UNAVAILABLE };
        Cdr { role, ..self.clone().close(pop.clone(), call, EndCause::PopLost, status, now) }
    }

    /// Returns the record of a call that ended without media; the POP and its role are the caller's.
    pub(crate) fn close(
        self,
        pop: PopId,
        call_id: CallId,
        cause: EndCause,
        status: Status,
        now: Instant,
    ) -> Cdr {
        let Self { from, to, trunk_in, trunk_out, peer, started, ringing, answered, .. } = self;
        let Self { attempts, moved_from, other_from, .. } = self;

        Cdr {
            call_id,
            pop,
            role: CdrRole::Ingress,
            from,
            to: CalledParty::Number(to),
            trunk_in,
            trunk_out,
            peer,
            started,
            ringing,
            answered,
            ended: now,
            cause,
            status: status.code(),
            attempts,
            moved_from: moved_from.or(other_from),
            codec_in: None,
            codec_out: None,
            quality_in: None,
            quality_out: None,
            details: self.details,
        }
    }
}
