mod dnssec;

use std::collections::BTreeMap;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use proptest::prelude::*;
use proto::control::Pop;

use super::answer::{Arrival, Outcome, REGION, Transport, answer};
use super::regions::Regions;
use super::zone::{Settings, Zone};

const CLIENT: &str = "192.0.2.77";
/// 2026-12-18T22:33:20Z.
const NOW: u64 = 1_797_633_200;

fn by(transport: Transport) -> Arrival {
    Arrival { source: CLIENT.parse().unwrap(), transport, now: NOW }
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn settings() -> Settings {
    let mut regions = Regions::default();
    assert!(regions.add("eu", "192.0.2.0/24") && regions.add("ap", "198.51.100.0/24"));
    Settings {
        zone: name("sip.acme.example."),
        servers: vec![
            (name("ns1.acme.example."), Vec::new()),
            (name("ns2.sip.acme.example."), vec!["203.0.113.53".parse().unwrap()]),
        ],
        ttl: 5,
        regions,
        weights: BTreeMap::from([("sin1".to_owned(), 7)]),
    }
}

fn pop(id: &str, region: &str, host: &str) -> Pop {
    Pop {
        pop_id: id.into(),
        region: region.into(),
        sip_addresses: vec![format!("udp:{host}:5060"), format!("tcp:{host}:5070")],
        ..Pop::default()
    }
}

fn pops() -> Vec<Pop> {
    vec![
        pop("fra1", "eu", "203.0.113.1"),
        pop("iad1", "us", "203.0.113.2"),
        Pop {
            sip_addresses: vec![
                "udp:203.0.113.3:5060".into(),
                "udp:[2001:db8::3]:5061".into(),
                "udp:0.0.0.0:5060".into(),
                "udp:sin1.example:5060".into(),
                "nonsense".into(),
            ],
            ..pop("sin1", "ap", "")
        },
    ]
}

fn zone(pops: &[Pop]) -> Zone {
    Zone::new(settings(), 77, pops)
}

fn query(text: &str, kind: RecordType) -> Message {
    let mut message = Message::new(12, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(name(text), kind));
    message
}

fn located(mut message: Message, subnet: &str) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(4_096);
    edns.options_mut().insert(EdnsOption::Subnet(subnet.parse::<ClientSubnet>().unwrap()));
    message.set_edns(edns);
    message
}

fn ask(zone: &Zone, message: &Message) -> (Outcome, Message) {
    let bytes = message.to_vec().unwrap();
    let (outcome, reply) = answer(zone, &bytes, by(Transport::Udp));
    (outcome, Message::from_vec(&reply.unwrap()).unwrap())
}

fn answers(reply: &Message) -> Vec<String> {
    let text = |data: &RData| match data {
        RData::SRV(srv) => {
            format!("{} {} {} {}", srv.priority, srv.weight, srv.port, srv.target)
        }
        data => data.to_string(),
    };
    reply.answers.iter().map(|record| text(&record.data)).collect()
}

fn texts(zone: &Zone, at: &str, kind: RecordType) -> Vec<String> {
    answers(&ask(zone, &query(at, kind)).1)
}

const UDP: &str = "_sip._udp.sip.acme.example.";

#[test]
fn name_servers_are_kept_for_an_hour_and_pops_for_seconds() {
    let ttls = |text, kind| {
        let found = zone(&pops()).find(&name(text), kind, Some("eu"), 0);
        found.answers.iter().chain(&found.additionals).map(|record| record.ttl).collect::<Vec<_>>()
    };
    assert_eq!(ttls("sip.acme.example.", RecordType::NS), [3_600; 3]);
    assert_eq!(ttls("NS2.sip.acme.example.", RecordType::A), [3_600]);
    assert_eq!(ttls("sip.acme.example.", RecordType::A), [5]);
    assert_eq!(ttls("_sip._tcp.sip.acme.example.", RecordType::SRV), [5; 4]);
}

