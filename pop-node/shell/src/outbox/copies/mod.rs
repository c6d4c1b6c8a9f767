//! A second copy of each event and callback that an application node has yet to deliver to an app, in the
//! memory of another one: its standby. The standby delivers the copies when the node is lost.
//!
//! Each node keeps a one-way QUIC stream open to every other, with length-prefixed [`Batch`]es. A node of
//! 0.4.0 opens none, and so is never chosen. Nothing is acknowledged: after a stream has failed, all is sent again.
//!
//! A standby cannot tell a lost node from a partition, so a delivery may be repeated. Nothing here touches
//! a disk, and nothing waits for a copy.

mod held;
mod item;
mod pending;
mod placement;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use pop_core::view::{View, ViewUpdate};
use prost::Message as _;
use proto::control::{change, resource, resource_key};
use proto::id::PopId;
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, timeout};

use self::held::{Held, Process};
use self::item::{Batch, Mask};
pub use self::item::{Item, Key, make_key};
use self::pending::Pending;
use self::placement::Placement;
use crate::failures::{self, Activity};
use crate::link::{Instance, Links};
use crate::telemetry as t;

/// Changes gather for this long. What is delivered meanwhile is never copied.
const BATCH_DELAY: Duration = Duration::from_millis(50);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Links have no congestion control, so a pause after each full chunk keeps a backlog below 3.3 MB/s.
const CHUNK_BYTES: usize = 32 << 10;
const CHUNK_PAUSE: Duration = Duration::from_millis(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest voicemail has 10 MB.
const BATCH_BYTES_MAX: usize = 16 << 20;

const NO_STANDBY: &str = "no other application node of this version can be reached";
const NO_ROOM: &str = "too much is waiting for delivery";

/// The default, which a POP has, copies nothing.
#[derive(Clone, Default)]
pub struct Copies(Arc<OnceLock<Shared>>);

struct Shared {
    own: PopId,
    residency: bool,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    pending: Pending,
    held: Held,
    placement: Placement,
}

/// Returns whether the application nodes may differ after the update.
pub fn concerns_nodes(update: &ViewUpdate) -> bool {
    let ViewUpdate::Event(event) = update else { return true };
    event.changes.iter().flat_map(|change| &change.kind).any(|kind| match kind {
        change::Kind::Put(put) => matches!(put.kind, Some(resource::Kind::AppNode(_))),
        change::Kind::Delete(key) => matches!(key.kind, Some(resource_key::Kind::PopId(_))),
    })
}

impl Copies {
    /// Returns the items that this node takes over. With `residency` no copy leaves the region.
    pub(super) fn start(
        &self,
        own: PopId,
        residency: bool,
        links: Links,
    ) -> mpsc::Receiver<Vec<Item>> {
        self.0.get_or_init(|| Shared {
            own,
            residency,
            state: <_>::default(),
            changed: Notify::new(),
        });
        // An alert on an increase needs the zero before it.
        metrics::counter!(t::APP_COPIES_DROPPED.name).increment(0);
        let (taken_over, receiver) = mpsc::channel(1);
        tokio::spawn(self.clone().assign_standbys(links));
        tokio::spawn(self.clone().take_over(taken_over));
        tokio::spawn(self.clone().report_failures());
        receiver
    }

    fn lock(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.0.get()?.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        let result = change(&mut *self.lock()?);
        self.0.get()?.changed.notify_one();
        Some(result)
    }

    pub(super) fn is_started(&self) -> bool {
        self.0.get().is_some()
    }

    pub fn follow(&self, view: &View) {
        let Some(Shared { own, residency, .. }) = self.0.get() else { return };
        let new = Placement::new(view, own, *residency);
        self.change(|State { pending, placement, .. }| {
            if *placement != new {
                pending.unassign(|app, node| !new.may_hold(app, node));
                *placement = new;
            }
        });
    }

    /// Keeps a copy at another node until [`Copies::remove`]. Returns whether there was room.
    pub fn add(&self, item: Item) -> bool {
        let has_room = self.change(|state| state.pending.add(item));
        if has_room == Some(false) {
            metrics::counter!(t::APP_COPIES_DROPPED.name).increment(1);
        }
        has_room == Some(true)
    }

    pub fn remove(&self, key: &Key) {
        self.change(|state| state.pending.remove(key));
    }

    /// Returns how many copies of other nodes have had the number. Our own items are counted on disk.
    pub(crate) fn erase(&self, mask: Mask<'_>, only_finds: bool) -> u64 {
        let erase = |state: &mut State| {
            if !only_finds {
                state.pending.erase(mask);
            }
            state.held.erase(mask, only_finds)
        };
        self.change(erase).unwrap_or_default()
    }

    /// Holds what an application node sends on this connection.
    pub fn receive(&self, peer: PopId, instance: Instance, connection: Connection) {
        let this = self.clone();
        tokio::spawn(async move {
            while let Ok(stream) = connection.accept_uni().await {
                tokio::spawn(this.clone().read_stream((peer.clone(), instance), stream));
            }
        });
    }

    async fn read_stream(self, process: Process, mut stream: RecvStream) {
        let open = |State { held, placement, .. }: &mut State| {
            placement.nodes.contains_key(&process.0).then(|| held.open_stream(process.clone()))
        };
        let Some(number) = self.change(open).flatten() else { return };
        while let Ok(batch) = read_batch(&mut stream).await {
            let refused = self.change(|state| state.held.apply(&process, number, batch));
            let Some(refused) = refused.flatten() else { break };
            for item in refused {
                metrics::counter!(t::APP_COPIES_DROPPED.name).increment(1);
                failures::note(Activity::Copying, &item.app, Some(NO_ROOM));
            }
        }
        self.change(|state| state.held.close_stream(number, Instant::now()));
    }

    async fn assign_standbys(self, links: Links) {
        let Some(shared) = self.0.get() else { return };
        let assigned = watch::Sender::new(());
        loop {
            let _ = timeout(CHECK_INTERVAL, shared.changed.notified()).await;
            sleep(BATCH_DELAY).await;
            let Some(mut state) = self.lock() else { return };
            let State { pending, held, placement } = &mut *state;
            let mut standbys = Vec::new();
            for (id, node) in &placement.nodes {
                let Some(connection) = links.connection_for_copies(id) else { continue };
                if held.has_stream(id) {
                    // Small differences must not change the choice after a restart.
                    let distance = connection.rtt().as_millis() / 10;
                    standbys.push((placement.rank(node), distance, id.clone()));
                }
                if !pending.has_stream(id) {
                    pending.open_stream(id.clone());
                    tokio::spawn(self.clone().send(id.clone(), connection, assigned.subscribe()));
                }
            }
            standbys.sort();
            let standbys = Vec::from_iter(standbys.into_iter().map(|(.., id)| id));
            pending.assign(&standbys, |app, node| placement.may_hold(app, node));
            assigned.send_replace(());
            let (copied, uncopied) = pending.count();
            for (name, count) in
                [("copied", copied), ("uncopied", uncopied), ("held", held.count())]
            {
                t::APP_COPIES.set_of("state", name, count as f64);
            }
        }
    }

    async fn send(self, node: PopId, connection: Connection, assigned: watch::Receiver<()>) {
        if let Err(error) = self.write_stream(&node, &connection, assigned).await {
            tracing::debug!(%node, %error, "the stream of copies has ended");
        }
        self.change(|state| state.pending.close_stream(&node));
    }

    async fn write_stream(
        &self,
        node: &PopId,
        connection: &Connection,
        mut assigned: watch::Receiver<()>,
    ) -> Result<()> {
        let mut stream = timeout(WRITE_TIMEOUT, connection.open_uni()).await??;
        // The peer learns of a stream only by its data.
        write_batch(&mut stream, &Batch::default()).await?;
        loop {
            let batch = self.lock().and_then(|mut state| state.pending.poll_batch(node));
            match batch {
                Some(batch) => write_batch(&mut stream, &batch).await?,
                None => tokio::select! {
                    changed = assigned.changed() => changed?,
                    stopped = stream.stopped() => bail!("the peer has stopped it: {stopped:?}"),
                },
            }
        }
    }

    async fn take_over(self, taken_over: mpsc::Sender<Vec<Item>>) {
        // No item leaves the reach of an erasure before there is room for it.
        while let Ok(permit) = taken_over.reserve().await {
            sleep(CHECK_INTERVAL).await;
            let take = |State { pending, held, .. }: &mut State| {
                let mut items = held.poll_takeover(Instant::now());
                // After a partition, each side has taken over what the other still has.
                items.retain(|item| !pending.contains(&item.key));
                items
            };
            let Some(items) = self.change(take).filter(|items| !items.is_empty()) else { continue };
            tracing::warn!(count = items.len(), "taking over the deliveries of a lost node");
            metrics::counter!(t::APP_COPIES_TAKEN_OVER.name).increment(items.len() as u64);
            permit.send(items);
        }
    }

    async fn report_failures(self) {
        let mut reported = BTreeSet::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            let failing = self.lock().map(|state| state.find_failures()).unwrap_or_default();
            for app in reported.iter().chain(failing.keys()).collect::<BTreeSet<&String>>() {
                failures::note(Activity::Copying, app, failing.get(app).copied());
            }
            reported = failing.into_keys().collect();
        }
    }
}

