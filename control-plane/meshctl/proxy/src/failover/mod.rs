//! Chooses another host for desk's requests while this host's desk does not serve.
//!
//! The list of hosts comes from POPs and is not trusted: a host gets requests only after it has proven the key.

pub(crate) mod key;
pub(crate) mod link;
mod list;
mod probe;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;

use self::key::Key;
use self::link::Link;
pub(crate) use self::list::HOSTS;
use self::list::HostList;
use crate::config::{Config, Upstream};

pub(crate) struct Failover {
    pub(super) key: Key,
    desk: SocketAddr,
    is_desk_serving: AtomicBool,
    desk_lists_hosts: AtomicBool,
    hosts: HostList,
}

impl Failover {
    /// Starts the probes, if this host has desk and a key.
    pub(super) fn start(config: &Config) -> Result<Option<Arc<Self>>> {
        let key = config.forwarding_key.as_deref().map(Key::read).transpose()?;
        let Some((key, desk)) = key.zip(config.upstreams.address(Upstream::Desk)) else {
            return Ok(None);
        };
        let failover = Arc::new(Self {
            key,
            desk,
            is_desk_serving: AtomicBool::new(false),
            desk_lists_hosts: AtomicBool::new(false),
            hosts: HostList::new(config),
        });
        failover.watch(failover.hosts.load());
        tokio::spawn(probe::watch_desk(failover.clone()));
        Ok(Some(failover))
    }

    /// Returns the host that gets desk's requests instead of the local desk.
    pub(super) fn target(&self) -> Option<Arc<Link>> {
        if self.is_desk_serving() { None } else { self.hosts.first_serving() }
    }

    pub(super) fn set_desk_serving(&self, is_serving: bool) {
        if self.is_desk_serving.swap(is_serving, Ordering::Relaxed) != is_serving {
            tracing::info!(is_serving, "the state of this host's desk changed");
        }
    }

    fn is_desk_serving(&self) -> bool {
        self.is_desk_serving.load(Ordering::Relaxed)
    }

    fn watch(self: &Arc<Self>, links: Vec<Arc<Link>>) {
        for link in links {
            tokio::spawn(probe::watch_host(self.clone(), link));
        }
    }
}
