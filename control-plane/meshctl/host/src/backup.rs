//! `meshctl backup`.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use control_plane::archive::Target as Url;
use jiff::{Timestamp, ZonedDateTime};
use mesh_storage::seal::PublicKey;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::Read;
use meshctl_client::{apps, members};
use proto::control::MemberRole;
use rustix::fs::{FlockOperation, flock};
use serde_json::json;

use crate::config::{Host, Layout, Role, Settings};
use crate::connection::{self, Connection};
use crate::recovery::archive::{BACKUP, Writer};
use crate::recovery::contents::Contents;
use crate::recovery::space::{self, Shortage, Space};
use crate::recovery::status::Status;
use crate::recovery::target::{PARTIAL, Target};
use crate::recovery::{DESK_BACKUP, MANIFEST, Manifest, Scratch, erasures, key};
use crate::up::{self, running};

pub(crate) const ENDING: &str = ".backup";
const DESK_PIECE_BYTES: u64 = 8 << 20;
/// The timer may fire while the control node is starting.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(60);
/// `EX_TEMPFAIL`, after which the unit starts `--if-due` again in a minute.
const EXIT_RETRY: u8 = 75;

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl backup --to /mnt/backup
  meshctl up --backup-to s3://acme-backups/voxmesh    every day")]
pub struct Backup {
    /// Directory or s3://BUCKET/PREFIX that gets the new file [default: that of `up --backup-to`]
    #[arg(long, value_name = "DIR|URL")]
    to: Option<String>,
    /// Then delete all but this many of this host's backups there [default: only for `up --backup-to`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// The directory of `up --dir` [default: that of --config]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Only test that the target can be listed and written
    #[arg(long, requires = "to")]
    check: bool,
    /// Copy desk's new erasures and revocations, and take a backup only if today's is missing, as the timer does
    #[arg(long, conflicts_with_all = ["to", "keep"])]
    if_due: bool,
}

pub fn run(args: &Backup, connection: &Connection, printer: &Printer) -> Result<ExitCode> {
    let layout = match &args.dir {
        Some(dir) => Layout { dir: Some(std::path::absolute(dir)?) },
        None => {
            let configured = connection::ca_file(connection).ok().and_then(|ca| Layout::of(&ca));
            configured.or_else(Layout::installed).unwrap_or_default()
        }
    };
    let given =
        args.to.as_deref().map(|to| meshctl_client::backup::target("--to", to)).transpose()?;
    if let Some(url) = given.clone().filter(|_| args.check) {
        return check(&Target::open(url, &layout)?, printer).map(|()| ExitCode::SUCCESS);
    }
    up::check_managed(&layout)?;
    let settings = Settings::load(&layout)?.context(
        "this machine is no host of a mesh: run this on one, or give the --dir of `meshctl up`",
    )?;
    up::check_user(&layout, true)?;
    back_up(&Host { layout, settings }, args, given, printer)
}

