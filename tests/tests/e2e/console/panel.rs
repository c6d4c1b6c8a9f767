//! The chaos panel on the demo's mesh, in Chromium.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::demo::{Console, Sandbox};
use chaos::lab::{Mesh, Topology, admin, bin_dir};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use chaos::wan::Profile;
use serde_json::{Value, json};
use tests::console::{save_screenshots, shows};
use tokio::io::{AsyncBufReadExt, BufReader};

const TIMEOUT: Duration = Duration::from_secs(90);
/// One call for each of the demo's flows.
const CALLS: u16 = 7;
const CALLS_AT_FRA1: usize = 5;

/// A second session at the console, for requests that its pages do not make.
struct Api {
    page: Page,
    token: String,
}

impl Api {
    async fn log_in(page: Page, console: &mut Console) -> Result<Self> {
        let link = console.link().await?;
        let (_, secret) = link.split_once("#login=").context("no secret")?;
        let mut api = Self { page, token: String::new() };
        for (path, body) in [("/lab", None), ("/lab/restore", Some(json!({})))] {
            assert_eq!(api.request(path, body).await?.0, 401, "{path} without a session");
        }
        let session = api.post("/auth/session", json!({"secret": secret})).await?;
        api.token = session["token"].as_str().context("no token")?.to_owned();
        Ok(api)
    }

    async fn request(&self, path: &str, body: Option<Value>) -> Result<(u16, Value)> {
        let options = json!({
            "method": if body.is_some() { "POST" } else { "GET" },
            "headers": {
                "Authorization": format!("Bearer {}", self.token),
                "Content-Type": "application/json",
            },
            "body": body.map(|body| body.to_string()),
        });
        let fetch =
            format!("fetch({path:?}, {options}).then(async (r) => [r.status, await r.json()])");
        self.page.eval(&fetch).await
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value> {
        let (status, response) = self.request(path, Some(body)).await?;
        ensure!(status == 200, "{path}: {status} {response}");
        Ok(response)
    }

    async fn refuses(&self, fault: Value, words: &str) -> Result<()> {
        let (status, problem) = self.request("/lab/faults", Some(fault)).await?;
        let detail = problem["detail"].as_str().unwrap_or_default();
        ensure!(status == 400 && detail.contains(words), "{words}: {status} {problem}");
        Ok(())
    }

    async fn wait_for(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let waited = eventually(path, TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(250)).await;
            last = self.request(path, None).await?.1;
            Ok(holds(&last).then_some(()))
        });
        waited.await.with_context(|| last.to_string())?;
        Ok(last)
    }

    async fn final_result(&self) -> Result<Value> {
        Ok(self.wait_for("/lab", |lab| lab["result"]["recovering"] == 0).await?["result"].take())
    }
}

fn kill_region(region: &str) -> Value {
    json!({"kind": "kill_region", "region": region})
}

/// Clicks the button or link with this text, once it is visible and enabled.
async fn press(page: &Page, text: &str) -> Result<()> {
    let clicked = format!(
        "[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button, a')]
            .filter((it) => it.checkVisibility() && it.ariaDisabled !== 'true')
            .find((it) => it.textContent.trim() === {text:?}).click() ?? true"
    );
    page.wait_for(&clicked).await.with_context(|| format!("cannot press {text}"))
}

async fn every_call_survives(page: &Page, api: &Api) -> Result<()> {
    shows(page, "Frankfurt").await?;
    press(page, "Kill region").await?;
    press(page, "eu").await?;
    // One caller waits in the queue.
    let all = CALLS_AT_FRA1 + 1;
    shows(page, &format!(r"Would survive\s+{all} of {all}")).await?;
    press(page, "Kill eu").await?;
    let result = api.final_result().await?;
    shows(page, &format!(r"Calls survived\s+{all} of {all}")).await?;
    shows(page, "As predicted").await?;
    shows(page, &format!("{all} calls moved to other POPs")).await?;
    shows(page, r"fra1 was lost.*\d calls moved to").await?;
    save_screenshots(page, "region-loss").await?;
    assert_eq!(result["moved"].as_array().map(Vec::len), Some(CALLS_AT_FRA1), "{result}");
    // No standby takes over in less than the time that fencing needs.
    assert!(result["median_gap_ms"].as_u64() > Some(500), "{result}");
    api.refuses(kill_region("eu"), "already down").await?;

    press(page, "View all").await?;
    shows(page, r"POP lost: fra1.*also calls_to_closed_pop").await?;
    let titles = "[...document.querySelectorAll('main h2')].map((it) => it.innerText).join()";
    let titles: String = page.eval(titles).await?;
    ensure!(!titles.contains("Calls to closed POP"), "an effect has its own card: {titles}");
    save_screenshots(page, "region-loss-findings").await?;
    press(page, "Overview").await?;

    press(page, "See a call").await?;
    shows(page, "The call survived a failover").await?;
    save_screenshots(page, "region-loss-call").await?;
    press(page, "Overview").await?;
    press(page, "Restore").await?;
    api.wait_for("/lab", |lab| lab["faults"] == json!([]) && lab["regions"][0]["up"] == true)
        .await?;
    Ok(())
}

