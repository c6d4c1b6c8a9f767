//! The bot in real calls with scripted engines: its failover, its delays, and what the nodes keep.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{self, Agent, Config, Dial};
use chaos::lab::desk::bot_services::{BotServices, LONG_PROMPT, is_audible, redirect_to_bot};
use chaos::lab::desk::customers::{Customer, Step, bring_to_steps};
use chaos::lab::relay::Relay;
use chaos::lab::{Node, Topology, admin};
use chaos::wait::eventually;
use futures_util::future::try_join_all;
use pop_media::codec::Codec;
use serde_json::json;
use tests::desk::engines::speak;
use tests::desk::speech::Centre;
use tests::desk::{HOTLINE, TIMEOUT};
use tests::scene::sum;
use tokio::time::sleep;

use crate::run;

/// The node that fra1 prefers. Its own child stands by.
const NODE: &str = "apps1";
const QUESTION: &str = "When are you open?";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Pop,
    Node,
    Desk,
}

struct Site {
    centre: Centre,
    services: BotServices,
    /// In front of desk.
    relay: Relay,
    carrier: Arc<Agent>,
}

impl Site {
    async fn open(change_settings: impl FnOnce(String) -> String) -> Result<Self> {
        let services = BotServices::start().await?;
        let plan = |plan: &mut Topology| {
            plan.apps.hosts = vec![(NODE.into(), "eu".into())];
            plan.apps.settings = change_settings(services.node_settings());
        };
        let menu =
            redirect_to_bot("DESK") + "next = 'end'\n[steps.end]\nsay.en = 'Back in the menu.'";
        let mut centre = Centre::open(plan, &menu).await?;
        services.install(&centre.desk).await?;
        let public = centre.desk.address;
        let own = SocketAddr::new(public.ip(), public.port() + 1);
        let listen = |address| format!("listen = \"{address}\"");
        centre.desk.edit("desk.toml", |text| text.replace(&listen(public), &listen(own)))?;
        let relay = Relay::start(public, own, &["POST /mesh/bot", "POST /chat/"]).await?;
        centre.serve("").await?;
        let carrier = Agent::start(Config::beside(centre.scene.mesh.site("fra1")?, 5_062))?;
        Ok(Self { centre, services, relay, carrier: Arc::new(carrier) })
    }

    fn caller_with(&self, index: u32, order: u32) -> Result<Customer> {
        let pop = self.centre.scene.sip("fra1")?;
        let dial = Dial::new(pop, &format!("+493023125{index:03}"), HOTLINE, Codec::Pcmu);
        Ok(Customer::caller(order, &self.services, self.carrier.clone(), dial, ""))
    }

    /// `index` is from 100 to 499.
    fn caller(&self, index: u32) -> Result<Customer> {
        self.caller_with(index, 48_000 + index)
    }

    /// Returns a caller and a visitor for each step.
    fn customers(&self, first_index: u32, steps: &[Step]) -> Result<Vec<(Customer, Step)>> {
        let mut all = Vec::new();
        for (index, &step) in (first_index..).zip(steps) {
            all.push((self.caller(index)?, step));
            if step != Step::ReadBack {
                all.push((Customer::visitor(48_500 + index, &self.centre.api), step));
            }
        }
        Ok(all)
    }

    async fn kill(&mut self, victim: Victim) -> Result<()> {
        let mesh = &mut self.centre.scene.mesh;
        match victim {
            Victim::Pop => mesh.kill(&Node::pop("fra1"))?,
            Victim::Node => {
                let metrics = admin::get(mesh.app(NODE)?.admin, "/metrics").await?;
                ensure!(sum(&metrics, "pop_app_started_total") > 0.0, "no call runs at {NODE}");
                mesh.kill_app(NODE).await?;
            }
            Victim::Desk => {
                self.centre.desk.process = None;
                self.relay.discard();
                self.services.store.discard();
                return self.centre.desk.serve().await;
            }
        }
        self.relay.release();
        self.services.store.release();
        Ok(())
    }

    /// Kills once desk has stored everybody's answer, and before anybody has got its response.
    async fn kill_after_commit(
        &mut self,
        victim: Victim,
        all: &mut [(Customer, Step)],
    ) -> Result<()> {
        self.relay.hold();
        let count = all.len();
        let answers = try_join_all(all.iter_mut().map(async |(customer, _)| {
            customer.answer().await.map(|()| customer.mark_committed())
        }));
        let killed = async {
            self.relay.await_held(count).await?;
            self.kill(victim).await
        };
        tokio::try_join!(answers, killed).map(drop)
    }

    async fn finish(&self, all: &mut [(Customer, Step)]) -> Result<()> {
        let finished = all.iter_mut().map(|(customer, _)| customer.finish(&self.services));
        try_join_all(finished).await.map(drop)
    }

