//! The parsers of mail, imports and webhooks, with seeded damage to ordinary input.

use desk_automation::bot::new_text;
use desk_channels::email::parse::{Mail, parse};
use desk_platform::redaction::text::mask_cards;
use desk_records::conversations::channel::Channel;
use desk_records::conversations::channel::adapter::Webhook;
use proptest::prelude::{Strategy as _, any};
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::providers::Text;
use super::site::Site;

const PIECES: &[&str] = &[
    "",
    "\0",
    "\r",
    "\n",
    "\r\n\r\n",
    " ",
    "\t",
    "\"",
    "'",
    "\\",
    ",",
    ";",
    ":",
    "<",
    ">",
    "@",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    "=",
    "=?",
    "?=",
    "%",
    "&",
    "+",
    "--",
    "\n> ",
    "é",
    "İ",
    "ß",
    "字",
    "\u{202e}",
    "\u{feff}",
    "👍",
    "٣",
    "-1",
    "1e999",
    "99999999999999999999",
    "9223372036854775807",
    "null",
];

const MAILS: [&str; 3] = [
    include_str!("../../fuzz/seeds/mail/reply"),
    include_str!("../../fuzz/seeds/mail/forwarded"),
    include_str!("../../fuzz/seeds/mail/bounce"),
];
const TABLE: &str = include_str!("../../fuzz/seeds/import/contacts");

/// Returns texts in which up to four ranges are replaced by a piece or by one byte.
fn mutate(text: &str, count: usize) -> impl Iterator<Item = Vec<u8>> {
    let edit =
        (any::<Index>(), 0..12_usize, select(PIECES), proptest::option::weighted(0.1, any::<u8>()));
    let edits = proptest::collection::vec(edit, 1..=4);
    let mut runner = TestRunner::deterministic();
    (0..count).map(move |_| {
        let mut bytes = text.as_bytes().to_vec();
        for (place, length, piece, byte) in edits.new_tree(&mut runner).unwrap().current() {
            let start = place.index(bytes.len() + 1);
            let new = byte.map_or_else(|| piece.as_bytes().to_vec(), |byte| vec![byte]);
            bytes.splice(start..bytes.len().min(start + length), new);
        }
        bytes
    })
}

#[test]
fn a_damaged_mail_has_an_id_and_its_text_can_be_shortened_and_masked() {
    let mut parsed = 0;
    for raw in MAILS.iter().flat_map(|mail| mutate(mail, 700)) {
        let Some((incoming, _)) = parse(&Mail { raw, ..Mail::default() }) else { continue };
        let text = &incoming.content.text;
        assert!(!incoming.id.is_empty() && !incoming.sender.address.contains(['\r', '\n']));
        assert!(new_text(text).len() <= text.len());
        let masked = mask_cards(text);
        assert_eq!(mask_cards(&masked), masked);
        parsed += 1;
    }
    assert!(parsed > 2_000, "{parsed}");
}

#[tokio::test]
async fn a_damaged_table_gets_a_preview_or_a_clear_error() {
    let site = Site::start(false).await;
    for file in mutate(TABLE, 200) {
        let reply = site.api.send_bytes("POST /v1/contact-import-previews", file.clone()).await;
        assert!(
            matches!(reply.status, 200 | 400),
            "{:?}: {}",
            String::from_utf8_lossy(&file),
            reply.text()
        );
    }
}

#[tokio::test]
async fn a_damaged_webhook_is_read_or_refused() {
    let site = Site::start(false).await;
    for kind in ["whatsapp", "messenger", "line", "telegram", "kannel", "twilio", "api"] {
        site.channel(kind, "http://127.0.0.1:1", "").await;
        let mut db = site.desk.store.read().await.unwrap();
        let channel = Channel::find(&site.desk, &mut db, kind).await.unwrap().unwrap();
        let text = Text { sender: 1, number: 1, at: super::site::MONDAY, text: "Hello".into() };
        let (query, body) = text.encode(kind);
        let mut read = 0;
        for bytes in mutate(&format!("{query}\n{body}"), 1_000) {
            let (query, body) =
                bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').unwrap_or(0));
            let webhook = Webhook {
                query: String::from_utf8_lossy(query).into_owned(),
                body: body.get(1..).unwrap_or_default().to_vec().into(),
                headers: Default::default(),
            };
            read += channel.adapter.parse(&webhook).map_or(0, |updates| updates.len());
        }
        assert!(read > 0, "{kind}");
    }
}
