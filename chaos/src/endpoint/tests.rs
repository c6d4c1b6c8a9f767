//! Tests of the measurements themselves: two agents with no mesh between them.

use super::*;
use crate::testing::block_until;

/// Starts an agent on the first free port. The port is part of its seed, so the kernel must not choose it.
pub(super) fn agent(ip: &str, configure: impl Fn(&mut Config)) -> Agent {
    let start = |port| {
        let mut config = Config::new(SocketAddr::new(ip.parse().unwrap(), port));
        configure(&mut config);
        Agent::start(config)
    };
    (5_060..5_160).find_map(|port| start(port).ok()).expect("a free port")
}

fn dial(to: &Agent, codec: Codec) -> Dial {
    Dial {
        proxy: to.address(),
        from: "+493023125910".into(),
        to: "+12025550100".into(),
        codecs: vec![codec],
        talk: None,
        digits: "42#".into(),
        srtp: false,
    }
}

/// Waits for that many reports of an agent.
#[track_caller]
pub(super) fn reports(agent: &Agent, count: usize) -> Vec<Report> {
    let mut all = Vec::new();
    block_until(|| {
        all.extend(agent.reports().unwrap());
        all.len() >= count
    });
    all
}

#[test]
fn both_sides_hear_the_other_voice_in_every_codec() {
    let callee = agent("127.0.212.2", |_| {});
    let caller = agent("127.0.211.2", |c| c.seed = 7);
    for codec in Codec::ALL {
        caller.dial(dial(&callee, codec));
    }
    for agent in [&caller, &callee] {
        block_until(|| agent.live().iter().filter(|live| live.received >= 125).count() == 4);
    }
    caller.hang_up_all();
    let all: Vec<Report> = reports(&caller, 4).into_iter().chain(reports(&callee, 4)).collect();
    for report in all {
        assert_eq!(report.end, End::Completed, "{report:?}");
        let heard = &report.heard;
        assert!(heard.received >= 125 && heard.lost == 0, "{:?} {heard:?}", report.codec);
        let likeness_min = match report.side {
            Side::Caller => {
                assert!(report.set_up.is_some() && heard.digits.is_empty());
                0.95
            }
            Side::Callee => {
                assert_eq!(heard.digits, "42#");
                // Three keys take the place of 420 ms of voice.
                0.85
            }
        };
        let likeness = heard.likeness;
        assert!(likeness.correlation > likeness_min, "{:?} {likeness:?}", report.codec);
    }
    assert_eq!((caller.open(), caller.live().len()), (0, 0));
}

#[test]
fn refusals_busy_codecs_and_silence_end_calls() {
    let callee = agent("127.0.214.2", |c| {
        c.default_reply = Reply::Refuse(486);
        let never = Duration::from_secs(3_600);
        let codecs = vec![Codec::Pcmu];
        c.replies.insert("+12025550101".into(), Reply::Answer { ring: never, codecs });
    });
    let caller = agent("127.0.213.2", |_| {});
    caller.dial(dial(&callee, Codec::Pcmu));
    assert_eq!(reports(&caller, 1)[0].end, End::Refused(486));

    let ringing = Dial { to: "+12025550101".into(), ..dial(&callee, Codec::Pcmu) };
    caller.dial(Dial { codecs: vec![Codec::Opus], ..ringing.clone() });
    assert_eq!(reports(&caller, 1)[0].end, End::Refused(488));

    let number = caller.dial(ringing);
    block_until(|| !callee.live().is_empty());
    caller.hang_up(number);
    let report = &reports(&caller, 1)[0];
    assert_eq!((&report.end, report.number), (&End::Refused(487), number));
    assert!(report.ringing.is_some() && report.set_up.is_none());
    assert_eq!(reports(&callee, 1)[0].end, End::Refused(487));
}

#[test]
fn the_called_side_may_hang_up_too() {
    let callee = agent("127.0.216.2", |_| {});
    let caller = agent("127.0.215.2", |_| {});
    caller.dial(dial(&callee, Codec::Pcma));
    block_until(|| callee.live().iter().any(|l| l.received > 20));
    callee.hang_up_all();
    assert_eq!(reports(&caller, 1)[0].end, End::Completed);
    assert_eq!(reports(&callee, 1)[0].end, End::Completed);
}

#[test]
fn the_caller_hangs_up_when_its_time_is_over() {
    let callee = agent("127.0.224.2", |_| {});
    let caller = agent("127.0.223.2", |_| {});
    let talk = Duration::from_millis(200);
    caller.dial(Dial { talk: Some(talk), ..dial(&callee, Codec::Pcmu) });
    let report = &reports(&caller, 1)[0];
    assert_eq!((&report.end, report.bye), (&End::Completed, Some(Bye::Sent(Some(200)))));
    assert!(report.talked >= talk, "{report:?}");
}

#[test]
fn encrypted_calls_are_held_and_taken_back() {
    let callee = agent("127.0.222.2", |_| {});
    let caller = agent("127.0.221.2", |c| c.packet_log = true);
    let number = caller.dial(Dial { srtp: true, ..dial(&callee, Codec::Pcmu) });
    let packets = |agent: &Agent| agent.live().first().map_or(0, |live| live.received);
    let hears = |agent: &Agent| {
        let before = packets(agent);
        block_until(|| packets(agent) >= before + 50);
    };
    // Beyond the end of its sequence numbers.
    (0..3).for_each(|_| hears(&callee));
    hears(&caller);
    caller.hold(number, true);
    block_until(|| caller.live().iter().any(|live| live.holding));
    let held = now();
    let before = packets(&caller);
    hears(&callee);
    block_until(|| now() - held > Duration::from_millis(500));
    assert!(packets(&caller) < before + 15, "who holds hears");
    caller.hold(number, false);
    hears(&caller);
    caller.hang_up(number);
    let here = &reports(&caller, 1)[0];
    let there = &reports(&callee, 1)[0];
    assert_eq!((&here.end, &there.end), (&End::Completed, &End::Completed));
    assert!(there.heard.likeness.correlation > 0.85 && there.moves.len() == 2, "{there:?}");
    let hold = here.hold.unwrap();
    assert!(hold.until.is_some_and(|until| until - hold.from > Duration::from_millis(500)));
}
