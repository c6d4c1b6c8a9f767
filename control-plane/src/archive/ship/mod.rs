//! Writes an archive beside a running node: all tables from time to time, the log in between.
//!
//! It counts as up to date only when it holds all that is applied here. Where it ends is
//! remembered: all of it is listed only at the start, to remove what is old, and when its newest
//! tables have vanished. The log goes first, and goes on while tables are uploaded.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use control_core::replica::Replica;
use tokio::sync::watch;

use super::place::Place;
use crate::config::BackupConfig;
use crate::driver::{Driver, Stopped};
use crate::rescue::SealOptions;
use crate::telemetry;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limits {
    /// One file takes this many bytes of the log.
    part_bytes: usize,
    /// One turn writes at most this many files: after them tables may be due, or the node may be about to
    /// stop.
    parts: usize,
}

const LIMITS: Limits = Limits { part_bytes: 2 * 1024 * 1024, parts: 64 };
const LAG_EVERY: Duration = Duration::from_secs(1);
/// Lag beyond the shipping interval at which a warning is logged.
const LATE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ShipOutcome {
    /// All that is applied here is in the archive, up to this index.
    All(u64),
    /// More is to be shipped behind this index; there is some now.
    More(u64),
    /// The log here begins behind this index, and the tables on disk do not stand there yet.
    Gap(u64),
}

