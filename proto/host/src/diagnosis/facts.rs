//! What nodes report about themselves, as JSON. Every field has a default, so that versions may
//! differ.
//!
//! Facts go into tickets as they are: they hold no telephone number, password or key.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// Names in [`PopFacts::counted`], beside those of refusals and drops in the metrics.
pub const CONNTRACK_DROPS: &str = "conntrack_drops";
pub const KERNEL_SUSPENSIONS: &str = "kernel_relay_suspensions";
pub const REPUTATION_MISSED: &str = "reputation_missed";
pub const SCREENING_WITHOUT_APP: &str = "screening_without_app";
/// The result of a verification follows.
pub const STIR_PREFIX: &str = "stir_";
pub const RATED: &str = "rated_intervals";
pub const RATED_BAD: &str = "bad_intervals";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PopFacts {
    pub unix_ms: u64,
    /// How far its clock was set ahead in the last hour, if by a minute or more in either direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_step_ms: Option<i64>,
    pub calls: usize,
    pub calls_limit: usize,
    pub ports_used: usize,
    /// There is none if all legs share a port.
    pub ports_limit: Option<usize>,
    pub media_ports: String,
    /// The load of the busiest media thread.
    pub busy_percent: u32,
    /// Why the kernel relay is not loaded, unless it is switched off.
    pub kernel_relay_obstacle: Option<String>,
    /// The audio streams that the kernel relays, if its relay is loaded. A call has two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kernel_streams: Option<usize>,
    /// At least this many halves have had no standby in each of the last samples.
    pub unguarded: usize,
    /// The halves that `[pop] strict_residency` leaves without a standby that could save them.
    pub unguarded_by_residency: usize,
    pub view_is_stale: bool,
    /// The counters that grew in the requested period.
    pub counted: BTreeMap<String, EventCount>,
    pub trunks: BTreeMap<String, TrunkFacts>,
    /// The number of trunks that did not fit into the answer.
    pub trunks_left_out: usize,
    /// POPs that are in service but have no working path.
    pub unreached: Vec<String>,
    /// By peer; only links that carry calls, lose 1 % or more, or go through a relay.
    pub links: BTreeMap<String, LinkFacts>,
    pub silent_routers: Vec<String>,
    pub certificate: Option<Certificate>,
    /// Each sentence is about a certificate for SIP that ends soon.
    pub sip_certificates: Vec<String>,
    /// The first 100 names and addresses in its certificates for SIP, in lower case.
    pub sip_certificate_names: Vec<String>,
    pub host: Host,
    pub process: ProcessFacts,
    /// The calls that failed over to this POP, by the POP that they came from.
    pub takeovers: BTreeMap<String, EventCount>,
    /// By phone account; only those whose address has not logged in since.
    pub failed_logins: BTreeMap<String, FailedLogin>,
    pub callers: CallerFacts,
    /// The HTTPS proxy of this POP's host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyFacts>,
    /// Reported by the first POP of a host of `meshctl up`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupFacts>,
    /// Reported by a POP with `[pop] partner`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pair: Option<PairFacts>,
    /// Its `[pop] heir`, if that can continue calls at this POP's addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heir: Option<String>,
}

