//! Facts about this POP's calls for `meshctl doctor`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use proto::id::{CallId, TrunkId};
use proto::time::Instant;

use super::Pop;
use crate::call::Phase;
use crate::symptoms::{Case, TrunkSymptoms};

/// The addresses that we advertise to a trunk, beside those that its last response shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reflection {
    pub trunk: String,
    pub at: Instant,
    pub local: SocketAddr,
    pub told_sip: String,
    pub told_media: IpAddr,
    pub seen: Option<IpAddr>,
    pub changed_via: Option<SocketAddr>,
}

impl Pop {
    /// Returns the symptoms since `from` and those of calls in progress, of one call or of all.
    pub fn symptoms(
        &self,
        from: Instant,
        only: Option<CallId>,
        now: Instant,
    ) -> BTreeMap<TrunkId, TrunkSymptoms> {
        let mut report = self.resources.symptoms.report(from, only);
        let halves: Vec<_> = match only {
            Some(id) => self.halves_of(id).collect(),
            None => self.calls.values().collect(),
        };
        for call in halves {
            let half = &call.half;
            if call.phase() == Phase::Ending || only.is_some_and(|id| !half.is_of_call(id)) {
                continue;
            }
            let trunk = report.entry(half.leg.trunk.clone()).or_default();
            trunk.calls += 1;
            if let Some((symptom, evidence)) = half.media_symptom().filter(|_| !call.is_moving()) {
                trunk.add_live(symptom, Case::new(half.call_id, now), evidence);
            }
        }
        report
    }

    /// Returns the living POPs to which there is no link.
    pub fn unreached(&self) -> Vec<String> {
        let living = self.view().pops().filter(|(_, pop)| !pop.expired && !pop.fenced);
        living.filter(|(id, _)| !self.resources.reaches(id)).map(|(id, _)| id.to_string()).collect()
    }

    /// Returns one for each trunk that has responded since `from`.
    pub fn reflections(&self, from: Instant) -> Vec<Reflection> {
        let resources = &self.resources;
        let fresh = resources.endpoint.echoes.all().filter(|echo| echo.at >= from);
        let reflections = fresh.filter_map(|echo| {
            let media = resources.config.media_addresses.towards(echo.flow.remote.ip());
            Some(Reflection {
                trunk: resources.view.tagged(echo.flow.trunk)?.trunk_id.clone(),
                at: echo.at,
                local: echo.flow.local,
                told_sip: echo.advertised_host.as_str().to_owned(),
                told_media: resources.advertise_media(SocketAddr::new(media, 0), &echo.flow).ip(),
                seen: echo.received,
                changed_via: echo.changed,
            })
        });
        reflections.collect()
    }
}
