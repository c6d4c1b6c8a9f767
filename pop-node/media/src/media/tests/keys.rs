//! Keys between other codecs and clocks, and between INFO and RTP.

use super::*;
use crate::rtp::telephone_event::{Event, Key};

const A: LegId = LegId(10);
const B: LegId = LegId(20);

/// A talks to B, directly or over a stream whose datagrams come back to the same machine.
struct Call {
    media: Media,
    ms: u64,
    sent: u32,
    /// B got these.
    left: Vec<(Header, Vec<u8>)>,
}

/// The peer has events on the clock of the codec.
fn peer(codec: Codec, port: u16) -> LegParams {
    let event = TelephoneEvent { clock_rate: codec.clock_rate(), ..EVENT };
    LegParams { telephone_event: Some(event), ..params(codec, port) }
}

impl Call {
    fn both_ways(a: &LegParams, b: &LegParams) -> [Self; 2] {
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

    fn wait(&mut self, ms: u64) {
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

    fn send(&mut self, payload_type: u8, timestamp: u32, payload: &[u8]) {
        self.sent += 1;
        let mut bytes = packet(Header { timestamp, ..header(payload_type, self.sent) }, payload);
        if let Verdict::Forward { .. } =
            self.media.handle_rtp(A, address(10), &mut bytes, at(self.ms))
        {
            self.note(&bytes);
        }
    }

    fn send_event(&mut self, code: u8, timestamp: u32, duration: u16, end: bool) {
        self.send(101, timestamp, &Event { code, end, volume: 10, duration }.encode());
    }

    /// A holds a key, in segments if it is long.
    fn press(&mut self, code: u8, ms: u32, clock_rate: u32) {
        let start = self.ms as u32 * (clock_rate / 1_000);
        for held in (20..=ms + 40).step_by(20) {
            let units = held.min(ms) * (clock_rate / 1_000);
            let duration = units % 0xffff;
            self.send_event(code, start + units - duration, duration as u16, held >= ms);
            self.wait(20);
        }
    }

    fn play(&mut self, code: u8, duration_ms: u32) {
        let key = Key { code, duration_ms };
        self.media.handle_command(&MediaCommand::PlayKey { leg: B, key }, at(self.ms));
    }

    /// Returns the codes that B hears and their lengths in units, by RFC 4733 §2.5.2.
    fn heard(&self) -> Vec<(u8, u32)> {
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

#[test]
fn rfc4733_keys_before_any_audio_are_told_apart() {
    for codec in [Codec::Pcma, Codec::Opus] {
        for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &peer(codec, 20)) {
            (1..=4).for_each(|code| call.press(code, 100, 8_000));
            assert_eq!(call.heard(), [1, 2, 3, 4].map(|code| (code, codec.clock_rate() / 10)));
        }
    }
}

#[test]
fn keys_in_a_burst_and_out_of_order_are_heard_once_each() {
    for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &peer(Codec::Pcma, 20)) {
        for timestamp in [0, 1_600, 0, 1_600, 3_200] {
            call.send_event(1, timestamp, 800, true);
        }
        call.wait(20);
        assert_eq!(call.heard(), [(1, 800); 3]);
    }
}

#[test]
fn rfc4733_a_long_key_is_cut_into_the_segments_of_each_clock() {
    for (from, to) in [(Codec::Pcmu, Codec::Opus), (Codec::Opus, Codec::Pcmu)] {
        for mut call in Call::both_ways(&peer(from, 10), &peer(to, 20)) {
            call.press(11, 3_000, from.clock_rate());
            call.press(11, 100, from.clock_rate());
            assert_eq!(call.heard(), [(11, to.clock_rate() * 3), (11, to.clock_rate() / 10)]);
        }
    }
}

/// The answer gave our number of events to its codec, and has no events itself.
#[test]
fn rfc3264_events_and_audio_may_come_under_the_numbers_of_our_offer() {
    let mut a = peer(Codec::Opus, 10);
    a.other_events.extend(a.telephone_event.take());
    a.codec.payload_type = 101;
    a.offered_codec = Some(96);
    for mut call in Call::both_ways(&a, &peer(Codec::Opus, 20)) {
        call.send(101, 0, &[0xf8; 40]);
        call.send(96, 960, &[0xf8; 40]);
        call.wait(40);
        call.press(3, 100, 48_000);
        assert_eq!((call.left[0].0.payload_type, call.left[1].0.payload_type), (111, 111));
        assert_eq!(call.heard(), [(3, 4_800)]);
    }
}

#[test]
fn rfc4733_keys_of_info_are_played_in_turn_among_relayed_audio() {
    for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20)) {
        for n in 0..50 {
            call.send(0, n * 160, &[0xff; 160]);
            if n == 5 {
                for (code, ms) in [(5, 160), (5, 0), (11, 250)] {
                    call.play(code, ms);
                }
            }
            call.wait(20);
        }
        assert_eq!(call.heard(), [(5, 1_280), (5, 480), (11, 2_000)]);
        let events: Vec<_> =
            call.left.iter().filter(|(header, _)| header.payload_type == 101).collect();
        assert_eq!(events.iter().filter(|(header, _)| header.marker).count(), 3);
        assert_eq!(events.iter().filter(|(_, payload)| payload[1] >= 0x80).count(), 9);
        assert_eq!(call.left.len() - events.len(), 50);
        assert!(call.left.windows(2).all(|pair| pair[1].0.sequence == pair[0].0.sequence + 1));
    }
}

