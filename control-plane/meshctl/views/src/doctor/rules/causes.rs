//! Reduces the findings of all rules to one for each cause that lasts.

use std::cmp::Reverse;

use mesh_host::diagnosis::Finding;
use meshctl_client::sites::host_of;
use meshctl_proxy::certificates::Defect;
use proto::control::sickness::Stage;
use proto::control::{Sickness, Sign};
use proto::identity::certified_name;
use schemars::JsonSchema;
use serde::Serialize;

use crate::doctor::gather::{Facts, PopStatus};
use crate::doctor::place;

/// A finding can only be the effect of one that comes earlier here, or has the same code.
const CAUSES: [&str; 11] = [
    "host_address_gone",
    "disk_low",
    "pop_lost",
    "member_down",
    "app_node_lost",
    "clock_off",
    "node_crashed",
    "trunk_down",
    "few_answers",
    "app_failing",
    "proxy_certificate",
];
/// These count what happens during an outage or an overload. Other findings about calls point to a setting, and
/// only good calls show that it was corrected.
const EVENTS: [&str; 12] = [
    "calls_refused",
    "cap_reached",
    "destination_closed",
    "few_answers",
    "media_ports_used_up",
    "node_crashed",
    "overloaded",
    "poor_audio",
    "reputation_unavailable",
    "screening_without_app",
    "slow_setup",
    "socket_drops",
];
/// Such a fault has ended once it has not shown for this long.
const QUIET_SECONDS: u64 = 60;
/// With less free space, any write may fail.
const DISK_FULL_BYTES: u64 = 16 << 20;
/// The evidence names so many effects of one code.
const EFFECTS_NAMED_MAX: usize = 3;

/// A finding that another one explains. JSON still lists it, because scripts match its code.
#[derive(Serialize)]
pub struct Effect {
    #[serde(flatten)]
    pub finding: Finding,
    pub cause: FindingCause,
    #[serde(skip)]
    pub has_ended: bool,
}

#[derive(Serialize, JsonSchema)]
pub struct FindingCause {
    code: &'static str,
    node: String,
}

/// Returns the causes that last, those that have ended, and the effects of both, which their evidence also names.
pub fn reduce(findings: Vec<Finding>, facts: &Facts) -> (Vec<Finding>, Vec<Finding>, Vec<Effect>) {
    let mut effects = Vec::new();
    if facts.call.is_some() {
        return (findings, Vec::new(), effects);
    }
    let (ended, lasting) = findings.into_iter().partition(|one| has_ended(one, facts));
    let lasting = merge_effects(lasting, facts, &mut effects);
    let ended = merge_effects(ended, facts, &mut effects);
    (lasting, ended, effects)
}

fn has_ended(finding: &Finding, facts: &Facts) -> bool {
    // Unlike the signs of load, these two are still measured while the POP takes no calls.
    if let Some(sickness) = sickness(finding, facts) {
        return !sickness.sign().is_audible()
            && matches!(sickness.stage(), Stage::Resting | Stage::Returning);
    }
    let is_event =
        EVENTS.contains(&finding.code) || lacks_space(finding) || is_token_untimely(finding);
    is_event && finding.last_seconds_ago > QUIET_SECONDS
}

fn merge_effects(findings: Vec<Finding>, facts: &Facts, effects: &mut Vec<Effect>) -> Vec<Finding> {
    let rank = |one: &Finding| CAUSES.iter().position(|code| *code == one.code);
    let mut findings = Vec::from_iter(findings.into_iter().enumerate());
    // A host has the name of its POP.
    let key = |one: &Finding| (rank(one).unwrap_or(CAUSES.len()), pop(&one.node, facts).is_none());
    findings.sort_by_cached_key(|(_, one)| key(one));
    let mut kept: Vec<(usize, Finding)> = Vec::new();
    // Each has the index of the kept finding that stands for it.
    let mut causes: Vec<(Finding, usize)> = Vec::new();
    for (order, one) in findings {
        let cause = causes.iter().find(|(cause, _)| explains(cause, &one, facts));
        let index = cause.map_or(kept.len(), |(_, index)| *index);
        causes.extend(rank(&one).map(|_| (one.clone(), index)));
        match kept.get_mut(index) {
            Some((_, cause)) => {
                add_effect(cause, &one);
                let cause = FindingCause { code: cause.code, node: cause.node.clone() };
                effects.push(Effect { has_ended: has_ended(&one, facts), finding: one, cause });
            }
            None => kept.push((order, one)),
        }
    }
    kept.sort_by_key(|(order, one)| (Reverse(one.calls_hurt), *order));
    kept.into_iter().map(|(_, one)| one).collect()
}

