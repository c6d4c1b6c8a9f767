//! Phone accounts: trunks whose address is learnt from REGISTER.

use super::Invalid;
use crate::control::{
    DigestCredentials, Permission, PhoneKind, PhoneOptions, Pop, Trunk, TrunkProfile,
};
use crate::id::TrunkId;

/// No account has more registrations at one POP.
pub const DEVICES_MAX: u32 = 10;
/// The shortest and the longest registration, in seconds.
pub const EXPIRES_MIN: u32 = 10;
pub const EXPIRES_MAX: u32 = 3_600;
const ALSO_RING_MAX: usize = 16;
/// Two, so that a key can be replaced while its tokens last.
const TOKEN_KEYS_MAX: usize = 2;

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

/// Returns whether a POP has a WebSocket listener.
pub fn takes_browsers(pop: &Pop) -> bool {
    pop.phone_addresses.iter().any(|at| is_websocket(at))
}

/// Returns whether an entry of `Pop::phone_addresses` is for browsers.
pub fn is_websocket(address: &str) -> bool {
    address.starts_with("wss:") || address.starts_with("ws:")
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

/// Returns a browser trunk with nothing but defaults.
pub fn browser_trunk(name: &str, token_key: String, pop_ids: Vec<String>) -> Trunk {
    let phone = Some(PhoneOptions {
        kind: PhoneKind::Browser.into(),
        token_keys: vec![token_key],
        ..PhoneOptions::default()
    });
    Trunk {
        trunk_id: name.to_owned(),
        pop_ids,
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
            "is none, but other phone options are set: write desk, pbx or browser",
        ));
    }
    if !trunk.host.is_empty() || !trunk.sources.is_empty() {
        return Err(Invalid::new(
            "phone.kind",
            "is set, so REGISTER teaches the address: remove host and sources",
        ));
    }
    if is_browser(trunk) {
        check_browser(trunk, options)?;
    } else {
        check_password(trunk, options)?;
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

fn check_password(trunk: &Trunk, options: &PhoneOptions) -> Result<(), Invalid> {
    if !options.token_keys.is_empty() {
        return Err(Invalid::new("phone.token_keys", "is only for phone.kind=browser: remove it"));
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
    Ok(())
}

fn check_browser(trunk: &Trunk, options: &PhoneOptions) -> Result<(), Invalid> {
    let keys = &options.token_keys;
    if !(1..=TOKEN_KEYS_MAX).contains(&keys.len()) {
        let message = format!("has {} keys: a browser trunk needs one or two", keys.len());
        return Err(Invalid::new("phone.token_keys", message));
    }
    // The value is not quoted, because it may be a private key.
    if keys.iter().any(|key| crate::token_key::decode(key).is_none()) {
        return Err(Invalid::new(
            "phone.token_keys",
            "has a value that is no P-256 public key: give the output of \
             `openssl pkey -in KEY -pubout -outform DER | base64 -w0`",
        ));
    }
    let transfer = super::transfer::of(trunk);
    let sip = trunk.profile.as_ref().and_then(|profile| profile.sip);
    let unfit = [
        ("inbound_auth", trunk.inbound_auth.is_some()),
        ("phone.also_ring", !options.also_ring.is_empty()),
        // A token's `dial` claim would not limit these.
        ("transfer.refer", transfer.is_some_and(|it| it.refer() == Permission::Allow)),
        ("transfer.forward", transfer.is_some_and(|it| it.forward() == Permission::Allow)),
        ("sip.messages", sip.is_some_and(|sip| sip.messages)),
    ];
    match unfit.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => {
            Err(Invalid::new(key, "is not available with phone.kind=browser: remove it"))
        }
        None => Ok(()),
    }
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

    #[test]
    fn a_browser_trunk_has_keys_and_nothing_that_gets_round_its_tokens() {
        let key = crate::token_key::encode(&[4; 65]);
        let web = browser_trunk("web", key.clone(), vec!["fra1".into()]);
        assert_eq!(crate::profile::check(&web), Ok(()));
        for (setting, refused) in [
            (format!("phone.token_keys={key},{key}"), None),
            (format!("phone.token_keys={key},{key},{key}"), Some("phone.token_keys")),
            ("phone.token_keys=".into(), Some("phone.token_keys")),
            ("phone.token_keys=c2VjcmV0".into(), Some("phone.token_keys")),
            ("phone.kind=desk".into(), Some("phone.token_keys")),
            ("sources=192.0.2.1".into(), Some("phone.kind")),
            ("inbound_auth.username=web".into(), Some("inbound_auth")),
            ("phone.also_ring=desk".into(), Some("phone.also_ring")),
            ("transfer.refer=allow".into(), Some("transfer.refer")),
            ("transfer.forward=allow".into(), Some("transfer.forward")),
            ("sip.messages=true".into(), Some("sip.messages")),
        ] {
            let mut trunk = web.clone();
            crate::profile::set(&mut trunk, &setting).unwrap();
            let key = crate::profile::check(&trunk).err().map(|invalid| invalid.key);
            assert_eq!(key.as_deref(), refused, "{setting}");
        }
    }
}
