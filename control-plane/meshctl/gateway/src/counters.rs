//! The number of responses by status, which includes every request that a limit refused, and of refused
//! connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::StatusCode;
use axum::response::Response;
use mesh_host::http::{PROMETHEUS, respond};

static REFUSED: AtomicU64 = AtomicU64::new(0);

pub(crate) fn count_refusal() {
    REFUSED.fetch_add(1, Ordering::Relaxed);
}

#[derive(Clone, Default)]
pub(crate) struct Counters(Arc<Mutex<BTreeMap<u16, u64>>>);

impl Counters {
    pub(super) fn count(&self, status: StatusCode) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(status.as_u16()).or_default() += 1;
    }

    pub(super) fn page(&self) -> Response {
        let mut text = "# TYPE gateway_responses_total counter\n".to_owned();
        for (status, count) in &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            text += &format!("gateway_responses_total{{status=\"{status}\"}} {count}\n");
        }
        let name = "gateway_connections_refused_total";
        text += &format!("# TYPE {name} counter\n{name} {}\n", REFUSED.load(Ordering::Relaxed));
        respond(StatusCode::OK, PROMETHEUS, text)
    }
}
