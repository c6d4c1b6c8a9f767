//! Pure rules from facts to findings: no I/O and no clock. docs/reference/findings.md describes each one.

mod callers;
mod calls;
#[cfg(test)]
mod cause_tests;
pub(super) mod causes;
pub(super) mod centres;
mod credentials;
mod desk;
mod desk_status;
mod emergency;
mod lax;
mod mesh;
mod notifications;
mod pairs;
mod phones;
mod pop;
mod process;
mod redundancy;
#[cfg(test)]
mod service_tests;
mod sites;
#[cfg(test)]
mod tests;
mod tls;
mod trunk;
mod web;

use std::cmp::Reverse;

pub use callers::lax_caller_settings;
pub use causes::{Effect, FindingCause, reduce};
pub(crate) use desk::concerns_app;
pub use lax::lax_settings;
use mesh_host::diagnosis::Finding;
pub use redundancy::single_points;
pub(crate) use sites::drained_sites;
pub(crate) use tls::certificate_names;
pub(crate) use trunk::{doubtful_failover, open_transit};

use super::gather::Facts;

/// Returns all findings, those that affect the most calls first. [`reduce`] leaves one for each cause.
pub fn judge(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::from_iter(facts.lost_address.as_ref().map(mesh::lost_address));
    if facts.members.is_empty() && !findings.is_empty() {
        return findings;
    }
    findings.extend(mesh::judge(facts));
    for site in &facts.pops {
        findings.extend(pop::judge(site, facts).into_iter().map(|one| one.at(&site.name)));
    }
    findings.extend(sites::judge(facts));
    findings.extend(pairs::judge(facts));
    findings.extend(process::judge(facts));
    findings.extend(centres::judge(facts));
    findings.extend(phones::judge(facts));
    findings.extend(web::judge(facts));
    findings
        .extend(facts.backups().iter().filter_map(meshctl_host::recovery::status::Facts::judge));
    findings.extend(notifications::judge(facts));
    credentials::judge(facts, &mut findings);
    // A signature has a time.
    if findings.iter().any(|one| one.code == "clock_off") {
        findings.retain(|one| one.code != "desk_refusing");
    }
    findings.sort_by_key(|one| Reverse(one.calls_hurt));
    findings
}
