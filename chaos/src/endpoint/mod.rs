//! SIP user agents that speak with a human voice and measure what they hear.
//!
//! An [`Agent`] is one carrier or one phone: an own address, any number of calls, UDP or TLS. It runs in
//! its own thread; the handle gives it orders and takes its [`Report`]s. The SIP transactions and
//! the codecs are pop-core's; SDP and RTP are read here, so that the instrument does not share
//! the parsers of what it measures.
//!
//! Deliberately not here: plain TCP, video, RTCP (sipp and baresip do those).

mod agent;
mod call;
pub mod centre;
mod delay;
mod listener;
#[cfg(test)]
mod moved_tests;
pub mod packet_log;
pub mod prompts;
pub mod register;
mod report;
mod rtp_sender;
mod secure;
mod session;
mod signaling;
pub mod sound;
pub mod tape;
#[cfg(test)]
mod tests;
mod tls;
pub mod tones;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use agent::Command;
use anyhow::{Context, Result};
use mio::Waker;
use pop_media::codec::Codec;
use pop_sip::sip::{Flow, Transport};
use report::FinishedCall;
pub use report::{Bye, End, Hold, Live, MOVES_MAX, Move, ReceiveStatistics, Report, Side, Stale};

use crate::speech::Voice;

/// Calls at once; further INVITEs get 503.
pub const CALLS_MAX: usize = 2_000;
/// Work that begins later than this distorts a measurement.
pub const LATE: Duration = Duration::from_millis(40);

/// Counts how often work began [`LATE`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Lateness {
    pub late: u64,
    pub all: u64,
}

impl Lateness {
    pub fn note(&mut self, delay: Duration) {
        self.late += u64::from(delay > LATE);
        self.all += 1;
    }
}

/// Both sides of a call decide this by the last two digits of the called number.
pub fn has_audio(number: &str, percent: u8) -> bool {
    let digits = number.get(number.len().saturating_sub(2)..);
    digits.and_then(|digits| digits.parse::<u8>().ok()).is_none_or(|digits| digits < percent)
}

/// How an agent answers a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Rings this long, then answers with the first offered codec among these.
    Answer {
        /// Time from INVITE to answer.
        ring: Duration,
        /// Codecs it accepts.
        codecs: Vec<Codec>,
    },
    /// Refuses with this status.
    Refuse(u16),
}

impl Default for Reply {
    fn default() -> Self {
        Self::Answer { ring: Duration::ZERO, codecs: Codec::ALL.to_vec() }
    }
}

/// What an agent does with a re-INVITE in a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reinvite {
    /// Answers it, and goes on there: new Contact, new address of the media.
    Follow,
    /// Follows, but goes on sending media to the old address, as Microsoft Teams does.
    KeepMediaTarget,
    /// Follows, but goes on decrypting with the far side's old key.
    KeepSrtpKey,
    /// Follows, but goes on sending requests to the old Contact.
    KeepContact,
    /// Never answers.
    Ignore,
    /// Refuses it with this status: 488, 491, 481…
    Refuse(u16),
    /// Refuses the first one of each call (503: with Retry-After of a second), and follows the next.
    RefuseOnce(u16),
}

/// The clock of all agents of this process.
pub fn now() -> proto::time::Instant {
    static ORIGIN: OnceLock<std::time::Instant> = OnceLock::new();
    let elapsed = ORIGIN.get_or_init(std::time::Instant::now).elapsed();
    proto::time::Instant::from_nanos(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX))
}

