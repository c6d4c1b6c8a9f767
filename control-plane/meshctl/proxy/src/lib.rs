//! `meshctl proxy`: one HTTPS port for the POP, application node, desk and gateway of this host.
//!
//! It holds no certificate of the mesh. It forwards to loopback, and with `forwarding_key` also to another host's
//! proxy while this host's desk does not serve. It speaks HTTP/1.1, and leaves out HTTP/2, caching and load
//! balancing.

mod acme;
pub mod admin;
pub mod certificates;
mod check;
pub mod config;
mod failover;
mod forward;
mod limits;
mod listener;
mod metrics;
mod refusal;
mod route;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use clap::Args;
use mesh_host::http::Limits;
use mesh_host::lax::Program;
use meshctl_client::table::{Printer, note};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use self::acme::Acme;
use self::certificates::Certificates;
use self::config::Config;
use self::failover::Failover;
use self::limits::Pools;
use self::listener::Port;
use self::metrics::Metrics;

/// Further threads would only take cores from media.
const THREADS_MAX: usize = 4;

#[derive(Args)]
#[command(after_help = "Example:
  meshctl proxy /etc/voxmesh/proxy.toml")]
pub struct Command {
    /// Configuration file, such as the example proxy.toml
    file: PathBuf,
    /// Check the file, the certificates and the ports, then exit; exits 1 if the proxy could not start
    #[arg(long)]
    check: bool,
}

/// What all connections share.
struct Proxy {
    config: Config,
    certificates: Arc<Certificates>,
    acme: Option<Acme>,
    failover: Option<Arc<Failover>>,
    pools: Pools,
    metrics: Metrics,
}

pub fn run(command: &Command, printer: &Printer) -> Result<()> {
    let _log = control_plane::telemetry::log();
    let file = command.file.display();
    let config = Config::load(&command.file).with_context(|| format!("{file} is not valid"))?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(threads).enable_all().build()?;
    let outcome = if command.check {
        Program::Proxy.lax_notes(&command.file).iter().for_each(|line| note(line));
        let checked = runtime.block_on(check::run(&command.file, &config));
        checked.with_context(|| format!("the proxy cannot start with {file}")).and_then(|()| {
            printer.done(&json!({ "names": config.names }), &format!("{file} is valid"))
        })
    } else {
        runtime.block_on(serve(config))
    };
    // A name lookup in progress must not delay a restart.
    runtime.shutdown_background();
    outcome
}

async fn serve(config: Config) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let main = listener::bind("listen", config.listen)?;
    let http = config.http_listen.map(|at| listener::bind("http_listen", at)).transpose()?;
    let admin = config.admin.map(|at| listener::bind("admin", at)).transpose()?;
    let certificates = Arc::new(Certificates::new(&config));
    if let Some(files) = &config.tls {
        certificates.set_all(&certificates::read(files)?);
        tokio::spawn(certificates.clone().follow(files.clone()));
    }
    let acme = config.acme.as_ref().map(|acme| Acme::open(acme, &config.data_dir)).transpose()?;
    let acceptor = config.has_tls().then(|| certificates.clone().acceptor()).transpose()?;
    let pools = Pools::new(config.limits);
    let failover = Failover::start(&config)?;
    let metrics = Metrics::default();
    let proxy = Arc::new(Proxy { config, certificates, acme, failover, pools, metrics });
    let retry = watch::Sender::new(());
    acme::start(&proxy, &retry);
    tokio::spawn(listener::serve(main, Port::Main(acceptor), proxy.clone()));
    if let Some(http) = http {
        tokio::spawn(listener::serve(http, Port::Redirect, proxy.clone()));
    }
    if let Some(admin) = admin {
        let routes = admin::routes(proxy.clone());
        let proxy = proxy.clone();
        let count = move || proxy.metrics.count_drop(metrics::Reason::AddressLimit);
        tokio::spawn(mesh_host::http::serve(admin, None, Limits::ADMIN, routes, count));
    }
    tracing::info!(listen = %proxy.config.listen, "the proxy is ready");
    mesh_host::notify::send_alive();
    loop {
        tokio::select! {
            _ = hangup.recv() => retry.send_replace(()),
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    tracing::info!("the proxy stops");
    Ok(())
}
