//! The loop of the media thread. A turn has five parts, each bounded, in this order:
//!
//! 1. QUIC packets and orders (call set-up does not wait for media) · 2. packets of legs, one a socket ·
//! 3. datagrams of peers · 4. timers · 5. everything to send, then events for the calls.
//!
//! Packets to the legs are not sent in batches. That would save about a sixth of the CPU time across two POPs, but
//! those packets would bypass the firewall.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError};
use std::time::Duration;

use bytes::Bytes;
use pop_media::media::{
    HandshakePacket, Media, MediaCommand, MediaConfig, MediaEvent, MediaPeer, MediaTransmit,
    Received, Verdict,
};
use pop_media::rtp::Header;
use proto::id::{LegId, PopId};
use proto::time::{Instant, earlier};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::kernel::{GRANTED_PACKETS, Lease, RECORDS_MAX, Record, Ring, ThreadMaps};
use super::links::Links;
use super::load::Load;
use super::overlay::OverlayWatch;
use super::pacing::ReadPacing;
use super::poll::{Events, Poll, Ready};
use super::shared::{self, Batch, Shared};
use super::sockets::{PACKET_BYTES_MAX, Port, Sockets, leg_of};
use super::watch::{BUSY_TURN_INTERVAL, IDLE_TURN_INTERVAL};
use super::{Order, Status, ThreadFigures, Wake};
use crate::clock::Clock;
use crate::drops::{Drops, Reason};
use crate::quic::Executor;

const ORDERS_PER_TURN: usize = 256;
const DATAGRAMS_PER_TURN: usize = 512;
/// One turn takes this many batches of the shared port: others get theirs in between.
const BATCHES_PER_TURN: usize = 8;
/// A paced socket gives up to this many packets to one burst.
const PACED_READS_MAX: usize = 4;
/// When the queue of events to the calls was full, it is tried again after this.
const EVENTS_RETRY: Duration = Duration::from_millis(5);

pub(super) struct Inputs {
    pub(super) orders: Receiver<Box<Order>>,
    pub(super) datagrams: crossbeam_channel::Receiver<(PopId, Bytes)>,
    pub(super) wake: Arc<Wake>,
}

pub(super) struct Output {
    pub(super) events: mpsc::Sender<MediaEvent>,
    pub(super) handshakes: SyncSender<HandshakePacket>,
    pub(super) drops: Drops,
}

/// A thread gets these before it starts, so that a port in use fails the start of the POP.
pub(super) struct Network {
    pub(super) poll: Poll,
    pub(super) shared: Option<Shared>,
    pub(super) kernel: Option<ThreadMaps>,
    pub(super) dscp: u8,
    pub(super) is_floating: bool,
}

pub(super) struct Thread {
    poll: Poll,
    inputs: Inputs,
    output: Output,
    clock: Clock,
    /// The clock is read before and after waiting, and after the packets.
    now: Instant,
    media: Media,
    lease: Option<Lease>,
    ring: Option<Ring>,
    sockets: Sockets,
    /// Shared sockets, used instead of per-leg sockets.
    shared: Option<(Shared, Batch)>,
    dscp: u8,
    is_floating: bool,
    /// RTP and RTCP made here waits for the others of its turn, but only on the shared ports.
    made: Vec<(Bytes, SocketAddr)>,
    links: Links,
    reports: Vec<(Bytes, SocketAddr)>,
    events: Events,
    ready: Ready,
    pacing: ReadPacing,
    overlay: OverlayWatch,
    quic: Executor,
    /// The calls had no room for this event.
    event: Option<MediaEvent>,
    /// Other programs have the ports of these legs. A leg has at most one entry, and its call waits for it.
    taken: VecDeque<MediaEvent>,
    buffer: Box<[u8; PACKET_BYTES_MAX]>,
    load: Load,
    /// Queues may hold more than one turn took.
    more: bool,
    stopped: bool,
}

