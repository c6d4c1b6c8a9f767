//! What a peer may do beside calling.

use std::net::IpAddr;

use super::Invalid;
use super::phone::{is_browser, is_phone};
use crate::control::{Permission, TransferOptions, Trunk};

const HOSTS_MAX: usize = 64;

pub fn of(trunk: &Trunk) -> Option<&TransferOptions> {
    trunk.profile.as_ref()?.transfer.as_ref()
}

pub fn may_refer(trunk: &Trunk) -> bool {
    is_allowed(of(trunk).map(TransferOptions::refer), trunk)
}

pub fn may_forward(trunk: &Trunk) -> bool {
    is_allowed(of(trunk).map(TransferOptions::forward), trunk)
}

pub fn takes_messages(trunk: &Trunk) -> bool {
    is_phone(trunk) && !is_browser(trunk)
        || trunk.profile.as_ref().and_then(|profile| profile.sip).is_some_and(|sip| sip.messages)
}

fn is_allowed(permission: Option<Permission>, trunk: &Trunk) -> bool {
    match permission.unwrap_or_default() {
        Permission::Auto => is_phone(trunk) && !is_browser(trunk),
        Permission::Allow => true,
        Permission::Refuse => false,
    }
}

/// Refuses what no POP could follow.
pub fn check(options: &TransferOptions) -> Result<(), Invalid> {
    let key = "transfer.redirect_hosts";
    let hosts = &options.redirect_hosts;
    if hosts.len() > HOSTS_MAX {
        return Err(Invalid::new(key, format!("has {} entries: at most {HOSTS_MAX}", hosts.len())));
    }
    match hosts.iter().find(|host| host.parse::<IpAddr>().is_err()) {
        Some(host) => Err(Invalid::new(
            key,
            format!("has {host:?}: give IP addresses without a port, such as 192.0.2.7"),
        )),
        None => Ok(()),
    }
}
