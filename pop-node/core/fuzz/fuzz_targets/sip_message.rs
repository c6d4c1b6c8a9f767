//! Any bytes are a SIP message or a named error; what is read can be written and read again; the
//! endpoint answers without panic and ends every transaction.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pop_core::caller::{CallerPresentation, identify};
use pop_sip::sip::{
    Config, Endpoint, Event, Flow, MAX_MESSAGE_BYTES, Message, Request, Response, Status,
    Transport, parse,
};
use proto::control::{HeaderOptions, Trunk, Trust};
use proto::time::Instant;

fuzz_target!(|bytes: &[u8]| {
    for transport in [Transport::Udp, Transport::Tcp] {
        if let Ok(message) = parse(&Bytes::copy_from_slice(bytes), transport) {
            read_again(&message, transport);
            if let Message::Request(request) = message {
                pass_caller_on(request);
            }
        }
    }
    let flow = Flow::udp(([192, 0, 2, 9], 5060).into(), ([192, 0, 2, 1], 5060).into());
    let mut endpoint = Endpoint::new(Config::default(), Instant::ZERO);
    endpoint.handle_message(flow, bytes, Instant::ZERO);
    if let Some(Event::Request { tx, request, .. }) = endpoint.poll_event() {
        endpoint.handle_message(flow, bytes, Instant::ZERO);
        endpoint.respond(tx, Response::to_request(&request, Status::OK), Instant::ZERO);
    }
    while let Some(at) = endpoint.poll_timeout() {
        endpoint.handle_timeout(at);
    }
    assert_eq!(endpoint.transactions(), 0);
});

fn read_again(message: &Message, transport: Transport) {
    let headers = message.headers();
    let _ = (headers.contact(), headers.contacts(), headers.routes(), headers.record_routes());
    let _ = (headers.expires(), headers.content_type(), headers.to_tag(), headers.max_forwards());
    let written = message.serialize();
    // Compact names grow when written in full.
    if written.len() <= MAX_MESSAGE_BYTES {
        assert_eq!(parse(&written, transport).as_ref(), Ok(message));
    }
}

/// Identities, forwardings, header rules and multipart bodies, read and written.
fn pass_caller_on(mut request: Request) {
    let mut trunk = Trunk::default();
    let profile = trunk.profile.get_or_insert_default();
    profile.identity.get_or_insert_default().set_trust(Trust::Both);
    let mut rules = vec!["in pass X-*".to_owned(), "out pass X-*".to_owned()];
    rules.push(String::from_utf8_lossy(&request.body).into_owned());
    profile.headers = Some(HeaderOptions { rules });
    let found = identify(&mut request, &trunk);
    let called = proto::e164::E164::parse_called("+49112").unwrap();
    let number = found.number.as_ref();
    CallerPresentation { caller: &found.caller, number, called: &called, trunk: &trunk }
        .write(&mut request);
}
