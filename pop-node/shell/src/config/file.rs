//! The tables and keys of the file, as they are written.

use std::path::PathBuf;

use serde::Deserialize;

use super::apps::AppsFile;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) pop: Pop,
    pub(super) sip: Sip,
    pub(super) phones: Option<super::phones::PhonesFile>,
    pub(super) media: Media,
    pub(super) overlay: Overlay,
    pub(super) control: Control,
    pub(super) tls: Tls,
    pub(super) admin: Admin,
    pub(super) bgp: Option<crate::bgp::BgpFile>,
    #[serde(default)]
    pub(super) inherit: Vec<Inherit>,
    #[serde(default)]
    pub(super) limits: Limits,
    #[serde(default)]
    pub(super) sickness: super::sickness::SicknessFile,
    #[serde(default)]
    pub(super) outbox: Vec<crate::outbox::OutboxFile>,
    pub(super) apps: Option<AppsFile>,
    #[serde(default)]
    pub(super) stir: super::StirConfig,
    pub(super) reputation: Option<super::ReputationConfig>,
}

/// The configuration file of a host that only runs programs.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeFile {
    pop: Pop,
    overlay: Overlay,
    control: Control,
    tls: Tls,
    admin: Admin,
    #[serde(default)]
    limits: Limits,
    #[serde(default)]
    outbox: Vec<crate::outbox::OutboxFile>,
    apps: Option<AppsFile>,
}

impl From<NodeFile> for File {
    /// Harmless values stand in for the tables that face carriers. Nothing is opened by them.
    fn from(
        NodeFile { pop, overlay, control, tls, admin, limits, outbox, apps }: NodeFile,
    ) -> Self {
        let sip = Sip {
            listen: Vec::new(),
            advertise: None,
            certificate: Vec::new(),
            session_expires: session_expires(),
            min_session_expires: min_session_expires(),
            probe_interval: probe_interval(),
        };
        let media = Media {
            address: OneOrMore::One("127.0.0.1".into()),
            advertise: None,
            opus_complexity: None,
            ports: None,
            shared_port: Some(1_024),
            threads: None,
            kernel_relay: KernelRelay::Auto,
            dscp: dscp(),
        };
        Self {
            pop,
            sip,
            media,
            overlay,
            control,
            tls,
            admin,
            bgp: None,
            phones: None,
            sickness: <_>::default(),
            stir: <_>::default(),
            reputation: None,
            inherit: Vec::new(),
            limits,
            outbox,
            apps,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Pop {
    pub(super) id: String,
    pub(super) region: String,
    pub(super) mesh: String,
    pub(super) data_dir: PathBuf,
    pub(super) cdr_days: Option<u16>,
    pub(super) cdr_wait_seconds: Option<u32>,
    pub(super) heir: Option<String>,
    pub(super) partner: Option<String>,
    pub(super) address_move_seconds: Option<u32>,
    #[serde(default)]
    pub(super) residency: bool,
    #[serde(default)]
    pub(super) strict_residency: bool,
    /// It is not in `[stir]`, so that a new file can have it and operators can still append that table.
    #[serde(default)]
    pub(super) require_revocation_signers: bool,
    pub(super) location: Option<Location>,
    pub(super) web_url: Option<String>,
    pub(super) site: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Location {
    pub(super) city: String,
    pub(super) latitude: f64,
    pub(super) longitude: f64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Inherit {
    pub(super) pop: String,
    pub(super) sip: Vec<String>,
    pub(super) media: OneOrMore,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Sip {
    pub(super) listen: Vec<String>,
    pub(super) advertise: Option<OneOrMore>,
    #[serde(default)]
    pub(super) certificate: Vec<super::CertificateFiles>,
    #[serde(default = "session_expires")]
    pub(super) session_expires: u32,
    #[serde(default = "min_session_expires")]
    pub(super) min_session_expires: u32,
    #[serde(default = "probe_interval")]
    pub(super) probe_interval: u32,
}

/// RFC 4028 §4 recommends this value.
const fn session_expires() -> u32 {
    1_800
}

/// The minimum that RFC 4028 §5 allows.
const fn min_session_expires() -> u32 {
    90
}

const fn probe_interval() -> u32 {
    180
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Media {
    pub(super) address: OneOrMore,
    pub(super) advertise: Option<OneOrMore>,
    pub(super) opus_complexity: Option<u8>,
    pub(super) ports: Option<String>,
    pub(super) shared_port: Option<u16>,
    pub(super) threads: Option<u8>,
    #[serde(default = "dscp")]
    pub(super) dscp: u8,
    #[serde(default)]
    pub(super) kernel_relay: KernelRelay,
}

#[derive(Deserialize, Default, PartialEq, Eq)]
#[serde(try_from = "toml::Value")]
pub(super) enum KernelRelay {
    #[default]
    Auto,
    Off,
}

impl TryFrom<toml::Value> for KernelRelay {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, Self::Error> {
        match value.as_str() {
            Some("auto") => Ok(Self::Auto),
            Some("off") => Ok(Self::Off),
            _ => Err("[media] kernel_relay has no such value; write \"auto\" or \"off\""),
        }
    }
}

/// Expedited forwarding, as RFC 4594 §4.1 recommends for voice.
const fn dscp() -> u8 {
    46
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Overlay {
    pub(super) listen: OneOrMore,
    pub(super) advertise: Option<OneOrMore>,
}

/// A value is written as `"a"` or `["a", "b"]`.
#[derive(Clone, Deserialize)]
#[serde(untagged)]
pub(super) enum OneOrMore {
    One(String),
    More(Vec<String>),
}

impl OneOrMore {
    pub(super) fn all(&self) -> &[String] {
        match self {
            Self::One(one) => std::slice::from_ref(one),
            Self::More(more) => more,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Control {
    pub(super) endpoints: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Tls {
    pub(super) ca: PathBuf,
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Admin {
    pub(super) listen: String,
    pub(super) hep: Option<String>,
    pub(super) otlp: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Limits {
    pub(super) max_calls: u32,
    pub(super) max_cost: Option<u32>,
    pub(super) shed: Option<bool>,
    pub(super) bans: bool,
    pub(super) history_legs: Option<usize>,
    pub(super) takeover_rate: u32,
    pub(super) drain_seconds: u32,
    pub(super) max_tcp_connections: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_calls: 1000,
            max_cost: None,
            shed: None,
            bans: true,
            history_legs: None,
            takeover_rate: 200,
            drain_seconds: 10,
            max_tcp_connections: 1024,
        }
    }
}
