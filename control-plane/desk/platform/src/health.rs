//! The findings of `desk check` and of the health page: one for each thing that desk depends on.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::{BoxFuture, join_all};
use mesh_host::lax::Setting;
use schemars::JsonSchema;
use serde::Serialize;

use crate::documents::{Document, DocumentKind};
use crate::http::{Api, Context, Empty, List, NoParams};
use crate::roles::Scope;
use crate::store::older_instance;
use crate::{App, Desk, audit, journal, new_id};

const READ_ONLY: &str = "the database is read-only, and no writable server was found";
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(8);
const AUDIT_TIMEOUT: Duration = Duration::from_secs(20);
const DISK_FAILING: &str = "the disk of the database is full or refuses writes";

#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    Ok,
    Warning,
    Failure,
}

#[derive(Serialize, JsonSchema)]
pub struct Finding {
    pub subject: String,
    pub level: Level,
    pub message: String,
    /// Empty if there is nothing to do.
    pub fix: &'static str,
}

pub type Check<'a> = BoxFuture<'a, Finding>;

/// An error of a check that has a level and a fix of its own.
#[derive(Debug)]
pub struct Advice {
    level: Level,
    pub fix: &'static str,
    message: String,
}

impl Advice {
    pub fn error(level: Level, fix: &'static str, cause: &anyhow::Error) -> anyhow::Error {
        anyhow::Error::msg(Self { level, fix, message: format!("{cause:#}") })
    }
}

impl std::fmt::Display for Advice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// Returns a finding of this level if `work` fails.
pub fn check<'a>(
    subject: &str,
    level: Level,
    fix: &'static str,
    work: impl Future<Output = Result<String>> + Send + 'a,
) -> Check<'a> {
    let subject = subject.to_owned();
    Box::pin(async move {
        match tokio::time::timeout(CHECK_TIMEOUT, work)
            .await
            .context("it does not answer")
            .flatten()
        {
            Ok(message) => Finding { subject, level: Level::Ok, message, fix: "" },
            Err(error) => {
                let advice = error.downcast_ref::<Advice>();
                let (level, fix) = advice.map_or((level, fix), |it| (it.level, it.fix));
                Finding { subject, level, message: format!("{error:#}"), fix }
            }
        }
    })
}

