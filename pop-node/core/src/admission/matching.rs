//! Matches an incoming call to its trunk.
//!
//! Among the trunks that list its source address and whose conditions it meets, the longest block wins, then
//! the most conditions, the longest prefix of To, the user of its credentials, and the first name. Trunks
//! that register also match their registrars' addresses: before all others if the call is for their Contact,
//! otherwise after them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;

use pop_sip::sip::{Flow, NameAddr, Request, Transport, digest};
use proto::control::{Nat, Trunk};
use proto::id::TrunkId;
use proto::profile::register::Account;
use proto::profile::{matching, tls};

use crate::resources::registrars::{line_mark, mark_of};
use crate::resources::{Refusal, Resources, TlsPeer};
use crate::view::View;

/// An INVITE and the flow it arrived on.
pub(crate) struct Caller<'a> {
    pub(crate) flow: &'a Flow,
    pub(crate) tls: Option<&'a TlsPeer>,
    pub(crate) request: &'a Request,
}

impl Caller<'_> {
    /// Returns its trunk, or why it has none.
    pub(crate) fn find_trunk(&self, resources: &Resources) -> Result<TrunkId, Refusal> {
        let view = &resources.view;
        let source = self.flow.remote.ip();
        let by_source = || view.acl().trunks(source).chain(resources.registrars.trunks_at(source));
        let addressed: BTreeSet<TrunkId> = match resources.registrars.is_empty() {
            true => BTreeSet::new(),
            false => by_source()
                .flatten()
                .filter(|id| self.is_for_contact(id, resources))
                .cloned()
                .collect(),
        };
        let users = digest::claimed_users(self.request);
        let mut refusal = Refusal::NotACaller;
        for trunks in Some(&addressed).filter(|ids| !ids.is_empty()).into_iter().chain(by_source())
        {
            let ranked = trunks.iter().filter_map(|id| {
                let trunk = view.trunk(id)?;
                let prefix = self.match_prefix(trunk).filter(|_| self.meets_conditions(trunk))?;
                if !self.is_secure_enough(id, trunk) {
                    refusal = Refusal::Insecure;
                    return None;
                }
                let is_user =
                    trunk.inbound_auth.as_ref().is_some_and(|auth| users.contains(&auth.username));
                Some((matching::count_conditions(trunk), prefix, is_user, Reverse(id)))
            });
            if let Some((.., Reverse(id))) = ranked.max() {
                return Ok(id.clone());
            }
            if refusal == Refusal::NotACaller {
                refusal = Refusal::NoTrunkMatches;
            }
        }
        Err(refusal)
    }

    /// Returns whether the request is for the Contact that a trunk registers. Some carriers drop its
    /// parameters.
    fn is_for_contact(&self, id: &TrunkId, resources: &Resources) -> bool {
        let Some(account) = resources.view.trunk(id).and_then(Account::of) else { return false };
        match mark_of(&self.request.uri) {
            Some(mark) => mark == line_mark(&resources.config.mesh, id),
            None => self.request.uri.user() == Some(account.contact_user),
        }
    }

    /// Returns the length of the longest of a trunk's prefixes that To begins with, or 0 if it lists none.
    fn match_prefix(&self, trunk: &Trunk) -> Option<usize> {
        let prefixes = &matching::of(trunk).to_prefixes;
        if prefixes.is_empty() {
            return Some(0);
        }
        let user = self.request.headers.to()?.uri.user_unescaped()?;
        prefixes.iter().filter(|prefix| user.starts_with(*prefix)).map(String::len).max()
    }

    fn meets_conditions(&self, trunk: &Trunk) -> bool {
        let wanted = matching::of(trunk);
        let headers = &self.request.headers;
        let is_port = |wanted: u32, port: u16| wanted == 0 || wanted == u32::from(port);
        let is_at =
            |hosts, address: Option<NameAddr>| address.is_some_and(|a| lists(hosts, &a.uri.host));
        let requested_name =
            self.tls.and_then(|peer| peer.server_name.as_deref()).unwrap_or_default();
        is_port(wanted.port, self.flow.local.port())
            && is_port(wanted.source_port, self.flow.remote.port())
            && (wanted.to_domains.is_empty() || is_at(&wanted.to_domains, headers.to()))
            && (wanted.from_domains.is_empty() || is_at(&wanted.from_domains, headers.from()))
            && (wanted.tls_names.is_empty() || lists(&wanted.tls_names, requested_name))
    }

    fn is_secure_enough(&self, id: &TrunkId, trunk: &Trunk) -> bool {
        let is_mutual = tls::is_mutual(trunk);
        let Some(peer) = self.tls else {
            return Transport::of(trunk) != Transport::Tls && !is_mutual;
        };
        let is_too_old = !peer.is_tls13 && tls::of(trunk).is_some_and(|tls| tls.only_tls13);
        !is_too_old && (!is_mutual || peer.certified.contains(id))
    }
}

/// Returns whether a trunk of this address has `sip.nat=always`. The address alone decides, because the first
/// response leaves before a call has its trunk.
pub(crate) fn is_behind_nat(view: &View, source: IpAddr) -> bool {
    let has_nat_option = |trunk: &Trunk| {
        let options = trunk.profile.as_ref().and_then(|profile| profile.sip);
        options.is_some_and(|sip| sip.nat() == Nat::Always)
    };
    match view.acl().trunks(source).next() {
        Some(ids) => ids.iter().filter_map(|id| view.trunk(id)).any(has_nat_option),
        None => view
            .trunks()
            .any(|(_, trunk)| has_nat_option(trunk) && trunk.host.parse::<IpAddr>() == Ok(source)),
    }
}

fn lists(hosts: &[String], host: &str) -> bool {
    let host = host.trim_matches(['[', ']', '.']);
    hosts.iter().any(|listed| listed.eq_ignore_ascii_case(host))
}
