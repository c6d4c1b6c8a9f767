//! `meshctl restore`.
//!
//! The whole backup is verified in a private directory before anything else is written. A marker then names
//! it until the end, so that only the same restore may continue on a host that is no longer empty.

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, ValueEnum};
use control_plane::archive::Target as Url;
use control_plane::config::TlsFiles;
use control_plane::rescue::{self, Voters};
use control_plane::wal::Owner;
use mesh_identity::first::public_address;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note};
use proto::id::NodeId;
use serde_json::json;
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table};

use crate::backup::ENDING;
use crate::config::{Certificate, Config, Detected, Host, Layout, Port, Role, Settings};
use crate::connection::Connection;
use crate::recovery::archive::{self, BACKUP, Progress};
use crate::recovery::contents::list;
use crate::recovery::key::RecoveryKey;
use crate::recovery::placement::{merge, merge_with_parents};
use crate::recovery::replay::{self, Replayed};
use crate::recovery::target::Target;
use crate::recovery::{DESK_BACKUP, MANIFEST, Manifest, Scratch, acl, erasures};
use crate::up::{self, Run, running};

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl restore --from /mnt/backup --key recovery.key
  meshctl restore --from s3://acme-backups/voxmesh --key recovery.key --only desk

Nothing is changed until the whole backup is verified. After an interruption, run the same command again.")]
pub struct Restore {
    /// A backup, or the directory or s3://BUCKET/PREFIX whose newest one to take
    #[arg(long, value_name = "FILE|DIR|URL")]
    from: String,
    /// The recovery key that `meshctl up` wrote
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Restore a backup of `up --dir` into DIR
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Restore only this service, on a host of the mesh that is still running
    #[arg(long, value_enum, value_name = "SERVICE", conflicts_with_all = ["name", "address", "public"])]
    only: Option<Only>,
    /// DNS name or IP address at which browsers reach this host [default: the backup's]
    #[arg(long, value_parser = crate::up::flags::name)]
    name: Option<String>,
    /// Local address for calls [default: the backup's if this machine has it, or else detected]
    #[arg(long, value_name = "IP", value_parser = public_address)]
    address: Option<IpAddr>,
    /// Address at which others reach this host, behind NAT or in a container [default: that of the name]
    #[arg(long, value_name = "IP", value_parser = public_address)]
    public: Option<IpAddr>,
    /// Confirm that every host of the old mesh is off, and will be wiped before it starts again
    #[arg(long, conflicts_with = "only")]
    old_hosts_stopped: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Only {
    Desk,
}

pub fn run(args: &Restore, connection: &Connection, printer: &Printer) -> Result<()> {
    let layout = Layout { dir: args.dir.as_deref().map(std::path::absolute).transpose()? };
    up::check_user(&layout, false)?;
    let key = RecoveryKey::read(&args.key, connection.ca.as_deref())?;
    let home = crate::recovery::home(&layout);
    let marker = crate::recovery::restore_marker(&layout);
    if !marker.exists() {
        args.check_empty(&layout)?;
    }
    let (target, name) = choose(&args.from, &key, &layout)?;
    let created = [home.as_path(), layout.root()].into_iter().filter(|dir| !dir.exists());
    let created: Vec<&Path> = created.collect();
    let _lock = up::lock(&layout)?;
    let outcome = Verified::fetch(&target, &name, &key, &layout, printer)
        .and_then(|backup| args.apply(&backup, &layout, &marker, printer));
    for dir in created {
        let _in_use = fs::remove_dir(dir);
    }
    outcome
}

/// Returns the place and the name of the backup that `--from` means.
fn choose(from: &str, key: &RecoveryKey, layout: &Layout) -> Result<(Target, String)> {
    let url = meshctl_client::backup::target("--from", from)?;
    let text = url.to_string();
    let is_file = matches!(&url, Url::Directory(path) if path.is_file()) || text.ends_with(ENDING);
    if let Some((place, name)) = text.rsplit_once('/').filter(|_| is_file) {
        let place = meshctl_client::backup::target("--from", &format!("{place}/"))?;
        return Ok((Target::open(place, layout)?, name.to_owned()));
    }
    let target = Target::open(url, layout)?;
    let mut all = target.list("")?;
    all.retain(|name| name.ends_with(ENDING));
    let newest = all.last().with_context(|| format!("{text} has no backup: check --from"))?;
    let id = key.private.public().id();
    let own: Vec<&String> =
        all.iter().filter(|name| name.ends_with(&format!("{id}{ENDING}"))).collect();
    let last = own.last().with_context(|| {
        format!("--key is the key {id}, which opens no backup in {text}: give the key of {newest}")
    })?;
    let host = |name: &str| name.split_once('-').map(|(_, rest)| rest.to_owned());
    if let Some(other) = own.iter().rfind(|name| host(name) != host(last)) {
        bail!("{text} has backups of several hosts: name one in --from, such as {last} or {other}");
    }
    Ok((target, (*last).clone()))
}

struct Verified {
    file: String,
    statement: String,
    manifest: Manifest,
    replayed: Replayed,
    scratch: Scratch,
}

impl Verified {
    fn fetch(
        target: &Target,
        name: &str,
        key: &RecoveryKey,
        layout: &Layout,
        printer: &Printer,
    ) -> Result<Self> {
        let file = format!("{}/{name}", target.url.to_string().trim_end_matches('/'));
        printer.hint(&format!("verifying {file}"));
        let scratch = Scratch::new(layout, "restore")?;
        let unpack =
            |source| archive::unpack(source, BACKUP, key, &scratch.0, &mut Progress::new(printer));
        let statement = target.read(name).and_then(unpack);
        let statement =
            statement.with_context(|| format!("{file} is refused, and nothing was changed"))?;
        let manifest =
            serde_json::from_slice(&meshctl_client::text::read_bytes(&scratch.0.join(MANIFEST))?)
                .with_context(|| format!("{file} is from a newer Voxmesh: install that version"))?;
        erasures::fetch(target, key, &scratch.0)?;
        let replayed = replay::run(&scratch.0)?;
        Ok(Self { file, statement, manifest, replayed, scratch })
    }

