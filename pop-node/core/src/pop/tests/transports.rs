//! TLS, advertised addresses, trunks that share an address, and large requests, message by message.

use std::net::SocketAddr;

use pop_media::media::{MediaCommand, MediaEvent};
use pop_sip::sip::{
    Flow, HeaderName, Message, Method, Response, Status, Transport, TrunkTag, parse,
};
use proto::control::resource::Kind;
use proto::id::{PopId, Revision, TrunkId};
use proto::profile::advertise::Host;
use proto::time::Duration;

use super::numbers;
use super::script::act;
use super::world::World;
use crate::pop::Pop;
use crate::resources::{Advertise, PopCommand, Refusal, TlsPeer};
use crate::view::ViewUpdate;

/// Alice calls Bob.
const INVITE: &str = "INVITE sip:+4930901820@mesh.example SIP/2.0
Via: SIP/2.0/UDP 10.0.0.1;branch=z9hG4bK1
From: <sip:+41446681800@alice.example>;tag=1
To: <sip:+4930901820@mesh.example>
Call-ID: 1
CSeq: 1 INVITE
Contact: <sip:alice.example>
";
const SDP: &str = "v=0\r\no=- 1 1 IN IP4 10.0.0.1\r\ns=-\r\nc=IN IP4 10.0.0.1\r\nt=0 0\r\nm=audio 4000 RTP/AVP 0\r\n";

/// POP number N is behind the NAT address 203.0.N.1, and all but sin1 speak TLS. `settings` are words
/// of the form `TRUNK:KEY=VALUE`.
struct Edge {
    world: World,
    sent: Vec<(Flow, String)>,
}

impl Edge {
    fn new(settings: &str) -> Self {
        let mut resources = numbers::resources();
        for resource in &mut resources {
            match &mut resource.kind {
                Some(Kind::Trunk(trunk)) => {
                    let name = format!("{}:", trunk.trunk_id);
                    let own = settings.split(' ').filter_map(|word| word.strip_prefix(&name));
                    own.for_each(|setting| proto::profile::set(trunk, setting).unwrap());
                }
                Some(Kind::Pop(pop)) if pop.pop_id != "sin1" => {
                    pop.sip_addresses.push("tls:".into())
                }
                _ => {}
            }
        }
        let snapshot =
            ViewUpdate::Snapshot { cluster_id: "c".into(), revision: Revision(1), resources };
        let mut world = World::new();
        for (id, pop) in &mut world.pops {
            let config = &mut pop.resources.config;
            let ip = config.media_addresses.first();
            config.sip.push((Transport::Udp, (ip, 5080).into()));
            config.sip.extend(
                (id.as_str() != "sin1").then_some((Transport::Tls, SocketAddr::new(ip, 5061))),
            );
            let public = Vec::from_iter(Host::parse(&ip.to_string().replace("127", "203")));
            config.advertise = Advertise { sip: public.clone(), media: public };
            pop.handle_view(snapshot.clone(), world.now).unwrap();
        }
        Self { world, sent: Vec::new() }
    }

    fn pop(&mut self) -> &mut Pop {
        self.world.pop(&PopId::new("fra1").unwrap())
    }

