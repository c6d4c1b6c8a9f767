//! The admin page, plain HTTP/1.1: `/metrics` for Prometheus, `/healthz` for process supervisors,
//! `/standing` for load balancers and route announcers, `/status`, `/paths` and `/bgp` (JSON) for people and
//! tools, and `/calls/ID` for the quality of one call.
//!
//! The page is read-only, except that an [`announcer`] leaves its report. Figures are read from the cores at each request, so an idle POP does nothing. It
//! deliberately has no TLS and no authentication. Listen on loopback or a management network.

pub(crate) mod announcer;
pub mod ask;
mod bans;
mod bgp;
mod callers;
mod counters;
mod exposition;
mod failover_test;
pub mod figures;
mod health;
mod histograms;
mod history;
mod paths;
mod phones;
pub mod queues;
mod registrations;
mod route;
mod takeovers;
mod trunk_test;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use mesh_host::http::{self, Limits, PROMETHEUS, json, plain};
use metrics_exporter_prometheus::PrometheusHandle;
use pop_core::pop::{Accepted, CallSummary, Phase, Pop, Standby};
use pop_media::bgp::ServiceState;
use proto::id::{CallId, PopId, TrunkId};
use proto::time::Instant;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use crate::cdr::role;
use crate::clock::Clock;
use crate::drops::{Drops, Reason};
use crate::quality;
use crate::signaling::{Status, StatusRequest};
use crate::{control, media, telemetry as t};

/// The POP is unhealthy if its loops take longer to respond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Page {
    pub pop: PopId,
    pub region: String,
    pub mesh: String,
    /// The clock started with the process.
    pub clock: Clock,
    pub prometheus: PrometheusHandle,
    pub signaling: mpsc::Sender<StatusRequest>,
    pub media: media::Handle,
    pub control: Arc<control::Shared>,
    pub links: crate::link::Links,
    /// Routing data from the routers, if any are configured.
    pub bgp: Option<crate::bgp::Handle>,
    pub drops: Drops,
    /// Kernel drops at the media and overlay sockets.
    pub socket_drops: Arc<Mutex<media::SocketDrops>>,
}

struct Figures {
    status: Status,
    media: media::Status,
}

/// What `/healthz` and `/standing` read. They are polled often, so nothing here grows with calls or trunks.
struct Readiness {
    has_view: bool,
    is_cordoned: bool,
    is_draining: bool,
    is_standby: bool,
    has_quorum: bool,
    partner_epoch: Option<u64>,
    active_calls: usize,
    /// Lost POPs whose addresses are in use here.
    inherited: Vec<PopId>,
}

impl Readiness {
    fn of(pop: &Pop, now: Instant) -> Self {
        let own = pop.view().pop(pop.id());
        let partner = own.and_then(|own| pop.view().pop(&PopId::new(&own.partner).ok()?));
        Self {
            has_quorum: pop.has_quorum(now),
            partner_epoch: partner.map(|partner| partner.epoch),
            has_view: !pop.view().cluster_id().is_empty(),
            is_cordoned: own.is_some_and(|own| own.cordoned),
            is_draining: pop.is_stopping() || own.is_some_and(|own| own.draining),
            is_standby: pop.is_standby(),
            active_calls: pop.active_calls(),
            inherited: pop.inherited(),
        }
    }
}

/// What only `/status` reads, because it takes a visit of all calls, trunks and routes.
struct Inventory {
    calls: Vec<CallSummary>,
    at: Instant,
    /// The numbers of trunks, routes and phone numbers in the view.
    resources: (usize, usize, usize),
}

impl Inventory {
    fn of(pop: &Pop, at: Instant) -> Self {
        let view = pop.view();
        let resources = (view.trunks().count(), view.routes().count(), view.numbers());
        Self { calls: pop.calls(), at, resources }
    }
}

/// Serves until the process ends.
pub async fn serve(listener: TcpListener, page: Arc<Page>) {
    let usage =
        "try /metrics, /healthz, /standing, /status, /paths, /paths/POP, /bgp or /calls/ID\n";
    // A wildcard does not match the empty string, so the prefixes have routes of their own.
    let router = Router::new()
        .route("/metrics", get(get_metrics))
        .route("/healthz", get(get_health))
        .route("/standing", get(get_standing))
        .route("/status", get(get_status))
        .route("/bgp", get(get_bgp))
        .route("/paths", get(get_paths))
        .route("/paths{*peer}", get(get_paths))
        .route("/calls/", get(get_call))
        .route("/calls/{*id}", get(get_call))
        .fallback(move || async move { plain(StatusCode::NOT_FOUND, usage) })
        .with_state(page);
    let count = crate::telemetry::count_refused_connections("admin");
    http::serve(listener, None, Limits::ADMIN, http::get_only(router, "text/plain"), count).await;
}

