//! desk's connection to the control plane, with a certificate that renews itself. Only the telephony settings wait for it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::{join_all, select_ok};
use mesh_identity::dial;
use mesh_identity::members::ControlNodes;
use mesh_identity::renew::{Validity, keep_fresh};
use mesh_identity::revoked_nodes::{self, RevokedNodes};
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::Desk;
use crate::config::{Control, read_secret};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than a control node waits for a quorum, so that desk gives up no write that the node goes on with.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a node may take before the next one is asked too.
const HEDGE_DELAY: Duration = Duration::from_millis(400);
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

pub struct Client<'a> {
    config: &'a Control,
    nodes: Arc<ControlNodes>,
    revoked: Arc<RevokedNodes>,
}

impl<'a> Client<'a> {
    /// Returns `None` if desk.toml has no `[control]`.
    pub fn of(desk: &'a Desk) -> Option<Self> {
        let config = desk.config.control.as_ref()?;
        let open = || {
            let file = config.cert.with_file_name("control-nodes.json");
            Arc::new(ControlNodes::open(&config.endpoints, Some(file)))
        };
        let nodes = desk.state::<OnceLock<Arc<ControlNodes>>>().get_or_init(open).clone();
        let open = || {
            let file = config.cert.with_extension(revoked_nodes::EXTENSION);
            Arc::new(RevokedNodes::open(vec![file]))
        };
        let revoked = desk.state::<OnceLock<Arc<RevokedNodes>>>().get_or_init(open).clone();
        Some(Self { config, nodes, revoked })
    }

    /// Returns the first answer of any node, so `request` must be safe to repeat.
    pub async fn ask<T, F>(&self, request: impl Fn(Channel) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let attempts = self.channels(REQUEST_TIMEOUT)?.into_iter().map(|(address, channel)| {
            let answer = request(channel);
            Box::pin(async move {
                let answer = tokio::time::timeout(REQUEST_TIMEOUT, answer).await;
                let answer = answer.map_err(|_| anyhow!("{address} does not answer"))?;
                answer.map_err(|status| anyhow!("{address}: {}", status.message()))
            })
        });
        // The configuration has at least one endpoint.
        let attempts = Vec::from_iter(attempts);
        Ok(select_ok(attempts).await?.0.into_inner())
    }

    /// Returns the first answer or refusal of a node that can decide, or else `Unavailable`. A write must keep
    /// its request id, because several nodes may get it.
    pub async fn call<T, F>(&self, request: impl Fn(Channel) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let channels = self.channels(CALL_TIMEOUT);
        let channels = channels.map_err(|why| Status::unavailable(format!("{why:#}")))?;
        let attempts = channels.into_iter().zip(0..).map(|((address, channel), place)| {
            let answer = request(channel);
            Box::pin(async move {
                tokio::time::sleep(HEDGE_DELAY * place).await;
                match tokio::time::timeout(CALL_TIMEOUT, answer).await {
                    Err(_) => Err(Status::unavailable(format!("{address} does not answer"))),
                    Ok(Err(status)) if status.code() == Code::Unimplemented => Err(status),
                    Ok(Err(status)) if is_transient(&status) => {
                        Err(Status::unavailable(format!("{address}: {}", status.message())))
                    }
                    Ok(decided) => Ok(decided),
                }
            })
        });
        select_ok(Vec::from_iter(attempts)).await?.0.map(Response::into_inner)
    }

    /// Reads the files each time, so that a renewed certificate needs no restart.
    fn channels(&self, timeout: Duration) -> Result<Vec<(String, Channel)>> {
        let pem = read_secret("control.cert", &self.config.cert)?;
        let ca = read_secret("control.ca", &self.config.ca)?;
        let config = dial::client_config(ca.as_bytes(), pem.as_bytes());
        let config = config.context("control.cert must hold a certificate and its key")?;
        let tls = self.revoked.tls(config);
        let connect = |address: String| {
            let endpoint = dial::endpoint(&address);
            let endpoint = endpoint.with_context(|| format!("{address:?} is no HOST:PORT"))?;
            let endpoint = endpoint.connect_timeout(REQUEST_TIMEOUT).timeout(timeout);
            Ok((address, dial::control_channel(endpoint, tls.clone())?))
        };
        self.nodes.addresses().into_iter().map(connect).collect()
    }

    pub(super) fn read_validity(&self) -> Result<Validity> {
        let pem = read_secret("control.cert", &self.config.cert)?;
        let mut blocks = x509_parser::pem::Pem::iter_from_buffer(pem.as_bytes()).flatten();
        let read = |block: x509_parser::pem::Pem| {
            let validity = block.parse_x509().ok()?.validity().clone();
            let not_before = validity.not_before.timestamp();
            Some(Validity { not_before, not_after: validity.not_after.timestamp() })
        };
        blocks.find_map(read).context("control.cert holds no certificate")
    }
}

fn is_transient(status: &Status) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    matches!(status.code(), Cancelled | DeadlineExceeded | Internal | Unavailable | Unknown)
}

/// Learns the control nodes and their revocations, and renews the certificate, for ever.
pub(crate) async fn run(desk: Arc<Desk>) {
    let Some(client) = Client::of(&desk) else { return };
    // The refresh of the sockets reports files that cannot be read.
    let channels = || client.channels(REQUEST_TIMEOUT).unwrap_or_default();
    let validity = loop {
        match client.read_validity() {
            Ok(validity) => break watch::Sender::new(validity),
            Err(_) => tokio::time::sleep(REFRESH_INTERVAL).await,
        }
    };
    let refresh = async {
        loop {
            let nodes = channels();
            // First, so that a revoked node does not name the members.
            client.revoked.learn(nodes.iter().map(|(_, channel)| channel.clone()).collect()).await;
            join_all(nodes.iter().map(|(at, channel)| client.nodes.learn(at, channel.clone())))
                .await;
            tokio::time::sleep(REFRESH_INTERVAL / 2).await;
            if let Ok(read) = client.read_validity() {
                validity.send_replace(read);
            }
            tokio::time::sleep(REFRESH_INTERVAL / 2).await;
        }
    };
    let nodes = || channels().into_iter().map(|(_, channel)| channel).collect();
    let renew = keep_fresh(validity.subscribe(), Some(&client.config.cert), nodes, drop);
    tokio::select! {
        () = refresh => {}
        () = renew => {}
    }
}
