//! Notes on what depends on one host. They are no faults, because a mesh may be meant to have one host.

use mesh_host::diagnosis::Finding;
use mesh_identity::first::VOTERS_WANTED;
use meshctl_client::trunks::proof::{INBOUND, StoredTest};

use crate::doctor::gather::{Facts, PopStatus};

/// A note names so many trunks or centres.
const NAMED_MAX: usize = 10;

pub fn single_points(facts: &Facts) -> Vec<Finding> {
    let notes = [voters(facts), signer(facts), trunks(facts), centres(facts), carriers(facts)];
    let notes = notes.into_iter().chain([
        desk(facts),
        workspace(facts),
        silent_addresses(facts),
        backups(facts),
        backup_hosts(facts),
        super::notifications::note(facts),
    ]);
    notes.flatten().chain(super::sites::notes(facts)).collect()
}

fn backups(facts: &Facts) -> Option<Finding> {
    let sentence = "No backup would survive the loss of this host.";
    let fix = "meshctl up --backup-to DIR|s3://BUCKET, where DIR is mounted from another machine";
    let is_host_of_up =
        |site: &PopStatus| site.facts.as_ref().is_some_and(|it| it.backup.is_some());
    let are_off = facts.backups().is_empty()
        && facts.missing.is_empty()
        && facts.pops.iter().any(is_host_of_up);
    let risk =
        facts.backup_risk.clone().or_else(|| are_off.then(|| "no host takes daily backups".into()));
    let of_all = || facts.backups().iter().map(|backup| backup.risk()).collect::<Option<_>>();
    let risks = risk.map(|risk| vec![risk]).or_else(of_all);
    about(Finding::new("backup_one_host", sentence, fix), risks?)
}

/// With one instance of desk, the loss of its host needs a restore anyway.
fn backup_hosts(facts: &Facts) -> Option<Finding> {
    let hosts = Vec::from_iter(facts.backups().into_iter().map(|backup| backup.pop));
    let instances = facts.proxies().filter(|(_, proxy)| proxy.desk.is_some()).count();
    let sentence = "desk runs on several hosts, but its daily backups stop with one of them.";
    let fix =
        "On a second host with desk and a control node: meshctl up --backup-to DIR|s3://BUCKET";
    let note = Finding::new("backup_schedule_one_host", sentence, fix);
    let are_all_known = facts.pops.iter().all(|pop| pop.facts.is_some());
    (hosts.len() == 1 && instances > 1 && are_all_known).then(|| about(note, hosts))?
}

fn workspace(facts: &Facts) -> Option<Finding> {
    let instances = facts.proxies().filter(|(_, proxy)| proxy.desk.is_some());
    let instances = Vec::from_iter(instances.map(|(pop, _)| pop));
    let only = facts.web.workspace_host.as_ref().filter(|_| instances.len() > 1)?;
    let sentence = "desk runs on several hosts, but the workspace's name leads to only one.";
    let fix = "Add the other hosts to the name, behind a DNS health check or a load balancer.";
    let evidence = format!("it leads to {only}, and desk runs on {}", instances.join(", "));
    Some(Finding::new("workspace_one_host", sentence, fix).because(evidence))
}

fn silent_addresses(facts: &Facts) -> Option<Finding> {
    let sentence = "The workspace's name also leads to addresses that do not answer.";
    let fix = "Take them out of the DNS record until their hosts return. They can fail webhooks and the renewal of certificates.";
    let addresses = facts.web.silent_addresses.iter().map(ToString::to_string);
    about(Finding::new("workspace_address_silent", sentence, fix), addresses.collect())
}

fn desk(facts: &Facts) -> Option<Finding> {
    let sentence = "Logins, messages and customer data need one host.";
    let fix = "With three hosts: meshctl desk replicate";
    about(Finding::new("desk_one_host", sentence, fix), facts.web.desk_limits.clone())
}

/// Returns the note with these subjects as its evidence, or `None` without any.
pub(super) fn about(note: Finding, mut subjects: Vec<String>) -> Option<Finding> {
    let more = subjects.len().saturating_sub(NAMED_MAX);
    subjects.truncate(NAMED_MAX);
    subjects.extend((more > 0).then(|| format!("and {more} more")));
    (!subjects.is_empty()).then(|| note.because(subjects.join(", ")))
}

