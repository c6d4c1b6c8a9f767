//! Any bytes as a session description: parsed or refused; what parses is written and parses again,
//! and is answered with as many sections as it has.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pop_media::codec::EncoderConfig;
use pop_media::media::Direction;
use pop_media::srtp::KeySource;
use pop_sip::sdp::SessionDescription;
use pop_sip::sdp::offer_answer::{Description, LocalSession, Policy, RemoteMedia, Security};

fuzz_target!(|data: &[u8]| {
    let Ok(first) = SessionDescription::parse(data) else { return };
    drop(RemoteMedia::from_browser_offer(&first));
    let Ok(remote) = RemoteMedia::from_offer(&first, false) else { return };
    let again = SessionDescription::parse(&first.serialize()).expect("we wrote it");
    assert_eq!(RemoteMedia::from_offer(&again, false).as_ref(), Ok(&remote));
    let security = Security::new(Policy::Accept, KeySource::new([1; 32]));
    let mut session = LocalSession::new(1, [127, 0, 0, 1].into(), 20_000, security);
    for format in &remote.codecs {
        session.pass_fmtp(format.codec, format.fmtp.as_deref());
    }
    let what = Description {
        codecs: remote.codecs.iter().map(|n| n.codec).collect(),
        telephone_event: true,
        comfort_noise: true,
        direction: Direction::SendRecv,
        ptime_ms: remote.ptime_ms.unwrap_or(20),
        opus: EncoderConfig::default(),
        redundant: data.len() % 2 == 0,
    };
    let bytes = session.answer(&first, &remote, &what);
    let answer = SessionDescription::parse(&bytes).expect("we wrote it");
    assert_eq!(answer.media.len(), first.media.len());
    let offer = session.offer(&what);
    let offer = SessionDescription::parse(&offer).expect("we wrote it");
    assert_eq!(offer.media.len(), first.media.len());
});
