//! The texts by which a case is found.

use anyhow::Result;
use desk_platform::keys::Key;

use super::{Details, EventKind};
use crate::search::{Kind, Part, Row, Source, Text};

pub(super) const SOURCE: Source = Source {
    kind: Kind::Case,
    select: "SELECT id, id AS record_id, details AS sealed FROM support_case WHERE details <> ''",
    record: "id",
    position: None,
    read,
};

fn read(row: &Row, key: &Key) -> Result<Vec<Text>> {
    let Details { subject, fields, history, .. } = row.open(key)?;
    let notes = history.into_iter().filter(|event| event.kind == EventKind::Text);
    let notes = notes.map(|note| Text::new(Part::Note, note.text));
    let fields = fields.into_values().map(|value| Text::new(Part::Field, value));
    Ok(notes.chain(fields).chain([Text::new(Part::Subject, subject)]).collect())
}
