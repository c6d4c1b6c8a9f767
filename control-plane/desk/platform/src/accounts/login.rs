//! Local accounts: logging in and out, passwords (Argon2id) and second factors.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::totp;
use crate::access::credentials::{Credential, Kind, begin_session};
use crate::access::users::User;
use crate::access::{SESSION_COOKIE, set_cookie};
use crate::error::{Refusal, invalid, refuse};
use crate::http::limits::{Admission, Rate};
use crate::http::{Api, Context, Done, Empty, NoParams, WithCookie};
use crate::roles::Scope;
use crate::store::args;
use crate::{Desk, SECOND, Timestamp, now, telemetry};

const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 12..=256;
const FREE_ATTEMPTS: i64 = 5;
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// Of one client, whichever accounts it tries.
const WRONG_PASSWORDS: Rate = Rate { burst: 30, interval: Duration::from_secs(5) };
/// A session of a link may set the password without the old one for this long.
const RESET_WINDOW: Duration = Duration::from_mins(60);
/// Anybody can make the server hash, which takes 19 MiB and a core.
static HASHING: Semaphore = Semaphore::const_new(2);

fn login_failed(reason: &str, detail: &str) -> anyhow::Error {
    refuse(
        StatusCode::UNAUTHORIZED,
        reason,
        detail,
        "try again, or ask an administrator for a login link",
    )
}

fn too_many(detail: &str) -> anyhow::Error {
    refuse(StatusCode::TOO_MANY_REQUESTS, "THROTTLED", detail, "try again later")
}

async fn with_argon2<T: Send + 'static>(
    work: impl FnOnce(Argon2<'static>) -> T + Send + 'static,
) -> Result<T> {
    let _permit = HASHING.acquire().await?;
    Ok(tokio::task::spawn_blocking(move || work(Argon2::default())).await?)
}

async fn hash_password(password: String) -> Result<String> {
    let salt = crate::keys::random::<16>()?;
    let hash =
        with_argon2(move |argon2| argon2.hash_password_with_salt(password.as_bytes(), &salt))
            .await?;
    Ok(hash.map_err(|error| anyhow!("cannot hash the password: {error}"))?.to_string())
}

/// Counts an attempt as a failure until [`clear_failures`], so that parallel guesses are counted too.
async fn count_attempt(desk: &Desk, email: &str) -> Result<()> {
    let id = desk.keys.hash("login", email);
    let mut db = desk.store.write().await?;
    db.lock(&id).await?;
    let sql = "SELECT failures, allowed_at FROM login_attempt WHERE id = $1";
    let (failures, allowed_at): (i64, Timestamp) =
        db.one(sql, args![&id]).await?.unwrap_or_default();
    ensure!(allowed_at <= now(), too_many("there were too many failed logins for this address"));
    let excess = failures + 1 - FREE_ATTEMPTS;
    let next_at = match excess {
        ..0 => now() - SECOND,
        _ => now() + Duration::from_secs(15 << excess.min(10)).min(PAUSE_MAX),
    };
    let sql = "INSERT INTO login_attempt (id, failures, allowed_at) VALUES ($1, $2, $3) \
               ON CONFLICT (id) DO UPDATE SET failures = $2, allowed_at = $3";
    db.run(sql, args![id, failures + 1, next_at]).await?;
    db.commit().await
}

async fn clear_failures(desk: &Desk, db: &mut crate::store::Db, email: &str) -> Result<()> {
    db.run("DELETE FROM login_attempt WHERE id = $1", args![desk.keys.hash("login", email)])
        .await
        .map(drop)
}

/// Takes the same time for an address that has no account.
async fn is_password(
    desk: &Desk,
    email: &str,
    stored: Option<String>,
    password: String,
) -> Result<bool> {
    count_attempt(desk, email).await?;
    let Some(stored) = stored else { return hash_password(password).await.map(|_| false) };
    with_argon2(move |argon2| {
        PasswordHash::new(&stored)
            .is_ok_and(|hash| argon2.verify_password(password.as_bytes(), &hash).is_ok())
    })
    .await
}

