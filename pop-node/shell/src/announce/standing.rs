//! Polls a POP's `/standing` over one connection.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use mesh_host::diagnosis::facts::AnnouncerFacts;
use pop_media::bgp::ServiceState;
use serde::Deserialize;
use tokio::net::TcpStream;

use crate::admin::announcer;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const ANSWER_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize)]
pub(super) struct Page {
    standing: String,
    pub(super) calls: u64,
    #[serde(default)]
    pub(super) inherited: Vec<String>,
    #[serde(default)]
    pub(super) quorum: bool,
    pub(super) partner_epoch: Option<u64>,
}

pub(super) struct Poller {
    admin: SocketAddr,
    connection: Option<SendRequest<Empty<Bytes>>>,
}

impl Poller {
    pub(super) const fn new(admin: SocketAddr) -> Self {
        Self { admin, connection: None }
    }

    pub(super) async fn poll(
        &mut self,
        report: Option<&AnnouncerFacts>,
    ) -> Result<(ServiceState, Page)> {
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.fetch(report)).await;
        let answer = answer.unwrap_or_else(|_| Err(anyhow!("no answer in time")));
        answer.inspect_err(|error| tracing::debug!(%error, "the POP does not answer"))
    }

    /// Closes the connection if it fails or is cancelled.
    async fn fetch(&mut self, report: Option<&AnnouncerFacts>) -> Result<(ServiceState, Page)> {
        let admin = self.admin;
        let mut sender = match self.connection.take().filter(|sender| !sender.is_closed()) {
            Some(sender) => sender,
            None => {
                let socket = TcpStream::connect(admin).await?;
                let (sender, connection) = handshake(TokioIo::new(socket)).await?;
                tokio::spawn(connection);
                sender
            }
        };
        let mut request = Request::get("/standing").header(HOST, admin.to_string());
        if let Some(report) = report {
            request = request.header(announcer::HEADER, announcer::encode(report));
        }
        sender.ready().await?;
        let answer = sender.send_request(request.body(Empty::new())?).await?;
        ensure!(answer.status() == StatusCode::OK, "http://{admin}/standing: {}", answer.status());
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!("http://{admin}/standing: {error}"))?;
        let page: Page = serde_json::from_slice(&body.to_bytes())?;
        let known = ServiceState::ALL.iter().find(|standing| standing.name() == page.standing);
        let known = known.with_context(|| format!("unknown standing {:?}", page.standing))?;
        self.connection = Some(sender);
        Ok((*known, page))
    }
}

pub(super) fn is_refused(error: &anyhow::Error) -> bool {
    error.downcast_ref().map(std::io::Error::kind) == Some(ErrorKind::ConnectionRefused)
}
