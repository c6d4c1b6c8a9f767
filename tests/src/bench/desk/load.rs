//! Customers who keep writing to agents whose pages are open, on both databases.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::lab::desk::Desk;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::pages::{Client, Page, Shown, add_agents};
use super::seed::{Deployment, FIRST_NUMBER};
use super::views::{CONVERSATIONS, serve};
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::{Table, percentile};
use crate::desk::{Api, CHAT_SECRET, TIMEOUT, write_in_chat};

/// Each gets a message a second. A development build only shows that this runs.
const PAGES: u32 = if cfg!(debug_assertions) { 10 } else { 200 };
const SECONDS: u32 = if cfg!(debug_assertions) { 10 } else { 60 };
/// The pages use up the requests that they send without a pause.
const WARM_UP_SECONDS: u32 = 6;
const CHATS_PER_AGENT: u32 = 3;

/// Each agent also owns ten pending conversations, and as many as there are agents wait.
fn open_some() -> String {
    format!(
        "UPDATE conversation SET state = 'active', work_status = 'pending', closed_at = NULL, \
         agent = 'u' || (number % {PAGES}) WHERE number - {FIRST_NUMBER} < 10 * {PAGES}; \
         UPDATE conversation SET state = 'waiting', closed_at = NULL \
         WHERE (number - {FIRST_NUMBER}) / {PAGES} = 10;"
    )
}

async fn write(desk: &Desk, customer: u32, number: u32) -> Result<()> {
    let text = format!(
        "{number} is the number of my order, and I would like to know when it will arrive."
    );
    write_in_chat(desk, &json!({ "sub": customer.to_string() }), &number.to_string(), &text).await
}

struct Chat {
    id: String,
    contact: String,
    /// When each of its messages was due.
    written_at: Vec<Instant>,
    shown: usize,
}

/// The customer N writes to the agent N modulo [`PAGES`].
async fn begin_chats(desk: &Desk, api: &Api) -> Result<Vec<Chat>> {
    let mut chats = Vec::new();
    for customer in 0..PAGES * CHATS_PER_AGENT {
        write(desk, customer, 0).await?;
        let list = api.get("/v1/conversations?state=waiting").await?;
        let field = |name| list.pointer(name).and_then(Value::as_str).context("no conversation");
        let id = field("/items/0/id")?.to_owned();
        let change = json!({ "agent": format!("u{}", customer % PAGES) });
        api.send(&format!("PATCH /v1/conversations/{id}"), &change).await?;
        let contact = field("/items/0/contact_id")?.to_owned();
        chats.push(Chat { id, contact, written_at: vec![Instant::now()], shown: 1 });
    }
    Ok(chats)
}

/// Shares of a core, and the sorted delays in milliseconds.
struct Figures {
    desk: f64,
    database: f64,
    delays: Vec<f64>,
}

/// Writes in each of the chats in turn. Each page has its agent's first one open.
async fn measure(deployment: &Arc<Deployment>, chats: &mut [Chat]) -> Result<Figures> {
    let mut pages = JoinSet::new();
    let (shown, mut reports) = mpsc::unbounded_channel();
    for (agent, chat) in (0..PAGES).zip(&*chats) {
        let page = Page {
            client: Client::new(deployment.desk.address, agent),
            conversation: chat.id.clone(),
            contact: chat.contact.clone(),
            shown: shown.clone(),
        };
        pages.spawn(page.run());
    }
    let began = Instant::now() + Duration::from_secs(1);
    let due = |number: u32| began + Duration::from_secs(1) * number / PAGES;
    let first = PAGES * WARM_UP_SECONDS;
    let mut writers = JoinSet::new();
    let mut before = [0.0; 2];
    for (number, customer) in (0..first + PAGES * SECONDS).zip((0..chats.len()).cycle()) {
        sleep_until(due(number)).await;
        if number == first {
            before = deployment.cpu_seconds().await?;
        }
        let written_at = &mut chats.get_mut(customer).context("no chat")?.written_at;
        let (customer, count) = (customer.try_into()?, written_at.len().try_into()?);
        written_at.push(due(number));
        let deployment = deployment.clone();
        writers.spawn(async move { write(&deployment.desk, customer, count).await });
        while let Some(ended) = writers.try_join_next().or_else(|| pages.try_join_next()) {
            ended??;
        }
    }
    writers.join_all().await.into_iter().collect::<Result<()>>()?;
    let after = deployment.cpu_seconds().await?;
    let mut waiting = HashMap::<_, _>::from_iter(chats.iter_mut().map(|it| (it.id.clone(), it)));
    let mut delays = Vec::new();
    while delays.len() < (PAGES * SECONDS) as usize {
        let report = timeout(TIMEOUT, reports.recv()).await.context("a message was not shown")?;
        let Shown { conversation, received, at } = report.context("no page")?;
        let Some(chat) = waiting.get_mut(&conversation) else { continue };
        let new = chat.written_at.iter().take(received as usize).skip(chat.shown);
        let new = new.filter(|written_at| **written_at >= due(first));
        delays.extend(new.map(|written_at| (at - *written_at).as_secs_f64() * 1e3));
        chat.shown = chat.shown.max(received as usize);
    }
    delays.sort_by(f64::total_cmp);
    let [desk, database] = [after[0] - before[0], after[1] - before[1]];
    Ok(Figures { desk: desk / f64::from(SECONDS), database: database / f64::from(SECONDS), delays })
}

