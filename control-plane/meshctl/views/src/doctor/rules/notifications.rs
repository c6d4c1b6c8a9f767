//! Rules about the notifiers, which the control nodes of their hosts report.

use mesh_host::diagnosis::Finding;

use super::redundancy::about;
use crate::doctor::gather::Facts;

pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    let mut dropped = 0;
    for (member, notifier, is_running) in facts.notifiers() {
        if is_running {
            errors.extend(notifier.errors.iter().map(|error| format!("{}: {error}", member.name)));
            dropped = notifier.ledger.dropped.max(dropped);
        } else if notifier.receivers > 0 {
            let sentence = "The notifier on the control node's host has stopped.";
            let fix = "On that host: systemctl restart voxmesh-notify, and see `journalctl -u voxmesh-notify`.";
            found.push(Finding::new("notifier_down", sentence, fix).at(&member.name));
        }
    }
    if !errors.is_empty() {
        errors.extend((dropped > 0).then(|| format!("messages dropped so far: {dropped}")));
        let sentence = "Notifications or heartbeats cannot be delivered.";
        let fix = "Repair the receiver, or correct it with `meshctl up --notify` or `--heartbeat`. Then: \
            meshctl notifications test";
        found.push(Finding { evidence: errors, ..Finding::new("notify_failing", sentence, fix) });
    }
    found
}

/// A mesh that `meshctl up` has not set up has no notifiers.
pub(super) fn note(facts: &Facts) -> Option<Finding> {
    facts.pops.iter().find(|site| site.facts.as_ref().is_some_and(|it| it.backup.is_some()))?;
    let silent = facts.members.iter().filter(|member| member.facts.is_none()).count();
    let sending = facts.notifiers().filter(|(_, it, is_running)| *is_running && it.receivers > 0);
    let sending = Vec::from_iter(sending.map(|(member, ..)| member.name.clone()));
    let note = match (sending.len() + silent, facts.members.len()) {
        (0, _) => Finding::new(
            "nobody_notified",
            "Nobody would be told of a problem, unless Prometheus watches this mesh.",
            "meshctl up --notify URL|EMAIL",
        ),
        // Whether a silent host would send is unknown.
        (1, 2..) if silent == 0 => Finding::new(
            "notify_one_host",
            "Only one host sends notifications, so nobody would be told of its loss.",
            "Run `meshctl up` on each host with a control node.",
        ),
        _ => return None,
    };
    about(
        note,
        if sending.is_empty() { vec!["no host sends notifications".into()] } else { sending },
    )
}
