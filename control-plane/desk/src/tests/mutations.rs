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
    "From: =?utf-8?Q?Gr=C3=BC=C3=9Fe?= <a@example.org>\nTo: support@example.com\nCc: \"B, b\" <b@example.org>\n\
     Reply-To: c@example.org\nMessage-ID: <1@example.org>\nReferences: <0@example.org>\nSubject: Re: Invoice\n\
     Authentication-Results: mx.example.com; dkim=pass (good) header.d=example.org; dmarc=pass header.from=example.org\n\
     \nMy card is 4111 1111 1111 1111.\n\nOn Monday, Support <support@example.com> wrote:\n> Hello\n-- \nA",
    "From: a@example.org\nContent-Type: multipart/mixed; boundary=a\n\n--a\nContent-Type: text/html; charset=iso-8859-1\n\
     Content-Transfer-Encoding: quoted-printable\n\n<p>Gr=FC=DFe <img src=3D\"cid:i\"></p>\n--a\nContent-Type: message/rfc822\n\n\
     From: b@example.org\nContent-Disposition: attachment; filename*=utf-8''%C3%A4.csv\nContent-Transfer-Encoding: base64\n\n5Pb8\n--a--\n",
    "From: mailer-daemon@example.org\nContent-Type: multipart/report; report-type=delivery-status; boundary=a\n\n--a\n\
     Content-Type: message/delivery-status\n\nAction: failed\nStatus: 5.1.1\nDiagnostic-Code: smtp; 550 unknown\n--a\n\
     Content-Type: text/rfc822-headers\n\nMessage-ID: <1@example.com>\n--a--\n",
];
const TABLE: &str = "Name;Telefon;E-Mail;Opt-in;Notes\r\n\"Sample, Ana\";+49 30 23125901 x12;a@example.org;31.12.2026;\"do not call\"\r\n\
    Ben;(202) 555-0123 / 0124;Ben <b@example.org>;no;=1+1\r\n";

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
