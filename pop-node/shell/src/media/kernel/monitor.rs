//! Watches what the kernel relay depends on and no thread of ours sees: routes, and the load of soft interrupts.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{RTMGRP_IPV4_ROUTE, RTMGRP_IPV4_RULE, RTMGRP_IPV6_ROUTE, RTMGRP_LINK};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, socket,
};

use crate::facts::host::Ticks;

const INTERVAL: Duration = Duration::from_millis(100);
/// The load is measured once in so many intervals. A host with a full BGP table changes routes all the time, so
/// they also count at most once in as many.
const INTERVALS_PER_SECOND: u32 = 10;
const MESSAGES_PER_INTERVAL_MAX: usize = 1_024;
/// A core that spends this much in soft interrupts lets the queue of its network device overflow.
const SATURATED_PERCENT: u32 = 90;

#[derive(Debug)]
pub struct Monitor {
    route_changes: AtomicU64,
    has_streams: AtomicBool,
    /// The share of the last second that each core spent in soft interrupts. It is 0 while the kernel has no
    /// streams of ours, because the load is then that of other software.
    softirq_percent: Vec<AtomicU32>,
}

impl Monitor {
    pub(super) fn new(ticks: &Ticks) -> Self {
        let cores = by_core(ticks, ticks).map(|(core, _)| core + 1).max().unwrap_or(0);
        Self {
            route_changes: AtomicU64::new(0),
            has_streams: AtomicBool::new(false),
            softirq_percent: (0..cores).map(|_| AtomicU32::new(0)).collect(),
        }
    }

    /// Watches for as long as the monitor is in use.
    pub fn start(self: &Arc<Self>) -> io::Result<()> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let routes =
            socket(AddressFamily::Netlink, SockType::Raw, flags, SockProtocol::NetlinkRoute)?;
        let groups = RTMGRP_LINK | RTMGRP_IPV4_ROUTE | RTMGRP_IPV4_RULE | RTMGRP_IPV6_ROUTE;
        bind(routes.as_raw_fd(), &NetlinkAddr::new(0, groups.cast_unsigned()))?;
        let monitor = Arc::downgrade(self);
        std::thread::Builder::new()
            .name("kernel-relay".into())
            .spawn(move || watch(&monitor, &routes))?;
        Ok(())
    }

    pub(super) fn route_changes(&self) -> u64 {
        self.route_changes.load(Relaxed)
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

fn watch(monitor: &Weak<Monitor>, routes: &OwnedFd) {
    let mut ticks = Ticks::read();
    let mut has_changed = false;
    let mut since_change = INTERVALS_PER_SECOND;
    for interval in (1..=INTERVALS_PER_SECOND).cycle() {
        std::thread::sleep(INTERVAL);
        let Some(monitor) = monitor.upgrade() else { return };
        has_changed |= discard_messages(routes);
        since_change = since_change.saturating_add(1);
        if since_change >= INTERVALS_PER_SECOND && std::mem::take(&mut has_changed) {
            monitor.route_changes.fetch_add(1, Relaxed);
            since_change = 0;
        }
        if interval == INTERVALS_PER_SECOND {
            let before = std::mem::replace(&mut ticks, Ticks::read());
            monitor.note_load(&before, &ticks);
        }
    }
}

/// Returns whether there were any. `ENOBUFS` reports those that were lost.
fn discard_messages(socket: &OwnedFd) -> bool {
    let has_one = |_: &usize| {
        matches!(
            recv(socket.as_raw_fd(), &mut [0; 16], MsgFlags::empty()),
            Ok(_) | Err(Errno::ENOBUFS)
        )
    };
    (0..MESSAGES_PER_INTERVAL_MAX).take_while(has_one).count() > 0
}
