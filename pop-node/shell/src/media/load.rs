//! How busy the calling thread is, with the kernel relay if that takes its time.

use std::time::Duration;

use proto::time::Instant;

use super::kernel::Monitor;

const INTERVAL: Duration = Duration::from_secs(1);

/// Measures the CPU time of the calling thread, second by second.
#[derive(Debug, Default)]
pub(super) struct Load {
    before: Option<(Instant, Duration)>,
    /// The last measurement.
    pub(super) percent: u32,
}

impl Load {
    /// Returns the share of a core used since the last measurement, 0 to 1. It is `None` if asked more often
    /// than once a second, and where the system does not report it. `kernel` is given while it relays.
    pub(super) fn measure(&mut self, kernel: Option<&Monitor>, now: Instant) -> Option<f64> {
        if self.before.is_some_and(|(at, _)| now - at < INTERVAL) {
            return None;
        }
        let cpu = cpu()?;
        let (at, before) = self.before.replace((now, cpu))?;
        let share = cpu.saturating_sub(before).as_secs_f64() / (now - at).as_secs_f64();
        let softirq = |core| kernel.map_or(0, |kernel| kernel.softirq_percent(core));
        let own_core = f64::from(softirq(Some(rustix::thread::sched_getcpu()))) / 100.0;
        let share = (share + own_core).min(1.0);
        self.percent = ((share * 100.0).round() as u32).max(softirq(None));
        Some(share)
    }
}

/// Reads the time on a core so far: the first number of the kernel's account, in ns.
fn cpu() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_thread_is_seen_and_an_idle_one() {
        let mut load = Load::default();
        assert_eq!(load.measure(None, Instant::ZERO), None);
        let before = cpu().unwrap();
        let mut turns = 0_u64;
        while cpu().unwrap().saturating_sub(before) < Duration::from_millis(20) {
            turns += 1;
        }
        assert!(turns > 0 && load.measure(None, Instant::from_millis(500)).is_none());
        let busy = load.measure(None, Instant::from_millis(1_000)).unwrap();
        assert!(busy >= 0.02, "{busy}");
        assert!(load.measure(None, Instant::from_millis(1_000_000)).unwrap() < 0.02);
    }
}
