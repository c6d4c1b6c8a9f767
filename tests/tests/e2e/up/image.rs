//! `up --dir` as the first process of the unpacked image, behind published ports.

use std::path::Path;

use anyhow::Result;
use chaos::lab::bin_dir;
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::process::{Process, start_in};
use tests::console::{go, shows};

use super::{link_in, log_in, test_call};
use crate::desk::page::click;
use crate::machine::{logged, run_apart, sh};

/// Unpacks the image into `/run/image`, and gives this machine the public address.
const PREPARE: &str = "
mount -t tmpfs -o mode=755 run /run; cd /run; mkdir programs
for name in control-plane desk meshctl pop-node; do strip -o programs/$name $PROGRAMS/$name; done
make -C $SOURCE image FROM=/run/programs CARGO_TARGET_DIR=/run/built
umoci unpack --image built/image/oci:$(umoci list --layout built/image/oci) image; rm -r built programs
echo 127.0.0.1 localhost > image/rootfs/etc/hosts
ip link add wifi up type veth peer name router; ip link set router up; ip address add 192.168.1.5/24 dev wifi
sysctl net.ipv4.conf.all.route_localnet=1";

/// Makes the container's network at `$ADDRESS`, and publishes the ports that a browser needs.
const CONNECT: &str = "
ip link delete docker0 || :; ip netns delete container || :; ip netns add container
ip link add docker0 up type veth peer name eth0 netns container; ip address add 172.17.0.1/24 dev docker0
ip netns exec container sh -ec \"ip link set lo up; ip link set eth0 up
  ip address add $ADDRESS/24 dev eth0; ip route add default via 172.17.0.1\"
conntrack --flush
nft \"add table ip published; delete table ip published; table ip published {
  chain requests {
    type nat hook output priority -100
    ip daddr 127.0.0.1 tcp dport 8000 dnat to $ADDRESS
    ip daddr 192.168.1.5 udp dport 20000-20001 dnat to $ADDRESS
  }
  chain sources { type nat hook postrouting priority 100; ip saddr 127.0.0.1 oifname docker0 masquerade; }
}\"";

/// The outer PID namespace ends the container when the test kills its parent, which a change of user would prevent.
const START: &str = "exec ip netns exec container unshare --pid --fork --kill-child sh -ec '
root=/run/image/rootfs
for dir in tmp var/lib/voxmesh; do mount --bind $root/$dir $root/$dir; done
mount --rbind $root $root; mount -o remount,bind,ro $root; mount --rbind /dev $root/dev
exec env -i $(jq -r .process.env[] /run/image/config.json) \
  /usr/bin/unshare --pid --fork --mount-proc --root=$root --wd=/var/lib/voxmesh --setuid=65532 --setgid=65532 \
  meshctl up --dir=/var/lib/voxmesh --admin=you@example.com --public=192.168.1.5'";

fn start(address: &str, dir: &Path) -> Result<Process> {
    sh(&format!("ADDRESS={address}; {CONNECT}"))?;
    start_in(dir, address, "sh", vec!["-c".into(), START.into()])
}

#[test]
fn it_carries_a_test_call_before_and_after_a_kill() {
    run_apart("up::image::it_carries_a_test_call_before_and_after_a_kill", async {
        sh(&format!("SOURCE={:?} PROGRAMS={:?}; {PREPARE}", tests::root(), bin_dir()?))?;
        let dir = tempfile::tempdir()?;
        let container = start("172.17.0.2", dir.path())?;
        let printed = logged(container.log(), "#login=").await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let agent = log_in(&browser, link_in(&printed)?).await?;
        test_call(&browser, &agent).await?;

        drop(container);
        let container = start("172.17.0.3", dir.path())?;
        logged(container.log(), "Voxmesh is running").await?;
        agent.reload().await?;
        go(&agent, "/").await?;
        shows(&agent, "Connected").await?;
        if agent.eval("document.body.innerText.includes('Start taking calls')").await? {
            click(&agent, "Start taking calls").await?;
        }
        test_call(&browser, &agent).await
    });
}
