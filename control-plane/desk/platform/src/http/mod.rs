//! What handlers of HTTP requests take and return, and the clients of other servers.

mod api;
pub mod client;
mod idempotency;
pub mod limits;
mod reads;
mod slots;
pub mod websocket;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use mesh_host::http::Limits;
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

pub use self::api::{Api, CHOICES, Choice, Input, Output, add_route};
pub use self::client::exchange;
use crate::access::Principal;
pub use crate::raw_routes;
use crate::store::Db;
use crate::{Desk, Timestamp, audit};

/// Each open page holds a connection for its changes.
pub const LIMITS: Limits = Limits {
    connections_max: 8_192,
    is_behind_proxy: false,
    header_timeout: Duration::from_secs(10),
    keep_alive: true,
    lifetime: Duration::from_secs(900),
};
/// The length of a page of a list.
pub const PAGE: i64 = 50;

/// What a handler knows besides its parameters and body.
pub struct Context {
    pub desk: Arc<Desk>,
    pub principal: Principal,
    pub headers: HeaderMap,
    /// Its IPv4 address or IPv6 network.
    pub client_address: String,
}

impl std::ops::Deref for Context {
    type Target = Desk;

    fn deref(&self) -> &Desk {
        &self.desk
    }
}

impl Context {
    /// Commits a change together with its audit row. Pages learn of `case.update` as a change of a `case`.
    pub async fn commit(&self, mut db: Db, action: &str, subject: &str) -> Result<Done> {
        audit::add_from(&mut db, &self.client_address, [&self.principal.id, action, subject])
            .await?;
        db.mark_changed_as(action.split_once('.').map_or(action, |(kind, _)| kind), subject);
        db.commit().await?;
        Ok(Done { id: subject.to_owned() })
    }

    /// Records that personal data is about to be shown.
    pub async fn audit(&self, action: &str, subject: &str) -> Result<()> {
        let mut db = self.store.write().await?;
        audit::add_from(&mut db, &self.client_address, [&self.principal.id, action, subject])
            .await?;
        db.commit().await
    }

    /// Does the same, unless it was recorded within the last hour.
    pub async fn audit_read(&self, action: &str, subject: &str) -> Result<()> {
        reads::audit(self, &self.client_address, [&self.principal.id, action, subject]).await
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NoParams {}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Id<T = String> {
    pub id: T,
}

/// The `id` of a path, and a query that other routes have without one.
#[derive(JsonSchema)]
pub struct IdWith<Query> {
    pub id: String,
    #[serde(flatten)]
    pub query: Query,
}

/// Reads a part of a query, because serde's `flatten` would take each of its values for a string.
pub fn read_query<T: DeserializeOwned, E: serde::de::Error>(
    pairs: &[(String, String)],
) -> Result<T, E> {
    let text = serde_urlencoded::to_string(pairs).map_err(E::custom)?;
    let pairs = url::form_urlencoded::parse(text.as_bytes());
    serde_path_to_error::deserialize(serde_urlencoded::Deserializer::new(pairs)).map_err(E::custom)
}

impl<'de, Query: DeserializeOwned> Deserialize<'de> for IdWith<Query> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut pairs = Vec::<(String, String)>::deserialize(deserializer)?;
        // The path's parameter follows the query.
        let (_, id) = pairs.pop().ok_or_else(|| D::Error::missing_field("id"))?;
        Ok(Self { id, query: read_query(&pairs)? })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cursor {
    pub cursor: Option<String>,
}

/// A page of a list that belongs to one object.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Page<T = String> {
    pub id: T,
    pub cursor: Option<String>,
}

/// A request without a body.
pub struct Empty;

/// A body that is a file.
pub struct Upload<const MIB_MAX: usize = 16>(pub Bytes);

/// A response that is not JSON.
pub struct Download {
    content_type: String,
    body: Body,
    pub file_name: Option<String>,
    /// Replaces the pages' content security policy.
    pub policy: Option<&'static str>,
}

impl Download {
    pub fn new(content_type: &str, body: impl Into<Body>) -> Self {
        Self {
            content_type: content_type.to_owned(),
            body: body.into(),
            file_name: None,
            policy: None,
        }
    }

    pub fn named(self, file_name: impl Into<String>) -> Self {
        Self { file_name: Some(file_name.into()), ..self }
    }
}

/// A JSON response that also sets cookies.
pub struct WithCookies(pub Vec<String>, pub Done);

/// The answer to a change.
#[derive(Serialize, JsonSchema)]
pub struct Done {
    /// What was created or changed.
    pub id: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}List")]
pub struct List<T> {
    pub items: Vec<T>,
    /// The `cursor` of the next page.
    pub next: Option<String>,
}

impl<T> From<Vec<T>> for List<T> {
    fn from(items: Vec<T>) -> Self {
        Self { items, next: None }
    }
}

impl<T> List<T> {
    pub fn page(items: Vec<T>, cursor: impl Fn(&T) -> String) -> Self {
        let next = items.last().filter(|_| items.len() as i64 >= PAGE).map(cursor);
        Self { items, next }
    }
}

pub fn write_cursor(position: impl std::fmt::Display, id: &str) -> String {
    format!("{position}_{id}")
}

/// Reads a cursor of the form `TIME_ID`, for lists that begin with the newest.
pub fn read_cursor(cursor: Option<&str>) -> Result<(Timestamp, &str)> {
    read_position(cursor).map(|(unix_ms, id)| (Timestamp::from_millis(unix_ms), id))
}

/// Reads a cursor of the form `NUMBER_ID`, for lists that begin with the highest.
pub fn read_position(cursor: Option<&str>) -> Result<(i64, &str)> {
    let Some(cursor) = cursor else { return Ok((i64::MAX, "")) };
    let parts = cursor.split_once('_').and_then(|(number, id)| Some((number.parse().ok()?, id)));
    parts.ok_or_else(|| crate::error::invalid("cursor", "must be the next of an earlier page"))
}
