//! Finds the host's addresses from its routes and its name, and compares them with the DNS record. No outside
//! service is asked.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};

use anyhow::{Result, bail, ensure};
use mesh_identity::place::{is_assigned, own_address};

use crate::host::{Detected, Settings};
use crate::table::Printer;

/// `is_strict` refuses a wrong record before a first order. Later it is a warning, because a record takes time to
/// follow a new address.
pub(crate) fn settle(settings: &mut Settings, is_strict: bool, printer: &Printer) -> Result<()> {
    let records = resolve(settings.own_name());
    let is_ours = |ip: &IpAddr| is_assigned(*ip);
    let old = settings.address;
    if !settings.detected.contains(&Detected::Address) {
        ensure!(
            is_ours(&old),
            "{old} is not an address of this machine: give --address one that `ip address` lists, \
             and --public the address that leads to it"
        );
    } else if old.is_loopback() || !is_ours(&old) {
        let found = choose_local(&records, settings.public, is_ours, local_address());
        settings.address = found.unwrap_or(Ipv4Addr::LOCALHOST.into());
    }
    if settings.public == Some(old) && settings.address != old {
        settings.public = Some(settings.address);
    }
    if let Some(warning) = follow_records(settings, &records, is_strict)? {
        crate::table::note(&format!("warning: {warning}"));
    }
    let Settings { address, public, .. } = settings;
    let public = public.map(|public| format!(", and its public address {public}"));
    printer.hint(&format!("this host's address is {address}{}", public.unwrap_or_default()));
    Ok(())
}

/// Prefers IPv4 behind NAT to an IPv6 address of the host itself, because most carriers have only IPv4.
fn choose_local(
    records: &[IpAddr],
    public: Option<IpAddr>,
    is_ours: impl Fn(&IpAddr) -> bool,
    routed: Option<IpAddr>,
) -> Option<IpAddr> {
    let is_reached_by_ipv4 = public.map_or(records.iter().any(IpAddr::is_ipv4), |ip| ip.is_ipv4());
    let needs_ipv4 = is_reached_by_ipv4 && routed.is_some_and(|ip| ip.is_ipv4());
    records.iter().copied().find(|ip| is_ours(ip) && (ip.is_ipv4() || !needs_ipv4)).or(routed)
}

/// Sets the public address unless a flag gave it, and returns a warning if the name leads elsewhere.
fn follow_records(
    settings: &mut Settings,
    records: &[IpAddr],
    is_strict: bool,
) -> Result<Option<String>> {
    let local = settings.address;
    let name = settings.own_name().to_owned();
    let records: Vec<IpAddr> =
        records.iter().copied().filter(|ip| ip.is_ipv4() == local.is_ipv4()).collect();
    let is_detected = settings.detected.contains(&Detected::Public);
    let leads_here =
        |public: Option<IpAddr>| records.iter().any(|ip| *ip == local || Some(*ip) == public);
    if is_detected && (name == "localhost" || !is_private(local)) {
        settings.public = None;
    } else if is_detected && !records.is_empty() && !leads_here(settings.public) {
        // The record may lead to a load balancer, or to the host that has taken over the name.
        let is_doubtful = settings.certificate.is_remote_proxy()
            || settings.hook_url.is_some() && settings.public.is_some();
        match records.first().filter(|_| is_doubtful) {
            Some(other) => {
                let problem = format!(
                    "{name} points to {other}, which may be another machine: give --public the \
                     address at which carriers and browsers reach this one"
                );
                ensure!(!is_strict, "{problem}");
                return Ok(Some(problem));
            }
            None => settings.public = records.first().copied(),
        }
    }
    ensure!(
        settings.public.is_none_or(|public| public.is_ipv4() == local.is_ipv4()),
        "--public and the local address {local} must both be IPv4 or both be IPv6"
    );
    let is_own_proxy = matches!(settings.certificate, crate::host::Certificate::Proxy { .. });
    if name == "localhost" || leads_here(settings.public) || is_own_proxy && !records.is_empty() {
        return Ok(None);
    }
    let kind = if local.is_ipv4() { "A" } else { "AAAA" };
    let public = settings.addresses().advertised();
    let is_unknown = is_detected && settings.public.is_none() && is_private(local);
    let problem = match records.first() {
        None if is_unknown => format!(
            "{name} has no {kind} record: create one with this host's public address. If \
             /etc/hosts hides the record, add --public IP"
        ),
        None => format!(
            "{name} has no {kind} record: create one with the address {public}. If /etc/hosts \
             hides the record, add --public {public}"
        ),
        Some(other) => format!(
            "{name} points to {other}, but this host is at {public}: correct the {kind} record, or \
             add --public {other} if that address leads here"
        ),
    };
    // With --public, a lookup that fails here may still succeed at the CA, as when /etc/hosts has the name.
    let is_wrong = settings.certificate.is_acme() && (is_detected || !records.is_empty());
    if is_strict && (is_unknown || is_wrong) {
        bail!("{problem}");
    }
    Ok(Some(problem))
}

