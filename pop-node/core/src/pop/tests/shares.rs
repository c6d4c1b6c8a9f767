//! Stands in for the control plane in stories with caps and closed destinations.

use proto::control::{Cap, CapGrant, CapGrants, DestinationRules, resource};
use proto::time::Duration;

use super::world::World;

impl World {
    /// Publishes a cap, of which each POP gets these limits.
    pub(super) fn cap(&mut self, cap: Cap, limits: [u32; 3]) {
        let cap = Cap { cap_id: "cap".into(), revision: 99, first_revision: 99, ..cap };
        self.publish(resource::Kind::Cap(cap));
        self.wait(Duration::from_millis(200));
        for pop in self.pops.values_mut() {
            let sequence = pop.poll_cap_report(self.now).unwrap().sequence;
            let grants = vec![CapGrant {
                cap_id: "cap".into(),
                revision: 99,
                limits: limits.into(),
                is_in_grace: false,
            }];
            pop.handle_cap_grants(CapGrants { epoch: 1, sequence, grants, ..<_>::default() });
        }
    }

    pub(super) fn close(&mut self, subject: &str, destination: &str) {
        let rules = DestinationRules {
            closed: vec![destination.into()],
            ..DestinationRules::new(subject, 0)
        };
        self.publish(resource::Kind::Destinations(rules));
    }

    pub(super) fn count_capped_calls(&mut self) -> u32 {
        self.wait(Duration::from_secs(3));
        let World { pops, dead, now, .. } = self;
        let alive = pops.iter_mut().filter(|(name, _)| !dead.contains(*name));
        alive.map(|(_, pop)| pop.poll_cap_report(*now).unwrap().uses[0].meters[0].used).sum()
    }
}
