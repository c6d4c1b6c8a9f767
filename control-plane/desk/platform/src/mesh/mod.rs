//! desk's connections to the mesh, and the checks of the mesh's requests.

pub mod client;
pub mod control;
mod health;
pub mod hooks;
pub mod hosts;
pub mod pops;
mod reach;
pub mod replay;
mod revocation;
pub mod socket;
pub mod status;
pub mod stream;
pub mod submission;
pub mod tokens;

use std::time::Duration;

use anyhow::{Result, ensure};
use axum::http::HeaderMap;
use mesh_storage::http::signature::{NODE_HEADER, verify_node};
use mesh_web::request::header;
use serde::{Deserialize, Deserializer};

use crate::config::read_secret;
use crate::http::Api;
use crate::roles::Scope;
use crate::webhooks::CLOCK_TOLERANCE;
use crate::{App, Desk, Timestamp, now};

pub(crate) const HOSTS_INTERVAL: Duration = Duration::from_secs(5);

pub fn register(app: &mut App) {
    app.task(|desk| Box::pin(control::run(desk)));
    app.periodic("hosts", HOSTS_INTERVAL, |desk| Box::pin(hosts::refresh(desk)));
    app.routes(routes);
    app.raw_routes(|| crate::raw_routes! { "GET /mesh/status" => status::get });
    app.job::<revocation::RevokeTokens>();
    app.on(revocation::add_jobs);
    app.checks(health::checks);
}

fn routes(api: &mut Api) {
    api.route(
        "GET /v1/me/phone",
        Scope::Phone,
        "Sign an agent's token for the mesh, valid for an hour",
        tokens::for_agent,
    );
    api.by_queue().route(
        "GET /v1/me/supervision",
        Scope::Supervise,
        "Sign a supervisor's token for the centre socket, and for a phone to monitor calls with",
        tokens::for_supervisor,
    );
    api.route(
        "GET /v1/centre",
        Scope::Any,
        "Ask the router for its queues and skills",
        client::centre,
    );
}

/// Reads the file each time, so that a secret can be changed without a restart.
pub fn secrets(desk: &Desk) -> Result<Vec<String>> {
    Ok(read_secret("mesh.secret_file", &desk.config.mesh.secret_file)?
        .split_whitespace()
        .map(str::to_owned)
        .collect())
}

pub fn unsigned() -> anyhow::Error {
    let fix = "give the app the secret in mesh.secret_file, and check both clocks";
    crate::error::bad_signature(fix)
}

/// Checks that an application node has signed one of these texts in the last minutes, if desk.toml requires it.
pub fn check_node_signature(
    desk: &Desk,
    headers: &HeaderMap,
    texts: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> Result<()> {
    if !desk.config.mesh.require_node_signature {
        return Ok(());
    }
    require_node_signature(desk, headers, texts)
}

fn require_node_signature(
    desk: &Desk,
    headers: &HeaderMap,
    texts: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> Result<()> {
    let secrets = secrets(desk)?;
    let header = header(headers, NODE_HEADER).ok().flatten().unwrap_or_default();
    let time = texts.into_iter().find_map(|text| verify_node(&secrets, text.as_ref(), header));
    let time = time.and_then(|time| u32::try_from(time).ok());
    let age = time.map(|time| Timestamp::from_secs(time.into()).abs_diff(now()));
    let fix = "check both clocks, and that no proxy removes the header Voxmesh-Signature";
    ensure!(age.is_some_and(|age| age <= CLOCK_TOLERANCE), crate::error::bad_signature(fix));
    Ok(())
}

/// Converts Unix milliseconds of the centre socket or of an event.
pub fn timestamp(unix_ms: u64) -> Timestamp {
    Timestamp::from_millis(unix_ms.try_into().unwrap_or(i64::MAX))
}

pub fn unix_ms(time: Timestamp) -> u64 {
    time.as_millis().try_into().unwrap_or(0)
}

/// A time in RFC 3339, or in the RFC 2822 of the calls API.
#[derive(Clone, Copy)]
pub struct Time(pub Timestamp);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let time = text
            .parse()
            .or_else(|_| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(&text));
        time.map(|time: jiff::Timestamp| Self(time.into())).map_err(serde::de::Error::custom)
    }
}