#[derive(Serialize, JsonSchema)]
struct LoginMethods {
    oidc: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Login {
    email: String,
    password: String,
    /// The code of an authenticator app, if the user has one.
    code: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Link {
    secret: String,
}

#[derive(Serialize, JsonSchema)]
struct Me {
    /// Null for an API token.
    user: Option<User>,
    scopes: BTreeSet<Scope>,
    /// Whether changing the password or the second factor needs the current password.
    needs_password: bool,
    tenant: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    #[serde(default)]
    current: String,
    password: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewTotp {
    #[serde(default)]
    current: String,
    /// The key of RFC 6238 in base32, of at least 160 bits. Null removes the second factor.
    secret: Option<String>,
    /// The app's present code for it.
    #[serde(default)]
    code: String,
}

pub(super) fn routes(api: &mut Api) {
    api.route("GET /auth/methods", Scope::Public, "List the ways to log in", methods);
    api.route("POST /auth/password", Scope::Public, "Log in with a password", log_in);
    api.route("POST /auth/link", Scope::Public, "Log in with the secret of a link", redeem_link);
    api.route("DELETE /auth/session", Scope::Any, "Log out", log_out);
    api.route("GET /v1/me", Scope::Any, "Describe the caller", me);
    api.route(
        "PUT /v1/me/password",
        Scope::Any,
        "Set the password, and end all other sessions",
        set_password,
    );
    api.route("PUT /v1/me/totp", Scope::Any, "Set or remove the second factor", set_totp);
}

async fn methods(cx: Context, _: NoParams, _: Empty) -> Result<LoginMethods> {
    Ok(LoginMethods { oidc: cx.config.oidc.is_some() })
}

async fn find_by_password(desk: &Desk, email: &str, password: String) -> Result<User> {
    let user = User::find(&mut desk.store.read().await?, "email", email).await?;
    let stored = user.as_ref().and_then(|user| user.secrets.password.clone());
    let is_right = is_password(desk, email, stored, password).await?;
    let user = user.filter(|user| is_right && !user.rights.is_disabled);
    user.ok_or_else(|| login_failed("LOGIN_FAILED", "the address or the password is wrong"))
}

async fn log_in(cx: Context, _: NoParams, login: Login) -> Result<WithCookie> {
    let admission = cx.state::<Admission>();
    admission.logins.check(&cx.client_address, WRONG_PASSWORDS)?;
    let _permit = admission.pending_logins.try_acquire().map_err(|_| {
        telemetry::count_drop("login");
        too_many("there are too many logins at once")
    })?;
    let email = login.email.trim().to_lowercase();
    let found = find_by_password(&cx, &email, login.password).await;
    if found.as_ref().is_err_and(anyhow::Error::is::<Refusal>) {
        admission.logins.charge(cx.client_address.clone(), WRONG_PASSWORDS);
    }
    let user = found?;
    let mut db = cx.store.write().await?;
    if let Some(sealed) = &user.secrets.totp {
        let secret: String = cx.keys.master.open(&user.id, sealed)?;
        let step = totp::verify(&secret, login.code.as_deref().unwrap_or_default(), now());
        let sql = "UPDATE account SET totp_step = $2 WHERE id = $1 AND totp_step < $2";
        let is_fresh = db.run(sql, args![&user.id, step.unwrap_or(0)]).await? > 0;
        ensure!(
            is_fresh,
            login_failed(
                "CODE_REQUIRED",
                "the code of the authenticator app is missing, wrong or used"
            )
        );
    }
    clear_failures(&cx, &mut db, &email).await?;
    let cookie = begin_session(&cx, db, Kind::Session, &user.id, "login.password").await?;
    Ok(WithCookie(cookie, Done { id: user.id.to_string() }))
}

async fn redeem_link(cx: Context, _: NoParams, link: Link) -> Result<WithCookie> {
    let refused = || login_failed("BAD_LINK", "this link was used or has expired");
    let link = Credential::find(&mut cx.store.read().await?, &link.secret, Kind::Link)
        .await?
        .ok_or_else(refused)?;
    let mut db = cx.store.write().await?;
    ensure!(link.delete(&mut db).await?, refused());
    let id = link.account_id.ok_or_else(refused)?;
    Ok(WithCookie(begin_session(&cx, db, Kind::LinkSession, &id, "login.link").await?, Done { id }))
}

async fn log_out(cx: Context, _: NoParams, _: Empty) -> Result<WithCookie> {
    let user = cx.principal.user()?;
    let mut db = cx.store.write().await?;
    if let Some(session) = &cx.principal.credential {
        session.delete(&mut db).await?;
    }
    Ok(WithCookie(
        set_cookie(&cx, SESSION_COOKIE, "", Duration::ZERO),
        cx.commit(db, "logout", &user.id).await?,
    ))
}

fn needs_password(cx: &Context) -> bool {
    let is_reset = |session: &Credential| {
        session.kind == Kind::LinkSession.label() && now() < session.created_at + RESET_WINDOW
    };
    let has_password =
        cx.principal.user.as_ref().is_some_and(|user| user.secrets.password.is_some());
    has_password && !cx.principal.credential.as_ref().is_some_and(is_reset)
}

async fn me(cx: Context, _: NoParams, _: Empty) -> Result<Me> {
    let needs_password = needs_password(&cx);
    let tenant = cx.config.mesh.tenant.clone();
    Ok(Me { user: cx.principal.user, scopes: cx.principal.scopes, needs_password, tenant })
}

/// Returns the user whose password or second factor may be changed.
async fn confirm(cx: &Context, current: String) -> Result<&User> {
    let user = cx.principal.user()?;
    // A password would outlast the user's removal at the identity provider.
    ensure!(
        user.secrets.oidc_subject.is_none(),
        crate::error::forbidden("this account logs in by single sign-on")
    );
    if needs_password(cx) {
        let is_right = is_password(cx, &user.email, user.secrets.password.clone(), current).await?;
        ensure!(is_right, invalid("current", "is not the current password"));
    }
    Ok(user)
}

async fn set_password(cx: Context, _: NoParams, input: NewPassword) -> Result<Done> {
    ensure!(
        PASSWORD_CHARS.contains(&input.password.chars().count()),
        invalid("password", "must have 12 to 256 characters")
    );
    let user = confirm(&cx, input.current).await?;
    let hash = hash_password(input.password).await?;
    let mut db = cx.store.write().await?;
    db.run("UPDATE account SET password = $2 WHERE id = $1", args![&user.id, hash]).await?;
    let session = cx.principal.credential.as_ref().map(|session| session.id.as_str());
    db.run("DELETE FROM credential WHERE account_id = $1 AND id <> $2", args![&user.id, session])
        .await?;
    clear_failures(&cx, &mut db, &user.email).await?;
    cx.commit(db, "user.password", &user.id).await
}

async fn set_totp(cx: Context, _: NoParams, input: NewTotp) -> Result<Done> {
    let user = confirm(&cx, input.current).await?;
    let mut sealed = None;
    if let Some(secret) = &input.secret {
        ensure!(
            totp::verify(secret, &input.code, now()).is_some(),
            invalid("code", "is not the present code for this secret")
        );
        sealed = Some(cx.keys.master.seal(&user.id, secret)?);
    }
    let mut db = cx.store.write().await?;
    db.run("UPDATE account SET totp = $2, totp_step = 0 WHERE id = $1", args![&user.id, &sealed])
        .await?;
    clear_failures(&cx, &mut db, &user.email).await?;
    cx.commit(db, "user.totp", &user.id).await
}
