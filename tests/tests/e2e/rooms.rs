//! Consultations, supervision, conferences and outbound calls, with the staff in Chromium and Firefox.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use chaos::drill::rooms::stage::{HOTLINE, OWN_NUMBER, Party, RECORDED_LINE, conference_number};
use chaos::endpoint::now;
use chaos::endpoint::tones::{FRAME, GREETING_FRAMES, has_tone};
use chaos::peers::read_wav;
use chaos::wait::eventually;
use proto::time::Instant;
use serde_json::{Value, json};
use tests::rooms::{AGENT_HZ, CALLER_HZ, COLLEAGUE_HZ, EXPERT_HZ, SUPERVISOR_HZ, Team};

use crate::machine::TIMEOUT;
use crate::run;

#[test]
fn staff_in_browsers_supervise_consult_dial_out_and_confer() {
    run(async {
        let mut team = Team::open().await?;
        supervise_and_consult_in_a_recorded_call(&mut team).await.context("the recorded call")?;
        transfer_warmly(&mut team).await.context("warm transfers")?;
        dial_out(&mut team).await.context("an outbound call")?;
        confer(&mut team).await.context("a conference")
    });
}

fn count(party: &Party, hz: u16, period: Range<Instant>) -> usize {
    party.tone.hearing().times(hz, &period).len()
}

async fn supervise_and_consult_in_a_recorded_call(team: &mut Team) -> Result<()> {
    let start = now();
    let (caller, ticket) = team.take_call(RECORDED_LINE).await?;
    let Team { agent, supervisor, .. } = &*team;
    supervisor.call("monitor", json!([ticket, "listen"])).await?;
    tokio::try_join!(supervisor.hear(CALLER_HZ), supervisor.hear(AGENT_HZ))?;
    assert_eq!(agent.times(SUPERVISOR_HZ, &(start..now())).await?, [], "a listener is heard");
    supervisor.call("monitor", json!([ticket, "whisper"])).await?;
    agent.hear(SUPERVISOR_HZ).await?;
    tokio::try_join!(agent.hear(CALLER_HZ), caller.hear(AGENT_HZ), supervisor.hear(CALLER_HZ))?;
    supervisor.call("monitor", json!([ticket, "off"])).await?;

    for (to, guest_hz) in team.targets() {
        team.consult(&ticket, &to, guest_hz).await.with_context(|| to.to_string())?;
        let held = now();
        team.agent.hear(guest_hz).await?;
        assert_eq!(count(&caller, AGENT_HZ, held..now()), 0, "the caller hears the consultation");
        team.agent.call("drop", json!([ticket])).await?;
        team.check_direct(&caller, AGENT_HZ).await?;
        team.colleague.await_idle().await?;
    }
    for hz in [SUPERVISOR_HZ, COLLEAGUE_HZ, EXPERT_HZ] {
        assert_eq!(count(&caller, hz, start..now()), 0, "the caller heard {hz} Hz");
    }

    let [_, _, (to, _)] = team.targets();
    team.consult(&ticket, &to, EXPERT_HZ).await?;
    team.agent.call("talk", json!([ticket, "all"])).await?;
    tokio::try_join!(caller.hear(EXPERT_HZ), caller.hear(AGENT_HZ), team.expert.hear(CALLER_HZ))?;
    team.agent.reload(&team.stage).await?;
    tokio::try_join!(team.agent.hear(EXPERT_HZ), team.expert.hear(AGENT_HZ))
        .context("after a reload")?;
    team.agent.call("end", json!([ticket])).await?;
    team.check_direct(&caller, EXPERT_HZ).await?;
    team.finish_call(&caller).await?;

    let recording = fetch_recording(team).await?;
    for hz in [AGENT_HZ, EXPERT_HZ, COLLEAGUE_HZ, SUPERVISOR_HZ] {
        let frames = recording.chunks_exact(2 * FRAME);
        let found =
            Vec::from_iter(frames.map(|it| has_tone(it.iter().copied().skip(1).step_by(2), hz)));
        // These frames are not aligned with the packets, so a single one may have the click of a switch.
        let recorded = found.windows(2).filter(|pair| pair == &[true, true]).count();
        let heard = count(&caller, hz, start..now());
        assert!(recorded.abs_diff(heard) <= heard / 10, "{hz} Hz: {recorded} frames of {heard}");
    }
    Ok(())
}

