//! The local copy of what the control plane agreed on: POPs, trunks, routes, prices, numbers.
//!
//! A snapshot, then events; each event names the revision before it, so a missed one is seen
//! ([`Gap`]) and the shell begins anew. A call reads only this copy (DESIGN: a call in progress
//! never waits for the control plane). Resources with a key we cannot read are left out and
//! counted, not fatal: a newer control plane may know more than we do.
//!
//! Deliberately absent: any notion of how fresh the copy is. An old view still routes calls.

mod acl;
mod caller_ids;
mod chunked;
mod codes;
mod disk;
mod fraud;
mod held;
mod journal;
mod numbers;
mod policy;
mod prices;
mod programs;
mod revoked_users;
mod screenings;
mod sites;
mod tenancy;

use std::collections::{BTreeMap, BTreeSet};

pub use acl::Acl;
pub use caller_ids::CallerIds;
pub use disk::{CopyChecksum, DiskError};
pub use numbers::Assignment;
pub(crate) use policy::Policy;
use pop_sip::sip::TrunkTag;
pub use prices::{Prices, Quote};
use proto::control::change::Kind as ChangeKind;
use proto::control::resource::Kind as ResourceKind;
use proto::control::resource_key::Kind as KeyKind;
use proto::control::{Event, Pop, Resource, Route, Trunk};
use proto::e164::E164;
use proto::id::{PopId, Revision, RouteId, TrunkId};
use proto::revoked::Revoked;
pub use revoked_users::TokenRevocations;
pub use tenancy::Tenancy;

#[derive(Debug, Clone, PartialEq)]
pub enum ViewUpdate {
    Snapshot {
        /// The revision belongs to the history of this cluster.
        cluster_id: String,
        revision: Revision,
        resources: Vec<Resource>,
    },
    Event(Event),
}

/// An event does not follow what we hold: something was missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the view is at revision {held}, the event follows {follows}: a new snapshot is needed")]
pub struct Gap {
    pub held: Revision,
    pub follows: Revision,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct View {
    cluster_id: String,
    revision: Revision,
    pops: BTreeMap<PopId, Pop>,
    trunks: BTreeMap<TrunkId, Trunk>,
    routes: BTreeMap<RouteId, Route>,
    /// Routes by prefix; of several with the same prefix the first by id counts.
    prefixes: BTreeMap<String, BTreeSet<RouteId>>,
    /// The keys are the routes that have a policy.
    policies: BTreeMap<String, Policy>,
    prices: Prices,
    numbers: numbers::Numbers,
    held: held::HeldNumbers,
    codes: codes::DeclaredCodes,
    programs: programs::Programs,
    screenings: screenings::Screenings,
    token_revocations: TokenRevocations,
    fraud: fraud::Fraud,
    acl: Acl,
    revoked: Revoked,
    tags: BTreeMap<TrunkTag, TrunkId>,
    skipped: u64,
    from_other_release: bool,
}

impl View {
    /// Applies what the control plane sent; on a gap nothing changes.
    pub fn apply(&mut self, update: ViewUpdate) -> Result<Revision, Gap> {
        match update {
            ViewUpdate::Snapshot { cluster_id, revision, resources } => {
                *self = Self { cluster_id, revision, skipped: self.skipped, ..Self::default() };
                self.extend_snapshot(resources);
            }
            ViewUpdate::Event(event) => self.event(event)?,
        }
        Ok(self.revision)
    }

    /// Adds a further part to the snapshot that was just applied.
    pub fn extend_snapshot(&mut self, resources: Vec<Resource>) {
        resources.into_iter().for_each(|resource| self.put(resource));
    }

    fn event(&mut self, event: Event) -> Result<(), Gap> {
        let held = self.revision;
        let follows = Revision(event.prev_revision);
        if Revision(event.revision) <= held {
            // The event was seen already: a watch may begin with what we have.
            return Ok(());
        }
        if follows != held {
            return Err(Gap { held, follows });
        }
        for change in event.changes {
            match change.kind {
                Some(ChangeKind::Put(resource)) => self.put(resource),
                Some(ChangeKind::Delete(key)) => self.delete(key.kind),
                None => self.skipped += 1,
            }
        }
        self.revision = Revision(event.revision);
        Ok(())
    }

