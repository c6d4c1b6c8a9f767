//! The bot. It sends only approved text: a public article, a flow's steps, or a phrase of `settings/bot`.

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::restored_at;
use desk_platform::settings::Section as _;
use desk_platform::store::Db;
use desk_platform::words::{has_phrase, words};
use desk_platform::{App, Desk, telemetry};
use desk_records::conversations::channel::{self, Channel};
use desk_records::conversations::events::BotReplyRequested;
use desk_records::conversations::message::{Content, Event, Message, Status};
use desk_records::conversations::outbound::send_automatic;
use desk_records::conversations::{Conversation, State};
use serde::{Deserialize, Serialize};

use crate::bot_settings::{BotSettings, Thresholds};
use crate::flows;
use crate::knowledge::Purpose;
use crate::knowledge::index::{Index, Topic};
use crate::knowledge::search::{self, Matches};

pub const MISSES_MAX: u8 = 2;
/// In a longer message, "agent" or "person" may mean anything.
const REQUEST_WORDS_MAX: usize = 8;

pub fn register(app: &mut App) {
    app.settings::<BotSettings>();
    app.job::<Answer>();
    app.on::<BotReplyRequested>(schedule_answer);
}

async fn schedule_answer(desk: &Desk, db: &mut Db, request: &BotReplyRequested) -> Result<()> {
    let lane = format!("bot {}", request.conversation_id);
    jobs::add(desk, db, &Answer { message: request.message_id.clone() }, Some(&lane))
        .await
        .map(drop)
}

#[derive(Serialize, Deserialize)]
struct Answer {
    message: String,
}

#[async_trait]
impl Job for Answer {
    const KIND: &str = "answer";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        answer(desk, &self.message).await
    }
}

pub enum Decision {
    Say(String),
    Start(String),
    Miss,
    HandOver(Event),
}

impl BotSettings {
    pub fn wants_agent(&self, text: &str) -> bool {
        let words = words(text, false);
        words.len() <= REQUEST_WORDS_MAX
            && self.agent_words.iter().any(|phrase| has_phrase(&words, phrase))
    }

    fn choose(&self, mut matches: Matches, text: &str, language: Option<&str>) -> Decision {
        matches.keep(&[Some(Purpose::Public), None]);
        let Thresholds { min_score, min_margin } = *self.thresholds(&matches);
        let Some(best) = matches.items.first().filter(|best| best.score >= min_score) else {
            return Decision::Miss;
        };
        if matches.items.get(1).is_some_and(|second| best.score - second.score < min_margin) {
            return Decision::HandOver(Event::Ambiguous);
        }
        match (matches.topic(best), matches.article(best, language)) {
            (Some(Topic::Flow { name, .. }), _) => Decision::Start(name.clone()),
            (_, article) => article
                .map_or(Decision::Miss, |article| Decision::Say(article.answer(text).to_owned())),
        }
    }

    pub async fn decide(
        &self,
        desk: &Desk,
        text: &str,
        language: Option<&str>,
    ) -> Result<Decision> {
        let said = words(text, false);
        for (phrases, answer) in
            [(&self.greeting_words, &self.welcome), (&self.thanks_words, &self.thanks)]
        {
            if phrases.iter().any(|phrase| words(phrase, false) == said) {
                return Ok(Decision::Say(answer.get(language).to_owned()));
            }
        }
        for topic in &Index::current(desk).await?.topics {
            if let Topic::Flow { name, keywords } = topic
                && keywords.iter().any(|keyword| has_phrase(&said, keyword))
            {
                return Ok(Decision::Start(name.clone()));
            }
        }
        Ok(self.choose(search::find(desk, text).await?, text, language))
    }
}

/// Returns an e-mail's text without what it quotes and without its signature.
pub fn new_text(text: &str) -> String {
    let is_end = |line: &str| {
        line.starts_with(['>', '_']) || line.starts_with("--") || line.starts_with("From:")
    };
    let mut lines = Vec::from_iter(text.lines().take_while(|line| !is_end(line)));
    let is_cut = lines.len() < text.lines().count();
    while lines.pop_if(|line| line.trim().is_empty()).is_some() {}
    // The line that introduces a quotation.
    lines.pop_if(|line| is_cut && line.trim_end().ends_with([':', '：']));
    lines.join("\n").trim().to_owned()
}

