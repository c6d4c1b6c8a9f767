//! The media thread: RTP and RTCP sockets around [`pop_media::media::Media`].
//!
//! It is one thread of its own with one epoll and no runtime. It never blocks on anything but epoll, takes no
//! lock of ours and logs nothing per packet. Orders and datagrams come over bounded queues with one wake-up
//! per burst. It encrypts and sends its own datagrams, and decrypts those that it reads (`crate::quic`).
//!
//! Threads share nothing. A call's [`Lane`](pop_media::media::Lane) names the thread; it is in the ids of its
//! legs, in what POPs tell each other and in each datagram, so whoever has an order or a datagram knows where
//! it belongs. Each thread has a shared port of its own: what `SO_REUSEPORT` spreads over the sockets of one
//! port are addresses, not calls. io_uring was measured in place of epoll, and relayed no cheaper. What a
//! packet means is left to the core, and QUIC to `link`.

mod cores;
pub mod kernel;
mod lateness;
mod links;
mod load;
mod newest;
mod overlay;
mod pacing;
mod poll;
mod queues;
mod shared;
mod socket_drops;
mod sockets;
mod status;
mod thread;
mod watch;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use bytes::Bytes;
use kernel::{KernelRelay, Unavailable};
use newest::DropOldestQueue;
use pop_core::pop::MediaAddresses;
use pop_media::media::{
    Fingerprint, HandshakeStep, Lane, MediaCommand, MediaConfig, MediaEvent, PathCounts,
};
use pop_media::overlay::Route;
use proto::id::{LegId, PopId};
use proto::overlay::{PathId, lane};
use proto::time::{Duration, Instant};
pub use queues::MediaQueues;
pub use socket_drops::SocketDrops;
pub use status::{Status, ThreadFigures};
use tokio::sync::{mpsc, oneshot};
pub use watch::{Finding, Watch};

use crate::clock::Clock;
use crate::drops::{Drops, Reason};
use crate::quic::OverlaySocket;
use crate::webrtc::{self, Responder};

/// Up to this many orders may wait for the thread. A call needs about ten in its life.
const ORDERS_MAX: usize = 16_384;
/// Up to this many datagrams may wait: 40 ms of 200 calls in one direction without packing.
const DATAGRAMS_MAX: usize = 4_096;

#[derive(Debug)]
pub enum Order {
    /// A command from the call state machine.
    Command(MediaCommand),
    /// The result of a browser's STUN or DTLS packet.
    Handshake(LegId, HandshakeStep),
    /// The sockets of the overlay, one for each upstream.
    Overlay(Vec<Weak<OverlaySocket>>),
    /// A path came up.
    LinkUp(PopId, PathId, quinn::Connection),
    /// A path went down.
    LinkDown(PopId, PathId),
    /// The POP is another process than before.
    Restarted(PopId),
    /// What a third POP passes on between us and this one is signed with these keys.
    RelayKeys(PopId, pop_media::overlay::RelayKeys),
    /// Media for a POP goes this way.
    Route(PopId, Route),
    /// The round-trip time of media to a POP.
    RoundTrip(PopId, Duration),
    /// A query for the counters of the paths.
    Paths(oneshot::Sender<Vec<PathCounts>>),
    Status(oneshot::Sender<Status>),
    /// A query whether the kernel relays the packets of a leg.
    IsOffloaded(LegId, oneshot::Sender<bool>),
    Stop,
}

/// The thread is behind by [`ORDERS_MAX`] orders, or gone; the order comes back.
#[derive(Debug)]
pub struct Busy(pub Box<Order>);

#[derive(Clone)]
pub struct Handle {
    inlets: Arc<[ThreadQueues]>,
    drops: Drops,
    fingerprint: Fingerprint,
    kernel: Result<Arc<KernelRelay>, Unavailable>,
}

struct ThreadQueues {
    /// Orders are boxed: the ring has room for many orders and should not hold megabytes once each was used.
    orders: SyncSender<Box<Order>>,
    datagrams: DropOldestQueue<(PopId, Bytes)>,
    wake: Arc<Wake>,
}

impl ThreadQueues {
    fn order(&self, order: Order) -> Result<(), Busy> {
        self.enqueue(order).inspect(|()| self.wake.wake())
    }

