//! A POP that has just started gets a region's calls at once, and then somebody who guesses passwords.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::process::Signal;
use proto::control::{DigestCredentials, Transport, Trunk};
use tests::scene::{FRA, SOON};
use tokio::net::UdpSocket;

use crate::run;

/// More calls than may wait, so some are refused however quick the machine is.
const BURST: usize = 800;

async fn invite(socket: &UdpSocket, number: &str, call: &str, more: &str) -> Result<()> {
    let own = socket.local_addr()?;
    let text = format!(
        "INVITE sip:{number}@mesh SIP/2.0\r\nVia: SIP/2.0/UDP {own};branch=z9hG4bK{call}\r\n\
         From: <sip:{FRA}@{own}>;tag=1\r\nTo: <sip:{number}@mesh>\r\nCall-ID: {call}\r\n\
         CSeq: 1 INVITE\r\nContact: <sip:{own}>\r\nMax-Forwards: 70\r\n{more}Content-Length: 0\r\n\r\n"
    );
    Ok(socket.send(text.as_bytes()).await.map(drop)?)
}

/// Returns the next final response, and its Call-ID before it.
async fn response(socket: &UdpSocket) -> Result<(String, String)> {
    let mut buffer = [0; 2_048];
    loop {
        let size = tokio::time::timeout(3 * SOON, socket.recv(&mut buffer)).await??;
        let text = String::from_utf8_lossy(&buffer[..size]).into_owned();
        if !text.starts_with("SIP/2.0 1") {
            let call = text.lines().find_map(|line| line.strip_prefix("Call-ID: "));
            return Ok((call.context("no Call-ID")?.to_owned(), text));
        }
    }
}

/// Emergency calls are never shed, so this does not depend on how busy the machine is.
async fn ask(socket: &UdpSocket, call: &str, more: &str) -> Result<String> {
    invite(socket, "112", call, more).await?;
    loop {
        let (answered, text) = response(socket).await?;
        if answered == call {
            return Ok(text);
        }
    }
}

async fn connect(mesh: &Mesh) -> Result<UdpSocket> {
    let site = mesh.site("fra1")?;
    let socket = UdpSocket::bind((site.carrier, 0)).await?;
    nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::RcvBufForce, &(8 << 20))?;
    socket.connect(site.sip).await?;
    Ok(socket)
}

async fn each_call_of_a_burst_gets_a_response(mesh: &mut Mesh) -> Result<()> {
    let socket = connect(mesh).await?;
    let pop = Node::pop("fra1");
    mesh.signal(&pop, Signal::STOP)?;
    for call in 0..BURST {
        invite(&socket, FRA, &call.to_string(), "").await?;
    }
    invite(&socket, "112", "sos", "").await?;
    mesh.signal(&pop, Signal::CONT)?;
    let mut responses = BTreeMap::new();
    let began = std::time::Instant::now();
    while responses.len() <= BURST {
        ensure!(began.elapsed() < 3 * SOON, "only {} calls got a response", responses.len());
        let (call, text) = response(&socket).await?;
        responses.insert(call, text);
    }
    ensure!(responses["sos"].starts_with("SIP/2.0 401"), "{}", responses["sos"]);
    let is_shed = |text: &String| text.starts_with("SIP/2.0 503") && text.contains("Retry-After");
    ensure!(responses.values().any(is_shed), "no call was refused");
    Ok(())
}

async fn a_guesser_is_listed_and_let_in_again(mesh: &Mesh) -> Result<()> {
    let socket = connect(mesh).await?;
    let source = socket.local_addr()?.ip().to_string();
    let guess = async |number: u32| {
        let challenge = ask(&socket, &format!("c{number}"), "").await?;
        let nonce = challenge.split("nonce=").nth(1).and_then(|rest| rest.split(',').next());
        let credentials = format!(
            "Authorization: Digest username=\"pbx\", realm=\"r\", nonce={}, response=\"0\"\r\n",
            nonce.context("no nonce")?
        );
        anyhow::Ok(ask(&socket, &format!("g{number}"), &credentials).await?.contains("Retry-After"))
    };
    for number in 0..=10 {
        ensure!(guess(number).await? == (number == 10), "guess {number}");
    }
    let listed = mesh.meshctl(&["bans", "list"]).await?;
    ensure!(
        [&source, "pbx@office", "guessing"].iter().all(|word| listed.contains(word)),
        "{listed}"
    );
    mesh.meshctl(&["bans", "lift", &source]).await?;
    ensure!(!guess(11).await?, "it is still banned");
    Ok(())
}

#[test]
fn a_cold_pop_sheds_a_burst_and_bans_a_guesser() {
    run(async {
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.control.truncate(1);
        plan.pops.truncate(1);
        let mut mesh = Mesh::prepare(&plan)?;
        mesh.recipe_mut(&Node::pop("fra1"))?.env.retain(|(name, _)| name != "VOXMESH_SHED");
        mesh.launch()?;
        mesh.ready(4 * SOON).await?;
        let username = "pbx".into();
        let password = "long and secret".into();
        let realm = "r".into();
        let trunk = Trunk {
            trunk_id: "office".into(),
            pop_ids: vec!["fra1".into()],
            transport: Transport::Udp.into(),
            sources: vec![mesh.site("fra1")?.carrier.to_string()],
            inbound_auth: Some(DigestCredentials { username, password, realm, ..<_>::default() }),
            ..Trunk::default()
        };
        mesh.in_view(mesh.client().put_trunk(trunk).await?, SOON).await?;
        each_call_of_a_burst_gets_a_response(&mut mesh).await?;
        a_guesser_is_listed_and_let_in_again(&mesh).await
    });
}
