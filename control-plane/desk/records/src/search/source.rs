//! The tables that hold the texts of records, and reading them for many records at once.

use anyhow::Result;
use desk_platform::keys::{Key, Keys};
use desk_platform::store::Db;
use desk_platform::{Desk, telemetry};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::bind_list;
use super::kind::Kind;

const ROWS_AT_ONCE: usize = 500;

#[derive(Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchPart")]
pub enum Part {
    Subject,
    Message,
    Note,
    /// The name of a file.
    File,
    Transcript,
    Field,
    Name,
    Company,
    Tag,
    Email,
    Phone,
}

impl Part {
    /// Returns whether even one letter finds the words that begin with it.
    pub(super) const fn is_name(self) -> bool {
        matches!(self, Self::Name | Self::Company | Self::Tag | Self::Email)
    }
}

pub struct Text {
    pub part: Part,
    pub text: String,
    /// With it, no other outsourced agent may read the text.
    pub author: Option<String>,
}

impl Text {
    pub fn new(part: Part, text: impl Into<String>) -> Self {
        Self { part, text: text.into(), author: None }
    }
}

#[derive(Deserialize)]
pub struct Row {
    id: String,
    record_id: String,
    sealed: String,
    /// Whatever else its source needs.
    pub detail: Option<String>,
}

impl Row {
    pub fn open<T: DeserializeOwned>(&self, key: &Key) -> Result<T> {
        key.open(&self.id, &self.sealed)
    }
}

/// A table with texts that are sealed with the contact's key. Register it with `App::add`.
pub struct Source {
    pub kind: Kind,
    /// A query for the columns of [`Row`] that ends in a condition.
    pub select: &'static str,
    /// The column that is selected as `record_id`. It is `id` in the record's own table.
    pub record: &'static str,
    /// What follows that column in its index.
    pub order: &'static str,
    pub read: fn(&Row, &Key) -> Result<Vec<Text>>,
}

/// The columns of `contact` that give its key.
#[derive(Deserialize)]
pub(super) struct Owner {
    pub(super) contact_id: String,
    data_key: String,
    /// serde's `flatten` cannot read a number as a `bool`.
    is_minor: u8,
}

impl Owner {
    /// For `contact AS k`.
    pub(super) const COLUMNS: &str = "k.id AS contact_id, k.data_key, k.is_minor";

    pub(super) fn is_accessible(&self, keys: &Keys) -> bool {
        self.is_minor == 0 || keys.of_class(true).is_ok()
    }

    pub(super) fn key(&self, keys: &Keys) -> Result<Key> {
        keys.of_class(self.is_minor != 0)?.unwrap(&self.contact_id, &self.data_key)
    }
}

/// One damaged row must not stop the indexing of all others, or fail every search.
pub(super) fn skip_damaged<T>(opened: Result<T>) -> Option<T> {
    opened.inspect_err(|_| telemetry::count_drop("search")).ok()
}

/// A record whose texts are read, and what becomes of them.
pub(super) struct Reader<'a, T> {
    pub(super) id: &'a str,
    pub(super) key: &'a Key,
    pub(super) state: &'a mut T,
}

/// Reads the texts of records of one kind. With `parts`, it reads only the records' own rows and the rows with
/// these ids.
pub(super) async fn read_texts<T: Send>(
    desk: &Desk,
    db: &mut Db,
    kind: Kind,
    mut readers: Vec<Reader<'_, T>>,
    parts: Option<&[&str]>,
    add: &(dyn Fn(&mut T, Text) + Sync),
) -> Result<()> {
    readers.sort_by_key(|reader| reader.id);
    let records = Vec::from_iter(readers.iter().map(|reader| reader.id));
    for source in desk.app.all::<Source>().iter().filter(|source| source.kind == kind) {
        let (column, order, ids) = match parts.filter(|_| source.record != "id") {
            Some(parts) => ("id", "id", parts),
            None => (source.record, source.order, records.as_slice()),
        };
        if ids.is_empty() || records.is_empty() {
            continue;
        }
        let mut args = Vec::new();
        let list = bind_list(&mut args, ids.iter().copied());
        let sql = format!(
            "{} AND {column} IN ({list}) ORDER BY {column}, {order} LIMIT {ROWS_AT_ONCE} OFFSET ${}",
            source.select,
            args.len() + 1
        );
        for offset in (0_i64..).step_by(ROWS_AT_ONCE) {
            let rows: Vec<Row> = db.all(&sql, [args.clone(), vec![offset.into()]].concat()).await?;
            for row in &rows {
                let index = records.binary_search(&row.record_id.as_str()).ok();
                let Some(reader) = index.and_then(|index| readers.get_mut(index)) else { continue };
                let texts = skip_damaged((source.read)(row, reader.key)).into_iter().flatten();
                texts.for_each(|text| add(reader.state, text));
            }
            if rows.len() < ROWS_AT_ONCE {
                break;
            }
        }
    }
    Ok(())
}
