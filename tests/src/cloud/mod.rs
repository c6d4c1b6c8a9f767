//! Servers as a cloud provides them, for `meshctl up`: fresh Debian with the packages, behind 1:1 NAT without
//! hairpinning and a firewall that starts closed.
//!
//! The test's own network namespace is the internet, with pebble as the CA. It must have a mount namespace too.
//! Server `n` has the address `10.0.n.5`, and others reach it only at `203.0.113.n`.

mod delay;
mod faults;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{Browser, BrowserOptions, Engine};
use chaos::peers::check_installed;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tempfile::TempDir;

use crate::container::{Container, Debian, Disk, SSH};

/// The flags with which `meshctl up` orders from this CA.
pub const ACME: &str =
    "--acme https://ca.example.net:14000/dir --acme-ca /srv/pebble.pem --accept-terms";
/// An address on the internet for a carrier.
pub const CARRIER: &str = "198.51.100.20";
/// A directory with the result of `make deb`, to save building it again.
const PACKAGES: &str = "VOXMESH_PACKAGES";

const NETWORK: &str = r#"
mount -t tmpfs run /run
printf '127.0.0.1 localhost\n198.51.100.1 ca.example.net\n' > hosts
mount --bind hosts /etc/hosts
mount --bind /dev/null /etc/resolv.conf
# Without DNS here, Chromium asks the C library. Its own resolver would take only a name's first line.
sed 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf > nsswitch.conf
mount --bind nsswitch.conf /etc/nsswitch.conf
ip link add lan address 02:00:00:00:00:01 up type bridge
ip link add wan up type veth peer name nowhere
ip link set nowhere up
for n in 1 20; do ip address add 198.51.100.$n/24 dev wan; done
ip route add 203.0.113.0/24 dev wan
sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.lan.send_redirects=0
nft 'table ip cloud {
  map private { type ipv4_addr : ipv4_addr; }
  map public { type ipv4_addr : ipv4_addr; }
  chain from_servers { type nat hook prerouting priority -100; dnat to ip daddr map @private; }
  chain from_internet { type nat hook output priority -100; dnat to ip daddr map @private; }
  chain to_internet { type nat hook input priority 100; snat to ip saddr map @public; }
  chain to_servers { type nat hook postrouting priority 100; snat to ip saddr map @public; }
  set powered_off { type ipv4_addr; }
  chain faults { }
  chain outgoing {
    type filter hook prerouting priority -310
    ip saddr @powered_off drop
    iifname lan ip daddr 203.0.113.0/24 jump faults
  }
  chain admitted { }
  chain firewall {
    type filter hook postrouting priority 0
    oifname != lan accept
    ct state established,related accept
    ct status dnat jump admitted
    drop
  }
}'
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=pebble \
  -addext subjectAltName=DNS:ca.example.net -addext basicConstraints=CA:FALSE -keyout pebble.key -out pebble.pem
echo '{"pebble": {"listenAddress": "198.51.100.1:14000", "managementListenAddress": "127.0.0.1:15000",
  "certificate": "pebble.pem", "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443,
  "certificateValidityPeriod": LIFETIME}}' > pebble.json
chmod 755 . ssh"#;

const VISITOR: &str = "test ! -e /run/netns/visitor || exit 0
ip netns add visitor
ip link add visitor up type veth peer name eth0 netns visitor
ip address add 192.0.2.1/24 dev visitor
ip netns exec visitor sh -ec 'sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1; ip link set lo up; ip link set eth0 up
  ip address add 192.0.2.2/24 dev eth0; ip route add default via 192.0.2.1'";

/// The internet and its servers, which are gone when it is dropped.
#[derive(Debug)]
pub struct Cloud {
    pub pebble: Process,
    servers: BTreeMap<u8, Container>,
    /// The disks of the servers that are powered off.
    disks: BTreeMap<u8, Arc<Disk>>,
    debian: Debian,
    dir: TempDir,
}

impl Cloud {
    pub async fn new() -> Result<Self> {
        Self::with(Debian::default(), Duration::from_hours(90 * 24)).await
    }

    /// Chooses the servers' system, and the lifetime of certificates.
    pub async fn with(debian: Debian, lifetime: Duration) -> Result<Self> {
        check_installed("pebble", "pebble")?;
        let dir = tempfile::tempdir()?;
        std::fs::write(dir.path().join("ssh"), SSH)?;
        let command = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json";
        shell(dir.path(), &NETWORK.replace("LIFETIME", &lifetime.as_secs().to_string()))?;
        let pebble =
            start_in(dir.path(), "pebble", "env", command.split(' ').map(Into::into).collect())?;
        let cloud = Self { pebble, servers: BTreeMap::new(), disks: BTreeMap::new(), debian, dir };
        let fetch = "curl -fsk https://127.0.0.1:15000/intermediates/0 > issuer.pem
            curl -fsk https://127.0.0.1:15000/roots/0 > root.pem";
        eventually("pebble answers", Duration::from_secs(30), async || Ok(cloud.run(fetch).ok()))
            .await?;
        cloud.run(&match std::env::var(PACKAGES) {
            Ok(packages) => format!("cp -r {packages:?} deb"),
            Err(_) => format!(
                "DPKG_DEB_COMPRESSOR_TYPE=none DEB_BUILD_OPTIONS=noautodbgsym \
                 make -C {:?} deb FROM={:?} CARGO_TARGET_DIR=$PWD",
                crate::root(),
                chaos::lab::bin_dir()?
            ),
        })?;
        Ok(cloud)
    }

