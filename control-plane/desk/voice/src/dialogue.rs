//! A call or a text conversation as turns, for agent assist and quality scores.

use anyhow::Result;
use desk_platform::error::not_found;
use desk_platform::http::Context;
use desk_platform::packs::{Packs, Required};
use desk_platform::phrases::{Token, tokens};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp};
use desk_records::contacts::Contact;
use desk_records::conversations::channel::VOICEMAIL;
use desk_records::conversations::message::{Event, Kind, Message};
use desk_records::conversations::{BOT, Conversation, Sentiment};
use desk_records::ids::{CallId, ContactId};
use serde::Deserialize;

use crate::transcripts::utterance::{self, Speaker, Status};
use crate::transcripts::{self, Languages, Transcript, WHOLE_CALL};

pub(crate) const VOICE: &str = "voice";
const MESSAGES_MAX: i64 = 2_000;
/// A small model's context holds little more.
const PROMPT_CHARS_MAX: usize = 12_000;

pub(crate) struct Turn {
    pub speaker: Speaker,
    pub started_at: Timestamp,
    pub ended_at: Timestamp,
    pub text: String,
    pub tokens: Vec<Token>,
}

impl Turn {
    pub(crate) fn new(speaker: Speaker, time: std::ops::Range<Timestamp>, text: String) -> Self {
        Self { speaker, started_at: time.start, ended_at: time.end, tokens: tokens(&text), text }
    }

    /// An assignment counts as the end of a hold, because the time in the queue is not the agent's.
    fn of_message(message: Message) -> Option<Self> {
        let time = message.created_at..message.created_at;
        let speaker = match message.kind {
            Kind::Event if message.content.event == Some(Event::Assigned) => {
                return Some(Self::new(Speaker::Hold, time, String::new()));
            }
            Kind::Event | Kind::Note => return None,
            Kind::Inbound if message.content.is_automatic => return None,
            Kind::Inbound => Speaker::Customer,
            Kind::Outbound if message.author == BOT => Speaker::Bot,
            Kind::Outbound => Speaker::Agent,
        };
        // A customer's e-mail quotes the agent's words, and the other way round.
        Some(Self::new(speaker, time, desk_automation::bot::new_text(&message.content.text)))
    }
}

pub(crate) struct Dialogue {
    pub contact: Contact,
    /// [`VOICE`], or the kind of a text channel.
    pub channel: String,
    pub queue: String,
    /// The last one.
    pub agent: Option<String>,
    pub languages: Languages,
    country: Option<String>,
    pub ended_at: Option<Timestamp>,
    /// Some speech was not transcribed.
    pub is_partial: bool,
    pub turns: Vec<Turn>,
    pub sentiment: Option<Sentiment>,
}

#[derive(Deserialize)]
struct Call {
    contact_id: Option<ContactId>,
    country: Option<String>,
    ended_at: Option<Timestamp>,
}

impl Dialogue {
    /// `id` is that of a call or a conversation.
    pub(crate) async fn find(desk: &Desk, db: &mut Db, id: &str) -> Result<Option<Self>> {
        let Some(conversation) = Conversation::find(desk, db, &id.into()).await? else {
            return Self::find_call(desk, db, &id.into()).await;
        };
        let language = conversation.language.clone().unwrap_or(Settings::load(db).await?.language);
        let messages = conversation.messages(db, (i64::MAX, ""), MESSAGES_MAX).await?;
        Ok(Some(Self {
            channel: conversation.kind.clone(),
            queue: conversation.queue.clone(),
            agent: conversation.agent.as_deref().map(str::to_owned),
            languages: Languages { customer: language.clone(), agent: language },
            country: None,
            ended_at: conversation.closed_at,
            is_partial: false,
            turns: messages.into_iter().filter_map(Turn::of_message).collect(),
            sentiment: conversation.sentiment,
            contact: conversation.contact,
        }))
    }

