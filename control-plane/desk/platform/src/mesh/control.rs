//! desk's connection to the control plane, with a certificate that renews itself. No request waits for it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::{join_all, select_ok};
use mesh_identity::members::ControlNodes;
use mesh_identity::renew::{Validity, keep_fresh};
use proto::identity::CONTROL_DNS_NAME;
use tokio::sync::watch;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Response, Status};

use crate::Desk;
use crate::config::{Control, read_secret};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

pub struct Client<'a> {
    config: &'a Control,
    nodes: Arc<ControlNodes>,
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
        Some(Self { config, nodes })
    }

    /// Returns the first answer of any node, so `request` must be safe to repeat.
    pub async fn ask<T, F>(&self, request: impl Fn(Channel) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let attempts = self.channels()?.into_iter().map(|(address, channel)| {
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

    /// Reads the files each time, so that a renewed certificate needs no restart.
    fn channels(&self) -> Result<Vec<(String, Channel)>> {
        let pem = read_secret("control.cert", &self.config.cert)?;
        let tls = ClientTlsConfig::new()
            .domain_name(CONTROL_DNS_NAME)
            .ca_certificate(Certificate::from_pem(read_secret("control.ca", &self.config.ca)?))
            .identity(Identity::from_pem(&pem, &pem));
        let connect = |address: String| {
            let endpoint = Endpoint::from_shared(format!("https://{address}"));
            let endpoint = endpoint.with_context(|| format!("{address:?} is no HOST:PORT"))?;
            let endpoint = endpoint.tls_config(tls.clone());
            let endpoint = endpoint.context("control.cert must hold a certificate and its key")?;
            let endpoint = endpoint.connect_timeout(REQUEST_TIMEOUT).timeout(REQUEST_TIMEOUT);
            Ok((address, endpoint.connect_lazy()))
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

/// Learns the control nodes and renews the certificate, for ever.
pub(super) async fn run(desk: Arc<Desk>) {
    let Some(client) = Client::of(&desk) else { return };
    // The refresh of the sockets reports files that cannot be read.
    let channels = || client.channels().unwrap_or_default();
    let validity = loop {
        match client.read_validity() {
            Ok(validity) => break watch::Sender::new(validity),
            Err(_) => tokio::time::sleep(REFRESH_INTERVAL).await,
        }
    };
    let refresh = async {
        loop {
            let nodes = channels();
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