/// One POP of an active/standby pair.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PairFacts {
    /// Equal for POPs in one network namespace of one host, between which no address has to move.
    pub network: String,
    /// The host name of `[sip] advertise`.
    pub name: Option<String>,
    /// As session descriptions have them.
    pub media_addresses: Vec<String>,
    /// Its SIP and media addresses that an interface other than loopback has now.
    pub assigned: Vec<IpAddr>,
    /// Why it cannot open its sockets, although it is the active POP.
    pub open_error: Option<String>,
    /// The last report of `pop-node announce`; `None` if that has been silent for some seconds.
    pub announcer: Option<AnnouncerFacts>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnnouncerFacts {
    /// The network brings the address here, according to the last check.
    pub has_address: bool,
    /// Why the address cannot be taken or released.
    pub error: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyFacts {
    pub names: Vec<String>,
    /// Otherwise another web server has the certificates.
    pub has_tls: bool,
    /// Why it gave no status.
    pub error: Option<String>,
    /// Its port, if something else accepts connections there.
    pub taken_port: Option<u16>,
    /// Only those that need attention.
    pub certificates: Vec<WebCertificate>,
    /// For how long it has been failing, or working.
    pub steady_seconds: u64,
    /// The instance of desk behind it.
    pub desk: Option<ListenerFacts>,
}

impl ProxyFacts {
    pub const fn is_failing(&self) -> bool {
        self.error.is_some() || !self.certificates.is_empty()
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WebCertificate {
    pub name: String,
    /// Of the certificate in use, in RFC 3339.
    pub not_after: Option<String>,
    pub error: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListenerFacts {
    pub error: Option<String>,
    /// For how long it has been failing, or working.
    pub steady_seconds: u64,
}

/// The daily backups of a host.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupFacts {
    /// Empty if they are off.
    pub to: String,
    /// When the last complete backup began, in Unix seconds.
    pub taken_at: Option<i64>,
    /// Why the last run failed.
    pub error: Option<String>,
    /// That run failed for want of disk space.
    pub lacks_space: bool,
    /// The target shares a file system with the host's data.
    pub is_on_data_disk: bool,
    /// The time since the last backup, or else since the settings changed.
    pub age_seconds: u64,
}

/// The outcome of an application node's last request for the status of a desk.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeskFacts {
    /// An app whose events it receives.
    pub app: String,
    /// Its origin.
    pub url: String,
    /// Why it gave no status.
    pub error: Option<String>,
    pub http_status: Option<u16>,
    pub status: DeskStatus,
    /// For how long it has been failing, or working.
    pub steady_seconds: u64,
}

impl DeskFacts {
    pub const fn is_failing(&self) -> bool {
        self.error.is_some() || self.status.database_error.is_some()
    }
}

/// The response to a `GET` of [`DeskStatus::PATH`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeskStatus {
    pub database_error: Option<String>,
    /// By the name of the channel or mailbox.
    pub channel_errors: BTreeMap<String, String>,
    /// desk.toml has changed since the instance started.
    pub has_older_settings: bool,
    /// It calls back the customers whom a failure of the mesh has dropped.
    pub reconnects: bool,
    /// Reported after `meshctl desk replicate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<ReplicationStatus>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationStatus {
    /// The host of the active desk and of the primary server.
    pub active: String,
    /// The hosts that receive its changes.
    pub standbys: Vec<StandbyStatus>,
    /// By host: why it could not take over, or help to elect another.
    pub problems: BTreeMap<String, String>,
}

impl ReplicationStatus {
    pub const HOSTS: usize = 3;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyStatus {
    pub host: String,
    /// Each commit waits for it.
    pub is_synchronous: bool,
}

impl DeskStatus {
    /// It is also the text that the request's signature covers.
    pub const PATH: &str = "/mesh/status";
}

/// What keeps screening and STIR/SHAKEN from working at a POP.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CallerFacts {
    pub trunks_without_key: Vec<String>,
    /// What is wrong with the certificate at `[stir] certificate_url`.
    pub own_certificate: Option<String>,
    /// Why the trust files could not be read again.
    pub trust_error: Option<String>,
    /// Revocation lists that are past their `nextUpdate`.
    pub outdated_lists: Vec<String>,
    /// `[stir]` has revocation lists, and nothing to check their signatures with.
    pub has_unchecked_lists: bool,
    pub last_fetch_error: Option<String>,
    pub tenants_without_reputation: Vec<String>,
    pub last_reputation_error: Option<String>,
}

impl PopFacts {
    pub fn count(&self, name: &str) -> EventCount {
        self.counted.get(name).copied().unwrap_or_default()
    }
}

/// A link to another POP or an application node, and its primary path.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkFacts {
    /// Both ends count the same calls.
    pub calls: u64,
    /// The name of the path, unless none is up.
    pub path: Option<String>,
    pub rtt_ms: Option<f64>,
    /// From 0 to 1.
    pub loss: f64,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EventCount {
    pub count: u64,
    pub last_seconds_ago: u64,
}

/// What POPs and application nodes both report.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessFacts {
    /// Starts that followed a process which did not shut down.
    pub crashes: EventCount,
    pub failures: Vec<Failure>,
    /// The keys of its [lax settings](crate::lax).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lax_settings: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AppNodeFacts {
    #[serde(flatten)]
    pub process: ProcessFacts,
    /// It has `[apps] centre`.
    pub serves_socket: bool,
    /// By tenant.
    pub routers: BTreeMap<String, RouterFacts>,
    /// What should be changed in `[apps.speech]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub speech_warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub desks: Vec<DeskFacts>,
}

/// The state of a contact centre's router. Lists and maps have only the first few entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouterFacts {
    pub agents_online: u32,
    pub waiting: u32,
    /// Queues with waiting tickets.
    pub queues: BTreeMap<String, QueueFacts>,
    /// Agents who are away because their phones could not be reached.
    pub no_phone: Vec<String>,
    /// Available agents whose latest offers have not reached their phones, with the number of those offers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub phone_failures: BTreeMap<String, u32>,
    /// Skills in tokens that the centre does not list, each with an agent who has it.
    pub unknown_skills: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueFacts {
    pub waiting: u32,
    pub oldest_s: u32,
    /// Waiting tickets that no available agent could take.
    pub unservable: u32,
}

/// Work that can fail while the node itself is well.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// The subject of these four is an app.
    App,
    Speech,
    Callback,
    /// Fetching the sound files of a menu before calls need them.
    Prompt,
    /// Copying an app's undelivered events and callbacks to another node. The subject is the app.
    Copying,
    /// The subject is a directory on the node.
    Recording,
    /// The subject is the location of a recording store.
    Upload,
    /// The subject of these three is an outbox.
    Delivery,
    Backlog,
    Queueing,
    /// The subject is the number as it is dialled.
    EmergencyCall,
    /// The subject is a file of call records.
    CdrRetention,
    /// The subject is the POP that asks which merged CDRs to send.
    CdrClaim,
    /// An activity of a newer version.
    #[default]
    #[serde(other)]
    Unknown,
}

