//! Tests whether the listeners of other hosts can be reached from this one.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use mesh_storage::http::{self, Reach};
use object_store::client::HttpClient;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(5);
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
/// A server ignores a shorter first datagram (RFC 9000 §14.1).
const QUIC_DATAGRAM_BYTES: usize = 1_200;

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    /// The id of the host.
    pub(super) host: String,
    pub(super) address: String,
    pub(super) is_udp: bool,
}

impl Target {
    pub(super) async fn is_reachable(&self) -> bool {
        match self.is_udp {
            true => matches!(timeout(TIMEOUT, ask_quic(&self.address)).await, Ok(Ok(()))),
            false => accepts(&self.address).await,
        }
    }

    /// Such as `TCP 7000`.
    pub(super) fn port(&self) -> String {
        let protocol = if self.is_udp { "UDP" } else { "TCP" };
        format!("{protocol} {}", self.address.rsplit(':').next().unwrap_or_default())
    }
}

pub(crate) async fn accepts(address: &str) -> bool {
    matches!(timeout(TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Sends a reserved version, which a QUIC server answers without any credentials (RFC 9000 §6.3).
async fn ask_quic(address: &str) -> Result<()> {
    let address = lookup_host(address).await?.next().context("it has no address")?;
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(address).await?;
    let mut datagram = [&[0xc0, 0x1a, 0x2a, 0x3a, 0x4a][..], &[8; 9], &[8; 9]].concat();
    datagram.resize(QUIC_DATAGRAM_BYTES, 0);
    loop {
        socket.send(&datagram).await?;
        if let Ok(received) = timeout(RETRANSMIT_INTERVAL, socket.recv(&mut [0; 256])).await {
            return Ok(received.map(drop)?);
        }
    }
}

pub async fn has_desk(origin: &str) -> Result<()> {
    check_status(ask_desk(origin).await?)
}

/// Asks as an application node would for a menu with these entries of `reach`.
pub(crate) async fn menu_reaches_desk(origin: &str, entries: &[String]) -> Result<()> {
    let client = http::proxied_client_within(TIMEOUT, Reach { entries, urls: &[origin.into()] });
    check_status(fetch_health(&client, origin).await?)
}

fn check_status(status: hyper::StatusCode) -> Result<()> {
    ensure!(status.is_success(), "it answers {status}");
    Ok(())
}

/// Asks desk behind an origin, with the CAs of the system.
pub async fn ask_desk(origin: &str) -> Result<hyper::StatusCode> {
    fetch_health(&http::client(TIMEOUT), origin).await
}

async fn fetch_health(client: &HttpClient, origin: &str) -> Result<hyper::StatusCode> {
    let request = hyper::Request::get(format!("{origin}/healthz")).body(Vec::new().into())?;
    let response = client.execute(request).await;
    Ok(response.map_err(|error| anyhow!("{}", anyhow!(error).root_cause()))?.status())
}
