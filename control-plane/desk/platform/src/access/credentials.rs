//! Sessions, login links and API tokens. Only the SHA-256 of a secret is stored.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::users::{User, UserRow};
use super::{SESSION_COOKIE, set_cookie};
use crate::error::{check_name, check_range, conflict, invalid};
use crate::ids::UserId;
use crate::keys::{hex, new_secret};
use crate::roles::Scope;
use crate::store::{Db, args};
use crate::{DAY, Desk, Timestamp, audit, now};

const SESSION_LIFETIME: Duration = Duration::from_hours(14);
const LINK_LIFETIME: Duration = DAY;
const TOKENS_MAX: i64 = 1_000;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Session,
    /// A session that began with a link, and may set a password without knowing the old one.
    LinkSession,
    Link,
    Token,
}

impl Kind {
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::LinkSession => "link_session",
            Self::Link => "link",
            Self::Token => "token",
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Credential {
    pub(crate) id: String,
    pub(crate) kind: String,
    pub(crate) account_id: Option<String>,
    pub(crate) name: String,
    pub(crate) scopes: String,
    pub(crate) created_at: Timestamp,
    pub(crate) expires_at: Timestamp,
}

fn hash(secret: &str) -> String {
    hex(&Sha256::digest(secret))
}

impl Credential {
    pub(crate) async fn find(db: &mut Db, secret: &str, kind: Kind) -> Result<Option<Self>> {
        let sql = "SELECT * FROM credential WHERE id = $1 AND expires_at > $2";
        let found: Option<Self> = db.one(sql, args![hash(secret), now()]).await?;
        Ok(found.filter(|found| found.kind == kind.label()))
    }

    /// Every request of a page runs this, so it is one query.
    pub(super) async fn find_session(db: &mut Db, secret: &str) -> Result<Option<(Self, User)>> {
        let sql = format!(
            "SELECT credential.*, {} FROM credential JOIN account ON account.id = account_id \
             WHERE credential.id = $1 AND expires_at > $2 AND kind IN ($3, $4)",
            UserRow::COLUMNS
        );
        let values = args![hash(secret), now(), Kind::Session.label(), Kind::LinkSession.label()];
        let found: Option<(Self, UserRow)> = db.pairs(&sql, values).await?.pop();
        found.map(|(session, user)| Ok((session, user.into_user()?))).transpose()
    }

    /// Returns whether it was still there.
    pub(crate) async fn delete(&self, db: &mut Db) -> Result<bool> {
        Ok(db.run("DELETE FROM credential WHERE id = $1", args![&self.id]).await? > 0)
    }
}

/// Returns the secret.
async fn issue(
    db: &mut Db,
    kind: Kind,
    account: Option<&str>,
    name: &str,
    scopes: String,
    lifetime: Duration,
) -> Result<String> {
    let secret = format!("vxd1-{}", new_secret()?);
    let row = args![hash(&secret), kind.label(), account, name, scopes, now(), now() + lifetime];
    db.insert("credential (id, kind, account_id, name, scopes, created_at, expires_at)", vec![row])
        .await?;
    Ok(secret)
}

/// Commits a login, and returns its `Set-Cookie`.
pub(crate) async fn begin_session(
    desk: &Desk,
    mut db: Db,
    kind: Kind,
    user: &str,
    action: &str,
) -> Result<String> {
    let secret = issue(&mut db, kind, Some(user), "", String::new(), SESSION_LIFETIME).await?;
    audit::add(&mut db, user, action, user).await?;
    db.commit().await?;
    Ok(set_cookie(desk, SESSION_COOKIE, &secret, SESSION_LIFETIME))
}

/// Returns a link that logs a user in once, and replaces any earlier one.
pub async fn create_link(desk: &Desk, db: &mut Db, user: &str) -> Result<String> {
    db.run("DELETE FROM credential WHERE account_id = $1 AND kind = 'link'", args![user]).await?;
    let secret = issue(db, Kind::Link, Some(user), "", String::new(), LINK_LIFETIME).await?;
    Ok(format!("{}/#login={secret}", desk.config.url))
}

pub async fn create_token(
    db: &mut Db,
    name: &str,
    scopes: &BTreeSet<Scope>,
    days: u32,
) -> Result<String> {
    check_name("name", name)?;
    ensure!(!scopes.is_empty(), invalid("scopes", "must name at least one scope"));
    check_range("days", days, 1..=3_650)?;
    db.lock("tokens").await?;
    let sql = "SELECT COUNT(*), COUNT(CASE WHEN name = $1 THEN 1 END) FROM credential WHERE kind = 'token'";
    let (all, same): (i64, i64) = db.one(sql, args![name]).await?.unwrap_or_default();
    ensure!(same == 0, conflict("EXISTS", "a token has this name", "choose another, or revoke it"));
    ensure!(
        all < TOKENS_MAX,
        conflict("LIMIT", format!("there are {TOKENS_MAX} tokens"), "revoke some")
    );
    issue(db, Kind::Token, None, name, serde_json::to_string(scopes)?, days * DAY).await
}

/// Returns the user who has created a token, directly or through other tokens. The audit log also knows that
/// of the tokens from earlier versions.
pub(crate) async fn find_creator(db: &mut Db, token: &str) -> Result<Option<UserId>> {
    let sql = "SELECT id, actor FROM audit WHERE subject = $1 AND id < $2 AND action = 'token.create' \
        ORDER BY id DESC LIMIT 1";
    let mut values = args![token, "~"];
    while let Some((id, actor)) = db.one::<(String, String)>(sql, values).await? {
        let Some(parent) = actor.strip_prefix("token:") else {
            return db.one("SELECT id FROM account WHERE id = $1", args![actor]).await;
        };
        values = args![parent, id];
    }
    Ok(None)
}

pub(super) async fn revoke_tokens_of(db: &mut Db, user: &str) -> Result<()> {
    db.lock("tokens").await?;
    let sql = "SELECT name FROM credential WHERE kind = 'token'";
    for name in db.all::<String>(sql, args![]).await? {
        if find_creator(db, &name).await?.as_deref() == Some(user) {
            db.run("DELETE FROM credential WHERE kind = 'token' AND name = $1", args![&name])
                .await?;
            audit::add(db, "desk", "token.revoke", &name).await?;
        }
    }
    Ok(())
}