#[test]
fn a_key_that_comes_in_both_ways_is_heard_once() {
    for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20)) {
        call.press(1, 100, 8_000);
        call.play(1, 100);
        call.play(2, 100);
        call.press(2, 300, 8_000);
        assert_eq!(call.heard(), [(1, 800), (2, 800)]);
    }
}

#[test]
fn keys_that_wait_are_bounded_and_end_with_their_leg() {
    let [mut call, _] = Call::both_ways(&peer(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20));
    (0..40).for_each(|_| call.play(1, u32::MAX));
    assert_eq!(call.media.counters().dropped(DropReason::KeysFull), 8);
    for leg in [A, B] {
        call.media.handle_command(&MediaCommand::CloseLeg { leg }, at(0));
    }
    assert_eq!(call.media.poll_timeout(), None);
}

#[test]
fn events_for_a_peer_of_info_are_told_once_each() {
    let b = LegParams { keys_by_info: true, ..peer(Codec::Pcmu, 20) };
    for mut call in Call::both_ways(&peer(Codec::Opus, 10), &b) {
        call.press(1, 100, 48_000);
        call.press(1, 2_000, 48_000);
        // The ends of these two are lost.
        call.send_event(2, 200_000, 1_920, false);
        call.send_event(3, 210_000, 2_880, false);
        call.wait(600);
        let told = std::iter::from_fn(|| call.media.poll_event()).filter_map(|event| match event {
            MediaEvent::Key { leg: B, key } => Some((key.code, key.duration_ms)),
            _ => None,
        });
        assert_eq!(told.collect::<Vec<_>>(), [(1, 100), (1, 2_000), (2, 40), (3, 60)]);
        assert!(call.left.is_empty());
    }
}

#[test]
fn an_info_that_the_next_key_has_overtaken_is_still_a_double() {
    for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20)) {
        (1..=2).for_each(|code| call.press(code, 60, 8_000));
        (1..=2).for_each(|code| call.play(code, 60));
        call.wait(400);
        assert_eq!(call.heard(), [(1, 480), (2, 480)]);
    }
}

#[test]
fn a_flood_of_keys_stays_in_the_media_plane() {
    let b = LegParams { keys_by_info: true, ..peer(Codec::Pcmu, 20) };
    let [mut call, _] = Call::both_ways(&peer(Codec::Pcmu, 10), &b);
    for second in 1..=2 {
        (0..100).for_each(|n| call.send_event(1, n * 800, 400, true));
        let told = std::iter::from_fn(|| call.media.poll_event());
        assert_eq!(told.filter(|event| matches!(event, MediaEvent::Key { .. })).count(), 32);
        assert_eq!(call.media.counters().dropped(DropReason::KeysFull), 68 * second);
        call.wait(1_000);
    }
}

#[test]
fn audio_under_a_number_that_we_offered_for_events_is_no_key() {
    let mut a = peer(Codec::Opus, 10);
    a.other_events =
        [110, 111].map(|payload_type| TelephoneEvent { payload_type, ..EVENT }).to_vec();
    a.redundant = Some(110);
    for mut call in Call::both_ways(&a, &peer(Codec::Opus, 20)) {
        call.send(111, 0, &[0xf8; 4]);
        call.send(110, 960, &[111, 0xf8, 1, 2, 3, 4]);
        call.wait(40);
        let numbers: Vec<_> = call.left.iter().map(|(header, _)| header.payload_type).collect();
        assert_eq!(numbers, [111, 111]);
    }
}
