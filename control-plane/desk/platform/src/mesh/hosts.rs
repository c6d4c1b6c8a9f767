//! The sockets of the mesh: those in desk.toml, followed by those of each POP that registers a `web_url`.
//!
//! The last list of POPs is kept on disk, so that pages get all of them while the control plane is down.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::control::pops_client::PopsClient;
use proto::control::{ListPopsRequest, ListPopsResponse, ReadConsistency};
use sha2::{Digest as _, Sha256};
use url::{Host, Url};

use super::control::Client;
use super::pops::Pops;
use crate::Desk;
use crate::config::Config;

/// Each appears in the content security policy, and proxies limit the size of headers.
const ORIGINS_MAX: usize = 64;
const DIGEST_CHARS: usize = 11;

pub struct Sockets {
    pub pops: Vec<String>,
    pub centre: Vec<String>,
    /// The centre sockets that desk itself tries.
    pub own_centre: Vec<String>,
    /// What `connect-src` must allow.
    pub policy_sources: String,
    /// Changes with `pops` and `centre`, so that open pages know when to read them again.
    pub digest: String,
    learned: Vec<String>,
}

type Current = Mutex<Option<Arc<Sockets>>>;

impl Sockets {
    pub fn of(desk: &Desk) -> Arc<Self> {
        let load = || {
            let read = |file| serde_json::from_slice(&std::fs::read(file).ok()?).ok();
            Arc::new(Self::new(&desk.config, file(desk).and_then(read).unwrap_or_default()))
        };
        let current = desk.state::<Current>();
        current.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(load).clone()
    }

    /// The POPs of one host share a name or an address.
    pub fn has_several_hosts(&self) -> bool {
        let hosts =
            self.learned.iter().filter_map(|url| Some(Url::parse(url).ok()?.host()?.to_string()));
        without_repeats(hosts).len() > 1
    }

    /// `learned` has origins like `wss://us.example.com`.
    fn new(config: &Config, learned: Vec<String>) -> Self {
        let mesh = &config.mesh;
        let extend = |given: &[String], path: &str| {
            let more = learned.iter().map(|origin| format!("{origin}{path}"));
            without_repeats(given.iter().cloned().chain(more))
        };
        let pops = extend(&mesh.pops, "/sip");
        let centre = extend(&mesh.centre, "/centre/v1");
        let own_centre = match mesh.internal_centre.as_slice() {
            [] => centre.clone(),
            internal => {
                let others = centre.iter().skip(mesh.centre.len());
                without_repeats(internal.iter().chain(others).chain(&mesh.centre).cloned())
            }
        };
        let sources = pops.iter().chain(&centre).filter_map(|url| policy_source(url));
        let future_hosts = config.control.as_ref().and_then(|_| domain_source(&config.url));
        let policy_sources = without_repeats(sources.chain(future_hosts)).join(" ");
        let hash = Sha256::digest([pops.join(" "), centre.join(" ")].join("\n"));
        let digest = URL_SAFE_NO_PAD.encode(hash).chars().take(DIGEST_CHARS).collect();
        Self { pops, centre, own_centre, policy_sources, digest, learned }
    }
}

fn without_repeats(all: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    all.filter(|one| seen.insert(one.clone())).collect()
}

fn policy_source(url: &str) -> Option<String> {
    let url = Url::parse(url).ok()?;
    // The grammar of a policy has no IPv6 addresses.
    Some(match url.host()? {
        Host::Ipv6(_) => format!("{}:", url.scheme()),
        _ => url.origin().ascii_serialization(),
    })
}

/// Allows the hosts in the workspace's domain, because the policy of an open page cannot change when one is added.
fn domain_source(workspace: &str) -> Option<String> {
    let url = Url::parse(&socket_origin(workspace)?).ok().filter(|url| url.scheme() == "wss")?;
    let name = url.domain()?.trim_end_matches('.');
    let parent = name.split_once('.').map(|(_, rest)| rest).filter(|rest| rest.contains('.'));
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    Some(format!("wss://*.{}{port}", parent.unwrap_or(name)))
}

