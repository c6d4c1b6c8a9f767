//! Rules about the calls and events that fail to reach desk. `desk_status` has those about desk's own answers.

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{Activity, Failure};
use proto::legacy_wording;

use super::process::{RETRIES_MIN, app_of_outbox};
use crate::doctor::gather::Facts;

pub(super) fn unreachable(url: &str, app: &str) -> Finding {
    let fix = format!(
        "On its host: systemctl start voxmesh-desk, then desk check. If desk is replicated, see meshctl desk \
         status. Otherwise, if its host is lost, run meshctl restore --only desk on another. If desk has moved, store {app} with the new URLs and \
         --events-url."
    );
    Finding::new("desk_unreachable", &format!("desk at {url} does not answer."), &fix)
}

pub(super) fn refusing(url: &str, app: &str) -> Finding {
    let fix = format!(
        "Store {app} with --secret-file and desk's app.secret, and check both clocks. \
         With mesh.require_pop_signature, POPs must run 0.5.0 or later."
    );
    Finding::new("desk_refusing", &format!("desk at {url} refuses the mesh's signature."), &fix)
}

/// Returns the app and its desk's origin, if this is a failed request to desk.
pub(super) fn target<'a>(failure: &'a Failure, facts: &'a Facts) -> Option<(&'a str, &'a str)> {
    let Failure { subject, cause, detail, count, .. } = failure;
    let app = match failure.activity {
        Activity::Delivery if *count >= RETRIES_MIN => app_of_outbox(subject)?,
        Activity::App if ["unreachable", "timeout", "http_status"].contains(&cause.as_str()) => {
            subject
        }
        _ => return None,
    };
    let url = facts.app_kinds.get(app)?.desk.as_deref()?;
    (failure.activity == Activity::Delivery || detail.contains(url)).then_some((app, url))
}

/// Returns a finding if this request failed because desk is down or refuses the mesh.
pub(super) fn explain(failure: &Failure, facts: &Facts) -> Option<Finding> {
    let Failure { detail, count, .. } = failure;
    let (app, url) = target(failure, facts)?;
    let is_of_call = failure.activity == Activity::App;
    let finding = match failure.http_status.or_else(|| legacy_wording::http_status(detail)) {
        // A proxy answers these for a desk that is down.
        None | Some(502..=504) => unreachable(url, app),
        Some(401) => refusing(url, app),
        Some(_) => return None,
    };
    let finding = match is_of_call {
        true => {
            finding.hurting(*count).because(format!("calls without a look-up or survey: {count}"))
        }
        false => finding.because(format!("events wait on disk; failed deliveries: {count}")),
    };
    let finding = finding.of_app(app).because(detail.clone()).last_seen(failure.last_seconds_ago);
    Some(Finding { calls: failure.calls.clone(), ..finding })
}

/// Returns whether a finding is about the app or its desk. A finding about a desk names only one of its apps.
pub(crate) fn concerns_app(finding: &Finding, app: &str, facts: &Facts) -> bool {
    let desk = |name: &str| facts.app_kinds.get(name).and_then(|kind| kind.desk.as_deref());
    let named = finding.app.as_deref();
    let shares_desk = named.and_then(desk).is_some_and(|url| desk(app) == Some(url));
    named == Some(app) || (shares_desk && finding.code.starts_with("desk_"))
}

/// Joins the findings about the events and calls of all nodes, which have the same cause.
pub(super) fn merge(findings: &mut Vec<Finding>) {
    let mut merged: Vec<Finding> = Vec::new();
    for one in findings.drain(..) {
        let is_same =
            |other: &&mut Finding| one.code.starts_with("desk_") && other.sentence == one.sentence;
        match merged.iter_mut().find(is_same) {
            Some(other) => {
                other.calls_hurt += one.calls_hurt;
                if other.node != one.node {
                    other.node.clear();
                }
                let is_new = |line: &String| !other.evidence.contains(line);
                let evidence = Vec::from_iter(one.evidence.into_iter().filter(is_new));
                other.evidence.extend(evidence);
                other.calls.extend(one.calls);
            }
            None => merged.push(one),
        }
    }
    *findings = merged;
}
