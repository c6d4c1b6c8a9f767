//! The BMP station: TCP connections of the POP's own routers around [`pop_media::bgp::Bgp`], and
//! connections to RPKI caches ([`rpki`]).
//!
//! A task for each connection reads, frames and decodes; one task owns the machine and passes hints
//! on to the paths. There are bounds on connections (one for each router of the configuration),
//! bytes of a message, and batches under way; a router that is too fast is read more slowly. The
//! station deliberately has no TLS (BMP has none; routers and POP share a network), and never sends
//! anything to a router.

mod config;
mod decode;
mod nlri;
mod reader;
mod rpki;
mod rtr;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use config::{BgpFile, Settings, settings};
pub use decode::{Decoder, Malformed};
use pop_media::bgp::{Bgp, BmpCloseReason, Event, Message, Report, Session, Vrps};
pub use rpki::Caches;
pub use rtr::next_pdu;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;

use crate::clock::Clock;
use crate::link::{Links, Peer};

/// The interval between two lines of the log about refused connections.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Up to this many batches of messages may wait.
const INPUTS_MAX: usize = 64;
/// A peer that died silently is noticed after three of these: BMP and RTR have no keep-alives.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

enum Input {
    Received { session: Session, messages: Vec<Message> },
    Ended(Session, BmpCloseReason),
    Vrps(Arc<Vrps>),
    Report(oneshot::Sender<Report>),
}

/// Counters kept outside the state machine.
#[derive(Debug, Default)]
pub struct Counters {
    messages: AtomicU64,
    /// Connections that ended, in the order of [`BmpCloseReason::NAMES`].
    hangups: [AtomicU64; BmpCloseReason::NAMES.len()],
}

impl Counters {
    fn hung_up(&self, why: BmpCloseReason) {
        let counters = BmpCloseReason::NAMES.iter().zip(&self.hangups);
        for (_, counter) in counters.filter(|(name, _)| **name == why.name()) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// Returns ended connections, by reason.
    pub fn hangups(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counters = BmpCloseReason::NAMES.iter().zip(&self.hangups);
        counters.map(|(name, counter)| (*name, counter.load(Ordering::Relaxed)))
    }
}

#[derive(Clone)]
pub struct Handle {
    inputs: mpsc::Sender<Input>,
    pub counters: Arc<Counters>,
    pub caches: Option<Caches>,
}

impl Handle {
    /// Returns what is known, as of now; `None` while the process ends.
    pub async fn report(&self) -> Option<Report> {
        let (answer, report) = oneshot::channel();
        self.inputs.send(Input::Report(answer)).await.ok()?;
        report.await.ok()
    }
}

/// Listens for routers, and sends `links` the BGP hints for their paths.
pub fn start(
    listener: std::net::TcpListener,
    settings: &Settings,
    links: Links,
    peers: watch::Receiver<Vec<Peer>>,
    clock: Clock,
) -> io::Result<Handle> {
    let listener = TcpListener::from_std(listener)?;
    let (sender, inputs) = mpsc::channel(INPUTS_MAX);
    let interest = watch::Sender::new(Arc::default());
    let caches = (!settings.rpki_caches.is_empty())
        .then(|| rpki::start(&settings.rpki_caches, interest.subscribe(), sender.clone(), clock));
    let handle = Handle { inputs: sender.clone(), counters: Arc::default(), caches };
    let station = Station {
        bgp: Bgp::new(settings.station.clone(), clock.now()),
        clock,
        remotes: links.remotes(),
        links,
        peers,
        interest,
        readers: BTreeMap::new(),
        sender,
        counters: handle.counters.clone(),
        refusal_logged_at: None,
    };
    tokio::spawn(station.run(listener, inputs));
    Ok(handle)
}

struct Station {
    bgp: Bgp,
    clock: Clock,
    links: Links,
    /// The remote addresses of overlay paths.
    remotes: watch::Receiver<BTreeSet<IpAddr>>,
    peers: watch::Receiver<Vec<Peer>>,
    interest: watch::Sender<Arc<BTreeSet<IpAddr>>>,
    readers: BTreeMap<Session, AbortHandle>,
    sender: mpsc::Sender<Input>,
    counters: Arc<Counters>,
    /// When a refused connection was last logged.
    refusal_logged_at: Option<proto::time::Instant>,
}

impl Station {
    async fn run(mut self, listener: TcpListener, mut inputs: mpsc::Receiver<Input>) {
        self.update_addresses();
        loop {
            let wake = self.clock.deadline(self.bgp.poll_timeout());
            tokio::select! {
                input = inputs.recv() => match input {
                    Some(input) => self.take(input),
                    None => return,
                },
                accepted = listener.accept() => match accepted {
                    Ok((socket, from)) => self.connect(socket, from.ip().to_canonical()),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept on [bgp] bmp_listen");
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                },
                Ok(()) = self.remotes.changed() => self.update_addresses(),
                Ok(()) = self.peers.changed() => self.update_addresses(),
                () = tokio::time::sleep_until(wake.into()) => {}
            }
            self.bgp.handle_timeout(self.clock.now());
            // The hints of one event go together: media must not go from one dying path to the next.
            let mut hints = Vec::new();
            while let Some(event) = self.bgp.poll_event() {
                match event {
                    Event::Close(session, why) => self.close(session, why),
                    Event::Distrusted { router, neighbor, why } => {
                        let why = why.sentence();
                        tracing::warn!(
                            %router, %neighbor, why,
                            "ignoring BGP data: paths are chosen by measurement only"
                        );
                    }
                    Event::Hint { upstream, address, hint } => {
                        hints.push((upstream, address, hint));
                    }
                }
            }
            if !hints.is_empty() {
                self.links.hint(hints).await;
            }
        }
    }

