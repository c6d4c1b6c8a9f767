//! Authenticated denial of existence (RFC 4035 §3.1.3): NSEC records between the zone's own names.
//!
//! The records are not synthesized per query (RFC 4470), so a flood of nonexistent names needs no new
//! signature. The names are not secret, since the SRV records list them.

use std::ops::Bound::{Excluded, Unbounded};

use hickory_proto::dnssec::rdata::{DNSSECRData, NSEC};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::{Transport, Zone};

impl Zone {
    /// Proves that there is no such name in the zone, or no such type at it.
    pub fn deny(&self, name: &Name, kind: RecordType) -> Vec<Record> {
        let name = &name.to_lowercase();
        if self.names.contains_key(name) {
            return vec![self.nsec(name, Some(kind))];
        }
        let mut above = (0..=name.num_labels()).rev().map(|labels| name.trim_to(labels.into()));
        let closest = above.find(|name| self.names.contains_key(name));
        // Nor is there a wildcard that would stand for it.
        let wildcard = closest.and_then(|name| name.prepend_label(b"*".as_slice()).ok());
        let mut proof = vec![self.nsec(name, None)];
        let wildcard = wildcard.map(|name| self.nsec(&name, None));
        proof.extend(wildcard.filter(|record| !proof.contains(record)));
        proof
    }

    /// Returns the NSEC record of this name, or of the last one before it: its types, and the next name.
    ///
    /// `absent` is the type being denied. The apex's addresses depend on the client, so one client may be
    /// denied a type that another gets.
    pub(super) fn nsec(&self, name: &Name, absent: Option<RecordType>) -> Record {
        let zone = &self.settings.zone;
        let owner = self.names.range(..=name).next_back().map_or(zone, |(name, _)| name);
        let next = self.names.range((Excluded(owner), Unbounded)).next();
        let next = next.map_or(zone, |(name, _)| name).clone();
        let types = self.types(owner).into_iter().filter(|kind| Some(*kind) != absent);
        self.record(owner, RData::DNSSEC(DNSSECRData::NSEC(NSEC::new(next, types))))
    }

    /// Returns all types of a name that some client gets, the best known first.
    pub(super) fn types(&self, name: &Name) -> Vec<RecordType> {
        let Some(addresses) = self.names.get(name) else { return Vec::new() };
        if let Some(phones) = self.phones_with(name) {
            let mut types = phones.types(name);
            types.retain(|kind| super::phones::STEERING.contains(kind));
            types.extend(self.signer.iter().flat_map(|_| [RecordType::NSEC, RecordType::RRSIG]));
            return types;
        }
        let is_apex = *name == self.settings.zone;
        let targets = || self.targets.iter();
        let has = |transport| targets().any(|target| target.transport == transport);
        let address = |is_wanted: fn(&std::net::IpAddr) -> bool| {
            addresses.iter().any(is_wanted)
                || (is_apex && targets().any(|target| is_wanted(&target.at.ip())))
        };
        let is_signed = self.signer.is_some();
        let types = [
            (RecordType::SOA, is_apex),
            (RecordType::NS, is_apex),
            (RecordType::NAPTR, is_apex && !self.targets.is_empty()),
            (RecordType::SRV, *name == self.udp && has(Transport::Udp)),
            (RecordType::SRV, *name == self.tcp && has(Transport::Tcp)),
            (RecordType::SRV, *name == self.tls && has(Transport::Tls)),
            (RecordType::A, address(std::net::IpAddr::is_ipv4)),
            (RecordType::AAAA, address(std::net::IpAddr::is_ipv6)),
            (RecordType::DNSKEY, is_apex && is_signed),
            (RecordType::NSEC, is_signed),
            (RecordType::RRSIG, is_signed),
        ];
        types.into_iter().filter(|(_, is_there)| *is_there).map(|(kind, _)| kind).collect()
    }
}
