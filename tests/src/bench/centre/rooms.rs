//! Supervision, consultations and outbound calls in real browsers, and a conference of 32.

use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::drill::rooms::stage::{HOTLINE, Party, conference_number};
use chaos::drill::{self, Settings};
use chaos::endpoint::now;
use chaos::endpoint::tones::{GREETING_FRAMES, PERIOD, TonePhone};
use chaos::lab::{Node, bin_dir};
use chaos::screen::Screen;
use serde_json::json;
use tokio::time::sleep;

use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::media::cpu;
use crate::bench::{Table, survive};
use crate::rooms::{AGENT_HZ, CALLER_HZ, GREETING_HZ, SUPERVISOR_HZ, Team, open_stage};

const MODE_TIME: Duration = Duration::from_millis(800);
/// Every change from one mode to another, beginning with listen.
const MODES: [&str; 6] = ["whisper", "barge", "listen", "barge", "whisper", "listen"];
const PARTICIPANTS: u16 = 32;
const CPU_WINDOW: Duration = Duration::from_secs(10);

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

pub(super) async fn measure(table: &mut Table, is_quick: bool) -> Result<()> {
    let rounds = if is_quick { 1 } else { 5 };
    let mut team = Team::open().await?;
    measure_modes(table, &mut team, rounds).await?;
    measure_consultations(table, &mut team, rounds).await?;
    let mut frames = usize::MAX;
    for _ in 0..rounds {
        let (customer, heard) = team.dial_out().await?;
        frames = frames.min(heard);
        team.finish_call(&customer).await?;
    }
    let name = "an outbound call: what the agent hears of the customer's first 100 ms, least";
    table.record(name, 20.0 * frames.min(GREETING_FRAMES) as f64, AtLeast(100.0), "ms");
    drop(team);
    measure_conference(table).await?;

    let mut drill = drill::find("room-node-kill")?;
    drill.load.calls = if is_quick { 6 } else { drill.load.calls };
    let bin_dir = bin_dir()?;
    let settings =
        Settings { seed: 1, repeat: 1, together: 1, keep_dir: None, bin_dir, from: None };
    let outcome = drill::perform(drill, &settings, &mut Screen::stderr()).await?;
    survive::add(table, "room-node-kill", &outcome);
    Ok(())
}

/// Returns the median time from a greeting of `speaker` to the first frame of it at `listener`.
fn find_delay(speaker: &Party, listener: &TonePhone, periods: u32) -> Result<Duration> {
    let answered = *speaker.tone.hearing().answers.last().context("no answer")?;
    let greeting_hz = speaker.tone.greeting_hz.context("no greeting")?;
    let sent = (0..).map(|period| answered + PERIOD * period).take_while(|at| *at + PERIOD < now());
    let sent = Vec::from_iter(sent);
    let delays = sent.iter().rev().take(periods as usize).filter_map(|at| {
        Some(*listener.hearing().times(greeting_hz, &(*at..*at + PERIOD / 2)).first()? - *at)
    });
    let mut delays = Vec::from_iter(delays);
    delays.sort();
    delays.get(delays.len() / 2).copied().context("no greeting was heard")
}

async fn measure_modes(table: &mut Table, team: &mut Team, rounds: usize) -> Result<()> {
    let (caller, ticket) = team.take_call(HOTLINE).await?;
    let Team { agent, supervisor, .. } = &*team;
    supervisor.call("monitor", json!([ticket, "listen"])).await?;
    supervisor.hear(CALLER_HZ).await?;
    sleep(PERIOD * 4).await;
    agent.times(GREETING_HZ, &(now()..now())).await?;
    let direct = find_delay(&caller, &agent.tone, 3)?;
    let (mut slowest, mut before) = (Duration::ZERO, "listen");
    let start = now();
    for mode in MODES.into_iter().cycle().take(rounds * MODES.len()) {
        // Evaluating the command in the page is the test's own delay.
        let sent = supervisor.phone.agent("now()").await.map(|_| now())?;
        supervisor.call("monitor", json!([ticket, mode])).await?;
        sleep(MODE_TIME).await;
        let period = sent..now();
        let at_caller = caller.tone.hearing().times(SUPERVISOR_HZ, &period);
        let at_agent = agent.times(SUPERVISOR_HZ, &period).await?;
        for (times, was_heard, is_heard, path) in [
            (at_caller, before == "barge", mode == "barge", Duration::ZERO),
            (at_agent, before != "listen", mode != "listen", direct),
        ] {
            let changed_at = match (was_heard, is_heard) {
                (false, true) => *times.first().context("the supervisor is not heard")?,
                (true, false) => *times.last().unwrap_or(&sent),
                _ => continue,
            };
            slowest = slowest.max((changed_at - sent).saturating_sub(path));
        }
        before = mode;
    }
    let gap = caller.tone.hearing().longest_gap(AGENT_HZ, &(start..now()));
    table.record(
        "a change between listen, whisper and barge, max",
        ms(slowest),
        AtMost(100.0),
        "ms",
    );
    table.record(
        "… the way from the caller to the agent's speaker",
        ms(direct),
        Informational,
        "ms",
    );
    table.record("… the caller's longest gap in the agent's voice", ms(gap), Informational, "ms");
    table.note(
        "A change at the agent is counted without the delay of the way to the agent's speaker.",
    );
    team.finish_call(&caller).await
}

