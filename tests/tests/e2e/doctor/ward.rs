//! A mesh on which faults lie side by side, and the ways to plant them.
//!
//! All are real but two: a full table of connections and a core busy with interrupts belong to the whole machine.
//! For those, the files in which the kernel tells of them are replaced in the POP's mount namespace.

use std::fs::{self, File};
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::process::{Process, ProcessSpec, Signal};
use proto::control::{Route, RouteCandidate};

use super::TIMEOUT;
use super::carrier::{Carrier, Quirk};

/// fra1 has an address on the first of two upstreams, which lead nowhere.
const NETWORK: &str = "
    for n in 0 1; do ip link add name up$n type veth peer name isp$n; ip link set up$n up; ip link set isp$n up; done
    ip address add 198.51.100.1/24 dev up0
    ip route add default dev up0
    nft add table ip lab
    nft add chain ip lab wall '{ type filter hook input priority 0; }'
    nft add chain ip lab router '{ type nat hook postrouting priority 100; }'";

/// The first trunk is healthy. It is the other end of most calls.
const GOOD: Line = Line(0);

/// A line is a trunk with its carrier and its number. Its name says nothing of its fault.
#[derive(Clone, Copy)]
struct Line(u8);

impl Line {
    fn name(self) -> String {
        format!("t{}", self.0)
    }

    fn ip(self) -> IpAddr {
        [127, 9, self.0, 1].into()
    }

    fn number(self) -> String {
        format!("+4930231251{:02}", self.0)
    }
}

pub(super) struct Ward {
    tracer: Option<Process>,
    carriers: Vec<Carrier>,
    /// Sockets that hold media ports, as another program would.
    squatters: Vec<UdpSocket>,
    pub(super) mesh: Mesh,
}

pub(super) fn shell(script: &str) -> Result<()> {
    ensure!(Command::new("sh").args(["-ec", script]).status()?.success(), "`{script}` failed");
    Ok(())
}

fn configure(mesh: &Mesh, pop: &str, from: &str, to: &str) -> Result<()> {
    let path = mesh.config(&Node::pop(pop));
    let text = fs::read_to_string(&path)?;
    ensure!(text.contains(from), "no {from} in {text}");
    Ok(fs::write(path, text.replacen(from, to, 1))?)
}

impl Ward {
    /// One control node and one POP, for faults of carriers.
    pub(super) async fn small() -> Result<Self> {
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.control.truncate(1);
        plan.pops.truncate(1);
        Self::open(Mesh::start(&plan).await?).await
    }

    /// Three control nodes, and a POP for each fault that would hide others. The network must be the test's own.
    pub(super) async fn large() -> Result<Self> {
        shell(NETWORK)?;
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.pops.extend(["lon1", "ams1"].map(|pop| (pop.to_owned(), "eu".to_owned())));
        let mut mesh = Mesh::prepare(&plan)?;
        configure(&mesh, "fra1", "\"tcp:", "\"udp:198.51.100.1:5060\", \"tcp:")?;
        shell(&format!("cd {}/pki; cat fra1.pem >> fra1.key", mesh.dir().display()))?;
        configure(&mesh, "fra1", "fra1.pem", "fra1.key")?;
        configure(&mesh, "sin1", "20000-29999", "20000-20399")?;
        configure(&mesh, "sin1", "max_calls = 1000", "max_calls = 100")?;
        configure(&mesh, "lon1", "max_calls = 1000", "max_cost = 3")?;
        let signs =
            "[sickness]\nignore = ['late', 'queue', 'drops', 'loss', 'stutter', 'clock']\n[limits]";
        configure(&mesh, "ams1", "[limits]", signs)?;
        mesh.recipe_mut(&Node::pop("ams1"))?.env.retain(|(name, _)| name != "VOXMESH_SICKNESS");
        let recipe = mesh.recipe_mut(&Node::pop("fra1"))?;
        let program = std::mem::replace(&mut recipe.program, "unshare".into());
        recipe.args.splice(..0, ["--mount".to_owned(), program.display().to_string()]);
        mesh.launch()?;
        mesh.ready(TIMEOUT).await?;
        mesh.linked(TIMEOUT).await?;
        Self::open(mesh).await
    }

    async fn open(mesh: Mesh) -> Result<Self> {
        let mut ward = Self { tracer: None, carriers: Vec::new(), squatters: Vec::new(), mesh };
        ward.line("fra1", Quirk::None, "").await?;
        ward.call(GOOD, "fra1", GOOD, 1).await?;
        Ok(ward)
    }

    pub(super) async fn order(&self, words: &str) -> Result<String> {
        self.mesh.meshctl_line(words).await
    }

    async fn line(&mut self, pop: &str, quirk: Quirk, flags: &str) -> Result<Line> {
        let line = Line(self.carriers.len().try_into()?);
        let name = line.name();
        let ip = line.ip();
        self.carriers.push(Carrier::start(ip, quirk)?);
        self.order(&format!(
            "trunks put {name} --pop {pop} --host {ip} --source {ip} --may-call any {flags}"
        ))
        .await?;
        Ok(line)
    }