    async fn restart(&mut self, victim: Victim) -> Result<()> {
        let scene = &mut self.centre.scene;
        scene.idle(TIMEOUT).await?;
        match victim {
            Victim::Pop => scene.mesh.restart(&Node::pop("fra1"))?,
            Victim::Node => scene.mesh.restart(&Node::pop(NODE))?,
            Victim::Desk => return Ok(()),
        }
        scene.mesh.ready(TIMEOUT).await?;
        scene.mesh.linked(TIMEOUT).await?;
        scene.mesh.settled().await?;
        scene.mesh.apps_ready(scene.revision, TIMEOUT).await
    }
}

#[test]
fn a_caller_and_a_visitor_are_refunded_once_although_the_node_and_desk_are_killed() {
    run(async {
        let mut site = Site::open(|settings| settings).await?;
        let mut all = site.customers(100, &[Step::Postcode])?;
        bring_to_steps(&mut all, &site.services).await?;
        site.kill_after_commit(Victim::Node, &mut all).await?;
        try_join_all(all.iter_mut().map(|(it, _)| it.advance_to(Step::Confirmation))).await?;
        site.kill_after_commit(Victim::Desk, &mut all).await?;
        site.finish(&mut all).await
    });
}

/// First while each question is open or the store refunds, and then after each answer is stored.
async fn kill_at_every_step(victim: Victim) -> Result<()> {
    let mut site = Site::open(|settings| settings).await?;
    let mut all = site.customers(100, &Step::ALL)?;
    bring_to_steps(&mut all, &site.services).await?;
    site.kill(victim).await?;
    let cut_off = all.iter_mut().filter(|(it, step)| {
        it.number().is_some() && *step != Step::Refunded && victim != Victim::Desk
    });
    try_join_all(cut_off.map(|(caller, _)| caller.await_question())).await?;
    site.finish(&mut all).await.context("killed before the answers")?;

    site.restart(victim).await?;
    let mut all = site.customers(200, &Step::ALL[..5])?;
    bring_to_steps(&mut all, &site.services).await?;
    site.kill_after_commit(victim, &mut all).await?;
    site.finish(&mut all).await.context("killed after the answers")
}

#[test]
fn long_refunds_survive_the_loss_of_the_pop_at_every_step() {
    run(kill_at_every_step(Victim::Pop));
}

#[test]
fn long_refunds_survive_the_loss_of_the_node_at_every_step() {
    run(kill_at_every_step(Victim::Node));
}

#[test]
fn long_refunds_survive_the_loss_of_desk_at_every_step() {
    run(kill_at_every_step(Victim::Desk));
}

#[test]
fn long_a_card_reaches_no_checkpoint_log_or_cache_and_no_engine_outside_the_domain() {
    const SPOKEN: &str = "4556 7375 8689 9855";
    const KEYED: &str = "4111111111111111";
    run(async {
        let in_eu = |settings: String| settings.replace("model =", "region = 'eu', model =");
        let mut site = Site::open(in_eu).await?;
        // A phrase reaches the disk when a second call uses it.
        let mut first = site.caller_with(100, 48_213)?;
        first.advance_to(Step::Postcode).await?;
        first.hang_up();
        for (index, posted) in [(101, KEYED), (102, "4556+7375")] {
            let mut caller = site.caller_with(index, 48_213)?;
            caller.advance_to(Step::Postcode).await?;
            site.relay.hold();
            match posted {
                KEYED => caller.press(&format!("{KEYED}#"))?,
                _ => caller.say(SPOKEN).map(drop)?,
            }
            site.relay.await_held(1).await?;
            ensure!(site.relay.take_requests().contains(posted), "desk has not got {posted}");
            site.kill(Victim::Node).await?;
            caller.hear(|text| text.contains("connecting you")).await?;
            // The other node has made it from the checkpoint.
            let repeated = site.relay.take_requests();
            ensure!(
                repeated.ends_with("SpeechResult=") && !repeated.contains(posted),
                "{repeated}"
            );
            site.restart(Victim::Node).await?;
        }
        let secrets = [SPOKEN, "4556+7375", "45567375", KEYED];
        site.centre.check_absent(&secrets.map(Into::into))?;
        let mut cached = Vec::new();
        for file in
            site.centre.scene.mesh.dir().join("data").join(NODE).join("speech").read_dir()?
        {
            cached.extend(site.services.phrases.read_wav(&std::fs::read(file?.path())?));
        }
        let has_number = cached.concat().contains(char::is_numeric);
        ensure!(!cached.is_empty() && !has_number, "{cached:?}");

        refuse_an_engine_outside_the_domain(&mut site).await
    });
}

