//! The load of the machine's cores. Without /proc/stat, as in many containers, there are none.

use std::collections::BTreeMap;
use std::fs::read_to_string;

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_softirq_is_that_between_two_readings() {
        assert!(!Ticks::read().0.is_empty());
        let before = Ticks::parse("cpu 1 1 1 1 1 1 1 1\ncpu0 10 0 0 900 0 0 5 0 0 0");
        let now = Ticks::parse("cpu0 20 0 0 910 0 0 85 0 9 0\ncpu1 nonsense");
        assert_eq!(now.softirq_percent(&before), BTreeMap::from([("cpu0".to_owned(), 80)]));
    }
}
