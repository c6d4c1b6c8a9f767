//! The other hosts of the mesh. A file keeps the list for a start while desk is down.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use axum::http::HeaderMap;
use url::{Host, Url};

use super::link::Link;
use crate::config::{Config, normalize};
use crate::limits::lock;

/// On desk's response to a probe: the origins of all hosts, separated by spaces.
pub(crate) const HOSTS: &str = "voxmesh-hosts";
const HOSTS_MAX: usize = 64;

pub(super) struct HostList {
    data_dir: PathBuf,
    own_names: Vec<String>,
    own_port: u16,
    links: Mutex<Vec<Arc<Link>>>,
    /// The text of the file. Its lock also orders the writes.
    saved: tokio::sync::Mutex<String>,
}

impl HostList {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            own_names: config.names.clone(),
            own_port: config.listen.port(),
            links: Mutex::default(),
            saved: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn load(&self) -> Vec<Arc<Link>> {
        self.replace(&mesh_host::text::read(&self.data_dir.join("hosts")).unwrap_or_default())
    }

    /// Stores the list, and returns the hosts that are new.
    pub(super) async fn update(&self, text: &str) -> Vec<Arc<Link>> {
        let mut saved = self.saved.lock().await;
        if *saved == text {
            return Vec::new();
        }
        text.clone_into(&mut saved);
        let dir = self.data_dir.clone();
        let bytes = text.as_bytes().to_vec();
        let write = tokio::task::spawn_blocking(move || {
            std::fs::create_dir_all(&dir)?;
            mesh_host::files::write(&dir.join("hosts"), &bytes, 0o600)
        });
        if let Ok(Err(error)) = write.await {
            tracing::warn!(%error, "cannot save the list of hosts in data_dir");
        }
        self.replace(text)
    }

    pub(super) fn first_serving(&self) -> Option<Arc<Link>> {
        lock(&self.links).iter().find(|link| link.is_serving()).cloned()
    }

    pub(super) fn contains(&self, link: &Arc<Link>) -> bool {
        lock(&self.links).iter().any(|listed| Arc::ptr_eq(listed, link))
    }

    fn replace(&self, text: &str) -> Vec<Arc<Link>> {
        let urls = text.split_whitespace().take(HOSTS_MAX).flat_map(Url::parse);
        let urls = urls.filter(|url| is_private(url) && !self.is_own(url));
        let listed = Vec::from_iter(urls.map(|url| Arc::new(Link::new(&url))));
        let mut links = lock(&self.links);
        links.retain(|link| listed.iter().any(|other| other.origin == link.origin));
        let mut added = Vec::new();
        for link in listed {
            if links.iter().all(|other| other.origin != link.origin) {
                links.push(link.clone());
                added.push(link);
            }
        }
        added
    }

    /// The default port may be that of a web server in front. Any other port is another host on this machine.
    fn is_own(&self, url: &Url) -> bool {
        self.own_names.contains(&normalize(url.host_str().unwrap_or_default()))
            && url.port().is_none_or(|port| port == self.own_port)
    }
}

pub(super) fn in_headers(headers: &HeaderMap) -> Option<&str> {
    headers.get(HOSTS)?.to_str().ok().filter(|text| !text.is_empty())
}

/// Whether nobody on the network can read requests to this origin.
fn is_private(url: &Url) -> bool {
    match (url.scheme(), url.host()) {
        ("https", _) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_names_duplicates_and_plain_http_to_other_machines_are_left_out() {
        let text = "listen = '127.0.0.1:8000'\nnames = ['a.example.com', 'localhost']";
        let hosts = HostList::new(&Config::parse(text, "/".as_ref()).unwrap());
        let added = hosts.replace(
            "https://A.example.com http://localhost:8000 http://localhost:8001 http://b.example.com \
             ftp://b.example.com b https://b.example.com:443 https://b.example.com",
        );
        let origins = Vec::from_iter(added.iter().map(|link| link.origin.as_str()));
        assert_eq!(origins, ["http://localhost:8001", "https://b.example.com"]);
        let many = String::from_iter((0..100).map(|n| format!("https://{n}.example.com ")));
        assert_eq!(hosts.replace(&many).len(), HOSTS_MAX);
        assert!(!hosts.contains(&added[0]));
    }
}
