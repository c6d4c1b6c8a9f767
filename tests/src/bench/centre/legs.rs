//! What synthetic browsers cost their POP. Each figure is the CPU of its whole process.
//!
//! A call has two legs, so the target is for a POP whose legs are all browsers'. As many browsers with a
//! carrier's leg each are twice the packets, and stand beside the same calls in plain RTP. As in `media`,
//! packets leave in ticks of 1 ms from another core, and no receiver waits to be woken.

use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use chaos::lab::browsers::Tenant;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use serde_json::json;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message, WebSocket};

use super::client::{self, Client, Remote};
use crate::bench::media::cpu;
use crate::bench::sip::{self, PCMU, header};
use crate::bench::{Figure, Table, Target};
use crate::scene::{FRA, SOON, Scene};

const LEGS: u8 = 200;
const QUICK_LEGS: u8 = 10;
/// A page's user is these digits and three more.
const PAGES: &str = "493023125";
const PTIME_MS: usize = 20;
/// Chromium's interval of consent checks.
const CHECK_MS: usize = 2_500;
/// The interval of voxmesh.js's keep-alives during a call.
const PING_MS: usize = 500;
const WARM_MS: usize = 2_000;
const WINDOW_MS: usize = 10_000;
/// Valid as 20 ms of Opus, and of G.711.
const AUDIO: [u8; 160] = [0xf8; 160];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Page,
    Carrier,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ports {
    PerLeg,
    Shared,
}

/// Percentages of a core, and of the packets that were sent.
struct Load {
    cpu: f64,
    heard: f64,
}

pub(super) async fn measure(table: &mut Table, is_quick: bool) -> Result<()> {
    let legs = if is_quick { QUICK_LEGS } else { LEGS };
    let alone = measure_calls(legs / 2, Kind::Page, Kind::Page, Ports::PerLeg).await?;
    let shared = measure_calls(legs / 2, Kind::Page, Kind::Page, Ports::Shared).await?;
    let mixed = measure_calls(legs, Kind::Carrier, Kind::Page, Ports::PerLeg).await?;
    let plain = measure_calls(legs, Kind::Carrier, Kind::Carrier, Ports::PerLeg).await?;
    let name = format!("{legs} browser legs in {} calls: share of a core", legs / 2);
    // Guards: 23 and 21 %.
    table.record(&name, alone.cpu, Target::AtMost(29.0), "%");
    table.record("… on a shared port", shared.cpu, Target::AtMost(26.0), "%");
    table.add(Figure {
        name: format!("{legs} browser legs and {legs} carrier legs (peer: all in plain RTP)"),
        peer: Some(plain.cpu),
        ours: mixed.cpu,
        target: Target::Informational,
        unit: "%",
    });
    let heard = alone.heard.min(shared.heard).min(mixed.heard).min(plain.heard);
    table.record("packets heard, in the worst of the four", heard, Target::AtLeast(99.0), "%");
    table
        .note("Pages send audio, consent checks and keep-alives, but use no TLS and send no RTCP.");
    Ok(())
}

async fn measure_calls(calls: u8, caller: Kind, callee: Kind, ports: Ports) -> Result<Load> {
    let mut plan = Topology { browsers: true, ..Topology::three_regions(&bin_dir()?) };
    plan.shared_media = ports == Ports::Shared;
    plan.control.truncate(1);
    plan.pops.truncate(1);
    let scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
    let mesh = &scene.mesh;
    let site = mesh.site("fra1")?;
    let host = site.carrier.to_string();
    let put =
        ["trunks", "put", "carrier-fra1", "--pop", "fra1", "--host", &host, "--source", &host];
    mesh.meshctl(&put).await?;
    scene.route("4930", &["fra1"]).await?;
    let tenant = Tenant::create(mesh, "acme", &[]).await?;
    mesh.meshctl(&["routes", "put", "pages", "--prefix", PAGES, "--to", &tenant.trunk]).await?;
    mesh.settled().await?;
    let pid = mesh.process(&Node::pop("fra1")).context("no POP")?.pid();
    let carrier = UdpSocket::bind((site.carrier, SIP_PORT))?;
    carrier.connect(site.sip)?;
    carrier.set_read_timeout(Some(SOON))?;
    let url = site.ws_url();
    // The thread gets a core and a priority of its own, so it must not be the runtime's.
    let thread = std::thread::spawn(move || {
        let open = |kind, number| match kind {
            Kind::Page => Party::log_in(&url, &tenant, number),
            Kind::Carrier => Party::at_carrier(&carrier, number),
        };
        let mut parties = Vec::new();
        for call in 0..u16::from(calls) {
            let mut pair = [open(caller, 2 * call)?, open(callee, 2 * call + 1)?];
            connect(&mut pair)?;
            parties.extend(pair);
        }
        talk(&mut parties, pid)
    });
    let joined = tokio::task::spawn_blocking(move || thread.join()).await?;
    joined.map_err(|_| anyhow!("a synthetic browser failed"))?
}

