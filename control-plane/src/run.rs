//! Puts a control node together, runs it, takes it down.
//!
//! On the way down, a leader hands over first, then connections and long streams end, open requests get a
//! moment, and the driver makes the disk durable. A node that loses its disk, or may not go on, ends with an
//! error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use control_core::group::GroupId;
use control_core::level::LEVELS;
use control_core::replica::{Limits, Replica, ReplicaConfig, RestoreError, check_start};
use mesh_identity::revocation::Revocations;
use metrics_exporter_prometheus::{BuildError, PrometheusHandle};
use proto::control::{ClusterMember, MemberRole};
use proto::id::NodeId;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};

use crate::accept::{self, ClientAuth};
use crate::api::{self, Api, CertificateIssuer, Cluster};
use crate::config::{Config, Member};
use crate::driver::{self, Driver, DriverError, Progress};
use crate::hub::Hub;
use crate::liveness::Liveness;
use crate::pace::Pace;
use crate::peer::{self, Outboxes, Peers, Sender, channel};
use crate::pki::signer::Signer;
use crate::problem::Problem;
use crate::snapshot::inbox::Inbox;
use crate::tls::Credentials;
use crate::tls::rotation::Rotation;
use crate::wal::{Health, Opened, Options, Owner, Wal, WalError};
use crate::{admin, archive, audit, check, dns, raft_log};

