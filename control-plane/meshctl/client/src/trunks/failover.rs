//! What is known about whether each trunk's carrier follows a move.

use std::collections::BTreeMap;

use anyhow::Result;
use proto::control::routing_client::RoutingClient;
use proto::control::{ListRequest, ListTrunksResponse, ReadConsistency, Trunk};
use proto::profile::{failover, phone};
use serde::Serialize;

use super::proof::{Proof, direction};
use crate::mesh::{LIST_BYTES_MAX, Mesh};
use crate::values::moment;

/// A summary names so many trunks with each result.
const NAMED_MAX: usize = 10;

#[derive(Clone, Default, Serialize)]
pub struct FailoverStatus {
    pub trunk: String,
    #[serde(flatten)]
    pub proof: Proof,
    /// This and the next three are of a failed test, or of the last one of a proved trunk.
    pub direction: Option<&'static str>,
    pub verdict: Option<String>,
    pub standby: Option<String>,
    pub tested: Option<String>,
    /// The trunk's `failover.reinvite`.
    pub reinvite: bool,
    #[serde(skip)]
    pub is_teams: bool,
}

/// The SIP proxies of Direct Routing are at `sip.pstnhub.microsoft.com` and similar names.
fn is_teams(trunk: &Trunk) -> bool {
    trunk.host.contains(".pstnhub.") && trunk.host.contains(".microsoft.")
}

/// Returns the status of each trunk that is not a phone account.
pub fn statuses(listed: &ListTrunksResponse) -> Vec<FailoverStatus> {
    let tests: BTreeMap<_, _> =
        listed.failover_tests.iter().map(|test| (&test.trunk_id, test)).collect();
    let proofs: BTreeMap<_, _> =
        listed.failover_proofs.iter().map(|proof| (&proof.trunk_id, proof)).collect();
    let status = |trunk: &Trunk| {
        let proof = proofs.get(&trunk.trunk_id);
        // A control node of 0.4.0 sends no proofs, and only its failures still count.
        let test = tests.get(&trunk.trunk_id).filter(|test| proof.is_some() || !test.proved);
        let result = if test.is_some() { "failed" } else { "unproved" };
        let without_proof = || Proof { result: result.into(), ..Proof::default() };
        FailoverStatus {
            trunk: trunk.trunk_id.clone(),
            proof: proof.map_or_else(without_proof, |proof| Proof::of(proof)),
            direction: test.map(|test| direction(test)),
            verdict: test.map(|test| test.verdict.clone()),
            standby: test.map(|test| test.standby_pop_id.clone()),
            tested: test.map(|test| moment(test.tested_ms)),
            reinvite: failover::follows_reinvite(trunk),
            is_teams: is_teams(trunk),
        }
    };
    listed.trunks.iter().filter(|trunk| !phone::is_phone(trunk)).map(status).collect()
}

/// Lists all trunks as the nearest control node has them, which needs no leader.
pub async fn list_locally(mesh: &Mesh) -> Result<ListTrunksResponse> {
    let request =
        ListRequest { consistency: ReadConsistency::Local.into(), ..ListRequest::default() };
    let list = async |channel, request| {
        RoutingClient::new(channel)
            .max_decoding_message_size(LIST_BYTES_MAX)
            .list_trunks(request)
            .await
    };
    mesh.call(request, list).await
}

impl FailoverStatus {
    fn describe(&self) -> String {
        let failure =
            self.direction.zip(self.standby.as_ref()).filter(|_| self.proof.result == "failed");
        let failure = failure.map(|(direction, standby)| format!("{direction} to {standby}"));
        let verdict = self.verdict.as_deref().filter(|_| failure.is_some());
        let details: Vec<&str> =
            [failure.as_deref(), verdict, self.tested.as_deref()].into_iter().flatten().collect();
        match details.as_slice() {
            [] => self.trunk.clone(),
            details => format!("{} ({})", self.trunk, details.join(", ")),
        }
    }
}

/// Returns a paragraph for each result that some trunk has.
pub fn summarize(statuses: &[FailoverStatus]) -> Vec<String> {
    let line = |result: &str| {
        let has_result =
            |it: &&FailoverStatus| result == if it.reinvite { &it.proof.result } else { "off" };
        let all: Vec<_> = statuses.iter().filter(has_result).collect();
        let mut named: Vec<_> =
            all.iter().take(NAMED_MAX).map(|status| status.describe()).collect();
        named
            .extend((all.len() > NAMED_MAX).then(|| format!("and {} more", all.len() - NAMED_MAX)));
        let next = |status: &&FailoverStatus| {
            Some(format!("\n  {}: {}", status.trunk, status.proof.advice()?))
        };
        let advice = match result {
            "unproved" => all.iter().take(NAMED_MAX).filter_map(next).collect(),
            "off" => {
                " With failover.reinvite=false, calls end with their POP, unless it has a partner."
                    .to_owned()
            }
            _ => String::new(),
        };
        (!all.is_empty()).then(|| format!("Failover {result}: {}.{advice}", named.join(", ")))
    };
    ["failed", "off", "unproved", "proved"].into_iter().filter_map(line).collect()
}
