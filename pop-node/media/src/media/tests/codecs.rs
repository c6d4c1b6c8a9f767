//! A peer that switches to another negotiated codec without signaling (RFC 3264 §5.1).

use super::*;

/// Sets up a call of A at port 10 and B at port 20, who agreed on these codecs.
fn call(a: &[Codec], b: &[Codec]) -> (Media, LegId, LegId) {
    let mut media = media(51);
    let (from, to) = (open(&mut media, 10, a[0]), open(&mut media, 20, b[0]));
    for (leg, params) in [(from, agreed(a, 10)), (to, agreed(b, 20))] {
        media.handle_command(&MediaCommand::SetLeg { leg, params }, at(0));
    }
    connect(&mut media, from, MediaPeer::Leg(to));
    (media, from, to)
}

/// Returns what leaves as RTP while A says so many packets of 20 ms, each in the codec of its number.
fn heard(media: &mut Media, packets: u32, codec: impl Fn(u32) -> Codec) -> Vec<Header> {
    let mut left = Vec::new();
    for n in 0..packets {
        let now = at(u64::from(n) * 20);
        while let Some(due) = media.poll_timeout().filter(|&due| due <= now) {
            media.handle_timeout(due);
        }
        while let Some(transmit) = media.poll_transmit() {
            if let MediaTransmit::Rtp { bytes, .. } = transmit {
                left.push(Packet::parse(&bytes).unwrap().header);
            }
        }
        let codec = codec(n);
        let timestamp = n * codec.clock_rate() / 50;
        let header = Header { timestamp, ..header(codec.offered_payload_type(), n) };
        let mut bytes = packet(header, &[0x55; 160]);
        match media.handle_rtp(LegId(10), address(10), &mut bytes, now) {
            Verdict::Forward { .. } => left.push(Packet::parse(&bytes).unwrap().header),
            verdict => assert_eq!(verdict, Verdict::Consumed, "{n}"),
        }
    }
    assert!(DropReason::ALL.iter().all(|reason| media.counters().dropped(*reason) == 0));
    left
}

fn there_and_back(n: u32) -> Codec {
    if (100..200).contains(&n) { Codec::Pcma } else { Codec::Pcmu }
}

#[test]
fn what_both_sides_speak_is_relayed_by_the_name_each_has_for_it() {
    let both = [Codec::Pcmu, Codec::Pcma];
    let (mut media, _, b) = call(&both, &both);
    let mut params = agreed(&both, 20);
    params.others[0].payload_type = 97;
    media.handle_command(&MediaCommand::SetLeg { leg: b, params }, at(0));
    let left = heard(&mut media, 300, there_and_back);
    let types: Vec<u8> = left.iter().map(|header| header.payload_type).collect();
    let named = |n| if there_and_back(n) == Codec::Pcma { 97 } else { 0 };
    assert_eq!(types, (0..300).map(named).collect::<Vec<u8>>());
    for pair in left.windows(2) {
        assert_eq!(pair[1].sequence.wrapping_sub(pair[0].sequence), 1);
        assert_eq!(pair[1].timestamp.wrapping_sub(pair[0].timestamp), 160);
    }
    assert_eq!(media.counters().transcoded, 0);
}

#[test]
fn rfc7160_each_clock_rate_has_an_ssrc_of_its_own() {
    let both = [Codec::Opus, Codec::Pcmu];
    let (mut media, ..) = call(&both, &both);
    let left = heard(&mut media, 80, |n| both[n as usize / 20 % 2]);
    assert_eq!((left.len(), media.counters().transcoded), (80, 0));
    for pair in left.windows(2) {
        assert_eq!(pair[1].ssrc == pair[0].ssrc, pair[1].payload_type == pair[0].payload_type);
        let clock_rate = if pair[1].payload_type == 111 { 48_000 } else { 8_000 };
        assert_eq!(pair[1].sequence.wrapping_sub(pair[0].sequence), 1);
        assert_eq!(pair[1].timestamp.wrapping_sub(pair[0].timestamp), clock_rate / 50);
    }
    assert_eq!(left.iter().map(|header| header.ssrc).collect::<BTreeSet<_>>().len(), 4);
    media.handle_timeout(at(6_000));
    let report = std::iter::from_fn(|| media.poll_transmit()).find_map(|transmit| match transmit {
        MediaTransmit::Rtcp { leg: LegId(20), bytes, .. } => Some(bytes),
        _ => None,
    });
    let report = report.unwrap();
    assert_eq!(report[4..8], left[79].ssrc.to_be_bytes());
    assert_eq!(report[20..24], 20_u32.to_be_bytes(), "the packets of this SSRC");
    let byes = [0, 20, 40].map(|n| [[0x81, 203, 0, 1], left[n].ssrc.to_be_bytes()].concat());
    assert!(report.ends_with(&byes.concat()));
}

