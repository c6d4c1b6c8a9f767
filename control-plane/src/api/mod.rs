//! The gRPC API: who calls, what they may do, and every service in its own file.
//!
//! Who may do what, `crate::access` decides: roles, and one line per RPC; everything else is
//! refused. Each mutation is checked here, at the edge; what is proposed is valid.

mod access;
mod admin;
mod api_tokens;
mod apps;
mod audit;
mod audited;
mod bearer;
mod billing;
mod callers;
mod caps;
mod centres;
mod cluster;
mod compliance;
mod config;
mod confine;
mod enrollment;
mod erase;
mod failure;
mod growth;
mod members;
mod numbers;
mod objects;
mod peer;
mod pops;
mod porting;
mod questions;
mod read;
mod reads;
mod router;
mod routing;
mod secrets;
mod shared_answers;
mod shelves;
mod telephony;
mod tenants;
mod tokens;
mod transfer;
mod trunk_claims;
mod watch;
mod write;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use cluster::Cluster;
use failure::Failure;
use mesh_identity::revocation::Holder;
use proto::id::NodeId;
use proto::identity::Identity;
pub use shelves::checked_shelf;
use tokio::sync::{Semaphore, mpsc, watch as signal};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Extensions, Request, Response, Status};

use crate::accept::{Caller, Connection};
use crate::access::Gate;
use crate::config::{CaConfig, Config};
use crate::hub::Hub;
use crate::liveness::Liveness;
use crate::pki::signer::Signer;
use crate::snapshot::inbox::Inbox;
use crate::telemetry;

/// Leadership may take this long to move, by when an election would be over.
const TRANSFER: Duration = Duration::from_secs(2);
const STREAMS_MAX: u32 = 256;
/// HTTP/2 pings notice a dead client after this interval and the timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// A join is one write and a signature.
const JOIN_TIMEOUT: Duration = Duration::from_secs(12);
/// An unknown caller may have this many requests at once on a connection.
const JOIN_STREAMS_MAX: u32 = 2;
/// A peer far away must not wait for HTTP/2 window updates.
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;

#[derive(Clone)]
pub struct Api(Arc<Shared>);

struct Shared {
    cluster: Cluster,
    hub: Arc<Hub>,
    liveness: Arc<Liveness>,
    questions: crate::pop_queries::PopQueries,
    answers: shared_answers::SharedAnswers,
    mesh: String,
    config: Config,
    issuing: Option<CertificateIssuer>,
    reads: reads::Reads,
    /// Other nodes came with these data directories.
    incarnations: Mutex<BTreeMap<NodeId, String>>,
    inbox: Arc<Inbox>,
    /// Limits how many backups run at once.
    backups: Arc<Semaphore>,
    /// Limits how many watches are sent a snapshot at once.
    snapshots: Arc<Semaphore>,
    /// Limits how many long lists are read at once.
    scans: Arc<Semaphore>,
    /// Limits how many copies of the state wait for a scan.
    copies: Arc<Semaphore>,
    stop: signal::Receiver<bool>,
}

pub struct CertificateIssuer {
    pub signer: Signer,
    /// Join tokens name this authority.
    pub authority: rustls_pki_types::CertificateDer<'static>,
    pub config: CaConfig,
    /// New machines get all authorities of the mesh.
    pub ca_pem: String,
}

pub struct Parts {
    pub cluster: Cluster,
    pub hub: Arc<Hub>,
    pub liveness: Arc<Liveness>,
    pub config: Config,
    /// Only nodes that let new machines in have this.
    pub issuing: Option<CertificateIssuer>,
    /// Other nodes are known to have these data directories.
    pub incarnations: BTreeMap<NodeId, String>,
    pub inbox: Inbox,
    /// Becomes true when long streams have to end.
    pub stop: signal::Receiver<bool>,
}

