//! Keys as tones in the audio, from and to a peer.

use super::call::{A, B, Call, peer};
use super::*;
use crate::codec::dtmf::{self, Detector};
use crate::codec::resample::Downsampler;
use crate::codec::{Decoder, Encoder, EncoderConfig};

const KEYS: [u8; 6] = [4, 7, 1, 1, 10, 11];

fn of_tones(codec: Codec, port: u16) -> LegParams {
    LegParams {
        detect_tones: true,
        keys_as_tones: true,
        telephone_event: None,
        ..peer(codec, port)
    }
}

/// Returns the payloads of keys that last `ms`, each after a pause as long, and then of silence.
fn dial(codec: Codec, codes: &[u8], ms: u32, packet_ms: u32) -> Vec<Vec<u8>> {
    let rate = codec.sample_rate();
    let samples = ms * rate / 1_000;
    let tones = |code| (0..samples).map(move |n| dtmf::sample(code, n, rate));
    let pcm = codes.iter().chain(&[u8::MAX; 2]).flat_map(|code| tones(u8::MAX).chain(tones(*code)));
    let mut encoder = Encoder::new(codec, rate, EncoderConfig::default()).unwrap();
    let encode = |pcm: &[i16]| {
        let mut payload = Vec::new();
        encoder.encode(pcm, &mut payload).unwrap();
        payload
    };
    Vec::from_iter(pcm).chunks_exact((packet_ms * rate / 1_000) as usize).map(encode).collect()
}

fn say(call: &mut Call, codec: Codec, payload: &[u8]) {
    let timestamp = call.ms as u32 * (codec.clock_rate() / 1_000);
    call.send(codec.offered_payload_type(), timestamp, payload);
    call.wait(codec.packet_ms(payload).unwrap().into());
}

/// Returns the keys that B finds as tones.
fn tones_heard(call: &Call, codec: Codec) -> Vec<u8> {
    let mut decoder =
        Decoder::new(codec, if codec == Codec::G722 { 16_000 } else { 8_000 }).unwrap();
    let mut pcm = Vec::new();
    for (_, payload) in call.left.iter().filter(|(header, _)| header.payload_type != 101) {
        decoder.decode(payload, &mut pcm).unwrap();
    }
    if codec == Codec::G722 {
        Downsampler::default().process(&std::mem::take(&mut pcm), &mut pcm);
    }
    let mut keys = Vec::new();
    Detector::default().push(&pcm, &mut keys);
    keys.iter().map(|key| key.code).collect()
}

#[test]
fn tones_become_events_and_leave_the_audio() {
    for (from, to, packet_ms) in [
        (Codec::Pcmu, Codec::Pcmu, 10),
        (Codec::Pcma, Codec::Pcma, 30),
        (Codec::Pcma, Codec::Pcma, 120),
        (Codec::Pcma, Codec::Pcmu, 20),
        (Codec::Pcmu, Codec::Opus, 20),
        (Codec::G722, Codec::G722, 20),
        (Codec::Opus, Codec::Opus, 20),
    ] {
        let payloads = dial(from, &KEYS, 50, packet_ms);
        for mut call in Call::both_ways(&of_tones(from, 10), &peer(to, 20)) {
            payloads.iter().for_each(|payload| say(&mut call, from, payload));
            assert_eq!(call.heard_codes(), KEYS, "{from:?} to {to:?} in {packet_ms} ms");
            assert_eq!((tones_heard(&call, to), call.missing()), (vec![], 0), "{from:?} to {to:?}");
        }
    }
}

#[test]
fn tones_are_reported_for_info_and_pass_untouched_without_the_option() {
    let payloads = dial(Codec::Pcma, &KEYS, 50, 20);
    let b = LegParams { keys_by_info: true, ..peer(Codec::Pcma, 20) };
    for (a, reported, tones) in
        [(of_tones(Codec::Pcma, 10), &KEYS[..], &[][..]), (peer(Codec::Pcma, 10), &[], &KEYS)]
    {
        for mut call in Call::both_ways(&a, &b) {
            payloads.iter().for_each(|payload| say(&mut call, Codec::Pcma, payload));
            assert_eq!(call.reported(), reported);
            assert_eq!(tones_heard(&call, Codec::Pcma), tones);
        }
    }
}

