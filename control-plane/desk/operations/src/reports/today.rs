//! Today's figures. Every open page polls them, so all share one computation of the centre's day.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::http::{Context, Empty};
use desk_platform::{HOUR, Timestamp, now};
use proto::centre::VOICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::figures::Sums;
use super::source::Source;
use super::sums::{Totals, interval_start};
use super::{Group, Selection, TEXT};

const LIFETIME: Duration = Duration::from_secs(15);

/// By the start of the day, so there is at most one for each offset from UTC. Each has the time of its computation.
type Days<T> = Mutex<BTreeMap<Timestamp, (Timestamp, Arc<T>)>>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Today {
    time_zone: Option<String>,
}

impl Today {
    fn select(&self, channel: &str, group: Group) -> Selection {
        let channel = Some(channel.to_owned());
        Selection { channel, group, time_zone: self.time_zone.clone(), ..Selection::default() }
    }

    fn period(&self) -> Result<Range<Timestamp>> {
        let zone = self.select(VOICE, Group::Day).zone()?;
        Ok(interval_start(now(), Group::Day, &zone)?..now() + HOUR)
    }

    /// Runs `compute` unless its last result is fresh.
    async fn share<T: Send + Sync + 'static>(
        &self,
        cx: &Context,
        compute: impl Future<Output = Result<T>>,
    ) -> Result<Arc<T>> {
        let start = self.period()?.start;
        let days = cx.state::<Days<T>>();
        let mut days = days.lock().await;
        days.retain(|_, (computed_at, _)| computed_at.abs_diff(now()) < LIFETIME);
        if let Some((_, fresh)) = days.get(&start) {
            return Ok(fresh.clone());
        }
        let computed = Arc::new(compute.await?);
        days.insert(start, (now(), computed.clone()));
        Ok(computed)
    }

    /// Returns the calls and the resolutions of each agent.
    async fn read_agents(&self, cx: &Context) -> Result<Totals> {
        let calls = self.select(VOICE, Group::Agent);
        let text = self.select(TEXT, Group::Agent);
        let mut totals = Totals::new(&calls)?;
        let mut db = cx.store.snapshot().await?;
        totals.add_tickets(&mut db, &calls, &self.period()?).await?;
        totals.add_durations(&mut db, &text, Source::Resolutions, &self.period()?).await?;
        Ok(totals)
    }

    async fn read_hours(&self, cx: &Context) -> Result<Vec<LiveHour>> {
        let period = self.period()?;
        let mut hours = BTreeMap::new();
        let mut db = cx.store.snapshot().await?;
        for channel in [VOICE, "chat", "email"] {
            let selection = self.select(channel, Group::QuarterQueueAndChannel);
            let zone = selection.zone()?;
            let mut totals = Totals::new(&selection)?;
            totals.add_tickets(&mut db, &selection, &period).await?;
            if selection.has_conversations() {
                totals.add_first_responses(&mut db, &selection, &period).await?;
                totals.add_durations(&mut db, &selection, Source::Resolutions, &period).await?;
            }
            for ((_, key), sums) in totals.rows {
                let (quarter, rest) = key.split_once(' ').context("a key has no quarter")?;
                let (queue, name) = rest.rsplit_once(' ').context("a key has no queue")?;
                let quarter = Timestamp::from_millis(quarter.parse()?);
                let from = interval_start(quarter, Group::Hour, &zone)?;
                let hour = hours.entry((from, channel, rest.to_owned())).or_insert_with(|| {
                    let (queue, channel_name) = (queue.to_owned(), name.to_owned());
                    LiveHour { from, queue, channel, channel_name, in_time: 0, counted: 0, done: 0 }
                });
                hour.in_time += sums.in_target;
                hour.counted += sums.counted();
                hour.done += if channel == VOICE { sums.done() } else { sums.resolved() };
            }
        }
        Ok(hours.into_values().collect())
    }
}

/// They may be 15 s old.
#[derive(Serialize, JsonSchema)]
pub(super) struct OwnFigures {
    /// Calls.
    answered: i64,
    /// Outbound calls, call-backs and calls of campaigns that the customer answered.
    outbound: i64,
    /// Conversations.
    resolved: i64,
    /// Of calls.
    handle_time_s: Option<f64>,
    /// Of all calls of the centre.
    service_level: Option<f64>,
}

pub(super) async fn read_own(cx: Context, today: Today, _: Empty) -> Result<OwnFigures> {
    let totals = today.share(&cx, today.read_agents(&cx)).await?;
    let none = Sums::default();
    let sums = totals.rows.get(&(None, cx.principal.id.clone())).unwrap_or(&none);
    let own = sums.figures(false);
    Ok(OwnFigures {
        answered: own.counts.answered,
        outbound: own.counts.outbound,
        resolved: sums.resolved(),
        handle_time_s: own.handle_time_s,
        service_level: totals.all.figures(false).service_level,
    })
}

#[derive(Clone, Serialize, JsonSchema)]
struct LiveHour {
    from: Timestamp,
    queue: String,
    /// `voice`, `chat` or `email`.
    channel: &'static str,
    /// `voice` for calls.
    channel_name: String,
    /// The service level is `in_time` divided by `counted`.
    in_time: i64,
    counted: i64,
    /// Answered calls in both directions, or resolved conversations.
    done: i64,
}

/// It may be 15 s old.
#[derive(Serialize, JsonSchema)]
pub(super) struct LiveDay {
    hours: Vec<LiveHour>,
    /// The answered calls and resolved conversations of each agent.
    done: BTreeMap<String, i64>,
}

pub(super) async fn read_centre(cx: Context, today: Today, _: Empty) -> Result<LiveDay> {
    let hours = today.share(&cx, today.read_hours(&cx)).await?;
    let agents = today.share(&cx, today.read_agents(&cx)).await?;
    let done = agents.rows.iter().filter(|((_, agent), _)| !agent.is_empty());
    let done = done.map(|((_, agent), sums)| (agent.clone(), sums.done())).collect();
    Ok(LiveDay { hours: hours.to_vec(), done })
}