/// An activity that is failing for one subject.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    pub activity: Activity,
    pub subject: String,
    /// The number of failed calls or attempts.
    pub count: u64,
    pub first_seconds_ago: u64,
    pub last_seconds_ago: u64,
    /// For apps, the `ErrorReason` of the last failure.
    pub cause: String,
    pub detail: String,
    /// The status with which a server refused the last attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_status: Option<u16>,
    /// The ids of the last few calls, newest first.
    pub calls: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedLogin {
    pub source: String,
    pub cause: String,
    /// Consecutive failures, from any address.
    pub count: u64,
    pub seconds_ago: u64,
    /// Some device of the account is registered.
    pub is_registered: bool,
}

impl FailedLogin {
    /// Tells a phone that keeps failing from a stray attempt, and from guesses at a working account.
    pub const fn is_locked_out(&self) -> bool {
        self.count >= 3 && !self.is_registered
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrunkFacts {
    pub calls: u64,
    pub limit: u32,
    pub attempts: u64,
    pub answered: u64,
    /// How many of the attempts were ours, and how many of those failed or took long to ring.
    pub sent: u64,
    pub failed: u64,
    pub slow: u64,
    /// When the last failed attempt ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_seconds_ago: Option<u64>,
    /// When the last slow attempt began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_seconds_ago: Option<u64>,
    /// Failed calls, by SIP status.
    pub statuses: BTreeMap<u16, u64>,
    /// Unanswered calls from this trunk, by cause.
    pub causes: BTreeMap<String, EventCount>,
    /// The number of calls that were checked for symptoms.
    pub examined: u64,
    pub symptoms: BTreeMap<String, SymptomFacts>,
    pub reflection: Option<Reflection>,
    /// Why the trunk is down, if it is; likewise for the fields below.
    pub down: Option<String>,
    pub unregistered: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registration_moved: Option<String>,
    /// Each sentence is about one of its addresses that is banned.
    pub bans: Vec<String>,
    /// INVITEs from unknown addresses for which this trunk is the closest match.
    pub strangers: BTreeMap<String, EventCount>,
    /// The carrier's last response to the trunk's present credentials, however old it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialFacts>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CredentialFacts {
    /// Consecutive calls that it refused; 0 if it accepted the last.
    pub refusals: u64,
    pub status: u16,
    pub seconds_ago: u64,
    /// The trunk has no `outbound_auth`.
    pub is_missing: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SymptomFacts {
    pub count: u64,
    /// The number of calls that ended without the symptom since the last case.
    pub calls_since: u64,
    /// The most recent cases, newest first.
    pub cases: Vec<Case>,
    /// Labels and values of the newest case.
    pub evidence: Vec<(String, String)>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Case {
    pub call: String,
    pub seconds_ago: u64,
    pub lasted_seconds: u64,
    /// The peer of the trunk hung up.
    pub hung_up: bool,
}

/// The addresses that we advertise to a trunk, compared with those in its last response.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reflection {
    pub seconds_ago: u64,
    pub local: Option<IpAddr>,
    pub told_sip: String,
    pub told_media: String,
    pub seen: Option<IpAddr>,
    pub changed_via: Option<SocketAddr>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Host {
    pub softirq_percent: BTreeMap<String, u64>,
    pub conntrack_count: u64,
    pub conntrack_max: u64,
    pub rmem_max: u64,
    pub disk_free_bytes: Option<u64>,
    pub ways: Vec<EgressRoute>,
}

/// How packets from one of our addresses are routed to the internet.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EgressRoute {
    pub address: String,
    pub interface: String,
    pub leaves_by: String,
    pub rp_filter: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    pub left_seconds: i64,
    pub lifetime_seconds: i64,
    pub renews_itself: bool,
    /// Why its file could not be replaced.
    pub obstacle: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ControlFacts {
    pub unix_ms: u64,
    /// The median duration of its last writes to the log.
    pub sync_ms: Option<u64>,
    pub election_ms: u64,
    pub disk_free_bytes: Option<u64>,
    pub disk_is_low: bool,
    pub certificate: Option<Certificate>,
    pub issues_certificates: bool,
    /// There is none without `[backup]`.
    pub backup_lag_seconds: Option<u64>,
    pub backup_is_late: bool,
    /// The address of its configuration, if the mesh has stored another one.
    pub moved_to: Option<String>,
    /// The keys of its [lax settings](crate::lax).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lax_settings: Vec<String>,
    /// That of its host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notifier: Option<super::notifier::NotifierFacts>,
}

/// Returns whether the internet has no route to an address.
pub fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            let is_shared = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}
