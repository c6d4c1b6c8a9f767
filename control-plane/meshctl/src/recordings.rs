//! `meshctl recordings`: reads recording stores directly, so audio and keys never pass through a node.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};
use mesh_storage::recordings::{Opened, RecordingEntry, Store};
use mesh_storage::seal::{PrivateKey, UnsealError};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note, or_dash};
use meshctl_host::connection::Connection;
use proto::control::apps_client::AppsClient;
use proto::control::{Domain, ListRequest};
use proto::id::CallId;
use proto::recording::{Gap, RecordingId};
use serde_json::{Value, json};

/// The first of these that is installed plays.
const PLAYERS: [&str; 3] =
    ["play -q -t wav -", "aplay -q -", "ffplay -v error -nodisp -autoexit -"];

#[derive(Subcommand)]
pub(crate) enum Recording {
    /// Generate a key pair for a recording store: FILE (private) and FILE.pub
    Keygen {
        /// Private key file to create
        file: PathBuf,
    },
    /// List recordings, oldest first; needs no key
    List {
        /// Only this call, by call id or CallSid
        #[arg(long, value_name = "ID", value_parser = parse_call)]
        call: Option<CallId>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Download a recording as a WAV file, merged from all nodes that recorded it
    #[command(alias = "get")]
    Download {
        #[command(flatten)]
        one: RecordingArgs,
        /// File to create; "-" for standard output [default: ID.wav]
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
    },
    /// Play a recording without writing it to disk
    Play {
        #[command(flatten)]
        one: RecordingArgs,
        /// Command that plays WAV from standard input [default: play, aplay or ffplay]
        #[arg(long, value_name = "COMMAND")]
        player: Option<String>,
    },
    /// Show a recording's parts and gaps; exits 1 if a part was altered or the end is missing
    Verify(RecordingArgs),
}

#[derive(Args)]
pub(crate) struct Scope {
    /// Search only this recording store [default: all]
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Search this storage location without contacting a control node
    #[arg(long, value_name = "DIR|s3://…", conflicts_with = "domain")]
    place: Option<String>,
    /// Search only this tenant's recordings, which is faster
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
}

#[derive(Args)]
pub(crate) struct RecordingArgs {
    /// Recording id: RE followed by 32 digits
    id: RecordingId,
    /// Private key of the recording store; repeat it if the key was rotated
    #[arg(long, value_name = "FILE", required = true)]
    private_key: Vec<PathBuf>,
    #[command(flatten)]
    scope: Scope,
}

fn parse_call(text: &str) -> Result<CallId, &'static str> {
    let call = CallId::parse(text).or_else(|| CallId::parse(text.strip_prefix("CA")?));
    call.ok_or("expected 32 hexadecimal digits, with or without CA before them")
}

pub(crate) async fn run(
    command: Recording,
    connection: &Connection,
    printer: &Printer,
) -> Result<()> {
    match command {
        Recording::Keygen { file } => make_keys(&file, printer),
        Recording::List { call, scope } => {
            let mut all = Vec::new();
            for place in scope.places(connection).await? {
                all.extend(Store::open(&place)?.list(scope.tenant.as_deref()).await?);
            }
            all.retain(|listed| call.is_none_or(|call| listed.call == call));
            all.sort_by_key(|listed| listed.id);
            print_list(&all, printer)
        }
        Recording::Download { one, to } => {
            let to = to.unwrap_or_else(|| format!("{}.wav", one.id).into());
            one.fetch(connection).await?.save(&to, printer)
        }
        Recording::Play { one, player } => one.fetch(connection).await?.play(player.as_deref()),
        Recording::Verify(one) => one.fetch(connection).await?.verify(printer),
    }
}

/// Deletes the recordings of these calls in all domains, and says how many there were.
pub(crate) async fn erase(mesh: &Mesh, calls: &BTreeSet<String>, dry_run: bool) -> Result<usize> {
    let places: BTreeSet<String> = list_domains(mesh).await?.into_iter().map(|d| d.place).collect();
    let mut count = 0;
    let mut outcome = Ok(());
    for place in places {
        let store = Store::open(&place)?;
        let mut found = store.list(None).await?;
        found.retain(|listed| calls.contains(&listed.call.to_string()));
        count += found.len();
        if dry_run {
            continue;
        }
        // A backup may have recordings that the store no longer has.
        let noted = store.list_as_erased(&Vec::from_iter(calls.iter().map(String::as_str))).await;
        for listed in &found {
            store.delete(listed).await?;
        }
        // Nobody needs to be able to write a store that has nothing to delete.
        if !found.is_empty() {
            outcome = outcome.and(noted);
        }
    }
    outcome.map(|()| count)
}

