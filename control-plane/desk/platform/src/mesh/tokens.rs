//! Signs the tokens with which pages log in at POPs and routers.

use std::time::Duration;

use anyhow::{Context as _, Result};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesh_identity::user_token::SigningKey;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::hosts::Sockets;
use crate::config::read_secret;
use crate::http::{Context, Empty, NoParams};
use crate::roles::Scope;
use crate::{Desk, HOUR, now};

/// Pages renew every five minutes, so agents go on working for almost this long without desk.
pub(super) const LIFETIME: Duration = HOUR;
/// A supervisor who also takes calls has two phones, and the newest registration of a subject wins.
pub(super) const SUPERVISOR_SUFFIX: &str = ".supervisor";
/// In the token of each agent who may read minors.
pub const MINORS_SKILL: &str = "desk.minors";

/// A page uses one credential for its whole shift.
const TURN_LIFETIME: Duration = Duration::from_hours(24);

#[derive(Serialize, JsonSchema)]
pub struct MeshLogin {
    token: String,
    pops: Vec<String>,
    centre: Vec<String>,
    /// A digest of `pops` and `centre`. Each heartbeat of `GET /v1/changes` has the current one.
    hosts: String,
    ice_servers: Vec<IceServer>,
}

#[derive(Serialize, JsonSchema)]
struct IceServer {
    urls: Vec<String>,
    username: String,
    credential: String,
}

/// Returns the id of the user whose agent's or supervisor's token has this subject.
pub fn user_of(subject: &str) -> &str {
    subject.strip_suffix(SUPERVISOR_SUFFIX).unwrap_or(subject)
}

pub fn sign(desk: &Desk, subject: &str, mut claims: Value) -> Result<String> {
    let mesh = &desk.config.mesh;
    let key = SigningKey::from_pem(&read_secret("mesh.signing_key", &mesh.signing_key)?)
        .context("mesh.signing_key")?;
    if let Some(claims) = claims.as_object_mut() {
        let common = [
            ("aud", json!(mesh.trunk)),
            ("sub", json!(subject)),
            ("iat", json!(now().as_secs())),
            ("exp", json!((now() + LIFETIME).as_secs())),
        ];
        claims.extend(common.map(|(name, value)| (name.to_owned(), value)));
    }
    Ok(key.sign(&claims)?)
}

pub fn login(desk: &Desk, subject: &str, claims: Value) -> Result<MeshLogin> {
    let mesh = &desk.config.mesh;
    let mut ice_servers = Vec::new();
    if let Some(path) = &mesh.turn_secret_file {
        let key = hmac::Key::new(
            hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            read_secret("mesh.turn_secret_file", path)?.as_bytes(),
        );
        let username = format!("{}:{subject}", (now() + TURN_LIFETIME).as_secs());
        ice_servers.push(IceServer {
            urls: mesh.turn.clone(),
            credential: STANDARD.encode(hmac::sign(&key, username.as_bytes())),
            username,
        });
    }
    let sockets = Sockets::of(desk);
    Ok(MeshLogin {
        token: sign(desk, subject, claims)?,
        pops: sockets.pops.clone(),
        centre: sockets.centre.clone(),
        hosts: sockets.digest.clone(),
        ice_servers,
    })
}

pub(super) async fn for_agent(cx: Context, _: NoParams, _: Empty) -> Result<MeshLogin> {
    let user = cx.principal.user()?;
    let rights = &user.rights;
    let mut skills = rights.skills.clone();
    skills.extend(rights.sees_minors.then(|| (MINORS_SKILL.to_owned(), 1)));
    login(
        &cx,
        &user.id,
        json!({
            "role": "agent", "skills": skills, "capacity": rights.capacity, "dial": rights.dial,
            "mask": rights.is_outsourced, "only_own_queues": user.is_confined,
            // A carrier would otherwise show the user's id.
            "caller_name": "",
        }),
    )
}

pub(super) async fn for_supervisor(cx: Context, _: NoParams, _: Empty) -> Result<MeshLogin> {
    let user = cx.principal.user()?;
    let subject = format!("{}{SUPERVISOR_SUFFIX}", user.id);
    // For transfers of a call that was taken over.
    let dial = Vec::from_iter(user.rights.dial.iter().filter(|_| cx.principal.has(Scope::Phone)));
    let claims = json!({
        "role": "supervisor", "dial": dial, "skills": user.rights.skills,
        "only_own_queues": user.is_confined, "only_adults": !user.rights.sees_minors,
    });
    login(&cx, &subject, claims)
}
