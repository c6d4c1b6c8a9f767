//! `desk.toml`: what the operator decides. Administrators' settings are in the database.
//! The comments of its keys are the tables in docs/centre/desk.md.

mod engines;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use mesh_host::lax::{Program, Setting};
use mesh_web::oidc;
use serde::Deserialize;
use url::Url;

pub(crate) use self::engines::ModelRequest;
pub use self::engines::{Engine, Engines};
use crate::roles::Role;
use crate::store::Replication;

/// `meshctl up` writes it beside the file, with the keys of `[recordings]`.
const RECORDING_STORE: &str = "recording-store.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// `IP:PORT` for browsers and the mesh.
    pub listen: SocketAddr,
    /// The origin that browsers use. Only loopback may use `http://`.
    pub url: String,
    /// `IP:PORT` for `/metrics` and `/healthz`, without authentication.
    pub admin: Option<SocketAddr>,
    /// A proxy ends TLS. It must pass server-sent events unbuffered, and set `X-Forwarded-For`.
    #[serde(default)]
    pub behind_proxy: bool,
    /// `cert` and `key`: the certificate chain and its key.
    pub tls: Option<mesh_web::tls::Tls>,
    /// One SQLite file, or PostgreSQL URLs of which one is writable. Default: `["desk.sqlite"]`.
    #[serde(default)]
    pub database: Vec<String>,
    /// A directory or `s3://BUCKET/PREFIX`, for attachments, prompts, the list of erasures, the
    /// [journal](/manual/restore-journal/#changes-that-a-restore-keeps), redacted and minors' recordings, and
    /// the head of the audit log. Default: `"files"`.
    #[serde(default)]
    pub files: String,
    /// For how long the [journal](/manual/restore-journal/#changes-that-a-restore-keeps) keeps a change. `0`
    /// keeps all. Default: 400.
    #[serde(default = "default_journal_days")]
    pub journal_days: u32,
    /// The [key](/manual/master-key/#what-a-rotation-changes) for everything but minors: a file, or
    /// `{ command = ["PROGRAM", "ARGUMENT"] }`.
    pub master_key: KeySource,
    /// The key for minors, in the same forms. An instance without it cannot read them.
    pub minors_key: Option<KeySource>,
    /// A command that [scans attachments](/manual/inbox/#virus-scanning), such as
    /// `["clamdscan", "--no-summary", "-"]`.
    #[serde(default)]
    pub virus_scan: Vec<String>,
    /// Private addresses, blocks and names that channels, connectors and webhooks may use. Public ones are
    /// allowed.
    #[serde(default)]
    pub reach: Vec<String>,
    pub mesh: Mesh,
    pub control: Option<Control>,
    /// A table that [`meshctl desk replicate`](/manual/replicate/) writes. This host's server is then used instead
    /// of `database`.
    pub replication: Option<Replication>,
    pub recordings: Option<Recordings>,
    #[serde(default)]
    pub residency: Residency,
    pub oidc: Option<Oidc>,
    /// The [engines](/manual/desk/#keys-of-engines) for speech, translation, chat and search by meaning.
    #[serde(default)]
    pub engines: Engines,
    /// The directory of the file.
    #[serde(skip)]
    pub dir: PathBuf,
    /// The user and group other than root who can change the file.
    #[serde(skip)]
    pub owner: Option<(u32, u32)>,
    #[serde(skip)]
    pub lax_settings: Vec<&'static Setting>,
    /// The file, and its content when it was loaded.
    #[serde(skip)]
    source: Option<(PathBuf, toml::Table)>,
}

/// Covers a yearly backup.
const fn default_journal_days() -> u32 {
    400
}

#[derive(Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a key must be a file's name, or like { command = [\"program\", \"argument\"] }"
)]
pub enum KeySource {
    File(PathBuf),
    Command { command: Vec<String> },
}