#[test]
fn lost_and_late_packets_do_not_double_a_key() {
    let payloads = dial(Codec::Pcmu, &[5, 5], 1_000, 20);
    for mut call in Call::both_ways(&of_tones(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20)) {
        // The last gap outlasts the wait for more audio.
        let is_lost = |n: &u32| *n == 55 || (60..64).contains(n) || (170..190).contains(n);
        for n in (0..payloads.len() as u32).filter(|n| !is_lost(n)) {
            call.wait(u64::from(n) * 20 - call.ms);
            let n = if (70..80).contains(&n) { n ^ 1 } else { n };
            call.deliver(header(0, n), &payloads[n as usize]);
        }
        assert_eq!(call.heard_codes(), [5, 5]);
        assert_eq!((tones_heard(&call, Codec::Pcmu), call.missing()), (vec![], 25));
    }
}

#[test]
fn keys_end_although_the_peer_sends_nothing_in_pauses() {
    let payloads = dial(Codec::Pcmu, &[8, 8], 100, 20);
    for mut call in Call::both_ways(&of_tones(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20)) {
        for payload in &payloads {
            match payload.iter().all(|byte| *byte == 0xff) {
                true => call.wait(20),
                false => say(&mut call, Codec::Pcmu, payload),
            }
        }
        assert_eq!(call.heard_codes(), [8, 8]);
        assert_eq!(
            call.left.iter().filter(|it| it.0.payload_type == 101 && it.1[1] >= 0x80).count(),
            6
        );
    }
}

#[test]
fn a_key_that_also_comes_as_an_event_or_by_info_is_heard_once() {
    let payloads = dial(Codec::Pcmu, &KEYS, 100, 20);
    let a = LegParams { detect_tones: true, ..peer(Codec::Pcmu, 10) };
    // The other form begins so many packets after the pause before the tones, which are found in the 7th.
    for (is_info, delay) in [(false, 4), (false, 8), (true, 9)] {
        for mut call in Call::both_ways(&a, &peer(Codec::Pcmu, 20)) {
            for (n, payload) in payloads.iter().enumerate() {
                let step = n.wrapping_sub(delay);
                match (KEYS.get(step / 10), step as u16 % 10) {
                    (Some(code), 0) if is_info => call.play(*code, 100),
                    (Some(code), part @ 0..5) if !is_info => {
                        call.send_event(
                            *code,
                            step as u32 / 10 * 1_600,
                            (part + 1) * 160,
                            part == 4,
                        );
                    }
                    _ => {}
                }
                say(&mut call, Codec::Pcmu, payload);
            }
            assert_eq!((call.heard_codes(), call.missing()), (KEYS.to_vec(), 0), "{delay}");
        }
    }
}

#[test]
fn a_peer_of_tones_is_played_events_and_info_in_place_of_its_audio() {
    for codec in [Codec::Pcmu, Codec::Pcma, Codec::G722] {
        for mut call in Call::both_ways(&peer(Codec::Pcmu, 10), &of_tones(codec, 20)) {
            for n in 0..80_u32 {
                match n {
                    5 | 6 => call.send_event(1, n * 800, 800, true),
                    7 => call.play(11, 0),
                    _ => {}
                }
                say(&mut call, Codec::Pcmu, &[0xff; 160]);
            }
            assert_eq!((tones_heard(&call, codec), call.missing()), (vec![1, 1, 11], 0));
            let times = Vec::from_iter(call.left.iter().map(|(header, _)| header.timestamp));
            assert!(times.windows(2).all(|it| (160..=480).contains(&it[1].wrapping_sub(it[0]))));
            assert_eq!(call.media.quality(B).unwrap().trouble, None);
        }
    }
}

#[test]
fn the_timer_of_a_key_ends_with_its_leg() {
    let [mut call, _] = Call::both_ways(&of_tones(Codec::Pcmu, 10), &peer(Codec::Pcmu, 20));
    dial(Codec::Pcmu, &[1], 100, 20)[..9].iter().for_each(|it| say(&mut call, Codec::Pcmu, it));
    assert_eq!(call.heard_codes(), [1]);
    for leg in [A, B] {
        call.media.handle_command(&MediaCommand::CloseLeg { leg }, at(call.ms));
    }
    assert_eq!(call.media.poll_timeout(), None);
}
