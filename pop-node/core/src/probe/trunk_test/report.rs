//! What a test call saw, and the verdict that follows from it.

use pop_media::media::{ProbeResult, QualityReport};
use pop_sip::sdp::offer_answer::NegotiationError;
use pop_sip::sip::{FailReason, Flow, HeaderName, Method, Response, Status};
use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::TestOrder;
use super::checks::Observations;
use super::failover::FailoverReport;
use crate::call::{Input, Leg, MediaInput, SipInput};
use crate::resources::{ResolveError, TlsSummary};

/// Less sound is a click.
pub(super) const SOUND_MIN: Duration = Duration::from_millis(100);
/// With more packets lost, people complain.
const LOST_PERCENT_MAX: u64 = 5;
/// A carrier's reason text is cut to this length.
const REASON_TEXT_MAX: usize = 200;

#[derive(Debug, Clone)]
pub struct TestReport {
    pub order: TestOrder,
    pub pop: PopId,
    /// The record has the same id; `None` if the POP placed no call.
    pub call_id: Option<CallId>,
    /// Why the POP itself refused or ended the call, by the name in metrics and records.
    pub local_failure: Option<String>,
    /// Why the host has no address.
    pub unresolved: Option<ResolveError>,
    /// The last INVITE went this way.
    pub flow: Option<Flow>,
    /// An INVITE could not be sent, or its connection failed.
    pub unreachable: bool,
    /// The last response to an INVITE: its status and reason phrase.
    pub response: Option<(Status, String)>,
    /// The carrier asked for credentials.
    pub challenged: bool,
    /// Why its session description was unusable.
    pub bad_answer: Option<NegotiationError>,
    /// Measured from the start of the test.
    pub answered_after: Option<Duration>,
    /// The call ended before the test hung up.
    pub hung_up: bool,
    /// The audio that was received.
    pub heard: Option<ProbeResult>,
    /// The quality of the received packets.
    pub quality: Option<Box<QualityReport>>,
    /// A description of the TLS handshake: what was negotiated, or the problem and its fix.
    pub handshake: Option<Result<TlsSummary, String>>,
    /// Set if a move was ordered. `heard` then covers the time before it.
    pub failover: Option<FailoverReport>,
    pub(super) observed: Observations,
}

/// Whether a trunk works, or the first thing that is wrong with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TestVerdict {
    /// The call was answered, and sound came.
    Works,
    /// The POP could not place or finish the call.
    NotTested,
    /// The host has no address.
    Unresolved,
    /// Nothing could be sent there.
    Unreachable,
    /// The TLS handshake failed.
    Tls,
    /// The INVITE got no response at all.
    NoResponse,
    /// Nobody picked up.
    NotAnswered,
    /// They are missing, or were not accepted.
    Credentials,
    Refused,
    /// There is no codec or encryption in common.
    NoCommonMedia,
    /// The call was answered, and no packet was taken.
    NoAudio,
    /// Packets came with nothing in them.
    Silence,
    /// Sound came, with too many packets lost.
    PoorAudio,
}

impl TestVerdict {
    /// Returns the name for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Works => "works",
            Self::NotTested => "not_tested",
            Self::Unresolved => "unresolved",
            Self::Unreachable => "unreachable",
            Self::Tls => "tls",
            Self::NoResponse => "no_response",
            Self::NotAnswered => "not_answered",
            Self::Credentials => "credentials",
            Self::Refused => "refused",
            Self::NoCommonMedia => "no_common_media",
            Self::NoAudio => "no_audio",
            Self::Silence => "silence",
            Self::PoorAudio => "poor_audio",
        }
    }
}

