//! Debian's PostgreSQL on loopback, in a temporary directory.

use std::net::TcpListener;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::process::{Signal, signal_tree};
use crate::wait::eventually;

const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// A server, which ends when this is dropped.
#[derive(Debug)]
pub struct Postgres {
    pub url: String,
    pub port: u16,
    pid: i32,
    _script: Child,
}

impl Postgres {
    pub async fn start() -> Result<Self> {
        Self::launch(None).await
    }

    /// Starts a standby, without which this server then commits nothing.
    pub async fn add_standby(&self) -> Result<Self> {
        let standby = Self::launch(Some(self.port)).await?;
        self.query("ALTER SYSTEM SET synchronous_standby_names = '*'").await?;
        self.query("SELECT pg_reload_conf()").await?;
        eventually("the standby is synchronous", SYNC_TIMEOUT, async || {
            let state = self.query("SELECT sync_state FROM pg_stat_replication").await?;
            Ok((state == "sync").then_some(()))
        })
        .await?;
        Ok(standby)
    }

    async fn launch(primary: Option<u16>) -> Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, include_str!("postgres.sh"))?;
        // In a session of its own, the script outlasts a killed parent and cleans up.
        let mut command = Command::new("setsid");
        command.arg("bash").arg(file.path());
        command.args([port].into_iter().chain(primary).map(|port| port.to_string()));
        let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(script.stdout.take().context("no output")?).lines();
        let pid = lines.next_line().await?.context("PostgreSQL did not start")?.parse()?;
        let url = format!("postgres://desk@127.0.0.1:{port}/postgres");
        Ok(Self { url, port, pid, _script: script })
    }

    /// Gives it a certificate for 127.0.0.1 and db.example.com, and returns that of its CA.
    pub async fn enable_tls(&self) -> Result<String> {
        let new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc";
        let commands = format!(
            "{new} -subj /CN=ca -keyout ca.key -out ca.crt && \
             {new} -subj /CN=db -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:db.example.com"
        );
        // The server must own its key.
        self.query(&format!("COPY (SELECT WHERE false) TO PROGRAM '{commands}'")).await?;
        self.query("ALTER SYSTEM SET ssl = on").await?;
        self.query("SELECT pg_reload_conf()").await?;
        eventually("the server offers TLS", SYNC_TIMEOUT, async || {
            Ok((self.query("SHOW ssl").await? == "on").then_some(()))
        })
        .await?;
        self.query("SELECT pg_read_file('ca.crt')").await
    }

    /// Makes it stop answering without an error, as in a lost region.
    pub fn freeze(&self) {
        signal_tree(self.pid, Signal::STOP);
    }

    /// Returns a line for each row, with `|` between its cells.
    pub async fn query(&self, sql: &str) -> Result<String> {
        let output = Command::new("psql").args([&self.url, "-XAtc", sql]).output().await?;
        ensure!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}
