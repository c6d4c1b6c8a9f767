//! The findings of `desk check` and of the health page: one for each thing that desk depends on.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::{BoxFuture, join_all};
use schemars::JsonSchema;
use serde::Serialize;

use crate::access::Scope;
use crate::access::users::User;
use crate::campaigns;
use crate::channels::Channel;
use crate::channels::check::find_problem;
use crate::documents::{Document, DocumentKind};
use crate::engines::chat;
use crate::engines::synthesis::synthesize;
use crate::engines::transcription::{Request, transcribe_whole};
use crate::engines::translation::translate;
use crate::http::client::connect_tcp;
use crate::http::{Api, Context, Empty, List, NoParams};
use crate::quality::rules::Scorecard;
use crate::settings::Section as _;
use crate::store::args;
use crate::transcripts::schedule;
use crate::{
    Desk, cases, connectors, conversations, flows, jobs, knowledge, mesh, new_id, recordings,
    rfc3339,
};

const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Level {
    Ok,
    Warning,
    Failure,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Finding {
    pub(crate) subject: String,
    pub(crate) level: Level,
    pub(crate) message: String,
    /// Empty if there is nothing to do.
    pub(crate) fix: &'static str,
}

/// Returns a finding of this level if `work` fails.
fn check<'a>(
    subject: &str,
    level: Level,
    fix: &'static str,
    work: impl Future<Output = Result<String>> + Send + 'a,
) -> BoxFuture<'a, Finding> {
    let subject = subject.to_owned();
    Box::pin(async move {
        match tokio::time::timeout(CHECK_TIMEOUT, work)
            .await
            .context("it does not answer")
            .flatten()
        {
            Ok(message) => Finding { subject, level: Level::Ok, message, fix: "" },
            Err(error) => Finding { subject, level, message: format!("{error:#}"), fix },
        }
    })
}

pub(crate) async fn findings(desk: &Desk) -> Vec<Finding> {
    use Level::{Failure, Warning};
    let mesh = &desk.config.mesh;
    let mut checks = vec![
        check(
            "database",
            Failure,
            "check database in desk.toml, and the server",
            check_database(desk),
        ),
        check("files", Failure, "check files in desk.toml", check_files(desk)),
        check(
            "secret",
            Failure,
            "restore it, or write what meshctl apps secret prints into it",
            async { mesh::secrets(desk).map(|_| mesh.secret_file.display().to_string()) },
        ),
        check("minors", Warning, "set minors_key in desk.toml", check_minors(desk)),
        check("jobs", Warning, "see Settings, Health for each job's error", check_jobs(desk)),
        check(
            "call-backs",
            Warning,
            "see the logs of desk and of the application nodes, and staff the queue",
            crate::callbacks::check(desk),
        ),
        check("agents", Warning, "add agents in Settings, Users", check_agents(desk)),
        check(
            "events",
            Warning,
            "store the menu with --events-url and desk's secret, call it, and see meshctl doctor",
            check_events(desk),
        ),
        check(
            "recordings",
            Failure,
            "check [recordings] in desk.toml: desk must read and write the place",
            check_recordings(desk),
        ),
    ];
    checks.extend(check_mesh(desk));
    checks.extend(check_inbox(desk).await);
    checks.extend(check_speech_and_campaigns(desk));

    if let Some(oidc) = &desk.config.oidc {
        checks.push(check("single sign-on", Failure, "check [oidc] in desk.toml", async {
            let url = oidc
                .client(&desk.config.url)?
                .authorization_url(&mesh_web::oidc::Login::new()?)
                .await?;
            Ok(url.origin().ascii_serialization())
        }));
    }
    if let Some(tls) = &desk.config.tls {
        let load = async {
            mesh_web::tls::WebCertificate::load(tls.clone()).map(|_| tls.cert.display().to_string())
        };
        checks.push(check("certificate", Failure, "check [tls] in desk.toml", load));
    }
    let documents =
        async { Document::all(&mut desk.store.read().await?, DocumentKind::Connector).await };
    for document in documents.await.unwrap_or_default() {
        let fix =
            "check it in Settings, Integrations; a private address must be in reach of desk.toml";
        checks.push(check(&format!("connector {}", document.name), Warning, fix, async move {
            connectors::probe(desk, &document).await.map(|()| "it answers".to_owned())
        }));
    }
    join_all(checks).await
}

