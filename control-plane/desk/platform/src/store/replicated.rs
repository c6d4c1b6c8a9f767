//! Finds the primary of a replicated database through this host's own server, which is or follows it.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use sqlx::{ConnectOptions as _, Connection as _};
use url::Url;

use super::postgres::{is_postgres, options, read_text};
use super::primary::{PROBE_TIMEOUT, Primary};

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    /// This host's id.
    pub host: String,
    /// The URL of this host's PostgreSQL server, which is used instead of `database`.
    pub server: String,
    /// The certificate of the servers' CA.
    pub ca: Option<PathBuf>,
    /// A file with the certificate and key for the primary of another host.
    pub cert: Option<PathBuf>,
    /// `IP:PORT` at which this host's etcd reports its health.
    pub etcd: Option<SocketAddr>,
}

impl Replication {
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            is_postgres(&self.server),
            "replication.server must be like postgres://USER@HOST/DATABASE"
        );
        ensure!(
            self.ca.is_some() == self.cert.is_some(),
            "replication.ca and replication.cert need each other"
        );
        Ok(())
    }
}

const FIND_PRIMARY: &str = "SELECT CASE WHEN pg_is_in_recovery() \
    THEN COALESCE((SELECT sender_host || ' ' || sender_port FROM pg_stat_wal_receiver), '') \
    ELSE CAST(EXTRACT(EPOCH FROM pg_postmaster_start_time()) AS TEXT) END";

/// Returns one text from this host's server, on a new connection.
pub(crate) async fn ask_own_server(replication: &Replication, sql: &'static str) -> Result<String> {
    let ask = async {
        let mut connection = options(&replication.server)?.connect().await?;
        let text = read_text(&mut connection, sql).await;
        connection.close().await?;
        text
    };
    tokio::time::timeout(PROBE_TIMEOUT, ask).await.context("it does not answer")?
}

pub(super) async fn find(replication: &Replication) -> Result<Primary> {
    let fix = "see `meshctl desk status`, or use another host";
    let answer = ask_own_server(replication, FIND_PRIMARY).await;
    let answer = answer.with_context(|| format!("this host's database cannot be used: {fix}"))?;
    ensure!(!answer.is_empty(), "this host's database follows no primary: {fix}");
    Ok(match answer.split_once(' ') {
        Some((host, port)) => {
            Primary { url: remote_url(replication, host, port)?, started_at: String::new() }
        }
        None => Primary { url: replication.server.clone(), started_at: answer },
    })
}

fn remote_url(replication: &Replication, host: &str, port: &str) -> Result<String> {
    let own = Url::parse(&replication.server)?;
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let mut url =
        Url::parse(&format!("postgres://{}@{host}:{port}{}", own.username(), own.path()))?;
    if let Some((ca, cert)) = replication.ca.as_ref().zip(replication.cert.as_ref()) {
        let mut query = url.query_pairs_mut();
        query.append_pair("sslmode", "verify-full");
        for (name, path) in [("sslrootcert", ca), ("sslcert", cert), ("sslkey", cert)] {
            query.append_pair(name, &path.to_string_lossy());
        }
    }
    Ok(url.into())
}
