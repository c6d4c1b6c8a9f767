//! Rules about crashes, application nodes, and work that fails while its node is well.

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{Activity, EventCount, Failure};
use mesh_host::diagnosis::host::upload_fix;
use meshctl_client::values::span;
use proto::identity::certified_name;

use super::{desk, desk_status};
use crate::doctor::app_nodes::AppNode;
use crate::doctor::gather::Facts;

/// Uploads and events are retried within a second, so a single failure delays nothing.
pub(super) const RETRIES_MIN: u64 = 2;
/// A node checks its copies each second, and replaces a lost standby within a few.
const COPY_CHECKS_MIN: u64 = 10;
const APPS_NAMED_MAX: usize = 5;

pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let mut found = missing_app_nodes(facts);
    found.extend(facts.app_nodes.iter().flat_map(speech_engines));
    found.extend(desk_status::judge(facts));
    let pops =
        facts.pops.iter().filter_map(|site| Some((&site.name, &site.facts.as_ref()?.process)));
    let app_nodes =
        facts.app_nodes.iter().filter_map(|node| Some((&node.name, &node.facts.as_ref()?.process)));
    for (name, report) in pops.chain(app_nodes) {
        let explain = |one| desk::explain(one, facts).or_else(|| failing(one, facts));
        let current = report.failures.iter().filter(|one| !desk_status::supersedes(one, facts));
        let own = current.filter_map(explain);
        found.extend(own.chain(crashed(name, report.crashes, facts)).map(|one| one.at(name)));
    }
    desk::merge(&mut found);
    found
}

fn missing_app_nodes(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in facts.app_nodes.iter().filter(|node| node.is_lost && !node.is_cordoned) {
        // The child of a lost POP is lost with it.
        let host = certified_name(&node.name);
        if facts.pops.iter().any(|site| site.name == host && site.is_lost) {
            continue;
        }
        let fix = format!(
            "On its host: journalctl -u pop-node. If it was stopped on purpose: meshctl pops cordon {}",
            node.name
        );
        let finding = Finding::new("app_node_lost", "The application node is unreachable.", &fix);
        found.push(finding.because("the control nodes get no heartbeats".into()).at(&node.name));
    }
    if !facts.apps.is_empty() && facts.app_nodes.iter().all(|node| node.is_lost) {
        let mut names = facts.apps.iter().take(APPS_NAMED_MAX).cloned().collect::<Vec<_>>();
        names.extend((facts.apps.len() > APPS_NAMED_MAX).then(|| "and more".to_owned()));
        let finding = Finding::new(
            "no_app_node",
            meshctl_client::apps::NO_NODE,
            meshctl_client::apps::NO_NODE_FIX,
        );
        found.push(finding.because(format!("apps and menus: {}", names.join(", "))));
    }
    found
}

fn speech_engines(node: &AppNode) -> impl Iterator<Item = Finding> {
    let warnings = node.facts.iter().flat_map(|facts| &facts.speech_warnings).cloned();
    let (regions, models): (Vec<_>, Vec<_>) =
        warnings.partition(|warning| warning.contains("--stay-in-domain"));
    let fix = "On the node's host, correct [apps.speech] and restart the node.";
    let model = "A speech engine has no model, or one that its vendor retires.";
    let region = "A speech engine is outside the domain of an app, or has no region.";
    let findings = [
        Finding { evidence: models, ..Finding::new("speech_model", model, fix) },
        Finding { evidence: regions, ..Finding::new("speech_region", region, fix) },
    ];
    findings.into_iter().filter(|one| !one.evidence.is_empty()).map(|one| one.at(&node.name))
}

fn crashed(name: &str, crashes: EventCount, facts: &Facts) -> Option<Finding> {
    if crashes.count == 0 {
        return None;
    }
    let sentence = "The process crashed or was killed, and has restarted.";
    let fix = "On its host, find the cause with journalctl -u 'pop-node*', and with journalctl -k if \
        memory ran out.";
    let period = span(facts.seconds.into());
    let finding = Finding::new("node_crashed", sentence, fix)
        .because(format!("restarts without a shutdown in the last {period}: {}", crashes.count));
    Some(with_takeovers(finding, name, facts).last_seen(crashes.last_seconds_ago))
}

/// Adds the calls that other POPs took over from this one.
pub(super) fn with_takeovers(mut finding: Finding, name: &str, facts: &Facts) -> Finding {
    for site in &facts.pops {
        if let Some(calls) = site.facts.as_ref().and_then(|report| report.takeovers.get(name)) {
            finding.calls_hurt += calls.count;
            finding.evidence.push(format!("calls taken over by {}: {}", site.name, calls.count));
        }
    }
    finding
}

/// Returns the app whose `events_url` an outbox serves.
pub(super) fn app_of_outbox(name: &str) -> Option<&str> {
    name.strip_prefix("app.")
}

