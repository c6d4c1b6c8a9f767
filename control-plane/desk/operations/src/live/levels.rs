//! Service levels beside their targets. The reports count what is in time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use desk_platform::config::parse_toml;
use desk_platform::documents::Document;
use desk_platform::store::Db;
use desk_platform::{DAY, Desk, HOUR, MINUTE, Timestamp};
use desk_records::conversations::channel::policy::Policy;
use desk_records::conversations::channel::{CALL, DOCUMENT, VOICEMAIL};
use proto::centre::VOICE;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::Mutex;

use super::rules::{ChannelGroup, Targets};
use crate::reports::today::{LiveHour, read_quarters};

const RECENT_LIFETIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Default)]
pub(super) struct Level {
    in_time: i64,
    pub(super) counted: i64,
}

impl Level {
    pub(super) const fn add(&mut self, quarter: &LiveHour) {
        self.in_time += quarter.in_time;
        self.counted += quarter.counted;
    }

    pub(super) fn share(self) -> Option<f64> {
        crate::reports::ratio(self.in_time, self.counted)
    }

    pub(super) fn is_below(self, percent: u32) -> bool {
        self.in_time * 100 < self.counted * i64::from(percent)
    }
}

/// The policy of each text channel, by its name.
pub(super) struct Channels(BTreeMap<String, Policy>);

impl Channels {
    pub(super) async fn load(db: &mut Db) -> Result<Self> {
        let documents = Document::all(db, DOCUMENT).await?.into_iter();
        let stored = documents.filter_map(|it| Some((it.name, parse_toml(&it.text).ok()?)));
        let built_in = [VOICEMAIL, CALL].map(|kind| (format!(".{kind}"), Policy::of_kind(kind)));
        Ok(Self(stored.chain(built_in).collect()))
    }

    fn policy_of(&self, quarter: &LiveHour) -> Option<&Policy> {
        self.0.get(&quarter.channel_name).filter(|_| quarter.channel != VOICE)
    }

    pub(super) fn group_of(&self, quarter: &LiveHour) -> ChannelGroup {
        ChannelGroup::of(self.policy_of(quarter).map_or(quarter.channel, Policy::kind))
    }

    /// Returns whether a quarter belongs to the last hour. A conversation counts at its arrival, but is late only
    /// after its channel's reply time, so the hour begins that much earlier.
    fn is_recent(&self, quarter: &LiveHour, now: Timestamp) -> bool {
        let reply_time = self.policy_of(quarter).map_or(Duration::ZERO, Policy::reply_time);
        quarter.from >= recent_start(reply_time, now)
    }

    /// Returns the start of the earliest quarter that can be recent.
    fn earliest_recent(&self, now: Timestamp) -> Timestamp {
        recent_start(self.0.values().map(Policy::reply_time).max().unwrap_or_default(), now)
    }

    fn of_group(&self, group: ChannelGroup) -> impl Iterator<Item = &Policy> {
        self.0.values().filter(move |policy| ChannelGroup::of(policy.kind()) == group)
    }
}

fn recent_start(reply_time: Duration, now: Timestamp) -> Timestamp {
    (now - HOUR - reply_time.min(DAY)).floor(15 * MINUTE)
}

/// With the time at which they were read.
#[derive(Default)]
struct RecentQuarters(Mutex<(Timestamp, Vec<LiveHour>)>);

/// Returns the quarters of the last hour, which may have begun yesterday, in the order of time.
pub(super) async fn read_recent(
    desk: &Desk,
    db: &mut Db,
    channels: &Channels,
    now: Timestamp,
) -> Result<Vec<LiveHour>> {
    let cache = desk.state::<RecentQuarters>();
    let (read_at, quarters) = &mut *cache.0.lock().await;
    if read_at.abs_diff(now) >= RECENT_LIFETIME {
        let calls = recent_start(Duration::ZERO, now)..now + HOUR;
        let conversations = channels.earliest_recent(now)..now + HOUR;
        *quarters = read_quarters(db, &calls, &conversations).await?;
        *read_at = now;
    }
    Ok(quarters.iter().filter(|quarter| channels.is_recent(quarter, now)).cloned().collect())
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum TargetStatus {
    OnTarget,
    /// The day is on target, but the last hour is not.
    AtRisk,
    BelowTarget,
}

/// Today's figures of a group of channels.
#[derive(Serialize, JsonSchema)]
pub(super) struct LiveChannel {
    group: ChannelGroup,
    /// The kinds of its configured channels, such as `whatsapp`.
    media: BTreeSet<String>,
    /// It has a configured channel, or has had work today.
    is_used: bool,
    target_percent: u32,
    /// The reply times of its channels. Calls have the `target_s` of their queue.
    reply_s: BTreeSet<u64>,
    /// Null, as is `status`, until a customer counts.
    service_level: Option<f64>,
    status: Option<TargetStatus>,
    /// The service level of the day after each quarter of an hour that had customers.
    trend: Vec<f64>,
    /// The start of the first of these quarters.
    began_at: Option<Timestamp>,
    done: i64,
}

/// `quarters` are in the order of time.
pub(super) fn summarize(
    quarters: &[&LiveHour],
    recent_quarters: &[LiveHour],
    channels: &Channels,
    targets: &Targets,
) -> Vec<LiveChannel> {
    let groups = targets.iter().map(|(&group, &target_percent)| {
        let own = Vec::from_iter(quarters.iter().filter(|it| channels.group_of(it) == group));
        let mut day = Level::default();
        let mut recent = Level::default();
        let mut trend = BTreeMap::new();
        for quarter in own.iter().filter(|quarter| quarter.counted > 0) {
            day.add(quarter);
            trend.extend(day.share().map(|share| (quarter.from, share)));
        }
        for quarter in recent_quarters.iter().filter(|it| channels.group_of(it) == group) {
            recent.add(quarter);
        }
        let status = match (day.is_below(target_percent), recent.is_below(target_percent)) {
            (true, _) => TargetStatus::BelowTarget,
            (false, true) => TargetStatus::AtRisk,
            (false, false) => TargetStatus::OnTarget,
        };
        let media = BTreeSet::from_iter(channels.of_group(group).map(|it| it.kind().to_owned()));
        let is_configured = group != ChannelGroup::Voicemail && !media.is_empty();
        LiveChannel {
            group,
            media,
            is_used: group == ChannelGroup::Voice || is_configured || !own.is_empty(),
            target_percent,
            reply_s: channels.of_group(group).map(|it| it.reply_time().as_secs()).collect(),
            service_level: day.share(),
            status: (day.counted > 0).then_some(status),
            began_at: trend.keys().next().copied(),
            trend: trend.into_values().collect(),
            done: own.iter().map(|quarter| quarter.done).sum(),
        }
    });
    groups.collect()
}
