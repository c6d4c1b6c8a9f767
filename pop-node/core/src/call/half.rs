//! What all states of a half share, and how a half ends.

use std::collections::BTreeMap;

use pop_media::codec::Codec;
use pop_media::media::Direction;
use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::{CallBye, Media};
use proto::id::{CallId, LegId, PopId, StreamId};
use proto::time::{Duration, Instant, earlier};

use super::far_leg::SentReport;
use super::leg::{FarMedia, Leg, Measurements, NegotiatedMedia};
use super::program::{Mixer, Program};
use super::{Name, Side, Turn, media};
use crate::resources::{
    CallKey, CallerRefusal, Cdr, CdrRole, EndCause, FENCING_TIMEOUT, LegSide, LegTimeline, Link,
    Record, Resources,
};

#[derive(Debug)]
pub(crate) struct HalfParams {
    pub(crate) key: CallKey,
    pub(crate) call_id: CallId,
    pub(crate) side: Side,
    pub(crate) link: Option<Link>,
    pub(crate) peer_leg: Option<LegId>,
}

#[derive(Debug)]
pub(crate) struct Half {
    pub(crate) key: CallKey,
    pub(crate) call_id: CallId,
    pub(crate) side: Side,
    pub(crate) leg: Leg,
    pub(crate) link: Option<Link>,
    /// Our id for the overlay media that the other half sends.
    pub(crate) receive: StreamId,
    /// The other half's leg, if it is at this POP.
    pub(crate) peer_leg: Option<LegId>,
    pub(crate) far: Option<FarMedia>,
    /// The other half's last report on its leg, and when it arrived.
    pub(super) far_leg: Option<(Instant, Vec<u8>)>,
    /// The last report on our leg that was sent to the other half.
    pub(super) sent_report: Option<SentReport>,
    pub(crate) record: Record,
    /// A half that called its trunk counts against caps by this, except in an emergency.
    pub(super) charge: Option<proto::call::CallCharge>,
    /// What the caller gets from this POP if its own is lost before the answer.
    pub(super) caller_refusal: Option<Box<CallerRefusal>>,
    pub(super) program: Option<Box<Program>>,
    /// A program keeps its leg apart from that of the other half.
    pub(super) is_held: bool,
    /// What a callee hears meanwhile, if not silence.
    pub(super) mixer: Option<Box<Mixer>>,
    pub(super) transfer: Option<Box<super::transfer::Transfer>>,
    /// The POP that last failed to take it in a drain, and the status it reported.
    pub(crate) failed_move: Option<(PopId, u32)>,
    /// It is all there is of a test call (`probe/trunk_test`): nobody guards it.
    pub(crate) is_test: bool,
    /// The time since the last media of a lost peer. It holds only for the input that ends the call.
    pub(super) unbilled: Duration,
    /// The current input came late, or while its peer or its other half was out of reach.
    pub(super) is_interrupted: bool,
    /// The times of its record come from a checkpoint that was held up.
    pub(super) has_late_times: bool,
    /// Another POP may have a record of its calls, because it has moved or may have.
    pub(super) is_shared: bool,
    /// When it was taken over from a lost POP.
    pub(super) failed_over: Option<Instant>,
    /// The last time at which it is known to have been here, once it has left.
    pub(super) left: Instant,
    pub(super) reported: super::interim::Reported,
    /// It has handed in its record and closed its leg.
    finished: bool,
    /// It is counted among those that transcode.
    transcodes: bool,
}

impl Half {
    pub(crate) fn new(
        params: HalfParams,
        leg: Leg,
        record: Record,
        resources: &mut Resources,
    ) -> Self {
        let HalfParams { key, call_id, side, link, peer_leg } = params;
        let receive = resources.ids.new_stream_id();
        let half = Self {
            key,
            call_id,
            side,
            leg,
            link,
            receive,
            peer_leg,
            far: None,
            far_leg: None,
            sent_report: None,
            record,
            program: None,
            is_held: false,
            mixer: None,
            transfer: None,
            charge: None,
            caller_refusal: None,
            failed_move: None,
            is_test: false,
            unbilled: Duration::ZERO,
            is_interrupted: false,
            has_late_times: false,
            is_shared: false,
            failed_over: None,
            left: Instant::ZERO,
            reported: Box::default(),
            finished: false,
            transcodes: false,
        };
        resources.add_calls(usize::from(half.counts()));
        half.begin_history(resources);
        half
    }

