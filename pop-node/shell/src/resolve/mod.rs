//! Names of trunks to addresses (RFC 3263): `locate` decides which queries to make, and `records`
//! makes them.
//!
//! Addresses written as numbers never come here late: they are answered at once. At most [`QUERIES_MAX`]
//! queries run at a time.

mod locate;
mod records;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hickory_resolver::TokioResolver;
use hickory_resolver::net::NetError;
use pop_core::pop::ResolveError;
use pop_sip::sip::Transport;
use tokio::sync::{OnceCell, Semaphore, mpsc};

use self::records::{Records, TIMEOUTS};
use crate::drops::{Drops, Reason};

const QUERIES_MAX: usize = 256;

#[derive(Debug, Clone)]
pub struct Query {
    /// The answer repeats this number.
    pub number: u64,
    /// A name, or an address.
    pub host: String,
    /// With 0 the port comes from NAPTR and SRV, or is the transport's own.
    pub port: u16,
    /// The SRV name depends on this.
    pub transport: Transport,
}

/// An answer has the best address first.
#[derive(Debug)]
pub struct Answer {
    pub number: u64,
    pub result: Result<Vec<SocketAddr>, ResolveError>,
}

/// A resolver that uses the system's name servers.
#[derive(Clone)]
pub struct Resolver {
    system: Arc<OnceCell<Records>>,
    queries: Arc<Semaphore>,
    answers: mpsc::Sender<Answer>,
    drops: Drops,
}

impl Resolver {
    /// Reads the system's settings at the first name, not before.
    pub fn new(answers: mpsc::Sender<Answer>, drops: Drops) -> Self {
        let queries = Arc::new(Semaphore::new(QUERIES_MAX));
        Self { system: Arc::default(), queries, answers, drops }
    }

    /// Returns the answer of an address written as numbers, at once.
    pub fn literal(query: &Query) -> Option<Answer> {
        let host = query.host.trim_start_matches('[').trim_end_matches(']');
        let address: IpAddr = host.parse().ok()?;
        let port = if query.port == 0 { query.transport.default_port() } else { query.port };
        Some(Answer { number: query.number, result: Ok(vec![SocketAddr::new(address, port)]) })
    }

    /// Asks; the answer comes over the channel. Returns `None` if one was taken on, else the refusal.
    pub fn ask(&self, query: Query) -> Option<Answer> {
        let Ok(permit) = self.queries.clone().try_acquire_owned() else {
            self.drops.count(Reason::ResolverBusy);
            return Some(Answer { number: query.number, result: Err(ResolveError::Timeout) });
        };
        let this = self.clone();
        tokio::spawn(async move {
            let result = this.look_up(&query).await;
            drop(permit);
            // Nobody listens any more: the process is ending.
            let _ = this.answers.send(Answer { number: query.number, result }).await;
        });
        None
    }

    async fn look_up(&self, query: &Query) -> Result<Vec<SocketAddr>, ResolveError> {
        let system = self.system.get_or_try_init(build).await.map_err(|error| {
            tracing::error!(%error, "cannot use the system's DNS resolver settings");
            ResolveError::Timeout
        })?;
        locate::locate(system, query).await
    }
}

async fn build() -> Result<Records, NetError> {
    // This reads a file or two, once.
    Ok(Records::new(TokioResolver::builder_tokio()?.build()?, TIMEOUTS))
}
