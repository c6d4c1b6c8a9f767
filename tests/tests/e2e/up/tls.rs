//! SIP over TLS with SRTP on the hosts of `up`, with pebble as the CA and Asterisk as the carrier.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::process::start_in;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::cloud::{CARRIER, Cloud};
use tests::container::Debian;
use tests::host::Host;
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;
use tests::peers::dnsmasq;

use super::hosts::{NAME, add, admit_hosts, boot, install, until};
use super::upgrades::{all_hear, upgrade_server};
use super::{NUMBER, expect};
use crate::machine::{TIMEOUT, run_apart, sh};
use crate::proxy::{Site, start_pebble};

const SUBSCRIBER: &str = "198.51.100.21";
const ECHO: &str = "+493023125050";
/// Lists the users of the services who can read the POP's key.
pub(super) const READERS: &str = "for user in nobody voxmesh voxmesh-control voxmesh-signer voxmesh-gateway voxmesh-desk; do
      ! setpriv --reuid=$user --regid=$(id -g $user) --init-groups test -r /var/lib/voxmesh-sip/certificate.pem || echo $user
    done";

/// Returns a script that prints the serial number of a POP's certificate, if it suits Teams and chains to `root`.
fn serial(name: &str, root: &str) -> String {
    format!(
        "shown=$(openssl s_client -bind {CARRIER}:0 -connect {name}:5061 -verify_hostname {name} -verify_return_error \
           -CAfile {root} -tls1_2 -cipher ECDHE-RSA-AES256-GCM-SHA384 < /dev/null 2>&1) ||
           {{ echo \"$shown\" >&2; exit 1; }}
         echo \"$shown\" | openssl x509 -serial -noout"
    )
}

/// Asterisk, which takes only TLS and SRTP from the mesh and verifies its name, and a subscriber.
struct Carrier {
    pbx: Pbx,
    phone: Agent,
}

impl Carrier {
    /// `dir` has pebble's `root.pem`, and gets `carrier.pem`.
    async fn start(dir: &Path, pops: &str) -> Result<Self> {
        sh(&format!(
            "cd {dir:?}; ip address add {SUBSCRIBER}/32 dev lo
             openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=carrier \
               -addext subjectAltName=IP:{CARRIER} -keyout carrier.key -out carrier.pem"
        ))?;
        let subscriber = SocketAddr::new(SUBSCRIBER.parse()?, 5060);
        let file = |name| dir.join(name).display().to_string();
        let values = Values::default()
            .with("ca", file("root.pem"))
            .with("cert", file("carrier.pem"))
            .with("key", file("carrier.key"))
            .with("transport", "tls")
            .with("encryption", "sdes")
            .with("pop", format!("{NAME}:5061"))
            .with("pops", pops)
            .with("subscriber", subscriber);
        let pbx = Pbx::start_as(dir, "carrier", CARRIER.parse()?, values).await?;
        Ok(Self { pbx, phone: Agent::start(Config::new(subscriber))? })
    }

    /// Returns once the caller hears the menu.
    async fn call(&self) -> Result<()> {
        let switch = SocketAddr::new(CARRIER.parse()?, 5060);
        self.phone.dial(Dial::new(switch, "+493023125901", NUMBER, Codec::Pcmu));
        let heard = all_hear(&self.phone, 1).await;
        heard.with_context(|| std::fs::read_to_string(self.pbx.log()).unwrap_or_default())?;
        let log = std::fs::read_to_string(self.pbx.log())?;
        expect(&log, &["RTP/SAVP"])
    }

    /// Hangs up, and waits until `list_pops` shows that the BYE has arrived.
    async fn hang_up(&self, list_pops: impl Fn(&str) -> Result<String>) -> Result<()> {
        self.phone.hang_up_all();
        eventually("the POP has no call", TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let pops: Vec<serde_json::Value> =
                serde_json::from_str(&list_pops("meshctl pops --output json")?)?;
            Ok(pops.iter().all(|pop| pop["calls"] == 0).then_some(()))
        })
        .await
    }
}

#[test]
fn one_flag_encrypts_a_trunk_and_a_call_outlives_a_new_certificate() {
    run_apart("up::tls::one_flag_encrypts_a_trunk_and_a_call_outlives_a_new_certificate", async {
        let dir = tempfile::tempdir()?;
        sh(&format!(
            "ip link add lan up type veth peer name router; ip link set router up
             for n in 5 20; do ip address add 198.51.100.$n/24 dev lan; done
             cd {:?}; echo nameserver 127.0.0.1 > resolv.conf; mount --bind resolv.conf /etc/resolv.conf",
            dir.path()
        ))?;
        let mut site = Site::on(Host::beside()?);
        install(&site.host, "127.0.0.1")?;
        let _dns =
            dnsmasq::start(&site.host, "127.0.0.1", &[&format!("{NAME},198.51.100.5")]).await?;
        let root = start_pebble(&mut site, 3_600)?;
        std::fs::write(dir.path().join("root.pem"), &root)?;
        let host = &site.host;
        host.write("/run/root.pem", &root)?;
        let printed = host.run(&format!(
            "meshctl up --name {NAME} --admin you@example.com --country DE --address 198.51.100.5 \
               --acme https://localhost:14000/dir --acme-ca /etc/voxmesh/pebble.pem --accept-terms"
        ))?;
        expect(&printed, &["5061", "SIP over TLS"])?;

        let carrier = Carrier::start(dir.path(), "198.51.100.5").await?;
        host.write("/run/carrier.pem", &std::fs::read_to_string(dir.path().join("carrier.pem"))?)?;
        let printed = host.run(&format!(
            "meshctl connect --host {CARRIER} --number {NUMBER} --transport tls --no-test \
               --set tls.roots=@/run/carrier.pem"
        ))?;
        expect(&printed, &["tls:198.51.100.5:5061 (voice.example.com)"])?;
        ensure!(!printed.contains("udp:"), "{printed}");
        let serial = serial(NAME, "/run/root.pem");
        let first = until(|| host.run(&serial)).await?;
        carrier.call().await?;

        let pop = host.run("cat /run/systemd/pop-node.pid")?;
        host.run("rm -r /var/lib/voxmesh-proxy/certificates; systemctl restart voxmesh-proxy")?;
        until(|| host.run(&format!("{serial} | grep -vx {first}"))).await?;
        assert_eq!(host.run(READERS)?, "voxmesh\n");
        all_hear(&carrier.phone, 1).await?;
        carrier.hang_up(|line| host.run(line)).await?;
        let printed = host.run(&format!("meshctl connect --id carrier --test-to {ECHO}"))?;
        expect(&printed, &["trunk carrier works", "TLS 1.2"])?;
        expect(&host.run("meshctl up")?, &["nothing had to be restarted"])?;
        assert_eq!(host.run("cat /run/systemd/pop-node.pid")?, pop);

        let as_from_a_mistake =
            r#"sed -i '/^ca = /d; s/^address = .*/address = "10.0.0.5"/' /etc/voxmesh/host.toml"#;
        host.run(as_from_a_mistake)?;
        expect(&host.refused("meshctl doctor")?, &["host_address_private", "10.0.0.5"])?;
        expect(&host.attempt("meshctl upgrade --dry-run")?.1, &["the private address 10.0.0.5"])
    });
}

/// Gives a server its own name as a cloud image does, in /etc/hosts and in systemd-resolved.
fn boot_as(cloud: &mut Cloud, server: u8, name: &str) -> Result<()> {
    boot(cloud, server)?;
    admit_hosts(cloud, server)?;
    cloud.admit(server, "tcp", "5061")?;
    let script = format!(
        r"grep -q ^13 /etc/debian_version; hostname {name}
          rm /etc/hosts; printf '127.0.0.1 localhost\n127.0.1.1 {name}\n' > /etc/hosts
          sed -i 's/^hosts:.*/hosts: files dns/' /etc/nsswitch.conf
          echo DNS=198.51.100.1 >> /etc/systemd/resolved.conf; systemctl restart systemd-resolved
          ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf"
    );
    cloud.on(server, &script).map(drop)
}

#[test]
fn long_two_hosts_with_debian_13_take_tls_calls_through_renewals() {
    run_apart("up::tls::long_two_hosts_with_debian_13_take_tls_calls_through_renewals", async {
        let mut cloud = Cloud::with(Debian::Trixie, Duration::from_secs(75)).await?;
        let second = format!("iad1.{NAME}");
        let records = [
            "ca.example.net,198.51.100.1",
            &format!("{NAME},203.0.113.1"),
            &format!("{second},203.0.113.2,2001:db8::9"),
        ];
        let words = dnsmasq::command("198.51.100.1".parse()?, &records);
        let _dns = start_in(cloud.dir(), "dnsmasq", "env", words)?;
        cloud.run(
            "echo nameserver 198.51.100.1 > resolv.conf; mount --bind resolv.conf /etc/resolv.conf",
        )?;
        cloud.resolve(NAME, "203.0.113.1")?;
        boot_as(&mut cloud, 1, NAME)?;
        // Without SIP over TLS, its files and its key are as those of 0.4.0.
        let flags = format!("--id fra1 --region eu --sip-tls=false {}", tests::cloud::ACME);
        let up = format!("meshctl up --name {NAME} --admin you@example.com --country DE {flags}");
        expect(&cloud.on(1, &up)?, &["its public address 203.0.113.1"])?;
        let carrier = Carrier::start(cloud.dir(), "203.0.113.0/24").await?;
        let connect = format!(
            "meshctl connect --host {CARRIER} --number {NUMBER} --transport tls --no-test \
             --set tls.roots=@carrier.pem"
        );
        expect(&cloud.on(1, &connect)?, &["none at fra1: run `meshctl up --sip-tls`"])?;
        expect(&cloud.on(1, "meshctl up --sip-tls")?, &["restarting pop-node", "5061"])?;
        let first = until(|| cloud.run(&serial(NAME, "root.pem"))).await?;
        let pop = cloud.on(1, "systemctl show -P MainPID pop-node")?;
        carrier.call().await?;

        boot_as(&mut cloud, 2, &second)?;
        let printed = add(&cloud, 1, 2, "")?;
        expect(&printed, &["SIP over TLS", "an AAAA record with 2001:db8::9"])?;
        ensure!(!printed.contains("cannot reach desk"), "{printed}");
        expect(&cloud.refused(2, "meshctl doctor")?, &["web_ipv6_elsewhere"])?;
        until(|| cloud.run(&serial(&second, "root.pem"))).await?;
        until(|| cloud.run(&format!("{} | grep -vx {first}", serial(NAME, "root.pem")))).await?;
        all_hear(&carrier.phone, 1).await?;
        assert_eq!(cloud.on(1, "systemctl show -P MainPID pop-node")?, pop);
        carrier.hang_up(|line| cloud.on(1, line)).await?;
        for (server, id) in [(1, "fra1"), (2, "iad1")] {
            assert_eq!(cloud.on(server, READERS)?, "voxmesh\n");
            cloud.on(1, &format!("meshctl trunks test carrier --pop {id} --to {ECHO}"))?;
        }

        // The menu now looks its caller up at the name that is 127.0.1.1 here.
        carrier.call().await?;
        until(|| cloud.on(1, "meshctl tickets list --tenant main | grep ' waiting'")).await?;
        expect(&cloud.on(1, "meshctl apps get main-line")?, &["127.0.1.1"])?;
        cloud.refused(1, "meshctl doctor | grep -E 'desk_unreachable|proxy_'")?;
        carrier.hang_up(|line| cloud.on(1, line)).await?;
        upgrade_server(&cloud, 1)?;
        carrier.call().await
    });
}
