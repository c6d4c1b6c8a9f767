//! A client of the control plane's public API, as an operator's tool would be.
//!
//! Every write carries one request id through all its attempts, so that a write whose outcome got
//! lost with a node takes effect once. Attempts go round the nodes until the timeout.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use proto::control::admin_client::AdminClient;
use proto::control::allocate_number_request::Which;
use proto::control::apps_client::AppsClient;
use proto::control::numbers_client::NumbersClient;
use proto::control::pops_client::PopsClient;
use proto::control::routing_client::RoutingClient;
use proto::control::{
    AllocateNumberRequest, App, Domain, GetNumberRequest, ImportNumbersRequest, ListNumbersRequest,
    ListNumbersResponse, ListPopsRequest, ListPopsResponse, Number, PutAppRequest,
    PutDomainRequest, PutRouteRequest, PutTrunkRequest, ReadConsistency, ReleaseNumberRequest,
    Route, RouteCandidate, StatusRequest, StatusResponse, Trunk, WriteOptions,
};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::pki::Files;

/// How long one call goes on trying.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long one attempt may take before the next node is asked.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_500);
const PAUSE: Duration = Duration::from_millis(50);

/// The client. Cheap to share by reference.
#[derive(Debug)]
pub struct Client {
    nodes: Vec<Channel>,
    /// The node that answered last.
    preferred: AtomicUsize,
    timeout: Duration,
    requests: AtomicU64,
    prefix: String,
}

