//! Staff accounts. They are disabled rather than deleted, because reports and the audit log name them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ACCESS_SIGNAL;
use crate::error::{
    check_line, check_name, check_version, conflict, invalid, not_found, read_email,
};
use crate::events::publish;
use crate::ids::UserId;
use crate::roles::{Role, Scope};
use crate::store::{Db, args};
use crate::{Desk, journal};

/// The members of a queue have a skill of this prefix and the queue's id.
pub const MEMBER_SKILL_PREFIX: &str = "queue.";
const USERS_MAX: i64 = 20_000;
/// Skills and prefixes go into a token of at most 4 KiB.
const CLAIMS_BYTES_MAX: usize = 2_400;

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rights {
    pub roles: BTreeSet<Role>,
    /// Levels from 1 to 100. A language is a skill such as `lang.de`.
    pub skills: BTreeMap<String, u32>,
    pub capacity: Capacity,
    /// Prefixes of the numbers that the agent may call or transfer to.
    pub dial: Vec<String>,
    /// The agent sees pseudonyms in place of names and numbers.
    pub is_outsourced: bool,
    pub sees_minors: bool,
    pub is_disabled: bool,
}

/// What a user's pages were given for these scopes must stop working.
pub(crate) struct AccessEnded {
    pub(crate) user: UserId,
    pub(crate) scopes: BTreeSet<Scope>,
}

/// How many items of each kind an agent is given at a time.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Capacity {
    pub(crate) voice: u8,
    /// Conversations on every text channel but e-mail.
    pub chat: u8,
    pub email: u8,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { voice: 1, chat: 3, email: 3 }
    }
}

impl Rights {
    pub(crate) fn scopes(&self) -> BTreeSet<Scope> {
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

    fn usable_scopes(&self) -> BTreeSet<Scope> {
        if self.is_disabled { BTreeSet::new() } else { self.scopes() }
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
        ensure!(
            self.is_only_agent() || !self.is_outsourced,
            invalid("rights.is_outsourced", "allows only the role agent")
        );
        Ok(())
    }

    fn is_only_agent(&self) -> bool {
        self.roles.iter().all(|role| *role == Role::Agent)
    }

    /// An administrator could end the confinement, and a privacy officer must find all of a person's data.
    fn may_be_confined(&self) -> bool {
        self.roles.iter().all(|role| matches!(role, Role::Agent | Role::Supervisor))
    }

    pub fn is_agent(&self) -> bool {
        !self.is_disabled && self.roles.contains(&Role::Agent)
    }

    pub fn is_administrator(&self) -> bool {
        !self.is_disabled && self.scopes().contains(&Scope::Admin)
    }
}

#[derive(Clone, Serialize, JsonSchema)]
pub struct User {
    /// Also the agent's name in the mesh.
    pub id: UserId,
    pub email: String,
    pub name: String,
    pub rights: Rights,
    /// Whether the user may begin an SMS conversation with a number that `rights.dial` does not allow.
    pub sms_anywhere: bool,
    /// The user reads only their own work, that of the queues that their skills fit, and its contacts.
    pub is_confined: bool,
    pub has_password: bool,
    has_totp: bool,
    pub uses_sso: bool,
    version: i64,
    #[serde(skip)]
    pub(crate) secrets: Secrets,
}

#[derive(Clone, Default)]
pub(crate) struct Secrets {
    pub(crate) password: Option<String>,
    pub(crate) totp: Option<String>,
    pub(crate) oidc_subject: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct UserRow {
    user_id: UserId,
    email: String,
    user_name: String,
    rights: String,
    version: i64,
    password: Option<String>,
    totp: Option<String>,
    oidc_subject: Option<String>,
    sms_anywhere: bool,
    is_confined: bool,
}

impl UserRow {
    /// The names differ from those of a credential's columns.
    pub(super) const COLUMNS: &str = "account.id AS user_id, email, account.name AS user_name, rights, version, password, totp, oidc_subject, sms_anywhere, is_confined";

