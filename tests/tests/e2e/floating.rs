//! A pair on two hosts, which are network namespaces on one LAN. Their carrier requires SRTP, refuses every
//! re-INVITE, and has a firewall that admits only the floating address. Needs root.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::drill::figures::{WatchPeriod, audio_result};
use chaos::endpoint::{self, Agent, Config, Dial, End, Reinvite, Report, Side};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use proto::time::Instant;
use tests::peers::bfd;
use tests::scene::{SOON, Scene};
use tokio::time::sleep;

use crate::machine::{TIMEOUT, run_apart, set, sh};

const CALLS: usize = 40;
const CARRIER: &str = "203.0.113.1";
const ROUTER: &str = "192.0.2.1";
/// Each POP of the pair, which also names its namespace, and its own address on the LAN.
const HOSTS: [(&str, &str); 2] = [("fra1", "192.0.2.11"), ("fra2", "192.0.2.12")];
const PREFIX: &str = "198.51.100.0/24";
const DRAIN_GAP: Duration = Duration::from_millis(500);
const SLOW_COMMAND: Duration = Duration::from_secs(20);

#[test]
fn long_calls_survive_a_silent_host_its_return_and_a_drain_on_a_lan() {
    let name = "floating::long_calls_survive_a_silent_host_its_return_and_a_drain_on_a_lan";
    run_apart(name, survive_loss_return_and_drain(Mover::Lan, Duration::from_secs(2)));
}

#[test]
fn long_calls_survive_a_silent_host_its_return_and_a_drain_with_bgp() {
    let name = "floating::long_calls_survive_a_silent_host_its_return_and_a_drain_with_bgp";
    run_apart(name, survive_loss_return_and_drain(Mover::Bgp, Duration::from_secs(3)));
}

#[test]
fn long_calls_survive_a_command_that_takes_20_s() {
    run_apart("floating::long_calls_survive_a_command_that_takes_20_s", async {
        let mut stage = Stage::start(Mover::Lan).await?;
        std::fs::write(stage.scene.mesh.dir().join("delay"), SLOW_COMMAND.as_secs().to_string())?;
        stage.begin("a silent host and a slow command", SLOW_COMMAND + Duration::from_secs(2));
        sh("ip link set fra1 nomaster")?;
        stage.wait_for_audio().await?;
        let gaps = stage.hang_up().await?;
        ensure!(gaps.iter().all(|gap| *gap >= SLOW_COMMAND), "the address moved sooner: {gaps:?}");
        Ok(())
    });
}

async fn survive_loss_return_and_drain(mover: Mover, loss_gap: Duration) -> Result<()> {
    let mut stage = Stage::start(mover).await?;

    stage.begin("a silent host", loss_gap);
    sh("ip link set fra1 nomaster")?;
    stage.wait_for_audio().await?;

    stage.begin("its return", DRAIN_GAP);
    sh("ip link set fra1 master lan")?;
    stage.scene.mesh.site("fra1")?.wait_for_standing("standby", TIMEOUT).await?;
    stage.scene.mesh.linked(TIMEOUT).await?;
    stage.wait_for_routers().await?;
    stage.wait_for_audio().await?;

    stage.begin("a drain", DRAIN_GAP);
    stage.scene.mesh.meshctl_line("pops drain fra2 --wait-at-most 20s").await?;
    stage.wait_for_audio().await?;
    stage.hang_up().await.map(drop)
}

/// What moves the address.
#[derive(Clone, Copy, PartialEq)]
enum Mover {
    Lan,
    Bgp,
}

impl Mover {
    const fn address(self) -> &'static str {
        match self {
            Self::Lan => "192.0.2.10",
            Self::Bgp => "198.51.100.10",
        }
    }
}

struct Phase {
    name: &'static str,
    began: Instant,
    gap_max: Duration,
}

struct Stage {
    mover: Mover,
    /// The pair's carrier, and that of iad1.
    carriers: [Agent; 2],
    phases: Vec<Phase>,
    _processes: Vec<Process>,
    scene: Scene,
}

