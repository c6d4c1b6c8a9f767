//! Prepares a recording store on this host. Nothing is recorded until an administrator turns it on in the workspace.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use mesh_host::durable;
use mesh_host::service::STATE_DIR;
use mesh_storage::seal::PrivateKey;
use meshctl_client::apps;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::note;
use meshctl_client::values::Read;
use meshctl_client::write::new_options;
use proto::control::apps_client::AppsClient;
use proto::control::{Domain, PutDomainRequest};

use super::Run;
use super::storage::DeskConfig;
use crate::config::{Layout, Role};
use crate::recovery::acl;

/// Beside desk.toml. It has the keys of `[recordings]`.
const STORE_FILE: &str = "recording-store.toml";
const KEY_FILE: &str = "recording-store.key";

impl Layout {
    pub(crate) fn default_recordings(&self) -> PathBuf {
        self.dir.as_deref().unwrap_or(Path::new(STATE_DIR)).join("recordings")
    }

    /// Whether that directory has more than the lists of erasures.
    pub(crate) fn has_default_recordings(&self) -> bool {
        has_recordings(&self.default_recordings())
    }
}

fn has_recordings(dir: &Path) -> bool {
    let mut entries = dir.read_dir().into_iter().flatten().flatten();
    entries.any(|entry| entry.path().is_dir())
}

impl Run<'_> {
    /// The contact centre works without it, so a failure is only a warning.
    pub(super) async fn prepare_recordings(&mut self, mesh: &Mesh) {
        if let Err(error) = self.create_recording_store(mesh).await {
            note(&format!("warning: calls cannot be recorded yet: {error:#}"));
        }
    }

    async fn create_recording_store(&mut self, mesh: &Mesh) -> Result<()> {
        let layout = self.host.layout.clone();
        let dir = layout.default_recordings();
        // A backup leaves out the empty directory, and may be restored to another `--dir`.
        let is_restored = layout.home(Role::Desk).join(STORE_FILE).exists() && !dir.is_dir();
        if !self.host.has_operator() || (self.state.has_recording_store && !is_restored) {
            return Ok(());
        }
        let domain_id = format!("{}-recordings", self.host.settings.tenant);
        let domains = apps::list_domains(Read::default(), mesh).await?;
        let config = DeskConfig::load(&layout)?;
        let is_new = !self.state.has_recording_store
            && domains.is_empty()
            && !(config.has_recordings() || config.is_replicated());
        let own = domains.into_iter().find(|it| it.domain_id == domain_id);
        let has_key = layout.home(Role::Desk).join(KEY_FILE).exists();
        if is_new {
            let public_key_pem = self.recording_key()?.public().to_pem();
            let regions = vec![self.host.settings.region.clone()];
            let domain = Domain { domain_id, regions, place: String::new(), public_key_pem };
            self.place_store(domain, mesh).await?;
        } else if let Some(domain) = own.filter(|_| has_key) {
            self.place_store(domain, mesh).await?;
        }
        if is_restored {
            self.create_recordings_dir(&dir)?;
        }
        self.state.has_recording_store = true;
        self.save_state()
    }

    /// Gives the store this host's directory, unless it has recordings elsewhere, and tells desk where it is.
    async fn place_store(&mut self, mut domain: Domain, mesh: &Mesh) -> Result<()> {
        let layout = self.host.layout.clone();
        let dir = layout.default_recordings();
        if !domain.place.starts_with("s3://") && !has_recordings(Path::new(&domain.place)) {
            self.create_recordings_dir(&dir)?;
            domain.place = dir.display().to_string();
        }
        let is_beside = !layout.is_system() && dir == Path::new(&domain.place);
        let place = toml::Value::from(if is_beside { "../recordings" } else { &domain.place });
        self.state.restart.insert(Role::Desk);
        self.save_state()?;
        let file = layout.home(Role::Desk).join(STORE_FILE);
        let text = format!("place = {place}\nkeys = [{KEY_FILE:?}]\n");
        layout.write(Some(Role::Desk), &file, &text, 0o600)?;
        let request = PutDomainRequest { options: new_options(), domain: Some(domain) };
        let ask = async |channel, request| AppsClient::new(channel).put_domain(request).await;
        mesh.call(request, ask).await.map(drop)
    }

    /// The nodes write it, and desk reads and erases.
    fn create_recordings_dir(&self, dir: &Path) -> Result<()> {
        let layout = &self.host.layout;
        // The POP's user owns its parent, and must not lead root elsewhere.
        ensure!(!dir.is_symlink(), "{} is a link", dir.display());
        durable::create_dir(dir, 0o750)
            .with_context(|| format!("{} cannot be created", dir.display()))?;
        layout.give(Some(Role::Pop), dir)?;
        if layout.is_system() {
            let desk = layout.home(Role::Desk).metadata()?.uid();
            acl::share_without_link(dir, desk)
                .with_context(|| format!("the ACL of {} cannot be set", dir.display()))?;
        }
        Ok(())
    }

    fn recording_key(&self) -> Result<PrivateKey> {
        let layout = &self.host.layout;
        let path = layout.home(Role::Desk).join(KEY_FILE);
        let key = match path.exists() {
            true => PrivateKey::from_pem(&Layout::read_owned(&path)?)?,
            false => PrivateKey::generate()?,
        };
        layout.write(Some(Role::Desk), &path, &key.to_pem()?, 0o600)?;
        Ok(key)
    }
}