    pub(super) fn into_user(self) -> Result<User> {
        let Self {
            user_id,
            email,
            user_name,
            rights,
            version,
            password,
            totp,
            oidc_subject,
            sms_anywhere,
            is_confined,
        } = self;
        Ok(User {
            id: user_id,
            email,
            name: user_name,
            rights: serde_json::from_str(&rights)?,
            sms_anywhere,
            is_confined,
            has_password: password.is_some(),
            has_totp: totp.is_some(),
            uses_sso: oidc_subject.is_some(),
            version,
            secrets: Secrets { password, totp, oidc_subject },
        })
    }
}

impl User {
    async fn select(
        db: &mut Db,
        condition: &str,
        args: Vec<crate::store::Cell>,
    ) -> Result<Vec<Self>> {
        let sql = format!("SELECT {} FROM account {condition}", UserRow::COLUMNS);
        db.all(&sql, args).await?.into_iter().map(UserRow::into_user).collect()
    }

    pub async fn find(db: &mut Db, column: &'static str, value: &str) -> Result<Option<Self>> {
        Ok(Self::select(db, &format!("WHERE {column} = $1"), args![value]).await?.pop())
    }

    pub async fn all(db: &mut Db) -> Result<Vec<Self>> {
        Self::select(db, "ORDER BY name, id", args![]).await
    }
}

/// Returns the language for a ticket. One that no enabled agent speaks would make it wait for ever.
pub async fn spoken_language(db: &mut Db, tag: &str) -> Result<Option<String>> {
    let language = crate::language::primary(tag);
    if language.is_empty() {
        return Ok(None);
    }
    let sql = "SELECT id FROM account WHERE rights LIKE $1 AND rights LIKE '%\"agent\"%' \
        AND rights LIKE '%\"is_disabled\":false%' LIMIT 1";
    let skill = format!("%\"{}{language}\":%", proto::centre::LANGUAGE_PREFIX);
    Ok(db.one::<String>(sql, args![skill]).await?.map(|_| language.to_owned()))
}

/// Sets or removes the sealed secret of the second factor.
pub async fn store_totp(db: &mut Db, user: &str, sealed: Option<String>) -> Result<()> {
    let sql = "UPDATE account SET totp = $2, totp_step = 0 WHERE id = $1";
    journal::run(db, sql, args![user, &sealed]).await.map(drop)
}

pub async fn check_room(db: &mut Db, new_users: usize) -> Result<()> {
    let count: i64 = db.one("SELECT COUNT(*) FROM account", args![]).await?.unwrap_or(0);
    let why = format!("there can be at most {USERS_MAX} users");
    ensure!(
        count + new_users as i64 <= USERS_MAX,
        conflict("LIMIT", why, "use a second deployment")
    );
    Ok(())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserInput {
    pub email: String,
    pub name: String,
    pub rights: Rights,
    /// Default: as it was, and false for a new user.
    pub sms_anywhere: Option<bool>,
    /// Only with the roles agent and supervisor, so another role needs false. Default: as it was, and false for a new user.
    pub is_confined: Option<bool>,
    /// If given, the stored user must have this version.
    pub version: Option<i64>,
}

impl UserInput {
    /// Checks all that does not depend on other users.
    pub fn check(&self) -> Result<()> {
        read_email("email", &self.email)?;
        check_line("name", self.name.trim(), 100)?;
        ensure!(!self.name.trim().is_empty(), invalid("name", "is empty"));
        ensure!(
            self.is_confined != Some(true) || self.rights.may_be_confined(),
            invalid("is_confined", "allows only the roles agent and supervisor")
        );
        self.rights.check()
    }

    /// Refuses roles that would end a confinement, unless `is_confined` ends it.
    pub fn check_confinement(&self, stored: &User) -> Result<()> {
        let why = format!(
            "allows only the roles agent and supervisor: end the confinement of {} first, under Users or by setting it to false",
            stored.email
        );
        let is_confined = self.is_confined.unwrap_or(stored.is_confined);
        ensure!(!is_confined || self.rights.may_be_confined(), invalid("is_confined", why));
        Ok(())
    }

    /// Creates a user, or replaces the one with this id. Returns the id.
    pub async fn store(&self, desk: &Desk, db: &mut Db, id: Option<&str>) -> Result<String> {
        db.lock("accounts").await?;
        if id.is_none() {
            check_room(db, 1).await?;
        }
        self.store_locked(desk, db, id).await
    }

    /// The transaction must hold the lock `accounts`, and have called [`check_room`] for a new user.
    pub async fn store_locked(&self, desk: &Desk, db: &mut Db, id: Option<&str>) -> Result<String> {
        self.check()?;
        let email = read_email("email", &self.email)?;
        let name = self.name.trim();
        let owner = User::find(db, "email", &email).await?;
        ensure!(
            owner.is_none_or(|owner| Some(&*owner.id) == id),
            conflict("EXISTS", "another user has this address", "change that user")
        );
        let rights = serde_json::to_string(&self.rights)?;
        let Some(id) = id else {
            let id = format!("u{}", hex::encode(crate::keys::random::<6>()?));
            let sql = "INSERT INTO account (id, email, name, rights, sms_anywhere, is_confined) \
                VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING";
            let [sms_anywhere, is_confined] =
                [self.sms_anywhere, self.is_confined].map(|it| it == Some(true));
            let values = args![&id, email, name, rights, sms_anywhere, is_confined];
            ensure!(journal::run(db, sql, values).await? > 0, "the new id is taken");
            return Ok(id);
        };
        self.replace(desk, db, id, email).await.map(|()| id.to_owned())
    }

    async fn replace(&self, desk: &Desk, db: &mut Db, id: &str, email: String) -> Result<()> {
        let name = self.name.trim();
        let rights = serde_json::to_string(&self.rights)?;
        let stored = User::find(db, "id", id).await?.ok_or_else(|| not_found("user"))?;
        check_version(self.version, stored.version)?;
        let sms_anywhere = self.sms_anywhere.unwrap_or(stored.sms_anywhere);
        self.check_confinement(&stored)?;
        let is_confined = self.is_confined.unwrap_or(stored.is_confined);
        let old = args![
            id,
            &stored.email,
            &stored.name,
            serde_json::to_string(&stored.rights)?,
            stored.sms_anywhere,
            stored.is_confined
        ];
        let new = args![id, &email, name, rights, sms_anywhere, is_confined];
        // In a restored database, the address may be another user's.
        let sql = "UPDATE account SET oidc_subject = CASE WHEN email = $2 THEN oidc_subject END, \
            email = CASE WHEN EXISTS (SELECT 1 FROM account WHERE email = $2) THEN email ELSE $2 END, \
            name = $3, rights = $4, sms_anywhere = $5, is_confined = $6, version = version + 1 WHERE id = $1";
        if old == new {
            db.run(sql, new).await?
        } else {
            journal::run(db, sql, new).await?
        };
        if email != stored.email {
            db.run("DELETE FROM credential WHERE account_id = $1 AND kind = 'link'", args![id])
                .await?;
        }
        // The user's pages renew their token, which has the skills and capacities.
        db.mark_changed_as("user", id);
        // Only administrators can create tokens, and those may have any scope.
        if stored.rights.is_administrator() && !self.rights.is_administrator() {
            super::credentials::revoke_tokens_of(db, id).await?;
        }
        if self.rights.is_disabled {
            db.run("DELETE FROM credential WHERE account_id = $1", args![id]).await?;
        }
        let scopes = self.find_ended_scopes(db, &stored, is_confined).await?;
        if !scopes.is_empty() || is_confined {
            db.signal(ACCESS_SIGNAL, "");
        }
        if !scopes.is_empty() {
            publish(desk, db, AccessEnded { user: stored.id, scopes }).await?;
        }
        Ok(())
    }

    /// Returns the scopes that the user loses, or whose tokens for the mesh allow too much from now on.
    async fn find_ended_scopes(
        &self,
        db: &mut Db,
        stored: &User,
        is_confined: bool,
    ) -> Result<BTreeSet<Scope>> {
        let had = stored.rights.usable_scopes();
        let mut scopes = &had - &self.rights.usable_scopes();
        // The supervisor's token of an agent has the right to dial too.
        let mut ends_supervision = scopes.contains(&Scope::Phone);
        let loses_team = is_confined && stored.loses_team(db, &self.rights).await?;
        // Even without a confinement, an agent's token reads only the queues that its skills fit.
        scopes.extend(had.get(&Scope::Phone).filter(|_| loses_team));
        ends_supervision |=
            loses_team || scopes.contains(&Scope::Minors) || (is_confined && !stored.is_confined);
        scopes.extend(had.get(&Scope::Supervise).filter(|_| ends_supervision));
        Ok(scopes)
    }
}
