//! The report of a pair's announcer, which comes in a header of its polls, and serves only the doctor.
//!
//! A file would need a directory that both may use, and the announcer may run as any user.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesh_host::diagnosis::facts::AnnouncerFacts;

pub(crate) const HEADER: &str = "voxmesh-announcer";
/// An announcer that is silent for this long has stopped. Its unit restarts it sooner.
const SILENCE_MAX: Duration = Duration::from_secs(8);
const HEADER_BYTES_MAX: usize = 4 << 10;

static LAST: Mutex<Option<(Instant, AnnouncerFacts)>> = Mutex::new(None);

pub(crate) fn encode(report: &AnnouncerFacts) -> String {
    STANDARD.encode(serde_json::to_vec(report).unwrap_or_default())
}

pub(super) fn note(headers: &HeaderMap) {
    let header = headers.get(HEADER).filter(|header| header.len() <= HEADER_BYTES_MAX);
    let report = header.and_then(|it| serde_json::from_slice(&STANDARD.decode(it).ok()?).ok());
    if let (Some(report), Ok(mut last)) = (report, LAST.lock()) {
        *last = Some((Instant::now(), report));
    }
}

/// Returns `None` if the announcer has stopped. After the POP's start, it has the same time to appear.
pub(crate) fn last_report(uptime: Duration) -> Option<AnnouncerFacts> {
    let last = LAST.lock().ok()?.clone();
    let (age, report) = last.map_or((uptime, <_>::default()), |(at, it)| (at.elapsed(), it));
    (age < SILENCE_MAX).then_some(report)
}