/// Leaves out the store that `up` has prepared if this user cannot read it here, as long as no app records there.
async fn list_domains(mesh: &Mesh) -> Result<Vec<Domain>> {
    let ask = async |channel, request| AppsClient::new(channel).list_domains(request).await;
    let mut domains = mesh.call(ListRequest::default(), ask).await?.domains;
    let is_unreadable = |it: &Domain| {
        it.domain_id.ends_with("-recordings")
            && it.place.starts_with('/')
            && it.place.ends_with("/recordings")
            && Path::new(&it.place).read_dir().is_err()
    };
    if domains.iter().any(is_unreadable)
        && let Ok(apps) = meshctl_client::apps::list(mesh).await
    {
        let is_left_out =
            |it: &Domain| is_unreadable(it) && apps.iter().all(|app| app.domain_id != it.domain_id);
        for Domain { place, .. } in domains.iter().filter(|it| is_left_out(it)) {
            note(&format!("{place} is left out: it cannot be read here, and no app records there"));
        }
        domains.retain(|it| !is_left_out(it));
    }
    Ok(domains)
}

fn make_keys(file: &Path, printer: &Printer) -> Result<()> {
    let id = PrivateKey::create(file)?.public().id().to_string();
    let public = PrivateKey::public_path(file);
    let sentence = format!(
        "key {id} is in {}. Keep a copy: nothing else opens the recordings. Next:\n  \
         meshctl domains put NAME --place DIR --public-key {}",
        file.display(),
        public.display()
    );
    printer.done(&json!({ "key_id": id, "private_key": file, "public_key": public }), &sentence)
}

impl Scope {
    async fn places(&self, connection: &Connection) -> Result<BTreeSet<String>> {
        if let Some(place) = &self.place {
            return Ok([place.clone()].into());
        }
        let mut domains = list_domains(&meshctl_host::connection::open(connection)?).await?;
        if let Some(name) = &self.domain {
            domains.retain(|domain| domain.domain_id == *name);
            ensure!(!domains.is_empty(), "there is no domain {name}: see meshctl domains list");
        }
        Ok(domains.into_iter().map(|domain| domain.place).collect())
    }
}

impl RecordingArgs {
    async fn fetch(&self, connection: &Connection) -> Result<Download> {
        let keys = self.private_key.iter().map(|path| PrivateKey::read(path));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        // An operator may have the rights to one domain only.
        let mut unread = String::new();
        for place in self.scope.places(connection).await? {
            match self.find(&place).await {
                Ok(Some(listed)) => {
                    let opened = Store::open(&place)?.read(&listed, &keys).await?;
                    return Ok(Download { listed, opened });
                }
                Ok(None) => {}
                Err(error) => unread += &format!("; {error:#}"),
            }
        }
        bail!("{} was not found; a recording is stored when it has ended{unread}", self.id)
    }

    async fn find(&self, place: &str) -> Result<Option<RecordingEntry>> {
        let store = Store::open(place)?;
        match &self.scope.tenant {
            Some(tenant) => store.find(tenant, self.id).await,
            None => Ok(store.list(None).await?.into_iter().find(|listed| listed.id == self.id)),
        }
    }
}

fn seconds(ms: u32) -> String {
    format!("{:.2} s", f64::from(ms) / 1_000.0)
}

fn print_list(all: &[RecordingEntry], printer: &Printer) -> Result<()> {
    let mut documents = Vec::new();
    let mut rows = Vec::new();
    for RecordingEntry { id, tenant, call, length_ms, parts, .. } in all {
        let mut nodes: Vec<&str> = parts.iter().map(|part| part.node.as_str()).collect();
        nodes.dedup();
        let began = id.began().to_string();
        let id = id.to_string();
        let call = call.to_string();
        documents.push(json!({
            "id": id, "began": began, "length_ms": length_ms, "tenant": tenant, "call_id": call,
            "recorders": nodes,
        }));
        let length = length_ms.map_or_else(|| "no end".into(), seconds);
        rows.push(vec![id, began, length, or_dash(tenant), call, nodes.join(",")]);
    }
    printer.list(
        &documents,
        &["RECORDING", "BEGAN", "LENGTH", "TENANT", "CALL", "RECORDERS"],
        &rows,
    )
}

