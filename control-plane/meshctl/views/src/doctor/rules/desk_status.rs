//! Rules about desk, from the status that application nodes fetch and the port that each host's POP tries.

use std::collections::BTreeMap;

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{Activity, DeskFacts, Failure, ListenerFacts, ReplicationStatus};
use meshctl_client::values::span;

use super::causes::host;
use super::desk;
use super::web::RESTART_SECONDS;
use crate::doctor::gather::{Facts, PopStatus};

/// Two nodes notice the same change at most this long apart.
const SKEW_SECONDS: u64 = 15;

/// `desk::merge` joins the findings of several nodes.
pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let desks = facts.desks();
    let mut found = Vec::new();
    for reports in desks.values() {
        found.extend(outages(reports, RESTART_SECONDS, facts));
        found.extend(channels(reports));
        found.extend(replication(reports, facts));
    }
    // Otherwise the finding about the whole desk names the host.
    if desks.values().all(|reports| is_served(reports)) {
        let lasting = stopped(facts).filter(|(_, port)| port.steady_seconds >= RESTART_SECONDS);
        found.extend(lasting.map(|(pop, port)| instance_down(pop, port)));
    }
    found
}

fn is_served(reports: &[(&str, &DeskFacts)]) -> bool {
    reports.iter().any(|(_, desk)| desk.error.is_none() && desk.steady_seconds >= SKEW_SECONDS)
}

/// Returns the hosts on which desk does not listen.
fn stopped(facts: &Facts) -> impl Iterator<Item = (&str, &ListenerFacts)> {
    let ports = facts.proxies().filter_map(|(pop, proxy)| Some((pop, proxy.desk.as_ref()?)));
    ports.filter(|(_, port)| port.error.is_some())
}

fn instance_down(pop: &str, port: &ListenerFacts) -> Finding {
    let sentence = format!("desk on {pop} is down, so that host serves no workspace.");
    let fix = "On that host: systemctl start voxmesh-desk, then desk check.";
    let finding = Finding::new("desk_instance_down", &sentence, fix).at(pop);
    finding.because(port.error.clone().unwrap_or_default())
}

/// Returns a finding for each node whose requests have failed for so long, unless another finding has the cause.
fn outages(reports: &[(&str, &DeskFacts)], seconds: u64, facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (node, report) in reports.iter().filter(|(_, it)| it.steady_seconds >= seconds) {
        let DeskFacts { app, url, error, http_status, status, steady_seconds } = report;
        let Some(error) = error.as_ref().or(status.database_error.as_ref()) else { continue };
        let finding = match http_status {
            _ if status.database_error.is_some() => database_down(url),
            Some(401) => desk::refusing(url, app),
            None if has_failing_proxy(url, facts) => continue,
            _ if is_served(reports) && stopped(facts).next().is_some() => continue,
            _ => {
                let hosts = stopped(facts).map(|(pop, _)| format!("desk does not listen on {pop}"));
                Finding { evidence: hosts.collect(), ..desk::unreachable(url, app) }
            }
        };
        let evidence = format!("{node} for {}: {error}", span(*steady_seconds));
        found.push(finding.because(evidence).of_app(app).at(node));
    }
    found
}

fn database_down(url: &str) -> Finding {
    let sentence = format!("The database of desk at {url} is down, so nobody can log in.");
    let fix = "Start PostgreSQL, promote its standby, or free up disk space. On desk's host, desk check \
        has the details.";
    Finding::new("desk_database_down", &sentence, fix)
}

fn has_failing_proxy(url: &str, facts: &Facts) -> bool {
    let url = url::Url::parse(url).ok().filter(|url| url.scheme() == "https");
    let name = url.as_ref().and_then(url::Url::host_str);
    facts.proxies().any(|(_, proxy)| {
        proxy.names.iter().any(|own| Some(own.as_str()) == name)
            && (proxy.is_failing() || proxy.steady_seconds < SKEW_SECONDS)
    })
}

