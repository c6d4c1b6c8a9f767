//! Descriptions that Chromium 156 and Firefox 153 wrote, in `testdata/webrtc`.

use std::collections::BTreeSet;

use pop_media::codec::Codec;
use pop_media::media::Direction;
use pop_media::srtp::{KeySource, Profile, SrtpKeys};
use proptest::prelude::*;

use super::*;
use crate::sdp::SessionDescription;

const BROWSERS: [&str; 2] = ["chromium", "firefox"];

fn fixture(browser: &str, name: &str) -> String {
    let folder = env!("CARGO_MANIFEST_DIR");
    std::fs::read_to_string(format!("{folder}/testdata/webrtc/{browser}_{name}.sdp")).unwrap()
}

fn parse(text: impl AsRef<[u8]>) -> SessionDescription {
    SessionDescription::parse(text.as_ref()).unwrap()
}

/// Returns the session of a POP whose fingerprint and secret are `pop`.
fn session(pop: u8) -> LocalSession {
    let security = Security::new(Policy::WebRtc, KeySource::new([0; 32]));
    let mut session = LocalSession::new(4, [198, 51, 100, pop].into(), 20_000, security);
    session.webrtc = Some(Box::new(WebRtc::new([pop; 32], KeySource::new([pop; 32]))));
    session
}

fn opus() -> Description {
    Description {
        codecs: vec![Codec::Opus],
        telephone_event: true,
        comfort_noise: false,
        direction: Direction::SendRecv,
        ptime_ms: 20,
        opus: <_>::default(),
        redundant: false,
    }
}

fn answer(session: &mut LocalSession, offer: &str) -> SessionDescription {
    let offer = parse(offer);
    let remote = RemoteMedia::from_browser_offer(&offer).unwrap();
    assert_eq!((remote.rtp, remote.direction), (None, Direction::SendRecv));
    parse(session.answer(&offer, &remote, &opus()))
}

fn accept(session: &mut LocalSession, answer: &str) -> Result<(), NegotiationError> {
    session.accept(&RemoteMedia::from_answer(&parse(answer), 0)?)
}

fn value<'a>(description: &'a SessionDescription, name: &str) -> &'a str {
    description.media[0].attribute(name).unwrap()
}

#[track_caller]
fn assert_has(description: &SessionDescription, lines: &[&str]) {
    let text = description.to_string();
    for line in lines {
        assert!(text.contains(&format!("{line}\r\n")), "{line}?\n{text}");
    }
    assert!(!text.contains("extmap") && !text.contains("crypto"), "{text}");
}

const TRANSPORT: [&str; 6] = [
    "a=ice-lite",
    "a=group:BUNDLE 0",
    "a=mid:0",
    "a=rtcp-mux",
    "a=candidate:1 1 udp 2130706431 198.51.100.1 20000 typ host",
    "a=msid:voxmesh audio",
];

#[test]
fn the_audio_of_an_offer_is_answered_and_video_and_data_are_declined() {
    for (browser, events) in BROWSERS.into_iter().zip(["event/48000", "event/8000"]) {
        let answer = answer(&mut session(1), &fixture(browser, "video_offer"));
        assert_has(&answer, &TRANSPORT);
        assert_has(&answer, &["a=setup:passive", " opus/48000/2", events]);
        assert_eq!(parse_fingerprint(value(&answer, "fingerprint")), Some([1; 32]));
        let declined = answer.media[1..].iter().map(|it| (it.port, it.attribute("mid")));
        assert_eq!(declined.collect::<Vec<_>>(), [(0, Some("1")), (0, Some("2"))]);
    }
}

#[test]
fn our_offer_has_telephone_events_at_both_rates_and_needs_an_active_answer() {
    for browser in BROWSERS {
        let mut session = session(1);
        let offer = parse(session.offer(&opus()));
        assert_eq!(offer.media[0].protocol, "UDP/TLS/RTP/SAVPF");
        assert_has(&offer, &TRANSPORT);
        assert_has(&offer, &["a=setup:actpass", "event/8000", "event/48000"]);
        let answer = fixture(browser, "answer");
        let passive = answer.replace("setup:active", "setup:passive");
        assert_eq!(accept(&mut session, &passive), Err(NegotiationError::DtlsRole));
        let plain = answer.replace("UDP/TLS/RTP/SAVPF", "RTP/AVP");
        assert_eq!(accept(&mut session, &plain), Err(NegotiationError::NotWebRtc));
        assert_eq!(accept(&mut session, &answer), Ok(()));
    }
}

