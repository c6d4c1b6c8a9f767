//! A phone that speaks IPv4 calls one that speaks IPv6, through the real binary.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use pop_core::view::{View, ViewUpdate};
use pop_sip::sdp::SessionDescription;
use pop_sip::sip::{HeaderName, Message, NameAddr, Response, Status, Text, Transport, Uri, parse};
use proto::control::{Resource, Route, RouteCandidate, Trunk, resource::Kind};
use proto::id::Revision;

use crate::common::{self, Authority};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Between two tries.
const STEP: Duration = Duration::from_millis(200);

const POP: &str = "127.0.43.7";
const ANNA: &str = "127.0.43.8";
/// Of Ben, and of the POP, too.
const BEN: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

struct Phone {
    sip: UdpSocket,
    media: UdpSocket,
}

impl Phone {
    fn new(ip: IpAddr) -> Self {
        let open = || {
            let socket = UdpSocket::bind((ip, 0)).unwrap();
            socket.set_read_timeout(Some(STEP)).unwrap();
            socket
        };
        Self { sip: open(), media: open() }
    }

    fn address(&self) -> SocketAddr {
        self.sip.local_addr().unwrap()
    }

    fn describe(&self) -> String {
        let media = self.media.local_addr().unwrap();
        let ip = media.ip();
        let port = media.port();
        let family = if ip.is_ipv4() { "IP4" } else { "IP6" };
        format!(
            "v=0\r\no=- 1 1 IN {family} {ip}\r\ns=-\r\nc=IN {family} {ip}\r\nt=0 0\r\n\
             m=audio {port} RTP/AVP 0\r\n"
        )
    }

    /// The next message, if it comes soon, and where it is from.
    fn receive(&self) -> Option<(Message, SocketAddr)> {
        let mut buffer = [0; 4_096];
        let (length, source) = self.sip.recv_from(&mut buffer).ok()?;
        let bytes = Bytes::copy_from_slice(&buffer[..length]);
        Some((parse(&bytes, Transport::Udp).ok()?, source))
    }
}

struct Pop {
    child: Child,
    _mesh: Authority,
}

