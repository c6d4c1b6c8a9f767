//! Active/standby pairs on the hosts of `up`, with peers that refuse every re-INVITE.

use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::endpoint::{Agent, Config, Dial, Reinvite};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::host::Host;

use super::hosts::{install, until};
use super::upgrades::{self, all_hear};
use super::{NUMBER, expect};
use crate::machine::{TIMEOUT, run_apart, sh};

const PUBLIC: &str = "203.0.113.5";
const CARRIER: &str = "198.18.1.1";
const PBX: &str = "198.18.1.3";
const CUSTOMER: &str = "+4930123456";
/// `RestartSec` of the POP's unit.
const RESTART_DELAY: Duration = Duration::from_secs(3);

fn start_peer(address: &str) -> Result<Agent> {
    let config = Config::new(format!("{address}:5060").parse()?);
    Agent::start(Config { reinvite: Reinvite::Refuse(488), ..config })
}

fn dial(peer: &Agent, pop: &str, number: &str) -> Result<()> {
    peer.dial(Dial::new(format!("{pop}:5060").parse()?, "+493023125901", number, Codec::Pcma));
    Ok(())
}

/// Waits until the POP with that admin port is `serving` or the `standby`.
async fn await_standing(host: &Host, port: u16, standing: &str) -> Result<()> {
    let ask = format!("curl -sS http://127.0.0.1:{port}/standing | grep '\"{standing}\"'");
    until(|| host.run(&ask)).await.map(drop)
}

/// Checks that each peer's calls have lasted until now without a re-INVITE, and that a BYE still reaches the other side.
async fn hang_up(caller: &Agent, others: &Agent) -> Result<()> {
    ensure!(caller.reports()?.is_empty() && others.reports()?.is_empty(), "a call has ended");
    let count = caller.live().len();
    let left = others.live().len() - count;
    caller.hang_up_all();
    let has_ended = async || Ok((others.live().len() == left).then_some(()));
    eventually("the BYE arrives", TIMEOUT, has_ended).await?;
    others.hang_up_all();
    for peer in [caller, others] {
        eventually("the calls end", TIMEOUT, async || Ok(peer.live().is_empty().then_some(())))
            .await?;
        for report in peer.reports()? {
            ensure!(report.moves.is_empty(), "{:?}", report.moves);
        }
    }
    Ok(())
}

/// A contact centre behind 1:1 NAT without hairpinning.
struct Server {
    host: Host,
    carrier: Agent,
    pbx: Agent,
}

impl Server {
    fn start(flags: &str) -> Result<Self> {
        let host = Host::linked("wan", 1)?;
        sh(&format!(
            "ip address add {PBX}/24 dev wan; ip route add {PUBLIC} dev wan
             nft 'table ip nat {{
               chain to_server {{ type nat hook output priority -100; ip daddr {PUBLIC} dnat to 198.18.1.2; }}
               chain from_server {{ type nat hook input priority 100; ip saddr 198.18.1.2 snat to {PUBLIC}; }}
             }}'"
        ))?;
        install(&host, "127.0.0.1")?;
        // An upgrade looks for programs whose file was replaced, so this one cannot be a script.
        host.run(&format!(
            "ip route add default via {CARRIER}; cp /run/built/pop-node /usr/local/bin
             echo VOXMESH_SICKNESS=off > /etc/voxmesh/pop-node.env
             meshctl up --name {PUBLIC} --public {PUBLIC} --admin you@example.com --country DE {flags}
             grep -F {PUBLIC}:4433 /etc/voxmesh/pop-node.toml
             meshctl connect --host {CARRIER} --source {CARRIER} --number {NUMBER} --no-test
             meshctl trunks set carrier failover.reinvite=false
             meshctl trunks put pbx --pop host1 --host {PBX} --source {PBX} --may-call any"
        ))?;
        Ok(Self { host, carrier: start_peer(CARRIER)?, pbx: start_peer(PBX)? })
    }

    /// One caller waits in the queue, and the PBX calls a customer.
    async fn call(&self) -> Result<()> {
        dial(&self.carrier, PUBLIC, NUMBER)?;
        until(|| self.host.run("meshctl tickets list --tenant main | grep ' waiting'")).await?;
        dial(&self.pbx, PUBLIC, CUSTOMER)?;
        self.all_hear().await
    }

    async fn all_hear(&self) -> Result<()> {
        let heard = tokio::try_join!(all_hear(&self.carrier, 2), all_hear(&self.pbx, 1));
        let logs = || self.host.run("tail -n 40 /run/systemd/pop-node*.log").unwrap_or_default();
        heard.map(drop).map_err(|error| error.context(logs()))
    }

    fn upgrade(&self, flags: &str) -> Result<String> {
        self.host.run(&upgrades::install("/usr/local/bin", "pop-node"))?;
        self.host.run(&format!("meshctl upgrade --wait-at-most 60s {flags}"))
    }
}