impl Api {
    pub fn new(parts: Parts) -> Self {
        let Parts { cluster, hub, liveness, config, issuing, incarnations, inbox, stop } = parts;
        let inbox = Arc::new(inbox);
        let backups = Arc::new(Semaphore::new(transfer::BACKUPS_MAX));
        let incarnations = Mutex::new(incarnations);
        let reads = reads::Reads::default();
        Self(Arc::new(Shared {
            cluster,
            hub,
            liveness,
            questions: crate::pop_queries::PopQueries::default(),
            answers: shared_answers::SharedAnswers::default(),
            mesh: config.node.mesh.clone(),
            config,
            issuing,
            reads,
            incarnations,
            inbox,
            backups,
            snapshots: Arc::new(Semaphore::new(watch::SNAPSHOTS_MAX)),
            scans: Arc::new(Semaphore::new(read::SCANS_MAX)),
            copies: Arc::new(Semaphore::new(read::COPIES_MAX)),
            stop,
        }))
    }

    /// Takes join tokens on connections without client certificates, until told to stop.
    pub async fn serve_joins(
        self,
        connections: mpsc::Receiver<io::Result<Connection>>,
    ) -> Result<(), tonic::transport::Error> {
        let mut stop = self.0.stop.clone();
        let router = audited::AuditedService(self.clone(), router::JoinRouter::new(&self));
        tonic::transport::Server::builder()
            .timeout(JOIN_TIMEOUT)
            .concurrency_limit_per_connection(1)
            .max_concurrent_streams(JOIN_STREAMS_MAX)
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
            .serve_with_incoming_shutdown(router, ReceiverStream::new(connections), async move {
                // An error means the sender is gone: stop too.
                let _ = stop.wait_for(|stop| *stop).await;
            })
            .await
    }

    /// Serves connections until told to stop, then lets open requests end.
    pub async fn serve(
        self,
        connections: mpsc::Receiver<io::Result<Connection>>,
    ) -> Result<(), tonic::transport::Error> {
        let mut stop = self.0.stop.clone();
        let router = audited::AuditedService(self.clone(), router::Router::new(&self));
        let router = bearer::BearerService(self.clone(), router);
        let connections = ReceiverStream::new(connections);
        tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES)
            .max_concurrent_streams(STREAMS_MAX)
            .serve_with_incoming_shutdown(router, connections, async move {
                // An error means the sender is gone: stop too.
                let _ = stop.wait_for(|stop| *stop).await;
            })
            .await
    }
}

type Answer<T> = Result<Response<T>, Status>;

/// Counts the answer of a method and turns its failure into gRPC's language.
async fn answer<T>(
    method: &'static str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Answer<T> {
    let began = std::time::Instant::now();
    let result = work.await;
    let code = result.as_ref().map_or_else(|failure| failure.code, |_| tonic::Code::Ok);
    telemetry::api_request(method, code, began.elapsed());
    result.map(Response::new).map_err(Status::from)
}

fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    let random = rustls::crypto::aws_lc_rs::default_provider().secure_random;
    random.fill(&mut bytes).map_err(|_| Failure::internal("the random number generator failed"))?;
    Ok(bytes)
}

fn caller(extensions: &Extensions) -> Result<Arc<Identity>, Failure> {
    Ok(holder(extensions)?.identity.clone())
}

fn holder(extensions: &Extensions) -> Result<&Holder, Failure> {
    match extensions.get::<Caller>() {
        Some(Ok(holder)) => Ok(holder),
        Some(Err(why)) => Err(Failure::unauthenticated(format!("your certificate {why}"))),
        None => Err(Failure::unauthenticated("a client certificate is needed".into())),
    }
}

/// Returns the caller and its request, if its roles allow what it names (`crate::access`).
fn authorise<T: 'static>(request: Request<T>) -> Result<(Arc<Identity>, T), Failure> {
    let identity = caller(request.extensions())?;
    gate(&request)?.admit_message(&identity, request.get_ref())?;
    Ok((identity, request.into_inner()))
}

/// Returns the gate that admitted a request, for the checks that only its handler can make.
fn gate<T>(request: &Request<T>) -> Result<Gate, Failure> {
    let identity = caller(request.extensions())?;
    request.extensions().get::<Gate>().cloned().ok_or_else(|| Failure::denied(&identity))
}
