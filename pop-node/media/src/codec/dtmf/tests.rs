//! The limits of ITU-T Q.24, on audio that has passed G.711.

use super::*;
use crate::codec::tests::speech;
use crate::codec::{alaw_decode, alaw_encode, ulaw_decode, ulaw_encode};

const KEYPAD: &str = "123A456B789C*0#D";

#[derive(Debug, Clone, Copy)]
struct Signal {
    ms: usize,
    pause_ms: usize,
    /// An interruption in the middle of each key.
    gap_ms: usize,
    /// Of the low and the high tone.
    dbm0: [f64; 2],
    offsets: [f64; 2],
    snr_db: f64,
}

const USUAL: Signal =
    Signal { ms: 50, pause_ms: 50, gap_ms: 0, dbm0: [-10.0; 2], offsets: [0.0; 2], snr_db: 15.0 };

/// Returns each key of the keypad twice, in white noise.
fn dial(signal: Signal) -> Vec<i16> {
    let amplitudes = signal.dbm0.map(|level| 22_827.0 * 10_f64.powf(level / 20.0));
    let power = amplitudes.iter().map(|it| it * it / 2.0).sum::<f64>();
    let noise = (12.0 * power / 10_f64.powf(signal.snr_db / 10.0)).sqrt();
    let gap = signal.ms * 4..signal.ms * 4 + signal.gap_ms * 8;
    let mut seed = 1_u32;
    let mut pcm = Vec::new();
    for key in (0..32).map(|n| n / 2) {
        let hz = [[697, 770, 852, 941][key / 4], [1_209, 1_336, 1_477, 1_633][key % 4]];
        // The odd length moves the keys against the detector's steps.
        for n in 0..(signal.ms + signal.pause_ms) * 8 + 3 {
            let angle = std::f64::consts::TAU * n as f64 / 8_000.0;
            let tone = |i: usize| {
                amplitudes[i] * (angle * f64::from(hz[i]) * (1.0 + signal.offsets[i])).sin()
            };
            let tones =
                if n < signal.ms * 8 && !gap.contains(&n) { tone(0) + tone(1) } else { 0.0 };
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            pcm.push((tones + noise * (f64::from(seed) / f64::from(u32::MAX) - 0.5)) as i16);
        }
    }
    pcm
}

/// Returns the digits in audio, which must be the same for both laws and any packet size.
fn detect(pcm: &[i16]) -> String {
    let ulaw: fn(i16) -> i16 = |sample| ulaw_decode(ulaw_encode(sample));
    let alaw = |sample| alaw_decode(alaw_encode(sample));
    let [first, second] = [(ulaw, 160), (alaw, 77)].map(|(law, packet)| {
        let pcm = Vec::from_iter(pcm.iter().copied().map(law));
        let mut detector = Detector::default();
        let mut keys = Vec::new();
        for packet in pcm.chunks(packet) {
            detector.push(packet, &mut keys);
        }
        keys.extend(detector.pause());
        String::from_iter(
            keys.iter().map(|key| char::from(b"0123456789*#ABCD"[usize::from(key.code)])),
        )
    });
    assert_eq!(first, second);
    first
}

#[test]
fn q24_what_a_receiver_must_accept_is_detected_once() {
    let shortest = Signal { ms: 40, pause_ms: 40, ..USUAL };
    for signal in [
        Signal { snr_db: 10.0, ..USUAL },
        Signal { dbm0: [-3.0; 2], ..shortest },
        Signal { dbm0: [-25.0; 2], offsets: [0.015, 0.015], ..shortest },
        Signal { dbm0: [-10.0, -18.0], offsets: [0.015, -0.015], ..shortest },
        Signal { dbm0: [-14.0, -10.0], offsets: [-0.015, 0.015], ..shortest },
        Signal { ms: 120, gap_ms: 10, ..USUAL },
        Signal { ms: 120, gap_ms: 20, ..USUAL },
    ] {
        let twice = String::from_iter(KEYPAD.chars().flat_map(|digit| [digit; 2]));
        assert_eq!(detect(&dial(signal)), twice, "{signal:?}");
    }
}

#[test]
fn q24_what_a_receiver_must_reject_is_no_key() {
    let clean = Signal { snr_db: 40.0, ..USUAL };
    for signal in [
        Signal { ms: 23, ..clean },
        Signal { offsets: [0.035, 0.0], ..clean },
        Signal { offsets: [-0.035, 0.0], ..clean },
        Signal { offsets: [0.0, 0.035], ..clean },
        Signal { offsets: [0.0, -0.035], ..clean },
        Signal { dbm0: [-55.0; 2], ..clean },
        Signal { dbm0: [-10.0, -90.0], ..clean },
    ] {
        assert_eq!(detect(&dial(signal)), "", "{signal:?}");
    }
}

#[test]
fn speech_is_no_key_and_is_not_muted() {
    for name in ["hum_en_8k.wav", "hum_es_8k.wav"] {
        let mut keys = Vec::new();
        assert!(!Detector::default().push(&speech(name), &mut keys) && keys.is_empty());
    }
}
