//! Rules about a POP as a whole.

use mesh_host::diagnosis::facts::{CONNTRACK_DROPS, PopFacts, RATED, RATED_BAD};
use mesh_host::diagnosis::{Finding, host};

use super::calls::Calls;
use super::{mesh, trunk};
use crate::doctor::bytes;
use crate::doctor::gather::{Facts, PopStatus};

/// Fewer dropped packets are less than a second of one call.
const DROPS_MIN: u64 = 50;
const DISK_LOW_BYTES: u64 = 256 << 20;

pub(super) fn judge(site: &PopStatus, facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    if site.is_lost && !site.is_cordoned {
        let fix = format!(
            "On its host: systemctl status pop-node. If it is meant to be off: meshctl pops cordon {}",
            site.name
        );
        let why = facts.missing.get(&site.name).cloned().unwrap_or_default();
        found.push(Finding::new("pop_lost", "A POP does not answer.", &fix).because(why));
    }
    if let Some(sickness) = site.sickness.as_ref().filter(|_| !site.is_lost) {
        let fix = "Find what takes its CPU, network, disk or clock. It returns by itself after a minute of health.";
        let finding =
            Finding::new("pop_sick", "Its host serves it badly.", fix).hurting(site.calls.into());
        found.push(finding.because(sickness.clone()).because(site.signs.clone()));
    }
    let Some(report) = &site.facts else { return found };
    for (id, of) in &report.trunks {
        let is_account = facts.accounts.contains(id);
        let only = facts.call.as_deref();
        let mut own = Calls { id, trunk: of, is_account, only }.judge(site.is_cordoned);
        trunk::judge(id, of, &mut own);
        found.extend(own.into_iter().map(|one| one.of_trunk(id)));
    }
    if facts.call.is_none() {
        blame_own_ports(report, &mut found);
    }
    found.extend(host::judge(&report.host, report.count(CONNTRACK_DROPS)));
    found.extend(mesh::certificate(report.certificate.as_ref(), facts));
    found.extend(capacity(report));
    found.extend(sound(report));
    found.extend(risks(report, facts));
    found
}

/// If nearly all trunks are silent, the fault is not theirs.
fn blame_own_ports(report: &PopFacts, found: &mut Vec<Finding>) {
    let silent = found.iter().filter(|one| one.code == "no_audio").count();
    let talking = report.trunks.values().filter(|trunk| trunk.calls + trunk.answered > 0).count();
    if silent < 2 || silent * 4 < talking * 3 {
        return;
    }
    let fix = format!(
        "Open UDP {} in its firewall and security group; behind NAT, set [media] advertise.",
        report.media_ports
    );
    let mut closed = Finding::new("rtp_ports_closed", "No media reaches this POP.", &fix)
        .because(format!("{silent} of {} trunks with calls are silent", talking.max(silent)))
        .last_seen(u64::MAX);
    for one in found.extract_if(.., |one| one.code == "no_audio") {
        // Both legs of a call may be here.
        closed.calls_hurt += one.calls_hurt.div_ceil(2);
        closed.last_seconds_ago = closed.last_seconds_ago.min(one.last_seconds_ago);
        closed.calls = one.calls;
    }
    found.push(closed);
}

fn capacity(report: &PopFacts) -> Vec<Finding> {
    let mut found = Vec::new();
    let taken = report.count("media_bind_failed").count;
    let ports = format!(
        "{} of {} pairs in {} are in use; {taken} could not be opened",
        report.ports_used,
        report.ports_limit.unwrap_or(0),
        report.media_ports
    );
    let load = format!(
        "{} of {} calls, its busiest media thread at {} %",
        report.calls, report.calls_limit, report.busy_percent
    );
    let widen = "Widen [media] ports, or use shared_port. If ports could not be opened, see who has \
                 them (ss -uanp) and raise LimitNOFILE.";
    let grow = "Add a POP to its trunks; if its CPU has room, raise [limits] max_calls and max_cost, or [media] threads.";
    for (counter, finding, evidence) in [
        (
            "no_port",
            Finding::new(
                "media_ports_used_up",
                "Calls are refused for want of a media port.",
                widen,
            ),
            &ports,
        ),
        (
            "overload",
            Finding::new("overloaded", "Calls are refused because it is at its limit.", grow),
            &load,
        ),
        (
            "shed",
            Finding::new("overloaded", "Calls come faster than it can set them up.", grow),
            &load,
        ),
    ] {
        if let Some(refused) = report.counted.get(counter) {
            found.push(
                finding
                    .because(evidence.clone())
                    .hurting(refused.count)
                    .last_seen(refused.last_seconds_ago),
            );
        }
    }
    let is_near = |used: usize, limit: usize| limit > 0 && used >= limit - limit / 10;
    if found.is_empty() && is_near(report.ports_used, report.ports_limit.unwrap_or(0)) {
        found.push(
            Finding::new("media_ports_used_up", "Few media ports are left.", widen).because(ports),
        );
    } else if found.is_empty() && is_near(report.calls, report.calls_limit) {
        found.push(Finding::new("near_capacity", "It will soon refuse calls.", grow).because(load));
    }
    found
}

