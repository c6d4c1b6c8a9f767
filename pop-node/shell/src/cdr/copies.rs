//! A second copy of each billed record, on the disk of the nearest POP at another site.
//!
//! A batch has a one-way QUIC stream of its own: four bytes of length, then the lines. The receiver
//! answers by stopping the stream with [`STORED`] once they are synced. Copies do not pass our own disk,
//! so they go on when that fails.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use pop_core::view::View;
use proto::id::{CallId, PopId};
use quinn::{Connection, RecvStream, VarInt};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::store::Store;
use crate::drops::{Drops, Reason};
use crate::link::Links;

const STORED: VarInt = VarInt::from_u32(1);
/// A batch fits into the window of a stream, so it takes one round trip.
const BATCH_BYTES_MAX: usize = 120 << 10;
/// Up to this many records may be queued, and as many may wait for a POP to take them.
const WAITING_MAX: usize = 4_096;
/// A record is given up after this, because erasure does not reach into memory.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Records gather this long between two batches, which saves the receiver most syncs.
const BATCH_DELAY: Duration = Duration::from_millis(50);
const BATCH_TIMEOUT: Duration = Duration::from_secs(2);
/// By then the core has stopped waiting for the report.
const OWN_DISK_TIMEOUT: Duration = Duration::from_secs(3);
/// A POP that failed to take a batch is not asked for this long.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);

/// Where another POP is, the best place for a copy first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    OwnRegion,
    OtherRegion,
    /// It may share our host.
    OwnSite,
}

type Pops = BTreeMap<PopId, Place>;

fn places(view: &View, own: &PopId) -> Pops {
    let region = view.pop(own).map(|pop| &pop.region);
    let place = |id, pop: &proto::control::Pop| match Some(&pop.region) == region {
        true if view.share_site(own, id) => Place::OwnSite,
        true => Place::OwnRegion,
        false => Place::OtherRegion,
    };
    view.pops().filter(|(id, _)| *id != own).map(|(id, pop)| (id.clone(), place(id, pop))).collect()
}

pub struct PendingCopy {
    call: CallId,
    line: String,
    since: Instant,
    /// Closes when the record is on our own disk.
    pub(super) on_disk: Option<oneshot::Receiver<()>>,
}

impl PendingCopy {
    pub fn new(call: CallId, line: String) -> Self {
        Self { call, line, since: Instant::now(), on_disk: None }
    }

    /// The copy is reported only when the result has been dropped.
    pub(super) fn await_own_disk(&mut self) -> oneshot::Sender<()> {
        let (sender, on_disk) = oneshot::channel();
        self.on_disk = Some(on_disk);
        sender
    }

    fn take_receipt(&mut self) -> Receipt {
        (self.call, self.on_disk.take())
    }
}

type Receipt = (CallId, Option<oneshot::Receiver<()>>);

/// Standby POPs forget the calls that are reported here, and a copy is never exported. So a record must be
/// on our own disk first, however slow that is.
async fn report(receipts: Vec<Receipt>, done: mpsc::Sender<Vec<CallId>>) {
    let (calls, on_disk): (Vec<_>, Vec<_>) = receipts.into_iter().unzip();
    let synced = async {
        for record in on_disk.into_iter().flatten() {
            // It closes without a value.
            let _ = record.await;
        }
    };
    if timeout(OWN_DISK_TIMEOUT, synced).await.is_ok() {
        // This fails only while the process ends.
        drop(done.send(calls).await);
    }
}

/// Sends copies of our records to other POPs, and stores theirs.
pub struct Copies {
    queue: mpsc::Sender<PendingCopy>,
    pops: watch::Sender<Pops>,
    store: Store,
    drops: Drops,
}

impl Copies {
    /// The receiver names the calls whose records were copied, or cannot be for now. With `residency` no
    /// copy leaves the region.
    pub fn start(
        data_dir: &Path,
        residency: bool,
        links: &Links,
        drops: &Drops,
    ) -> (Self, mpsc::Receiver<Vec<CallId>>) {
        let (queue, records) = mpsc::channel(WAITING_MAX);
        let (done, copied) = mpsc::channel(16);
        let (pops, known) = watch::channel(Pops::new());
        let sender = Sender {
            links: links.clone(),
            pops: known,
            residency,
            shunned: BTreeMap::new(),
            waiting: VecDeque::new(),
            drops: drops.clone(),
        };
        tokio::spawn(sender.run(records, done));
        let store = Store::new(data_dir);
        tokio::spawn(store.clone().expire_hourly());
        (Self { queue, pops, store, drops: drops.clone() }, copied)
    }

    pub fn follow(&self, view: &View, own: &PopId) {
        self.pops.send_replace(places(view, own));
    }

    pub fn send(&self, copy: PendingCopy) {
        if copy.line.len() > BATCH_BYTES_MAX || self.queue.try_send(copy).is_err() {
            self.drops.count(Reason::CdrNotCopied);
        }
    }