    fn enqueue(&self, order: Order) -> Result<(), Busy> {
        match self.orders.try_send(Box::new(order)) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(order) | TrySendError::Disconnected(order)) => Err(Busy(order)),
        }
    }
}

/// A burst costs one system call: the flag is cleared by the thread before it reads the queues.
struct Wake {
    waker: poll::Waker,
    pending: AtomicBool,
    /// The number of loop iterations of the thread so far.
    turns: AtomicU64,
    lateness: lateness::Lateness,
}

impl Wake {
    fn wake(&self) {
        if self.pending.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Err(error) = self.waker.wake() {
            tracing::error!(%error, "cannot wake the media thread");
        }
    }
}

impl Handle {
    /// Gives an order to the thread it is for, or to all. Never blocks; orders are carried out in
    /// the order they were given. One that comes back may have reached some: given again, it does
    /// no harm there.
    pub fn order(&self, order: Order) -> Result<(), Busy> {
        match order {
            Order::Command(command) => {
                let inlet = self.inlet(Lane::of(command.leg()));
                inlet.map_or(Ok(()), |inlet| inlet.order(Order::Command(command)))
            }
            Order::Handshake(leg, _) | Order::IsOffloaded(leg, _) => {
                self.inlet(Lane::of(leg)).map_or(Ok(()), |inlet| inlet.order(order))
            }
            Order::LinkUp(peer, path, connection) => {
                self.all(|| Order::LinkUp(peer.clone(), path, connection.clone()))
            }
            Order::Overlay(sockets) => self.all(|| Order::Overlay(sockets.clone())),
            Order::LinkDown(peer, path) => self.all(|| Order::LinkDown(peer.clone(), path)),
            Order::Restarted(peer) => self.all(|| Order::Restarted(peer.clone())),
            Order::RoundTrip(peer, round_trip) => {
                self.all(|| Order::RoundTrip(peer.clone(), round_trip))
            }
            Order::Route(peer, route) => self.all(|| Order::Route(peer.clone(), route.clone())),
            Order::RelayKeys(peer, keys) => {
                self.all(|| Order::RelayKeys(peer.clone(), keys.clone()))
            }
            Order::Stop => self.all(|| Order::Stop),
            // The threads are asked for these one by one.
            Order::Status(_) | Order::Paths(_) => Ok(()),
        }
    }

    /// Queues a command without waking its thread: [`Self::wake`] must follow. On a shared core each wake-up
    /// interrupts the caller.
    pub(crate) fn enqueue(&self, command: MediaCommand) -> Result<(), Busy> {
        let inlet = self.inlet(Lane::of(command.leg()));
        inlet.map_or(Ok(()), |inlet| inlet.enqueue(Order::Command(command)))
    }

    pub(crate) fn wake(&self, lane: Lane) {
        self.inlet(lane).inspect(|inlet| inlet.wake.wake());
    }

    /// Returns the fingerprint of the certificate that browsers are shown.
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    fn all(&self, order: impl Fn() -> Order) -> Result<(), Busy> {
        // One that is behind keeps it from no other.
        let results: Vec<_> = self.inlets.iter().map(|inlet| inlet.order(order())).collect();
        results.into_iter().collect()
    }

    /// Returns the thread of a lane.
    fn inlet(&self, lane: Lane) -> Option<&ThreadQueues> {
        self.inlets.get(lane.thread(self.inlets.len()))
    }

    /// Returns turns of each thread so far, for [`Watch`].
    pub fn turns(&self) -> impl Iterator<Item = u64> {
        self.inlets.iter().map(|inlet| inlet.wake.turns.load(Ordering::Relaxed))
    }

    /// Returns for how long each thread has been audibly late so far.
    pub fn stalled(&self, now: Instant) -> impl Iterator<Item = Duration> {
        self.inlets.iter().map(move |inlet| inlet.wake.lateness.stalled(now))
    }

    /// Returns the longest delay of any thread since this was last asked.
    pub fn take_lateness(&self, now: Instant) -> Duration {
        self.inlets
            .iter()
            .map(|inlet| inlet.wake.lateness.take_longest(now))
            .max()
            .unwrap_or_default()
    }

