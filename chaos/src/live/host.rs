//! The process that owns a lab's mesh and serves requests on its socket.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::file::Lab;
use super::protocol::{Quality, Request, Response, end};
use super::{Up, show};
use crate::drill::fault::{Fault, Target, Verb};
use crate::drill::{self, FaultInjector};
use crate::lab::routers::{self, Edge};
use crate::lab::{self, BMP_PORT, Mesh, Routers};
use crate::screen::Screen;

/// Time between checks of the processes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Nodes may take so long to end.
const GRACE: Duration = Duration::from_secs(10);
/// Time for a client to send its request, and to read the response.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: u64 = 64 << 10;
/// What covers the addresses of all POPs.
const ALL: &str = "127.0.0.0/8";

/// The mesh and what it takes to change it.
struct Host {
    lab: Lab,
    // Dropped in this order: routers go before the directory of the mesh.
    edge: Option<Edge>,
    mesh: Mesh,
    injector: FaultInjector,
    crashed: BTreeSet<String>,
}

/// `chaos lab up`: until `chaos lab down`.
pub(super) async fn run(up: &Up, path: &Path, screen: &mut Screen) -> Result<()> {
    let lab = read(&up.what)?;
    let socket = Socket::bind(path).await?;
    let mut host = Host::start(lab, up).await?;
    show::text(&host.mesh, &host.injector).iter().for_each(|line| screen.line(line));
    host.hints(path).iter().for_each(|line| screen.line(line));
    loop {
        tokio::select! {
            connected = socket.listener.accept() => {
                let (stream, _) = connected.context("cannot accept on the lab's socket")?;
                // A bad request or a client that disconnects must not stop the lab.
                if host.serve_client(stream).await.unwrap_or(false) {
                    screen.line("The lab is down and cleaned up.");
                    return Ok(());
                }
            }
            () = tokio::time::sleep(CHECK_INTERVAL) => host.report_crashes(screen),
        }
    }
}

/// A file of a lab, else the mesh of a drill.
fn read(what: &str) -> Result<Lab> {
    if Path::new(what).is_file() {
        let text =
            std::fs::read_to_string(what).with_context(|| format!("{what} cannot be read"))?;
        return Lab::parse(&text).with_context(|| format!("the lab {what} cannot be built"));
    }
    let drill = drill::find(what).with_context(|| format!("{what} is not a lab file"))?;
    Ok(Lab::of(drill))
}

impl Host {
    async fn start(lab: Lab, up: &Up) -> Result<Self> {
        let settings = drill::Settings {
            seed: up.seed,
            repeat: 1,
            together: 1,
            from: None,
            keep_dir: up.keep_dir.clone(),
            bin_dir: up.bin_dir.clone().map_or_else(lab::bin_dir, Ok)?,
        };
        let mut topology = drill::topology(&lab.mesh, &settings, up.seed, up.keep_dir.clone());
        topology.mesh = "lab".into();
        let upstreams = lab.mesh.upstreams;
        topology.bgp = lab.bgp.as_ref().map(|bgp| Routers {
            pop: bgp.pop.clone(),
            routers: vec![routers::router()],
            upstreams: (1..=upstreams).map(|n| vec![routers::address(n)]).collect(),
            rpki_caches: Vec::new(),
        });
        let mut mesh = Mesh::start(&topology).await?;
        drill::provision(&mesh, &lab.mesh.carriers).await?;
        let injector = FaultInjector::new(&topology);
        let edge = match &lab.bgp {
            Some(bgp) => {
                let station = (mesh.site(&bgp.pop)?.sip.ip(), BMP_PORT).into();
                let edge = Edge::start(mesh.dir(), bgp.router, upstreams, station)?;
                // Each neighbor has a route to all POPs, of an AS of its own.
                for n in 0..upstreams {
                    announce(&edge, n).await?;
                }
                Some(edge)
            }
            None => None,
        };
        mesh.check()?;
        let host = Self { lab, edge, mesh, injector, crashed: BTreeSet::new() };
        for link in &host.lab.links {
            let [(a, a_number), (b, b_number)] = &link.between;
            let ends = host.injector.directions(&host.mesh, a, *a_number, Some((b, *b_number)));
            host.set(ends, &link.quality, false)?;
        }
        Ok(host)
    }

    /// Usage hints, printed at start.
    fn hints(&self, path: &Path) -> Vec<String> {
        let dir = self.mesh.dir().display();
        let bin = self.mesh.bin_dir().display();
        let mut lines = vec![
            String::new(),
            format!("meshctl:  {bin}/meshctl --config {dir}/operator.toml status"),
            format!("logs:     {dir}/log"),
        ];
        for (position, site) in self.mesh.sites().iter().enumerate() {
            lines.push(format!(
                "numbers:  +4930{position}0000000 and up ring at {}:5060, the carrier beside {}",
                site.carrier, site.id
            ));
        }
        if self.edge.is_some() {
            lines.push(format!(
                "BGP:      gobgp -u {} -p {} global rib del {ALL}   (upstream 0 withdraws)",
                routers::address(1),
                routers::API_PORT
            ));
        }
        let socket = path.display();
        lines.push(format!(
            "change:   chaos lab link|do|show|down (--socket {socket}), or Ctrl-C to end"
        ));
        lines
    }