impl Stage {
    /// Returns once calls in both directions are heard, and their sequence numbers have wrapped.
    async fn start(mover: Mover) -> Result<Self> {
        let mesh = prepare_hosts(mover)?;
        let mut processes = Vec::new();
        if mover == Mover::Bgp {
            processes = start_routers(&mesh).await?;
        }
        let scene = Scene { mesh: mesh.bring_up().await?, revision: 0 };
        for (host, _) in HOSTS {
            processes.push(start_announcer(&scene.mesh, host, mover)?);
        }
        provision(&scene).await?;
        let floating = SocketAddr::new(mover.address().parse()?, SIP_PORT);
        eventually("the address is at fra1", TIMEOUT, async || {
            sleep(Duration::from_millis(200)).await;
            Ok(std::net::TcpStream::connect_timeout(&floating, Duration::from_millis(200)).ok())
        })
        .await?;

        let refusing = Config::new(SocketAddr::new(CARRIER.parse()?, SIP_PORT));
        let refusing = Config { reinvite: Reinvite::Refuse(403), packet_log: true, ..refusing };
        let far = Config { packet_log: true, ..Config::beside(scene.mesh.site("iad1")?, SIP_PORT) };
        let [refusing, far] = [Agent::start(refusing)?, Agent::start(far)?];
        for call in 0..CALLS {
            let [near_number, far_number] =
                ["+49301234", "+120255501"].map(|prefix| format!("{prefix}{call:02}"));
            if call % 2 == 0 {
                let dial = Dial::new(floating, &near_number, &far_number, Codec::Pcmu);
                refusing.dial(Dial { srtp: true, ..dial });
            } else {
                far.dial(Dial::new(scene.sip("iad1")?, &far_number, &near_number, Codec::Pcmu));
            }
            sleep(Duration::from_millis(50)).await;
        }
        let carriers = [refusing, far];
        let stage = Self { mover, carriers, phases: Vec::new(), _processes: processes, scene };
        stage.wait_for_routers().await?;
        stage.wait_for_audio().await?;
        Ok(stage)
    }

    fn begin(&mut self, name: &'static str, gap_max: Duration) {
        self.phases.push(Phase { name, began: endpoint::now(), gap_max });
    }

    async fn wait_for_routers(&self) -> Result<()> {
        if self.mover == Mover::Lan {
            return Ok(());
        }
        let hosts = HOSTS.iter().map(|(_, address)| address.parse());
        let hosts: Vec<IpAddr> = hosts.collect::<Result<_, _>>()?;
        bfd::wait_for_peers(&self.scene.mesh.dir().join("frr-router"), &hosts).await
    }

    /// Waits until both sides of every call hear the other, and then listens for 3 s.
    async fn wait_for_audio(&self) -> Result<()> {
        let since = endpoint::now() + Duration::from_secs(1);
        let hearing = || {
            let sides = self.carriers.iter().flat_map(Agent::live);
            sides.filter(|side| side.last_voice.is_some_and(|at| at > since)).count()
        };
        let all = async || Ok((hearing() == 2 * CALLS).then_some(()));
        let heard = eventually("every call is heard", TIMEOUT, all).await;
        let phase = self.phases.last().map_or("the start", |phase| phase.name);
        heard
            .with_context(|| format!("{} sides hear after {phase}\n{}", hearing(), self.logs()))?;
        sleep(Duration::from_secs(3)).await;
        Ok(())
    }

    fn logs(&self) -> String {
        let dir = self.scene.mesh.dir();
        let names = ["log/fra1", "log/fra2", "announce-fra1", "announce-fra2"];
        let read = |name| std::fs::read_to_string(dir.join(format!("{name}.log")));
        names.map(|name| format!("{name}:\n{}", read(name).unwrap_or_default())).concat()
    }

