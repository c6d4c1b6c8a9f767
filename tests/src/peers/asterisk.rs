//! Asterisk, as `tests/tools/asterisk` unpacks it and `tests/peers/asterisk` configures it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::pki::Files;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::config::Values;

const MANAGER_PORT: u16 = 5038;
const TIMEOUT: Duration = Duration::from_secs(60);

/// An event or a response of the manager interface (AMI).
pub type Message = BTreeMap<String, String>;

/// Starts an Asterisk that only passes calls on to `next`.
pub async fn start_relay(dir: &Path, address: IpAddr, next: SocketAddr) -> Result<Process> {
    let values = Values::default().with("role", "relay").with("steered", "no");
    start(dir, values.with("address", address).with("next", next)).await
}

async fn start(dir: &Path, values: Values) -> Result<Process> {
    let home = std::env::var_os("VOXMESH_ASTERISK").map(PathBuf::from);
    let home = home.unwrap_or_else(|| crate::root().join("target/tools/asterisk"));
    let program = home.join("asterisk");
    ensure!(program.exists(), "no {}: `tests/run asterisk` gets it", program.display());
    let dir = dir.join("asterisk");
    values.with("home", home.display()).with("dir", dir.display()).write("asterisk", &dir)?;
    let args = vec!["-f".into(), "-C".into(), dir.join("asterisk.conf").display().to_string()];
    let mut process = start_in(&dir, "asterisk", &program.to_string_lossy(), args)?;
    eventually("Asterisk is ready", TIMEOUT, async || {
        process.check()?;
        Ok(std::fs::read_to_string(process.log())?.contains("Asterisk Ready").then_some(()))
    })
    .await?;
    Ok(process)
}

/// An Asterisk that is steered over its manager interface.
#[derive(Debug)]
pub struct Pbx {
    process: Process,
    manager: BufReader<TcpStream>,
    /// Messages that nobody has asked for yet.
    unread: Vec<Message>,
}

impl Pbx {
    /// Starts one with a TLS trunk to a POP.
    pub async fn start(dir: &Path, address: IpAddr, pop: SocketAddr, tls: &Files) -> Result<Self> {
        Self::start_as(dir, "pbx", address, Values::of_certificate(tls).with("next", pop)).await
    }

    /// Starts it with `pjsip-ROLE.conf`, and logs in.
    pub async fn start_as(dir: &Path, role: &str, address: IpAddr, values: Values) -> Result<Self> {
        let values = values.with("role", role).with("steered", "yes").with("address", address);
        let process = start(dir, values).await?;
        let manager = BufReader::new(TcpStream::connect((address, MANAGER_PORT)).await?);
        let mut pbx = Self { process, manager, unread: Vec::new() };
        pbx.act("Login", &[("Username", "test"), ("Secret", "test")]).await?;
        Ok(pbx)
    }

    /// Where its output goes, with each SIP message.
    pub fn log(&self) -> &Path {
        self.process.log()
    }

    /// Sends an action that must succeed, and returns its response.
    pub async fn act(&mut self, action: &str, fields: &[(&str, &str)]) -> Result<Message> {
        let fields: Vec<_> = fields.iter().map(|(k, v)| format!("{k}: {v}\r\n")).collect();
        let text = format!("Action: {action}\r\n{}\r\n", fields.concat());
        self.manager.write_all(text.as_bytes()).await?;
        let response = self.take(&|message| message.contains_key("Response")).await?;
        ensure!(response.get("Response").is_some_and(|r| r == "Success"), "{action}: {response:?}");
        Ok(response)
    }

    /// Sends a call to another extension of the dial plan.
    pub async fn redirect(&mut self, channel: &str, to: &str) -> Result<()> {
        let fields = [("Channel", channel), ("Context", "pbx"), ("Exten", to), ("Priority", "1")];
        self.act("Redirect", &fields).await.map(drop)
    }

    /// Waits for the next event of this name.
    pub async fn event(&mut self, name: &str) -> Result<Message> {
        let event = self.take(&|message| message.get("Event").is_some_and(|e| e == name)).await;
        event.with_context(|| format!("no event {name} at Asterisk"))
    }

    async fn take(&mut self, wanted: &dyn Fn(&Message) -> bool) -> Result<Message> {
        loop {
            if let Some(at) = self.unread.iter().position(wanted) {
                return Ok(self.unread.remove(at));
            }
            let message = tokio::time::timeout(TIMEOUT, self.read()).await??;
            self.unread.push(message);
        }
    }

    async fn read(&mut self) -> Result<Message> {
        let mut message = Message::new();
        loop {
            let mut line = String::new();
            ensure!(self.manager.read_line(&mut line).await? > 0, "Asterisk has gone");
            if line.trim().is_empty() {
                return Ok(message);
            }
            message.extend(line.split_once(':').map(|(k, v)| (k.to_owned(), v.trim().to_owned())));
        }
    }
}