impl Client {
    /// Connects lazily to these nodes, as the operator of `tls`.
    pub fn new(nodes: &[SocketAddr], tls: &Files) -> Result<Self> {
        let tls = tls.client_tls()?;
        let nodes = nodes
            .iter()
            .map(|address| {
                let endpoint = Endpoint::from_shared(format!("https://{address}"))?
                    .tls_config(tls.clone())?
                    .connect_timeout(Duration::from_secs(1))
                    .timeout(ATTEMPT_TIMEOUT);
                Ok(endpoint.connect_lazy())
            })
            .collect::<Result<Vec<_>>>()?;
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos());
        Ok(Self {
            nodes,
            preferred: AtomicUsize::new(0),
            timeout: RETRY_TIMEOUT,
            requests: AtomicU64::new(0),
            prefix: format!("lab-{}-{nanos:x}", std::process::id()),
        })
    }

    /// The same client with another timeout.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// A bare channel to one node (by position), for calls this client does not wrap.
    pub fn channel(&self, node: usize) -> Option<Channel> {
        self.nodes.get(node).cloned()
    }

    /// Creates or replaces a trunk.
    pub async fn put_trunk(&self, trunk: Trunk) -> Result<u64> {
        let request = PutTrunkRequest { options: self.options(), trunk: Some(trunk) };
        let answer = self
            .retry("PutTrunk", |c| {
                let request = request.clone();
                async move { RoutingClient::new(c).put_trunk(request).await }
            })
            .await?;
        Ok(answer.header.unwrap_or_default().revision)
    }

    /// Creates or replaces a route.
    pub async fn put_route(&self, route: Route) -> Result<u64> {
        let request = PutRouteRequest { options: self.options(), route: Some(route) };
        let answer = self
            .retry("PutRoute", |c| {
                let request = request.clone();
                async move { RoutingClient::new(c).put_route(request).await }
            })
            .await?;
        Ok(answer.header.unwrap_or_default().revision)
    }

    /// Stores an app; a new one needs a secret of 16 characters or more.
    pub async fn put_app(&self, app: App) -> Result<u64> {
        let request = PutAppRequest { options: self.options(), app: Some(app) };
        let answer = self
            .retry("PutApp", |c| {
                let request = request.clone();
                async move { AppsClient::new(c).put(request).await }
            })
            .await?;
        Ok(answer.header.unwrap_or_default().revision)
    }

    /// Stores a domain of recordings.
    pub async fn put_domain(&self, domain: Domain) -> Result<u64> {
        let request = PutDomainRequest { options: self.options(), domain: Some(domain) };
        let answer = self
            .retry("PutDomain", |c| {
                let request = request.clone();
                async move { AppsClient::new(c).put_domain(request).await }
            })
            .await?;
        Ok(answer.header.unwrap_or_default().revision)
    }

    /// Adds numbers to a pool of the inventory.
    pub async fn import(&self, pool: &str, e164: &[String]) -> Result<u64> {
        let request = ImportNumbersRequest {
            options: self.options(),
            pool: pool.to_owned(),
            e164: e164.to_vec(),
            ..<_>::default()
        };
        let answer = self
            .retry("Import", |c| {
                let request = request.clone();
                async move { NumbersClient::new(c).import(request).await }
            })
            .await?;
        Ok(answer.header.unwrap_or_default().revision)
    }

    /// Gives a tenant this number, or the lowest free one of a pool.
    pub async fn allocate(
        &self,
        tenant: &str,
        which: Which,
        candidates: Vec<RouteCandidate>,
    ) -> Result<(Number, u64)> {
        let request = AllocateNumberRequest {
            options: self.options(),
            tenant: tenant.to_owned(),
            which: Some(which),
            candidates,
            ..<_>::default()
        };
        let answer = self
            .retry("Allocate", |c| {
                let request = request.clone();
                async move { NumbersClient::new(c).allocate(request).await }
            })
            .await?;
        let revision = answer.header.unwrap_or_default().revision;
        Ok((answer.number.context("Allocate answered without a number")?, revision))
    }

    /// Takes a number back from its tenant.
    pub async fn release(&self, tenant: &str, e164: &str) -> Result<Number> {
        let request = ReleaseNumberRequest {
            options: self.options(),
            e164: e164.to_owned(),
            tenant: tenant.to_owned(),
            expect: None,
        };
        let answer = self
            .retry("Release", |c| {
                let request = request.clone();
                async move { NumbersClient::new(c).release(request).await }
            })
            .await?;
        answer.number.context("Release answered without a number")
    }

    pub async fn number(&self, e164: &str, consistency: ReadConsistency) -> Result<Number> {
        let request =
            GetNumberRequest { consistency: consistency.into(), e164: e164.to_owned(), read: None };
        let answer = self
            .retry("Get", |c| {
                let request = request.clone();
                async move { NumbersClient::new(c).get(request).await }
            })
            .await?;
        answer.number.context("Get answered without a number")
    }

    /// Reads one page of a pool.
    pub async fn numbers(&self, request: ListNumbersRequest) -> Result<ListNumbersResponse> {
        self.retry("List", |c| {
            let request = request.clone();
            async move { NumbersClient::new(c).list(request).await }
        })
        .await
    }

    /// All POPs and whether they are heard.
    pub async fn pops(&self) -> Result<ListPopsResponse> {
        self.retry(
            "List",
            |c| async move { PopsClient::new(c).list(ListPopsRequest::default()).await },
        )
        .await
    }

    /// What one node (by position) says about itself; asked once.
    pub async fn status(&self, node: usize) -> Result<StatusResponse> {
        let channel = self.channel(node).context("no such control node")?;
        Ok(AdminClient::new(channel).status(StatusRequest {}).await?.into_inner())
    }

    fn options(&self) -> Option<WriteOptions> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        Some(WriteOptions { request_id: format!("{}-{number}", self.prefix), ..<_>::default() })
    }

    async fn retry<T, F, Fut>(&self, what: &str, attempt: F) -> Result<T>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeout;
        loop {
            let preferred = self.preferred.load(Ordering::Relaxed);
            let Some(node) = self.nodes.get(preferred % self.nodes.len().max(1)) else {
                bail!("no control node is configured");
            };
            let status = match attempt(node.clone()).await {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) => status,
            };
            if !is_passing(status.code()) || Instant::now() >= deadline {
                return Err(status).with_context(|| format!("{what} was refused"));
            }
            self.preferred.store((preferred + 1) % self.nodes.len(), Ordering::Relaxed);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Errors that another node, or the same one later, may not have.
fn is_passing(code: Code) -> bool {
    matches!(
        code,
        Code::Aborted
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Unavailable
            | Code::Unknown
            | Code::Internal
    )
}
