//! The caller's own account: its language, its password and its second factor.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::attempts::{self, Attempt, Device, Origin};
use super::{passwords, sessions, totp};
use crate::access::credentials::{Credential, Kind};
use crate::access::users::{User, store_totp};
use crate::error::{forbidden, invalid, read_language};
use crate::http::{Api, Context, Done, Empty, NoParams, WithCookies};
use crate::roles::Scope;
use crate::security::Security;
use crate::settings::Section as _;
use crate::store::args;
use crate::{journal, now, user_language};

/// For this long, a session of a link, or one that must set a second factor, is not asked for the password.
const RESET_WINDOW: Duration = Duration::from_mins(60);

pub(super) fn routes(api: &mut Api) {
    use Scope::Any;
    api.route("GET /v1/me", Any, "Describe the caller", describe);
    api.route(
        "PUT /v1/me/language",
        Any,
        "Set the language of e-mails to the caller",
        set_language,
    );
    api.route(
        "PUT /v1/me/password",
        Any,
        "Set the password, and end all other sessions",
        set_password,
    );
    api.route(
        "PUT /v1/me/totp",
        Any,
        "Set or remove the second factor, and end all other sessions",
        set_totp,
    );
}

#[derive(Serialize, JsonSchema)]
struct Me {
    /// Null for an API token.
    user: Option<User>,
    scopes: BTreeSet<Scope>,
    /// Whether changing the password or the second factor needs the current password.
    needs_password: bool,
    /// The session has no scopes until the user has set a second factor.
    needs_totp: bool,
    tenant: String,
    /// That of e-mails to the user. The pages set it to their own.
    language: Option<String>,
}

fn needs_password(cx: &Context) -> bool {
    let is_reset = |session: &Credential| {
        let is_link = session.kind == Kind::LinkSession.label();
        (is_link || session.needs_totp) && now() < session.created_at + RESET_WINDOW
    };
    let has_password =
        cx.principal.user.as_ref().is_some_and(|user| user.secrets.password.is_some());
    has_password && !cx.principal.credential.as_ref().is_some_and(is_reset)
}

async fn describe(cx: Context, _: NoParams, _: Empty) -> Result<Me> {
    let language = match &cx.principal.user {
        Some(user) => user_language::find(&mut cx.store.read().await?, &user.id).await?,
        None => None,
    };
    Ok(Me {
        language,
        needs_password: needs_password(&cx),
        needs_totp: cx.principal.needs_totp(),
        tenant: cx.config.mesh.tenant.clone(),
        user: cx.principal.user,
        scopes: cx.principal.scopes,
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewLanguage {
    /// Such as `zh`. E-mails are in English if the pages lack it.
    language: String,
}

async fn set_language(cx: Context, _: NoParams, input: NewLanguage) -> Result<Done> {
    let user = &cx.principal.user()?.id;
    let language = read_language("language", &input.language)?;
    let mut db = cx.store.write().await?;
    db.run("UPDATE account SET language = $2 WHERE id = $1", args![user, &language]).await?;
    db.commit().await.map(|()| Done { id: user.to_string() })
}

/// Returns the user whose password or second factor may be changed.
async fn confirm(cx: &Context, current: String) -> Result<&User> {
    let user = cx.principal.user()?;
    // A password would outlast the user's removal at the identity provider.
    ensure!(
        user.secrets.oidc_subject.is_none(),
        forbidden("this account logs in by single sign-on")
    );
    if needs_password(cx) {
        let attempt = Attempt::begin(cx, &user.email, Origin::Session).await?;
        if !passwords::verify(user.secrets.password.clone(), current).await? {
            attempts::log_failure(cx, Some(user), "current password").await?;
            bail!(invalid("current", "is not the current password"));
        }
        let mut db = cx.store.write().await?;
        attempt.clear(&mut db).await?;
        db.commit().await?;
    }
    Ok(user)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    #[serde(default)]
    current: String,
    password: String,
}

async fn set_password(cx: Context, _: NoParams, input: NewPassword) -> Result<WithCookies> {
    passwords::check_strength(&cx, cx.principal.user()?, &input.password).await?;
    let user = confirm(&cx, input.current).await?;
    let hash = passwords::hash(input.password).await?;
    let mut db = cx.store.write().await?;
    let sql = "UPDATE account SET password = $2 WHERE id = $1";
    journal::run(&mut db, sql, args![&user.id, &hash]).await?;
    sessions::end_others(&cx, &mut db, &user.id).await?;
    let device = Device::read(&cx)?;
    Attempt::of(&cx, &user.email, device.origin()).clear(&mut db).await?;
    let done = cx.commit(db, "user.password", &user.id).await?;
    Ok(WithCookies(vec![device.remember(&cx, &hash)], done))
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

async fn set_totp(cx: Context, _: NoParams, input: NewTotp) -> Result<Done> {
    let user = confirm(&cx, input.current).await?;
    let mut db = cx.store.write().await?;
    let sealed = match &input.secret {
        Some(secret) => {
            ensure!(
                totp::verify(secret, &input.code, now()).is_some(),
                invalid("code", "is not the present code for this secret")
            );
            Some(cx.keys.master.seal(&user.id, secret)?)
        }
        None if Security::load(&mut db).await?.require_second_factor => {
            bail!(forbidden("a second factor is required, so it can only be replaced"))
        }
        None => None,
    };
    store_totp(&mut db, &user.id, sealed).await?;
    sessions::end_others(&cx, &mut db, &user.id).await?;
    db.run("UPDATE credential SET needs_totp = 0 WHERE account_id = $1", args![&user.id]).await?;
    cx.commit(db, "user.totp", &user.id).await
}
