//! UDPTL in place of RTP.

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
    connect(&mut media, near, Far::Leg(far));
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