    /// Writes the route to a line, and waits until POPs know it and all before it.
    async fn route(&self, to: Line) -> Result<()> {
        let candidates = vec![RouteCandidate::new(&to.name(), 0, 1)];
        let route = Route {
            route_id: to.name(),
            prefix: to.number().replace('+', ""),
            candidates,
            policy: None,
        };
        self.mesh.in_view(self.mesh.client().put_route(route).await?, TIMEOUT).await
    }

    /// Returns the name of the line that calls.
    async fn call(&self, from: Line, pop: &str, to: Line, calls: usize) -> Result<String> {
        self.route(to).await?;
        for _ in 0..calls {
            self.carriers[usize::from(from.0)].call(self.mesh.site(pop)?.sip, &to.number())?;
        }
        Ok(from.name())
    }

    pub(super) async fn caller(&mut self, quirk: Quirk, calls: usize) -> Result<String> {
        let line = self.line("fra1", quirk, "").await?;
        self.call(line, "fra1", GOOD, calls).await
    }

    pub(super) async fn callee(&mut self, quirk: Quirk) -> Result<String> {
        let line = self.line("fra1", quirk, "").await?;
        self.call(GOOD, "fra1", line, 1).await?;
        Ok(line.name())
    }

    /// Runs a command where fra1 has its mounts.
    pub(super) fn at_fra1(&self, command: &str) -> Result<()> {
        let pid = self.mesh.process(&Node::pop("fra1")).context("no fra1")?.pid();
        shell(&format!("nsenter --target {pid} --mount {command}"))
    }

    /// Plants the fault that has this code, and returns the trunk or node that is to be blamed.
    pub(super) async fn plant(&mut self, code: &str) -> Result<String> {
        match code {
            "media_from_elsewhere" => self.caller(Quirk::MediaFromElsewhere, 1).await,
            "ack_missing" => self.caller(Quirk::NoAck, 1).await,
            "session_timeout" => self.caller(Quirk::NoRefresh, 1).await,
            "cut_on_hold" => self.caller(Quirk::HangsUpOnHold, 3).await,
            "media_mismatch" => self.caller(Quirk::GsmOnly, 2).await,
            "srtp_wrong_key" => self.caller(Quirk::WrongKey, 1).await,
            "dtmf_lost" => self.caller(Quirk::KeysAsType96, 1).await,
            "sip_alg" => self.callee(Quirk::RewritesVia).await,
            "source_banned" => {
                let line = self
                    .line("fra1", Quirk::GuessesPasswords, "--inbound-auth anna:secret")
                    .await?;
                self.call(line, "fra1", GOOD, 12).await
            }
            "rtp_ports_closed" => {
                let ip = self.mesh.site("lon1")?.sip.ip();
                shell(&format!(
                    "nft add rule ip lab wall ip daddr {ip} udp dport 20000-29999 drop"
                ))?;
                let one = self.line("lon1", Quirk::None, "").await?;
                let other = self.line("lon1", Quirk::None, "").await?;
                self.call(one, "lon1", other, 1).await.map(|_| "lon1".to_owned())
            }
            "media_ports_used_up" => {
                for port in 20_000..20_400 {
                    self.squatters.push(UdpSocket::bind((self.mesh.site("sin1")?.sip.ip(), port))?);
                }
                let line = self.line("sin1", Quirk::None, "").await?;
                self.call(line, "sin1", GOOD, 1).await.map(|_| "sin1".to_owned())
            }
            "overloaded" => {
                let line = self.line("lon1", Quirk::None, "").await?;
                self.call(line, "lon1", line, 5).await.map(|_| "lon1".to_owned())
            }
            "calls_to_closed_pop" => {
                self.order("pop cordon iad1").await?;
                let line = self.line("iad1", Quirk::None, "").await?;
                self.call(line, "iad1", GOOD, 3).await
            }
            "control_disk_slow" => self.slow_disk().await,
            _ => match self.plant_on_host(code)? {
                Some(node) => Ok(node.to_owned()),
                None => self.plant_around_trunk(code).await,
            },
        }
    }

