//! Requests to the HTTP APIs of etcd and Patroni, with this host's certificate.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::select_ok;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::certificates::{CA, HOST};
use super::config_file;
use crate::config::{Host, Port};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Patroni answers a switchover when it is done.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Cluster<'a> {
    pub(crate) host: &'a Host,
    tls: TlsConnector,
}

#[derive(Deserialize)]
pub(crate) struct EtcdMember {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    /// Empty if it was added later, and has not started yet.
    #[serde(default)]
    pub(crate) name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default, rename = "clientURLs")]
    client_urls: Vec<String>,
}

#[derive(Deserialize)]
pub(crate) struct PatroniMember {
    pub(crate) name: String,
    pub(crate) role: String,
    #[serde(default)]
    pub(crate) state: String,
    pub(crate) host: Option<IpAddr>,
    pub(crate) timeline: Option<u64>,
}

/// A standby that is connected to the primary.
#[derive(Deserialize)]
pub(crate) struct Stream {
    pub(crate) application_name: String,
    pub(crate) state: String,
    pub(crate) sync_state: String,
}

impl EtcdMember {
    pub(crate) const fn has_started(&self) -> bool {
        !self.client_urls.is_empty()
    }

    pub(crate) fn address(&self) -> Option<IpAddr> {
        let at = self.peer_urls.first()?.strip_prefix("https://")?;
        Some(at.parse::<SocketAddr>().ok()?.ip())
    }
}

fn take<T: DeserializeOwned>(mut response: Value, field: &str) -> Result<Vec<T>> {
    let list = response.get_mut(field).map_or(json!([]), Value::take);
    Ok(serde_json::from_value(list)?)
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(host: &'a Host) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        let read = |name| meshctl_client::text::read_bytes(&config_file(name));
        roots.add(CertificateDer::from_pem_slice(&read(CA)?)?)?;
        let pem = read(HOST)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(&pem)?],
                PrivateKeyDer::from_pem_slice(&pem)?,
            )?;
        Ok(Self { host, tls: Arc::new(config).into() })
    }

    /// `line` is like `GET /cluster`. A response that is no JSON becomes null.
    async fn send(&self, to: SocketAddr, line: &str, body: &Value) -> Result<Value> {
        let connect =
            async { self.tls.connect(to.ip().into(), TcpStream::connect(to).await?).await };
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
        let stream = TokioIo::new(stream.context("it does not answer")??);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        let (method, path) = line.split_once(' ').unwrap_or_default();
        let request =
            hyper::Request::builder().method(method).uri(path).header("host", to.to_string());
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = request.body(Full::new(Bytes::from(body)))?;
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, sender.send_request(request)).await;
        let (head, mut body) = response
            .context("it does not answer")??
            .map(|body| Limited::new(body, RESPONSE_BYTES_MAX))
            .into_parts();
        let mut bytes = Vec::new();
        // Patroni ends a body by closing the connection, without the alert that TLS requires.
        while let Ok(Some(Ok(frame))) = tokio::time::timeout(CONNECT_TIMEOUT, body.frame()).await {
            bytes.extend(frame.into_data().unwrap_or_default());
        }
        let text = String::from_utf8_lossy(&bytes);
        ensure!(head.status.is_success(), "{}: {}", head.status, text.trim());
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    pub(crate) async fn etcd(&self, operation: &str, body: Value) -> Result<Value> {
        let to = self.host.listen(Port::EtcdClient);
        let response = self.send(to, &format!("POST /v3/{operation}"), &body).await;
        response.context("this host's etcd has failed: see `journalctl -u voxmesh-etcd`")
    }

    pub(crate) async fn etcd_members(&self) -> Result<Vec<EtcdMember>> {
        take(self.etcd("cluster/member/list", json!({})).await?, "members")
    }

    /// Asks a member's Patroni.
    pub(crate) async fn patroni_at(&self, ip: IpAddr, line: &str, body: Value) -> Result<Value> {
        let ip = match ip {
            _ if ip != self.host.settings.addresses().advertised() => ip,
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        };
        let response =
            self.send(SocketAddr::new(ip, self.host.port(Port::Patroni)), line, &body).await;
        response.with_context(|| {
            format!("Patroni at {ip} has failed: see `journalctl -u voxmesh-database`")
        })
    }

    pub(crate) async fn patroni(&self, line: &str, body: Value) -> Result<Value> {
        self.patroni_at(self.host.settings.addresses().advertised(), line, body).await
    }

    /// Returns the members whose Patroni runs, as this host or else another knows them.
    pub(crate) async fn patroni_members(&self) -> Result<Vec<PatroniMember>> {
        const LIST: &str = "GET /cluster";
        let error = match self.patroni(LIST, Value::Null).await {
            Ok(response) => return take(response, "members"),
            Err(error) => error,
        };
        let first =
            self.host.settings.replication.iter().flat_map(|it| it.members.values().copied());
        let current = self.etcd_members().await.unwrap_or_default();
        let addresses = current.iter().filter_map(EtcdMember::address).chain(first);
        let asked =
            Vec::from_iter(addresses.map(|ip| Box::pin(self.patroni_at(ip, LIST, Value::Null))));
        ensure!(!asked.is_empty(), error);
        take(select_ok(asked).await.map_err(|_| error)?.0, "members")
    }

    pub(crate) async fn streams(&self, primary: &PatroniMember) -> Result<Vec<Stream>> {
        let address = primary.host.context("the primary has no address")?;
        take(self.patroni_at(address, "GET /patroni", Value::Null).await?, "replication")
    }
}
