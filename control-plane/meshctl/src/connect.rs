//! Connecting to control nodes: settings from flags, environment and file, and failover between nodes.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow};
use control_plane::config::TlsFiles;
use mesh_identity::members::ControlNodes;
use proto::control::WriteOptions;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Response, Status};

use crate::cli::{Connection, Write};
use crate::host::{Layout, identities};
use crate::pool::Pool;
use crate::refusal::{Refusal, describe, reason};

/// Long enough for a leader election.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(7);
/// A list of trunks or routes comes in one message.
pub(crate) const LIST_BYTES_MAX: usize = 256 << 20;
/// How long a finished command waits for the list of members.
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after all nodes have been tried.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long to retry when no reachable node has heartbeats from the POP, which may be down.
const POP_UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long [`Mesh::failing_fast`] retries while no node responds at all.
const NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// No control node was reached, or none could answer; a write may be tried again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreachable {
    #[error("no control node could handle the request: {0}: start one, or correct --endpoint")]
    Nodes(String),
    /// Control nodes answer, so the advice to start one would mislead.
    #[error("no control node receives heartbeats from {0}: see `meshctl pops list`")]
    Pop(String),
}

impl Unreachable {
    /// `message` lists each node's error.
    pub(crate) const fn new(message: String) -> Self {
        Self::Nodes(message)
    }

    /// Converts a `POP_NOT_HEARD` refusal.
    fn unreachable_pop(refusal: &Refusal) -> Self {
        let pop = refusal.subject().and_then(|subject| subject.strip_prefix("pops/"));
        Self::Pop(pop.map_or_else(|| "that POP".to_owned(), |pop| format!("POP {pop:?}")))
    }
}

/// A connection to one control node, whose requests carry the token of its [`Mesh`].
pub(crate) type Channel = InterceptedService<tonic::transport::Channel, Bearer>;

