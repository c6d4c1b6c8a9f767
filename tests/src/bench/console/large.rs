//! The pages with 200 POPs and 50,000 calls. The control nodes, the gateway and the browser are real.

use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::demo::Console;
use chaos::lab::{Mesh, Topology, bin_dir};
use chaos::peers::browser::{BrowserOptions, Engine, Page};

use super::fleet;
use super::script::{Script, call_id};
use crate::bench::Table;
use crate::bench::Target::AtMost;
use crate::console::{check_no_errors, has_loaded, open, save_screenshots, shows};

/// The console's polling interval.
const DATA_MS_MAX: f64 = 2_000.0;
/// The limit of a "good" response to input in the Core Web Vitals.
const TASK_MS_MAX: f64 = 200.0;
const RESPONSE_KB_MAX: f64 = 250.0;
/// Long enough for two refreshes.
const STAY: Duration = Duration::from_secs(5);

/// A page's name, its path, and what it shows once it has all its data.
const PAGES: [[&str; 3]; 11] = [
    ["overview", "/", r"Active calls\s+50,000.*POPs serving\s+200"],
    ["findings", "/findings", "Live, updated"],
    ["calls", "/calls", "100 calls"],
    ["live-calls", "/calls?show=live", "100 calls"],
    ["call", "/calls/CALL", "SIP ladder.*INVITE"],
    ["pops", "/pops", "200 POPs"],
    ["pop", "/pops/fra1", r"Would survive\s+\d+ of 500"],
    ["paths", "/paths", r"Live, updated.*\d ms"],
    ["paths-of-a-pop", "/paths?from=fra1", r"Live, updated.*\d ms"],
    ["trunks", "/trunks", "Live, updated.*200 trunks"],
    ["trunk", "/trunks/carrier-fra1", r"Attempts\s+[1-9]"],
];

pub(super) async fn run(table: &mut Table) -> Result<()> {
    let script = Script::record().await?;
    let mut topology = Topology::three_regions(&bin_dir()?);
    topology.pops.clear();
    let mesh = Mesh::start(&topology).await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
    let mut console = Console::start(&mesh, &[])?;
    let mut pops = fleet::start(&mesh, &topology.mesh, script).await?;
    let visits = async {
        let page = open(&browser, &console.link().await?).await?;
        shows(&page, r"POPs serving\s+200").await?;
        for row in PAGES {
            measure(&page, row, table).await?;
        }
        table.note("Scripted POPs repeat a real POP's answers: 200 POPs, 50,000 calls, no media.");
        table.note("Chromium reports no task under 50 ms; 0 means that there was none longer.");
        Ok(())
    };
    tokio::select! {
        measured = visits => measured,
        Some(ended) = pops.join_next() => ended?,
    }
}

async fn measure(page: &Page, row: [&str; 3], table: &mut Table) -> Result<()> {
    let [name, path, pattern] = row;
    let origin: String = page.eval("location.origin").await?;
    page.navigate(&(origin + &path.replace("CALL", &call_id(0)))).await?;
    has_loaded(page, pattern).await?;
    let data_ms = page.eval("performance.now()").await?;
    let is_partial: bool = page.eval("document.body.innerText.includes('did not answer')").await?;
    tokio::time::sleep(STAY).await;
    let largest = "Math.max(...performance.getEntriesByType('resource')
        .filter((request) => request.name.includes('/v1/'))
        .map((request) => request.encodedBodySize))";
    let bytes: f64 = page.eval(largest).await?;
    let task_ms = page.eval("longestTask").await?;
    save_screenshots(page, &format!("large-{name}")).await?;
    ensure!(!is_partial, "{name} lacks the answers of some POPs");
    let figure = format!("200 scripted POPs, {name}: time until it shows data");
    table.record(&figure, data_ms, AtMost(DATA_MS_MAX), "ms");
    table.record(&format!("… {name}: longest task"), task_ms, AtMost(TASK_MS_MAX), "ms");
    table.record(
        &format!("… {name}: largest response"),
        bytes / 1e3,
        AtMost(RESPONSE_KB_MAX),
        "KB",
    );
    check_no_errors(page).await
}
