//! The number of responses by status, which includes every request that a limit refused.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::StatusCode;
use axum::response::Response;
use mesh_host::http::{PROMETHEUS, respond};

#[derive(Clone, Default)]
pub(super) struct Counters(Arc<Mutex<BTreeMap<u16, u64>>>);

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
        respond(StatusCode::OK, PROMETHEUS, text)
    }
}
