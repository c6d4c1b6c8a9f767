//! Watches what the kernel relay depends on and no thread of ours sees: routes, and the load of soft interrupts.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::routes::RouteWatch;
use crate::cpu::Ticks;

const LOAD_INTERVAL: Duration = Duration::from_secs(1);
/// A core that spends this much in soft interrupts lets the queue of its network device overflow.
const SATURATED_PERCENT: u32 = 90;

#[derive(Debug)]
pub struct Monitor {
    has_streams: AtomicBool,
    /// The share of the last second that each core spent in soft interrupts. It is 0 while the kernel has no
    /// streams of ours, because the load is then that of other software.
    softirq_percent: Vec<AtomicU32>,
}

impl Monitor {
    pub(super) fn new(ticks: &Ticks) -> Self {
        let cores = by_core(ticks, ticks).map(|(core, _)| core + 1).max().unwrap_or(0);
        Self {
            has_streams: AtomicBool::new(false),
            softirq_percent: (0..cores).map(|_| AtomicU32::new(0)).collect(),
        }
    }

    /// Watches for as long as the monitor is in use.
    pub(super) fn start(self: &Arc<Self>, routes: RouteWatch) -> io::Result<()> {
        let monitor = Arc::downgrade(self);
        std::thread::Builder::new()
            .name("kernel-relay".into())
            .spawn(move || watch(&monitor, routes))?;
        Ok(())
    }

    pub(super) fn note_streams(&self) {
        self.has_streams.store(true, Relaxed);
    }

    /// Returns the load of one core, or with `None` of the busiest.
    pub fn softirq_percent(&self, core: Option<usize>) -> u32 {
        let cores = self.softirq_percent.iter().enumerate();
        let cores = cores.filter(|(number, _)| core.is_none_or(|core| core == *number));
        cores.map(|(_, percent)| percent.load(Relaxed)).max().unwrap_or(0)
    }

    pub fn is_saturated(&self) -> bool {
        self.softirq_percent(None) >= SATURATED_PERCENT
    }

    pub(super) fn note_load(&self, before: &Ticks, now: &Ticks) {
        let has_streams = self.has_streams.swap(false, Relaxed);
        for (core, percent) in by_core(before, now) {
            if let Some(stored) = self.softirq_percent.get(core) {
                stored.store(if has_streams { percent } else { 0 }, Relaxed);
            }
        }
    }
}

fn by_core(before: &Ticks, now: &Ticks) -> impl Iterator<Item = (usize, u32)> {
    now.softirq_percent(before).into_iter().filter_map(|(name, percent)| {
        Some((name.strip_prefix("cpu")?.parse().ok()?, u32::try_from(percent).ok()?))
    })
}

fn watch(monitor: &Weak<Monitor>, mut routes: RouteWatch) {
    let mut ticks = Ticks::read();
    loop {
        routes.run_for(LOAD_INTERVAL);
        let Some(monitor) = monitor.upgrade() else { return };
        let before = std::mem::replace(&mut ticks, Ticks::read());
        monitor.note_load(&before, &ticks);
    }
}
