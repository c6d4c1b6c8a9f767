//! The representation of resources in files and JSON output.

use std::path::Path;

use anyhow::{Context, Result, bail};
use proto::control::{
    DigestCredentials, MediaEncryption, Pop, Route, RouteCandidate, Transport, Trunk,
};
use proto::violation::Violation;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::excerpt::{json_error, toml_error};
use crate::profile::ProfileDoc;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct TrunkDoc {
    pub id: String,
    #[serde(default)]
    pub pops: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepts: Vec<String>,
    #[serde(default)]
    pub host: String,
    #[serde(default)]
    pub port: u32,
    #[serde(default = "udp")]
    pub transport: String,
    #[serde(default)]
    pub sources: Vec<String>,
    #[serde(default)]
    pub codecs: Vec<String>,
    #[serde(default = "accepted")]
    pub media_encryption: String,
    #[serde(default)]
    pub low_bandwidth: bool,
    #[serde(default)]
    pub noise_suppression: bool,
    #[serde(default)]
    pub max_calls: u32,
    #[serde(default)]
    pub default_region: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outbound_auth: Option<AuthDoc>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inbound_auth: Option<AuthDoc>,
    #[serde(default, skip_serializing_if = "ProfileDoc::is_empty")]
    pub profile: ProfileDoc,
}

fn udp() -> String {
    "udp".into()
}

fn accepted() -> String {
    "accepted".into()
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct AuthDoc {
    pub(crate) username: String,
    /// Empty: the stored one is kept.
    pub(crate) password: String,
    #[serde(default)]
    pub(crate) realm: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) algorithms: Vec<String>,
}

impl std::fmt::Debug for AuthDoc {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:•••", self.username)
    }
}

impl AuthDoc {
    /// From `USER:PASSWORD[:REALM]`; a password with a colon needs a file.
    pub fn parse(text: &str) -> Result<Self> {
        let mut parts = text.split(':').map(str::to_owned);
        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(username), Some(password), realm, None) => {
                let realm = realm.unwrap_or_default();
                let algorithms = Vec::new();
                Ok(Self { username, password, realm, algorithms })
            }
            _ => bail!(
                "expected credentials as USER:PASSWORD[:REALM]; use --file if they contain a colon"
            ),
        }
    }
}

impl From<DigestCredentials> for AuthDoc {
    fn from(auth: DigestCredentials) -> Self {
        let DigestCredentials { username, password, realm, algorithms } = auth;
        Self { username, password, realm, algorithms }
    }
}

impl From<AuthDoc> for DigestCredentials {
    fn from(auth: AuthDoc) -> Self {
        let AuthDoc { username, password, realm, algorithms } = auth;
        Self { username, password, realm, algorithms }
    }
}

impl From<Trunk> for TrunkDoc {
    fn from(trunk: Trunk) -> Self {
        let transport = match trunk.transport() {
            Transport::Tcp => "tcp",
            Transport::Tls => "tls",
            Transport::Udp | Transport::Unspecified => "udp",
        };
        let media_encryption = match MediaEncryption::try_from(trunk.media_encryption) {
            Ok(MediaEncryption::Unspecified) => "accepted".into(),
            Ok(MediaEncryption::Offered) => "offered".into(),
            Ok(MediaEncryption::Required) => "required".into(),
            Err(_) => trunk.media_encryption.to_string(),
        };
        Self {
            profile: ProfileDoc::changed(&trunk),
            transport: transport.into(),
            media_encryption,
            low_bandwidth: trunk.low_bandwidth,
            noise_suppression: trunk.noise_suppression,
            id: trunk.trunk_id,
            pops: trunk.pop_ids,
            accepts: trunk.accepted_pop_ids,
            host: trunk.host,
            port: trunk.port,
            sources: trunk.sources,
            codecs: trunk.codecs,
            max_calls: trunk.max_calls,
            default_region: trunk.default_region,
            outbound_auth: trunk.outbound_auth.map(Into::into),
            inbound_auth: trunk.inbound_auth.map(Into::into),
        }
    }
}

impl TryFrom<TrunkDoc> for Trunk {
    type Error = anyhow::Error;

