//! The proxy's counters; docs/install/https.md describes them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use axum::http::StatusCode;

use crate::config::Upstream;

const DROPS: &str = "proxy_drops_total";
const FORWARDED: &str = "proxy_forwarded_requests_total";
const ORDERS: &str = "proxy_certificate_orders_total";
const RESPONSES: &str = "proxy_responses_total";

/// Why a connection or request was not served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    AcceptFailed,
    AddressLimit,
    BadRequest,
    Evicted,
    ForwardingFailed,
    NoUpstream,
    TlsHandshakeFailed,
    TooSlow,
    TotalLimit,
    UnknownHost,
    UpstreamDown,
    UpstreamFailed,
    UpstreamTimeout,
}

impl Reason {
    const fn name(self) -> &'static str {
        match self {
            Self::AcceptFailed => "accept_failed",
            Self::AddressLimit => "address_limit",
            Self::BadRequest => "bad_request",
            Self::Evicted => "evicted",
            Self::ForwardingFailed => "forwarding_failed",
            Self::NoUpstream => "no_upstream",
            Self::TlsHandshakeFailed => "tls_handshake_failed",
            Self::TooSlow => "too_slow",
            Self::TotalLimit => "total_limit",
            Self::UnknownHost => "unknown_host",
            Self::UpstreamDown => "upstream_down",
            Self::UpstreamFailed => "upstream_failed",
            Self::UpstreamTimeout => "upstream_timeout",
        }
    }
}

/// Counts by name and labels. No client chooses a label.
#[derive(Default)]
pub(crate) struct Metrics(Mutex<BTreeMap<(&'static str, String), u64>>);

impl Metrics {
    pub(super) fn count_drop(&self, reason: Reason) {
        self.count(DROPS, format!("reason=\"{}\"", reason.name()));
    }

    pub(super) fn count_response(&self, upstream: Upstream, status: StatusCode) {
        let labels = format!("upstream=\"{}\",status=\"{}\"", upstream.name(), status.as_u16());
        self.count(RESPONSES, labels);
    }

    pub(super) fn count_forwarded(&self, is_sent: bool) {
        self.count(
            FORWARDED,
            format!("direction=\"{}\"", if is_sent { "sent" } else { "received" }),
        );
    }

    pub(super) fn count_order(&self, is_issued: bool) {
        self.count(ORDERS, format!("result=\"{}\"", if is_issued { "issued" } else { "failed" }));
    }

    fn count(&self, name: &'static str, labels: String) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((name, labels)).or_default() += 1;
    }

    pub(super) fn render(&self) -> String {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut text = String::new();
        for name in [DROPS, FORWARDED, ORDERS, RESPONSES] {
            text += &format!("# TYPE {name} counter\n");
            for ((_, labels), count) in counts.iter().filter(|((of, _), _)| *of == name) {
                text += &format!("{name}{{{labels}}} {count}\n");
            }
        }
        text
    }
}
