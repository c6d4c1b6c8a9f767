//! CRMs and ERPs over HTTP. A look-up begins while the caller hears the greeting, and the screen pop gets its
//! card from memory. Actions that write are jobs. Nothing about minors is sent.

mod error_code;
mod run;
mod spec;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use desk_platform::documents::{Document, DocumentKind, DocumentStored};
use desk_platform::error::{Permanent, check_line, forbidden, invalid, not_found};
use desk_platform::health::{Check, Level, check};
use desk_platform::http::{Api, Context, Empty, List, NoParams};
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::BackupRestored;
use desk_platform::roles::Scope;
use desk_platform::store::Db;
use desk_platform::{App, Desk, preset};
use desk_records::contacts::{Person, Profile};
use desk_records::ids::ContactId;
use desk_records::numbers::national_digits;
use desk_records::personal_data::PersonErased;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::run::{Card, Session};
use self::spec::Connector;

/// Long enough for a wait in the queue. Each new call asks again.
const CARD_LIFETIME: Duration = Duration::from_secs(900);
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);
const CARDS_MAX: usize = 5_000;

pub const DOCUMENT: DocumentKind = DocumentKind("connector");

pub fn register(app: &mut App) {
    app.routes(routes);
    app.document(DOCUMENT, 16, spec::check);
    app.form::<Connector>("connector");
    app.preset(DOCUMENT, "salesforce", preset!("salesforce"));
    app.preset(DOCUMENT, "shopify", preset!("shopify"));
    app.preset(DOCUMENT, "tryton", preset!("tryton"));
    app.preset(DOCUMENT, "store", preset!("store"));
    app.preset(DOCUMENT, "custom", preset!("custom"));
    app.job::<ActionJob>();
    app.on(suspend_actions);
    app.on::<DocumentStored>(clear_cards);
    app.on::<PersonErased>(clear_cards);
    app.check_each_document(DOCUMENT, check_connector);
}

async fn suspend_actions(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    jobs::suspend::<ActionJob>(db, "it may have run after the backup that was restored").await
}

async fn clear_cards<E>(desk: &Desk, db: &mut Db, _: &E) -> Result<()> {
    let cache = desk.state::<Cache>();
    db.after_commit(move || cache.answers().clear());
    Ok(())
}

fn check_connector(desk: &Desk, document: Document) -> Check<'_> {
    let fix = "check it in Settings, Integrations; a private address must be in reach of desk.toml";
    check(&format!("connector {}", document.name), Level::Warning, fix, async move {
        probe(desk, &document).await.map(|()| "it answers".to_owned())
    })
}

/// With neither field, the system does not know the customer.
#[derive(Clone, Default, Serialize, JsonSchema)]
struct Answer {
    card: Option<Card>,
    /// Why the system gave no answer.
    notice: Option<String>,
}

impl From<Result<Option<Card>>> for Answer {
    fn from(result: Result<Option<Card>>) -> Self {
        match result {
            Ok(card) => Self { card, notice: None },
            Err(error) => Self { card: None, notice: Some(format!("{error:#}")) },
        }
    }
}

type PendingAnswer = Shared<BoxFuture<'static, Answer>>;

#[derive(Default)]
struct Cache {
    /// By a hash of the connector and the customer.
    answers: Mutex<HashMap<String, (Instant, PendingAnswer)>>,
}

