//! `/mesh/bot`: the bot on a call, as a voice app that a menu redirects to.
//!
//! The node recognises and speaks. A turn's state is in its URL, and `Leave` returns to the menu's next step.

use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::extract::Request;
use axum::response::Response;
use desk_automation::bot::{Decision, MISSES_MAX};
use desk_automation::bot_settings::BotSettings;
use desk_platform::error::{invalid, read_language};
use desk_platform::http::raw_routes;
use desk_platform::mesh::hooks::{Form, escape, is_test_call, read_form, say, twiml};
use desk_platform::packs::Packs;
use desk_platform::redaction::{MASK, text};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::args;
use desk_platform::{App, Desk, Timestamp, now, rfc3339, telemetry};
use desk_records::calls::{CallReport, Source, store_call};
use desk_records::conversations::message::Event;
use desk_records::ids::CallId;
use serde::Deserialize;
use serde_json::json;

use crate::transcripts;
use crate::transcripts::utterance::{self, Speaker, Utterance};

/// A caller who has asked this often needs a person.
const TURNS_MAX: u32 = 20;

pub(crate) fn register(app: &mut App) {
    app.raw_routes(|| raw_routes! { "POST /mesh/bot" => answer });
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Turn {
    language: Option<String>,
    /// When the caller came to the bot, which may happen twice in a call.
    session: Option<Timestamp>,
    turn: u32,
    misses: u8,
}

/// The call's own event may still be on its way.
async fn open_transcript(
    desk: &Desk,
    call: &CallId,
    form: &Form,
    language: Option<&str>,
) -> Result<()> {
    let report = json!({
        "call_id": call, "app": "", "direction": form.get("Direction"), "from": form.get("From"),
        "to": form.get("To"), "started": rfc3339(now()),
    });
    let mut db = desk.store.write().await?;
    db.lock(call).await?;
    store_call(desk, &mut db, &CallReport::deserialize(report)?, Source::Ticket).await?;
    transcripts::open(desk, &mut db, call, false).await?;
    db.run(
        "UPDATE transcript SET language = COALESCE($2, language) WHERE id = $1",
        args![call, language],
    )
    .await?;
    db.commit().await
}

async fn answer(desk: &Desk, request: Request) -> Result<Response> {
    let query = request.uri().query().unwrap_or_default().to_owned();
    let form = read_form(desk, request).await?;
    let turn: Turn = serde_urlencoded::from_str(&query)
        .map_err(|error| invalid("", format!("the query: {error}")))?;
    let field = |name: &str| form.get(name).map_or("", String::as_str);
    let call =
        field("CallSid").strip_prefix("CA").ok_or_else(|| invalid("CallSid", "is missing"))?;
    let call = &CallId::from(call);
    let chosen = turn.language.as_deref().map(|tag| read_language("language", tag)).transpose()?;
    let mut db = desk.store.read().await?;
    let settings = BotSettings::load(&mut db).await?;
    let language = chosen.clone().unwrap_or(Settings::load(&mut db).await?.language);
    drop(db);
    let packs = Packs::current(desk).await?;
    let session = turn.session.unwrap_or_else(now);
    // A repeated request writes the same rows.
    let row = |speaker, number: u8| {
        let at = now() + Duration::from_millis(number.into());
        let mut row = Utterance::new(speaker, at..at);
        row.id = format!("{call}-{session}-{}-{number}", turn.turn);
        row
    };
    let heard = desk_platform::words::excerpt(field("SpeechResult"), 2_000);
    let is_stored = !is_test_call(&form);
    let decision = if turn.turn == 0 {
        if is_stored {
            open_transcript(desk, call, &form, chosen.as_deref()).await?;
        }
        Decision::Say(settings.welcome.get(Some(&language)).to_owned())
    } else {
        let mut question = row(Speaker::Customer, 0);
        question.set_text(&heard, &packs, &language);
        let stored = match is_stored {
            true => utterance::add(desk, call, question).await?.context("the caller was erased")?,
            false => question,
        };
        // A secret is for a person, and must not reach the embedding model.
        let is_secret = stored.content.text == MASK || text::mask(&heard, &packs).contains(MASK);
        let heard = stored.content.text.replace(MASK, "");
        match is_secret
            || !field("Digits").is_empty()
            || settings.wants_agent(&heard)
            || turn.turn > TURNS_MAX
        {
            true => Decision::HandOver(Event::AgentRequested),
            false => settings.decide(desk, &heard, Some(&language)).await?,
        }
    };
    let misses = if matches!(decision, Decision::Miss) { turn.misses.saturating_add(1) } else { 0 };
    let (result, text) = match &decision {
        Decision::Say(text) => ("answered", text.as_str()),
        Decision::Miss if misses < MISSES_MAX => {
            ("not_understood", settings.spoken_not_understood.get(Some(&language)))
        }
        // A flow needs a text conversation.
        _ => ("handover", settings.spoken_handover.get(Some(&language))),
    };
    (turn.turn > 0).then(|| telemetry::count_bot(result));
    let mut spoken = row(Speaker::Bot, 1);
    text.clone_into(&mut spoken.content.text);
    if is_stored {
        utterance::add(desk, call, spoken).await?;
    }
    let next = format!(
        "language={language}&session={session}&turn={}&misses={misses}",
        turn.turn.saturating_add(1)
    );
    Ok(write_document(text, &language, &packs, (result != "handover").then_some(&next)))
}

/// Without the query of a next turn, it hands over.
fn write_document(text: &str, language: &str, packs: &Packs, next: Option<&str>) -> Response {
    let prompt = say(language, text);
    let Some(next) = next else { return twiml(&format!("{prompt}<Leave/>")) };
    let hints = escape(&packs.locale(language).hints().join(", "));
    twiml(&format!(
        "<Gather input=\"dtmf speech\" numDigits=\"1\" speechTimeout=\"auto\" maxSpeechTime=\"25\" timeout=\"8\" \
         actionOnEmptyResult=\"true\" language=\"{language}\" hints=\"{hints}\" action=\"bot?{}\">{prompt}</Gather>",
        escape(next)
    ))
}