    fn put(&mut self, resource: Resource) {
        match resource.kind {
            Some(ResourceKind::Pop(pop)) => match PopId::new(&pop.pop_id) {
                Ok(id) => _ = self.pops.insert(id, pop),
                Err(_) => self.skipped += 1,
            },
            Some(ResourceKind::Trunk(trunk)) => match TrunkId::new(&trunk.trunk_id) {
                Ok(id) => {
                    self.delete_trunk(&id);
                    self.acl.insert(&id, &trunk);
                    self.codes.insert(&trunk);
                    self.tags.insert(TrunkTag::of(&id), id.clone());
                    self.trunks.insert(id, trunk);
                }
                Err(_) => self.skipped += 1,
            },
            Some(ResourceKind::Route(route)) => match RouteId::new(&route.route_id) {
                Ok(id) => {
                    self.delete_route(&id);
                    self.prefixes.entry(route.prefix.clone()).or_default().insert(id.clone());
                    if let Some(policy) = &route.policy {
                        self.policies.insert(route.route_id.clone(), Policy::read(policy));
                    }
                    self.routes.insert(id, route);
                }
                Err(_) => self.skipped += 1,
            },
            Some(ResourceKind::Revocation(revocation)) => self.revoked.insert(&revocation),
            Some(ResourceKind::PriceList(list)) => self.prices.put(list),
            Some(ResourceKind::AppNode(node)) => match PopId::new(&node.pop_id) {
                Ok(id) => _ = self.programs.nodes.insert(id, node),
                Err(_) => self.skipped += 1,
            },
            Some(ResourceKind::App(app)) => _ = self.programs.apps.insert(app.app_id.clone(), app),
            Some(ResourceKind::AppToken(token)) => {
                self.programs.tokens.insert(token.token_id.clone(), token);
            }
            Some(ResourceKind::Domain(domain)) => {
                self.programs.domains.insert(domain.domain_id.clone(), domain);
            }
            Some(ResourceKind::Object(object)) => {
                self.programs.put_object(&object);
                self.screenings.put_object(&object);
                self.token_revocations.put_object(&object);
            }
            Some(ResourceKind::Grants(grants)) => self.put_grants(grants),
            Some(ResourceKind::Cap(cap)) => _ = self.fraud.caps.insert(cap.cap_id.clone(), cap),
            Some(ResourceKind::Destinations(rules)) => {
                self.fraud.rules.insert(rules.subject.clone(), rules);
            }
            Some(ResourceKind::HeldNumbers(range)) => self.held.insert(range),
            Some(ResourceKind::Number(number)) => {
                self.skipped += u64::from(!self.numbers.put(number))
            }
            None => self.skipped += 1,
        }
    }

    fn delete(&mut self, key: Option<KeyKind>) {
        let known = match key {
            Some(KeyKind::PopId(id)) => PopId::new(&id).map(|id| self.delete_member(&id)).is_ok(),
            Some(KeyKind::AppId(id)) => self.programs.apps.remove(&id).is_some(),
            Some(KeyKind::AppTokenId(id)) => self.programs.tokens.remove(&id).is_some(),
            Some(KeyKind::DomainId(id)) => self.programs.domains.remove(&id).is_some(),
            Some(KeyKind::Object(key)) => {
                self.programs.remove_object(&key);
                self.screenings.remove_object(&key);
                self.token_revocations.remove_object(&key);
                true
            }
            Some(KeyKind::GrantsOf(tenant)) => self.delete_grants(&tenant),
            Some(KeyKind::CapId(id)) => self.fraud.caps.remove(&id).is_some(),
            Some(KeyKind::DestinationsOf(subject)) => self.fraud.rules.remove(&subject).is_some(),
            Some(KeyKind::TrunkId(id)) => {
                TrunkId::new(&id).map(|id| self.delete_trunk(&id)).is_ok()
            }
            Some(KeyKind::RouteId(id)) => {
                RouteId::new(&id).map(|id| self.delete_route(&id)).is_ok()
            }
            Some(KeyKind::PriceList(key)) => {
                self.prices.delete(&key);
                true
            }
            Some(KeyKind::HeldNumbers(range)) => {
                self.held.remove(range);
                true
            }
            Some(KeyKind::E164(e164)) => {
                self.numbers.delete(&e164);
                true
            }
            None => false,
        };
        self.skipped += u64::from(!known);
    }

