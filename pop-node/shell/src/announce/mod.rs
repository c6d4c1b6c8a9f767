//! `pop-node announce`: makes routers announce or withdraw the POP's prefixes according to its
//! health.
//!
//! It is a process of its own, for it must outlive the POP: what it watches is the POP's `/standing`. It
//! speaks to ExaBGP, whose process it is, by standard output, or to FRR by `vtysh`, which is then asked
//! whether it really announces them (`verify`). It deliberately speaks no BGP itself.
//!
//! The floating address of an active/standby pair follows other rules (`pair`), and can also be moved by the
//! operator's program (`command`).

pub mod command;
pub mod pair;
mod standing;
mod verify;

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mesh_host::diagnosis::facts::AnnouncerFacts;
use pop_media::bgp::{Announcement, Announcer, Prefix};
use proto::id::PopId;
use proto::time::Instant;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};

use self::standing::Poller;
use crate::clock::Clock;

/// The POP is polled this often, and has this long to answer.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// It is polled this often if it may have the addresses of a lost one: peers hear nothing until
/// they are announced.
const HEIR_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the announcements are applied again, in case FRR restarted and lost them.
const REAPPLY_INTERVAL: Duration = Duration::from_secs(30);
/// How many times a withdrawal is attempted at shutdown.
const WITHDRAW_ATTEMPTS: u32 = 3;
/// The time limit for one run of vtysh.
const VTYSH_TIMEOUT: Duration = Duration::from_secs(10);
/// We define this route map in FRR for routes that go away.
const SHUTDOWN_ROUTE_MAP: &str = "voxmesh-leaving";
/// What vtysh prints on withdrawing a route that is not announced, which is harmless.
const ROUTE_NOT_FOUND: &str = "Can't find static route";
/// What vtysh prints about a file of its own that it does not need.
const NO_FILE: &str = "Can't open configuration file";

#[derive(Debug, Clone)]
pub enum Router {
    /// ExaBGP started this process. The address is the next hop, if that is not the ExaBGP itself.
    ExaBgp(Option<IpAddr>),
    /// FRR is reached by this command.
    Frr {
        asn: u32,
        /// The program and its first arguments.
        vtysh: Vec<String>,
    },
}

#[derive(Debug, Clone)]
pub struct Options {
    pub admin: SocketAddr,
    pub prefixes: Vec<Prefix>,
    /// Prefixes of other POPs, announced while this POP has their addresses.
    pub inherited: Vec<(PopId, Prefix)>,
    pub router: Router,
}