    /// Keeps what a POP of the view sends on this connection, for as long as that lasts.
    pub fn receive(&self, peer: PopId, connection: Connection) {
        let store = self.store.clone();
        let pops = self.pops.subscribe();
        let drops = self.drops.clone();
        tokio::spawn(async move {
            while let Ok(stream) = connection.accept_uni().await {
                let is_pop = pops.borrow().contains_key(&peer);
                if !is_pop || keep_batch(stream, peer.clone(), store.clone()).await.is_err() {
                    drops.count(Reason::CdrCopyRefused);
                }
            }
        });
    }
}

async fn keep_batch(mut stream: RecvStream, peer: PopId, store: Store) -> Result<()> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).await?;
    let length = usize::try_from(u32::from_be_bytes(length))?;
    ensure!(length <= BATCH_BYTES_MAX, "the batch is too long");
    let mut lines = vec![0; length];
    stream.read_exact(&mut lines).await?;
    tokio::task::spawn_blocking(move || store.append(&peer, &lines, SystemTime::now())).await??;
    Ok(stream.stop(STORED)?)
}

async fn send_batch(connection: &Connection, lines: &str) -> Result<()> {
    let mut stream = connection.open_uni().await?;
    stream.write_all(&u32::try_from(lines.len())?.to_be_bytes()).await?;
    stream.write_all(lines.as_bytes()).await?;
    ensure!(stream.stopped().await? == Some(STORED), "the peer could not store them");
    Ok(())
}

struct Sender {
    links: Links,
    pops: watch::Receiver<Pops>,
    residency: bool,
    shunned: BTreeMap<PopId, Instant>,
    waiting: VecDeque<PendingCopy>,
    drops: Drops,
}

impl Sender {
    async fn run(
        mut self,
        mut records: mpsc::Receiver<PendingCopy>,
        done: mpsc::Sender<Vec<CallId>>,
    ) {
        while !done.is_closed() {
            let mut new = Vec::new();
            if self.waiting.is_empty() || !records.is_empty() {
                records.recv_many(&mut new, WAITING_MAX).await;
            }
            let taker = self.choose();
            let uncopied = new.iter_mut().filter(|_| taker.is_none());
            let mut receipts: Vec<Receipt> = uncopied.map(PendingCopy::take_receipt).collect();
            self.waiting.extend(new);
            self.give_up_oldest();
            if let Some((pop, connection)) = taker.as_ref().filter(|_| !self.waiting.is_empty()) {
                receipts = self.copy(pop, connection).await;
            }
            if !receipts.is_empty() {
                tokio::spawn(report(receipts, done.clone()));
            }
            if taker.is_none() || self.waiting.is_empty() {
                sleep(BATCH_DELAY).await;
            }
        }
    }

    fn give_up_oldest(&mut self) {
        if self.pops.borrow().is_empty() {
            // A mesh of one POP has no copies to miss.
            self.waiting.clear();
        }
        while self.waiting.len() > WAITING_MAX
            || self.waiting.front().is_some_and(|oldest| oldest.since.elapsed() > AGE_MAX)
        {
            self.waiting.pop_front();
            self.drops.count(Reason::CdrNotCopied);
        }
    }

    /// Picks the nearest reachable POP in the best place.
    fn choose(&mut self) -> Option<(PopId, Connection)> {
        self.shunned.retain(|_, since| since.elapsed() < FAILURE_BACKOFF);
        let pops = self.pops.borrow();
        let allowed = pops.iter().filter(|(pop, place)| {
            (**place != Place::OtherRegion || !self.residency) && !self.shunned.contains_key(*pop)
        });
        let linked = allowed
            .filter_map(|(pop, place)| Some((pop, *place, self.links.connection_for_copies(pop)?)));
        let (pop, _, connection) =
            linked.min_by_key(|(_, place, connection)| (*place, connection.rtt()))?;
        Some((pop.clone(), connection))
    }

    /// Sends the oldest records, and names their calls if they were stored.
    async fn copy(&mut self, pop: &PopId, connection: &Connection) -> Vec<Receipt> {
        let mut lines = String::new();
        let mut count = 0;
        for record in &self.waiting {
            if lines.len() + record.line.len() > BATCH_BYTES_MAX {
                break;
            }
            lines.push_str(&record.line);
            count += 1;
        }
        let sent = timeout(BATCH_TIMEOUT, send_batch(connection, &lines)).await;
        if let Err(error) = sent.unwrap_or_else(|late| Err(late.into())) {
            tracing::info!(%pop, %error, "cannot copy call records to a POP");
            self.shunned.insert(pop.clone(), Instant::now());
            return Vec::new();
        }
        self.waiting.drain(..count).map(|mut record| record.take_receipt()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_copy_is_not_reported_before_the_record_is_on_our_own_disk() {
        let call = CallId([7; 16]);
        let mut copy = PendingCopy::new(call, String::new());
        let on_disk = copy.await_own_disk();
        let (done, mut copied) = mpsc::channel(1);
        tokio::spawn(report(vec![copy.take_receipt()], done));
        assert!(timeout(Duration::from_millis(50), copied.recv()).await.is_err());
        drop(on_disk);
        assert_eq!(copied.recv().await, Some(vec![call]));
    }
}
