//! Browsers: how soon real ones hear again without their POP, and what synthetic ones cost it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chaos::drill::{self, Settings};
use chaos::lab::browsers::Tenant;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::peers::sipp::{Scenario, Sipp};
use chaos::screen::Screen;
use dimpl::{Dtls, DtlsCertificate, Output, SrtpProfile};
use futures_util::{SinkExt, StreamExt};
use is::stun::{StunMessage, TransId};
use is::{DefaultSha1HmacProvider, Sha1HmacProvider as _};
use pop_media::rtp::Header;
use pop_media::srtp::{Inbound, MasterKey, Outbound, Profile, TRAILER_BYTES_MAX};
use pop_sip::sdp::offer_answer::write_fingerprint;
use serde_json::json;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use crate::bench::{Table, Target, survive};
use crate::scene::{FRA, SOON, Scene};

const LEGS: u8 = 200;
const QUICK_LEGS: u8 = 10;
const PTIME: Duration = Duration::from_millis(20);
const MEASURE_TIME: Duration = Duration::from_secs(10);

pub(super) async fn measure_failover(table: &mut Table, is_quick: bool) -> Result<()> {
    for name in ["browsers-pop-kill", "browsers-pop-silent"] {
        let mut drill = drill::find(name)?;
        if is_quick {
            drill::shorten(&mut drill);
            drill.load.calls = 4;
        }
        let bin_dir = bin_dir()?;
        let settings =
            Settings { seed: 1, repeat: 1, together: 1, keep_dir: None, bin_dir, from: None };
        survive::add(table, name, &drill::perform(drill, &settings, &mut Screen::stderr()).await?);
    }
    Ok(())
}

/// Measures a POP that relays each leg to sipp, which echoes it.
pub(super) async fn measure_legs(table: &mut Table, is_quick: bool) -> Result<()> {
    let count = if is_quick { QUICK_LEGS } else { LEGS };
    let mut plan = Topology { browsers: true, ..Topology::three_regions(&bin_dir()?) };
    plan.control.truncate(1);
    plan.pops.truncate(1);
    let scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
    let mesh = &scene.mesh;
    let site = mesh.site("fra1")?;
    let host = site.carrier.to_string();
    mesh.meshctl(&["trunks", "put", "carrier-fra1", "--pop", "fra1", "--host", &host]).await?;
    scene.route("4930", &["fra1"]).await?;
    let tenant = Tenant::create(mesh, "acme", &[]).await?;
    let echo = Sipp::callee("echo", (site.carrier, SIP_PORT).into(), count.into());
    let scenario = Scenario::Text(include_str!("../../../../chaos/scenarios/stays.xml"));
    let _echo = Sipp { scenario, more: vec!["-rtp_echo".into()], ..echo }.start(mesh.dir())?;
    let echoed = Arc::new(AtomicU64::new(0));
    let mut legs = JoinSet::new();
    for number in 1..=count {
        let token = tenant.token(&format!("u{number}"), &json!({"dial": ["+49"]}))?;
        legs.spawn(call(site.ws_url(), number, token, Arc::clone(&echoed)));
        sleep(PTIME * 2).await;
    }
    sleep(Duration::from_secs(3)).await;
    let pop = mesh.process(&Node::pop("fra1")).context("no POP")?;
    let cpu_before = pop.cpu_time()?;
    echoed.store(0, Ordering::Relaxed);
    sleep(MEASURE_TIME).await;
    let percent = 100.0 * (pop.cpu_time()? - cpu_before).div_duration_f64(MEASURE_TIME);
    let sent = f64::from(count) * MEASURE_TIME.div_duration_f64(PTIME);
    let heard = 100.0 * echoed.load(Ordering::Relaxed) as f64 / sent;
    if let Some(ended) = legs.try_join_next() {
        bail!("a leg has ended: {ended:?}");
    }
    let name = format!("{count} browser legs with their carrier legs");
    table.record(&format!("{name}: share of a core"), percent, Target::AtMost(10.0), "%");
    table.record(&format!("{name}: packets echoed"), heard, Target::AtLeast(99.0), "%");
    Ok(())
}