fn no_answer() -> Response {
    unavailable("the signaling loop or the media thread does not answer\n")
}

fn unavailable(text: &'static str) -> Response {
    plain(StatusCode::SERVICE_UNAVAILABLE, text)
}

async fn get_metrics(State(page): State<Arc<Page>>) -> Response {
    let Some((figures, ())) = page.read_figures(|_, _| ()).await else { return no_answer() };
    page.count_socket_drops().await;
    page.set_metrics(&figures);
    let more = page.render_figures().await.unwrap_or_default();
    if let Some(handle) = &page.bgp
        && let Some(report) = handle.report().await
    {
        bgp::metrics(&report, handle);
    }
    let text = page.prometheus.render()
        + &more
        + &histograms::render(&figures.media.counters)
        + &registrations::render(&figures.status.registrations)
        + &health::render(&figures.status.trunks);
    http::respond(StatusCode::OK, PROMETHEUS, text)
}

async fn get_health(State(page): State<Arc<Page>>) -> Response {
    let Some(readiness) = page.read_readiness().await else { return no_answer() };
    if page.control.is_fenced() {
        unavailable("fenced: a newer process registered as this POP; stop this one\n")
    } else if page.control.is_revoked() {
        unavailable("revoked: this POP is no longer in the mesh; stop it, or let it join again\n")
    } else if !readiness.has_view {
        unavailable("no view yet: no control node answered, and there is no copy on disk\n")
    } else {
        plain(StatusCode::OK, "ok\n")
    }
}

async fn get_standing(State(page): State<Arc<Page>>, headers: HeaderMap) -> Response {
    announcer::note(&headers);
    let Some(readiness) = page.read_readiness().await else { return no_answer() };
    let standing = page.standing(&readiness).name();
    let inherited: Vec<&str> = readiness.inherited.iter().map(PopId::as_str).collect();
    json(&json!({
        "standing": standing,
        "calls": readiness.active_calls,
        "inherited": inherited,
        "quorum": readiness.has_quorum,
        "partner_epoch": readiness.partner_epoch,
    }))
}

async fn get_status(State(page): State<Arc<Page>>) -> Response {
    match page.read_figures(Inventory::of).await {
        Some((figures, inventory)) => json(&page.status(&figures, &inventory)),
        None => no_answer(),
    }
}

async fn get_bgp(State(page): State<Arc<Page>>) -> Response {
    let Some(handle) = &page.bgp else {
        return plain(StatusCode::NOT_FOUND, "no [bgp] in the configuration\n");
    };
    match handle.report().await {
        Some(report) => json(&bgp::page(&report, handle.caches.as_ref())),
        None => unavailable("the process is ending\n"),
    }
}

/// Shows the paths to all POPs as JSON, or those to one POP as text.
async fn get_paths(State(page): State<Arc<Page>>, uri: Uri) -> Response {
    let peer = uri.path().strip_prefix("/paths").unwrap_or_default().trim_start_matches('/');
    let Some(reports) = page.links.paths().await else {
        return unavailable("the process is ending\n");
    };
    let now = page.clock.now();
    if peer.is_empty() {
        return json(&paths::page(&reports, now));
    }
    match reports.iter().find(|report| report.peer.as_str() == peer) {
        Some(report) => plain(StatusCode::OK, paths::describe_peer(report, now)),
        None => plain(StatusCode::NOT_FOUND, "no path to such a POP was ever up\n"),
    }
}

/// Shows what the legs of a call received over time, also after the call has ended.
async fn get_call(State(page): State<Arc<Page>>, uri: Uri) -> Response {
    let Some(id) = uri.path().strip_prefix("/calls/").and_then(CallId::parse) else {
        return plain(StatusCode::NOT_FOUND, "a call id has 32 hexadecimal digits: see /status\n");
    };
    let (answer, timeline) = oneshot::channel();
    let query = async {
        page.signaling.send(StatusRequest::Call(id, answer)).await.ok()?;
        timeline.await.ok()
    };
    match tokio::time::timeout(STATUS_TIMEOUT, query).await.ok().flatten() {
        None => unavailable("the signaling loop is busy\n"),
        Some(None) => plain(StatusCode::NOT_FOUND, "no such call here, or it was over long ago\n"),
        Some(Some(call)) => json(&quality::call(id, &call, &page.clock)),
    }
}

