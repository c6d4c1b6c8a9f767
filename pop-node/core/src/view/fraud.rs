//! The caps, destination rules and trunk tenants in the view.

use std::collections::{BTreeMap, BTreeSet};

use proto::control::resource::Kind;
use proto::control::{Cap, DestinationRules, TenantGrants};

use super::View;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Fraud {
    pub(super) caps: BTreeMap<String, Cap>,
    pub(super) rules: BTreeMap<String, DestinationRules>,
    /// The tenants of each granted trunk.
    tenants: BTreeMap<String, BTreeSet<String>>,
}

impl Fraud {
    pub(super) fn resources(&self) -> impl Iterator<Item = Kind> {
        let caps = self.caps.values().cloned().map(Kind::Cap);
        caps.chain(self.rules.values().cloned().map(Kind::Destinations))
    }
}

impl View {
    pub(crate) fn caps(&self) -> impl Iterator<Item = &Cap> {
        self.fraud.caps.values()
    }

    pub(crate) fn has_destination_rules(&self) -> bool {
        !self.fraud.rules.is_empty()
    }

    /// The subject is "tenant/NAME" or "trunk/NAME".
    pub fn destination_rules(&self, subject: &str) -> Option<&DestinationRules> {
        self.fraud.rules.get(subject)
    }

    pub(crate) fn tenants_of_trunk(&self, trunk: &str) -> Option<&BTreeSet<String>> {
        self.fraud.tenants.get(trunk)
    }

    /// Returns the tenant that was given this trunk. Of several it is the owner of the caller's number, and
    /// else the first, so that no choice of number escapes them all.
    pub fn tenant_of_trunk(&self, trunk: &str, from: &str) -> Option<&str> {
        let tenants = self.tenants_of_trunk(trunk)?;
        let owner = self.number(from).and_then(|number| tenants.get(&number.tenant));
        owner.or(tenants.first()).map(String::as_str)
    }

    pub(super) fn put_grants(&mut self, grants: TenantGrants) {
        self.delete_grants(&grants.tenant);
        for trunk in &grants.trunk_ids {
            self.fraud.tenants.entry(trunk.clone()).or_default().insert(grants.tenant.clone());
        }
        self.programs.grants.insert(grants.tenant.clone(), grants);
    }

    pub(super) fn delete_grants(&mut self, tenant: &str) -> bool {
        let Some(grants) = self.programs.grants.remove(tenant) else { return false };
        for trunk in &grants.trunk_ids {
            let Some(tenants) = self.fraud.tenants.get_mut(trunk) else { continue };
            tenants.remove(tenant);
            if tenants.is_empty() {
                self.fraud.tenants.remove(trunk);
            }
        }
        true
    }
}
