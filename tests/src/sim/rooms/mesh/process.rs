//! The cores of a POP or an application node, driven as their shells drive them.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;

use app_core::job::{Job, Report};
use app_core::node::{CentreCommand, Command, Node, NodeConfig, RouterInput};
use app_core::router::{Output, Router};
use bytes::Bytes;
use pop_core::call::Cdr;
use pop_core::pop::{CallStream, LinkState, PopCommand, StreamEvent};
use pop_core::view::ViewUpdate;
use pop_media::media::{Media, MediaConfig, MediaTransmit, Received, Verdict};
use pop_media::srtp::TRAILER_BYTES_MAX;
use pop_sip::sip::Flow;
use proto::id::{Epoch, PopId};
use proto::overlay::PopTag;
use proto::time::{Duration, Instant};

use crate::sim::net::pop_sip;
use crate::sim::pop::{PopNode, Socket};
use crate::sim::rooms::view::document;

const EPOCH_MS: u64 = 1_790_000_000_000;

pub(in crate::sim::rooms) struct Udp {
    pub(in crate::sim::rooms) from: SocketAddr,
    pub(in crate::sim::rooms) to: SocketAddr,
    pub(in crate::sim::rooms) bytes: Bytes,
}

pub(super) enum Input {
    Udp(Udp),
    Datagram(PopId, Bytes),
    Stream(CallStream, StreamEvent),
    Link(PopId, LinkState),
    Unseen(BTreeSet<PopId>),
    View(ViewUpdate),
}

pub(super) enum Effect {
    Udp(Udp),
    Datagram(PopId, Bytes),
    Stream(CallStream, StreamEvent),
    /// `None` closes the socket.
    Socket(u64, Option<String>),
    Cdr(Box<Cdr>),
    Log(String),
}

pub(super) enum Process {
    Pop(Box<PopNode>),
    Node(Box<AppNode>),
}

pub(super) struct AppNode {
    pub(super) node: Node,
    router: Option<Router>,
    links: usize,
    seed: u64,
}

impl Process {
    pub(super) fn start_pop(region: usize, epoch: u64, seed: u64, now: Instant) -> Self {
        let mut node = PopNode::new(region, seed);
        node.pop.set_epoch(Epoch(epoch), now);
        node.pop.handle_lease(Instant::from_nanos(u64::MAX), now);
        Self::Pop(Box::new(node))
    }

    pub(super) fn start_node(id: PopId, epoch: u64, seed: u64, now: Instant) -> Self {
        let media = MediaConfig {
            own: PopTag::of(&id),
            seed,
            flush_delay: Duration::ZERO,
            datagram_bytes: 1_200,
            cname: String::new(),
            opus_complexity: None,
        };
        let mut node =
            Node::new(NodeConfig { id, max_calls: 100, api_url: String::new(), media }, now);
        node.set_epoch(Epoch(epoch));
        node.set_wall_clock(EPOCH_MS + now.as_millis(), now);
        Self::Node(Box::new(AppNode { node, router: None, links: 0, seed }))
    }

    pub(super) fn media(&mut self) -> &mut Media {
        match self {
            Self::Pop(pop) => &mut pop.media,
            Self::Node(app) => app.node.media_mut(),
        }
    }

    pub(super) fn handle(&mut self, input: Input, now: Instant, effects: &mut VecDeque<Effect>) {
        match (&mut *self, input) {
            (_, Input::Datagram(peer, bytes)) => self.media().handle_datagram(&peer, &bytes, now),
            (Self::Pop(it), Input::Udp(udp)) => effects.extend(handle_udp(it, &udp, now)),
            (Self::Pop(it), Input::Stream(id, event)) => it.pop.handle_call_stream(id, event, now),
            (Self::Pop(it), Input::Link(peer, state)) => it.pop.handle_link(peer, state, now),
            (Self::Pop(it), Input::Unseen(unseen)) => it.pop.handle_unseen(&unseen, now),
            (Self::Pop(it), Input::View(view)) => _ = it.pop.handle_view(view, now),
            (Self::Node(_), Input::Udp(_)) => {}
            (Self::Node(it), Input::Stream(id, event)) => it.node.handle_stream(id, event, now),
            (Self::Node(it), Input::Link(peer, state)) => it.node.handle_link(peer, state, now),
            (Self::Node(it), Input::Unseen(unseen)) => it.node.handle_unseen(unseen, now),
            (Self::Node(it), Input::View(view)) => _ = it.node.view_mut().apply(view),
        }
        self.drain(now, effects);
    }

    /// Runs the timers that are due, and collects all effects.
    pub(super) fn drain(&mut self, now: Instant, effects: &mut VecDeque<Effect>) {
        match self {
            Self::Pop(node) => drain_pop(node, now, effects),
            Self::Node(app) => app.drain(now, effects),
        }
    }

    /// Describes what it still holds.
    pub(super) fn find_leak(&mut self) -> Option<String> {
        let legs = self.media().legs();
        match self {
            Self::Pop(it) => (legs > 0 || !it.pop.is_idle())
                .then(|| format!("{legs} legs and {} calls", it.pop.active_calls())),
            Self::Node(it) => {
                let [calls, rooms] = [it.node.count_calls(), it.node.count_rooms()];
                let programs = it.node.programs();
                (legs + calls + rooms > 0)
                    .then(|| format!("{legs} legs, {rooms} rooms and {calls} calls: {programs:?}"))
            }
        }
    }
}

