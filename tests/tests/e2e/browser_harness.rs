//! The browser harness by itself: tests with browsers can be believed only if it measures right.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use chaos::lab::pki::{Authority, Files};
use chaos::lab::process::{Process, start_in};
use chaos::peers::browser::{BrowserOptions, Engine, Phone};
use chaos::peers::{eventually, tone, write_wav};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A network namespace that has only loopback and one interface that leads nowhere.
struct Namespace(String);

impl Namespace {
    fn new(engine: Engine) -> Result<Self> {
        let namespace = Self(format!("{}-{}", engine.program(), std::process::id()));
        let script = "ip netns add $0; ip -n $0 link set lo up
            ip -n $0 link add near up type veth peer name far; ip -n $0 link set far up
            ip -n $0 address add 192.0.2.1/24 dev near; ip -n $0 route add default via 192.0.2.2";
        ensure!(Command::new("sh").args(["-ec", script, &namespace.0]).status()?.success());
        Ok(namespace)
    }

    async fn serve_https(&self, dir: &Path, files: &Files) -> Result<Process> {
        let command = format!(
            "netns exec {} openssl s_server -www -accept 127.0.0.1:443 -cert {} -key {}",
            self.0,
            files.cert.display(),
            files.key.display()
        );
        let server = start_in(dir, "https", "ip", command.split(' ').map(Into::into).collect())?;
        let is_ready = async || Ok(server.log_tail(5).contains("ACCEPT").then_some(()));
        eventually("openssl listens", TIMEOUT, is_ready).await?;
        Ok(server)
    }

    fn is_empty(&self) -> Result<bool> {
        Ok(Command::new("ip").args(["netns", "pids", &self.0]).output()?.stdout.is_empty())
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _gone = Command::new("ip").args(["netns", "delete", &self.0]).status();
    }
}

async fn tones_and_gaps_are_measured(engine: Engine) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let namespace = Namespace::new(engine)?;
    let files = Authority::new("lab", dir.path())?.issue_for_hosts("site", &["127.0.0.1"])?;
    let sound = dir.path().join("microphone.wav");
    write_wav(&sound, 48_000, tone(700, 48_000).repeat(10))?;
    let options = BrowserOptions {
        engine,
        namespace: Some(&namespace.0),
        certificates: &[files.cert.as_path()],
        microphone: (engine == Engine::Chromium).then_some(sound.as_path()),
    };
    let browser = options.start(dir.path()).await?;
    let page = browser.open_test_page().await?;
    page.run("lab.loop('high', 12000)").await?;
    page.run("globalThis.track = await lab.loop('low', 440)").await?;
    let high = Phone::named(&page, "high").wait_for_tone(12_000).await?;
    assert_eq!(high.codec.as_deref(), Some("audio/opus"));
    assert!(high.ssrcs.len() == 1 && !high.hears(440), "{high:?}");

    let low = Phone::named(&page, "low");
    low.wait_for_hearing(|low| low.hears(440) && (-18.0..-12.0).contains(&low.level_db)).await?;
    page.run("track.enabled = false").await?;
    low.wait_for_hearing(|low| low.level_db < -60.0 && !low.hears(440)).await?;
    let silent_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    page.run("track.enabled = true").await?;
    let heard = low.wait_for_tone(440).await?;
    let last = heard.periods(440).last().expect("a period");
    assert!(heard.periods(440).count() > 1 && last.began_ms + 100 > silent_ms, "{heard:?}");

    if options.microphone.is_some() {
        page.run("lab.loop('microphone')").await?;
        Phone::named(&page, "microphone").wait_for_tone(700).await?;
    }

    let error = page.run("Promise.reject(new Error('on purpose'))").await.expect_err("a rejection");
    assert!(error.to_string().contains("on purpose"), "{error}");
    page.reload().await?;
    assert!(page.eval::<bool>("globalThis.track === undefined").await?);
    let picture = dir.path().join("page.png");
    page.screenshot(&picture).await?;
    assert!(std::fs::read(picture)?.starts_with(b"\x89PNG"));

    let server = namespace.serve_https(dir.path(), &files).await?;
    let site = browser.open("https://127.0.0.1/").await?;
    site.wait_for("document.body.innerText.includes('s_server')").await?;
    site.close().await?;

    drop(server);
    drop(browser);
    let is_gone = async || Ok(namespace.is_empty()?.then_some(()));
    eventually("all processes end", TIMEOUT, is_gone).await
}

#[test]
fn chromium_measures_tones_and_gaps() {
    crate::run(tones_and_gaps_are_measured(Engine::Chromium));
}

#[test]
fn firefox_measures_tones_and_gaps() {
    crate::run(tones_and_gaps_are_measured(Engine::Firefox));
}
