//! `meshctl console` as a child process.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

use crate::lab::Mesh;

const LINK_TIMEOUT: Duration = Duration::from_secs(30);

/// A running console, which ends when it is dropped.
#[derive(Debug)]
pub struct Console {
    _process: Child,
    input: ChildStdin,
    links: Lines<BufReader<ChildStdout>>,
    has_unread_link: bool,
}

impl Console {
    /// Starts it on a free port, with more `flags`.
    pub fn start(mesh: &Mesh, flags: &[&str]) -> Result<Self> {
        let mut command = mesh.meshctl_command(&["console", "--listen", "127.0.0.1:0"]);
        let log = std::fs::File::create(mesh.dir().join("log/console.log"))?;
        command.args(flags).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut process = command.spawn().context("cannot start meshctl console")?;
        let input = process.stdin.take().context("no standard input")?;
        let links = BufReader::new(process.stdout.take().context("no standard output")?).lines();
        Ok(Self { _process: process, input, links, has_unread_link: true })
    }

    /// Returns a new login link, which works once within 60 seconds.
    pub async fn link(&mut self) -> Result<String> {
        let exchange = async {
            // The link that it printed at its start may have expired.
            if std::mem::take(&mut self.has_unread_link) {
                self.links.next_line().await.ok()?;
            }
            self.input.write_all(b"\n").await.ok()?;
            self.links.next_line().await.ok()?
        };
        let link = tokio::time::timeout(LINK_TIMEOUT, exchange).await.ok().flatten();
        link.context("meshctl console printed no link; with --keep-dir, see log/console.log")
    }
}
