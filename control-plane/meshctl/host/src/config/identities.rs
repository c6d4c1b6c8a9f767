//! The CA of a host, and the certificates that it issues to the host's services and to root.
//!
//! The CA key is created in the signer's directory, and only `hosts add` copies it, to the second signer.

use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use control_plane::config::{CA_DAYS, TlsFiles};
use control_plane::pki::{self, LEAF_DAYS};
use control_plane::tls::Credentials;
use mesh_identity::renew::Validity;
use proto::identity::{Identity, Kind};

use super::{Host, Layout, OPERATOR, Role, Settings};

impl Host {
    /// The identity of a service, or else of meshctl. The signer and the proxy have none.
    pub(crate) fn identity(&self, role: Option<Role>) -> Result<Option<Identity>> {
        let Settings { mesh, region, node_id, tenant, operator, .. } = &self.settings;
        let (kind, name) = match role {
            None => (Kind::Operator, operator.as_deref().unwrap_or(OPERATOR).to_owned()),
            Some(role) if !self.settings.configures(role) => return Ok(None),
            Some(Role::Control) => (Kind::Control, node_id.to_string()),
            Some(role @ (Role::Pop | Role::Member(_))) => (Kind::Pop, self.settings.pop_id(role)),
            Some(Role::Gateway) => (Kind::Service, "console".to_owned()),
            Some(Role::Desk) => (Kind::Service, format!("desk-{tenant}")),
            Some(Role::Signer | Role::Proxy | Role::Notifier) => return Ok(None),
        };
        Ok(Some(Identity::new(mesh, region, kind, &name)?))
    }

    /// The file with that identity's key and certificate.
    pub(crate) fn identity_file(&self, role: Option<Role>) -> PathBuf {
        let Some(role) = role else { return self.layout.operator_identity() };
        self.layout.home(role).join(match role {
            Role::Control => format!("control-{}.pem", self.settings.node_id),
            Role::Pop | Role::Member(_) => format!("{}.pem", self.settings.pop_id(role)),
            Role::Gateway => "console.pem".to_owned(),
            Role::Signer | Role::Proxy | Role::Desk | Role::Notifier => "control.pem".to_owned(),
        })
    }

    pub(crate) fn tls_files(&self, role: Option<Role>) -> TlsFiles {
        let pem = self.identity_file(role);
        TlsFiles { ca: self.layout.ca(role), cert: pem.clone(), key: pem }
    }

    /// Creates the CA of a new mesh.
    pub(crate) fn create_ca(&self) -> Result<()> {
        let layout = &self.layout;
        let signer = Some(Role::Signer);
        if !layout.ca(signer).exists() {
            ensure!(
                !layout.ca(None).exists() && self.settings.endpoints.is_empty(),
                "{} is missing, and a new CA would lock out the mesh: restore it from a backup",
                layout.ca(signer).display()
            );
            layout.create_home(signer)?;
            // A run that was killed between the two files left a key that has signed nothing.
            let _missing = std::fs::remove_file(layout.ca_key());
            pki::init(&self.settings.mesh, &layout.home(Role::Signer))?;
        }
        [layout.ca(signer), layout.ca_key()].iter().try_for_each(|path| layout.give(signer, path))
    }

    /// Issues an identity that is missing, or that has expired while the host was off and so cannot renew
    /// itself. Returns whether it did.
    pub(crate) fn issue(&self, role: Option<Role>) -> Result<bool> {
        let Some(identity) = self.identity(role)? else { return Ok(false) };
        let layout = &self.layout;
        let files = self.tls_files(role);
        let now = SystemTime::now();
        let is_renewable = role.is_none() && layout.ca_key().exists();
        let is_old = |old: Validity| old.left(now) <= 0 || is_renewable && old.is_due(now);
        let is_needed = !files.cert.exists() || validity(&files).is_some_and(is_old);
        if is_needed {
            let days = if role.is_some() { CA_DAYS } else { LEAF_DAYS };
            let pem = pki::issue_text(&layout.home(Role::Signer), &identity, days);
            let pem = pem.ok().with_context(|| {
                let file = files.cert.display();
                let members = self.settings.members.map(|count| format!(" --members {count}"));
                let flags = self.settings.partner.then(|| " --partner local".into()).or(members);
                format!(
                    "{file} is missing or has expired, and this host has no CA key: join it again, \
                     with `meshctl hosts add {}{}`",
                    self.settings.id,
                    flags.unwrap_or_default()
                )
            })?;
            self.install_identity(
                role,
                &Layout::read_owned(&layout.ca(Some(Role::Signer)))?,
                &pem,
            )?;
        }
        [&files.ca, &files.cert].into_iter().try_for_each(|path| layout.give(role, path))?;
        Ok(is_needed)
    }

    pub(crate) fn install_identity(&self, role: Option<Role>, ca: &str, pem: &str) -> Result<()> {
        let files = self.tls_files(role);
        self.prepare_node(role)?;
        if !files.ca.exists() {
            self.layout.write(role, &files.ca, ca, 0o644)?;
        }
        self.layout.write(role, &files.cert, pem, 0o600)
    }

    /// Gives a control node its own user, as `setup` does.
    fn prepare_node(&self, role: Option<Role>) -> Result<()> {
        self.layout.create_home(role)?;
        let node = role.and_then(|role| self.layout.of_node(role));
        node.filter(|node| !node.ca().exists()).map(|node| node.prepare()).transpose()?;
        Ok(())
    }
}

fn validity(files: &TlsFiles) -> Option<Validity> {
    Credentials::load(files).ok()?.validity().ok()
}

/// Renews the certificate that `up` gave meshctl, when it is due. Whoever can do so can read the CA key anyway.
pub(crate) fn renew_operator(files: &TlsFiles) -> Option<()> {
    let layout = Layout::of(&files.cert)?;
    let host = Host { settings: Settings::load(&layout).ok()??, layout };
    host.identity_file(None).exists().then(|| host.issue(None).ok())?.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meshctl_renews_its_certificate_only_when_it_is_old() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host { layout: Layout { dir: Some(dir.path().into()) }, ..Host::example() };
        host.settings.save(&host.layout).unwrap();
        host.create_ca().unwrap();
        assert!(host.issue(None).unwrap() && !host.issue(None).unwrap());
        let files = host.tls_files(None);
        let identity = host.identity(None).unwrap().unwrap();
        let expired = pki::issue_text(&host.layout.home(Role::Signer), &identity, 0).unwrap();
        std::fs::write(&files.cert, expired).unwrap();
        renew_operator(&files);
        assert!(validity(&files).unwrap().left(SystemTime::now()) > 390 * 86_400);
    }

    #[test]
    fn a_lost_ca_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host { layout: Layout { dir: Some(dir.path().into()) }, ..Host::example() };
        host.create_ca().unwrap();
        host.issue(None).unwrap();
        std::fs::remove_file(host.layout.ca(Some(Role::Signer))).unwrap();
        assert!(host.create_ca().unwrap_err().to_string().contains("restore it"));
        assert!(host.layout.ca_key().exists());
    }
}