enum Wire {
    Page { socket: Box<WebSocket<TcpStream>>, token: String },
    Carrier(UdpSocket),
}

/// One end of a call.
struct Party {
    number: u16,
    user: String,
    wire: Wire,
    client: Client,
    /// Where its audio goes.
    media: Option<SocketAddr>,
    /// The POP's transport, for a page.
    remote: Option<Remote>,
}

impl Party {
    fn log_in(url: &str, tenant: &Tenant, number: u16) -> Result<Self> {
        let user = format!("{PAGES}{number:03}");
        let token = tenant.token(&user, &json!({"dial": ["+49"]}))?;
        let tcp = TcpStream::connect(url.trim_start_matches("ws://"))?;
        tcp.set_read_timeout(Some(SOON))?;
        tcp.set_nodelay(true)?;
        let request = ClientRequestBuilder::new(url.parse()?).with_sub_protocol("sip");
        let wire = Wire::Page { socket: Box::new(tungstenite::client(request, tcp)?.0), token };
        let [high, low] = number.to_be_bytes();
        let client = Client::new(Ipv4Addr::new(127, 2, high, low).into());
        let to = format!("<sip:{user}@acme-web>");
        let mut page = Self { number, user, wire, client, media: None, remote: None };
        page.request("REGISTER", &to, "")?;
        page.receive("SIP/2.0 200")?;
        Ok(page)
    }

    fn at_carrier(socket: &UdpSocket, number: u16) -> Result<Self> {
        let user = FRA.trim_start_matches('+').to_owned();
        let client = Client::new(socket.local_addr()?.ip());
        let wire = Wire::Carrier(socket.try_clone()?);
        Ok(Self { number, user, wire, client, media: None, remote: None })
    }

    fn send(&mut self, text: &str) -> Result<()> {
        match &mut self.wire {
            Wire::Page { socket, .. } => socket.send(Message::text(text))?,
            Wire::Carrier(socket) => _ = socket.send(text.as_bytes())?,
        }
        Ok(())
    }

    /// Returns the next message that begins so, and fails at a refusal.
    fn receive(&mut self, start: &str) -> Result<String> {
        let mut buffer = [0; 4_096];
        loop {
            let text = match &mut self.wire {
                Wire::Page { socket, .. } => socket.read()?.to_text()?.to_owned(),
                Wire::Carrier(socket) => {
                    let (length, _) = chaos::udp::receive(socket, &mut buffer)?;
                    str::from_utf8(buffer.get(..length).unwrap_or_default())?.to_owned()
                }
            };
            if text.starts_with(start) {
                return Ok(text);
            }
            ensure!(!text.starts_with("SIP/2.0 ") || text.starts_with("SIP/2.0 1"), "{text}");
        }
    }

    /// Returns the transport and host of its Via, and its last headers with a body.
    fn write_parts(&self, body: &str) -> Result<(String, String)> {
        let (via, contact, login) = match &self.wire {
            Wire::Page { token, .. } => {
                let login = format!("Authorization: Bearer {token}\r\n");
                ("WS page.invalid".to_owned(), "page.invalid;transport=ws".to_owned(), login)
            }
            Wire::Carrier(socket) => {
                let address = socket.local_addr()?;
                (format!("UDP {address}"), address.to_string(), String::new())
            }
        };
        let rest = format!(
            "Contact: <sip:{}@{contact}>\r\n{login}Content-Type: application/sdp\r\n\
             Content-Length: {}\r\n\r\n{body}",
            self.user,
            body.len()
        );
        Ok((via, rest))
    }

    fn request(&mut self, method: &str, to: &str, body: &str) -> Result<()> {
        let Self { number, user, .. } = &*self;
        let uri = to.split(['<', '>']).nth(1).context("no URI")?;
        let series = if method == "REGISTER" { "login" } else { "call" };
        let (via, rest) = self.write_parts(body)?;
        self.send(&format!(
            "{method} {uri} SIP/2.0\r\nVia: SIP/2.0/{via};branch=z9hG4bK{method}{number}\r\n\
             From: <sip:{user}@acme-web>;tag=1\r\nTo: {to}\r\nCall-ID: {series}{number}\r\n\
             CSeq: 1 {method}\r\nMax-Forwards: 70\r\n{rest}"
        ))
    }