/// Calls as a page would, from an address of its own, and talks until it is dropped.
async fn call(url: String, number: u8, token: String, echoed: Arc<AtomicU64>) -> Result<()> {
    let local = SocketAddr::from((Ipv4Addr::new(127, 2, 0, number), 0));
    let tcp = TcpSocket::new_v4()?;
    tcp.bind(local)?;
    let tcp = tcp.connect(url.trim_start_matches("ws://").parse()?).await?;
    let mut request = url.into_client_request()?;
    request.headers_mut().insert("Sec-WebSocket-Protocol", "sip".parse()?);
    let (mut socket, _) = tokio_tungstenite::client_async(request, tcp).await?;
    let certificate = dimpl::certificate::generate_self_signed_certificate()?;
    let fingerprint = certificate.fingerprint().try_into().ok().context("no SHA-256 hash")?;
    let offer = format!(
        "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\nm=audio 9 UDP/TLS/RTP/SAVPF 0\r\n\
         c=IN IP4 0.0.0.0\r\na=mid:0\r\na=rtcp-mux\r\na=ice-ufrag:page\r\na=setup:actpass\r\n\
         a=ice-pwd:0123456789012345678901\r\na=fingerprint:{}\r\n",
        write_fingerprint(&fingerprint)
    );
    let write = |method: &str, to: &str, body: &str| {
        Message::text(format!(
            "{method} sip:{FRA}@acme-web SIP/2.0\r\nVia: SIP/2.0/WS page.invalid;branch=z9hG4bK{method}{number}\r\n\
             From: <sip:u{number}@acme-web>;tag=1\r\nTo: {to}\r\nCall-ID: {number}\r\nCSeq: 1 {method}\r\n\
             Max-Forwards: 70\r\nContact: <sip:u{number}@page.invalid;transport=ws>\r\n\
             Authorization: Bearer {token}\r\nContent-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        ))
    };
    socket.send(write("INVITE", &format!("<sip:{FRA}@acme-web>"), &offer)).await?;
    let answer = loop {
        let text =
            timeout(SOON, socket.next()).await?.context("the socket closed")??.into_text()?;
        if !text.starts_with("SIP/2.0 1") {
            break text;
        }
    };
    ensure!(answer.starts_with("SIP/2.0 200"), "{answer}");
    let field = |name: &str| {
        answer
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .with_context(|| format!("no {name}"))
    };
    socket.send(write("ACK", field("To: ")?, "")).await?;
    let candidate: Vec<_> = field("a=candidate:")?.split(' ').skip(4).take(2).collect();
    let media = UdpSocket::bind(local).await?;
    media.connect(candidate.join(":")).await?;
    let user = format!("{}:page", field("a=ice-ufrag:")?);
    let check = StunMessage::binding_request(&user, TransId::new(), true, 1, 1, true);
    let mut buffer = [0; 256];
    let hmac = |key: &[u8], parts: &[&[u8]]| DefaultSha1HmacProvider.sha1_hmac(key, parts);
    let length = check.to_bytes(Some(field("a=ice-pwd:")?.as_bytes()), &mut buffer, hmac)?;
    media.send(buffer.get(..length).unwrap_or_default()).await?;
    timeout(SOON, media.recv(&mut buffer)).await.context("no response to the ICE check")??;
    let (outbound, inbound) = timeout(SOON, shake_hands(&media, certificate)).await??;
    talk(&media, outbound, inbound, &echoed).await
}

async fn shake_hands(
    media: &UdpSocket,
    certificate: DtlsCertificate,
) -> Result<(Outbound, Inbound)> {
    let mut dtls = Dtls::new_12(Arc::default(), certificate, Instant::now());
    dtls.set_active(true);
    dtls.handle_timeout(Instant::now())?;
    let mut buffer = [0; 2_048];
    loop {
        match dtls.poll_output(&mut buffer) {
            Output::Packet(bytes) => _ = media.send(bytes).await?,
            Output::KeyingMaterial(material, profile) => {
                let profile = match profile {
                    SrtpProfile::AEAD_AES_256_GCM => Profile::AeadAes256Gcm,
                    SrtpProfile::AEAD_AES_128_GCM => Profile::AeadAes128Gcm,
                    _ => Profile::AesCm128HmacSha1Tag80,
                };
                // Both keys and then both salts, the client's first (RFC 5764 §4.2).
                let (keys, salts) = material.split_at(2 * profile.key_bytes());
                let parts =
                    keys.chunks(profile.key_bytes()).zip(salts.chunks(profile.salt_bytes()));
                let mut keys =
                    parts.filter_map(|(key, salt)| MasterKey::new(profile, &[key, salt].concat()));
                let (ours, pops) = keys.next().zip(keys.next()).context("no keys")?;
                return Ok((Outbound::new(&ours), Inbound::new(&pops)));
            }
            Output::Timeout(_) => {
                let length = media.recv(&mut buffer).await?;
                if let Some(record @ [20..=63, ..]) = buffer.get(..length) {
                    dtls.handle_packet(record)?;
                }
            }
            _ => {}
        }
    }
}

async fn talk(
    media: &UdpSocket,
    mut outbound: Outbound,
    mut inbound: Inbound,
    echoed: &AtomicU64,
) -> Result<()> {
    let mut ticks = tokio::time::interval(PTIME);
    let mut buffer = [0; 1_500];
    for sequence in 0..=u16::MAX {
        ticks.tick().await;
        let timestamp = u32::from(sequence) * 160;
        let mut packet = Vec::new();
        Header { marker: false, payload_type: 0, sequence, timestamp, ssrc: 7 }.write(&mut packet);
        let length = packet.len() + 160;
        packet.resize(length + TRAILER_BYTES_MAX, 0x55);
        let length = outbound.protect(&mut packet, length)?;
        media.send(packet.get(..length).unwrap_or_default()).await?;
        while let Ok(length) = media.try_recv(&mut buffer) {
            let is_audio = inbound.open(buffer.get_mut(..length).unwrap_or_default()).is_ok();
            echoed.fetch_add(is_audio.into(), Ordering::Relaxed);
        }
    }
    Ok(())
}
