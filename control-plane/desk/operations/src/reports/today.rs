//! An agent's own figures. Every open workspace polls them, so all share one computation of the centre's day.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use anyhow::Result;
use desk_platform::http::{Context, Empty};
use desk_platform::{HOUR, Timestamp, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::figures::Sums;
use super::sums::{Totals, interval_start};
use super::{Group, Selection};

const LIFETIME: Duration = Duration::from_secs(15);

/// By the start of the day, so there is at most one for each offset from UTC. Each has the time of its computation.
type Days = Mutex<BTreeMap<Timestamp, (Timestamp, Totals)>>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Today {
    time_zone: Option<String>,
}

/// They may be 15 s old.
#[derive(Serialize, JsonSchema)]
pub(super) struct OwnFigures {
    answered: i64,
    /// Outbound calls, call-backs and calls of campaigns that the customer answered.
    outbound: i64,
    handle_time_s: Option<f64>,
    /// Of the whole centre.
    service_level: Option<f64>,
}

pub(super) async fn read(cx: Context, Today { time_zone }: Today, _: Empty) -> Result<OwnFigures> {
    let selection = Selection { group: Group::Agent, time_zone, ..Selection::default() };
    let start = interval_start(now(), Group::Day, &selection.zone()?)?;
    let days = cx.state::<Days>();
    let mut days = days.lock().await;
    days.retain(|_, (computed_at, _)| computed_at.abs_diff(now()) < LIFETIME);
    let (_, totals) = match days.entry(start) {
        Entry::Occupied(fresh) => fresh.into_mut(),
        Entry::Vacant(missing) => {
            let mut totals = Totals::new(&selection)?;
            let mut db = cx.store.snapshot().await?;
            totals.add_tickets(&mut db, &selection, &(start..now() + HOUR)).await?;
            missing.insert((now(), totals))
        }
    };
    let own = totals.rows.get(&(None, cx.principal.id.clone()));
    let own = own.unwrap_or(&Sums::default()).figures();
    Ok(OwnFigures {
        answered: own.counts.answered,
        outbound: own.counts.outbound,
        handle_time_s: own.handle_time_s,
        service_level: totals.all.figures().service_level,
    })
}
