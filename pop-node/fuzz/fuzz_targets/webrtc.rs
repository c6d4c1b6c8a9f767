//! Whatever STUN and DTLS a browser sends, the responder never panics, and keeps no session for long.
//!
//! The input is a list of datagrams, each after two bytes of length.
#![no_main]
#![allow(dead_code, reason = "the fingerprint is not fuzzed")]

#[path = "../../shell/src/webrtc/responder.rs"]
mod responder;

use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pop_media::media::{HandshakeKind, HandshakePacket, IceCredentials};
use proto::id::LegId;
use responder::Responder;

static RESPONDER: LazyLock<Mutex<Responder>> =
    LazyLock::new(|| Mutex::new(Responder::new().expect("a certificate")));

fuzz_target!(|input: &[u8]| {
    let mut responder = RESPONDER.lock().expect("no earlier panic");
    let source = SocketAddr::from(([192, 0, 2, 7], 9));
    let now = Instant::now();
    let mut rest = input;
    while let Some((length, tail)) = rest.split_first_chunk() {
        let bytes;
        (bytes, rest) = tail.split_at(usize::from(u16::from_be_bytes(*length)).min(tail.len()));
        let ice = IceCredentials { ufrag: "pop".to_owned(), password: "password".to_owned() };
        let is_stun = matches!(bytes, [0..=3, ..]);
        let kind = if is_stun { HandshakeKind::Stun(ice) } else { HandshakeKind::Dtls };
        let bytes = Bytes::copy_from_slice(bytes);
        drop(responder.handle_packet(&HandshakePacket { leg: LegId(1), source, bytes, kind }, now));
    }
    while let Some((at, leg)) = responder.poll_timeout() {
        assert!(at < now + Duration::from_secs(16));
        responder.handle_timeout(leg, at);
    }
});
