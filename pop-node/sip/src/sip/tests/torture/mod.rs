//! Torture tests: messages of our own for each class of RFC 4475 and each section of RFC 5118.

mod conformance;
mod corpus;

use bytes::Bytes;
use proto::time::Instant;

use self::corpus::{Case, cases};
use super::{address, wire};
use crate::sip::{
    Config, Endpoint, Event, Flow, HeaderName, Message, Method, NameAddr, Request, Transport, parse,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The message is given to the transaction user.
    Accepted,
    /// The message is answered with this status.
    Answered(u16),
    /// There is no event, and nothing is sent.
    Ignored,
}

use Outcome::{Accepted, Answered, Ignored};

fn outcome_of(name: &str, bytes: &[u8], transport: Transport) -> Outcome {
    let (local, remote) = (address("192.0.2.9:5060"), address("192.0.2.201:5099"));
    let flow = Flow::new(transport, local, remote);
    let mut endpoint = Endpoint::new(Config::default(), Instant::ZERO);
    if transport == Transport::Udp {
        endpoint.handle_message(flow, bytes, Instant::ZERO);
    } else {
        let mut stream = crate::sip::framing::Stream::new();
        for piece in bytes.chunks(7) {
            stream.push(piece);
            while let Some(cut) = stream.next() {
                let message = cut.unwrap_or_else(|error| error.head().clone());
                endpoint.handle_message(flow, &message, Instant::ZERO);
            }
        }
    }
    if let Some(event) = endpoint.poll_event() {
        assert!(matches!(event, Event::Request { .. }), "{name}: {event:?}");
        return Accepted;
    }
    let Some(transmit) = endpoint.poll_transmit() else { return Ignored };
    let text = String::from_utf8_lossy(&transmit.bytes).into_owned();
    let status = text.get(8..11).and_then(|status| status.parse().ok());
    Answered(status.unwrap_or_else(|| panic!("{name}: no response: {text}")))
}

fn expected_outcome(case: &Case, transport: Transport) -> Outcome {
    let on_stream = case.expected("stream").filter(|_| transport.is_reliable());
    match on_stream.or_else(|| case.expected("endpoint")).expect(case.name) {
        "accept" => Accepted,
        "ignore" => Ignored,
        status => Answered(status.parse().expect(case.name)),
    }
}

fn parse_case(name: &str) -> Message {
    let case = cases("unit").into_iter().find(|case| case.name == name).expect(name);
    parse(&case.bytes.into(), Transport::Udp).expect(name)
}

fn parse_request(name: &str) -> Request {
    match parse_case(name) {
        Message::Request(request) => request,
        Message::Response(response) => panic!("{name}: {response:?}"),
    }
}

