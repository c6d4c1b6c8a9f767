//! Detects a machine that is too busy for timing figures to be trusted.

use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(20);
/// A shorter stall does not count as an audio gap.
const STALL_MAX: Duration = super::figures::SILENCE;
/// With less idle time than this, processes often wait for a core.
const IDLE_PERCENT_MIN: u64 = 20;

/// Runs `work`; also returns a warning if the machine was busy meanwhile.
pub(crate) async fn monitor<T>(work: impl Future<Output = T>) -> (T, Option<String>) {
    let before = CpuTicks::read();
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    // A task of its own, because `work` blocks its thread at times.
    let timer = tokio::spawn(async move {
        let mut longest = Duration::ZERO;
        loop {
            let start = Instant::now();
            if tokio::time::timeout(TICK, &mut stopped).await.is_ok() {
                return longest;
            }
            longest = longest.max(start.elapsed().saturating_sub(TICK));
        }
    });
    let output = work.await;
    drop(stop);
    let idle = before.zip(CpuTicks::read()).and_then(|(before, now)| now.idle_percent(before));
    (output, warning(timer.await.unwrap_or_default(), idle))
}

fn warning(stall: Duration, idle_percent: Option<u64>) -> Option<String> {
    let evidence = match idle_percent {
        Some(idle) if idle < IDLE_PERCENT_MIN => format!("CPUs {} % in use", 100 - idle),
        _ if stall > STALL_MAX => format!("a stall of {} ms", stall.as_millis()),
        _ => return None,
    };
    Some(format!(
        "This machine was busy ({evidence}), which may have spoiled the result.\n\
         Stop other work and run it again, or try fewer --calls."
    ))
}

/// Time of all cores since boot.
#[derive(Clone, Copy)]
struct CpuTicks {
    idle: u64,
    total: u64,
}

impl CpuTicks {
    fn read() -> Option<Self> {
        Self::parse(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    /// Reads user, nice, system, idle, iowait, irq, softirq and steal; see `proc_stat(5)`.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        Some(Self { idle: ticks.get(3)? + ticks.get(4)?, total: ticks.iter().sum() })
    }

    fn idle_percent(self, since: Self) -> Option<u64> {
        let idle = self.idle.checked_sub(since.idle)?;
        (idle * 100).checked_div(self.total.checked_sub(since.total)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_cores_or_a_stall_cause_a_warning() {
        let before = CpuTicks::parse("cpu  10 0 10 80 0 0 0 0 7 0\ncpu0 1").unwrap();
        let now = CpuTicks::parse("cpu  90 0 20 83 2 0 0 5 9 0\ncpu0 1").unwrap();
        assert!(warning(TICK, now.idle_percent(before)).unwrap().contains("95 % in use"));
        assert!(warning(Duration::from_millis(300), None).unwrap().contains("300 ms"));
        assert_eq!(warning(TICK, Some(60)), None);
    }
}
