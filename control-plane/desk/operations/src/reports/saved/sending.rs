//! Puts saved reports into the outbox. A report's next time changes in the same transaction, so one instance sends it.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use desk_platform::access::users::User;
use desk_platform::error::{conflict, not_found};
use desk_platform::ids::UserId;
use desk_platform::maintenance::restored_at;
use desk_platform::store::{Db, args, is_failure};
use desk_platform::user_language::Translator;
use desk_platform::{Desk, HOUR, Timestamp, audit, now};
use desk_records::outbox::{find_user_channel, mail_user};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::definition::{ReportDefinition, may_read_reports};
use super::mail;

/// While the database fails, a report is tried again for this long.
const RETRY_PERIOD: Duration = HOUR;
const OVERDUE_AFTER: Duration = Duration::from_mins(15);

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum RunResult {
    /// The outbox has it.
    Queued,
    /// It was due before a restore, and may have been sent after the backup.
    Skipped,
    Failed,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct ReportRun {
    at: Timestamp,
    result: RunResult,
    /// Why it has failed.
    error: Option<String>,
    /// In the outbox.
    pub(super) mail_ids: Vec<String>,
    /// These recipients could not read reports at that time.
    left_out: Vec<UserId>,
}

impl ReportRun {
    fn new(result: RunResult) -> Self {
        Self { at: now(), result, error: None, mail_ids: Vec::new(), left_out: Vec::new() }
    }

    pub(super) async fn store(&self, db: &mut Db, id: &str) -> Result<()> {
        db.mark_changed_as("report", id);
        let sql = "UPDATE saved_report SET last_run = $2 WHERE id = $1";
        db.run(sql, args![id, serde_json::to_string(self)?]).await.map(drop)
    }
}

pub(super) struct Stored {
    pub(super) id: String,
    pub(super) definition: ReportDefinition,
    pub(super) next_at: Option<Timestamp>,
    pub(super) last_run: Option<ReportRun>,
}

impl Stored {
    pub(super) async fn all(db: &mut Db) -> Result<Vec<Self>> {
        let sql = "SELECT id, definition, next_at, last_run FROM saved_report ORDER BY id";
        let rows: Vec<(String, String, Option<Timestamp>, Option<String>)> =
            db.all(sql, args![]).await?;
        let read = |(id, definition, next_at, last_run): (_, String, _, Option<String>)| {
            let last_run = last_run.as_deref().map(serde_json::from_str).transpose()?;
            Ok(Self { id, definition: serde_json::from_str(&definition)?, next_at, last_run })
        };
        rows.into_iter().map(read).collect()
    }

    pub(super) async fn find(db: &mut Db, id: &str) -> Result<Self> {
        Self::all(db).await?.into_iter().find(|it| it.id == id).ok_or_else(|| not_found("report"))
    }

    /// Returns false if another instance has been quicker, or somebody has changed the report.
    async fn advance(&self, db: &mut Db, due_at: Timestamp) -> Result<bool> {
        let sql = "UPDATE saved_report SET next_at = $4 WHERE id = $1 AND next_at = $2 AND definition = $3";
        let definition = serde_json::to_string(&self.definition)?;
        let values = args![&self.id, self.next_at, definition, self.definition.next(due_at)?];
        Ok(db.run(sql, values).await? > 0)
    }
}

pub(super) async fn check_channel(desk: &Desk, db: &mut Db) -> Result<()> {
    let fix = "ask an administrator to add one under Settings, Channels";
    ensure!(
        find_user_channel(desk, db).await?.is_some(),
        conflict("NO_MAIL_CHANNEL", "no e-mail channel can send reports", fix)
    );
    Ok(())
}

/// Returns the recipients who may read the report now, or why it cannot be sent.
async fn find_readers(desk: &Desk, db: &mut Db, report: &ReportDefinition) -> Result<Vec<User>> {
    check_channel(desk, db).await?;
    let mut readers = Vec::new();
    for id in &report.recipients {
        readers.extend(User::find(db, "id", id).await?.filter(may_read_reports));
    }
    let fix = "choose a supervisor or an administrator";
    ensure!(!readers.is_empty(), conflict("NO_RECIPIENT", "no recipient may read reports", fix));
    Ok(readers)
}

pub(super) async fn queue(
    desk: &Desk,
    db: &mut Db,
    report: &ReportDefinition,
    mail: &mail::ReportMail,
) -> Result<ReportRun> {
    let mut run = ReportRun::new(RunResult::Queued);
    run.left_out.extend(report.recipients.iter().cloned());
    for user in find_readers(desk, db, report).await? {
        let mail = mail.write(&Translator::for_user(desk, db, &user.id).await?);
        run.mail_ids.push(mail_user(desk, db, &user, mail).await?);
        run.left_out.retain(|id| *id != user.id);
    }
    Ok(run)
}

async fn send(desk: &Desk, report: &Stored, due_at: Timestamp) -> Result<()> {
    let mail = mail::ReportMail::build(desk, &report.definition, due_at).await?;
    let mut db = desk.store.write().await?;
    if !report.advance(&mut db, due_at).await? {
        return Ok(());
    }
    if due_at <= restored_at(&mut db).await? {
        ReportRun::new(RunResult::Skipped).store(&mut db, &report.id).await?;
    } else {
        let run = queue(desk, &mut db, &report.definition, &mail).await?;
        run.store(&mut db, &report.id).await?;
        audit::add(&mut db, "desk", "report.send", &report.id).await?;
    }
    db.commit().await
}

/// Of several times that have passed while desk was down, only the last is sent.
pub async fn send_due(desk: &Desk) -> Result<()> {
    let reports = Stored::all(&mut desk.store.read().await?).await?;
    for report in reports {
        let Some(mut due_at) = report.next_at.filter(|at| *at <= now()) else { continue };
        while let Some(later) = report.definition.next(due_at)?.filter(|at| *at <= now()) {
            due_at = later;
        }
        let Err(error) = send(desk, &report, due_at).await else { continue };
        tracing::warn!(id = report.id, "a saved report was not sent: {error:#}");
        if is_failure(&error) && now() < due_at + RETRY_PERIOD {
            continue;
        }
        let mut db = desk.store.write().await?;
        if report.advance(&mut db, due_at).await? {
            let error = Some(format!("{error:#}"));
            ReportRun { error, ..ReportRun::new(RunResult::Failed) }
                .store(&mut db, &report.id)
                .await?;
        }
        db.commit().await?;
    }
    Ok(())
}

pub(super) async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    let mut scheduled = 0;
    for Stored { definition, next_at, last_run, .. } in Stored::all(&mut db).await? {
        let Some(next_at) = next_at else { continue };
        let name = &definition.name;
        if let Err(error) = find_readers(desk, &mut db, &definition).await {
            bail!("{name:?} cannot be sent, because {error:#}");
        }
        if let Some(error) = last_run.and_then(|run| run.error) {
            bail!("{name:?} was not sent the last time, because {error}");
        }
        ensure!(
            now() < next_at + OVERDUE_AFTER,
            "{name:?} is overdue, and only desk serve sends it"
        );
        scheduled += 1;
    }
    Ok(format!("{scheduled} are sent on a schedule"))
}
