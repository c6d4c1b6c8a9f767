//! DNS steers new calls: `dig` asks a control node for the POPs that live, `delv` validates what it
//! says, `meshctl dns` shows it.

use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use proto::control::pops_client::PopsClient;
use proto::control::{
    HeartbeatRequest, ListPopsRequest, Pop, RegisterPopRequest, SteerPopRequest, WriteOptions,
};
use proto::identity::Kind;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::{Cluster, Node, eventually, free_address, metrics};

/// As POPs do.
const BEAT: Duration = Duration::from_millis(500);

fn options(id: &str) -> Option<WriteOptions> {
    Some(WriteOptions { request_id: id.to_owned(), ..<_>::default() })
}

async fn register(cluster: &Cluster, pop_id: &str, region: &str, host: &str) -> u64 {
    let pop = Pop {
        pop_id: pop_id.into(),
        region: region.into(),
        overlay_address: format!("{host}:4433"),
        sip_addresses: vec![format!("udp:{host}:5060"), format!("tcp:{host}:5060")],
        ..Pop::default()
    };
    let request = RegisterPopRequest { options: options(pop_id), pop: Some(pop) };
    let ask = async |channel, request| PopsClient::new(channel).register(request).await;
    cluster.write(request, ask).await.pop.unwrap().epoch
}

/// Beats to all nodes until dropped.
fn beats(cluster: &Cluster, pop_id: &'static str, epoch: u64) -> JoinSet<()> {
    let channels = cluster.alive().map(|node| cluster.channel(node, pop_id));
    let beat = HeartbeatRequest { pop_id: pop_id.into(), epoch, ..<_>::default() };
    let beat_at = |channel| {
        let beat = beat.clone();
        async move {
            // The stream ends with its sender, which is dropped with this.
            let (beats, stream) = mpsc::channel(1);
            let beating = async {
                while beats.send(beat.clone()).await.is_ok() {
                    tokio::time::sleep(BEAT).await;
                }
            };
            let mut pops = PopsClient::new(channel);
            let answers = pops.heartbeat(ReceiverStream::new(stream));
            let answering = async {
                let mut answers = answers.await.unwrap().into_inner();
                while matches!(answers.message().await, Ok(Some(_))) {}
            };
            tokio::join!(beating, answering);
        }
    };
    channels.map(beat_at).collect()
}

/// A port that is free for both.
fn free(node: &Node) -> u16 {
    loop {
        let tcp = free_address(node.api.ip());
        if UdpSocket::bind(tcp).is_ok() {
            return tcp.port();
        }
    }
}

fn dig(node: &Node, port: u16, arguments: &str) -> String {
    let mut dig = Command::new("dig");
    dig.arg(format!("@{}", node.api.ip())).args(["-p", &port.to_string()]);
    let output = dig.args(["+norecurse", "+tries=1"]).args(arguments.split(' ')).output();
    let output = output.expect("dig: apt-get install bind9-dnsutils");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains("WARNING") && !text.contains("malformed"), "{arguments}: {text}");
    text
}

/// `meshctl dns …` in this directory, without a certificate: its JSON.
fn meshctl(dir: &Path, arguments: &str) -> Value {
    let mut command = Command::new(crate::cluster::meshctl_program());
    command.current_dir(dir);
    let output = command.args(["--output", "json", "dns"]).args(arguments.split(' ')).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Makes a key, and a file for validators that trust it by its DS record.
fn key(dir: &Path, name: &str) -> (PathBuf, PathBuf) {
    let (key, anchor) = (dir.join(name), dir.join(format!("{name}.anchor")));
    let made = meshctl(dir, &format!("key --zone sip.acme.example --out {name}"));
    let again = meshctl(dir, &format!("ds --zone sip.acme.example --key {name}"));
    assert_eq!(made["ds"], again["ds"]);
    let ds = made["ds"].as_str().unwrap();
    let (numbers, digest) = ds.rsplit_once(' ').unwrap();
    let anchors =
        format!("trust-anchors {{ sip.acme.example. static-ds {numbers} \"{digest}\"; }};\n");
    std::fs::write(&anchor, anchors).unwrap();
    (key, anchor)
}

/// What a validating resolver makes of it.
fn delv(at: SocketAddr, anchor: &Path, arguments: &str) -> String {
    let mut delv = Command::new("delv");
    delv.arg(format!("@{}", at.ip())).args(["-p", &at.port().to_string()]).arg("-a").arg(anchor);
    let output = delv.arg("+root=sip.acme.example").args(arguments.split(' ')).output();
    let output = output.expect("delv: apt-get install bind9-dnsutils");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Stands between client and server, and changes what passes.
fn between(server: SocketAddr, bend: fn(&mut [u8])) -> SocketAddr {
    let front = UdpSocket::bind((server.ip(), 0)).unwrap();
    let at = front.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 4_096];
        while let Ok((length, client)) = front.recv_from(&mut buffer) {
            bend(&mut buffer[..length]);
            let back = UdpSocket::bind((server.ip(), 0)).unwrap();
            back.send_to(&buffer[..length], server).unwrap();
            let length = back.recv(&mut buffer).unwrap();
            bend(&mut buffer[..length]);
            front.send_to(&buffer[..length], client).unwrap();
        }
    });
    at
}

