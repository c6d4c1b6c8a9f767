//! Staff accounts. They are disabled rather than deleted, because reports and the audit log name them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::credentials::{Secret, create_link};
use super::{Role, Scope};
use crate::error::{
    check_line, check_name, check_version, conflict, invalid, not_found, read_email,
};
use crate::http::{Api, Context, Done, Empty, Id, List, NoParams};
use crate::store::{Db, args};

const USERS_MAX: i64 = 20_000;
/// Skills and prefixes go into a token of at most 4 KiB.
const CLAIMS_BYTES_MAX: usize = 2_400;

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Rights {
    pub(crate) roles: BTreeSet<Role>,
    /// Levels from 1 to 100. A language is a skill such as `lang.de`.
    pub(crate) skills: BTreeMap<String, u32>,
    pub(crate) capacity: Capacity,
    /// Prefixes of the numbers that the agent may call or transfer to.
    pub(crate) dial: Vec<String>,
    /// The agent sees pseudonyms in place of names and numbers.
    pub(crate) is_outsourced: bool,
    pub(crate) sees_minors: bool,
    pub(crate) is_disabled: bool,
}

/// How many items of each kind an agent is given at a time.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Capacity {
    voice: u8,
    /// Conversations on every text channel but e-mail.
    chat: u8,
    email: u8,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { voice: 1, chat: 3, email: 3 }
    }
}

impl Rights {
    pub(super) fn scopes(&self) -> BTreeSet<Scope> {
        let mut scopes: BTreeSet<_> =
            self.roles.iter().flat_map(|role| role.scopes()).copied().collect();
        if self.is_outsourced {
            scopes.retain(|scope| {
                matches!(
                    scope,
                    Scope::Phone | Scope::Contacts | Scope::Notes | Scope::Conversations
                )
            });
        }
        scopes.extend(self.sees_minors.then_some(Scope::Minors));
        scopes
    }

    fn check(&self) -> Result<()> {
        for (skill, level) in &self.skills {
            check_name("rights.skills", skill)?;
            ensure!(
                (1..=100).contains(level),
                invalid("rights.skills", "must have levels from 1 to 100")
            );
        }
        let Capacity { voice, chat, email } = self.capacity;
        ensure!(
            voice <= 1 && chat <= 15 && email <= 15,
            invalid("rights.capacity", "allows 1 call, 15 chats and 15 e-mails")
        );
        let is_digits =
            |digits: &str| digits.len() <= 15 && digits.bytes().all(|byte| byte.is_ascii_digit());
        let are_prefixes =
            self.dial.iter().all(|prefix| prefix.strip_prefix('+').is_some_and(is_digits));
        ensure!(
            are_prefixes,
            invalid("rights.dial", "must list prefixes such as +49, or + for all numbers")
        );
        let bytes = serde_json::to_string(&(&self.skills, &self.dial))?.len();
        ensure!(
            bytes <= CLAIMS_BYTES_MAX,
            invalid("rights.skills", "and dial are too long for a token: remove some")
        );
        let is_only_agent = self.roles.iter().all(|role| *role == Role::Agent);
        ensure!(
            is_only_agent || !self.is_outsourced,
            invalid("rights.is_outsourced", "allows only the role agent")
        );
        Ok(())
    }

    pub(crate) fn is_agent(&self) -> bool {
        !self.is_disabled && self.roles.contains(&Role::Agent)
    }

    fn is_administrator(&self) -> bool {
        !self.is_disabled && self.scopes().contains(&Scope::Admin)
    }
}

#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct User {
    /// Also the agent's name in the mesh.
    pub(crate) id: String,
    pub(crate) email: String,
    pub(crate) name: String,
    pub(crate) rights: Rights,
    has_password: bool,
    has_totp: bool,
    uses_sso: bool,
    version: i64,
    #[serde(skip)]
    pub(super) secrets: Secrets,
}

#[derive(Clone, Default)]
pub(super) struct Secrets {
    pub(super) password: Option<String>,
    pub(super) totp: Option<String>,
    pub(super) oidc_subject: Option<String>,
}

