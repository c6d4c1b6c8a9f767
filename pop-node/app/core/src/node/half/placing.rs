//! A call placed through the calls API, until it is answered: the node tries each route in turn,
//! and the callee's half becomes the owner.

use std::collections::VecDeque;

use pop_core::call::{EndCause, congestion_cause, is_route_failure};
use pop_sip::sip::Status as SipStatus;
use proto::call::call_message::Kind;
use proto::call::{CallBye, CallCancel, CallReject, CallSetup, ProgramSetup};
use proto::id::{PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::Half;
use crate::call_params::{CallParams, duration_params, progress_params, response_param};
use crate::centre::Congestion;
use crate::node::record::{Status, account};
use crate::node::shared::{Shared, User};
use crate::program::GuestStage;

/// The timeout for a POP to acknowledge the call.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(crate) struct Placing {
    candidates: VecDeque<(PopId, TrunkId)>,
    /// The trunk that is being tried.
    trunk: Option<TrunkId>,
    first_response_by: Option<Instant>,
    ring: Duration,
    answer_by: Instant,
    /// The values of `StatusCallbackEvent`.
    events: Vec<&'static str>,
    /// Set only while nothing shows that the callee has rung.
    pub(super) congestion: Option<Congestion>,
    /// The status with which the last trunk that was tried has rejected the call.
    pub(super) peer_status: Option<u32>,
}

fn read_congestion(reject: &CallReject) -> Option<Congestion> {
    congestion_cause(reject).map(|cause| match cause {
        EndCause::Rejected => Congestion::Carrier,
        EndCause::Overload | EndCause::Refused(_) => Congestion::Limit,
        // The INVITE was sent and only the responses may be lost, so it must not be repeated without end.
        _ if reject.status == u32::from(SipStatus::REQUEST_TIMEOUT) => Congestion::Carrier,
        _ => Congestion::Unreachable,
    })
}

/// A POP names its own causes in snake case, such as `no_route`, and passes on a peer's reason phrase.
fn is_from_peer(reject: &CallReject) -> bool {
    let is_name = reject.reason.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    reject.reason.is_empty() || !is_name
}

impl Placing {
    pub(crate) fn new(
        candidates: Vec<(PopId, TrunkId)>,
        ring: Duration,
        events: Vec<&'static str>,
    ) -> Self {
        Self {
            // This remains if none of their POPs can be reached.
            congestion: (!candidates.is_empty()).then_some(Congestion::Unreachable),
            candidates: candidates.into(),
            peer_status: None,
            trunk: None,
            first_response_by: None,
            ring,
            answer_by: Instant::ZERO,
            events,
        }
    }

    pub(super) fn first_pop(&self) -> Option<&PopId> {
        self.candidates.front().map(|(pop, _)| pop)
    }
}

impl Half {
    /// Spreads placed calls over the media threads of a POP.
    pub(crate) fn choose_lane(&mut self) {
        self.leg.lane.0 = self.record.call.0[0] % 8;
    }

    pub(crate) fn is_placing(&self) -> bool {
        self.placing.is_some()
    }

    /// Returns the SIP status of a placed call that has ended unanswered.
    pub(super) fn refusal(&self) -> u32 {
        match self.ending {
            Some(GuestStage::Refused(status)) => status,
            _ => SipStatus::SERVICE_UNAVAILABLE.into(),
        }
    }

    pub(crate) fn place(&mut self, placing: Placing, shared: &mut Shared, now: Instant) {
        self.placing = Some(Placing { answer_by: now + placing.ring, ..placing });
        self.record.status = Status::Queued;
        self.report_status("initiated", shared, now);
        self.try_next(Status::Failed, shared, now);
    }

    /// Tries the next way. If there is none, the call ends with `failure`.
    pub(super) fn try_next(&mut self, failure: Status, shared: &mut Shared, now: Instant) {
        self.detach(shared, now);
        self.leg.forget_codec();
        let program = ProgramSetup {
            app_id: self.record.app.clone(),
            tenant_id: self.record.tenant.as_wire().to_owned(),
            kept: Some(self.write_orders()),
            ..ProgramSetup::default()
        };
        let Some(placing) = &mut self.placing else { return };
        placing.candidates.retain(|(pop, _)| shared.is_reachable(pop));
        let Some((pop, trunk)) = placing.candidates.pop_front() else {
            return self.end(failure, shared, now);
        };
        let setup = CallSetup {
            call_id: self.record.call.0.to_vec(),
            epoch: shared.epoch.0,
            trunk_id: trunk.to_string(),
            from: self.record.saved.from.clone(),
            to: self.record.saved.to.clone(),
            address: self
                .record
                .saved
                .placed
                .as_ref()
                .and_then(|placed| placed.address.clone().map(Box::new)),
            max_forwards: 70,
            media: Some(self.leg.describe()),
            lane: self.leg.lane.0.into(),
            has_alternative: !placing.candidates.is_empty(),
            program: Some(Box::new(program)),
            ..CallSetup::default()
        };
        placing.trunk = Some(trunk);
        placing.congestion = None;
        placing.peer_status = None;
        placing.first_response_by = Some(now + FIRST_RESPONSE_TIMEOUT);
        self.note_owner(&pop, shared);
        self.owner = Some(shared.open(pop, User::Half(self.key)));
        self.send_to_owner(Kind::Setup(Box::new(setup)), shared);
    }