#[test]
fn rfc4475_each_class_has_its_outcome_over_each_transport() {
    let mut wrong = Vec::new();
    for transport in [Transport::Udp, Transport::Tcp, Transport::Tls] {
        for case in cases("unit") {
            let expected = expected_outcome(&case, transport);
            let actual = outcome_of(case.name, &case.bytes, transport);
            if actual != expected {
                wrong.push(format!("{} by {transport:?}: {actual:?}, not {expected:?}", case.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn rfc4475_invalid_messages_name_their_fault_and_valid_ones_survive_a_round_trip() {
    for case in cases("unit") {
        let name = case.name;
        let parsed = parse(&Bytes::copy_from_slice(&case.bytes), Transport::Udp);
        let fault = parsed.as_ref().err().map(|error| format!("{:?}", error.malformed));
        assert_eq!(fault.as_deref(), case.expected("fault"), "{name}");
        match &parsed {
            Ok(Message::Request(request)) => {
                assert_eq!(parse(&request.serialize(), Transport::Udp), parsed, "{name}");
            }
            Ok(Message::Response(response)) => {
                assert_eq!(parse(&response.serialize(), Transport::Udp), parsed, "{name}");
            }
            Err(error) => {
                let has_via = error.answer.as_ref().map(|it| it.headers.has(&HeaderName::Via));
                assert_eq!(has_via, (!error.is_response).then_some(true), "{name}");
            }
        }
    }
}

#[test]
fn the_corpus_is_plain_text_and_a_pop_gets_every_complete_message() {
    for line in include_str!("../../../../testdata/torture.txt").lines() {
        assert!(line.bytes().all(|byte| matches!(byte, b' '..=b'~')), "{line:?}");
        assert!(!line.ends_with(' '), "{line:?}");
    }
    let cases = cases("unit");
    assert!(cases.len() >= 49, "only {} cases", cases.len());
    for case in cases {
        let is_incomplete = case.expected("stream") == Some("ignore");
        assert_eq!(case.expected("pop").is_none(), is_incomplete, "{}", case.name);
    }
}

#[test]
fn rfc4475_folding_case_and_white_space_change_no_value() {
    let headers = parse_request("whitespace").headers;
    let to = headers.to().expect("To");
    assert_eq!(to.uri.to_string(), "sip:nora@pbx.example.org");
    assert_eq!(to.tag().as_deref(), Some("t7"));
    let from = headers.from().expect("From");
    assert_eq!(from.display_name().as_deref(), Some(r#"Omar "O" \"#));
    assert_eq!(from.tag().as_deref(), Some("f7"));
    assert_eq!(headers.max_forwards(), Some(12));
    let cseq = headers.cseq().expect("CSeq");
    assert_eq!((cseq.number, cseq.method), (41, Method::Invite));
    let vias = headers.get_all(&HeaderName::Via).map(|via| crate::sip::Via::parse(via).unwrap());
    let hops: Vec<_> = vias.map(|via| format!("{} {}", via.host, via.branch().unwrap())).collect();
    let first = "192.0.2.31 z9hG4bKwhitespace.unit";
    assert_eq!(hops, [first, "edge.example.org z9hG4bKb", "192.0.2.33 z9hG4bKc"]);
    assert_eq!(headers.get_str(&HeaderName::new("x-folded")), Some("one two"));
    let contact = headers.contact().expect("Contact");
    assert_eq!(contact.params.get("q"), Some("0.5"));
    assert_eq!(contact.params.get("bare"), Some(""));
}

#[test]
fn rfc4475_rare_characters_are_kept_and_escapes_count_only_in_uris() {
    let request = parse_request("rare_characters");
    assert_eq!(request.method.as_str(), "~Odd.method_9!%*+`'-");
    assert_eq!(request.uri.user(), Some("a&b=c+d$e,f;g?h/(i)*~'!"));
    assert_eq!(request.headers.from().expect("From").tag().as_deref(), Some("~.!%*_+`'-"));
    let to = request.headers.to().expect("To");
    assert_eq!(to.display_name().as_deref(), Some("bell \x07 nul \0 é"));
    let uri = parse_request("escaped_user").uri;
    assert_eq!(uri.user(), Some("n%6Fra%40home%3Adesk"));
    assert_eq!(uri.user_unescaped().as_deref(), Some("nora@home:desk"));
    let request = parse_request("percent_is_no_escape");
    assert_eq!(request.method.as_str(), "%4FPTIONS");
    assert_eq!(request.headers.contacts().len(), 1);
}

#[test]
fn rfc4475_brackets_decide_whether_a_parameter_belongs_to_the_uri() {
    let contacts = parse_request("contact_parameters").headers.contacts();
    let owners: Vec<_> =
        contacts.iter().map(|it| (it.params.has("colour"), it.uri.params.has("colour"))).collect();
    assert_eq!(owners, [(true, false), (false, true), (false, false)]);
    let uri = parse_request("semicolon_in_user").uri;
    assert_eq!(uri.user(), Some("nora;ext=12%40desk"));
    assert!(uri.params.is_empty());
}

#[test]
fn rfc4475_a_body_ends_at_content_length_or_else_with_the_datagram() {
    assert!(parse_request("two_in_one").body.is_empty());
    let body = parse_request("binary_multipart").body;
    assert!(body.ends_with(b"\0\xff\r\n\r\n\x80\n\0\r\n--cut--\r\n"));
    assert!(parse_request("rfc2543_invite").body.ends_with(b"RTP/AVP 0\r\n"));
}

#[test]
fn rfc4475_a_reason_phrase_may_be_utf8_or_empty() {
    for (name, reason) in [("reason_in_utf8", "= très bien; \"100%\""), ("empty_reason", "")] {
        let Message::Response(response) = parse_case(name) else { panic!("{name}") };
        assert_eq!(response.reason, reason.as_bytes());
    }
}

#[test]
fn rfc4475_requests_without_a_unique_branch_are_matched_as_in_rfc2543() {
    for name in ["cookie_as_branch", "rfc2543_invite"] {
        let mut endpoint = Endpoint::new(Config::default(), Instant::ZERO);
        for (run, is_new) in [("first", true), ("first", false), ("second", true)] {
            let case = cases(run).into_iter().find(|case| case.name == name).expect(name);
            endpoint.handle_message(super::udp(), &case.bytes, Instant::ZERO);
            assert_eq!(endpoint.poll_event().is_some(), is_new, "{name}, {run}");
        }
    }
}

/// Messages of our own with the peculiarity of each section.
#[test]
fn rfc5118_ipv6_addresses_are_read_over_each_transport() {
    let mixed = "[2001:db8::7]:5070;branch=z9hG4bKa, SIP/2.0/UDP 192.0.2.7;branch=z9hG4bKb, SIP/2.0/TCP [::7]";
    for (section, host, via, meant) in [
        ("4.1", "[2001:db8::5]", "[2001:db8::7]", Some("[2001:db8::5]:5060")),
        ("4.2", "2001:db8::5", "[2001:db8::7]", None),
        ("4.3", "[2001:db8::5:5080]", "[2001:db8::7]", Some("[2001:db8::5:5080]:5060")),
        ("4.4", "[2001:db8::5]:5080", "[2001:db8::7]", Some("[2001:db8::5]:5080")),
        ("4.5", "[::5]", "[::7];received=[2001:db8::8]", Some("[::5]:5060")),
        ("4.5", "[::5]", "[::7];received=2001:db8::8", Some("[::5]:5060")),
        ("4.7", "[::5]", mixed, Some("[::5]:5060")),
        ("4.9", "[::ffff:192.0.2.5]", "[::ffff:192.0.2.7]:5070", Some("192.0.2.5:5060")),
        ("4.10", "[2001:db8::192.0.2.5]", "[::7]", Some("[2001:db8::c000:205]:5060")),
        ("4.10", "[2001:db8:::192.0.2.5]", "[::7]", Some("[2001:db8::c000:205]:5060")),
    ] {
        let text = format!(
            "OPTIONS sip:{host} SIP/2.0\nVia: SIP/2.0/UDP {via};branch=z9hG4bK1\nTo: sip:b@{host}\n\
             From: <sip:a@[::7]>;tag=1\nCall-ID: 1\nCSeq: 1 OPTIONS\nContent-Length: 0\n\n"
        );
        for transport in [Transport::Udp, Transport::Tcp, Transport::Tls] {
            let expected = meant.map_or(Answered(400), |_| Accepted);
            assert_eq!(outcome_of(section, &wire(&text), transport), expected, "{section}");
        }
        if let Some(meant) = meant {
            assert_eq!(super::request(&text).uri.socket_addr(), Some(address(meant)), "{section}");
        }
    }
}

/// The cases are those of §4.6, §4.8 and §4.9.
#[test]
fn rfc5118_descriptions_may_mix_and_map_families() {
    for (line, meant) in [
        ("IP6 2001:db8::5", "[2001:db8::5]:4000"),
        ("IP4 192.0.2.5", "192.0.2.5:4000"),
        ("IP6 ::ffff:192.0.2.5", "192.0.2.5:4000"),
    ] {
        let text = format!(
            "v=0\no=- 1 1 IN IP6 a.example\ns=\nt=0 0\nm=audio 4000 RTP/AVP 0\nc=IN {line}\n\
             m=video 4002 RTP/AVP 31\nc=IN IP6 2001:db8::6\n"
        );
        let description = crate::sdp::SessionDescription::parse(&wire(&text)).unwrap();
        assert_eq!(description.audio_at(0), Some(address(meant)));
    }
}

#[test]
fn addresses_without_brackets_parse() {
    let value = Bytes::from_static(b"sip:+13035551111@ift.client.example.net;user=phone");
    let address = NameAddr::parse(&value).expect("parses");
    assert_eq!(address.params.get("user"), Some("phone"));
    assert!(address.uri.params.is_empty());
}