    /// Lets time pass at fra1, and collects what it sends.
    fn wait(&mut self, ms: u64) {
        let now = self.world.now + Duration::from_millis(ms);
        self.world.now = now;
        if self.pop().poll_timeout().is_some_and(|at| at <= now) {
            self.pop().handle_timeout(now);
        }
        while let Some(command) = self.pop().poll_command() {
            match command {
                PopCommand::SendSip { flow, bytes } => {
                    self.sent.push((flow, String::from_utf8(bytes.to_vec()).unwrap()))
                }
                PopCommand::Media(MediaCommand::OpenLeg { leg, local }) => {
                    assert!(local.ip().is_loopback(), "{local} cannot be bound");
                    self.pop().handle_media_event(MediaEvent::Opened { leg }, now);
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, flow: Flow, head: &str) {
        let head = head.replace('\n', "\r\n");
        let now = self.world.now;
        let text = format!("{head}c: application/sdp\r\nl: {}\r\n\r\n{SDP}", SDP.len());
        self.pop().handle_sip(flow, text.as_bytes(), now);
        self.wait(0);
    }

    /// Returns the last message with this beginning.
    fn last(&self, beginning: &str) -> (Flow, String) {
        let found = self.sent.iter().rfind(|(_, text)| text.starts_with(beginning));
        found.unwrap_or_else(|| panic!("no {beginning} in {:#?}", self.sent)).clone()
    }

    /// Bob answers the last INVITE.
    fn answer(&mut self) {
        self.answer_as("<sip:10.0.0.2;transport=udp>");
    }

    fn answer_as(&mut self, contact: &'static str) {
        let (flow, text) = self.last("INVITE");
        let now = self.world.now;
        let Ok(Message::Request(invite)) = parse(&text.into(), flow.transport) else { panic!() };
        let mut response = Response::to_request(&invite, Status::OK).with_to_tag(&"bob".into());
        response.headers.push(HeaderName::Contact, contact);
        response.set_body("application/sdp", bytes::Bytes::from(SDP));
        self.pop().handle_sip(flow, &response.serialize(), now);
        self.wait(0);
    }

    fn fail(&mut self, flow: Flow) {
        let now = self.world.now;
        self.pop().handle_transport_error(flow, now);
        self.wait(0);
    }

    /// Alice connects by TLS, with a certificate that is good for one trunk.
    fn connect(&mut self, certified: &str) -> Flow {
        let flow = Flow::new(
            Transport::Tls,
            ([127, 0, 1, 1], 5061).into(),
            ([10, 0, 0, 1], 40_000).into(),
        );
        let flow = Flow { connection: 7, ..flow };
        let certified = vec![TrunkId::new(certified).unwrap()];
        self.pop().handle_tls_peer(flow, TlsPeer { certified, ..TlsPeer::default() });
        flow
    }

    /// Returns the trunk of the call, or why it was refused.
    fn outcome(&mut self) -> String {
        let pop = self.pop();
        let trunk = pop.calls().first().and_then(|call| call.trunk_in.clone());
        let refusal = || {
            Refusal::ALL
                .iter()
                .rfind(|why| pop.counters().refused(**why) > 0)
                .unwrap()
                .name()
                .into()
        };
        trunk.map_or_else(refusal, |trunk| trunk.to_string())
    }
}

fn udp() -> Flow {
    Flow::udp(([127, 0, 1, 1], 5060).into(), ([10, 0, 0, 1], 5060).into())
}

fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "no {part} in {text}"));
}

#[test]
fn peers_are_told_what_their_trunk_or_the_pop_advertises() {
    for (settings, sip, media) in [
        ("", "203.0.1.1", "203.0.1.1"),
        ("T:advertise.sip=local T:advertise.media=local", "127.0.1.1", "127.0.1.1"),
        (
            "T:advertise.sip=a.example,fra1=sbc.example T:advertise.media=sin1=10.1.1.1",
            "sbc.example",
            "203.0.1.1",
        ),
        ("T:advertise.sip=2001:db8::1 T:advertise.media=10.1.1.1", "203.0.1.1", "10.1.1.1"),
    ] {
        let mut edge =
            Edge::new(&["alice", "bob"].map(|name| settings.replace('T', name)).join(" "));
        edge.send(udp(), INVITE);
        edge.answer();
        let via = format!("UDP {sip}:5060;");
        let contact = format!("Contact: <sip:{sip}:5060>");
        let from = format!("+41446681800@{sip}");
        let media = format!("c=IN IP4 {media}\r");
        assert_has(&edge.last("INVITE").1, &[&via, &contact, &from, &media]);
        assert_has(&edge.last("ACK").1, &[&via]);
        assert_has(&edge.last("SIP/2.0 200").1, &[&contact, &media]);
        let shows_local = edge.sent.iter().any(|(_, text)| text.contains("127.0.1.1"));
        assert_eq!(shows_local, settings.contains("local"), "{:#?}", edge.sent);
    }
}

#[test]
fn trunks_that_share_an_address_are_told_apart() {
    for (settings, by_udp, by_tls) in [
        ("", "alice", "alice"),
        ("kate:matching.port=5060", "kate", "alice"),
        ("kate:matching.source_port=40000", "alice", "kate"),
        ("kate:matching.to_domains=MESH.example", "kate", "kate"),
        ("kate:matching.to_domains=alice.example", "alice", "alice"),
        ("kate:matching.from_domains=alice.example", "kate", "kate"),
        ("kate:matching.from_domains=mesh.example", "alice", "alice"),
        ("alice:matching.to_prefixes=+49 kate:matching.to_prefixes=+4930", "kate", "kate"),
        ("alice:matching.to_prefixes=+33 kate:matching.port=5061", "no_trunk_matches", "kate"),
        ("alice:matching.port=5061 kate:sources=10.0.0.0/8", "kate", "alice"),
        ("kate:transport=tls", "alice", "kate"),
        ("alice:transport=tls kate:transport=tls", "insecure", "alice"),
        ("alice:tls.mutual=true kate:tls.mutual=true", "insecure", "kate"),
    ] {
        for (is_tls, expected) in [(false, by_udp), (true, by_tls)] {
            let mut edge = Edge::new(&format!("kate:sources=10.0.0.1 {settings}"));
            let flow = if is_tls { edge.connect("kate") } else { udp() };
            edge.send(flow, INVITE);
            assert_eq!(edge.outcome(), expected, "{settings} by {:?}", flow.transport);
        }
    }
    let mut edge = Edge::new("bob:matching.port=5080");
    edge.send(udp(), INVITE);
    assert_eq!(edge.last("INVITE").0.local.port(), 5080);
}