#[test]
fn callers_find_the_pops_of_their_region_first() {
    let zone = zone(&pops());
    let naptr = texts(&zone, "sip.acme.example.", RecordType::NAPTR);
    assert!(naptr[0].contains("SIP+D2U") && naptr[0].ends_with(UDP), "{naptr:?}");
    assert!(naptr[1].contains("SIP+D2T"), "{naptr:?}");
    // The asker's address is in eu. The two of another region take turns.
    let srv = texts(&zone, UDP, RecordType::SRV);
    assert_eq!(srv[0], "10 100 5060 fra1.sip.acme.example.");
    assert_eq!(srv.len(), 4);
    assert!(srv[1..].iter().all(|srv| srv.starts_with("20 ")), "{srv:?}");
    assert!(srv.contains(&"20 7 5061 2.sin1.sip.acme.example.".to_owned()), "{srv:?}");
    // The subnet that a resolver tells decides.
    let (_, reply) = ask(&zone, &located(query(UDP, RecordType::SRV), "198.51.100.0/24"));
    let near = answers(&reply).into_iter().filter(|srv| srv.starts_with("10 "));
    assert_eq!(near.count(), 2, "both addresses of sin1");
    let targets: Vec<String> =
        reply.additionals.iter().map(|record| record.name.to_string()).collect();
    assert!(targets.contains(&"2.sin1.sip.acme.example.".to_owned()), "{targets:?}");
    // All are alike for a client that is nowhere.
    let (_, reply) = ask(&zone, &located(query(UDP, RecordType::SRV), "10.0.0.0/8"));
    assert!(answers(&reply).iter().all(|srv| srv.starts_with("10 ")));
    // This client wants to know what those of a region are told.
    let mut curious = located(query(UDP, RecordType::SRV), "10.0.0.0/8");
    let option = EdnsOption::Unknown(REGION, b"us".to_vec());
    curious.edns.as_mut().unwrap().options_mut().insert(option);
    let (_, reply) = ask(&zone, &curious);
    assert_eq!(answers(&reply)[0], "10 100 5060 iad1.sip.acme.example.");
    assert_eq!(texts(&zone, "fra1.sip.acme.example.", RecordType::A), ["203.0.113.1"]);
    assert_eq!(texts(&zone, "2.SIN1.sip.acme.example.", RecordType::AAAA), ["2001:db8::3"]);
    assert_eq!(texts(&zone, "sip.acme.example.", RecordType::A), ["203.0.113.1"]);
    assert_eq!(texts(&zone, "sip.acme.example.", RecordType::NS).len(), 2);
    assert_eq!(texts(&zone, "ns2.sip.acme.example.", RecordType::A), ["203.0.113.53"]);
    assert!(texts(&zone, "sip.acme.example.", RecordType::SOA)[0].contains(" 77 "));
    // A query for any type gets one of those there are.
    assert_eq!(texts(&zone, "fra1.sip.acme.example.", RecordType::ANY), ["203.0.113.1"]);
}

#[test]
fn rfc3263_callers_by_tls_find_the_pops_that_speak_it() {
    let mut pops = pops();
    pops[1].sip_addresses.push("tls:203.0.113.2:5061".into());
    let zone = zone(&pops);
    let tls = "_sips._tcp.sip.acme.example.";
    let naptr = texts(&zone, "sip.acme.example.", RecordType::NAPTR);
    assert!(naptr[2].contains("SIPS+D2T") && naptr[2].ends_with(tls), "{naptr:?}");
    for kind in [RecordType::SRV, RecordType::ANY] {
        assert_eq!(texts(&zone, tls, kind), ["20 100 5061 iad1.sip.acme.example."]);
    }
}

