//! The time until an agent in a real browser and a waiting caller hear each other.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use chaos::demo::{QUEUE_NUMBER, Sandbox};
use chaos::lab::{AppSite, Topology, bin_dir};
use chaos::peers::browser::{
    BrowserOptions, CallState, Engine, Hearing, Library, Page, Phone, PhoneOptions,
};
use chaos::wait::eventually;
use chaos::wan::Profile;
use serde_json::{Value, json};

use crate::bench::Target::{AtMost, Informational};
use crate::bench::{Table, percentile};

/// Both are above the notes of the hold music.
const CALLER_HZ: u16 = 2_900;
const AGENT_HZ: u16 = 2_200;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn measure(table: &mut Table, is_quick: bool) -> Result<()> {
    for engine in [Engine::Chromium, Engine::Firefox] {
        let wan = Some(Profile { delay: Duration::from_millis(40), ..Profile::default() });
        let topology = Topology { wan, ..Topology::three_regions(&bin_dir()?) };
        let sandbox = Sandbox::start(topology).await?;
        let (answers, reloads) =
            take_calls(&sandbox, engine, if is_quick { 5 } else { 40 }).await?;
        let rows = [("a free agent", answers, 1_500.0), ("a reloaded page", reloads, 2_000.0)];
        for (name, mut times, target) in rows {
            times.sort_by(f64::total_cmp);
            let name = format!("{engine:?}: from {name} to two-way audio");
            table.record(&format!("{name}, p50"), percentile(&times, 0.5), Informational, "ms");
            table.record(&format!("{name}, p95"), percentile(&times, 0.95), AtMost(target), "ms");
        }
    }
    table.note("The caller is a page at another POP, 40 ms away. The agent answers automatically.");
    Ok(())
}

/// Returns the milliseconds to audio after becoming available, and after a reloaded page has loaded.
async fn take_calls(sandbox: &Sandbox, engine: Engine, calls: u8) -> Result<(Vec<f64>, Vec<f64>)> {
    let browser = BrowserOptions::new(engine).start(sandbox.mesh.dir()).await?;
    let caller_page = browser.open_test_page().await?;
    let claims = json!({"dial": [QUEUE_NUMBER]});
    let caller = add_phone(sandbox, &caller_page, "fra1", CALLER_HZ, &claims).await?;
    let page = browser.open_test_page().await?;
    let mut agent = add_agent(sandbox, &page).await?;
    caller.wait_for(|state| state.is_registered).await?;
    agent.wait_for(|state| state.is_registered).await?;
    let (mut answers, mut reloads) = (Vec::new(), Vec::new());
    for _ in 0..calls {
        caller.call(QUEUE_NUMBER).await?;
        caller.wait_for_hearing(|heard| heard.level_db > -50.0).await?;
        wait_for_ticket(sandbox).await?;
        let free_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
        agent.agent("setStatus('available')").await?;
        answers.push(time_to_audio(&caller, &agent, free_ms).await?);

        page.reload().await?;
        let loaded_ms = page.eval("performance.timing.loadEventStart").await?;
        agent = add_agent(sandbox, &page).await?;
        reloads.push(time_to_audio(&caller, &agent, loaded_ms).await?);

        agent.agent("setStatus('away')").await?;
        let ticket = agent.agent("state.items[0].ticket").await?;
        caller.hang_up().await?;
        agent.wait_for_call(CallState::Ended).await?;
        page.wait_for("Object.values(lab.agents)[0].state.items[0].state === 'wrap_up'").await?;
        agent.agent(&format!("done({ticket})")).await?;
    }
    Ok((answers, reloads))
}

/// The menu's greeting comes before the queue, and is not part of the measured time.
async fn wait_for_ticket(sandbox: &Sandbox) -> Result<()> {
    eventually("the caller waits", QUEUE_TIMEOUT, async || {
        let list = sandbox.mesh.meshctl(&["tickets", "list", "--output", "json"]).await?;
        let tickets: Vec<Value> = serde_json::from_str(&list)?;
        let is_caller = |it: &Value| it["state"] == "waiting" && it["channel"] == "voice";
        Ok(tickets.iter().any(is_caller).then_some(()))
    })
    .await
}

async fn add_phone(
    sandbox: &Sandbox,
    page: &Page,
    pop: &str,
    tone_hz: u16,
    claims: &Value,
) -> Result<Phone> {
    let user = &format!("at-{pop}");
    let options = PhoneOptions {
        user,
        trunk: &sandbox.tenant.trunk,
        token: &sandbox.tenant.token(user, claims)?,
        pops: &[sandbox.mesh.site(pop)?.ws_url()],
        tone_hz,
        ..PhoneOptions::default()
    };
    Phone::add(page, Library::Voxmesh, &options).await
}

async fn add_agent(sandbox: &Sandbox, page: &Page) -> Result<Phone> {
    let claims = json!({"role": "agent", "skills": {"lang.en": 1}});
    let phone = add_phone(sandbox, page, Sandbox::AGENT_POP, AGENT_HZ, &claims).await?;
    let nodes: Vec<_> = sandbox.mesh.apps().iter().map(AppSite::centre_url).collect();
    phone.add_agent(&nodes, true).await?;
    Ok(phone)
}

async fn time_to_audio(caller: &Phone, agent: &Phone, since_ms: u64) -> Result<f64> {
    let mut longest_ms = 0;
    for (phone, hz) in [(agent, CALLER_HZ), (caller, AGENT_HZ)] {
        let delay = |heard: &Hearing| {
            heard.periods(hz).find_map(|tone| tone.began_ms.checked_sub(since_ms))
        };
        let heard = phone.wait_for_hearing(|heard| delay(heard).is_some()).await?;
        longest_ms = longest_ms.max(delay(&heard).context("no tone")?);
    }
    Ok(f64::from(u32::try_from(longest_ms)?))
}