#[test]
fn credentials_tell_trunks_apart() {
    for (password, expected) in [("erin-secret", "erin"), ("x", "auth_wrong")] {
        let mut edge = Edge::new(
            "alice:sources=10.0.0.5 alice:inbound_auth.username=a alice:inbound_auth.password=x",
        );
        play(&mut edge.world, "erin calls +4930901820 pcmu");
        let again = edge.world.phones.get_mut("erin").unwrap().authenticates(password).unwrap();
        edge.world.phone_sends("erin", &again);
        assert_eq!(edge.outcome(), expected);
    }
}

#[test]
fn rfc5630_a_call_by_tls_never_goes_on_without_it() {
    let mut edge = Edge::new("alice:transport=tls bob:transport=tls bob:port=0 bob:tls.sips=true");
    let alice = edge.connect("alice");
    edge.send(alice, &INVITE.replace("INVITE sip:", "INVITE sips:"));
    let (bob, invite) = edge.last("INVITE sips:");
    assert_eq!((bob.remote.port(), bob.trunk), (5061, TrunkTag::of(&TrunkId::new("bob").unwrap())));
    let contact = "Contact: <sips:203.0.1.1:5061>";
    assert_has(&invite, &["SIP/2.0/TLS 203.0.1.1:5061", "To: <sips:", contact]);
    // The handshake of another trunk at that address is of no concern.
    edge.fail(Flow { trunk: TrunkTag::NONE, connection: 9, ..bob });
    edge.answer();
    let (_, answer) = edge.last("SIP/2.0 200");
    assert_has(&answer, &[contact]);
    let to = answer.lines().find(|line| line.starts_with("To:")).unwrap();
    let again = INVITE.replace("To: <sip:+4930901820@mesh.example>", to);
    edge.send(
        Flow { transport: Transport::Tcp, connection: 8, ..udp() },
        &again.replace("bK1", "bK2").replace("1 INVITE", "2 INVITE"),
    );
    assert_has(&edge.sent.pop().unwrap().1, &["SIP/2.0 403"]);
    // Without her ACK the call ends. Her connection is gone, and her Contact is a name.
    edge.wait(33_000);
    edge.fail(alice);
    assert_eq!(edge.last("BYE").0.remote.to_string(), "10.0.0.1:5061");
    let mut requests = edge.sent.iter().filter(|(_, text)| !text.starts_with("SIP/"));
    assert!(
        requests.all(|(flow, _)| flow.transport == Transport::Tls && flow.trunk != TrunkTag::NONE)
    );
}

fn play(world: &mut World, script: &str) {
    for line in script.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        assert!(act(world, &words).is_some(), "{line}?\n{}", world.trace);
    }
}

/// The other half is at sin1, the heir, which would come first if it spoke TLS.
#[test]
fn a_call_by_tls_is_taken_over_by_a_pop_that_speaks_it() {
    let Edge { mut world, .. } = Edge::new("bob:transport=tls");
    play(&mut world, "heir of fra1 sin1");
    let call = "carol calls +4930901820 pcmu\nwait 50ms\nbob answers pcmu\nwait 50ms\ncarol acks";
    play(&mut world, &format!("{call}\nwait 1s\ndies fra1\nlost fra1\nwait 100ms"));
    let flow = world.phones["bob"].heard_on.unwrap();
    let told = world.phones["bob"].told.unwrap();
    let seen = format!("{:?} {} {}", flow.transport, flow.local, told.ip());
    assert_eq!(seen, "Tls 127.0.3.1:5061 203.0.3.1", "{}", world.trace);
}

