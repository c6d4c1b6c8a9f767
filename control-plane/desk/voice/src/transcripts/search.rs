//! The utterances by which a call is found.

use anyhow::Result;
use desk_platform::keys::Key;
use desk_records::search::{Kind, Part, Row, Source, Text};

use super::utterance::Content;

pub(super) const SOURCE: Source = Source {
    kind: Kind::Call,
    select: "SELECT id, call_id AS record_id, content AS sealed FROM utterance WHERE status = 'final'",
    record: "call_id",
    position: Some("started_at"),
    read,
};

fn read(row: &Row, key: &Key) -> Result<Vec<Text>> {
    let Content { text, translation, .. } = row.open(key)?;
    let texts = [text].into_iter().chain(translation.map(|translation| translation.text));
    Ok(texts.map(|text| Text::new(Part::Transcript, text)).collect())
}
