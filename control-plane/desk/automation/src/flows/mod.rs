//! Flows: state machines for bots and workflows. A run keeps the text of the flow with which it began.
//!
//! Each input is applied in one transaction, together with all the steps that need no other system. A step
//! that does is a job, and its requests have the same `Idempotency-Key` in every attempt.

mod confirmation;
mod data;
pub(crate) mod machine;
mod placeholders;
mod rule_failures;
mod rules;
mod runner;
mod senders;
mod spec;
mod subscriptions;
mod validation;

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use desk_platform::documents::{
    Dependents, Document, DocumentDeleted, DocumentKind, DocumentStored,
};
use desk_platform::error::Permanent;
use desk_platform::health::Level;
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::BackupRestored;
use desk_platform::store::{Db, args};
use desk_platform::{App, Desk, Timestamp, new_id, now, preset};
use desk_records::cases::events::{ApprovalDecided, CaseDeleted, CaseEdited, CaseOverdue};
use desk_records::conversations::Conversation;
use desk_records::conversations::message::Message;
use desk_records::conversations::references::Users;
use desk_records::ids::{CaseId, ContactId, ConversationId};
use desk_records::personal_data;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::machine::{Environment, Fit, Memory, Outcome, Request, Start};
use self::runner::Runner;
pub(crate) use self::spec::Wait;
use self::spec::{Flow, Trigger};
use crate::connectors;
use crate::dialogue::speech;
use crate::knowledge::index::{Audience, Index, IntentSource};
use crate::knowledge::{Purpose, search};

pub(crate) const DOCUMENT: DocumentKind = DocumentKind("flow");

/// The `due_at` of a run that a restore has interrupted.
const INTERRUPTED: Timestamp = Timestamp::EPOCH;