fn handle_udp(node: &mut PopNode, udp: &Udp, now: Instant) -> Option<Effect> {
    if udp.to == pop_sip(node.region) {
        node.pop.handle_sip(Flow::udp(udp.to, udp.from), &udp.bytes, now);
    }
    let (leg, _) = *node.sockets.get(&udp.to)?;
    let mut packet = [&udp.bytes[..], &[0; TRAILER_BYTES_MAX]].concat();
    let received = Received::new(&mut packet, udp.bytes.len());
    let Verdict::Forward { leg, dst, length } = node.media.handle_rtp(leg, udp.from, received, now)
    else {
        return None;
    };
    packet.truncate(length);
    Some(Effect::Udp(Udp { from: node.address(leg, Socket::Rtp)?, to: dst, bytes: packet.into() }))
}

fn drain_pop(node: &mut PopNode, now: Instant, effects: &mut VecDeque<Effect>) {
    if node.poll_timeout().is_some_and(|at| at <= now) {
        node.pop.handle_timeout(now);
        node.media.handle_timeout(now);
    }
    loop {
        if let Some(event) = node.media.poll_event() {
            node.pop.handle_media_event(event, now);
        } else if let Some(command) = node.pop.poll_command() {
            effects.push_back(match command {
                PopCommand::SendSip { flow, bytes } => {
                    Effect::Udp(Udp { from: flow.local, to: flow.remote, bytes })
                }
                PopCommand::OpenStream { stream } => Effect::Stream(stream, StreamEvent::Opened),
                PopCommand::SendCall { stream, message } => {
                    Effect::Stream(stream, StreamEvent::Message(message))
                }
                PopCommand::CloseStream { stream } => Effect::Stream(stream, StreamEvent::Closed),
                PopCommand::Media(command) => {
                    node.handle_media_command(&command, now);
                    continue;
                }
                PopCommand::Cdr(cdr) => Effect::Cdr(cdr),
                PopCommand::InterimCdr(_) => continue,
                other => Effect::Log(format!("{other:?}")),
            });
        } else if let Some(transmit) = node.media.poll_transmit() {
            effects.extend(match transmit {
                MediaTransmit::Rtp { leg, dst, bytes } => node
                    .address(leg, Socket::Rtp)
                    .map(|from| Effect::Udp(Udp { from, to: dst, bytes })),
                MediaTransmit::Rtcp { .. } => None,
                MediaTransmit::Datagram { peer, bytes, .. } => Some(Effect::Datagram(peer, bytes)),
            });
        } else {
            return;
        }
    }
}

impl AppNode {
    fn drain(&mut self, now: Instant, effects: &mut VecDeque<Effect>) {
        self.node.handle_media(now);
        if self.node.poll_timeout() <= now {
            self.node.handle_timeout(now);
        }
        if let Some(router) = self.router.as_mut().filter(|router| router.poll_timeout() <= now) {
            router.handle_timeout(now);
        }
        loop {
            if let Some(command) = self.node.poll_command() {
                effects.extend(self.execute(command, now));
                continue;
            }
            match self.router.as_mut().and_then(Router::poll_output) {
                Some(Output::Send(link, message)) => {
                    self.node.handle_router_message(link, message, now)
                }
                Some(Output::Event { .. }) => {}
                None => break,
            }
        }
        self.router.take_if(|_| self.links == 0);
    }

    fn execute(&mut self, command: Command, now: Instant) -> Option<Effect> {
        Some(match command {
            Command::OpenStream(stream) => Effect::Stream(stream, StreamEvent::Opened),
            Command::Send(stream, message) => Effect::Stream(stream, StreamEvent::Message(message)),
            Command::CloseStream(stream) => Effect::Stream(stream, StreamEvent::Closed),
            Command::Datagram { peer, bytes, .. } => Effect::Datagram(peer, bytes),
            Command::Job { program, id, job, .. } => {
                let Job::Fetch(request) = *job else { return None };
                let (_, to) = request.params.iter().find(|(name, _)| name == "To")?;
                let report = Report::Document { xml: document(to), url: request.url };
                self.node.handle_report(program, id, report, now);
                return None;
            }
            Command::Centre(CentreCommand::Send { socket, text }) => {
                Effect::Socket(socket, Some(text))
            }
            Command::Centre(CentreCommand::Close { socket, .. }) => Effect::Socket(socket, None),
            Command::Centre(CentreCommand::Router(input)) => {
                return self.pass_to_router(input, now);
            }
            Command::Fault { call, fault, .. } => Effect::Log(format!("{call} failed: {fault}")),
            Command::Event { kind, id, .. } => Effect::Log(format!("{kind} {id}")),
            _ => return None,
        })
    }

    fn pass_to_router(&mut self, input: RouterInput, now: Instant) -> Option<Effect> {
        match input {
            RouterInput::Open(_, centre) => {
                self.links += 1;
                let unix_ms = EPOCH_MS + now.as_millis();
                let seed = self.seed ^ unix_ms;
                self.router.get_or_insert_with(|| Router::new(centre, seed, unix_ms, now));
            }
            RouterInput::Message(link, message) => {
                self.router.as_mut()?.handle_message(link, message, now);
            }
            RouterInput::Close(link) => {
                self.links -= 1;
                self.router.as_mut()?.handle_link_closed(link, now);
            }
        }
        None
    }
}
