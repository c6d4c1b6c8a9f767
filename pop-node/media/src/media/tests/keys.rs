//! Keys between other codecs and clocks, and between INFO and RTP.

use super::call::{A, B, Call, peer};
use super::*;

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