fn back_up(host: &Host, args: &Backup, given: Option<Url>, printer: &Printer) -> Result<ExitCode> {
    ensure!(
        host.has_operator(),
        "this host cannot read the mesh's data: back up the first or second host"
    );
    let daily = host.settings.backup.as_ref();
    let usual =
        daily.map(|daily| meshctl_client::backup::target("backup.to", &daily.to)).transpose()?;
    let url = given.or_else(|| usual.clone()).context(
        "--to is required: give a directory or s3://BUCKET/PREFIX, or set one for every day with \
         `meshctl up --backup-to`",
    )?;
    let daily = daily.filter(|_| usual.as_ref() == Some(&url));
    let is_first = daily.is_some_and(|it| Status::load(&host.layout, &it.to).taken_at.is_none());
    // The database of a host that has just joined is still being copied.
    if args.if_due
        && is_first
        && let Err(error) = up::database::await_desk(host)
    {
        note(&format!("the first backup is tried again in a minute: {error:#}"));
        return Ok(ExitCode::from(EXIT_RETRY));
    }
    let lock = lock(&host.layout, !args.if_due, printer)?;
    let mut status = daily.map(|daily| Status::load(&host.layout, &daily.to)).unwrap_or_default();
    let now = ZonedDateTime::now();
    let is_due = lock.is_some() && (!args.if_due || status.is_due(&now));
    let outcome = Target::open(url, &host.layout).and_then(|target| {
        let mut job = Job { host, key: key::ensure(&host.layout)?, target, printer };
        let has_earlier = status.taken_at.is_some();
        // The first backup after a restore must not delete the file that was restored.
        let keep = args.keep.or(daily.filter(|_| has_earlier).map(|daily| daily.keep));
        status.is_on_data_disk =
            job.directory().is_some_and(|dir| space::is_on_data_disk(host, dir));
        if has_earlier && args.if_due {
            job.check_has_backups()?;
        }
        // An erasure that cannot be copied must not also cost the backup.
        let copied = erasures::copy(host, &job.key, &job.target);
        if !is_due {
            return copied.and(if lock.is_some() { job.restore_reserve(&status) } else { Ok(()) });
        }
        if args.if_due {
            // `--backup-keep` may have been lowered to make room.
            job.prune(keep)?;
        }
        job.take_making_room(now.timestamp(), args.if_due, &mut status)?;
        erasures::copy(host, &job.key, &job.target)?;
        job.prune(keep)?;
        let mut backups = job.target.list("")?;
        backups.retain(|name| name.ends_with(ENDING));
        erasures::prune(&host.layout, &job.key, &job.target, &backups)
    });
    status.note_outcome(outcome.as_ref().err(), args.if_due);
    let saved = if daily.is_some() && lock.is_some() { status.save(&host.layout) } else { Ok(()) };
    match outcome.and(saved) {
        Err(error) if args.if_due && status.is_retried_soon() => {
            note(&format!("warning: the backup is tried again in a minute: {error:#}"));
            Ok(ExitCode::from(EXIT_RETRY))
        }
        outcome => outcome.map(|()| ExitCode::SUCCESS),
    }
}

fn check(target: &Target, printer: &Printer) -> Result<()> {
    const PROBE: &str = "voxmesh-probe";
    target.list("")?;
    target.create(PROBE)?.finish().with_context(|| target.failed("written"))?;
    // Credentials that cannot delete still protect the backups; pruning reports it.
    let _kept = target.remove(PROBE);
    printer
        .done(&json!({ "to": target.url.to_string() }), &format!("{} can be written", target.url))
}

/// Returns `None` if another backup is running and this one does not wait.
fn lock(layout: &Layout, waits: bool, printer: &Printer) -> Result<Option<File>> {
    let home = crate::recovery::home(layout);
    let open = || {
        mesh_host::durable::create_dir(&home, 0o700)?;
        File::options().read(true).open(&home)
    };
    let dir = open().with_context(|| format!("{} cannot be created", home.display()))?;
    if flock(&dir, FlockOperation::NonBlockingLockExclusive).is_err() {
        if !waits {
            return Ok(None);
        }
        printer.hint("waiting for the backup that is running");
        flock(&dir, FlockOperation::LockExclusive)?;
    }
    Ok(Some(dir))
}

struct Job<'a> {
    host: &'a Host,
    key: PublicKey,
    target: Target,
    printer: &'a Printer,
}

/// What the mesh says about itself.
struct Survey {
    members: Vec<String>,
    other_pops: Vec<String>,
    stores: Vec<String>,
}