/// Returns how many messages a second desk stores for 16 senders, without pages.
pub(super) async fn measure_intake(
    deployment: &Deployment,
    count: u32,
    customers: u32,
) -> Result<f64> {
    let began = Instant::now();
    let writes = stream::iter(0..count)
        .map(|number| write(&deployment.desk, number % customers, 1_000 + number));
    writes.buffer_unordered(16).try_collect::<()>().await?;
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

impl Figures {
    fn record(&self, table: &mut Table, title: &str, delay_max_s: u32) {
        table.record(title, self.desk, AtMost(0.5), "cores");
        if self.database > 0.0 {
            table.record("… and PostgreSQL's own", self.database, Informational, "cores");
        }
        let in_time = self.delays.partition_point(|delay| *delay <= f64::from(delay_max_s) * 1e3);
        table.record(
            &format!("… messages a second on their page within {delay_max_s} s"),
            in_time as f64 / f64::from(SECONDS),
            AtLeast(PAGES.into()),
            "/s",
        );
        table.record("… delay, p99", percentile(&self.delays, 0.99), Informational, "ms");
    }
}

pub(super) async fn run(table: &mut Table) -> Result<()> {
    for (database, is_postgres) in [("SQLite", false), ("PostgreSQL", true)] {
        let mut deployment = Deployment::start(is_postgres).await?;
        deployment.desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        deployment.seed(CONVERSATIONS, CONVERSATIONS).await?;
        add_agents(&deployment, PAGES).await?;
        let api = Api::new(&deployment.desk).await?;
        serve(&mut deployment, &api, &open_some()).await?;
        // Loading the index has a peak of its own.
        let pid = deployment.desk.process.as_ref().context("no process")?.pid();
        std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
        let mut chats = begin_chats(&deployment.desk, &api).await?;
        let deployment = Arc::new(deployment);
        let open = chats.get_mut(..PAGES as usize).context("no chats")?;
        let title =
            format!("{database}: {PAGES} messages a second in the open chats of {PAGES} pages");
        measure(&deployment, open).await?.record(table, &title, 1);
        let title = format!("{database}: the same in {CHATS_PER_AGENT} chats for each page");
        measure(&deployment, &mut chats).await?.record(table, &title, 2);
        let peak_mib = crate::bench::growth::meter::peak_mib(&[pid])?;
        table.record("… peak memory", peak_mib * 1.048_576, AtMost(300.0), "MB");
        let intake =
            measure_intake(&deployment, PAGES * SECONDS / 3, PAGES * CHATS_PER_AGENT).await?;
        table.record("… intake without pages", intake, AtLeast(PAGES.into()), "/s");
    }
    table.note(
        "The cores of `load` are desk's, and include indexing the messages for search. The agents only read, \
         the customers' widgets are closed, and there is no router.",
    );
    Ok(())
}
