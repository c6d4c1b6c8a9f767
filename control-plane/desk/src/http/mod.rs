//! The HTTP server: the API, the mesh's webhooks and the web app.

mod api;
pub(crate) mod client;
mod idempotency;
pub(crate) mod limits;
pub(crate) mod websocket;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use mesh_host::http::Limits;
use mesh_web::{RESPONSE_HEADERS, assets, request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::api::{Api, add_route, raw_routes};
pub(crate) use self::client::exchange;
use crate::access::Principal;
use crate::store::Db;
use crate::{
    Desk, access, audit, cases, changes, channels, connectors, contacts, conversations, documents,
    health, jobs, knowledge, mesh, privacy, recordings, reports, screening, settings, timeline,
};

/// Each open page holds a connection for its changes.
pub(crate) const LIMITS: Limits = Limits {
    connections_max: 8_192,
    header_timeout: Duration::from_secs(10),
    keep_alive: true,
    lifetime: Duration::from_secs(900),
};
/// The length of a page of a list.
pub(crate) const PAGE: i64 = 50;

/// What a handler knows besides its parameters and body.
pub(crate) struct Context {
    pub(crate) desk: Arc<Desk>,
    pub(crate) principal: Principal,
    pub(crate) headers: HeaderMap,
    /// The key of its rate limits.
    pub(crate) client_address: String,
}

impl std::ops::Deref for Context {
    type Target = Desk;

    fn deref(&self) -> &Desk {
        &self.desk
    }
}

impl Context {
    /// Commits a change together with its audit row.
    pub(crate) async fn commit(&self, mut db: Db, action: &str, subject: &str) -> Result<Done> {
        audit::add(&mut db, &self.principal.id, action, subject).await?;
        db.mark_changed(subject);
        self.desk.commit(db).await?;
        Ok(Done { id: subject.to_owned() })
    }

    /// Records that personal data is about to be shown.
    pub(crate) async fn audit(&self, action: &str, subject: &str) -> Result<()> {
        let mut db = self.store.write().await?;
        audit::add(&mut db, &self.principal.id, action, subject).await?;
        db.commit().await
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParams {}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Id {
    pub(crate) id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cursor {
    pub(crate) cursor: Option<String>,
}

/// A page of a list that belongs to one object.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Page {
    pub(crate) id: String,
    pub(crate) cursor: Option<String>,
}

/// A request without a body.
pub(crate) struct Empty;

/// A body that is a file.
pub(crate) struct Upload<const MIB_MAX: usize = 16>(pub(crate) Bytes);

/// A response that is not JSON.
pub(crate) struct Download {
    content_type: String,
    body: Body,
    pub(crate) file_name: Option<String>,
    /// Replaces the pages' content security policy.
    pub(crate) policy: Option<&'static str>,
}

impl Download {
    pub(crate) fn new(content_type: &str, body: impl Into<Body>) -> Self {
        Self {
            content_type: content_type.to_owned(),
            body: body.into(),
            file_name: None,
            policy: None,
        }
    }

    pub(crate) fn named(self, file_name: impl Into<String>) -> Self {
        Self { file_name: Some(file_name.into()), ..self }
    }
}

/// A JSON response that also sets a cookie.
pub(crate) struct WithCookie(pub(crate) String, pub(crate) Done);

/// The answer to a change.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Done {
    /// What was created or changed.
    pub(crate) id: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}List")]
pub(crate) struct List<T> {
    pub(crate) items: Vec<T>,
    /// The `cursor` of the next page.
    pub(crate) next: Option<String>,
}

impl<T> From<Vec<T>> for List<T> {
    fn from(items: Vec<T>) -> Self {
        Self { items, next: None }
    }
}

impl<T> List<T> {
    pub(crate) fn page(items: Vec<T>, cursor: impl Fn(&T) -> String) -> Self {
        let next = items.last().filter(|_| items.len() as i64 >= PAGE).map(cursor);
        Self { items, next }
    }
}

pub(crate) fn write_cursor(time: i64, id: &str) -> String {
    format!("{time}_{id}")
}

/// Reads a cursor of the form `TIME_ID`, for lists that begin with the newest.
pub(crate) fn read_cursor(cursor: Option<&str>) -> Result<(i64, &str)> {
    let Some(cursor) = cursor else { return Ok((i64::MAX, "")) };
    let parts = cursor.split_once('_').and_then(|(time, id)| Some((time.parse().ok()?, id)));
    parts.ok_or_else(|| crate::error::invalid("cursor", "must be the next of an earlier page"))
}

pub(crate) fn api() -> Api {
    let mut api = Api::default();
    for routes in [
        access::routes,
        crate::assist::routes,
        audit::routes,
        crate::campaigns::routes,
        cases::routes,
        changes::routes,
        channels::routes,
        connectors::routes,
        contacts::routes,
        conversations::routes,
        documents::routes,
        health::routes,
        jobs::routes,
        knowledge::routes,
        mesh::routes,
        privacy::routes,
        crate::quality::routes,
        recordings::routes,
        reports::routes,
        screening::routes,
        settings::routes,
        timeline::routes,
        crate::transcripts::api::routes,
        crate::workforce::routes,
    ] {
        routes(&mut api);
    }
    api
}

macro_rules! bundled {
    ($name:literal, $type:literal) => {
        assets::route(
            concat!($type, "; charset=utf-8"),
            Bytes::from_static(include_bytes!(concat!("../../web/dist/", $name))),
        )?
    };
}

pub(crate) fn router(desk: &Arc<Desk>) -> Result<Router> {
    let api = api();
    let document = api.document();
    let routes = api.into_router().merge(mesh::webhooks()).route("/healthz", get(health::probe));
    let routes = routes.merge(channels::webhook::routes()).merge(channels::chat::routes());
    // The script that other websites load.
    let widget =
        bundled!("widget.js", "text/javascript").layer(map_response(async |response: Response| {
            ([("cross-origin-resource-policy", "cross-origin")], response)
        }));
    let routes = routes
        .with_state(desk.clone())
        .merge(access::single_sign_on(desk)?)
        .route("/v1/openapi.json", assets::route("application/json", document.into())?)
        .route("/desk.js", bundled!("desk.js", "text/javascript"))
        .route("/desk.css", bundled!("desk.css", "text/css"))
        .route("/widget.js", widget)
        .route("/chat.js", bundled!("chat.js", "text/javascript"))
        .route("/chat.css", bundled!("chat.css", "text/css"));
    let reserved = &["auth", "channels", "chat", "files", "mesh", "v1"];
    let routes = assets::with_page(routes, bundled!("index.html", "text/html"), reserved);
    Ok(routes.layer(from_fn_with_state(content_security_policy(desk)?, guard)))
}

fn content_security_policy(desk: &Desk) -> Result<HeaderValue> {
    let mesh = &desk.config.mesh;
    let mut sockets = String::new();
    for url in mesh.pops.iter().chain(&mesh.centre) {
        let url = url::Url::parse(url)?;
        // The grammar of a policy has no IPv6 addresses.
        sockets += &match url.host() {
            Some(url::Host::Ipv6(_)) => format!(" {}:", url.scheme()),
            _ => format!(" {}", url.origin().ascii_serialization()),
        };
    }
    let policy = format!(
        "default-src 'self'; connect-src 'self'{sockets}; img-src 'self' data:; media-src 'self' blob:; \
         worker-src blob:; base-uri 'none'; frame-ancestors 'none'"
    );
    Ok(policy.try_into()?)
}

async fn guard(State(policy): State<HeaderValue>, request: Request, next: Next) -> Response {
    let mut response = match request::check_same_site(&request) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.entry("content-security-policy").or_insert(policy);
    for (name, value) in RESPONSE_HEADERS {
        headers.entry(*name).or_insert(HeaderValue::from_static(value));
    }
    response
}
