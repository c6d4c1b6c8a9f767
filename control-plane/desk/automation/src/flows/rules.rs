//! Starts the rules of an event, in the order of their names. What a rule does starts no other.
//!
//! Those of a message run in its transaction, so that the router sees only the result.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::documents::Document;
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::restored_at;
use desk_platform::names::{self, Names, Renamed};
use desk_platform::store::{self, Db, args};
use desk_platform::words::{has_phrase, tokens};
use desk_platform::{App, Desk, MINUTE, Timestamp, template};
use desk_records::conversations::channel::EMAIL;
use desk_records::conversations::events::{
    ConversationClosed, CustomerUpset, MessageFiled, ResponseOverdue,
};
use desk_records::conversations::{CloseReason, Conversation, RULE, Row, State, labels};
use desk_records::ids::ConversationId;
use serde::{Deserialize, Serialize};

use super::machine::{Memory, Start};
use super::runner::Runner;
use super::spec::{Flow, Trigger};
use super::{DOCUMENT, Run, rule_failures, senders};
use crate::knowledge::index::{VERSION, invalidate};

/// For each rule in one round.
const IDLE_BATCH: i64 = 200;

pub(super) fn register(app: &mut App) {
    app.on(handle_message);
    app.on(handle_closure);
    app.on(handle_overdue);
    app.on(handle_renaming);
    app.on(handle_upset);
    app.job::<StartRules>();
    app.deadlines(|desk, now| Box::pin(handle_idle(desk, now)));
}

struct Rule {
    name: String,
    text: String,
    flow: Flow,
}

#[derive(Default)]
struct Cache(Mutex<(Option<String>, Arc<Vec<Rule>>)>);

async fn load(desk: &Desk, db: &mut Db) -> Result<Arc<Vec<Rule>>> {
    let version = db.meta(VERSION).await?;
    let cache = desk.state::<Cache>();
    let (known, rules) = cache.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if known == version {
        return Ok(rules);
    }
    // `desk check` reports a flow that cannot be read.
    let read =
        |Document { name, text, .. }| Some(Rule { name, flow: Flow::parse(&text).ok()?, text });
    let names = Names::load(db, names::Kind::Flow).await?;
    let mut documents = Document::all(db, DOCUMENT).await?;
    documents.sort_by_cached_key(|it| (names.get(&it.name).to_owned(), it.name.clone()));
    let all = documents.into_iter().filter_map(read);
    let rules = Arc::new(Vec::from_iter(all.filter(|it| it.flow.is_rule() && !it.flow.is_paused)));
    *cache.0.lock().unwrap_or_else(PoisonError::into_inner) = (version, rules.clone());
    Ok(rules)
}

async fn handle_renaming(desk: &Desk, db: &mut Db, Renamed(kind): &Renamed) -> Result<()> {
    if *kind == names::Kind::Flow { invalidate(desk, db).await } else { Ok(()) }
}

/// What a rule's texts are compared with.
struct Event<'a> {
    sender: &'a [String],
    subjects: &'a [String],
    text: &'a str,
    may_reply: bool,
    is_restricted: bool,
}

