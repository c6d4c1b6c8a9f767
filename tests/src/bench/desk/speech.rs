//! Delays, redaction and scoring in real calls with Whisper, and false masking on BANKING77.
#![allow(clippy::print_stderr, reason = "the cards that were missed")]

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::wait::eventually;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::{ADDRESS, knowledge, post_hook};
use crate::bench::Table;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::desk::engines::{RealEngines, speak};
use crate::desk::speech::{Centre, Party, QUEUE, text};
use crate::desk::{Api, CHAT_SECRET, TIMEOUT, init_alone, write_in_chat};

const PORT: u16 = 18_610;
const SENTENCES: [&str; 5] = [
    "I ordered a new router last week.",
    "The parcel has not arrived yet.",
    "Can you tell me where it is?",
    "I work from home, so it is urgent.",
    "Thank you very much for your help.",
];
const CARDS: usize = 100;
const LINES: usize = 4;
const SPEAKERS: [&str; 4] = ["george", "jackson", "lucas", "nicolas"];
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(1_800);
const SCORING_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the milliseconds that a part has added to an output so far, and how often.
async fn spent(centre: &Centre, output: &str, cause: &str) -> Result<(f64, f64)> {
    let name = |ending| {
        format!("desk_speech_delay_seconds_{ending}{{output=\"{output}\",cause=\"{cause}\"}}")
    };
    Ok((centre.metric(&name("sum")).await? * 1e3, centre.metric(&name("count")).await?))
}

async fn connect(centre: &Centre, customer: &Party, client: &Client) -> Result<String> {
    customer.dial();
    client.item("active").await?;
    let call = centre.find_call(customer).await?;
    centre.await_stream(&call).await.map(|()| call)
}

async fn hang_up(customer: &Party, client: &Client) -> Result<()> {
    let item = client.item("active").await?;
    client.command(json!({ "type": "end", "ticket": item.ticket })).await?;
    client.item("wrap_up").await?;
    customer.heard();
    client.command(json!({ "type": "done", "ticket": item.ticket })).await
}

