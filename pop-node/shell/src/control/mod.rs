//! Client of the control plane: registration, heartbeats to every node, a gap-proof watch.
//!
//! The POP never waits for it. The last view lies on disk, and calls are served from that copy when no
//! control node answers. Nodes are tried in turn with jittered waits; each takes the same requests. Which
//! nodes there are is learnt from them (`members`). The client deliberately changes nothing but the POP's own
//! registration.

mod billing;
mod disk;
mod heartbeat;
mod location;
mod members;
mod resign;
mod revocation;
mod saver;
mod shares;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

pub use disk::ViewFile;
use pop_core::view::{View, ViewUpdate};
use proto::control::pops_client::PopsClient;
use proto::control::{Checkup, Pop, PopAnswer, PopQuestion, RegisterPopRequest, WriteOptions};
use proto::id::{Epoch, PopId};
use proto::identity::CONTROL_DNS_NAME;
pub(crate) use resign::{Registration, Resigner};
use rustls_pki_types::ServerName;
use tokio::sync::{Notify, mpsc, oneshot, watch as channel};
use tonic::Status;
use tonic::transport::Channel;

use crate::backoff::Backoff;
use crate::link::Peer;
use crate::tls::Credentials;

/// A node has this long to answer a TCP connect, and any unary request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without life is given up after this and [`KEEP_ALIVE_TIMEOUT`].
const KEEP_ALIVE: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A node is responsive if it acknowledged a heartbeat this recent; the latest may still be in flight. The
/// watch must have left a failed node by the time that a POP beside that node is fenced.
const RESPONSIVE_WINDOW: Duration = heartbeat::INTERVAL.saturating_add(Duration::from_millis(400));
/// The same while a snapshot is under way, which delays the acknowledgements on its connection.
const BUSY_WINDOW: Duration = heartbeat::INTERVAL.saturating_add(Duration::from_millis(700));

/// A node is nearer than another if its round trip is shorter by more than this.
const NEARER_BY_MS: u64 = 20;

/// An event from the control plane for the signaling loop.
#[derive(Debug)]
pub enum Event {
    /// Our registration has this epoch.
    Registered(Epoch),
    /// A newer process registered as this POP: this one must not go on.
    Fenced,
    /// The POP was declared lost and others have its calls; it registers again.
    Lost,
    /// The POP has registered again in order to leave its calls to its partner.
    Yielded,
    /// The control plane refuses our certificate as revoked, or accepts it again.
    Revoked(bool),
    /// Until then no majority of the control nodes can have found this POP lost.
    Lease(std::time::Instant),
    /// The whole view, already built.
    Snapshot(Box<View>),
    /// A change of the view, checked to follow the previous one.
    View(ViewUpdate),
    /// The response to a report about caps.
    CapGrants(proto::control::CapGrants),
}

#[derive(Debug)]
pub struct Node {
    pub endpoint: String,
    /// It answers heartbeats.
    pub is_connected: AtomicBool,
    /// Its last word was that our certificate is revoked.
    has_refused: AtomicBool,
    /// When the last heartbeat that the node acknowledged was sent.
    answered: Mutex<Option<std::time::Instant>>,
    /// Its clock differed from ours by this much at least, in ms. A node that does not report its time counts as 0.
    skew_ms: AtomicU64,
    /// The shortest recent round trip of a heartbeat, in ms.
    round_trip_ms: AtomicU64,
    channel: Channel,
}

impl Node {
    /// Whether it acknowledged a heartbeat sent within an interval plus a long round trip.
    fn answers(&self) -> bool {
        self.answers_within(RESPONSIVE_WINDOW)
    }

    fn answers_within(&self, window: Duration) -> bool {
        let answered = *self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        answered.is_some_and(|at| at.elapsed() < window)
    }
}

#[derive(Debug, Default)]
struct Nodes {
    /// They stand in the order in which they are tried.
    all: Vec<Arc<Node>>,
    voters: Vec<Arc<Node>>,
    /// The number of voters that form a majority.
    majority: usize,
}

/// An operator's query, forwarded by a control node.
#[derive(Debug)]
pub struct OperatorQuery {
    pub question: PopQuestion,
    /// Its number is filled in.
    pub answer: oneshot::Sender<PopAnswer>,
}

