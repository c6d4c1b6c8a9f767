//! One direction of a call, in which a test plays the peer that sends.

use super::*;
use crate::rtp::telephone_event::{Event, Key};

pub(super) const A: LegId = LegId(10);
pub(super) const B: LegId = LegId(20);

/// A talks to B, directly or over a stream whose datagrams come back to the same machine.
pub(super) struct Call {
    pub(super) media: Media,
    pub(super) ms: u64,
    pub(super) sent: u32,
    /// B got these.
    pub(super) left: Vec<(Header, Vec<u8>)>,
}

/// The peer has events on the clock of the codec.
pub(super) fn peer(codec: Codec, port: u16) -> LegParams {
    let event = TelephoneEvent { clock_rate: codec.clock_rate(), ..EVENT };
    LegParams { telephone_event: Some(event), ..params(codec, port) }
}

impl Call {
    pub(super) fn both_ways(a: &LegParams, b: &LegParams) -> [Self; 2] {
        [false, true].map(|is_far| {
            let mut media = media(5);
            for (leg, params) in [(A, a.clone()), (B, b.clone())] {
                open(&mut media, leg.0, params.codec.codec);
                media.handle_command(&MediaCommand::SetLeg { leg, params }, at(0));
            }
            if is_far {
                connect(&mut media, A, stream("bbb1", 1, 2, b.codec.codec));
                connect(&mut media, B, stream("aaa1", 2, 1, b.codec.codec));
            } else {
                connect(&mut media, A, MediaPeer::Leg(B));
            }
            Self { media, ms: 0, sent: 0, left: Vec::new() }
        })
    }

    fn note(&mut self, bytes: &[u8]) {
        let packet = Packet::parse(bytes).unwrap();
        self.left.push((packet.header, packet.payload.to_vec()));
    }

    pub(super) fn wait(&mut self, ms: u64) {
        for now in self.ms..=self.ms + ms {
            self.media.handle_timeout(at(now));
            while let Some(transmit) = self.media.poll_transmit() {
                match transmit {
                    MediaTransmit::Rtp { bytes, .. } => self.note(&bytes),
                    MediaTransmit::Datagram { bytes, .. } => {
                        self.media.handle_datagram(&pop("aaa1"), &bytes, at(now))
                    }
                    MediaTransmit::Rtcp { .. } => {}
                }
            }
        }
        self.ms += ms;
    }

    pub(super) fn send(&mut self, payload_type: u8, timestamp: u32, payload: &[u8]) {
        self.sent += 1;
        self.deliver(Header { timestamp, ..header(payload_type, self.sent) }, payload);
    }

    pub(super) fn deliver(&mut self, header: Header, payload: &[u8]) {
        let mut bytes = packet(header, payload);
        let verdict = self.media.handle_rtp(A, address(10), &mut bytes, at(self.ms));
        if let Verdict::Forward { length, .. } = verdict {
            // Packets that were made for this one come before it.
            self.wait(0);
            self.note(&bytes[..length]);
        }
    }

    pub(super) fn set(&mut self, leg: LegId, params: LegParams) {
        self.media.handle_command(&MediaCommand::SetLeg { leg, params }, at(self.ms));
    }

    /// Returns how many packets B has to count as lost. No sequence number may come twice.
    pub(super) fn missing(&self) -> usize {
        let first = self.left[0].0.sequence;
        let numbers = self.left.iter().map(|(header, _)| header.sequence.wrapping_sub(first));
        let numbers: BTreeSet<u16> = numbers.collect();
        assert_eq!(numbers.len(), self.left.len());
        usize::from(*numbers.last().unwrap()) + 1 - numbers.len()
    }

    /// Returns the codes of the keys that the call is to send to B by INFO.
    pub(super) fn reported(&mut self) -> Vec<u8> {
        let code = |event| match event {
            MediaEvent::Key { leg: B, key } => Some(key.code),
            _ => None,
        };
        std::iter::from_fn(|| self.media.poll_event()).filter_map(code).collect()
    }

    pub(super) fn heard_codes(&self) -> Vec<u8> {
        self.heard().into_iter().map(|(code, _)| code).collect()
    }

    pub(super) fn send_event(&mut self, code: u8, timestamp: u32, duration: u16, end: bool) {
        self.send(101, timestamp, &Event { code, end, volume: 10, duration }.encode());
    }

    /// A holds a key, in segments if it is long.
    pub(super) fn press(&mut self, code: u8, ms: u32, clock_rate: u32) {
        let start = self.ms as u32 * (clock_rate / 1_000);
        for held in (20..=ms + 40).step_by(20) {
            let units = held.min(ms) * (clock_rate / 1_000);
            let duration = units % 0xffff;
            self.send_event(code, start + units - duration, duration as u16, held >= ms);
            self.wait(20);
        }
    }

    pub(super) fn play(&mut self, code: u8, duration_ms: u32) {
        let key = Key { code, duration_ms };
        self.media.handle_command(&MediaCommand::PlayKey { leg: B, key }, at(self.ms));
    }

    /// Returns the codes that B hears and their lengths in units, by RFC 4733 §2.5.2.
    pub(super) fn heard(&self) -> Vec<(u8, u32)> {
        let mut segments: Vec<(u32, Event)> = Vec::new();
        for (header, payload) in self.left.iter().filter(|(header, _)| header.payload_type == 101) {
            let event = Event::decode(payload).unwrap();
            match segments.iter_mut().find(|(timestamp, _)| *timestamp == header.timestamp) {
                Some((_, known)) if !known.end => *known = event,
                Some(_) => {}
                None => segments.push((header.timestamp, event)),
            }
        }
        for pair in segments.windows(2) {
            let step = pair[1].0.wrapping_sub(pair[0].0);
            assert!((u32::from(pair[0].1.duration)..1 << 20).contains(&step), "{pair:?}");
            assert!(pair[0].1.end || (step, pair[0].1.duration) == (0xffff, 0xffff), "{pair:?}");
        }
        let keys = segments.split_inclusive(|(_, event)| event.end);
        keys.map(|key| (key[0].1.code, key.iter().map(|(_, e)| u32::from(e.duration)).sum()))
            .collect()
    }
}