async fn check_inbox(desk: &Desk) -> Vec<BoxFuture<'_, Finding>> {
    use Level::Warning;
    let mut checks = vec![
        check(
            "conversations",
            Warning,
            "staff the queue with agents who have capacity for the channel, or create it",
            conversations::routing::check(desk),
        ),
        check(
            "cases",
            Warning,
            "correct calendar in Settings, Cases",
            cases::types::copy_calendars(desk),
        ),
        check("flows", Warning, "correct it in Settings, Flows", flows::check_all(desk)),
        check(
            "knowledge",
            Warning,
            "check [engines.embeddings] in desk.toml; until then, search compares words",
            knowledge::index::check(desk),
        ),
    ];
    if desk.config.engines.translation.is_some() {
        let fix = "check [engines.translation] in desk.toml; ignore this if it has no Spanish";
        checks.push(check(
            "translation",
            Warning,
            fix,
            translate(desk, "It answers.", Some("en"), "es"),
        ));
    }
    let channels = async { Channel::all(desk, &mut desk.store.read().await?).await };
    for channel in channels.await.unwrap_or_default() {
        let fix = "correct it in Settings, Channels, or at the provider; desk channel check tries it again";
        let subject = format!("channel {}", channel.name);
        checks.push(check(
            &subject,
            Warning,
            fix,
            async move { find_problem(desk, &channel).await },
        ));
    }
    checks
}

fn check_speech_and_campaigns(desk: &Desk) -> Vec<BoxFuture<'_, Finding>> {
    use Level::{Failure, Warning};
    let engines = &desk.config.engines;
    let answers = || "it answers".to_owned();
    let fix = "have a lawyer read them, and then set needs_legal_review = false in Settings, Packs";
    let mut checks = vec![check("market packs", Warning, fix, crate::packs::check_reviews(desk))];
    let fix = "check [engines.transcription] in desk.toml, and try the failed jobs again in Settings, Health";
    checks.push(check("campaigns", Warning, "see the page Campaigns", campaigns::check(desk)));
    checks.push(check("redaction", Warning, fix, schedule::check_backlog(desk)));
    if engines.transcription.is_some() {
        let fix = "check [engines.transcription] in desk.toml; new recordings cannot be played without it";
        checks.push(check("transcription", Failure, fix, async move {
            let request = Request { language: "en", hints: Vec::new(), timeout: CHECK_TIMEOUT };
            transcribe_whole(desk, &request, vec![0; 4_000]).await.map(|_| answers())
        }));
        let fix = "set mesh.api, and let the application nodes reach url of desk.toml; see meshctl doctor";
        checks.push(check("live transcripts", Warning, fix, schedule::check_streams(desk)));
    }
    if engines.synthesis.is_some() {
        checks.push(check(
            "synthesis",
            Warning,
            "check [engines.synthesis] in desk.toml",
            async move { synthesize(desk, "It answers.", "en").await.map(|_| answers()) },
        ));
    }
    checks.push(check("chat model", Warning, "check [engines.chat] in desk.toml", async move {
        if engines.chat.is_some() {
            return chat::probe(desk).await.map(|()| answers());
        }
        let card = Scorecard::load(&mut desk.store.read().await?).await?;
        ensure!(card.questions.is_empty(), "the scorecard has questions, but there is no model");
        Ok("there is none".to_owned())
    }));
    checks
}

fn check_mesh(desk: &Desk) -> Vec<BoxFuture<'_, Finding>> {
    use Level::{Failure, Warning};
    let mesh = &desk.config.mesh;
    let mut checks = Vec::new();
    let fix = "check [apps] centre of the node, and that the centre's trunk has the key of mesh.signing_key";
    checks.extend(
        mesh.centre.iter().map(|url| check("centre", Failure, fix, check_centre(desk, url))),
    );
    checks.extend(mesh.pops.iter().map(|url| {
        check(
            "pop",
            Warning,
            "check [phones] listen of the POP; only browsers must reach it",
            check_pop(url),
        )
    }));
    let fix = "set mesh.api, and write the token of meshctl apps tokens create --role tenant-service to mesh.api_token_file";
    checks.push(check("calls API", Warning, fix, check_api(desk)));
    checks
}

