//! Values that the tests of several modules share.

use pop_media::media::Point;
use proto::time::{Duration, Instant};

thread_local! {
    static TRUNK_VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

pub(crate) fn visit_trunk() {
    TRUNK_VISITS.set(TRUNK_VISITS.get() + 1);
}

/// Returns how often `work` reads a trunk of any view.
pub(crate) fn count_trunk_visits(work: impl FnOnce()) -> usize {
    let before = TRUNK_VISITS.get();
    work();
    TRUNK_VISITS.get() - before
}

/// Returns a quality measurement that ends at `second`.
pub(crate) fn point(second: u64, mos: f64) -> Point {
    Point {
        end: Instant::from_millis(second * 1_000),
        length: Duration::from_secs(5),
        received: 250,
        lost: second % 3,
        late: 0,
        burst_ratio: 1.0,
        jitter: Duration::from_millis(second % 7),
        delay_change: Some(0),
        round_trip: None,
        played: 0,
        concealed: 0,
        level: None,
        silence: None,
        r_factor: Some(90.0),
        mos: Some(mos),
        heard: None,
    }
}
