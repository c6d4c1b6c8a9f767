//! The turns of a real call. Each is stored once, and every repetition of its webhook gets the stored replies.

use std::time::Duration;

use anyhow::Result;
use desk_automation::bot::conversation::answer;
use desk_automation::dialogue::handover::{Reason, hand_over};
use desk_automation::dialogue::{Dialogue, Ending, Expects, Reply};
use desk_platform::error::not_found;
use desk_platform::mesh::hooks::customer;
use desk_platform::mesh::replay;
use desk_platform::packs::commands::Command;
use desk_platform::redaction::{MASK, speech, text};
use desk_platform::store::{Db, FOR_UPDATE, args};
use desk_platform::{Desk, now, rfc3339, telemetry};
use desk_records::calls::{CallReport, Source, store_call};
use desk_records::contacts::Contact;
use desk_records::conversations::Conversation;
use desk_records::conversations::message::{Content, Kind, Message, Status};
use desk_records::conversations::voice::call::Visit;
use desk_records::ids::ConversationId;
use proto::e164::E164;
use serde::Deserialize as _;
use serde_json::json;
use tokio::time::Instant;

use super::{Next, Prompt, Setup, Webhook};
use crate::transcripts;
use crate::transcripts::utterance::{self, Speaker, Utterance};

/// A caller who has said this much needs a person.
const TURNS_MAX: u32 = 60;
/// After this, the caller hears that a connector is slow.
const STEP_WAIT: Duration = Duration::from_secs(1);
const STEP_POLL_INTERVAL: Duration = Duration::from_millis(15);
/// A little more than the default timeout of a flow's step.
const STEP_WAIT_MAX: Duration = Duration::from_secs(70);
/// Of two searches, a chat model and a translation. After it, the request that began the answer is taken for lost.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(9);
const DEFAULT_QUEUE: &str = "support";

struct Turn<'a> {
    desk: &'a Desk,
    setup: &'a Setup,
    hook: &'a Webhook,
    visit: Visit,
}

/// The conversation before the turn.
#[derive(Default)]
struct Before {
    id: Option<ConversationId>,
    /// The caller's message of this very turn.
    stored: Option<Message>,
    /// With its id.
    last_reply: Option<(String, Reply)>,
    expects: Option<Expects>,
    /// A flow has asked, and the caller does not go on with the digits of the last message.
    expects_value: bool,
    has_left: bool,
    /// A flow has handed over between two turns.
    is_ending: bool,
}

/// Sets `heard` in the webhook's query to the last reply of the prompt.
pub(super) async fn take_turn(desk: &Desk, setup: &Setup, hook: &mut Webhook) -> Result<Prompt> {
    let visit = Visit {
        call_id: hook.call.clone(),
        started_at: hook.session,
        number: E164::parse(customer(&hook.form)).ok().map(|number| number.as_str().to_owned()),
        language: setup.language.clone(),
        queue: hook.query.queue.clone().unwrap_or_else(|| DEFAULT_QUEUE.to_owned()),
    };
    let (prompt, heard) = Box::pin(Turn { desk, setup, hook, visit }.take()).await?;
    hook.query.heard = heard;
    Ok(prompt)
}

async fn is_calling(db: &mut Db, conversation: &ConversationId) -> Result<bool> {
    let sql = "SELECT id FROM flow_run WHERE state = 'calling' AND conversation_id = $1 \
        AND contact_id = (SELECT contact_id FROM conversation WHERE id = $1)";
    db.exists(sql, args![conversation]).await
}

fn is_reply(message: &Message) -> bool {
    message.kind == Kind::Outbound && message.status != Status::Failed
}