#[test]
fn a_single_server_behind_nat_keeps_its_calls_through_a_crash_and_an_upgrade() {
    let name =
        "up::pairs::a_single_server_behind_nat_keeps_its_calls_through_a_crash_and_an_upgrade";
    run_apart(name, async {
        let server = Server::start("--partner")?;
        let host = &server.host;
        assert_eq!(host.run("meshctl trunks list | grep -c 'host1 host1-2'")?, "3\n");
        server.call().await?;

        host.run("kill -9 $(systemctl show MainPID pop-node)")?;
        tokio::time::sleep(RESTART_DELAY).await;
        host.run("systemctl restart pop-node")?;
        await_standing(host, 9091, "standby").await?;
        server.all_hear().await?;

        let printed = server.upgrade("site:host1 --no-backup")?;
        expect(&printed, &["[1/2] host1:", "[2/2] host1-2:"])?;
        await_standing(host, 9091, "serving").await?;
        server.all_hear().await?;
        host.run("meshctl tickets list --tenant main | grep ' waiting'")?;
        hang_up(&server.pbx, &server.carrier).await
    });
}

#[test]
fn long_an_upgrade_of_a_single_server_interrupts_srtp_calls_for_half_a_second_at_most() {
    const CALLS: usize = 40;
    let name = "up::pairs::long_an_upgrade_of_a_single_server_interrupts_srtp_calls_for_half_a_second_at_most";
    run_apart(name, async {
        let server = Server::start("--partner")?;
        server.host.run(&format!(
            "meshctl trunks put pbx --pop host1 --host {PBX} --source {PBX} --may-call any --srtp required"
        ))?;
        for _ in 0..CALLS {
            let dial = Dial::new(format!("{PUBLIC}:5060").parse()?, NUMBER, CUSTOMER, Codec::Pcma);
            server.pbx.dial(Dial { srtp: true, ..dial });
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let all_hear = async || {
            tokio::try_join!(all_hear(&server.pbx, CALLS), all_hear(&server.carrier, CALLS))
        };
        all_hear().await?;
        server.upgrade("--no-backup")?;
        all_hear().await?;
        let sides = server.pbx.live().into_iter().chain(server.carrier.live());
        let gap = sides.map(|side| side.longest_gap).max().unwrap_or_default();
        println!("measured: the longest gap: {gap:?}");
        hang_up(&server.pbx, &server.carrier).await?;
        ensure!(gap <= Duration::from_millis(500), "{gap:?}");
        Ok(())
    });
}

#[test]
fn long_a_server_gains_a_partner_is_upgraded_and_restored_and_loses_it() {
    run_apart(
        "up::pairs::long_a_server_gains_a_partner_is_upgraded_and_restored_and_loses_it",
        async {
            let server = Server::start("")?;
            let host = &server.host;
            host.run("meshctl export > /run/before.toml")?;
            expect(&host.refused("meshctl up --partner --members 2")?, &["--members 1"])?;
            let printed = host.run("meshctl up --partner")?;
            expect(
                &printed,
                &["carrier: pops+=host1-2", "main-web: pops+=host1-2", "20000-29999", "4602"],
            )?;
            ensure!(!printed.contains("5102"), "{printed}");
            expect(&host.run("meshctl up")?, &["nothing had to be restarted"])?;
            expect(&host.refused("meshctl trunks set pbx pops-=host1-2")?, &["remove both"])?;
            host.run("meshctl apply --yes --take-over -f /run/before.toml")?;
            host.run("meshctl diff -f /run/before.toml")?;
            assert_eq!(host.run("meshctl trunks list | grep -c 'host1 host1-2'")?, "3\n");
            let printed = host.run("meshctl connect --id carrier --no-test")?;
            assert_eq!(printed.matches(&format!("udp:{PUBLIC}:5060")).count(), 1, "{printed}");

            server.call().await?;
            expect(&server.upgrade("")?, &["MiB, sealed", "] host1-2:"])?;
            await_standing(host, 9502, "serving").await?;
            server.all_hear().await?;
            // An edit reaches the partner, whose restart returns the calls.
            host.run("sed -i 's/^.pop.$/&\\ncdr_days = 400/' /etc/voxmesh/pop-node.toml")?;
            expect(&host.run("meshctl up")?, &["restarting pop-node@2"])?;
            host.run("grep cdr_days /etc/voxmesh/pop-node-2.toml")?;
            await_standing(host, 9502, "standby").await?;
            server.all_hear().await?;
            // The partner has the ports while `up` starts the first POP.
            host.run("systemctl stop pop-node; meshctl up")?;
            server.all_hear().await?;
            hang_up(&server.pbx, &server.carrier).await?;
            let ended = "meshctl calls find +493023125901 | grep -c 493023125901 | grep -x 2";
            until(|| host.run(ended)).await?;
            let test = format!("meshctl trunks test carrier --pop host1 --to {CUSTOMER}");
            expect(&host.run(&test)?, &["host1-2 calls"])?;

            host.run(
            "meshctl backup --to /run/backups; mv /etc/voxmesh/recovery.key /run; meshctl down --wipe --yes
             meshctl restore --from /run/backups --key /run/recovery.key",
        )?;
            server.call().await?;
            host.run("meshctl pops drain host1; meshctl pops uncordon host1")?;
            await_standing(host, 9502, "serving").await?;
            server.all_hear().await?;

            expect(&host.run("meshctl up --partner=false")?, &["host1-2 no longer runs"])?;
            host.refused("systemctl is-active pop-node@2 || meshctl trunks list | grep host1-2")?;
            until(|| host.run("meshctl pops delete host1-2")).await?;
            server.pbx.give_up();
            server.carrier.give_up();
            server.call().await
        },
    );
}

#[test]
fn long_two_hosts_on_a_lan_share_a_floating_address() {
    const FLOATING: &str = "192.0.2.50";
    run_apart("up::pairs::long_two_hosts_on_a_lan_share_a_floating_address", async {
        let lan = Host::switch("192.0.2.8")?;
        lan.run("ip address add 192.0.2.9/24 dev lan")?;
        let [first, second] = [lan.attach("192.0.2.1")?, lan.attach("192.0.2.2")?];
        for host in [&first, &second] {
            install(host, "127.0.0.1")?;
            host.run("ip route add default via 192.0.2.8; echo VOXMESH_SICKNESS=off > /etc/voxmesh/pop-node.env")?;
        }
        first.run(
            "meshctl up --sip-only --region eu --id fra1
             meshctl trunks put in --pop fra1 --host 192.0.2.8 --source 192.0.2.8 --may-call any
             meshctl trunks put out --pop fra1 --host 192.0.2.9 --source 192.0.2.9 --may-call own
             meshctl routes put germany --prefix 49 --to out",
        )?;
        let add = |flags: &str| format!("meshctl hosts add fra2 --public 192.0.2.2 {flags}");
        for (flags, fix) in [
            ("--region us --partner lan:192.0.2.50/24", "give --region eu"),
            ("--region eu --partner lan:192.0.2.2/24", "own address of fra2"),
            ("--region eu --partner aws:192.0.2.50", "--floating-local"),
            ("--region eu --partner /usr/bin/absent:192.0.2.50", "install it on both hosts"),
        ] {
            expect(&first.refused(&add(flags))?, &[fix])?;
        }
        first.refused("grep floating /etc/voxmesh/host.toml")?;
        let printed = first.run(&add("--region eu --partner lan:192.0.2.50/24 > /run/file"))?;
        expect(&printed, &["fra1 restarts", "192.0.2.1 is now 192.0.2.50"])?;
        second.write("/run/file", &first.run("cat /run/file")?)?;
        expect(&second.run("meshctl join /run/file")?, &["send calls to 192.0.2.50"])?;
        for host in [&first, &second] {
            expect(&host.run("meshctl up")?, &["nothing had to be restarted"])?;
        }

        let start = |address| lan.in_network(|| start_peer(address));
        let [caller, callee] = [start("192.0.2.8")?, start("192.0.2.9")?];
        let has_address = format!("ip address show | grep -F {FLOATING}");
        let is_at = async |active: &Host, standby: &Host| {
            until(|| active.run(&has_address)).await?;
            until(|| standby.refused(&has_address)).await?;
            tokio::try_join!(all_hear(&caller, 1), all_hear(&callee, 1)).map(drop)
        };
        until(|| first.run(&has_address)).await?;
        dial(&caller, FLOATING, CUSTOMER)?;
        is_at(&first, &second).await?;

        first.run("kill -9 $(systemctl show MainPID pop-node)")?;
        is_at(&second, &first).await?;
        first.run("meshctl up")?;
        await_standing(&first, 9091, "standby").await?;
        first.run("meshctl pops drain fra2; meshctl pops uncordon fra2")?;
        is_at(&first, &second).await?;
        first.run("systemctl restart pop-node")?;
        is_at(&second, &first).await?;
        await_standing(&first, 9091, "standby").await?;
        second.run("ip link set eth0 down")?;
        is_at(&first, &lan).await?;
        hang_up(&caller, &callee).await?;

        until(|| first.run("meshctl hosts remove fra2")).await?;
        first.refused("meshctl trunks list | grep fra2")?;
        expect(&first.run("meshctl up --partner=false")?, &["192.0.2.50 is now 192.0.2.1"])?;
        first.refused(&has_address)?;
        dial(&caller, "192.0.2.1", CUSTOMER)?;
        all_hear(&caller, 1).await
    });
}