pub(crate) fn register(app: &mut App) {
    app.document(DOCUMENT, 200, subscriptions::check_draft);
    app.form::<Flow>("flow");
    app.preset(DOCUMENT, "pre-sales", preset!("flows/pre-sales"));
    app.preset(DOCUMENT, "order-tracking", preset!("flows/order-tracking"));
    app.preset(DOCUMENT, "membership", preset!("flows/membership"));
    app.preset(DOCUMENT, "damaged-goods", preset!("flows/damaged-goods"));
    app.preset(DOCUMENT, "refund", preset!("flows/refund"));
    app.preset(DOCUMENT, "repair", preset!("flows/repair"));
    app.preset(DOCUMENT, "overdue", preset!("flows/overdue"));
    app.preset(DOCUMENT, "resolve-idle", preset!("flows/resolve-idle"));
    rules::register(app);
    rule_failures::register(app);
    app.add(Dependents {
        on: &[connectors::DOCUMENT, desk_platform::settings::DOCUMENT],
        check: |db| Box::pin(validation::check_stored(db)),
        fix: "keep what the flow uses",
    });
    app.add(IntentSource(|db, changes| Box::pin(subscriptions::read_intents(db, changes))));
    app.add(Users(|db, reference| Box::pin(validation::find_users(db, reference))));
    app.job::<FlowStep>();
    app.job::<AnnounceCase>();
    app.on(interrupt_runs);
    app.on::<DocumentStored>(subscriptions::index_stored);
    app.on::<DocumentDeleted>(subscriptions::index_deleted);
    app.on::<CaseEdited>(subscriptions::follow_edit);
    app.on::<CaseOverdue>(subscriptions::start_for_overdue);
    app.on::<ApprovalDecided>(subscriptions::apply_decision);
    app.on::<CaseDeleted>(data::delete_runs);
    app.deadlines(|desk, now| Box::pin(expire(desk, now)));
    personal_data::declare(app, data::Runs);
    app.check("flows", Level::Warning, "correct it in Settings, Flows", |desk| {
        Box::pin(validation::check_all(desk))
    });
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RunState {
    /// A job does its step.
    Calling,
    Asking,
    Approving,
    Waiting,
}

#[derive(Deserialize)]
struct Run {
    id: String,
    flow: String,
    contact_id: ContactId,
    conversation_id: Option<ConversationId>,
    case_id: Option<CaseId>,
    state: RunState,
    turn: i64,
    due_at: Option<Timestamp>,
    memory: String,
}

impl Run {
    fn new(flow: &str, contact_id: &ContactId) -> Self {
        Self {
            id: new_id(),
            flow: flow.to_owned(),
            contact_id: contact_id.to_owned(),
            conversation_id: None,
            case_id: None,
            state: RunState::Waiting,
            turn: 0,
            due_at: None,
            memory: String::new(),
        }
    }
}

/// Save the conversation before this and the following functions, and do not save it afterwards.
pub(crate) async fn start_in_conversation(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    start: Start,
) -> Result<()> {
    let run = Run {
        conversation_id: Some(conversation.id.clone()),
        ..Run::new(&start.flow, &conversation.contact_id)
    };
    Box::pin(Runner::create(desk, db, run, Memory::new(start)).await?.advance(db, None)).await
}

/// Starts the flows that wait for an event of a saved case. They write to its newest conversation.
async fn start_for_case(
    desk: &Desk,
    db: &mut Db,
    trigger: Trigger,
    case: &CaseId,
    contact: &ContactId,
) -> Result<()> {
    for Document { name, text, .. } in Document::all(db, DOCUMENT).await? {
        let flow = Flow::parse(&text)?;
        if flow.on == Some(trigger) {
            let sql = "SELECT MAX(c.id) FROM case_link JOIN conversation AS c ON c.id = conversation_id \
                WHERE case_id = $1 AND is_forward = 0";
            let conversation_id = db.one(sql, args![case]).await?.flatten();
            let run =
                Run { conversation_id, case_id: Some(case.to_owned()), ..Run::new(&name, contact) };
            let runner =
                Runner::create(desk, db, run, Memory::new(Start { text, ..Start::default() }))
                    .await?;
            let variables = runner.machine.variables(&runner.subject.environment());
            if desk_platform::template::holds(flow.when.as_deref(), &variables).unwrap_or(false) {
                runner.advance(db, None).await?;
            }
        }
    }
    Ok(())
}

/// Returns `None` if the run no longer asks, or may not take this answer.
pub(crate) async fn fit(
    desk: &Desk,
    db: &mut Db,
    run: &str,
    message: &Message,
) -> Result<Option<Fit>> {
    Runner::lock(desk, db, run).await?.map_or(Ok(None), |runner| runner.fit(message))
}

/// Call it only if [`fit`] has returned something in this transaction.
pub(crate) async fn answer(desk: &Desk, db: &mut Db, run: &str, message: &Message) -> Result<()> {
    let runner = Runner::lock(desk, db, run).await?.context("the run is missing")?;
    Box::pin(runner.answer(db, message)).await
}

/// Returns whether a run of the conversation waits for something other than an answer.
pub(crate) async fn is_running(db: &mut Db, conversation: &Conversation) -> Result<bool> {
    let sql = "SELECT id FROM flow_run WHERE contact_id = $1 AND conversation_id = $2 AND state <> 'asking'";
    db.exists(sql, args![&conversation.contact_id, &conversation.id]).await
}

/// Ends a run that waits for an answer.
pub(crate) async fn cancel(db: &mut Db, run: &str) -> Result<()> {
    db.run("DELETE FROM flow_run WHERE id = $1 AND state = 'asking'", args![run]).await.map(drop)
}

/// Returns whether the run was waiting for this decision.
async fn approve(
    desk: &Desk,
    db: &mut Db,
    case: &CaseId,
    run: &str,
    is_approved: bool,
) -> Result<bool> {
    let is_waiting = |Runner { run, .. }: &Runner<'_>| {
        run.state == RunState::Approving && run.case_id.as_ref() == Some(case)
    };
    let Some(runner) = Runner::lock(desk, db, run).await?.filter(is_waiting) else {
        return Ok(false);
    };
    let outcome = if is_approved {
        Outcome::Done(true.into())
    } else {
        Outcome::Failed("it was rejected".to_owned())
    };
    runner.advance(db, Some(outcome)).await.map(|()| true)
}