async fn start_all(
    desk: &Desk,
    db: &mut Db,
    rules: Vec<&Rule>,
    mut row: Row,
    event: Event<'_>,
) -> Result<()> {
    let subject = LazyLock::new(|| tokens(&event.subjects.join("\n")));
    let text = LazyLock::new(|| tokens(event.text));
    let mut label_ids = None;
    for rule in rules {
        let Flow { filter, sender, .. } = &rule.flow;
        let fits = |all: &[String], test: &dyn Fn(&str) -> bool| {
            all.is_empty() || all.iter().any(|it| test(it))
        };
        let has_texts = fits(sender, &|wanted| senders::matches(wanted, event.sender))
            && fits(&rule.flow.subject, &|it| has_phrase(&subject, it))
            && fits(&rule.flow.words, &|it| has_phrase(&subject, it) || has_phrase(&text, it));
        if !has_texts {
            continue;
        }
        if label_ids.is_none() && filter.labels().next().is_some() {
            let all = labels::of_conversations(db, std::slice::from_ref(&row.id)).await?;
            label_ids = Some(all.into_values().next().unwrap_or_default());
        }
        if !filter.matches(&row, label_ids.as_deref().unwrap_or_default()) {
            continue;
        }
        match Box::pin(start(desk, db, rule, &row, &event)).await {
            Err(error) if !store::is_failure(&error) => {
                rule_failures::record(db, &rule.name, &error).await?
            }
            done => done?,
        }
        label_ids = None;
        row = db
            .one("SELECT * FROM conversation WHERE id = $1", args![&row.id])
            .await?
            .unwrap_or(row);
        if row.close_reason == Some(CloseReason::Spam) {
            break;
        }
    }
    Ok(())
}

async fn start(desk: &Desk, db: &mut Db, rule: &Rule, row: &Row, event: &Event<'_>) -> Result<()> {
    let run =
        Run { conversation_id: Some(row.id.clone()), ..Run::new(&rule.name, &row.contact_id) };
    let start =
        Start { text: rule.text.clone(), message: event.text.to_owned(), ..Start::default() };
    let mut memory = Memory::new(start);
    memory.is_silent = !event.may_reply;
    memory.is_restricted = event.is_restricted;
    let runner = Runner::create(desk, db, run, memory).await?;
    let variables = runner.machine.variables(&runner.subject.environment());
    if template::holds(rule.flow.when.as_deref(), &variables)? {
        runner.advance(db, None).await?;
    }
    Ok(())
}

async fn handle_message(desk: &Desk, db: &mut Db, filed: &MessageFiled) -> Result<()> {
    let MessageFiled { row, is_first, sender, subjects, text, may_reply } = filed;
    if row.is_forward {
        return Ok(());
    }
    let rules = load(desk, db).await?;
    let applies = |rule: &&Rule| match rule.flow.on {
        Some(Trigger::ConversationCreated) => *is_first,
        trigger => trigger == Some(Trigger::MessageReceived),
    };
    let event = Event { sender, subjects, text, may_reply: *may_reply, is_restricted: !may_reply };
    start_all(desk, db, rules.iter().filter(applies).collect(), row.clone(), event).await
}

/// `due_at` is when the event should have happened.
async fn start_for(
    desk: &Desk,
    db: &mut Db,
    rules: Vec<&Rule>,
    conversation: &Conversation,
    due_at: Option<Timestamp>,
) -> Result<()> {
    let details = &conversation.details;
    let MessageFiled { sender, subjects, .. } = conversation.describe_beginning(db).await?;
    // Before a restore, the rule may have run already.
    let is_repeated = due_at.unwrap_or(Timestamp::MAX) < restored_at(db).await?;
    let is_genuine = conversation.kind != EMAIL
        || conversation.answered_at.is_some()
        || details.sender.is_verified;
    let may_reply = is_genuine && !is_repeated;
    let event = Event {
        sender: &sender,
        subjects: &subjects,
        text: "",
        may_reply,
        is_restricted: is_repeated,
    };
    start_all(desk, db, rules, Row::clone(conversation), event).await
}

/// These events are published before their conversation is saved, so a job starts their rules.
async fn schedule(desk: &Desk, db: &mut Db, id: &ConversationId, trigger: Trigger) -> Result<()> {
    if load(desk, db).await?.iter().any(|rule| rule.flow.on == Some(trigger)) {
        jobs::add(desk, db, &StartRules { conversation: id.clone(), trigger }, None).await?;
    }
    Ok(())
}

async fn handle_closure(desk: &Desk, db: &mut Db, closed: &ConversationClosed) -> Result<()> {
    if closed.author.starts_with(RULE) {
        return Ok(());
    }
    schedule(desk, db, &closed.conversation_id, Trigger::ConversationClosed).await
}

