//! The files of one set.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Error, Result, bail, ensure};
use meshctl_client::refusal::Refusal;
use proto::control::ConfigObject;
use serde_json::{Value, json};

use super::expect::Rule;
use super::kinds::{self, LISTS};
use super::secrets::Secrets;
use super::source::{Mistake, Source, split_key, typed, unknown_key};

const FILES_MAX: usize = 100_000;
/// Also ends a loop of symbolic links.
const DEPTH_MAX: usize = 8;

/// A value, and where it is written.
pub(super) struct Located<T> {
    pub(super) value: T,
    source: usize,
    key: Vec<String>,
}

#[derive(Default)]
pub(super) struct Files {
    sources: Vec<Source>,
    /// The values of `mesh` and `set`.
    names: BTreeMap<String, Located<String>>,
    /// The objects by key, with their secrets.
    pub(super) objects: BTreeMap<String, Located<ConfigObject>>,
    pub(super) rules: Vec<Located<Rule>>,
    pub(super) lacks_secrets: bool,
}

impl Files {
    pub(super) fn read(paths: &[PathBuf], lacks_secrets: bool) -> Result<Self> {
        let mut found = Vec::new();
        for path in paths {
            let before = found.len();
            find(path, 0, &mut found)?;
            ensure!(found.len() > before, "{} has no .toml or .json file", path.display());
        }
        let mut files = Self { lacks_secrets, ..Self::default() };
        found.iter().try_for_each(|path| files.add_file(path))?;
        for (key, example) in [("mesh", "the name of the mesh"), ("set", "a name for these files")]
        {
            let fix = format!("begin one with {key} = \"NAME\", which is {example}");
            ensure!(files.names.contains_key(key), "no file has the key {key}: {fix}");
        }
        Ok(files)
    }

    /// Returns the value of `mesh` or `set`.
    pub(super) fn name(&self, key: &str) -> String {
        self.names.get(key).map(|name| name.value.clone()).unwrap_or_default()
    }

    fn add_file(&mut self, path: &Path) -> Result<()> {
        let source = Source::read(path)?;
        let tables = source.parse()?;
        // It may have been truncated, and its objects would be deleted.
        ensure!(!tables.is_empty(), "{} defines nothing: restore it, or remove it", path.display());
        self.sources.push(source);
        let secrets =
            Secrets { dir: path.parent().unwrap_or(path), is_skipped: self.lacks_secrets };
        for (table, value) in tables {
            let added = self.add_table(&table, value, &secrets);
            if let (Err(mistake), Some(source)) = (added, self.sources.last()) {
                return Err(source.blame(&mistake));
            }
        }
        Ok(())
    }

    fn add_table(
        &mut self,
        table: &str,
        value: Value,
        secrets: &Secrets<'_>,
    ) -> Result<(), Mistake> {
        let known: Vec<_> = ["mesh", "set", "expect"].into_iter().chain(kinds::tables()).collect();
        let is_list = table == "expect" || LISTS.contains(&table);
        let entries: Vec<_> = match value {
            _ if !known.contains(&table) => return Err(unknown_key(table, &known)),
            value if ["mesh", "set"].contains(&table) => {
                return self.add_name(table, value).map_err(|why| why.under(table));
            }
            Value::Array(items) if is_list => {
                (0..).map(|at: u32| at.to_string()).zip(items).collect()
            }
            Value::Object(entries) if !is_list => entries.into_iter().collect(),
            _ if is_list => {
                return Err(Mistake::new(table, format!("must be a list: write [[{table}]]")));
            }
            _ => return Err(Mistake::new(table, format!("must be a table: write [{table}.NAME]"))),
        };
        entries.into_iter().try_for_each(|(name, entry)| {
            let added = self.add_entry(table, &name, entry, secrets);
            added.map_err(|why| why.under(&name).under(table))
        })
    }

    fn here<T>(&self, value: T, key: &[&str]) -> Located<T> {
        let key = key.iter().map(|part| (*part).to_owned()).collect();
        Located { value, source: self.sources.len().saturating_sub(1), key }
    }

    fn add_name(&mut self, key: &str, value: Value) -> Result<(), Mistake> {
        let name: String = typed(value)?;
        let why = match self.names.get(key) {
            _ if name.is_empty() => "is empty".to_owned(),
            Some(other) if other.value != name => format!(
                "is {name:?}, but {:?} at {}: give the files of only one set",
                other.value,
                self.locate(other, "")
            ),
            _ => {
                self.names.insert(key.to_owned(), self.here(name, &[key]));
                return Ok(());
            }
        };
        Err(Mistake::new("", why))
    }

    fn add_entry(
        &mut self,
        table: &str,
        name: &str,
        entry: Value,
        secrets: &Secrets<'_>,
    ) -> Result<(), Mistake> {
        if table == "expect" {
            self.rules.push(self.here(Rule::read(entry)?, &[table, name]));
            return Ok(());
        }
        let object = kinds::read(table, name, entry, secrets)?;
        let key = control_core::config::key(&object);
        if let Some(first) = self.objects.get(&key) {
            let first = self.locate(first, "");
            return Err(Mistake::new("", format!("is also defined at {first}: remove one")));
        }
        self.objects.insert(key, self.here(object, &[table, name]));
        Ok(())
    }

    /// Returns `FILE:LINE` of a value, or of one of its fields.
    pub(super) fn locate<T>(&self, located: &Located<T>, field: &str) -> String {
        let key = [located.key.clone(), split_key(field)].concat();
        self.sources.get(located.source).map(|source| source.locate(&key)).unwrap_or_default()
    }

    /// Adds the file and line to a node's refusal.
    pub(super) fn blame(&self, error: Error) -> Error {
        let refusal = json!(error.downcast_ref::<Refusal>());
        let fact = |pointer: &str| refusal.pointer(pointer)?.as_str();
        let field = fact("/metadata/field").or(fact("/fields/0")).unwrap_or_default();
        let place = match fact("/metadata/subject") {
            Some(key) => self.objects.get(key).map(|object| self.locate(object, field)),
            None => self.names.get(field).map(|name| self.locate(name, "")),
        };
        place.into_iter().fold(error, Error::context)
    }
}

/// Adds a file, or the files below a directory that are not hidden.
fn find(path: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
    let name = path.display();
    if !path.is_dir() {
        match path.extension().map(|end| end.to_string_lossy().to_lowercase()).as_deref() {
            Some("yaml" | "yml") => bail!("{name} is YAML: convert it to TOML or JSON, or move it"),
            Some("toml" | "json") => found.push(path.to_owned()),
            _ if depth == 0 => found.push(path.to_owned()),
            _ => {}
        }
        ensure!(found.len() <= FILES_MAX, "there are more than {FILES_MAX} files: join some");
        return Ok(());
    }
    ensure!(depth < DEPTH_MAX, "{name} is more than {DEPTH_MAX} directories deep");
    let entries = fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut entries = entries.with_context(|| format!("{name} cannot be read"))?;
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    entries.sort_by_key(fs::DirEntry::file_name);
    entries.iter().try_for_each(|entry| find(&entry.path(), depth + 1, found))
}