    fn path(&self, entry: impl AsRef<Path>) -> PathBuf {
        self.scratch.0.join(entry)
    }

    fn home(&self, role: Role) -> PathBuf {
        self.path("home").join(role.name())
    }

    /// Two clusters with one CA would each take the other's POPs and calls.
    async fn check_members_are_gone(&self, is_confirmed: bool) -> Result<()> {
        let pem = self.path("root/operator.pem");
        let files = TlsFiles { ca: self.path("root/ca.pem"), cert: pem.clone(), key: pem };
        let mesh = Mesh::new(&self.manifest.members, files, Duration::from_secs(5))?;
        let nodes = meshctl_client::status::survey(&mesh).await?.nodes;
        let Some(node) = nodes.iter().find(|node| node.role.is_some()) else {
            return if is_confirmed { Ok(()) } else { self.check_silent_members().await };
        };
        bail!(
            "{} of the old mesh still answers at {}, and nothing was changed. To replace one host, join \
             this one and restore with --only desk. To go back to the backup, stop the old hosts first",
            node.name(),
            node.address
        )
    }

    /// A member is also silent if its firewall does not admit this host, or if the backup's certificate has expired.
    async fn check_silent_members(&self) -> Result<()> {
        let members = &self.manifest.members;
        let is_doubtful = match members.as_slice() {
            [only] => crate::probe::accepts(only).await,
            _ => true,
        };
        ensure!(
            !is_doubtful,
            "the old mesh at {} may still be running, and nothing was changed: stop its hosts, then add \
             --old-hosts-stopped",
            members.join(", ")
        );
        Ok(())
    }

