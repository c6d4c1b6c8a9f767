//! Kannel, whose `fakesmsc` is the network and the customers' phones.

use std::process::Stdio;

use anyhow::{Context, Result};
use chaos::lab::desk::Desk;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStderr, ChildStdin, Command};

use super::TIMEOUT;

const CONFIG: &str = "group = core\nadmin-port = 13000\nadmin-password = secret\nadmin-interface = 127.0.0.1\n\
    smsbox-port = 13001\nsmsbox-interface = 127.0.0.1\n\n\
    group = smsc\nsmsc = fake\nsmsc-id = fake\nport = 10000\nconnect-allow-ip = 127.0.0.1\n\n\
    group = smsbox\nbearerbox-host = 127.0.0.1\nsendsms-port = 13013\nsendsms-interface = 127.0.0.1\n\n\
    group = sendsms-user\nusername = desk\npassword = secret\nmax-messages = 10\nconcatenation = true\n\n";

pub struct Kannel {
    _boxes: [Process; 2],
    _network: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStderr>>,
}

async fn wait_for_port(port: u16) -> Result<()> {
    let what = format!("Kannel listens at {port}");
    eventually(&what, TIMEOUT, async || {
        Ok(TcpStream::connect(("127.0.0.1", port)).await.ok().map(drop))
    })
    .await
}

impl Kannel {
    /// Adds the channel `sms`, and gives Kannel the group that `desk channel check` prints.
    pub async fn start(desk: &Desk) -> Result<Self> {
        desk.put("channel sms", "kannel", "secret", |text| {
            text.replace("kannel.example.com", "127.0.0.1")
        })
        .await?;
        let report = desk
            .run("channel check sms")
            .await
            .err()
            .context("the check passed without Kannel")?
            .to_string();
        let service = &report
            .get(report.find("group =").with_context(|| report.clone())?..)
            .unwrap_or_default();
        std::fs::write(desk.dir.join("kannel.conf"), format!("{CONFIG}{service}"))?;
        let start = |name: &str| {
            start_in(&desk.dir, name, &format!("/usr/sbin/{name}"), vec!["kannel.conf".into()])
        };
        let bearerbox = start("bearerbox")?;
        wait_for_port(13_000).await?;
        // A connection to the other ports would count as a box or as the network.
        eventually("bearerbox has started", TIMEOUT, async || {
            Ok(bearerbox.log_tail(100).contains("Start-up done").then_some(()))
        })
        .await?;
        let smsbox = start("smsbox")?;
        wait_for_port(13_013).await?;
        let mut command = Command::new("/usr/lib/kannel/test/fakesmsc");
        command
            .args(["-H", "127.0.0.1", "-r", "10000", "-i", "0"])
            .stdin(Stdio::piped())
            .stderr(Stdio::piped());
        let mut network =
            command.kill_on_drop(true).spawn().context("apt-get install kannel-extras")?;
        let input = network.stdin.take().context("no input")?;
        let output = BufReader::new(network.stderr.take().context("no output")?).lines();
        Ok(Self { _boxes: [bearerbox, smsbox], _network: network, input, output })
    }

    /// `content` is like `text Hello`, or `ucs2 %00H`.
    pub async fn send(&mut self, from: &str, content: &str) -> Result<()> {
        Ok(self.input.write_all(format!("{from} +12025550100 {content}\n").as_bytes()).await?)
    }

    /// Returns the next message to a phone, as `FROM TO TYPE CONTENT`.
    pub async fn receive(&mut self) -> Result<String> {
        loop {
            let line = tokio::time::timeout(TIMEOUT, self.output.next_line())
                .await??
                .context("fakesmsc has ended")?;
            if let Some((_, message)) =
                line.split_once(": <").filter(|_| line.contains("Got message"))
            {
                return Ok(message.trim_end_matches('>').to_owned());
            }
        }
    }
}
