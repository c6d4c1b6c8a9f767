//! `Media` behind a model of the kernel relay does what `Media` does alone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;

use super::*;
use crate::media::offload::{Flow, FlowId, FlowTable, Progress, Slot, StopCause};
use crate::rtp::telephone_event::Key;

#[derive(Debug, Default)]
struct Slots {
    flows: Vec<Flow>,
    active: BTreeMap<Slot, FlowId>,
    /// As if a firewall dropped what user space sends.
    is_blind: bool,
}

#[derive(Debug, Clone, Default)]
struct Kernel(Arc<Mutex<Slots>>);

impl FlowTable for Kernel {
    fn add(&mut self, flow: &Flow) -> Option<Slot> {
        let mut slots = self.0.lock().unwrap();
        let slot = Slot(slots.flows.len() as u32);
        slots.flows.push(*flow);
        slots.active.insert(slot, flow.id);
        Some(slot)
    }

    fn restart(&mut self, slot: Slot, flow: &Flow) {
        self.0.lock().unwrap().flows[slot.0 as usize] = *flow;
    }

    fn read(&self, slot: Slot) -> Option<Progress> {
        Some(self.0.lock().unwrap().flows[slot.0 as usize].progress)
    }

    fn remove(&mut self, slot: Slot, id: &FlowId) {
        assert_eq!(self.0.lock().unwrap().active.remove(&slot), Some(*id));
    }
}

impl Kernel {
    fn relay(
        &self,
        from: SocketAddr,
        to: SocketAddr,
        bytes: &mut [u8],
        now: Instant,
    ) -> Option<SocketAddr> {
        let slots = &mut *self.0.lock().unwrap();
        let ssrc = u32::from_be_bytes(*bytes.get(8..)?.first_chunk()?);
        let (slot, id) = slots
            .active
            .iter()
            .find(|(_, id)| (id.source, id.local, id.ssrc) == (from, to, ssrc))?;
        let flow = &mut slots.flows[slot.0 as usize];
        if slots.is_blind {
            flow.progress.stopped.get_or_insert(StopCause::Route);
        }
        flow.relay(bytes, now).then_some(id.destination)
    }
}

#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "a story has few steps")]
enum Step {
    /// Both peers of the first call, and the third, send so many packets.
    Talk(u8),
    Lose(usize, u16),
    /// The peer's next packet has an earlier sequence number.
    Late(usize, u16),
    Event(usize),
    /// An event, or audio, of another SSRC comes between the peer's packets.
    OtherStream(usize, bool),
    UnknownType(usize),
    /// The peer's SDP names its other port, while it goes on sending from where it does.
    NewSdp(usize),
    Noise(usize),
    Extension(usize),
    Stranger(usize),
    NewSsrc(usize),
    NewPort(usize),
    NewLength(usize, usize),
    NewCodec(usize, usize),
    Mute(usize),
    Pause(u64),
    Command(MediaCommand),
}

const CODECS: [Codec; 3] = [Codec::Pcmu, Codec::Opus, Codec::Pcma];