    /// Serves one request. Returns true if it shut the lab down.
    async fn serve_client(&mut self, stream: UnixStream) -> Result<bool> {
        let (read, mut write) = stream.into_split();
        let mut line = String::new();
        let mut reader = BufReader::new(read.take(REQUEST_BYTES_MAX));
        tokio::time::timeout(CLIENT_TIMEOUT, reader.read_line(&mut line)).await??;
        let request = serde_json::from_str::<Request>(&line);
        let last = matches!(request, Ok(Request::Down));
        let response = match request {
            Ok(request) => self.execute(request).await,
            Err(why) => Err(why).context("this version does not support the request"),
        };
        let response = response.unwrap_or_else(|why| Response {
            error: Some(format!("{why:#}")),
            ..Response::default()
        });
        let text = format!("{}\n", serde_json::to_string(&response)?);
        // The lab ends even if the client has disconnected.
        let _gone = tokio::time::timeout(CLIENT_TIMEOUT, write.write_all(text.as_bytes())).await;
        Ok(last)
    }

    async fn execute(&mut self, request: Request) -> Result<Response> {
        match request {
            Request::Show => Ok(Response {
                lines: show::text(&self.mesh, &self.injector),
                facts: show::facts(&self.mesh, &self.injector),
                ..Response::default()
            }),
            Request::Link { from, to, one_way, quality } => {
                ensure!(
                    quality != Quality::default(),
                    "specify what to change: --delay, --loss, --cut, …"
                );
                let from = end(&from, &self.lab.mesh)?;
                let to = (to != "all").then(|| end(&to, &self.lab.mesh)).transpose()?;
                let to = to.as_ref().map(|(pop, number)| (pop.as_str(), *number));
                let ends = self.injector.directions(&self.mesh, &from.0, from.1, to);
                ensure!(!ends.is_empty(), "there is no link from {} to itself", from.0);
                let lines = self.set(ends, &quality, one_way)?;
                Ok(Response { lines, ..Response::default() })
            }
            Request::Do { verb, what, undo } => self.perform(&verb, &what, undo).await,
            Request::Down => {
                self.edge = None;
                self.mesh.stop_all(GRACE);
                Ok(Response { lines: vec!["The lab is down.".into()], ..Response::default() })
            }
        }
    }

    fn set(
        &self,
        ends: Vec<(String, String)>,
        quality: &Quality,
        one_way: bool,
    ) -> Result<Vec<String>> {
        let wan = self.mesh.wan().context("this lab has no simulated WAN")?;
        let mut lines = Vec::new();
        for (a, b) in ends {
            let back = (!one_way).then(|| (b.clone(), a.clone()));
            for (from, to) in [Some((a, b)), back].into_iter().flatten() {
                wan.set(&from, &to, quality.change(wan.profile(&from, &to))?);
                lines.push(format!("{from} > {to} changed"));
            }
        }
        Ok(lines)
    }

    async fn perform(&mut self, verb: &str, what: &str, undo: bool) -> Result<Response> {
        let verb = Verb::parse(verb)?;
        let target = Target::parse(what, &self.lab.mesh)?;
        // A pause that is undone by hand needs no end of its own.
        let lasts = (verb == Verb::Pause).then_some(Duration::ZERO);
        let fault = Fault { at: Duration::ZERO, verb, target, lasts };
        fault.check(&self.lab.mesh)?;
        let led = self.injector.leader_region(&self.mesh).await;
        let nodes = self.injector.nodes(&self.mesh, &fault.target, led.as_deref()).await;
        match (verb, undo) {
            (Verb::Drain, _) => {
                for node in &nodes {
                    let word = if undo { "uncordon" } else { "drain" };
                    self.mesh.meshctl(&["pop", word, &node.to_string()]).await?;
                }
            }
            (Verb::Upgrade, _) => bail!("only a drill can upgrade: chaos run upgrade --from DIR"),
            (Verb::Restart, true) => bail!("a restart cannot be undone"),
            (Verb::Restart, false) => drill::restart(&mut self.mesh, &nodes).await?,
            _ => self.injector.inject(&mut self.mesh, verb, &fault.target, &nodes, undo)?,
        }
        let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let names = if names.is_empty() { what.to_owned() } else { names.join(", ") };
        let done = if undo { "undone" } else { "done" };
        Ok(Response { lines: vec![format!("{verb} {names}: {done}")], ..Response::default() })
    }

    /// Reports each crashed process once.
    fn report_crashes(&mut self, screen: &mut Screen) {
        if let Err(why) = self.mesh.check() {
            let head = format!("{why:#}").lines().next().unwrap_or_default().to_owned();
            if self.crashed.insert(head.clone()) {
                screen.line(&head);
            }
        }
    }
}

/// A router just started takes a moment to accept commands.
async fn announce(edge: &Edge, upstream: u8) -> Result<()> {
    let path = format!("64500 {}", 64_998 + u32::from(upstream));
    let mut tries = 0;
    while let Err(why) = edge.announce(upstream, ALL, &path, &[]) {
        tries += 1;
        if tries > 50 {
            return Err(why.context("a router does not answer (packages frr and gobgpd)"));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// The lab's socket; its file goes with it.
struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    async fn bind(path: &Path) -> Result<Self> {
        if UnixStream::connect(path).await.is_ok() {
            bail!(
                "a lab is already running at {}: stop it with chaos lab down, or use another --socket",
                path.display()
            );
        }
        // What a lab that was killed left behind; nothing else.
        if std::fs::symlink_metadata(path).is_ok_and(|file| is_socket(&file)) {
            let _gone = std::fs::remove_file(path);
        }
        let listener = UnixListener::bind(path)
            .with_context(|| format!("cannot listen at {} (--socket)", path.display()))?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
        Ok(Self { listener, path: path.to_owned() })
    }
}

fn is_socket(file: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::FileTypeExt;
    file.file_type().is_socket()
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _gone = std::fs::remove_file(&self.path);
    }
}
