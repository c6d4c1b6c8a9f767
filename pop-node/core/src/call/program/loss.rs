//! Tells a node that the mesh's own failure has ended a call, so that a contact centre can call its customer back.
//!
//! A peer that only falls silent is no such failure: a forged caller ID could otherwise cause paid calls.

use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::{CallBye, CallSetup, Codec, Media};
use proto::id::{CallId, PopId};
use proto::time::Instant;

use super::node::find_reachable_nodes;
use super::{Program, SavedProgram, age_ms};
use crate::call::{Input, SipInput, Turn};
use crate::resources::{EndCause, Record, Resources};

pub(super) struct DroppedCall<'a> {
    pub(super) id: CallId,
    pub(super) record: &'a Record,
    pub(super) cause: EndCause,
}

fn to_bye(cause: EndCause) -> Kind {
    let status = Status::SERVICE_UNAVAILABLE.into();
    Kind::Bye(CallBye { status, reason: cause.name().to_owned(), ..CallBye::default() })
}

impl Program {
    /// A peer that no longer knows the dialog has hung up, and its BYE went to the lost POP.
    pub(super) fn watch_for_earlier_hangup(&mut self, input: &Input) {
        if let Input::Sip(SipInput::Response { response, .. }) = input {
            self.awaits_peer &= response.status != Status::CALL_DOES_NOT_EXIST;
        }
    }

    /// Gives the cause to a node that the session has not told, because the peer did not hear it.
    pub(super) fn report_own_end(&mut self, cause: EndCause, turn: &mut Turn<'_>) {
        use EndCause::{DialogLost, NoMedia, NotMoved, PeerVanished, SessionExpired, Shutdown};
        let cause = match cause {
            DialogLost | NoMedia | PeerVanished | SessionExpired if self.awaits_peer => NotMoved,
            DialogLost | NotMoved | Shutdown | EndCause::Browser(_) => cause,
            _ => return,
        };
        let resources = &mut *turn.resources;
        let mut is_told = self.node.is_asked;
        if let Some(link) = self.node.secondary.take() {
            is_told = link.peer().is_some_and(|node| !resources.is_out_of_reach(node));
            resources.send(&link, to_bye(cause));
            resources.close_link(link);
        }
        if !is_told && self.screening.is_none() {
            let call = DroppedCall { id: turn.half.call_id, record: &turn.half.record, cause };
            self.kept.end_at_node(&self.node.id, &call, resources, turn.now);
        }
    }
}

impl SavedProgram {
    /// Resumes the program at a node only to end it there. That node reports the end, also if the last one is lost.
    pub(super) fn end_at_node(
        &self,
        last: &PopId,
        call: &DroppedCall<'_>,
        resources: &mut Resources,
        now: Instant,
    ) {
        let (call_id, record) = match &self.parent {
            Some(parent) => (parent.name.call_id, &parent.record),
            None => (call.id, call.record),
        };
        let nodes = find_reachable_nodes(&self.app, resources);
        let node = nodes.into_iter().min_by_key(|id| id != last);
        let Some((node, answered)) = node.zip(record.answered) else { return };
        let media = Media {
            codecs: vec![Codec::Pcmu.into()],
            stream: resources.ids.new_stream_id().0,
            ..Media::default()
        };
        let mut setup = CallSetup {
            media: Some(media),
            ..self.to_resumption(call_id, record, Some(age_ms(answered, now)), resources)
        };
        setup.program.iter_mut().for_each(|program| program.is_ending = true);
        let key = resources.ids.new_key();
        let link = resources.open_stream(key, node);
        resources.send(&link, Kind::Setup(Box::new(setup)));
        resources.send(&link, to_bye(call.cause));
        resources.close_link(link);
        resources.index.forget(key);
    }
}
