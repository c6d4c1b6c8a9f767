//! Host statistics from the kernel. A missing file, as in many containers, yields no figure.

use std::fs::read_to_string;

use mesh_host::diagnosis::facts::Host;

use crate::config::Config;
use crate::cpu::Ticks;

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
        assert_eq!(column("early_drop drop\n01 0a\n01 10\n", "drop"), 26);
        assert_eq!(column("", "drop"), 0);
    }
}
