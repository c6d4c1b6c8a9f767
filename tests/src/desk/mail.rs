//! The Dovecot and Postfix of `tests/tools/mail`, and a customer's mail program.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::TIMEOUT;

pub struct MailServer {
    _process: Process,
    dir: TempDir,
}

impl MailServer {
    /// Also makes `desk` trust the server.
    pub async fn start(desk: &mut Desk) -> Result<Self> {
        let server = Self::start_alone().await?;
        desk.environment.push(format!("SSL_CERT_FILE={}", server.ca().display()));
        Ok(server)
    }

    pub async fn start_alone() -> Result<Self> {
        let dir = tempfile::tempdir_in("/tmp")?;
        std::fs::set_permissions(&dir, PermissionsExt::from_mode(0o755))?;
        let script = crate::root().join("tests/tools/mail").display().to_string();
        let mut process = start_in(dir.path(), "mail", &script, vec![".".into()])?;
        eventually("Dovecot and Postfix listen", TIMEOUT, async || {
            process.check()?;
            Ok(dir.path().join("ready").exists().then_some(()))
        })
        .await?;
        Ok(Self { _process: process, dir })
    }

    /// Returns the root of its certificate, which is for 127.0.0.1 and mail.example.com.
    pub fn ca(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    /// Returns the preset of the channel with this server, and with further keys.
    pub fn configure(preset: &str, keys: &str) -> String {
        format!("{keys}\n{}", preset.replace("//mail.example.com", "//127.0.0.1"))
    }

    /// Replaces the recipients that desk cannot send to, each a line such as `a@example.org 550 Unknown`.
    pub fn refuse(&self, lines: &str) -> Result<()> {
        let next = self.dir.path().join("etc/refused.next");
        std::fs::write(&next, lines)?;
        // Postfix waits while a table is new.
        std::fs::File::open(&next)?.set_modified(SystemTime::UNIX_EPOCH)?;
        Ok(std::fs::rename(&next, next.with_extension(""))?)
    }

    /// `user` is `support`, or `all` for the customers.
    pub fn maildir(&self, user: &str) -> PathBuf {
        self.dir.path().join("mail").join(user)
    }

    /// Sends to support@example.com, from the address in the first line, which is `From:`.
    pub async fn send(&self, text: &str) -> Result<()> {
        let from =
            text.lines().next().and_then(|line| line.rsplit(' ').next()).context("no sender")?;
        let (reader, mut writer) = TcpStream::connect("127.0.0.1:25").await?.into_split();
        let mut replies = BufReader::new(reader).lines();
        let sender = format!("MAIL FROM:{from}\r\n");
        let data = format!("{}\r\n.\r\n", text.replace('\n', "\r\n"));
        for command in [
            "",
            "HELO example.org\r\n",
            &sender,
            "RCPT TO:support@example.com\r\n",
            "DATA\r\n",
            &data,
        ] {
            writer.write_all(command.as_bytes()).await?;
            let reply = replies.next_line().await?.unwrap_or_default();
            ensure!(reply.starts_with(['2', '3']), "Postfix answered {reply}");
        }
        Ok(())
    }

    /// Returns the files of a Maildir, the oldest first.
    pub fn files(&self, user: &str) -> Vec<PathBuf> {
        let folders = ["new", "cur"].map(|folder| self.maildir(user).join(folder));
        let entries =
            folders.iter().flat_map(|folder| folder.read_dir().into_iter().flatten().flatten());
        let mut files = Vec::from_iter(entries.map(|entry| entry.path()));
        files.sort_by_key(|file| file.metadata().and_then(|found| found.modified()).ok());
        files
    }

    pub fn read_delivered(&self, part: &str) -> Vec<String> {
        let texts =
            self.files("all").into_iter().filter_map(|file| std::fs::read_to_string(file).ok());
        texts.filter(|text| text.contains(part)).collect()
    }

    /// Waits until customers have so many mails with a text, and returns one for each recipient.
    pub async fn wait_for_copies(
        &self,
        part: &str,
        count: usize,
    ) -> Result<BTreeMap<String, String>> {
        let what = format!("customers get {part:?} {count} times");
        let texts = eventually(&what, TIMEOUT, async || {
            Ok(Some(self.read_delivered(part)).filter(|texts| texts.len() >= count))
        });
        let with_recipient = |text: String| {
            let recipient = text.lines().find_map(|line| line.strip_prefix("Delivered-To: "));
            Ok((recipient.context("Postfix has named no recipient")?.to_owned(), text))
        };
        texts.await?.into_iter().map(with_recipient).collect()
    }

    /// Waits for a mail to a customer that has a text, and returns it.
    pub async fn wait_for(&self, part: &str) -> Result<String> {
        eventually(&format!("a customer gets {part:?}"), TIMEOUT, async || {
            Ok(self.read_delivered(part).into_iter().next())
        })
        .await
    }
}