/// One agent.
#[derive(Debug, Clone)]
pub struct Config {
    /// SIP address; media uses free ports of the same host.
    pub address: SocketAddr,
    /// For tags, SSRCs and the like.
    pub seed: u64,
    /// What it says when it calls; when called it says the other one.
    pub voice: Voice,
    /// Replies to particular called numbers (as in the Request-URI's user part).
    pub replies: BTreeMap<String, Reply>,
    /// Reply to all other numbers.
    pub default_reply: Reply,
    /// What it does with re-INVITEs.
    pub reinvite: Reinvite,
    /// What it does with them in calls in which it has this number.
    pub reinvites: BTreeMap<String, Reinvite>,
    /// It answers 503 to more re-INVITEs a second.
    pub reinvite_rate: Option<u32>,
    /// It answers 503 to more new calls a second.
    pub call_rate: Option<u32>,
    /// The share of calls in which it sends RTP: see [`has_audio`].
    pub audio_percent: u8,
    /// Write down when each packet was heard, in place of the sound.
    pub packet_log: bool,
    /// It sends one in this many voice packets, as if the others were silence.
    pub packet_stride: u8,
    /// Its sequence numbers wrap after 2 s in all calls, and not only in those with SRTP.
    pub wraps_soon: bool,
    /// Calls in which it has one of these numbers are transcoded: the packet log compares their sound. One side
    /// speaks PCMU, the other PCMA.
    pub transcoded: BTreeSet<String>,
    /// Far sides say back what they hear: the voice to be heard is this side's own.
    pub echoed: bool,
    /// It says back what it hears, in calls with PCMU.
    pub echoes: bool,
    /// With a certificate it speaks TLS, and only that.
    pub tls: Option<crate::pki::Files>,
    /// With accounts it plays phones, which speak TLS only to that port of a POP, and UDP otherwise.
    pub accounts: Vec<register::Account>,
    /// The one-way delay of SIP and RTP to and from each of these hosts.
    pub delays: BTreeMap<IpAddr, Duration>,
}

impl Config {
    /// An agent that answers everything.
    pub fn new(address: SocketAddr) -> Self {
        Self {
            address,
            seed: 1,
            voice: Voice::English,
            replies: BTreeMap::new(),
            default_reply: Reply::default(),
            reinvite: Reinvite::Follow,
            reinvites: BTreeMap::new(),
            reinvite_rate: None,
            call_rate: None,
            audio_percent: 100,
            packet_log: false,
            packet_stride: 1,
            wraps_soon: false,
            transcoded: BTreeSet::new(),
            echoed: false,
            echoes: false,
            tls: None,
            accounts: Vec::new(),
            delays: BTreeMap::new(),
        }
    }

    /// The same at the address of a POP's carrier, and as far from other regions as that POP.
    pub fn beside(site: &crate::lab::Site, port: u16) -> Self {
        Self { delays: site.delays.clone(), ..Self::new(SocketAddr::new(site.carrier, port)) }
    }

    const fn flow_to(&self, remote: SocketAddr) -> Flow {
        let is_tls = self.tls.is_some()
            && (self.accounts.is_empty() || remote.port() == crate::lab::PHONE_TLS_PORT);
        Flow::new(if is_tls { Transport::Tls } else { Transport::Udp }, self.address, remote)
    }
}

/// A call to place.
#[derive(Debug, Clone)]
pub struct Dial {
    /// Where the INVITE goes.
    pub proxy: SocketAddr,
    /// Calling number.
    pub from: String,
    /// Called number.
    pub to: String,
    /// Codecs offered, best first.
    pub codecs: Vec<Codec>,
    /// From answer to BYE; `None`: until [`Agent::hang_up`] or the far side's BYE.
    pub talk: Option<Duration>,
    /// Telephone events to send.
    pub digits: String,
    /// Media is encrypted, or there is no call (RFC 4568).
    pub srtp: bool,
}

impl Dial {
    /// A call without encryption or digits, which lasts until it is hung up.
    pub fn new(proxy: SocketAddr, from: &str, to: &str, codec: Codec) -> Self {
        let (from, to) = (from.to_owned(), to.to_owned());
        Self {
            proxy,
            from,
            to,
            codecs: vec![codec],
            talk: None,
            digits: String::new(),
            srtp: false,
        }
    }
}

/// A running agent; its calls end when it is dropped (without a word: as a crash would).
#[derive(Debug)]
pub struct Agent {
    address: SocketAddr,
    commands: Sender<Command>,
    waker: Waker,
    shared: Arc<Mutex<SharedState>>,
    next: AtomicU64,
    thread: Option<JoinHandle<()>>,
}

/// What the thread shows to the handle.
#[derive(Debug, Default)]
struct SharedState {
    live: Vec<Live>,
    finished: Vec<FinishedCall>,
    /// Calls ordered and not finished.
    open: u64,
    lateness: Lateness,
}