fn voters(facts: &Facts) -> Option<Finding> {
    let voters = facts.members.iter().filter(|member| !member.is_learner);
    let voters: Vec<String> = voters.map(|member| member.name.clone()).collect();
    let sentence = match (voters.len(), facts.members.len()) {
        (VOTERS_WANTED.., _) => return None,
        (1, 2) => "Two hosts do not survive losing the first, which has the only vote.",
        (1, _) => "Failover and changes to the configuration need the only voter.",
        _ => "Failover and changes to the configuration need both voters.",
    };
    about(Finding::new("few_voters", sentence, "Run control nodes on three hosts."), voters)
}

fn signer(facts: &Facts) -> Option<Finding> {
    // A member that reported nothing may be a second one.
    let reports: Option<Vec<_>> =
        facts.members.iter().map(|member| Some((member, member.facts.as_ref()?))).collect();
    let signers = reports?.into_iter().filter(|(_, report)| report.issues_certificates);
    let signers: Vec<String> = signers.map(|(member, _)| member.name.clone()).collect();
    let sentence = "Only one control node can admit hosts and renew certificates.";
    let note = Finding::new("one_signer", sentence, "Give a second one the CA key and [ca].");
    (signers.len() == 1).then(|| about(note, signers))?
}

fn trunks(facts: &Facts) -> Option<Finding> {
    // A desk phone has one POP at a time, and a mesh may have thousands.
    let is_shared = |id: &String| !facts.accounts.contains(id) || facts.browser_trunks.contains(id);
    let single = facts.trunks.iter().filter_map(|(id, pops)| match pops.as_slice() {
        [pop] if is_shared(id) => Some(format!("{id} at {pop}")),
        _ => None,
    });
    let fix = "Add a POP on another host: meshctl trunks set TRUNK pops+=POP";
    about(
        Finding::new("trunk_one_pop", "New calls of these trunks need one POP.", fix),
        single.collect(),
    )
}

fn centres(facts: &Facts) -> Option<Finding> {
    let single = facts.centres.iter().flatten().filter_map(|one| {
        let regions = &one.centre.regions;
        let mut nodes = facts
            .app_nodes
            .iter()
            .filter(|node| regions.is_empty() || regions.contains(&node.region));
        let only = nodes.next().filter(|_| nodes.next().is_none())?;
        Some(format!("{} at {}", one.centre.tenant, only.name))
    });
    let sentence = "The queues of these centres need one application node.";
    let fix = "Run one on another host, and add its region to the centre's regions.";
    about(Finding::new("centre_one_node", sentence, fix), single.collect())
}

/// The mesh cannot read a carrier's list, so only a call that arrives shows that it has a POP's address.
fn carriers(facts: &Facts) -> Option<Finding> {
    let was_called = |id: &String, pop: &String| {
        let site = facts.pops.iter().find(|site| site.name == *pop);
        let calls = site.and_then(|site| site.facts.as_ref()?.trunks.get(id));
        let status = facts.failover.iter().find(|status| status.trunk == *id);
        let is_arrival =
            |test: &StoredTest| test.direction == INBOUND && test.pop == *pop && !test.expired;
        calls.is_some_and(|calls| calls.attempts > calls.sent)
            || status.is_some_and(|status| status.proof.tests.iter().any(is_arrival))
    };
    let not_called = |id: &String| {
        // A pair is one address.
        let record =
            |name: &String| facts.pops.iter().map(|it| &it.record).find(|it| it.pop_id == *name);
        let pops =
            facts.trunks.get(id)?.iter().filter(|pop| !record(pop).is_some_and(|it| it.standby));
        let pops = Some(Vec::from_iter(pops)).filter(|pops| pops.len() > 1)?;
        let is_known = |pop: &String| {
            was_called(id, pop) || record(pop).is_some_and(|it| was_called(id, &it.partner))
        };
        let pops =
            Vec::from_iter(pops.into_iter().filter(|pop| !is_known(pop)).map(String::as_str));
        (!pops.is_empty()).then(|| format!("{id} at {}", pops.join(" and ")))
    };
    let carriers = facts.inbound_trunks.iter().filter(|id| !facts.accounts.contains(*id));
    let sentence =
        "The carriers of these trunks have not called every POP, and may not know its address.";
    let fix = "Enter every SIP address of `meshctl pops` at the carrier. To check one, cordon the other POPs and call your number.";
    about(
        Finding::new("carrier_addresses", sentence, fix),
        carriers.filter_map(not_called).collect(),
    )
}