    fn delete_member(&mut self, id: &PopId) {
        self.pops.remove(id);
        self.programs.nodes.remove(id);
    }

    fn delete_trunk(&mut self, id: &TrunkId) {
        if let Some(old) = self.trunks.remove(id) {
            self.acl.remove(id, &old);
            self.codes.remove(&old);
            self.tags.remove(&TrunkTag::of(id));
        }
    }

    fn delete_route(&mut self, id: &RouteId) {
        let Some(old) = self.routes.remove(id) else { return };
        self.policies.remove(&old.route_id);
        if let Some(ids) = self.prefixes.get_mut(&old.prefix) {
            ids.remove(id);
            if ids.is_empty() {
                self.prefixes.remove(&old.prefix);
            }
        }
    }

    /// Returns the history the revision belongs to; empty before the first snapshot.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The revision is 0 before the first snapshot.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Counts the resources left out because their key does not parse.
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    pub fn pop(&self, id: &PopId) -> Option<&Pop> {
        self.pops.get(id)
    }

    /// Returns whether the POP's partner has the addresses of the pair.
    pub fn is_standby(&self, id: &PopId) -> bool {
        self.pop(id).is_some_and(|pop| pop.standby)
    }

    /// An operator wants this POP to take no new calls.
    pub fn is_cordoned(&self, id: &PopId) -> bool {
        self.member(id).is_some_and(|pop| pop.cordoned || pop.draining)
    }

    /// Returns whether a new call should go elsewhere if it can. `random` gives a POP that returns from
    /// sickness its share.
    pub fn is_avoided(&self, id: &PopId, random: u64) -> bool {
        let lot = crate::random::splitmix(!random) % 100;
        self.member(id)
            .is_some_and(|pop| pop.cordoned || pop.draining || lot >= u64::from(pop.open_percent()))
    }

    pub fn pops(&self) -> impl Iterator<Item = (&PopId, &Pop)> {
        self.pops.iter()
    }

    pub fn trunk(&self, id: &TrunkId) -> Option<&Trunk> {
        #[cfg(test)]
        crate::fixtures::visit_trunk();
        self.trunks.get(id)
    }

    pub fn tagged(&self, tag: TrunkTag) -> Option<&Trunk> {
        self.trunk(self.tags.get(&tag)?)
    }

    pub fn trunks(&self) -> impl Iterator<Item = (&TrunkId, &Trunk)> {
        #[cfg(test)]
        self.trunks.keys().for_each(|_| crate::fixtures::visit_trunk());
        self.trunks.iter()
    }

    pub fn routes(&self) -> impl Iterator<Item = (&RouteId, &Route)> {
        self.routes.iter()
    }

    /// The prefix must match exactly.
    pub fn route_by_prefix(&self, prefix: &str) -> Option<&Route> {
        self.routes.get(self.prefixes.get(prefix)?.first()?)
    }

    pub(crate) fn policy(&self, route_id: &str) -> Option<&Policy> {
        self.policies.get(route_id)
    }

    pub(crate) fn has_policies(&self) -> bool {
        !self.policies.is_empty()
    }

    pub fn prices(&self) -> &Prices {
        &self.prices
    }

    /// Returns whether calls to a number end in this mesh, even if it takes none.
    pub fn holds(&self, number: &E164) -> bool {
        number.digits().parse().is_ok_and(|digits| self.held.contains(digits))
    }

    /// Returns a number that takes calls, by `+` and digits.
    pub fn number(&self, e164: &str) -> Option<&Assignment> {
        self.numbers.get(e164)
    }

    pub fn numbers(&self) -> usize {
        self.numbers.len()
    }

    /// Returns the certificates that no longer count.
    pub fn revoked(&self) -> &Revoked {
        &self.revoked
    }

    pub fn acl(&self) -> &Acl {
        &self.acl
    }
}

#[cfg(test)]
mod tests {
    use proto::control::{Change, ResourceKey};