/// Ships until the node stops, on a thread of its own: disks may hang, the API must not.
pub fn start(
    config: BackupConfig,
    sealing: Option<SealOptions>,
    driver: Driver,
) -> std::io::Result<()> {
    if sealing.is_none() {
        tracing::warn!(
            "the backup archive contains passwords and is not encrypted: set backup.seal_with"
        );
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (whole, seen) = watch::channel(Instant::now());
    tokio::spawn(report_lag(seen, config.every.saturating_add(LATE)));
    let ship = move || runtime.block_on(Shipper::new(config, driver, whole).run(sealing));
    std::thread::Builder::new().name("archive".into()).spawn(ship).map(|_| ())
}

/// Runs beside the archive's thread, so that the lag grows while that hangs.
async fn report_lag(whole: watch::Receiver<Instant>, late: Duration) {
    let mut was_late = false;
    loop {
        let lag = whole.borrow().elapsed();
        telemetry::shipping_lag(lag);
        crate::health_metrics::note_backup(lag, lag > late);
        if lag > late && !was_late {
            tracing::warn!(
                seconds = lag.as_secs(),
                "the backup archive is lagging: check backup.target"
            );
        }
        was_late = lag > late;
        tokio::time::sleep(LAG_EVERY).await;
    }
}

struct Shipper {
    config: BackupConfig,
    driver: Driver,
    /// The archive last held everything at this time.
    whole: watch::Sender<Instant>,
    /// The index of its newest tables, and when they were made.
    tables: Cell<Option<(u64, SystemTime)>>,
    /// The archive's log ends here.
    end: Cell<u64>,
}

impl Shipper {
    fn new(config: BackupConfig, driver: Driver, whole: watch::Sender<Instant>) -> Self {
        Self { config, driver, whole, tables: Cell::new(None), end: Cell::new(0) }
    }

    /// What fails is tried again at the next turn.
    async fn run(self, sealing: Option<SealOptions>) {
        let place = self.open(sealing).await;
        let mut failing = false;
        let mut more = false;
        loop {
            if !more {
                tokio::time::sleep(self.config.every).await;
            }
            let shipped = match &place {
                Ok(place) => self.ship_once(place, LIMITS).await,
                Err(error) if error.is::<Stopped>() => return,
                Err(error) => Err(anyhow::anyhow!("{error:#}")),
            };
            more = matches!(shipped, Ok(ShipOutcome::More(_)));
            match shipped {
                Ok(ShipOutcome::All(index)) if failing => {
                    failing = false;
                    tracing::info!(index, "log shipping resumed");
                }
                Ok(_) => {}
                Err(error) if error.is::<Stopped>() => return,
                Err(error) => {
                    telemetry::shipping_failed();
                    if !std::mem::replace(&mut failing, true) {
                        let target = &self.config.target;
                        tracing::error!(%target, "cannot ship the log or a snapshot to the backup archive: {error:#}");
                    }
                }
            }
        }
    }

    /// Waits until the cluster has a name.
    async fn open(&self, sealing: Option<SealOptions>) -> Result<Place> {
        let mut progress = self.driver.progress();
        let named = progress.wait_for(|progress| !progress.cluster_id.is_empty()).await;
        let named = named.map(|progress| (progress.cluster_id.clone(), progress.node));
        let (cluster, node) = named.map_err(|_| Stopped)?;
        Place::open(&self.config.target, &cluster, node.0, sealing)
    }

    /// Ships the next part of the applied log to the archive.
    async fn ship_once(&self, place: &Place, limits: Limits) -> Result<ShipOutcome> {
        self.find_end(place).await?;
        let shipped = self.follow(place, limits).await?;
        let age = self.tables.get().map(|(_, made)| made.elapsed().unwrap_or_default());
        let due = age.is_none_or(|age| age >= self.config.tables_every);
        // After a gap the node was away for long, or a snapshot replaced its log.
        if !due && !matches!(shipped, ShipOutcome::Gap(_)) {
            return Ok(shipped);
        }
        tokio::select! {
            taken = self.take_tables(place, due) => taken?,
            never = self.keep_following(place, limits) => match never {},
        }
        self.follow(place, limits).await
    }

    /// The cached end position is valid as long as the tables on which it builds exist.
    async fn find_end(&self, place: &Place) -> Result<()> {
        if let Some((index, _)) = self.tables.get()
            && place.has_tables(index).await?
        {
            return Ok(());
        }
        let (contents, made) = place.contents().await?;
        let newest = contents.tables.last().map(|(index, _)| *index);
        self.tables.set(newest.zip(made));
        self.end.set(newest.map_or(0, |index| contents.reaches(index)));
        Ok(())
    }

    /// Ships the log entries that the archive lacks. A part whose response was lost is sent again, perhaps
    /// longer: a restore skips the entries that it has.
    async fn follow(&self, place: &Place, limits: Limits) -> Result<ShipOutcome> {
        let Some((tables, _)) = self.tables.get() else { return Ok(ShipOutcome::Gap(0)) };
        for _ in 0..limits.parts {
            let end = self.end.get();
            let asked = Instant::now();
            let inspect = move |replica: &Replica| {
                (replica.applied_after(end, limits.part_bytes), replica.applied())
            };
            let (entries, applied) = self.driver.query(inspect).await?;
            let end = match entries {
                Some(entries) => place.put_log(&entries).await?.map_or(end, |part| part.last),
                None if end < tables => tables,
                None => return Ok(ShipOutcome::Gap(end)),
            };
            self.end.set(end);
            if end >= applied {
                self.whole.send_replace(asked);
                telemetry::shipped(end);
                return Ok(ShipOutcome::All(end));
            }
            telemetry::shipping(end);
        }
        Ok(ShipOutcome::More(self.end.get()))
    }

    async fn keep_following(&self, place: &Place, limits: Limits) -> Infallible {
        loop {
            tokio::time::sleep(self.config.every).await;
            if self.follow(place, limits).await.is_err() {
                // If the failure persists, it is logged at the end of this round.
                telemetry::shipping_failed();
            }
        }
    }

    /// Adds the tables on disk, if they are newer. Only those that are `due` push old ones out.
    async fn take_tables(&self, place: &Place, due: bool) -> Result<()> {
        if self.tables.get().is_some_and(|(index, _)| index >= self.driver.tables_at()) {
            return Ok(());
        }
        let spool = self.driver.spool().await??;
        if let Err(error) = place.sweep().await {
            tracing::warn!(
                "cannot remove the files of an interrupted backup from the archive: {error:#}"
            );
        }
        // The answer to an earlier try may have got lost.
        if !place.has_tables(spool.at.index).await? {
            place.put_tables(&spool).await?;
        }
        self.tables.set(Some((spool.at.index, SystemTime::now())));
        drop(spool);
        if due {
            place.retain(&place.contents().await?.0, self.config.keep).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