    fn try_from(doc: TrunkDoc) -> Result<Self> {
        let transport = match doc.transport.as_str() {
            "udp" => Transport::Udp,
            "tcp" => Transport::Tcp,
            "tls" => Transport::Tls,
            other => bail!(Violation::new(
                "transport",
                format!("is \"{other}\": write \"udp\", \"tcp\" or \"tls\"")
            )),
        };
        let media_encryption = match doc.media_encryption.as_str() {
            "accepted" => MediaEncryption::Unspecified,
            "offered" => MediaEncryption::Offered,
            "required" => MediaEncryption::Required,
            other => bail!(Violation::new(
                "media_encryption",
                format!("is \"{other}\": write \"accepted\", \"offered\" or \"required\"")
            )),
        };
        Ok(Self {
            media_encryption: media_encryption.into(),
            low_bandwidth: doc.low_bandwidth,
            noise_suppression: doc.noise_suppression,
            trunk_id: doc.id,
            pop_ids: doc.pops,
            accepted_pop_ids: doc.accepts,
            host: doc.host,
            port: doc.port,
            transport: transport.into(),
            sources: doc.sources,
            codecs: doc.codecs,
            outbound_auth: doc.outbound_auth.map(Into::into),
            inbound_auth: doc.inbound_auth.map(Into::into),
            max_calls: doc.max_calls,
            default_region: doc.default_region,
            profile: doc.profile.read()?,
        })
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct RouteDoc {
    pub id: String,
    #[serde(default)]
    pub prefix: String,
    pub candidates: Vec<CandidateDoc>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<crate::route_policy::PolicyDoc>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct CandidateDoc {
    pub trunk: String,
    #[serde(default)]
    pub priority: u32,
    #[serde(default = "one")]
    pub weight: u32,
}

fn one() -> u32 {
    1
}

impl CandidateDoc {
    /// Reads `TRUNK[:PRIORITY[:WEIGHT]]`.
    pub fn parse(text: &str) -> Result<Self> {
        let mut parts = text.split(':');
        let trunk = parts.next().filter(|trunk| !trunk.is_empty());
        let number = |part: Option<&str>, default| part.map_or(Some(default), |p| p.parse().ok());
        let priority = number(parts.next(), 0);
        let weight = number(parts.next(), 1);
        match (trunk, priority, weight, parts.next()) {
            (Some(trunk), Some(priority), Some(weight), None) => {
                Ok(Self { trunk: trunk.into(), priority, weight })
            }
            _ => bail!("\"{text}\" is not TRUNK[:PRIORITY[:WEIGHT]], such as \"telco:0:10\""),
        }
    }
}

/// Parses all values of `--to`.
pub fn candidates(texts: &[String]) -> Result<Vec<RouteCandidate>> {
    texts.iter().map(|text| Ok(CandidateDoc::parse(text)?.into())).collect()
}

/// Gives a text such as "telco:0:10 backup:1:1".
pub fn describe(candidates: &[CandidateDoc]) -> String {
    let all = candidates.iter().map(|c| format!("{}:{}:{}", c.trunk, c.priority, c.weight));
    all.collect::<Vec<_>>().join(" ")
}

impl From<RouteCandidate> for CandidateDoc {
    fn from(candidate: RouteCandidate) -> Self {
        let RouteCandidate { priority, weight, .. } = candidate;
        Self { trunk: candidate.target().into_owned(), priority, weight }
    }
}

impl From<CandidateDoc> for RouteCandidate {
    fn from(candidate: CandidateDoc) -> Self {
        let CandidateDoc { trunk, priority, weight } = candidate;
        Self::new(&trunk, priority, weight)
    }
}

impl RouteDoc {
    pub fn normalize_prefix(&mut self) {
        // Separators alone must not become the default route.
        if self.prefix.contains(|c: char| c.is_ascii_digit()) {
            self.prefix = self.prefix.trim_start_matches('+').replace(' ', "");
        }
    }
}

impl From<Route> for RouteDoc {
    fn from(route: Route) -> Self {
        let candidates = route.candidates.into_iter().map(Into::into).collect();
        let policy = route.policy.map(|policy| (*policy).into());
        Self { id: route.route_id, prefix: route.prefix, candidates, policy }
    }
}

impl From<RouteDoc> for Route {
    fn from(route: RouteDoc) -> Self {
        let candidates = route.candidates.into_iter().map(Into::into).collect();
        let policy = route.policy.map(|policy| Box::new(policy.into()));
        Self { route_id: route.id, prefix: route.prefix, candidates, policy }
    }
}

/// A POP and its liveness.
#[derive(Serialize, Debug, Clone, PartialEq, Eq)]
pub struct PopDoc {
    pub id: String,
    pub region: String,
    pub site: Option<String>,
    pub partner: Option<String>,
    /// Its partner has the pair's addresses.
    pub standby: bool,
    pub alive: bool,
    /// Set until the POP registers again.
    pub fenced: bool,
    pub cordoned: bool,
    pub draining: bool,
    /// `None` if healthy.
    pub sickness: Option<SicknessDoc>,
    /// `None` if the answering node has never had a heartbeat from it.
    pub silent_ms: Option<u64>,
    pub calls: u32,
    pub epoch: u64,
    pub view_revision: u64,
    pub overlay_address: String,
    pub sip_addresses: Vec<String>,
    pub web_url: Option<String>,
    pub version: String,
}

#[derive(Serialize, Debug, Clone, PartialEq, Eq)]
pub struct SicknessDoc {
    sign: &'static str,
    stage: &'static str,
    /// The share of its new calls that it takes.
    percent: u32,
    #[serde(skip)]
    pub words: String,
}

impl From<proto::control::list_pops_response::Entry> for PopDoc {
    fn from(entry: proto::control::list_pops_response::Entry) -> Self {
        let pop: Pop = entry.pop.unwrap_or_default();
        Self {
            id: pop.pop_id,
            region: pop.region,
            site: Some(pop.site).filter(|site| !site.is_empty()),
            partner: Some(pop.partner).filter(|partner| !partner.is_empty()),
            standby: pop.standby,
            alive: entry.alive,
            fenced: pop.fenced,
            cordoned: pop.cordoned,
            draining: pop.draining,
            sickness: pop.sickness.filter(|_| !pop.fenced).map(|sickness| SicknessDoc {
                sign: sickness.sign().name(),
                stage: sickness.stage().name(),
                percent: sickness.percent,
                words: sickness.to_string(),
            }),
            silent_ms: entry.silent_ms,
            calls: entry.calls,
            epoch: pop.epoch,
            view_revision: entry.view_revision,
            overlay_address: pop.overlay_address,
            sip_addresses: pop.sip_addresses,
            web_url: Some(pop.web_url).filter(|url| !url.is_empty()),
            version: pop.version,
        }
    }
}

/// A document from a file: JSON if it begins like JSON or is named so, else TOML.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    parse(path, &crate::text::read(path)?)
}

/// One document, or the JSON array that `list` prints. Each needs a write of its own.
pub fn read_all<T: DeserializeOwned>(path: &Path, write: &crate::write::Write) -> Result<Vec<T>> {
    let text = crate::text::read(path)?;
    if !is_json_array(&text) {
        return Ok(vec![parse(path, &text)?]);
    }
    let all: Vec<T> = parse(path, &text)?;
    anyhow::ensure!(!all.is_empty(), "{} is an empty list", path.display());
    anyhow::ensure!(
        all.len() == 1 || write.request_id.is_none(),
        "--request-id identifies one request, but this list needs {}: omit it",
        all.len()
    );
    Ok(all)
}

/// TOML may begin with a bracket, too.
fn is_json_array(text: &str) -> bool {
    text.trim_start()
        .strip_prefix('[')
        .is_some_and(|rest| rest.trim_start().starts_with(['{', ']']))
}

fn parse<T: DeserializeOwned>(path: &Path, text: &str) -> Result<T> {
    let json = text.trim_start().starts_with('{')
        || is_json_array(text)
        || path.extension().is_some_and(|e| e == "json");
    let wrong = || format!("{} is not valid: correct it", path.display());
    if json {
        serde_json::from_str(text).map_err(|error| json_error(text, &error)).with_context(wrong)
    } else {
        toml::from_str(text).map_err(|error| toml_error(text, &error)).with_context(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trunk_comes_from_toml_and_json_alike() {
        let dir = tempfile::tempdir().unwrap();
        let toml = dir.path().join("t.toml");
        let text = "id = 'telco'\npops = ['fra1']\nhost = 'sip.example.net'\ntransport = 'tcp'\n\
                    [inbound_auth]\nusername = 'u'\npassword = 'p'\n";
        std::fs::write(&toml, text).unwrap();
        let doc: TrunkDoc = read(&toml).unwrap();
        let json = dir.path().join("t.json");
        std::fs::write(&json, serde_json::to_string(&doc).unwrap()).unwrap();
        assert_eq!(read::<TrunkDoc>(&json).unwrap(), doc);
        let trunk = Trunk::try_from(doc.clone()).unwrap();
        assert_eq!(trunk.transport(), Transport::Tcp);
        assert_eq!(TrunkDoc::from(trunk), doc);
        std::fs::write(&toml, "id = 'telco'\nhosts = 'x'").unwrap();
        assert!(format!("{:#}", read::<TrunkDoc>(&toml).unwrap_err()).contains("hosts"));
        assert!(!format!("{doc:?}").contains("\"p\""));
    }

    #[test]
    fn a_file_may_hold_what_list_prints() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let count = |text: &str, request_id: Option<&str>| {
            std::fs::write(&file, text).unwrap();
            let write =
                crate::write::Write { request_id: request_id.map(str::to_owned), dry_run: false };
            read_all::<TrunkDoc>(file.path(), &write).ok().map(|all| all.len())
        };
        let list = r#"[ {"id": "a", "pops": ["fra1"]}, {"id": "b", "pops": ["fra1"]} ]"#;
        assert_eq!(count(list, None), Some(2));
        assert_eq!(count(list, Some("once")), None);
        assert_eq!(count("id = 'a'\npops = ['fra1']", Some("once")), Some(1));
    }

    #[test]
    fn candidates_have_defaults() {
        let of = |text| CandidateDoc::parse(text).ok().map(|c| (c.priority, c.weight));
        assert_eq!(of("telco"), Some((0, 1)));
        assert_eq!(of("telco:2"), Some((2, 1)));
        assert_eq!(of("telco:2:30"), Some((2, 30)));
        for bad in ["", ":1", "telco:x", "telco:1:2:3", "telco:-1"] {
            assert_eq!(of(bad), None, "{bad}");
        }
    }
}