impl Agent {
    /// Binds the address and starts the thread.
    pub fn start(config: Config) -> Result<Self> {
        let address = config.address;
        let shared = Arc::new(Mutex::new(SharedState::default()));
        let (commands, inbox) = channel();
        let (mut shell, waker) = agent::Shell::new(config, inbox, Arc::clone(&shared))
            .with_context(|| format!("the endpoint at {address} cannot start"))?;
        let thread = std::thread::Builder::new()
            .name(format!("endpoint {address}"))
            .spawn(move || shell.run())
            .context("cannot start an endpoint's thread")?;
        let next = AtomicU64::new(1);
        let thread = Some(thread);
        Ok(Self { address, commands, waker, shared, next, thread })
    }

    /// Its SIP address.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Places a call; the number is in its [`Report`].
    pub fn dial(&self, dial: Dial) -> u64 {
        // Even numbers are ours, odd ones are calls that came in.
        let number = self.next.fetch_add(1, Ordering::Relaxed) * 2;
        self.lock().open += 1;
        self.send(Command::Dial(number, Box::new(dial)));
        number
    }

    /// Makes later calls in which it has this number carry a tone in place of speech. They use PCMU.
    pub fn add_tone(&self, number: &str, phone: tones::TonePhone) {
        self.send(Command::AddTone(number.to_owned(), phone));
    }

    /// Makes the calls of a number that has a tone say this at 8 kHz instead, and then be silent for five minutes.
    pub fn say(&self, number: &str, samples: &[i16]) {
        self.send(Command::Say(number.to_owned(), tones::to_tape(samples)));
    }

    /// Says digits (`0-9*#A-D`) in a call, as telephone events.
    pub fn press(&self, number: u64, digits: &str) {
        self.send(Command::Press(number, digits.to_owned()));
    }

    /// Plays digits as tones of 60 ms, in a call with G.711.
    pub fn play_tones(&self, number: u64, digits: &str) {
        self.send(Command::PlayTones(number, digits.to_owned()));
    }

    /// Puts the far side of a call on hold (RFC 3264 §8.4), or takes it back. Done when
    /// [`Live::holding`] says so; what is refused is not tried again.
    pub fn hold(&self, number: u64, holds: bool) {
        self.send(Command::Hold(number, holds));
    }

    /// Ends a call.
    pub fn hang_up(&self, number: u64) {
        self.send(Command::HangUp(number));
    }

    /// Ends all calls.
    pub fn hang_up_all(&self) {
        self.send(Command::HangUpAll);
    }

    /// Ends all calls without a BYE: their reports say that they were given up.
    pub fn give_up(&self) {
        self.send(Command::GiveUp);
    }

    /// Calls that are up or being set up, as of at most 250 ms ago.
    pub fn live(&self) -> Vec<Live> {
        self.lock().live.clone()
    }

    /// Copies the recent part of the packet logs of running calls that are not transcoded, by number.
    pub async fn packet_logs(
        &self,
        since: proto::time::Instant,
    ) -> Result<BTreeMap<u64, packet_log::PacketLog>> {
        let (reply, logs) = tokio::sync::oneshot::channel();
        self.send(Command::CopyPacketLogs(since, reply));
        logs.await.context("the endpoint has stopped")
    }

    /// Calls placed and not yet over.
    pub fn open(&self) -> u64 {
        self.lock().open
    }

    /// Calls of ours that are over and not yet reported: how many, and how many of them badly.
    pub fn over(&self) -> (usize, usize) {
        let shared = self.lock();
        let mine = shared.finished.iter().filter(|f| f.report.side == Side::Caller);
        mine.fold((0, 0), |(all, bad), f| {
            (all + 1, bad + usize::from(f.report.end != End::Completed))
        })
    }

    /// Returns how punctually it has sent since this was last asked.
    pub fn take_lateness(&self) -> Lateness {
        std::mem::take(&mut self.lock().lateness)
    }

    /// Throws the reports of calls that are over away.
    pub fn forget_reports(&self) {
        self.lock().finished.clear();
    }

    /// Takes the reports of calls that are over. Decodes and compares what was heard, so it takes
    /// a few milliseconds for each.
    pub fn reports(&self) -> Result<Vec<Report>> {
        let finished = std::mem::take(&mut self.lock().finished);
        finished.into_iter().map(FinishedCall::report).collect()
    }

    fn send(&self, command: Command) {
        // A thread that has exited has logged why; its calls never report.
        let _sent = self.commands.send(command);
        let _woken = self.waker.wake();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, SharedState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.send(Command::Stop);
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}