    async fn find_call(desk: &Desk, db: &mut Db, id: &CallId) -> Result<Option<Self>> {
        let call: Option<Call> = db.one("SELECT * FROM call WHERE id = $1", args![id]).await?;
        let Some(Call { contact_id: Some(contact), country, ended_at }) = call else {
            return Ok(None);
        };
        let Some(contact) = Contact::find(db, &contact).await? else { return Ok(None) };
        let transcript = Transcript::find(db, id).await?.unwrap_or_default();
        let sql = "SELECT queue, agent FROM ticket WHERE call_id = $1 AND kind <> 'consultation' \
            ORDER BY CASE WHEN agent IS NULL THEN 1 ELSE 0 END, queued_at DESC, id DESC LIMIT 1";
        let (queue, agent): (String, Option<String>) =
            db.one(sql, args![id]).await?.unwrap_or_default();
        let mut utterances = utterance::load(db, id, &contact.key(&desk.keys)?, WHOLE_CALL).await?;
        let is_partial = utterances.iter().any(|it| it.status == Status::Missing);
        utterances.retain(|it| {
            it.status != Status::Interim
                && (it.status == Status::Missing || !it.is_speech() || !it.content.text.is_empty())
        });
        let turns =
            utterances.into_iter().map(|it| Turn::new(it.speaker, it.time(), it.content.text));
        Ok(Some(Self {
            contact,
            channel: VOICE.to_owned(),
            queue,
            languages: transcript.languages(desk, db, id).await?,
            agent: agent.or(transcript.agent),
            country,
            ended_at,
            is_partial,
            turns: turns.collect(),
            sentiment: transcript.sentiment,
        }))
    }

    /// Finds one that the caller may read.
    pub(crate) async fn open(cx: &Context, id: &str) -> Result<Self> {
        let mut db = cx.store.read().await?;
        let conversation = Conversation::find(cx, &mut db, &id.into()).await?;
        // It has no text that could show its language.
        let is_unknown =
            conversation.as_ref().is_some_and(|it| it.kind == VOICEMAIL && it.language.is_none());
        match conversation {
            found @ Some(_) => Conversation::check_readable(found, cx).map(drop)?,
            None => transcripts::api::check_readable(cx, &mut db, &id.into()).await.map(drop)?,
        }
        let found = Self::find(cx, &mut db, id).await?;
        let mut dialogue = found.ok_or_else(|| not_found("call or conversation"))?;
        // English is what a workspace has until somebody chooses its language.
        if is_unknown && dialogue.languages.agent == "en" {
            let own = desk_platform::user_language::find(&mut db, &cx.principal.id).await?;
            let language = own.unwrap_or(dialogue.languages.agent);
            dialogue.languages = Languages { customer: language.clone(), agent: language };
        }
        Ok(dialogue)
    }

    pub(crate) fn market<'a>(
        &self,
        packs: &'a Packs,
    ) -> Option<&'a desk_platform::packs::MarketPack> {
        packs.markets.get(self.country.as_ref()?)
    }

    pub(crate) fn required(&self, packs: &Packs) -> Required {
        let mut required = packs.locale(&self.languages.agent).required();
        required
            .extend(self.market(packs).map(|market| market.required.clone()).unwrap_or_default());
        required
    }

    /// Returns the end of it as lines for a model.
    pub(crate) fn to_prompt(&self) -> String {
        let lines = self.turns.iter().filter(|turn| !turn.text.is_empty()).map(|turn| {
            let name = match turn.speaker {
                Speaker::Customer => "Customer",
                Speaker::Agent => "Agent",
                _ => "Automatic",
            };
            format!("{name}: {}\n", desk_platform::words::excerpt(&turn.text, 2_000))
        });
        let text = String::from_iter(lines);
        let start = text.char_indices().rev().nth(PROMPT_CHARS_MAX).map_or(0, |(at, _)| at);
        text[start..].to_owned()
    }
}