async fn answer(desk: &Desk, id: &str) -> Result<()> {
    let mut db = desk.store.read().await?;
    let Some((before, message)) = Message::find(desk, &mut db, id).await? else { return Ok(()) };
    let settings = BotSettings::load(&mut db).await?;
    let has_bot =
        Channel::find(desk, &mut db, &before.channel).await?.is_some_and(|channel| channel.bot);
    let may_be_answered = message.created_at < restored_at(&mut db).await?;
    drop(db);
    let is_email = before.kind == channel::EMAIL;
    let text =
        if is_email { new_text(&message.content.text) } else { message.content.text.clone() };
    // Such as "12 Agent Street".
    let is_data = before.details.asking.is_some() && text.contains(char::is_numeric);
    let wants_agent = may_be_answered || (!is_data && settings.wants_agent(&text));
    let decision = match before.state {
        State::Bot if wants_agent || !has_bot => Decision::HandOver(Event::AgentRequested),
        State::Bot if before.details.asking.is_none() && message.content.problem.is_none() => {
            let subject = if before.is_new() { before.details.subject.as_str() } else { "" };
            settings
                .decide(desk, format!("{subject}\n{text}").trim(), before.language.as_deref())
                .await?
        }
        _ => Decision::Miss,
    };
    let mut db = desk.store.write().await?;
    let found = Message::lock(desk, &mut db, id).await?;
    let Some((mut conversation, mut message)) = found.filter(|(_, it)| it.status == Status::Queued)
    else {
        return Ok(());
    };
    message.status = Status::Delivered;
    conversation.update(&mut db, &message).await?;
    message.content.text = text;
    let asking = conversation.details.asking.clone().filter(|_| !wants_agent);
    let is_answer = match asking {
        Some(run) => flows::answer(desk, &mut db, &run, &message).await?,
        None => false,
    };
    if !is_answer && conversation.state == State::Bot {
        conversation.details.asking = None;
        act(desk, &mut db, &settings, conversation, decision, &message.content.text).await?;
    }
    db.commit().await
}

async fn act(
    desk: &Desk,
    db: &mut Db,
    settings: &BotSettings,
    mut conversation: Conversation,
    decision: Decision,
    text: &str,
) -> Result<()> {
    let misses = conversation.details.misses + 1;
    conversation.details.misses = if matches!(decision, Decision::Miss) { misses } else { 0 };
    let (result, flow) = match decision {
        Decision::Say(text) => {
            (say(desk, db, &mut conversation, &text).await.map(|()| "answered")?, None)
        }
        Decision::Start(flow) => ("flow", Some(flow)),
        Decision::Miss if misses < MISSES_MAX => {
            let text = settings.not_understood.get(conversation.language.as_deref());
            (say(desk, db, &mut conversation, text).await.map(|()| "not_understood")?, None)
        }
        Decision::Miss => (
            settings
                .hand_over(desk, db, &mut conversation, Event::NotUnderstood)
                .await
                .map(|()| "handover")?,
            None,
        ),
        Decision::HandOver(event) => (
            settings.hand_over(desk, db, &mut conversation, event).await.map(|()| "handover")?,
            None,
        ),
    };
    telemetry::count_bot(result);
    conversation.save(db).await?;
    match flow {
        Some(flow) => flows::start_in_conversation(desk, db, &flow, &conversation, text).await,
        None => Ok(()),
    }
}

async fn say(desk: &Desk, db: &mut Db, conversation: &mut Conversation, text: &str) -> Result<()> {
    if !text.is_empty() {
        send_automatic(desk, db, conversation, Content::text(text)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_answer_in_an_email_ends_at_the_quotation_or_the_signature() {
        for text in [
            "2\n\nOn Monday, Support wrote:\n> 1. Refund\n> 2. Replace",
            "2\n-- \nSales",
            "2\n\nFrom: Support",
        ] {
            assert_eq!(super::new_text(text), "2");
        }
        assert_eq!(super::new_text("My number is:"), "My number is:");
    }
}