struct Download {
    listed: RecordingEntry,
    opened: Opened,
}

fn state(fault: Option<UnsealError>) -> &'static str {
    match fault {
        None => "intact",
        Some(UnsealError::Cut) => "cut",
        Some(UnsealError::OtherKey(_)) => "other_key",
        Some(UnsealError::Changed | UnsealError::NotSealed) => "changed",
    }
}

impl Download {
    fn document(&self) -> Value {
        let Opened { merged, faults } = &self.opened;
        let parts = self.listed.parts.iter().zip(faults).map(|(part, fault)| {
            json!({ "name": part.name, "node": part.node, "from_ms": part.from_ms, "state": state(*fault) })
        });
        let gaps = merged.gaps.iter().map(|Gap { from_ms, to_ms, channel, cause }| {
            json!({ "from_ms": from_ms, "to_ms": to_ms, "channel": channel, "cause": cause.label() })
        });
        json!({
            "id": self.listed.id.to_string(), "length_ms": merged.length_ms,
            "channels": merged.format.channels, "has_end": merged.has_end,
            "parts": parts.collect::<Value>(), "gaps": gaps.collect::<Value>(),
        })
    }

    /// Returns the problems other than gaps, which are marked separately.
    fn complaints(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        for (part, fault) in self.listed.parts.iter().zip(&self.opened.faults) {
            let fault = fault.filter(|fault| *fault != UnsealError::Cut);
            complaints.extend(fault.map(|fault| format!("{}: {fault}", part.name)));
        }
        if !self.opened.merged.has_end {
            complaints.push("no recorder has stored its end: the call may have been longer".into());
        }
        complaints
    }

    fn summary(&self) -> String {
        let merged = &self.opened.merged;
        format!("{}, gaps: {}", seconds(merged.length_ms), merged.gaps.len())
    }

    fn verify(&self, printer: &Printer) -> Result<()> {
        let mut lines = vec![format!("{}: {}", self.listed.id, self.summary())];
        for (part, fault) in self.listed.parts.iter().zip(&self.opened.faults) {
            let from = seconds(part.from_ms);
            lines.push(format!("  part of {} from {from}: {}", part.node, state(*fault)));
        }
        for &Gap { from_ms, to_ms, channel, cause } in &self.opened.merged.gaps {
            let (from, to) = (seconds(from_ms), seconds(to_ms));
            lines
                .push(format!("  gap in channel {channel} from {from} to {to}: {}", cause.label()));
        }
        printer.done(&self.document(), &lines.join("\n"))?;
        let complaints = self.complaints();
        ensure!(complaints.is_empty(), "{}", complaints.join("; "));
        Ok(())
    }

    fn save(&self, to: &Path, printer: &Printer) -> Result<()> {
        self.complaints().iter().for_each(|complaint| note(complaint));
        let wav = self.opened.merged.to_wav();
        if to == Path::new("-") {
            return printer.raw(&wav);
        }
        let file = File::options().write(true).create_new(true).mode(0o600).open(to);
        let written = file.and_then(|mut file| file.write_all(&wav));
        written
            .with_context(|| format!("cannot write {}: name a new file with --to", to.display()))?;
        printer.done(&self.document(), &format!("{}: {}", to.display(), self.summary()))
    }

    fn play(&self, chosen: Option<&str>) -> Result<()> {
        self.complaints().iter().for_each(|complaint| note(complaint));
        for player in chosen.map_or(PLAYERS.to_vec(), |chosen| vec![chosen]) {
            let mut words = player.split_whitespace();
            let mut command = Command::new(words.next().unwrap_or_default());
            let mut child = match command.args(words).stdin(Stdio::piped()).spawn() {
                Err(error) if error.kind() == ErrorKind::NotFound && chosen.is_none() => continue,
                child => child.with_context(|| format!("cannot start {player}"))?,
            };
            // A player may stop reading early; its exit code says whether that is a failure.
            let _ =
                child.stdin.take().map(|mut input| input.write_all(&self.opened.merged.to_wav()));
            ensure!(child.wait()?.success(), "{player} failed: name another with --player");
            return Ok(());
        }
        bail!("no audio player was found: install sox, or specify one with --player")
    }
}
