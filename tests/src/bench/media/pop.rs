//! Calls through real POPs.

use std::net::IpAddr;

use anyhow::{Context, Result};
use chaos::lab::{Node, SIP_PORT};
use pop_media::srtp::{Crypto, SrtpKeys};
use proto::control::{Transport, Trunk};

use super::cpu;
use super::generator::{Sockets, Target, ssrc};
use crate::bench::sip::{Call, Carriers, SDES};
use crate::scene::{FRA, IAD, Scene};

/// The generator's own: what it protects is worth nothing.
pub(super) const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwd";

/// Ours and the base64 of the other side's.
pub(super) fn keys(theirs: &str) -> Result<SrtpKeys> {
    let key = |text: &str| {
        let line = format!("1 {SDES}{text}");
        Crypto::parse(&line).map(|crypto| crypto.key).context("no key in a=crypto")
    };
    Ok(SrtpKeys { send: key(KEY)?, receive: key(theirs)? })
}

/// Between calls that come and go: 250 a second.
const CHURN_EVERY: std::time::Duration = std::time::Duration::from_millis(4);

/// How calls pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RelayMode {
    /// One POP, a port for each leg.
    OnePop,
    /// One POP, one port for all legs.
    SharedPort,
    /// One POP, a port for each leg, SRTP on the callers'.
    Encrypted,
    /// From one POP to so many others.
    Peers(usize),
    /// One POP with two media threads, each with a port for all of its legs.
    TwoThreads,
    /// Two POPs with so many such threads each.
    ThreadsAcross(u8),
}

/// A mesh with calls up.
pub(super) struct Calls {
    scene: Scene,
    carriers: Carriers,
    calls: Vec<Call>,
    /// Called in turn.
    numbers: Vec<String>,
    pub(super) sockets: Sockets,
    pub(super) targets: Vec<Target>,
    /// The POPs that carry them.
    pub(super) pids: Vec<u32>,
    /// Their memory before the first call, KiB.
    pub(super) rss_before: f64,
}

/// Returns a number for each peer POP, or else a local one. One carrier answers behind all peers.
async fn route_to_peers(scene: &Scene, peers: usize) -> Result<Vec<String>> {
    let mut numbers = vec![if peers == 0 { FRA } else { IAD }.to_owned()];
    let host = scene.carrier("iad1")?.to_string();
    for peer in 2..=peers {
        let pop = format!("iad{peer}");
        let trunk = Trunk {
            trunk_id: format!("carrier-{pop}"),
            pop_ids: vec![pop.clone()],
            host: host.clone(),
            port: SIP_PORT.into(),
            transport: Transport::Udp.into(),
            sources: vec![host.clone()],
            ..Trunk::default()
        };
        scene.mesh.client().put_trunk(trunk).await?;
        let revision = scene.route(&format!("1202555{peer}"), &[&pop]).await?;
        scene.mesh.in_view(revision, crate::scene::SOON).await?;
        numbers.push(format!("+1202555{peer}123"));
    }
    Ok(numbers)
}

impl Calls {
    /// `count` calls that enter at `fra1` and leave there, or at `iad1`.
    pub(super) async fn start(count: usize, way: RelayMode) -> Result<Self> {
        let mut running = Self::ready(count, way).await?;
        running.grow(count).await?;
        Ok(running)
    }

    /// A mesh that takes so many calls, and has none yet.
    pub(super) async fn ready(most: usize, way: RelayMode) -> Result<Self> {
        Self::ready_at(most, way, Vec::new()).await
    }

