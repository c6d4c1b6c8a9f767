//! Real NAT by nftables: a POP in a cloud with 1:1 NAT, Anna behind an office router, and Bert with
//! a public address. No private address can be reached from outside its network.

use std::fs::File;
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::{Context, Result};
use chaos::lab::Node;
use rustix::thread::move_into_link_name_space;
use tests::peers::baresip::{Baresip, Phone};
use tests::scene::{FRA, IAD, Scene};

use super::{ANNA, BERT, connect, converse, words};
use crate::machine::{TIMEOUT, prepare, run_apart, set, sh};

/// The test's own namespace is the cloud. The office router changes every port, and forwards one
/// to the phone for calls from outside.
const NETWORK: &str = "
mount -t tmpfs run /run
ip netns attach cloud $$
for name in router office carrier; do ip netns add $name; ip -n $name link set lo up; done
attach() {
  ip -n router link add name $1 up type veth peer name eth0 netns $1
  ip -n router address add $2.1/24 dev $1
  ip -n $1 address add $2.2/24 dev eth0
  ip -n $1 link set eth0 up
  ip -n $1 route add default via $2.1
}
attach cloud 10.0.0; attach office 192.168.1; attach carrier 192.0.2
ip netns exec router sysctl -w net.ipv4.ip_forward=1
ip netns exec router nft 'table ip router {
  chain private {
    type filter hook prerouting priority raw
    ip daddr { 10.0.0.0/8, 192.168.0.0/16 } drop
  }
  chain inward {
    type nat hook prerouting priority dstnat
    ip daddr 203.0.113.1 dnat to 10.0.0.2
    ip daddr 198.51.100.1 udp dport 5070 dnat to 192.168.1.2:5060
  }
  chain outward {
    type nat hook postrouting priority srcnat
    ip saddr 10.0.0.2 snat to 203.0.113.1
    ip saddr 192.168.1.2 ip protocol udp snat to 198.51.100.1:50000-59999 random
  }
}'";

#[test]
fn a_phone_behind_a_router_and_a_pop_in_a_cloud() {
    run_apart("interop::nat::a_phone_behind_a_router_and_a_pop_in_a_cloud", async {
        sh(NETWORK)?;
        let scene = start_cloud().await?;
        let office = words("--pop fra1 --host 198.51.100.1 --port 5070 --source 198.51.100.1");
        connect(&scene, "office", FRA, &office).await?;
        connect(&scene, "bert", IAD, &words("--pop fra1 --host 192.0.2.2 --source 192.0.2.2"))
            .await?;
        let dir = scene.mesh.dir();
        let anna = Phone::new("anna", "192.168.1.2".parse()?, 40_000);
        let mut anna =
            start_at("office", Phone { number: FRA, tone: Some(ANNA), ..anna }, dir).await?;
        let bert = Phone::new("bert", "192.0.2.2".parse()?, 40_000);
        let mut bert =
            start_at("carrier", Phone { number: IAD, tone: Some(BERT), ..bert }, dir).await?;

        anna.dial(&format!("sip:{IAD}@203.0.113.1")).await?;
        converse(&mut anna, ANNA, &mut bert, BERT).await.context("from the office")?;
        anna.logs("received=198.51.100.1", 0).await?;
        scene.idle(TIMEOUT).await?;

        // The router forgets the mapping of the first call, as it does after some minutes.
        sh("ip netns exec router conntrack --flush")?;
        bert.dial(&format!("sip:{FRA}@203.0.113.1")).await?;
        converse(&mut bert, BERT, &mut anna, ANNA).await.context("to the office")?;
        assert_eq!(bert.count("10.0.0.2"), 0, "the POP's private address in:\n{}", bert.log());
        scene.idle(TIMEOUT).await
    });
}

async fn start_cloud() -> Result<Scene> {
    let mut mesh = prepare(1, 1)?;
    let file = mesh.config(&Node::pop("fra1"));
    set(&file, "sip", "listen", ["udp:10.0.0.2:5060"])?;
    set(&file, "media", "address", "10.0.0.2")?;
    let mut text = std::fs::read_to_string(&file)?;
    for table in ["[sip]\n", "[media]\n"] {
        text = text.replace(table, &format!("{table}advertise = \"203.0.113.1\"\n"));
    }
    std::fs::write(file, text)?;
    mesh.launch()?;
    mesh.ready(TIMEOUT).await?;
    Ok(Scene { mesh, revision: 0 })
}

/// Starts a phone in another network. A scenario stays on one thread, whose children and sockets
/// belong to the namespace that it is in at the time.
async fn start_at(network: &str, phone: Phone<'_>, dir: &Path) -> Result<Baresip> {
    enter(network)?;
    let phone = phone.start(dir).await;
    enter("cloud")?;
    phone
}

fn enter(network: &str) -> Result<()> {
    let namespace = File::open(format!("/run/netns/{network}"))?;
    Ok(move_into_link_name_space(namespace.as_fd(), None)?)
}