/// Returns `None` for anything that could add to the meaning of a policy, such as `*` or `;`.
fn socket_origin(web_url: &str) -> Option<String> {
    let url = Url::parse(web_url).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let origin = url.origin().ascii_serialization().replacen("http", "ws", 1);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-.:/[]".contains(c);
    origin.chars().all(is_plain).then_some(origin)
}

/// Tells this host's proxy where it may find another instance.
pub fn hosts_header(desk: &Desk) -> Option<[(&'static str, String); 1]> {
    let sockets = Sockets::of(desk);
    let origins = sockets.centre.iter().filter_map(|url| Url::parse(url).ok());
    let origins = origins.map(|url| url.origin().ascii_serialization().replacen("ws", "http", 1));
    let origins = Vec::from_iter(origins);
    (origins.len() > 1).then(|| [("voxmesh-hosts", origins.join(" "))])
}

fn file(desk: &Desk) -> Option<PathBuf> {
    Some(desk.config.control.as_ref()?.cert.with_file_name("pops.json"))
}

pub(super) async fn list(client: &Client<'_>) -> Result<ListPopsResponse> {
    // A node that is cut off would answer a local read with an old list.
    let request =
        || ListPopsRequest { consistency: ReadConsistency::Linearizable.into(), read: None };
    let list = |channel| async move { PopsClient::new(channel).list(request()).await };
    client.ask(list).await
}

/// Returns the origins of the POPs' sockets, also of those that are down: the policy of an open page cannot change.
pub(super) fn origins(list: &ListPopsResponse) -> Vec<String> {
    let origins = list.pops.iter().filter_map(|entry| socket_origin(&entry.pop.as_ref()?.web_url));
    without_repeats(origins.take(ORIGINS_MAX))
}

pub(crate) async fn refresh(desk: &Desk) -> Result<()> {
    let Some((client, file)) = Client::of(desk).zip(file(desk)) else { return Ok(()) };
    let pops = list(&client).await?;
    Pops::update(desk, &pops);
    let learned = origins(&pops);
    if learned == Sockets::of(desk).learned {
        return Ok(());
    }
    tracing::info!(hosts = learned.join(" "), "the hosts of the mesh have changed");
    let text = serde_json::to_vec(&learned)?;
    let sockets = Arc::new(Sockets::new(&desk.config, learned));
    *desk.state::<Current>().lock().unwrap_or_else(PoisonError::into_inner) = Some(sockets);
    let write = move || {
        let written = mesh_host::files::write(&file, &text, 0o640);
        written.with_context(|| format!("{} cannot be written", file.display()))
    };
    tokio::task::spawn_blocking(write).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_allows_future_hosts_in_the_domain_of_an_https_workspace() {
        for (workspace, source) in [
            ("https://desk.example.com", Some("wss://*.example.com")),
            ("https://desk.eu.example.com:8443", Some("wss://*.eu.example.com:8443")),
            ("https://example.com:443", Some("wss://*.example.com")),
            ("https://example.com.", Some("wss://*.example.com")),
            ("http://desk.example.com", None),
            ("https://192.0.2.1", None),
            ("https://[::1]", None),
            ("https://a;script-src", None),
        ] {
            assert_eq!(domain_source(workspace).as_deref(), source, "{workspace}");
        }
    }

    #[test]
    fn a_pop_can_add_only_its_own_origin_to_the_policy() {
        for (web_url, origin) in [
            ("https://us.example.com:443/", Some("wss://us.example.com")),
            ("http://[::1]:8000", Some("ws://[::1]:8000")),
            ("https://*.example.com", None),
            ("https://a;script-src", None),
            ("data:text/plain,a", None),
            ("", None),
        ] {
            assert_eq!(socket_origin(web_url).as_deref(), origin, "{web_url}");
        }
    }
}
