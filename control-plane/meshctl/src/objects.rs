//! `meshctl KIND put|get|list|delete` for every kind of replicated object.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use control_core::object::{self, COLLECTIONS, Collection};
use mesh_formats::json::{self, Fields};
use meshctl_client::mesh::Mesh;
use meshctl_client::objects::{fetch, find, read_file};
use meshctl_client::review::print_warnings;
use meshctl_client::table::{Layout, Printer, cell, or_dash};
use meshctl_client::values::{Pages, Read};
use meshctl_client::write::{Write, options};
use prost_reflect::DynamicMessage;
use proto::centre::COLLECTION as CENTRES;
use proto::control::objects_client::ObjectsClient;
use proto::control::{AnyObject, DeleteObjectRequest, ListObjectsRequest, ObjectKey};
use serde_json::{Map, Value, json};

use crate::centres::{self, live};

/// A list shows at most this many of a kind's fields, and this many names in a cell.
const COLUMNS_MAX: usize = 7;
const NAMES_MAX: usize = 3;

const SCREENING_EXAMPLE: &str = r#"Example:
  meshctl screenings put screening.toml --tenant acme

with this screening.toml, whose rules only report until they have `enforce = true`:
  [rules]
  calls_per_caller = { action = "challenge" }
  invalid_caller_id = { action = "reject" }"#;

/// A command of any kind in [`nouns`].
pub(crate) struct Objects {
    collection: &'static Collection,
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Create or replace an object from a file
    Put {
        /// TOML or JSON file as `get` prints it, or - for standard input; an etag in it is ignored
        #[arg(value_name = "FILE", required_unless_present = "file")]
        path: Option<PathBuf>,
        /// The same as FILE
        #[arg(long, value_name = "FILE", conflicts_with = "path", hide = true)]
        file: Option<PathBuf>,
        /// The tenant that owns it, unless the file names it
        #[arg(long)]
        tenant: Option<String>,
        /// Write only if the stored one has this etag; 0 if it must not exist
        #[arg(long)]
        etag: Option<String>,
        #[command(flatten)]
        write: Write,
    },
    /// Print an object in the format that `put` accepts
    Get {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        read: Read,
    },
    /// List the objects
    List {
        /// Only those of this tenant
        #[arg(long)]
        tenant: Option<String>,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete an object that nothing refers to
    Delete {
        #[command(flatten)]
        name: Name,
        /// Delete only if the stored one has this etag
        #[arg(long)]
        etag: Option<String>,
        #[command(flatten)]
        write: Write,
    },
    /// Only centres have live state.
    #[command(skip)]
    Show(live::Show),
}

#[derive(Args)]
struct Name {
    /// Its id
    id: Option<String>,
    /// The tenant that owns it
    #[arg(long)]
    tenant: Option<String>,
}

/// Returns the kinds whose commands are generated. A released kind keeps its own flags and output.
pub(crate) fn nouns() -> impl Iterator<Item = &'static Collection> {
    COLLECTIONS.iter().filter(|collection| collection.released.is_none())
}

fn noun_command(collection: &'static Collection) -> Command {
    let mut noun = Verb::augment_subcommands(Command::new(collection.name).alias(collection.noun));
    let has_tenants = collection.has_tenants();
    for verb in ["put", "get", "list", "delete"] {
        noun = noun.mut_subcommand(verb, |command| {
            let command = command.mut_arg("tenant", |tenant| tenant.hide(!has_tenants));
            match verb {
                "put" | "list" => command,
                _ if collection.is_singleton() => command
                    .mut_arg("id", |id| {
                        id.value_name("TENANT")
                            .help("Tenant name")
                            .required_unless_present("tenant")
                    })
                    .mut_arg("tenant", |tenant| tenant.hide(true)),
                _ => command
                    .mut_arg("id", |id| id.required(true))
                    .mut_arg("tenant", |tenant| tenant.required(has_tenants)),
            }
        });
    }
    if collection.name == CENTRES {
        let show = live::Show::augment_args(Command::new("show"));
        let show = show.about("Show the router's node, and the state of queues and agents");
        noun = noun.subcommand(show).mut_subcommand("put", |put| put.after_help(centres::EXAMPLE));
    }
    if collection.name == proto::screening::COLLECTION {
        noun = noun.mut_subcommand("put", |put| put.after_help(SCREENING_EXAMPLE));
    }
    noun.about(collection.about).subcommand_required(true).arg_required_else_help(true)
}

impl Subcommand for Objects {
    fn augment_subcommands(root: Command) -> Command {
        root.subcommands(nouns().map(noun_command))
    }

    fn augment_subcommands_for_update(root: Command) -> Command {
        Self::augment_subcommands(root)
    }