impl Thread {
    pub(super) fn new(
        Network { poll, shared, kernel, dscp, is_floating }: Network,
        inputs: Inputs,
        output: Output,
        clock: Clock,
        config: MediaConfig,
    ) -> Self {
        let seed = config.seed;
        let media = Media::new(config, clock.now());
        let media = if shared.is_some() { media.with_shared_port() } else { media };
        let (media, lease, ring) = match kernel {
            Some(ThreadMaps { table, lease, ring }) => {
                (media.with_offload(Box::new(table)), Some(lease), Some(ring))
            }
            None => (media, None, None),
        };
        Self {
            poll,
            media,
            lease,
            ring,
            shared: shared.map(|shared| (shared, Batch::new())),
            dscp,
            is_floating,
            made: Vec::new(),
            reports: Vec::new(),
            inputs,
            output,
            clock,
            sockets: Sockets::new(seed),
            now: clock.now(),
            links: Links::default(),
            events: Events::new(),
            ready: Ready::default(),
            pacing: ReadPacing::default(),
            overlay: OverlayWatch::default(),
            quic: Executor::new(),
            event: None,
            taken: VecDeque::new(),
            buffer: Box::new([0; PACKET_BYTES_MAX]),
            load: Load::default(),
            more: false,
            stopped: false,
        }
    }

