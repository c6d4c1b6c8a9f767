//! Call streams opened by peers that may resume on another QUIC stream.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::BytesMut;
use proto::call::StreamHello;
use proto::id::PopId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{MOVED, Pair, give_up};
use crate::link::registry::Instance;

/// Up to this many attempts may wait for the task of a call stream.
const ATTEMPTS_MAX: usize = 4;
/// A hello in flight for longer than this cannot belong to a live connection.
const RETENTION: Duration = Duration::from_secs(15);

/// A call stream is known by its peer, that peer's process, and its number.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) peer: PopId,
    pub(super) session: Instance,
    pub(super) number: u64,
}

pub(super) struct Resumed {
    pub(super) pair: Pair,
    pub(super) rest: BytesMut,
    pub(super) hello: StreamHello,
}

pub(super) enum HelloOutcome {
    /// A call stream begins.
    New(Box<Resumed>, mpsc::Receiver<Box<Resumed>>),
    /// One goes on: its task has the QUIC stream.
    GoesOn,
    /// A newer attempt came before this one; or too many wait.
    Late(Pair),
    /// The hello is of a process before this one, or of a call that is over.
    Unknown(Pair),
}

struct Slot {
    attempt: u32,
    /// `None` once the task has ended.
    task: Option<mpsc::Sender<Box<Resumed>>>,
}

/// Call streams that ended stay in this table for a while, so that none begins twice.
#[derive(Default)]
pub(in crate::link) struct Resumable {
    slots: HashMap<Key, Slot>,
    ended: VecDeque<(Instant, Key)>,
}

impl Resumable {
    /// Handles the hello of a QUIC stream.
    pub(super) fn greet(&mut self, key: &Key, resumed: Resumed) -> HelloOutcome {
        self.forget();
        let attempt = resumed.hello.attempt;
        let Some(slot) = self.slots.get_mut(key) else {
            if resumed.hello.acked > 0 || resumed.hello.received > 0 {
                return HelloOutcome::Unknown(resumed.pair);
            }
            let (task, resumptions) = mpsc::channel(ATTEMPTS_MAX);
            self.slots.insert(key.clone(), Slot { attempt, task: Some(task) });
            return HelloOutcome::New(Box::new(resumed), resumptions);
        };
        let Some(task) = &slot.task else { return HelloOutcome::Unknown(resumed.pair) };
        if attempt <= slot.attempt {
            return HelloOutcome::Late(resumed.pair);
        }
        match task.try_send(Box::new(resumed)) {
            Ok(()) => {
                slot.attempt = attempt;
                HelloOutcome::GoesOn
            }
            Err(mpsc::error::TrySendError::Full(resumed)) => HelloOutcome::Late(resumed.pair),
            Err(mpsc::error::TrySendError::Closed(resumed)) => HelloOutcome::Unknown(resumed.pair),
        }
    }

    /// The call stream is over.
    pub(super) fn end(&mut self, key: &Key) {
        if let Some(slot) = self.slots.get_mut(key) {
            slot.task = None;
            self.ended.push_back((Instant::now(), key.clone()));
        }
    }

    fn forget(&mut self) {
        let now = Instant::now();
        while let Some((at, key)) = self.ended.front()
            && now.duration_since(*at) > RETENTION
        {
            self.slots.remove(key);
            self.ended.pop_front();
        }
    }
}

/// Keeps the newest of the attempts that wait, and gives the others up.
pub(super) fn newest(
    mut resumed: Box<Resumed>,
    waiting: &mut mpsc::Receiver<Box<Resumed>>,
) -> Box<Resumed> {
    while let Ok(newer) = waiting.try_recv() {
        give_up(&mut resumed.pair, MOVED);
        resumed = newer;
    }
    resumed
}
