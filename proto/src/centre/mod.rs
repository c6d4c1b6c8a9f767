//! Names, defaults and limits of a contact centre, which the control plane and the nodes share.
//!
//! The feature `messages` adds the messages of the centre socket and the ticket events. They derive their JSON
//! Schema only in a test, because every other crate waits for this one to compile.

#[cfg(feature = "messages")]
mod agent;
#[cfg(feature = "messages")]
pub mod events;
#[cfg(feature = "messages")]
mod known;
#[cfg(feature = "messages")]
mod service;
#[cfg(feature = "messages")]
mod socket;
#[cfg(all(test, feature = "messages"))]
mod tests;

use prost::Message as _;

#[cfg(feature = "messages")]
pub use self::{agent::*, known::*, service::*, socket::*};
use crate::control::{AnyObject, Centre, ObjectKey, Queue};

pub const COLLECTION: &str = "centres";
pub const VOICE: &str = "voice";
/// The skill of a language is this prefix and its code: "lang.de".
pub const LANGUAGE_PREFIX: &str = "lang.";
pub const USER_BYTES_MAX: usize = 64;
/// The called number of every call that a token with the claim `only_app` places. It has the length of an
/// international freephone number, but lies in no range that is assigned.
pub const TEST_CALL_NUMBER: &str = "+80001000000";

/// Returns whether this can be a token's subject, which becomes the user part of a SIP URI.
pub fn is_user(name: &str) -> bool {
    (1..=USER_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Wraps a centre, whose id is the name of its tenant.
pub fn to_any(centre: &Centre) -> AnyObject {
    let tenant = &centre.tenant;
    let key =
        ObjectKey { collection: COLLECTION.into(), tenant: tenant.clone(), id: tenant.clone() };
    AnyObject { key: Some(key), body: centre.encode_to_vec(), etag: String::new() }
}

impl Centre {
    pub fn has_skill(&self, name: &str) -> bool {
        name.starts_with(LANGUAGE_PREFIX) || self.skills.iter().any(|skill| skill == name)
    }

    /// Returns whether an item of the channel `held` stops offers on the channel `offered`.
    pub fn blocks(&self, held: &str, offered: &str) -> bool {
        match self.channels.get(held) {
            Some(channel) => channel.blocks.iter().any(|name| name == offered),
            None => matches!((held, offered), (VOICE, "chat" | "email") | ("chat", VOICE)),
        }
    }
}

impl Queue {
    pub fn target_seconds(&self) -> u32 {
        self.target_s.unwrap_or(20)
    }

    pub fn ring_seconds(&self) -> u32 {
        self.ring_s.unwrap_or(20)
    }

    pub fn wrap_seconds(&self) -> u32 {
        self.wrap_s.unwrap_or(15)
    }

    pub fn last_agent_seconds(&self) -> u32 {
        self.last_agent_s.unwrap_or(20)
    }
}
