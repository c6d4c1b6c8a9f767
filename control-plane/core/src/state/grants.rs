//! What tenants were given: trunks, and destinations for their programs.

use proto::control::{Resource, RouteCandidate, TenantGrants, Trunk, resource, resource_key};
use proto::raft::{Reason, Rejected};

use super::links::Link;
use super::tables::Record;
use super::{State, Step, Store, rejected};

impl Record for TenantGrants {
    const TABLE: u8 = b'g';
    fn name(&self) -> String {
        self.tenant.clone()
    }
}

impl<S: Store> State<S> {
    /// Tells whether this is an app of the tenant, or a trunk that it was given.
    pub fn is_given(&self, tenant: &str, candidate: &RouteCandidate) -> bool {
        if !candidate.app_id.is_empty() {
            return self.app(&candidate.app_id).is_some_and(|app| app.tenant == tenant);
        }
        let grants = self.tables.get::<TenantGrants>(tenant);
        grants.is_some_and(|grants| grants.trunk_ids.contains(&candidate.trunk_id))
    }

    /// Returns the browser trunks that a tenant was given. Other trunks may serve several tenants.
    pub fn browser_trunks(&self, tenant: &str) -> Vec<String> {
        let mut ids = self.tables.get::<TenantGrants>(tenant).unwrap_or_default().trunk_ids;
        ids.retain(|id| {
            self.trunk(id).is_some_and(|trunk| proto::profile::phone::is_browser(&trunk))
        });
        ids
    }

    pub(super) fn put_grants(
        &mut self,
        tenant: &str,
        grants: &TenantGrants,
        step: &mut Step,
    ) -> Result<(), Rejected> {
        if let Some(id) = grants.trunk_ids.iter().find(|id| !self.tables.contains::<Trunk>(id)) {
            return Err(rejected(Reason::NotFound, format!("there is no trunk {id}")));
        }
        self.write_grants(TenantGrants { tenant: tenant.to_owned(), ..grants.clone() }, step);
        Ok(())
    }

    /// A later trunk of the same name may be somebody else's.
    pub(super) fn withdraw_trunk(&mut self, trunk_id: &str, step: &mut Step) {
        for tenant in self.index.links.to(Link::TenantsOfTrunk, trunk_id) {
            let Some(mut grants) = self.tables.get::<TenantGrants>(tenant) else { continue };
            grants.trunk_ids.retain(|id| id != trunk_id);
            self.write_grants(grants, step);
        }
    }

    fn write_grants(&mut self, grants: TenantGrants, step: &mut Step) {
        if let Some(old) = self.tables.get::<TenantGrants>(&grants.tenant) {
            self.index.links.remove(&old);
        }
        self.index.links.add(&grants);
        if !grants.trunk_ids.is_empty() || !grants.destinations.is_empty() {
            self.tables.put(&grants);
            step.put(Resource { kind: Some(resource::Kind::Grants(grants)) });
        } else if self.tables.contains::<TenantGrants>(&grants.tenant) {
            self.tables.delete::<TenantGrants>(&grants.tenant);
            step.delete(resource_key::Kind::GrantsOf(grants.tenant));
        }
    }
}