    /// The directory that is `/srv` on every server. `root.pem` is the root of pebble's certificates.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Runs a script on the internet, and returns its output.
    pub fn run(&self, script: &str) -> Result<String> {
        shell(self.dir(), script)
    }

    /// Runs a script as root on a server, and returns its output.
    pub fn on(&self, server: u8, script: &str) -> Result<String> {
        std::fs::write(self.dir().join(format!("script{server}")), script)?;
        let enter =
            format!("./ssh 10.0.{server}.5 'export HOME=/root; cd /srv; . ./script{server}'");
        self.run(&enter).context(script.to_owned())
    }

    /// Runs a script that must fail, and returns its output.
    pub fn refused(&self, server: u8, script: &str) -> Result<String> {
        self.on(server, &format!("if ({script}); then exit 1; fi"))
    }

    /// Boots a server and installs the packages.
    pub fn boot(&mut self, server: u8) -> Result<()> {
        let address = format!("10.0.{server}.5");
        self.run(&format!("rm -f {address}.pid; ip address replace 10.0.{server}.1/24 dev lan"))?;
        self.servers.insert(server, Container::boot(&address, self.dir(), self.debian)?);
        self.translate(&address, &format!("203.0.113.{server}"))?;
        self.connect(server)?;
        self.on(
            server,
            "ln -sf /srv/hosts /etc/hosts; sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
             rm -f /etc/resolv.conf
             apt-get install -y ./deb/*.deb",
        )
        .map(drop)
    }

    /// Lets root log in with OpenSSH, without a prompt, between all servers for which this was called.
    pub fn allow_ssh(&self, server: u8) -> Result<()> {
        self.admit(server, "tcp", "22")?;
        // All servers have the host key of their root file system.
        self.on(
            server,
            r#"test -e id_ed25519 || ssh-keygen -q -t ed25519 -N '' -f id_ed25519
               install -D -m 600 -t ~/.ssh id_ed25519; cp id_ed25519.pub ~/.ssh/authorized_keys
               echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" > ~/.ssh/known_hosts
               systemctl enable --now ssh"#,
        )
        .map(drop)
    }

    /// Cuts a server's power, and discards its disk.
    pub fn destroy(&mut self, server: u8) {
        self.servers.remove(&server);
    }

    /// Returns the servers that are running.
    pub fn servers(&self) -> impl Iterator<Item = u8> {
        self.servers.keys().copied()
    }

    /// Adds a pair of addresses to the NAT.
    pub fn translate(&self, private: &str, public: &str) -> Result<()> {
        self.run(&format!(
            "nft 'add element ip cloud private {{ {public} : {private} }}
               add element ip cloud public {{ {private} : {public} }}
               insert rule ip cloud admitted ip saddr {private} ip daddr {private} drop'"
        ))
        .map(drop)
    }

    /// Opens ports of a server, such as `tcp` `80,443` or `udp` `20000-29999`.
    pub fn admit(&self, server: u8, protocol: &str, ports: &str) -> Result<()> {
        let rule = format!("ip daddr 10.0.{server}.0/24 {protocol} dport {{ {ports} }} accept");
        self.run(&format!("nft 'add rule ip cloud admitted {rule}'")).map(drop)
    }

    /// Lets the servers reach a TCP port of the test's loopback address under a name.
    pub fn publish(&self, name: &str, port: u16) -> Result<()> {
        self.resolve(name, "198.51.100.1")?;
        self.run(&format!(
            "sysctl -qw net.ipv4.conf.lan.route_localnet=1
             nft 'insert rule ip cloud from_servers ip daddr 198.51.100.1 tcp dport {port} dnat to 127.0.0.1
               insert rule ip cloud to_internet tcp dport {port} snat to 127.0.0.1'"
        ))
        .map(drop)
    }

    /// Sets a DNS record, which pebble notices within 5 s.
    pub fn resolve(&self, name: &str, address: &str) -> Result<()> {
        self.resolve_to_all(name, &[address.to_owned()])
    }

    /// Sets several DNS records for one name, which clients get in this order.
    pub fn resolve_to_all(&self, name: &str, addresses: &[String]) -> Result<()> {
        let lines = Vec::from_iter(addresses.iter().map(|address| format!("{address} {name}")));
        let lines = lines.join("\n");
        // The file is mounted, and so must keep its inode.
        self.run(&format!(
            "others=$(grep -v ' {name}$' hosts); printf '%s\\n' \"$others\" '{lines}' > hosts"
        ))
        .map(drop)
    }

    /// Starts a Chromium that trusts pebble's certificates.
    pub async fn browser(&self) -> Result<Browser> {
        self.start_browser(Engine::Chromium, None).await
    }

    /// Starts a browser on a machine of its own. Beside the servers' interfaces, it would notice each power failure as a
    /// change of its network.
    pub async fn remote_browser(&self, engine: Engine) -> Result<Browser> {
        self.run(VISITOR)?;
        self.start_browser(engine, Some("visitor")).await
    }

    async fn start_browser(&self, engine: Engine, namespace: Option<&str>) -> Result<Browser> {
        let issuer = self.dir().join("issuer.pem");
        let certificates = &[issuer.as_path()];
        BrowserOptions {
            certificates,
            namespace,
            resolves_names: true,
            ..BrowserOptions::new(engine)
        }
        .start(self.dir())
        .await
    }
}

fn shell(dir: &Path, script: &str) -> Result<String> {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output()?;
    let printed = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    ensure!(output.status.success(), "{script}: {printed}");
    Ok(printed)
}