    pub fn kernel_relay(&self) -> Result<&KernelRelay, &Unavailable> {
        self.kernel.as_deref()
    }

    /// Returns how full the fullest queue of datagrams is. A network device does not report its own, which
    /// counts as full while the kernel relay has no time left for it.
    pub fn queue_percent(&self) -> u32 {
        if self.kernel_relay().is_ok_and(|relay| relay.monitor().is_saturated()) {
            return 100;
        }
        let waiting = self.inlets.iter().map(|inlet| inlet.datagrams.waiting()).max().unwrap_or(0);
        u32::try_from(waiting * 100 / DATAGRAMS_MAX).unwrap_or(100)
    }

    /// Hands over a datagram of a peer. If its thread is behind, the oldest is dropped and counted.
    pub fn datagram(&self, peer: &PopId, bytes: Bytes) {
        let Some(inlet) = self.inlet(Lane(lane(&bytes))) else { return };
        let dropped = inlet.datagrams.push((peer.clone(), bytes));
        if dropped > 0 {
            self.drops.count_many(Reason::DatagramQueueFull, dropped);
        }
        inlet.wake.wake();
    }

    /// Asks what was counted on the paths, by all threads together; `None` if one is gone or busy.
    pub fn path_counts(&self) -> Option<oneshot::Receiver<Vec<PathCounts>>> {
        let answers = self.ask(Order::Paths)?;
        let (answer, counts) = oneshot::channel();
        tokio::spawn(async move {
            let mut sum = Vec::new();
            for counts in answers {
                status::add_paths(&mut sum, counts.await.unwrap_or_default());
            }
            // It is fine if nobody waits any more.
            let _ = answer.send(sum);
        });
        Some(counts)
    }

    fn ask<T>(
        &self,
        order: impl Fn(oneshot::Sender<T>) -> Order,
    ) -> Option<Vec<oneshot::Receiver<T>>> {
        let ask = |inlet: &ThreadQueues| {
            let (answer, answered) = oneshot::channel();
            inlet.order(order(answer)).ok().map(|()| answered)
        };
        self.inlets.iter().map(ask).collect()
    }

    /// Asks whether the kernel relays what a leg receives; `None` if its thread is gone or busy.
    pub async fn is_offloaded(&self, leg: LegId) -> Option<bool> {
        let (answer, answered) = oneshot::channel();
        self.order(Order::IsOffloaded(leg, answer)).ok()?;
        answered.await.ok()
    }

    /// Asks for figures, of all threads together; `None` if one is gone or busy.
    pub async fn status(&self) -> Option<Status> {
        let softirq = self.kernel_relay().map(|relay| relay.monitor().softirq_percent(None));
        let mut sum = Status { softirq_percent: softirq.unwrap_or(0), ..Status::default() };
        for answer in self.ask(Order::Status)? {
            sum.add(answer.await.ok()?);
        }
        Some(sum)
    }
}

#[derive(Debug, Clone)]
pub struct ThreadSettings {
    /// All legs of the first thread use this RTP port (RTCP the next) at these addresses, and those of the
    /// next thread the next pair, instead of a pair for each leg.
    pub shared: Option<(MediaAddresses, u16)>,
    /// The differentiated services code point of RTP and RTCP.
    pub dscp: u8,
    /// The media addresses are those of a pair, which the host may get only after its ports are opened.
    pub is_floating: bool,
    /// There are this many threads, at least one. A call lives on one of them.
    pub threads: u8,
    /// Each thread stays on a core of its own.
    pub pinned: bool,
    pub kernel: Result<Arc<KernelRelay>, Unavailable>,
}

impl Default for ThreadSettings {
    /// The default is one thread and a port pair for each leg, with expedited forwarding (RFC 3246), as RFC
    /// 4594 §4.1 wants for voice.
    fn default() -> Self {
        Self {
            shared: None,
            dscp: 46,
            is_floating: false,
            threads: 1,
            pinned: false,
            kernel: Err(Unavailable::SwitchedOff),
        }
    }
}

pub type Threads = Vec<JoinHandle<()>>;

