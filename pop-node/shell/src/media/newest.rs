//! The queue of datagrams towards a media thread. When it is full the oldest goes: old voice is worth
//! nothing.
//!
//! A receiver of the standard library belongs to one thread, which could not make room while it is
//! behind.

use crossbeam_channel::{Receiver, Sender, bounded};

pub(super) struct DropOldestQueue<T> {
    sender: Sender<T>,
    /// The receiver, shared with the media thread, which drops the oldest item to make room.
    oldest: Receiver<T>,
}

/// Returns a queue of at most `most`, and the media thread's end of it.
pub(super) fn queue<T>(most: usize) -> (DropOldestQueue<T>, Receiver<T>) {
    let (sender, receiver) = bounded(most);
    (DropOldestQueue { sender, oldest: receiver.clone() }, receiver)
}

impl<T> DropOldestQueue<T> {
    pub(super) fn waiting(&self) -> usize {
        self.sender.len()
    }

    /// Adds one, and says how many were dropped.
    pub(super) fn push(&self, item: T) -> u64 {
        let Err(full) = self.sender.try_send(item) else { return 0 };
        // If the media thread took all of them meanwhile, there is room as well.
        let oldest = self.oldest.try_recv().is_ok();
        // Another link may have taken the room. There is one try: nobody goes round in circles here.
        let newest = self.sender.try_send(full.into_inner()).is_err();
        u64::from(oldest) + u64::from(newest)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU64};
    use std::sync::mpsc::sync_channel;

    use bytes::Bytes;
    use proto::id::PopId;

    use super::*;
    use crate::drops::{Drops, Reason};
    use crate::media::poll::Poll;
    use crate::media::{Handle, ThreadQueues, Wake};

    #[test]
    fn a_thread_that_is_behind_loses_the_oldest_datagrams_and_they_are_counted() {
        let (_poll, waker) = Poll::new().unwrap();
        let pending = AtomicBool::new(false);
        let turns = AtomicU64::new(0);
        let wake = Arc::new(Wake { waker, pending, turns, lateness: <_>::default() });
        let (orders, _orders_in) = sync_channel(1);
        let (datagrams, thread) = queue(3);
        let drops = Drops::default();
        let inlets = Arc::new([ThreadQueues { orders, datagrams, wake }]);
        let media = Handle {
            inlets,
            drops: drops.clone(),
            fingerprint: <_>::default(),
            kernel: Err(crate::media::kernel::Unavailable::SwitchedOff),
        };
        let peer = PopId::new("iad1").unwrap();
        for n in 0..5_u8 {
            media.datagram(&peer, Bytes::from(vec![n]));
        }
        assert_eq!(drops.get(Reason::DatagramQueueFull), 2);
        let left: Vec<u8> = thread.try_iter().map(|(_, bytes)| bytes[0]).collect();
        assert_eq!(left, [2, 3, 4]);
        media.datagram(&peer, Bytes::from(vec![5]));
        assert_eq!((drops.get(Reason::DatagramQueueFull), thread.len()), (2, 1), "room again");
    }
}
