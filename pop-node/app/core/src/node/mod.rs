//! [`Node`], the root machine of a node that runs programs: application halves, recorders and the calls API.
//!
//! A node holds nothing that a call needs to survive. The half at the caller's POP owns the program
//! and sets it up again, here or elsewhere, after any loss; `call.proto` has the protocol. This
//! module deliberately leaves out what verbs mean (`program`), and what a recording looks like
//! (`recording`).

mod admission;
mod api;
mod conference;
mod ended_calls;
mod guests;
mod half;
mod leg;
mod outbound;
mod record;
mod revocation;
mod rights;
mod rooms;
mod routing;
mod saved;
mod shared;
mod taps;
#[cfg(test)]
mod tests;
mod types;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pop_core::pop::{CallStream, Initiator, LinkState, StreamEvent};
use pop_core::view::View;
use pop_media::media::{Media, MediaEvent, MediaTransmit};
use pop_media::rtp::Packet;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::id::{CallId, Epoch, PopId, StreamId};
use proto::time::{Duration, Instant};

use self::api::FanOut;
pub use self::api::describe_caller;
use self::conference::Conferences;
use self::ended_calls::EndedCalls;
use self::half::{CALLEE_LEG, Half};
use self::leg::DtmfSource;
pub use self::record::describe_recording;
use self::routing::Routing;
pub use self::routing::{
    Directory, SOCKET_MESSAGE_BYTES_MAX, SocketError, SocketGate, SocketMessage,
};
use self::shared::{Shared, User};
use self::taps::Listener;
pub use self::types::*;
use crate::job::{JobId, Report};
use crate::program::{Input, Program, TICK};
use crate::recording::Recorders;
use crate::sound::Track;

/// Frames are due on multiples of this: those of many calls share a datagram and a wake-up.
const GRID_MS: u64 = 5;
/// A half that is further behind skips its frames, because the caller could not play them any more.
const BEHIND_MAX: Duration = Duration::from_millis(200);
/// The interval of non-urgent checks.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct Node {
    shared: Shared,
    halves: BTreeMap<u64, Box<Half>>,
    calls: BTreeMap<CallId, u64>,
    /// The halves that are guests, by their parent calls.
    guests: BTreeSet<(CallId, u64)>,
    conferences: Conferences,
    /// When the next frame of each half and each conference is due.
    ticks: BTreeSet<(Instant, u64)>,
    recorders: Recorders,
    listeners: BTreeMap<StreamId, Listener>,
    ended_taps: VecDeque<(Instant, StreamId)>,
    /// There is at most one for each half and each connection of the calls API.
    fan_outs: BTreeMap<u64, FanOut>,
    ended_calls: EndedCalls,
    routing: Routing,
    revoked_at: Option<Instant>,
    next_housekeeping: Instant,
}

impl Node {
    pub fn new(config: NodeConfig, now: Instant) -> Self {
        Self {
            shared: Shared::new(config, now),
            halves: BTreeMap::new(),
            calls: BTreeMap::new(),
            guests: BTreeSet::new(),
            conferences: Conferences::default(),
            ticks: BTreeSet::new(),
            recorders: Recorders::default(),
            listeners: BTreeMap::new(),
            ended_taps: VecDeque::new(),
            fan_outs: BTreeMap::new(),
            ended_calls: EndedCalls::default(),
            routing: Routing::default(),
            revoked_at: None,
            next_housekeeping: now,
        }
    }

    pub fn view(&self) -> &View {
        &self.shared.view
    }

    pub fn view_mut(&mut self) -> &mut View {
        &mut self.shared.view
    }

