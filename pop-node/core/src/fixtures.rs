//! Values that the tests of several modules share.

use pop_media::media::Point;
use proto::time::{Duration, Instant};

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