fn command() -> impl Strategy<Value = MediaCommand> {
    let leg = || (1..=3_u64).prop_map(LegId);
    let directions =
        [Direction::SendRecv, Direction::SendRecv, Direction::SendOnly, Direction::RecvOnly];
    let set = (leg(), 0..3_usize, prop::sample::select(directions.to_vec()), any::<bool>());
    prop_oneof![
        3 => (leg(), leg()).prop_map(|(leg, to)| MediaCommand::Connect { leg, to: MediaPeer::Leg(to) }),
        3 => set.prop_map(|(leg, first, direction, keys_by_info)| {
            let codecs = [CODECS[first], CODECS[(first + 1) % 3], CODECS[(first + 2) % 3]];
            let params = LegParams { direction, keys_by_info, ..agreed(&codecs, leg.0 as u16 * 10) };
            MediaCommand::SetLeg { leg, params }
        }),
        1 => leg().prop_map(|leg| MediaCommand::Disconnect { leg }),
        2 => leg().prop_map(|leg| MediaCommand::PlayKey { leg, key: Key { code: 5, duration_ms: 100 } }),
        2 => (leg(), any::<bool>()).prop_map(|(leg, is_on)| MediaCommand::Ringback { leg, is_on }),
        1 => leg().prop_map(|leg| {
            let tap = Tap {
                node: pop("aaa1"),
                stream: StreamId(9),
                inbound: true,
                outbound: true,
                is_live: true,
                since: at(0),
                age: Age { was: Duration::ZERO, then: at(0) },
            };
            MediaCommand::Tap { leg, taps: vec![tap] }
        }),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let peer = || 0..3_usize;
    prop_oneof![
        14 => (1..200_u8).prop_map(Step::Talk),
        2 => (peer(), prop_oneof![1..4_u16, any::<u16>()]).prop_map(|(a, n)| Step::Lose(a, n)),
        2 => (peer(), 1..5_u16).prop_map(|(a, n)| Step::Late(a, n)),
        1 => peer().prop_map(Step::Event),
        2 => (peer(), any::<bool>()).prop_map(|(a, is_event)| Step::OtherStream(a, is_event)),
        1 => peer().prop_map(Step::UnknownType),
        1 => peer().prop_map(Step::NewSdp),
        1 => peer().prop_map(Step::Noise),
        1 => peer().prop_map(Step::Extension),
        1 => peer().prop_map(Step::Stranger),
        1 => peer().prop_map(Step::NewSsrc),
        1 => peer().prop_map(Step::NewPort),
        1 => (peer(), 1..4_usize).prop_map(|(a, n)| Step::NewLength(a, n)),
        1 => (peer(), 0..3_usize).prop_map(|(a, n)| Step::NewCodec(a, n)),
        1 => peer().prop_map(Step::Mute),
        1 => prop_oneof![0..1_500_u64, 0..12_000_u64].prop_map(Step::Pause),
        3 => command().prop_map(Step::Command),
    ]
}

#[derive(Debug, Clone, Copy)]
struct Peer {
    port: u16,
    header: Header,
    codec: Codec,
    /// In tens of milliseconds.
    length: usize,
    is_muted: bool,
}

impl Peer {
    fn next(&mut self) -> Vec<u8> {
        self.header.sequence = self.header.sequence.wrapping_add(1);
        self.header.timestamp = self.header.timestamp.wrapping_add(self.codec.clock_rate() / 50);
        self.header.marker = self.header.sequence % 50 == 7;
        self.header.payload_type = self.codec.offered_payload_type();
        let payload = match self.codec {
            Codec::Opus => {
                let toc = [0x00, 0x08, 0x10][self.length - 1];
                [vec![toc], vec![0x55; usize::from(self.header.sequence % 47)]].concat()
            }
            _ => vec![if self.is_muted { 0xff } else { 0x25 }; 80 * self.length],
        };
        packet(self.header, &payload)
    }
}

/// A POP with three legs, and all that it has sent and reported.
struct Scene {
    media: Media,
    kernel: Kernel,
    is_shared: bool,
    peers: [Peer; 3],
    now: Instant,
    sent: Vec<(SocketAddr, Vec<u8>)>,
    other: Vec<String>,
}

impl Scene {
    fn new(has_offload: bool, is_shared: bool) -> Self {
        let kernel = Kernel::default();
        let media = Media { shares_port: is_shared, ..media(3) };
        let media = if has_offload { media.with_offload(Box::new(kernel.clone())) } else { media };
        let peers = [1, 2, 3].map(|n| Peer {
            port: n * 10,
            header: Header { ssrc: n.into(), ..header(0, 0) },
            codec: Codec::Pcmu,
            length: 2,
            is_muted: false,
        });
        let mut scene = Self {
            media,
            kernel,
            is_shared,
            peers,
            now: at(0),
            sent: Vec::new(),
            other: Vec::new(),
        };
        for n in 1..=3 {
            let leg = LegId(n.into());
            let local = scene.local(usize::from(n) - 1);
            scene.run(&Step::Command(MediaCommand::OpenLeg { leg, local }));
            scene
                .run(&Step::Command(MediaCommand::SetLeg { leg, params: agreed(&CODECS, n * 10) }));
        }
        connect(&mut scene.media, LegId(1), MediaPeer::Leg(LegId(2)));
        scene
    }

    fn local(&self, peer: usize) -> SocketAddr {
        address(if self.is_shared { 20_000 } else { 20_000 + 2 * peer as u16 })
    }

    fn deliver(&mut self, peer: usize, port: u16, mut bytes: Vec<u8>) {
        let source = address(port);
        if let Some(to) = self.kernel.relay(source, self.local(peer), &mut bytes, self.now) {
            return self.sent.push((to, bytes));
        }
        let verdict = match self.is_shared {
            true => self.media.handle_shared_rtp(source, &mut bytes, self.now),
            false => self.media.handle_rtp(LegId(peer as u64 + 1), source, &mut bytes, self.now),
        };
        if let Verdict::Forward { dst, length, .. } = verdict {
            self.sent.push((dst, bytes[..length].to_vec()));
        }
        self.wait(0);
    }

    fn send_changed(&mut self, peer: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.peers[peer].next();
        change(&mut bytes);
        self.deliver(peer, self.peers[peer].port, bytes);
    }

    fn wait(&mut self, micros: u64) {
        self.now += Duration::from_micros(micros);
        while let Some(due) = self.media.poll_timeout().filter(|due| *due <= self.now) {
            self.media.handle_timeout(due);
        }
        while let Some(transmit) = self.media.poll_transmit() {
            match transmit {
                MediaTransmit::Rtp { dst, bytes, .. } | MediaTransmit::Rtcp { dst, bytes, .. } => {
                    self.sent.push((dst, bytes.to_vec()));
                }
                datagram @ MediaTransmit::Datagram { .. } => {
                    self.other.push(format!("{datagram:?}"))
                }
            }
        }
        self.other
            .extend(std::iter::from_fn(|| self.media.poll_event()).map(|it| format!("{it:?}")));
    }

    fn run(&mut self, step: &Step) {
        match *step {
            Step::Talk(packets) => {
                for n in 0..3 * u64::from(packets) {
                    self.wait(4_000 + n * 7_919 % 5_300);
                    self.send_changed(n as usize % 3, |_| {});
                }
            }
            Step::Lose(peer, lost) => {
                let header = &mut self.peers[peer].header;
                header.sequence = header.sequence.wrapping_add(lost);
            }
            Step::Late(peer, behind) => {
                let mut earlier = self.peers[peer];
                earlier.header.sequence = earlier.header.sequence.wrapping_sub(behind);
                self.deliver(peer, earlier.port, earlier.next());
            }
            Step::Event(peer) => self.send_changed(peer, |bytes| {
                bytes[1] = EVENT.payload_type;
                bytes.splice(12.., [7, 10, 0, 160]);
            }),
            Step::OtherStream(peer, is_event) => {
                let mut other = self.peers[peer];
                other.header.ssrc ^= 0x200;
                let mut bytes = other.next();
                if is_event {
                    bytes[1] = EVENT.payload_type;
                    bytes.splice(12.., [7, 10, 0, 160]);
                }
                self.deliver(peer, other.port, bytes);
            }
            Step::UnknownType(peer) => self.send_changed(peer, |bytes| bytes[1] = 20),
            Step::NewSdp(peer) => {
                let params = agreed(&CODECS, self.peers[peer].port ^ 0x100);
                let command = MediaCommand::SetLeg { leg: LegId(peer as u64 + 1), params };
                self.media.handle_command(&command, self.now);
            }
            Step::Noise(peer) => self.send_changed(peer, |bytes| {
                bytes[1] = 13;
                bytes.splice(12.., [60]);
            }),
            Step::Extension(peer) => self.send_changed(peer, |bytes| {
                bytes[0] |= 0x10;
                bytes.splice(12..12, [0xbe, 0xde, 0, 0]);
            }),
            Step::Stranger(peer) => {
                let bytes = { self.peers[peer] }.next();
                self.deliver(peer, 999, bytes);
            }
            Step::NewSsrc(peer) => self.peers[peer].header.ssrc ^= 0x100,
            Step::NewPort(peer) => self.peers[peer].port ^= 0x100,
            Step::NewLength(peer, length) => self.peers[peer].length = length,
            Step::NewCodec(peer, codec) => self.peers[peer].codec = CODECS[codec],
            Step::Mute(peer) => self.peers[peer].is_muted ^= true,
            Step::Pause(ms) => self.wait(ms * 1_000),
            Step::Command(ref command) => self.media.handle_command(command, self.now),
        }
        self.wait(0);
    }

    fn close(&mut self) {
        (1..=3)
            .for_each(|leg| self.run(&Step::Command(MediaCommand::CloseLeg { leg: LegId(leg) })));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn packets_reports_and_counters_are_those_of_user_space(
        steps in prop::collection::vec(step(), 1..30),
        is_shared: bool,
    ) {
        let [alone, behind] = [false, true].map(|has_offload| {
            let mut scene = Scene::new(has_offload, is_shared);
            steps.iter().for_each(|step| scene.run(step));
            scene.close();
            scene
        });
        prop_assert_eq!(alone.sent.len(), behind.sent.len());
        prop_assert_eq!(alone.sent.iter().zip(&behind.sent).find(|(a, b)| a != b), None);
        prop_assert_eq!(alone.other.len(), behind.other.len());
        prop_assert_eq!(alone.other.iter().zip(&behind.other).find(|(a, b)| a != b), None);
        let mut counters = behind.media.counters().clone();
        (counters.kernel_relayed, counters.kernel_suspensions, counters.kernel_stops) = <_>::default();
        prop_assert_eq!(alone.media.counters(), &counters);
        prop_assert!(behind.kernel.0.lock().unwrap().active.is_empty());
    }
}

#[test]
fn the_kernel_relays_all_but_the_samples_and_the_packet_after_a_report() {
    for (codec, is_shared) in [(Codec::Pcmu, false), (Codec::Pcmu, true), (Codec::Pcma, false)] {
        let mut scene = Scene::new(true, is_shared);
        scene.peers.iter_mut().for_each(|peer| peer.codec = codec);
        (0..5).for_each(|_| scene.run(&Step::Talk(200)));
        scene.media.collect_offloaded();
        let counters = scene.media.counters();
        assert_eq!(counters.rtp_sent, 2_000);
        assert!((1_950..1_970).contains(&counters.kernel_relayed), "{counters:?}");
        assert_eq!(scene.media.offloaded_streams(), 2);
    }
}

#[test]
fn a_stream_that_the_kernel_cannot_relay_is_rarely_offered_to_it() {
    let mut scene = Scene::new(true, false);
    scene.kernel.0.lock().unwrap().is_blind = true;
    (0..4).for_each(|_| scene.run(&Step::Talk(200)));
    let counters = scene.media.counters();
    assert_eq!((counters.rtp_sent, counters.kernel_relayed), (1_600, 0));
    assert_eq!(counters.kernel_suspensions, 4);
    assert!(counters.kernel_stops(StopCause::Route) <= 64);
}

#[test]
fn the_kernel_gets_no_audio_in_which_tones_are_detected() {
    let mut scene = Scene::new(true, false);
    let params = LegParams { detect_tones: true, ..agreed(&CODECS, 10) };
    scene.run(&Step::Command(MediaCommand::SetLeg { leg: LegId(1), params }));
    scene.run(&Step::Talk(10));
    let active = scene.kernel.0.lock().unwrap().active.clone();
    assert_eq!(Vec::from_iter(active.values().map(|flow| flow.source)), [address(20)]);
}