    /// The callers hang up. Checks every call, and returns the longest gap of each phase.
    async fn hang_up(self) -> Result<Vec<Duration>> {
        let end = endpoint::now();
        for carrier in &self.carriers {
            let callers = carrier.live().into_iter().filter(|side| side.side == Side::Caller);
            callers.for_each(|caller| carrier.hang_up(caller.number));
        }
        let mut reports = Vec::new();
        eventually("every BYE has arrived", SOON, async || {
            for carrier in &self.carriers {
                reports.extend(carrier.reports()?);
            }
            Ok((reports.len() == 2 * CALLS).then_some(()))
        })
        .await?;
        for Report { to, end: outcome, ended, moves, heard, .. } in &reports {
            ensure!(*outcome == End::Completed && *ended >= end, "{to}: {outcome:?} at {ended}");
            ensure!(moves.is_empty(), "{to} got a re-INVITE: {moves:?}");
            ensure!(heard.replayed == 0, "{to}: an SRTP index was repeated");
        }
        self.check_cdrs().await?;

        reports.sort_by(|a, b| a.to.cmp(&b.to));
        let ends = self.phases.iter().skip(1).map(|phase| phase.began).chain([end]);
        let mut gaps = Vec::new();
        for (phase, end) in self.phases.iter().zip(ends) {
            let gap = longest_gap(&reports, phase.began, end)?;
            println!("measured: the longest gap after {}: {gap:?}", phase.name);
            gaps.push(gap);
        }
        let is_met = self.phases.iter().zip(&gaps).all(|(phase, gap)| *gap <= phase.gap_max);
        ensure!(is_met, "a gap is too long: {gaps:?}\n{}", self.logs());
        Ok(gaps)
    }

    async fn check_cdrs(&self) -> Result<()> {
        let mut billed = eventually("every call has a CDR", SOON, async || {
            let mut billed = Vec::new();
            for site in self.scene.mesh.sites() {
                let records = self.scene.cdrs(&site.id)?.into_iter();
                billed.extend(records.filter(|record| record["role"] != "egress"));
            }
            Ok(Some(billed).filter(|billed| billed.len() >= CALLS))
        })
        .await?;
        let count = billed.len();
        billed.sort_by_key(|record| record["to"].to_string());
        billed.dedup_by_key(|record| record["to"].to_string());
        ensure!([count, billed.len()] == [CALLS; 2], "{count} CDRs of {} calls", billed.len());
        Ok(())
    }
}

/// `reports` has the two sides of each call next to each other.
fn longest_gap(reports: &[Report], fault: Instant, end: Instant) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    for sides in reports.chunks(2) {
        let logs = sides[0].packet_log.as_ref().zip(sides[1].packet_log.as_ref());
        let (a, b) = logs.context("a call had no audio")?;
        let heard = [&a.voice(b.talk_start), &b.voice(a.talk_start)];
        let watch = WatchPeriod { fault, end, two_way: Duration::ZERO };
        longest = longest.max(audio_result(heard, false, watch).gap);
    }
    Ok(longest)
}

/// This namespace is the LAN's router, the carriers and the rest of the mesh.
fn prepare_hosts(mover: Mover) -> Result<Mesh> {
    let floating = mover.address();
    let mut topology = Topology::three_regions(&bin_dir()?);
    topology.control = vec!["us".into()];
    topology.pops.push(("fra2".into(), "eu".into()));
    topology.pairs = vec![HOSTS.map(|(host, _)| host.to_owned())];
    topology.members = HOSTS.map(|(host, _)| (host.to_owned(), "fra".to_owned())).into();
    let mut mesh = Mesh::prepare(&topology)?;
    sh(&format!(
        "mount -t tmpfs none /run; mkdir -p /var/tmp/frr; mount -t tmpfs none /var/tmp/frr
         ip netns attach router {}
         ip link add lan address 02:00:00:00:00:01 type bridge; ip link set lan up
         ip address add {ROUTER}/24 dev lan; ip address add {CARRIER}/32 dev lo
         sysctl -qw net.ipv4.conf.all.route_localnet=1
         nft 'add table ip carrier; add chain ip carrier in {{ type filter hook input priority 0; }}'
         nft add rule ip carrier in ip daddr {CARRIER} ip saddr != {floating} drop",
        std::process::id()
    ))?;
    for (host, address) in HOSTS {
        // The lab's mesh has addresses of 127.0.0.0/8, so those are routed over the LAN too.
        let own = mesh.site(host)?.overlay.ip();
        sh(&format!(
            "ip netns add {host}; ip link add {host} type veth peer name eth0 netns {host}
             ip link set {host} master lan up; ip route add {own} dev lan table local
             ip netns exec {host} sysctl -qw net.ipv4.conf.all.route_localnet=1
             ip -n {host} link set lo up; ip -n {host} address delete 127.0.0.1/8 dev lo
             ip -n {host} link set eth0 up; ip -n {host} address add {address}/24 dev eth0
             ip -n {host} address add {own}/8 dev eth0; ip -n {host} route add default via {ROUTER}"
        ))?;
        if mover == Mover::Bgp {
            sh(&format!("ip -n {host} address add {floating}/32 dev lo"))?;
        }
        let node = Node::pop(host);
        let listen = ["udp", "tcp"].map(|transport| format!("{transport}:{floating}:{SIP_PORT}"));
        set(&mesh.config(&node), "sip", "listen", listen)?;
        set(&mesh.config(&node), "media", "address", floating)?;
        let recipe = mesh.recipe_mut(&node)?;
        let program = std::mem::replace(&mut recipe.program, "ip".into());
        let prefix = ["netns", "exec", host, &program.to_string_lossy()].map(str::to_owned);
        recipe.args.splice(..0, prefix);
    }
    Ok(mesh)
}