impl Job<'_> {
    /// What follows the time in the names of this host's backups.
    fn suffix(&self) -> String {
        format!("Z-{}-{}{ENDING}", self.host.settings.id, self.key.id())
    }

    /// Keeps daily backups from filling an empty mount point on this host's own disk.
    fn check_has_backups(&self) -> Result<()> {
        ensure!(
            self.is_default() || self.target.list("")?.iter().any(|name| name.ends_with(ENDING)),
            "{} has none of the earlier backups: mount it, or run `meshctl backup` if you have emptied it",
            self.target.url
        );
        Ok(())
    }

    fn directory(&self) -> Option<&Path> {
        if let Url::Directory(dir) = &self.target.url { Some(dir) } else { None }
    }

    fn is_default(&self) -> bool {
        self.target.url.to_string() == crate::recovery::default_target(&self.host.layout)
    }

    /// Deletes backups of the default directory while calls and desk have less than their reserve.
    fn restore_reserve(&self, status: &Status) -> Result<()> {
        let is_short = || {
            let space = self.directory().and_then(Space::of).filter(|_| status.is_on_data_disk);
            space.is_some_and(|space| space.check(0, space.reserve(true)).is_err())
        };
        while is_short() && self.remove_oldest(status)? {}
        Ok(())
    }

    /// Deletes one only in the default directory, and never the last or one that was just restored.
    fn remove_oldest(&self, status: &Status) -> Result<bool> {
        if !self.is_default() || status.taken_at.is_none() {
            return Ok(false);
        }
        let own = self.list_own()?;
        let [oldest, _, ..] = own.as_slice() else { return Ok(false) };
        self.target.remove(oldest)?;
        note(&format!("deleted {}/{oldest}, because the disk is short of space", self.target.url));
        Ok(true)
    }

    fn take_making_room(
        &mut self,
        now: Timestamp,
        is_scheduled: bool,
        status: &mut Status,
    ) -> Result<()> {
        loop {
            let outcome = self.take_if_it_fits(now, is_scheduled, status);
            if !(outcome.as_ref().is_err_and(space::is_lacking) && self.remove_oldest(status)?) {
                return outcome;
            }
            status.shortage = None;
        }
    }

    /// Only a scheduled backup trusts the earlier attempts, which are outdated once the operator has deleted data.
    fn take_if_it_fits(
        &mut self,
        now: Timestamp,
        is_scheduled: bool,
        status: &mut Status,
    ) -> Result<()> {
        let suffix = self.suffix();
        let is_partial = |name: &&String| name.contains(&suffix) && name.ends_with(PARTIAL);
        self.target
            .list("")?
            .iter()
            .filter(is_partial)
            .try_for_each(|name| self.target.remove(name))?;
        let space = self.directory().and_then(Space::of);
        let reserve =
            space.filter(|_| status.is_on_data_disk).map_or(0, |it| it.reserve(is_scheduled));
        self.target.reserve = reserve;
        let needed = if is_scheduled { status.needed_bytes } else { 0 };
        let skipped = || format!("the backup to {} was skipped", self.target.url);
        space.map_or(Ok(()), |space| space.check(needed, reserve)).with_context(skipped)?;
        if let Some(shortage) = status.shortage.as_ref().filter(|_| is_scheduled) {
            shortage.check(now.as_second(), self.available_mib()).with_context(skipped)?;
        }
        let taken = erasures::copy_during(self.host, &self.target.url, || self.take(now));
        status.shortage =
            taken.as_ref().err().filter(|it| space::is_lacking(it)).map(|error| Shortage {
                at: Timestamp::now().as_second(),
                available_mib: self.available_mib(),
                reason: format!("{error:#}"),
            });
        let name = taken?;
        let file = self.directory().and_then(|dir| dir.join(name).metadata().ok());
        status.needed_bytes = file.map_or(0, |file| file.len());
        status.taken_at = Some(now.as_second());
        Ok(())
    }

    /// Returns the room in the target, of which a bucket reports none, and in the scratch directory.
    fn available_mib(&self) -> [u64; 2] {
        let target = self.directory().and_then(Space::of);
        let scratch = Space::of(&crate::recovery::home(&self.host.layout));
        [
            target.map_or(0, |space| space.available_mib(self.target.reserve)),
            scratch.map_or(0, |space| space.available_mib(0)),
        ]
    }

    /// Returns the name of the file.
    fn take(&self, now: Timestamp) -> Result<String> {
        let Self { host, target, printer, .. } = self;
        let suffix = self.suffix();
        let scratch = Scratch::new(&host.layout, "new")?;
        let tables = scratch.0.join("mesh");
        let survey = meshctl_client::mesh::local_runtime()?.block_on(self.fetch_mesh(&tables))?;
        let mut contents = Contents::find(host, &survey.stores, self.directory())?;
        let elsewhere =
            survey.other_pops.iter().map(|pop| format!("the keys, CDRs and files of {pop}"));
        contents.left_out.extend(elsewhere);
        let ca_key =
            "the CA key, so only a backup of the first or second host can rebuild the mesh";
        contents.left_out.extend((!host.has(Role::Signer)).then(|| ca_key.into()));
        let lacks_desk = host.settings.has_centre() && !host.has(Role::Desk);
        contents.left_out.extend(lacks_desk.then(|| "desk, which runs elsewhere".into()));

        let name = format!("{}{suffix}", now.strftime("%Y%m%dT%H%M%S"));
        let file = format!("{}/{name}", target.url);
        printer.hint(&format!("writing {file}"));
        let mut writer = Writer::new(target.create(&name)?, BACKUP, &self.key, printer)?;
        // Not sooner: a new store starts a copy, whose success would hide that this backup has failed.
        erasures::remember_stores(&host.layout, &survey.stores)?;
        let failed = || format!("the backup to {} failed", target.url);
        contents.add_tree(&mut writer, Path::new("mesh"), &tables).with_context(failed)?;
        // Recordings come after the database that names them.
        if host.has(Role::Desk) {
            self.add_desk(&mut writer, &scratch.0.join("desk.log")).with_context(failed)?;
        }
        contents.write(&mut writer).with_context(failed)?;
        let manifest = Manifest {
            version: env!("CARGO_PKG_VERSION").into(),
            taken_at: now.strftime("%F %T UTC").to_string(),
            host: (*host).clone(),
            members: survey.members,
            other_pops: survey.other_pops,
            others: contents.others,
            left_out: contents.left_out,
        };
        let (files, bytes) = (writer.progress.files, writer.progress.bytes);
        let mut text = format!("{file}: {}, sealed", writer.progress.describe());
        let end = || {
            writer.add_bytes(MANIFEST, &serde_json::to_vec_pretty(&manifest)?)?;
            writer.finish(&host.tls_files(None))?.finish()
        };
        end().with_context(|| target.failed("written"))?;

        text += &crate::recovery::list_left_out(&manifest.left_out);
        text.extend(key::reminder(&host.layout).map(|reminder| format!("\n{reminder}")));
        let document = json!({
            "file": file, "files": files, "bytes": bytes, "key": self.key.id().to_string(),
            "left_out": manifest.left_out,
        });
        printer.done(&document, &text).map(|()| name)
    }

    async fn fetch_mesh(&self, tables: &Path) -> Result<Survey> {
        let host = self.host;
        host.issue(None)?;
        let mesh = Mesh::new(&host.endpoints(), host.tls_files(None), CONTROL_TIMEOUT)?;
        let mut members = members::list(Read::default(), &mesh).await?.members;
        members.retain(|member| member.role() != MemberRole::Removed);
        let members = members.into_iter().map(|member| member.address).collect();
        let domains = apps::list_domains(Read::default(), &mesh).await?;
        let stores = domains.into_iter().map(|domain| domain.place).collect();
        let pops =
            meshctl_client::survey::members(&mesh).await?.pops.into_iter().filter_map(|it| it.pop);
        let is_own = |id: &String| host.roles().any(|role| host.settings.pop_id(role) == *id);
        let other_pops = pops.map(|pop| pop.pop_id).filter(|id| !is_own(id)).collect();
        meshctl_client::backup::download(&tables.display().to_string(), None, &mesh).await?;
        Ok(Survey { members, other_pops, stores })
    }

    fn add_desk(&self, writer: &mut Writer<'_, impl Write>, log: &Path) -> Result<()> {
        let layout = &self.host.layout;
        // A newer desk would upgrade the database, before the backup and under the running one.
        let old = running::find(layout, Role::Desk).and_then(|desk| desk.replaced_program());
        let program = old.map_or_else(|| Layout::program(Role::Desk), Ok)?;
        let mut command = running::command(layout, Role::Desk, &program)?;
        command.arg("--config").arg(layout.config(Role::Desk)).args(["backup", "-"]);
        let desk = command.stdout(Stdio::piped()).stderr(File::create(log)?).spawn();
        let mut desk = desk.context("desk cannot be run")?;
        let mut output = desk.stdout.take().context("desk has no output")?;
        let mut copy = || {
            let mut piece = Vec::new();
            while io::copy(&mut (&mut output).take(DESK_PIECE_BYTES), &mut piece)? > 0 {
                writer.add_bytes(DESK_BACKUP, &piece)?;
                piece.clear();
            }
            anyhow::Ok(())
        };
        let copied = copy();
        drop(output);
        let status = desk.wait()?;
        copied?;
        let log = meshctl_client::text::read(log).unwrap_or_default();
        ensure!(status.success(), "{}", log.lines().next_back().unwrap_or("desk was killed"));
        Ok(())
    }

    fn prune(&self, keep: Option<u16>) -> Result<()> {
        let Some(keep) = keep else { return Ok(()) };
        let own = self.list_own()?;
        own.iter().rev().skip(keep.max(1).into()).try_for_each(|name| self.target.remove(name))
    }

    /// Returns the names of this host's backups, oldest first.
    fn list_own(&self) -> Result<Vec<String>> {
        let suffix = self.suffix();
        let mut names = self.target.list("")?;
        names.retain(|name| name.ends_with(&suffix));
        Ok(names)
    }
}
