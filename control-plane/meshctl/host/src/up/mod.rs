//! `meshctl up`: sets up a host, or brings it in line with changed settings.
//!
//! Every step first looks at what exists, so a run that was killed anywhere continues with the next one, and a
//! run with nothing to do changes nothing.

pub mod addresses;
mod adoption;
pub(crate) mod backups;
mod certificate;
mod configs;
pub(crate) mod database;
pub(crate) mod flags;
pub(crate) mod hairpin;
pub mod notifications;
mod objects;
pub(crate) mod pair;
mod preflight;
mod recordings;
pub(crate) mod report;
pub mod running;
mod services;
pub mod storage;
pub mod supervisor;
pub(crate) mod systemd;

use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

pub(crate) use addresses::{Occasion, settle};
use anyhow::{Context as _, Result};
pub use flags::Up;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
pub(crate) use preflight::{check_managed, check_user};
use rustix::fs::{FlockOperation, Mode, OFlags};
pub(crate) use services::output;

use self::supervisor::Supervisor;
use crate::config::{Host, Layout, Role, Settings, State};
use crate::objects::move_hooks;

/// Long enough for a control node to start and elect itself on a busy host.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Run<'a> {
    pub(crate) host: Host,
    pub(crate) state: State,
    pub(crate) printer: &'a Printer,
    /// Runs the services where systemd does not.
    supervisor: Option<Supervisor>,
    /// Whether a service was started or restarted.
    pub(crate) has_started: bool,
    /// Where desk's data is to move.
    storage: storage::Storage,
    /// `--backup-to` may come with new credentials.
    is_backup_target_given: bool,
    notifications: notifications::Change,
    /// It has no lock, so another `up` may be running the services.
    is_dry_run: bool,
}

pub async fn run(up: Up, printer: &Printer) -> Result<()> {
    let layout = Layout { dir: up.dir.as_deref().map(std::path::absolute).transpose()? };
    check_user(&layout, up.dry_run)?;
    let notifications = up.notifications.parse(&layout.load_notifications())?;
    if !layout.is_system() {
        up.notifications.warn_of_visible_urls();
    }
    let _lock = (!up.dry_run).then(|| lock(&layout)).transpose()?;
    let adopted = adoption::find(&layout)?;
    let stored = Settings::load(&layout)?.or(adopted.clone().map(|host| host.settings));
    let mut settings = up.settings(stored.as_ref(), &layout)?;
    adoption::follow_web_services(&mut settings, &layout);
    let state =
        adopted.as_ref().map_or_else(|| State::load(&layout), |it| Ok(adoption::state(it)))?;
    let name = |settings: &Settings| settings.has_centre().then(|| settings.own_name());
    let is_new_name = stored.as_ref().is_none_or(|old| name(old) != name(&settings));
    let occasion =
        if is_new_name || !state.is_finished { Occasion::First } else { Occasion::Later };
    settle(&mut settings, occasion, printer)?;
    let mut run = Run::new(Host { layout, settings }, printer)?;
    run.state = state;
    run.storage = up.storage;
    run.is_backup_target_given = up.backups.has_target();
    run.notifications = notifications;
    run.is_dry_run = up.dry_run;
    if up.dry_run {
        return run.show_plan().await;
    }
    if let Some(host) = &adopted {
        adoption::save(host, printer)?;
    }
    flags::ask_for_consent(&mut run.host.settings)?;
    if run.supervisor.is_some() {
        return run.in_foreground().await;
    }
    run.converge().await?;
    let advertised = run.host.settings.call_addresses().advertised();
    if let Some(old) =
        stored.map(|old| old.call_addresses().advertised()).filter(|old| *old != advertised)
    {
        meshctl_client::table::note(&format!("tell your carriers that {old} is now {advertised}"));
    }
    if adopted.is_some() {
        run.check_operator().await?;
    }
    run.wait_for_certificates().await?;
    run.finish(adopted.is_some())
}