struct Single {
    subject: &'static str,
    level: Level,
    fix: &'static str,
    work: fn(&Desk) -> BoxFuture<'_, Result<String>>,
}
struct Several(fn(&Desk) -> Vec<Check<'_>>);
struct OfDocuments(DocumentKind, fn(&Desk, Document) -> Check<'_>);

impl App {
    /// Adds a finding, which has this level if `work` fails.
    pub fn check(
        &mut self,
        subject: &'static str,
        level: Level,
        fix: &'static str,
        work: fn(&Desk) -> BoxFuture<'_, Result<String>>,
    ) {
        self.add(Single { subject, level, fix, work });
    }

    /// Adds findings that depend on the configuration.
    pub fn checks(&mut self, list: fn(&Desk) -> Vec<Check<'_>>) {
        self.add(Several(list));
    }

    pub fn check_each_document(
        &mut self,
        kind: DocumentKind,
        check: fn(&Desk, Document) -> Check<'_>,
    ) {
        self.add(OfDocuments(kind, check));
    }
}

pub fn register(app: &mut App) {
    app.routes(routes);
    app.check("database", Level::Failure, "check database in desk.toml, and the server", |desk| {
        Box::pin(check_database(desk))
    });
    app.check("files", Level::Failure, "check files in desk.toml", |desk| {
        Box::pin(check_files(desk))
    });
    app.check("minors", Level::Warning, "set minors_key in desk.toml", |desk| {
        Box::pin(check_minors(desk))
    });
    let fix = "keep desk serve running, and let it write files of desk.toml";
    app.check("journal", Level::Warning, fix, |desk| Box::pin(journal::check(desk)));
    app.checks(check_certificate);
    app.checks(check_strictness);
}

pub async fn findings(desk: &Desk) -> Vec<Finding> {
    let single = desk.app.all::<Single>().iter();
    let mut checks =
        Vec::from_iter(single.map(|it| check(it.subject, it.level, it.fix, (it.work)(desk))));
    checks.extend(desk.app.all().iter().flat_map(|Several(list)| list(desk)));
    for OfDocuments(kind, check) in desk.app.all() {
        let documents = async { Document::all(&mut desk.store.read().await?, *kind).await };
        // The finding of the database reports a failure.
        let documents = documents.await.unwrap_or_default();
        checks.extend(documents.into_iter().map(|document| check(desk, document)));
    }
    join_all(checks).await
}

/// Reads the whole log, so only the command runs it, and not the health page.
pub async fn check_audit_log(desk: &Desk) -> Finding {
    let verify = async {
        // The finding of the database reports one that takes no writes.
        let _ = audit::chain(desk).await;
        audit::verify(desk, Range::default(), &mut std::io::sink()).await
    };
    let (level, message, fix) = match tokio::time::timeout(AUDIT_TIMEOUT, verify).await {
        Ok(Ok(verified)) => (Level::Ok, format!("all {} rows are intact", verified.rows), ""),
        Ok(Err(error)) => (
            Level::Failure,
            format!("{error:#}"),
            "compare the log with an earlier desk audit export, and find out who can write to the database",
        ),
        Err(_) => (
            Level::Warning,
            format!("it was not verified within {AUDIT_TIMEOUT:?}"),
            "run desk audit verify, which has no time limit",
        ),
    };
    Finding { subject: "audit log".to_owned(), level, message, fix }
}

fn check_strictness(desk: &Desk) -> Vec<Check<'_>> {
    let warn = |setting: &&Setting| {
        let error = anyhow!("{} in desk.toml: {}", setting.key, setting.risk);
        check("lax setting", Level::Warning, setting.fix, std::future::ready(Err(error)))
    };
    desk.config.lax_settings.iter().map(warn).collect()
}

fn check_certificate(desk: &Desk) -> Vec<Check<'_>> {
    let Some(tls) = &desk.config.tls else { return Vec::new() };
    let load = async {
        mesh_web::tls::WebCertificate::load(tls.clone()).map(|_| tls.cert.display().to_string())
    };
    let fix = "check [tls] in desk.toml, and let desk's user read both files";
    vec![check("certificate", Level::Failure, fix, load)]
}

async fn check_database(desk: &Desk) -> Result<String> {
    let mut db = desk.store.write().await?;
    let written = db.set_meta("checked", &new_id()).await;
    if desk.store.is_read_only() {
        let cause = anyhow!("{}: {READ_ONLY}", desk.store.describe());
        let fix =
            "promote a standby, or make the server writable again: desk then follows by itself";
        return Err(Advice::error(Level::Failure, fix, &cause));
    }
    written?;
    let has_older_instance = older_instance::has_served(&mut db).await?;
    db.commit().await?;
    ensure!(!desk.store.is_disk_failing(), DISK_FAILING);
    if has_older_instance {
        let cause = anyhow!("an instance of 0.3.0 has used it since this one started");
        let fix = "stop that instance, and restart the others";
        return Err(Advice::error(Level::Failure, fix, &cause));
    }
    if let Some(url) = desk.store.postgres_url()
        && !crate::store::delivers_notifications(&url).await?
    {
        let cause = anyhow!("a pooler in transaction mode keeps live updates from other instances");
        let fix = "set pool_mode = session for this database in PgBouncer, or connect directly";
        return Err(Advice::error(Level::Warning, fix, &cause));
    }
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

pub(crate) async fn find_database_problem(desk: &Desk) -> Option<&'static str> {
    let read = async { desk.store.read().await?.meta("schema").await };
    match tokio::time::timeout(Duration::from_secs(2), read).await {
        _ if desk.store.is_disk_failing() => Some(DISK_FAILING),
        _ if desk.store.is_read_only() => Some(READ_ONLY),
        Ok(Ok(_)) => None,
        _ => Some("the database does not answer"),
    }
}

/// For load balancers: whether this instance can serve.
pub async fn probe(State(desk): State<Arc<Desk>>) -> Response {
    match find_database_problem(&desk).await {
        None => mesh_host::http::plain(StatusCode::OK, "ok\n"),
        Some(problem) => {
            mesh_host::http::plain(StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n"))
        }
    }
}

pub fn routes(api: &mut Api) {
    api.route("GET /v1/health", Scope::Admin, "Check everything that desk depends on", list);
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Finding>> {
    Ok(findings(&cx).await.into())
}
