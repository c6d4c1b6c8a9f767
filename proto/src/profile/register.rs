//! Defaults and checks of `RegisterOptions`.

use super::Invalid;
use super::failover::check_range;
use super::tls::check_hosts;
use crate::control::{RegisterOptions, Trunk};

/// No registration is asked for, or counted on, for more seconds than this.
pub const EXPIRES_MAX: u32 = 86_400;

/// The options of a trunk that registers, with their defaults filled in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Account<'a> {
    pub user: &'a str,
    pub domain: &'a str,
    pub contact_user: &'a str,
    pub expires_seconds: u32,
}

impl<'a> Account<'a> {
    /// Returns `None` for a trunk that does not register.
    pub fn of(trunk: &'a Trunk) -> Option<Self> {
        let options = options(trunk).filter(|options| options.on)?;
        let or = |value: &'a str, default: &'a str| if value.is_empty() { default } else { value };
        let login = trunk.outbound_auth.as_ref().map_or("", |auth| auth.username.as_str());
        // Some carriers hand out logins of the form user@domain.
        let user = or(&options.user, login.split('@').next().unwrap_or(login));
        Some(Self {
            user,
            domain: or(&options.domain, &trunk.host),
            contact_user: or(&options.contact_user, user),
            expires_seconds: if options.expires_seconds == 0 {
                300
            } else {
                options.expires_seconds
            },
        })
    }
}

fn options(trunk: &Trunk) -> Option<&RegisterOptions> {
    trunk.profile.as_ref()?.register.as_ref()
}

/// Refuses a trunk that could never register.
pub fn check(trunk: &Trunk) -> Result<(), Invalid> {
    let Some(options) = options(trunk) else { return Ok(()) };
    check_range("register.expires_seconds", options.expires_seconds, 10..=EXPIRES_MAX)?;
    if !options.domain.is_empty() {
        check_hosts("register.domain", std::slice::from_ref(&options.domain), 1)?;
    }
    let Some(account) = Account::of(trunk) else { return Ok(()) };
    if trunk.host.is_empty() {
        return Err(Invalid::new("register.on", "needs the carrier's registrar: give --host"));
    }
    if account.user.is_empty() {
        let why = "needs an account: give --outbound-auth USER:PASSWORD, or register.user";
        return Err(Invalid::new("register.on", why));
    }
    check_user("register.user", account.user)?;
    check_user("register.contact_user", account.contact_user)
}

fn check_user(key: &str, user: &str) -> Result<(), Invalid> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-_.!~*'&=$".contains(&byte);
    if user.len() <= 64 && user.bytes().all(is_plain) {
        return Ok(());
    }
    let fix = "give what stands before the @, at most 64 letters, digits and +-_.!~*'&=$";
    Err(Invalid::new(key, format!("is {user:?}: {fix}")))
}
