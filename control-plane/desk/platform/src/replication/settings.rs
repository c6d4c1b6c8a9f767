//! The settings that replicated hosts share: desk.toml without the host's own keys, the files beside it that it names,
//! and `shared.env`.
//!
//! The database has them, sealed, and each host keeps its files in line with that. An instance that starts with edited
//! files stores those, unless another host has stored its own since.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mesh_host::input::Limit;
use mesh_host::service::parse_environment;
use serde::{Deserialize, Serialize};
use toml_edit::{DocumentMut, Item, TableLike};

use crate::config::Config;
use crate::{Desk, audit};

/// The file beside desk.toml with the variables for a bucket.
pub const SHARED_ENVIRONMENT: &str = "shared.env";
const ROW: &str = "replication/settings";
const DIGEST_ROW: &str = "replication/digest";
/// The file with the digest of the settings that this host has last stored or taken over.
const SYNCED: &str = "shared.digest";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const FILE: Limit = Limit { file_mib: 1, line_mib: 1, fix: "keep it in another directory" };
const OWN_KEYS: [&str; 14] = [
    "listen",
    "admin",
    "behind_proxy",
    "tls",
    "database",
    "files",
    "master_key",
    "minors_key",
    "control",
    "replication",
    "mesh.pops",
    "mesh.centre",
    "mesh.internal_centre",
    "mesh.api",
];

#[derive(Serialize, Deserialize)]
struct Shared {
    /// With its comments, and with the own keys of the host that has stored it.
    config: String,
    /// In hex, by name.
    files: BTreeMap<String, String>,
    /// The files in other directories that it names, which each host must have.
    required: Vec<PathBuf>,
}

fn locate<'a>(
    document: &'a mut DocumentMut,
    key: &'a str,
) -> Option<(&'a mut dyn TableLike, &'a str)> {
    match key.split_once('.') {
        Some((table, name)) => Some((document.get_mut(table)?.as_table_like_mut()?, name)),
        None => Some((document.as_table_mut(), key)),
    }
}

/// Returns a configuration with the own keys of another.
fn with_own_keys(text: &str, own: &str) -> Result<String> {
    // The parser's message might quote a secret.
    let parse = |text: &str| text.parse::<DocumentMut>().ok().context("desk.toml is not valid");
    let mut document = parse(text)?;
    let mut own = parse(own)?;
    for key in OWN_KEYS {
        let Some((table, name)) = locate(&mut document, key) else { continue };
        let item = locate(&mut own, key).and_then(|(own, name)| own.remove(name));
        match (table.get_mut(name), item) {
            (Some(Item::Table(old)), Some(Item::Table(new))) => {
                old.clear();
                old.extend(new);
            }
            (Some(old), Some(new)) => *old = new,
            (None, Some(new)) => drop(table.insert(name, new)),
            (_, None) => drop(table.remove(name)),
        }
    }
    Ok(document.to_string())
}

fn shared_keys(config: &str) -> Result<toml::Value> {
    Ok(toml::Value::Table(with_own_keys(config, "")?.parse()?))
}

fn list_strings(value: &toml::Value) -> Vec<&str> {
    match value {
        toml::Value::String(text) => vec![text],
        toml::Value::Array(all) => all.iter().flat_map(list_strings).collect(),
        toml::Value::Table(all) => all.values().flat_map(list_strings).collect(),
        _ => Vec::new(),
    }
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let written = mesh_host::files::write(path, bytes, 0o600);
    written.with_context(|| format!("{} cannot be written", path.display()))
}

impl Shared {
    fn read(desk: &Desk) -> Result<Self> {
        let dir = &desk.config.dir;
        let config = mesh_host::text::read(desk.config.path()?)?;
        let mut files = BTreeMap::new();
        let mut required = Vec::new();
        for text in list_strings(&shared_keys(&config)?).into_iter().chain([SHARED_ENVIRONMENT]) {
            let path = dir.join(text);
            let name = path.file_name().and_then(|name| name.to_str());
            if let Some(name) = name.filter(|_| path.parent() == Some(dir) && path.is_file()) {
                let bytes = FILE.read(&path).with_context(|| format!("{name} cannot be shared"))?;
                files.insert(name.to_owned(), hex::encode(bytes));
            } else if Path::new(text).is_absolute() && path.is_file() {
                required.push(path);
            }
        }
        Ok(Self { config, files, required })
    }

    fn digest(&self, desk: &Desk) -> Result<String> {
        let mut keys = serde_json::to_value(shared_keys(&self.config)?)?;
        keys.sort_all_objects();
        Ok(desk.keys.hash(ROW, &serde_json::to_string(&(keys, &self.files))?))
    }

    /// Returns false if the database has other settings than those with the digest `base`.
    async fn store(&self, desk: &Desk, base: Option<&str>) -> Result<bool> {
        let digest = self.digest(desk)?;
        let mut db = desk.store.write().await?;
        db.lock(ROW).await?;
        if db.meta(DIGEST_ROW).await?.as_deref() != base {
            return Ok(false);
        }
        db.set_meta(ROW, &desk.keys.master.seal(ROW, self)?).await?;
        db.set_meta(DIGEST_ROW, &digest).await?;
        audit::add(&mut db, "desk", "config.share", "desk.toml").await?;
        db.commit().await?;
        write(&desk.config.dir.join(SYNCED), digest.as_bytes()).map(|()| true)
    }

    async fn load(desk: &Desk) -> Result<Self> {
        let sealed = desk.store.read().await?.meta(ROW).await?;
        desk.keys.master.open(ROW, &sealed.context("the database has no settings")?)
    }

