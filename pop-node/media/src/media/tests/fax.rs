//! UDPTL in place of RTP.

use proptest::prelude::*;

use super::*;

fn change_to_fax(media: &mut Media, leg: LegId) {
    media.handle_command(
        &MediaCommand::SetLeg { leg, params: params(Codec::T38, leg.0 as u16) },
        at(0),
    );
}

#[test]
fn fax_crosses_two_pops_untouched_and_no_sound_gets_into_it() {
    let (mut here, mut there) = (media(1), media(2));
    let (near, far) = (open(&mut here, 10, Codec::Pcmu), open(&mut there, 20, Codec::T38));
    connect(&mut here, near, stream("b", 1, 2, Codec::Pcmu));
    connect(&mut there, far, stream("a", 2, 1, Codec::T38));
    here.handle_shared_rtp(address(10), &mut packet(header(0, 0), &[0xff; 160]), at(0));
    change_to_fax(&mut here, near);
    connect(&mut here, near, stream("b", 1, 2, Codec::T38));
    here.handle_shared_rtp(address(10), &mut packet(header(0, 1), &[0xff; 160]), at(20));
    // One is shorter than an RTP header, and the number of one makes it look like RTCP.
    let sent = [vec![0, 0, 1, 2, 0, 0], vec![0x80, 200, 0, 1, 2, 0, 0, 0], vec![7; 1_000]];
    for (n, fax) in (2..).zip(&sent) {
        assert_eq!(
            here.handle_shared_rtp(address(10), &mut fax.clone(), at(n * 20)),
            Verdict::Consumed
        );
    }
    let stranger =
        here.handle_rtp(near, ([127, 0, 9, 66], 10).into(), &mut sent[0].clone(), at(100));
    assert_eq!(stranger, Verdict::Drop(DropReason::WrongSource));
    while let Some(MediaTransmit::Datagram { bytes, .. }) = here.poll_transmit() {
        there.handle_datagram(&pop("a"), &bytes, at(100));
    }
    there.handle_timeout(at(30_000));
    let got = std::iter::from_fn(|| there.poll_transmit()).map(|transmit| match transmit {
        MediaTransmit::Rtp { dst, bytes, .. } if dst == address(20) => bytes.to_vec(),
        other => panic!("{other:?}"),
    });
    assert_eq!(got.collect::<Vec<_>>(), sent);
    assert!(
        !std::iter::from_fn(|| there.poll_event())
            .any(|event| matches!(event, MediaEvent::Silent { .. }))
    );
}

#[test]
fn fax_passes_between_two_legs_once_both_have_changed() {
    let mut media = media(1);
    let (near, far) = (open(&mut media, 10, Codec::T38), open(&mut media, 20, Codec::Pcmu));
    connect(&mut media, near, MediaPeer::Leg(far));
    let mut fax = vec![0, 0, 1, 2, 0, 0];
    assert_eq!(
        media.handle_rtp(near, address(10), &mut fax, at(0)),
        Verdict::Drop(DropReason::NotSending)
    );
    change_to_fax(&mut media, far);
    media.handle_rtp(near, address(10), &mut fax, at(0));
    assert!(
        matches!(media.poll_transmit(), Some(MediaTransmit::Rtp { leg, bytes, .. }) if leg == far && bytes == fax)
    );
}

/// Some begin like the sound before the fax, or like its reports, and some are too large.
fn arb_datagram() -> impl Strategy<Value = Vec<u8>> {
    let start = prop_oneof![
        Just(Vec::new()),
        Just(packet(header(0, 1), &[])),
        Just(vec![0x80, 200]),
        Just(vec![0x80, 200, 0, 6, 0, 0, 0, 77]),
    ];
    let rest = prop::collection::vec(any::<u8>(), 0..24);
    let padding = prop_oneof![3 => Just(0_usize), 1 => 1_000_usize..1_600];
    (start, rest, padding)
        .prop_map(|(start, rest, padding)| [start, rest, vec![7; padding]].concat())
}

/// Lets time pass at both POPs, and returns what they send to the peers of their legs.
fn pass_on(here: &mut Media, there: &mut Media, now: Instant) -> Vec<Vec<u8>> {
    here.handle_timeout(now);
    there.handle_timeout(now);
    let mut got = Vec::new();
    while let Some(transmit) = here.poll_transmit().or_else(|| there.poll_transmit()) {
        match transmit {
            MediaTransmit::Rtp { bytes, .. } => got.push(bytes.to_vec()),
            MediaTransmit::Datagram { peer, bytes, .. } if peer == pop("b") => {
                there.handle_datagram(&pop("a"), &bytes, now);
            }
            _ => {}
        }
    }
    got
}

proptest! {
    #[test]
    fn any_datagram_passes_a_fax_leg_untouched_or_not_at_all(
        is_local in any::<bool>(),
        steps in prop::collection::vec((0_u8..6, arb_datagram(), 5_u64..400), 0..24),
    ) {
        let (mut here, mut there) = (media(1), media(2));
        let (near, far) = (open(&mut here, 10, Codec::Pcmu), open(&mut there, 20, Codec::T38));
        let beside = open(&mut here, 30, Codec::T38);
        connect(&mut here, near, stream("b", 1, 2, Codec::Pcmu));
        connect(&mut there, far, stream("a", 2, 1, Codec::T38));
        here.handle_shared_rtp(address(10), &mut packet(header(0, 0), &[0xff; 160]), at(0));
        change_to_fax(&mut here, near);
        let to = if is_local { MediaPeer::Leg(beside) } else { stream("b", 1, 2, Codec::T38) };
        connect(&mut here, near, to);

        let first = vec![0, 0, 1, 2, 0, 0];
        here.handle_rtp(near, address(10), &mut first.clone(), at(20));
        prop_assert_eq!(pass_on(&mut here, &mut there, at(40)), vec![first]);

        let mut ms = 40;
        for (way, datagram, wait_ms) in steps {
            let mut copy = datagram.clone();
let now = at(ms);
            match way {
                0 | 1 => _ = here.handle_rtp(near, address(10), &mut copy, now),
                2 => _ = here.handle_shared_rtp(address(10), &mut copy, now),
                3 => _ = here.handle_rtp(near, ([127, 0, 9, 66], 10).into(), &mut copy, now),
                4 => here.handle_rtcp(near, address(11), &copy, now),
                _ => here.handle_shared_rtcp(address(11), &copy, now),
            }
            ms += wait_ms;
            let got = pass_on(&mut here, &mut there, at(ms));
            prop_assert!(got.is_empty() || got == [datagram], "{:?}", got);
        }
    }
}
