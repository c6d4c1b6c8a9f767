//! Phones by the thousand, each with an address and a socket of its own.
//!
//! Each kind does what the programs that it names were seen to do, and no more. None sends keep-alives or
//! remembers a nonce, and none is told that its POP is gone.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::register::{refresh_after, register};
use pop_sip::sip::digest::{self, Credentials};
use pop_sip::sip::framing::Stream;
use pop_sip::sip::{
    CSeq, HeaderName, Message, Method, NameAddr, Request, Response, Status, Transport, Uri, parse,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

pub(super) const PASSWORD: &str = "only-for-the-benchmark";
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 3, 0, 1);
/// The private address of a phone behind NAT. Nothing listens there.
const PRIVATE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 4, 0, 1)), 5060);
/// A router lets packets in only from an address and port to which the phone has sent within this time.
const NAT_MEMORY: Duration = Duration::from_secs(30);
/// A request waits so many milliseconds after each transmission (RFC 3261 §17.1.2.2).
const WAITS: [u64; 10] = [500, 1_000, 2_000, 4_000, 4_000, 4_000, 4_000, 4_000, 4_000, 4_000];
/// baresip notices a closed connection after about this time, and a phone that failed pauses as long.
const PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Public,
    HonoursMaddr,
    Reconnects,
    TwoFlows,
    IgnoresMaddr,
    Lingers,
}

impl Kind {
    pub(super) const ALL: [Self; 6] = [
        Self::Public,
        Self::HonoursMaddr,
        Self::Reconnects,
        Self::TwoFlows,
        Self::IgnoresMaddr,
        Self::Lingers,
    ];

    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::Public => "UDP without NAT",
            Self::HonoursMaddr => "UDP behind NAT, as baresip and Asterisk",
            Self::Reconnects => "TCP, as linphone and Asterisk",
            Self::TwoFlows => "TCP to two POPs, as baresip with outbound",
            Self::IgnoresMaddr => "UDP behind NAT, as linphone and Kamailio",
            Self::Lingers => "TCP to one POP, as baresip",
        }
    }

    /// Returns whether another POP has any way to such a phone before it registers again by its own timer.
    pub(super) const fn is_reachable_after_failover(self) -> bool {
        !matches!(self, Self::IgnoresMaddr | Self::Lingers)
    }

    const fn transport(self) -> Transport {
        match self {
            Self::Public | Self::HonoursMaddr | Self::IgnoresMaddr => Transport::Udp,
            Self::Reconnects | Self::TwoFlows | Self::Lingers => Transport::Tcp,
        }
    }
}

#[derive(Debug)]
pub(super) struct Phone {
    pub(super) index: u32,
    pub(super) kind: Kind,
    pub(super) has_rung: AtomicBool,
    /// Counts of REGISTER transmissions, and of the POPs' requests outside calls.
    pub(super) registers: AtomicU32,
    pub(super) pings: AtomicU32,
}

impl Phone {
    pub(super) fn new(index: u32, kind: Kind) -> Self {
        Self { index, kind, has_rung: false.into(), registers: 0.into(), pings: 0.into() }
    }

    pub(super) fn name(&self) -> String {
        format!("desk-{}", self.index)
    }

    pub(super) fn number(&self) -> String {
        format!("+49302{:07}", self.index)
    }

    /// Keeps one flow registered from `start` on, at the first of these servers that works.
    pub(super) async fn run(self: Arc<Self>, reg_id: u8, servers: Vec<SocketAddr>, start: Instant) {
        sleep_until(start).await;
        // Phones were not switched on together, so their refreshes are spread evenly.
        let mut per_mille = self.index * 617 % 1_000 + 1;
        let mut cseq = 0;
        for server in servers.into_iter().cycle() {
            let mut was_registered = false;
            if let Ok(wire) = self.connect(server).await {
                let mut flow = Flow { phone: &self, reg_id, server, wire, cseq: &mut cseq };
                while let Ok(time) = flow.register().await {
                    was_registered = true;
                    if flow
                        .idle(time * std::mem::replace(&mut per_mille, 1_000) / 1_000)
                        .await
                        .is_err()
                    {
                        break;
                    }
                }
            }
            if !was_registered || matches!(self.kind, Kind::Lingers | Kind::TwoFlows) {
                sleep(PAUSE).await;
            }
        }
    }

    async fn connect(&self, server: SocketAddr) -> Result<Wire> {
        let local =
            SocketAddr::from((Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + self.index), 0));
        if self.kind.transport() == Transport::Udp {
            return Ok(Wire::Udp {
                socket: UdpSocket::bind(local).await?,
                opened: BTreeMap::new(),
            });
        }
        let socket = TcpSocket::new_v4()?;
        socket.bind(local)?;
        Ok(Wire::Tcp { socket: socket.connect(server).await?, framing: Stream::new() })
    }
}

enum Wire {
    Udp { socket: UdpSocket, opened: BTreeMap<SocketAddr, Instant> },
    Tcp { socket: TcpStream, framing: Stream },
}

