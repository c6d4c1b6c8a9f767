use pop_media::overlay::{LinkStats, Reception};
use proto::id::PopId;
use proto::overlay::PathId;

use super::*;

fn detector_of(signs: &[Sign]) -> SicknessDetector {
    let mut detector =
        SicknessDetector::new(Defences { signs: signs.to_vec(), ..Defences::default() });
    detector.handle_signs(Signs::default(), Instant::ZERO);
    detector
}

fn measure(detector: &mut SicknessDetector, signs: Signs, times: u32) -> Option<Sign> {
    for _ in 0..times {
        detector.handle_signs(signs, detector.measured.unwrap_or_default() + INTERVAL);
    }
    detector.complaint()
}

#[test]
fn each_sign_counts_when_it_lasts_unless_it_is_switched_off() {
    let well = Signs::default();
    for (sign, signs) in [
        (Sign::Late, Signs { late_percent: 90, ..well }),
        (Sign::Queue, Signs { queue_percent: 50, ..well }),
        (Sign::Drops, Signs { drops_percent: 10, ..well }),
        (Sign::Loss, Signs { loss_percent: 10, ..well }),
        (Sign::Disk, Signs { disk_ms: 2_000, ..well }),
        (Sign::Clock, Signs { clock_ms: 60_000, ..well }),
    ] {
        let mut detector = detector_of(&Sign::ALL);
        assert_eq!(measure(&mut detector, signs, 4), None);
        assert_eq!(measure(&mut detector, signs, 8), Some(sign));
        assert_eq!(measure(&mut detector, well, 12), Some(sign));
        assert_eq!(measure(&mut detector, well, 28), None);
        let others: Vec<Sign> = Sign::ALL.into_iter().filter(|other| *other != sign).collect();
        assert_eq!(measure(&mut detector_of(&others), signs, 100), None);
    }
}

#[test]
fn single_pauses_are_no_sickness_however_long() {
    let mut detector = detector_of(&Sign::ALL);
    for _ in 0..10 {
        let woke = detector.measured.unwrap() + Duration::from_secs(30);
        detector.handle_signs(Signs { late_percent: 100, ..Signs::default() }, woke);
        assert_eq!(detector.complaint(), None);
        measure(&mut detector, Signs::default(), 8);
    }
}

/// The behaviour of a peer's path between two samples.
#[derive(Clone, Copy)]
struct PathBehaviour {
    received: u64,
    lost: u64,
    paused_ms: u64,
}

const WELL: PathBehaviour = PathBehaviour { received: 100, lost: 0, paused_ms: 0 };
const IDLE: PathBehaviour = PathBehaviour { received: 1, ..WELL };
const LOSING: PathBehaviour = PathBehaviour { received: 90, lost: 10, ..WELL };
const PAUSING: PathBehaviour = PathBehaviour { paused_ms: 220, ..WELL };

fn first() -> Vec<PopId> {
    vec![PopId::new("p0").unwrap()]
}

fn observe(paths: &[PathBehaviour], samples: u64) -> PeerLoss {
    let mut monitor = PeerLossMonitor::default();
    let mut heard = PeerLoss::default();
    for sample in 1..=samples {
        let reception = |(number, path): (usize, &PathBehaviour)| {
            let received = path.received * sample;
            let lost = path.lost * sample;
            let totals = LinkStats { received, lost, bursts: lost / 100, ..LinkStats::default() };
            Reception {
                peer: PopId::new(&format!("p{number}")).unwrap(),
                is_seen: true,
                paused: Duration::from_millis(path.paused_ms * sample),
                paths: [(PathId(0), totals)].into(),
            }
        };
        let receptions = paths.iter().enumerate().map(reception).collect();
        heard = monitor.update(receptions, Instant::from_millis(250 * sample));
    }
    heard
}

#[test]
fn loss_from_all_is_ours_and_loss_from_one_is_its_own() {
    assert_eq!(observe(&[LOSING, LOSING], 8), PeerLoss { loss_percent: 10, ..PeerLoss::default() });
    assert_eq!(observe(&[LOSING, LOSING, IDLE], 100).loss_percent, 10);
    for other in [WELL, IDLE] {
        assert_eq!(
            observe(&[LOSING, other], 100),
            PeerLoss { lossy: first(), ..PeerLoss::default() }
        );
    }
    assert_eq!(observe(&[LOSING], 8), PeerLoss::default());
}

#[test]
fn a_pop_is_blamed_for_pauses_that_recur_while_another_is_heard_well() {
    assert_eq!(observe(&[PAUSING, WELL], 8), PeerLoss { pausing: first(), ..PeerLoss::default() });
    assert_eq!(observe(&[PAUSING, PAUSING], 8), PeerLoss::default());
    let outage = PathBehaviour { received: 50, lost: 4_000, paused_ms: 10_000 };
    assert_eq!(observe(&[outage, WELL], 1), PeerLoss::default());
    assert_eq!(observe(&[outage, WELL], 2).pausing, first());
}