/// Starts one thread. It ends at [`Order::Stop`].
pub fn start(
    config: MediaConfig,
    clock: Clock,
    drops: Drops,
    events: mpsc::Sender<MediaEvent>,
) -> io::Result<(Handle, Threads)> {
    start_configured(ThreadSettings::default(), config, clock, drops, events)
}

/// Starts the threads as `thread_settings` says. An error names the shared port if it is taken.
pub fn start_configured(
    thread_settings: ThreadSettings,
    config: MediaConfig,
    clock: Clock,
    drops: Drops,
    events: mpsc::Sender<MediaEvent>,
) -> io::Result<(Handle, Threads)> {
    let numbers = 0..thread_settings.threads.max(1);
    let cores = if thread_settings.pinned { cores::last(numbers.len()) } else { Vec::new() };
    let mut inlets = Vec::new();
    let mut threads = Vec::new();
    let (handshakes, handshakes_in) = sync_channel(webrtc::PACKETS_MAX);
    for number in numbers {
        let handshakes = handshakes.clone();
        let output = thread::Output { events: events.clone(), handshakes, drops: drops.clone() };
        let core = cores.get(usize::from(number)).copied();
        // SSRCs of two threads shall not be the same.
        let seed = config.seed.wrapping_add(u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let config = MediaConfig { seed, ..config.clone() };
        let (inlet, thread) = start_one(number, core, &thread_settings, clock, config, output)?;
        inlets.push(inlet);
        threads.push(thread);
    }
    let responder = Responder::new()?;
    let fingerprint = responder.fingerprint();
    let kernel = thread_settings.kernel;
    kernel.iter().try_for_each(|relay| relay.start_monitor(clock)).map_err(io::Error::other)?;
    let handle = Handle { inlets: inlets.into(), drops: drops.clone(), fingerprint, kernel };
    // The media threads end with their last handle, and this thread with them.
    let inlets = Arc::downgrade(&handle.inlets);
    let deliver = move |leg, step| {
        let inlets = inlets.upgrade().unwrap_or_default();
        let inlet = inlets.get(Lane::of(leg).thread(inlets.len()));
        inlet.is_none_or(|inlet| inlet.order(Order::Handshake(leg, step)).is_ok())
    };
    let run = move || webrtc::run(responder, &handshakes_in, deliver, &drops);
    threads.push(std::thread::Builder::new().name("webrtc".to_owned()).spawn(run)?);
    Ok((handle, threads))
}

fn start_one(
    number: u8,
    core: Option<usize>,
    thread_settings: &ThreadSettings,
    clock: Clock,
    config: MediaConfig,
    output: thread::Output,
) -> io::Result<(ThreadQueues, JoinHandle<()>)> {
    let (poll, waker) = poll::Poll::new()?;
    let shared = thread_settings.shared.map(|(addresses, first)| {
        let port = first.saturating_add(2 * u16::from(number));
        shared::Shared::open(addresses, port, thread_settings.dscp, &poll)
    });
    let shared = shared.transpose()?;
    let kernel = thread_settings.kernel.as_ref().ok().map(|relay| relay.open_thread(number, clock));
    let kernel = kernel.transpose().map_err(io::Error::other)?;
    kernel.iter().try_for_each(|maps| poll.add_ring(&maps.ring))?;
    let ThreadSettings { dscp, is_floating, .. } = *thread_settings;
    let wake = Arc::new(Wake {
        waker,
        pending: AtomicBool::new(false),
        turns: AtomicU64::new(0),
        lateness: <_>::default(),
    });
    let (orders, orders_in) = sync_channel(ORDERS_MAX);
    let (datagrams, datagrams_in) = newest::queue(DATAGRAMS_MAX);
    let inputs = thread::Inputs { orders: orders_in, datagrams: datagrams_in, wake: wake.clone() };
    // It is made where it runs: the kernel's message headers may not change threads.
    let run = move || {
        if let Some(core) = core {
            cores::pin_to_core(core);
        }
        let network = thread::Network { poll, shared, kernel, dscp, is_floating };
        thread::Thread::new(network, inputs, output, clock, config).run();
    };
    let join = std::thread::Builder::new().name(format!("media{number}")).spawn(run)?;
    Ok((ThreadQueues { orders, datagrams, wake }, join))
}
