//! The thread of an agent: sockets, timers, voices. Its SIP is in `signaling`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};
use pop_media::codec::Codec;
use pop_media::srtp::{KeySource, MasterKey, Profile};
use pop_sip::sip::{self, ClientTx, DialogId, Flow, ServerTx};
use proto::time::{Instant, earlier};
use tokio::sync::oneshot;

use super::call::{Call, Media, State};
use super::delay::{DelayLine, Traffic};
use super::listener::{Listener, Packet};
use super::packet_log::PacketLog;
use super::register::Line;
use super::report::{End, Side};
use super::rtp_sender::RtpSender;
use super::secure::Secure;
use super::session::{LocalSession, NegotiatedSession};
use super::signaling::RateCounter;
use super::sound::Sound;
use super::tls::{LISTENER, Tls};
use super::tones::TonePhone;
use super::{Config, Dial, Reply, SharedState, tape};
use crate::rng::Rng;
use crate::speech::Voice;

/// Datagrams taken from one socket before the others get their turn.
const BATCH_DATAGRAMS: usize = 64;
/// How often the handle sees news.
const SHOW_EVERY: Duration = Duration::from_millis(250);
/// The pause between two turns if only some voice packets are sent.
const SPARSE_PAUSE: Duration = Duration::from_millis(15);
/// RTP ports: below the kernel's ephemeral ones.
const FIRST_PORT: u16 = 10_000;
const PORT_PAIRS: u64 = 10_000;
const SIP: Token = Token(0);
const WAKE: Token = Token(usize::MAX);

/// A command from the handle to its thread.
#[derive(Debug)]
pub(super) enum Command {
    Dial(u64, Box<Dial>),
    CopyPacketLogs(Instant, oneshot::Sender<BTreeMap<u64, PacketLog>>),
    AddTone(String, TonePhone),
    Say(String, Arc<[Bytes]>),
    GiveUp,
    Press(u64, String),
    PlayTones(u64, String),
    Hold(u64, bool),
    HangUp(u64),
    HangUpAll,
    Stop,
}

pub(super) struct Shell {
    pub(super) config: Config,
    poll: Poll,
    socket: UdpSocket,
    tls: Option<Tls>,
    wan: DelayLine,
    pub(super) endpoint: sip::Endpoint,
    pub(super) calls: BTreeMap<u64, Call>,
    pub(super) by_client: BTreeMap<ClientTx, u64>,
    pub(super) by_server: BTreeMap<ServerTx, u64>,
    pub(super) by_dialog: BTreeMap<DialogId, u64>,
    pub(super) lines: Vec<Line>,
    tones: BTreeMap<String, TonePhone>,
    inbox: Receiver<Command>,
    shared: Arc<Mutex<SharedState>>,
    rng: Rng,
    keys: KeySource,
    pub(super) next_incoming: u64,
    pub(super) reinvites: RateCounter,
    pub(super) invites: RateCounter,
    shown: Instant,
    stop: bool,
}

impl Shell {
    pub(super) fn new(
        config: Config,
        inbox: Receiver<Command>,
        shared: Arc<Mutex<SharedState>>,
    ) -> Result<(Self, Waker)> {
        tape::warm_up()?;
        let poll = Poll::new().context("cannot create an epoll instance")?;
        let waker = Waker::new(poll.registry(), WAKE).context("cannot create a waker")?;
        let mut socket = UdpSocket::bind(config.address)
            .with_context(|| format!("cannot bind udp {}", config.address))?;
        let listen = |files| Tls::listen(config.address, files, poll.registry());
        let tls = config.tls.as_ref().map(listen).transpose()?;
        if tls.is_none() || !config.accounts.is_empty() {
            poll.registry().register(&mut socket, SIP, Interest::READABLE)?;
        }
        let mut rng = Rng::split(config.seed, &config.address.to_string());
        let endpoint = sip::Endpoint::new(
            sip::Config {
                secret: rng.next_u64().into(),
                user_agent: "Voxmesh lab".into(),
                ..sip::Config::default()
            },
            Self::now(),
        );
        let mut secret = [0; 32];
        secret.fill_with(|| u8::try_from(rng.below(256)).unwrap_or(0));
        let shell = Self {
            keys: KeySource::new(secret),
            lines: config.accounts.iter().cloned().map(Line::new).collect(),
            wan: DelayLine::new(config.delays.clone()),
            config,
            poll,
            socket,
            tls,
            endpoint,
            calls: BTreeMap::new(),
            by_client: BTreeMap::new(),
            by_server: BTreeMap::new(),
            by_dialog: BTreeMap::new(),
            tones: BTreeMap::new(),
            inbox,
            shared,
            rng,
            next_incoming: 1,
            reinvites: RateCounter::default(),
            invites: RateCounter::default(),
            shown: Self::now(),
            stop: false,
        };
        Ok((shell, waker))
    }

