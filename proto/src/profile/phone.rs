//! Phone accounts: trunks whose address is learnt from REGISTER.

use super::Invalid;
use crate::control::{DigestCredentials, PhoneKind, PhoneOptions, Trunk, TrunkProfile};
use crate::id::TrunkId;

/// No account has more registrations at one POP.
pub const DEVICES_MAX: u32 = 10;
/// The shortest and the longest registration, in seconds.
pub const EXPIRES_MIN: u32 = 10;
pub const EXPIRES_MAX: u32 = 3_600;
const ALSO_RING_MAX: usize = 16;

/// The options of a trunk that is an account.
pub fn of(trunk: &Trunk) -> Option<&PhoneOptions> {
    trunk.profile.as_ref()?.phone.as_ref().filter(|options| options.kind() != PhoneKind::None)
}

pub fn is_phone(trunk: &Trunk) -> bool {
    of(trunk).is_some()
}

pub fn is_browser(trunk: &Trunk) -> bool {
    of(trunk).is_some_and(|options| options.kind() == PhoneKind::Browser)
}

/// Whether calls can leave by a trunk: it has a host, or learns of one.
pub fn is_callable(trunk: &Trunk) -> bool {
    !trunk.host.is_empty() || is_phone(trunk)
}

/// An account with nothing but defaults.
pub fn account(name: &str, kind: PhoneKind, password: &str, pop_ids: Vec<String>) -> Trunk {
    let username = name.to_owned();
    let password = password.to_owned();
    let phone = Some(PhoneOptions { kind: kind.into(), ..PhoneOptions::default() });
    Trunk {
        trunk_id: name.to_owned(),
        pop_ids,
        inbound_auth: Some(DigestCredentials { username, password, ..<_>::default() }),
        profile: Some(TrunkProfile { phone, ..TrunkProfile::default() }),
        ..Trunk::default()
    }
}

pub fn max_devices(options: &PhoneOptions) -> u32 {
    if options.max_devices == 0 { 5 } else { options.max_devices }
}

pub fn expires_seconds(options: &PhoneOptions) -> u32 {
    if options.expires_seconds == 0 { 120 } else { options.expires_seconds }
}

/// Many routers forget a UDP mapping after 30 s.
pub fn keep_alive_seconds(options: &PhoneOptions) -> u32 {
    if options.keep_alive_seconds == 0 { 25 } else { options.keep_alive_seconds }
}

/// Refuses an account at which nobody could register.
pub fn check(trunk: &Trunk) -> Result<(), Invalid> {
    let given = trunk.profile.as_ref().and_then(|profile| profile.phone.as_ref());
    let Some(options) = given.filter(|given| **given != PhoneOptions::default()) else {
        return Ok(());
    };
    if !is_phone(trunk) {
        return Err(Invalid::new(
            "phone.kind",
            "is none, but other phone options are set: write desk or pbx",
        ));
    }
    if !trunk.host.is_empty() || !trunk.sources.is_empty() {
        return Err(Invalid::new(
            "phone.kind",
            "is set, so REGISTER teaches the address: remove host and sources",
        ));
    }
    let Some(auth) = trunk.inbound_auth.as_ref().filter(|auth| auth.username == trunk.trunk_id)
    else {
        let fix =
            format!("of an account is its name: write {}, and give a password", trunk.trunk_id);
        return Err(Invalid::new("inbound_auth.username", fix));
    };
    if !auth.realm.is_empty() {
        return Err(Invalid::new(
            "inbound_auth.realm",
            "of all accounts is the name of the mesh: remove it",
        ));
    }
    if super::tls::is_mutual(trunk) {
        return Err(Invalid::new(
            "tls.mutual",
            "is not checked for phones: remove it, and set transport=tls",
        ));
    }
    for (key, value, least, most) in [
        ("phone.max_devices", options.max_devices, 1, DEVICES_MAX),
        ("phone.expires_seconds", options.expires_seconds, EXPIRES_MIN, EXPIRES_MAX),
        ("phone.keep_alive_seconds", options.keep_alive_seconds, 5, EXPIRES_MAX),
    ] {
        if value != 0 && !(least..=most).contains(&value) {
            return Err(Invalid::new(
                key,
                format!("is {value}: give {least} to {most}, or 0 for the default"),
            ));
        }
    }
    let others = &options.also_ring;
    if others.len() > ALSO_RING_MAX || others.iter().any(|name| TrunkId::new(name).is_err()) {
        return Err(Invalid::new(
            "phone.also_ring",
            format!("takes at most {ALSO_RING_MAX} names of accounts"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_that_cannot_work_is_refused_by_its_key() {
        let desk = account("desk", PhoneKind::Desk, "secret", vec!["fra1".into()]);
        assert_eq!(crate::profile::check(&desk), Ok(()));
        for (setting, key) in [
            ("host=192.0.2.1", "phone.kind"),
            ("sources=192.0.2.1", "phone.kind"),
            ("inbound_auth=", "inbound_auth.username"),
            ("inbound_auth.username=other", "inbound_auth.username"),
            ("inbound_auth.realm=other", "inbound_auth.realm"),
            ("phone.max_devices=11", "phone.max_devices"),
            ("phone.expires_seconds=9", "phone.expires_seconds"),
            ("phone.also_ring=No Name", "phone.also_ring"),
        ] {
            let mut trunk = desk.clone();
            crate::profile::set(&mut trunk, setting).unwrap();
            assert_eq!(crate::profile::check(&trunk).unwrap_err().key, key);
        }
    }
}
