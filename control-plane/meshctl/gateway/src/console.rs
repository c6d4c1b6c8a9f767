//! `meshctl console`: the gateway for one person, on loopback and with that person's certificate.
//!
//! Its sessions exist only in this process, so a login needs no quorum. It refuses API tokens.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::{get, post};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;

use crate::{Problem, http, read_link_secret};

const LINK_LIFETIME: Duration = Duration::from_secs(60);
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// For links and for sessions. A further one replaces the oldest.
const SECRETS_MAX: usize = 256;
const NEW_LINK: &str = "press Enter where `meshctl console` runs, and open the new link";

#[derive(Args)]
pub struct Console {
    /// Loopback address to listen on; port 0 picks a free one
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0", value_parser = loopback)]
    listen: SocketAddr,
    /// Add the chaos panel, which injects faults through this socket of `chaos lab up`
    #[arg(long, value_name = "SOCKET")]
    lab: Option<PathBuf>,
    /// Print a login link for the team gateway at this address, and serve nothing
    #[arg(long, value_name = "URL", conflicts_with_all = ["listen", "lab"])]
    at: Option<String>,
    /// With --at: log in as user/NAME [default: the name in your certificate]
    #[arg(long, value_name = "NAME", requires = "at")]
    user: Option<String>,
}

fn loopback(text: &str) -> Result<SocketAddr, &'static str> {
    let address: SocketAddr = text.parse().map_err(|_| "write it like 127.0.0.1:8080")?;
    let remote =
        "it must be a loopback address: for other machines, use an SSH tunnel or `meshctl serve`";
    address.ip().is_loopback().then_some(address).ok_or(remote)
}

/// Hashes of secrets with their expiry, oldest first. The wall clock also runs while a laptop sleeps.
#[derive(Default)]
struct Secrets(VecDeque<([u8; 32], SystemTime)>);

impl Secrets {
    fn issue(&mut self, expiry: SystemTime) -> Result<String> {
        let secret = URL_SAFE_NO_PAD.encode(meshctl_client::tokens::random()?);
        if self.0.len() >= SECRETS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((Sha256::digest(&secret).into(), expiry));
        Ok(secret)
    }

    fn find(&self, secret: &str, now: SystemTime) -> Option<usize> {
        let given: [u8; 32] = Sha256::digest(secret).into();
        self.0.iter().position(|(hash, expiry)| *hash == given && now < *expiry)
    }

    /// Returns whether the secret was valid.
    fn remove(&mut self, secret: &str, now: SystemTime) -> bool {
        self.find(secret, now).and_then(|index| self.0.remove(index)).is_some()
    }
}

#[derive(Default)]
struct Logins {
    links: Secrets,
    sessions: Secrets,
}

type SharedLogins = Arc<Mutex<Logins>>;

fn lock(logins: &SharedLogins) -> MutexGuard<'_, Logins> {
    logins.lock().unwrap_or_else(PoisonError::into_inner)
}

pub async fn run(args: Console, mesh: &Mesh, printer: &Printer) -> Result<()> {
    if let Some(url) = &args.at {
        return crate::team::print_link(url, args.user, mesh, printer).await;
    }
    let listener = TcpListener::bind(args.listen).await;
    let listener = listener
        .with_context(|| format!("cannot listen on {}: choose another --listen", args.listen))?;
    let url = format!("http://{}", listener.local_addr()?);
    let logins = SharedLogins::default();
    let private = args.lab.map(crate::lab::routes).unwrap_or_default();
    let router = router(mesh.clone(), logins.clone(), private)?;
    let print_link = || {
        let secret = lock(&logins).links.issue(SystemTime::now() + LINK_LIFETIME)?;
        let link = format!("{url}/#login={secret}");
        printer.stream(&json!({ "url": url, "link": link }), &link)
    };
    print_link()?;
    printer.hint("open this link within 60 s; it works once. Enter prints a new one, and Ctrl-C stops the console");
    let server = tokio::spawn(crate::serve(listener, None, router));
    let read_line = || tokio::task::spawn_blocking(meshctl_client::text::read_answer);
    while read_line().await?.is_ok_and(|line| !line.is_empty()) {
        print_link()?;
    }
    Ok(server.await?)
}

fn router(mesh: Mesh, logins: SharedLogins, private: Router) -> Result<Router> {
    let public = Router::new()
        .route("/auth/methods", get(async || http::json(&json!({ "link": true, "oidc": false }))))
        .route("/auth/session", post(log_in).delete(log_out))
        .with_state(logins.clone());
    let authenticate = move |headers: HeaderMap| {
        let token = http::bearer(&headers).unwrap_or_default();
        let session = lock(&logins).sessions.find(token, SystemTime::now());
        std::future::ready(session.map(|_| mesh.clone()).ok_or_else(|| {
            let detail = "the request has no session of this console, which takes no API tokens";
            Problem::new(StatusCode::UNAUTHORIZED, "NO_SESSION", detail, NEW_LINK)
        }))
    };
    Ok(crate::router(authenticate, public, private)?.layer(from_fn(check_host)))
}

async fn log_in(State(logins): State<SharedLogins>, request: Request) -> Result<Response, Problem> {
    let secret = read_link_secret(request).await?;
    let mut logins = lock(&logins);
    let now = SystemTime::now();
    if !logins.links.remove(&secret, now) {
        let detail = "this link has been used or has expired";
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "LINK_INVALID", detail, NEW_LINK));
    }
    Ok(http::json(&json!({ "token": logins.sessions.issue(now + SESSION_LIFETIME)? })))
}

async fn log_out(State(logins): State<SharedLogins>, headers: HeaderMap) -> StatusCode {
    lock(&logins).sessions.remove(http::bearer(&headers).unwrap_or_default(), SystemTime::now());
    StatusCode::NO_CONTENT
}

/// Refuses names that somebody else could point at this machine (DNS rebinding). Any port may be a tunnel's.
async fn check_host(request: Request, next: Next) -> Result<Response, Problem> {
    let host =
        http::header(request.headers(), "Host")?.and_then(|host| host.parse::<Authority>().ok());
    let name = host.as_ref().map_or("", |host| host.host().trim_matches(['[', ']']));
    if !name.eq_ignore_ascii_case("localhost")
        && !name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    {
        let detail = "this console answers only to localhost and loopback addresses";
        let fix = "use the address that `meshctl console` printed";
        return Err(Problem::new(StatusCode::FORBIDDEN, "WRONG_HOST", detail, fix));
    }
    Ok(next.run(request).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_ends_with_its_lifetime_or_when_too_many_follow() {
        let now = SystemTime::now();
        let mut links = Secrets::default();
        let first = links.issue(now + LINK_LIFETIME).unwrap();
        assert!(links.find(&first, now + Duration::from_secs(59)).is_some());
        assert!(!links.remove(&first, now + Duration::from_secs(60)));
        for _ in 0..SECRETS_MAX {
            links.issue(now + LINK_LIFETIME).unwrap();
        }
        assert_eq!((links.find(&first, now), links.0.len()), (None, SECRETS_MAX));
    }
}