/// Keeps a second `up` away for as long as the result lives.
pub(crate) fn lock(layout: &Layout) -> Result<OwnedFd> {
    // The units' users must be able to read their configurations, whatever root's umask is.
    rustix::process::umask(Mode::from_raw_mode(0o022));
    layout.create_home(None)?;
    let root = layout.root();
    let dir = rustix::fs::open(root, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
        .with_context(|| format!("{} cannot be opened", root.display()))?;
    rustix::fs::flock(&dir, FlockOperation::NonBlockingLockExclusive).ok().with_context(|| {
        format!(
            "another `meshctl up` is using {}: stop it first. Other commands work beside it, with \
             --config {}",
            root.display(),
            layout.operator_config().display()
        )
    })?;
    Ok(dir)
}

impl<'a> Run<'a> {
    pub(crate) fn new(host: Host, printer: &'a Printer) -> Result<Self> {
        let state = State::load(&host.layout)?;
        let supervisor = (!host.layout.is_system()).then(|| Supervisor::new(host.layout.clone()));
        Ok(Self {
            host,
            state,
            printer,
            supervisor,
            has_started: false,
            storage: <_>::default(),
            is_backup_target_given: false,
            notifications: <_>::default(),
            is_dry_run: false,
        })
    }

    /// Creates what is missing, changes what the settings imply, and starts or restarts the services.
    pub(crate) async fn converge(&mut self) -> Result<()> {
        self.check_requirements().await?;
        self.check_backup_target()?;
        self.host.settings.save(&self.host.layout)?;
        self.write_identities()?;
        self.write_recovery_key()?;
        self.install_certificate()?;
        self.end_former_pair()?;
        self.write_configs()?;
        let mesh = self.mesh()?;
        for role in self.host.services().collect::<Vec<_>>() {
            if role == Role::Desk && self.host.has_workspace() {
                self.create_objects(&mesh).await?;
                self.grant_telephony(&mesh).await?;
                self.prepare_recordings(&mesh).await;
            }
            if role == Role::Desk {
                self.move_storage()?;
                self.start_database()?;
            }
            self.start(role, &mesh).await?;
        }
        self.follow_pair(&mesh).await?;
        self.follow_members(&mesh).await?;
        let is_public = self.host.settings.hook_url.is_some() && self.host.has(Role::Desk);
        if is_public && self.supervisor.is_none() {
            hairpin::provide(&self.host, self.printer).await?;
            self.follow_name(&mesh).await?;
        }
        self.schedule_backups()?;
        self.state.applied = vec![self.host.clone()];
        self.save_state()?;
        self.arrange_notifications(&mesh).await
    }

    /// Applies other settings, or completes an interrupted change.
    pub(crate) async fn change(&mut self, settings: Settings) -> Result<()> {
        if settings != self.host.settings || !self.state.restart.is_empty() {
            self.host.settings = settings;
            self.converge().await?;
        }
        Ok(())
    }

    /// Lets the menus reach desk under its name, which may be new, and at the addresses that it has on this machine.
    async fn follow_name(&self, mesh: &Mesh) -> Result<()> {
        if !self.host.has_operator() {
            return Ok(());
        }
        let url = self.host.hook_url();
        let reach = crate::reach::entries(&url);
        let earlier = self.state.applied.iter().filter_map(|old| old.settings.hook_url.as_ref());
        for old in earlier.filter(|old| **old != url) {
            self.move_menus(old, &reach, mesh).await?;
        }
        if !reach.is_empty()
            && let Err(error) = self.move_menus(&url, &reach, mesh).await
        {
            meshctl_client::table::note(&format!(
                "warning: the menus may not reach desk: {error:#}"
            ));
        }
        Ok(())
    }

    /// Makes the tenant's menus and apps reach desk at its present URL instead of `from`.
    pub(crate) async fn move_menus(&self, from: &str, reach: &[String], mesh: &Mesh) -> Result<()> {
        let Host { layout, settings } = &self.host;
        let to = self.host.hook_url();
        move_hooks(&settings.tenant, [from, &to], reach, mesh, self.printer).await?;
        // Storing this file again must not bring the old URLs back.
        let path = layout.home(Role::Desk).join("menu.toml");
        if path.exists() {
            let text = Layout::read_owned(&path)?.replace(&format!("{from}/"), &format!("{to}/"));
            layout.write(Some(Role::Desk), &path, &text, 0o600)?;
        }
        Ok(())
    }

    async fn in_foreground(mut self) -> Result<()> {
        let stop = supervisor::stop_signal()?;
        let serve = async {
            self.converge().await?;
            // Ending would make a container start again, and order again without any back-off.
            if let Err(error) = self.wait_for_certificates().await {
                meshctl_client::table::note(&format!("warning: {error:#}"));
            }
            self.finish(false)?;
            let schedule = backups::keep_schedule(self.host.clone());
            tokio::select! {
                outcome = self.supervise() => outcome,
                never = schedule => match never {},
            }
        };
        let outcome = tokio::select! {
            outcome = serve => outcome,
            () = stop => Ok(()),
        };
        if let Some(supervisor) = &mut self.supervisor {
            supervisor.stop(self.printer).await;
        }
        outcome
    }

    /// Keeps the services running, and does what a later `up` cannot do while this one holds the lock.
    async fn supervise(&mut self) -> Result<()> {
        const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
        while let Some(supervisor) = &mut self.supervisor {
            tokio::time::timeout(RENEWAL_INTERVAL, supervisor.run()).await.unwrap_or(Ok(()))?;
            if let Err(error) = self.install_certificate() {
                meshctl_client::table::note(&format!(
                    "warning: the old certificate stays: {error:#}"
                ));
            }
        }
        Ok(())
    }

    fn write_identities(&mut self) -> Result<()> {
        // Neither a backup nor a purged package leaves the drop-in that gives the control node its user.
        let drop_in = Path::new(mesh_host::service::DROP_IN);
        if self.host.layout.is_system() && self.host.has(Role::Control) && !drop_in.exists() {
            drop_in.parent().map_or(Ok(()), |dir| mesh_host::durable::create_dir(dir, 0o755))?;
            let text = include_str!("../../../../../deploy/control-user.conf");
            self.host.layout.write(None, drop_in, text, 0o644)?;
        }
        if self.host.has(Role::Signer) {
            self.host.create_ca()?;
        }
        for role in self.host.roles().map(Some).chain(self.host.has_operator().then_some(None)) {
            if self.host.issue(role)? {
                let whose = role.map_or_else(|| "meshctl".to_owned(), Role::unit);
                self.printer.hint(&format!("issued a mesh certificate for {whose}"));
            }
        }
        Ok(())
    }

    pub(crate) fn mesh(&self) -> Result<Mesh> {
        let service =
            [Role::Pop, Role::Control, Role::Gateway].into_iter().find(|it| self.host.has(*it));
        let files = self.host.tls_files(service.filter(|_| !self.host.has_operator()));
        Mesh::new(&self.host.endpoints(), files, CONTROL_TIMEOUT)
    }

    fn save_state(&self) -> Result<()> {
        self.state.save(&self.host.layout)
    }
}