/// Returns the samples of both channels. The second has what the caller heard.
async fn fetch_recording(team: &Team) -> Result<Vec<i16>> {
    let mesh = &team.stage.mesh;
    let id = eventually("the recording is stored", TIMEOUT, async || {
        let list = mesh.meshctl(&["recording", "list", "--output", "json"]).await?;
        let listed = &serde_json::from_str::<Value>(&list)?[0];
        Ok(listed["id"].as_str().filter(|_| !listed["length_ms"].is_null()).map(str::to_owned))
    })
    .await?;
    let mut get = mesh.meshctl_command(&["recording", "get", &id, "--private-key", "eu.key"]);
    ensure!(get.current_dir(mesh.dir()).output().await?.status.success(), "recording get failed");
    read_wav(&mesh.dir().join(format!("{id}.wav")))
}

async fn transfer_warmly(team: &mut Team) -> Result<()> {
    let [to_agent, to_queue, _] = team.targets();
    for (to, guest_hz) in [to_agent, to_queue] {
        let (caller, ticket) = team.take_call(HOTLINE).await?;
        team.consult(&ticket, &to, guest_hz).await?;
        team.agent.call("end", json!([ticket])).await?;
        team.check_direct(&caller, guest_hz).await.with_context(|| to.to_string())?;
        team.colleague.hear(CALLER_HZ).await?;
        let ticket = team.colleague.item(|item| item["kind"] == "inbound").await?;
        team.supervisor.call("monitor", json!([ticket, "barge"])).await?;
        tokio::try_join!(caller.hear(SUPERVISOR_HZ), team.colleague.hear(SUPERVISOR_HZ))?;
        team.finish_call(&caller).await?;
    }
    Ok(())
}

async fn dial_out(team: &mut Team) -> Result<()> {
    let refused =
        team.agent.call("dial", json!(["+12025550147"])).await.err().context("it rang")?;
    assert!(format!("{refused:#}").contains("--destinations"), "{refused:#}");
    let (customer, greeting_frames) = team.dial_out().await?;
    assert!(greeting_frames >= GREETING_FRAMES, "{greeting_frames} frames of the first 100 ms");
    let live = team.stage.endpoints["fra1"].live();
    assert!(live.iter().any(|call| call.from == OWN_NUMBER), "{live:?}");
    team.check_direct(&customer, AGENT_HZ).await?;
    team.finish_call(&customer).await
}

async fn confer(team: &mut Team) -> Result<()> {
    let number = conference_number(1);
    let caller = team.add_customer()?;
    team.stage.dial(&caller, &number)?;
    for user in [&team.agent, &team.colleague] {
        user.phone.call(&number).await?;
    }
    for is_first in [true, false] {
        let Team { agent, colleague, .. } = &*team;
        tokio::try_join!(caller.hear(AGENT_HZ), caller.hear(COLLEAGUE_HZ))?;
        tokio::try_join!(agent.hear(CALLER_HZ), colleague.hear(AGENT_HZ))?;
        if is_first {
            team.stage.mesh.kill_app("apps1").await?;
        }
    }
    team.stage.hang_up(&caller).await?;
    team.agent.phone.hang_up().await?;
    team.colleague.phone.hang_up().await?;
    let events = eventually("the conference ends", TIMEOUT, async || {
        let mut posts = team.stage.web.posts();
        posts.retain(|post| post.path == "/conference");
        let has_ended = posts.iter().any(|it| it.field("StatusCallbackEvent") == "conference-end");
        Ok((has_ended && posts.len() >= 8).then_some(posts))
    })
    .await?;
    let sid = events[0].field("ConferenceSid");
    assert!(events.len() == 8 && events.iter().all(|event| event.field("ConferenceSid") == sid));
    Ok(())
}
