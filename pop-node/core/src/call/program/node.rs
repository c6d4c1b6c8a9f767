//! The owner's link to its application node, and the search for a replacement node.

use pop_media::codec::Codec;
use pop_media::media::Lane;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{
    CallMoved, CallOutcome, CallSetup, Direction, Media, MixerOffer, ProgramMessage,
};
use proto::id::{PopId, StreamId};
use proto::time::{Duration, Instant, earlier};

use super::{Program, RETRY, age_ms};
use crate::call::leg::FarMedia;
use crate::call::session::Session;
use crate::call::{Half, Input, Turn};
use crate::resources::{Link, Refusal, Resources};
use crate::route::rank_nodes;

/// A peer hears silence for so long before its call ends for want of a node.
const NODE_SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Node {
    /// The node that last ran the program; it may still have a bot's socket.
    pub(super) id: PopId,
    /// The link and its media wait here while the peer does not hear the node.
    pub(super) secondary: Option<Link>,
    /// A node has been sent the program, and has not left since.
    pub(super) is_asked: bool,
    pub(super) far: Option<FarMedia>,
    pub(super) receive: StreamId,
    answer_by: Option<Instant>,
    /// The nodes tried in this round of the search.
    tried: Vec<PopId>,
    next_round: Instant,
    /// The end of a hold that no node could lift.
    hold_until: Option<Instant>,
    pub(super) heard_at: Instant,
    /// What the callee was last told.
    pub(super) offered_mixer: Option<MixerOffer>,
}

impl Node {
    pub(super) fn new(id: PopId) -> Self {
        Self {
            id,
            secondary: None,
            is_asked: true,
            far: None,
            receive: StreamId(0),
            answer_by: None,
            tried: Vec::new(),
            next_round: Instant::ZERO,
            hold_until: None,
            heard_at: Instant::ZERO,
            offered_mixer: None,
        }
    }
}

/// Returns what an answered half offers to nodes and callees, or `None` until its peer has agreed on media. A
/// hold is left out, because they would not hear of its end before they are joined.
pub(in crate::call) fn offer(half: &Half) -> Option<Media> {
    let agreed = half.leg.media.agreed?;
    let codec = if agreed.codec.is_relayed() { Codec::Pcmu } else { agreed.codec };
    Some(Media { direction: Direction::Sendrecv.into(), ..half.media(agreed, codec) })
}

pub(super) fn find_reachable_nodes(app: &str, resources: &mut Resources) -> Vec<PopId> {
    let random = resources.ids.random();
    let mut nodes = rank_nodes(&resources.view, app, &resources.config.id, random);
    nodes.retain(|id| !resources.is_out_of_reach(id));
    nodes
}

impl Program {
    pub(super) fn node_link<'a>(&'a self, half: &'a Half) -> Option<&'a Link> {
        self.node.secondary.as_ref().or(half.link.as_ref().filter(|_| !self.is_bridged()))
    }

    /// Tells the node how an attempt stands. The next node finds that in its setup.
    pub(super) fn report(&mut self, outcome: CallOutcome, turn: &mut Turn<'_>) {
        self.kept.outcome = Some(outcome.clone());
        if let Some(link) = self.node_link(turn.half) {
            let message = ProgramMessage { kind: Some(ProgramKind::Outcome(outcome)) };
            turn.resources.send(link, Kind::Program(Box::new(message)));
        }
    }

    pub(super) fn handle_node(
        &mut self,
        message: Option<Kind>,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        self.node.heard_at = turn.now;
        match message {
            Some(Kind::Program(message)) => self.keep_orders(message.kind, turn),
            Some(Kind::Answer(answer)) => {
                let far = FarMedia::of(&answer.media?, None)?;
                self.node.id = self.node.secondary.as_ref()?.peer()?.clone();
                self.node.far = Some(far);
                self.node.answer_by = None;
                self.node.tried.clear();
            }
            Some(Kind::Bye(bye)) => {
                self.drop_node(turn);
                self.hang_up_on_callee(turn);
                return Some(Input::Far(Kind::Bye(bye)));
            }
            Some(Kind::Reject(_) | Kind::Moved(_)) | None => self.drop_node(turn),
            Some(
                Kind::Progress(_) | Kind::Loss(_) | Kind::UpdateAnswer(_) | Kind::UpdateReject(_),
            ) => {}
            Some(_) => turn.resources.counters.refuse(Refusal::BadPeerMessage),
        }
        None
    }

