//! The API of API tokens.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::access::Principal;
use crate::access::credentials::{Credential, create_token, find_creator, revoke_token};
use crate::error::not_found;
use crate::http::{Api, Context, Done, Empty, Id, List, NoParams};
use crate::ids::UserId;
use crate::roles::Scope;
use crate::store::args;

#[derive(Serialize, JsonSchema)]
struct Token {
    name: String,
    scopes: BTreeSet<Scope>,
    created_at: Timestamp,
    expires_at: Timestamp,
    /// Accurate to five minutes.
    used_at: Option<Timestamp>,
    /// The token ends with this user's role as an administrator. Null for one that stems from `desk token`.
    created_by: Option<UserId>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewToken {
    name: String,
    scopes: BTreeSet<Scope>,
    /// The lifetime.
    #[schemars(range(min = 1, max = 3_650))]
    days: u32,
}

/// It is shown only once.
#[derive(Serialize, JsonSchema)]
pub(super) struct Secret {
    pub(super) secret: String,
}

pub(super) fn routes(api: &mut Api) {
    api.route("GET /v1/tokens", Scope::Admin, "List API tokens", list);
    api.route("POST /v1/tokens", Scope::Admin, "Create an API token", create);
    api.route("DELETE /v1/tokens/{id}", Scope::Admin, "Revoke the API token of this name", revoke);
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Token>> {
    let sql = "SELECT * FROM credential WHERE kind = 'token' ORDER BY name";
    let mut tokens = Vec::new();
    let mut db = cx.store.read().await?;
    for row in db.all(sql, args![]).await? {
        let Credential { name, scopes, created_at, expires_at, used_at, .. } = row;
        let created_by = find_creator(&mut db, &name).await?;
        let scopes = serde_json::from_str(&scopes)?;
        tokens.push(Token { name, scopes, created_at, expires_at, used_at, created_by });
    }
    Ok(tokens.into())
}

async fn create(cx: Context, _: NoParams, token: NewToken) -> Result<Secret> {
    let mut db = cx.store.write().await?;
    let secret = create_token(&mut db, &token.name, &token.scopes, token.days).await?;
    // The caller's tokens may have been revoked while it sent the body, or waited for the lock.
    Principal::authorize(&cx.desk, &cx.headers, Scope::Admin).await?;
    cx.commit(db, "token.create", &token.name).await?;
    Ok(Secret { secret })
}

async fn revoke(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    ensure!(revoke_token(&mut db, &id).await?, not_found("token"));
    db.signal(crate::access::ACCESS_SIGNAL, "");
    cx.commit(db, "token.revoke", &id).await
}