/// Runs until a signal; then the routes are withdrawn. Ends, too, when ExaBGP does.
pub async fn run(options: Options) -> Result<()> {
    ensure!(!options.prefixes.is_empty(), "no --prefix to announce");
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let clock = Clock::start();
    let mut announcer = Announcer::default();
    let (applied, to_verify) = watch::channel(verify::Announcements::new());
    let mut ended = match &options.router {
        Router::ExaBgp(_) => Some(input_ended()),
        Router::Frr { vtysh, .. } => {
            tokio::spawn(verify::run(
                vtysh.clone(),
                to_verify,
                watch::Sender::new(AnnouncerFacts::default()),
            ));
            None
        }
    };
    let mut tick =
        interval(if options.inherited.is_empty() { POLL_INTERVAL } else { HEIR_POLL_INTERVAL });
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut groups = options.groups(clock.now());
    let mut inherited = Vec::new();
    let mut poller = Poller::new(options.admin);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            () = when(&mut ended) => {
                tracing::info!("ExaBGP has exited, which withdraws its announcements");
                return Ok(());
            }
        }
        let reported = poller.poll(None).await.ok().map(|(standing, page)| {
            inherited = page.inherited;
            (standing, page.calls)
        });
        let Some(wanted) = announcer.update(reported, clock.now()) else { continue };
        for group in &mut groups {
            group.announce(group.wanted(wanted, &inherited), &options.router, clock).await?;
        }
        let now: verify::Announcements = groups.iter().flat_map(Group::applied).collect();
        if *applied.borrow() != now {
            applied.send_replace(now);
        }
    }
    applied.send_replace(verify::Announcements::new());
    tracing::info!("stopping: the POP's prefixes are withdrawn");
    for _ in 0..WITHDRAW_ATTEMPTS {
        let mut all = true;
        for group in &groups {
            all &= apply_announcement(&options.router, &group.prefixes, Announcement::Withdrawn)
                .await?;
        }
        if all {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("the POP's prefixes could not be withdrawn: see above")
}

/// Prefixes that are announced together.
struct Group {
    /// The prefixes belong to this lost POP, or to us if it is `None`.
    of: Option<PopId>,
    prefixes: Vec<Prefix>,
    /// What was last applied to the router. It is sent again at `again` in any case.
    done: Option<Announcement>,
    again: Instant,
}

impl Options {
    fn groups(&self, now: Instant) -> Vec<Group> {
        let group = |of, prefixes| Group { of, prefixes, done: None, again: now };
        let inherited =
            self.inherited.iter().map(|(pop, prefix)| (Some(pop.clone()), vec![*prefix]));
        let own = (None, self.prefixes.clone());
        std::iter::once(own).chain(inherited).map(|(of, prefixes)| group(of, prefixes)).collect()
    }
}

impl Group {
    /// Returns what the router has taken.
    fn applied(&self) -> impl Iterator<Item = (Prefix, Announcement)> {
        self.prefixes.iter().filter_map(|prefix| Some((*prefix, self.done?)))
    }

    /// Those of another POP are as our own while we have its addresses.
    fn wanted(&self, own: Announcement, inherited: &[String]) -> Announcement {
        match &self.of {
            Some(pop) if !inherited.iter().any(|held| held == pop.as_str()) => {
                Announcement::Withdrawn
            }
            Some(_) | None => own,
        }
    }

    async fn announce(
        &mut self,
        wanted: Announcement,
        router: &Router,
        clock: Clock,
    ) -> Result<()> {
        if self.done != Some(wanted) {
            let of = self.of.as_ref().map(PopId::as_str);
            tracing::info!(?wanted, of, "updating the POP's prefixes on the router");
        } else if clock.now() < self.again || matches!(router, Router::ExaBgp(_)) {
            return Ok(());
        }
        self.again = clock.now() + REAPPLY_INTERVAL;
        self.done = apply_announcement(router, &self.prefixes, wanted).await?.then_some(wanted);
        Ok(())
    }
}

/// Parses `fra1=198.51.100.0/24`, as `--inherit` has it.
pub fn inherited(text: &str) -> Result<(PopId, Prefix), String> {
    let (pop, prefix) = text.split_once('=').ok_or("write POP=PREFIX, as fra1=198.51.100.0/24")?;
    let pop = PopId::new(pop).map_err(|error| error.to_string())?;
    let prefix = prefix.parse::<Prefix>().map_err(|error| format!("{prefix:?}: {error}"))?;
    Ok((pop, prefix))
}

/// ExaBGP answers on our standard input, which ends with it: its output is not needed.
fn input_ended() -> oneshot::Receiver<()> {
    let (ended, receiver) = oneshot::channel();
    std::thread::spawn(move || {
        let mut answers = [0; 4_096];
        while matches!(std::io::stdin().read(&mut answers), Ok(1..)) {}
        // It is fine if nobody waits any more.
        _ = ended.send(());
    });
    receiver
}

async fn when(ended: &mut Option<oneshot::Receiver<()>>) {
    match ended {
        Some(ended) => _ = ended.await,
        None => std::future::pending().await,
    }
}

/// Returns false if the router did not apply it, so that it is retried. An error is permanent.
async fn apply_announcement(
    router: &Router,
    prefixes: &[Prefix],
    wanted: Announcement,
) -> Result<bool> {
    match router {
        Router::ExaBgp(next_hop) => {
            let text = exabgp(prefixes, *next_hop, wanted);
            let mut out = std::io::stdout().lock();
            let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
            written.context("cannot write to ExaBGP")?;
            Ok(true)
        }
        Router::Frr { asn, vtysh } => {
            // Each goes by itself: vtysh leaves the rest when one fails.
            let mut all = true;
            for prefix in prefixes {
                if let Err(error) = run_vtysh(vtysh, &frr(prefix, *asn, wanted)).await {
                    tracing::warn!(%prefix, "cannot configure FRR, retrying in a second: {error:#}");
                    all = false;
                }
            }
            Ok(all)
        }
    }
}

/// Returns commands of ExaBGP's API, one in each line.
fn exabgp(prefixes: &[Prefix], next_hop: Option<IpAddr>, wanted: Announcement) -> String {
    let hop = next_hop.map_or("self".to_owned(), |hop| hop.to_string());
    let line = |prefix: &Prefix| match wanted {
        Announcement::Announced => format!("announce route {prefix} next-hop {hop}\n"),
        Announcement::Leaving => {
            format!("announce route {prefix} next-hop {hop} community [65535:0]\n")
        }
        Announcement::Withdrawn => format!("withdraw route {prefix} next-hop {hop}\n"),
    };
    prefixes.iter().map(line).collect()
}

/// Returns commands of FRR's configuration mode for one prefix.
fn frr(prefix: &Prefix, asn: u32, wanted: Announcement) -> Vec<String> {
    let mut commands = vec!["configure terminal".to_owned()];
    if wanted == Announcement::Leaving {
        commands.push(format!("route-map {SHUTDOWN_ROUTE_MAP} permit 10"));
        commands.push("set community 65535:0 additive".to_owned());
        commands.push("exit".to_owned());
    }
    commands.push(format!("router bgp {asn}"));
    commands.push(format!("address-family {} unicast", family(prefix)));
    commands.push(match wanted {
        Announcement::Announced => format!("network {prefix}"),
        Announcement::Leaving => format!("network {prefix} route-map {SHUTDOWN_ROUTE_MAP}"),
        Announcement::Withdrawn => format!("no network {prefix}"),
    });
    commands
}

fn family(prefix: &Prefix) -> &'static str {
    if prefix.is_ipv6() { "ipv6" } else { "ipv4" }
}