    fn drop_node(&mut self, turn: &mut Turn<'_>) {
        let audible = turn.half.link.take_if(|_| !self.is_bridged());
        if let Some(link) = self.node.secondary.take().or(audible) {
            // A node that was only out of sight must not wait for us with the program.
            turn.resources.send(&link, Kind::Moved(CallMoved {}));
            turn.resources.close_link(link);
        }
        self.node.is_asked = false;
        self.node.far = None;
        self.node.answer_by = None;
        self.kept.forget_mixer();
    }

    /// Asks one node after the other to go on with the program, unless one runs it.
    pub(super) fn find_node(&mut self, offer: Media, turn: &mut Turn<'_>) {
        let deadline = earlier(self.node.answer_by, self.mixer_deadline());
        if deadline.is_some_and(|by| by <= turn.now) {
            self.drop_node(turn);
        }
        if self.node_link(turn.half).is_some() {
            return self.wake_at(deadline);
        }
        if self.node.next_round <= turn.now {
            let mut nodes = find_reachable_nodes(&self.kept.app, turn.resources);
            nodes.retain(|id| !self.node.tried.contains(id));
            if let Some(node) = nodes.into_iter().min_by_key(|id| *id != self.node.id) {
                return self.ask_node(node, offer, turn);
            }
            self.node.tried.clear();
            self.node.next_round = turn.now + RETRY;
        }
        self.wake_at(Some(self.node.next_round));
    }

    fn ask_node(&mut self, node: PopId, offer: Media, turn: &mut Turn<'_>) {
        let record = self.kept.parent.as_ref().map_or(&turn.half.record, |parent| &parent.record);
        // Whatever an earlier node still sends is not heard.
        self.node.receive = turn.resources.ids.new_stream_id();
        let answered_ms = record.answered.map(|at| age_ms(at, turn.now));
        let setup = CallSetup {
            media: Some(Media { stream: self.node.receive.0, ..offer }),
            lane: Lane::of(turn.half.leg.id).0.into(),
            ..self.kept.to_resumption(self.call_id(turn.half), record, answered_ms, turn.resources)
        };
        self.node.is_asked = true;
        self.node.tried.push(node.clone());
        let link = turn.resources.open_stream(turn.half.key, node);
        turn.resources.send(&link, Kind::Setup(Box::new(setup)));
        self.node.secondary = Some(link);
        self.node.answer_by = Some(turn.now + turn.resources.config.timing.first_response);
        self.wake_at(self.node.answer_by);
    }

    /// Returns when to hang up on a callee who is on hold while no node runs the program.
    pub(super) fn limit_hold(&mut self, now: Instant) -> Option<Instant> {
        let is_stuck = self.is_holding() && self.node.far.is_none();
        let until = self.node.hold_until.unwrap_or(now + NODE_SEARCH_TIMEOUT);
        self.node.hold_until = is_stuck.then_some(until);
        self.node.hold_until
    }

    /// Lets a peer that hears nobody hear the node, as soon as there is one.
    pub(super) fn join_node(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        if self.is_bridged() {
            return;
        }
        if turn.half.link.is_none() {
            // The link stays secondary until the peer has followed, so that `report_own_end` can give the cause.
            if self.awaits_peer && session.moves_peer() && self.node.far.is_some() {
                session.orphaned = None;
                return;
            }
            let Some(far) = self.node.far.take() else {
                session.orphaned.get_or_insert(turn.now + NODE_SEARCH_TIMEOUT);
                return;
            };
            turn.half.link = self.node.secondary.take();
            turn.half.receive = self.node.receive;
            session.orphaned = None;
            session.exchange.forget_far(turn.resources, turn.now);
            turn.half.leg.media.note_far(&far.to_proto());
            turn.connect(far);
        }
        session.lift_hold(turn);
    }
}