impl User {
    async fn select(
        db: &mut Db,
        condition: &str,
        args: Vec<crate::store::Cell>,
    ) -> Result<Vec<Self>> {
        let sql = format!(
            "SELECT id, email, name, rights, version, password, totp, oidc_subject FROM account {condition}"
        );
        let mut users = Vec::new();
        for row in db.all(&sql, args).await? {
            let (id, email, name, rights, version, password, totp, oidc_subject): (
                _,
                _,
                _,
                String,
                _,
                _,
                _,
                _,
            ) = row;
            let secrets = Secrets { password, totp, oidc_subject };
            users.push(Self {
                id,
                email,
                name,
                rights: serde_json::from_str(&rights)?,
                has_password: secrets.password.is_some(),
                has_totp: secrets.totp.is_some(),
                uses_sso: secrets.oidc_subject.is_some(),
                version,
                secrets,
            });
        }
        Ok(users)
    }

    pub(crate) async fn find(
        db: &mut Db,
        column: &'static str,
        value: &str,
    ) -> Result<Option<Self>> {
        Ok(Self::select(db, &format!("WHERE {column} = $1"), args![value]).await?.pop())
    }

    pub(crate) async fn all(db: &mut Db) -> Result<Vec<Self>> {
        Self::select(db, "ORDER BY name, id", args![]).await
    }
}

/// Returns the language for a ticket. One that no enabled agent speaks would make it wait for ever.
pub(crate) async fn spoken_language(db: &mut Db, tag: &str) -> Result<Option<String>> {
    let language = crate::language::primary(tag);
    if language.is_empty() {
        return Ok(None);
    }
    let sql = "SELECT id FROM account WHERE rights LIKE $1 AND rights LIKE '%\"agent\"%' \
        AND rights LIKE '%\"is_disabled\":false%' LIMIT 1";
    let skill = format!("%\"{}{language}\":%", proto::centre::LANGUAGE_PREFIX);
    Ok(db.one::<String>(sql, args![skill]).await?.map(|_| language.to_owned()))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserInput {
    pub(crate) email: String,
    pub(crate) name: String,
    pub(crate) rights: Rights,
    /// If given, the stored user must have this version.
    pub(crate) version: Option<i64>,
}

impl UserInput {
    /// Creates a user, or replaces the one with this id. Returns the id.
    pub(crate) async fn store(&self, db: &mut Db, id: Option<&str>) -> Result<String> {
        let email = read_email("email", &self.email)?;
        let name = self.name.trim();
        check_line("name", name, 100)?;
        ensure!(!name.is_empty(), invalid("name", "is empty"));
        self.rights.check()?;
        db.lock("accounts").await?;
        let owner = User::find(db, "email", &email).await?;
        ensure!(
            owner.is_none_or(|owner| Some(&*owner.id) == id),
            conflict("EXISTS", "another user has this address", "change that user")
        );
        let rights = serde_json::to_string(&self.rights)?;
        let Some(id) = id else {
            let count: i64 = db.one("SELECT COUNT(*) FROM account", args![]).await?.unwrap_or(0);
            ensure!(
                count < USERS_MAX,
                conflict(
                    "LIMIT",
                    format!("there are {USERS_MAX} users"),
                    "use a second deployment"
                )
            );
            let id = format!("u{}", crate::keys::hex(&crate::keys::random::<6>()?));
            db.insert("account (id, email, name, rights)", vec![args![&id, email, name, rights]])
                .await?;
            return Ok(id);
        };
        let stored = User::find(db, "id", id).await?.ok_or_else(|| not_found("user"))?;
        check_version(self.version, stored.version)?;
        let sql = "UPDATE account SET oidc_subject = CASE WHEN email = $2 THEN oidc_subject END, \
                   email = $2, name = $3, rights = $4, version = version + 1 WHERE id = $1";
        db.run(sql, args![id, email, name, rights]).await?;
        if self.rights.is_disabled {
            db.run("DELETE FROM credential WHERE account_id = $1", args![id]).await?;
        }
        Ok(id.to_owned())
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Colleague {
    id: String,
    name: String,
    takes_calls: bool,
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
}

async fn list_names(cx: Context, _: NoParams, _: Empty) -> Result<List<Colleague>> {
    let users = User::all(&mut cx.store.read().await?).await?.into_iter();
    let colleague =
        |User { id, name, rights, .. }| Colleague { id, name, takes_calls: rights.is_agent() };
    Ok(users.map(colleague).collect::<Vec<_>>().into())
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<User>> {
    Ok(User::all(&mut cx.store.read().await?).await?.into())
}

async fn create(cx: Context, _: NoParams, user: UserInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let id = user.store(&mut db, None).await?;
    cx.commit(db, "user.create", &id).await
}

async fn replace(cx: Context, Id { id }: Id, user: UserInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    user.store(&mut db, Some(&id)).await?;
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
