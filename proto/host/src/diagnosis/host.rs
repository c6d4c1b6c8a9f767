//! Rules about the machine of a POP. They need no running process, so `pop-node check` has them too.

use super::Finding;
use super::facts::{EventCount, Host};
use crate::service::USER;

/// `conntrack_drops` is what the kernel dropped lately for want of an entry.
pub fn judge(host: &Host, conntrack_drops: EventCount) -> Vec<Finding> {
    let mut found = Vec::new();
    found.extend(interrupts(host));
    found.extend(conntrack(host, conntrack_drops));
    for route in host.ways.iter().filter(|route| route.leaves_by != route.interface) {
        let address = &route.address;
        let interface = &route.interface;
        let sentence = format!("Traffic from {address} leaves through the wrong upstream.");
        let fix = format!(
            "ip route add default via GATEWAY dev {interface} table 101; ip rule add from {address} table 101"
        );
        let strict =
            if route.rp_filter == 1 { ", so the kernel also drops what arrives there" } else { "" };
        found.push(
            Finding::new("wrong_upstream", &sentence, &fix)
                .because(format!(
                    "{address} is on {interface}, its route leaves by {}",
                    route.leaves_by
                ))
                .because(format!("rp_filter of {interface} is {}{strict}", route.rp_filter)),
        );
    }
    found
}

pub fn unwritable(obstacle: String) -> Finding {
    let fix =
        "Move the file below /var/lib/voxmesh, and give its directory to the user of the service.";
    Finding::new("certificate_will_not_renew", "Its certificate cannot be replaced.", fix)
        .because(obstacle)
}

/// One core may take all interrupts as long as they leave it time.
fn interrupts(host: &Host) -> Option<Finding> {
    let (core, most) = host.softirq_percent.iter().max_by_key(|(_, percent)| **percent)?;
    let others = host.softirq_percent.iter().filter(|(other, _)| *other != core);
    let next = others.map(|(_, percent)| *percent).max()?;
    (*most >= 50 && next <= most / 4).then(|| {
        let fix = "Give the card a queue for each core (ethtool -L DEV combined N) and run irqbalance, \
                   or set rps_cpus of its queues.";
        Finding::new("interrupts_on_one_core", "One core handles nearly all packets.", fix)
            .because(format!("{core} spends {most} % in softirq, the next core {next} %"))
    })
}

fn conntrack(host: &Host, drops: EventCount) -> Option<Finding> {
    let count = host.conntrack_count;
    let max = host.conntrack_max;
    (drops.count > 0 || (max > 0 && count >= max - max / 10)).then(|| {
        let fix = format!(
            "Exempt the SIP and media ports with notrack, or: sysctl -w net.netfilter.nf_conntrack_max={}",
            max.saturating_mul(4)
        );
        Finding::new("conntrack_full", "The conntrack table has no room for new calls.", &fix)
            .because(format!("{count} of {max} entries are in use, {} packets were dropped", drops.count))
    })
}

/// Returns the fix for a failed upload to a recording store, for the log and for the finding.
pub fn upload_fix(store: &str, error: &str) -> String {
    let dir = store.trim_start_matches("file://");
    if store.starts_with("s3://") {
        format!("Check that {store} exists, and the AWS_* variables of pop-node.service.")
    } else if error.contains("Read-only file system") {
        format!(
            "Run systemctl edit pop-node, add ReadWritePaths={dir} under [Service], and restart it."
        )
    } else if error.contains("Permission denied") {
        format!("On the node's host: install -d -o {USER} -g {USER} {dir}")
    } else {
        format!("Check that {dir} is a mounted directory with free space.")
    }
}