async fn check_database(desk: &Desk) -> Result<String> {
    let mut db = desk.store.write().await?;
    db.set_meta("checked", &new_id()).await?;
    db.commit().await?;
    Ok(desk.store.describe())
}

async fn check_files(desk: &Desk) -> Result<String> {
    let name = format!("check-{}", new_id());
    desk.files.put(&name, Vec::new()).await?;
    desk.files.remove(&name).await?;
    Ok(desk.files.to_string())
}

async fn check_minors(desk: &Desk) -> Result<String> {
    let was_used = desk.store.read().await?.meta("minors_key").await?.is_some();
    let has_key = desk.keys.of_class(true).is_ok();
    ensure!(has_key || !was_used, "this instance cannot read the data of minors");
    Ok(if has_key { "they have a key of their own" } else { "none can be stored" }.to_owned())
}

async fn check_jobs(desk: &Desk) -> Result<String> {
    let jobs::Counts { pending, retrying, failed } = jobs::count(desk).await?;
    ensure!(!desk.jobs.is_full(), "{pending} are pending, and new webhooks are dropped");
    ensure!(failed + retrying == 0, "{failed} have failed, and {retrying} are being retried");
    Ok(format!("{pending} pending"))
}

async fn check_agents(desk: &Desk) -> Result<String> {
    let users = User::all(&mut desk.store.read().await?).await?;
    let count = users.iter().filter(|user| user.rights.is_agent()).count();
    ensure!(count > 0, "no user has the role agent");
    Ok(format!("{count} can take calls"))
}

async fn check_events(desk: &Desk) -> Result<String> {
    let last: Option<i64> =
        desk.store.one("SELECT MAX(started_at) FROM call", args![]).await?.flatten();
    Ok(format!(
        "the last call began at {}",
        rfc3339(last.context("the mesh has reported no call yet")?)
    ))
}

async fn check_recordings(desk: &Desk) -> Result<String> {
    if desk.config.recordings.is_none() {
        let any: Option<String> =
            desk.store.one("SELECT id FROM recording LIMIT 1", args![]).await?;
        ensure!(
            any.is_none(),
            "calls are recorded, but desk can neither play nor erase the recordings"
        );
        return Ok("none are made".to_owned());
    }
    ensure!(!recordings::read_keys(desk)?.is_empty(), "recordings.keys is empty");
    let store = recordings::mesh_store(desk)?;
    store.paths("check").await?;
    let name = format!("check-{}", new_id());
    let store = store.with_write_fix("erasure deletes there");
    store.put(&name, Vec::new()).await?;
    store.remove(&name).await?;
    Ok(store.to_string())
}

async fn check_centre(desk: &Desk, url: &str) -> Result<String> {
    let centre = mesh::client::describe_centre(desk, url).await?;
    ensure!(
        centre.tenant == desk.config.mesh.tenant,
        "mesh.trunk belongs to the tenant {}, which is not mesh.tenant",
        centre.tenant
    );
    Ok(format!("{url} answers"))
}

async fn check_pop(text: &str) -> Result<String> {
    connect_tcp(text).await.with_context(|| text.to_owned())?;
    Ok(format!("{text} takes connections"))
}

async fn check_api(desk: &Desk) -> Result<String> {
    let nodes = &desk.config.mesh.api;
    ensure!(!nodes.is_empty(), "an erasure cannot reach the mesh's CDRs");
    for node in nodes {
        mesh::client::call_api(desk, node, "Calls.json?PageSize=1", None, CHECK_TIMEOUT / 2)
            .await?;
    }
    Ok(nodes.join(", "))
}

/// For load balancers: whether this instance can serve.
pub(crate) async fn probe(State(desk): State<Arc<Desk>>) -> Response {
    let read = async { desk.store.read().await?.meta("schema").await };
    match tokio::time::timeout(Duration::from_secs(2), read).await {
        Ok(Ok(_)) => mesh_host::http::plain(StatusCode::OK, "ok\n"),
        _ => mesh_host::http::plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "the database does not answer\n",
        ),
    }
}

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/health", Scope::Admin, "Check everything that desk depends on", list);
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Finding>> {
    Ok(findings(&cx).await.into())
}