    /// The same with these media addresses. On loopback only the CPU time of processes counts, so the kernel
    /// relay is off there.
    pub(super) async fn ready_at(most: usize, way: RelayMode, media: Vec<IpAddr>) -> Result<Self> {
        let peers = match way {
            RelayMode::Peers(peers) => peers,
            _ => matches!(way, RelayMode::ThreadsAcross(_)).into(),
        };
        let shared_threads = match way {
            RelayMode::SharedPort => Some(1),
            RelayMode::TwoThreads => Some(2),
            RelayMode::ThreadsAcross(threads) => Some(threads),
            _ => None,
        };
        let far = if peers > 0 { "iad1" } else { "fra1" };
        let most = u32::try_from(most)? + 10;
        let scene = Scene::with(
            |topology| {
                topology.max_calls = most;
                topology.kernel_relay = !media.is_empty();
                topology.public = media;
                topology.pops.extend((2..=peers).map(|n| (format!("iad{n}"), "us".to_owned())));
                topology.shared_media = shared_threads.is_some();
                topology.media_threads = Some(shared_threads.unwrap_or(1));
            },
            |_| {},
        )
        .await?;
        let pids: Vec<u32> = scene
            .mesh
            .sites()
            .iter()
            .filter(|site| site.id == "fra1" || (peers > 0 && site.region == "us"))
            .filter_map(|site| scene.mesh.process(&Node::pop(&site.id)))
            .map(chaos::process::Process::pid)
            .collect();
        pids.iter().for_each(|pid| cpu::isolate(*pid));
        let here = scene.carrier("fra1")?;
        let there = scene.carrier(far)?;
        let sip = scene.sip("fra1")?;
        let carriers = Carriers::new((here, 6_070).into(), (there, SIP_PORT).into(), sip).await?;
        let carriers = carriers.encrypted((way == RelayMode::Encrypted).then_some(KEY));
        let mut running = Self {
            sockets: Sockets::bind(here, there)?,
            carriers,
            numbers: route_to_peers(&scene, peers).await?,
            scene,
            calls: Vec::new(),
            targets: Vec::new(),
            rss_before: 0.0,
            pids,
        };
        running.rss_before = running.rss()?;
        Ok(running)
    }

    /// So many more calls.
    pub(super) async fn grow(&mut self, count: usize) -> Result<()> {
        let up = self.calls.len();
        for call in up..up + count {
            self.set_up(call).await?;
        }
        Ok(())
    }

    async fn set_up(&mut self, call: usize) -> Result<()> {
        let (caller, callee) = self.sockets.addresses(call)?;
        let here = (caller, ssrc(2 * call)?);
        let there = (callee, ssrc(2 * call + 1)?);
        let number = self.numbers.get(call % self.numbers.len()).context("no number")?;
        let up = self.carriers.call(call, number, here, there).await?;
        let callee = up.far.context("the INVITE had no SDP")?;
        let srtp = up.key.as_deref().map(keys).transpose()?;
        self.targets.push(Target { caller: up.media, callee, srtp });
        self.calls.push(up);
        Ok(())
    }

    /// Both sides of a call that is up send a packet with this sequence number.
    pub(super) fn send_both_ways(&self, call: usize, sequence: u16) -> Result<()> {
        self.sockets.send_both_ways(call, self.targets.get(call).context("no such call")?, sequence)
    }

    /// Sets up and hangs up call after call, with these numbers.
    pub(super) async fn churn_calls(&mut self, calls: std::ops::Range<usize>) -> Result<()> {
        let begun = std::time::Instant::now();
        let first = calls.start;
        for call in calls {
            // A transaction is remembered for 32 s (RFC 3261 §17.2.2): faster than this there would be
            // no room for more.
            let due = CHURN_EVERY * u32::try_from(call - first)?;
            tokio::time::sleep(due.saturating_sub(begun.elapsed())).await;
            self.set_up(call).await?;
            let up = self.calls.pop().context("no call")?;
            let target = self.targets.pop().context("no target")?;
            self.sockets.send_both_ways(call, &target, 1)?;
            self.carriers.hang_up(&up).await?;
        }
        self.scene.idle(crate::scene::SOON).await
    }

    /// What part of the RTP at `fra1` its busiest media thread took, 0 to 1.
    pub(super) async fn busiest_thread(&self) -> Result<f64> {
        let status = self.scene.status("fra1").await?;
        let threads = status.get("media_threads").and_then(|threads| threads.as_array());
        let threads = threads.context("no media threads")?.iter();
        let packets: Vec<f64> =
            threads.filter_map(|thread| thread.get("rtp_received")?.as_f64()).collect();
        let most = packets.iter().copied().fold(0.0, f64::max);
        Ok(most / packets.iter().sum::<f64>().max(1.0))
    }

    /// Resident memory of the POPs now, KiB.
    pub(super) fn rss(&self) -> Result<f64> {
        self.pids.iter().map(|pid| Ok(cpu::of(*pid)?.rss_kib)).sum()
    }

    /// Hangs up everything.
    pub(super) async fn end(self) -> Result<()> {
        for call in &self.calls {
            self.carriers.hang_up(call).await?;
        }
        self.scene.idle(crate::scene::SOON).await
    }
}
