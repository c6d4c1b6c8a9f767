//! Headless Chromium and Firefox. A [`Page`] is any tab; the test page, which is built from
//! pop-node/web/test/page, holds any number of [`Phone`]s.

mod launch;
mod page;
mod phone;
mod remote;
mod site;

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tempfile::TempDir;

pub use self::page::Page;
pub use self::phone::{CallState, Hearing, Library, Phone, PhoneOptions, PhoneState, Tone};
use self::remote::Remote;
use self::site::Site;
use crate::process::{Process, Signal, signal_tree};
use crate::wait::eventually;

const START_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Chromium,
    Firefox,
}

impl Engine {
    /// Returns the name of the program and of its Debian package.
    pub const fn program(self) -> &'static str {
        match self {
            Self::Chromium => "chromium",
            Self::Firefox => "firefox-esr",
        }
    }
}

#[derive(Debug, Clone)]
pub struct BrowserOptions<'a> {
    pub engine: Engine,
    /// A network namespace of `ip netns`, with its loopback interface up.
    pub namespace: Option<&'a str>,
    /// Certificates of servers to trust, not of their authority. Given any, Firefox trusts all.
    pub certificates: &'a [&'a Path],
    /// A WAV file that Chromium plays in a loop as its microphone, for pages other than the test
    /// page. It passes the noise filter, which weakens a steady tone.
    pub microphone: Option<&'a Path>,
    /// Lets Firefox look up host names. Use it only where there is no route to the internet.
    pub resolves_names: bool,
}

impl BrowserOptions<'_> {
    pub fn new(engine: Engine) -> Self {
        Self { engine, namespace: None, certificates: &[], microphone: None, resolves_names: false }
    }

    /// Starts the browser with a fresh profile, in a new directory below `dir`.
    pub async fn start(&self, dir: &Path) -> Result<Browser> {
        let dir = TempDir::with_prefix_in(self.engine.program(), dir)?;
        let site = Site::start(self.namespace)?;
        let mut process = ProcessTree(launch::start(self, dir.path())?);
        let mut url = eventually("the browser listens", START_TIMEOUT, async || {
            process.0.check()?;
            let log = std::fs::read_to_string(process.0.log())?;
            let line = log.split_once(" listening on ").and_then(|(_, rest)| rest.split_once('\n'));
            Ok(line.map(|(url, _)| url.to_owned()))
        })
        .await?;
        if self.engine == Engine::Firefox {
            url += "/session";
        }
        let address = url.split('/').nth(2).with_context(|| format!("{url} is no URL"))?;
        let stream = launch::open_in(self.namespace, || TcpStream::connect(address))?;
        let remote = Arc::new(Remote::new(&url, stream).await?);
        if self.engine == Engine::Firefox {
            let wanted = json!({"acceptInsecureCerts": !self.certificates.is_empty()});
            let params = json!({"capabilities": {"alwaysMatch": wanted}});
            remote.send(None, "session.new", params).await?;
        }
        Ok(Browser { engine: self.engine, remote, site, process, _dir: dir })
    }
}

#[derive(Debug)]
struct ProcessTree(Process);

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if self.0.ended().is_none() {
            signal_tree(self.0.pid().cast_signed(), Signal::KILL);
        }
    }
}

/// A running browser, which is killed with all its processes when dropped.
#[derive(Debug)]
pub struct Browser {
    engine: Engine,
    remote: Arc<Remote>,
    site: Site,
    process: ProcessTree,
    _dir: TempDir,
}

impl Browser {
    /// Opens a new tab in front of the others.
    pub async fn open(&self, url: &str) -> Result<Page> {
        let page = Page::new(self.engine, self.remote.clone(), json!({})).await?;
        page.navigate(url).await?;
        Ok(page)
    }

    /// Opens a tab of Chromium that has its own cookies, stays visible, and runs `script` before each document.
    pub async fn open_private(&self, url: &str, script: &str) -> Result<Page> {
        let context = self.remote.send(None, "Target.createBrowserContext", json!({})).await?;
        let page = Page::new(self.engine, self.remote.clone(), context).await?;
        page.command("Page.enable", json!({})).await?;
        page.command("Page.addScriptToEvaluateOnNewDocument", json!({"source": script})).await?;
        page.command("Emulation.setFocusEmulationEnabled", json!({"enabled": true})).await?;
        page.navigate(url).await?;
        Ok(page)
    }

    pub async fn open_test_page(&self) -> Result<Page> {
        site::directory()?;
        let page = self.open(&self.site.url).await?;
        page.wait_for("globalThis.lab").await.with_context(|| self.process.0.log_tail(12))?;
        Ok(page)
    }
}
