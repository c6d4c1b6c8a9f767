//! `meshctl KIND put|get|list|delete` for every kind of replicated object.

mod json;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use control_core::object::{self, COLLECTIONS, Collection};
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use proto::control::objects_client::ObjectsClient;
use proto::control::{
    AnyObject, DeleteObjectRequest, GetObjectRequest, ListObjectsRequest, ObjectKey,
    PutObjectRequest,
};
use serde_json::{Map, Value, json};

use crate::cli::{Pages, Read, Write};
use crate::connect::{Mesh, options};
use crate::table::{Layout, Printer, or_dash};

/// A list shows at most this many of a kind's scalar fields.
const COLUMNS_MAX: usize = 5;

/// A command of any kind in [`nouns`].
pub(crate) struct Objects {
    collection: &'static Collection,
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Create or replace one from a file
    Put {
        /// TOML or JSON file in the format of `get --output json`, or - for standard input; an etag in it is
        /// ignored
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        /// Write only if the stored one has this etag; 0 if it must not exist
        #[arg(long)]
        etag: Option<String>,
        #[command(flatten)]
        write: Write,
    },
    /// Print one; its JSON output is what `put --file` accepts
    Get {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        read: Read,
    },
    /// List them
    List {
        /// Only those of this tenant
        #[arg(long)]
        tenant: Option<String>,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete one that nothing refers to
    Delete {
        #[command(flatten)]
        name: Name,
        /// Delete only if the stored one has this etag
        #[arg(long)]
        etag: Option<String>,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
struct Name {
    /// Its id
    id: String,
    /// The tenant that owns it
    #[arg(long)]
    tenant: Option<String>,
}

/// Returns the kinds whose commands are generated. A released kind keeps its own flags and output.
pub(crate) fn nouns() -> impl Iterator<Item = &'static Collection> {
    COLLECTIONS.iter().filter(|collection| collection.released.is_none())
}

fn noun_command(collection: &'static Collection) -> Command {
    let noun = Verb::augment_subcommands(Command::new(collection.name));
    let noun = noun.about(collection.about).subcommand_required(true).arg_required_else_help(true);
    let has_tenants = collection.has_tenants();
    ["get", "list", "delete"].into_iter().fold(noun, |noun, verb| {
        let is_required = has_tenants && verb != "list";
        noun.mut_subcommand(verb, |verb| {
            verb.mut_arg("tenant", |tenant| tenant.hide(!has_tenants).required(is_required))
        })
    })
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
        Ok(Self { collection, verb: Verb::from_arg_matches(verb)? })
    }

    fn update_from_arg_matches(&mut self, root: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(root)?;
        Ok(())
    }
}

pub(crate) async fn run(command: Objects, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Objects { collection, verb } = command;
    let key = |Name { id, tenant }| ObjectKey {
        collection: collection.name.into(),
        tenant: tenant.unwrap_or_default(),
        id,
    };
    match verb {
        Verb::Put { file, etag, write } => {
            put(collection.name, &file, etag.unwrap_or_default(), &write, mesh, printer).await
        }
        Verb::Get { name, read } => get(key(name), read, mesh, printer).await,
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
    let (collection, descriptor) = find(collection)?;
    let mut fields: Map<String, Value> = crate::docs::read(file)?;
    fields.remove("etag");
    let message = json::to_message(descriptor, &fields);
    let message = message.with_context(|| format!("{} is not valid", file.display()))?;
    let parsed =
        collection.parse(&message.encode_to_vec()).context("the object cannot be encoded")?;
    let name = object::describe(&parsed.key);
    let object = Some(AnyObject { key: Some(parsed.key), body: parsed.body, etag });
    let request = PutObjectRequest { options: options(write), object };
    let ask = async |channel, request| ObjectsClient::new(channel).put(request).await;
    let answer = mesh.call(request, ask).await?;
    let revision = answer.header.unwrap_or_default().revision;
    let stored = document(&answer.object.unwrap_or_default())?;
    let sentence = format!("{name} stored at revision {revision}");
    printer.done(&json!({ collection.noun: stored, "revision": revision }), &sentence)
}

pub(crate) async fn get(key: ObjectKey, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let request = GetObjectRequest { key: Some(key), read: read.options() };
    let ask = async |channel, request| ObjectsClient::new(channel).get(request).await;
    let document = document(&mesh.call(request, ask).await?.object.unwrap_or_default())?;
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
    let is_scalar = |field: &prost_reflect::FieldDescriptor| {
        !field.is_list() && field.kind().as_message().is_none()
    };
    let scalars = descriptor.fields().filter(is_scalar).take(COLUMNS_MAX);
    let columns: Vec<_> = scalars.map(|field| field.name().to_owned()).collect();
    let entry = |object: &AnyObject| {
        let document = document(object)?;
        let row = columns.iter().map(|name| cell(document.get(name).unwrap_or(&Value::Null)));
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

fn find(name: &str) -> Result<(&'static Collection, MessageDescriptor)> {
    let collection = object::collection(name).with_context(|| format!("{name} are unknown"))?;
    Ok((collection, json::descriptor(collection.message)?))
}

/// Returns the fields of an object and its etag.
fn document(object: &AnyObject) -> Result<Map<String, Value>> {
    let (_, descriptor) = find(object.key.as_ref().map_or("", |key| &key.collection))?;
    let mut fields =
        json::from_message(&DynamicMessage::decode(descriptor, object.body.as_slice())?);
    fields.insert("etag".into(), object.etag.clone().into());
    Ok(fields)
}

/// Formats a value on one line.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => or_dash(""),
        Value::String(text) if !text.contains(char::is_control) => or_dash(text),
        other => other.to_string(),
    }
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
        assert_eq!((collection.name, &*name.id, etag.as_deref()), ("domains", "eu", Some("ab")));
    }
}
