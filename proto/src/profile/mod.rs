//! The options of a trunk: their keys, their checks, and profiles by name.
//!
//! A new option is a field in `profile.proto` and, if it can be wrong, a check in the module of its
//! section. Its key, its help and its line in the manual are made from the schema.

pub mod advertise;
pub mod failover;
pub mod headers;
pub mod health;
pub mod identity;
pub mod matching;
pub mod media;
pub mod named;
pub mod numbers;
pub mod phone;
pub mod register;
pub mod settings;
pub mod sip;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod transfer;

use prost::Message as _;

use crate::control::{MayCall, RoutingOptions, Trunk};
pub use named::like;
pub use settings::set;

/// The size of an encoded profile at most: every POP holds every trunk.
const BYTES_MAX: usize = 32 * 1024;

/// An option that cannot be right.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} {message}")]
pub struct Invalid {
    /// As users write it: `numbers.format`.
    pub key: String,
    /// What is wrong, and the fix.
    pub message: String,
}

impl Invalid {
    /// The message goes on from the key: "is above 60: …".
    pub fn new(key: &str, message: impl Into<String>) -> Self {
        Self { key: key.to_owned(), message: message.into() }
    }
}

/// Checks the options of a trunk.
pub fn check(trunk: &Trunk) -> Result<(), Invalid> {
    let Some(profile) = &trunk.profile else { return Ok(()) };
    let bytes = profile.encoded_len();
    if bytes > BYTES_MAX {
        return Err(Invalid::new("profile", format!("has {bytes} bytes: at most {BYTES_MAX}")));
    }
    settings::check(trunk)?;
    phone::check(trunk)?;
    register::check(trunk)?;
    profile
        .numbers
        .iter()
        .try_for_each(|options| numbers::check(options, &trunk.default_region))?;
    profile.identity.iter().try_for_each(identity::check)?;
    profile.headers.iter().try_for_each(headers::check)?;
    profile.sip.iter().try_for_each(sip::check)?;
    profile.tls.iter().try_for_each(tls::check)?;
    profile.advertise.iter().try_for_each(advertise::check)?;
    profile.matching.iter().try_for_each(matching::check)?;
    profile.failover.iter().try_for_each(failover::check)?;
    profile.health.iter().try_for_each(health::check)?;
    profile.transfer.iter().try_for_each(transfer::check)?;
    profile.media.iter().try_for_each(media::check)
}

/// What `check` and `trunks test` say of a trunk for which [`trusts_address_alone`] holds.
pub const ADDRESS_ALONE: &str = "known by the source address alone, which can be forged over UDP; \
    require a password with --inbound-auth, or TLS with --transport tls";

/// A trunk that is called over TCP may call over UDP all the same.
pub fn trusts_address_alone(trunk: &Trunk) -> bool {
    let has_tls = trunk.transport() == crate::control::Transport::Tls || tls::is_mutual(trunk);
    calls_from_known_address(trunk) && trunk.inbound_auth.is_none() && !has_tls
}

/// Returns whether a carrier or PBX may call in through the trunk.
pub fn calls_from_known_address(trunk: &Trunk) -> bool {
    !trunk.sources.is_empty() || register::Account::of(trunk).is_some()
}

pub fn may_call(trunk: &Trunk) -> MayCall {
    let options = trunk.profile.as_ref().and_then(|profile| profile.routing.as_ref());
    options.map_or(MayCall::Unset, RoutingOptions::may_call)
}

/// Returns whether a trunk that may be a carrier can use every route only because nobody has chosen.
pub fn has_transit_by_default(trunk: &Trunk) -> bool {
    may_call(trunk) == MayCall::Unset && calls_from_known_address(trunk)
}