/// B speaks what A began with, or neither of both.
#[test]
fn what_the_other_side_does_not_speak_is_transcoded() {
    for (far, transcoded) in [(Codec::Pcmu, 100), (Codec::G722, 300)] {
        let (mut media, ..) = call(&[Codec::Pcmu, Codec::Pcma], &[far]);
        let left = heard(&mut media, 300, there_and_back);
        assert!(left.iter().all(|header| header.payload_type == far.offered_payload_type()));
        for pair in left.windows(2) {
            assert_eq!(pair[1].sequence.wrapping_sub(pair[0].sequence), 1);
            let step = pair[1].timestamp.wrapping_sub(pair[0].timestamp);
            assert!((160..=480).contains(&step), "{far:?}: {step}");
        }
        let made = media.counters().transcoded;
        assert!(left.len() >= 290 && made.abs_diff(transcoded) < 5, "{far:?}: {made}");
    }
}

#[test]
fn between_pops_the_codec_stays() {
    let (mut media, a, _) = call(&[Codec::Pcmu, Codec::Pcma], &[Codec::Pcmu]);
    connect(&mut media, a, stream("bbb1", 5, 6, Codec::Pcmu));
    heard(&mut media, 300, there_and_back);
    let sent = media.counters().frames_sent;
    let made = media.counters().transcoded;
    assert!(sent >= 290 && made.abs_diff(100) < 5, "{sent} {made}");
}

/// What B takes besides would be six times what its link is said to carry.
#[test]
fn a_link_that_carries_little_gets_its_own_codec_only() {
    let (mut media, _, b) = call(&[Codec::Pcmu], &[Codec::Opus, Codec::Pcmu]);
    let params = LegParams { copies: true, ..agreed(&[Codec::Opus, Codec::Pcmu], 20) };
    media.handle_command(&MediaCommand::SetLeg { leg: b, params }, at(0));
    let left = heard(&mut media, 50, |_| Codec::Pcmu);
    assert!(left.len() > 45 && left.iter().all(|header| header.payload_type == 111));
}

/// Keys and pauses between belong to what is spoken then.
#[test]
fn keys_pass_in_any_codec() {
    let (mut media, ..) = call(&[Codec::Pcmu, Codec::Pcma], &[Codec::Pcmu]);
    heard(&mut media, 150, there_and_back);
    let mut key = packet(header(101, 150), &[5, 10, 0, 160]);
    let verdict = media.handle_rtp(LegId(10), address(10), &mut key, at(3_000));
    assert_eq!(forwarded(verdict, &key).2.payload_type, 101);
    assert_eq!(media.quality(LegId(10)).unwrap().codec, Some(Codec::Pcma));
}

#[test]
fn packets_above_maxptime_are_made_shorter_and_others_are_relayed() {
    for codec in [Codec::Pcmu, Codec::G722] {
        for (max_ms, step) in [(10, 80), (20, 160)] {
            let (mut media, _, b) = call(&[codec], &[codec]);
            let mut params = LegParams { max_ptime_ms: Some(max_ms), ..params(codec, 20) };
            params.codec.ptime_ms = max_ms;
            media.handle_command(&MediaCommand::SetLeg { leg: b, params }, at(0));
            let left = heard(&mut media, 50, |_| codec);
            assert!(left.len() as u32 * max_ms > 900, "{codec:?}: {}", left.len());
            assert!(
                left.windows(2).all(|it| it[1].timestamp.wrapping_sub(it[0].timestamp) == step)
            );
            assert_eq!(media.counters().transcoded > 0, max_ms == 10);
        }
    }
}