fn add_effect(cause: &mut Finding, effect: &Finding) {
    let Finding { code, sentence, .. } = effect;
    if *code == cause.code {
        cause.calls_hurt += effect.calls_hurt;
    } else if !cause.effects.contains(code) {
        cause.effects.push(code);
    }
    cause.calls_hurt = cause.calls_hurt.max(effect.calls_hurt);
    match (cause.code, *code) {
        ("pop_lost", "member_down") => {
            cause.sentence = "The host is unreachable, with its POP and its control node.".into();
        }
        ("pop_lost", "desk_unreachable") => {
            cause.fix += ". Unless desk is replicated, bring it back on another host: meshctl restore --only desk";
        }
        _ => {}
    }
    let prefix = format!("also {code} (");
    if cause.evidence.iter().filter(|line| line.starts_with(&prefix)).count() < EFFECTS_NAMED_MAX {
        cause.evidence.push(format!("{prefix}{}): {sentence}", place(effect)));
    }
}

fn explains(cause: &Finding, effect: &Finding, facts: &Facts) -> bool {
    match (cause.code, effect.code) {
        ("trunk_down", "trunk_down" | "few_answers" | "slow_setup")
        | ("few_answers", "few_answers") => cause.trunk == effect.trunk,
        ("app_failing", "app_failing") => cause.app == effect.app,
        ("proxy_certificate", "proxy_certificate") => {
            let end = certificate_end(cause, facts);
            cause.node == effect.node && end.is_some() && end == certificate_end(effect, facts)
        }
        ("trunk_down" | "few_answers" | "app_failing" | "proxy_certificate", _) => false,
        _ => follows_host_fault(cause, effect, facts),
    }
}

/// Names with the same end share a certificate.
fn certificate_end<'a>(finding: &Finding, facts: &'a Facts) -> Option<&'a str> {
    let (_, proxy) = facts.proxies().find(|(pop, _)| *pop == finding.node)?;
    let mut all = proxy.certificates.iter();
    all.find(|it| finding.subject.as_ref() == Some(&it.name))?.not_after.as_deref()
}

/// Returns whether the finding is about a web certificate that has expired, by its host's clock.
pub(crate) fn has_expired(finding: &Finding, facts: &Facts) -> bool {
    let is_past = || {
        let end = certificate_end(finding, facts)?.parse::<jiff::Timestamp>().ok()?;
        let now_ms = pop(&finding.node, facts)?.facts.as_ref()?.unix_ms;
        Some(u64::try_from(end.as_millisecond()).ok()? < now_ms)
    };
    match finding.code {
        "proxy_certificate" => is_past() == Some(true),
        "web_certificate" => facts.web.probes.iter().any(|probe| {
            probe.pop == finding.node && matches!(probe.outcome, Ok(Some(Defect::Expired { .. })))
        }),
        _ => false,
    }
}

fn follows_host_fault(cause: &Finding, effect: &Finding, facts: &Facts) -> bool {
    let at = host(&cause.node, facts);
    let is_here = || host(&effect.node, facts) == at;
    match (cause.code, effect.code) {
        ("host_address_gone", "proxy_down" | "desk_instance_down") => is_here(),
        ("host_address_gone" | "pop_lost" | "member_down" | "app_node_lost", _) => {
            follows_loss(at, effect, facts)
        }
        ("disk_low", "desk_database_down" | "desk_unreachable") => {
            is_full(at, facts) && facts.proxies().any(|(pop, it)| pop == at && it.desk.is_some())
        }
        (
            "disk_low",
            "member_down"
            | "app_node_lost"
            | "node_crashed"
            | "desk_instance_down"
            | "control_disk_slow"
            | "backup_late"
            | "backup_failed"
            | "certificate_will_not_renew",
        ) => is_here() && is_full(at, facts),
        ("disk_low", _) => is_of_disk(effect, facts) && is_here(),
        ("clock_off", "certificate_ending") | ("node_crashed", "node_crashed") => is_here(),
        ("clock_off", _) => is_token_untimely(effect) || (is_of_clock(effect, facts) && is_here()),
        ("node_crashed", _) => is_refused_for_app_node(effect),
        _ => false,
    }
}

