//! Whether agents can call emergency numbers. The calls themselves do not pass desk.

use std::time::{Duration, Instant};

use anyhow::Result;
use desk_platform::http::{Api, Context, Empty, NoParams};
use desk_platform::roles::Scope;
use desk_platform::{Timestamp, now};
use proto::control::{EmergencyCoverage, ReadConsistency};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::Mutex;

use super::control::Denial;
use super::snapshot::Snapshot;

/// Every agent's page asks, so they share one answer of the control plane.
const CACHE_LIFETIME_MIN: Duration = Duration::from_secs(5);
const CACHE_LIFETIME_MAX: Duration = Duration::from_secs(60);
/// An answer is kept this many times as long as it took, because it may need a scan of all routes.
const CACHE_LIFETIME_FACTOR: u32 = 20;

pub(super) fn routes(api: &mut Api) {
    let summary = "List the emergency numbers that agents can and cannot call";
    api.route("GET /v1/emergency-numbers", Scope::Any, summary, read);
}

#[derive(Default, Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum EmergencyStatus {
    /// desk has not been able to ask the control plane.
    #[default]
    Unknown,
    Routed,
    /// A route is missing, or the browser trunk has no country.
    Missing,
    /// The same, by the operator's choice.
    Declined,
}

#[derive(Default, Clone, Serialize, JsonSchema)]
struct EmergencyNumbers {
    status: EmergencyStatus,
    /// Whose services the numbers reach, such as DE.
    country: String,
    routed: Vec<String>,
    missing: Vec<String>,
}

impl From<EmergencyCoverage> for EmergencyNumbers {
    fn from(coverage: EmergencyCoverage) -> Self {
        let EmergencyCoverage { country, routed, missing, is_declined, .. } = coverage;
        let status = match is_declined {
            _ if missing.is_empty() && !routed.is_empty() => EmergencyStatus::Routed,
            true => EmergencyStatus::Declined,
            false => EmergencyStatus::Missing,
        };
        Self { status, country, routed, missing }
    }
}

#[derive(Default)]
struct Cache {
    fresh_until: Option<Timestamp>,
    numbers: EmergencyNumbers,
}

/// While the control plane does not answer, its last answer stands.
async fn read(cx: Context, _: NoParams, _: Empty) -> Result<EmergencyNumbers> {
    let cache = cx.state::<Mutex<Cache>>();
    let mut cache = cache.lock().await;
    let is_fresh = cache.fresh_until.is_some_and(|until| now() < until);
    if !is_fresh && !cx.state::<Denial>().is_recent() {
        let began = Instant::now();
        let mut lifetime = CACHE_LIFETIME_MIN;
        if let Ok(snapshot) = Snapshot::fetch_with(&cx, ReadConsistency::Local, 0).await {
            cache.numbers = snapshot.emergency.map(EmergencyNumbers::from).unwrap_or_default();
            lifetime =
                (began.elapsed() * CACHE_LIFETIME_FACTOR).clamp(lifetime, CACHE_LIFETIME_MAX);
        }
        cache.fresh_until = Some(now() + lifetime);
    }
    Ok(cache.numbers.clone())
}
