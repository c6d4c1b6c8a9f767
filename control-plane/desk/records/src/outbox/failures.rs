//! The users whom mail does not reach.

use anyhow::{Result, bail};
use desk_platform::health::Level;
use desk_platform::http::{Api, Context, Empty, List, NoParams};
use desk_platform::ids::UserId;
use desk_platform::roles::Scope;
use desk_platform::store::args;
use desk_platform::{App, Desk, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Purpose;
use crate::conversations::message::Status;

/// How many users a finding names.
const NAMED_MAX: usize = 3;

pub(super) fn register(app: &mut App) {
    app.routes(routes);
    let fix = "correct the address in Settings, Users, or check the mailbox in Settings, Channels";
    app.check("mail to users", Level::Warning, fix, |desk| Box::pin(check(desk)));
}

fn routes(api: &mut Api) {
    api.route(
        "GET /v1/mail-failures",
        Scope::Admin,
        "List the users whose last e-mail was refused or has bounced",
        list,
    );
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct MailFailure {
    user_id: UserId,
    address: String,
    purpose: Purpose,
    /// `failed`, `unknown`, or `queued` and `sending` while it is tried again.
    status: Status,
    problem: String,
    created_at: Timestamp,
}

/// A later mail that was sent, or another address, ends a failure.
async fn find_all(desk: &Desk) -> Result<Vec<MailFailure>> {
    let sql = "SELECT a.id AS user_id, m.address, m.purpose, m.status, m.problem, m.created_at \
        FROM account AS a JOIN user_mail AS m ON m.id = (SELECT id FROM user_mail \
        WHERE account_id = a.id AND (status = 'sent' OR problem IS NOT NULL) ORDER BY id DESC LIMIT 1) \
        WHERE m.problem IS NOT NULL AND m.address = a.email AND a.rights NOT LIKE $1 ORDER BY m.id DESC";
    desk.store.all(sql, args![r#"%"is_disabled":true%"#]).await
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<MailFailure>> {
    Ok(find_all(&cx).await?.into())
}

async fn check(desk: &Desk) -> Result<String> {
    let failures = find_all(desk).await?;
    let describe =
        |it: &MailFailure| format!("{} has not got an e-mail: {}", it.address, it.problem);
    let named = Vec::from_iter(failures.iter().take(NAMED_MAX).map(describe)).join("; ");
    match failures.len() {
        0 => Ok("no refusal or bounce is known".to_owned()),
        1..=NAMED_MAX => bail!(named),
        count => bail!("{named}; and {} more", count - NAMED_MAX),
    }
}