impl Drop for Pop {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// Calls to Poland are Ben's.
fn view(anna: SocketAddr, ben: SocketAddr) -> View {
    let trunk = |id: &str, address: SocketAddr| {
        Kind::Trunk(Trunk {
            trunk_id: id.to_owned(),
            pop_ids: vec!["fra1".to_owned()],
            host: address.ip().to_string(),
            port: address.port().into(),
            sources: vec![address.ip().to_string()],
            ..Trunk::default()
        })
    };
    let candidates = vec![RouteCandidate::new("ben", 0, 1)];
    let route =
        Route { route_id: "pl".to_owned(), prefix: "48".to_owned(), candidates, policy: None };
    let kinds = [trunk("anna", anna), trunk("ben", ben), Kind::Route(route)];
    let resources = Vec::from(kinds.map(|kind| Resource { kind: Some(kind) }));
    let cluster_id = "c".to_owned();
    let revision = Revision(7);
    let mut view = View::default();
    view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
    view
}

/// A POP at `POP` and, with its SIP at `sip`, at an IPv6 address.
fn start(view: &View, sip: SocketAddr, ports: &str) -> Pop {
    let mesh = Authority::new("demo");
    mesh.issue("fra1", "fra1", (-1, 30));
    let mut toml = mesh.toml("fra1", "fra1", POP);
    for (from, to) in [
        (format!("tcp:{POP}:5060"), format!("udp:{sip}")),
        (format!("address = \"{POP}\""), format!("address = [\"{POP}\", \"{}\"]", sip.ip())),
        ("ports = \"20000-29999\"".to_owned(), ports.to_owned()),
    ] {
        assert!(toml.contains(&from), "no {from} in {toml}");
        toml = toml.replace(&from, &to);
    }
    std::fs::write(mesh.path("pop.toml"), toml).unwrap();
    let data = mesh.path("data-fra1");
    std::fs::create_dir_all(&data).unwrap();
    std::fs::write(data.join("view"), view.encode()).unwrap();
    let child = Command::new(env!("CARGO_BIN_EXE_pop-node"))
        .arg("--config")
        .arg(mesh.path("pop.toml"))
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    Pop { child, _mesh: mesh }
}

fn media(message: &Message) -> SocketAddr {
    SessionDescription::parse(message.body()).unwrap().audio_at(0).unwrap()
}

/// Anna calls Ben, who answers. Where each was told to send media.
fn call(anna: &Phone, ben: &Phone) -> [SocketAddr; 2] {
    let from = anna.address();
    let body = anna.describe();
    let invite = format!(
        "INVITE sip:+48221234567@{POP} SIP/2.0\r\nVia: SIP/2.0/UDP {from};branch=z9hG4bKa\r\n\
         Max-Forwards: 70\r\nFrom: <sip:+4930901820@{from}>;tag=a\r\n\
         To: <sip:+48221234567@{POP}>\r\nCall-ID: a@test\r\nCSeq: 1 INVITE\r\n\
         Contact: <sip:a@{from}>\r\nContent-Type: application/sdp\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let (invited, pop) = loop {
        // Until the POP has started.
        anna.sip.send_to(invite.as_bytes(), (POP, 5060)).unwrap();
        if let Some(heard) = ben.receive() {
            break heard;
        }
        assert!(Instant::now() < deadline, "Ben was not called");
    };
    let Message::Request(request) = &invited else { panic!("{invited:?}") };
    let contact = NameAddr::new(Uri::sip(Some("b"), ben.address()));
    let mut answer = Response::to_request(request, Status::OK).with_to_tag(&Text::from("b"));
    answer.headers.push(HeaderName::Contact, &contact);
    answer.set_body("application/sdp", Bytes::from(ben.describe()));
    ben.sip.send_to(&answer.serialize(), pop).unwrap();
    loop {
        assert!(Instant::now() < deadline, "Anna heard of no answer");
        let Some((heard, _)) = anna.receive() else { continue };
        let Message::Response(response) = &heard else { panic!("{heard:?}") };
        assert!(!response.status.is_failure(), "{response:?}");
        if response.is_success() {
            // An ACK would change nothing of the media.
            return [media(&heard), media(&invited)];
        }
    }
}

/// One says a word to the POP until the other has heard it, from where that was told the POP is.
fn send_audio(word: u8, one: &Phone, to: SocketAddr, other: &Phone, from: SocketAddr) {
    for sequence in 0..100_u16 {
        let mut packet = vec![0x80, 0];
        packet.extend_from_slice(&sequence.to_be_bytes());
        packet.extend_from_slice(&(u32::from(sequence) * 160).to_be_bytes());
        packet.extend_from_slice(&[1, 2, 3, 4]);
        packet.extend_from_slice(&[word; 160]);
        one.media.send_to(&packet, to).unwrap();
        let mut buffer = [0; 2_048];
        if let Ok((length, source)) = other.media.recv_from(&mut buffer) {
            assert_eq!((source, &buffer[12..length]), (from, &[word; 160][..]));
            return;
        }
    }
    panic!("nothing was heard at {from}");
}

#[test]
fn a_call_from_ipv4_to_ipv6_is_heard_on_both_sides() {
    let sip = common::free_pairs(BEN, 2);
    let one_port = format!("shared_port = {}\nthreads = 1", sip.port() + 2);
    for ports in ["ports = \"20000-29999\"", one_port.as_str()] {
        let (anna, ben) = (Phone::new(ANNA.parse().unwrap()), Phone::new(BEN));
        let _pop = start(&view(anna.address(), ben.address()), sip, ports);
        let [to_anna, to_ben] = call(&anna, &ben);
        assert_eq!([to_anna.ip(), to_ben.ip()], [POP.parse().unwrap(), BEN]);
        send_audio(7, &anna, to_anna, &ben, to_ben);
        send_audio(9, &ben, to_ben, &anna, to_anna);
    }
}