async fn there_is_no_panel_without_the_flag(mesh: &Mesh) -> Result<()> {
    let mut command = mesh.meshctl_command(&["console"]);
    let mut console = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut link = String::new();
    BufReader::new(console.stdout.take().context("no output")?).read_line(&mut link).await?;
    let address = link.split('/').nth(2).context("no link")?.parse()?;
    let why = admin::get(address, "/lab").await.err().context("/lab exists")?;
    ensure!(why.to_string().contains("answered 404"), "{why}");
    Ok(())
}

async fn bad_faults_change_nothing(api: &Api) -> Result<()> {
    for (fault, words) in [
        (kill_region("mars"), "there are eu, us, ap"),
        (json!({"kind": "kill_pop", "pop": "fra1", "force": true}), "force"),
        (json!({"kind": "degrade_link", "from": "fra1", "to": "fra1"}), "itself"),
        (json!("down"), "invalid"),
    ] {
        api.refuses(fault, words).await?;
    }
    assert_eq!(api.request("/lab", None).await?.1["faults"], json!([]));
    assert_eq!(api.post("/lab/restore", json!({})).await?["result"], Value::Null);
    Ok(())
}

/// Degrades a link until it hits calls at fra1 again, which shows that they have returned there.
async fn calls_return(api: &Api) -> Result<()> {
    eventually("calls return to fra1", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let fault = json!({"kind": "degrade_link", "from": "sin1", "to": "fra1"});
        let lab = api.post("/lab/faults", fault).await?;
        assert_eq!(lab["links"][1], json!({"from": "fra1", "to": "sin1", "degraded": true}));
        assert_eq!(api.post("/lab/restore", json!({})).await?["links"][1]["degraded"], false);
        Ok((lab["result"]["affected"] == 2).then_some(()))
    })
    .await?;
    assert_eq!(api.final_result().await?["survived"], 2);
    Ok(())
}

async fn the_last_region_stays(api: &Api) -> Result<()> {
    api.post("/lab/faults", json!({"kind": "kill_pop", "pop": "sin1"})).await?;
    let lab = api.post("/lab/faults", kill_region("us")).await?;
    assert_eq!(lab["faults"].as_array().map(Vec::len), Some(2), "{lab}");
    api.refuses(kill_region("eu"), "no POP would be left").await
}

#[test]
fn a_region_is_killed_from_the_panel_and_every_call_survives() {
    kill_a_region_and_then(async |_| Ok(()));
}

#[test]
fn long_calls_return_to_a_restored_region_and_the_last_region_stays() {
    kill_a_region_and_then(async |api| {
        calls_return(api).await?;
        the_last_region_stays(api).await
    });
}

fn kill_a_region_and_then(go_on: impl AsyncFn(&Api) -> Result<()>) {
    crate::run(async {
        let wan = Some(Profile::delayed(Duration::from_millis(20)));
        let topology = Topology { wan, ..Topology::three_regions(&bin_dir()?) };
        let mut sandbox = Sandbox::start(topology).await?;
        there_is_no_panel_without_the_flag(&sandbox.mesh).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(sandbox.mesh.dir()).await?;
        let visit = async |console: &mut Console| {
            let page = tests::console::open(&browser, &console.link().await?).await?;
            let api = Api::log_in(page.clone(), console).await?;
            bad_faults_change_nothing(&api).await?;
            api.wait_for("/lab", |lab| lab["calls"] == CALLS).await?;
            every_call_survives(&page, &api).await?;
            go_on(&api).await
        };
        sandbox.serve(CALLS, visit).await
    });
}
