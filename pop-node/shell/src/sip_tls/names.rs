//! Whom a certificate names in SIP (RFC 5922 §7), for how long, and whether it may be a client's.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use pop_sip::sip::{Scheme, Uri};
use rustls_pki_types::UnixTime;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

#[derive(Debug)]
pub(super) struct Subject {
    pub(super) names: Vec<String>,
    pub(super) issuer: String,
    /// Its extended key usage leaves out client authentication (RFC 5280 §4.2.1.12).
    pub(super) is_server_only: bool,
    /// The bounds are in seconds since 1970.
    validity: RangeInclusive<i64>,
}

impl Subject {
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let names = match certificate.subject_alternative_name().ok()? {
            Some(extension) => alternative_names(&extension.value.general_names),
            None => {
                let common = certificate.subject().iter_common_name();
                common.filter_map(|name| name.as_str().ok()).map(str::to_owned).collect()
            }
        };
        let validity = certificate.validity();
        let validity = validity.not_before.timestamp()..=validity.not_after.timestamp();
        let purposes = certificate.extended_key_usage().ok().flatten();
        let is_server_only = purposes.is_some_and(|purposes| !purposes.value.client_auth);
        let issuer = printable(&certificate.issuer().to_string());
        Some(Self { names, issuer, is_server_only, validity })
    }

    /// Tells whether it has this name or address.
    pub(super) fn has(&self, wanted: &str) -> bool {
        let address = wanted.parse::<IpAddr>().ok().map(|ip| ip.to_string());
        self.names
            .iter()
            .any(|name| name.eq_ignore_ascii_case(address.as_deref().unwrap_or(wanted)))
    }

    /// Tells whether it has a wildcard for the first label of this name.
    pub(super) fn covers(&self, wanted: &str) -> bool {
        let domain =
            wanted.split_once('.').map(|(_, domain)| domain).filter(|rest| rest.contains('.'));
        wanted.parse::<IpAddr>().is_err()
            && domain.is_some_and(|domain| self.has(&format!("*.{domain}")))
    }

    pub(super) fn list_names(&self) -> String {
        if self.names.is_empty() { "no name".into() } else { printable(&self.names.join(", ")) }
    }

    pub(super) fn is_valid(&self) -> bool {
        self.validity.contains(&now())
    }

    /// The result is negative once it has expired.
    pub(super) fn seconds_left(&self) -> i64 {
        self.validity.end().saturating_sub(now())
    }

    /// Returns words that go on from "the certificate".
    pub(super) fn describe_validity(&self) -> String {
        match self.seconds_left() {
            left if left < 0 => format!("expired {} days ago", left / -86_400),
            left if self.is_valid() => format!("expires in {} days", left / 86_400),
            _ => "is not valid yet".into(),
        }
    }
}

fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

/// DNS names count only where there is no `sip:` URI of a domain (§7.1).
fn alternative_names(all: &[GeneralName<'_>]) -> Vec<String> {
    let mut domains = Vec::new();
    let mut hosts = Vec::new();
    let mut addresses = Vec::new();
    for name in all {
        match name {
            GeneralName::URI(text) => {
                let is_domain = |uri: &Uri| uri.scheme == Scheme::Sip && uri.user.is_none();
                domains.extend(text.parse().ok().filter(is_domain).map(|uri| uri.host.to_string()));
            }
            GeneralName::DNSName(host) => hosts.push((*host).to_owned()),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                addresses.extend(address.ok().map(|ip| ip.to_string()));
            }
            _ => {}
        }
    }
    [if domains.is_empty() { hosts } else { domains }, addresses].concat()
}

/// A peer wrote it, and it goes to logs and terminals.
fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}
