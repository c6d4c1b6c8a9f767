//! An HTTPS client that keeps its connection, and moves to the next address after a failure.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::up::hosts::NAME;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// With 1% loss, TCP carries little more between the hosts, and an upload crosses twice.
const UPLOAD_BYTES_PER_SECOND: u64 = 40_000;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_PERIOD: Duration = Duration::from_mins(2);

type Connection = BufReader<StreamOwned<ClientConnection, TcpStream>>;

pub(super) struct Client {
    tls: Arc<ClientConfig>,
    /// The first is in use.
    servers: Vec<u8>,
    /// A header line.
    credentials: String,
    connection: Option<Connection>,
}

pub(super) struct Response {
    head: String,
    pub body: Vec<u8>,
}

impl Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(super) fn json(&self) -> Result<Value> {
        Ok(serde_json::from_slice(&self.body)?)
    }
}

impl Client {
    pub(super) fn new(root: &Path, servers: Vec<u8>) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(root)?)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        let tls = Arc::new(builder.with_no_client_auth());
        Ok(Self { tls, servers, credentials: String::new(), connection: None })
    }

    /// Returns a client with the same credentials that knows only these servers.
    pub(super) fn at(&self, servers: &[u8]) -> Self {
        let credentials = self.credentials.clone();
        Self { tls: self.tls.clone(), servers: servers.to_vec(), credentials, connection: None }
    }

    /// Returns a client with the same credentials that begins at a later address.
    pub(super) fn rotated(&self, steps: usize) -> Self {
        let mut client = self.at(&self.servers);
        client.servers.rotate_left(steps % self.servers.len());
        client
    }

    pub(super) fn with_header(&self, line: &str) -> Self {
        Self { credentials: format!("{line}\r\n"), ..self.at(&self.servers) }
    }

    pub(super) fn with_token(&self, token: &str) -> Self {
        self.with_header(&format!("Authorization: Bearer {token}"))
    }

    pub(super) fn get(&mut self, path: &str) -> Result<Value> {
        self.repeat(&format!("GET {path}"), b"")?.json()
    }

    /// Returns the `id` of the response, if it has one.
    pub(super) fn post(&mut self, path: &str, body: &Value) -> Result<String> {
        let done = self.repeat(&format!("POST {path}"), body.to_string().as_bytes())?.json()?;
        Ok(done["id"].as_str().unwrap_or_default().to_owned())
    }

    /// Returns the items under `key` from all pages of a list.
    pub(super) fn list(&mut self, path: &str, key: &str) -> Result<Vec<Value>> {
        let mut page = self.get(path)?;
        let mut items = Vec::new();
        loop {
            items.append(page[key].as_array_mut().context("no list")?);
            let Some(cursor) = page["next"].as_str() else { return Ok(items) };
            let separator = if path.contains('?') { '&' } else { '?' };
            page = self.get(&format!("{path}{separator}cursor={cursor}"))?;
        }
    }

    /// Sends the same request until it succeeds.
    pub(super) fn repeat(&mut self, line: &str, body: &[u8]) -> Result<Response> {
        let began = Instant::now();
        loop {
            match self.send(line, body) {
                Err(_) if began.elapsed() < RETRY_PERIOD => std::thread::sleep(RETRY_PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// Makes one attempt. `line` is like `GET /v1/me`.
    pub(super) fn send(&mut self, line: &str, body: &[u8]) -> Result<Response> {
        let server = self.servers[0];
        let outcome = self.exchange(line, body);
        if outcome.is_err() {
            self.servers.rotate_left(1);
        }
        outcome.with_context(|| format!("{line} at server {server}"))
    }

    fn exchange(&mut self, line: &str, body: &[u8]) -> Result<Response> {
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let timeout =
            RESPONSE_TIMEOUT + Duration::from_secs(body.len() as u64 / UPLOAD_BYTES_PER_SECOND);
        connection.get_ref().sock.set_read_timeout(Some(timeout))?;
        connection.get_ref().sock.set_write_timeout(Some(timeout))?;
        let media_type = if body.starts_with(b"{") { "application/json" } else { "text/plain" };
        let head = format!(
            "{line} HTTP/1.1\r\nHost: {NAME}\r\n{}Sec-Fetch-Site: same-origin\r\n\
             Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n",
            self.credentials,
            body.len()
        );
        connection.get_mut().write_all(&[head.as_bytes(), body].concat())?;
        let response = read_response(&mut connection)?;
        let Response { head, body } = &response;
        ensure!(head.starts_with("HTTP/1.1 200"), "{head}{}", String::from_utf8_lossy(body));
        self.connection = Some(connection);
        Ok(response)
    }

    fn connect(&self) -> Result<Connection> {
        let address = ([203, 0, 113, self.servers[0]], 443).into();
        let socket = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
        socket.set_nodelay(true)?;
        let tls = ClientConnection::new(self.tls.clone(), NAME.try_into()?)?;
        Ok(BufReader::new(StreamOwned::new(tls, socket)))
    }
}

fn read_response(connection: &mut Connection) -> Result<Response> {
    let mut response = Response { head: String::new(), body: Vec::new() };
    while !response.head.ends_with("\r\n\r\n") {
        ensure!(connection.read_line(&mut response.head)? > 0, "the connection was closed");
    }
    if let Some(length) = response.header("content-length") {
        response.body = vec![0; length.parse()?];
        connection.read_exact(&mut response.body)?;
        return Ok(response);
    }
    loop {
        let mut line = String::new();
        connection.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim(), 16).context(response.head.clone())?;
        let mut chunk = vec![0; length + "\r\n".len()];
        connection.read_exact(&mut chunk)?;
        response.body.extend(&chunk[..length]);
        if length == 0 {
            return Ok(response);
        }
    }
}