/// Returns the longest time from the end of a sentence to its text without the engine's, and the engine's mean.
async fn time_transcripts(centre: &Centre, customer: &Party, call: &str) -> Result<(f64, f64)> {
    let mut slowest = 0_f64;
    for (index, sentence) in SENTENCES.iter().enumerate() {
        let (before, _) = spent(centre, "transcript", "engines").await?;
        customer.say(&speak("en-us", sentence).await?).await;
        let ended = Instant::now();
        while centre.lines(call).await?.iter().filter(|line| !line.ends_with(": ?")).count()
            <= index
        {
            ensure!(ended.elapsed() < TIMEOUT, "{sentence:?} has not appeared");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let took = ended.elapsed().as_secs_f64() * 1e3;
        slowest = slowest.max(took - (spent(centre, "transcript", "engines").await?.0 - before));
    }
    let (sum, count) = spent(centre, "transcript", "engines").await?;
    Ok((slowest, sum / count))
}

/// Returns the most that desk has added to an interpretation, and the engines' mean.
async fn time_interpreter(centre: &Centre, agent: &Party, call: &str) -> Result<(f64, f64)> {
    centre.interpret(call).await?;
    let mut slowest = 0_f64;
    for sentence in SENTENCES {
        let (before, count) = spent(centre, "interpreter", "desk").await?;
        agent.say(&speak("en-us", sentence).await?).await;
        let after = eventually("the interpreter speaks", TIMEOUT, async || {
            Ok(Some(spent(centre, "interpreter", "desk").await?).filter(|(_, now)| *now > count))
        });
        slowest = slowest.max(after.await?.0 - before);
    }
    let (sum, count) = spent(centre, "interpreter", "engines").await?;
    Ok((slowest, sum / count))
}

pub(super) async fn delays(table: &mut Table) -> Result<()> {
    // Without a recording, no completion competes for the engine.
    let mut centre = Centre::open(|_| {}, "queue = 'support'\n").await?;
    let engines = RealEngines::start(centre.scene.mesh.dir(), PORT).await?;
    let (agent, client) = centre.agent(0).await?;
    let by_post = format!("http://127.0.0.1:{PORT}/v1/audio/transcriptions");
    let by_socket = format!("ws://127.0.0.1:{PORT}/v1/listen");
    ensure!(engines.config.contains(&by_post), "{}", engines.config);
    for (index, (name, url)) in
        [("WebSocket", &by_socket), ("POST", &by_post)].into_iter().enumerate()
    {
        centre.serve(&engines.config.replace(&by_post, url)).await?;
        let customer = centre.customer(index);
        let call = connect(&centre, &customer, &client).await?;
        let (own, engine) = time_transcripts(&centre, &customer, &call).await?;
        let figure = format!("utterance by {name}, from its end, without the engine, slowest of 5");
        table.record(&figure, own, AtMost(1_000.0), "ms");
        table.record("… the engine's mean", engine, Informational, "ms");
        if url == &by_post {
            let (own, engine) = time_interpreter(&centre, &agent, &call).await?;
            table.record(
                "desk's part of an interpretation, slowest of 5",
                own,
                AtMost(150.0),
                "ms",
            );
            table.record("… the three engines' mean", engine, Informational, "ms");
        }
        hang_up(&customer, &client).await?;
    }
    Ok(())
}

/// Returns a card's digits, and a recorded speaker saying them: in one breath, or in groups of four.
fn say_card(dir: &Path, index: usize) -> Result<(String, Vec<i16>)> {
    let mut seed = 104_729 * (index + 1);
    let mut next = |below: usize| {
        seed = seed * 48_271 % 0x7fff_ffff;
        seed % below
    };
    let speaker = SPEAKERS.get(index % 4).context("no speaker")?;
    let mut digits = String::new();
    let mut samples = Vec::new();
    for place in 0..16 {
        let digit = if place == 0 { 4 } else { next(10) };
        let file =
            std::fs::read(dir.join(format!("spoken-digits/{digit}_{speaker}_{}.wav", next(8))))?;
        digits += &digit.to_string();
        samples.extend(app_core::sound::decode(&file).map_err(anyhow::Error::msg)?.iter());
        let ms = if place % 4 == 3 && (index / 4).is_multiple_of(2) { 900 } else { 100 };
        samples.resize(samples.len() + ms * 8, 0);
    }
    Ok((digits, samples))
}

/// Half of the customers say a trigger first. Returns each call with its digits and their length in samples.
async fn take_cards(
    centre: &Centre,
    dir: &Path,
    line: usize,
) -> Result<Vec<(String, String, usize)>> {
    static DIALLING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let trigger = speak("en-us", "Here is my card number.").await?;
    let turn = DIALLING.lock().await;
    let (_, client) = centre.agent(line).await?;
    client.set_status("away").await?;
    drop(turn);
    let mut calls = Vec::new();
    for index in (line..CARDS).step_by(LINES) {
        let (digits, samples) = say_card(dir, index)?;
        let customer = centre.customer(index);
        // Only this line's agent is available while its customer dials.
        let turn = DIALLING.lock().await;
        client.set_status("available").await?;
        let call = connect(centre, &customer, &client).await?;
        client.set_status("away").await?;
        drop(turn);
        if index / 8 % 2 == 0 {
            customer.say(&[trigger.as_slice(), &[0; 8_000]].concat()).await;
        }
        customer.say(&[samples.as_slice(), &[0; 4_000]].concat()).await;
        hang_up(&customer, &client).await?;
        calls.push((call, digits, samples.len()));
    }
    Ok(calls)
}

const SCORING: &str = "import sqlite3, sys
sql = 'SELECT COUNT(scored_at), IFNULL(MAX(scored_at - completed_at), 0) FROM transcript JOIN evaluation USING (id)'
print(list(sqlite3.connect(sys.argv[1]).execute(sql).fetchone()))";

/// Returns the number of scores and the slowest one's milliseconds, once all calls have one or the time is up.
async fn await_scores(database: &Path) -> Result<[f64; 2]> {
    let deadline = Instant::now() + SCORING_TIMEOUT;
    loop {
        let mut python = tokio::process::Command::new("python3");
        let output = python.args(["-c", SCORING]).arg(database).output().await?;
        let [count, slowest]: [f64; 2] = serde_json::from_slice(&output.stdout)?;
        if count >= CARDS as f64 || Instant::now() >= deadline {
            return Ok([count, slowest]);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

pub(super) async fn cards(table: &mut Table) -> Result<()> {
    let dir = crate::bench::unpack_spoken_digits()?;
    let mut centre = Centre::open(|_| {}, QUEUE).await?;
    let engines = RealEngines::start(centre.scene.mesh.dir(), PORT).await?;
    centre.serve(&engines.config).await?;
    let calls =
        try_join_all((0..LINES).map(|line| take_cards(&centre, dir.path(), line))).await?.concat();
    let mut absent = 0;
    for (call, digits, length) in &calls {
        let [said, _] = eventually("it can be played", COMPLETION_TIMEOUT, async || {
            centre.recording(call).await
        })
        .await?;
        let lines = centre.lines(call).await?;
        // The card's digits are the customer's last sound, and the call ends about half a second later.
        let from = said.len().saturating_sub(length + 12_000);
        let is_silent =
            said.len() >= *length && said.iter().skip(from + 4_000).all(|sample| *sample == 0);
        let is_masked = |line: &&String| line.ends_with("••••");
        let is_unwritten = lines.iter().rev().take_while(is_masked).count() + 1 >= lines.len()
            && lines.last().is_some_and(|last| is_masked(&last))
            && !lines.concat().contains(char::is_numeric);
        absent += u32::from(is_silent && is_unwritten);
        if !(is_silent && is_unwritten) {
            eprintln!("  {digits}: silent: {is_silent}, {lines:?}");
        }
    }
    table.record(
        "card numbers absent from transcript and recording, of 100",
        absent.into(),
        AtLeast(98.0),
        "",
    );
    let grouped = |digits: &str| {
        Vec::from_iter(digits.as_bytes().chunks(4).map(String::from_utf8_lossy)).join(" ")
    };
    centre.check_absent(&Vec::from_iter(
        calls.iter().flat_map(|(_, digits, _)| [digits.clone(), grouped(digits)]),
    ))?;
    let [count, slowest] = await_scores(&centre.desk.dir.join("desk.sqlite")).await?;
    table.record("calls with a score, of 100", count, AtLeast(100.0), "");
    table.record("from the transcript to its score, slowest", slowest / 1e3, AtMost(60.0), "s");
    Ok(())
}

pub(super) async fn ordinary(table: &mut Table) -> Result<()> {
    let questions =
        knowledge::read("banking77/test.csv", "list(csv.reader(open(sys.argv[1])))[1:]").await?;
    let dir = tempfile::tempdir()?;
    let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let [mut spoken, mut without_trigger, mut written] = [0.0; 3];
    for (index, (question, _)) in questions.iter().enumerate() {
        // The voice bot takes text, and applies the rules for speech to it.
        let sid = format!("CA{index:032x}");
        let fields =
            [("CallSid", sid.as_str()), ("From", "+493023125100"), ("SpeechResult", question)];
        for path in ["/mesh/bot", "/mesh/bot?session=1&turn=1"] {
            post_hook(&desk, path, &fields).await?;
        }
        let transcript = api.get(&format!("/v1/calls/{index:032x}/transcript")).await?;
        let mut all = transcript.get("utterances").and_then(Value::as_array).into_iter().flatten();
        let said =
            all.find(|it| text(it, "/speaker") == Some("customer")).context("no utterance")?;
        if said.get("is_masked").is_some_and(|it| it == true) {
            spoken += 1.0;
            without_trigger += f64::from(u8::from(text(said, "/trigger").is_none()));
        }
        write_in_chat(&desk, &json!({ "sub": index.to_string() }), "1", question).await?;
        let newest = api.get("/v1/conversations").await?;
        let id = text(&newest, "/items/0/id").context("no conversation")?;
        let conversation = api.get(&format!("/v1/conversations/{id}")).await?;
        let stored = text(&conversation, "/messages/0/text").context("no message")?;
        written += f64::from(u8::from(stored.trim() != question.trim()));
    }
    let share = |count: f64| count * 100.0 / questions.len() as f64;
    table.record("BANKING77 questions masked as speech", share(spoken), AtMost(2.0), "%");
    table.record("… without a trigger", share(without_trigger), AtMost(2.0), "%");
    table.record("… masked in chat", share(written), AtMost(2.0), "%");
    Ok(())
}
