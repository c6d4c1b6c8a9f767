//! Validation of `[sip]`.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use pop_sip::sip::Transport;

use super::file::Sip;
use super::{Config, ConfigError, ConfigErrors, Liveness, SipListen};

pub(super) fn sip_listen(
    table: &'static str,
    key: &'static str,
    values: &[String],
) -> Result<Vec<SipListen>, ConfigError> {
    let is_for_phones = table == "phones";
    let fix = if is_for_phones {
        "write \"udp:ADDRESS:PORT\", or the same with tcp, tls, wss or ws, each once, with the \
         address phones reach"
    } else {
        "write \"udp:ADDRESS:PORT\", \"tcp:ADDRESS:PORT\" or \"tls:ADDRESS:PORT\", each once, \
         with the address carriers reach"
    };
    let refused = |problem| ConfigError::Value { table, key, problem, fix };
    let mut seen = BTreeSet::new();
    for value in values {
        let (transport, address) =
            value.split_once(':').ok_or_else(|| refused(format!("has {value:?}")))?;
        let transport = match transport {
            "udp" => Transport::Udp,
            "tcp" => Transport::Tcp,
            "tls" => Transport::Tls,
            "ws" if is_for_phones => Transport::Ws,
            "wss" if is_for_phones => Transport::Wss,
            _ => return Err(refused(format!("has {value:?}"))),
        };
        let address: SocketAddr = address.parse().map_err(|_| refused(format!("has {value:?}")))?;
        // Via and Contact are written from it.
        if address.ip().is_unspecified() || address.port() == 0 {
            let peers = if is_for_phones { "phones" } else { "carriers" };
            return Err(refused(format!("has {value:?}, which {peers} cannot send to")));
        }
        if !seen.insert(SipListen { transport, address }) {
            return Err(refused(format!("has {value:?} twice")));
        }
    }
    if seen.is_empty() {
        return Err(refused("is empty".into()));
    }
    Ok(values_in_order(values, &seen))
}

impl Config {
    /// TLS needs a certificate, and a port of its own.
    pub(super) fn check_sip_tls(&self, found: &mut ConfigErrors) {
        for listen in self.sip.iter().filter(|listen| listen.transport == Transport::Tls) {
            let mut refuse = |problem, fix| {
                found.add(ConfigError::Value { table: "sip", key: "listen", problem, fix })
            };
            if self.sip_certificates.is_empty() {
                refuse(
                    format!("has {listen}, but there is no certificate"),
                    "add [[sip.certificate]] with cert and key",
                );
            }
            if self.sip.contains(&SipListen { transport: Transport::Tcp, ..*listen }) {
                refuse(
                    format!("has {} for both TCP and TLS", listen.address),
                    "give TLS a port of its own, usually 5061",
                );
            }
        }
    }
}

/// Keeps the order of the file: the first address of a transport is the one used towards carriers.
fn values_in_order(values: &[String], seen: &BTreeSet<SipListen>) -> Vec<SipListen> {
    let index = |listen: &SipListen| {
        let text = listen.to_string();
        values.iter().position(|value| *value == text).unwrap_or(usize::MAX)
    };
    let mut ordered: Vec<_> = seen.iter().copied().collect();
    ordered.sort_by_key(index);
    ordered
}

pub(super) fn liveness(sip: &Sip, found: &mut ConfigErrors) -> Liveness {
    let Sip { session_expires, min_session_expires, probe_interval, .. } = *sip;
    let mut refuse = |key, value: u32, fix| {
        let problem = format!("is {value}");
        found.add(ConfigError::Value { table: "sip", key, problem, fix });
    };
    if !(90..=86_400).contains(&min_session_expires) {
        let fix = "give seconds from 90 (RFC 4028) to 86400";
        refuse("min_session_expires", min_session_expires, fix);
    }
    if !(min_session_expires..=86_400).contains(&session_expires) {
        let fix = "give seconds from min_session_expires to 86400, such as 1800";
        refuse("session_expires", session_expires, fix);
    }
    if !(30..=86_400).contains(&probe_interval) {
        let fix = "give seconds from 30 to 86400, such as 180";
        refuse("probe_interval", probe_interval, fix);
    }
    Liveness { session_expires, min_session_expires, probe_interval }
}
