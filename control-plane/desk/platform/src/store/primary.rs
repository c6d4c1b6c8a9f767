//! Finds the PostgreSQL server that is writable, and says why the others cannot be used.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use sqlx::{ConnectOptions as _, Connection as _, Executor as _, Row as _};

use super::postgres::{describe, is_postgres, options};

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE: &str = "SHOW transaction_read_only; \
    SELECT CAST(EXTRACT(EPOCH FROM pg_postmaster_start_time()) AS TEXT)";
/// Each has the variable that replaces it.
const FILE_OPTIONS: [(&str, &str); 3] =
    [("sslrootcert", "PGSSLROOTCERT"), ("sslcert", "PGSSLCERT"), ("sslkey", "PGSSLKEY")];

#[derive(Clone, PartialEq)]
pub(super) struct Primary {
    pub(super) url: String,
    /// It tells the servers behind one address apart.
    pub(super) started_at: String,
}

pub(super) async fn find(urls: &[String]) -> Result<Primary> {
    let mut failures = Vec::new();
    let results = futures_util::future::join_all(urls.iter().map(|url| probe(url))).await;
    for (url, result) in urls.iter().zip(results) {
        match result {
            Ok(primary) => return Ok(primary),
            Err(error) => failures.push(format!("{}: {error}", describe(url))),
        }
    }
    Err(anyhow!("database: no server is writable: {}", failures.join("; ")))
}

/// Asks on a new connection, because an old one may lead to a server that has lost the address.
pub(super) async fn probe(url: &str) -> Result<Primary> {
    let probe = async {
        let mut connection = options(url)?.connect().await.map_err(|error| explain(url, error))?;
        let rows = connection.fetch_all(PROBE).await?;
        connection.close().await?;
        let text = |index: usize| rows.get(index).and_then(|row| row.try_get::<String, _>(0).ok());
        ensure!(text(0).as_deref() == Some("off"), "it is a standby, or read-only");
        Ok(text(1).unwrap_or_default())
    };
    let started_at = match is_postgres(url) {
        true => {
            tokio::time::timeout(PROBE_TIMEOUT, probe).await.context("it does not answer")??
        }
        false => String::new(),
    };
    Ok(Primary { url: url.to_owned(), started_at })
}

/// Adds the fix to an error of TLS. sqlx reports those as plain I/O errors, and names no file.
fn explain(url: &str, error: sqlx::Error) -> anyhow::Error {
    if let Some(problem) = find_unreadable_file(url) {
        return anyhow!("{problem}: put the file in /etc/voxmesh, and let desk's user read it");
    }
    let text = error.to_string();
    let fix = if text.contains("not valid for name") {
        "use one of the certificate's names in the URL"
    } else if text.contains("UnknownIssuer") || text.contains("BadSignature") {
        "save the certificate of the server's CA as /etc/voxmesh/database-ca.pem, \
         and add sslrootcert=/etc/voxmesh/database-ca.pem to the URL's options"
    } else if text.contains("CaUsedAsEndEntity") {
        "give the server a certificate that is not itself a CA's"
    } else {
        return error.into();
    };
    anyhow!("{text}: {fix}")
}

fn find_unreadable_file(url: &str) -> Option<String> {
    let url = url::Url::parse(url).ok()?;
    FILE_OPTIONS.iter().find_map(|(option, variable)| {
        let given = url.query_pairs().find(|(name, _)| name == option);
        let path = given.map(|(_, path)| path.into_owned()).or(std::env::var(variable).ok());
        // A variable may hold the PEM text itself.
        let path = path.filter(|path| !path.contains("-----BEGIN"))?;
        let error = std::fs::read(&path).err()?;
        Some(format!("{option}: {path} cannot be read: {error}"))
    })
}