/// Returns what it printed on standard output.
async fn run_vtysh(vtysh: &[String], commands: &[String]) -> Result<String> {
    let (program, first) = vtysh.split_first().context("no program")?;
    let mut command = tokio::process::Command::new(program);
    command.args(first).kill_on_drop(true).stdin(std::process::Stdio::null());
    commands.iter().for_each(|text| _ = command.args(["-c", text]));
    let output = timeout(VTYSH_TIMEOUT, command.output()).await.context("vtysh timed out")?;
    let output = output.with_context(|| format!("cannot start {program}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let reported = [output.stdout, output.stderr].concat();
    let reported = String::from_utf8_lossy(&reported);
    // vtysh prints rejected commands even when it exits with success: "% Unknown command…".
    let is_complaint = |line: &&str| line.starts_with('%') && !line.contains(NO_FILE);
    match reported.lines().find(is_complaint) {
        Some(line) if line.contains(ROUTE_NOT_FOUND) => Ok(printed),
        Some(line) => bail!("vtysh reports: {line}"),
        None if !output.status.success() => {
            bail!("vtysh: {}: {}", output.status, reported.lines().next().unwrap_or("no output"))
        }
        None => Ok(printed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefixes() -> Vec<Prefix> {
        ["192.0.2.0/24", "2001:db8::/48"].map(|text| text.parse().unwrap()).to_vec()
    }

    #[test]
    fn exabgp_is_told_in_its_words() {
        let applied = |wanted| exabgp(&prefixes(), None, wanted);
        assert_eq!(
            applied(Announcement::Leaving),
            "announce route 192.0.2.0/24 next-hop self community [65535:0]\n\
             announce route 2001:db8::/48 next-hop self community [65535:0]\n"
        );
        assert!(applied(Announcement::Announced).ends_with("2001:db8::/48 next-hop self\n"));
        assert!(applied(Announcement::Withdrawn).starts_with("withdraw route 192.0.2.0/24 "));
        let elsewhere = exabgp(&prefixes(), "192.0.2.1".parse().ok(), Announcement::Announced);
        assert!(elsewhere.starts_with("announce route 192.0.2.0/24 next-hop 192.0.2.1\n"));
    }

    #[test]
    fn the_prefix_of_another_pop_is_announced_while_its_addresses_are_here() {
        use Announcement::{Announced, Leaving, Withdrawn};
        let inherited = vec![inherited("fra1=198.51.100.0/24").unwrap()];
        let router = Router::ExaBgp(None);
        let admin = "127.0.0.1:9090".parse().unwrap();
        let options = Options { admin, prefixes: prefixes(), inherited, router };
        let groups = options.groups(Instant::ZERO);
        let wanted = |own, held: &[&str]| -> Vec<Announcement> {
            let held: Vec<String> = held.iter().map(|pop| (*pop).to_owned()).collect();
            groups.iter().map(|group| group.wanted(own, &held)).collect()
        };
        assert_eq!(wanted(Announced, &[]), [Announced, Withdrawn]);
        assert_eq!(wanted(Announced, &["sin1", "fra1"]), [Announced, Announced]);
        assert_eq!(wanted(Leaving, &["fra1"]), [Leaving, Leaving]);
        assert_eq!(wanted(Withdrawn, &["fra1"]), [Withdrawn, Withdrawn]);
        assert!(super::inherited("198.51.100.0/24").unwrap_err().contains("POP=PREFIX"));
        assert!(super::inherited("fra1=198.51.100.0").is_err());
    }

    #[test]
    fn frr_is_told_in_its_words() {
        let [ipv4, ipv6] = prefixes().try_into().unwrap();
        assert_eq!(
            frr(&ipv4, 65_001, Announcement::Leaving).join("\n"),
            "configure terminal\nroute-map voxmesh-leaving permit 10\n\
             set community 65535:0 additive\nexit\nrouter bgp 65001\n\
             address-family ipv4 unicast\nnetwork 192.0.2.0/24 route-map voxmesh-leaving"
        );
        let withdrawn = frr(&ipv6, 65_001, Announcement::Withdrawn).join("\n");
        assert!(withdrawn.ends_with("address-family ipv6 unicast\nno network 2001:db8::/48"));
    }
}
