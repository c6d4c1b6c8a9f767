//! For each common fault, `health` fails and names the cause, and a webhook gets one message and one all-clear.

use std::net::TcpListener;
use std::time::Instant;

use anyhow::{Context as _, Result};
use chaos::process::{Process, Signal};
use tests::host::Host;
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;

use super::super::NUMBER;
use super::super::hosts::until;
use super::site::{CARRIER, QUIET, Site, issue};
use super::webhook::Webhook;
use crate::machine::{TIMEOUT, run_apart, sh};

const UNITS: &str = "control-signer control-plane pop-node voxmesh-gateway voxmesh-proxy voxmesh-desk voxmesh-notify";

fn run(host: &Host, script: &str) -> Result<()> {
    host.run(script).map(drop)
}

#[test]
fn the_only_host_has_a_new_address() {
    run_apart("up::notifications::faults::the_only_host_has_a_new_address", async {
        let site = Site::boot(1, "").await?;
        let host = site.first();
        host.run(
            "meshctl up --sip-only --public 10.9.0.1; systemctl stop voxmesh-notify
             meshctl upgrade | grep '^nothing to do'; systemctl is-active voxmesh-notify",
        )?;
        site.notify().await?;
        host.run("ip address flush dev eth0; ip address add 10.9.0.5/24 dev eth0")?;
        site.reports("host_address_gone", "10.9.0.1").await?;
        site.clears(async || run(host, "meshctl up --address 10.9.0.5 --public 10.9.0.5")).await?;
        run(host, "meshctl down; test ! -e /run/voxmesh-notify/status.json")
    });
}