pub(crate) fn resolve(name: &str) -> Vec<IpAddr> {
    let found = (name, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip());
    // Debian gives the host's own name a loopback address.
    let mut all: Vec<IpAddr> =
        found.filter(|ip| !ip.is_loopback() || name.parse() == Ok(*ip)).collect();
    all.sort();
    all
}

/// Returns the source address of the default route, or else the first of any interface.
fn local_address() -> Option<IpAddr> {
    let of_interface = || {
        let all = nix::ifaddrs::getifaddrs().ok()?;
        let mut all = all.filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip()));
        all.find(|ip| !ip.is_loopback() && !ip.is_link_local()).map(IpAddr::V4)
    };
    // These addresses are reserved for documentation, and no packet is sent to them.
    own_address("192.0.2.1:9").or_else(of_interface).or_else(|| own_address("[2001:db8::1]:9"))
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            let is_carrier_grade = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_carrier_grade
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the public address, or the error.
    fn public(local: &str, flag: Option<&str>, records: &[&str], is_strict: bool) -> String {
        let mut settings = Settings::new("voice.example.com", "you@example.com");
        settings.address = local.parse().unwrap();
        if let Some(flag) = flag {
            settings.public = flag.parse().ok();
            settings.detected.remove(&Detected::Public);
        }
        let records: Vec<IpAddr> = records.iter().map(|ip| ip.parse().unwrap()).collect();
        match follow_records(&mut settings, &records, is_strict) {
            Ok(_) => settings.addresses().advertised().to_string(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_record_gives_the_public_address_only_behind_nat() {
        assert_eq!(public("10.0.0.5", None, &["2001:db8::5", "203.0.113.5"], true), "203.0.113.5");
        assert_eq!(public("10.0.0.5", None, &["10.0.0.5"], true), "10.0.0.5");
        assert_eq!(public("10.0.0.5", Some("203.0.113.5"), &[], true), "203.0.113.5");
        assert_eq!(public("192.0.2.5", None, &["192.0.2.5"], true), "192.0.2.5");
        assert_eq!(public("192.0.2.5", None, &["203.0.113.5"], false), "192.0.2.5");
    }

    #[test]
    fn a_dual_stack_host_behind_nat_uses_ipv4() {
        let [private, public, own_v6]: [IpAddr; 3] =
            ["10.0.0.5", "203.0.113.5", "2001:db8::5"].map(|ip| ip.parse().unwrap());
        let choose =
            |records: &[IpAddr]| choose_local(records, None, |ip| *ip != public, Some(private));
        assert_eq!(choose(&[public, own_v6]), Some(private));
        assert_eq!(choose(&[own_v6]), Some(own_v6));
    }

    #[test]
    fn the_record_of_a_load_balancer_is_not_taken_for_the_public_address() {
        let mut settings = Settings::new("voice.example.com", "you@example.com");
        settings.address = [10, 0, 0, 5].into();
        settings.certificate =
            crate::host::Certificate::Proxy { networks: vec!["10.0.0.0/24".into()] };
        let error = follow_records(&mut settings, &[[203, 0, 113, 9].into()], true).unwrap_err();
        assert!(error.to_string().contains("give --public") && settings.public.is_none());
    }

    #[test]
    fn a_wrong_record_is_refused_before_the_first_order() {
        for (local, flag, records, expected) in [
            ("10.0.0.5", None, &[][..], "has no A record"),
            ("192.0.2.5", None, &[], "create one with the address 192.0.2.5"),
            ("192.0.2.5", None, &["203.0.113.5"], "add --public 203.0.113.5"),
            ("10.0.0.5", Some("203.0.113.6"), &["203.0.113.5"], "correct the A record"),
            ("10.0.0.5", Some("2001:db8::5"), &[], "both be IPv4"),
        ] {
            let error = public(local, flag, records, true);
            assert!(error.contains(expected), "{error}");
        }
    }
}