    /// The carrier of these does nothing wrong.
    async fn plant_around_trunk(&mut self, code: &str) -> Result<String> {
        let line = self.line("fra1", Quirk::None, "").await?;
        let name = line.name();
        let ip = line.ip();
        let (rule, order) = match code {
            "private_address" => {
                (format!("router ip daddr {ip} udp dport 5060 snat to 127.8.0.1"), None)
            }
            "no_audio" => (format!("wall ip saddr {ip} udp dport 20000-29999 drop"), None),
            "trunk_down" => {
                let set = "health.interval_seconds=1 health.down_after=1";
                (format!("wall ip daddr {ip} drop"), Some(format!("trunks set {name} {set}")))
            }
            "large_invite_lost" => {
                let [a, b] =
                    ["A", "B"].map(|x| format!("headers.rules+=out set X-{x}: {}", x.repeat(400)));
                self.mesh.meshctl(&["trunks", "set", &name, &a, &b]).await?;
                (format!("wall ip daddr {ip} udp length gt 1300 drop"), None)
            }
            _ => return self.plant_by_order(code, line).await,
        };
        shell(&format!("nft add rule ip lab {rule}"))?;
        if let Some(order) = order {
            self.order(&order).await?;
        }
        self.call(GOOD, "fra1", line, 2).await?;
        Ok(name)
    }

    async fn plant_by_order(&self, code: &str, line: Line) -> Result<String> {
        let name = line.name();
        let old = format!("127.9.{}.2", line.0);
        let account = "outbound_auth.username=anna outbound_auth.password=secret";
        let order = match code {
            "unknown_source" => format!("trunks set {name} host={old} sources={old}"),
            "not_registered" => format!("trunks set {name} register.on=true {account}"),
            "cap_reached" => format!("caps put none --trunk {name} --calls 0"),
            "destination_closed" => format!("destinations close --trunk {name} DE"),
            "sudden_change" => {
                format!("destinations set --trunk {name} --on-change ask --learn-days 0")
            }
            _ => bail!("no fault has the code {code}"),
        };
        self.order(&order).await?;
        self.call(line, "fra1", GOOD, 1).await
    }

    fn plant_on_host(&mut self, code: &str) -> Result<Option<&'static str>> {
        let dir = self.mesh.dir().display().to_string();
        match code {
            "wrong_upstream" => shell("ip route replace default dev up1")?,
            "certificate_will_not_renew" => {
                self.at_fra1(&format!("mount --bind -o ro {dir}/pki {dir}/pki"))?
            }
            "conntrack_full" => {
                let table = "/proc/sys/net/netfilter/nf_conntrack";
                fs::write(format!("{dir}/count"), fs::read(format!("{table}_max"))?)?;
                self.at_fra1(&format!("mount --bind {dir}/count {table}_count"))?;
            }
            "interrupts_on_one_core" => {
                tokio::spawn(tick(File::create(format!("{dir}/stat"))?));
                self.at_fra1(&format!("mount --bind {dir}/stat /proc/stat"))?;
            }
            "socket_drops" => {
                // More comes than the socket holds while the process stands still for a moment.
                let socket = UdpSocket::bind("127.8.0.3:0")?;
                let pop = Node::pop("fra1");
                let to = self.mesh.site("fra1")?.overlay;
                let datagram = vec![0; 60_000];
                self.mesh.signal(&pop, Signal::STOP)?;
                (0..1_000).try_for_each(|_| socket.send_to(&datagram, to).map(drop))?;
                self.mesh.signal(&pop, Signal::CONT)?;
            }
            "pop_sick" => {
                shell(&format!("ln -sf /dev/full {dir}/data/ams1/disk-probe"))?;
                return Ok(Some("ams1"));
            }
            "clock_off" => {
                let ahead = [
                    ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
                    ("FAKETIME", "+30"),
                    ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
                ];
                let env = &mut self.mesh.recipe_mut(&Node::Control(2))?.env;
                env.extend(ahead.map(|(name, value)| (name.to_owned(), value.to_owned())));
                self.mesh.restart(&Node::Control(2))?;
                return Ok(Some("control-2"));
            }
            _ => return Ok(None),
        }
        Ok(Some("fra1"))
    }

    async fn slow_disk(&mut self) -> Result<String> {
        let pid = self.mesh.process(&Node::Control(3)).context("no control-3")?.pid();
        let args = format!("-f -p {pid} -e trace=fdatasync -e inject=fdatasync:delay_exit=200000");
        let args = args.split(' ').map(str::to_owned).collect();
        let log = self.mesh.dir().join("strace.log");
        let recipe = ProcessSpec {
            name: "strace".into(),
            program: "strace".into(),
            args,
            env: Vec::new(),
            log: log.clone(),
        };
        self.tracer = Some(Process::start(recipe)?);
        chaos::wait::eventually("writes are delayed", TIMEOUT, async || {
            self.route(GOOD).await?;
            Ok((fs::read_to_string(&log)?.matches("DELAYED").count() >= 4)
                .then(|| "control-3".to_owned()))
        })
        .await
    }
}

/// Keeps a `/proc/stat` in which the first of two cores spends 90 % in softirq.
async fn tick(file: File) -> std::io::Result<()> {
    for n in 1_000_000_000_u64..2_000_000_000 {
        let text = format!("cpu0 0 0 0 {n} 0 0 {} 0\ncpu1 0 0 0 {} 0 0 0 0\n", n * 9, n * 10);
        file.write_all_at(text.as_bytes(), 0)?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