#[test]
fn phones_find_the_listeners_of_living_pops_under_a_name_of_their_own() {
    let mut pops = pops();
    let service = "_sip._udp.phones.sip.acme.example.";
    let carriers = texts(&zone(&pops), UDP, RecordType::SRV);
    pops[0].phone_addresses.push("udp:203.0.113.8:5070".into());
    pops[1].phone_addresses.push("udp:203.0.113.9:5070".into());
    assert_eq!(texts(&zone(&pops), UDP, RecordType::SRV), carriers);
    assert_eq!(texts(&zone(&pops), service, RecordType::SRV).len(), 2);
    pops[0].fenced = true;
    let zone = zone(&pops);
    assert_eq!(
        texts(&zone, service, RecordType::ANY),
        ["20 100 5070 iad1.phones.sip.acme.example."]
    );
    assert_eq!(texts(&zone, "iad1.phones.sip.acme.example.", RecordType::A), ["203.0.113.9"]);
    assert!(texts(&zone, "phones.sip.acme.example.", RecordType::NAPTR)[0].ends_with(service));
    assert!(texts(&zone, "phones.sip.acme.example.", RecordType::SOA).is_empty());
}

#[test]
fn only_pops_that_take_calls_are_named() {
    let none = Pop::default();
    let states = [
        Pop { expired: true, ..none.clone() },
        Pop { expired: true, fenced: true, ..none.clone() },
        Pop { cordoned: true, ..none.clone() },
        Pop { cordoned: true, draining: true, ..none },
    ];
    for Pop { expired, fenced, cordoned, draining, .. } in states {
        let mut pops = pops();
        pops[0] = Pop { expired, fenced, cordoned, draining, ..pops[0].clone() };
        let gone = zone(&pops);
        let srv = texts(&gone, UDP, RecordType::SRV);
        assert!(srv.len() == 3 && srv.iter().all(|srv| !srv.contains("fra1")), "{srv:?}");
        // Its name is there, its address is not: it is no other POP's.
        let (outcome, reply) = ask(&gone, &query("fra1.sip.acme.example.", RecordType::A));
        assert_eq!(outcome, Outcome::Nothing);
        assert_eq!(reply.metadata.response_code, ResponseCode::NoError);
        // With nobody else one that merely expired is better than none.
        let alone = zone(&pops[..1]);
        let found = texts(&alone, UDP, RecordType::SRV).len();
        assert_eq!(found, usize::from(expired && !fenced), "{expired} {fenced} {cordoned}");
        assert_eq!(texts(&alone, "sip.acme.example.", RecordType::NAPTR).is_empty(), found == 0);
    }
}

#[test]
fn what_is_not_there_is_denied_for_a_moment() {
    let zone = zone(&pops());
    for (at, kind, code) in [
        ("nowhere.sip.acme.example.", RecordType::A, ResponseCode::NXDomain),
        ("_sips._tcp.sip.acme.example.", RecordType::SRV, ResponseCode::NXDomain),
        ("_udp.sip.acme.example.", RecordType::SRV, ResponseCode::NoError),
        ("sip.acme.example.", RecordType::MX, ResponseCode::NoError),
        ("fra1.sip.acme.example.", RecordType::AAAA, ResponseCode::NoError),
        (UDP, RecordType::A, ResponseCode::NoError),
    ] {
        let (outcome, reply) = ask(&zone, &query(at, kind));
        assert_eq!((outcome, reply.metadata.response_code), (Outcome::Nothing, code), "{at}");
        assert!(reply.metadata.authoritative && reply.answers.is_empty());
        let soa = reply.authorities.first().unwrap();
        assert_eq!((soa.record_type(), soa.ttl), (RecordType::SOA, 5));
    }
}

