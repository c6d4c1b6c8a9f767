//! Begins, lists and ends sessions.

use anyhow::{Result, ensure};
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use schemars::JsonSchema;
use serde::Serialize;

use crate::access::credentials::{Credential, Kind, NewCredential, SESSION_LIFETIME};
use crate::access::users::{AccessEnded, User};
use crate::access::{ACCESS_SIGNAL, SESSION_COOKIE, set_cookie};
use crate::error::not_found;
use crate::events::publish;
use crate::http::{Api, Context, Done, Empty, Id, List, NoParams, WithCookies};
use crate::roles::Scope;
use crate::security::Security;
use crate::settings::Section as _;
use crate::store::{Db, args};
use crate::words::excerpt;
use crate::{Desk, MINUTE, Timestamp, audit, now};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Method {
    Password,
    Link,
    SingleSignOn,
}

pub(super) struct Browser<'a> {
    pub(super) client: &'a str,
    pub(super) headers: &'a HeaderMap,
}

impl<'a> From<&'a Context> for Browser<'a> {
    fn from(cx: &'a Context) -> Self {
        Self { client: &cx.client_address, headers: &cx.headers }
    }
}

/// Commits a login, and returns its `Set-Cookie`.
pub(super) async fn begin(
    desk: &Desk,
    mut db: Db,
    user: &str,
    method: Method,
    browser: Browser<'_>,
) -> Result<String> {
    let (kind, action) = match method {
        Method::Password => (Kind::Session, "login.password"),
        Method::Link => (Kind::LinkSession, "login.link"),
        Method::SingleSignOn => (Kind::Session, "login.sso"),
    };
    let security = Security::load(&mut db).await?;
    let sql = "SELECT id FROM account WHERE id = $1 AND totp IS NULL AND oidc_subject IS NULL";
    let needs_totp = security.require_second_factor && db.exists(sql, args![user]).await?;
    let agent = browser.headers.get(USER_AGENT).and_then(|value| value.to_str().ok());
    let session = NewCredential {
        account: Some(user),
        name: &excerpt(agent.unwrap_or_default(), 200),
        client: Some(browser.client),
        idle_limit: (security.idle_minutes > 0).then(|| security.idle_minutes * MINUTE),
        needs_totp,
        ..NewCredential::default()
    };
    let secret = session.issue(&mut db, kind, SESSION_LIFETIME).await?;
    audit::add_from(&mut db, browser.client, [user, action, user]).await?;
    db.commit().await?;
    Ok(set_cookie(desk, SESSION_COOKIE, &secret, SESSION_LIFETIME))
}

/// Ends a user's sessions and links, except the caller's own session.
pub(super) async fn end_others(cx: &Context, db: &mut Db, user: &str) -> Result<()> {
    let own = cx.principal.credential.as_ref().map_or("", |session| &session.id);
    db.run("DELETE FROM credential WHERE account_id = $1 AND id <> $2", args![user, own]).await?;
    db.signal(ACCESS_SIGNAL, "");
    // A revocation at the mesh would also end the call of the caller's own page.
    match User::find(db, "id", user).await?.filter(|_| cx.principal.id != user) {
        Some(User { id, rights, .. }) => {
            publish(cx, db, AccessEnded { user: id, scopes: rights.scopes() }).await
        }
        None => Ok(()),
    }
}

pub(super) fn routes(api: &mut Api) {
    api.route("DELETE /auth/session", Scope::Any, "Log out", log_out);
    api.route("GET /v1/me/sessions", Scope::Any, "List the caller's sessions", list);
    api.route("DELETE /v1/me/sessions/{id}", Scope::Any, "End one of them", end_own);
    api.route(
        "DELETE /v1/users/{id}/sessions",
        Scope::Admin,
        "End a user's sessions and login links",
        end_all,
    );
}

async fn log_out(cx: Context, _: NoParams, _: Empty) -> Result<WithCookies> {
    let user = cx.principal.user()?;
    let mut db = cx.store.write().await?;
    if let Some(session) = &cx.principal.credential {
        session.delete(&mut db).await?;
    }
    let cookie = set_cookie(&cx, SESSION_COOKIE, "", std::time::Duration::ZERO);
    Ok(WithCookies(vec![cookie], cx.commit(db, "logout", &user.id).await?))
}

#[derive(Serialize, JsonSchema)]
struct Session {
    id: String,
    is_current: bool,
    /// The IPv4 address or IPv6 network of the login. Null if 0.3.0 has begun the session.
    client: Option<String>,
    user_agent: String,
    created_at: Timestamp,
    /// Accurate to five minutes.
    used_at: Timestamp,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Session>> {
    let sql = "SELECT * FROM credential WHERE account_id = $1 AND kind <> 'link' AND expires_at > $2 \
        AND (idle_ms IS NULL OR used_at + idle_ms > $2) ORDER BY created_at DESC LIMIT 100";
    let rows: Vec<Credential> = cx.store.all(sql, args![&cx.principal.user()?.id, now()]).await?;
    let current = cx.principal.credential.as_ref().map(|session| &session.id);
    let sessions = rows.into_iter().map(|row| Session {
        is_current: current == Some(&row.id),
        used_at: row.used_at.unwrap_or(row.created_at),
        id: row.id,
        client: row.client,
        user_agent: row.name,
        created_at: row.created_at,
    });
    Ok(Vec::from_iter(sessions).into())
}

async fn end_own(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let user = &cx.principal.user()?.id;
    let mut db = cx.store.write().await?;
    let sql = "DELETE FROM credential WHERE id = $1 AND account_id = $2";
    ensure!(db.run(sql, args![id, user]).await? > 0, not_found("session"));
    db.signal(ACCESS_SIGNAL, "");
    cx.commit(db, "logout", user).await
}

async fn end_all(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    User::find(&mut db, "id", &id).await?.ok_or_else(|| not_found("user"))?;
    end_others(&cx, &mut db, &id).await?;
    cx.commit(db, "user.logout", &id).await
}
