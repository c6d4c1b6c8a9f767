//! The devices that are registered at a POP.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use mesh_host::diagnosis::facts::FailedLogin;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey;
use proto::control::PhonesQuestion;
use proto::control::pop_question::About;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
pub struct Device {
    #[serde(skip_serializing)]
    pub account: String,
    /// Of a browser trunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default)]
    pub pop: String,
    pub transport: String,
    pub address: String,
    contact: String,
    pub agent: String,
    pub expires_in_seconds: u64,
    pub adopted_from: Option<String>,
}

#[derive(Default, Deserialize)]
pub struct Page {
    pub phones: Vec<Device>,
    pub failed_logins: BTreeMap<String, FailedLogin>,
    next_page_token: Option<String>,
}

impl Page {
    pub fn merge(&mut self, other: Self, pop: &str) {
        let devices = other.phones.into_iter();
        self.phones.extend(devices.map(|device| Device { pop: pop.to_owned(), ..device }));
        for (account, login) in other.failed_logins {
            let known = self.failed_logins.get(&account);
            if known.is_none_or(|known| login.seconds_ago < known.seconds_ago) {
                self.failed_logins.insert(account, login);
            }
        }
    }
}

/// Returns the users of a browser trunk who are registered at a POP.
pub(crate) async fn fetch_users(
    mesh: &Mesh,
    pop: &str,
    trunk: &str,
    max_age_ms: u32,
) -> Result<BTreeSet<String>> {
    let page = fetch_devices(mesh, pop, trunk, max_age_ms).await?;
    Ok(page.phones.into_iter().filter_map(|device| device.user).collect())
}

pub async fn fetch_devices(mesh: &Mesh, pop: &str, account: &str, max_age_ms: u32) -> Result<Page> {
    let mut found = Page::default();
    let mut next = Some(String::new());
    while let Some(page_token) = next {
        let about = About::Phones(PhonesQuestion { account: account.to_owned(), page_token });
        let mut page: Page = survey::read(mesh, pop, about, max_age_ms).await?;
        next = page.next_page_token.take();
        found.merge(page, pop);
    }
    Ok(found)
}