fn channels(reports: &[(&str, &DeskFacts)]) -> Vec<Finding> {
    let mut found = BTreeMap::new();
    for (_, DeskFacts { app, url, status, .. }) in reports {
        for (name, error) in &status.channel_errors {
            let sentence = format!("The channel {name} of desk at {url} does not work.");
            let fix = format!(
                "Correct it in Settings, Channels, or at the provider. To avoid a lockout, desk retries a \
                 mailbox's refused login up to 16 minutes apart, but at once if you enter the password again. \
                 On desk's host: desk channel check {name}"
            );
            let finding = Finding::new("channel_failing", &sentence, &fix).because(error.clone());
            found.insert(name, finding.of_app(app).of_subject(name));
        }
    }
    found.into_values().collect()
}

/// Returns a finding for each host of a replicated database that could not take over.
fn replication(reports: &[(&str, &DeskFacts)], facts: &Facts) -> Vec<Finding> {
    let mut statuses = reports.iter().filter_map(|(_, desk)| desk.status.replication.as_ref());
    let Some(ReplicationStatus { active, standbys, problems }) = statuses.next() else {
        return Vec::new();
    };
    let fix = "On that host: meshctl desk status, and journalctl -u voxmesh-database -u voxmesh-etcd -u voxmesh-desk. \
        Replace a host that is gone for good.";
    let at_risk = |host: &str, why: &str| {
        let sentence =
            format!("The workspace would not survive the loss of another host, because of {host}.");
        Finding::new("desk_replication", &sentence, fix).at(host).because(why.to_owned())
    };
    let mut found = Vec::from_iter(problems.iter().map(|(host, why)| at_risk(host, why)));
    if standbys.len() + 1 < ReplicationStatus::HOSTS {
        // A lost host reports nothing, but its control node still has its vote.
        let is_member = |pop: &&PopStatus| match &pop.facts {
            Some(report) => report.proxy.as_ref().is_some_and(|proxy| proxy.desk.is_some()),
            None => {
                facts.members.iter().any(|it| !it.is_learner && host(&it.name, facts) == pop.name)
            }
        };
        let members = facts.pops.iter().filter(is_member).map(|pop| &pop.name);
        let is_missing = |id: &&String| *id != active && standbys.iter().all(|it| it.host != **id);
        let why = format!("its database does not follow the primary on {active}");
        let missing = Vec::from_iter(members.filter(is_missing).map(|id| at_risk(id, &why)));
        let sentence = "The workspace would not survive the loss of another host, because its database has only two.";
        let lacking = Finding::new("desk_replication", sentence, "Add a host: meshctl hosts add");
        found.extend(if missing.is_empty() { vec![lacking] } else { missing });
    }
    if !standbys.iter().any(|standby| standby.is_synchronous) {
        let sentence = "desk's database has no synchronous standby, so nothing can be stored.";
        let fix = "Start voxmesh-database on another host, and let it reach the primary: see meshctl desk status.";
        let finding = Finding::new("desk_no_standby", sentence, fix);
        found.push(finding.because(format!("the primary is on {active}")));
    }
    found
}

/// Returns whether a failed request to desk is over, or is the effect of a fault that has another finding.
pub(super) fn supersedes(failure: &Failure, facts: &Facts) -> bool {
    let desks = facts.desks();
    let reports = desk::target(failure, facts).and_then(|(_, url)| desks.get(url));
    let Some(reports) = reports.filter(|_| facts.call.is_none()) else { return false };
    let outage = desk::explain(failure, facts);
    let seconds = if facts.ignores_restarts { RESTART_SECONDS } else { 0 };
    if reports.iter().any(|(_, desk)| desk.is_failing()) {
        let causes = outages(reports, seconds, facts);
        return outage.is_none_or(|one| causes.iter().all(|cause| cause.code != one.code));
    }
    let Failure { activity, first_seconds_ago: first, last_seconds_ago: last, .. } = *failure;
    let has_recovered = reports.iter().any(|(_, desk)| desk.steady_seconds <= last);
    // Unlike an event, a look-up is not repeated, so no success may ever end its failure.
    let is_old = activity == Activity::App && last >= RESTART_SECONDS;
    has_recovered || (outage.is_some() && (is_old || first.saturating_sub(last) < seconds))
}
