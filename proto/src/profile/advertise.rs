//! The addresses advertised to a peer in place of those that a POP listens on.

use std::net::IpAddr;

use super::Invalid;
use crate::control::AdvertiseOptions;
use crate::id::PopId;

const ENTRIES_MAX: usize = 256;

/// What stands for a listening address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// That address itself.
    Local,
    /// Another one of its family.
    Address(IpAddr),
    /// A name, for both families.
    Name(String),
}

impl Host {
    /// Reads `local`, the address of one machine, or a name with a dot in it.
    pub fn parse(text: &str) -> Option<Self> {
        match text.parse::<IpAddr>() {
            Ok(ip) => (!ip.is_unspecified() && !ip.is_multicast()).then_some(Self::Address(ip)),
            Err(_) if text == "local" => Some(Self::Local),
            Err(_) => (is_name(text) && text.contains('.')).then(|| Self::Name(text.to_owned())),
        }
    }
}

/// Whether this is a host name (RFC 1123 §2.1), and so neither an address nor a mistyped one.
pub(super) fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let last = text.rsplit('.').next().unwrap_or_default();
    text.len() <= 253 && text.split('.').all(is_label) && !last.bytes().all(|b| b.is_ascii_digit())
}

/// The entries that hold at a POP: its own, or else those that name no POP.
pub fn hosts_at(entries: &[String], pop: &PopId) -> Vec<Host> {
    let own =
        entries.iter().filter_map(|entry| entry.strip_prefix(pop.as_str())?.strip_prefix('='));
    let own: Vec<Host> = own.filter_map(Host::parse).collect();
    if own.is_empty() {
        entries.iter().filter_map(|entry| Host::parse(entry)).collect()
    } else {
        own
    }
}

/// Refuses what no peer could send to.
pub fn check(options: &AdvertiseOptions) -> Result<(), Invalid> {
    for (key, entries, takes_names) in
        [("advertise.sip", &options.sip, true), ("advertise.media", &options.media, false)]
    {
        if entries.len() > ENTRIES_MAX {
            return Err(Invalid::new(
                key,
                format!("is too long: give at most {ENTRIES_MAX} entries"),
            ));
        }
        for entry in entries {
            let host = match entry.split_once('=') {
                Some((pop, host)) => Host::parse(host).filter(|_| PopId::new(pop).is_ok()),
                None => Host::parse(entry),
            };
            if !host.is_some_and(|host| takes_names || !matches!(host, Host::Name(_))) {
                let name = if takes_names { ", a host name" } else { "" };
                let fix = format!("write an address{name} or local, without a port");
                let why = format!("has {entry:?}: {fix}, and for one POP as fra1=203.0.113.5");
                return Err(Invalid::new(key, why));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_peer_can_send_to_is_taken() {
        for (entry, for_sip, for_media) in [
            ("203.0.113.5", true, true),
            ("fra1=2001:db8::5", true, true),
            ("local", true, true),
            ("fra1=sbc.example.com", true, false),
            ("locale", false, false),
            ("0.0.0.0", false, false),
            ("203.0.113.500", false, false),
            ("203.0.113.5:5060", false, false),
            ("a.example\r\nTo: b", false, false),
            ("=203.0.113.5", false, false),
        ] {
            let takes = |sip, media| check(&AdvertiseOptions { sip, media }).is_ok();
            assert_eq!(takes(vec![entry.into()], vec![]), for_sip, "{entry}");
            assert_eq!(takes(vec![], vec![entry.into()]), for_media, "{entry}");
        }
    }
}