    /// Lends the media plane for datagrams and the news of paths. [`Node::handle_media`] must follow.
    pub fn media_mut(&mut self) -> &mut Media {
        &mut self.shared.media
    }

    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.shared.epoch = epoch;
    }

    pub fn set_wall_clock(&mut self, unix_ms: u64, now: Instant) {
        self.shared.origin_ms = unix_ms.saturating_sub(now.as_millis());
    }

    pub fn handle_link(&mut self, peer: PopId, state: LinkState, now: Instant) {
        if state == LinkState::Up {
            self.shared.linked.insert(peer);
            return self.routing.review(&mut self.shared, now);
        }
        self.shared.linked.remove(&peer);
        let lost: Vec<CallStream> =
            self.shared.streams.keys().filter(|stream| stream.peer == peer).cloned().collect();
        for stream in lost {
            self.handle_stream(stream, StreamEvent::Failed, now);
        }
        self.routing.review(&mut self.shared, now);
    }

    /// Takes the POPs and nodes that no path leads to now.
    pub fn handle_unseen(&mut self, unseen: BTreeSet<PopId>, now: Instant) {
        self.shared.unseen = unseen;
        for half in self.halves.values_mut() {
            half.check_owner(&self.shared, now);
            half.settle(&mut self.shared, now);
        }
        self.routing.review(&mut self.shared, now);
    }

    pub fn handle_stream(&mut self, stream: CallStream, event: StreamEvent, now: Instant) {
        let kind = match event {
            StreamEvent::Opened => return,
            StreamEvent::Message(message) if message.kind.is_none() => {
                return self.shared.count_refusal("bad_message");
            }
            StreamEvent::Message(message) => message.kind,
            StreamEvent::Closed | StreamEvent::Failed => None,
        };
        match (self.shared.streams.get(&stream).copied(), kind) {
            (Some(User::Half(key)), kind) => {
                self.change(key, now, |half, shared| match kind {
                    Some(kind) => half.handle_message(kind, shared, now),
                    None => half.lose_owner(shared, now),
                });
            }
            (Some(User::Tap(id)), kind) => self.follow_tap(stream, id, kind, now),
            (Some(User::FanOut(number)), kind) => {
                self.handle_fan_out_reply(stream, number, kind, now)
            }
            (Some(User::Router(link)), kind) => {
                self.routing.now = now;
                self.routing.handle_stream(link, kind, &mut self.shared);
            }
            (None, Some(kind)) if stream.initiator == Initiator::Remote => {
                self.accept(stream, kind, now)
            }
            (None, _) => {}
        }
    }

    /// Handles the first message of a stream, or one that crossed its end.
    fn accept(&mut self, stream: CallStream, kind: Kind, now: Instant) {
        match kind {
            Kind::Setup(setup) => self.admit(stream, *setup, now),
            Kind::Program(message) => match message.kind {
                Some(ProgramKind::TapOpen(open)) => self.open_tap(stream, &open, now),
                Some(ProgramKind::Question(question)) => self.answer_node(stream, &question, now),
                Some(ProgramKind::RouterOpen(tenant)) => {
                    self.routing.accept_link(stream, tenant, &mut self.shared)
                }
                Some(ProgramKind::Router(notice)) => {
                    self.routing.handle_notice(stream, &notice, &mut self.shared, now)
                }
                _ => self.shared.close(stream),
            },
            _ => self.shared.close(stream),
        }
    }

    /// Handles the result of a job.
    pub fn handle_report(&mut self, program: u64, job: JobId, report: Report, now: Instant) {
        self.change(program, now, |half, _| half.feed(Input::Report(job, report), now));
    }

    /// Passes on what the media plane has: to programs, to recorders and to POPs.
    pub fn handle_media(&mut self, now: Instant) {
        while let Some(event) = self.shared.media.poll_event() {
            match event {
                MediaEvent::Key { leg, key } if leg.0 & CALLEE_LEG != 0 => {
                    self.pass_callee_key(leg.0 & !CALLEE_LEG, key)
                }
                MediaEvent::Key { leg, key } => {
                    self.change(leg.0, now, |half, _| half.press(key, DtmfSource::Event, now));
                }
                _ => {}
            }
        }
        while let Some(tapped) = self.shared.media.poll_tapped() {
            self.take_tapped(tapped, now);
        }
        while let Some(transmit) = self.shared.media.poll_transmit() {
            match transmit {
                MediaTransmit::Rtp { leg, bytes, .. } => self.handle_leg_packet(leg.0, &bytes, now),
                MediaTransmit::Rtcp { .. } => {}
                MediaTransmit::Datagram { peer, path, bytes } => {
                    self.shared.commands.push_back(Command::Datagram { peer, path, bytes });
                }
            }
        }
    }

    fn handle_leg_packet(&mut self, leg: u64, packet: &[u8], now: Instant) {
        let Some(half) = self.halves.get_mut(&(leg & !CALLEE_LEG)) else { return };
        let Ok(Packet { header, payload }) = Packet::parse(packet) else { return };
        if leg & CALLEE_LEG != 0 {
            return half.buffer_callee(header.timestamp, payload);
        }
        half.leg.buffer(header.timestamp, payload);
        let is_wanted = |program: &&mut Program| program.wants_audio() && !program.is_listening();
        if let Some(program) = half.program.as_mut().filter(is_wanted) {
            program.handle_audio(Track::Inbound, header.timestamp, &half.leg.decode(payload), now);
            half.settle(&mut self.shared, now);
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(due, key)) = self.ticks.first().filter(|(due, _)| *due <= now) {
            self.ticks.pop_first();
            let behind = now.since(due);
            let skipped = if behind > BEHIND_MAX {
                (behind.as_millis() / TICK.as_millis()) as u32
            } else {
                0
            };
            let ticked =
                self.tick_conference(key, now).or_else(|| self.tick_half(key, skipped, now));
            self.ticks.extend(ticked.map(|()| (due + TICK * (skipped + 1), key)));
        }
        self.shared.media.handle_timeout(now);
        self.handle_media(now);
        if self.recorders.poll_timeout().is_some_and(|due| due <= now) {
            self.recorders.handle_timeout(now);
        }
        if self.next_housekeeping <= now {
            self.next_housekeeping = now + HOUSEKEEPING_INTERVAL;
            self.poll_fan_outs(now);
            self.routing.review(&mut self.shared, now);
            self.release_waiting_callers(now);
            self.forget_taps(now);
            self.ended_calls.forget(now);
            self.halves.values_mut().for_each(|half| half.replace_recorders(&self.shared));
        }
    }

    fn tick_half(&mut self, key: u64, skipped: u32, now: Instant) -> Option<()> {
        let prompt = self.change(key, now, |half, shared| {
            shared.counters.skipped_frames += u64::from(skipped);
            if skipped > 0 {
                half.leg.skip(skipped);
            }
            half.tick(shared, now)
        })?;
        self.set_conference_prompt(key, &prompt);
        self.mix_guests(key, &prompt, now);
        self.follow_room(key, now);
        Some(())
    }

    pub fn poll_timeout(&self) -> Instant {
        let tick = self.ticks.first().map(|(due, _)| *due);
        let others = [tick, self.shared.media.poll_timeout(), self.recorders.poll_timeout()];
        others.into_iter().flatten().fold(self.next_housekeeping, Instant::min)
    }

    pub fn poll_command(&mut self) -> Option<Command> {
        if self.shared.commands.is_empty() {
            self.settle_routing();
        }
        let command = self.shared.commands.pop_front();
        command
            .or_else(|| self.recorders.poll_piece().map(|piece| Command::Record(Box::new(piece))))
    }

    /// The process ends. Programs need no word, because their owners set them up elsewhere.
    pub fn stop(&mut self) {
        self.recorders.stop();
    }

    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// Counts the application halves here, also those that are still telling their app of the end.
    pub fn count_calls(&self) -> usize {
        self.halves.len()
    }

    /// Counts the conferences, and the calls whose parties are mixed with guests.
    pub fn count_rooms(&self) -> usize {
        let parents = self.halves.values().filter(|half| half.is_mixing());
        self.conferences.len() + parents.count()
    }

    pub fn programs(&self) -> Vec<Summary> {
        let running = self.halves.values().filter(|half| !half.record.status.is_over());
        let summaries = running.map(|half| Summary {
            call: half.record.call,
            app: half.record.app.clone(),
            verb: half.verb().to_owned(),
            owner: half
                .owner
                .as_ref()
                .filter(|_| half.suspended.is_none())
                .map(|owner| owner.peer.clone()),
        });
        summaries.collect()
    }

    fn add(&mut self, half: Half, now: Instant) -> u64 {
        let key = half.key;
        self.calls.insert(half.record.call, key);
        // Calls that come at once, as after a loss, are spread over the time of a frame.
        let slot = u64::from(half.record.call.0[1]) % 4 * GRID_MS;
        self.ticks
            .insert((Instant::from_millis(now.as_millis().next_multiple_of(GRID_MS) + slot), key));
        self.halves.insert(key, Box::new(half));
        key
    }

    /// Lets something happen to a half, if it is still there, and then to the others in its room.
    fn change<T>(
        &mut self,
        key: u64,
        now: Instant,
        what: impl FnOnce(&mut Half, &mut Shared) -> T,
    ) -> Option<T> {
        let half = self.halves.get_mut(&key)?;
        let result = what(half, &mut self.shared);
        half.settle(&mut self.shared, now);
        if half.is_in_room() || !self.guests.is_empty() {
            self.follow_guests(key, now);
            self.follow_conference(key, now);
        }
        self.remove_if_finished(key, now);
        Some(result)
    }

    /// Like `change`, for a consequence of it.
    fn change_alone(&mut self, key: u64, now: Instant, what: impl FnOnce(&mut Half, &mut Shared)) {
        if let Some(half) = self.halves.get_mut(&key) {
            what(half, &mut self.shared);
            half.settle(&mut self.shared, now);
        }
    }

    fn remove_if_finished(&mut self, key: u64, now: Instant) {
        if self.halves.get(&key).is_some_and(|half| half.is_finished()) {
            self.remove(key, now);
        }
    }

    fn remove(&mut self, key: u64, now: Instant) {
        let Some(mut half) = self.halves.remove(&key) else { return };
        half.detach(&mut self.shared, now);
        self.routing.forget_half(key, half.record.tenant.as_wire(), &mut self.shared);
        self.calls.remove(&half.record.call);
        if let Some(parent) = half.parent() {
            self.guests.remove(&(parent, key));
        }
        self.shared.commands.push_back(Command::Forget { program: key });
        // A screened call may go on without its program.
        if !half.has_moved && !half.record.saved.is_auxiliary() {
            self.ended_calls.add(half.record, now);
        }
    }
}
