//! `meshctl upgrade` on the hosts of `meshctl up`.

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial, Live};
use chaos::process::Process;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::cloud::Cloud;

use super::directory::{AS_USER, CARRIER, DIR, Laptop};
use super::hosts::{NAME, THREE_VOTERS, add, admit_hosts, boot, first_host, until};
use super::{NUMBER, expect};
use crate::machine::{TIMEOUT, logged, run_apart};

const BIN: &str = "/var/lib/user/bin";
/// How long Go's resolver keeps /etc/hosts.
pub(super) const PEBBLE_HOSTS_CACHE: std::time::Duration = std::time::Duration::from_secs(5);

/// Gives programs a new file, as an installation does.
pub(super) fn install(dir: &str, programs: &str) -> String {
    format!("cd {dir}; for name in {programs}; do ln $name new; rm $name; mv new $name; done")
}

/// Installs and upgrades a server, and checks that no old program is left.
pub(super) fn upgrade_server(cloud: &Cloud, server: u8) -> Result<String> {
    let old = "ls -l /proc/[0-9]*/exe 2> /dev/null | grep -c deleted";
    // A new desk would upgrade its database before the backup.
    let install = r#"desk=$(pidof desk || :); apt-get install -y --reinstall ./deb/*.deb > /dev/null
        test "$(pidof desk)" = "$desk""#;
    let printed =
        cloud.on(server, &format!("{install}; {old}; meshctl upgrade --wait-at-most 90s"))?;
    expect(&printed, &["MiB, sealed"])?;
    assert_eq!(cloud.refused(server, old)?, "0\n");
    expect(&cloud.on(server, "meshctl upgrade")?, &["nothing to do"])?;
    Ok(printed)
}

/// Returns once the caller waits in the queue.
async fn call(laptop: &Laptop, carrier: &Agent) -> Result<()> {
    carrier.dial(Dial::new("192.168.1.5:5060".parse()?, "+493023125901", NUMBER, Codec::Pcma));
    eventually("the POP reports the call", TIMEOUT, async || {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let pops: serde_json::Value = serde_json::from_str(&laptop.meshctl("pops --output json")?)?;
        Ok((pops[0]["calls"].as_u64() > Some(0) && !carrier.live().is_empty()).then_some(()))
    })
    .await
}

/// Waits until so many callers receive new audio.
pub(crate) async fn all_hear(carrier: &Agent, count: usize) -> Result<()> {
    let before = carrier.live();
    let hears = |now: &Live| {
        let old = before.iter().find(|old| old.number == now.number);
        now.received > old.map_or(0, |old| old.received) + 10
    };
    let all =
        async || Ok((carrier.live().into_iter().filter(hears).count() == count).then_some(()));
    eventually("all callers hear the queue", TIMEOUT, all).await
}

#[test]
fn a_lone_host_waits_for_a_moment_without_calls() {
    run_apart("up::upgrades::a_lone_host_waits_for_a_moment_without_calls", async {
        let laptop = Laptop::new()?;
        laptop.0.run(&format!("mkdir {BIN}; cp /run/built/* {BIN}"))?;
        let first = format!(
            "{BIN}/meshctl up --dir {DIR} --admin you@example.com --country DE --backup-to none"
        );
        let _up = laptop.start(&first).await?;
        laptop.meshctl(&format!("connect --host {CARRIER} --number {NUMBER} --no-test"))?;
        expect(&laptop.meshctl("upgrade")?, &["nothing to do"])?;
        let carrier = Agent::start(Config::new(format!("{CARRIER}:5060").parse()?))?;
        call(&laptop, &carrier).await?;

        laptop.0.run(&install(BIN, "*"))?;
        expect(
            &laptop.meshctl("upgrade --dry-run")?,
            &["control-1", "host1", "voxmesh-proxy", "voxmesh-desk"],
        )?;
        let line = format!("{AS_USER} {BIN}/meshctl --config {DIR}/meshctl.toml upgrade");
        let mut upgrade =
            Process::start(laptop.0.recipe("upgrade", &Vec::from_iter(line.split_whitespace())))?;
        logged(upgrade.log(), "waiting until host1 has no calls").await?;
        // It is not drained, so it takes another call.
        carrier.dial(Dial::new("192.168.1.5:5060".parse()?, "+493023125902", NUMBER, Codec::Pcma));
        all_hear(&carrier, 2).await?;
        upgrade.check()?;
        carrier.hang_up_all();
        ensure!(
            upgrade.wait(2 * TIMEOUT).is_some_and(|status| status.success()),
            "{}",
            upgrade.log_tail(20)
        );
        expect(&upgrade.log_tail(20), &["backup/upgrades/", "4 services upgraded"])?;
        expect(&laptop.meshctl("upgrade")?, &["nothing to do"])?;

        call(&laptop, &carrier).await?;
        laptop.0.run(&install(BIN, "pop-node"))?;
        expect(
            &laptop.refused("upgrade host1 --no-backup --wait-at-most 1s")?,
            &["end them with --now"],
        )?;
        assert_eq!(carrier.live().len(), 1);
        let backups = format!("ls {DIR}/backup/upgrades | grep -v ^journal-");
        assert_eq!(laptop.0.run(&backups)?.lines().count(), 1);
        expect(&laptop.0.refused(&format!("{line} host1 --wait-at-most 1s"))?, &["MiB, sealed"])?;
        let before = laptop.0.run(&backups)?;
        expect(&laptop.0.run(&format!("{line} host1 --now"))?, &["1 service upgraded"])?;
        eventually("the call ends", TIMEOUT, async || Ok(carrier.live().is_empty().then_some(())))
            .await?;
        assert_eq!(laptop.0.run(&backups)?, before, "a resumed upgrade has taken a backup");
        Ok(())
    });
}