/// State that the tasks share with the signaling loop and the admin page.
#[derive(Debug)]
pub struct Shared {
    nodes: channel::Sender<Nodes>,
    /// `[control] endpoints`, as last read.
    endpoints: channel::Sender<Vec<String>>,
    /// The signaling loop sets the current count of calls, and heartbeats send it.
    pub calls: AtomicU32,
    /// The revision of the view in use is set and sent likewise.
    pub revision: AtomicU64,
    /// The epoch of our registration, 0 before the first of this process.
    pub epoch: AtomicU64,
    /// A watch feeds the view now.
    pub live: AtomicBool,
    /// A path led to these POPs and none does now, so this POP bears witness against them.
    unseen: channel::Receiver<BTreeSet<PopId>>,
    outages_ms: Option<channel::Receiver<BTreeMap<String, u32>>>,
    /// Heartbeats send this; a change that is announced leaves at once.
    pub checkup: channel::Sender<Option<Checkup>>,
    /// The signaling loop puts its latest report about caps here.
    pub cap_report: channel::Sender<proto::control::CapReport>,
    registered: Notify,
    /// The name in our certificate.
    principal: String,
    revoked: channel::Sender<bool>,
    revocations: mesh_identity::revocation::Revocations,
    queries: mpsc::Sender<OperatorQuery>,
    /// The latest epoch of ours that a node calls outdated.
    fenced: AtomicU64,
    /// Our latest epoch that was declared lost, though no newer process has our name.
    lost: AtomicU64,
    /// Our latest epoch that is to end for our partner's sake.
    yielded: AtomicU64,
    fenced_changed: Notify,
}

impl Shared {
    /// A newer process registered as this POP.
    pub fn is_fenced(&self) -> bool {
        let epoch = self.epoch.load(Ordering::Relaxed);
        epoch != 0 && self.fenced.load(Ordering::Relaxed) >= epoch
    }

    pub fn nodes(&self) -> Vec<Arc<Node>> {
        self.nodes.borrow().all.clone()
    }

    /// Returns how far our clock is from the nearest of the nodes that answer, in ms.
    pub fn skew_ms(&self) -> u64 {
        let answering = self.nodes().into_iter().filter(|node| node.answers());
        answering.map(|node| node.skew_ms.load(Ordering::Relaxed)).min().unwrap_or(0)
    }

    /// `[control] endpoints` was read again.
    pub fn set_endpoints(&self, endpoints: Vec<String>) {
        self.endpoints.send_replace(endpoints);
    }

    pub fn channels(&self) -> Vec<Channel> {
        self.nodes().iter().map(|node| node.channel.clone()).collect()
    }

    /// Others answer heartbeats and this one does not: its updates will not arrive.
    fn is_cut_off(&self, node: &Node, window: Duration) -> bool {
        !node.answers_within(window) && self.nodes().iter().any(|other| other.answers())
    }

    /// Returns the nearest node that answers, if it is nearer than this one.
    fn find_nearer(&self, node: &Node) -> Option<Arc<Node>> {
        let round_trip = |node: &Node| node.round_trip_ms.load(Ordering::Relaxed);
        let answering = self.nodes().into_iter().filter(|other| other.answers());
        let nearest = answering.min_by_key(|other| round_trip(other))?;
        (node.answers() && round_trip(&nearest).saturating_add(NEARER_BY_MS) < round_trip(node))
            .then_some(nearest)
    }

    /// Returns the node to turn to after this one: the next that answers, else the next.
    fn after(&self, left: Option<&Node>) -> Option<Arc<Node>> {
        let mut nodes = self.nodes();
        let is_left = |node: &Arc<Node>| left.is_some_and(|left| left.endpoint == node.endpoint);
        let next = nodes.iter().position(is_left).map_or(0, |at| at + 1);
        nodes.rotate_left(next);
        nodes.iter().find(|node| !is_left(node) && node.answers()).or(nodes.first()).cloned()
    }

    /// A node reported that a newer process has registered as this POP.
    fn fence(&self, epoch: u64) {
        self.fenced.fetch_max(epoch, Ordering::Relaxed);
        self.fenced_changed.notify_one();
    }

    /// A node reported that this epoch was fenced as unreachable.
    fn lose(&self, epoch: u64) {
        self.lost.fetch_max(epoch, Ordering::Relaxed);
        self.fenced_changed.notify_one();
    }

    /// Registers again, which makes our partner the active POP of the pair.
    pub fn yield_epoch(&self) {
        self.yielded.fetch_max(self.epoch.load(Ordering::Relaxed), Ordering::Relaxed);
        self.fenced_changed.notify_one();
    }

