//! The API of staff accounts.

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tokens::Secret;
use crate::access::create_link;
use crate::access::users::{User, UserInput, store_totp};
use crate::error::{conflict, forbidden, not_found};
use crate::http::{Api, Context, Done, Empty, Id, List, NoParams};
use crate::ids::UserId;
use crate::roles::Scope;
use crate::security::Security;
use crate::settings::Section as _;
use crate::store::args;
use crate::{Desk, audit};

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Colleague {
    id: UserId,
    /// Namesakes have the start of their e-mail address added, in brackets.
    name: String,
    takes_calls: bool,
    /// Whether the user can own a conversation, as agents and supervisors can.
    takes_conversations: bool,
}

impl From<User> for Colleague {
    fn from(User { id, name, rights, .. }: User) -> Self {
        let takes_conversations =
            !rights.is_disabled && rights.scopes().contains(&Scope::Conversations);
        Self { id, name, takes_calls: rights.is_agent(), takes_conversations }
    }
}

pub(super) fn routes(api: &mut Api) {
    api.route("GET /v1/colleagues", Scope::Any, "List the names of all users", list_names);
    api.route("GET /v1/users", Scope::Admin, "List users", list);
    api.route("POST /v1/users", Scope::Admin, "Create a user", create);
    api.route("PUT /v1/users/{id}", Scope::Admin, "Replace a user", replace);
    api.route(
        "POST /v1/users/{id}/link",
        Scope::Admin,
        "Create a link that logs the user in once, within a day",
        link,
    );
    api.route(
        "DELETE /v1/users/{id}/totp",
        Scope::Admin,
        "Remove a user's second factor, and end the user's sessions",
        remove_totp,
    );
}

/// Makes the names of enabled users unique, because a mention is only a name.
fn distinguish_namesakes(users: &mut [User]) {
    let mut by_name = std::collections::BTreeMap::<String, Vec<&mut User>>::new();
    for user in users.iter_mut().filter(|user| !user.rights.is_disabled) {
        by_name.entry(user.name.clone()).or_default().push(user);
    }
    let mailbox = |user: &User| user.email.split('@').next().unwrap_or_default().to_owned();
    for namesakes in by_name.into_values().filter(|all| all.len() > 1) {
        let mailboxes = Vec::from_iter(namesakes.iter().map(|user| mailbox(user)));
        for (user, own) in namesakes.into_iter().zip(&mailboxes) {
            let is_unique = mailboxes.iter().filter(|other| *other == own).count() == 1;
            user.name = format!("{} ({})", user.name, if is_unique { own } else { &user.email });
        }
    }
}

/// Every workspace polls the names, so they are read again only when the sum of the users' versions has changed.
type ColleagueCache = tokio::sync::Mutex<(i64, Vec<Colleague>)>;

async fn list_names(cx: Context, _: NoParams, _: Empty) -> Result<List<Colleague>> {
    let sql = "SELECT CAST(COALESCE(SUM(version), 0) AS BIGINT) FROM account";
    let versions: i64 = cx.store.one(sql, args![]).await?.unwrap_or(0);
    let cache = cx.state::<ColleagueCache>();
    let mut cache = cache.lock().await;
    if cache.0 != versions {
        let mut users = User::all(&mut cx.store.read().await?).await?;
        distinguish_namesakes(&mut users);
        *cache = (versions, users.into_iter().map(Colleague::from).collect());
    }
    Ok(cache.1.clone().into())
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<User>> {
    Ok(User::all(&mut cx.store.read().await?).await?.into())
}

async fn create(cx: Context, _: NoParams, user: UserInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let id = user.store(&cx, &mut db, None).await?;
    cx.commit(db, "user.create", &id).await
}

async fn replace(cx: Context, Id { id }: Id, user: UserInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let stored = User::find(&mut db, "id", &id).await?;
    user.store(&cx, &mut db, Some(&id)).await?;
    if user.is_confined == Some(false) && stored.as_ref().is_some_and(|it| it.is_confined) {
        let row: [&str; 3] = [&cx.principal.id, "user.unconfine", &id];
        audit::add_from(&mut db, &cx.client_address, row).await?;
    }
    if stored.map(|it| it.rights.is_disabled) != Some(user.rights.is_disabled) {
        let action = if user.rights.is_disabled { "user.disable" } else { "user.enable" };
        audit::add_from(&mut db, &cx.client_address, [&cx.principal.id, action, &id]).await?;
    }
    let is_managed = user.rights.is_administrator()
        || User::all(&mut db).await?.iter().any(|user| user.rights.is_administrator());
    ensure!(
        is_managed,
        conflict(
            "LAST_ADMINISTRATOR",
            "no administrator would be left",
            "give the role to another user first"
        )
    );
    cx.commit(db, "user.update", &id).await
}

async fn link(cx: Context, Id { id }: Id, _: Empty) -> Result<Secret> {
    let mut db = cx.store.write().await?;
    User::find(&mut db, "id", &id).await?.ok_or_else(|| not_found("user"))?;
    let secret = create_link(&cx, &mut db, &id).await?;
    cx.commit(db, "user.link", &id).await?;
    Ok(Secret { secret })
}

async fn remove_totp(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    // That needs the password.
    ensure!(cx.principal.id != id, forbidden("change your own second factor on the page Account"));
    let mut db = cx.store.write().await?;
    User::find(&mut db, "id", &id).await?.ok_or_else(|| not_found("user"))?;
    store_totp(&mut db, &id, None).await?;
    super::sessions::end_others(&cx, &mut db, &id).await?;
    cx.commit(db, "user.totp_reset", &id).await
}

pub(super) async fn check_second_factors(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    let lacks_one =
        |user: &User| !user.rights.is_disabled && !user.uses_sso && user.secrets.totp.is_none();
    let count = User::all(&mut db).await?.into_iter().filter(lacks_one).count();
    let is_required = Security::load(&mut db).await?.require_second_factor;
    ensure!(count == 0 || !is_required, "one is required, but {count} users have set up none yet");
    Ok(format!("{count} users have none"))
}

pub(super) async fn check_agents(desk: &Desk) -> Result<String> {
    let users = User::all(&mut desk.store.read().await?).await?;
    ensure!(users.iter().any(|user| user.rights.is_agent()), "no user has the role agent");
    let takes_calls = |user: &&User| user.rights.is_agent() && user.rights.capacity.voice > 0;
    let count = users.iter().filter(takes_calls).count();
    Ok(format!("{count} can take calls"))
}