    fn has_subcommand(name: &str) -> bool {
        nouns().any(|collection| collection.name == name)
    }
}

impl FromArgMatches for Objects {
    fn from_arg_matches(root: &ArgMatches) -> Result<Self, clap::Error> {
        let noun =
            root.subcommand().and_then(|(name, verb)| Some((object::collection(name)?, verb)));
        let (collection, verb) =
            noun.ok_or_else(|| clap::Error::new(ErrorKind::InvalidSubcommand))?;
        let verb = match verb.subcommand() {
            Some(("show", show)) => Verb::Show(live::Show::from_arg_matches(show)?),
            _ => Verb::from_arg_matches(verb)?,
        };
        Ok(Self { collection, verb })
    }

    fn update_from_arg_matches(&mut self, root: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(root)?;
        Ok(())
    }
}

pub(crate) async fn run(command: Objects, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Objects { collection, verb } = command;
    let key = |Name { id, tenant }| {
        let tenant = tenant.or_else(|| id.clone().filter(|_| collection.is_singleton()));
        let tenant = tenant.unwrap_or_default();
        ObjectKey { collection: collection.name.into(), id: id.unwrap_or(tenant.clone()), tenant }
    };
    match verb {
        Verb::Put { path, file, tenant, etag, write } => {
            let object = read_file(collection, &path.or(file).unwrap_or_default(), tenant)?;
            store(AnyObject { etag: etag.unwrap_or_default(), ..object }, &write, mesh, printer)
                .await
        }
        Verb::Get { name, read } => {
            let object = fetch(key(name), read, mesh).await?;
            let text = toml::to_string(&json::from_message(&decode(&object)?, Fields::Set))?;
            printer.done(&document(&object)?, text.trim_end())
        }
        Verb::Show(show) => live::show(show, mesh, printer).await,
        Verb::List { tenant, pages, read } => {
            list(collection.name, &tenant.unwrap_or_default(), pages, read, mesh, printer).await
        }
        Verb::Delete { name, etag, write } => {
            delete(key(name), etag.unwrap_or_default(), &write, mesh, printer).await
        }
    }
}

pub(crate) async fn put(
    collection: &str,
    file: &Path,
    etag: String,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let object = read_file(find(collection)?.0, file, None)?;
    store(AnyObject { etag, ..object }, write, mesh, printer).await
}

async fn store(object: AnyObject, write: &Write, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let key = object.key.clone().unwrap_or_default();
    let warnings = match key.collection.as_str() {
        CENTRES => centres::review(&object.body, mesh).await?,
        _ => Vec::new(),
    };
    let (stored, revision) = meshctl_client::objects::put(object, write, mesh).await?;
    let stored = document(&stored)?;
    let sentence = format!("{} stored at revision {revision}", object::describe(&key));
    let warnings = print_warnings(warnings, printer);
    let noun = object::noun(&key);
    printer.done(&json!({ noun: stored, "revision": revision, "warnings": warnings }), &sentence)
}

/// Prints an object of a released kind as a table.
pub(crate) async fn get(key: ObjectKey, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let document = document(&fetch(key, read, mesh).await?)?;
    let rows: Vec<_> = document.iter().map(|(key, value)| vec![key.clone(), cell(value)]).collect();
    printer.list(&document, &["SETTING", "VALUE"], &rows)
}

async fn list(
    collection: &str,
    tenant: &str,
    pages: Pages,
    read: Read,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let (_, descriptor) = find(collection)?;
    let fields = descriptor.fields().filter(|f| f.is_map() || f.kind().as_message().is_none());
    let columns: Vec<_> = fields.take(COLUMNS_MAX).map(|field| field.name().to_owned()).collect();
    let entry = |object: &AnyObject| {
        let document = document(object)?;
        let row = columns.iter().map(|name| summary(document.get(name).unwrap_or(&Value::Null)));
        anyhow::Ok((row.collect::<Vec<_>>(), document))
    };
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListObjectsRequest {
            collection: collection.into(),
            tenant: tenant.into(),
            page_size,
            page_token,
            read: read.options(),
        };
        let ask = async |channel, request| ObjectsClient::new(channel).list(request).await;
        let answer = mesh.call(request, ask).await?;
        let entries = answer.objects.iter().map(entry).collect::<Result<Vec<_>>>()?;
        anyhow::Ok((entries, answer.next_page_token))
    };
    let head: Vec<_> = columns.iter().map(|name| name.replace('_', " ").to_uppercase()).collect();
    let head: Vec<_> = head.iter().map(String::as_str).collect();
    let layout = Layout::<(Vec<String>, Map<String, Value>), _> {
        head: &head,
        row: |(row, _)| row.clone(),
        document: |(_, document)| document.clone(),
    };
    printer.paged(pages, 1_000, layout, fetch).await
}

