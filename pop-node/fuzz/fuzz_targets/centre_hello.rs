//! The first message of a client of the centre socket, which anybody may send.
#![no_main]

use app_core::node::{Directory, SocketGate};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let (error, id) = SocketGate::default().check(text, &Directory::default(), 0).unwrap_err();
    let _ = error.to_message(&id);
});
