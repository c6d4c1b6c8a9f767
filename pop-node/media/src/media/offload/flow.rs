//! What the kernel knows of one direction of a call, and what it does with a packet.
//!
//! [`Flow::relay`] specifies the program in the kernel. Tests compare the program with it, and `Media` behind it
//! with `Media` alone.

use std::net::SocketAddr;

use proto::time::Instant;

use crate::media::leg::PAUSE_MIN;
use crate::media::relay::METERED;
use crate::rtp::{HEADER_BYTES, Header, Jitter, Packet};

/// The first byte of RTP without padding, extension and CSRCs.
pub(super) const PLAIN_RTP: u8 = 0x80;

/// The streams that a flow connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowId {
    pub source: SocketAddr,
    pub local: SocketAddr,
    pub ssrc: u32,
    pub destination: SocketAddr,
    pub ssrc_out: u32,
}

/// The packets that have the codec and the duration of the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacketFormat {
    pub payload_type: u8,
    pub payload_bytes_min: u16,
    pub payload_bytes_max: u16,
    /// The bits of the payload's first two bytes that the mask selects.
    pub prefix: u16,
    pub prefix_mask: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flow {
    pub id: FlowId,
    pub format: PacketFormat,
    /// A multiple of 8,000.
    pub clock_rate: u32,
    pub payload_type_out: u8,
    pub sequence_offset: u16,
    pub timestamp_offset: u32,
    /// The first packet that the kernel may relay.
    pub first_sequence: u16,
    /// The kernel waits until it has seen this packet of user space leave, and sends the others the same way.
    pub sent_sequence: u16,
    pub progress: Progress,
}

/// What the kernel has relayed since the flow was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub packets: u32,
    pub payload_bytes: u32,
    /// Of the last packet.
    pub arrival: Instant,
    pub timestamp: u32,
    pub jitter: Jitter,
    /// Once this is set, all packets go to user space until the flow is started again.
    pub stopped: Option<StopCause>,
}

/// Why the kernel passed a packet of a flow to user space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopCause {
    /// Another codec or duration, a telephone event, or a header with options.
    Format,
    /// Loss, reordering or a duplicate.
    Sequence,
    /// One packet in 64 has its level measured, and passes the firewall and routing.
    Sample,
    Pause,
    /// The last packet of user space was not seen leaving, or routes have changed since.
    Route,
    /// The media thread has not run lately.
    Lease,
}

impl StopCause {
    /// In the order of their counters, and of their codes in the kernel.
    pub const ALL: [Self; 6] =
        [Self::Format, Self::Sequence, Self::Sample, Self::Pause, Self::Route, Self::Lease];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Format => "format",
            Self::Sequence => "sequence",
            Self::Sample => "sample",
            Self::Pause => "pause",
            Self::Route => "route",
            Self::Lease => "lease",
        }
    }
}

impl PacketFormat {
    fn matches(&self, packet: &Packet<'_>) -> bool {
        let lengths = usize::from(self.payload_bytes_min)..=self.payload_bytes_max.into();
        let prefix = packet.payload.first_chunk().map(|prefix| u16::from_be_bytes(*prefix));
        packet.header.payload_type == self.payload_type
            && lengths.contains(&packet.payload.len())
            && prefix.is_some_and(|prefix| prefix & self.prefix_mask == self.prefix)
    }
}

impl Flow {
    /// Takes a packet with the flow's addresses and SSRC. Returns true if it was rewritten and is to be sent.
    pub fn relay(&mut self, bytes: &mut [u8], now: Instant) -> bool {
        if self.progress.stopped.is_some() {
            return false;
        }
        let header = match self.check(bytes, now) {
            Ok(header) => header,
            Err(cause) => {
                self.progress.stopped = Some(cause);
                return false;
            }
        };
        let progress = &mut self.progress;
        progress.packets += 1;
        progress.payload_bytes += (bytes.len() - HEADER_BYTES) as u32;
        progress.arrival = now;
        progress.timestamp = header.timestamp;
        progress.jitter.add(header.timestamp, self.clock_rate, now);
        let rewritten = Header {
            marker: header.marker,
            payload_type: self.payload_type_out,
            sequence: header.sequence.wrapping_add(self.sequence_offset),
            timestamp: header.timestamp.wrapping_add(self.timestamp_offset),
            ssrc: self.id.ssrc_out,
        };
        rewritten.rewrite(bytes);
        true
    }

    fn check(&self, bytes: &[u8], now: Instant) -> Result<Header, StopCause> {
        let packet = Packet::parse(bytes).ok().filter(|_| bytes.first() == Some(&PLAIN_RTP));
        let header = packet.filter(|it| self.format.matches(it)).ok_or(StopCause::Format)?.header;
        if header.sequence != self.first_sequence.wrapping_add(self.progress.packets as u16) {
            Err(StopCause::Sequence)
        } else if header.sequence % METERED == 0 {
            Err(StopCause::Sample)
        } else if now.since(self.progress.arrival) >= PAUSE_MIN {
            Err(StopCause::Pause)
        } else {
            Ok(header)
        }
    }
}

/// A flow's index in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub u32);

/// The flows in the kernel. No method waits.
pub trait FlowTable: std::fmt::Debug + Send {
    /// Returns `None` if the table is full, or has a flow with the same streams.
    fn add(&mut self, flow: &Flow) -> Option<Slot>;
    /// Starts a flow again, with the same id.
    fn restart(&mut self, slot: Slot, flow: &Flow);
    fn read(&self, slot: Slot) -> Option<Progress>;
    /// The slot can be read until the next flow is added.
    fn remove(&mut self, slot: Slot, id: &FlowId);
}