#[derive(Clone)]
pub(crate) struct Bearer(Option<AsciiMetadataValue>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

/// A client of the control nodes. Its clones share their connections.
#[derive(Clone)]
pub(crate) struct Mesh {
    nodes: Arc<ControlNodes>,
    /// Whether to learn the members. Endpoints from a flag, the environment or [`Mesh::at`] are meant exactly.
    learns: bool,
    pool: Arc<Pool>,
    bearer: Bearer,
    timeout: Duration,
    attempt_timeout: Duration,
    fails_fast: bool,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    endpoints: Vec<String>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Mesh {
    /// Loads the settings and certificates; connects on first use.
    pub(crate) fn open(given: &Connection) -> Result<Self> {
        let file = file(given)?;
        let files = tls_files(given)?;
        identities::renew_operator(&files);
        let is_explicit = chosen(given, Vec::new()).is_ok();
        let endpoints = chosen(given, file.endpoints)?;
        let mesh = Self::new(&endpoints, files, Duration::from_secs(given.timeout))?;
        Ok(match config_path(given).filter(|_| !is_explicit) {
            Some(config) => mesh.learning(&config),
            None => mesh,
        })
    }

    /// Returns a client that also uses the members, and stores them for the owner of the file `beside`.
    pub(crate) fn learning(self, beside: &Path) -> Self {
        let nodes = ControlNodes::open(&self.nodes.addresses(), members_file(beside));
        Self { nodes: Arc::new(nodes), learns: true, ..self }
    }

    /// Learns the members from the node that last responded.
    pub(crate) async fn learn_members(&self) {
        let mut nodes = self.nodes_without_token().filter(|_| self.learns);
        if let Some((address, channel)) = nodes.find(|(address, _)| self.pool.is_preferred(address))
        {
            // The next command tries again.
            let _ = tokio::time::timeout(LEARN_TIMEOUT, self.nodes.learn(&address, channel)).await;
        }
    }

    /// Keeps the members current from `delay` on, and never returns.
    pub(crate) async fn follow_members(&self, delay: Duration) -> std::convert::Infallible {
        tokio::time::sleep(delay).await;
        if self.learns {
            self.nodes.follow(|address| self.pool.channel(address).ok()).await;
        }
        std::future::pending().await
    }

    pub(crate) fn new(endpoints: &[String], files: TlsFiles, timeout: Duration) -> Result<Self> {
        let pool = Arc::new(Pool::new(files)?);
        Self {
            nodes: Arc::new(ControlNodes::open(&[], None)),
            learns: false,
            pool,
            bearer: Bearer(None),
            timeout,
            attempt_timeout: ATTEMPT_TIMEOUT,
            fails_fast: false,
        }
        .at(endpoints)
    }

    /// Returns a client with the same identity and different endpoints.
    pub(crate) fn at(&self, endpoints: &[String]) -> Result<Self> {
        endpoints.iter().try_for_each(|address| self.pool.channel(address).map(drop))?;
        Ok(Self {
            nodes: Arc::new(ControlNodes::open(endpoints, None)),
            learns: false,
            ..self.clone()
        })
    }

    /// Returns a client that acts as the holder of an API token.
    pub(crate) fn with_token(&self, token: &str) -> Result<Self> {
        let value = format!("Bearer {token}").parse::<AsciiMetadataValue>();
        let mut value = value.context("the token has invalid characters")?;
        value.set_sensitive(true);
        Ok(Self { bearer: Bearer(Some(value)), ..self.clone() })
    }

    /// Shortens the timeout to at most `timeout`.
    pub(crate) fn with_max_timeout(self, timeout: Duration) -> Self {
        Self { timeout: self.timeout.min(timeout), ..self }
    }

    /// Returns a client that still tries every node and waits for an election, but not for nodes to start.
    pub(crate) fn failing_fast(&self) -> Self {
        Self { fails_fast: true, ..self.clone() }
    }

    /// Returns a client for long requests, which gives one node half of the timeout.
    pub(crate) fn with_long_attempts(&self) -> Self {
        Self { attempt_timeout: ATTEMPT_TIMEOUT.max(self.timeout / 2), ..self.clone() }
    }

    /// The caller's own certificate files.
    pub(crate) fn files(&self) -> &TlsFiles {
        self.pool.files()
    }

    /// Returns a digest of the token and the certificate's path, which differs between principals.
    pub(crate) fn caller_digest(&self) -> Vec<u8> {
        let token = self.bearer.0.as_ref().map(|value| value.as_encoded_bytes());
        let mut digest = Sha256::digest(token.unwrap_or_default()).to_vec();
        digest.extend_from_slice(self.files().cert.as_os_str().as_encoded_bytes());
        digest
    }

    /// Makes this client and all its clones try this node first.
    pub(crate) fn prefer(&self, address: &str) {
        self.pool.prefer(address);
    }

    /// Records that this node has responded outside of [`Mesh::call`].
    pub(crate) fn note_response(&self, address: &str) {
        self.pool.prefer_by_default(address);
    }

    /// The nodes, each by its address.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (String, Channel)> {
        let add_token = |(address, channel)| (address, Channel::new(channel, self.bearer.clone()));
        self.nodes_without_token().map(add_token)
    }

    /// The nodes for requests that only a certificate may make.
    pub(crate) fn nodes_without_token(
        &self,
    ) -> impl Iterator<Item = (String, tonic::transport::Channel)> {
        // `at` has refused the endpoints that have no channel.
        self.nodes.addresses().into_iter().filter_map(|address| {
            let channel = self.pool.channel(&address).ok()?;
            Some((address, channel))
        })
    }

    /// Tries each node, first the one that last responded, until one responds or time runs out. `ask`
    /// must be safe to repeat: a read, or a write with the same request id.
    pub(crate) async fn call<A, T>(
        &self,
        message: A,
        ask: impl AsyncFn(Channel, Request<A>) -> Result<Response<T>, Status>,
    ) -> Result<T>
    where
        A: Clone,
    {
        let began = Instant::now();
        let deadline = began + self.timeout;
        let mut earlier = None;
        loop {
            let mut failures = Vec::new();
            let mut unreachable_pop = None;
            let mut is_reachable = false;
            let mut has_response = false;
            let mut nodes: Vec<_> = self.nodes().collect();
            nodes.sort_by_key(|(address, _)| !self.pool.is_preferred(address));
            // Asking the only node again would make it do the work of a large request twice.
            let attempt_timeout = if nodes.len() > 1 { self.attempt_timeout } else { self.timeout };
            for (address, channel) in nodes {
                let mut request = Request::new(message.clone());
                let limit = attempt_timeout.min(deadline.saturating_duration_since(Instant::now()));
                request.set_timeout(limit);
                let answer = tokio::time::timeout(limit, ask(channel, request)).await;
                match answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")))
                {
                    Err(status) if is_retryable(&status) => {
                        if reason(&status) == Some("POP_NOT_HEARD") {
                            unreachable_pop =
                                Some(Unreachable::unreachable_pop(&Refusal::of(&status)));
                        }
                        is_reachable |= matches!(reason(&status), Some("POP_BUSY" | "POP_SILENT"));
                        has_response |= reason(&status).is_some();
                        failures.push(format!("{address} ({})", describe(&status)));
                    }
                    answer => {
                        self.pool.prefer(&address);
                        return Ok(answer.map_err(|status| Refusal::of(&status))?.into_inner());
                    }
                }
            }
            let unreachable_pop = unreachable_pop.filter(|_| !is_reachable);
            let is_lost = unreachable_pop.is_some() && began.elapsed() >= POP_UNREACHABLE_TIMEOUT;
            let is_down =
                self.fails_fast && !has_response && began.elapsed() >= NO_RESPONSE_TIMEOUT;
            let error = unreachable_pop.unwrap_or_else(|| Unreachable::new(failures.join(", ")));
            if is_lost || is_down || Instant::now() + RETRY_PAUSE >= deadline {
                // A round that the deadline cut short says less than the one before.
                let is_cut_short = !has_response && Instant::now() >= deadline;
                return Err(earlier.filter(|_| is_cut_short).unwrap_or(error).into());
            }
            earlier = Some(error);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Whether the request may succeed at another node.
pub(crate) fn is_retryable(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => true,
        // Without a reason, the error is not from a node: the connection broke mid-request.
        Code::Internal => reason(status).is_none(),
        _ => false,
    }
}

/// Announces a dry run on standard error, so that the output keeps its format.
pub(crate) fn announce(write: &Write) {
    if write.dry_run {
        let message = "meshctl: dry run: nothing is changed, this is what would happen";
        // A failed write to standard error does not affect the outcome.
        let _ = writeln!(std::io::stderr(), "{message}");
    }
}

/// Returns the write's options, with a request id that all retries share.
pub(crate) fn options(write: &Write) -> Option<WriteOptions> {
    announce(write);
    let request_id = write.request_id.clone().unwrap_or_else(new_request_id);
    Some(options_of(write, request_id))
}

/// A dry run has no request id.
pub(crate) fn options_of(write: &Write, request_id: String) -> WriteOptions {
    let request_id = if write.dry_run { String::new() } else { request_id };
    WriteOptions { request_id, validate_only: write.dry_run }
}

/// Returns the options of a write that has no flags of its own.
pub(crate) fn new_options() -> Option<WriteOptions> {
    Some(WriteOptions { request_id: new_request_id(), validate_only: false })
}

/// 128 random bits: std's hasher keys come from the system's random source.
pub(crate) fn new_request_id() -> String {
    use std::hash::{BuildHasher, RandomState};
    let word = |n: u8| RandomState::new().hash_one((n, std::process::id(), SystemTime::now()));
    format!("meshctl-{:016x}{:016x}", word(0), word(1))
}

/// Addresses of the control nodes.
pub(crate) fn endpoints(given: &Connection) -> Result<Vec<String>> {
    chosen(given, file(given)?.endpoints)
}

fn chosen(given: &Connection, of_file: Vec<String>) -> Result<Vec<String>> {
    let mut endpoints = given.endpoint.clone();
    if let (true, Some(list)) = (endpoints.is_empty(), variable("VOXMESH_ENDPOINT")) {
        endpoints = list.split(',').map(|e| e.trim().to_owned()).collect();
    }
    if endpoints.is_empty() {
        endpoints = of_file;
    }
    if endpoints.is_empty() {
        return Err(not_given("endpoint"));
    }
    Ok(endpoints)
}

/// Returns the default path of the configuration file.
pub(crate) fn default_config() -> Option<PathBuf> {
    let dir =
        variable("XDG_CONFIG_HOME").or_else(|| Some(format!("{}/.config", variable("HOME")?)))?;
    Some(Path::new(&dir).join("voxmesh/meshctl.toml"))
}

fn config_path(given: &Connection) -> Option<PathBuf> {
    let config = given.config.clone().or_else(|| variable("VOXMESH_CONFIG").map(Into::into));
    let config = config.or_else(|| default_config().filter(|path| path.exists()));
    config.or_else(|| Some(Layout::installed()?.operator_config()).filter(|path| path.exists()))
}

fn file(given: &Connection) -> Result<File> {
    config_path(given).map_or_else(|| Ok(File::default()), |path| read(&path))
}

/// Returns where the members are stored: beside the file, or in a directory of this user's if the file's own
/// is read-only or somebody else's.
fn members_file(beside: &Path) -> Option<PathBuf> {
    let beside = std::path::absolute(beside).ok()?;
    let is_ours = beside.parent()?.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    if is_ours && mesh_identity::renew::obstacle(&beside).is_none() {
        return Some(beside.with_extension("members.json"));
    }
    let cache =
        || variable("XDG_CACHE_HOME").or_else(|| Some(format!("{}/.cache", variable("HOME")?)));
    let dir = variable("STATE_DIRECTORY").or_else(|| Some(format!("{}/voxmesh", cache()?)))?;
    let digest = Sha256::digest(beside.as_os_str().as_encoded_bytes());
    let name: String = digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    Some(Path::new(&dir).join(format!("{name}.members.json")))
}

/// The caller's certificate files, also for commands that ask no node.
pub(crate) fn tls_files(given: &Connection) -> Result<TlsFiles> {
    let file = file(given)?;
    Ok(TlsFiles {
        ca: path("ca", given.ca.clone(), file.ca)?,
        cert: path("cert", given.cert.clone(), file.cert)?,
        key: path("key", given.key.clone(), file.key)?,
    })
}

/// Returns the path of the mesh's CA certificates.
pub(crate) fn ca_file(given: &Connection) -> Result<PathBuf> {
    path("ca", given.ca.clone(), file(given)?.ca)
}

fn path(what: &str, flag: Option<PathBuf>, file: Option<PathBuf>) -> Result<PathBuf> {
    let name = format!("VOXMESH_{}", what.to_uppercase());
    let found = flag.or_else(|| variable(&name).map(PathBuf::from)).or(file);
    found.ok_or_else(|| not_given(what))
}

fn not_given(flag: &str) -> anyhow::Error {
    missing_setting(flag, default_config().filter(|path| !path.exists()).as_deref())
}

fn missing_setting(flag: &str, absent_config: Option<&Path>) -> anyhow::Error {
    let sources = format!("--{flag}, VOXMESH_{} or --config", flag.to_uppercase());
    let Some(path) = absent_config else { return anyhow!("{flag} is not given: use {sources}") };
    anyhow!(
        "there is no configuration at {}: copy its directory from a workstation that operates the \
         mesh, or use {sources}. `meshctl up` or `meshctl init` sets up a new mesh",
        path.display()
    )
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<File> {
    let text = crate::text::read(path)?;
    let file: File = toml::from_str(&text)
        .map_err(|error| crate::excerpt::toml_error(&text, &error))
        .with_context(|| format!("{} is not valid: correct it", path.display()))?;
    let beside = |name: Option<PathBuf>| {
        name.map(|name| path.parent().map_or_else(|| name.clone(), |dir| dir.join(&name)))
    };
    Ok(File { ca: beside(file.ca), cert: beside(file.cert), key: beside(file.key), ..file })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_a_file_are_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("meshctl.toml");
        std::fs::write(&path, "endpoints = ['a:1']\nca = 'ca.pem'\ncert = '/x/anna.pem'\n")
            .unwrap();
        let file = read(&path).unwrap();
        assert_eq!(file.ca, Some(dir.path().join("ca.pem")));
        assert_eq!(file.cert, Some("/x/anna.pem".into()));
        std::fs::write(&path, "endpoint = 'a:1'").unwrap();
        assert!(format!("{:#}", read(&path).err().unwrap()).contains("unknown field"));
    }

    #[test]
    fn a_pop_that_nobody_hears_is_not_blamed_on_the_control_nodes() {
        use tonic_types::{ErrorDetails, StatusExt as _};
        let facts = [("subject".to_owned(), "pops/ams1".to_owned())];
        let details = ErrorDetails::with_error_info("POP_NOT_HEARD", "voxmesh", facts);
        let status = Status::with_error_details(Code::Unavailable, "unheard", details);
        let message = Unreachable::unreachable_pop(&Refusal::of(&status)).to_string();
        assert_eq!(
            message,
            "no control node receives heartbeats from POP \"ams1\": see `meshctl pops list`"
        );
    }

    #[test]
    fn a_second_workstation_is_told_which_file_it_lacks() {
        let message = missing_setting("ca", Some(Path::new("/a/meshctl.toml"))).to_string();
        assert!(message.starts_with("there is no configuration at /a/meshctl.toml: copy"));
        let message = missing_setting("endpoint", None).to_string();
        assert_eq!(message, "endpoint is not given: use --endpoint, VOXMESH_ENDPOINT or --config");
    }

    #[test]
    fn request_ids_differ() {
        assert_ne!(new_request_id(), new_request_id());
        assert!(new_request_id().len() <= 64);
    }
}