/// Returns whether the finding is an effect of the nodes that are down on this host.
fn follows_loss(at: &str, effect: &Finding, facts: &Facts) -> bool {
    let is_here = |node: &str| host(node, facts) == at;
    let mut lost_pops = facts.pops.iter().filter(|pop| pop.is_lost && is_here(&pop.name));
    let mut lost_app_nodes = facts.app_nodes.iter().filter(|it| it.is_lost && is_here(&it.name));
    match effect.code {
        "pop_lost" | "member_down" | "app_node_lost" | "node_crashed" | "desk_replication" => {
            is_here(&effect.node)
        }
        "no_quorum" => {
            let mut down = facts.members.iter().filter(|member| member.role.is_none()).peekable();
            down.peek().is_some() && down.all(|member| is_here(&member.name))
        }
        "site_lost" => {
            let members = facts.pops.iter();
            let mut members = members.filter(|pop| effect.subject.as_ref() == Some(&pop.site));
            members.all(|pop| is_here(&pop.name))
        }
        "calls_to_closed_pop" if effect.node.is_empty() => {
            let pops = effect.trunk.as_ref().and_then(|id| facts.trunks.get(id));
            lost_pops.any(|lost| pops.is_some_and(|pops| pops.contains(&lost.name)))
        }
        "partner_lost" => lost_pops.any(|lost| lost.record.partner == effect.node),
        "calls_unguarded" => lost_pops.next().is_some(),
        "residency_without_standby" => lost_pops
            .any(|lost| pop(&effect.node, facts).is_some_and(|it| it.region == lost.region)),
        "desk_unreachable" => {
            let answers = facts.members.iter().any(|it| it.role.is_some() && is_here(&it.name));
            !answers && lost_pops.any(|lost| ran_desk(lost, effect, facts))
        }
        "centre_no_node" => {
            let mut centres = facts.centres.iter().flatten().map(|one| &one.centre);
            let centre = centres.find(|centre| effect.centre.as_ref() == Some(&centre.tenant));
            let regions = centre.map(|centre| centre.regions.as_slice()).unwrap_or_default();
            lost_app_nodes.any(|node| regions.is_empty() || regions.contains(&node.region))
        }
        "no_app_node" | "centre_no_socket" | "screening_without_app" => {
            lost_app_nodes.next().is_some()
        }
        _ => is_refused_for_app_node(effect) && lost_app_nodes.next().is_some(),
    }
}

/// A lost host reports nothing. But desk has its name, or no remaining host of `meshctl up` has desk.
fn ran_desk(lost: &PopStatus, finding: &Finding, facts: &Facts) -> bool {
    let name = |url: &str| Some(url::Url::parse(url).ok()?.host_str()?.to_owned());
    let desk = finding.app.as_ref().and_then(|app| facts.app_kinds.get(app)?.desk.as_deref());
    let mut reports = facts.pops.iter().filter_map(|pop| pop.facts.as_ref());
    let is_nowhere_else = reports.any(|report| report.backup.is_some())
        && facts.proxies().all(|(_, proxy)| proxy.desk.is_none());
    name(&lost.web_url).is_some_and(|own| is_nowhere_else || desk.and_then(name) == Some(own))
}

pub(crate) fn is_full(at: &str, facts: &Facts) -> bool {
    let of_pop = pop(at, facts).and_then(|pop| pop.facts.as_ref()?.host.disk_free_bytes);
    let members = facts.members.iter().filter(|member| host(&member.name, facts) == at);
    let of_members = members.filter_map(|member| member.facts.as_ref()?.disk_free_bytes);
    of_members.chain(of_pop).any(|free| free < DISK_FULL_BYTES)
}

fn lacks_space(finding: &Finding) -> bool {
    finding.evidence.iter().any(|line| line.contains("No space left on device"))
}

pub(crate) fn is_of_disk(finding: &Finding, facts: &Facts) -> bool {
    ["disk_low", "backup_skipped"].contains(&finding.code)
        || sickness(finding, facts).is_some_and(|it| it.sign() == Sign::Disk)
        || lacks_space(finding)
}

pub(crate) fn is_of_clock(finding: &Finding, facts: &Facts) -> bool {
    finding.code == "clock_off"
        || sickness(finding, facts).is_some_and(|it| it.sign() == Sign::Clock)
}

fn is_token_untimely(finding: &Finding) -> bool {
    finding.code == "login_failing"
        && matches!(finding.subject.as_deref(), Some("token_expired" | "token_lifetime"))
}

fn is_refused_for_app_node(finding: &Finding) -> bool {
    finding.code == "calls_refused" && finding.subject.as_deref() == Some("no_app_node")
}

fn sickness(finding: &Finding, facts: &Facts) -> Option<Sickness> {
    (finding.code == "pop_sick").then(|| pop(&finding.node, facts)?.diagnosis)?
}

fn pop<'a>(name: &str, facts: &'a Facts) -> Option<&'a PopStatus> {
    facts.pops.iter().find(|pop| pop.name == name)
}

/// Returns the first POP of a node's host, because all its nodes share their disk, their clock and their loss.
pub(crate) fn host<'a>(node: &'a str, facts: &'a Facts) -> &'a str {
    let is_at = |pop: &PopStatus, address: &str| {
        !address.is_empty() && host_of(&pop.overlay_address) == host_of(address)
    };
    let name = match facts.members.iter().find(|member| member.name == node) {
        Some(member) => {
            let mut pops = facts.pops.iter();
            let own = pops.find(|pop| pop.region == member.region && is_at(pop, &member.address));
            own.map_or(node, |pop| pop.name.as_str())
        }
        None => certified_name(node),
    };
    // `meshctl up --members` names the further POPs of a host after its first.
    let first = name.rsplit_once('-').and_then(|(first, _)| pop(first, facts));
    let is_member = |first: &&PopStatus| {
        pop(name, facts).is_some_and(|it| !it.site.is_empty() && is_at(first, &it.overlay_address))
    };
    first.filter(is_member).map_or(name, |first| first.name.as_str())
}