impl Page {
    /// Awaits a query of the signaling loop, and then the media threads; `None` if either is too late.
    async fn query_loops<T>(
        &self,
        signaling: impl Future<Output = Result<T, String>>,
    ) -> Option<(T, media::Status)> {
        let query = async { Some((signaling.await.ok()?, self.media.status().await?)) };
        tokio::time::timeout(STATUS_TIMEOUT, query).await.ok()?
    }

    async fn read_readiness(&self) -> Option<Readiness> {
        let query = ask::inspect(&self.signaling, |pop, now| Readiness::of(pop, now));
        Some(self.query_loops(query).await?.0)
    }

    /// Reads the figures, and `more` in the same turn of the signaling loop.
    async fn read_figures<T: Send + 'static>(
        &self,
        more: fn(&Pop, Instant) -> T,
    ) -> Option<(Figures, T)> {
        let query = ask::ask(&self.signaling, |answer| {
            StatusRequest::Figures(Box::new(move |status, pop, now| {
                drop(answer.send((status, more(pop, now))));
            }))
        });
        let ((status, more), media) = self.query_loops(query).await?;
        Some((Figures { status, media }, more))
    }

    async fn render_figures(&self) -> Option<String> {
        let snapshot =
            ask::inspect(&self.signaling, |pop, now| figures::Snapshot::of(pop, now)).await.ok()?;
        let peers = self.links.paths().await.unwrap_or_default();
        tokio::task::spawn_blocking(move || snapshot.render(&peers)).await.ok()
    }

    fn standing(&self, readiness: &Readiness) -> ServiceState {
        match readiness {
            _ if self.control.is_fenced() => ServiceState::Fenced,
            _ if self.control.is_revoked() => ServiceState::Revoked,
            Readiness { has_view: false, .. } => ServiceState::NoView,
            Readiness { is_standby: true, .. } => ServiceState::Standby,
            Readiness { is_draining: true, .. } => ServiceState::Draining,
            Readiness { is_cordoned: true, .. } => ServiceState::Cordoned,
            _ => ServiceState::Serving,
        }
    }

    fn status(&self, figures: &Figures, inventory: &Inventory) -> Value {
        let Figures { status, media } = figures;
        let (trunks, routes, numbers) = inventory.resources;
        let nodes = self.control.nodes().into_iter().map(
            |node| json!({ "endpoint": node.endpoint, "heard": node.is_connected.load(Ordering::Relaxed) }),
        );
        json!({
            "pop": self.pop.as_str(),
            "region": self.region,
            "mesh": self.mesh,
            "version": env!("CARGO_PKG_VERSION"),
            "uptime_seconds": seconds(self.clock.uptime()),
            "epoch": self.control.epoch.load(Ordering::Relaxed),
            "fenced": self.control.is_fenced(),
            "revoked": self.control.is_revoked(),
            "view": {
                "revision": status.revision.0,
                "cluster_id": status.cluster_id,
                "live": self.control.live.load(Ordering::Relaxed),
                "trunks": trunks,
                "routes": routes,
                "numbers": numbers,
            },
            "control": nodes.collect::<Vec<_>>(),
            "active_calls": status.active_calls,
            "media_legs": media.legs,
            "media_threads": media.threads.iter().map(thread).collect::<Vec<_>>(),
            "calls": inventory.calls.iter().map(|one| call(one, inventory.at)).collect::<Vec<_>>(),
            "links": self.links(figures),
            "trunks": health::page(&status.trunks),
            "registrations": registrations::page(&status.registrations),
        })
    }

    fn links(&self, figures: &Figures) -> Vec<Value> {
        let Figures { status, media } = figures;
        let up = status.links.iter().map(|(peer, rtt)| {
            let measured = media.links.iter().find(|(measured, _)| measured == peer);
            let stats = measured.map(|(_, stats)| *stats).unwrap_or_default();
            json!({
                "peer": peer.as_str(),
                "up": true,
                "rtt_ms": millis(*rtt),
                "received": stats.received,
                "sent": stats.sent,
                "lost": stats.lost,
                "loss": ratio(stats.lost, stats.received),
                "jitter_ms": millis(stats.jitter),
                "queueing_ms": millis(stats.queueing),
            })
        });
        let is_up = |peer: &PopId| status.links.iter().any(|(held, _)| held == peer);
        let down = media.links.iter().filter(|(peer, _)| !is_up(peer));
        let down = down.map(|(peer, _)| json!({ "peer": peer.as_str(), "up": false }));
        up.chain(down).collect()
    }

    /// The table is long when there are many calls, so it is read beside the runtime.
    pub(crate) async fn count_socket_drops(&self) {
        let sockets = self.socket_drops.clone();
        let drops = self.drops.clone();
        let count = move || sockets.lock().map_or(Ok(()), |mut sockets| sockets.count(&drops));
        // No answer means that the runtime is ending.
        if let Ok(Err(error)) = tokio::task::spawn_blocking(count).await {
            tracing::warn!(%error, "cannot read the kernel's table of sockets");
        }
    }

    fn set_metrics(&self, figures: &Figures) {
        let Figures { status, media } = figures;
        metrics::gauge!(
            t::INFO.name,
            "pop" => self.pop.to_string(),
            "region" => self.region.clone(),
            "version" => env!("CARGO_PKG_VERSION"),
        )
        .set(1.0);
        t::UPTIME.set(seconds(self.clock.uptime()));
        t::VIEW_REVISION.set(float(status.revision.0));
        t::VIEW_LIVE.set(f64::from(u8::from(self.control.live.load(Ordering::Relaxed))));
        t::EPOCH.set(float(self.control.epoch.load(Ordering::Relaxed)));
        t::FENCED.set(f64::from(u8::from(self.control.is_fenced())));
        t::REVOKED.set(f64::from(u8::from(self.control.is_revoked())));
        t::CALLS.set(float(status.active_calls as u64));
        let blocked = status.registrations.iter().filter(|(_, of)| of.is_blocked);
        t::TRUNK_REGISTRATIONS_BLOCKED.set(float(blocked.count() as u64));
        t::CALLS_COST.set(status.cost_ratio);
        t::BANS.set(float(status.bans as u64));
        for reason in Reason::ALL {
            t::SHELL_DROPPED.total_of("reason", reason.name(), self.drops.get(*reason));
        }
        t::LOG_LOST.total(crate::log::lost());
        counters::set_call(status);
        counters::set_sip(status);
        counters::set_media(media);
        counters::set_link(figures);
    }
}