    /// The egress half of a local call is not a call of its own.
    pub(crate) fn counts(&self) -> bool {
        self.side == Side::Ingress || self.peer_leg.is_none()
    }

    /// Returns whether other POPs keep its checkpoint once it is answered.
    pub(crate) fn is_guarded(&self) -> bool {
        !self.is_test && !self.is_screening()
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.finished
    }

    pub(crate) const fn is_on_hold(&self) -> bool {
        self.is_held
    }

    pub(crate) const fn is_transcoding(&self) -> bool {
        self.transcodes
    }

    pub(crate) fn set_transcoding(&mut self, transcodes: bool, resources: &mut Resources) {
        if std::mem::replace(&mut self.transcodes, transcodes) != transcodes {
            resources.count_transcoding(transcodes);
        }
    }

    /// Counts it at what it costs now. Until both codecs are known, what admission expected stands.
    pub(super) fn update_cost(&mut self, resources: &mut Resources) {
        let codecs = self.leg.media.agreed.zip(self.far);
        let differ = codecs.map_or(self.transcodes, |(near, far)| near.codec != far.codec);
        let decodes = differ || self.leg.media.treatment.noise_suppression;
        self.set_transcoding(decodes && !self.finished, resources);
    }

    /// Returns the POP of the other half, if another.
    pub(crate) fn peer(&self) -> Option<&PopId> {
        self.record.peer.as_ref().filter(|_| self.peer_leg.is_none())
    }

    /// The media between the halves has a name on both sides; it has none from a checkpoint, until the
    /// other half was told where this one is now.
    pub(crate) fn is_joined(&self) -> bool {
        self.peer_leg.is_some() || self.far.is_some_and(|far| far.send != StreamId(0))
    }

    /// Returns the POP of the other half, if it does not know where this one is yet.
    pub(crate) fn unjoined(&self) -> Option<&PopId> {
        self.peer().filter(|_| !self.is_joined())
    }

    /// Returns the trunk in whose name the peer acts. For a member of a ring group that is its own account.
    pub(crate) fn peer_trunk(&self) -> &proto::id::TrunkId {
        self.leg.sip.phone.as_ref().map_or(&self.leg.trunk, |phone| &phone.account.trunk)
    }

    /// Sends a message to the other half.
    pub(crate) fn send_far(&self, kind: Kind, resources: &mut Resources) {
        if let Some(link) = &self.link {
            resources.send(link, kind);
        }
    }

    /// The other half is gone, or has sent its final message.
    pub(crate) fn drop_link(&mut self, resources: &mut Resources) {
        if let Some(link) = self.link.take() {
            resources.close_link(link);
        }
    }

    /// Returns our media as the other half shall know it, after an agreement on our leg. `codec` is what will
    /// be between the halves.
    pub(crate) fn media(&self, agreed: NegotiatedMedia, codec: Codec) -> Media {
        let remote = self.leg.media.remote.as_ref();
        let format = remote.and_then(|remote| self.leg.media.treatment.format(remote, codec));
        let direction = remote.map_or(Direction::SendRecv, |remote| remote.direction);
        Media {
            codecs: vec![media::to_proto(codec)],
            direction: i32::from(media::direction_to_proto(direction)),
            telephone_event: self.leg.media.treatment.takes_keys(agreed.telephone_event),
            fmtp: remote.map(|remote| media::fmtp_to_proto(remote, &[codec])).unwrap_or_default(),
            ptime_ms: format
                .as_ref()
                .map(|format| format.ptime_ms)
                .or(remote.and_then(|remote| remote.ptime_ms))
                .unwrap_or(media::PTIME_MS),
            stream: self.receive.0,
            ssrc: 0,
            opus: format
                .filter(|_| codec == Codec::Opus)
                .and_then(|format| media::opus_to_proto(format.fmtp.as_deref())),
            comfort_noise: remote.is_some_and(|remote| remote.comfort_noise.is_some()),
        }
    }

    /// Returns who hung up, if the peer of this leg did.
    pub(crate) fn near_hung_up(&self) -> EndCause {
        match self.side {
            Side::Egress => EndCause::CalleeHungUp,
            Side::Ingress => EndCause::CallerHungUp,
        }
    }