async fn handle_overdue(desk: &Desk, db: &mut Db, overdue: &ResponseOverdue) -> Result<()> {
    schedule(desk, db, &overdue.conversation_id, Trigger::ConversationOverdue).await
}

async fn handle_upset(desk: &Desk, db: &mut Db, upset: &CustomerUpset) -> Result<()> {
    schedule(desk, db, &upset.conversation_id, Trigger::ConversationUpset).await
}

#[derive(Serialize, Deserialize)]
pub(super) struct StartRules {
    conversation: ConversationId,
    trigger: Trigger,
}

#[async_trait]
impl Job for StartRules {
    const KIND: &str = "start_rules";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    /// It deletes its job, and so runs once.
    async fn run(self, desk: &Desk, job: &str) -> Result<()> {
        let mut db = desk.store.write().await?;
        let found = Conversation::lock(desk, &mut db, &self.conversation).await?;
        let still_holds = |it: &Conversation| match self.trigger {
            Trigger::ConversationClosed => {
                it.state == State::Closed && it.close_reason != Some(CloseReason::Spam)
            }
            Trigger::ConversationUpset => it.state != State::Closed,
            _ => it.is_overdue,
        };
        if db.run("DELETE FROM job WHERE id = $1", args![job]).await? > 0
            && let Some(conversation) = found.filter(still_holds)
        {
            let rules = load(desk, &mut db).await?;
            let own = rules.iter().filter(|rule| rule.flow.on == Some(self.trigger)).collect();
            Box::pin(start_for(desk, &mut db, own, &conversation, conversation.due_at)).await?;
        }
        db.commit().await
    }
}

/// A rule looks at a conversation again only after a person has written, so two rules cannot take turns.
async fn handle_idle(desk: &Desk, now: Timestamp) -> Result<()> {
    let rules = load(desk, &mut desk.store.read().await?).await?;
    for (rule, minutes) in rules.iter().filter_map(|it| Some((it, it.flow.idle_minutes?))) {
        let mut values =
            args![now - minutes * MINUTE, &rule.name, desk.keys.of_class(true).is_ok()];
        let sql = format!(
            "SELECT c.id FROM conversation AS c WHERE c.state IN ('waiting', 'active') AND c.updated_at < $1 AND {} \
             AND NOT EXISTS (SELECT 1 FROM idle_mark AS mark WHERE mark.id = c.id || ' ' || $2 AND NOT EXISTS \
             (SELECT 1 FROM message WHERE conversation_id = c.id AND created_at > mark.at \
             AND kind IN ('inbound', 'outbound') AND author <> 'bot')) \
             AND (SELECT is_minor FROM contact WHERE id = c.contact_id) <= $3",
            rule.flow.filter.condition_for_anybody(&mut values)?
        );
        let ids: Vec<ConversationId> =
            desk.store.all(&format!("{sql} LIMIT {IDLE_BATCH}"), values.clone()).await?;
        let is_still_idle = format!("{sql} AND c.id = ${}", values.len() + 1);
        for id in ids {
            let mut db = desk.store.write().await?;
            if let Some(conversation) = Conversation::lock(desk, &mut db, &id).await?
                && db.exists(&is_still_idle, [values.clone(), args![&id]].concat()).await?
            {
                let sql = "INSERT INTO idle_mark (id, conversation_id, at) VALUES ($1, $2, $3) \
                    ON CONFLICT (id) DO UPDATE SET at = $3";
                db.run(sql, args![format!("{id} {}", rule.name), &id, desk_platform::now()])
                    .await?;
                let due_at = Some(conversation.updated_at + minutes * MINUTE);
                Box::pin(start_for(desk, &mut db, vec![rule], &conversation, due_at)).await?;
            }
            db.commit().await?;
        }
    }
    Ok(())
}
