//! The leader's end: sends one file to one member, until it has arrived or another replaces it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mesh_identity::dial::Tls;
use proto::id::NodeId;
use proto::raft::peer_client::PeerClient;
use proto::raft::snapshot_part::Part;
use proto::raft::{SnapshotHave, SnapshotHead, SnapshotPart};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;

use super::{WINDOW, chunk};
use crate::driver::Driver;
use crate::peer::{Sender, channel, jittered};
use crate::telemetry;
use crate::wal::spool::Spool;

/// The pause before a reconnect starts here and doubles up to `BACKOFF_MAX`, each time ± a half.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The timeout for a receiver's response; the next attempt resumes at its position.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot's tables and the raft message that goes with them.
#[derive(Debug, Clone)]
pub struct OutgoingSnapshot {
    pub spool: Arc<Spool>,
    pub message: Bytes,
}

/// The snapshot to send to a member now. A new value cancels the transfer in progress.
pub type Slot = watch::Sender<Option<OutgoingSnapshot>>;

/// The task that sends snapshots to one member.
pub struct SnapshotSender {
    pub to: NodeId,
    pub address: String,
    pub tls: Tls,
    pub sender: Sender,
    pub driver: Driver,
}

impl SnapshotSender {
    pub async fn run(self, mut slot: watch::Receiver<Option<OutgoingSnapshot>>) {
        loop {
            let Some(snapshot) = slot.borrow_and_update().clone() else {
                if slot.changed().await.is_err() {
                    return;
                }
                continue;
            };
            tokio::select! {
                changed = slot.changed() => if changed.is_err() { return },
                () = self.deliver(&snapshot) => {
                    // The snapshot has arrived, so the sender waits for the next one.
                    drop(snapshot);
                    if slot.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Tries until it is there.
    async fn deliver(&self, snapshot: &OutgoingSnapshot) {
        let at = snapshot.spool.at;
        let bytes = snapshot.spool.bytes;
        tracing::info!(to = %self.to, index = at.index, bytes, "sending a snapshot to a lagging member");
        let mut backoff = BACKOFF_MIN;
        let mut tries = 0u64;
        loop {
            let mut moved = false;
            match self.once(snapshot, &mut moved).await {
                Ok(()) => {
                    tracing::info!(to = %self.to, index = at.index, tries, "snapshot sent");
                    return;
                }
                Err(status) => {
                    let why = status.message();
                    tracing::warn!(to = %self.to, index = at.index, why, "snapshot transfer failed, retrying");
                }
            }
            tries += 1;
            telemetry::snapshot_retried();
            let longer = backoff.saturating_mul(2).min(BACKOFF_MAX);
            backoff = if moved { BACKOFF_MIN } else { longer };
            tokio::time::sleep(jittered(backoff)).await;
        }
    }

    /// Makes one attempt, on a separate connection so that raft messages to the member are not delayed.
    async fn once(&self, snapshot: &OutgoingSnapshot, moved: &mut bool) -> Result<(), Status> {
        let channel = channel(self.to, &self.address, &self.tls)
            .map_err(|problem| Status::invalid_argument(problem.to_string()))?;
        let (parts, outgoing) = mpsc::channel(WINDOW);
        parts
            .try_send(self.head(snapshot))
            .map_err(|_| Status::internal("cannot queue the snapshot header"))?;
        let mut client = PeerClient::new(channel);
        let have = client.snapshot(ReceiverStream::new(outgoing)).await?.into_inner();
        let mut beginning = None;
        transfer(&snapshot.spool, &parts, have, |bytes| {
            let from = *beginning.get_or_insert(bytes);
            *moved = bytes > from;
            telemetry::snapshot_sent(bytes, snapshot.spool.bytes);
            self.driver.snapshot_progress(self.to);
        })
        .await
    }

    fn head(&self, snapshot: &OutgoingSnapshot) -> SnapshotPart {
        let OutgoingSnapshot { spool, message } = snapshot;
        let head = SnapshotHead {
            from: self.sender.node.0,
            to: self.to.0,
            incarnation: self.sender.incarnation.clone(),
            index: spool.at.index,
            term: spool.at.term,
            bytes: spool.bytes,
            crc32c: spool.crc32c,
            message: message.to_vec(),
        };
        SnapshotPart { part: Some(Part::Head(head)) }
    }
}

/// Sends the chunks that the receiver lacks until it has the whole file. `progress` gets the receiver's
/// position.
pub async fn transfer(
    spool: &Arc<Spool>,
    parts: &mpsc::Sender<SnapshotPart>,
    mut answers: impl Stream<Item = Result<SnapshotHave, Status>> + Unpin,
    mut progress: impl FnMut(u64),
) -> Result<(), Status> {
    let mut flow = Flow { in_flight: VecDeque::new(), next: None, rewinds: false };
    loop {
        while let Some(offset) = flow.next_piece(spool.bytes) {
            let file = spool.clone();
            let data = tokio::task::spawn_blocking(move || file.chunk(offset)).await;
            let data = data.map_err(|error| Status::internal(error.to_string()))?;
            let data = data.map_err(|error| Status::data_loss(error.to_string()))?;
            let part = SnapshotPart { part: Some(Part::Chunk(chunk(offset, &data))) };
            parts.send(part).await.map_err(|_| Status::unavailable("the connection was lost"))?;
            flow.note_sent(offset + data.len() as u64);
        }
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, answers.next()).await;
        let answer =
            answer.map_err(|_| Status::deadline_exceeded("the member did not respond in time"))?;
        let have = answer.ok_or_else(|| Status::unavailable("the member closed the stream"))??;
        if have.taken {
            return Ok(());
        }
        progress(have.bytes);
        flow.note_answer(have.bytes);
    }
}

struct Flow {
    /// The pieces under way end at these offsets.
    in_flight: VecDeque<u64>,
    /// `None` until the receiver has reported where to resume.
    next: Option<u64>,
    /// A chunk was refused, so the following ones will be too; sending then resumes from it.
    rewinds: bool,
}

impl Flow {
    fn next_piece(&self, end: u64) -> Option<u64> {
        let room = self.in_flight.len() < WINDOW && !self.rewinds;
        self.next.filter(|next| room && *next < end)
    }

    fn note_sent(&mut self, end: u64) {
        self.in_flight.push_back(end);
        self.next = Some(end);
    }

    fn note_answer(&mut self, have: u64) {
        self.rewinds |= self.in_flight.pop_front() != Some(have);
        if self.rewinds && self.in_flight.is_empty() {
            self.rewinds = false;
            self.next = Some(have);
        }
    }
}