#[test]
fn long_the_host_that_sends_is_lost() {
    run_apart("up::notifications::faults::long_the_host_that_sends_is_lost", async {
        let site = Site::boot(3, "").await?;
        site.start_centre("")?;
        site.join_others().await?;
        site.notify().await?;
        let host = site.first();
        // The lowest node id sends.
        host.run(
            "grep -x 'node_id = 1' /etc/voxmesh/host.toml; ip link set eth0 down
             for pid in $(cat /run/systemd/*.pid); do kill -9 $pid $(pgrep -P $pid); done
             rm -r /run/voxmesh-notify",
        )?;
        let boot = format!(
            "ip link set eth0 up; ip route add default via {CARRIER}
             for unit in {UNITS}; do systemctl restart $unit; done"
        );
        site.follow(["pop_lost", "fra1"], async || run(host, &boot)).await
    });
}

#[test]
fn long_the_disk_is_full() {
    run_apart("up::notifications::faults::long_the_disk_is_full", async {
        let site = Site::boot(1, "mount -t tmpfs -o size=800m,mode=755 disk /var/lib").await?;
        site.start_centre("")?;
        site.notify().await?;
        let host = site.first();
        host.refused("head -c 800M /dev/zero > /var/lib/filler")?;
        site.follow(["disk_low", "nearly full"], async || run(host, "rm /var/lib/filler")).await
    });
}

#[test]
fn long_the_clock_is_two_hours_ahead() {
    run_apart("up::notifications::faults::long_the_clock_is_two_hours_ahead", async {
        let site = Site::boot(1, "echo +0 > /run/clock").await?;
        let host = site.first();
        let variables =
            r"LD_PRELOAD=/usr/\\$LIB/faketime/libfaketimeMT.so.1 FAKETIME_CACHE_DURATION=1";
        host.run(&format!(
            "sed -i '1a export {variables} FAKETIME_TIMESTAMP_FILE=/run/clock FAKETIME_DONT_FAKE_MONOTONIC=1' \
             /usr/local/bin/*"
        ))?;
        site.start_centre("")?;
        site.notify().await?;
        host.run("echo +2h > /run/clock")?;
        site.follow(["clock_off", "clock"], async || run(host, "echo +0 > /run/clock")).await
    });
}

/// Asterisk, with the account acme for the first host.
struct Carrier {
    pbx: Pbx,
    dir: tempfile::TempDir,
}

impl Carrier {
    async fn connect(site: &Site, flags: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let pbx =
            Pbx::start_as(dir.path(), "registrar", CARRIER.parse()?, Values::default()).await?;
        let mut carrier = Self { pbx, dir };
        carrier.edit(r"$a [acme]\ntype = identify\nendpoint = acme\nmatch = 10.9.0.1").await?;
        site.first().run(&format!(
            "meshctl connect --host {CARRIER} --outbound-auth acme:secret --number {NUMBER} --no-test {flags}"
        ))?;
        Ok(carrier)
    }

    async fn edit(&mut self, script: &str) -> Result<()> {
        sh(&format!(
            "sed -i '{script}' {}/asterisk/pjsip-registrar.conf",
            self.dir.path().display()
        ))?;
        self.pbx.act("Reload", &[]).await.map(drop)
    }
}

#[test]
fn long_the_carrier_changes_the_password_of_a_registration() {
    run_apart(
        "up::notifications::faults::long_the_carrier_changes_the_password_of_a_registration",
        async {
            let site = Site::single().await?;
            let mut carrier = Carrier::connect(&site, "--register").await?;
            site.notify().await?;
            carrier.edit("s/= secret/= other/").await?;
            let repair = async || carrier.edit("s/= other/= secret/").await;
            site.follow(["not_registered", "carrier"], repair).await
        },
    );
}

#[test]
fn long_the_carrier_changes_the_password_for_calls() {
    run_apart(
        "up::notifications::faults::long_the_carrier_changes_the_password_for_calls",
        async {
            let site = Site::single().await?;
            let mut carrier = Carrier::connect(&site, "").await?;
            site.notify().await?;
            carrier.edit("s/= secret/= other/").await?;
            site.first().refused("meshctl trunks test carrier --to +493023125999")?;
            let repair = async || carrier.edit("s/= other/= secret/").await;
            site.follow(["credentials_refused", "password"], repair).await
        },
    );
}

#[test]
fn long_the_web_certificate_expires() {
    run_apart("up::notifications::faults::long_the_web_certificate_expires", async {
        let site = Site::single().await?;
        site.notify().await?;
        let host = site.first();
        // It has ten seconds left.
        host.run(&format!("faketime -f -86390 {} > /run/web.pem; meshctl up", issue(1)))?;
        let renew = format!("{} > /run/web.pem; meshctl up", issue(365));
        site.follow(["proxy_certificate", "expired"], async || run(host, &renew)).await
    });
}

#[test]
fn long_another_program_has_the_port_of_the_proxy() {
    run_apart("up::notifications::faults::long_another_program_has_the_port_of_the_proxy", async {
        let site = Site::single().await?;
        site.notify().await?;
        let host = site.first();
        host.run("systemctl stop voxmesh-proxy")?;
        let other = host.in_network(|| Ok(TcpListener::bind("[::]:443")?))?;
        host.run("systemctl restart voxmesh-proxy")?;
        let repair = async move || {
            drop(other);
            run(host, "systemctl restart voxmesh-proxy")
        };
        site.follow(["proxy_down", "another program has its port 443"], repair).await
    });
}

#[test]
fn long_desk_is_stopped_and_its_watchers_restart() {
    run_apart("up::notifications::faults::long_desk_is_stopped_and_its_watchers_restart", async {
        let site = Site::single().await?;
        site.notify().await?;
        let host = site.first();
        host.run("systemctl stop voxmesh-desk")?;
        site.reports("desk_unreachable", "does not answer").await?;
        host.run("systemctl restart pop-node; systemctl restart voxmesh-notify")?;
        site.stays_at(1, 2 * QUIET).await?;
        site.clears(async || run(host, "systemctl restart voxmesh-desk")).await
    });
}

#[test]
fn long_postgresql_is_down() {
    run_apart("up::notifications::faults::long_postgresql_is_down", async {
        let site = Site::boot(1, "install -d -o nobody /var/lib/postgres").await?;
        let host = site.first();
        let bin = host.run("ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1")?;
        let tool = format!("setpriv --reuid=nobody --regid=nogroup --clear-groups {}", bin.trim());
        host.run(&format!(
            "{tool}/initdb -D /var/lib/postgres -U desk -A trust -E UTF8 --no-sync"
        ))?;
        let line = format!("{tool}/postgres -D /var/lib/postgres -k /var/lib/postgres");
        let recipe = || host.recipe("postgres", &Vec::from_iter(line.split(' ')));
        let mut server = Process::start(recipe())?;
        until(|| host.run("pg_isready -h 127.0.0.1")).await?;
        site.start_centre("--database postgres://desk@127.0.0.1/postgres")?;
        site.notify().await?;
        server.signal(Signal::INT)?;
        server.wait(TIMEOUT);
        let repair = async || {
            server = Process::start(recipe())?;
            Ok(())
        };
        site.follow(["desk_database_down", "nobody can log in"], repair).await
    });
}

#[test]
fn long_a_receiver_is_told_of_another_that_fails() {
    run_apart("up::notifications::faults::long_a_receiver_is_told_of_another_that_fails", async {
        let site = Site::single().await?;
        site.notify().await?;
        let host = site.first();
        let other = Webhook::start(&format!("{CARRIER}:8001"))?;
        other.set_down(true);
        let up = |ports: [u16; 2]| {
            let flags = ports.map(|port| format!("--notify http://{CARRIER}:{port}/hook"));
            run(host, &format!("meshctl up {}", flags.join(" ")))
        };
        up([8000, 8001])?;
        host.run("systemctl stop voxmesh-desk")?;
        site.reports("desk_unreachable", "does not answer").await?;
        let message = site.await_message(2, "notify_failing: message", Instant::now()).await?;
        assert_eq!(message["problems"][0]["code"], "notify_failing");
        until(|| host.run(r#"grep '"is_failing":true' /run/voxmesh-notify/status.json"#)).await?;
        run(host, &format!("meshctl up --heartbeat http://{CARRIER}:8000/heartbeat"))?;
        let heartbeat = || site.webhook.received("get /heartbeat ").pop().map(|it| it.head);
        until(|| heartbeat().context("no heartbeat")).await?;

        // In another order, neither gets a message twice or misses one.
        up([8001, 8000])?;
        other.set_down(false);
        let message = site.await_message(3, "notify_failing: all-clear", Instant::now()).await?;
        assert_eq!(message["status"], "resolved");
        let bodies =
            |hook: &Webhook| Vec::from_iter(hook.received("post").into_iter().map(|it| it.body));
        assert_eq!(bodies(&other)[..2], bodies(&site.webhook)[..2]);
        Ok(())
    });
}

#[test]
fn long_messages_wait_for_a_webhook_that_is_down() {
    run_apart("up::notifications::faults::long_messages_wait_for_a_webhook_that_is_down", async {
        let site = Site::single().await?;
        site.notify().await?;
        let host = site.first();
        site.webhook.set_down(true);
        host.run("systemctl stop voxmesh-desk")?;
        until(|| host.refused("meshctl health")).await?;
        let is_found = "meshctl doctor | grep -A 2 ^notify_failing | grep '10.9.0.9 (json).* 503'";
        until(|| host.run(is_found)).await?;
        host.run("systemctl restart voxmesh-desk; systemctl restart voxmesh-notify")?;
        until(|| host.run(r#"grep '"is_resolved":true' /run/voxmesh-notify/status.json"#)).await?;
        site.webhook.set_down(false);
        until(|| host.run("meshctl health")).await?;
        until(|| host.run(r#"grep '"outbox":\[\]' /run/voxmesh-notify/status.json"#)).await?;
        let statuses = Vec::from_iter(site.messages()?.iter().map(|it| it["status"].clone()));
        assert_eq!(statuses, ["problem", "resolved"]);
        Ok(())
    });
}