    /// Finds out which addresses matter now.
    fn update_addresses(&mut self) {
        let mut addresses = self.remotes.borrow_and_update().clone();
        for peer in self.peers.borrow_and_update().iter() {
            // Names are known when they were dialed.
            let hosts = peer.address.split(',').filter_map(|host| host.parse().ok());
            addresses.extend(hosts.map(|host: std::net::SocketAddr| host.ip().to_canonical()));
        }
        self.bgp.set_interest(&addresses, self.clock.now());
        self.interest.send_replace(Arc::new(addresses));
    }

    fn connect(&mut self, socket: TcpStream, router: IpAddr) {
        match self.bgp.connect(router, self.clock.now()) {
            Ok(session) => {
                tracing::info!(%router, "a router connected");
                keep_alive(&socket);
                let reader = reader::Reader::new(
                    socket,
                    session,
                    self.interest.subscribe(),
                    self.sender.clone(),
                    self.counters.clone(),
                );
                self.readers.insert(session, tokio::spawn(reader.run()).abort_handle());
            }
            Err(why) => {
                self.counters.hung_up(why);
                let now = self.clock.now();
                // Whoever scans must not fill the log: the counter has all of them.
                if self
                    .refusal_logged_at
                    .is_none_or(|logged_at| now - logged_at >= REFUSAL_LOG_INTERVAL)
                {
                    self.refusal_logged_at = Some(now);
                    tracing::warn!(%router, %why, "a connection for BMP was refused");
                }
            }
        }
    }

    fn take(&mut self, input: Input) {
        let now = self.clock.now();
        match input {
            Input::Received { session, messages } => {
                if let Err(why) = self.bgp.handle_messages(session, messages, now) {
                    self.close(session, why);
                }
            }
            Input::Ended(session, why) => {
                self.bgp.disconnect(session, now);
                self.close(session, why);
            }
            Input::Vrps(vrps) => self.bgp.set_vrps(vrps, now),
            // It is fine if nobody waits any more.
            Input::Report(answer) => drop(answer.send(self.bgp.report(now))),
        }
    }

    fn close(&mut self, session: Session, why: BmpCloseReason) {
        // Messages that were in flight when it closed can still arrive.
        if let Some(reader) = self.readers.remove(&session) {
            reader.abort();
            self.counters.hung_up(why);
            tracing::info!(session = session.0, %why, "a router's session ended");
        }
    }
}

fn keep_alive(socket: &TcpStream) {
    let keep_alive = TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE);
    if let Err(error) = SockRef::from(socket).set_tcp_keepalive(&keep_alive.with_retries(2)) {
        tracing::warn!(%error, "cannot enable TCP keep-alive for a router or an RPKI cache");
    }
}
