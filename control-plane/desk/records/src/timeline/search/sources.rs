//! The texts of conversations, contacts and notes. Cases and transcripts register their own.

use anyhow::Result;
use desk_platform::keys::Key;

use crate::contacts::Profile;
use crate::conversations::Details;
use crate::conversations::message::Content;
use crate::conversations::message::headers::Headers;
use crate::search::{Kind, Part, Row, Source, Text};

/// Of two texts that match equally, the excerpt is from the earlier source.
pub(super) const ALL: [Source; 6] = [
    Source {
        kind: Kind::Conversation,
        select: "SELECT id, conversation_id AS record_id, content AS sealed, \
            CASE WHEN kind = 'note' THEN author END AS detail FROM message WHERE kind <> 'event'",
        record: "conversation_id",
        position: Some("position"),
        read: read_message,
    },
    Source {
        kind: Kind::Conversation,
        select: "SELECT id, id AS record_id, details AS sealed FROM conversation WHERE details <> ''",
        record: "id",
        position: None,
        read: |row, key| Ok(vec![Text::new(Part::Subject, row.open::<Details>(key)?.subject)]),
    },
    Source {
        kind: Kind::Conversation,
        select: "SELECT id, conversation_id AS record_id, mail AS sealed FROM message WHERE mail IS NOT NULL",
        record: "conversation_id",
        position: Some("position"),
        read: read_headers,
    },
    Source {
        kind: Kind::Contact,
        select: "SELECT id, id AS record_id, profile AS sealed FROM contact WHERE profile <> ''",
        record: "id",
        position: None,
        read: read_profile,
    },
    Source {
        kind: Kind::Contact,
        select: "SELECT id, contact_id AS record_id, body AS sealed, author AS detail FROM entry \
            WHERE NOT EXISTS (SELECT 1 FROM call WHERE call.id = call_id AND call.contact_id = entry.contact_id)",
        record: "contact_id",
        position: Some("created_at"),
        read: read_note,
    },
    Source {
        kind: Kind::Call,
        select: "SELECT id, call_id AS record_id, body AS sealed, author AS detail FROM entry \
            WHERE contact_id = (SELECT contact_id FROM call WHERE call.id = call_id)",
        record: "call_id",
        position: None,
        read: read_note,
    },
];

fn read_message(row: &Row, key: &Key) -> Result<Vec<Text>> {
    let content: Content = row.open(key)?;
    if content.has_rating_link() {
        return Ok(Vec::new());
    }
    let Content { text, original, attachments, .. } = content;
    let part = if row.detail.is_some() { Part::Note } else { Part::Message };
    let texts = [text].into_iter().chain(original.map(|original| original.text));
    let files = attachments.into_iter().map(|file| (Part::File, file.name));
    let all = texts.map(|text| (part, text)).chain(files);
    Ok(all.map(|(part, text)| Text { part, text, author: row.detail.clone() }).collect())
}

/// Outsourced agents see no addresses, so they find none.
fn read_headers(row: &Row, key: &Key) -> Result<Vec<Text>> {
    let Headers { from, to, cc, mut names, subject, .. } = row.open_column(key, "mail")?;
    let mut recipients = [to, cc].concat();
    // The only recipient of a received mail is the mailbox, whose address would find every conversation.
    if from.is_some() && recipients.len() == 1 {
        recipients.clear();
        names.clear();
    }
    let sender = from.into_iter().flat_map(|it| [(Part::Name, it.name), (Part::Email, it.address)]);
    let all = sender.chain(recipients.into_iter().map(|address| (Part::Email, address)));
    let all = all.chain(names.into_values().map(|name| (Part::Name, name)));
    let all = all.map(|(part, text)| Text { part, text, author: Some(String::new()) });
    Ok(all.chain(subject.map(|subject| Text::new(Part::Subject, subject))).collect())
}

fn read_profile(row: &Row, key: &Key) -> Result<Vec<Text>> {
    let Profile { name, company, phones, emails, tags, fields, .. } = row.open(key)?;
    let parts = [
        (Part::Name, vec![name]),
        (Part::Company, vec![company]),
        (Part::Phone, phones),
        (Part::Email, emails),
        (Part::Tag, tags),
        (Part::Field, fields.into_values().collect()),
    ];
    let texts = |(part, all): (Part, Vec<_>)| all.into_iter().map(move |it| Text::new(part, it));
    Ok(parts.into_iter().flat_map(texts).collect())
}

/// A note may name the customer, so an outsourced agent finds only its own.
fn read_note(row: &Row, key: &Key) -> Result<Vec<Text>> {
    Ok(vec![Text { part: Part::Note, text: row.open(key)?, author: row.detail.clone() }])
}
