//! The bootstrap facts of one control node: identity, addresses, certificates, members, timers.
//! Everything else is replicated state.
//!
//! One TOML file is parsed once into types that cannot be wrong. Unknown keys are refused. What can only be
//! known by touching the machine (ports, files, clock) is asked in `check`.

mod dns;
mod raw;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use control_core::liveness::TTL;
use mesh_host::diagnosis::facts::is_private;
use proto::id::NodeId;

use crate::archive::Target;
use crate::audit::export::Export;
use crate::dns::DnsConfig;
use crate::problem::{Problem, Problems};

/// More voters in one group only slow each write down.
const MEMBERS_MAX: usize = 7;
/// No POP may be allowed a longer silence.
const POP_TTL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub node: Node,
    /// The gRPC API listens here for operators, POPs and the other members.
    pub api: SocketAddr,
    /// `/metrics` and `/healthz` are served here over plain HTTP, so the address should be private.
    pub admin: SocketAddr,
    /// All voters, this node among them, by id.
    pub members: Vec<Member>,
    pub tls: TlsFiles,
    /// Only nodes that let new machines in have this.
    pub ca: Option<CaConfig>,
    pub timers: Timers,
    pub storage: Storage,
    /// Where the log is shipped.
    pub backup: Option<BackupConfig>,
    /// Where this node answers DNS for the SIP domain, if it does.
    pub dns: Option<DnsConfig>,
    /// Where this node keeps the whole audit log, if it does.
    pub audit: Option<Export>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// The target is a directory, on another disk than the data, or a bucket.
    pub target: Target,
    /// The shipping interval, which bounds the data lost if all nodes fail.
    pub every: Duration,
    /// All tables are shipped this often.
    pub tables_every: Duration,
    /// How many of them are kept.
    pub keep: usize,
    /// The public key that seals the archive.
    pub seal_with: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Storage {
    /// Below this, writes that grow the state are refused. `None` means a tenth of the disk, at most 512 MiB.
    pub low_water_bytes: Option<u64>,
    /// The log keeps this many entries, 100,000 for `None`. Members that are further behind get all tables.
    pub log_entries: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// A raft id is never 0 and is never used again for another node.
    pub id: NodeId,
    pub region: String,
    /// The name of the mesh is part of every identity.
    pub mesh: String,
    /// Log and state live here. Losing it loses this node's vote.
    pub data_dir: PathBuf,
    /// A higher one wins elections among equals. The default is 0.
    pub priority: i64,
    /// A cluster can be joined at each `host:port`. The list is empty for one of its first members.
    pub join: Vec<String>,
    /// Others reach the API at this `host:port`. The default is its entry in `members`, or `api.listen`.
    pub address: Option<String>,
    /// A joining node asks for a vote.
    pub auto_promote: bool,
    /// The newest feature level that this node may use, to hold an upgrade back.
    pub feature_level_max: Option<u32>,
    /// The operator who becomes the administrator of a mesh that has never named one.
    pub first_admin: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: NodeId,
    /// The member's API is at this `host:port`.
    pub address: String,
    pub region: String,
    /// A higher one wins elections among equals. The default is 0.
    pub priority: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: PathBuf,
    /// The file holds this node's certificate, leaf first.
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Access to the CA key on this node allows impersonating any member of the mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaConfig {
    pub key: CaKey,
    /// The address that accepts join tokens, without a client certificate. It is a separate port so that the
    /// API never handles unauthenticated callers.
    pub listen: SocketAddr,
    /// Join tokens name the `host:port` of this node and of others that take tokens.
    pub advertise: Vec<String>,
    /// The validity of issued certificates, 90 days by default.
    pub days: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CaKey {
    /// The key is in this PEM file; the certificate is found in `tls.ca`.
    File(PathBuf),
    /// The key is with the signer that listens on this socket.
    Signer(PathBuf),
}

/// Certificates are valid for this many days unless configured otherwise.
pub const CA_DAYS: u32 = 90;

/// Raft's timers are given in wall time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// The tick is the grain of the other timers. The default is 25 ms plus a fifth of the longest round
    /// trip.
    pub tick: Duration,
    /// The default is 2 ticks.
    pub heartbeat: Duration,
    /// An election follows this much silence, randomised up to 1.5 times. It is at least 8 heartbeats, and 16
    /// ticks by default.
    pub election: Duration,
    /// A POP expires after this much silence. The default is 2 s plus four of the longest round trips.
    pub pop_ttl: Option<Duration>,
    /// The timers are configured, so the tick does not follow the measured round trips.
    pub fixed: bool,
}

impl Default for Timers {
    fn default() -> Self {
        Self::with_tick(Duration::from_millis(25))
    }
}

impl Timers {
    /// Returns the usual multiples of this tick.
    fn with_tick(tick: Duration) -> Self {
        let (heartbeat, election) = (tick.saturating_mul(2), tick.saturating_mul(16));
        Self { tick, heartbeat, election, pop_ttl: None, fixed: false }
    }

    pub fn heartbeat_ticks(&self) -> u32 {
        ticks(self.heartbeat, self.tick)
    }

    /// Returns the ticks of silence before an election: shortest and longest.
    pub fn election_ticks(&self) -> (u32, u32) {
        let shortest = ticks(self.election, self.tick);
        (shortest, shortest.saturating_add(shortest / 2))
    }
}

fn ticks(period: Duration, tick: Duration) -> u32 {
    let ticks = period.as_nanos() / tick.as_nanos().max(1);
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
}

impl Config {
    /// Reads and validates a file.
    pub fn load(path: &Path) -> Result<Self, Problems> {
        Self::require_no_problems(Self::examine(path))
    }

    /// Validates the text of a file; `name` is for messages.
    pub fn parse(text: &str, name: &str) -> Result<Self, Problems> {
        Self::require_no_problems(Self::examine_text(text, name))
    }

    /// Returns all problems of a file, and as much of it as can be understood. With problems, harmless values
    /// stand in for the wrong ones: that is good for `check` to go on with, not for a start.
    pub fn examine(path: &Path) -> (Option<Self>, Vec<Problem>) {
        let name = path.display().to_string();
        match mesh_host::input::Limit::DOCUMENT.read_to_string(path) {
            Ok(text) => Self::examine_text(&text, &name),
            Err(error) => {
                let fix = "pass a readable TOML file to --config (--example-config prints one)";
                (None, vec![Problem::new(name, format!("cannot be read ({error})"), fix)])
            }
        }
    }

    fn examine_text(text: &str, name: &str) -> (Option<Self>, Vec<Problem>) {
        let (file, mistakes) = mesh_host::mistakes::read::<raw::File>(text);
        let mut problems: Vec<_> = mistakes.iter().map(|e| raw::explain(e, text, name)).collect();
        (file.and_then(|file| file.validate(&mut problems)), problems)
    }

    fn require_no_problems(
        (config, problems): (Option<Self>, Vec<Problem>),
    ) -> Result<Self, Problems> {
        config.filter(|_| problems.is_empty()).ok_or(Problems(problems))
    }

    /// Returns this node's own entry in `members`.
    pub fn own_member(&self) -> Option<&Member> {
        self.members.iter().find(|m| m.id == self.node.id)
    }

    /// Returns the address of this configuration, if the cluster has stored another one for this node.
    pub fn moved_from(&self, stored: &str) -> Option<String> {
        if let Some(address) = &self.node.address {
            return Some(address.clone()).filter(|address| address != stored);
        }
        let listen = self.api.to_string();
        let own = self.own_member().map_or(listen.clone(), |own| own.address.clone());
        // `members set` may have stored a name or a public address that leads here through NAT.
        let is_outer = !is_private(stored.parse::<SocketAddr>().ok()?.ip());
        let may_lead_here = self.api.ip().is_unspecified() || is_outer && is_private(self.api.ip());
        (!(stored == own || stored == listen || may_lead_here)).then_some(own)
    }

    /// Returns all members but this node.
    pub fn peers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|m| m.id != self.node.id)
    }

    fn cross_check(&self, problems: &mut Vec<Problem>) {
        self.check_timers(problems);
        if self.api == self.admin && self.api.port() != 0 {
            let what = format!("and api.listen are both {}", self.api);
            problems.push(Problem::new("admin.listen", what, "give each its own port"));
        }
    }

    fn check_members(&self, problems: &mut Vec<Problem>) {
        if !self.node.join.is_empty() {
            if !self.members.is_empty() {
                let fix =
                    "remove [[members]]; a joining node gets the member list from the cluster";
                let what = "and [[members]] are both set";
                problems.push(Problem::new("node.join", what, fix));
            }
            return;
        }
        let count = self.members.len();
        if count.is_multiple_of(2) || count > MEMBERS_MAX {
            let what = format!("lists {count} voters");
            let fix = "list 1, 3, 5 or 7 (an even number adds no fault tolerance)";
            problems.push(Problem::new("[[members]]", what, fix));
        }
        let mut ids = BTreeSet::new();
        let mut addresses = BTreeSet::new();
        for member in &self.members {
            if !ids.insert(member.id) {
                let what = format!("lists id {} twice", member.id);
                problems.push(Problem::new("[[members]]", what, "give each voter its own id"));
            }
            if !addresses.insert(member.address.as_str()) {
                let what = format!("lists address {} twice", member.address);
                let fix = "give each voter its own address";
                problems.push(Problem::new("[[members]]", what, fix));
            }
        }
        match self.own_member() {
            None => {
                let known: Vec<String> = ids.iter().map(ToString::to_string).collect();
                let what =
                    format!("is {}, but [[members]] lists {}", self.node.id, known.join(", "));
                let fix = "set it to one of these or add this node to [[members]] on every node";
                problems.push(Problem::new("node.id", what, fix));
            }
            Some(own) if own.region != self.node.region => {
                let what = format!(
                    "is \"{}\", but [[members]] places node {} in \"{}\"",
                    self.node.region, own.id, own.region
                );
                problems.push(Problem::new("node.region", what, "make the two agree"));
            }
            Some(_) => {}
        }
    }

    fn check_timers(&self, problems: &mut Vec<Problem>) {
        let Timers { tick, heartbeat, election, pop_ttl, fixed: _ } = self.timers;
        if tick < Duration::from_millis(5) || tick > Duration::from_secs(1) {
            let what = format!("is {tick:?}");
            problems.push(Problem::new("timers.tick", what, "choose 5ms to 1s (25ms is usual)"));
        }
        if pop_ttl.is_some_and(|ttl| ttl < TTL || ttl > POP_TTL_MAX) {
            let what = format!("is {:?}", pop_ttl.unwrap_or_default());
            let fix = "choose 2s to 1m, or omit it to derive it from the measured round-trip times";
            problems.push(Problem::new("timers.pop_ttl", what, fix));
        }
        if heartbeat < tick {
            let what = format!("({heartbeat:?}) is shorter than timers.tick ({tick:?})");
            let fix = "make it a multiple of the tick (two are usual)";
            problems.push(Problem::new("timers.heartbeat", what, fix));
        }
        if election < heartbeat.saturating_mul(8) {
            let what = format!("({election:?}) is less than 8 heartbeats of {heartbeat:?}");
            let fix =
                "raise it, or lower timers.heartbeat; a short timeout causes needless elections";
            problems.push(Problem::new("timers.election", what, fix));
        }
    }
}

#[cfg(test)]
mod tests;