    pub(super) fn run(&mut self) {
        let mut events = Events::with_capacity(256);
        let mut ready: BTreeSet<Token> = BTreeSet::new();
        let mut buffer = vec![0; 65_536];
        while !self.stop {
            let timeout = if ready.is_empty() { self.timeout() } else { Duration::ZERO };
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => {
                    tracing::error!(error = %e, "an endpoint stopped");
                    return;
                }
                Ok(()) | Err(_) => {}
            }
            ready.extend(events.iter().map(|e| e.token()).filter(|t| *t != WAKE));
            // Edge-triggered: a socket stays ready until a read would block.
            for token in std::mem::take(&mut ready) {
                if token >= LISTENER {
                    self.receive_tls(token);
                } else if self.receive(token, &mut buffer) {
                    ready.insert(token);
                }
            }
            while let Ok(command) = self.inbox.try_recv() {
                self.handle_command(command);
            }
            let now = Self::now();
            while let Some(traffic) = self.wan.poll_deliver(now) {
                self.deliver(traffic, now);
            }
            self.endpoint.handle_timeout(now);
            self.register_due(now);
            self.advance(now);
            self.drain(now);
            self.show(now);
            // Each turn visits all calls, so sparse audio saves little unless a turn serves many packets.
            let is_behind = !ready.is_empty() || events.iter().count() == events.capacity();
            if self.config.packet_stride > 1 && !is_behind {
                std::thread::sleep(SPARSE_PAUSE);
            }
        }
        if self.wan.overflowed() > 0 {
            tracing::warn!(packets = self.wan.overflowed(), "an endpoint's delay line overflowed");
        }
    }

    fn now() -> Instant {
        super::now()
    }

    fn timeout(&self) -> Duration {
        let calls = self.calls.values().filter_map(Call::poll_timeout).min();
        let due = earlier(earlier(calls, self.wan.poll_timeout()), self.endpoint.poll_timeout());
        let due = due.unwrap_or(self.shown + SHOW_EVERY).min(self.shown + SHOW_EVERY);
        due - Self::now()
    }

    /// Takes a batch from one socket; true when there may be more.
    fn receive(&mut self, token: Token, buffer: &mut [u8]) -> bool {
        for _ in 0..BATCH_DATAGRAMS {
            let now = Self::now();
            let number = u64::try_from(token.0).unwrap_or(u64::MAX);
            let got = if token == SIP {
                self.socket.recv_from(buffer)
            } else {
                let Some(call) = self.calls.get_mut(&number) else { return false };
                call.rtp.recv_from(buffer)
            };
            match got {
                Ok((len, source)) => {
                    let bytes = buffer.get(..len).unwrap_or_default().to_vec();
                    let traffic = if token == SIP {
                        Traffic::SipIn(Flow::udp(self.config.address, source), bytes.into())
                    } else {
                        Traffic::RtpIn { call: number, from: source, packet: bytes }
                    };
                    self.carry(traffic, now);
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return false,
                // ICMP port unreachable of an earlier send.
                Err(_) => {}
            }
        }
        true
    }

    fn receive_tls(&mut self, token: Token) {
        // Nobody can connect to a phone.
        if token == LISTENER && !self.lines.is_empty() {
            return;
        }
        let Some(received) = self.tls.as_mut().and_then(|tls| tls.handle_ready(token)) else {
            return;
        };
        let now = Self::now();
        self.wan.connect(received.flow.remote, now);
        for message in received.messages {
            self.carry(Traffic::SipIn(received.flow, message), now);
        }
        if received.is_closed {
            self.carry(Traffic::Closed(received.flow), now);
        }
    }

    /// Delivers traffic at once, or after the delay of its host.
    fn carry(&mut self, traffic: Traffic, now: Instant) {
        if let Some(traffic) = self.wan.handle(traffic, now) {
            self.deliver(traffic, now);
        }
    }

    fn deliver(&mut self, traffic: Traffic, now: Instant) {
        match traffic {
            Traffic::SipIn(flow, message) => {
                self.endpoint.handle_message(flow, &message, now);
                self.drain(now);
            }
            Traffic::SipOut(flow, message) => {
                let is_sent = match self.tls.as_mut().filter(|_| flow.transport.is_reliable()) {
                    Some(tls) => tls.send(flow, &message),
                    None => self.socket.send_to(&message, flow.remote).is_ok(),
                };
                if !is_sent {
                    self.endpoint.handle_transport_error(flow, now);
                }
            }
            Traffic::Closed(flow) => {
                self.leave_server(flow.remote, now);
                self.endpoint.handle_transport_error(flow, now);
            }
            Traffic::RtpIn { call, packet, .. } => self.handle_rtp(call, &packet, now),
            Traffic::RtpOut { call, to, packet } => {
                // A full socket buffer loses the packet, as a network would.
                let _sent = self.calls.get(&call).map(|call| call.rtp.send_to(&packet, to));
            }
        }
    }

    fn handle_rtp(&mut self, number: u64, bytes: &[u8], now: Instant) {
        let media = self.calls.get_mut(&number).and_then(|call| call.media.as_mut());
        let Some(media) = media else { return };
        let opened = media.secure.as_mut().map(|secure| secure.open(bytes).unwrap_or_default());
        if let Some(packet) = Packet::parse(opened.as_deref().unwrap_or(bytes)) {
            media.listener.handle_packet(&packet, now);
            media.note_for_echo(packet.payload);
        }
    }

    fn handle_command(&mut self, command: Command) {
        let now = Self::now();
        match command {
            Command::Dial(number, dial) => {
                if let Err(why) = self.dial(number, *dial, now) {
                    tracing::error!(error = %why, "a call could not be placed");
                    self.lock().open -= 1;
                }
            }
            Command::CopyPacketLogs(since, reply) => {
                let logs = self.calls.iter().filter_map(|(number, call)| {
                    let Media { listener, talker, .. } = call.media.as_ref()?;
                    Some((*number, listener.copy_packet_log(since, talker.talk_start())?))
                });
                let _gone = reply.send(logs.collect());
            }
            Command::AddTone(number, phone) => {
                let reply = Reply::Answer { ring: Duration::ZERO, codecs: vec![Codec::Pcmu] };
                self.config.replies.entry(number.clone()).or_insert(reply);
                self.tones.insert(number, phone);
            }
            Command::Say(number, tape) => {
                let calls = self.calls.values_mut().filter(|call| call.own_number() == number);
                for media in calls.filter_map(|call| call.media.as_mut()) {
                    media.talker.change_tape(tape.clone());
                }
            }
            Command::GiveUp => {
                let all: Vec<u64> = self.calls.keys().copied().collect();
                let end = End::Failed("given up".into());
                all.into_iter().for_each(|number| self.finish(number, end.clone(), now));
            }
            Command::Press(number, digits) => {
                let media = self.calls.get_mut(&number).and_then(|call| call.media.as_mut());
                media.into_iter().for_each(|media| media.talker.dial(&digits));
            }
            Command::PlayTones(number, digits) => {
                let media = self.calls.get_mut(&number).and_then(|call| call.media.as_mut());
                media.into_iter().for_each(|media| media.talker.play_tones(&digits));
            }
            Command::Hold(number, holds) => self.hold(number, holds, now),
            Command::HangUp(number) => self.hang_up(number, now),
            Command::HangUpAll => {
                let all: Vec<u64> = self.calls.keys().copied().collect();
                all.into_iter().for_each(|number| self.hang_up(number, now));
            }
            Command::Stop => self.stop = true,
        }
        self.drain(now);
    }

    /// What calls do by themselves: answer, speak, hang up.
    fn advance(&mut self, now: Instant) {
        let due =
            self.calls.iter().filter_map(|(number, call)| Some((*number, call.poll_timeout()?)));
        let due = Vec::from_iter(due.filter(|(_, at)| *at <= now));
        let mut shared = self.lock();
        due.iter().for_each(|(_, at)| shared.lateness.note(now - *at));
        drop(shared);
        for (number, _) in due {
            let Some(call) = self.calls.get_mut(&number) else { continue };
            match &call.state {
                State::Ringing(_) => self.answer(number, now),
                State::Up { until: Some(until), .. } if *until <= now => self.hang_up(number, now),
                State::Up { .. } => {
                    let Some(media) = &mut call.media else { continue };
                    let to = media.agreed.remote;
                    for packet in Vec::from_iter(std::iter::from_fn(|| media.poll_packet(now))) {
                        self.carry(Traffic::RtpOut { call: number, to, packet }, now);
                    }
                }
                State::Calling { .. } | State::Ending { .. } | State::Over => {}
            }
        }
    }

    fn drain(&mut self, now: Instant) {
        while let Some(event) = self.endpoint.poll_event() {
            if self.take_register_event(&event, now).is_none() {
                self.event(event, now);
            }
        }
        while let Some(transmit) = self.endpoint.poll_transmit() {
            self.carry(Traffic::SipOut(transmit.flow, transmit.bytes), now);
        }
    }

    pub(super) fn media(
        &mut self,
        agreed: NegotiatedSession,
        key: &MasterKey,
        digits: &str,
        voice: Voice,
        now: Instant,
    ) -> Option<Media> {
        let tape = tape::frames(voice, agreed.codec)
            .inspect_err(|e| tracing::error!(error = %e, "cannot encode the speech sample"))
            .ok()?;
        let mut talker = RtpSender::new(&agreed, tape, &mut self.rng, now);
        talker.dial(digits);
        talker.set_stride(self.config.packet_stride);
        if self.config.packet_log {
            talker.scatter(&mut self.rng);
        }
        let secure = agreed.key.as_ref().map(|theirs| Secure::new(key, theirs));
        if secure.is_some() || self.config.wraps_soon {
            talker.wrap_soon();
        }
        let clock = agreed.codec.clock_rate();
        let listener = Listener::new(agreed.payload_type, agreed.event_type, clock, now);
        let echo = self.config.echoes.then(Default::default);
        Some(Media { agreed, talker, listener, secure, echo, since: now, last: None })
    }

    /// The voice that a side which speaks with `voice` is to hear.
    pub(super) const fn expected(&self, voice: Voice) -> Voice {
        if self.config.echoed { voice } else { voice.other() }
    }

    /// What the far side says will be written down.
    pub(super) fn start_packet_log(&mut self, number: u64) {
        if !self.config.packet_log {
            return;
        }
        let Some(call) = self.calls.get_mut(&number) else { return };
        let transcoded = self.config.transcoded.contains(call.own_number());
        let Some(media) = call.media.as_mut() else { return };
        let voice = call.expect;
        let codec = media.agreed.codec;
        let sound = transcoded.then(|| Sound::new(voice, codec)).transpose();
        match tape::index(voice, codec).and_then(|index| Ok((index, sound?))) {
            Ok((index, sound)) => media.listener.start_packet_log(index, sound),
            Err(why) => tracing::error!(error = %why, "cannot start the packet log"),
        }
    }

    pub(super) fn start_tone(&mut self, number: u64) {
        let Some(call) = self.calls.get_mut(&number) else { return };
        let phone = self.tones.get(call.own_number());
        if let Some((phone, media)) = phone.zip(call.media.as_mut()) {
            media.talker.set_tape(phone.tape());
            phone.hearing().answers.push(media.talker.due());
            media.listener.tones = Some(phone.clone());
        }
    }

    pub(super) fn finish(&mut self, number: u64, end: End, now: Instant) {
        let Some(mut call) = self.calls.remove(&number) else { return };
        let _gone = self.poll.registry().deregister(&mut call.rtp);
        self.by_client.retain(|_, n| *n != number);
        self.by_server.retain(|_, n| *n != number);
        self.by_dialog.retain(|_, n| *n != number);
        let finished = call.finish(end, now);
        let mut shared = self.lock();
        if call.side == Side::Caller {
            shared.open = shared.open.saturating_sub(1);
        }
        shared.live.retain(|live| live.number != number);
        shared.finished.push(finished);
    }

    fn show(&mut self, now: Instant) {
        if now - self.shown < SHOW_EVERY {
            return;
        }
        self.shown = now;
        self.lock().live = self.calls.values().filter_map(|call| call.live(now)).collect();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, SharedState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A socket for media, and how it is described; `secure`: encrypted or not, if that is decided.
    pub(super) fn open_media(
        &mut self,
        number: u64,
        secure: Option<bool>,
    ) -> Result<(UdpSocket, LocalSession)> {
        let mut socket = even_port(self.config.address.ip(), &mut self.rng)?;
        let token = Token(usize::try_from(number)?);
        self.poll.registry().register(&mut socket, token, Interest::READABLE)?;
        let local = socket.local_addr()?;
        let key = self.keys.next(Profile::AesCm128HmacSha1Tag80);
        Ok((socket, LocalSession { local, key, secure, holds: false, version: 0 }))
    }
}

/// RTP on an even port (RFC 3550 §11), so that the far side's RTCP does not meet another call.
fn even_port(ip: IpAddr, rng: &mut Rng) -> Result<UdpSocket> {
    for _ in 0..200 {
        let pair = u16::try_from(rng.below(PORT_PAIRS)).unwrap_or(0);
        if let Ok(socket) = UdpSocket::bind(SocketAddr::new(ip, FIRST_PORT + 2 * pair)) {
            return Ok(socket);
        }
    }
    bail!("no free UDP port for media on {ip}")
}