impl Cache {
    fn answers(&self) -> MutexGuard<'_, HashMap<String, (Instant, PendingAnswer)>> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns `contact` of the templates.
pub fn customer(profile: &Profile) -> Value {
    json!({
        "name": profile.name, "company": profile.company, "fields": profile.fields,
        "phone": profile.phones.first(), "phones": profile.phones,
        "national_phone": profile.phones.first().and_then(|phone| national_digits(phone)),
        "email": profile.emails.first(), "emails": profile.emails,
    })
}

fn look_up(
    desk: &Arc<Desk>,
    document: Document,
    profile: &Profile,
    is_fresh: bool,
) -> PendingAnswer {
    let variables = json!({ "contact": customer(profile) });
    let key = desk.keys.hash("card", &format!("{} {variables}", document.text));
    let is_usable = |(began, answer): &(Instant, PendingAnswer)| {
        let has_failed = answer.peek().is_some_and(|answer| answer.notice.is_some());
        began.elapsed() < if has_failed { FAILURE_LIFETIME } else { CARD_LIFETIME }
    };
    let cache = desk.state::<Cache>();
    let mut answers = cache.answers();
    if let Some((_, answer)) = answers.get(&key).filter(|known| !is_fresh && is_usable(known)) {
        return answer.clone();
    }
    if answers.len() >= CARDS_MAX {
        let middle =
            answers.values().map(|(began, _)| began.elapsed()).max().unwrap_or_default() / 2;
        answers.retain(|_, (began, _)| began.elapsed() < middle);
    }
    let owner = desk.clone();
    let ask = async move {
        let session = Session::new(&owner, &document)?;
        let Some(lookup) = &session.connector.lookup else { return Ok(None) };
        session.run(lookup, variables).await
    };
    let answer = ask.map(Answer::from).boxed().shared();
    tokio::spawn(answer.clone());
    answers.insert(key, (Instant::now(), answer.clone()));
    answer
}

/// Begins the look-ups for a caller, and returns at once.
pub fn prefetch(desk: &Arc<Desk>, profile: Profile) {
    let desk = desk.clone();
    tokio::spawn(async move {
        for document in Document::all(&mut desk.store.read().await?, DOCUMENT).await? {
            drop(look_up(&desk, document, &profile, true));
        }
        anyhow::Ok(())
    });
}

/// Looks up a number that belongs to nobody, to see whether the system answers.
async fn probe(desk: &Desk, document: &Document) -> Result<()> {
    let session = Session::new(desk, document)?;
    let profile = Profile { phones: vec!["+12025550100".into()], ..Profile::default() };
    let Some(lookup) = &session.connector.lookup else { return Ok(()) };
    session.run(lookup, json!({ "contact": customer(&profile) })).await.map(drop)
}

#[derive(Serialize, Deserialize)]
struct ActionJob {
    connector: String,
    action: String,
    contact_id: ContactId,
    input: BTreeMap<String, String>,
}

#[async_trait]
impl Job for ActionJob {
    const KIND: &str = "connector_action";
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, id: &str) -> Result<()> {
        run_action(desk, id, self).await
    }
}

async fn run_action(desk: &Desk, id: &str, job: ActionJob) -> Result<()> {
    let mut db = desk.store.read().await?;
    let document = Document::find(&mut db, DOCUMENT, &job.connector).await?;
    let person =
        Person::find(&mut db, &job.contact_id).await?.filter(|person| !person.root.is_minor);
    drop(db);
    let Some(person) = person else { return Ok(()) };
    let gone = || {
        anyhow::anyhow!("{} no longer has the action {}", job.connector, job.action)
            .context(Permanent)
    };
    let session = Session::new(desk, &document.ok_or_else(gone)?)?;
    let action = session.connector.actions.get(&job.action).ok_or_else(gone)?;
    let variables =
        json!({ "id": id, "contact": customer(&person.profile(&desk.keys)?), "input": job.input });
    session.run(action, variables).await.map(drop).map_err(|error| error.context(job.connector))
}

async fn find_action(db: &mut Db, call: &str) -> Result<Option<(Document, spec::Operation)>> {
    let (connector, action) = call.rsplit_once('.').unwrap_or_default();
    let Some(document) = Document::find(db, DOCUMENT, connector).await? else {
        return Ok(None);
    };
    Ok(Connector::parse(&document.text)?.actions.remove(action).map(|action| (document, action)))
}

/// Checks a flow's `CONNECTOR.ACTION`.
pub async fn check_action(
    db: &mut Db,
    field: &str,
    call: &str,
    input: &BTreeMap<String, String>,
) -> Result<()> {
    let missing = || {
        invalid(
            field,
            format!("is {call:?}, which is no CONNECTOR.ACTION: add the connector first"),
        )
    };
    let (_, action) = find_action(db, call).await?.ok_or_else(missing)?;
    let names = std::collections::BTreeSet::from_iter(
        action.inputs.iter().map(|input| input.name.as_str()),
    );
    let is_same = names.iter().copied().eq(input.keys());
    ensure!(
        is_same,
        invalid(
            field,
            format!("needs an input with exactly: {}", Vec::from_iter(names).join(", "))
        )
    );
    Ok(())
}

/// Returns whether an action may change the other system. One with a card only reads.
pub async fn is_writing(db: &mut Db, call: &str) -> Result<bool> {
    let writes =
        |request: &spec::Request| !matches!(request.method.as_deref(), None | Some("GET" | "HEAD"));
    let found = find_action(db, call).await?;
    Ok(found.is_some_and(|(_, action)| action.card.is_none() && action.requests.iter().any(writes)))
}