/// Another address than the POP's.
fn tamper(bytes: &mut [u8]) {
    if let Some(at) = bytes.windows(4).position(|window| window == [203, 0, 113, 1]) {
        bytes[at + 3] = 9;
    }
}

/// Clears the DO bit of EDNS (RFC 6891 §6.1.2): the zone is as one that is not signed.
fn strip(bytes: &mut [u8]) {
    if let Some(at) = bytes.windows(3).rposition(|window| window == [0, 0, 41]) {
        bytes[at + 7] = 0;
    }
}

fn a_validator_accepts(server: SocketAddr, anchor: &Path, other: &Path) {
    for (query, found) in [
        ("sip.acme.example SOA", "; fully validated"),
        ("sip.acme.example NS", "; fully validated"),
        ("sip.acme.example NAPTR", "; fully validated"),
        ("sip.acme.example DNSKEY", "; fully validated"),
        ("_sip._udp.sip.acme.example SRV", "; fully validated"),
        ("_sip._tcp.sip.acme.example SRV +tcp", "; fully validated"),
        ("fra1.sip.acme.example A", "; fully validated"),
        ("fra1.sip.acme.example AAAA", "ncache nxrrset"),
        ("sip.acme.example AAAA", "ncache nxrrset"),
        ("_udp.sip.acme.example SRV", "ncache nxrrset"),
        ("none.sip.acme.example A", "ncache nxdomain"),
        ("a.b._tcp.sip.acme.example A", "ncache nxdomain"),
        ("zzz.sip.acme.example SRV", "ncache nxdomain"),
    ] {
        let text = delv(server, anchor, query);
        assert!(text.contains(found) && text.contains(" fully validated"), "{query}: {text}");
    }
    let query = "fra1.sip.acme.example A";
    let refuses = |server, anchor| {
        let text = delv(server, anchor, query);
        assert!(text.contains("resolution failed") && !text.contains("validated"), "{text}");
    };
    refuses(server, other);
    refuses(between(server, tamper), anchor);
    refuses(between(server, strip), anchor);
    // The proxy in between is not the cause.
    assert!(delv(between(server, |_| {}), anchor, query).contains("; fully validated"));
}

fn every_kind_of_question_is_answered(ask: impl Fn(&str) -> String, srv: &str) {
    let text = ask(&format!("{srv} +subnet=198.51.100.0/24"));
    assert!(text.contains("10 100 5060 sin1.sip.acme.example."), "{text}");
    assert!(text.contains("20 100 5060 fra1.sip.acme.example."), "{text}");
    let text = ask("_sip._tcp.sip.acme.example SRV +subnet=192.0.2.0/28");
    assert!(text.contains("status: NOERROR") && text.contains("flags: qr aa"), "{text}");
    assert!(text.contains("CLIENT-SUBNET: 192.0.2.0/28/24"), "{text}");
    assert!(text.contains("ADDITIONAL SECTION") && text.contains("203.0.113.1"), "{text}");
    let text = ask("sip.acme.example NAPTR +short +tcp");
    assert!(text.contains("\"s\" \"SIP+D2U\" \"\" _sip._udp.sip.acme.example."), "{text}");
    assert_eq!(ask("sip.acme.example A +short +subnet=192.0.2.1/32"), "203.0.113.1\n");
    let text = ask("sip.acme.example NS +short");
    assert!(text.contains("ns1.acme.example.") && text.contains("ns2.sip.acme.example."), "{text}");
    let text = ask("none.sip.acme.example A");
    assert!(text.contains("status: NXDOMAIN") && text.contains("SOA"), "{text}");
    assert!(ask("acme.example A").contains("status: REFUSED"));
    assert!(ask("sip.acme.example A +edns=1 +noednsneg").contains("status: BADVERS"));
    assert!(ask("sip.acme.example AXFR").contains("Transfer failed"));
}