struct Flow<'a> {
    phone: &'a Phone,
    reg_id: u8,
    server: SocketAddr,
    wire: Wire,
    cseq: &'a mut u32,
}

impl Flow<'_> {
    /// Returns after how long to refresh.
    async fn register(&mut self) -> Result<Duration> {
        let Phone { index, kind, .. } = *self.phone;
        let own = match &self.wire {
            Wire::Udp { socket, .. } if kind == Kind::Public => socket.local_addr()?,
            _ => PRIVATE,
        };
        let login = Credentials { username: self.phone.name(), password: PASSWORD.to_owned() };
        let mut contact =
            NameAddr::new(Uri::sip(Some(&login.username), own).with_transport(kind.transport()));
        if kind == Kind::TwoFlows {
            let instance = format!("\"<urn:uuid:00000000-0000-4000-8000-{index:012}>\"");
            contact.params.set("+sip.instance", Some(instance.into()));
            contact.params.set("reg-id", Some(self.reg_id.to_string().into()));
        }
        let mut request = register(&login.username, self.server, &contact);
        request.headers.push(HeaderName::MaxForwards, "70");
        request.headers.push(HeaderName::Supported, "outbound");
        let challenge = self.transact(&mut request, own).await?;
        let cnonce = format!("{index}-{}", self.cseq);
        request =
            digest::authorize(&request, &challenge, &login, &cnonce).context("no challenge")?;
        refresh_after(&self.transact(&mut request, own).await?).context("refused")
    }

    async fn transact(&mut self, request: &mut Request, own: SocketAddr) -> Result<Response> {
        *self.cseq += 1;
        let number = *self.cseq;
        let transport = self.phone.kind.transport();
        let branch = format!("z9hG4bK{}-{}-{number}", self.phone.index, self.reg_id);
        request.headers.set(
            HeaderName::Via,
            format!("SIP/2.0/{} {own};rport;branch={branch}", transport.as_via()),
        );
        request.headers.set(HeaderName::CSeq, &CSeq { number, method: Method::Register });
        for (turn, wait) in WAITS.into_iter().enumerate() {
            if turn == 0 || transport == Transport::Udp {
                self.phone.registers.fetch_add(1, Relaxed);
                self.send(&request.serialize(), self.server).await?;
            }
            let until = Instant::now() + Duration::from_millis(wait);
            while let Some(response) = self.serve(until).await? {
                if response.is_final()
                    && response.headers.cseq().is_some_and(|cseq| cseq.number == number)
                {
                    return Ok(response);
                }
            }
        }
        anyhow::bail!("no response")
    }

    async fn idle(&mut self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        while self.serve(until).await?.is_some() {}
        Ok(())
    }

    /// Answers requests until a response comes or the time is over. Calls are declined.
    async fn serve(&mut self, until: Instant) -> Result<Option<Response>> {
        while let Ok(received) = timeout_at(until, self.receive()).await {
            let (request, source) = match received? {
                (Message::Response(response), _) => return Ok(Some(response)),
                (Message::Request(request), source) => (request, source),
            };
            match request.method {
                Method::Ack => continue,
                Method::Invite => self.phone.has_rung.store(true, Relaxed),
                _ => _ = self.phone.pings.fetch_add(1, Relaxed),
            }
            let via = request.headers.via().context("no Via")?;
            let maddr = via.params.get("maddr").filter(|_| self.phone.kind == Kind::HonoursMaddr);
            let maddr = maddr.and_then(|host| host.parse().ok());
            let to = maddr.map_or(source, |ip| SocketAddr::new(ip, via.port.unwrap_or(5060)));
            let status =
                if request.method == Method::Invite { Status::DECLINE } else { Status::OK };
            self.send(
                &Response::to_request(&request, status).with_to_tag(&"1".into()).serialize(),
                to,
            )
            .await?;
        }
        Ok(None)
    }

    async fn send(&mut self, bytes: &[u8], to: SocketAddr) -> Result<()> {
        match &mut self.wire {
            Wire::Udp { socket, opened } => {
                opened.insert(to, Instant::now());
                socket.send_to(bytes, to).await?;
            }
            Wire::Tcp { socket, .. } => socket.write_all(bytes).await?,
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<(Message, SocketAddr)> {
        loop {
            let mut bytes = Vec::with_capacity(2_048);
            match &mut self.wire {
                Wire::Udp { socket, opened } => {
                    let (_, source) = socket.recv_buf_from(&mut bytes).await?;
                    let is_open = opened.get(&source).is_some_and(|at| at.elapsed() < NAT_MEMORY);
                    if (is_open || self.phone.kind == Kind::Public)
                        && let Ok(message) = parse(&bytes.into(), Transport::Udp)
                    {
                        return Ok((message, source));
                    }
                }
                Wire::Tcp { socket, framing } => {
                    if let Some(message) = framing.next() {
                        return Ok((
                            parse(&message?, Transport::Tcp).ok().context("no SIP")?,
                            self.server,
                        ));
                    }
                    ensure!(socket.read_buf(&mut bytes).await? > 0, "closed");
                    framing.push(&bytes);
                }
            }
        }
    }
}