async fn measure_consultations(table: &mut Table, team: &mut Team, rounds: usize) -> Result<()> {
    let mut longest = Duration::ZERO;
    for (to, guest_hz) in team.targets().into_iter().cycle().take(3 * rounds) {
        let (caller, ticket) = team.take_call(HOTLINE).await?;
        let start = now();
        team.consult(&ticket, &to, guest_hz).await?;
        team.agent.call("drop", json!([ticket])).await?;
        tokio::try_join!(caller.hear(AGENT_HZ), team.colleague.await_idle())?;
        team.consult(&ticket, &to, guest_hz).await?;
        team.agent.call("end", json!([ticket])).await?;
        caller.hear(guest_hz).await?;
        sleep(MODE_TIME).await;
        longest = longest.max(caller.tone.hearing().longest_silence(&(start..now())));
        team.finish_call(&caller).await?;
    }
    table.record(
        "the caller's longest silence in a consultation",
        ms(longest),
        AtMost(200.0),
        "ms",
    );
    Ok(())
}

async fn measure_conference(table: &mut Table) -> Result<()> {
    let mut stage = open_stage().await?;
    let greeter = || TonePhone::new(300).with_greeting(3_600);
    let caller = stage.add_party("fra1", greeter())?;
    let callee = stage.add_party("iad1", TonePhone::new(400))?;
    stage.dial(&caller, &callee.number)?;
    sleep(PERIOD * 4).await;
    let direct = find_delay(&caller, &callee.tone, 3)?;
    stage.hang_up(&caller).await?;

    let speaker = stage.add_party("fra1", greeter())?;
    let mut others = Vec::new();
    for (number, pop) in (1..PARTICIPANTS).zip(["iad1", "fra1"].into_iter().cycle()) {
        others.push(stage.add_party(pop, TonePhone::new(300 + 100 * number))?);
    }
    for party in others.iter().chain([&speaker]) {
        stage.dial(party, &conference_number(1))?;
    }
    for other in &others {
        tokio::try_join!(speaker.hear(other.tone.hz), other.hear(speaker.tone.hz))?;
    }
    let pid = stage.mesh.process(&Node::pop("apps1")).context("no node")?.pid();
    let before = cpu::of(pid)?;
    sleep(CPU_WINDOW).await;
    let share = 100.0 * cpu::of(pid)?.since(&before).cpu.div_duration_f64(CPU_WINDOW);
    let delays = others.iter().map(|other| find_delay(&speaker, &other.tone, 4));
    let slowest = delays.collect::<Result<Vec<_>>>()?.into_iter().max().unwrap_or_default();
    table.record("a conference of 32: its node's share of a core", share, AtMost(25.0), "%");
    let added = ms(slowest.saturating_sub(direct));
    table.record("… delay over a direct call, at the slowest listener", added, AtMost(80.0), "ms");

    let killed = now();
    stage.mesh.kill_app("apps1").await?;
    sleep(Duration::from_secs(5)).await;
    let period = killed..now();
    let gaps = others.iter().flat_map(|other| {
        let gap = |listener: &Party, hz| listener.tone.hearing().longest_gap(hz, &period);
        [gap(other, speaker.tone.hz), gap(&speaker, other.tone.hz)]
    });
    let gap = ms(gaps.max().unwrap_or_default());
    table.record("… everybody is heard again after its node is killed", gap, AtMost(3_000.0), "ms");
    Ok(())
}