async fn refuse_an_engine_outside_the_domain(site: &mut Site) -> Result<()> {
    let dir = site.centre.desk.dir.display();
    let place = site.centre.place.display();
    let mesh = &mut site.centre.scene.mesh;
    for line in [
        format!("domains put all --place {place} --public-key {dir}/domain.key.pub --regions eu"),
        format!("menus put acme-line {dir}/menu.toml --stay-in-domain"),
    ] {
        mesh.meshctl_line(&line).await?;
    }
    let config = mesh.config(&Node::pop(NODE));
    let text = std::fs::read_to_string(&config)?;
    std::fs::write(
        &config,
        text.replace("transcriptions', region = 'eu'", "transcriptions', region = 'us'"),
    )?;
    site.restart(Victim::Node).await?;
    let doctor = site.centre.scene.mesh.meshctl_command(&["doctor"]).output().await?;
    let printed =
        String::from_utf8(doctor.stdout)?.split_whitespace().collect::<Vec<_>>().join(" ");
    let refusal = "transcribe is refused: its region is us";
    ensure!(printed.contains("speech_region") && printed.contains(refusal), "{printed}");
    let mut caller = site.caller(103)?;
    caller.advance_to(Step::Welcome).await?;
    caller.answer().await?;
    caller.hear(|text| text == "Back in the menu.").await
}

/// Returns the milliseconds from the end of the pause after an utterance to the first sound of the reply, less the engines' time.
async fn time_reply(site: &Site, caller: &Customer, text: &str, pause_ms: u64) -> Result<u128> {
    site.services.take_engine_time();
    let ended = caller.say(text)?;
    let pause = Duration::from_millis(pause_ms);
    sleep(ended + pause - endpoint::now()).await;
    let silence = eventually("the reply begins", TIMEOUT, async || {
        let now = endpoint::now();
        let silence = caller.phone()?.hearing().longest_silence(&(ended..now));
        Ok((silence < now - ended).then_some(silence))
    });
    let delay = silence.await?.checked_sub(pause).context("the reply came within the pause")?;
    Ok(delay.saturating_sub(site.services.take_engine_time()).as_millis())
}

/// Returns the delay of each turn, and how long a sentence took to stop a prompt.
async fn time_call(site: &Site, index: u32, sentence: &str) -> Result<(Vec<u128>, usize)> {
    let sentence = speak("en-us", sentence).await?;
    let start = sentence.iter().position(|it| it.unsigned_abs() > 200).context("no speech")?;
    let mut caller = site.caller(index)?;
    let mut delays = Vec::new();
    for pause_ms in [800, 1_500, 500, 800, 500] {
        caller.await_question().await?;
        delays.push(time_reply(site, &caller, caller.answer_text(), pause_ms).await?);
    }
    caller.hear(|text| text.contains("anything else")).await?;
    delays.push(time_reply(site, &caller, QUESTION, 800).await?);

    let began = endpoint::now();
    let noise = (0..1_600_i64).map(|n| (n * n * n * 7_919 % 12_007 - 6_000) as i16);
    caller.play(&Vec::from_iter(noise))?;
    sleep(Duration::from_millis(1_500)).await;
    let gap = caller.phone()?.hearing().longest_silence(&(began..endpoint::now()));
    ensure!(gap < Duration::from_millis(200), "a noise has stopped the prompt for {gap:?}");
    caller.phone()?.hearing().take_samples();
    caller.play(&sentence[start..])?;
    sleep(Duration::from_secs(1)).await;
    let heard = caller.phone()?.hearing().take_samples();
    caller.hang_up();
    Ok((delays, 20 * heard.chunks(160).filter(|frame| is_audible(frame)).count()))
}

#[test]
fn long_a_reply_begins_within_200_ms_and_only_speech_interrupts_it() {
    run(async {
        let site = Site::open(|settings| settings).await?;
        let article = json!({ "purpose": "public", "title": QUESTION, "text": format!("From {LONG_PROMPT}.") });
        site.centre.api.send("PUT /v1/articles/hours/en", &article).await?;
        let sentences = [
            "Wait, that is not what I asked.",
            "Stop, I want to talk to a person.",
            "Sorry, what about the weekend?",
            "Can you tell me where my parcel is?",
        ];
        let mut delays = Vec::new();
        let mut stops = Vec::new();
        for (index, sentence) in (100..).zip(sentences.repeat(3)) {
            let (own, stop) = time_call(&site, index, sentence).await?;
            println!("replies after {own:?} ms, stopped after {stop} ms");
            delays.extend(own);
            stops.push(stop);
        }
        delays.sort_unstable();
        stops.sort_unstable();
        let p95 = delays[delays.len() * 95 / 100];
        println!("{} turns: {} ms at p50, {p95} ms at p95", delays.len(), delays[delays.len() / 2]);
        ensure!(p95 <= 200, "{delays:?}");
        ensure!(stops.iter().all(|ms| (300..=600).contains(ms)), "{stops:?}");
        Ok(())
    });
}