/// Continues the runs that wait for the status that a saved case has now.
async fn follow_case(desk: &Desk, db: &mut Db, case: &CaseId) -> Result<()> {
    let sql = "SELECT id FROM flow_run WHERE case_id = $1 AND state IN ('waiting', 'approving') ORDER BY id";
    for id in db.all::<String>(sql, args![case]).await? {
        if let Some(runner) = Runner::lock(desk, db, &id).await? {
            runner.follow_case(db).await?;
        }
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct AnnounceCase {
    case: CaseId,
    triggers: Vec<Trigger>,
}

#[async_trait]
impl Job for AnnounceCase {
    const KIND: &str = "announce_case";

    async fn run(self, desk: &Desk, id: &str) -> Result<()> {
        announce_case(desk, id, &self.case, &self.triggers).await
    }
}

/// Tells other flows what a flow has done to a case. It deletes its job, and so runs once.
async fn announce_case(desk: &Desk, job: &str, case: &CaseId, triggers: &[Trigger]) -> Result<()> {
    let mut db = desk.store.write().await?;
    let contact: Option<ContactId> =
        db.one("SELECT contact_id FROM support_case WHERE id = $1", args![case]).await?;
    if db.run("DELETE FROM job WHERE id = $1", args![job]).await? > 0
        && let Some(contact) = contact
    {
        Box::pin(follow_case(desk, &mut db, case)).await?;
        for trigger in triggers {
            Box::pin(start_for_case(desk, &mut db, *trigger, case, &contact)).await?;
        }
    }
    db.commit().await
}

/// A run that was due before a restore may have gone on after the backup, so [`expire`] is to end it.
async fn interrupt_runs(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    let sql = "UPDATE flow_run SET state = 'waiting', due_at = $2 WHERE state = 'calling' OR due_at <= $1";
    db.run(sql, args![now(), INTERRUPTED]).await?;
    let kinds = args![AnnounceCase::KIND, rules::StartRules::KIND];
    db.run("DELETE FROM job WHERE kind IN ($1, $2)", kinds).await.map(drop)
}

/// Continues the runs whose time is up.
async fn expire(desk: &Desk, now: Timestamp) -> Result<()> {
    let sql = "SELECT id FROM flow_run WHERE due_at <= $1 AND state <> 'calling' \
        AND (SELECT is_minor FROM contact WHERE id = contact_id) <= $2 ORDER BY due_at LIMIT 200";
    let has_minors_key = desk.keys.of_class(true).is_ok();
    let ids: Vec<String> = desk.store.all(sql, args![now, has_minors_key]).await?;
    for id in ids {
        let mut db = desk.store.write().await?;
        let is_due = |Runner { run, .. }: &Runner<'_>| {
            run.state != RunState::Calling && run.due_at.is_some_and(|at| at <= now)
        };
        if let Some(runner) = Runner::lock(desk, &mut db, &id).await?.filter(is_due) {
            runner.expire(&mut db).await?;
        }
        db.commit().await?;
    }
    Ok(())
}

/// A `call` or `search` step.
#[derive(Serialize, Deserialize)]
struct FlowStep {
    run: String,
    turn: i64,
}

#[async_trait]
impl Job for FlowStep {
    const KIND: &str = "flow_step";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        run_step(desk, &self.run, self.turn).await
    }
}

async fn run_step(desk: &Desk, id: &str, turn: i64) -> Result<()> {
    let is_current =
        |Runner { run, .. }: &Runner<'_>| run.state == RunState::Calling && run.turn == turn;
    let Some(runner) =
        Runner::lock(desk, &mut desk.store.read().await?, id).await?.filter(is_current)
    else {
        return Ok(());
    };
    let outcome = match Box::pin(request(desk, &runner)).await {
        Ok(value) => Outcome::of_response(value),
        Err(error) if error.is::<Permanent>() || runner.run.due_at < Some(now()) => {
            Outcome::Failed(error.root_cause().to_string())
        }
        Err(error) => return Err(error.context(format!("flow {}", runner.run.flow))),
    };
    let mut db = desk.store.write().await?;
    if let Some(runner) = Runner::lock(desk, &mut db, id).await?.filter(is_current) {
        runner.advance(&mut db, Some(outcome)).await?;
    }
    db.commit().await
}

async fn request(desk: &Desk, runner: &Runner<'_>) -> Result<Value> {
    let env = runner.subject.environment();
    match runner.machine.request(&env).context(Permanent)? {
        Request::Search(query) => {
            search_article(desk, Index::current(desk).await?, &env, &query).await
        }
        Request::Call { action, input } => {
            ensure!(
                !runner.contact.is_minor,
                anyhow::anyhow!("the data of minors is not sent to other systems")
                    .context(Permanent)
            );
            let id = format!("{}-{}", runner.run.id, runner.run.turn);
            connectors::call(
                desk,
                &action,
                json!({ "id": id, "contact": env.contact, "input": input }),
            )
            .await
        }
    }
}

/// Returns the result of a `search` step.
pub(crate) async fn search_article(
    desk: &Desk,
    index: Arc<Index>,
    env: &Environment<'_>,
    query: &str,
) -> Result<Value> {
    let mut matches =
        search::find_in(desk, index, query, Audience::Customers, search::QUERY_TIMEOUT).await?;
    matches.keep(&[Some(Purpose::Public)]);
    let best = matches.items.first().filter(|best| best.score >= env.settings.min_score(&matches));
    let Some(article) = best.and_then(|best| matches.article(best, env.language.as_deref())) else {
        return Ok(Value::Null);
    };
    let text = article.answer(query);
    let text = if env.is_call { speech::split_at_words(&text, speech::WORDS_MAX).0 } else { &text };
    Ok(json!({ "title": article.title, "text": text, "url": article.url }))
}

/// Leaves out the rules.
pub(crate) async fn count(db: &mut Db) -> Result<i64> {
    let all = Document::all(db, DOCUMENT).await?;
    let flows = all.iter().filter(|it| !Flow::parse(&it.text).is_ok_and(|flow| flow.is_rule()));
    Ok(flows.count().try_into()?)
}