    /// Returns why the other half ended the call.
    pub(crate) fn far_ended(&self, bye: &CallBye) -> EndCause {
        match (bye.status, self.side) {
            (0, _) if bye.reason == EndCause::Transferred.name() => EndCause::Transferred,
            (0, Side::Egress) => EndCause::CallerHungUp,
            (0, Side::Ingress) => EndCause::CalleeHungUp,
            _ => EndCause::of_other_half(&bye.reason),
        }
    }

    pub(crate) fn role(&self) -> CdrRole {
        match (self.side, &self.peer_leg) {
            (Side::Egress, _) if self.record.is_answered_for_app() => CdrRole::Local,
            (Side::Egress, _) => CdrRole::Egress,
            (Side::Ingress, Some(_)) => CdrRole::Local,
            (Side::Ingress, None) => CdrRole::Ingress,
        }
    }

    /// Returns the record as it is before the last reports of the legs here.
    pub(super) fn closed_record(
        &mut self,
        pop: PopId,
        cause: EndCause,
        status: Status,
        now: Instant,
    ) -> Cdr {
        let mut cdr = self.record.clone().close(pop, self.call_id, cause, status, now);
        cdr.role = self.role();
        let ours = self.leg.media.agreed.map(|agreed| agreed.codec);
        let far = self.far.map(|far| far.codec);
        let quality = self.leg.measured.quality.take().map(|quality| *quality);
        match self.which() {
            LegSide::In => {
                cdr.codec_in = ours;
                cdr.codec_out = far;
                cdr.quality_in = quality;
                cdr.quality_out = self.far_quality();
            }
            LegSide::Out => (cdr.codec_in, cdr.codec_out, cdr.quality_out) = (far, ours, quality),
        }
        cdr
    }

    /// Returns what the leg received over time.
    pub(crate) fn timeline(&self) -> LegTimeline {
        let Measurements { timeline, hop, quality, .. } = &self.leg.measured;
        LegTimeline {
            which: self.which(),
            timeline: timeline.clone(),
            hop: hop.clone(),
            quality: quality.as_deref().cloned(),
        }
    }

    pub(crate) fn which(&self) -> LegSide {
        match self.side {
            Side::Egress => LegSide::Out,
            Side::Ingress => LegSide::In,
        }
    }
}