fn meshctl_shows_the_nearest_first(cluster: &Cluster, server: SocketAddr) {
    let show = |whom: &str| {
        let query = format!("show --zone sip.acme.example --server {server} {whom}");
        meshctl(cluster.path(), &query)["services"][0]["targets"][0].clone()
    };
    let first = show("--region ap");
    assert_eq!(first["target"], "sin1.sip.acme.example", "{first}");
    assert_eq!(first["addresses"][0], "203.0.113.3", "{first}");
    assert_eq!(show("--from 192.0.2.1")["target"], "fra1.sip.acme.example");
}

#[tokio::test(flavor = "multi_thread")]
async fn dig_finds_the_pops_that_live_also_without_a_quorum() {
    let mut cluster = Cluster::start().await;
    // A node that serves it from its next start on.
    let leader = cluster.leader().await;
    let id = cluster.alive().map(|node| node.id).find(|id| *id != leader).unwrap();
    let port = free(cluster.alive().find(|node| node.id == id).unwrap());
    let ip = cluster.alive().find(|node| node.id == id).unwrap().api.ip();
    let config = std::fs::read_to_string(cluster.config(id)).unwrap();
    let (key, anchor) = key(cluster.path(), "dns.key");
    let dns = format!(
        "\n[dns]\nlisten = [\"{ip}:{port}\"]\nzone = \"sip.acme.example\"\ndnssec_key = {key:?}\n\
         servers = [\"ns1.acme.example\", \"ns2.sip.acme.example={ip}\"]\n\
         [dns.regions]\neu = [\"192.0.2.0/24\"]\nap = [\"198.51.100.0/24\", \"2001:db8::/32\"]\n"
    );
    std::fs::write(cluster.config(id), config + &dns).unwrap();
    cluster.kill(id);
    cluster.spawn(id);
    cluster.ready().await;
    for pop_id in ["iad1", "sin1"] {
        cluster.issue("ca", Kind::Pop, pop_id, if pop_id == "sin1" { "ap" } else { "us" });
    }
    let mut living = Vec::new();
    for (pop_id, region, host) in [
        ("fra1", "eu", "203.0.113.1"),
        ("iad1", "us", "203.0.113.2"),
        ("sin1", "ap", "203.0.113.3"),
    ] {
        let epoch = register(&cluster, pop_id, region, host).await;
        living.push(beats(&cluster, pop_id, epoch));
    }
    let node = cluster.alive().find(|node| node.id == id).unwrap();
    let ask = |arguments: &str| dig(node, port, arguments);
    let srv = "_sip._udp.sip.acme.example SRV +short";
    let names = async |count: usize| {
        eventually("DNS names so many POPs", async || {
            let text = ask(srv);
            (text.lines().count() == count).then_some(text)
        })
        .await
    };
    names(3).await;
    every_kind_of_question_is_answered(ask, srv);
    let server = SocketAddr::new(ip, port);
    a_validator_accepts(server, &anchor, &self::key(cluster.path(), "other.key").1);
    meshctl_shows_the_nearest_first(&cluster, server);

    // An operator takes one out, a host falls silent: gone within the verdict, and the TTL of caches.
    let request = SteerPopRequest { options: options("cordon"), pop_id: "fra1".into() };
    let cordon = async |channel, request| PopsClient::new(channel).cordon(request).await;
    cluster.write(request, cordon).await;
    assert!(!names(2).await.contains("fra1"));
    for node in cluster.alive() {
        eventually("every node hears the POPs", async || {
            let mut pops = PopsClient::new(cluster.channel(node, "anna"));
            let list = pops.list(ListPopsRequest::default()).await.ok()?.into_inner();
            list.pops.iter().all(|pop| pop.silent_ms.is_some()).then_some(())
        })
        .await;
    }
    let silent = Instant::now();
    drop(living.pop());
    assert!(!names(1).await.contains("sin1"));
    println!("a silent POP is out of DNS after {:?}", silent.elapsed());

    // Without a quorum what is known stands.
    let others: Vec<u64> = cluster.alive().map(|node| node.id).filter(|n| *n != id).collect();
    others.into_iter().for_each(|id| cluster.kill(id));
    let node = cluster.alive().next().unwrap();
    assert!(dig(node, port, srv).contains("iad1"));
    let seen = metrics(node);
    assert!(seen.contains("control_dns_queries_total{outcome=\"answered\"}"), "{seen}");
    assert!(seen.contains("control_dns_targets 2"), "UDP and TCP of one POP: {seen}");
    cluster.kill_all();
}