/// Sends Bob a request with a body of this size.
fn send_large(edge: &mut Edge, method: Method, bytes: usize) {
    let bob = edge.world.phones.get_mut("bob").unwrap();
    let now = edge.world.now;
    let mut request = bob.request(method, "bob", 70);
    let address = bob.address;
    request.set_body("text/plain", bytes::Bytes::from(vec![b'x'; bytes]));
    let resources = &mut edge.pop().resources;
    let flow = resources.flow_to(&TrunkId::new("bob").unwrap(), Transport::Udp, address).unwrap();
    resources.endpoint.request(request, flow, now).unwrap();
    resources.collect();
    edge.wait(0);
}

#[test]
fn rfc3261_a_request_above_1300_bytes_goes_by_tcp() {
    let mut edge = Edge::new("");
    (900..1_100).for_each(|bytes| send_large(&mut edge, Method::Invite, bytes));
    assert!(edge.sent.iter().any(|(_, text)| text.len() == 1_300));
    assert!(
        edge.sent.iter().all(|(flow, text)| flow.transport.is_reliable() == (text.len() > 1_300))
    );
    for (settings, transport) in [("", Transport::Tcp), ("bob:sip.udp_only=true", Transport::Udp)] {
        let mut edge = Edge::new(settings);
        send_large(&mut edge, Method::Invite, 1_300);
        edge.answer();
        edge.wait(1_000);
        assert_eq!(edge.last("INVITE").0.transport, transport);
    }
}

#[test]
fn a_call_stays_on_the_tcp_of_its_large_invite_if_the_contact_says_so() {
    // It stands in Via, From and Contact, which makes the INVITE large.
    let name = format!("{}example", "a-long-name.".repeat(20));
    for (contact, is_refused, transport) in [
        ("<sip:10.0.0.2;transport=tcp>", false, Transport::Tcp),
        ("<sip:10.0.0.2;transport=tcp>", true, Transport::Udp),
        ("<sip:10.0.0.2>", false, Transport::Udp),
    ] {
        let mut edge = Edge::new(&format!("bob:advertise.sip={name}"));
        edge.send(udp(), INVITE);
        let (flow, invite) = edge.last("INVITE");
        assert_eq!(flow.transport, Transport::Tcp, "{invite}");
        if is_refused {
            edge.fail(flow);
        }
        edge.answer_as(contact);
        // Without Alice's ACK the call ends.
        edge.wait(33_000);
        for request in ["ACK sip:10.0.0.2", "BYE sip:10.0.0.2"] {
            assert_eq!(edge.last(request).0.transport, transport, "{request} to {contact}");
        }
    }
}

#[test]
fn a_trunk_that_is_always_behind_nat_is_answered_at_its_source_port() {
    for (settings, port) in [("alice:sip.nat=always", 40_000), ("bob:sip.nat=always", 5060)] {
        let mut edge = Edge::new(settings);
        let flow = Flow { remote: ([10, 0, 0, 1], 40_000).into(), ..udp() };
        edge.send(flow, INVITE);
        edge.answer();
        edge.send(flow, &INVITE.replace("1 INVITE", "1 OPTIONS"));
        for response in ["SIP/2.0 200", "SIP/2.0 400"] {
            assert_eq!(edge.last(response).0.remote.port(), port, "{response} with {settings}");
        }
    }
}

#[test]
fn a_large_request_falls_back_to_udp_if_tcp_is_refused_or_silent() {
    for (method, is_refused) in
        [(Method::Invite, true), (Method::Invite, false), (Method::Info, false)]
    {
        let mut edge = Edge::new("");
        send_large(&mut edge, method.clone(), 1_300);
        let (tcp, text) = edge.sent.remove(0);
        if !is_refused {
            edge.wait(500);
            assert_eq!(edge.sent.len(), 1);
        }
        edge.fail(Flow { connection: 3, ..tcp });
        edge.wait(500);
        let again = (Flow { transport: Transport::Udp, ..tcp }, text.replace("/TCP", "/UDP"));
        assert_eq!(edge.sent, [again.clone(), again]);
        for transport in [Transport::Udp, Transport::Tcp] {
            send_large(&mut edge, method.clone(), 1_300);
            assert_eq!(edge.last("IN").0.transport, transport);
            edge.wait(600_000);
        }
    }
}

#[test]
fn rfc4475_a_caller_that_accepts_no_description_is_refused() {
    for (accept, beginning) in [
        ("text/unknown", "SIP/2.0 406"),
        ("text/plain, */*", "INVITE"),
        ("Application/SDP", "INVITE"),
    ] {
        let mut edge = Edge::new("");
        edge.send(udp(), &format!("{INVITE}Accept: {accept}\n"));
        edge.last(beginning);
    }
}
