//! What the user says about a file, in a query or on the command line.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::error::{check_country, invalid};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::words::{excerpt, fold};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};

#[derive(Clone, Default, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// Country of numbers without a country code, such as DE [default: that of the settings]
    #[arg(long)]
    pub country: Option<String>,
    /// Numbers that begin with neither + nor 0 have their country code (true), or are national (false)
    #[arg(long, value_name = "BOOL")]
    pub without_plus: Option<bool>,
    /// Encoding of a file that is not Unicode, such as gbk [default: the usual one of the country]
    #[arg(long)]
    pub encoding: Option<String>,
    /// Sheet to read, if a workbook has several
    #[arg(long)]
    pub sheet: Option<String>,
    /// Leave out the hidden rows and columns of a workbook (true), or read them (false)
    #[arg(long, value_name = "BOOL")]
    pub skip_hidden: Option<bool>,
    /// Line that names the columns, or 0 if none does [default: detected]
    #[arg(long, value_name = "LINE")]
    pub heading_row: Option<u64>,
    /// Fields of columns, by position or heading, such as 2=phone,Customer=name,ID=ignore
    #[arg(long, value_name = "COLUMN=FIELD,…")]
    pub columns: Option<String>,
    /// Leave out the rows that cannot be read, instead of refusing the file
    #[arg(long)]
    pub skip_bad_rows: bool,
    /// Only check the file and count
    #[arg(long)]
    pub dry_run: bool,
}

impl Options {
    pub async fn with_country(self, desk: &Desk) -> Result<Self> {
        let settings = Settings::load(&mut desk.store.read().await?).await?;
        let country = self.country.as_deref().or(settings.country()).map(str::to_uppercase);
        country.as_deref().map_or(Ok(()), |country| check_country("country", country))?;
        Ok(Self { country, ..self })
    }
}

/// A heading may have line breaks, which nobody types into the option.
fn heading_key(heading: &str) -> String {
    fold(&excerpt(heading, usize::MAX))
}

/// The option `columns`: fields by a position from 1, or by a heading.
pub(super) struct Mapping<F> {
    positions: BTreeMap<usize, F>,
    /// Folded.
    headings: BTreeMap<String, F>,
}

impl<F: Copy + DeserializeOwned> Mapping<F> {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut mapping = Self { positions: BTreeMap::new(), headings: BTreeMap::new() };
        for entry in text.split_terminator(',') {
            let parts = entry.rsplit_once('=');
            let (column, field) =
                parts.ok_or_else(|| invalid("columns", "must be like 2=phone,Customer=name"))?;
            let field = F::deserialize(StrDeserializer::<Error>::new(field.trim()));
            let field = field.map_err(|error| invalid("columns", format!("has an {error}")))?;
            let column = heading_key(column);
            match column.parse() {
                Ok(position) => mapping.positions.entry(position).or_insert(field),
                Err(_) => mapping.headings.entry(column).or_insert(field),
            };
        }
        Ok(mapping)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty() && self.headings.is_empty()
    }

    pub(super) fn at(&self, index: usize) -> Option<F> {
        self.positions.get(&(index + 1)).copied()
    }

    pub(super) fn named(&self, heading: &str) -> Option<F> {
        self.headings.get(&heading_key(heading)).copied()
    }

    pub(super) fn find_missing(&self, headings: &[String]) -> Option<String> {
        let folded = BTreeSet::from_iter(headings.iter().map(|heading| heading_key(heading)));
        let position = self.positions.keys().find(|it| !(1..=headings.len()).contains(*it));
        let heading = self.headings.keys().find(|it| !folded.contains(*it));
        position.map(usize::to_string).or(heading.cloned())
    }
}
