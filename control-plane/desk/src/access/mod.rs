//! Who sends a request, and what roles and tokens allow.

mod credentials;
mod login;
mod sso;
pub(crate) mod totp;
pub(crate) mod users;

use std::collections::BTreeSet;

use anyhow::Result;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use mesh_web::request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::credentials::{Credential, Kind};
pub(crate) use self::credentials::{create_link, create_token};
pub(crate) use self::sso::routes as single_sign_on;
use self::users::User;
use crate::Desk;
use crate::error::{forbidden, refuse};
use crate::http::Api;

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    Agent,
    Supervisor,
    Administrator,
    PrivacyOfficer,
}

#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    clap::ValueEnum,
)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub(crate) enum Scope {
    /// Needs no credential.
    #[serde(skip)]
    #[value(skip)]
    Public,
    /// Needs any credential.
    #[serde(skip)]
    #[value(skip)]
    Any,
    /// Take calls.
    Phone,
    /// Read contacts, and their calls and conversations.
    Contacts,
    /// Write notes.
    Notes,
    /// Answer, assign and close conversations.
    Conversations,
    /// Read, open and change cases.
    Cases,
    /// Search, create, change and merge contacts, and use connectors.
    EditContacts,
    /// Play recordings.
    Recordings,
    /// Watch queues and agents, read reports, import contacts, write articles and approve.
    Supervise,
    /// Manage users, tokens, channels, flows, connectors and settings.
    Admin,
    /// Export and erase contacts, and read the audit log.
    Privacy,
    /// Read the data of minors.
    Minors,
}

impl Scope {
    pub(crate) fn name(self) -> String {
        let value = clap::ValueEnum::to_possible_value(&self);
        value
            .map_or_else(|| format!("{self:?}").to_lowercase(), |value| value.get_name().to_owned())
    }
}

impl Role {
    const fn scopes(self) -> &'static [Scope] {
        use Scope::{
            Admin, Cases, Contacts, Conversations, EditContacts, Notes, Phone, Privacy, Recordings,
            Supervise,
        };
        match self {
            Self::Agent => {
                &[Phone, Contacts, Notes, Conversations, Cases, EditContacts, Recordings]
            }
            Self::Supervisor => {
                &[Contacts, Notes, Conversations, Cases, EditContacts, Recordings, Supervise]
            }
            Self::Administrator => &[Admin, Supervise],
            Self::PrivacyOfficer => &[Contacts, EditContacts, Recordings, Privacy],
        }
    }
}

#[derive(Default)]
pub(crate) struct Principal {
    /// The actor in the audit log.
    pub(crate) id: String,
    pub(crate) scopes: BTreeSet<Scope>,
    /// `None` for an API token.
    pub(crate) user: Option<User>,
    credential: Option<Credential>,
}

impl Principal {
    pub(crate) async fn authorize(desk: &Desk, headers: &HeaderMap, scope: Scope) -> Result<Self> {
        if scope == Scope::Public {
            return Ok(Self::default());
        }
        let principal = Self::authenticate(desk, headers).await?.ok_or_else(|| {
            let fix = "log in, or send Authorization: Bearer with an API token";
            refuse(
                StatusCode::UNAUTHORIZED,
                "NO_IDENTITY",
                "this request has no valid session or token",
                fix,
            )
        })?;
        principal.require(scope)?;
        Ok(principal)
    }

    async fn authenticate(desk: &Desk, headers: &HeaderMap) -> Result<Option<Self>> {
        let (secret, kinds): (_, &[Kind]) = match headers.contains_key(AUTHORIZATION) {
            true => (request::bearer(headers), &[Kind::Token]),
            false => (
                request::cookie(headers, &cookie_name(desk, SESSION_COOKIE)),
                &[Kind::Session, Kind::LinkSession],
            ),
        };
        let Some(secret) = secret else { return Ok(None) };
        let mut db = desk.store.read().await?;
        let Some(credential) = Credential::find(&mut db, secret, kinds).await? else {
            return Ok(None);
        };
        let Some(account) = &credential.account_id else {
            let scopes = serde_json::from_str(&credential.scopes)?;
            let id = format!("token:{}", credential.name);
            return Ok(Some(Self { id, scopes, user: None, credential: None }));
        };
        let user =
            User::find(&mut db, "id", account).await?.filter(|user| !user.rights.is_disabled);
        Ok(user.map(|user| Self {
            id: user.id.clone(),
            scopes: user.rights.scopes(),
            user: Some(user),
            credential: Some(credential),
        }))
    }

    pub(crate) fn has(&self, scope: Scope) -> bool {
        scope == Scope::Any || self.scopes.contains(&scope)
    }

    pub(crate) fn require(&self, scope: Scope) -> Result<()> {
        self.has(scope)
            .then_some(())
            .ok_or_else(|| forbidden(format!("this needs the scope {}", scope.name())))
    }

    pub(crate) fn user(&self) -> Result<&User> {
        self.user.as_ref().ok_or_else(|| forbidden("this is for users, not for API tokens"))
    }

    /// Returns whether it may act on the calls and conversations of any agent.
    pub(crate) fn acts_for_others(&self) -> bool {
        self.user.is_none() || self.has(Scope::Supervise)
    }

    pub(crate) fn is_outsourced(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.rights.is_outsourced)
    }
}

const SESSION_COOKIE: &str = "desk-session";

fn is_https(desk: &Desk) -> bool {
    desk.config.url.starts_with("https:")
}

fn cookie_name(desk: &Desk, name: &str) -> String {
    format!("{}{name}", if is_https(desk) { "__Host-" } else { "" })
}

/// The cookie is `Lax`, so that links from a CRM or the identity provider arrive logged in.
fn set_cookie(desk: &Desk, name: &str, value: &str, lifetime: i64) -> String {
    let secure = if is_https(desk) { "; Secure" } else { "" };
    let name = cookie_name(desk, name);
    format!(
        "{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
        lifetime / crate::SECOND
    )
}

pub(crate) fn routes(api: &mut Api) {
    credentials::routes(api);
    login::routes(api);
    users::routes(api);
}
