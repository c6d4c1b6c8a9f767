//! The one stream that leaves, when several come or packets are left out.

use super::call::{A, B, Call, peer};
use super::*;
use crate::rtp::telephone_event::Event;
use crate::srtp::{Inbound, Profile, TRAILER_BYTES_MAX};

const VOICE: [u8; 160] = [0x25; 160];

/// Returns calls from PCMU to each codec, within one POP and between two.
fn calls(codecs: &[Codec]) -> impl Iterator<Item = Call> {
    codecs.iter().flat_map(|to| Call::both_ways(&peer(Codec::Pcmu, 10), &peer(*to, 20)))
}

fn talk(call: &mut Call, packets: u32) {
    for _ in 0..packets {
        call.send(0, call.ms as u32 * 8, &VOICE);
        call.wait(20);
    }
}

/// A holds a key, whose packets follow `last`. Its audio goes on meanwhile if `is_beside`.
fn press_separately(call: &mut Call, last: &mut Header, code: u8, ms: u32, is_beside: bool) {
    for held in (20..=ms + 40).step_by(20) {
        let units = held.min(ms) * 8;
        let event = Event { code, end: held >= ms, volume: 10, duration: (units % 0xffff) as u16 };
        last.sequence = last.sequence.wrapping_add(1);
        let timestamp = last.timestamp.wrapping_add(units / 0xffff * 0xffff);
        call.deliver(Header { marker: held == 20, timestamp, ..*last }, &event.encode());
        if is_beside { talk(call, 1) } else { call.wait(20) }
    }
    last.timestamp = last.timestamp.wrapping_add(ms * 8 + 2_000);
    talk(call, 3);
}

#[test]
fn rfc4733_keys_outside_the_audios_stream_are_heard_once_and_leave_the_audio_whole() {
    // The last has the audio's SSRC, but not its sequence numbers.
    let streams = [(79, 500), (79, 65_505), (77, 20_000)];
    for ((ssrc, sequence), is_beside) in
        streams.into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        for mut call in calls(&[Codec::Pcmu, Codec::Pcma]) {
            let mut last = Header { ssrc, sequence, timestamp: 7, ..header(101, 1) };
            talk(&mut call, 5);
            for (code, ms) in [(4, 100), (1, 60), (1, 9_000), (11, 100)] {
                press_separately(&mut call, &mut last, code, ms, is_beside);
            }
            assert_eq!(call.heard(), [(4, 800), (1, 480), (1, 72_000), (11, 800)]);
            assert_eq!((call.missing(), call.media.quality(A).unwrap().lost), (0, 0));
            let audio = call.left.iter().filter(|(header, _)| header.payload_type != 101);
            let audio = Vec::from_iter(audio.map(|(header, _)| header.timestamp));
            assert!(audio.len() as u32 + 5 >= call.sent, "{} of {}", audio.len(), call.sent);
            assert!(!is_beside || audio.windows(2).all(|it| it[1].wrapping_sub(it[0]) == 160));
        }
    }
}

#[test]
fn a_key_that_begins_before_the_audio_or_is_played_from_a_file_counts_once_each_time() {
    for mut call in calls(&[Codec::Pcmu, Codec::Opus]) {
        for _ in 0..3 {
            let mut last = Header { ssrc: 79, sequence: 500, timestamp: 7, ..header(101, 1) };
            press_separately(&mut call, &mut last, 9, 100, true);
        }
        assert_eq!(call.heard_codes(), [9; 3]);
    }
}

#[test]
fn keys_of_another_ssrc_that_use_the_audios_sequence_numbers_are_no_loss() {
    for mut call in calls(&[Codec::Pcmu]) {
        talk(&mut call, 5);
        for n in 1..=6_u16 {
            call.sent += 1;
            let event = Event { code: 3, end: n > 3, volume: 10, duration: n.min(4) * 160 };
            let header = Header { ssrc: 79, timestamp: 7, ..header(101, call.sent) };
            call.deliver(header, &event.encode());
            talk(&mut call, u32::from(n % 2 == 0));
        }
        assert_eq!(call.heard(), [(3, 640)]);
        assert_eq!((call.missing(), call.media.quality(A).unwrap().lost), (0, 0));
    }
}

#[test]
fn of_two_audio_streams_the_newer_is_heard_for_as_long_as_it_sends() {
    for mut call in calls(&[Codec::Pcmu, Codec::Pcma]) {
        for n in 0..150 {
            call.send(0, n * 160, &VOICE);
            if (50..100).contains(&n) {
                call.deliver(Header { ssrc: 78, ..header(0, n + 9_000) }, &[0xa5; 160]);
            }
            call.wait(20);
        }
        let signs = call.left.iter().map(|(_, payload)| payload[80] >= 0x80);
        let signs: Vec<bool> = signs.collect();
        let runs = Vec::from_iter(signs.chunk_by(|a, b| a == b).map(<[bool]>::len));
        assert!(runs.len() == 3 && runs.iter().all(|run| (44..=55).contains(run)), "{runs:?}");
        assert_eq!(call.missing(), 0);
    }
}