async fn delete(
    key: ObjectKey,
    etag: String,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let request = DeleteObjectRequest { options: options(write), key: Some(key.clone()), etag };
    let ask = async |channel, request| ObjectsClient::new(channel).delete(request).await;
    let revision = mesh.call(request, ask).await?.header.unwrap_or_default().revision;
    let sentence = format!("{} deleted at revision {revision}", object::describe(&key));
    printer.done(&json!({ "deleted": key.id, "revision": revision }), &sentence)
}

fn decode(object: &AnyObject) -> Result<DynamicMessage> {
    let (_, descriptor) = find(object.key.as_ref().map_or("", |key| &key.collection))?;
    Ok(DynamicMessage::decode(descriptor, object.body.as_slice())?)
}

/// Returns the fields of an object and its etag.
fn document(object: &AnyObject) -> Result<Map<String, Value>> {
    let mut fields = json::from_message(&decode(object)?, Fields::All);
    fields.insert("etag".into(), object.etag.clone().into());
    Ok(fields)
}

/// Formats a list by its items and a map by its keys, or a long one by its length.
fn summary(value: &Value) -> String {
    let names: Vec<_> = match value {
        Value::Array(items) => items.iter().map(cell).collect(),
        Value::Object(entries) => entries.keys().cloned().collect(),
        single => return cell(single),
    };
    if names.len() > NAMES_MAX { format!("({})", names.len()) } else { or_dash(names.join(",")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_message_and_valid_commands() {
        for collection in COLLECTIONS {
            let (_, descriptor) = find(collection.name).unwrap();
            assert!(descriptor.get_field_by_name("etag").is_none(), "{}", collection.name);
            noun_command(collection).debug_assert();
        }
    }

    #[test]
    fn a_generated_noun_parses_its_verbs() {
        let root = Command::new("meshctl").subcommands(COLLECTIONS.iter().map(noun_command));
        let matches = root.get_matches_from(["meshctl", "domains", "delete", "eu", "--etag", "ab"]);
        let Objects { collection, verb } = Objects::from_arg_matches(&matches).unwrap();
        let Verb::Delete { name, etag, .. } = verb else { panic!("another verb") };
        assert_eq!(
            (collection.name, name.id.as_deref(), etag.as_deref()),
            ("domains", Some("eu"), Some("ab"))
        );
    }

    fn read_centre(bytes: &[u8], tenant: Option<&str>) -> Result<AnyObject> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        read_file(find(CENTRES)?.0, file.path(), tenant.map(str::to_owned))
    }

    const CENTRE: &str = r#"trunk = "web"
        blocks = { voice = ["chat"], chat = [] }
        calendars.riyadh.except = [{ days = "2027-09-23" }]
        [queues.empty]
        [queues.support]
        wrap_s = 0
        steps = [{ skills = { "team.riyadh" = 1 } }, {}]
    "#;

    #[test]
    fn a_file_is_read_as_editors_save_it_and_as_get_prints_it() {
        let expected = read_centre(CENTRE.as_bytes(), Some("acme")).unwrap();
        let printed = json::from_message(&decode(&expected).unwrap(), Fields::Set);
        let windows = format!("\u{feff}{}", CENTRE.replace('\n', "\r\n"));
        for bytes in [
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into_bytes(),
            CENTRE.replace("\"team.riyadh\"", "team.riyadh").into_bytes(),
            CENTRE.replace("\"2027-09-23\"", "2027-09-23").into_bytes(),
            toml::to_string(&printed).unwrap().into_bytes(),
            serde_json::to_vec(&document(&expected).unwrap()).unwrap(),
        ] {
            assert_eq!(read_centre(&bytes, Some("acme")).unwrap(), expected);
        }
    }

    #[test]
    fn a_mistake_in_a_file_is_named_by_its_line_or_field() {
        for (old, new, tenant, words) in [
            ("", "", None, "add --tenant"),
            ("trunk", "tenant = 'rival'\ntrunk", Some("acme"), "its tenant is \"rival\""),
            ("= 0", "= ", Some("acme"), "line 6"),
            ("wrap_s", "wrap", Some("acme"), "queues.support.wrap is unknown"),
            ("{}]", "{ afters = 1 }]", Some("acme"), "steps[1].afters is unknown: did you mean"),
            ("= 0", "= '15s'", Some("acme"), "queues.support.wrap_s: invalid type"),
            ("trunk", "channels = {}\ntrunk", Some("acme"), "give only one"),
        ] {
            let error = read_centre(CENTRE.replace(old, new).as_bytes(), tenant).unwrap_err();
            assert!(format!("{error:#}").contains(words), "{error:#}");
        }
    }
}