impl TestReport {
    pub(super) fn new(order: TestOrder, pop: PopId) -> Self {
        let failover = order.standby.clone().map(|standby| FailoverReport {
            standby,
            is_encrypted: false,
            result: None,
            moved_at: Instant::ZERO,
            reported_at: Instant::ZERO,
            has_bye_at_old_address: false,
            has_media_at_old_address: false,
        });
        Self {
            order,
            failover,
            pop,
            call_id: None,
            local_failure: None,
            unresolved: None,
            flow: None,
            unreachable: false,
            response: None,
            challenged: false,
            bad_answer: None,
            answered_after: None,
            hung_up: false,
            heard: None,
            quality: None,
            handshake: None,
            observed: Observations::default(),
        }
    }

    /// Notes what happens to the egress half before the answer.
    pub(super) fn note_input(&mut self, input: &Input) {
        self.observed.note_input(input);
        match input {
            Input::Media(MediaInput::Opened) => {
                // A name is looked up now; if no result ever comes, that is why the call ends.
                let is_name = self.order.trunk.host.parse::<std::net::IpAddr>().is_err();
                self.unresolved = is_name.then_some(ResolveError::Timeout);
            }
            Input::Resolved(result) => self.unresolved = result.as_ref().err().copied(),
            Input::Sip(SipInput::Failed { reason, .. }) => {
                self.unreachable = *reason == FailReason::Transport
            }
            Input::Sip(SipInput::Response { response, .. })
                if response.method() == Some(Method::Invite) =>
            {
                self.challenged |= response.status.is_challenge();
                self.response = Some((response.status, reason_text(response)));
            }

            _ => {}
        }
    }

    pub(super) fn note_leg(&mut self, leg: &Leg) {
        self.bad_answer = leg.media.bad_answer;
        self.observed.note_leg(leg);
        if leg.sip.flow.remote.port() != 0 {
            self.flow = Some(leg.sip.flow);
            self.unresolved = None;
        }
    }

    /// Returns what all that comes to.
    pub fn verdict(&self) -> TestVerdict {
        if self.local_failure.is_some() {
            return TestVerdict::NotTested;
        }
        if self.answered_after.is_some() {
            return self.verdict_on_audio();
        }
        match self.response.as_ref().map(|(status, _)| *status) {
            None if self.unresolved.is_some() => TestVerdict::Unresolved,
            None if matches!(self.handshake, Some(Err(_))) => TestVerdict::Tls,
            None if self.unreachable || self.flow.is_none() => TestVerdict::Unreachable,
            None => TestVerdict::NoResponse,
            Some(status) if status.is_provisional() => TestVerdict::NotAnswered,
            Some(status) if status.is_success() && self.bad_answer.is_some() => {
                TestVerdict::NoCommonMedia
            }
            Some(status) if status.rejects_offer() => TestVerdict::NoCommonMedia,
            Some(status) if status.is_challenge() => TestVerdict::Credentials,
            Some(Status::FORBIDDEN) if self.challenged => TestVerdict::Credentials,
            Some(_) => TestVerdict::Refused,
        }
    }

    fn verdict_on_audio(&self) -> TestVerdict {
        let (Some(heard), Some(quality)) = (&self.heard, &self.quality) else {
            return TestVerdict::NotTested;
        };
        if heard.packets == 0 {
            TestVerdict::NoAudio
        } else if heard.sound < SOUND_MIN {
            TestVerdict::Silence
        } else if quality.lost * 100 > (quality.received + quality.lost) * LOST_PERCENT_MAX {
            TestVerdict::PoorAudio
        } else {
            TestVerdict::Works
        }
    }
}

/// Returns the reason phrase, Reason and Warning, without what could steer the operator's terminal.
fn reason_text(response: &Response) -> String {
    let more = [HeaderName::Reason, HeaderName::Warning];
    let more = more.iter().filter_map(|name| response.headers.get(name));
    let parts = std::iter::once(&response.reason).chain(more);
    let parts: Vec<_> = parts.map(|part| String::from_utf8_lossy(part)).collect();
    parts.join("; ").chars().filter(|c| !c.is_control()).take(REASON_TEXT_MAX).collect()
}
