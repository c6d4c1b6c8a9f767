//! The console in Chromium, for tests and benchmarks.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chaos::peers::browser::{Browser, Page};
use serde_json::{Value, json};

/// The variable that names a directory for screenshots. Without it, none are taken.
const SCREENSHOTS: &str = "VOXMESH_SCREENSHOTS";
pub const THEMES: [&str; 2] = ["light", "dark"];
const WIDTH: u32 = 1_440;
const HEIGHT: u32 = 900;

/// Runs before the page's own code, and collects what goes wrong and what takes long.
const OBSERVER: &str = r#"
globalThis.problems = [];
globalThis.longestTask = 0;
addEventListener("securitypolicyviolation", (e) => problems.push(`${e.violatedDirective}: ${e.blockedURI}`));
addEventListener("error", (e) => problems.push(e.message ?? e.target.outerHTML), true);
addEventListener("unhandledrejection", (e) => problems.push(String(e.reason)));
console.error = console.warn = (...words) => problems.push(words.join(" "));
new PerformanceObserver((tasks) => {
  longestTask = Math.max(longestTask, ...tasks.getEntries().map((task) => task.duration));
}).observe({ type: "longtask" });
"#;

/// Opens a tab of a laptop's size, which stays visible behind other tabs.
pub async fn open(browser: &Browser, url: &str) -> Result<Page> {
    let page = open_blank(browser).await?;
    page.navigate(url).await?;
    finish_login(&page).await.map(|()| page)
}

/// Confirms a login link if the page asks, as desk's does.
pub async fn finish_login(page: &Page) -> Result<()> {
    let button = "document.querySelector('.link-login [type=submit]')";
    page.wait_for(&format!("{button} || document.querySelector('nav')"))
        .await
        .context("the login failed")?;
    page.run(&format!("{button}?.click()")).await?;
    page.wait_for("document.querySelector('nav')").await.context("the login failed")
}

pub async fn open_blank(browser: &Browser) -> Result<Page> {
    let page = browser.open("data:text/html,").await?;
    page.command("Page.enable", json!({})).await?;
    page.command("Page.addScriptToEvaluateOnNewDocument", json!({"source": OBSERVER})).await?;
    page.command("Emulation.setFocusEmulationEnabled", json!({"enabled": true})).await?;
    resize(&page, HEIGHT).await?;
    Ok(page)
}

/// Opens a blank tab that has its own cookies.
pub async fn open_private(browser: &Browser) -> Result<Page> {
    let page = browser.open_private("data:text/html,", OBSERVER).await?;
    resize(&page, HEIGHT).await.map(|()| page)
}

async fn resize(page: &Page, height: u32) -> Result<()> {
    let size = json!({"width": WIDTH, "height": height, "deviceScaleFactor": 1, "mobile": false});
    page.command("Emulation.setDeviceMetricsOverride", size).await.map(drop)
}

/// Goes to a page as the browser's Back and Forward buttons do, without a reload.
pub async fn go(page: &Page, path: &str) -> Result<()> {
    let change = format!("history.pushState(null, '', {path:?})");
    page.run(&format!("[{change}, dispatchEvent(new PopStateEvent('popstate'))]")).await
}

/// Clicks the last button or link whose text begins so.
pub async fn click(page: &Page, text: &str) -> Result<()> {
    let find = format!(
        "[...document.querySelectorAll('button, a')].findLast((it) => it.innerText.trim().startsWith({text:?}) && !it.disabled)"
    );
    page.wait_for(&format!("[{find}].some((it) => it && it.ariaDisabled !== 'true')")).await?;
    page.run(&format!("{find}.click()")).await
}

/// Waits until the visible text matches a regular expression, in which `.` also matches newlines.
pub async fn shows(page: &Page, pattern: &str) -> Result<()> {
    let matches = format!("new RegExp({}, 's').test(document.body.innerText)", json!(pattern));
    let Err(error) = page.wait_for(&matches).await else { return Ok(()) };
    let text: String =
        page.eval("location.pathname + ' says:\\n' + document.body.innerText").await?;
    Err(error.context(text))
}

/// Waits until the text matches and no part of the page is still loading.
pub async fn has_loaded(page: &Page, pattern: &str) -> Result<()> {
    shows(page, pattern).await?;
    page.wait_for("!document.querySelector('.skeleton')").await
}

/// Fails after an uncaught error, a logged one, or a violation of the content security policy.
pub async fn check_no_errors(page: &Page) -> Result<()> {
    let problems: Vec<String> = page.eval("problems").await?;
    ensure!(problems.is_empty(), "the page reported {problems:#?}");
    Ok(())
}

/// Sets the system's theme, and waits until the colours have changed.
pub async fn set_theme(page: &Page, theme: &str) -> Result<()> {
    let features = json!([{"name": "prefers-color-scheme", "value": theme}]);
    page.command("Emulation.setEmulatedMedia", json!({"features": features})).await?;
    page.wait_for(&format!("matchMedia('(prefers-color-scheme: {theme})').matches")).await?;
    page.run("new Promise((done) => requestAnimationFrame(() => setTimeout(done)))").await?;
    page.run("document.getAnimations().forEach((it) => it instanceof CSSTransition && it.finish())")
        .await
}

/// Saves the whole page as `NAME-light.png` and `NAME-dark.png`, if screenshots are wanted.
pub async fn save_screenshots(page: &Page, name: &str) -> Result<()> {
    if std::env::var_os(SCREENSHOTS).is_none() {
        return Ok(());
    }
    resize(page, page.eval("document.documentElement.scrollHeight").await?).await?;
    save_viewport(page, name).await?;
    resize(page, HEIGHT).await
}

/// Checks that these elements fit a phone's screen, and saves that as `NAME-390`, if screenshots are wanted.
pub async fn check_on_phone(page: &Page, name: &str, selector: &str) -> Result<()> {
    let size = json!({"width": 390, "height": 780, "deviceScaleFactor": 1, "mobile": false});
    page.command("Emulation.setDeviceMetricsOverride", size).await?;
    let boxes = format!(
        "[...document.querySelectorAll({selector:?})].map((it) => it.getBoundingClientRect())"
    );
    let fits = "(it) => it.width > 0 && it.right <= 390 && it.bottom <= 780";
    page.wait_for(&format!("innerWidth === 390 && {boxes}.length && {boxes}.every({fits})"))
        .await?;
    save_viewport(page, &format!("{name}-390")).await?;
    resize(page, HEIGHT).await
}

async fn save_viewport(page: &Page, name: &str) -> Result<()> {
    let Some(dir) = std::env::var_os(SCREENSHOTS).map(PathBuf::from) else { return Ok(()) };
    page.command("Page.bringToFront", json!({})).await?;
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    for theme in THEMES {
        set_theme(page, theme).await?;
        let picture = page.command("Page.captureScreenshot", json!({})).await?;
        let png = picture.get("data").and_then(Value::as_str).context("no picture")?;
        std::fs::write(dir.join(format!("{name}-{theme}.png")), STANDARD.decode(png)?)?;
    }
    page.command("Emulation.setEmulatedMedia", json!({"features": []})).await.map(drop)
}