impl Turn<'_> {
    /// Changes what may make it a call of its own, or none.
    pub(crate) fn recount(&mut self, change: impl FnOnce(&mut Half)) {
        self.resources.remove_calls(usize::from(self.half.counts()));
        change(self.half);
        self.resources.add_calls(usize::from(self.half.counts()));
    }

    /// The half continues at another POP: no message is sent and no CDR written.
    pub(crate) fn leave(&mut self) {
        if std::mem::replace(&mut self.half.finished, true) {
            return;
        }
        let silent_since = self.half.leg.measured.silent_since;
        let paused = self.resources.records.interruptions.find_pause(self.now);
        self.half.left = earlier(silent_since, paused).unwrap_or(self.now);
        self.half.update_cost(self.resources);
        self.stop_transfer();
        self.leave_program();
        self.resources.caps.note_move(self.half.key.0, self.now);
        self.end_history("moved", Status::OK);
        self.drop_link();
        self.half.leg.close(self.resources, self.now);
        self.resources.remove_calls(usize::from(self.half.counts()));
    }

    /// The other half calls the media it receives so; 0 keeps the name as it was.
    pub(crate) fn rejoin(&mut self, send: StreamId) {
        // It may be at a POP that was not notified.
        self.half.sent_report = None;
        if let Some(far) = self.half.far.filter(|far| send != StreamId(0) && far.send != send) {
            self.half.far = Some(FarMedia { send, ..far });
        }
        if let Some(far) = self.half.far.filter(|_| self.half.leg.media.agreed.is_some()) {
            self.connect(far);
        }
    }

    /// Sends the final message to the other half.
    pub(crate) fn send_final(&mut self, mut kind: Kind) {
        if let Kind::Bye(bye) = &mut kind {
            bye.unix_ms = self.resources.router.unix_ms(self.now);
            bye.is_late = self.may_be_late();
        }
        if let Some(link) = self.half.link.take() {
            self.resources.send(&link, kind);
            self.resources.close_link(link);
        }
    }

    /// Ends the other half. No `status` means an ordinary end.
    pub(crate) fn send_final_bye(&mut self, status: Option<Status>, reason: &str) {
        let reason = reason.to_owned();
        let leg = self.half.latest_report(self.now);
        let status = status.map_or(0, u32::from);
        let unbilled_ms = u32::try_from(self.half.unbilled.as_millis()).unwrap_or(u32::MAX);
        let bye = CallBye { status, reason, leg, unbilled_ms, ..CallBye::default() };
        self.send_final(Kind::Bye(bye));
    }

    /// Ends the other half because our peer hung up, with the causes that it gave.
    pub(crate) fn pass_bye(&mut self, bye: &pop_sip::sip::Request) {
        let causes = super::cause::read(&bye.headers);
        let leg = self.half.latest_report(self.now);
        self.half.record.details.q850 = super::cause::q850(&causes);
        self.send_final(Kind::Bye(CallBye { causes, leg, ..CallBye::default() }));
    }

    /// Adopts the other half's media parameters, and joins the leg with them.
    pub(crate) fn connect(&mut self, far: FarMedia) {
        self.half.far = Some(far);
        let link = self.half.link.as_ref().filter(|_| self.half.is_joined() && !self.half.is_held);
        let joined =
            link.and_then(|l| far.far(l, self.half.leg.id, self.half.receive, self.half.peer_leg));
        if let Some(to) = joined {
            self.half.leg.connect(to, self.resources);
        }
    }

    /// Covers for an inbound POP that is out of reach before it has sent a checkpoint. Its caller may have no
    /// final response, and an answered call no billable record.
    fn note_lost_caller(&mut self) {
        let answered = self.half.record.answered;
        if self.half.role() != CdrRole::Egress
            || self.half.record.moved_from.is_some()
            || self.hooks.holds(Name::of(self.half).other())
            || answered.is_some_and(|at| self.now.since(at) > FENCING_TIMEOUT)
        {
            return;
        }
        self.half.record.details.lacks_checkpoint = answered.is_some();
        if let Some(refusal) = self.half.caller_refusal.take() {
            self.resources.refuse_when_fenced(*refusal, self.now);
        }
    }

    /// Returns the end of a call that is over now, for its record.
    pub(super) fn billed_until(&self) -> Instant {
        let answered = self.half.record.answered.unwrap_or(self.now);
        let paused = self.resources.records.interruptions.find_long_pause(self.now);
        let until = paused.filter(|began| answered <= *began).unwrap_or(self.now);
        self.now.before(self.half.unbilled).min(until).max(answered)
    }

    /// The call is over for its users: closes the leg, hands in the record.
    pub(crate) fn finish(&mut self, cause: EndCause, status: Status) {
        if std::mem::replace(&mut self.half.finished, true) {
            return;
        }
        self.note_last_symptoms(cause);
        self.half.update_cost(self.resources);
        if cause == EndCause::LinkLost {
            self.note_lost_caller();
        }
        // The end of a bridge changes the name.
        let guarded_as = Name::of(self.half);
        let cause = self.end_program(cause, status);
        let deserted = self.stop_transfer();
        if let Some(kept) = self.half.kept_leg() {
            let mut kept = kept.clone();
            kept.record.details.is_end_estimated = self.may_be_late() || self.half.has_late_times;
            kept.submit(cause, self.resources, self.billed_until());
        }
        // The leg of a transferor that has hung up is not billed while the target rings.
        let ended =
            deserted.filter(|_| self.half.side == Side::Ingress).unwrap_or(self.billed_until());
        self.release_cap_ticket(cause);
        self.end_history(cause.name(), status);
        self.drop_link();
        // If its POP is lost it may never receive this.
        self.hooks.note_end(Name::of(self.half).other(), cause);
        self.half.leg.close(self.resources, self.now);
        if self.half.record.answered.is_some() {
            self.resources.records.past.add(
                self.half.call_id,
                self.half.timeline(),
                cause,
                self.now,
            );
        }
        self.resources.remove_calls(usize::from(self.half.counts()));
        if !self.half.counts() {
            // The ingress half at this POP writes the record for both.
            return;
        }
        let mut missing = BTreeMap::from([(self.half.leg.id, self.half.which())]);
        if let Some(leg) = self.half.peer_leg {
            missing.insert(leg, LegSide::Out);
        }
        let mut cdr =
            self.half.closed_record(self.resources.config.id.clone(), cause, status, ended);
        self.hold_record(guarded_as, &mut cdr, true);
        // A peer that is out of reach here may still follow to the other POP.
        if cdr.is_billed_talk() && cause != EndCause::PeerVanished {
            self.hooks.withdraw_offer(guarded_as);
        }
        self.resources.records.add(cdr, missing, self.now);
    }
}