#[test]
fn what_is_not_ours_is_refused() {
    let zone = zone(&pops());
    let refused = |message: &Message| ask(&zone, message).1.metadata.response_code;
    assert_eq!(refused(&query("acme.example.", RecordType::A)), ResponseCode::Refused);
    assert_eq!(refused(&query("sip.acme.example.", RecordType::AXFR)), ResponseCode::Refused);
    let mut chaos = query("sip.acme.example.", RecordType::A);
    chaos.queries[0].set_query_class(DNSClass::CH);
    assert_eq!(refused(&chaos), ResponseCode::Refused);
    let mut notify = query("sip.acme.example.", RecordType::SOA);
    notify.metadata.op_code = OpCode::Notify;
    assert_eq!(refused(&notify), ResponseCode::NotImp);
    let mut two = query("sip.acme.example.", RecordType::A);
    two.add_query(Query::query(name("sip.acme.example."), RecordType::AAAA));
    assert_eq!(refused(&two), ResponseCode::FormErr);
    let mut later = query("sip.acme.example.", RecordType::A);
    let mut edns = Edns::new();
    edns.set_version(1);
    later.set_edns(edns);
    // 16 has two names.
    assert_eq!(u16::from(refused(&later)), u16::from(ResponseCode::BADVERS));
    // An answer is not answered: two servers would go on for ever.
    let mut reply = query("sip.acme.example.", RecordType::A);
    reply.metadata.message_type = MessageType::Response;
    let bytes = reply.to_vec().unwrap();
    assert_eq!(answer(&zone, &bytes, by(Transport::Udp)), (Outcome::Dropped, None));
    assert_eq!(answer(&zone, &bytes[..5], by(Transport::Udp)), (Outcome::Dropped, None));
    let (outcome, reply) = answer(&zone, &[0, 9, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0], by(Transport::Udp));
    let reply = Message::from_vec(&reply.unwrap()).unwrap();
    assert_eq!((outcome, reply.metadata.id), (Outcome::Malformed, 9));
    assert_eq!(reply.metadata.response_code, ResponseCode::FormErr);
}

#[test]
fn a_subnet_is_told_for_whom_the_answer_holds() {
    let zone = zone(&pops());
    let told = |subnet: &str| {
        let (_, reply) = ask(&zone, &located(query(UDP, RecordType::SRV), subnet));
        match reply.edns.as_ref().and_then(|edns| edns.option(EdnsCode::Subnet)) {
            Some(EdnsOption::Subnet(subnet)) => {
                Ok((subnet.addr().to_string(), subnet.source_prefix(), subnet.scope_prefix()))
            }
            _ => Err(reply.metadata.response_code),
        }
    };
    assert_eq!(told("192.0.2.128/25"), Ok(("192.0.2.128".into(), 25, 24)));
    assert_eq!(told("0.0.0.0/0"), Ok(("0.0.0.0".into(), 0, 0)));
    assert_eq!(told("192.0.2.255/25"), Err(ResponseCode::FormErr), "bits beyond the prefix");
    let plain = ask(&zone, &query(UDP, RecordType::SRV)).1;
    assert!(plain.edns.is_none());
}

#[test]
fn what_does_not_fit_is_asked_for_by_tcp() {
    let many: Vec<Pop> = (0..200)
        .map(|n| pop(&format!("pop-with-a-rather-long-name-{n}"), "eu", &format!("203.0.113.{n}")))
        .collect();
    let zone = zone(&many);
    let small = query(UDP, RecordType::SRV);
    let bytes = small.to_vec().unwrap();
    let (outcome, reply) = answer(&zone, &bytes, by(Transport::Udp));
    let reply = reply.unwrap();
    assert!(reply.len() <= 512, "{}", reply.len());
    let reply = Message::from_vec(&reply).unwrap();
    assert_eq!((outcome, reply.metadata.truncation), (Outcome::Truncated, true));
    let (outcome, reply) = answer(&zone, &bytes, by(Transport::Tcp));
    let reply = Message::from_vec(&reply.unwrap()).unwrap();
    assert_eq!((outcome, reply.answers.len()), (Outcome::Answered, 12));
    // With EDNS, the answer leaves out what was not asked for.
    let (outcome, reply) = ask(&zone, &located(small, "192.0.2.0/24"));
    assert_eq!((outcome, reply.answers.len()), (Outcome::Answered, 12));
    // All have their turn.
    let rotation = |id: u16| {
        let mut message = query(UDP, RecordType::SRV);
        message.metadata.id = id;
        let bytes = message.to_vec().unwrap();
        let (_, reply) = answer(&zone, &bytes, by(Transport::Tcp));
        answers(&Message::from_vec(&reply.unwrap()).unwrap())
    };
    let named: std::collections::BTreeSet<String> = (0..200).flat_map(rotation).collect();
    assert_eq!(named.len(), 200);
}