fn thread(figures: &media::ThreadFigures) -> Value {
    json!({ "legs": figures.legs, "rtp_received": figures.rtp_received })
}

fn call(call: &CallSummary, now: Instant) -> Value {
    json!({
        "call_id": call.call_id.to_string(),
        "role": role(call.role),
        "phase": match call.phase {
            Phase::SettingUp => "setting_up",
            Phase::Answered => "answered",
            Phase::Ending => "ending",
        },
        "trunk_in": call.trunk_in.as_ref().map(TrunkId::as_str),
        "trunk_out": call.trunk_out.as_ref().map(TrunkId::as_str),
        "peer": call.peer.as_ref().map(PopId::as_str),
        "age_seconds": seconds(now.since(call.started)),
        "mos": call.mos,
        "cost": call.cost,
        "program": call.program.as_ref().map(|program| json!({
            "call_id": program.call_id.to_string(),
            "app": program.app,
            "verb": program.verb,
            "verb_seconds": seconds(now.since(program.since)),
            "node": program.node.as_ref().map(PopId::as_str),
        })),
        "moved_from": call.guard.moved_from.as_ref().map(PopId::as_str),
        "moved_reason": call.guard.moved.map(|moved| moved.reason.name()),
        "moved_seconds_ago": call.guard.moved.map(|moved| seconds(now.since(moved.at))),
        "arriving": call.guard.arriving,
        "orphan": call.guard.orphan,
        "no_reinvite": call.guard.no_reinvite.as_ref().map(TrunkId::as_str),
        "kept_by": call.guard.kept_by.as_ref().map(PopId::as_str),
        "obstacle": call.guard.obstacle.as_ref().map(ToString::to_string),
        "guardians": call.guard.standbys.iter().map(|one| standby(one, now)).collect::<Vec<_>>(),
    })
}

/// Returns a standby, whether it has the call as it is, and how old its checkpoint is.
fn standby(standby: &Standby, now: Instant) -> Value {
    let age = standby.since.map(|since| seconds(now.since(since)));
    json!({
        "pop": standby.pop.as_str(),
        "fresh": standby.fresh,
        "capsule_age_seconds": age,
        "accepted": match standby.accepted {
            Accepted::Yes => Some(true),
            Accepted::Unknown => None,
            Accepted::No => Some(false),
        },
    })
}

fn seconds(duration: Duration) -> f64 {
    duration.as_secs_f64()
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

fn ratio(lost: u64, received: u64) -> f64 {
    let expected = lost.saturating_add(received);
    if expected == 0 { 0.0 } else { float(lost) / float(expected) }
}

/// The result is exact up to 2^53: no figure here comes near.
#[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
fn float(value: u64) -> f64 {
    value as f64
}