/// Open requests get this long to end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader that is asked to stop has this long to hand over.
const HAND_OVER: Duration = Duration::from_millis(300);
/// A start that found no room on the disk is tried again after this.
const ROOM_AGAIN: Duration = Duration::from_secs(1);
/// The interval between checks for revocations, since the state changes constantly.
const REVOCATIONS_EVERY: Duration = Duration::from_millis(100);
/// Connections that may wait to be served after their handshake.
const ACCEPTED: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// It stopped while running.
    #[error(transparent)]
    Driver(#[from] DriverError),
    /// The system refused something small.
    #[error("cannot create a socket, thread or signal handler ({0}): raise this user's limits")]
    Io(#[from] std::io::Error),
    #[error("metrics cannot be served ({0})")]
    Metrics(#[from] BuildError),
    /// Something that the configuration names is wrong.
    #[error(transparent)]
    Problem(#[from] Problem),
    /// The stored data does not match the configuration or is inconsistent.
    #[error("{0}: correct the configuration, or restore node.data_dir from a copy")]
    Restore(#[from] RestoreError),
    /// TLS refused the certificates.
    #[error("tls cannot be used ({0}): issue certificates with `meshctl pki issue`")]
    Tls(#[from] rustls::Error),
    /// The gRPC server failed.
    #[error("the API server stopped ({0})")]
    Transport(#[from] tonic::transport::Error),
    #[error(transparent)]
    Wal(#[from] WalError),
}

impl RunError {
    /// Returns 1 if the node refused to start, and 3 if it ran and stopped itself. 2 is for wrong arguments.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Driver(_) | Self::Transport(_) => 3,
            Self::Io(_)
            | Self::Metrics(_)
            | Self::Problem(_)
            | Self::Restore(_)
            | Self::Tls(_)
            | Self::Wal(_) => 1,
        }
    }
}

/// A node that has all its resources but has not started.
struct Ready {
    config: Config,
    credentials: Credentials,
    authority: Option<Signer>,
    join: Option<TcpListener>,
    api: TcpListener,
    admin: TcpListener,
    dns: Option<dns::Ready>,
    prometheus: PrometheusHandle,
}

/// The replica, and the data directory ids of the other nodes.
struct Restored {
    replica: Replica,
    wal: Wal,
    inbox: Inbox,
    incarnation: String,
    others: BTreeMap<NodeId, String>,
    health: Arc<Health>,
}

/// Runs until SIGTERM or SIGINT.
pub async fn run(config: Config) -> Result<(), RunError> {
    // The first number read costs 0.1 s of preparation; no request should wait for it.
    tokio::task::spawn_blocking(proto::e164::E164::warm_up);
    let credentials = check::credentials(&config, SystemTime::now())?;
    let authority = check::authority(&config)?;
    check::sealing(&config)?;
    check::data_dir(&config.node.data_dir)?;
    let join = match &config.ca {
        Some(ca) => Some(TcpListener::from_std(check::listen("ca.listen", ca.listen)?)?),
        None => None,
    };
    let api = TcpListener::from_std(check::listen("api.listen", config.api)?)?;
    let admin = TcpListener::from_std(check::listen("admin.listen", config.admin)?)?;
    let dns = config.dns.as_ref().map(check::dns).transpose()?;
    let prometheus = crate::telemetry::install()?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut signals = std::pin::pin!(async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    });
    let Some(restored) = with_room(&config, signals.as_mut()).await? else { return Ok(()) };
    let ready = Ready { config, credentials, authority, join, api, admin, dns, prometheus };
    ready.run(restored, signals).await
}

impl Ready {
    async fn run(
        self,
        restored: Restored,
        signals: impl Future<Output = ()>,
    ) -> Result<(), RunError> {
        let Restored { replica, wal, inbox, incarnation, others, health } = restored;
        let replica_is_new = replica.voters().is_empty();
        let hub = Arc::new(Hub::new(replica.state().revision()));
        let outboxes = Outboxes::default();
        let pace = Pace::new(self.config.timers);
        let (ended, mut end) = oneshot::channel();
        let parts = driver::Parts {
            replica,
            wal,
            hub: hub.clone(),
            outboxes: outboxes.clone(),
            pace: pace.clone(),
            founders: founders(&self.config),
            levels: levels(&self.config),
        };
        let joins = replica_is_new && !self.config.node.join.is_empty();
        let driver = driver::start(parts, ended)?;
        ship(&self.config, &driver).and_then(|()| steer(&self.config, self.dns, &driver))?;
        let issuing = issuing(&self.config, self.authority, &self.credentials);
        let shown = issuing.as_ref().map(|issuing| issuing.authority.clone());
        let rotation = Rotation::new(&self.config, &self.credentials, shown, revocations(&driver))?;
        let credentials = Arc::new(self.credentials);
        if joins {
            let own = joining(&self.config, &incarnation);
            join_cluster(self.config.node.join.clone(), credentials, driver.clone(), own);
        }
        let sender = Sender { node: self.config.node.id, incarnation };
        let liveness = Liveness::start(self.config.node.id, &driver, &pace);
        let tls = rotation.client();
        let own = liveness.clone();
        let driving = driver.clone();
        let parts = peer::Parts { tls, sender, outboxes, driver: driving, pace, liveness: own };
        let peers = Peers::start(parts);
        let (stop, stopped) = watch::channel(false);
        let prometheus = self.prometheus;
        let progress = driver.progress();
        let page = admin::Page { prometheus, progress, liveness: liveness.clone() };
        tokio::spawn(admin::serve(self.admin, page));
        let api = Api::new(api::Parts {
            cluster: Cluster::new(driver.clone(), peers.clone(), health),
            hub,
            liveness,
            config: self.config.clone(),
            issuing,
            incarnations: others,
            inbox,
            stop: stopped,
        });
        tokio::spawn(api.clone().audit_reads());
        tokio::spawn(api.clone().name_first_admin(self.config.node.first_admin.clone()));
        tokio::spawn(api.clone().store_own_address());
        serve_joins(self.join, &rotation, &api);
        let connections = accept_mesh(self.api, &self.config, &rotation);
        let mut serving = tokio::spawn(api.serve(connections));
        let node = self.config.node.id;
        // The node asks itself too: it may be the one that issues.
        let own = channel(node, &self.config.api.to_string(), &rotation.client())?;
        tokio::spawn(rotation.run(own, peers));
        tracing::info!(%node, api = %self.config.api, admin = %self.config.admin, "control node started");
        mesh_host::notify::report_alive();
        tokio::select! {
            () = signals => {}
            ended = &mut end => return Err(failed(ended)),
            served = &mut serving => {
                served.map_err(std::io::Error::other)??;
                return Ok(());
            }
        }
        shut_down(&stop, serving, &driver, end).await
    }
}

/// Starts the backup archive and the audit export, if configured.
fn ship(config: &Config, driver: &Driver) -> std::io::Result<()> {
    audit::start(config, driver);
    let sealing = check::sealing(config).map_err(std::io::Error::other)?;
    let backup = config.backup.clone();
    backup.map_or(Ok(()), |backup| archive::ship::start(backup, sealing, driver.clone()))
}

/// Starts the DNS server, if configured.
fn steer(config: &Config, ready: Option<dns::Ready>, driver: &Driver) -> std::io::Result<()> {
    let configured = config.dns.as_ref().zip(ready);
    configured.map_or(Ok(()), |(config, ready)| dns::start(config, ready, driver))
}

/// Returns the revocations of the applied state, now and from now on.
fn revocations(driver: &Driver) -> Revocations {
    let revocations = Revocations::default();
    let mut progress = driver.progress();
    let mut known = progress.borrow().policy.clone();
    revocations.publish(known.revoked());
    let following = revocations.clone();
    tokio::spawn(async move {
        while progress.changed().await.is_ok() {
            let policy = progress.borrow().policy.clone();
            if !Arc::ptr_eq(&policy, &known) {
                following.publish(policy.revoked());
                known = policy;
            }
            tokio::time::sleep(REVOCATIONS_EVERY).await;
        }
    });
    revocations
}

/// Asks the members to let this node in.
fn join_cluster(at: Vec<String>, tls: Arc<Credentials>, driver: Driver, own: ClusterMember) {
    tokio::spawn(async move {
        let members = peer::join(&at, &tls, &own).await;
        // This fails when this node is stopping.
        let _ = driver.introduce(members).await;
    });
}

/// Accepts the API's connections, whose clients need a certificate of this mesh.
fn accept_mesh(
    listener: TcpListener,
    config: &Config,
    rotation: &Rotation,
) -> mpsc::Receiver<std::io::Result<accept::Connection>> {
    let (accepted, connections) = mpsc::channel(ACCEPTED);
    let client_auth =
        ClientAuth::Mesh(config.node.mesh.as_str().into(), rotation.client().revocations);
    tokio::spawn(accept::run(listener, rotation.server(), client_auth, accepted));
    connections
}

/// Serves joins on nodes that let new machines in.
fn serve_joins(listener: Option<TcpListener>, rotation: &Rotation, api: &Api) {
    if let (Some(listener), Some(tls)) = (listener, rotation.join()) {
        let (accepted, connections) = mpsc::channel(ACCEPTED);
        tokio::spawn(accept::run(listener, tls, ClientAuth::Anonymous, accepted));
        tokio::spawn(api.clone().serve_joins(connections));
    }
}

fn issuing(
    config: &Config,
    authority: Option<Signer>,
    credentials: &Credentials,
) -> Option<CertificateIssuer> {
    let (signer, config) = authority.zip(config.ca.clone())?;
    let authority = match &signer {
        Signer::Here(authority) => {
            tracing::warn!(
                "the CA key is loaded into this process: set [ca] signer to keep it in a separate one"
            );
            authority.certificate()
        }
        Signer::At(_) => credentials.issuer()?,
    };
    Some(CertificateIssuer { signer, authority, config, ca_pem: credentials.ca_pem() })
}

async fn shut_down(
    stop: &watch::Sender<bool>,
    serving: tokio::task::JoinHandle<Result<(), tonic::transport::Error>>,
    driver: &Driver,
    end: oneshot::Receiver<Result<(), DriverError>>,
) -> Result<(), RunError> {
    // Without a successor the others elect one.
    let _ = tokio::time::timeout(HAND_OVER, hand_over(driver)).await;
    tracing::info!("shutting down: finishing requests, then syncing the disk");
    stop.send_replace(true);
    // Connections that stay idle hold up the server; it is not waited for longer.
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, serving).await;
    driver.stop();
    match end.await {
        Ok(result) => Ok(result?),
        Err(_) => Err(std::io::Error::other("the Raft driver thread exited").into()),
    }
}

/// Returns once another node leads and this node's proposals are decided.
async fn hand_over(driver: &Driver) {
    let mut progress = driver.progress();
    if !progress.borrow().leads {
        return;
    }
    let Ok(Ok(to)) = driver.transfer_leader(None).await else { return };
    tracing::info!(%to, "transferring leadership");
    let taken = |progress: &Progress| !progress.leads && progress.leader.is_some();
    if progress.wait_for(taken).await.is_err() {
        return;
    }
    while driver.query(|replica| replica.status().proposals).await.is_ok_and(|open| open > 0) {
        if progress.changed().await.is_err() {
            return;
        }
    }
}

/// The driver never ends by itself without a reason.
fn failed(ended: Result<Result<(), DriverError>, oneshot::error::RecvError>) -> RunError {
    match ended {
        Ok(Err(error)) => error.into(),
        Ok(Ok(())) | Err(_) => std::io::Error::other("the Raft driver thread exited").into(),
    }
}

/// Waits while the disk is too full to start. Returns `None` if a shutdown is requested meanwhile.
async fn with_room(
    config: &Config,
    mut shutdown: std::pin::Pin<&mut impl Future<Output = ()>>,
) -> Result<Option<Restored>, RunError> {
    loop {
        let file = match restore(config) {
            Err(RunError::Wal(WalError::Full { file })) => file,
            other => return other.map(Some),
        };
        tracing::warn!(file = %file.display(), "the disk is full: this node will start when space is freed");
        tokio::select! {
            () = shutdown.as_mut() => return Ok(None),
            () = tokio::time::sleep(ROOM_AGAIN) => {}
        }
    }
}

fn restore(config: &Config) -> Result<Restored, RunError> {
    let owner = Owner { mesh: config.node.mesh.clone(), node: config.node.id };
    let options = Options {
        low_bytes: config.storage.low_water_bytes,
        alone: config.members.len() == 1,
        segment_bytes: None,
    };
    let id = config.node.id;
    let (_, newest) = levels(config);
    let check = |restored: &control_core::replica::Restored| check_start(id, newest, restored);
    let opened =
        Wal::open(&config.node.data_dir, &owner, &crate::random::random_id(), options, &check)?;
    let Opened { wal, restored, repair, incarnation } = opened;
    let mut others = BTreeMap::new();
    for member in config.peers() {
        if let Some(known) = wal.known_incarnation(member.id)? {
            others.insert(member.id, known);
        }
    }
    let replica = ReplicaConfig {
        id: config.node.id,
        group: GroupId::ROOT,
        voters: config.members.iter().map(|member| member.id).collect(),
        members: founders(config),
        levels: levels(config),
        heartbeat_ticks: config.timers.heartbeat_ticks(),
        election_ticks: config.timers.election_ticks(),
        priority: config.node.priority,
        incarnation: incarnation.clone(),
    };
    let mut replica = Replica::with_logger(replica, restored, &raft_log::logger())?;
    crate::rescue::check_members(replica.state(), config)?;
    replica.set_limits(limits(config, &wal.health()));
    if let Some(lost) = repair {
        tracing::warn!(
            index = lost.index,
            "this node lost acknowledged log entries: it will not vote until the leader has restored them"
        );
        replica.begin_repair(lost);
    }
    let health = wal.health();
    let inbox = Inbox::new(health.clone())?;
    Ok(Restored { replica, wal, inbox, incarnation, others, health })
}

fn limits(config: &Config, health: &Health) -> Limits {
    let usual = Limits::default();
    let log_entries_max = config.storage.log_entries.unwrap_or(usual.log_entries_max);
    let log_bytes_max = usual.log_bytes_max.min(health.log_bytes_max());
    Limits { log_entries_max, log_entries_kept: log_entries_max / 2, log_bytes_max, ..usual }
}

/// Returns the first members, as every node of a new cluster has them in its file.
fn founders(config: &Config) -> Vec<ClusterMember> {
    let founder = |member: &Member| ClusterMember {
        node_id: member.id.0,
        address: member.address.clone(),
        region: member.region.clone(),
        role: MemberRole::Voter.into(),
        priority: member.priority,
        ..ClusterMember::default()
    };
    config.members.iter().map(founder).collect()
}

/// Returns this node, as it introduces itself.
fn joining(config: &Config, incarnation: &str) -> ClusterMember {
    let address = config.node.address.clone();
    ClusterMember {
        node_id: config.node.id.0,
        address: address.unwrap_or_else(|| config.api.to_string()),
        region: config.node.region.clone(),
        incarnation: incarnation.to_owned(),
        auto_promote: config.node.auto_promote,
        priority: config.node.priority,
        ..ClusterMember::default()
    }
}

fn levels(config: &Config) -> (u32, u32) {
    let (oldest, newest) = LEVELS;
    (oldest, config.node.feature_level_max.unwrap_or(newest).clamp(oldest, newest))
}
