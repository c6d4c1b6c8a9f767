//! Definitions about programs that the control plane and the nodes must interpret alike.

use std::borrow::Cow;

use crate::control::{App, Pop, RouteCandidate};
use crate::identity::certified_name;
use crate::raft::command::Kind;

/// Stands before the name of an app where that of a trunk could stand.
pub const APP_PREFIX: &str = "app/";

/// The id of the token whose text has this SHA-256.
pub fn token_id(secret_sha256: &[u8]) -> String {
    format!("{:016x}", u64::from_be_bytes(secret_sha256.first_chunk().copied().unwrap_or_default()))
}

impl RouteCandidate {
    /// To a trunk, or to `app/NAME`.
    pub fn new(target: &str, priority: u32, weight: u32) -> Self {
        let (trunk, app) = target.strip_prefix(APP_PREFIX).map_or((target, ""), |app| ("", app));
        Self { trunk_id: trunk.to_owned(), app_id: app.to_owned(), priority, weight }
    }

    /// The name of its trunk, or `app/NAME`.
    pub fn target(&self) -> Cow<'_, str> {
        match self.app_id.as_str() {
            "" => Cow::Borrowed(&self.trunk_id),
            app => Cow::Owned(format!("{APP_PREFIX}{app}")),
        }
    }
}

impl Kind {
    /// Where the command leads numbers or a route.
    pub fn candidates(&self) -> &[RouteCandidate] {
        match self {
            Self::PutRoute(route) => &route.candidates,
            Self::AllocateNumber(allocate) => &allocate.candidates,
            Self::AllocateNumbers(allocate) => &allocate.candidates,
            Self::CreatePortOrder(create) => &create.candidates,
            Self::UpdateNumber(update) => {
                update.candidates.as_ref().map_or(&[], |c| c.candidates.as_slice())
            }
            _ => &[],
        }
    }
}

impl Pop {
    /// The name in the certificate that may register it.
    pub fn registrant(&self) -> &str {
        if self.runs_apps { certified_name(&self.pop_id) } else { &self.pop_id }
    }
}

impl App {
    /// The web addresses that were stored with it, those in its menu too. Requests may always go
    /// to their hosts and ports.
    pub fn urls(&self) -> Vec<String> {
        let mut urls = vec![&self.url, &self.fallback_url, &self.status_url];
        urls.extend(self.menu.iter().map(|menu| &menu.lookup));
        for step in self.menu.iter().flat_map(|menu| &menu.steps) {
            urls.extend([&step.voicemail, &step.redirect, &step.callback]);
            urls.extend(step.prompts.iter().map(|prompt| &prompt.play));
        }
        urls.into_iter().filter(|url| url.starts_with("http")).cloned().collect()
    }
}