#[test]
fn only_a_browser_that_is_not_on_the_internet_learns_our_address_behind_nat() {
    let candidates = |local: &str, browser: &str| {
        let mut session = session(1);
        let webrtc = session.webrtc.take().unwrap();
        let webrtc = webrtc.with_local_address(local.parse().unwrap(), browser.parse().unwrap());
        session.webrtc = Some(Box::new(webrtc));
        let offer = parse(session.offer(&opus())).to_string();
        let lines = offer.lines().filter(|line| line.starts_with("a=candidate"));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    let local = "a=candidate:2 1 udp 2130706175 10.0.0.5 20000 typ host";
    assert_eq!(candidates("10.0.0.5", "10.0.0.9"), [TRANSPORT[4], local]);
    assert_eq!(candidates("10.0.0.5", "198.18.0.9"), [TRANSPORT[4]]);
    assert_eq!(candidates("198.51.100.1", "10.0.0.9"), [TRANSPORT[4]], "no NAT");
}

#[test]
fn an_unusable_offer_is_refused_by_name() {
    for browser in BROWSERS {
        let offer = fixture(browser, "offer");
        for (from, to, name) in [
            ("UDP/TLS/RTP/SAVPF", "RTP/AVP", "not_webrtc"),
            ("a=rtcp-mux", "a=x", "not_webrtc"),
            ("a=ice-ufrag", "a=x", "not_webrtc"),
            ("t=0 0", "t=0 0\na=ice-lite", "not_webrtc"),
            ("a=fingerprint", "a=x", "no_fingerprint"),
            ("sha-256", "sha-1", "no_fingerprint"),
            ("sha-256 ", "sha-256 00:", "no_fingerprint"),
            ("actpass", "passive", "dtls_role"),
            ("m=audio", "m=video", "no_audio"),
        ] {
            let refused = RemoteMedia::from_browser_offer(&parse(offer.replace(from, to)));
            assert_eq!(refused.map_err(NegotiationError::name), Err(name), "{from}");
        }
        let of_carrier = RemoteMedia::from_offer(&parse(offer), false);
        assert_eq!(of_carrier, Err(NegotiationError::Encrypted));
    }
}

#[test]
fn an_answer_restarts_ice_exactly_if_the_offer_does() {
    let offer = fixture("firefox", "offer");
    let mut session = session(1);
    let before = answer(&mut session, &offer);
    // This offer of ours meets the browser's, and is refused.
    session.webrtc.as_mut().unwrap().restart_ice();
    session.offer(&opus());
    let same = answer(&mut session, &offer);
    let restarted = answer(&mut session, &offer.replace("ice-ufrag:", "ice-ufrag:new"));
    for name in ["ice-ufrag", "ice-pwd"] {
        assert_eq!(value(&same, name), value(&before, name));
        assert_ne!(value(&restarted, name), value(&before, name));
    }
    assert_eq!(session.carry().unwrap().sent.media[0].attribute("ice-pwd"), None);
}

#[test]
fn a_carrier_may_not_answer_with_webrtc_even_with_a_key_that_fits() {
    let security = Security::new(Policy::Require, KeySource::new([0; 32]));
    let mut session = LocalSession::new(4, [198, 51, 100, 1].into(), 20_000, security);
    let offer = parse(session.offer(&opus()));
    let answer =
        format!("{}a=crypto:{}\r\n", fixture("firefox", "answer"), value(&offer, "crypto"));
    assert_eq!(accept(&mut session, &answer), Err(NegotiationError::Encrypted));
}

#[test]
fn a_moved_session_keeps_its_names_and_never_an_ssrc_even_if_the_same_is_drawn() {
    let offer = fixture("chromium", "offer").replace("mid:0", "mid:a").replace("DLE 0", "DLE a");
    let mut holder = session(1);
    let mut ssrcs = BTreeSet::from([value(&answer(&mut holder, &offer), "ssrc").to_owned()]);
    let key = KeySource::new([9; 32]).next(Profile::AeadAes256Gcm);
    holder.webrtc.as_mut().unwrap().set_keys(SrtpKeys { send: key.clone(), receive: key });
    for moves in 1..100 {
        // All these POPs draw the same numbers.
        let mut next = session(2);
        next.resume(holder.carry().unwrap());
        holder = next;
        let offer = parse(holder.offer(&opus()));
        assert_has(&offer, &["a=group:BUNDLE a", "a=mid:a", "a=msid:voxmesh audio"]);
        assert_eq!(offer.media[0].protocol, "UDP/TLS/RTP/SAVPF");
        assert_eq!(parse_fingerprint(value(&offer, "fingerprint")), Some([1; 32]));
        assert!(ssrcs.insert(value(&offer, "ssrc").to_owned()) || moves > 32);
    }
    assert_eq!(holder.carry().unwrap().webrtc.unwrap().ssrcs.len(), 32);
}

proptest! {
    #[test]
    fn a_damaged_offer_is_refused_or_gets_an_answer_that_parses(
        at in 0..1_400_usize,
        cut in 0..40_usize,
        text in "[ -~\r\n]{0,12}",
    ) {
        let mut offer = fixture("firefox", "offer");
        offer.replace_range(at..at + cut, &text);
        if let Ok(offer) = SessionDescription::parse(offer.as_bytes())
            && let Ok(remote) = RemoteMedia::from_browser_offer(&offer)
        {
            let answer = parse(session(1).answer(&offer, &remote, &opus()));
            prop_assert_eq!(answer.media.len(), offer.media.len());
        }
    }
}
