//! Routers (FRR) that watch each other by BFD (RFC 5880): the POP's own and one for each upstream, with a
//! WAN between them. BFD finds a dead way within 0.3 s, BGP alone at the end of its hold time.
//!
//! Each is in a network namespace of its own, for BFD has one port. Needs root.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::lab::BMP_PORT;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use chaos::wan::{Net, Profile};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// Between two routers.
const WAY: Duration = Duration::from_millis(2);
/// Of the POP's router; its upstreams have the next ones.
const AS: usize = 65_001;
/// Directory of the POP's router.
const OWN: &str = "router";
const SOON: Duration = Duration::from_secs(20);
/// Three are missed: the way is dead.
const BFD: &str = "bfd\n profile fast\n  detect-multiplier 3\n  receive-interval 100\n  \
                   transmit-interval 100\n exit\nexit\n";

/// All of them; the first is the POP's own.
pub struct Routers {
    running: Vec<Process>,
    bmp: Option<JoinHandle<()>>,
    net: Net,
}

impl Drop for Routers {
    fn drop(&mut self) {
        self.bmp.iter().for_each(JoinHandle::abort);
        for mut process in self.running.drain(..).rev() {
            let _ended = process.stop(Duration::from_secs(2));
            // FRR empties the directory of its log there, and leaves it.
            for program in ["zebra", "bfdd", "bgpd"] {
                let _gone =
                    std::fs::remove_dir(format!("/var/tmp/frr/{program}.{}", process.pid()));
            }
        }
    }
}

impl Routers {
    /// Their places, and the ways between them.
    pub fn lay(upstreams: usize) -> Result<Self> {
        let net = Net::start(1 + upstreams, Profile::delayed(WAY), 1)?;
        Ok(Self { running: Vec::new(), bmp: None, net })
    }

    /// Of each upstream's router, as the POP's one knows it.
    pub fn upstreams(&self) -> impl Iterator<Item = IpAddr> {
        self.net.sites().iter().skip(1).map(|site| site.far)
    }

    /// Starts them. The POP's own router reports its routes to `station` by BMP; the others announce `prefix`.
    pub async fn start(&mut self, dir: &Path, station: SocketAddr, prefix: &str) -> Result<()> {
        let sites = self.net.sites().to_vec();
        let own = sites.first().context("no site")?;
        // The POP listens on loopback, where a namespace has another one.
        let listener = TcpListener::bind((own.gateway, BMP_PORT)).await?;
        self.bmp = Some(tokio::spawn(pass_on(listener, station)));
        for (place, site) in sites.iter().enumerate() {
            let (neighbors, more): (String, _) = match place {
                0 => {
                    let others = sites.iter().enumerate().skip(1);
                    let neighbors = others.map(|(n, other)| neighbor(other.far, AS + n));
                    let bmp = format!(
                        " bmp targets pop\n  bmp monitor ipv4 unicast post-policy\n  bmp connect {} \
                         port {BMP_PORT} min-retry 100 max-retry 500\n",
                        own.gateway
                    );
                    (neighbors.collect(), bmp)
                }
                _ => (neighbor(own.far, AS), format!(" network {prefix}\n")),
            };
            let bgp = bgp_config(AS + place, site.far, &(neighbors + more.as_str()));
            let name = if place == 0 { OWN.to_owned() } else { format!("router-{place}") };
            let flags = ["-n", "-M", "bmp"];
            self.running
                .extend(start_router(&dir.join(name), &site.namespace, &bgp, &flags).await?);
        }
        Ok(())
    }

    /// Waits until the POP's router watches each upstream's by BFD.
    pub async fn watched(&self, dir: &Path) -> Result<()> {
        wait_for_peers(&dir.join(OWN), &Vec::from_iter(self.upstreams())).await
    }

    /// The way between the POP's router and that of an upstream carries nothing, or all again.
    pub fn cut(&self, upstream: usize, is_cut: bool) {
        let profile = if is_cut { Profile::cut() } else { Profile::delayed(WAY) };
        self.net.set(0, 1 + upstream, profile);
        self.net.set(1 + upstream, 0, profile);
    }
}

/// Waits until the router in `dir` has a BFD session with each of these.
pub async fn wait_for_peers(dir: &Path, peers: &[IpAddr]) -> Result<()> {
    eventually("BFD is up", SOON, async || {
        let vtysh = tokio::process::Command::new("vtysh")
            .arg("--vty_socket")
            .arg(dir)
            .args(["-c", "show bfd peers brief"])
            .output()
            .await
            .context("vtysh (frr) does not start")?;
        let text = String::from_utf8_lossy(&vtysh.stdout).into_owned();
        let is_up = |address: IpAddr| {
            text.lines().any(|line| line.contains(&address.to_string()) && line.contains(" up"))
        };
        Ok(peers.iter().copied().all(is_up).then_some(()))
    })
    .await
}

/// Starts zebra, bfdd and bgpd in a network namespace, with their sockets in `dir`.
pub async fn start_router(
    dir: &Path,
    namespace: &str,
    bgp: &str,
    bgpd_flags: &[&str],
) -> Result<Vec<Process>> {
    let mut running = Vec::new();
    std::fs::create_dir_all(dir)?;
    let at = |name: &str| dir.join(name).display().to_string();
    for (program, text, more) in [
        ("zebra", "", vec![]),
        ("bfdd", BFD, vec!["--bfdctl".to_owned(), at("bfdd.sock")]),
        ("bgpd", bgp, bgpd_flags.iter().map(ToString::to_string).collect()),
    ] {
        let file = at(&format!("{program}.conf"));
        std::fs::write(&file, text)?;
        let path = format!("/usr/lib/frr/{program}");
        let exec = ["netns", "exec", namespace, &path].map(str::to_owned);
        // Our files are ours alone, so it stays root; its own group is asked for.
        let user = ["-u", "root", "-g", "frrvty", "-P", "0", "-f", &file].map(str::to_owned);
        let places = [("-z", "zserv.api"), ("-i", &format!("{program}.pid"))];
        let places = places.map(|(flag, name)| [flag.to_owned(), at(name)]);
        let vty = ["--vty_socket".to_owned(), dir.display().to_string()];
        let all = exec.into_iter().chain(user).chain(places.into_iter().flatten());
        let args = all.chain(vty).chain(more).collect();
        running.push(start_in(dir, program, "ip", args)?);
        // The others look for zebra once in ten seconds only.
        eventually("zebra listens", SOON, async || {
            Ok(dir.join("zserv.api").exists().then_some(()))
        })
        .await?;
    }
    Ok(running)
}

/// Configures a router that accepts and announces any prefix.
pub fn bgp_config(asn: usize, id: impl Display, lines: &str) -> String {
    format!(
        "router bgp {asn}\n bgp router-id {id}\n no bgp ebgp-requires-policy\n \
         no bgp network import-check\n{lines}"
    )
}

/// Configures a neighbor that is watched by BFD.
pub fn neighbor(far: impl Display, asn: usize) -> String {
    format!(
        " neighbor {far} remote-as {asn}\n neighbor {far} timers connect 1\n neighbor {far} bfd\n \
         neighbor {far} bfd profile fast\n"
    )
}

async fn pass_on(listener: TcpListener, station: SocketAddr) {
    while let Ok((mut router, _)) = listener.accept().await {
        if let Ok(mut pop) = TcpStream::connect(station).await {
            // Until one of them ends it.
            let _ended = tokio::io::copy_bidirectional(&mut router, &mut pop).await;
        }
    }
}
