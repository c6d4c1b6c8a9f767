//! Checks of the caller identity options.

use super::Invalid;
use crate::control::{IdentityOptions, Trunk};
use crate::e164::E164;

const ALLOWED_CALLERS_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 253;

/// Returns whether calls to the trunk get a STIR signature.
pub fn signs(trunk: &Trunk) -> bool {
    trunk.profile.as_ref().and_then(|profile| profile.identity.as_ref()).is_some_and(|it| it.sign)
}

/// Refuses what can never be right.
pub fn check(options: &IdentityOptions) -> Result<(), Invalid> {
    if options.allowed_callers.len() > ALLOWED_CALLERS_MAX {
        let problem = format!("has more than {ALLOWED_CALLERS_MAX} entries; use shorter prefixes");
        return Err(Invalid::new("identity.allowed_callers", problem));
    }
    if let Some(prefix) = options.allowed_callers.iter().find(|prefix| !is_prefix(prefix)) {
        let problem = format!("has {prefix:?}; write \"+\" and digits, such as +493023125");
        return Err(Invalid::new("identity.allowed_callers", problem));
    }
    if !options.default_caller.is_empty()
        && let Err(error) = E164::parse(&options.default_caller)
    {
        return Err(Invalid::new("identity.default_caller", error.to_string()));
    }
    if !is_made_of(&options.from_user, b"-_.!~*'()&=+$") {
        let problem = "is no user part of a SIP address; write only what stands before the @";
        return Err(Invalid::new("identity.from_user", problem));
    }
    if !is_made_of(&options.from_domain, b"-_.") {
        let problem = "is no host; write a name without a port, such as sip.example.com";
        return Err(Invalid::new("identity.from_domain", problem));
    }
    let sos = options.sos_number.as_str();
    let is_short = crate::short_codes::is_code(sos);
    if !sos.is_empty() && !is_short && E164::parse_called(sos).is_err() {
        let problem = "is no number; write a short code such as 112, or \"+\" and digits";
        return Err(Invalid::new("identity.sos_number", problem));
    }
    Ok(())
}

pub fn is_prefix(text: &str) -> bool {
    text.strip_prefix('+').is_some_and(|digits| {
        (1..=15).contains(&digits.len())
            && !digits.starts_with('0')
            && digits.bytes().all(|b| b.is_ascii_digit())
    })
}

fn is_made_of(text: &str, marks: &[u8]) -> bool {
    text.len() <= TEXT_BYTES_MAX
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || marks.contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_value_is_named_by_its_key() {
        let good = IdentityOptions {
            allowed_callers: vec!["+493023125".into()],
            default_caller: "+493023125000".into(),
            from_user: "acme_1".into(),
            from_domain: "sip.example.com".into(),
            sos_number: "112".into(),
            ..IdentityOptions::default()
        };
        assert!(check(&good).is_ok());
        for (key, bad) in [
            (
                "allowed_callers",
                IdentityOptions { allowed_callers: vec!["030".into()], ..good.clone() },
            ),
            ("default_caller", IdentityOptions { default_caller: "42".into(), ..good.clone() }),
            ("from_user", IdentityOptions { from_user: "a@b".into(), ..good.clone() }),
            ("from_domain", IdentityOptions { from_domain: "a:5060".into(), ..good.clone() }),
            ("sos_number", IdentityOptions { sos_number: "police".into(), ..good.clone() }),
        ] {
            assert!(check(&bad).unwrap_err().to_string().contains(key), "{key}");
        }
    }
}