fn sound(report: &PopFacts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (counter, sockets) in
        [("media_socket_full", "media"), ("overlay_socket_full", "the overlay")]
    {
        let Some(drops) = report.counted.get(counter).filter(|drops| drops.count >= DROPS_MIN)
        else {
            continue;
        };
        let fix = "sysctl -w net.core.rmem_max=16777216, and restart the POP. If it is that high already, the POP lacks CPU.";
        found.push(
            Finding::new(
                "socket_drops",
                "The kernel drops packets before the POP reads them.",
                fix,
            )
            .because(format!("{} packets at the sockets of {sockets}", drops.count))
            .because(format!("net.core.rmem_max is {}", report.host.rmem_max))
            .hurting(drops.count.min(report.calls as u64))
            .last_seen(drops.last_seconds_ago),
        );
    }
    let bad = report.count(RATED_BAD);
    let rated = report.count(RATED).count;
    if bad.count >= 12 && bad.count >= rated / 10 {
        let fix = "meshctl calls list, then meshctl calls show ID: it tells the carrier's side from the path between POPs.";
        found.push(
            Finding::new("poor_audio", "Much of the sound that it receives is bad.", fix)
                .because(format!("{} of {rated} intervals of 5 s have a MOS below 3.6", bad.count))
                .hurting(bad.count.saturating_mul(report.calls as u64).div_ceil(rated.max(1)))
                .last_seen(bad.last_seconds_ago),
        );
    }
    found
}

/// Callers may not notice these yet.
fn risks(report: &PopFacts, facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |code: &'static str, sentence: &str, fix: &str, evidence: Vec<String>| {
        if !evidence.is_empty() {
            found.push(Finding { evidence, ..Finding::new(code, sentence, fix) });
        }
    };
    // A few checkpoints are always in transit to a standby, and a single-POP mesh has no standby.
    if report.unguarded > report.calls / 10 && facts.pops.len() > 1 {
        let evidence = vec![format!("{} halves of calls have no guardian", report.unguarded)];
        add(
            "calls_unguarded",
            "Calls would end with this POP.",
            "meshctl drills preview says why.",
            evidence,
        );
    }
    if report.view_is_stale {
        let (fix, evidence) =
            ("See in its log why its watch fails.", "no control node feeds its view");
        add("view_stale", "It routes by old data.", fix, vec![evidence.to_owned()]);
    }
    if let Some(free) = report.host.disk_free_bytes.filter(|free| *free < DISK_LOW_BYTES) {
        let fix = "Make room on the disk of [pop] data_dir.";
        let evidence = format!("{} are free", bytes(free));
        add("disk_low", "Call records will soon find no room.", fix, vec![evidence]);
    }
    let living =
        facts.pops.iter().filter(|site| !site.is_lost && report.unreached.contains(&site.name));
    let unreached = living.map(|site| format!("no link to {}", site.name)).collect();
    let fix = "Open the UDP port of [overlay] between them; meshctl paths list";
    add("link_down", "It cannot reach other POPs that live.", fix, unreached);
    let fix = "Look at the BMP session on the router, and at /bgp of the POP.";
    add(
        "bgp_feed_down",
        "An upstream would fail without warning.",
        fix,
        report.silent_routers.clone(),
    );
    let fix = "Replace the files of [[sip.certificate]].";
    add("certificate_ending", "Carriers will refuse TLS.", fix, report.sip_certificates.clone());
    found
}