/// Runs a flow's action, and returns the responses by the names of their requests.
pub async fn call(desk: &Desk, call: &str, variables: Value) -> Result<Value> {
    let found = find_action(&mut desk.store.read().await?, call).await?;
    let (document, action) =
        found.ok_or_else(|| anyhow::anyhow!("there is no action {call}").context(Permanent))?;
    let mut responses = Session::new(desk, &document)?.send_all(&action, variables).await?;
    if let Some(responses) = responses.as_object_mut() {
        responses.retain(|name, _| action.requests.iter().any(|request| request.name == *name));
    }
    Ok(responses)
}

#[derive(Serialize, JsonSchema)]
struct ConnectorInfo {
    name: String,
    title: String,
    has_card: bool,
    actions: Vec<ActionInfo>,
}

#[derive(Serialize, JsonSchema)]
struct ActionInfo {
    name: String,
    title: String,
    inputs: Vec<spec::Input>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CardParams {
    id: ContactId,
    connector: String,
    /// Asks the system again.
    #[serde(default)]
    refresh: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ActionParams {
    id: ContactId,
    connector: String,
    action: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ActionInput {
    input: BTreeMap<String, String>,
}

#[derive(Serialize, JsonSchema)]
struct ActionResult {
    /// The job of an action that writes.
    job: Option<String>,
    /// The result of one that only reads.
    answer: Option<Answer>,
}

pub fn routes(api: &mut Api) {
    api.route("GET /v1/connectors", Scope::EditContacts, "List connectors and their actions", list);
    api.audited("contact.card").route(
        "GET /v1/contacts/{id}/cards/{connector}",
        Scope::EditContacts,
        "Read what a CRM or ERP knows of a contact",
        card,
    );
    api.route(
        "POST /v1/contacts/{id}/actions/{connector}/{action}",
        Scope::EditContacts,
        "Run an action of a connector",
        act,
    );
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<ConnectorInfo>> {
    let mut all = Vec::new();
    for Document { name, text, .. } in Document::all(&mut cx.store.read().await?, DOCUMENT).await? {
        let Connector { title, lookup, actions, .. } = Connector::parse(&text)?;
        let actions = actions.into_iter().filter(|(_, action)| !action.is_for_flows_only);
        let actions = actions.map(|(name, action)| ActionInfo {
            name,
            title: action.title,
            inputs: action.inputs,
        });
        all.push(ConnectorInfo {
            name,
            title,
            has_card: lookup.is_some(),
            actions: actions.collect(),
        });
    }
    Ok(all.into())
}

async fn open(cx: &Context, contact: &ContactId, connector: &str) -> Result<(Person, Document)> {
    let mut db = cx.store.read().await?;
    let person = Person::open(&mut db, &cx.principal, contact).await?;
    ensure!(!person.root.is_minor, forbidden("the data of minors is not sent to other systems"));
    Ok((
        person,
        Document::find(&mut db, DOCUMENT, connector)
            .await?
            .ok_or_else(|| not_found("connector"))?,
    ))
}

async fn card(
    cx: Context,
    CardParams { id, connector, refresh }: CardParams,
    _: Empty,
) -> Result<Answer> {
    let (person, document) = open(&cx, &id, &connector).await?;
    Ok(look_up(&cx.desk, document, &person.profile(&cx.keys)?, refresh).await)
}

async fn act(
    cx: Context,
    ActionParams { id, connector, action }: ActionParams,
    ActionInput { input }: ActionInput,
) -> Result<ActionResult> {
    let (person, document) = open(&cx, &id, &connector).await?;
    let session = Session::new(&cx, &document)?;
    let spec = session.connector.actions.get(&action).filter(|spec| !spec.is_for_flows_only);
    let spec = spec.ok_or_else(|| not_found("action"))?;
    for spec::Input { name, .. } in &spec.inputs {
        let value = input.get(name).filter(|value| !value.trim().is_empty());
        let field = format!("input.{name}");
        check_line(&field, value.ok_or_else(|| invalid(&field, "is missing"))?, 1_000)?;
    }
    ensure!(
        input.len() == spec.inputs.len(),
        invalid("input", "has a field that the action lacks")
    );
    if spec.card.is_some() {
        let variables = json!({ "contact": customer(&person.profile(&cx.keys)?), "input": input });
        return Ok(ActionResult {
            job: None,
            answer: Some(session.run(spec, variables).await.into()),
        });
    }
    let contact_id = person.root.id;
    let job = ActionJob { connector, action, contact_id: contact_id.clone(), input };
    let mut db = cx.store.write().await?;
    let job = jobs::add(&cx, &mut db, &job, Some(&contact_id)).await?;
    cx.commit(db, "connector.action", &contact_id).await?;
    Ok(ActionResult { job: Some(job), answer: None })
}
