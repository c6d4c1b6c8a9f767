//! The configuration files: created as `init` and `desk init` create them, and then kept in line with the settings.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use mesh_identity::first;
use meshctl_client::table::note;
use proto::control::Member;

use super::Run;
use crate::config::document::{self, Update};
use crate::config::{Layout, OPERATOR, Port, Role};

pub(super) const HEADER: &str =
    "# `meshctl up` keeps the addresses and paths in this file in line with host.toml.\n";

impl Run<'_> {
    /// The services with a configuration, and `None` for meshctl.
    pub(super) fn configured(&self) -> Vec<Option<Role>> {
        let services = self.host.roles().map(Some).filter(|role| !self.host.keys(*role).is_empty());
        services.chain(self.host.has_operator().then_some(None)).collect()
    }

    pub(super) fn config_path(&self, role: Option<Role>) -> PathBuf {
        let layout = &self.host.layout;
        role.map_or_else(|| layout.operator_config(), |role| layout.config(role))
    }

    /// Returns `None` if there is no file yet.
    pub(super) fn update_of(&self, role: Option<Role>) -> Result<Option<Update>> {
        let path = self.config_path(role);
        if !path.exists() {
            return Ok(None);
        }
        let mut earlier: Vec<_> = self.state.applied.iter().map(|old| old.keys(role)).collect();
        if role == Some(Role::Desk) && !self.state.has_desk_metrics {
            let without = self.state.applied.first().map(|old| old.keys(role).into_iter());
            earlier.extend(
                without.map(|keys| keys.filter(|key| key.path != "admin").collect::<Vec<_>>()),
            );
        }
        let update = document::update(&Layout::read_owned(&path)?, &self.host.keys(role), &earlier);
        let mut update =
            update.with_context(|| format!("{} is not valid: correct it", path.display()))?;
        if role.is_some_and(|role| self.host.settings.is_partner(role))
            && let Some(first) = self.update_of(Some(Role::Pop))?
        {
            let text = document::for_partner(&first.text, &update.text)?;
            if text.parse::<toml::Table>()? != update.text.parse::<toml::Table>()? {
                update.changes.push("the settings of pop-node.toml".to_owned());
                update.text = text;
            }
        }
        Ok(Some(update))
    }

    pub(super) fn write_configs(&mut self) -> Result<()> {
        // Until the first files are complete, every derived key is replaced.
        if !self.state.applied.is_empty() && !self.state.applied.contains(&self.host) {
            self.state.applied.push(self.host.clone());
            self.save_state()?;
        }
        for role in self.configured() {
            let path = self.config_path(role);
            match self.update_of(role)? {
                Some(Update { text, changes, conflicts }) => {
                    self.report_conflicts(role, &conflicts);
                    if !changes.is_empty() {
                        self.store(role, &text)?;
                        self.printer.hint(&format!(
                            "changed {}: {}",
                            path.display(),
                            changes.join(", ")
                        ));
                    }
                }
                None => {
                    self.replace_config(role, &self.first_config(role)?)?;
                    self.printer.hint(&format!("wrote {}", path.display()));
                }
            }
        }
        if self.host.has_workspace() {
            self.host.layout.give(Some(Role::Desk), &self.config_path(Some(Role::Desk)))?;
            let _missing = std::fs::remove_file(self.first_desk_config());
        }
        if self.state.applied.is_empty() {
            self.state.applied.push(self.host.clone());
        }
        self.state.has_desk_metrics = true;
        self.save_state()
    }

    /// Brings one file in line with the settings, before anything else is.
    pub(crate) fn update_config(&mut self, role: Role) -> Result<()> {
        match self.update_of(Some(role))?.filter(|update| !update.changes.is_empty()) {
            Some(update) => self.store(Some(role), &update.text),
            None => Ok(()),
        }
    }

    pub(super) fn report_conflicts(&self, role: Option<Role>, conflicts: &[String]) {
        for wanted in conflicts {
            let path = self.config_path(role);
            note(&format!(
                "warning: your edit in {} stays, although the settings imply {wanted}",
                path.display()
            ));
        }
    }

    /// Writes a service's file from a text that may be another host's, with every derived key replaced.
    pub(crate) fn replace_config(&mut self, role: Option<Role>, text: &str) -> Result<()> {
        self.store(role, &document::update(text, &self.host.keys(role), &[])?.text)
    }

    pub(super) fn store(&mut self, role: Option<Role>, text: &str) -> Result<()> {
        self.state.restart.extend(role);
        self.save_state()?;
        // The others are root's, so that a service cannot change its own.
        let owner = role.filter(|role| *role == Role::Desk);
        let mode = if owner.is_some() { 0o600 } else { 0o644 };
        self.host.layout.create_home(role)?;
        self.host.layout.write(owner, &self.config_path(role), text, mode)
    }

    fn first_config(&self, role: Option<Role>) -> Result<String> {
        let host = &self.host;
        let settings = &host.settings;
        if role == Some(Role::Desk) {
            return Ok(format!("{HEADER}{}", document::for_first_desk(&self.init_desk()?)?));
        }
        if let Some(member @ Role::Member(_)) = role {
            let first = Layout::read_owned(&self.config_path(Some(Role::Pop)))?;
            let own = document::for_member(&first, &settings.pop_id(member))?;
            return if settings.partner { document::for_partner(&first, &own) } else { Ok(own) };
        }
        let node = role.and_then(|role| host.layout.of_node(role)).zip(host.identity(role)?);
        let Some((layout, identity)) = node else { return Ok(HEADER.to_owned()) };
        let members = [Member {
            node_id: settings.node_id,
            region: settings.region.clone(),
            ..Member::default()
        }];
        let at = settings.addresses();
        if role == Some(Role::Control) && !settings.endpoints.is_empty() {
            let member =
                |address: &String| Member { address: address.clone(), ..Member::default() };
            let others = Vec::from_iter(settings.endpoints.iter().map(member));
            return Ok(format!("{HEADER}{}", first::joiner(&layout, &identity, at, &others, true)));
        }
        if role == Some(Role::Control) {
            return Ok(format!(
                "{HEADER}{}",
                first::founder(&layout, &identity, at, &members, OPERATOR)
            ));
        }
        let mut text = first::pop(&layout, &identity, at, &members, first::PopOptions::default());
        text = text.replace("[pop]\n", "[pop]\nrequire_revocation_signers = true\n");
        if !host.layout.is_system() {
            // Each further thread would take another pair of ports, which a container does not publish.
            text = text.replace("[media]\n", "[media]\nthreads = 1\n");
        }
        Ok(format!("{HEADER}{text}"))
    }

    /// Where `desk init` writes, so that desk.toml never exists without the derived keys.
    fn first_desk_config(&self) -> PathBuf {
        self.host.layout.home(Role::Desk).join("first.toml")
    }

    fn init_desk(&self) -> Result<String> {
        let host = &self.host;
        let settings = &host.settings;
        let path = self.first_desk_config();
        if !path.exists() {
            let mut options = vec![
                ("admin", settings.admin()?.to_owned()),
                ("tenant", settings.tenant.clone()),
                ("region", settings.region.clone()),
                ("url", host.workspace_url()),
                ("hook-url", host.hook_url()),
                ("pop", host.socket_url("/sip")),
                ("centre", host.socket_url("/centre/v1")),
                ("api", format!("http://{}", host.listen(Port::Api))),
            ];
            options.extend(settings.country.clone().map(|country| ("country", country)));
            let mut command = self.command(Role::Desk)?;
            command.args(["init", "--quiet", "--config"]).arg(&path);
            command.args(options.iter().map(|(flag, value)| format!("--{flag}={value}")));
            super::services::output(&mut command).context("desk init failed")?;
        }
        Layout::read_owned(&path)
    }
}
