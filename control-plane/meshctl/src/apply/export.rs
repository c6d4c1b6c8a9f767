//! `meshctl export`

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::counted;
use proto::control::{ConfigObject, ListConfigRequest};
use serde_json::{Value, json};

use super::kinds::{self, Definition, LISTS};
use super::source::Fields;

#[derive(Args)]
#[command(after_help = "Example, to put an existing mesh under version control:
  meshctl export --out mesh
  meshctl apply -f mesh/main --take-over

Secrets are left out, and applying the files keeps the stored ones. Objects that you may not read are
left out too.")]
pub(crate) struct Export {
    /// Only the objects of this set
    #[arg(long, value_name = "NAME")]
    set: Option<String>,
    /// The set for objects that are in none yet
    #[arg(long, value_name = "NAME", default_value = "main", conflicts_with = "set", value_parser = set_name)]
    adopt_as: String,
    /// Write DIR/SET/KIND.toml into a new directory [default: print one file]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

fn set_name(text: &str) -> Result<String, &'static str> {
    let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_name = !text.is_empty() && text.chars().all(is_valid);
    is_name.then(|| text.to_owned()).ok_or("use only a-z, 0-9 and -")
}

pub(crate) async fn run(args: Export, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let request = ListConfigRequest { set: args.set.unwrap_or_default(), ..<_>::default() };
    let (mesh, entries) = super::list(request, mesh).await?;
    ensure!(!entries.is_empty(), "there is nothing to export: check --set, and your role");
    let unowned = entries.iter().filter(|entry| entry.set.is_empty()).count();
    let mut sets = BTreeMap::<_, Vec<_>>::new();
    for entry in entries {
        let set = if entry.set.is_empty() { args.adopt_as.clone() } else { entry.set };
        sets.entry(set).or_default().extend(entry.object);
    }
    let path = match &args.out {
        Some(dir) => {
            write_directory(dir, &mesh, sets, printer)?;
            dir.join(&args.adopt_as).display().to_string()
        }
        None => {
            let names = sets.keys().cloned().collect::<Vec<_>>().join(", ");
            ensure!(
                sets.len() == 1,
                "the objects are in the sets {names}: add --out DIR, or --set"
            );
            let (set, objects) = sets.pop_first().unwrap_or_default();
            let mut tables = tables(objects)?;
            let text = to_toml(&mesh, &set, &tables)?;
            tables.extend([("mesh".into(), mesh.into()), ("set".into(), set.into())]);
            printer.done(&tables, text.trim_end())?;
            "FILE".to_owned()
        }
    };
    if unowned > 0 {
        note(&format!(
            "not in any set yet: {}. `meshctl apply -f {path} --take-over` adopts them unchanged as set \
             {}; from then on, removing one from the files deletes it",
            counted(unowned, "object"),
            args.adopt_as
        ));
    }
    Ok(())
}

fn write_directory(
    dir: &Path,
    mesh: &str,
    sets: BTreeMap<String, Vec<ConfigObject>>,
    printer: &Printer,
) -> Result<()> {
    let mut files = BTreeMap::new();
    for (set, objects) in sets {
        let dir = dir.join(set_name(&set).map_err(anyhow::Error::msg)?);
        // Overwriting would lose comments, `expect` rules and references to secrets.
        ensure!(!dir.exists(), "{} exists: export into a new directory", dir.display());
        for (table, entries) in tables(objects)? {
            let path = dir.join(format!("{table}.toml"));
            files.insert(path, to_toml(mesh, &set, &Fields::from_iter([(table, entries)]))?);
        }
    }
    for (path, text) in &files {
        let written =
            fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| fs::write(path, text));
        written.with_context(|| format!("{} cannot be written", path.display()))?;
    }
    let paths: Vec<_> = files.keys().map(|path| path.display().to_string()).collect();
    printer.done(&json!({ "files": paths }), &paths.join("\n"))
}

pub(super) fn tables(objects: Vec<ConfigObject>) -> Result<Fields> {
    let mut tables = Fields::new();
    for object in objects {
        let Definition { table, name, fields } = kinds::write(object)?;
        let empty = if LISTS.contains(&table) { json!([]) } else { json!({}) };
        match tables.entry(table).or_insert(empty) {
            Value::Array(items) => items.push(fields.into()),
            Value::Object(entries) => drop(entries.insert(name, fields.into())),
            _ => {}
        }
    }
    Ok(tables)
}

pub(super) fn to_toml(mesh: &str, set: &str, tables: &Fields) -> Result<String> {
    let head = toml::to_string(&json!({ "mesh": mesh, "set": set }))?;
    Ok(format!("{head}\n{}", toml::to_string(tables)?))
}
