//! Chooses the caller ID of an outbound call.

use std::collections::BTreeMap;

use proto::id::Revision;
use proto::time::{Duration, Instant};

use super::View;

/// Listing a tenant's numbers visits those of the whole mesh, on a thread that calls wait for.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Numbers {
    sorted: Vec<String>,
    revision: Revision,
    listed_at: Instant,
}

/// The numbers of each tenant that has called out. Those of a tenant without a centre are dropped once stale.
#[derive(Debug, Default)]
pub struct CallerIds(BTreeMap<String, Numbers>);

impl CallerIds {
    /// Returns the tenant's active number that shares the most leading digits with `to`, and of equals the
    /// first. It may be a few seconds out of date.
    pub fn choose(&mut self, view: &View, tenant: &str, to: &str, now: Instant) -> Option<&str> {
        let revision = view.revision();
        let is_stale =
            |it: &Numbers| it.revision != revision && it.listed_at + REFRESH_INTERVAL <= now;
        if self.0.get(tenant).is_none_or(is_stale) {
            let mut sorted = view.numbers.list_active(tenant);
            sorted.sort_unstable();
            self.0.retain(|tenant, it| view.centre(tenant).is_some() || !is_stale(it));
            self.0.insert(tenant.to_owned(), Numbers { sorted, revision, listed_at: now });
        }
        let sorted = &self.0.get(tenant)?.sorted;
        (0..=to.len()).rev().filter_map(|length| to.get(..length)).find_map(|prefix| {
            let first = sorted.get(sorted.partition_point(|number| number.as_str() < prefix))?;
            first.starts_with(prefix).then_some(first.as_str())
        })
    }
}

#[cfg(test)]
mod tests {
    use proto::control::{Number, NumberState, Resource, resource};

    use super::*;
    use crate::view::ViewUpdate;

    #[test]
    fn the_closest_number_is_an_active_one_of_the_tenant() {
        let resources = [
            ("+12125550100", "acme", NumberState::Active),
            ("+4930901820", "acme", NumberState::Active),
            ("+4930901821", "acme", NumberState::Active),
            ("+4989123450", "acme", NumberState::Active),
            ("+4940123450", "other", NumberState::Active),
            ("+4940123451", "acme", NumberState::Quarantine),
        ]
        .map(|(e164, tenant, state)| {
            let (e164, tenant, state) = (e164.into(), tenant.into(), state.into());
            let number = Number { e164, tenant, state, ..Number::default() };
            Resource { kind: Some(resource::Kind::Number(number)) }
        });
        let (cluster_id, revision, resources) = ("c".into(), Revision(1), resources.into());
        let (mut view, mut ids) = (View::default(), CallerIds::default());
        view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
        for (tenant, to, expected) in [
            ("acme", "+498955501", Some("+4989123450")),
            ("acme", "+4940123459", Some("+4930901820")),
            ("acme", "+14155550199", Some("+12125550100")),
            ("nobody", "+4930", None),
        ] {
            assert_eq!(ids.choose(&view, tenant, to, Instant::ZERO), expected);
        }
    }
}
