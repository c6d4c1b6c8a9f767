//! Host statistics from the kernel. A missing file, as in many containers, yields no figure.

use std::collections::BTreeMap;
use std::fs::read_to_string;

use mesh_host::diagnosis::facts::Host;

use crate::config::Config;

/// Each core has its ticks in softirq, and all its ticks.
#[derive(Debug, Default)]
pub(crate) struct Ticks(BTreeMap<String, (u64, u64)>);

impl Ticks {
    pub(crate) fn read() -> Self {
        Self::parse(&read_to_string("/proc/stat").unwrap_or_default())
    }

    pub(crate) fn parse(text: &str) -> Self {
        let core = |line: &str| {
            let mut words = line.split_ascii_whitespace();
            let name = words.next().filter(|name| name.starts_with("cpu") && *name != "cpu")?;
            // The time of guests, which follows, is part of that of users.
            let ticks: Vec<u64> = words.take(8).filter_map(|word| word.parse().ok()).collect();
            Some((name.to_owned(), (*ticks.get(6)?, ticks.iter().sum())))
        };
        Self(text.lines().filter_map(core).collect())
    }

    pub(crate) fn softirq_percent(&self, before: &Self) -> BTreeMap<String, u64> {
        let mut percent = BTreeMap::new();
        for (name, (softirq, all)) in &self.0 {
            let (softirq_before, all_before) = before.0.get(name).copied().unwrap_or_default();
            let all = all.saturating_sub(all_before).max(1);
            percent.insert(name.clone(), softirq.saturating_sub(softirq_before) * 100 / all);
        }
        percent
    }
}

/// Looks at the machine; the load of its cores is that between two readings.
pub(crate) fn collect(config: &Config, before: &Ticks, now: &Ticks) -> Host {
    let disk = rustix::fs::statvfs(&config.data_dir).ok();
    Host {
        softirq_percent: now.softirq_percent(before),
        conntrack_count: sysctl("net/netfilter/nf_conntrack_count"),
        conntrack_max: sysctl("net/netfilter/nf_conntrack_max"),
        rmem_max: sysctl("net/core/rmem_max"),
        disk_free_bytes: disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
        ways: super::routes::egress_routes(config),
    }
}

pub(super) fn sysctl(name: &str) -> u64 {
    read_to_string(format!("/proc/sys/{name}")).unwrap_or_default().trim().parse().unwrap_or(0)
}

/// Returns how many packets found the table of connections full since the machine started.
pub(super) fn conntrack_drops() -> u64 {
    let text = read_to_string("/proc/self/net/stat/nf_conntrack").unwrap_or_default();
    // A packet that loses the race for an entry counts as both, and is no sign of a full table.
    column(&text, "drop").saturating_sub(column(&text, "insert_failed"))
}

/// Adds up a column of hexadecimal numbers in a table whose first line has the names.
fn column(table: &str, name: &str) -> u64 {
    let mut rows = table.lines().map(str::split_ascii_whitespace);
    let Some(at) = rows.next().and_then(|mut head| head.position(|word| word == name)) else {
        return 0;
    };
    rows.filter_map(|mut row| u64::from_str_radix(row.nth(at)?, 16).ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_tables_are_read() {
        assert!(!Ticks::read().0.is_empty());
        let before = Ticks::parse("cpu 1 1 1 1 1 1 1 1\ncpu0 10 0 0 900 0 0 5 0 0 0");
        let now = Ticks::parse("cpu0 20 0 0 910 0 0 85 0 9 0\ncpu1 nonsense");
        assert_eq!(now.softirq_percent(&before), BTreeMap::from([("cpu0".to_owned(), 80)]));
        assert_eq!(column("early_drop drop\n01 0a\n01 10\n", "drop"), 26);
        assert_eq!(column("", "drop"), 0);
    }
}