    /// Returns when `epoch` is over; that an older one was is no news.
    async fn until_over(&self, epoch: u64) -> EpochEnd {
        loop {
            if self.fenced.load(Ordering::Relaxed) >= epoch {
                return EpochEnd::Replaced;
            }
            if self.lost.load(Ordering::Relaxed) >= epoch {
                return EpochEnd::Lost;
            }
            if self.yielded.load(Ordering::Relaxed) >= epoch {
                return EpochEnd::Yielded;
            }
            self.fenced_changed.notified().await;
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EpochEnd {
    /// A newer process has the name.
    Replaced,
    /// It was fenced, and nobody else has the name.
    Lost,
    Yielded,
}

#[derive(Debug)]
pub struct Settings {
    /// Our registration; its epoch is ignored.
    pub pop: Pop,
    /// The client begins with these control nodes.
    pub endpoints: Vec<String>,
    /// This host's addresses, if it is behind NAT.
    pub nat: Option<mesh_identity::first::Addresses>,
    /// The disk copy is kept here.
    pub data_dir: PathBuf,
    /// A path led to these POPs and none does now.
    pub unseen: channel::Receiver<BTreeSet<PopId>>,
    /// The outages of other POPs. Without them, this node takes no part in early fencing.
    pub outages_ms: Option<channel::Receiver<BTreeMap<String, u32>>>,
}

pub struct Client {
    pub shared: Arc<Shared>,
    watch: tokio::task::JoinHandle<()>,
    stop: Arc<Notify>,
}

impl Client {
    /// Starts all tasks. `view` is the disk copy, or empty.
    pub fn start(
        settings: Settings,
        credentials: &Credentials,
        view: View,
        events: mpsc::Sender<Event>,
        queries: mpsc::Sender<OperatorQuery>,
        peers: tokio::sync::watch::Sender<Vec<Peer>>,
    ) -> Result<Self, tonic::transport::Error> {
        for endpoint in &settings.endpoints {
            mesh_identity::dial::endpoint(endpoint)?;
        }
        let marker = settings.data_dir.join(revocation::MARKER);
        let shared = Arc::new(Shared {
            nodes: channel::Sender::default(),
            endpoints: channel::Sender::new(settings.endpoints.clone()),
            calls: AtomicU32::new(0),
            revision: AtomicU64::new(view.revision().0),
            epoch: AtomicU64::new(0),
            live: AtomicBool::new(false),
            unseen: settings.unseen.clone(),
            outages_ms: settings.outages_ms.clone(),
            checkup: channel::Sender::default(),
            cap_report: channel::Sender::default(),
            registered: Notify::new(),
            principal: credentials.identity().principal(),
            revoked: channel::Sender::new(marker.exists()),
            revocations: credentials.revocations().clone(),
            queries,
            fenced: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            yielded: AtomicU64::new(0),
            fenced_changed: Notify::new(),
        });
        tokio::spawn(revocation::run(shared.revoked.subscribe(), marker, events.clone()));
        let seed = || u64::from_ne_bytes(credentials.random());
        members::Members::start(shared.clone(), &settings, credentials.clone(), events.clone());
        let register = Register {
            shared: shared.clone(),
            pop: settings.pop.clone(),
            credentials: credentials.clone(),
            events: events.clone(),
        };
        tokio::spawn(register.run(seed()));
        tokio::spawn(shares::run(shared.clone(), events.clone()));
        let stop = Arc::new(Notify::new());
        let copy = ViewFile::new(&settings.data_dir);
        let own = settings.pop;
        let watch = watch::Watch::new(shared.clone(), own, view, events, peers, copy);
        let watch = tokio::spawn(watch.run(seed(), stop.clone()));
        Ok(Self { shared, watch, stop })
    }

    /// Ends the watch after its last view is on disk.
    pub async fn shutdown(self) {
        self.stop.notify_one();
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.watch).await;
    }
}

fn node(endpoint: &str, credentials: &Credentials) -> Result<Node, tonic::transport::Error> {
    let settings = mesh_identity::dial::endpoint(endpoint)?
        .connect_timeout(REQUEST_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let channel = mesh_identity::dial::channel(&settings, control_name(), credentials.dial());
    Ok(Node {
        endpoint: endpoint.to_owned(),
        is_connected: AtomicBool::new(false),
        has_refused: AtomicBool::new(false),
        answered: Mutex::new(None),
        skew_ms: AtomicU64::new(0),
        round_trip_ms: AtomicU64::new(u64::MAX),
        channel,
    })
}

/// Returns what every control node's certificate carries.
fn control_name() -> ServerName<'static> {
    // The constant is a DNS name; nothing verifies as the other one.
    ServerName::try_from(CONTROL_DNS_NAME)
        .unwrap_or(ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into()))
}

/// Enters the POP in the registry, once per process, and again when it was found lost. A later
/// registration has the higher epoch and the name; the older process learns it by a refused
/// heartbeat and keeps away from then on, or the two would take each other's links for ever.
struct Register {
    shared: Arc<Shared>,
    pop: Pop,
    credentials: Credentials,
    events: mpsc::Sender<Event>,
}

impl Register {
    async fn run(self, seed: u64) {
        let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5), seed);
        let mut is_yielding = false;
        let epoch = loop {
            // The id stays the same until it is answered: a lost answer does not count twice.
            let request_id = hex::encode(self.credentials.random::<16>());
            let registered = self.until_answered(&request_id, &mut backoff).await;
            let epoch = registered.epoch;
            tracing::info!(epoch, "registered with the control plane");
            if registered.partner != self.pop.partner {
                tracing::error!(
                    "the control nodes do not know [pop] partner, so this POP takes no calls: upgrade them, and restart it"
                );
            }
            // The calls go on here until the partner has them.
            if is_yielding && self.events.send(Event::Yielded).await.is_err() {
                return;
            }
            self.shared.revoked.send_replace(false);
            if self.events.send(Event::Registered(Epoch(epoch))).await.is_err() {
                return;
            }
            self.shared.epoch.store(epoch, Ordering::Relaxed);
            self.shared.registered.notify_waiters();
            let end = tokio::select! {
                end = self.shared.until_over(epoch) => end,
                () = self.shared.until_revocation_lasts() => EpochEnd::Lost,
                never = self.locate(&registered) => match never {},
            };
            if end == EpochEnd::Replaced {
                break epoch;
            }
            // Refused heartbeats of the old epoch must not be taken for the sign of a newer process.
            self.shared.epoch.store(0, Ordering::Relaxed);
            is_yielding = end == EpochEnd::Yielded;
            if is_yielding {
                continue;
            }
            tracing::warn!(
                epoch,
                "this POP was fenced while it was unreachable, and its calls failed over: releasing them and registering again"
            );
            if self.events.send(Event::Lost).await.is_err() {
                return;
            }
        };
        tracing::error!(
            epoch,
            "fenced: a newer process registered as this POP. This one takes no more calls and has \
             closed its links; stop it, or restart it to take the name back"
        );
        // The process is ending otherwise.
        let _ = self.events.send(Event::Fenced).await;
    }

    /// Corrects the location that the mesh has kept from the previous registration, and adds a `web_url` or `site`
    /// that its feature level was too low for.
    async fn locate(&self, registered: &Pop) -> std::convert::Infallible {
        let location = Some(self.pop.location.clone().unwrap_or_default());
        let pop = Pop { epoch: registered.epoch, location, ..self.pop.clone() };
        for (level, is_missing) in [
            (location::LOCATION_LEVEL, registered.location != self.pop.location),
            (location::WEB_URL_LEVEL, registered.web_url != self.pop.web_url),
            (location::SITE_LEVEL, registered.site != self.pop.site),
        ] {
            if is_missing {
                let request_id = hex::encode(self.credentials.random::<16>());
                location::publish(&self.shared, pop.clone(), level, request_id).await;
            }
        }
        std::future::pending().await
    }

    async fn until_answered(&self, request_id: &str, backoff: &mut Backoff) -> Pop {
        loop {
            revocation::check_at_all_nodes(&self.shared);
            let mut why = String::new();
            for node in self.shared.nodes() {
                let options =
                    Some(WriteOptions { request_id: request_id.to_owned(), ..<_>::default() });
                let pop = Some(Pop { location: None, ..self.pop.clone() });
                let mut client = PopsClient::new(node.channel.clone());
                let request = client.register(RegisterPopRequest { options, pop });
                match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
                    Ok(Ok(response)) => return response.into_inner().pop.unwrap_or_default(),
                    Ok(Err(status)) => {
                        self.shared.note_refusal(&node, &status);
                        why = format!("{} {}", node.endpoint, status_message(&status))
                    }
                    Err(_) => why = format!("{} timed out", node.endpoint),
                }
            }
            tracing::warn!(why, "cannot register with any control node; retrying");
            tokio::time::sleep(backoff.delay()).await;
        }
    }
}

/// Returns what a node answered, without the nested causes.
fn status_message(status: &Status) -> String {
    format!("answered {:?}: {}", status.code(), status.message())
}