    fn place_mesh(&self, host: &Host) -> Result<()> {
        let layout = &host.layout;
        merge(&self.path("root"), layout.root())?;
        for role in host.roles() {
            merge(&self.home(role), &layout.home(role))?;
        }
        for other in &self.manifest.others {
            merge_with_parents(&self.path(other.entry()), &other.path)?;
            if other.has_acl_for_desk {
                let desk = layout.home(Role::Desk).metadata()?.uid();
                // The rest of the host works without it, and `desk check` reports it again.
                if let Err(error) = acl::share(&other.path, desk) {
                    let path = other.path.display();
                    note(&format!(
                        "desk can neither play nor erase recordings: the ACL of {path} cannot be set: {error}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn restore_tables(&self, host: &Host) -> Result<()> {
        let Host { layout, settings } = host;
        let config = layout.config(Role::Control);
        layout.write(None, &config, &as_only_voter(&Layout::read_owned(&config)?, host)?, 0o644)?;
        let data = Config::read(layout, Role::Control)?.path("node.data_dir", "");
        let data = data.context("the control node's configuration has no node.data_dir")?;
        if !data.exists() {
            let _missing = fs::remove_dir_all(data.with_extension("partial"));
            let owner = Owner { mesh: settings.mesh.clone(), node: NodeId(settings.node_id) };
            let voters = [settings.node_id];
            rescue::restore(&self.path("mesh"), &data, &owner, Voters::named(&voters), None, None)?;
        }
        Ok(())
    }

    fn place_desk(&self, run: &mut Run<'_>) -> Result<()> {
        let layout = run.host.layout.clone();
        if !layout.config(Role::Desk).exists() {
            let text = Layout::read_owned(&self.home(Role::Desk).join("desk.toml"))?;
            run.replace_config(Some(Role::Desk), &text)?;
        }
        merge(&self.path("root/desk.env"), &layout.root().join("desk.env"))?;
        merge(&self.home(Role::Desk), &layout.home(Role::Desk))?;
        let mut others = self.manifest.others.iter().filter(|other| other.is_for_desk);
        others.try_for_each(|other| merge_with_parents(&self.path(other.entry()), &other.path))
    }

    fn restore_desk(&self, layout: &Layout, with_mesh: bool, printer: &Printer) -> Result<()> {
        let desk = Some(Role::Desk);
        for (name, dir) in erasures::desk_directories(layout) {
            create_for_desk(layout, &dir)?;
            for path in list(&self.path(name))? {
                layout.give(desk, &path)?;
                merge(&path, &dir.join(path.file_name().unwrap_or_default()))?;
            }
        }
        let database = desk_database(layout);
        if with_mesh && database.parent() == Some(&layout.home(Role::Desk)) {
            // The host was empty, so this is from an interrupted run, which may not have repeated the erasures.
            for end in ["-wal", "-shm", ""] {
                let _missing = fs::remove_file(format!("{}{end}", database.display()));
            }
        }
        printer.hint("restoring desk's database");
        let mut command = running::command(layout, Role::Desk, &Layout::program(Role::Desk)?)?;
        command.arg("--config").arg(layout.config(Role::Desk)).args(["restore", "-"]);
        // PostgreSQL may have outlived the host, or an interrupted run got this far.
        command.arg("--if-empty");
        command.args(with_mesh.then_some("--with-mesh"));
        command.stdin(File::options().read(true).open(self.path(DESK_BACKUP))?);
        printer.hint(&up::output(&mut command)?);
        Ok(())
    }
}

impl Restore {
    const fn has_addresses(&self) -> bool {
        self.name.is_some() || self.address.is_some() || self.public.is_some()
    }

    fn check_empty(&self, layout: &Layout) -> Result<()> {
        if self.only.is_some() {
            ensure!(
                layout.settings().exists(),
                "--only desk needs a host of the running mesh: join this one first"
            );
            ensure!(
                Settings::load(layout)?.is_none_or(|own| own.replication.is_none()),
                "desk's database is replicated, so the loss of one host needs no restore. To go back to a backup, \
                 see `meshctl docs replicate#restore-a-backup`"
            );
            let database = desk_database(layout);
            let name = database.display();
            ensure!(!database.exists(), "{name} exists: stop desk, and move {name}* away");
            return Ok(());
        }
        let mut files = vec![layout.settings(), layout.ca(None), layout.operator_config()];
        for role in Role::with_members() {
            files.push(layout.config(role));
            files.extend(list(&layout.home(role))?);
        }
        let Some(file) = files.iter().find(|file| file.exists() && !file.ends_with("lost+found"))
        else {
            return Ok(());
        };
        bail!(
            "this host is not empty, since it has {}: use a fresh host or another --dir, or empty it \
             with `meshctl down --wipe`",
            file.display()
        )
    }

    fn apply(
        &self,
        backup: &Verified,
        layout: &Layout,
        marker: &Path,
        printer: &Printer,
    ) -> Result<()> {
        let Verified { file, statement, manifest, .. } = backup;
        let begun = meshctl_client::text::read(marker).ok();
        let is_placed = begun.is_some() && self.only.is_none() && layout.settings().exists();
        let scope = if self.only.is_some() { " with --only desk" } else { "" };
        let is_same = |begun: &str| {
            begun.contains(statement)
                && begun.contains(" with --only desk\n") == self.only.is_some()
        };
        if let Some(other) = begun.filter(|begun| !is_same(begun)) {
            let other = other.lines().next().unwrap_or_default();
            bail!(
                "the restore of {other} was interrupted: give that file in --from to finish it, or delete {} \
                 if this host works",
                marker.display()
            );
        }
        match (manifest.host.layout.is_system(), layout.is_system()) {
            (false, true) => bail!("{file} is from `meshctl up --dir`: add --dir DIR"),
            (true, false) => {
                bail!("{file} is from a host with systemd: run this as root, without --dir")
            }
            _ => {}
        }
        let mut settings = match Settings::load(layout)? {
            Some(own) if self.only.is_some() => with_desk(own, backup, layout)?,
            Some(own) if is_placed && !self.has_addresses() => own,
            Some(settings) if is_placed => {
                self.settings(&Host { layout: layout.clone(), settings }, printer)?
            }
            _ => self.settings(&manifest.host, printer)?,
        };
        up::backups::follow_directory(&mut settings, &manifest.host.layout, layout);
        let host = Host { layout: layout.clone(), settings };
        host.services().try_for_each(|role| Layout::program(role).map(drop))?;
        let runtime = meshctl_client::mesh::local_runtime()?;
        let is_whole = self.only.is_none() && !is_placed;
        if is_whole {
            runtime.block_on(backup.check_members_are_gone(self.old_hosts_stopped))?;
        }

        rustix::fs::syncfs(File::options().read(true).open(&backup.scratch.0)?)?;
        layout.write(None, marker, &format!("{file}{scope}\n{statement}"), 0o600)?;
        printer.hint(&format!("restoring the backup of {}", manifest.taken_at));
        if is_whole {
            backup.place_mesh(&host)?;
        }
        let mut run = Run::new(host, printer)?;
        if !is_placed {
            if !is_whole {
                backup.place_desk(&mut run)?;
            }
            run.adopt_restored_files()?;
            if is_whole {
                backup.restore_tables(&run.host)?;
            }
            if run.host.has(Role::Desk) {
                backup.restore_desk(layout, is_whole, printer)?;
            }
        }
        run.host.settings.save(layout)?;
        let next = runtime.block_on(run.start_restored())?;
        fs::remove_file(marker)?;
        self.report(backup, &run.host, &next, printer)
    }

    /// Returns the backup's settings for this machine, as the only host.
    fn settings(&self, old: &Host, printer: &Printer) -> Result<Settings> {
        ensure!(
            old.has(Role::Control) && old.has(Role::Signer),
            "{} had no CA key: restore a backup of the first or the second host",
            old.settings.id
        );
        let mut settings = old.settings.clone();
        settings.endpoints.clear();
        settings.signers.clear();
        // A trial restore must not take the address from the running pair.
        settings.floating = None;
        settings.replication = None;
        let is_here = mesh_identity::place::check_address(settings.address).is_ok();
        if !is_here || self.address.is_some_and(|address| address != settings.address) {
            settings.address = Ipv4Addr::LOCALHOST.into();
            settings.public = None;
            settings.detected = [Detected::Address, Detected::Public].into();
        }
        if let Some(address) = self.address {
            settings.address = address;
            settings.detected.remove(&Detected::Address);
        }
        if self.public.is_some() {
            settings.public = self.public;
            settings.detected.remove(&Detected::Public);
        }
        if let Some(name) = &self.name {
            ensure!(
                settings.has_centre(),
                "--name is for a contact centre, and this backup has none"
            );
            let usual = Certificate::default_for(name);
            let is_derived =
                matches!(settings.certificate, Certificate::None | Certificate::SelfSigned);
            ensure!(
                !is_derived || !usual.is_acme(),
                "a first DNS name needs a certificate: restore without --name, then run `meshctl up --name {name}`"
            );
            if is_derived || settings.certificate.is_acme() && !usual.is_acme() {
                settings.certificate = usual;
            }
            settings.name = Some(name.clone());
            settings.host_name = None;
        }
        up::settle(&mut settings, up::Occasion::Restore, printer)?;
        Ok(settings)
    }

    fn report(&self, backup: &Verified, host: &Host, next: &str, printer: &Printer) -> Result<()> {
        let Manifest { taken_at, other_pops, left_out, .. } = &backup.manifest;
        let what = if self.only.is_some() { "desk" } else { "the host" };
        let mut text = format!("Restored {what} as it was at {taken_at}.");
        text.extend(
            host.has(Role::Desk).then_some(" Users of a restored database must log in again."),
        );
        if self.only.is_none() {
            text += &backup.replayed.describe();
            text += &crate::recovery::list_left_out(left_out);
            if let Some(floating) = &backup.manifest.host.settings.floating {
                text += &format!(
                    "\nThis host does not take the floating address {}. To use it again, run `meshctl hosts add` with --partner.",
                    floating.address
                );
            }
            if backup.manifest.host.settings.replication.is_some() {
                text += "\ndesk uses SQLite. With three hosts, run `meshctl desk replicate` again.";
            }
            for pop in other_pops {
                text += &format!(
                    "\nIn a minute, run `meshctl hosts remove {pop}`: until then, no erasure completes. To use {pop} again, run `meshctl down --wipe` there and add it as a new host. With its old data, it would revive the old mesh."
                );
            }
        }
        if host.settings.backup.is_none() {
            text +=
                "\nThis host takes no daily backups: turn them on with `meshctl up --backup-to`.";
        }
        if host.settings.has_dns_name() {
            let own = host.settings.host_name.iter().map(|own| format!(" or {own}"));
            let name = format!("{}{}", host.settings.name(), String::from_iter(own));
            text += &format!(
                "\nIf {name} does not lead here yet, change its DNS record and run `meshctl up`."
            );
        }
        let document = json!({
            "file": backup.file, "taken_at": taken_at, "url": host.url(), "left_out": left_out,
            "address": host.settings.address, "public": host.settings.addresses().advertised(),
        });
        printer.done(&document, &format!("{text}\n{next}"))
    }
}

/// Returns the path of desk's SQLite database, or the default one if it uses PostgreSQL.
fn desk_database(layout: &Layout) -> PathBuf {
    let config = Config::read(layout, Role::Desk).ok();
    let database = config.and_then(|config| config.path("database", "desk.sqlite"));
    database.unwrap_or_else(|| layout.home(Role::Desk).join("desk.sqlite"))
}

/// desk can edit the path in its configuration, so root creates nothing where desk itself could not.
fn create_for_desk(layout: &Layout, dir: &Path) -> Result<()> {
    let owner = |path: &Path| path.metadata().ok().map(|found| found.uid());
    let files = dir.parent().unwrap_or(dir).display();
    let home = layout.home(Role::Desk);
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    ensure!(
        !layout.is_system()
            || dir.strip_prefix("/").is_ok_and(archive::is_plain)
                && dir.ancestors().find_map(owner) == owner(&home),
        "desk keeps its files in {files}: create that for the user voxmesh-desk, then run the command again"
    );
    mesh_host::durable::create_dir(dir, 0o750)
        .with_context(|| format!("{files} cannot be created"))?;
    missing.into_iter().try_for_each(|dir| layout.give(Some(Role::Desk), dir))
}

/// Returns the settings of a running host that also serves the backup's desk.
fn with_desk(mut own: Settings, backup: &Verified, layout: &Layout) -> Result<Settings> {
    let old = &backup.manifest.host;
    let file = &backup.file;
    ensure!(old.has(Role::Desk), "{file} has no desk: use a backup of the host that ran it");
    let ca = |path: &Path| Layout::read_owned(path).map(|pem| pem.trim().to_owned());
    ensure!(
        ca(&layout.ca(None))?.contains(&ca(&backup.path("root/ca.pem"))?),
        "{file} is from another mesh than this host's: check --from"
    );
    own.roles.insert(Role::Desk);
    own.hook_url = own.hook_url.or_else(|| old.settings.hook_url.clone());
    Ok(own)
}

/// A restored cluster learns the address of its voter from `[[members]]`.
fn as_only_voter(config: &str, host: &Host) -> Result<String> {
    let mut document: DocumentMut = config.parse()?;
    if let Some(node) = document.get_mut("node").and_then(Item::as_table_like_mut) {
        node.remove("join");
        node.remove("auto_promote");
    }
    let mut member = Table::new();
    member.insert("id", toml_edit::value(i64::try_from(host.settings.node_id)?));
    member.insert("address", toml_edit::value(host.advertised(Port::Control).to_string()));
    member.insert("region", toml_edit::value(host.settings.region.as_str()));
    document.insert("members", ArrayOfTables::from_iter([member]).into());
    Ok(document.to_string())
}