    /// Returns each file of this host as these settings have it.
    fn contents(&self, desk: &Desk) -> Result<Vec<(PathBuf, Vec<u8>)>> {
        let dir = &desk.config.dir;
        let path = desk.config.path()?;
        let config = with_own_keys(&self.config, &mesh_host::text::read(path)?)?;
        Config::parse(&config, dir).context("this version of desk refuses the shared settings")?;
        for file in &self.required {
            ensure!(file.exists(), "the shared settings name {}: copy it here", file.display());
        }
        let mut contents = Vec::new();
        for (name, content) in &self.files {
            ensure!(Path::new(name).file_name() == Some(name.as_ref()), "{name} is no file's name");
            contents.push((dir.join(name), hex::decode(content)?));
        }
        contents.push((path.to_owned(), config.into_bytes()));
        Ok(contents)
    }

    fn install(&self, desk: &Desk, keeps_edits: bool) -> Result<()> {
        let dir = &desk.config.dir;
        let mut contents = self.contents(desk)?;
        let environment = dir.join(SHARED_ENVIRONMENT);
        let is_removed = environment.exists() && !self.files.contains_key(SHARED_ENVIRONMENT);
        contents.extend(is_removed.then(|| (environment.clone(), Vec::new())));
        for (path, bytes) in contents {
            let old = FILE.read(&path).ok();
            if let Some(old) = old.as_ref().filter(|old| keeps_edits && **old != bytes) {
                let copy = path.with_added_extension("rejected");
                write(&copy, old)?;
                tracing::warn!(copy = %copy.display(), "another host's settings have replaced an edit");
            }
            if old.as_ref() != Some(&bytes) {
                write(&path, &bytes)?;
            }
        }
        if is_removed {
            std::fs::remove_file(environment)?;
        }
        write(&dir.join(SYNCED), self.digest(desk)?.as_bytes())
    }
}

fn read_synced(desk: &Desk) -> Option<String> {
    Some(mesh_host::text::read(&desk.config.dir.join(SYNCED)).ok()?.trim().to_owned())
}

/// Makes this host's settings those of all hosts, unless the database has some. The standbys then begin to use it.
pub async fn store_first(desk: &Desk) -> Result<()> {
    Shared::read(desk)?.store(desk, None).await.map(drop)
}

/// Stores this host's edits. The caller has checked them by starting with them.
pub async fn store_edits(desk: &Desk) -> Result<()> {
    let own = Shared::read(desk)?;
    if let Some(synced) = read_synced(desk)
        && synced != own.digest(desk)?
        && own.store(desk, Some(&synced)).await?
    {
        tracing::info!("shared the edited settings with the other hosts");
    }
    Ok(())
}

/// Takes over what another host has stored. Returns whether that has changed this host's files.
pub async fn follow(desk: &Desk) -> Result<bool> {
    let synced = read_synced(desk);
    if desk.store.read().await?.meta(DIGEST_ROW).await? == synced {
        return Ok(false);
    }
    let stored = Shared::load(desk).await?;
    let own = Shared::read(desk)?.digest(desk)?;
    let is_new = own != stored.digest(desk)?;
    stored.install(desk, is_new && synced.is_some_and(|synced| synced != own))?;
    Ok(is_new)
}

/// Completes when this host's files have been replaced, so that desk must start again.
pub async fn await_change(desk: &Desk) {
    // The host's report has the cause of a failure.
    while !follow(desk).await.unwrap_or(false) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns why this host would serve with other settings than the rest.
pub(super) async fn find_problem(desk: &Desk) -> Option<String> {
    compare(desk).await.err().map(|error| format!("{error:#}"))
}

async fn compare(desk: &Desk) -> Result<()> {
    let synced = read_synced(desk);
    if desk.store.read().await?.meta(DIGEST_ROW).await? != synced {
        return Shared::load(desk).await?.contents(desk).map(drop);
    }
    ensure!(
        Some(Shared::read(desk)?.digest(desk)?) == synced,
        "its settings were edited: restart its desk, which shares them"
    );
    let text = mesh_host::text::read(&desk.config.dir.join(SHARED_ENVIRONMENT));
    let shared = parse_environment(&text.unwrap_or_default());
    for (name, value) in std::env::vars_os() {
        let pair = (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned());
        ensure!(
            !pair.0.starts_with("AWS_") || shared.contains(&pair),
            "only it has {}: move that from desk.env to {SHARED_ENVIRONMENT}, beside desk.toml",
            pair.0
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_keeps_its_own_keys_and_takes_the_rest_with_its_comments() {
        let stored = "listen = 'a'\nadmin = 'a'\n# Why\nreach = ['x']\n[mesh]\ntenant = 'new'\npops = ['a']\n\
                      [control]\ncert = 'a'\n[oidc]\nissuer = 'i'\n";
        let own = "listen = 'b'\nfiles = 'b'\nvirus_scan = ['old']\n[replication]\nhost = 'b'\n\
                   [control]\nca = 'b'\n[mesh]\ntenant = 'old'\npops = ['b']\n";
        let text = with_own_keys(stored, own).unwrap();
        let expected = "listen = 'b'\nfiles = 'b'\nreach = ['x']\nreplication.host = 'b'\ncontrol.ca = 'b'\n\
                        oidc.issuer = 'i'\n[mesh]\ntenant = 'new'\npops = ['b']";
        assert_eq!(text.parse::<toml::Table>(), expected.parse());
        assert!(text.contains("# Why"), "{text}");
        assert_eq!(shared_keys(&text).unwrap(), shared_keys(stored).unwrap());
    }
}
