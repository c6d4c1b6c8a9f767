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
    /// With it, no other outsourced agent may read the text. If it is empty, none may.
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
    position: i64,
    sealed: String,
    /// Whatever else its source needs.
    pub detail: Option<String>,
}

impl Row {
    pub fn open<T: DeserializeOwned>(&self, key: &Key) -> Result<T> {
        key.open(&self.id, &self.sealed)
    }

    /// For a further sealed column of a row, whose name is part of the seal.
    pub fn open_column<T: DeserializeOwned>(&self, key: &Key, column: &str) -> Result<T> {
        key.open(&format!("{} {column}", self.id), &self.sealed)
    }
}

/// A table with texts that are sealed with the contact's key. Register it with `App::add`.
pub struct Source {
    pub kind: Kind,
    /// A query for the columns of [`Row`], except `position`, that ends in a condition.
    pub select: &'static str,
    /// The column that is selected as `record_id`. It is `id` in the record's own table.
    pub record: &'static str,
    /// The number that follows that column in its index.
    pub position: Option<&'static str>,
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

/// The rows of a source that have one of some ids in a column. Each page is a snapshot of its own, so it
/// continues after the last row: an offset would skip rows once earlier ones are deleted.
struct Pages<'a> {
    source: &'a Source,
    column: &'static str,
    /// Those that may have further rows.
    ids: Vec<&'a str>,
    /// The column, the position and the id of the last row.
    last: Option<(String, i64, String)>,
}

impl<'a> Pages<'a> {
    fn new(source: &'a Source, column: &'static str, ids: &[&'a str]) -> Self {
        Self { source, column, ids: ids.to_vec(), last: None }
    }

    async fn next(&mut self, db: &mut Db) -> Result<Vec<Row>> {
        let column = self.column;
        let position = self.source.position.unwrap_or("CAST(0 AS BIGINT)");
        let select = self.source.select.replacen(' ', &format!(" {position} AS position, "), 1);
        let mut args = Vec::new();
        let mut after = String::new();
        if let Some((value, number, id)) = self.last.take() {
            args.extend([value.into(), number.into(), id.into()]);
            // One comparison of all three would let a planner pass the rows between the ids too.
            after = format!(" AND ({column} <> $1 OR ({position}, id) > ($2, $3))");
        }
        let sql = format!(
            "{select}{after} AND {column} IN ({}) ORDER BY {column}, position, id LIMIT {ROWS_AT_ONCE}",
            bind_list(&mut args, self.ids.iter().copied())
        );
        let rows: Vec<Row> = db.all(&sql, args).await?;
        self.last = rows.get(ROWS_AT_ONCE - 1).map(|row| {
            let value = if column == "id" { &row.id } else { &row.record_id };
            (value.clone(), row.position, row.id.clone())
        });
        self.ids.retain(|id| self.last.as_ref().is_some_and(|(value, ..)| *id >= value.as_str()));
        Ok(rows)
    }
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
        let mut pages = match parts.filter(|_| source.record != "id") {
            Some(parts) => Pages::new(source, "id", parts),
            None => Pages::new(source, source.record, &records),
        };
        while !records.is_empty() && !pages.ids.is_empty() {
            let rows = pages.next(db).await?;
            for row in &rows {
                let index = records.binary_search(&row.record_id.as_str()).ok();
                let Some(reader) = index.and_then(|index| readers.get_mut(index)) else { continue };
                let texts = skip_damaged((source.read)(row, reader.key)).into_iter().flatten();
                texts.for_each(|text| add(reader.state, text));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use desk_platform::store::{Store, args};

    use super::*;

    #[tokio::test]
    async fn a_deletion_between_two_pages_skips_no_other_row() {
        let store = Store::open(&[":memory:".to_owned()]).await.unwrap();
        let mut db = store.write().await.unwrap();
        let lines = ["a", "b", "c"].into_iter().flat_map(|record| {
            (0..300_i64).map(move |line| args![format!("{record}{line}"), record, "", "", line / 7])
        });
        db.insert("entry (id, contact_id, author, body, created_at)", lines.collect())
            .await
            .unwrap();
        let source = Source {
            kind: Kind::Contact,
            select: "SELECT id, contact_id AS record_id, body AS sealed FROM entry WHERE 1 = 1",
            record: "contact_id",
            position: Some("created_at"),
            read: |_, _| Ok(Vec::new()),
        };
        let mut pages = Pages::new(&source, source.record, &["a", "b", "c"]);
        let mut rows = pages.next(&mut db).await.unwrap();
        db.run("DELETE FROM entry WHERE contact_id = 'a'", args![]).await.unwrap();
        rows.extend(pages.next(&mut db).await.unwrap());
        let ids = std::collections::BTreeSet::from_iter(rows.iter().map(|row| &row.id));
        assert_eq!((rows.len(), ids.len(), pages.ids.len()), (900, 900, 0));
    }
}
