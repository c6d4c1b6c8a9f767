//! Connections to RPKI caches around [`pop_media::bgp::Rtr`].
//!
//! One task has one connection at a time. Changed data is sent to the station. There is
//! deliberately no TLS or SSH towards caches (RFC 8210 §9): they and POPs share a network.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use pop_media::bgp::{Rtr, RtrCloseReason, RtrReport, Vrps};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::{Input, keep_alive, rtr};
use crate::backoff::Backoff;
use crate::clock::Clock;

/// A connection has this long to be established, and a query to be sent.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_secs(1);
/// The interval between two rounds of all caches.
const RETRY_INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// A connection that lasted this long was a good one: the next is not waited for.
const STABLE_UPTIME: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub struct Caches {
    /// They stand in the order of the configuration.
    pub addresses: Arc<[SocketAddr]>,
    pub report: watch::Receiver<RtrReport>,
    left: Arc<[AtomicU64; RtrCloseReason::NAMES.len()]>,
}

impl Caches {
    /// Returns connections that ended or did not come about, by reason.
    pub fn left(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counters = RtrCloseReason::NAMES.iter().zip(self.left.iter());
        counters.map(|(name, counter)| (*name, counter.load(Ordering::Relaxed)))
    }
}

/// Queries the caches, and sends their records to the station.
pub(super) fn start(
    addresses: &[SocketAddr],
    interest: watch::Receiver<Arc<BTreeSet<IpAddr>>>,
    inputs: mpsc::Sender<Input>,
    clock: Clock,
) -> Caches {
    let rtr = Rtr::new();
    let (report_sender, report) = watch::channel(rtr.report());
    let caches = Caches { addresses: addresses.into(), report, left: Arc::default() };
    // Caches stop with the station, whose queue ends.
    let client = Client {
        published: rtr.vrps().clone(),
        rtr,
        clock,
        interest,
        inputs,
        report_sender,
        caches: caches.clone(),
        lost: vec![false; addresses.len()],
    };
    tokio::spawn(client.run());
    caches
}

struct Client {
    rtr: Rtr,
    clock: Clock,
    interest: watch::Receiver<Arc<BTreeSet<IpAddr>>>,
    inputs: mpsc::Sender<Input>,
    report_sender: watch::Sender<RtrReport>,
    caches: Caches,
    /// The VRPs last sent to the station.
    published: Arc<Vrps>,
    /// For each cache, whether its loss has been logged.
    lost: Vec<bool>,
}

impl Client {
    async fn run(mut self) {
        let seed = u64::from(std::process::id());
        let mut backoff = Backoff::new(RETRY_INTERVAL.0, RETRY_INTERVAL.1, seed);
        while !self.inputs.is_closed() {
            for (cache, address) in (0..).zip(self.caches.addresses.clone().iter()) {
                let began = self.clock.now();
                self.run_session(cache, *address).await;
                if self.clock.now() - began >= STABLE_UPTIME {
                    backoff.reset();
                }
            }
            let again = self.clock.now() + backoff.delay();
            while self.clock.now() < again {
                sleep(TICK.min(again - self.clock.now())).await;
                self.expire().await;
            }
        }
    }

    /// Runs one RTR session until it ends.
    async fn run_session(&mut self, cache: usize, address: SocketAddr) {
        loop {
            let before = self.rtr.report().last_update.map(|(_, at)| at);
            let why = self.session(cache, address).await;
            self.rtr.disconnect(why);
            self.publish().await;
            let got_update = self.rtr.report().last_update.map(|(_, at)| at) > before;
            self.log(cache, address, why, got_update);
            if why != RtrCloseReason::Version {
                return;
            }
        }
    }

    fn log(&mut self, cache: usize, address: SocketAddr, why: RtrCloseReason, got_update: bool) {
        let counters = RtrCloseReason::NAMES.iter().zip(self.caches.left.iter());
        for (_, counter) in counters.filter(|(name, _)| **name == why.name()) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        let Some(lost) = self.lost.get_mut(cache) else { return };
        if why == RtrCloseReason::Version {
            tracing::info!(cache = %address, "an RPKI cache supports only RTR version 0");
        } else if got_update || !*lost {
            *lost = true;
            tracing::warn!(cache = %address, %why, "the connection to an RPKI cache failed");
        }
    }

    async fn session(&mut self, cache: usize, address: SocketAddr) -> RtrCloseReason {
        self.expire().await;
        let Ok(Ok(mut socket)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await else {
            return RtrCloseReason::Unreachable;
        };
        keep_alive(&socket);
        let interest = self.interest.borrow_and_update().clone();
        self.rtr.set_interest(&interest, self.clock.now());
        self.rtr.connect(cache, self.clock.now());
        let mut buffer = BytesMut::new();
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            if let Err(why) = self.ask(&mut socket).await {
                return why;
            }
            buffer.reserve(READ_BYTES);
            let outcome = tokio::select! {
                read = socket.read_buf(&mut buffer) => match read {
                    Ok(0) | Err(_) => Err(RtrCloseReason::Closed),
                    Ok(_) => self.handle_pdus(&mut buffer),
                },
                Ok(()) = self.interest.changed() => {
                    let interest = self.interest.borrow_and_update().clone();
                    self.rtr.set_interest(&interest, self.clock.now());
                    Ok(())
                },
                _ = tick.tick() => {
                    self.expire().await;
                    self.rtr.handle_timeout(self.clock.now())
                },
            };
            if let Err(why) = outcome {
                return why;
            }
            self.publish().await;
            if self.inputs.is_closed() {
                return RtrCloseReason::Closed;
            }
        }
    }

    async fn ask(&mut self, socket: &mut TcpStream) -> Result<(), RtrCloseReason> {
        let Some(query) = self.rtr.poll_query() else { return Ok(()) };
        let bytes = rtr::encode(query, self.rtr.version());
        let sent = timeout(CONNECT_TIMEOUT, socket.write_all(&bytes)).await;
        sent.map_err(|_| RtrCloseReason::Silent)?.map_err(|_| RtrCloseReason::Closed)
    }

    fn handle_pdus(&mut self, buffer: &mut BytesMut) -> Result<(), RtrCloseReason> {
        let now = self.clock.now();
        while let Some((version, pdu)) = rtr::next_pdu(buffer)? {
            self.rtr.handle(version, pdu, now)?;
        }
        Ok(())
    }

    async fn expire(&mut self) {
        if self.rtr.expire(self.clock.now()) {
            tracing::warn!("RPKI data has expired: route origins are no longer validated");
            self.publish().await;
        }
    }

    /// Tells the station and the admin page what is new.
    async fn publish(&mut self) {
        let vrps = self.rtr.vrps().clone();
        let report = self.rtr.report();
        if !Arc::ptr_eq(&vrps, &self.published) {
            let before = self.published.len();
            let records = report.records;
            tracing::info!(before, records, "RPKI records updated");
            self.published = vrps.clone();
            self.lost.fill(false);
            // The station is ending, too.
            drop(self.inputs.send(Input::Vrps(vrps)).await);
        }
        self.report_sender.send_if_modified(|current| {
            let differs = *current != report;
            *current = report;
            differs
        });
    }
}
