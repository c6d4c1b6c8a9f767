//! A media thread's part of the maps, in the layout of the structures in `relay.bpf.c`.

use std::collections::VecDeque;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use aya::Ebpf;
use aya::maps::{Array, HashMap, Map, MapData, MapError};
use pop_media::media::offload::{Flow, FlowId, FlowTable, Progress, Slot, StopCause};
use pop_media::rtp::Jitter;
use proto::time::{Duration, Instant};
use rustix::time::{ClockId, clock_gettime};

use super::Monitor;
use super::routes::Scope;
use crate::clock::Clock;

/// It is shorter than any silence after which a POP is fenced.
const LEASE: Duration = Duration::from_millis(200);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(50);
/// `BPF_NOEXIST`.
const ONLY_IF_NEW: u64 = 1;
/// The codes of [`StopCause`] follow.
const RUNNING: u32 = 1;

pub(super) type Key = [u8; 40];
type FlowWords = [u32; 28];

pub(super) fn open<T: TryFrom<Map, Error = MapError>>(programs: &Ebpf, name: &str) -> Result<T> {
    duplicate(programs.map(name).with_context(|| format!("no map {name}"))?)
}

/// Returns the map with a descriptor of its own.
pub(super) fn duplicate<T: TryFrom<Map, Error = MapError>>(map: &Map) -> Result<T> {
    let (Map::Array(data) | Map::HashMap(data) | Map::RingBuf(data)) = map else {
        bail!("a map of an unknown type")
    };
    let data = MapData::from_fd(data.fd().as_fd().try_clone_to_owned()?)?;
    Ok(Map::from_map_data(data)?.try_into()?)
}

fn address(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn stream(ssrc: u32, peer_port: u16, local_port: u16) -> [u8; 8] {
    (u64::from(ssrc) << 32 | u64::from(peer_port) << 16 | u64::from(local_port)).to_be_bytes()
}

pub(super) fn key(peer: SocketAddr, local: Option<SocketAddr>, ssrc: u32) -> Key {
    let (local_ip, local_port) = local.map(|at| (address(at.ip()), at.port())).unwrap_or_default();
    let bytes = address(peer.ip()).into_iter().chain(local_ip);
    let mut key = [0; 40];
    key.iter_mut()
        .zip(bytes.chain(stream(ssrc, peer.port(), local_port)))
        .for_each(|(to, byte)| *to = byte);
    key
}

/// Returns the key of the received stream, and that of the sent one.
fn keys(id: &FlowId) -> [Key; 2] {
    [key(id.source, Some(id.local), id.ssrc), key(id.destination, None, id.ssrc_out)]
}

fn encode(flow: &Flow, thread: u32) -> FlowWords {
    let Flow { id, format, progress, .. } = flow;
    let stream = u64::from_le_bytes(stream(id.ssrc, id.source.port(), id.local.port()));
    let arrival = progress.arrival.as_nanos();
    [
        stream as u32,
        (stream >> 32) as u32,
        arrival as u32,
        (arrival >> 32) as u32,
        // The start, which the kernel does not advance.
        arrival as u32,
        (arrival >> 32) as u32,
        Scope::ALL.0,
        Scope::of_destination(id.destination.ip()).0,
        thread,
        format.payload_type.into(),
        format.payload_bytes_min.into(),
        format.payload_bytes_max.into(),
        format.prefix.into(),
        format.prefix_mask.into(),
        flow.clock_rate / 8_000,
        flow.payload_type_out.into(),
        flow.sequence_offset.into(),
        flow.timestamp_offset,
        id.ssrc_out,
        flow.first_sequence.into(),
        flow.sent_sequence.into(),
        progress.packets,
        progress.payload_bytes,
        progress.timestamp,
        progress.jitter.scaled,
        progress.jitter.transit,
        progress.jitter.least_transit,
        RUNNING,
    ]
}

fn decode(words: FlowWords) -> Progress {
    let [
        _,
        _,
        low,
        high,
        ..,
        packets,
        payload_bytes,
        timestamp,
        scaled,
        transit,
        least_transit,
        state,
    ] = words;
    Progress {
        packets,
        payload_bytes,
        arrival: Instant::from_nanos(u64::from(high) << 32 | u64::from(low)),
        timestamp,
        jitter: Jitter { scaled, transit, least_transit },
        stopped: state
            .checked_sub(RUNNING + 1)
            .and_then(|code| StopCause::ALL.get(code as usize).copied()),
    }
}

pub(in crate::media) struct Table {
    slots: HashMap<MapData, Key, u32>,
    flows: Array<MapData, FlowWords>,
    thread: u32,
    /// The oldest is used first, so that no packet of its last flow is still in the program.
    free: VecDeque<u32>,
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("free", &self.free.len()).finish()
    }
}

impl Table {
    pub(super) fn open(programs: &Ebpf, thread: u32, slots: Range<u32>) -> Result<Self> {
        let free = slots.collect();
        Ok(Self { slots: open(programs, "slots")?, flows: open(programs, "flows")?, thread, free })
    }
}

// If a write fails, the kernel relays nothing or goes on to the next sample, and user space gets the packets.
impl FlowTable for Table {
    fn add(&mut self, flow: &Flow) -> Option<Slot> {
        let slot = *self.free.front()?;
        let [received, sent] = keys(&flow.id);
        self.flows.set(slot, encode(flow, self.thread), 0).ok()?;
        self.slots.insert(sent, slot, ONLY_IF_NEW).ok()?;
        if self.slots.insert(received, slot, ONLY_IF_NEW).is_err() {
            let _ = self.slots.remove(&sent);
            return None;
        }
        self.free.pop_front().map(Slot)
    }

    fn restart(&mut self, slot: Slot, flow: &Flow) {
        let _ = self.flows.set(slot.0, encode(flow, self.thread), 0);
    }

    fn read(&self, slot: Slot) -> Option<Progress> {
        self.flows.get(&slot.0, 0).ok().map(decode)
    }

    fn remove(&mut self, slot: Slot, id: &FlowId) {
        for key in keys(id) {
            let _ = self.slots.remove(&key);
        }
        self.free.push_back(slot.0);
    }
}

/// The permission of a thread's flows to go on, which also gives the programs the time.
pub(in crate::media) struct Lease {
    leases: Array<MapData, [u64; 2]>,
    thread: u32,
    /// From the kernel's clock to ours, in nanoseconds.
    clock_offset: u64,
    renewed: Instant,
    monitor: Arc<Monitor>,
}

impl Lease {
    pub(super) fn open(
        programs: &Ebpf,
        thread: u32,
        clock: Clock,
        monitor: Arc<Monitor>,
    ) -> Result<Self> {
        // A thread that is preempted between the two readings gets too large an offset.
        let offset = || {
            let kernel = clock_gettime(ClockId::Monotonic);
            clock.now().as_nanos().cast_signed() - (kernel.tv_sec * 1_000_000_000 + kernel.tv_nsec)
        };
        Ok(Self {
            leases: open(programs, "leases")?,
            thread,
            clock_offset: offset().min(offset()).min(offset()).cast_unsigned(),
            renewed: Instant::ZERO,
            monitor,
        })
    }

    pub(in crate::media) fn renew(&mut self, now: Instant) {
        if now.since(self.renewed) < RENEWAL_INTERVAL {
            return;
        }
        self.renewed = now;
        self.monitor.note_streams();
        let lease = [self.clock_offset, (now + LEASE).as_nanos()];
        // Without it, all packets go to user space.
        let _ = self.leases.set(self.thread, lease, 0);
    }

    pub(in crate::media) fn monitor(&self) -> &Monitor {
        &self.monitor
    }
}
