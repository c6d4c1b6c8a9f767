//! Peers that wait for RTP, and peers that pause.

use std::ops::Range;

use super::ringback::played;
use super::*;
use crate::codec::{COMFORT_NOISE, Relayed};

const LEG: LegId = LegId(5);

fn solicited(params: LegParams) -> Media {
    let mut media = media(1);
    open(&mut media, LEG.0, params.codec.codec);
    media.handle_command(&MediaCommand::SetLeg { leg: LEG, params }, at(0));
    media.handle_command(&MediaCommand::SolicitMedia { leg: LEG }, at(0));
    media
}

/// The peer of a leg sends a packet every 20 ms. Returns the POP's own packets of that time.
fn talk(media: &mut Media, leg: LegId, first: u32, span: Range<u64>) -> Vec<Vec<u8>> {
    let mut made = Vec::new();
    for (n, ms) in (first..).zip(span.step_by(20)) {
        let mut voice = packet(header(0, n), &[0x55; 160]);
        media.handle_rtp(leg, address(leg.0 as u16), &mut voice, at(ms));
        made.extend(played(media, ms..ms + 20));
    }
    made
}

/// Returns what the call has been told since the last time.
fn steadiness(media: &mut Media) -> Vec<bool> {
    let is_steady = |event| match event {
        MediaEvent::Sending { is_steady, .. } => Some(is_steady),
        _ => None,
    };
    std::iter::from_fn(|| media.poll_event()).filter_map(is_steady).collect()
}

#[test]
fn a_waiting_peer_gets_bursts_of_silence_until_it_sends() {
    let mut media = solicited(params(Codec::Pcmu, 5));
    assert_eq!(played(&mut media, 0..2_000), vec![vec![0xff; 160]; 10]);
    talk(&mut media, LEG, 0, 2_000..2_020);
    assert!(played(&mut media, 2_020..10_000).is_empty());

    media.handle_command(&MediaCommand::SolicitMedia { leg: LEG }, at(10_000));
    assert_eq!(played(&mut media, 10_000..11_000).len(), 5, "it may wait again after a hold");
    media.handle_command(&MediaCommand::CloseLeg { leg: LEG }, at(11_000));
    assert_eq!(media.poll_timeout(), None);
}

#[test]
fn a_new_port_gets_silence_in_spite_of_late_packets_from_the_old_one() {
    let mut media = solicited(params(Codec::Pcmu, 5));
    talk(&mut media, LEG, 0, 0..100);
    let params = params(Codec::Pcmu, 7);
    media.handle_command(&MediaCommand::SetLeg { leg: LEG, params }, at(100));
    media.handle_command(&MediaCommand::SolicitMedia { leg: LEG }, at(100));
    talk(&mut media, LEG, 5, 100..200);
    assert_eq!(played(&mut media, 200..1_000).len(), 5);
}

#[test]
fn every_codec_is_solicited_and_a_dead_peer_not_for_long() {
    for codec in Codec::ALL.into_iter().chain(Relayed::ALL.map(Codec::Relayed)) {
        let mut media = solicited(params(codec, 5));
        assert_eq!(played(&mut media, 0..70_000).len(), 35, "{codec:?}");
    }
}

#[test]
fn no_silence_goes_to_a_peer_that_holds_or_already_gets_audio() {
    for direction in [Direction::RecvOnly, Direction::SendOnly, Direction::Inactive] {
        let mut media = solicited(LegParams { direction, ..params(Codec::Pcmu, 5) });
        assert!(played(&mut media, 0..3_000).is_empty(), "{direction:?}");
    }
    let mut media = solicited(params(Codec::Pcmu, 5));
    let far = open(&mut media, 6, Codec::Pcmu);
    connect(&mut media, LEG, MediaPeer::Leg(far));
    assert!(talk(&mut media, far, 0, 0..3_000).is_empty());
    assert!(played(&mut media, 3_000..10_000).is_empty(), "a later pause stays one");
}

#[test]
fn silence_keeps_to_short_packets() {
    let mut params = params(Codec::Pcma, 5);
    params.codec.ptime_ms = 10;
    assert_eq!(played(&mut solicited(params), 0..1_000), vec![vec![0xd5; 80]; 5]);
}

#[test]
fn a_gap_is_reported_after_half_a_second_and_only_a_pause_is_remembered() {
    for (next, afterwards) in [(50, &[][..]), (150, &[true])] {
        let mut media = solicited(params(Codec::Pcmu, 5));
        talk(&mut media, LEG, 0, 0..1_000);
        played(&mut media, 1_000..1_460);
        assert!(steadiness(&mut media).is_empty());
        played(&mut media, 1_460..1_560);
        assert_eq!(steadiness(&mut media), [false]);
        played(&mut media, 1_560..3_000);
        // With packets missing, the gap was an outage.
        talk(&mut media, LEG, next, 3_000..4_000);
        assert_eq!(steadiness(&mut media), afterwards);
    }
}

#[test]
fn comfort_noise_is_reported_at_once() {
    let mut media = solicited(params(Codec::Pcmu, 5));
    talk(&mut media, LEG, 0, 0..100);
    media.handle_rtp(LEG, address(5), &mut packet(header(COMFORT_NOISE, 5), &[70]), at(100));
    assert_eq!(steadiness(&mut media), [false]);
    talk(&mut media, LEG, 6, 300..2_000);
    assert!(steadiness(&mut media).is_empty());
}