fn failing(failure: &Failure, facts: &Facts) -> Option<Finding> {
    let Failure { subject, cause, count, detail, .. } = failure;
    let is_menu = |app: &str| facts.app_kinds.get(app).is_some_and(|kind| kind.is_menu);
    let since = span(failure.first_seconds_ago);
    let attempts = format!("failed attempts in {since}: {count}");
    let calls = format!("failed calls in {since}: {count}");
    let finding = match failure.activity {
        Activity::App => {
            let sentence = format!("Calls to the app fail ({cause}).");
            let fix = menu_fix(subject, cause).filter(|_| is_menu(subject));
            let fix = fix.unwrap_or_else(|| app_fix(subject, cause));
            let finding = Finding::new("app_failing", &sentence, &fix);
            finding.of_app(subject).hurting(*count).because(calls)
        }
        Activity::Speech => {
            let fix = "On the node's host, install espeak-ng, or correct [apps.speech] and restart \
                the node.";
            let sentence = match is_menu(subject) {
                true => "Text to speech fails, so callers hear none of the menu's texts.",
                false => "Text to speech or transcription fails.",
            };
            let finding = Finding::new("speech_failing", sentence, fix);
            finding.of_app(subject).hurting(*count).because(calls)
        }
        Activity::Callback => {
            let sentence = "Status callbacks or voicemail cannot be delivered to the app.";
            let fix = "Make the receiver respond with 2xx. The node's log has the full URL.";
            Finding::new("callbacks_failing", sentence, fix).of_app(subject).because(attempts)
        }
        Activity::Prompt if *count >= RETRIES_MIN => prompt_unavailable(subject).because(attempts),
        Activity::Copying if *count >= COPY_CHECKS_MIN => copies_missing(subject),
        Activity::Recording => {
            let sentence =
                "Calls are not being recorded, because the node cannot write to its disk.";
            let fix =
                format!("Free up space on the disk that holds {subject}, or make it writable.");
            Finding::new("recording_dropped", sentence, &fix)
        }
        Activity::Upload if *count >= RETRIES_MIN => {
            let sentence =
                format!("Recordings cannot be uploaded to {subject}; they wait on the node.");
            Finding::new("uploads_failing", &sentence, &upload_fix(subject, detail))
                .because(attempts)
        }
        Activity::Delivery if *count >= RETRIES_MIN => {
            let sentence =
                format!("Events cannot be delivered to outbox {subject}; they wait on disk.");
            let fix = "Repair the destination, or correct its [[outbox]]; pop-node check tests it.";
            Finding::new("outbox_failing", &sentence, &outbox_fix(subject, fix)).because(attempts)
        }
        Activity::Backlog => {
            let sentence = format!("Events are piling up in outbox {subject}.");
            let fix =
                "Repair or speed up the destination, or raise max_megabytes of its [[outbox]].";
            Finding::new("outbox_backlog", &sentence, &outbox_fix(subject, fix))
        }
        Activity::Queueing => {
            let sentence = format!("Outbox {subject} drops new events.");
            let fix = "Repair the destination, raise max_megabytes of its [[outbox]], or free up \
                disk space.";
            Finding::new("events_dropped", &sentence, &outbox_fix(subject, fix))
        }
        Activity::CdrRetention => cdr_retention_failing(subject),
        Activity::CdrClaim => cdr_merge_failing(),
        Activity::EmergencyCall => super::emergency::failed_call(failure).because(calls),
        _ => return None,
    };
    let finding =
        finding.because(detail.clone()).last_seen(failure.last_seconds_ago).of_subject(subject);
    Some(Finding { calls: failure.calls.clone(), ..finding })
}

fn copies_missing(app: &str) -> Finding {
    let sentence = "Undelivered events or callbacks of the app exist on one node only.";
    let fix =
        "Repair the app's receiver, or the link to another application node that may run the app.";
    Finding::new("copies_missing", sentence, fix).of_app(app)
}

fn cdr_retention_failing(file: &str) -> Finding {
    let sentence = "CDRs that are older than [pop] cdr_days cannot be deleted.";
    let fix = format!("Let the POP's user replace {file}, or free up space on its disk.");
    Finding::new("cdr_retention_failing", sentence, &fix)
}

fn cdr_merge_failing() -> Finding {
    let sentence = "The merged CDRs (call.billed) of calls that have moved or failed are delayed.";
    let fix = "Restore the quorum of the control plane, or finish its upgrade. The CDRs wait on \
        the POP's disk for 30 days.";
    Finding::new("cdr_merge_failing", sentence, fix)
}

fn prompt_unavailable(menu: &str) -> Finding {
    let sentence = "A sound file of the menu cannot be fetched, so callers may not hear it.";
    let fix = "Make the server answer the step's play URL with a sound file, or upload the prompt \
        again. The node's log has the URL.";
    Finding::new("prompt_unavailable", sentence, fix).of_app(menu)
}

/// The queue of an app has no `[[outbox]]`, and a fixed size.
fn outbox_fix(outbox: &str, usual: &str) -> String {
    match app_of_outbox(outbox) {
        Some(app) => {
            format!("Repair or speed up the receiver, or store {app} with another --events-url.")
        }
        None => usual.to_owned(),
    }
}

/// A menu has no URL of its own, and is changed by storing it again.
fn menu_fix(menu: &str, cause: &str) -> Option<String> {
    let fix = match cause {
        "unreachable" => "Start that web server, or correct its URL in the menu",
        "out_of_reach" => "If the host is trusted, store the menu with --reach HOST,…",
        "bad_document" | "bad_sound" | "loop" => "Correct the step or the prompt",
        _ => return None,
    };
    Some(format!("{fix}: meshctl menus put {menu} FILE"))
}

fn app_fix(app: &str, cause: &str) -> String {
    match cause {
        "unreachable" => format!(
            "Start the app's web server, or correct the URL: meshctl apps set {app} --url URL"
        ),
        "timeout" => "Make the app respond sooner, and check that no firewall drops the node's \
            requests."
            .to_owned(),
        "http_status" => "Look for the cause of that status in the app's own log.".to_owned(),
        "out_of_reach" => format!("If the host is trusted: meshctl apps set {app} --reach HOST,…"),
        "forbidden" => {
            "Correct the app's <Dial>, or allow the call: meshctl tenants set".to_owned()
        }
        "overloaded" => "Make the app respond sooner, or add an application node.".to_owned(),
        "recording" => format!(
            "Check the app's recording store: meshctl apps get {app}, then meshctl domains list"
        ),
        _ => "Correct the app's document, prompt or stream. The node's log has the full error."
            .to_owned(),
    }
}
