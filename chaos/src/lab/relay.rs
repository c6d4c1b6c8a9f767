//! A TCP relay in front of an HTTP server. It can hold responses back, so that a fault comes after the server has
//! acted and before its client knows.
//!
//! Like a load balancer, it lets a new connection wait while the server restarts.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::wait::eventually;

const HOLD_TIMEOUT: Duration = Duration::from_secs(20);
const RECORDED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Pass,
    Hold,
    /// Like `Pass`, after closing the connections that were held.
    Discard,
}

#[derive(Debug, Default)]
struct Record {
    held: usize,
    /// What clients have sent in watched requests.
    requests: String,
}

#[derive(Debug)]
struct Shared {
    server: SocketAddr,
    watched: &'static [&'static str],
    mode: watch::Sender<Mode>,
    record: Mutex<Record>,
}

/// Relays until it is dropped.
#[derive(Debug)]
pub struct Relay {
    pub address: SocketAddr,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Relay {
    /// `watched` has the beginnings of the requests whose responses can be held, like `POST /refunds`.
    pub async fn start(
        listen: SocketAddr,
        server: SocketAddr,
        watched: &'static [&'static str],
    ) -> Result<Self> {
        let listener = TcpListener::bind(listen).await?;
        let address = listener.local_addr()?;
        let mode = watch::Sender::new(Mode::Pass);
        let shared = Arc::new(Shared { server, watched, mode, record: Mutex::default() });
        let served = shared.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(served.clone().relay(client));
            }
        });
        Ok(Self { address, shared, task })
    }

    pub fn hold(&self) {
        self.shared.record().held = 0;
        self.shared.mode.send_replace(Mode::Hold);
    }

    /// Waits until so many responses are held.
    pub async fn await_held(&self, count: usize) -> Result<()> {
        let what = format!("{count} responses of {} are held", self.shared.server);
        let has_all = async || Ok((self.shared.record().held >= count).then_some(()));
        eventually(&what, HOLD_TIMEOUT, has_all).await
    }

    pub fn release(&self) {
        self.shared.mode.send_replace(Mode::Pass);
    }

    /// Loses the held responses, as the server's death would.
    pub fn discard(&self) {
        self.shared.mode.send_replace(Mode::Discard);
    }

    /// Returns the watched requests since the last time.
    pub fn take_requests(&self) -> String {
        std::mem::take(&mut self.shared.record().requests)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connect(&self) -> TcpStream {
        loop {
            match TcpStream::connect(self.server).await {
                Ok(server) => return server,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    async fn relay(self: Arc<Self>, mut client: TcpStream) -> Result<()> {
        let mut server = tokio::time::timeout(HOLD_TIMEOUT, self.connect()).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut mode = self.mode.subscribe();
        let mut is_watched = false;
        loop {
            let mut request = Vec::with_capacity(16 << 10);
            let mut response = Vec::with_capacity(16 << 10);
            let read = tokio::select! {
                read = client.read_buf(&mut request) => read?,
                read = server.read_buf(&mut response) => read?,
            };
            if read == 0 {
                return Ok(());
            }
            is_watched |= self.watched.iter().any(|it| request.starts_with(it.as_bytes()));
            if is_watched && self.record().requests.len() < RECORDED_BYTES_MAX {
                self.record().requests += &String::from_utf8_lossy(&request);
            }
            server.write_all(&request).await?;
            let is_watched_response = !response.is_empty() && std::mem::take(&mut is_watched);
            if is_watched_response && *mode.borrow() == Mode::Hold {
                self.record().held += 1;
                if *mode.wait_for(|mode| *mode != Mode::Hold).await? == Mode::Discard {
                    return Ok(());
                }
            }
            client.write_all(&response).await?;
        }
    }
}