    pub(super) fn run(&mut self) {
        // By default a timer fires 50 µs late, and so would each burst. Failing costs only that.
        let _ = rustix::thread::set_current_timer_slack(Some(std::num::NonZeroU64::MIN));
        while !self.stopped {
            self.now = self.clock.now();
            let sleep = self.sleep();
            self.inputs.wake.lateness.note_turn(self.now, sleep);
            let muted = self.poll.mute_paced(self.pacing.is_by_clock());
            match muted
                .and_then(|()| self.poll.wait(Some(sleep), &mut self.events, &mut self.ready))
            {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    // Without epoll there is no media; the supervisor starts a new process.
                    crate::log::abort(&format!(
                        "epoll failed, so the media thread cannot continue: {error}"
                    ));
                }
            }
            self.turn();
        }
    }

    fn turn(&mut self) {
        self.now = self.clock.now();
        self.inputs.wake.turns.fetch_add(1, Ordering::Relaxed);
        self.read_overlay();
        // The flag is cleared before the queues are read: what is queued after this wakes us again.
        let woken = self.inputs.wake.pending.swap(false, Ordering::AcqRel);
        let queued = std::mem::take(&mut self.more) || woken;
        if queued {
            self.take_orders();
        }
        self.links.measure(&mut self.media, self.now);
        self.read_sockets();
        self.read_paced_sockets();
        if queued {
            self.take_datagrams();
        }
        self.now = self.clock.now();
        if self.media.poll_timeout().is_some_and(|at| at <= self.now) {
            self.media.handle_timeout(self.now);
        }
        let lease = self.lease.as_mut().filter(|_| self.media.offloaded_streams() > 0);
        let monitor = lease.map(|lease| {
            lease.renew(self.now);
            lease.monitor()
        });
        if let Some(load) = self.load.measure(monitor, self.now) {
            self.media.handle_load(load);
        }
        self.transmit();
        self.more |= self.quic.run();
        self.overlay.renew_claim(&self.poll, self.now);
        self.send_events();
    }

    fn sleep(&self) -> Duration {
        if self.more {
            return Duration::ZERO;
        }
        let timer =
            earlier(self.media.poll_timeout(), self.pacing.deadline()).map(|at| at.since(self.now));
        let retry = self.event.as_ref().map(|_| EVENTS_RETRY);
        let pulse = if self.media.legs() > 0 { BUSY_TURN_INTERVAL } else { IDLE_TURN_INTERVAL };
        timer.into_iter().chain(retry).fold(pulse, Duration::min)
    }

    // Part 1 reads QUIC packets and carries out orders.

    fn read_overlay(&mut self) {
        if self.ready.upstreams.is_empty() {
            return;
        }
        // The datagrams for this thread need no wake-up.
        self.inputs.wake.pending.store(true, Ordering::Release);
        self.ready.upstreams.drain(..).for_each(|upstream| self.overlay.wake_reader(upstream));
        self.more |= self.quic.run();
    }

    fn take_orders(&mut self) {
        for _ in 0..ORDERS_PER_TURN {
            match self.inputs.orders.try_recv() {
                Ok(order) => self.apply_order(*order),
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => {
                    self.stopped = true;
                    return;
                }
            }
        }
        self.more = true;
    }

    fn apply_order(&mut self, order: Order) {
        let now = self.now;
        match order {
            Order::Command(command) => self.command(&command, now),
            Order::Handshake(leg, step) => self.media.handle_handshake(leg, step, now),
            Order::Overlay(sockets) => self.overlay.set(sockets, &self.poll),
            Order::LinkUp(peer, path, connection) => self.links.up(peer, path, connection),
            Order::LinkDown(peer, path) => self.links.down(peer, path),
            Order::Restarted(peer) => self.media.handle_restart(&peer),
            Order::RelayKeys(peer, keys) => self.media.handle_relay_keys(&peer, keys),
            Order::RoundTrip(peer, round_trip) => {
                self.media.handle_round_trip(&peer, round_trip);
            }
            Order::Route(peer, route) => self.media.handle_route(&peer, &route),
            // It is fine if nobody waits any more.
            Order::Paths(answer) => drop(answer.send(self.media.path_counts())),
            Order::IsOffloaded(leg, answer) => _ = answer.send(self.media.is_offloaded(leg)),
            Order::Status(answer) => {
                // It is fine if nobody waits any more.
                let _ = answer.send(self.status());
            }
            Order::Stop => self.stopped = true,
        }
    }

    fn status(&mut self) -> Status {
        self.media.collect_offloaded();
        let counters = self.media.counters().clone();
        let legs = self.media.legs();
        let mut status = Status::default();
        // Lanes of a link are added up.
        for (peer, stats) in self.media.links() {
            status.add(Status { links: vec![(peer.clone(), stats)], ..Status::default() });
        }
        let threads = vec![ThreadFigures { legs, rtp_received: counters.rtp_received }];
        let opus_complexity = Some(self.media.opus_complexity());
        Status {
            counters,
            legs,
            opus_complexity,
            threads,
            busy_percent: self.load.percent,
            kernel_streams: self.media.offloaded_streams(),
            ring_packets: self.ring.as_ref().map_or(0, Ring::packets),
            ..status
        }
    }

    fn command(&mut self, command: &MediaCommand, now: Instant) {
        match *command {
            MediaCommand::OpenLeg { leg, .. } | MediaCommand::CloseLeg { leg } => {
                self.leave_ring(leg)
            }
            MediaCommand::Connect { leg, to: MediaPeer::Leg(other) } => {
                self.leave_ring(leg);
                self.leave_ring(other);
            }
            _ => {}
        }
        if let MediaCommand::OpenLeg { leg, local } = command
            && self.shared.is_none()
            && let Err(error) =
                self.sockets.open(*leg, *local, self.dscp, self.is_floating, &self.poll)
        {
            self.output.drops.count(Reason::MediaBindFailed);
            // Without descriptors, every call would have several lines.
            let count = self.output.drops.get(Reason::MediaBindFailed);
            if count.is_power_of_two() {
                tracing::warn!(%error, %local, count, "cannot open media ports: trying other ports for the call");
            }
            self.taken.push_back(MediaEvent::PortTaken { leg: *leg });
            return;
        }
        self.media.handle_command(command, now);
        match command {
            MediaCommand::Connect { leg, to: MediaPeer::Stream(_) } => {
                self.sockets.set_paced(*leg, true, &self.poll);
            }
            MediaCommand::Connect { leg, to: MediaPeer::Leg(other) } => {
                self.sockets.set_paced(*leg, false, &self.poll);
                self.sockets.set_paced(*other, false, &self.poll);
            }
            MediaCommand::CloseLeg { leg } => {
                // The RTCP BYE leaves before its socket closes.
                self.transmit();
                self.sockets.close(*leg);
            }
            _ => {}
        }
    }

    fn leave_ring(&mut self, leg: LegId) {
        if let Some((local, true)) = self.sockets.describe(leg) {
            self.read_ring();
            self.ring.iter_mut().for_each(|ring| ring.revoke(local));
        }
    }

    // Part 2 reads packets of legs.

    fn read_sockets(&mut self) {
        let now = self.now;
        let mut tokens = std::mem::take(&mut self.ready.tokens);
        for token in tokens.drain(..) {
            self.read_socket(token, now);
        }
        self.ready.tokens = tokens;
    }

    fn read_paced_sockets(&mut self) {
        if !self.pacing.is_due(std::mem::take(&mut self.ready.has_paced), self.now) {
            return;
        }
        self.media.hold_bursts();
        let is_emptied = (0..PACED_READS_MAX).any(|_| {
            self.poll.list_paced(&mut self.events, &mut self.ready.tokens);
            // What the listed sockets hold came after what is in the ring buffer by now.
            let is_empty = self.read_ring() && self.ready.tokens.is_empty();
            self.read_sockets();
            is_empty
        });
        self.media.release_bursts();
        // Under a flood each burst waits for its own timer.
        let interval = is_emptied.then(|| self.media.send_bursts(self.now)).flatten();
        self.pacing.note_read(interval, self.now);
        // They leave before the packets for legs, which take longer.
        self.transmit();
        self.more |= self.quic.run();
    }

    /// Returns whether the ring buffer is empty.
    fn read_ring(&mut self) -> bool {
        (0..=RECORDS_MAX).any(|_| {
            let (buffer, drops) = (self.buffer.as_mut_slice(), &self.output.drops);
            let record = self.ring.as_mut().and_then(|ring| ring.receive(buffer, drops));
            if let Some(Record::Packet { leg, source, length, is_first }) = record {
                if is_first {
                    self.read_older_packets(leg, length);
                }
                self.packet(leg, Port::Rtp, length, source, self.now);
            }
            record.is_none()
        })
    }

    /// Handles what the leg's socket has received before the packet in the buffer, which stays there.
    fn read_older_packets(&mut self, leg: LegId, length: usize) {
        let Some(record) = self.buffer.get(..length).map(<[u8]>::to_vec) else { return };
        let Ok((first, _)) = Header::read(&record) else { return };
        let is_newer = |(header, _): (Header, usize)| {
            header.ssrc == first.ssrc && header.sequence.wrapping_sub(first.sequence) < 0x8000
        };
        for _ in 0..GRANTED_PACKETS {
            let Some(socket) = self.sockets.get(leg, Port::Rtp) else { break };
            let buffer = self.buffer.as_mut_slice();
            let next = socket.peek(buffer).ok().and_then(|length| buffer.get(..length));
            if next.is_none_or(|packet| Header::read(packet).is_ok_and(is_newer)) {
                break;
            }
            let Ok((length, source)) = socket.recv_from(buffer) else { break };
            self.packet(leg, Port::Rtp, length, source, self.now);
        }
        self.buffer.iter_mut().zip(record).for_each(|(to, from)| *to = from);
    }

    /// Reads one packet; what more there is, epoll reports again.
    fn read_socket(&mut self, token: u64, now: Instant) {
        match shared::port_of(token) {
            Some((place, Port::Rtp)) => return self.read_shared_rtp(place, now),
            Some((place, Port::Rtcp)) => return self.read_shared_rtcp(place, now),
            None => {}
        }
        let (leg, port) = leg_of(token);
        // If an order of this turn has closed it meanwhile, there is nothing to read.
        let Some(socket) = self.sockets.get(leg, port) else { return };
        // An error is "empty after all", or an ICMP error, which is taken off the socket by this.
        let Ok((length, source)) = socket.recv_from(self.buffer.as_mut_slice()) else { return };
        self.packet(leg, port, length, source, now);
        if let Some(ring) = self.ring.as_mut().filter(|_| port == Port::Rtp)
            && let Some((local, true)) = self.sockets.describe(leg)
            && self.media.peer_address(leg) == Some(source)
            && ring.is_renewable(local, now)
            && self.sockets.get(leg, port).is_some_and(|socket| socket.peek(&mut []).is_err())
        {
            ring.grant(leg, local, source, now);
        }
    }

    /// Reads batches: each is answered before the next is read, into the same buffers. While one is answered
    /// the next gathers, so it is asked for without epoll between them.
    fn read_shared_rtp(&mut self, place: usize, now: Instant) {
        let Some((sockets, batch)) = &mut self.shared else { return };
        let Some(socket) = sockets.socket(place, Port::Rtp) else { return };
        for _ in 0..BATCHES_PER_TURN {
            batch.receive(socket);
            if batch.received.is_empty() {
                return;
            }
            for &shared::Received { buffer, length, source } in &batch.received {
                let Some(bytes) = batch.buffers.get_mut(buffer) else { continue };
                let packet = Received::new(bytes, length);
                let verdict = self.media.handle_shared_rtp(source, packet, now);
                if let Verdict::Forward { dst, length, .. } = verdict {
                    batch.forward.push((buffer, length, dst));
                }
            }
            batch.flush(sockets, &self.output.drops);
        }
    }

    fn read_shared_rtcp(&mut self, place: usize, now: Instant) {
        let Some((sockets, batch)) = &mut self.shared else { return };
        let Some(socket) = sockets.socket(place, Port::Rtcp) else { return };
        batch.receive(socket);
        for &shared::Received { buffer, length, source } in &batch.received {
            if let Some(packet) = batch.buffers.get(buffer).and_then(|b| b.get(..length)) {
                self.media.handle_shared_rtcp(source, packet, now);
            }
        }
    }

    fn packet(&mut self, leg: LegId, port: Port, length: usize, source: SocketAddr, now: Instant) {
        let packet = Received::new(self.buffer.as_mut_slice(), length);
        match port {
            Port::Rtp => match self.media.handle_rtp(leg, source, packet, now) {
                Verdict::Forward { leg, dst, length } => {
                    let Some(packet) = self.buffer.get(..length) else { return };
                    send(&self.sockets, &self.output.drops, leg, Port::Rtp, dst, packet);
                }
                Verdict::Consumed | Verdict::Drop(_) => {}
            },
            Port::Rtcp => {
                let packet = self.buffer.get(..length).unwrap_or_default();
                self.media.handle_rtcp(leg, source, packet, now);
            }
        }
    }

    // Part 3 takes datagrams of peers.

    fn take_datagrams(&mut self) {
        let now = self.now;
        for _ in 0..DATAGRAMS_PER_TURN {
            let Ok((peer, datagram)) = self.inputs.datagrams.try_recv() else { return };
            self.overlay.note_datagram(&self.poll, now);
            self.media.handle_datagram(&peer, &datagram, now);
        }
        self.more = true;
    }

    // Part 5 sends everything, and then passes on events.

    fn transmit(&mut self) {
        while let Some(packet) = self.media.poll_handshake() {
            if self.output.handshakes.try_send(packet).is_err() {
                self.output.drops.count(Reason::HandshakeQueueFull);
            }
        }
        while let Some(transmit) = self.media.poll_transmit() {
            let drops = &self.output.drops;
            match transmit {
                MediaTransmit::Rtp { dst, bytes, .. } if self.shared.is_some() => {
                    self.made.push((bytes, dst));
                }
                MediaTransmit::Rtp { leg, dst, bytes } => {
                    send(&self.sockets, drops, leg, Port::Rtp, dst, &bytes);
                }
                MediaTransmit::Rtcp { dst, mux, bytes, .. } if self.shared.is_some() => {
                    if mux { &mut self.made } else { &mut self.reports }.push((bytes, dst));
                }
                MediaTransmit::Rtcp { leg, dst, mux, bytes } => {
                    let port = if mux { Port::Rtp } else { Port::Rtcp };
                    send(&self.sockets, drops, leg, port, dst, &bytes);
                }
                MediaTransmit::Datagram { peer, path, bytes } => {
                    self.links.send(&(peer, path), bytes, drops);
                }
            }
        }
        let Some((sockets, batch)) = &mut self.shared else { return };
        for (port, packets) in [(Port::Rtp, &mut self.made), (Port::Rtcp, &mut self.reports)] {
            if !packets.is_empty() {
                batch.send(sockets, port, packets, &self.output.drops);
                packets.clear();
            }
        }
    }

    fn send_events(&mut self) {
        loop {
            let fresh = || self.taken.pop_front().or_else(|| self.media.poll_event());
            let Some(event) = self.event.take().or_else(fresh) else { return };
            match self.output.events.try_send(event) {
                Ok(()) => {}
                Err(TrySendError::Full(event)) => {
                    self.event = Some(event);
                    return;
                }
                // The signaling loop ended: so do we, by order.
                Err(TrySendError::Closed(_)) => return,
            }
        }
    }
}

fn send(sockets: &Sockets, drops: &Drops, leg: LegId, port: Port, dst: SocketAddr, bytes: &[u8]) {
    let sent = sockets.get(leg, port).map(|socket| socket.send_to(bytes, dst));
    if !matches!(sent, Some(Ok(_))) {
        drops.count(Reason::MediaSendFailed);
    }
}
