//! Keeps the CA key in a separate process without network access.
//!
//! A control node sends one [`SigningRequest`] per connection, as JSON over a Unix socket. An intruder on the node can
//! request certificates, each of which the signer logs, but cannot steal the key.

use std::io::{self, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use proto::identity::Identity;
use rustix::fs::Mode;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Authority, BACKDATE, VerifiedCsr};
use crate::clock::wall_ms;

/// An order and its answer are far smaller.
const MESSAGE_BYTES_MAX: u64 = 128 * 1024;
/// One exchange may take this long.
const SIGNER_TIMEOUT: Duration = Duration::from_secs(5);
/// `[ca] days` can be no more than this.
const DAYS_MAX: u32 = 825;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SigningRequest {
    /// The identity is a URI.
    pub identity: String,
    /// The request is PKCS #10 in DER.
    pub csr: Vec<u8>,
    pub days: u32,
    /// Revocations are held against this time, and a renewal keeps it.
    pub first_issued_ms: u64,
}

pub enum Signer {
    Here(Box<Authority>),
    /// The process at this socket signs.
    At(PathBuf),
}

impl Signer {
    /// Returns the certificate, as PEM.
    pub async fn sign(&self, order: &SigningRequest) -> anyhow::Result<String> {
        match self {
            Self::Here(authority) => fulfil(authority, order),
            Self::At(socket) => {
                let answer =
                    tokio::time::timeout(SIGNER_TIMEOUT, send_request(socket, order)).await;
                let answer = answer.map_err(io::Error::from).flatten();
                let silent = || format!("the signer at {} does not answer", socket.display());
                answer.with_context(silent)?.map_err(anyhow::Error::msg)
            }
        }
    }
}

async fn send_request(socket: &Path, order: &SigningRequest) -> io::Result<Result<String, String>> {
    let mut stream = tokio::net::UnixStream::connect(socket).await?;
    stream.write_all(&serde_json::to_vec(order)?).await?;
    stream.shutdown().await?;
    let mut answer = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut answer).await?;
    Ok(serde_json::from_slice(&answer)?)
}

fn fulfil(authority: &Authority, order: &SigningRequest) -> anyhow::Result<String> {
    let SigningRequest { identity, csr, days, first_issued_ms } = order;
    let identity = Identity::parse_uri(identity)?;
    ensure!(identity.mesh == authority.mesh(), "its key belongs to mesh {}", authority.mesh());
    ensure!(*days <= DAYS_MAX, "certificates can be valid for at most {DAYS_MAX} days");
    // No revocation would reach a certificate that is dated far ahead.
    let first_issued_ms = (wall_ms() + BACKDATE.as_secs() * 1_000).min(*first_issued_ms);
    Ok(authority.sign(&identity, &VerifiedCsr::read(csr)?, *days, first_issued_ms)?)
}

/// Signs with `ca.pem` and `ca.key` of `dir` for this process's user and group, until it is ended.
pub fn serve(dir: &Path, socket: &Path) -> anyhow::Result<std::convert::Infallible> {
    // This keeps the key out of core dumps and away from debuggers.
    nix::sys::prctl::set_dumpable(false)?;
    let authority = Authority::load(&dir.join("ca.pem"), &dir.join("ca.key"))?;
    let is_socket = socket.symlink_metadata().is_ok_and(|found| found.file_type().is_socket());
    if is_socket && UnixStream::connect(socket).is_err() {
        std::fs::remove_file(socket)?;
    }
    rustix::process::umask(Mode::RWXO);
    let listener = UnixListener::bind(socket).with_context(|| {
        format!(
            "--socket {}: choose an unused path in a directory that this user can write",
            socket.display()
        )
    })?;
    tracing::info!(mesh = authority.mesh(), socket = %socket.display(), "signer started");
    loop {
        if let Err(error) = answer(&authority, &listener.accept()?.0) {
            tracing::warn!(%error, "cannot answer a signing request");
        }
    }
}

fn answer(authority: &Authority, stream: &UnixStream) -> io::Result<()> {
    stream.set_read_timeout(Some(SIGNER_TIMEOUT))?;
    stream.set_write_timeout(Some(SIGNER_TIMEOUT))?;
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes)?;
    let order: SigningRequest = serde_json::from_slice(&bytes)?;
    let signed =
        fulfil(authority, &order).map_err(|why| format!("the signer rejected the request: {why}"));
    tracing::info!(
        identity = order.identity,
        days = order.days,
        signed = signed.is_ok(),
        "signing request"
    );
    Ok(serde_json::to_writer(stream, &signed)?)
}
