//! Packs the frames of a burst into datagrams as large as the path allows.
//!
//! That size can change, so frames packed for a larger size are repacked before they are sent. The
//! batching delay does not depend on it, because the backlog is counted in datagrams of the minimum
//! size.

use std::collections::VecDeque;

use proto::overlay::{Builder, Frame, HEADER_BYTES_MAX, PushError};

use super::DropReason;

#[derive(Debug)]
pub(super) struct Packing {
    /// Every path takes datagrams of this many bytes.
    least: usize,
    /// Our path took this many bytes at the last burst.
    room: usize,
    builder: Builder,
    /// The link lets full datagrams leave before there are many.
    full: VecDeque<Builder>,
    /// The datagrams of earlier bursts are used again.
    spare: Vec<Builder>,
    /// What waits is counted in datagrams of the least size: full ones, and bytes of one more.
    waiting: (usize, usize),
}

impl Packing {
    /// Every path takes datagrams of `least` bytes.
    pub(super) fn new(least: usize) -> Self {
        Self {
            least,
            room: least,
            builder: Builder::new(least),
            full: VecDeque::new(),
            spare: Vec::new(),
            waiting: (0, 0),
        }
    }

    pub(super) fn push(&mut self, frame: &Frame<'_>) -> Result<(), DropReason> {
        self.pack(frame)?;
        let (full, bytes) = &mut self.waiting;
        if HEADER_BYTES_MAX + *bytes + frame.encoded_bytes() > self.least {
            *full += 1;
            *bytes = 0;
        }
        *bytes += frame.encoded_bytes();
        Ok(())
    }

    /// Returns how many full datagrams would wait, were they of the least size.
    pub(super) const fn full(&self) -> usize {
        self.waiting.0
    }

    /// Starts a burst on a path whose datagrams now hold `room` bytes (`None`: the minimum). Returns how many
    /// frames no longer fit a datagram.
    pub(super) fn close(&mut self, room: Option<usize>) -> u64 {
        self.room = room.unwrap_or(self.least);
        self.waiting = (0, 0);
        self.end_datagram();
        if self.full.iter().all(|datagram| datagram.bytes() <= self.room) {
            return 0;
        }
        let mut lost = 0;
        for datagram in std::mem::take(&mut self.full) {
            for frame in datagram.waiting().flatten() {
                lost += u64::from(self.pack(&frame).is_err());
            }
        }
        self.end_datagram();
        lost
    }

    /// Returns the next datagram of the burst, to be finished and given back.
    pub(super) fn pop(&mut self) -> Option<Builder> {
        self.full.pop_front()
    }

    pub(super) fn recycle(&mut self, datagram: Builder) {
        self.spare.push(datagram);
    }

    fn pack(&mut self, frame: &Frame<'_>) -> Result<(), DropReason> {
        match self.builder.push(frame) {
            Ok(()) => Ok(()),
            Err(PushError::Full) => {
                self.end_datagram();
                self.builder.push(frame).map_err(|_| DropReason::TooLarge)
            }
            Err(PushError::TooLong(_)) => Err(DropReason::TooLarge),
        }
    }

    fn end_datagram(&mut self) {
        if !self.builder.is_empty() {
            let next = self.spare.pop().unwrap_or_else(|| Builder::new(self.room));
            self.full.push_back(std::mem::replace(&mut self.builder, next));
        }
        self.builder.resize(self.room);
    }
}

#[cfg(test)]
mod tests {
    use proto::id::StreamId;
    use proto::overlay::FrameKind;

    use super::*;

    fn frame(sequence: u16, payload: &[u8]) -> Frame<'_> {
        Frame {
            stream: StreamId(1),
            sequence,
            timestamp: 1,
            marker: false,
            kind: FrameKind::Audio,
            payload,
        }
    }

    /// Returns the bytes and the frames' numbers of each datagram that leaves.
    fn leave(packing: &mut Packing) -> Vec<(usize, Vec<u16>)> {
        let all = std::iter::from_fn(|| packing.pop());
        let read = |datagram: Builder| {
            let frames: Vec<u16> = datagram.waiting().map(|f| f.unwrap().sequence).collect();
            (datagram.bytes(), frames)
        };
        all.map(read).collect()
    }

    #[test]
    fn more_room_means_fewer_datagrams_and_no_longer_wait() {
        let (mut least, mut more) = (Packing::new(1_000), Packing::new(1_000));
        assert_eq!((least.close(None), more.close(Some(1_400))), (0, 0));
        for n in 0..40 {
            for packing in [&mut least, &mut more] {
                packing.push(&frame(n, &[0; 160])).unwrap();
            }
            assert_eq!(least.full(), more.full(), "this is what the wait depends on");
        }
        assert_eq!(least.full(), 7);
        assert_eq!((least.close(None), more.close(Some(1_400))), (0, 0));
        assert_eq!((leave(&mut least).len(), leave(&mut more).len()), (8, 5));
    }

    #[test]
    fn what_fits_the_path_no_more_is_packed_anew() {
        let mut packing = Packing::new(1_000);
        packing.close(Some(1_400));
        for n in 0..10 {
            packing.push(&frame(n, &[0; 160])).unwrap();
        }
        packing.push(&frame(10, &[0; 1_200])).unwrap();
        packing.push(&frame(11, &[0; 160])).unwrap();
        assert_eq!(packing.close(None), 1, "a frame that fits no datagram any more");
        let left = leave(&mut packing);
        assert!(left.iter().all(|(bytes, _)| *bytes <= 1_000), "{left:?}");
        let frames: Vec<u16> = left.into_iter().flat_map(|(_, frames)| frames).collect();
        assert_eq!(frames, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 11]);
        assert_eq!(packing.push(&frame(12, &[0; 1_200])), Err(DropReason::TooLarge));
        assert_eq!((packing.close(None), leave(&mut packing).len()), (0, 0));
    }
}