    /// A page lists Opus and G.711, so that the POP has the choice that real ones give it.
    fn describe(&self, setup: &str) -> Result<String> {
        Ok(match self.wire {
            Wire::Page { .. } => String::from_utf8(self.client.describe(setup).serialize().into())?,
            Wire::Carrier(_) => sip::body(self.client.socket.local_addr()?.into(), PCMU, None),
        })
    }

    /// Starts its media with the first codec of the POP's description in this message.
    fn start_media(&mut self, message: &str) -> Result<()> {
        let (_, description) = message.split_once("\r\n\r\n").context("no body")?;
        let formats = description.lines().find_map(|line| line.strip_prefix("m=audio "));
        let first = formats.and_then(|line| line.split(' ').nth(2)).context("no format")?;
        self.client.payload_type = first.parse()?;
        self.media = Some(sip::media(description)?);
        if matches!(self.wire, Wire::Page { .. }) {
            let remote = self.remote.insert(Remote::read(description.as_bytes()));
            self.client.check(remote);
            self.client.shake_hands(remote);
        }
        Ok(self.client.socket.set_nonblocking(true)?)
    }

    /// Sends what is due at this time of its own. Returns how many packets of audio had come.
    fn run_turn(&mut self, ms: usize) -> Result<usize> {
        let media = self.media.context("no media")?;
        let packet = self.client.protect(&AUDIO);
        self.client.socket.send_to(&packet, media)?;
        if let Some(Remote { ufrag, password, .. }) = &self.remote {
            if ms.is_multiple_of(CHECK_MS) {
                self.client.socket.send_to(&client::check(ufrag, password), media)?;
            }
            if ms.is_multiple_of(PING_MS) {
                self.send("\r\n\r\n")?;
            }
        }
        // Audio that the POP has transcoded does not count.
        let heard = std::iter::from_fn(|| self.client.hear());
        Ok(heard.filter(|(_, payload)| *payload == AUDIO).count())
    }
}

fn connect([caller, callee]: &mut [Party; 2]) -> Result<()> {
    let to = format!("<sip:+{}@acme-web>", callee.user);
    caller.request("INVITE", &to, &caller.describe("actpass")?)?;
    let invite = callee.receive("INVITE ")?;
    let [via, from, to, call_id, cseq] =
        ["Via", "From", "To", "Call-ID", "CSeq"].map(|name| header(&invite, name));
    let (_, rest) = callee.write_parts(&callee.describe("active")?)?;
    callee.send(&format!(
        "SIP/2.0 200 OK\r\nVia: {}\r\nFrom: {}\r\nTo: {};tag=2\r\nCall-ID: {}\r\nCSeq: {}\r\n{rest}",
        via?, from?, to?, call_id?, cseq?
    ))?;
    let answer = caller.receive("SIP/2.0 200")?;
    caller.request("ACK", header(&answer, "To")?, "")?;
    caller.start_media(&answer)?;
    callee.start_media(&invite)
}

fn talk(parties: &mut [Party], pid: u32) -> Result<Load> {
    cpu::isolate(pid);
    cpu::own_thread(Some(cpu::CORE_GENERATOR));
    let start = Instant::now();
    let mut run = |ticks: std::ops::Range<usize>| -> Result<usize> {
        let mut heard = 0;
        for tick in ticks {
            let due = start + Duration::from_millis(tick as u64);
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            for party in parties.iter_mut() {
                // A prime spreads the parties over all three intervals.
                let ms = tick + usize::from(party.number) * 7_919;
                if ms.is_multiple_of(PTIME_MS) {
                    heard += party.run_turn(ms)?;
                }
            }
        }
        Ok(heard)
    };
    run(0..WARM_MS)?;
    let before = cpu::of(pid)?;
    let heard = run(WARM_MS..WARM_MS + WINDOW_MS)?;
    let used = cpu::of(pid)?.since(&before).cpu;
    // A generator that is late sends no fewer packets, so it must not lengthen the window.
    let cpu = 100.0 * used.div_duration_f64(Duration::from_millis(WINDOW_MS as u64));
    let sent = parties.len() * WINDOW_MS / PTIME_MS;
    Ok(Load { cpu, heard: 100.0 * heard as f64 / sent as f64 })
}