impl State {
    /// Returns the cause for each app that lacks copies although the mesh has a node for them.
    fn find_failures(&self) -> BTreeMap<String, &'static str> {
        let no_standby = self.pending.apps_without_standby().map(|app| (app.clone(), NO_STANDBY));
        let no_room = self.pending.apps_without_room().map(|app| (app.clone(), NO_ROOM));
        no_standby.chain(no_room).filter(|(app, _)| self.placement.expects_standby(app)).collect()
    }
}

async fn write_batch(stream: &mut SendStream, batch: &Batch) -> Result<()> {
    let mut bytes = u32::try_from(batch.encoded_len())?.to_be_bytes().to_vec();
    batch.encode(&mut bytes)?;
    for chunk in bytes.chunks(CHUNK_BYTES) {
        timeout(WRITE_TIMEOUT, stream.write_all(chunk)).await??;
        if chunk.len() == CHUNK_BYTES {
            sleep(CHUNK_PAUSE).await;
        }
    }
    Ok(())
}

async fn read_batch(stream: &mut RecvStream) -> Result<Batch> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).await?;
    let length = usize::try_from(u32::from_be_bytes(length))?;
    ensure!(length <= BATCH_BYTES_MAX, "the batch is too long");
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    // From a slice each item gets memory of its own, and so does not keep the whole batch alive.
    Batch::decode(bytes.as_slice()).context("the batch is malformed")
}
