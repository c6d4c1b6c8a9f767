//! An e-mail, and what desk does with its text.
#![no_main]

use desk_automation::bot::new_text;
use desk_channels::email::parse::{Mail, Policy, parse};
use desk_platform::redaction::text::{mask_answer, mask_cards};

libfuzzer_sys::fuzz_target!(|raw: &[u8]| {
    let policy = Policy {
        own: "support@example.com".into(),
        forms: vec!["noreply@example.com".into()],
        authserv_id: Some("mx.example.com".into()),
    };
    let Some((incoming, _)) = parse(&Mail { raw: raw.into(), is_cut: false, policy }) else {
        return;
    };
    assert!(!incoming.id.is_empty() && !incoming.sender.address.contains(['\r', '\n']));
    let text = &incoming.content.text;
    mask_answer(&new_text(text));
    mask_cards(text);
});
