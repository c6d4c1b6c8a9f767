//! Call signaling with other POPs.

use pop_media::media::Lane;
use pop_sip::sip::Status;
use proto::call::GuardMessage;
use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::id::CallId;
use proto::time::Instant;

use super::Pop;
use crate::call::Call;
use crate::resources::{Begin, CallStream, Handle, Initiator, Link, Refusal, StreamEvent};

impl Pop {
    /// Something happened to a call stream.
    pub fn handle_call_stream(&mut self, stream: CallStream, event: StreamEvent, now: Instant) {
        if self.takeover().handle_stream(&stream, &event, now)
            || self.tests.handle_stream(&stream, &event, &mut self.resources, now)
        {
            return self.settle(now);
        }
        if matches!(event, StreamEvent::Closed | StreamEvent::Failed)
            && self.resources.phones.relay.has_stream(&stream)
        {
            return self.lose_phone_stream(&stream.peer, now);
        }
        if self.resources.taps.has_stream(&stream) {
            return self.resources.handle_tap_stream(&stream, event, now);
        }
        let key = self.resources.index.find(&Handle::Stream(stream.clone()));
        match (event, key) {
            (StreamEvent::Message(message), Some(key)) => match message.kind {
                Some(kind) => self.deliver(
                    key,
                    self.calls.to_input(key, Link::Remote(stream), Some(kind)),
                    now,
                ),
                None => self.resources.counters.refuse(Refusal::BadPeerMessage),
            },
            (StreamEvent::Message(message), None) => self.first(stream, message.kind, now),
            (StreamEvent::Closed | StreamEvent::Failed, Some(key)) => {
                self.deliver(key, self.calls.to_input(key, Link::Remote(stream), None), now);
            }
            (StreamEvent::Opened, _) | (StreamEvent::Closed | StreamEvent::Failed, None) => {}
        }
        self.settle(now);
    }

    /// The first message of a stream is a setup, checkpoints or a call that goes on, and only a peer's
    /// stream has one.
    fn first(&mut self, stream: CallStream, kind: Option<Kind>, now: Instant) {
        if stream.initiator == Initiator::Local {
            // Our call is over; this crossed its end.
            return;
        }
        match kind {
            Some(Kind::Setup(setup)) => self.accept_setup(stream, *setup, now),
            Some(Kind::Transfer(message)) => {
                self.accept_transfer_stream(stream, message, now);
            }
            Some(Kind::Bulletin(message)) => {
                self.takeover().handle_record_bulletin(&stream.peer, &message, now);
                self.registrations.handle_reports(&stream.peer, &message, &mut self.resources, now);
                self.messaging.handle_bulletin(&stream.peer, *message, &mut self.resources, now);
                self.resources.close_stream(stream);
            }
            Some(Kind::Rejoin(rejoin)) => {
                self.takeover().handle_rejoin(stream, &rejoin, now);
            }
            Some(Kind::Guard(GuardMessage { kind: Some(GuardKind::Open(open)) })) => {
                self.takeover().accept_feed(stream, open);
            }
            Some(Kind::Guard(GuardMessage { kind: Some(GuardKind::RateInUse(message)) })) => {
                self.takeover().handle_rate_in_use(&stream.peer, &message, now);
                self.resources.close_stream(stream);
            }
            Some(Kind::Guard(GuardMessage { kind: Some(GuardKind::AddressesInUse(_)) })) => {
                self.takeover().handle_addresses_in_use(&stream.peer, now);
                self.resources.close_stream(stream);
            }
            Some(Kind::Guard(GuardMessage { kind: Some(GuardKind::TestMove(checkpoint)) })) => {
                self.prober().accept_test_move(stream, &checkpoint, now);
            }
            // Each of these stands by itself, so nothing is kept of their stream.
            Some(Kind::Phone(message)) => {
                self.registrar(now).handle_message(&stream.peer, message);
            }
            // This crossed the end of a call that left here.
            Some(
                Kind::Progress(_)
                | Kind::Answer(_)
                | Kind::Reject(_)
                | Kind::Cancel(_)
                | Kind::Bye(_)
                | Kind::Info(_)
                | Kind::Loss(_)
                | Kind::Leg(_)
                | Kind::Moved(_)
                | Kind::Program(_)
                | Kind::Update(_)
                | Kind::UpdateAnswer(_)
                | Kind::UpdateReject(_),
            ) => {}
            // These never begin a stream in the core.
            Some(Kind::Hello(_) | Kind::Ack(_) | Kind::Guard(_)) | None => {
                self.resources.counters.refuse(Refusal::BadPeerMessage);
            }
        }
    }

    fn accept_setup(&mut self, stream: CallStream, setup: proto::call::CallSetup, now: Instant) {
        let resources = &mut self.resources;
        let (Some(call_id), Ok(lane)) =
            (CallId::from_slice(&setup.call_id), u8::try_from(setup.lane))
        else {
            resources.counters.refuse(Refusal::BadPeerMessage);
            resources.close_stream(stream);
            return;
        };
        if self.takeover().is_call_of_others(call_id, &stream.peer) {
            self.resources.counters.refuse(Refusal::FalseClaim);
            return self.resources.reject(
                Link::Remote(stream),
                Status::SERVICE_UNAVAILABLE,
                Refusal::FalseClaim.name(),
            );
        }
        let resources = &mut self.resources;
        let key = resources.ids.new_key();
        let leg = resources.ids.new_leg(Lane(lane));
        resources.index.add(Handle::Stream(stream.clone()), key);
        let back = Link::Remote(stream);
        let begin = Begin { key, back, leg, peer_leg: None, call_id, setup };
        match Call::egress(begin, resources, now) {
            Some(call) => self.keep(Box::new(call)),
            None => resources.index.forget(key),
        }
    }
}