/// FRR on the router and on both hosts, with BFD between them.
async fn start_routers(mesh: &Mesh) -> Result<Vec<Process>> {
    let mut processes = Vec::new();
    for (name, address) in [("router", ROUTER)].into_iter().chain(HOSTS) {
        let (asn, neighbors) = match name {
            "router" => (65_002, HOSTS.map(|(_, host)| bfd::neighbor(host, 65_001)).concat()),
            _ => (65_001, bfd::neighbor(ROUTER, 65_002)),
        };
        let bgp = bfd::bgp_config(asn, address, &neighbors);
        let dir = mesh.dir().join(format!("frr-{name}"));
        processes.extend(bfd::start_router(&dir, name, &bgp, &[]).await?);
    }
    Ok(processes)
}

fn start_announcer(mesh: &Mesh, host: &str, mover: Mover) -> Result<Process> {
    let dir = mesh.dir().display();
    let program = mesh.bin_dir().join("pop-node");
    let mut args = vec!["netns".to_owned(), "exec".into(), host.into()];
    args.push(program.display().to_string());
    let mut add = |words: String| args.extend(words.split(' ').map(str::to_owned));
    add(format!("announce --config {dir}/{host}.toml"));
    match mover {
        Mover::Lan => {
            let command = mesh.dir().join(format!("move-{host}"));
            let script = format!(
                "#!/bin/sh\n[ \"$1\" = take ] && [ -e {dir}/delay ] && sleep \"$(cat {dir}/delay)\"\n\
                 exec {} \"$@\"\n",
                tests::root().join("deploy/floating-address/lan").display()
            );
            std::fs::write(&command, script)?;
            std::fs::set_permissions(&command, PermissionsExt::from_mode(0o755))?;
            add(format!("--to command --command {}", command.display()));
            add(format!("--address {}/24", mover.address()));
        }
        Mover::Bgp => {
            add(format!("--prefix {PREFIX} --to frr --as 65001 --vtysh"));
            args.push(format!("vtysh --vty_socket {dir}/frr-{host}"));
        }
    }
    start_in(mesh.dir(), &format!("announce-{host}"), "ip", args)
}

async fn provision(scene: &Scene) -> Result<()> {
    let far = scene.carrier("iad1")?;
    for trunk in [
        format!("carrier-iad1 --pop iad1 --host {far} --source {far}"),
        format!(
            "carrier-fra1 --pop fra1,fra2 --host {CARRIER} --source {CARRIER} --srtp required \
             --set failover.reinvite=false"
        ),
    ] {
        scene.mesh.meshctl_line(&format!("trunks put {trunk} --accepts *")).await?;
    }
    scene.route("4930", &["fra1"]).await?;
    scene.mesh.in_view(scene.route("1202", &["iad1"]).await?, SOON).await
}