fn bent() -> impl Strategy<Value = Vec<u8>> {
    let labels = proptest::collection::vec("[a-z_0-9]{1,12}", 0..5);
    let kinds = any::<u16>().prop_map(RecordType::from);
    let bends = proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6);
    (labels, kinds, bends, any::<bool>(), any::<(u32, u8)>()).prop_map(
        |(labels, kind, bends, subnet, (address, length))| {
            let at = format!("{}.sip.acme.example.", labels.join("."));
            let at = at.trim_start_matches('.').to_owned();
            let mut message = query(&at, kind);
            if subnet {
                let mut edns = Edns::new();
                let address = std::net::Ipv4Addr::from_bits(address).into();
                let subnet = ClientSubnet::new(address, length % 33, 0);
                edns.options_mut().insert(EdnsOption::Subnet(subnet));
                message.set_edns(edns);
            }
            let mut bytes = message.to_vec().unwrap();
            for (at, byte) in bends {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            bytes
        },
    )
}

proptest! {
    /// Whatever comes, what goes out is bounded, is an answer, and can be read.
    #[test]
    fn any_bytes_have_an_answer_or_none(
        bytes in prop_oneof![bent(), proptest::collection::vec(any::<u8>(), 0..200)],
        tcp: bool,
    ) {
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        let (outcome, reply) = answer(&zone(&pops()), &bytes, by(transport));
        prop_assert_eq!(reply.is_none(), outcome == Outcome::Dropped);
        if let Some(reply) = reply {
            let most = if tcp { 65_535 } else { 1_232 };
            prop_assert!(reply.len() <= most);
            prop_assert_eq!(&reply[..2], &bytes[..2]);
            let reply = Message::from_vec(&reply).unwrap();
            prop_assert_eq!(reply.metadata.message_type, MessageType::Response);
        }
    }
}

#[test]
fn a_sick_pop_is_named_with_its_share_or_if_there_is_no_other() {
    let weight = |percent, count: usize| {
        let mut pops = pops();
        pops[0].sickness = Some(proto::control::Sickness { percent, ..<_>::default() });
        let srv = texts(&zone(&pops[..count]), UDP, RecordType::SRV);
        srv.iter().find(|srv| srv.contains("fra1"))?.split(' ').nth(1)?.parse::<u32>().ok()
    };
    let full = weight(100, 2).unwrap();
    assert_eq!([weight(0, 2), weight(50, 2), weight(0, 1)], [None, Some(full / 2), Some(full)]);
}

#[test]
fn a_large_site_leaves_room_for_other_regions_and_names_only_hosts_with_the_default_port() {
    let member = |number: u16| Pop {
        site: "fra".into(),
        sip_addresses: vec![format!("udp:203.0.113.{number}:{}", 5059 + number)],
        ..pop(&format!("fra{number}"), "eu", "")
    };
    let zone =
        zone(&Vec::from_iter((1..=16).map(member).chain([pop("iad1", "us", "203.0.113.99")])));
    let find = |at, kind| zone.find(&name(at), kind, Some("eu"), 3).answers;
    let services = find(UDP, RecordType::SRV);
    assert!(services.len() == 12 && services[11].to_string().contains("iad1"), "{services:?}");
    let addresses = find("sip.acme.example.", RecordType::A);
    assert_eq!(Vec::from_iter(addresses.iter().map(|it| it.data.to_string())), ["203.0.113.1"]);
}
