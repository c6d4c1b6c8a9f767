//! The signs of sickness that only a blocking call can measure. Each has a thread, so that a disk that hangs
//! holds up nothing else.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use proto::control::Sign;

use crate::config::Config;
use crate::drops::{Drops, Reason};
use crate::media::SocketDrops;

const INTERVAL: Duration = Duration::from_secs(1);
/// A write that failed counts as one that took this long.
const FAILED_WRITE_TIME: Duration = Duration::from_secs(60);
/// Drop reasons that show that this process fell behind with media.
const BACKLOG_DROPS: [Reason; 3] =
    [Reason::MediaSocketFull, Reason::OverlaySocketFull, Reason::DatagramQueueFull];

#[derive(Debug, Default)]
pub struct Gauges {
    disk: Mutex<Disk>,
    drops_per_second: AtomicU64,
}

#[derive(Debug, Default)]
struct Disk {
    /// The durations of the last two writes.
    took: [Duration; 2],
    writing_since: Option<Instant>,
}

impl Disk {
    /// One slow write, such as behind a backup, counts only while it goes on.
    fn time(&self, now: Instant) -> Duration {
        let [before, last] = self.took;
        before.min(last).max(self.writing_since.map_or(Duration::ZERO, |since| now - since))
    }

    fn note_write(&mut self, took: Duration) {
        *self = Self { took: [self.took[1], took], writing_since: None };
    }
}

impl Gauges {
    /// Measures the signs that are switched on, until the process ends.
    pub fn start(
        config: &Config,
        sockets: &Arc<Mutex<SocketDrops>>,
        drops: &Drops,
    ) -> io::Result<Arc<Self>> {
        let gauges = Arc::new(Self::default());
        if config.defences.signs.contains(&Sign::Disk) {
            let gauges = gauges.clone();
            let path = config.data_dir.join("disk-probe");
            Builder::new().name("disk".into()).spawn(move || gauges.watch_disk(&path))?;
        }
        if config.defences.signs.contains(&Sign::Drops) {
            let gauges = gauges.clone();
            let sockets = sockets.clone();
            let drops = drops.clone();
            Builder::new()
                .name("drops".into())
                .spawn(move || gauges.watch_drops(&sockets, &drops))?;
        }
        Ok(gauges)
    }

    /// Returns how long the quicker of the last two writes took, or the one under way if that is longer.
    pub fn disk_time(&self) -> Duration {
        self.disk().time(Instant::now())
    }

    pub fn drops_per_second(&self) -> u64 {
        self.drops_per_second.load(Ordering::Relaxed)
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watch_disk(&self, path: &Path) {
        loop {
            let began = Instant::now();
            self.disk().writing_since = Some(began);
            let took = write(path).map_or(FAILED_WRITE_TIME, |()| began.elapsed());
            self.disk().note_write(took);
            sleep(INTERVAL);
        }
    }

    fn watch_drops(&self, sockets: &Mutex<SocketDrops>, drops: &Drops) {
        let mut errors = udp_errors();
        let mut before = 0;
        loop {
            sleep(INTERVAL);
            // The table of sockets is long, so it is read only when some socket of the host has dropped.
            let latest = udp_errors();
            if std::mem::replace(&mut errors, latest) != latest
                && let Ok(mut sockets) = sockets.lock()
            {
                // The admin page logs it if the table cannot be read.
                let _ = sockets.count(drops);
            }
            let total: u64 = BACKLOG_DROPS.iter().map(|reason| drops.get(*reason)).sum();
            self.drops_per_second.store(total - before, Ordering::Relaxed);
            before = total;
        }
    }
}

fn write(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(b"Written each second, to see how the disk does.\n")?;
    file.sync_data()
}

/// Returns the host's `InErrors` of UDP, over IPv4 and IPv6.
pub(crate) fn udp_errors() -> [Option<u64>; 2] {
    [("snmp", "Udp:", 3), ("snmp6", "Udp6InErrors", 1)].map(|(file, row, column)| {
        let text = std::fs::read_to_string(Path::new("/proc/self/net").join(file)).ok()?;
        text.lines()
            .rfind(|line| line.starts_with(row))?
            .split_whitespace()
            .nth(column)?
            .parse()
            .ok()
    })
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    #[test]
    fn a_slow_write_that_is_over_counts_only_after_another() {
        let mut disk = Disk::default();
        let now = Instant::now();
        let slow = Duration::from_secs(3);
        disk.writing_since = Some(now);
        assert_eq!(disk.time(now + slow), slow);
        disk.note_write(slow);
        assert_eq!(disk.time(now + slow), Duration::ZERO);
        disk.note_write(2 * slow);
        assert_eq!(disk.time(now + slow), slow);
    }

    #[test]
    #[ignore = "needs IPv6 on loopback"]
    fn a_full_socket_shows_in_the_errors_of_the_host() {
        for (family, address) in ["127.0.0.1:0", "[::1]:0"].into_iter().enumerate() {
            let socket = UdpSocket::bind(address).unwrap();
            let before = udp_errors()[family];
            socket2::SockRef::from(&socket).set_recv_buffer_size(4_096).unwrap();
            for _ in 0..50 {
                socket.send_to(&[0; 1_000], socket.local_addr().unwrap()).unwrap();
            }
            assert!(udp_errors()[family] > before, "{address}");
        }
    }
}