#[test]
fn the_newer_of_two_streams_is_heard_again_after_a_short_pause() {
    for mut call in calls(&[Codec::Pcmu, Codec::Pcma]) {
        for n in 0..100 {
            call.send(0, n * 160, &VOICE);
            if n >= 10 && !(30..50).contains(&n) {
                call.deliver(Header { ssrc: 78, ..header(0, n + 9_000) }, &[0xa5; 160]);
            }
            call.wait(20);
        }
        assert!(call.left.iter().rev().take(40).all(|(_, payload)| payload[80] >= 0x80));
    }
}

#[test]
fn rfc3550_packets_that_are_left_out_leave_no_gap_but_lost_and_late_ones_keep_theirs() {
    let by_info = LegParams { keys_by_info: true, ..peer(Codec::Pcmu, 20) };
    let no_events = LegParams { telephone_event: None, ..peer(Codec::Pcmu, 20) };
    let left_out: [(u8, &[u8]); 4] = [(101, &[5, 10, 0, 160]), (13, &[60]), (20, &[]), (121, &[0])];
    let a = LegParams { redundant: Some(121), ..peer(Codec::Pcmu, 10) };
    for (b, (number, payload)) in
        [by_info, no_events].iter().flat_map(|b| left_out.map(|it| (b, it)))
    {
        for mut call in Call::both_ways(&a, b) {
            // 3 is late, 4, 5 and 9 are left out, and 8 is lost.
            for n in [1, 2, 4, 5, 6, 3, 7, 9, 10] {
                match n {
                    4 | 5 | 9 => call.deliver(header(number, n), payload),
                    _ => call.deliver(header(0, n), &VOICE),
                }
                call.wait(20);
            }
            let first = call.left[0].0.sequence;
            let numbers = Vec::from_iter(call.left.iter().map(|it| it.0.sequence - first));
            assert_eq!(numbers, [0, 1, 3, 2, 4, 6], "payload type {number}");
            assert_eq!(call.media.quality(A).unwrap().lost, 1, "payload type {number}");
        }
    }
}

#[test]
fn a_hold_of_either_side_leaves_no_gap() {
    for (leg, direction) in [(A, Direction::SendOnly), (B, Direction::RecvOnly)] {
        for mut call in calls(&[Codec::Pcmu]) {
            let params = peer(Codec::Pcmu, leg.0 as u16);
            talk(&mut call, 5);
            call.set(leg, LegParams { direction, ..params.clone() });
            talk(&mut call, 50);
            call.set(leg, params);
            talk(&mut call, 5);
            assert_eq!((call.left.len(), call.missing()), (10, 0));
            let (before, after) = (call.left[4].0, call.left[5].0);
            assert_eq!(
                (after.marker, after.timestamp.wrapping_sub(before.timestamp)),
                (true, 51 * 160)
            );
            assert_eq!(call.media.quality(A).unwrap().lost, 0);
        }
    }
}

#[test]
fn rfc3711_late_packets_among_added_and_omitted_ones_have_an_index_of_their_own() {
    let keys = secure::keys(Profile::ALL[0], 1);
    let b = secure::secured(Codec::Pcmu, 20, Some(keys.clone()));
    let [mut call, _] = Call::both_ways(&peer(Codec::Pcmu, 10), &b);
    let mut receiver = Inbound::new(&keys.send);
    let key = Header { ssrc: 79, ..header(101, 5_000) };
    let mut opened = 0;
    for n in (0..300).step_by(3) {
        for (header, payload) in [
            (header(0, n), &VOICE[..]),
            (header(13, n + 2), &[60]),
            (key, &[5, 10, 0, 160]),
            (key, &[5, 10, 1, 64]),
            (header(0, n + 1), &VOICE),
        ] {
            let mut bytes = packet(header, payload);
            let length = bytes.len();
            bytes.resize(length + TRAILER_BYTES_MAX, 0);
            let received = Received::new(&mut bytes, length);
            if let Verdict::Forward { length, .. } =
                call.media.handle_rtp(A, address(10), received, at(0))
            {
                opened += usize::from(receiver.open(&mut bytes[..length]).is_ok());
            }
        }
    }
    assert_eq!((opened, call.media.counters().dropped(DropReason::SrtpReused)), (400, 0));
}