    use super::*;

    fn put(kind: ResourceKind) -> Change {
        Change { kind: Some(ChangeKind::Put(Resource { kind: Some(kind) })) }
    }

    fn trunk(id: &str) -> ResourceKind {
        ResourceKind::Trunk(Trunk { trunk_id: id.to_owned(), ..Trunk::default() })
    }

    fn route(id: &str, prefix: &str) -> ResourceKind {
        let prefix = prefix.to_owned();
        ResourceKind::Route(Route {
            route_id: id.to_owned(),
            prefix,
            candidates: Vec::new(),
            policy: None,
        })
    }

    fn event(prev_revision: u64, revision: u64, changes: Vec<Change>) -> ViewUpdate {
        ViewUpdate::Event(Event { prev_revision, revision, changes })
    }

    fn snapshot(revision: u64) -> ViewUpdate {
        let resource = |kind| Resource { kind: Some(kind) };
        ViewUpdate::Snapshot {
            cluster_id: "c1".to_owned(),
            revision: Revision(revision),
            resources: vec![resource(trunk("carrier")), resource(route("de", "49"))],
        }
    }

    #[test]
    fn events_follow_or_nothing_changes() {
        let mut view = View::default();
        assert_eq!(view.apply(snapshot(7)), Ok(Revision(7)));
        assert_eq!(view.apply(event(7, 9, vec![put(trunk("pbx"))])), Ok(Revision(9)));
        assert_eq!(view.apply(event(7, 9, vec![put(trunk("again"))])), Ok(Revision(9)));
        let before = view.clone();
        let gap = Gap { held: Revision(9), follows: Revision(10) };
        assert_eq!(view.apply(event(10, 11, vec![put(trunk("x"))])), Err(gap));
        assert_eq!(view, before);
        assert_eq!(view.trunks().count(), 2);
    }

    #[test]
    fn a_route_that_moves_leaves_its_prefix() {
        let mut view = View::default();
        view.apply(snapshot(1)).unwrap();
        view.apply(event(1, 2, vec![put(route("de", "4930")), put(route("b", "4930"))])).unwrap();
        assert!(view.route_by_prefix("49").is_none());
        assert_eq!(view.route_by_prefix("4930").unwrap().route_id, "b");
        let key = ResourceKey { kind: Some(KeyKind::RouteId("b".to_owned())) };
        view.apply(event(2, 3, vec![Change { kind: Some(ChangeKind::Delete(key)) }])).unwrap();
        assert_eq!(view.route_by_prefix("4930").unwrap().route_id, "de");
    }

    #[test]
    fn unreadable_keys_are_left_out_and_counted() {
        let mut view = View::default();
        view.apply(event(0, 1, vec![put(trunk("Not A Label")), Change { kind: None }])).unwrap();
        assert_eq!((view.trunks().count(), view.skipped()), (0, 2));
    }

    #[test]
    fn the_disk_copy_round_trips_and_damage_is_seen() {
        let mut view = View::default();
        view.apply(snapshot(7)).unwrap();
        let principal = "pop/sin1".into();
        let revoked_ms = 9;
        let revocation = proto::control::Revocation { principal, revoked_ms, ..<_>::default() };
        view.apply(event(7, 8, vec![put(ResourceKind::Revocation(revocation))])).unwrap();
        assert!(view.revoked().covers("pop/sin1", 8));
        let range = proto::control::NumberRange { first: 4_930_123_000, last: 4_930_123_999 };
        view.apply(event(8, 9, vec![put(ResourceKind::HeldNumbers(range))])).unwrap();
        let bytes = view.encode();
        assert_eq!(View::decode(&bytes).unwrap(), view);
        assert_eq!(View::decode(b"something else"), Err(DiskError::Mark));
        for cut in [8, 20, bytes.len() - 1] {
            assert_eq!(View::decode(&bytes[..cut]), Err(DiskError::Hash));
        }
        let mut flipped = bytes.clone();
        *flipped.last_mut().unwrap() ^= 1;
        assert_eq!(View::decode(&flipped), Err(DiskError::Hash));
    }
}
