//! How the certificate of a peer is checked.

use std::net::IpAddr;

use super::Invalid;
use super::advertise::is_name;
use crate::control::{Pop, TlsOptions, Trunk};

/// The value of `tls.certificate` with which the POP presents none when it connects.
pub const NO_CERTIFICATE: &str = "none";

const NAMES_MAX: usize = 16;
const ROOTS_BYTES_MAX: usize = 6 << 10;

/// The options of a trunk, if it has any.
pub fn of(trunk: &Trunk) -> Option<&TlsOptions> {
    trunk.profile.as_ref()?.tls.as_ref()
}

/// Whether the peer has to show a certificate when it connects.
pub fn is_mutual(trunk: &Trunk) -> bool {
    of(trunk).is_some_and(|tls| tls.mutual)
}

/// The names of which the peer's certificate must have one. It is asked for the first.
pub fn names(trunk: &Trunk) -> impl Iterator<Item = &str> {
    let tls = of(trunk);
    let first = tls.map(|tls| &tls.server_name).filter(|name| !name.is_empty());
    let others = tls.into_iter().flat_map(|tls| &tls.names);
    let all = std::iter::once(first.unwrap_or(&trunk.host)).chain(others);
    all.map(|name| name.trim_matches(['[', ']', '.'])).filter(|name| !name.is_empty())
}

/// Whether a POP speaks SIP over TLS.
pub fn is_spoken_by(pop: &Pop) -> bool {
    pop.sip_addresses.iter().any(|address| address.starts_with("tls:"))
}

/// Refuses what no certificate could meet.
pub fn check(options: &TlsOptions) -> Result<(), Invalid> {
    let TlsOptions { server_name, names, roots, certificate, .. } = options;
    for (key, name) in [("tls.server_name", server_name), ("tls.certificate", certificate)] {
        if !name.is_empty() {
            check_hosts(key, std::slice::from_ref(name), 1)?;
        }
    }
    check_hosts("tls.names", names, NAMES_MAX)?;
    let why = if roots.contains("PRIVATE KEY") {
        "has a private key, which all who read the trunk would see: give certificates only"
    } else if roots.len() > ROOTS_BYTES_MAX {
        "is longer than 6 KiB: give only the authorities of this peer"
    } else if !roots.is_empty() && !roots.contains("-----BEGIN CERTIFICATE-----") {
        "has no certificate: give the text of a PEM file, as tls.roots=@ca.pem does"
    } else {
        return Ok(());
    };
    Err(Invalid::new("tls.roots", why))
}

/// Refuses a list that has anything but names and addresses.
pub(super) fn check_hosts(key: &str, hosts: &[String], most: usize) -> Result<(), Invalid> {
    if hosts.len() > most {
        return Err(Invalid::new(key, format!("is too long: give at most {most} entries")));
    }
    let bad = hosts.iter().find(|host| !is_name(host) && host.parse::<IpAddr>().is_err());
    let fix = "write a whole name or an address, without a port, such as sip.example.com";
    bad.map_or(Ok(()), |host| Err(Invalid::new(key, format!("has {host:?}: {fix}"))))
}