    pub(super) fn follow_placing(&mut self, kind: Kind, shared: &mut Shared, now: Instant) {
        let Some(placing) = &mut self.placing else { return };
        placing.first_response_by = None;
        let has_rung = self.record.status == Status::Ringing;
        match kind {
            Kind::Progress(progress) => {
                if progress.status >= u32::from(SipStatus::RINGING) && !has_rung {
                    self.record.status = Status::Ringing;
                    self.report_status("ringing", shared, now);
                }
                // The agent of an outbound call hears the carrier's announcements.
                if let Some(media) = progress.media.filter(|_| self.program.is_some()) {
                    self.join(&media, shared, now);
                }
            }
            Kind::Answer(answer) => {
                if !self.join(&answer.media.unwrap_or_default(), shared, now) {
                    self.send_to_owner(
                        Kind::Bye(CallBye {
                            status: SipStatus::NOT_ACCEPTABLE_HERE.into(),
                            ..CallBye::default()
                        }),
                        shared,
                    );
                    return self.end(Status::Failed, shared, now);
                }
                self.note_answer(shared.unix_ms(now));
                self.report_status("answered", shared, now);
                self.placing = None;
                self.ending = None;
                self.run(shared, now);
            }
            Kind::Reject(reject) => {
                let trunk = placing.trunk.as_ref().and_then(|trunk| shared.view.trunk(trunk));
                if !is_route_failure(&reject, trunk, has_rung) {
                    placing.candidates.clear();
                }
                placing.congestion = read_congestion(&reject).filter(|_| !has_rung);
                placing.peer_status = is_from_peer(&reject).then_some(reject.status);
                self.ending = Some(GuestStage::Refused(reject.status));
                self.try_next(Status::of_refusal(reject.status), shared, now);
            }
            Kind::Bye(_) => self.lose_owner(shared, now),
            _ => {}
        }
    }

    pub(super) fn watch_placing(&mut self, shared: &mut Shared, now: Instant) {
        let Some(placing) = &self.placing else { return };
        if placing.answer_by <= now {
            self.hang_up(SipStatus::REQUEST_TIMEOUT, shared, now);
        } else if placing.first_response_by.is_some_and(|by| by <= now) {
            self.send_to_owner(Kind::Cancel(CallCancel::default()), shared);
            self.try_next(Status::Failed, shared, now);
        }
    }

    /// Sends the status callback for the end of the call and for requested events. After the answer, the
    /// program sends it instead.
    pub(super) fn report_status(&mut self, event: &str, shared: &mut Shared, now: Instant) {
        let record = &self.record;
        let (Some(placing), Some(placed)) = (&self.placing, &record.saved.placed) else {
            return;
        };
        if record.saved.is_of_centre || !record.status.is_over() && !placing.events.contains(&event)
        {
            return;
        }
        let url =
            if placed.status_url.is_empty() { &self.app.status_url } else { &placed.status_url };
        let call = CallParams {
            sid: &record.sid(),
            account: &account(record.tenant.as_wire()),
            status: if record.status == Status::Queued { event } else { record.status.label() },
            direction: "outbound-api",
            from: &record.saved.from,
            to: &record.saved.to,
        };
        let common = call.write();
        let mut own =
            Vec::from(progress_params(record.saved.status_callbacks, shared.unix_ms(now)));
        if record.status.is_over() {
            own.extend(duration_params(0));
            own.push(response_param(match placing.answer_by <= now {
                // The CANCEL at the end of the ring time gets this response.
                true => SipStatus::REQUEST_TERMINATED.into(),
                false => self.refusal(),
            }));
        }
        let common = common.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let params: Vec<_> =
            common.chain(own.iter().map(|(name, value)| (*name, value.as_str()))).collect();
        shared.notify(&self.app, url, format!("{}-{event}", record.sid()), &params);
        self.record.saved.status_callbacks += 1;
    }
}
