//! The leg of a test call, with peers that echo, hum, are mute, or send from elsewhere.

use super::*;
use crate::codec::ulaw_encode;

/// Runs three seconds with a peer that sends each packet back from `source` after 100 ms, changed.
fn probed(codec: Codec, source: SocketAddr, change: impl Fn(&mut [u8])) -> ProbeResult {
    let mut media = media(1);
    let leg = open(&mut media, 5, codec);
    media.handle_command(&MediaCommand::Probe { leg }, at(0));
    let mut under_way = VecDeque::new();
    for ms in (0..3_000).step_by(20) {
        media.handle_timeout(at(ms));
        while let Some(MediaTransmit::Rtp { bytes, .. }) = media.poll_transmit() {
            under_way.push_back(bytes.to_vec());
        }
        if ms >= 100 {
            let mut packet = under_way.pop_front().unwrap();
            change(&mut packet[12..]);
            media.handle_rtp(leg, source, &mut packet, at(ms));
        }
    }
    media.handle_command(&MediaCommand::CloseLeg { leg }, at(3_000));
    assert_eq!(media.poll_timeout(), None);
    let heard = std::iter::from_fn(|| media.poll_event()).find_map(|event| match event {
        MediaEvent::Probed { heard, .. } => Some(*heard),
        _ => None,
    });
    heard.unwrap()
}

#[test]
fn an_echo_and_its_delay_are_heard_in_every_codec() {
    for codec in Codec::ALL {
        let heard = probed(codec, address(5), |_| {});
        let delay = heard.echo.map_or(0, |delay| delay.as_millis());
        assert!((100..=120).contains(&delay), "{codec:?}: {heard:?}");
        assert!((-24.0..-16.0).contains(&heard.level.unwrap().rms_dbov), "{codec:?}: {heard:?}");
    }
}

#[test]
fn a_steady_tone_is_no_echo_and_silence_is_no_sound() {
    let hum = probed(Codec::Pcmu, address(5), |payload| {
        for (byte, n) in payload.iter_mut().zip(0_u32..) {
            let phase = std::f64::consts::TAU * 900.0 * f64::from(n) / 8_000.0;
            *byte = ulaw_encode((8_000.0 * phase.sin()) as i16);
        }
    });
    assert_eq!((hum.echo, hum.sound), (None, Duration::from_millis(2_900)));
    let mute = probed(Codec::Pcmu, address(5), |payload| payload.fill(0xff));
    assert_eq!(mute, ProbeResult { packets: 145, ..ProbeResult::default() });
}

#[test]
fn a_source_that_may_not_send_is_named() {
    let stranger = SocketAddr::from(([127, 0, 9, 2], 5));
    let dropped = Some((DropReason::WrongSource, stranger));
    assert_eq!(
        probed(Codec::Pcmu, stranger, |_| {}),
        ProbeResult { dropped, ..ProbeResult::default() }
    );
}

#[test]
fn a_muted_leg_sends_nothing_like_a_pop_that_has_failed() {
    let mut media = media(1);
    let leg = open(&mut media, 5, Codec::Pcmu);
    media.handle_command(&MediaCommand::Probe { leg }, at(0));
    let is_rtcp = |media: &mut Media, range: std::ops::Range<u64>| {
        range.step_by(20).for_each(|ms| media.handle_timeout(at(ms)));
        let sent = std::iter::from_fn(|| media.poll_transmit());
        sent.map(|sent| matches!(sent, MediaTransmit::Rtcp { .. })).collect::<Vec<_>>()
    };
    assert!(is_rtcp(&mut media, 0..8_000).contains(&true));
    media.handle_command(&MediaCommand::MuteProbe { leg }, at(8_000));
    assert!(is_rtcp(&mut media, 8_000..20_000).is_empty());
    media.handle_command(&MediaCommand::CloseLeg { leg }, at(20_000));
    assert!(media.poll_transmit().is_none());
}
