//! What the console costs a browser to load, and a POP to serve.

use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::demo::Console;
use chaos::lab::Node;
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, sleep_until};

use crate::bench::Target::{AtMost, Informational};
use crate::bench::{Figure, Table};
use crate::console::{go, has_loaded, open};
use crate::scene::Scene;

const COLD_STARTS: usize = 3;
const TABS: usize = 10;
/// The console's slowest poll of the POPs. The tabs are opened over this period.
const SLOW_POLL: Duration = Duration::from_secs(10);
const WINDOW: Duration = Duration::from_secs(30);
/// A window may or may not include one more round of a page's two polls.
const EDGE_QUESTIONS: f64 = 2.0;
const ASKED: &str = r#"control_pop_questions_total{result="asked"}"#;

async fn chromium(scene: &Scene) -> Result<Browser> {
    BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await
}

pub(super) async fn first_visit(table: &mut Table) -> Result<()> {
    let scene = Scene::start().await?;
    let mut console = Console::start(&scene.mesh, &[])?;
    let mut bytes = 0_f64;
    let mut paint = 0_f64;
    let mut data = 0_f64;
    for _ in 0..COLD_STARTS {
        let browser = chromium(&scene).await?;
        let page = open(&browser, &console.link().await?).await?;
        has_loaded(&page, "Frankfurt").await?;
        data = data.max(page.eval("performance.now()").await?);
        let painted = "performance.getEntriesByName('first-contentful-paint')[0].startTime";
        page.wait_for(painted).await?;
        paint = paint.max(page.eval(painted).await?);
        bytes = bundle_bytes(&page).await?;
    }
    table.record("bundle as served, gzipped", bytes / 1e3, AtMost(110.0), "KB");
    table.record("first contentful paint, slowest of 3 new browsers", paint, AtMost(1_000.0), "ms");
    table.record("… until the overview shows data", data, Informational, "ms");
    Ok(())
}

/// Adds up the bodies of all that the page has loaded, apart from data.
async fn bundle_bytes(page: &Page) -> Result<f64> {
    let files = "Object.fromEntries(performance.getEntries()
        .filter((entry) => entry.encodedBodySize)
        .map((entry) => [new URL(entry.name).pathname, entry.encodedBodySize])
        .filter(([path]) => !/^.(v1|auth|lab)/.test(path)))";
    page.wait_for(&format!(
        "['/', '/console.js', '/console.css', '/world.svg'].every((path) => {files}[path])"
    ))
    .await?;
    let sizes: Vec<f64> = page.eval(&format!("Object.values({files})")).await?;
    Ok(sizes.iter().sum())
}

pub(super) async fn tabs(table: &mut Table) -> Result<()> {
    let scene = Scene::start().await?;
    let mut console = Console::start(&scene.mesh, &[])?;
    let browser = chromium(&scene).await?;
    for (name, path) in [("overview", "/"), ("live calls", "/calls?show=live")] {
        let mut tabs = Vec::new();
        let mut questions = [0.0; 2];
        for (count, asked) in [1, TABS].into_iter().zip(&mut questions) {
            while tabs.len() < count {
                let next = Instant::now() + SLOW_POLL / u32::try_from(TABS)?;
                let page = open(&browser, &console.link().await?).await?;
                go(&page, path).await?;
                has_loaded(&page, "Live, updated").await?;
                tabs.push(page);
                sleep_until(next).await;
            }
            *asked = questions_per_pop(&scene, &tabs).await?;
        }
        let [one, ten] = questions;
        table.add(Figure {
            name: format!("{name}: questions to a POP in 30 s from ten tabs (peer: one tab)"),
            peer: Some(one),
            ours: ten,
            target: AtMost(one + EDGE_QUESTIONS),
            unit: "",
        });
        try_join_all(tabs.into_iter().map(Page::close)).await?;
    }
    table.note("The bound allows two questions for polls at the edges of the 30 s.");
    Ok(())
}

async fn questions_per_pop(scene: &Scene, tabs: &[Page]) -> Result<f64> {
    let asked = async || {
        let nodes = [1, 2, 3].map(Node::Control);
        let counts = try_join_all(nodes.iter().map(|node| scene.metric(node, ASKED))).await?;
        anyhow::Ok(counts.iter().sum::<f64>())
    };
    try_join_all(tabs.iter().map(|tab| tab.run("performance.clearResourceTimings()"))).await?;
    let before = asked().await?;
    sleep(WINDOW).await;
    let questions = asked().await? - before;
    for tab in tabs {
        let polls: u32 = tab.eval("performance.getEntriesByType('resource').length").await?;
        ensure!(polls >= 10 && questions > 0.0, "a tab sent only {polls} requests");
    }
    Ok(questions / f64::from(u32::try_from(scene.mesh.sites().len())?))
}
