//! Starts a POP, runs it, and shuts it down.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::future::OptionFuture;
use pop_core::pop::{Limits, Pop, PopConfig, Secret, Timing};
use pop_core::view::View;
use pop_media::media::{MediaConfig, MediaEvent};
use pop_sip::sip::{TimerValues, Transport};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};

use crate::app_child::Supervisor;
use crate::callers::Callers;
use crate::check::{self, Problem};
use crate::clock::Clock;
use crate::config::{Config, Liveness};
use crate::drops::Drops;
use crate::facts::{FactCollector, RunMarker};
use crate::media::kernel::{KernelRelay, Unavailable};
use crate::outbox::{self, Outbox};
use crate::signaling::{self, Inputs, Outputs, Signaling, Tcp, Udp};
use crate::sip_tls::{Certificates, SipTls};
use crate::sockets::{self, SipSocket};
use crate::supervisor::SupervisorLink;
use crate::tls::{Credentials, rotation};
use crate::{admin, bgp, cdr, control, link, media, reload, resolve, telemetry};

/// Queues of this size lie between the tasks and the signaling loop; a full one makes its sender wait.
pub const EVENTS_MAX: usize = 1_024;
/// A frame waits no longer for company. Twice as long would halve what headers add (QUIC and IP: 9 % of the bytes of
/// G.711), and every call would hear the delay.
const FLUSH_DELAY: Duration = Duration::from_millis(2);
/// QUIC promises 1,200 bytes a packet (RFC 9000 §14); this is what is left for a datagram, until it
/// finds that the path takes more. The tag of a datagram that is passed on fits behind it.
const DATAGRAM_BYTES: usize = 1_150;
/// A media thread relays about this many calls on a core of its own.
const COST_PER_THREAD: u32 = 1_500;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// `pop-node check` would have reported this.
    #[error(transparent)]
    Problem(#[from] Problem),
    #[error(transparent)]
    Link(#[from] link::StartError),
    /// A control endpoint is no address.
    #[error("[control] endpoints cannot be used: {0}; list control nodes as \"host:port\"")]
    Control(#[from] tonic::transport::Error),
    /// The system refuses a thread, a task or a signal handler.
    #[error("cannot get a system resource: {0}; check the process limits (ulimit -a)")]
    System(#[from] std::io::Error),
    /// Two POPs run in one process.
    #[error("metrics cannot be recorded: {0}; start one POP per process")]
    Metrics(#[from] metrics_exporter_prometheus::BuildError),
}

impl From<sockets::BindError> for RunError {
    fn from(error: sockets::BindError) -> Self {
        Self::Problem(error.into())
    }
}

struct BoundSockets {
    udp: Vec<std::net::UdpSocket>,
    tcp: Vec<(Transport, std::net::TcpListener)>,
    overlay: Vec<std::net::UdpSocket>,
    admin: std::net::TcpListener,
    bmp: Option<std::net::TcpListener>,
}

fn bind(config: &Config) -> Result<BoundSockets, sockets::BindError> {
    let mut udp = Vec::new();
    let mut tcp = Vec::new();
    for listen in config.sip.iter().filter(|_| config.partner.is_none()) {
        match sockets::sip(*listen)? {
            SipSocket::Udp(socket) => udp.push(socket),
            SipSocket::Tcp(listener) => tcp.push((listen.transport, listener)),
        }
    }
    let overlay = config.overlay_listen.iter().copied().map(sockets::overlay);
    let overlay = overlay.collect::<Result<_, _>>()?;
    let admin = sockets::admin(config.admin)?;
    let bmp = config.bgp.as_ref().map(|bgp| sockets::bmp(bgp.bmp_listen)).transpose()?;
    Ok(BoundSockets { udp, tcp, overlay, admin, bmp })
}

/// Does what comes before any task is started.
fn prepare(config: &Config) -> Result<(Credentials, BoundSockets, RunMarker), Problem> {
    proto::e164::E164::warm_up();
    let credentials = Credentials::load(config, SystemTime::now()).map_err(Problem::Tls)?;
    check::data_dir(config)?;
    Ok((credentials, bind(config)?, RunMarker::set(&config.data_dir)))
}

/// Runs a POP until SIGTERM or SIGINT, and drains it.
pub async fn run(
    config: Config,
    file: PathBuf,
    link: Option<SupervisorLink>,
    kernel: Result<KernelRelay, Unavailable>,
) -> Result<(), RunError> {
    let (clock, drops) = (Clock::start(), Drops::default());
    let (credentials, bound, _running) = prepare(&config)?;
    let prometheus = telemetry::install()?;
    let (status, status_in) = mpsc::channel(EVENTS_MAX);
    let (callers, outbox) = (Callers::start(&config, &status)?, start_outbox(&config)?);
    let certificates = Certificates::start(&config.sip_certificates).map_err(Problem::from)?;

    // The view, as it was last seen, must be known before the first packet.
    let view = control::ViewFile::new(&config.data_dir).load();
    let (media, threads, media_in) = start_media(&config, &credentials, kernel, clock, &drops)?;
    let pop = pop(&config, &credentials, &media, view.clone(), clock);

    let (peers, peers_in) = watch::channel(Vec::new());
    let (settings, link_in) = link_settings(&config, &media, &drops, clock);
    let links = link::Links::start(credentials.clone(), bound.overlay, settings, peers_in)?;
    let bgp = station(&config, bound.bmp, links.clone(), peers.subscribe(), clock)?;

    let (control_events, control_in) = mpsc::channel(EVENTS_MAX);
    let settings = control_settings(&config, &links);
    let (ask, facts_in) = start_queries(&config, &outbox, &links, &media, &status, clock);
    let control = control::Client::start(settings, &credentials, view, control_events, ask, peers)?;

    let child = start_housekeeping(&config, file.clone(), credentials, &links, &control)?;

    let (sip_events, sip_in) = mpsc::channel(EVENTS_MAX);
    let (answers, resolved_in) = mpsc::channel(EVENTS_MAX);
    let (copies, copied) = cdr::Copies::start(&config.data_dir, config.residency, &links, &drops);
    let socket_drops = socket_drops(&config);
    let outputs = Outputs {
        phones: signaling::PhoneSockets::start(&config, &drops)?,
        floating: signaling::FloatingSockets::new(&config),
        gauges: crate::signs::Gauges::start(&config, &socket_drops, &drops)?,
        copies,
        callers: callers.clone(),
        udp: Udp::start(bound.udp, &sip_events, drops.clone())?,
        tcp: Tcp::start(bound.tcp, config.max_tcp_connections, sip_events, drops.clone())?,
        tls: SipTls::new(certificates.clone()),
        media: media.clone(),
        links: links.clone(),
        resolver: resolve::Resolver::new(answers, drops.clone()),
        cdr: start_cdrs(&config, clock, &drops, &outbox, &control)?,
        control: control.shared.clone(),
        drops: drops.clone(),
    };
    let page = admin::Page {
        pop: config.id.clone(),
        region: config.region.clone(),
        mesh: config.mesh.clone(),
        clock,
        prometheus,
        signaling: status,
        media: media.clone(),
        control: control.shared.clone(),
        links: links.clone(),
        bgp,
        drops,
        socket_drops,
    };
    let page = serve(bound.admin, page)?;
    tokio::spawn(FactCollector::new(page, &config, &file, certificates, callers).run(facts_in));

    let inputs = Inputs {
        stop: stop_signal(config.drain_seconds, supervised(link, &control)?)?,
        control: control_in,
        link: link_in,
        unseen: links.unseen(),
        media: media_in,
        resolved: resolved_in,
        copied,
        status: status_in,
        sip: sip_in,
    };
    // Everything a call needs ends with the loop; call records are on disk when it is dropped.
    Signaling::new(pop, clock, inputs, outputs).shedding(config.shed).run().await;
    shut_down(&links, control, &media, threads, &outbox, child).await;
    Ok(())
}

fn start_cdrs(
    config: &Config,
    clock: Clock,
    drops: &Drops,
    outbox: &Outbox,
    control: &control::Client,
) -> std::io::Result<cdr::Writer> {
    let writer = cdr::Writer::start(&config.data_dir, clock, drops.clone(), outbox.clone())?;
    let wait = Duration::from_secs(config.cdr_wait_seconds.into());
    tokio::spawn(writer.claims().run(config.id.clone(), wait, control.shared.clone()));
    Ok(writer)
}

/// Starts the tasks that query the signaling loop, for export and for operators. Returns the operators' queue,
/// and the requests for facts that it passes on.
fn start_queries(
    config: &Config,
    outbox: &Outbox,
    links: &link::Links,
    media: &media::Handle,
    status: &mpsc::Sender<signaling::StatusRequest>,
    clock: Clock,
) -> (mpsc::Sender<control::OperatorQuery>, mpsc::Receiver<crate::facts::Request>) {
    crate::export::start(config, status, clock);
    let eraser = crate::erase::Eraser::new(&config.data_dir, outbox);
    let (facts, facts_in) = mpsc::channel(1);
    (
        admin::ask::start(links.clone(), media.clone(), status.clone(), eraser, facts, clock),
        facts_in,
    )
}

/// Follows the certificate and the configuration file, and returns what keeps the node for programs running.
fn start_housekeeping(
    config: &Config,
    file: PathBuf,
    credentials: Credentials,
    links: &link::Links,
    control: &control::Client,
) -> Result<Option<Supervisor>, RunError> {
    tokio::spawn(rotation::run(config.clone(), credentials, links.clone(), control.shared.clone()));
    if let Some(days) = config.cdr_days {
        cdr::retention::start(config.data_dir.clone(), days)?;
    }
    if config.apps.is_none() {
        control::ViewFile::new(&config.data_dir.join("apps")).delete();
    }
    let child = config.apps.as_ref().map(|_| Supervisor::start(&file)).transpose()?;
    reload::start(file, control.shared.clone())?;
    Ok(child)
}

/// Returns the supervisor's request to stop, if there is a supervisor.
fn supervised(
    link: Option<SupervisorLink>,
    control: &control::Client,
) -> std::io::Result<Option<oneshot::Receiver<()>>> {
    link.map(|link| link.start(control.shared.clone())).transpose()
}

async fn shut_down(
    links: &link::Links,
    control: control::Client,
    media: &media::Handle,
    threads: media::Threads,
    outbox: &Outbox,
    child: Option<Supervisor>,
) {
    links.shutdown().await;
    control.shutdown().await;
    stop_media(media, threads).await;
    tokio::join!(outbox.flush(), OptionFuture::from(child.map(Supervisor::shutdown)));
    tracing::info!("stopped");
}

pub fn start_outbox(config: &Config) -> Result<Outbox, Problem> {
    if let Some(problem) = outbox::problems(&config.outbox).pop() {
        return Err(Problem::Outbox(problem));
    }
    let started = Outbox::start(&config.outbox, &config.data_dir, Some(config.tls.clone()));
    started.map_err(|source| Problem::DataDir { path: config.data_dir.clone(), source })
}

fn serve(listener: std::net::TcpListener, page: admin::Page) -> std::io::Result<Arc<admin::Page>> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let page = Arc::new(page);
    tokio::spawn(admin::serve(listener, page.clone()));
    Ok(page)
}

fn station(
    config: &Config,
    listener: Option<std::net::TcpListener>,
    links: link::Links,
    peers: watch::Receiver<Vec<link::Peer>>,
    clock: Clock,
) -> std::io::Result<Option<bgp::Handle>> {
    let (Some(listener), Some(settings)) = (listener, &config.bgp) else { return Ok(None) };
    bgp::start(listener, settings, links, peers, clock).map(Some)
}

fn pop(
    config: &Config,
    credentials: &Credentials,
    media: &media::Handle,
    view: View,
    clock: Clock,
) -> Pop {
    let usual_cost = config.max_calls.max(COST_PER_THREAD * u32::from(config.media_threads));
    let limits = Limits {
        max_cost: usize::try_from(config.max_cost.unwrap_or(usual_cost)).unwrap_or(usize::MAX),
        bans: config.bans,
        history_legs: config.history_legs,
        takeover_rate: config.takeover_rate,
        ..Limits::for_calls(usize::try_from(config.max_calls).unwrap_or(usize::MAX))
    };
    let settings = PopConfig {
        id: config.id.clone(),
        region: config.region.clone(),
        mesh: config.mesh.clone(),
        epoch: signaling::epoch_in(&view, &config.id),
        sip: config.sip.iter().map(|listen| (listen.transport, listen.address)).collect(),
        phones: config
            .phones
            .listen
            .iter()
            .map(|listen| (listen.transport, listen.address))
            .collect(),
        advertise: config.advertise.clone(),
        media_addresses: config.media_addresses,
        media_ports: config.media_ports.clone(),
        media_shared: config.media_shared,
        media_threads: config.media_threads,
        heir: config.heir.clone(),
        residency: config.residency,
        strict_residency: config.strict_residency,
        inherit: config.inherit.clone(),
        partner: config.partner.clone(),
        limits,
        timing: Timing { address_move: config.address_move, ..timing(config.liveness) },
        sip_timers: TimerValues::default(),
        seed: u64::from_ne_bytes(credentials.random()),
        secret: Secret(credentials.random()),
    };
    announce(config, &view);
    let mut pop = Pop::new(settings, clock.now());
    pop.set_defences(config.defences.clone());
    pop.set_dtls_fingerprint(media.fingerprint());
    pop.set_wall_clock(crate::clock::unix_ms(), clock.now());
    if let Some(saved) = crate::callers::emergency_file::load(&config.data_dir) {
        pop.restore_emergency_calls(saved);
    }
    pop.restore_view(view, clock.now());
    pop
}

fn timing(liveness: Liveness) -> Timing {
    let seconds = |seconds: u32| Duration::from_secs(u64::from(seconds));
    Timing {
        session_expires: seconds(liveness.session_expires),
        min_session_expires: seconds(liveness.min_session_expires),
        probe_interval: seconds(liveness.probe_interval),
        ..Timing::default()
    }
}

fn announce(config: &Config, view: &View) {
    let sip = &config.sip;
    let admin = config.admin;
    let sip: Vec<String> = sip.iter().map(ToString::to_string).collect();
    let overlay: Vec<String> = config.overlay_listen.iter().map(ToString::to_string).collect();
    tracing::info!(
        pop = %config.id,
        sip = sip.join(" "),
        overlay = overlay.join(" "),
        %admin,
        revision = view.revision().0,
        "starting from the cached configuration"
    );
}

fn start_media(
    config: &Config,
    credentials: &Credentials,
    kernel: Result<KernelRelay, Unavailable>,
    clock: Clock,
    drops: &Drops,
) -> std::io::Result<(media::Handle, media::Threads, mpsc::Receiver<MediaEvent>)> {
    let (events, events_in) = mpsc::channel(EVENTS_MAX);
    match &kernel {
        Ok(relay) => tracing::info!(devices = relay.devices().join(" "), "the kernel relay is on"),
        Err(why) => {
            tracing::info!("the kernel relay is off, so all RTP is relayed in user space: {why}")
        }
    }
    telemetry::KERNEL_RELAY.set(kernel.is_ok().into());
    let thread_settings = thread_settings(config, kernel);
    let config = media_config(config, credentials);
    let (media, threads) =
        media::start_configured(thread_settings, config, clock, drops.clone(), events)?;
    Ok((media, threads, events_in))
}

fn thread_settings(
    config: &Config,
    kernel: Result<KernelRelay, Unavailable>,
) -> media::ThreadSettings {
    let shared = (config.media_addresses, *config.media_ports.start());
    media::ThreadSettings {
        shared: config.media_shared.then_some(shared),
        dscp: config.media_dscp,
        is_floating: config.partner.is_some(),
        threads: config.media_threads,
        pinned: config.media_pinned,
        kernel: kernel.map(Arc::new),
    }
}

fn socket_drops(config: &Config) -> Arc<Mutex<media::SocketDrops>> {
    let media = config.media_addresses.all().map(|at| (at, config.media_ports.clone()));
    Arc::new(Mutex::new(media::SocketDrops::new(media, &config.overlay_listen)))
}

pub fn media_config(config: &Config, credentials: &Credentials) -> MediaConfig {
    MediaConfig {
        own: proto::overlay::PopTag::of(&config.id),
        seed: u64::from_ne_bytes(credentials.random()),
        flush_delay: FLUSH_DELAY,
        datagram_bytes: DATAGRAM_BYTES,
        cname: format!("{}@{}", config.id, config.media_addresses.first()),
        opus_complexity: config.opus_complexity,
    }
}

pub fn link_settings(
    config: &Config,
    media: &media::Handle,
    drops: &Drops,
    clock: Clock,
) -> (link::Settings, mpsc::Receiver<link::Event>) {
    let (events, events_in) = mpsc::channel(EVENTS_MAX);
    let settings = link::Settings {
        own: config.id.clone(),
        local_routes: config.local_routes(),
        max_calls: config.max_calls,
        data_dir: config.data_dir.clone(),
        events,
        media: media.clone(),
        drops: drops.clone(),
        clock,
    };
    (settings, events_in)
}

pub fn control_settings(config: &Config, links: &link::Links) -> control::Settings {
    let pop = proto::control::Pop {
        pop_id: config.id.to_string(),
        region: config.region.clone(),
        overlay_address: config.overlay_advertise.join(","),
        sip_addresses: config.public_sip_addresses(),
        phone_addresses: config.public_phone_addresses(),
        location: config.location.clone(),
        web_url: if config.is_pop { config.web_url.clone() } else { String::new() },
        site: if config.is_pop { config.site.clone() } else { String::new() },
        partner: config.partner.as_ref().map(ToString::to_string).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // The control plane fills in the rest.
        ..<_>::default()
    };
    control::Settings {
        pop,
        endpoints: config.control.clone(),
        nat: config.nat(),
        data_dir: config.data_dir.clone(),
        unseen: links.unseen(),
        outages_ms: Some(links.outages_ms()),
    }
}

/// The receiver is notified at the first SIGTERM or SIGINT, or by `request`. The second signal ends the process
/// at once.
pub fn stop_signal(
    drain_seconds: u32,
    mut request: Option<oneshot::Receiver<()>>,
) -> std::io::Result<oneshot::Receiver<Duration>> {
    let limit = Duration::from_secs(drain_seconds.into());
    let (stop, stopped) = oneshot::channel();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut stop = Some(stop);
    tokio::spawn(async move {
        let mut signals = 0;
        while signals < 2 {
            tokio::select! {
                _ = terminate.recv() => signals += 1,
                _ = interrupt.recv() => signals += 1,
                Some(Ok(())) = OptionFuture::from(request.take()) => {}
            }
            // The loop may be gone already.
            let _ = stop.take().map(|stop| stop.send(limit));
        }
        crate::log::exit("second signal received: exiting immediately", 1)
    });
    Ok(stopped)
}

async fn stop_media(media: &media::Handle, threads: media::Threads) {
    // One that ended takes no order: the last round only finds that out.
    while media.order(media::Order::Stop).is_err() && !threads.iter().all(|t| t.is_finished()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    // They end within one turn.
    let join = move || threads.into_iter().for_each(|thread| drop(thread.join()));
    let _ = tokio::task::spawn_blocking(join).await;
}
