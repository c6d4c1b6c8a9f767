//! The ringing tone of a leg.

use std::ops::Range;

use super::*;
use crate::codec::Decoder;

fn ringing(codec: Codec) -> (Media, LegId) {
    let mut media = media(1);
    let leg = open(&mut media, 5, codec);
    media.handle_command(&MediaCommand::Ringback { leg, is_on: true }, at(0));
    (media, leg)
}

/// Returns the payloads that are made in these milliseconds.
pub(super) fn played(media: &mut Media, span: Range<u64>) -> Vec<Vec<u8>> {
    span.step_by(20).for_each(|ms| media.handle_timeout(at(ms)));
    let payload = |transmit| match transmit {
        MediaTransmit::Rtp { bytes, .. } => Some(Packet::parse(&bytes).unwrap().payload.to_vec()),
        _ => None,
    };
    std::iter::from_fn(|| media.poll_transmit()).filter_map(payload).collect()
}

#[test]
fn it_sounds_for_one_second_in_five_in_every_codec_until_it_is_stopped() {
    for codec in Codec::ALL {
        let (mut media, leg) = ringing(codec);
        let mut decoder = Decoder::new(codec, codec.sample_rate()).unwrap();
        let mut payloads = played(&mut media, 0..10_500);
        assert_eq!(payloads.len(), 500, "{codec:?}");
        payloads.retain(|payload| {
            let mut pcm = Vec::new();
            decoder.decode(payload, &mut pcm).unwrap();
            pcm.iter().any(|sample| *sample > 3_000)
        });
        assert!((98..=104).contains(&payloads.len()), "{codec:?}: {}", payloads.len());
        media.handle_command(&MediaCommand::Ringback { leg, is_on: false }, at(10_500));
        assert!(played(&mut media, 10_500..12_000).is_empty());
    }
}

#[test]
fn it_waits_while_the_far_side_sends_and_ends_with_its_leg() {
    let (mut media, leg) = ringing(Codec::Pcmu);
    let far = open(&mut media, 6, Codec::Pcmu);
    connect(&mut media, leg, MediaPeer::Leg(far));
    for (n, ms) in (0..100).zip((0..).step_by(20)) {
        let mut music = packet(header(0, n), &[0x55; 160]);
        let verdict = media.handle_rtp(far, address(6), &mut music, at(ms));
        assert_eq!(forwarded(verdict, &music).0, leg);
        assert!(played(&mut media, ms..ms + 20).is_empty());
    }
    assert!(!played(&mut media, 2_000..3_000).is_empty());
    for leg in [leg, far] {
        media.handle_command(&MediaCommand::CloseLeg { leg }, at(3_000));
    }
    assert_eq!(media.poll_timeout(), None);
}

#[test]
fn a_leg_on_hold_gets_silence_and_its_packets_are_no_drops() {
    let mut media = media(1);
    let leg = open(&mut media, 5, Codec::Pcmu);
    media.handle_command(&MediaCommand::Hold { leg, is_on: true }, at(0));
    // The peer's own hold interrupts it.
    for (direction, from, packets) in [(Direction::Inactive, 0, 0), (Direction::SendRecv, 990, 50)]
    {
        let params = LegParams { direction, ..params(Codec::Pcmu, 5) };
        media.handle_command(&MediaCommand::SetLeg { leg, params }, at(from));
        let span = from.next_multiple_of(20)..from.next_multiple_of(20) + 1_000;
        assert_eq!(played(&mut media, span), vec![vec![0xff; 160]; packets]);
    }
    let mut voice = packet(header(0, 0), &[0x55; 160]);
    assert_eq!(media.handle_rtp(leg, address(5), &mut voice, at(2_000)), Verdict::Consumed);
    media.handle_command(&MediaCommand::Hold { leg, is_on: false }, at(2_000));
    assert!(played(&mut media, 2_000..3_000).is_empty());
}