impl Turn<'_> {
    /// Also returns the id of the prompt's last reply.
    async fn take(&self) -> Result<(Prompt, Option<String>)> {
        let Self { desk, setup, hook, .. } = *self;
        let welcome = setup.reply(&setup.settings.welcome);
        if hook.query.turn == 0 {
            if replay::is_new_attempt(desk, &format!("bot {}", hook.call), hook.signed_at).await? {
                self.open_transcript().await?;
                self.transcribe(format!("{}-{}", hook.call, hook.key), &welcome.text).await?;
            }
            return Ok((
                Prompt { replies: vec![welcome], next: Next::Listen(Expects::Question) },
                None,
            ));
        }
        let before = self.read_before().await?;
        let (last_id, last_reply) = before.last_reply.clone().unzip();
        let last_reply = last_reply.unwrap_or(welcome);
        let is_poll = hook.query.since.is_some();
        let (id, unanswered) = match (&before.id, &before.stored) {
            (Some(id), Some(message)) if message.status != Status::Queued => (id.clone(), None),
            (_, Some(message)) if is_poll && now() < message.created_at + ANSWER_TIME_MAX => {
                return Ok((Prompt { replies: Vec::new(), next: Next::Poll }, last_id));
            }
            (Some(id), Some(message)) => (id.clone(), Some(message.id.clone())),
            // An agent has taken the conversation over, or closed it.
            _ if before.has_left => {
                return Ok((
                    Prompt { replies: Vec::new(), next: Next::End(Ending::Handover) },
                    None,
                ));
            }
            (Some(id), None) if before.is_ending => (id.clone(), None),
            // After a flow's late question or a lost commit, the caller answers another question than the stored one.
            _ if is_poll || last_id != hook.query.heard || hook.needs_repetition(&setup.packs) => {
                let apology = is_poll.then(|| setup.reply(&setup.settings.spoken_repeat));
                let replies = apology.into_iter().chain([last_reply]).collect();
                let next = Next::ListenAgain(before.expects.unwrap_or(Expects::Question));
                return Ok((Prompt { replies, next }, last_id));
            }
            _ => Box::pin(self.store_input(&before))
                .await
                .map(|(id, message)| (id, Some(message)))?,
        };
        if let Some(message) = unanswered {
            Box::pin(answer(desk, &message)).await?;
        }
        self.wait_for_step(&id).await?;
        let (mut prompt, heard) = Box::pin(self.collect(&id)).await?;
        if heard.is_none() && !matches!(prompt.next, Next::Poll | Next::Listen(Expects::Nothing)) {
            prompt.replies.push(last_reply);
        }
        Ok((prompt, heard.or(last_id)))
    }

    /// The call's own event may still be on its way.
    async fn open_transcript(&self) -> Result<()> {
        let Webhook { call, form, query, .. } = self.hook;
        let report = json!({
            "call_id": call, "app": "", "direction": form.get("Direction"), "from": form.get("From"),
            "to": form.get("To"), "started": rfc3339(now()),
        });
        let mut db = self.desk.store.write().await?;
        db.lock(call).await?;
        store_call(self.desk, &mut db, &CallReport::deserialize(report)?, Source::Ticket).await?;
        transcripts::open(self.desk, &mut db, call, false).await?;
        let sql = "UPDATE transcript SET language = COALESCE($2, language) WHERE id = $1";
        db.run(sql, args![call, &query.language]).await?;
        db.commit().await
    }

    /// A repeated request writes the same row.
    fn row_id(&self, number: u8) -> String {
        format!("{}-{}-{}-{number}", self.hook.call, self.hook.session, self.hook.query.turn)
    }

    async fn transcribe(&self, id: String, text: &str) -> Result<()> {
        let at = now() + Duration::from_millis(1);
        let mut row = Utterance::new(Speaker::Bot, at..at);
        row.id = id;
        text.clone_into(&mut row.content.text);
        utterance::add(self.desk, &self.hook.call, row).await.map(drop)
    }

    async fn read_before(&self) -> Result<Before> {
        let mut db = self.desk.store.read().await?;
        let Some(conversation) = self.visit.find(self.desk, &mut db).await? else {
            // A standby that was promoted may lack the last commits.
            let is_known = db
                .exists("SELECT id FROM transcript WHERE id = $1", args![&self.hook.call])
                .await?;
            drop(db);
            if !is_known {
                self.open_transcript().await?;
            }
            return Ok(Before::default());
        };
        let turn = conversation.turn(&mut db, self.hook.query.turn).await?;
        let recent = conversation.messages(&mut db, (i64::MAX, ""), 10).await?;
        let last_input = recent.iter().rfind(|message| message.kind == Kind::Inbound);
        let has_digits = last_input.is_some_and(|Message { content, .. }| {
            !content.is_keyed
                && speech::read(&content.text, &self.setup.packs, &self.setup.language)
                    .0
                    .has_digits()
        });
        let is_correction =
            self.setup.packs.read_commands(&self.hook.heard()).first == Some(Command::No);
        let dialogue = Dialogue::of(&conversation);
        Ok(Before {
            stored: turn.into_iter().find(|message| message.kind == Kind::Inbound),
            expects_value: conversation.details.asking.is_some() && (!has_digits || is_correction),
            last_reply: recent.into_iter().rfind(is_reply).map(|it| (it.id, it.content.into())),
            expects: Some(dialogue.expects),
            has_left: !conversation.is_on_call(),
            is_ending: dialogue.ending.is_some(),
            id: Some(conversation.id.clone()),
        })
    }

    /// Adds speech to the transcript. A secret becomes the mask, at which the bot hands over.
    async fn read_input(&self, before: &Before) -> Result<Content> {
        let Setup { packs, language, .. } = self.setup;
        let keys = self.hook.field("Digits");
        if !keys.is_empty() {
            let is_secret = speech::read(keys, packs, language).0.is_secret();
            return Ok(Content {
                is_keyed: true,
                ..Content::text(if is_secret { MASK } else { keys })
            });
        }
        let heard = self.hook.heard();
        let mut row = Utterance::new(Speaker::Customer, now()..now());
        row.id = self.row_id(0);
        row.set_text(&heard, packs, language);
        let own = row.content.clone();
        let stored = utterance::add(self.desk, &self.hook.call, row)
            .await?
            .ok_or_else(|| not_found("caller"))?;
        // The transcript adds up the digits of several utterances, such as an order number and a postcode.
        let is_harmless = match own.features.has_digits() {
            true => before.expects_value,
            false => packs.read_commands(&heard).is_only_commands(),
        };
        let is_secret = own.features.is_secret()
            || text::mask(&heard, packs).contains(MASK)
            || (stored.content.text == MASK && !is_harmless);
        Ok(Content::text(if is_secret { MASK.to_owned() } else { own.text.replace(MASK, "") }))
    }

    /// Returns the ids of the conversation and the message.
    async fn store_input(&self, before: &Before) -> Result<(ConversationId, String)> {
        let content = self.read_input(before).await?;
        let mut db = self.desk.store.write().await?;
        let contact = Contact::of_row(&mut db, "call", &self.hook.call, FOR_UPDATE).await?;
        let contact = contact.ok_or_else(|| not_found("caller"))?;
        let mut conversation = match self.visit.lock(self.desk, &mut db).await? {
            Some(conversation) => conversation,
            None => self.visit.create(self.desk, &mut db, contact).await?,
        };
        let turn = self.hook.query.turn;
        let known =
            conversation.turn(&mut db, turn).await?.into_iter().find(|it| it.kind == Kind::Inbound);
        let message = match known {
            Some(message) => message.id,
            None => {
                let content =
                    Content { call_id: (turn == 1).then(|| self.hook.call.clone()), ..content };
                conversation.add_turn(&mut db, turn, content, &self.setup.packs).await?
            }
        };
        conversation.save(&mut db).await?;
        db.commit().await?;
        Ok((conversation.id.clone(), message))
    }

    async fn wait_for_step(&self, id: &ConversationId) -> Result<()> {
        let deadline = Instant::now() + STEP_WAIT;
        while is_calling(&mut self.desk.store.read().await?, id).await? && Instant::now() < deadline
        {
            tokio::time::sleep(STEP_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the replies that the caller has not heard. Until then, the conversation counts as unanswered, so
    /// that a person sees it if the caller hangs up while an action runs.
    async fn collect(&self, id: &ConversationId) -> Result<(Prompt, Option<String>)> {
        let Self { desk, hook, .. } = *self;
        let mut db = desk.store.write().await?;
        let mut conversation =
            Conversation::lock(desk, &mut db, id).await?.ok_or_else(|| not_found("caller"))?;
        let is_open = conversation.is_on_call() && Dialogue::of(&conversation).ending.is_none();
        let is_waiting = is_open && is_calling(&mut db, id).await?;
        let obstacle = match is_waiting {
            true => hook
                .has_waited(STEP_WAIT_MAX)
                .then_some("An action has not finished, and may still succeed."),
            false => (is_open && hook.query.turn >= TURNS_MAX)
                .then_some("The call has had too many turns."),
        };
        if let Some(why) = obstacle {
            telemetry::count_bot("handover");
            hand_over(desk, &mut db, &mut conversation, Reason::Other(why)).await?;
        }
        let dialogue = Dialogue::of(&conversation);
        let mut messages = conversation.turn(&mut db, hook.query.turn).await?;
        messages.retain(|message| is_reply(message) || message.kind == Kind::Note);
        let replies =
            messages.iter().filter(|message| is_reply(message)).skip(hook.query.said.unwrap_or(0));
        let replies = replies.map(|message| message.content.clone().into()).collect();
        let heard = messages.iter().rfind(|it| is_reply(it)).map(|it| it.id.clone());
        if is_waiting && obstacle.is_none() {
            return Ok((Prompt { replies, next: Next::Poll }, heard));
        }
        match dialogue.ending.filter(|_| conversation.is_on_call()) {
            Some(ending) => {
                conversation.end_call(desk, &mut db, ending == Ending::Handover).await?
            }
            None if conversation.is_on_call() => conversation.mark_answered(),
            None => {}
        }
        conversation.save(&mut db).await?;
        db.commit().await?;
        // The agent reads the note of a handover there too.
        let texts =
            Vec::from_iter(messages.iter().rev().filter(|it| it.kind == Kind::Note).take(1));
        let texts = messages
            .iter()
            .filter(|it| is_reply(it))
            .chain(texts)
            .map(|it| it.content.text.as_str());
        self.transcribe(self.row_id(1), &Vec::from_iter(texts).join("\n")).await?;
        Ok((Prompt::after_turn(replies, &dialogue), heard))
    }
}