#[test]
fn long_three_hosts_upgrade_without_losing_a_call() {
    run_apart("up::upgrades::long_three_hosts_upgrade_without_losing_a_call", async {
        let (mut cloud, _) = first_host("--backup-to /srv/backups").await?;
        let carrier = tests::cloud::CARRIER;
        cloud.on(1, &format!("meshctl connect --host {carrier} --number {NUMBER} --no-test"))?;
        admit_hosts(&cloud, 1)?;
        for server in [2, 3] {
            boot(&mut cloud, server)?;
            admit_hosts(&cloud, server)?;
            add(&cloud, 1, server, "")?;
        }
        until(|| cloud.on(3, THREE_VOTERS)).await?;
        let carrier = Agent::start(Config::new(format!("{carrier}:5060").parse()?))?;
        for server in 1..=3 {
            let pop = format!("203.0.113.{server}:5060").parse()?;
            carrier.dial(Dial::new(pop, &format!("+49302312590{server}"), NUMBER, Codec::Pcma));
        }
        all_hear(&carrier, 3).await?;
        for server in 1..=3 {
            let printed = upgrade_server(&cloud, server)?;
            println!("{printed}");
            all_hear(&carrier, 3).await.context(printed)?;
        }
        // Hosts of another version are restarted over SSH.
        let plan = cloud.on(1, "meshctl upgrade --to 9.9.9 --dry-run --output json")?;
        let plan: serde_json::Value = serde_json::from_str(&plan)?;
        let mut steps = plan["steps"].as_array().into_iter().flatten();
        let command = steps.find(|step| step["node"] == "sin1").context("no step for sin1")?;
        let command = command["command"].as_str().unwrap_or_default();
        expect(command, &["ssh root@203.0.113.3 ", "voxmesh-proxy"])?;
        cloud.on(3, command.trim_start_matches("ssh root@203.0.113.3 "))?;

        carrier.hang_up_all();
        cloud.on(1, "meshctl backup; cp /etc/voxmesh/recovery.key .")?;
        cloud.destroy(1);
        println!(
            "{}",
            cloud.on(2, "meshctl restore --from backups --key recovery.key --only desk")?
        );
        cloud.on(2, "desk link you@example.com")?;
        expect(
            &cloud.refused(2, "meshctl up")?,
            &[&format!("meshctl: {NAME} has no certificate")],
        )?;
        cloud.resolve(NAME, "203.0.113.2")?;
        tokio::time::sleep(PEBBLE_HOSTS_CACHE).await;
        cloud.on(2, "meshctl up")?;
        cloud.run(&format!("curl -fsS --cacert root.pem https://{NAME}/healthz"))?;
        restore_after_losing_all(&mut cloud)
    });
}

fn restore_after_losing_all(cloud: &mut Cloud) -> Result<()> {
    cloud.destroy(2);
    cloud.destroy(3);
    boot(cloud, 4)?;
    cloud.resolve(NAME, "203.0.113.4")?;
    let restore = "meshctl restore --from $(ls backups/*-fra1-* | tail -1) --key recovery.key";
    expect(&cloud.refused(4, restore)?, &["may still be running", "--old-hosts-stopped"])?;
    let printed = cloud.on(4, &format!("{restore} --old-hosts-stopped"))?;
    expect(&printed, &["To use iad1 again", "Voxmesh is running"])?;
    cloud
        .on(4, "desk link you@example.com; meshctl hosts list | grep 'fra1 .* up .* voter'")
        .map(drop)
}
