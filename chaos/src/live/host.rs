//! The process that owns a lab's mesh and serves requests on its socket.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::file::Lab;
use super::panel::Panel;
use super::protocol::{Quality, Request, Response, end};
use super::{Up, show};
use crate::drill::fault::{Fault, Target, Verb};
use crate::drill::file::Regions;
use crate::drill::{self, FaultInjector};
use crate::lab::routers::{self, Edge};
use crate::lab::{self, BMP_PORT, Mesh, Routers, Topology};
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
pub(crate) struct Host<'a> {
    pub(super) regions: Regions,
    edge: Option<Edge>,
    pub(crate) mesh: &'a mut Mesh,
    pub(super) injector: FaultInjector,
    pub(super) panel: Panel<'a>,
    crashed: BTreeSet<String>,
}

/// `chaos lab up`: until `chaos lab down`.
pub(super) async fn run(up: &Up, path: &Path, screen: &mut Screen) -> Result<()> {
    let lab = read(&up.what)?;
    let socket = Socket::bind(path).await?;
    let topology = topology(&lab, up)?;
    let mut mesh = Mesh::start(&topology).await?;
    let mut host = Host::new(&mut mesh, lab.mesh.clone(), &topology);
    host.provision(&lab).await?;
    show::text(host.mesh, &host.injector).iter().for_each(|line| screen.line(line));
    host.hints(path).iter().for_each(|line| screen.line(line));
    loop {
        tokio::select! {
            connected = socket.accept() => {
                // A bad request or a client that disconnects must not stop the lab.
                if host.serve_client(connected?).await.unwrap_or(false) {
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

fn topology(lab: &Lab, up: &Up) -> Result<Topology> {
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
    topology.bgp = lab.bgp.as_ref().map(|bgp| Routers {
        pop: bgp.pop.clone(),
        routers: vec![routers::router()],
        upstreams: (1..=lab.mesh.upstreams).map(|n| vec![routers::address(n)]).collect(),
        rpki_caches: Vec::new(),
    });
    Ok(topology)
}

impl<'a> Host<'a> {
    pub(crate) fn new(mesh: &'a mut Mesh, regions: Regions, topology: &Topology) -> Self {
        let injector = FaultInjector::new(topology);
        Self {
            regions,
            edge: None,
            mesh,
            injector,
            panel: Panel::default(),
            crashed: BTreeSet::new(),
        }
    }

    async fn provision(&mut self, lab: &Lab) -> Result<()> {
        drill::provision(self.mesh, &lab.mesh.carriers).await?;
        if let Some(bgp) = &lab.bgp {
            let station = (self.mesh.site(&bgp.pop)?.sip.ip(), BMP_PORT).into();
            let edge = Edge::start(self.mesh.dir(), bgp.router, lab.mesh.upstreams, station)?;
            // Each neighbor has a route to all POPs, of an AS of its own.
            for n in 0..lab.mesh.upstreams {
                announce(&edge, n).await?;
            }
            self.edge = Some(edge);
        }
        self.mesh.check()?;
        for link in &lab.links {
            let [(a, a_number), (b, b_number)] = &link.between;
            let ends = self.injector.directions(self.mesh, a, *a_number, Some((b, *b_number)));
            self.set(ends, &link.quality, false)?;
        }
        Ok(())
    }

    /// Usage hints, printed at start.
    fn hints(&self, path: &Path) -> Vec<String> {
        let dir = self.mesh.dir().display();
        let bin = self.mesh.bin_dir().display();
        let socket = path.display();
        let mut lines = vec![
            String::new(),
            format!("meshctl:  {bin}/meshctl --config {dir}/operator.toml status"),
            format!("console:  {bin}/meshctl --config {dir}/operator.toml console --lab {socket}"),
            format!("logs:     {dir}/log"),
        ];
        for (position, site) in self.mesh.sites().iter().enumerate() {
            lines.push(format!(
                "numbers:  +4930{}0000000 and up ring at {}:5060, the carrier beside {}",
                drill::agents::site_digits(position),
                site.carrier,
                site.id
            ));
        }
        if self.edge.is_some() {
            lines.push(format!(
                "BGP:      gobgp -u {} -p {} global rib del {ALL}   (upstream 0 withdraws)",
                routers::address(1),
                routers::API_PORT
            ));
        }
        lines.push(format!(
            "change:   chaos lab link|do|show|down (--socket {socket}), or Ctrl-C to end"
        ));
        lines
    }

    /// Serves one request. Returns true if it shut the lab down.
    pub(crate) async fn serve_client(&mut self, stream: UnixStream) -> Result<bool> {
        let (read, mut write) = stream.into_split();
        let mut line = String::new();
        let mut reader = BufReader::new(read.take(REQUEST_BYTES_MAX));
        tokio::time::timeout(CLIENT_TIMEOUT, reader.read_line(&mut line)).await??;
        let request = serde_json::from_str::<Request>(&line);
        let last = matches!(request, Ok(Request::Down));
        let response = match request {
            Ok(request) => self.execute(request).await,
            Err(why) => {
                Err(why).context("the request is invalid, or this version does not support it")
            }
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
                lines: show::text(self.mesh, &self.injector),
                facts: show::facts(self.mesh, &self.injector),
                ..Response::default()
            }),
            Request::Link { from, to, one_way, quality } => {
                ensure!(
                    quality != Quality::default(),
                    "specify what to change: --delay, --loss, --cut, …"
                );
                let from = end(&from, &self.regions)?;
                let to = (to != "all").then(|| end(&to, &self.regions)).transpose()?;
                let to = to.as_ref().map(|(pop, number)| (pop.as_str(), *number));
                let ends = self.injector.directions(self.mesh, &from.0, from.1, to);
                ensure!(!ends.is_empty(), "there is no link from {} to itself", from.0);
                let lines = self.set(ends, &quality, one_way)?;
                Ok(Response { lines, ..Response::default() })
            }
            Request::Do { verb, what, undo } => self.perform(&verb, &what, undo).await,
            Request::Panel => Ok(self.panel_response()),
            Request::Inject(fault) => self.inject(fault).await.map(|()| self.panel_response()),
            Request::Restore => self.restore().map(|()| self.panel_response()),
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
        let target = Target::parse(what, &self.regions)?;
        // A pause that is undone by hand needs no end of its own.
        let lasts = (verb == Verb::Pause).then_some(Duration::ZERO);
        let fault = Fault { at: Duration::ZERO, verb, target, lasts };
        fault.check(&self.regions)?;
        let led = self.injector.leader_region(self.mesh).await;
        let nodes = self.injector.nodes(self.mesh, &fault.target, led.as_deref()).await;
        match (verb, undo) {
            (Verb::Drain, _) => {
                for node in &nodes {
                    let word = if undo { "uncordon" } else { "drain" };
                    self.mesh.meshctl(&["pop", word, &node.to_string()]).await?;
                }
            }
            (Verb::Upgrade, _) => bail!("only a drill can upgrade: chaos run upgrade --from DIR"),
            (Verb::Restart, true) => bail!("a restart cannot be undone"),
            (Verb::Restart, false) => drill::restart(self.mesh, &nodes).await?,
            _ => self.injector.inject(self.mesh, verb, &fault.target, &nodes, undo)?,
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
pub(crate) struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    pub(crate) async fn bind(path: &Path) -> Result<Self> {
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

    pub(crate) async fn accept(&self) -> Result<UnixStream> {
        Ok(self.listener.accept().await.context("cannot accept on the lab's socket")?.0)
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
