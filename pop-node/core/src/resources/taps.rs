//! The taps that programs have ordered, each with a stream of its own to its node.
//!
//! A half only says which taps its leg is to have. They go on while its application half is
//! replaced, and one whose stream fails is opened again until it is no longer wanted.

use std::collections::{BTreeMap, BTreeSet};

use pop_media::media::{Age, Lane, MediaCommand, Tap};
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{CallBye, CallTap, ProgramMessage, TapOpen, TapState};
use proto::id::{CallId, LegId, PopId, StreamId};
use proto::time::{Duration, Instant};

use super::links::streams_with;
use super::{CallStream, Initiator, Link, PopCommand, Refusal, Resources, StreamEvent};

/// One leg has at most this many taps.
const TAPS_MAX: usize = 8;
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct OrderedTap {
    call: CallId,
    order: CallTap,
    node: PopId,
    age: Age,
    /// When it began here, or its last pause ended.
    since: Instant,
    stream: Option<CallStream>,
    /// Known once the node is ready.
    media: Option<StreamId>,
}

impl OrderedTap {
    fn age_ms(&self, now: Instant) -> u64 {
        u64::try_from(self.age.at(now).as_millis()).unwrap_or(u64::MAX)
    }

    fn flowing(&self) -> Option<Tap> {
        let CallTap { inbound, outbound, paused, .. } = self.order;
        let stream = self.media.filter(|_| !paused)?;
        let node = self.node.clone();
        // Only the taps of recorders have a purpose.
        let is_live = self.order.purpose.is_empty();
        Some(Tap { node, stream, inbound, outbound, is_live, age: self.age, since: self.since })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Taps {
    legs: BTreeMap<LegId, Vec<OrderedTap>>,
    streams: BTreeMap<CallStream, LegId>,
    retry: Option<Instant>,
    /// The legs that had a tap without a stream since the last retry.
    retry_legs: BTreeSet<LegId>,
}

impl Taps {
    /// Returns the age of each of these taps in milliseconds, for the checkpoint.
    pub(crate) fn ages(&self, leg: LegId, orders: &[CallTap], now: Instant) -> Vec<u64> {
        let find = |id| self.legs.get(&leg)?.iter().find(|tap| tap.order.tap == id);
        orders.iter().map(|order| find(order.tap).map_or(0, |tap| tap.age_ms(now))).collect()
    }

    pub(crate) fn has_stream(&self, stream: &CallStream) -> bool {
        self.streams.contains_key(stream)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.retry
    }

    fn retry_later(&mut self, leg: LegId, now: Instant) {
        self.retry_legs.insert(leg);
        self.retry.get_or_insert(now + RETRY);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.legs.is_empty() && self.streams.is_empty()
    }
}

fn flowing(taps: &[OrderedTap]) -> Vec<Tap> {
    taps.iter().filter_map(OrderedTap::flowing).collect()
}

impl Resources {
    /// Makes these the taps of an open leg; with none, all end for good. `ages_ms` is empty unless
    /// the half was taken over.
    pub(crate) fn set_taps(
        &mut self,
        leg: LegId,
        call: CallId,
        orders: &[CallTap],
        ages_ms: &[u64],
        now: Instant,
    ) {
        let mut old = self.taps.legs.remove(&leg).unwrap_or_default();
        if old.is_empty() && !orders.is_empty() {
            // Packets are numbered from here on, so that a node can tell what it missed before it was ready.
            self.media(MediaCommand::Tap { leg, taps: Vec::new() });
        }
        let flowed = flowing(&old);
        let mut taps = Vec::<OrderedTap>::new();
        for (n, order) in orders.iter().enumerate() {
            if let Some(known) = old.iter().position(|tap| tap.order.tap == order.tap) {
                let mut tap = old.remove(known);
                if tap.order.paused != order.paused {
                    tap.order.paused = order.paused;
                    tap.since = now;
                    self.send_tap_state(&tap, now);
                }
                taps.push(tap);
            } else if let Some(node) = PopId::new(&order.node).ok().filter(|_| n < TAPS_MAX) {
                // All recorders of a recording count from the same beginning.
                let twin = old.iter().chain(&taps).find(|tap| tap.order.purpose == order.purpose);
                let was = Duration::from_millis(ages_ms.get(n).copied().unwrap_or(0));
                let age = twin.map_or(Age { was, then: now }, |tap| tap.age);
                let order = order.clone();
                let mut tap =
                    OrderedTap { call, order, node, age, since: now, stream: None, media: None };
                self.open_tap(leg, &mut tap, now);
                taps.push(tap);
            } else {
                self.counters.refuse(Refusal::BadPeerMessage);
            }
        }
        for mut tap in old {
            // A recorder that is replaced must not take this for the end of the recording.
            if taps.iter().all(|other| other.order.purpose != tap.order.purpose) {
                self.send_tap_state(&tap, now);
                self.send_to_tap(&tap, Kind::Bye(CallBye::default()));
            }
            self.close_tap(&mut tap);
        }
        self.keep_taps(leg, taps, &flowed);
    }

    /// The half goes on at another POP, for which the nodes wait.
    pub(crate) fn leave_taps(&mut self, leg: LegId) {
        let Some(mut taps) = self.taps.legs.remove(&leg) else { return };
        self.keep_taps(leg, Vec::new(), &flowing(&taps));
        taps.iter_mut().for_each(|tap| self.close_tap(tap));
    }

    pub(crate) fn handle_tap_stream(
        &mut self,
        stream: &CallStream,
        event: StreamEvent,
        now: Instant,
    ) {
        let media = match event {
            StreamEvent::Opened => return,
            StreamEvent::Closed | StreamEvent::Failed => None,
            StreamEvent::Message(message) => match message.kind {
                Some(Kind::Program(message)) => match message.kind {
                    Some(ProgramKind::TapReady(ready)) => Some(StreamId(ready.stream)),
                    _ => return self.counters.refuse(Refusal::BadPeerMessage),
                },
                _ => return self.counters.refuse(Refusal::BadPeerMessage),
            },
        };
        let Some(&leg) = self.taps.streams.get(stream) else { return };
        let mut taps = self.taps.legs.remove(&leg).unwrap_or_default();
        let flowed = flowing(&taps);
        if let Some(tap) = taps.iter_mut().find(|tap| tap.stream.as_ref() == Some(stream)) {
            tap.media = media;
            if media.is_none() {
                self.close_tap(tap);
                self.taps.retry_later(leg, now);
            }
        }
        self.keep_taps(leg, taps, &flowed);
    }

    /// All streams to a node are gone.
    pub(crate) fn lose_taps(&mut self, node: &PopId, now: Instant) {
        let lost = self.taps.streams.range(streams_with(node)).map(|(stream, _)| stream);
        for stream in lost.cloned().collect::<Vec<_>>() {
            self.handle_tap_stream(&stream, StreamEvent::Failed, now);
        }
    }

    pub(crate) fn retry_taps(&mut self, now: Instant) {
        if self.taps.retry.take_if(|due| *due <= now).is_none() {
            return;
        }
        for leg in std::mem::take(&mut self.taps.retry_legs) {
            let Some(mut taps) = self.taps.legs.remove(&leg) else { continue };
            for tap in taps.iter_mut().filter(|tap| tap.stream.is_none()) {
                self.open_tap(leg, tap, now);
            }
            self.taps.legs.insert(leg, taps);
        }
    }

    fn keep_taps(&mut self, leg: LegId, taps: Vec<OrderedTap>, flowed: &[Tap]) {
        let flows = flowing(&taps);
        if flows != flowed {
            self.media(MediaCommand::Tap { leg, taps: flows });
        }
        if !taps.is_empty() {
            self.taps.legs.insert(leg, taps);
        }
    }

    fn open_tap(&mut self, leg: LegId, tap: &mut OrderedTap, now: Instant) {
        if self.view.app_node(&tap.node).is_none() || !self.reaches(&tap.node) {
            return self.taps.retry_later(leg, now);
        }
        let peer = tap.node.clone();
        let number = self.ids.number();
        let stream = CallStream { peer, number, initiator: Initiator::Local };
        self.command(PopCommand::OpenStream { stream: stream.clone() });
        self.taps.streams.insert(stream.clone(), leg);
        tap.stream = Some(stream);
        let open = TapOpen {
            call_id: tap.call.0.to_vec(),
            tap: Some(tap.order.clone()),
            lane: Lane::of(leg).0.into(),
            age_ms: tap.age_ms(now),
        };
        self.send_to_tap(tap, wrap(ProgramKind::TapOpen(open)));
    }

    fn close_tap(&mut self, tap: &mut OrderedTap) {
        if let Some(stream) = tap.stream.take() {
            self.taps.streams.remove(&stream);
            self.close_stream(stream);
        }
    }

    fn send_tap_state(&mut self, tap: &OrderedTap, now: Instant) {
        let state = TapState { paused: tap.order.paused, age_ms: tap.age_ms(now) };
        self.send_to_tap(tap, wrap(ProgramKind::TapState(state)));
    }

    fn send_to_tap(&mut self, tap: &OrderedTap, kind: Kind) {
        if let Some(stream) = &tap.stream {
            self.send(&Link::Remote(stream.clone()), kind);
        }
    }
}

fn wrap(kind: ProgramKind) -> Kind {
    Kind::Program(Box::new(ProgramMessage { kind: Some(kind) }))
}
