//! Starts and ends a pair: the partner's place in the trunks, and the service that moves a floating address.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use mesh_host::durable;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::note;

use super::{Run, output, systemd};
use crate::config::{Floating, Layout, Role};
use crate::objects;

pub(crate) const UNIT: &str = "pop-floating-address";
pub(crate) const DROP_IN: &str = "/etc/systemd/system/pop-floating-address.service.d/address.conf";
/// The operator's credentials for the command, in /etc/voxmesh.
pub(crate) const ENVIRONMENT_FILE: &str = "floating-address.env";

impl Run<'_> {
    fn has_dropped_partner(&self) -> bool {
        !self.host.settings.partner && self.state.applied.iter().any(|old| old.settings.partner)
    }

    /// Runs before the POP restarts, which cannot start on its own while the partner has its ports.
    pub(super) fn end_former_pair(&self) -> Result<()> {
        let address = self.host.settings.floating.as_ref().map(|new| &new.address);
        let applied = self.state.applied.iter().filter_map(|old| old.settings.floating.as_ref());
        for old in applied.filter(|old| Some(&old.address) != address) {
            systemd::disable(UNIT)?;
            let _missing = std::fs::remove_file(DROP_IN);
            // An announcer that stops leaves the address with an active POP.
            if let Err(error) = self.release(old) {
                note(&format!("warning: this host may still have {}: {error:#}", old.address));
            }
        }
        if self.has_dropped_partner() {
            systemd::disable(&Role::PARTNER.unit())?;
            // It is a copy, from which a later member must not start.
            let _missing = std::fs::remove_file(self.host.layout.config(Role::PARTNER));
        }
        Ok(())
    }

    fn release(&self, floating: &Floating) -> Result<()> {
        let variables = Layout::read_environment(&self.host.layout.root().join(ENVIRONMENT_FILE))?;
        let mut command = Command::new(floating.program()?);
        output(command.args(["release", &floating.address]).envs(variables)).map(drop)
    }

    pub(super) async fn follow_pair(&mut self, mesh: &Mesh) -> Result<()> {
        if let Some(floating) = self.host.settings.floating.clone() {
            self.start_announcer(&floating)?;
        }
        let settings = &self.host.settings;
        let partner = settings.pop_id(Role::PARTNER);
        if settings.partner && self.host.has_operator() {
            objects::extend_to_members(settings, mesh, self.printer).await?;
        }
        if self.has_dropped_partner() {
            let mut first = "take it out of its trunks, ";
            if self.host.has_operator() {
                objects::remove_from_trunks(&partner, mesh, self.printer).await?;
                first = "";
            }
            note(&format!(
                "{partner} no longer runs. In a minute, {first}run `meshctl pops delete {partner}`, and move {} \
                 away: it has call records",
                self.host.layout.home(Role::PARTNER).display()
            ));
        }
        Ok(())
    }

    fn start_announcer(&mut self, floating: &Floating) -> Result<()> {
        let private = floating.local.map(|local| format!(" AWS_PRIVATE_IP={local}"));
        let text = format!(
            "# Written by `meshctl up`, from [floating] in host.toml.\n[Service]\n\
             Environment=FLOATING_COMMAND={} FLOATING_ADDRESS={}{}\n",
            floating.program()?.display(),
            floating.address,
            private.filter(|_| floating.command == "aws").unwrap_or_default()
        );
        let path = Path::new(DROP_IN);
        if mesh_host::text::read(path).ok().is_none_or(|old| old.trim() != text.trim()) {
            // First, so that the next run starts it if this one is killed.
            systemd::disable(UNIT)?;
            path.parent().map_or(Ok(()), |dir| durable::create_dir(dir, 0o755))?;
            self.host.layout.write(None, path, &text, 0o644)?;
        }
        if systemd::systemctl(&["show", "--value", "--property", "ActiveState", UNIT])? != "active"
        {
            self.printer.hint(&format!("starting {UNIT}"));
            systemd::reload()?;
            systemd::systemctl(&["enable", "--now", UNIT])
                .with_context(|| format!("{UNIT} did not start: see `journalctl -u {UNIT}`"))?;
            self.has_started = true;
        }
        Ok(())
    }
}