impl std::fmt::Display for KeySource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            // The arguments may hold a password.
            Self::Command { command } => {
                write!(f, "the output of {}", command.first().map_or("", |it| it))
            }
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mesh {
    /// The tenant whose calls this desk serves.
    pub tenant: String,
    /// The browser trunk of the tenant's centre.
    pub trunk: String,
    /// The file of the trunk's private key.
    pub signing_key: PathBuf,
    /// The secrets of the tenant's apps and menus, one on each line.
    pub secret_file: PathBuf,
    /// Refuses
    /// [old menu requests, and events that POPs forge](/manual/security/#signed-requests-from-the-mesh-to-desk).
    #[serde(default)]
    pub require_node_signature: bool,
    /// Accepts `call.ended` only from the [POP of the call](/manual/security/#reports-of-pops). It needs
    /// `mesh.require_node_signature` and `[control]`.
    #[serde(default)]
    pub require_pop_signature: bool,
    /// [Encrypts the answers](/manual/security/#signed-requests-from-the-mesh-to-desk) to look-ups and of the
    /// bot.
    #[serde(default)]
    pub encrypt_answers: bool,
    /// The WebSocket URLs of POPs, in the order in which pages try them.
    pub pops: Vec<String>,
    /// The URLs of [centre sockets](/manual/centre-socket/), in the order in which pages try them.
    pub centre: Vec<String>,
    /// The centre sockets that desk itself tries first. Set it if desk cannot reach those of browsers, as
    /// behind NAT. Default: `mesh.centre`.
    #[serde(default)]
    pub internal_centre: Vec<String>,
    /// The origin at which the mesh reaches desk. The menu and its `--events-url` must have the same. Default:
    /// `url`.
    hook_url: Option<String>,
    /// The menu that [test calls](/manual/administration/#test-calls) reach, and that `desk check` compares
    /// with `mesh.hook_url`. Default: `TENANT-line`.
    test_app: Option<String>,
    /// The URLs of the [calls API](/manual/calls-api/).
    #[serde(default)]
    pub api: Vec<String>,
    /// A token for `mesh.api` that may change calls.
    pub api_token_file: Option<PathBuf>,
    /// When [retention](/manual/desk/#retention-and-minors) deletes an inactive contact, the mesh overwrites
    /// its numbers in the CDRs. It needs `mesh.api`.
    #[serde(default)]
    pub erase_expired_contacts: bool,
    /// The URLs of TURN servers.
    #[serde(default)]
    pub turn: Vec<String>,
    /// coturn's `static-auth-secret`.
    pub turn_secret_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Control {
    /// Control nodes as `HOST:PORT`. See [Hosts](/manual/desk/#the-list-of-hosts).
    pub endpoints: Vec<String>,
    /// The certificate of the mesh's CA.
    pub ca: PathBuf,
    /// A file with desk's certificate and key.
    pub cert: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recordings {
    /// The store of the recording domain.
    pub place: String,
    /// The files of its private keys.
    pub keys: Vec<PathBuf>,
    /// It is the store that `meshctl up` has prepared.
    #[serde(skip)]
    pub is_default: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Residency {
    /// The values of `region` that channels, connectors, webhooks and engines may have. Default: anywhere.
    regions: Vec<String>,
    /// The names of those that may be elsewhere.
    transfers: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Oidc {
    /// The OpenID Connect provider. The flow uses PKCE.
    issuer: String,
    /// desk's name at the provider.
    client_id: String,
    /// The file of the client secret.
    client_secret_file: Option<PathBuf>,
    /// What to ask for. Default: `["openid", "email", "profile"]`.
    scopes: Option<Vec<String>>,
    /// The claim that has the user's groups. Default: `groups`.
    pub groups_claim: Option<String>,
    /// Accepts an address without `email_verified` or Entra ID's `xms_edov`.
    #[serde(default)]
    pub trust_unverified_email: bool,
    /// The groups of each role. Without it, administrators create users and give roles.
    #[serde(default)]
    pub roles: BTreeMap<Role, Vec<String>>,
}

impl Config {
    pub fn load(path: &Path) -> Result<Self> {
        let name = path.display();
        let text = mesh_host::text::read(path)
            .with_context(|| format!("{name} cannot be read; run desk init, or give --config"))?;
        let dir = std::path::absolute(path)?.parent().map(Path::to_owned).unwrap_or_default();
        let config = Self::parse(&text, &dir).with_context(|| format!("{name} is not valid"))?;
        let owners = [dir.metadata()?, path.metadata()?].map(|found| (found.uid(), found.gid()));
        let source = Some((std::path::absolute(path)?, text.parse()?));
        Ok(Self { owner: owners.into_iter().find(|(user, _)| *user != 0), source, ..config })
    }

    pub(crate) fn path(&self) -> Result<&Path> {
        Ok(&self.source.as_ref().context("the configuration is from no file")?.0)
    }

    /// Returns whether the file has other settings by now. Comments do not count.
    pub fn has_changed(&self) -> bool {
        self.source.as_ref().is_some_and(|(path, loaded)| {
            let text = mesh_host::text::read(path);
            text.is_ok_and(|text| text.parse::<toml::Table>().ok().as_ref() != Some(loaded))
        })
    }

    pub fn parse(text: &str, dir: &Path) -> Result<Self> {
        let mut config: Self = parse_toml(text)?;
        config.check()?;
        config.engines.check(&config.residency)?;
        config.add_default_store(&dir.join(RECORDING_STORE))?;
        config.resolve_paths(dir);
        config.lax_settings = Program::Desk.find_lax(text);
        config.reach.extend(["0.0.0.0/0".into(), "::/0".into()]);
        Ok(config)
    }

    /// Returns the origin at which the mesh reaches desk.
    pub fn hook_url(&self) -> &str {
        self.mesh.hook_url.as_deref().unwrap_or(&self.url)
    }

    fn check(&mut self) -> Result<()> {
        let url = oidc::parse_url(&self.url)
            .context("url: browsers give the microphone only to HTTPS pages")?;
        ensure!(url.path() == "/" && url.query().is_none(), "url must have no path");
        self.url = url.origin().ascii_serialization();
        match (url.scheme(), self.behind_proxy, &self.tls) {
            (_, true, Some(_)) => bail!("behind_proxy and [tls] exclude each other: remove one"),
            ("https", false, None) => {
                bail!("tls is missing: add [tls], or behind_proxy = true if a proxy ends TLS")
            }
            ("http", _, Some(_)) => bail!("url must begin with https://, because there is [tls]"),
            _ => {}
        }
        if let Some(text) = &mut self.mesh.hook_url {
            let is_origin = |url: &Url| {
                matches!(url.scheme(), "http" | "https")
                    && url.path() == "/"
                    && url.query().is_none()
            };
            let url = Url::parse(text).ok().filter(is_origin).with_context(|| {
                format!("mesh.hook_url is {text:?}: write https://HOST:PORT or http://HOST:PORT")
            })?;
            *text = url.origin().ascii_serialization();
        }
        self.control.as_ref().map_or(Ok(()), Control::check)?;
        let mesh = &self.mesh;
        mesh.test_app.iter().try_for_each(|app| crate::error::check_name("mesh.test_app", app))?;
        crate::error::check_name("mesh.tenant", &mesh.tenant)?;
        crate::error::check_name("mesh.trunk", &mesh.trunk)?;
        for (key, urls, scheme, is_required) in [
            ("pops", &mesh.pops, "ws", true),
            ("centre", &mesh.centre, "ws", true),
            ("internal_centre", &mesh.internal_centre, "ws", false),
            ("api", &mesh.api, "http", false),
        ] {
            ensure!(!is_required || !urls.is_empty(), "mesh.{key} is empty: list at least one URL");
            for text in urls {
                let is_valid = Url::parse(text).is_ok_and(|url| {
                    url.scheme().trim_end_matches('s') == scheme.trim_end_matches('s')
                });
                ensure!(is_valid, "mesh.{key} has {text:?}: write {scheme}s://HOST:PORT");
            }
        }
        ensure!(
            !mesh.require_pop_signature || mesh.require_node_signature && self.control.is_some(),
            "mesh.require_pop_signature needs mesh.require_node_signature and [control]"
        );
        ensure!(
            mesh.api.is_empty() == mesh.api_token_file.is_none(),
            "mesh.api and mesh.api_token_file need each other"
        );
        ensure!(
            mesh.turn.is_empty() == mesh.turn_secret_file.is_none(),
            "mesh.turn and mesh.turn_secret_file need each other"
        );
        for entry in &self.reach {
            let has_port = entry.contains(['[', ']']) || entry.matches(':').count() == 1;
            ensure!(
                !has_port,
                "reach has {entry:?}: write an address, a block or a name, without a port"
            );
        }
        let servers = self.database.iter().filter(|url| crate::store::is_postgres(url)).count();
        let is_file = self.database.len() == 1 && !self.database.concat().contains("://");
        ensure!(
            is_file || servers == self.database.len(),
            "database must be one file, or URLs like postgres://USER@HOST/DATABASE"
        );
        self.replication.iter().try_for_each(Replication::check)
    }

    /// `[recordings]` replaces its place, but its key still opens the earlier recordings.
    fn add_default_store(&mut self, path: &Path) -> Result<()> {
        if !path.exists() {
            return Ok(());
        }
        let store = mesh_host::text::read(path).map_err(anyhow::Error::from);
        let store = store.and_then(|text| parse_toml::<Recordings>(&text));
        let store = store.with_context(|| format!("{} is not valid", path.display()))?;
        match &mut self.recordings {
            Some(own) => own.keys.extend(store.keys),
            None => self.recordings = Some(Recordings { is_default: true, ..store }),
        }
        Ok(())
    }

    fn resolve_paths(&mut self, dir: &Path) {
        dir.clone_into(&mut self.dir);
        if self.database.is_empty() {
            self.database.push("desk.sqlite".into());
        }
        if self.files.is_empty() {
            self.files = "files".into();
        }
        let place = self.recordings.as_mut().map(|recordings| &mut recordings.place);
        for text in self.database.iter_mut().chain([&mut self.files]).chain(place) {
            if !text.contains("://") {
                *text = dir.join(&text).display().to_string();
            }
        }
        let mesh = &mut self.mesh;
        let keys = [&mut self.master_key].into_iter().chain(&mut self.minors_key);
        let optional = [&mut mesh.api_token_file, &mut mesh.turn_secret_file];
        let files = keys
            .filter_map(|source| match source {
                KeySource::File(path) => Some(path),
                KeySource::Command { .. } => None,
            })
            .chain([&mut mesh.signing_key, &mut mesh.secret_file])
            .chain(optional.into_iter().flatten())
            .chain(self.tls.iter_mut().flat_map(|tls| [&mut tls.cert, &mut tls.key]))
            .chain(self.control.iter_mut().flat_map(|it| [&mut it.ca, &mut it.cert]))
            .chain(self.replication.iter_mut().flat_map(|it| it.ca.iter_mut().chain(&mut it.cert)))
            .chain(self.engines.paths())
            .chain(self.oidc.iter_mut().flat_map(|oidc| &mut oidc.client_secret_file))
            .chain(self.recordings.iter_mut().flat_map(|recordings| &mut recordings.keys));
        files.for_each(|file| *file = dir.join(&file));
    }
}

impl Mesh {
    /// Returns the menu that test calls reach.
    pub fn test_app(&self) -> String {
        self.test_app.clone().unwrap_or_else(|| format!("{}-line", self.tenant))
    }
}

impl Control {
    fn check(&self) -> Result<()> {
        ensure!(!self.endpoints.is_empty(), "control.endpoints is empty: list the control nodes");
        for address in &self.endpoints {
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            ensure!(port.is_some(), "control.endpoints has {address:?}: write HOST:PORT");
        }
        Ok(())
    }
}

impl Residency {
    /// Refuses a system outside the domain.
    pub fn check(&self, name: &str, region: &str) -> Result<()> {
        let has = |all: &[String], one: &str| all.iter().any(|other| other == one);
        if self.regions.is_empty() || has(&self.regions, region) || has(&self.transfers, name) {
            return Ok(());
        }
        let regions = self.regions.join(", ");
        let what = format!(
            "must be one of {regions}, unless residency.transfers in desk.toml lists {name:?}"
        );
        Err(crate::error::invalid("region", what))
    }
}

impl Oidc {
    pub fn client(&self, origin: &str) -> Result<oidc::Client> {
        let Self { issuer, client_id, client_secret_file, scopes, .. } = self;
        let scopes =
            scopes.clone().unwrap_or_else(|| ["openid", "email", "profile"].map(Into::into).into());
        oidc::Client::configure(
            issuer,
            client_id,
            client_secret_file.as_deref(),
            Some(scopes),
            origin,
        )
    }
}

/// The error names the line, but does not quote it: it may hold a password.
pub fn parse_toml<T: serde::de::DeserializeOwned>(text: &str) -> Result<T> {
    let text = text.trim_start_matches('\u{feff}');
    let refuse = |key: &str, error: &toml::de::Error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let detail = format!("line {line}: {}", error.message().trim());
        crate::error::refusal(mesh_web::Problem::invalid(key.trim_matches('.'), detail))
    };
    let parsed = toml::Deserializer::parse(text).map_err(|error| refuse("", &error))?;
    serde_path_to_error::deserialize(parsed)
        .map_err(|error| refuse(&error.path().to_string(), error.inner()))
}

/// The error names the key.
pub fn parse_table<T: serde::de::DeserializeOwned>(table: toml::Table) -> Result<T> {
    serde_path_to_error::deserialize(table).map_err(|error| {
        match error.path().to_string().as_str() {
            "." => crate::error::invalid("", error.inner().message()),
            key => crate::error::invalid(key, format!("is not valid: {}", error.inner().message())),
        }
    })
}

/// Takes each top-level key that `text` lacks from `preset`.
pub fn parse_with_defaults<T: serde::de::DeserializeOwned>(preset: &str, text: &str) -> Result<T> {
    let mut table: toml::Table = parse_toml(preset)?;
    table.extend(parse_toml::<toml::Table>(text)?);
    parse_table(table)
}

/// Reads a file that `key` names, without surrounding white space.
pub fn read_secret(key: &str, path: &Path) -> Result<String> {
    let text = mesh_host::text::read(path)
        .with_context(|| format!("{key}: {} cannot be read", path.display()))?;
    ensure!(!text.trim().is_empty(), "{key}: {} is empty", path.display());
    Ok(text.trim().to_owned())
}
