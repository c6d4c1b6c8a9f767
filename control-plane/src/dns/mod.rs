//! DNS that steers new calls: authoritative answers for the mesh's SIP domain, from the state this
//! node has applied. A follower answers as a leader does, and so does a node without a quorum.
//!
//! NAPTR and SRV name the POPs that live, those of the client's region first. The server speaks UDP and TCP,
//! without recursion or transfers. One task for each socket answers one query after the other; nothing is
//! kept of them. Other modules say what a packet means (`answer`) and what the zone holds (`zone`). Messages
//! are hickory-proto's; hickory-server is not used, for its zones are files.

pub mod answer;
mod rate;
pub mod regions;
pub mod signer;
#[cfg(test)]
mod tests;
mod udp;
pub mod zone;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use answer::{Arrival, Transport};
use mesh_host::shares::{ShareKey, Shares, prefix};
use rate::{Rate, Verdict};
use signer::Signer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use zone::{Settings, Zone};

use crate::driver::Driver;
use crate::telemetry;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsConfig {
    /// Queries come in here, over UDP and TCP.
    pub listen: Vec<SocketAddr>,
    pub settings: Settings,
    /// The private key in this PEM file signs the zone. Without it the zone is not signed.
    pub dnssec_key: Option<PathBuf>,
    /// Limit on the answers over UDP to one network, at each address. 0 means no limit.
    pub answers_per_second: u32,
}

/// A query is a few hundred bytes; of a larger one the rest is cut off, and it is malformed.
const QUERY_MAX: usize = 4_096;
const CONNECTIONS_MAX: usize = 128;
const CONNECTIONS_PER_PREFIX: usize = 16;
const QUERIES_PER_CONNECTION: usize = 128;
/// A connection that is silent is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// A socket rests this long after an error.
const ERROR_BACKOFF: Duration = Duration::from_millis(1);
/// The minimum interval between reads of the state, which changes constantly.
const REBUILD_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub struct Ready {
    /// Each address is bound for UDP and TCP.
    pub sockets: Vec<(std::net::UdpSocket, std::net::TcpListener)>,
    pub signer: Option<Signer>,
}

type Current = watch::Receiver<Arc<Zone>>;

/// Serves the zone until the process ends. Before this node has its state, queries wait in their sockets:
/// an empty zone would deny POPs that live, and resolvers keep that.
pub fn start(config: &DnsConfig, ready: Ready, driver: &Driver) -> std::io::Result<()> {
    let empty = Zone::new(config.settings.clone(), 0, &[]);
    let empty = empty.with_signer(ready.signer.map(Arc::new));
    let (zones, zone) = watch::channel(Arc::new(empty));
    tokio::spawn(follow(driver.clone(), zones));
    let slots = Shares::default();
    for (udp, tcp) in ready.sockets {
        let udp = udp::Socket::new(udp)?;
        let tcp = TcpListener::from_std(tcp)?;
        let rate = Rate::new(config.answers_per_second);
        let mut zone = zone.clone();
        let slots = slots.clone();
        tokio::spawn(async move {
            if zone.changed().await.is_ok() {
                tokio::join!(datagrams(udp, zone.clone(), rate), connections(tcp, zone, slots));
            }
        });
    }
    Ok(())
}

/// Rebuilds the zone when POPs change.
async fn follow(driver: Driver, zones: watch::Sender<Arc<Zone>>) {
    let mut progress = driver.progress();
    let mut known = None;
    loop {
        let inspect = |replica: &control_core::replica::Replica| {
            let state = replica.state();
            (state.revision().0, state.pops().collect::<Vec<_>>())
        };
        let Ok((revision, pops)) = driver.query(inspect).await else { return };
        if revision > 0 && known.as_ref() != Some(&pops) {
            let before = zones.borrow().clone();
            let zone = Zone::new(before.settings().clone(), revision, &pops);
            let zone = zone.with_signer(before.signer().cloned());
            telemetry::dns_targets(zone.targets());
            zones.send_replace(Arc::new(zone));
            known = Some(pops);
        }
        tokio::time::sleep(REBUILD_INTERVAL).await;
        if progress.changed().await.is_err() {
            return;
        }
    }
}

fn answered(zone: &Current, query: &[u8], source: IpAddr, transport: Transport) -> Option<Vec<u8>> {
    let zone = zone.borrow().clone();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let (outcome, reply) = answer::answer(&zone, query, Arrival { source, transport, now });
    telemetry::dns_query(outcome);
    reply
}

async fn datagrams(mut socket: udp::Socket, zone: Current, mut rate: Rate) {
    let began = Instant::now();
    let mut buffer = vec![0; QUERY_MAX];
    loop {
        let Ok((length, client)) = socket.receive(&mut buffer).await else {
            // An ICMP error for an earlier answer; there is no client to notify.
            tokio::time::sleep(ERROR_BACKOFF).await;
            continue;
        };
        let query = buffer.get(..length).unwrap_or_default();
        let reply = match rate.check(client.address.ip(), began.elapsed().as_secs()) {
            Verdict::Answer => answered(&zone, query, client.address.ip(), Transport::Udp),
            verdict => {
                telemetry::dns_query(answer::Outcome::Limited);
                if verdict == Verdict::SendToTcp { answer::send_to_tcp(query) } else { None }
            }
        };
        if let Some(reply) = reply {
            // If the buffer is full, the client asks again.
            let _ = socket.answer(&client, &reply);
        }
    }
}

async fn connections(listener: TcpListener, zone: Current, slots: Shares) {
    loop {
        let Ok((stream, source)) = listener.accept().await else {
            // The process is most likely out of file descriptors, so it waits for some to close.
            tokio::time::sleep(REBUILD_INTERVAL).await;
            continue;
        };
        let network = (ShareKey::Prefix(prefix(source.ip())), CONNECTIONS_PER_PREFIX);
        let Some(slot) = slots.take(&[(ShareKey::All, CONNECTIONS_MAX), network]) else {
            telemetry::dns_query(answer::Outcome::Limited);
            continue;
        };
        let zone = zone.clone();
        tokio::spawn(async move {
            // However it ends, it has ended.
            let _ = connection(stream, source.ip(), &zone).await;
            drop(slot);
        });
    }
}

/// Each query has its length before it (RFC 1035 §4.2.2).
async fn connection(mut stream: TcpStream, source: IpAddr, zone: &Current) -> std::io::Result<()> {
    let mut buffer = vec![0; QUERY_MAX];
    for _ in 0..QUERIES_PER_CONNECTION {
        let read = async {
            let length = usize::from(stream.read_u16().await?);
            let query = buffer.get_mut(..length).ok_or(std::io::ErrorKind::InvalidData)?;
            stream.read_exact(query).await?;
            Ok::<_, std::io::Error>(length)
        };
        let length = tokio::time::timeout(IDLE_TIMEOUT, read).await??;
        let query = buffer.get(..length).unwrap_or_default();
        let Some(reply) = answered(zone, query, source, Transport::Tcp) else { return Ok(()) };
        let length = u16::try_from(reply.len()).unwrap_or(u16::MAX).to_be_bytes();
        let framed = [length.as_slice(), &reply].concat();
        tokio::time::timeout(IDLE_TIMEOUT, stream.write_all(&framed)).await??;
    }
    Ok(())
}
