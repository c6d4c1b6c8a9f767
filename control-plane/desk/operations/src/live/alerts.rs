//! An alert is a condition that has lasted. It stays for a while after its end, so that one which returns is the
//! same alert. They are in one row of the database, so that all instances agree, and a restart keeps their times.

use std::time::Duration;

use anyhow::Result;
use desk_platform::http::{Context, Empty, List, NoParams};
use desk_platform::settings::Section as _;
use desk_platform::store::Db;
use desk_platform::{Desk, MINUTE, SECOND, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conditions::{self, AlertKind, Condition};
use super::rules::Rules;

pub(super) const INTERVAL: Duration = Duration::from_secs(5);
const ROW: &str = "alerts";

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(super) struct LiveAlert {
    #[serde(flatten)]
    condition: Condition,
    /// When desk first saw the condition.
    since: Timestamp,
    /// It is listed for 30 s after this time, or 5 minutes for `service_level`.
    ended_at: Option<Timestamp>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Tracked {
    alert: LiveAlert,
    is_raised: bool,
}

fn raise_delay(kind: AlertKind, rules: &Rules) -> Duration {
    match kind {
        AlertKind::NoAgent => rules.no_agent_s * SECOND,
        AlertKind::ManyWaiting => 15 * SECOND,
        AlertKind::LongWait | AlertKind::ServiceLevel | AlertKind::LongCall => Duration::ZERO,
    }
}

fn clear_delay(kind: AlertKind) -> Duration {
    if kind == AlertKind::ServiceLevel { 5 * MINUTE } else { 30 * SECOND }
}

fn track(known: &[Tracked], found: Vec<Condition>, rules: &Rules, now: Timestamp) -> Vec<Tracked> {
    let mut next = Vec::new();
    for Tracked { alert, .. } in known.iter().filter(|it| it.is_raised) {
        let condition = &alert.condition;
        let ended_at = alert.ended_at.unwrap_or(now);
        let stays = condition.is_enabled(rules) && now < ended_at + clear_delay(condition.kind);
        if stays && !found.iter().any(|it| it.is_same(condition)) {
            let alert = LiveAlert { ended_at: Some(ended_at), ..alert.clone() };
            next.push(Tracked { alert, is_raised: true });
        }
    }
    for condition in found {
        let earlier = known.iter().find(|it| it.alert.condition.is_same(&condition));
        let since = earlier.map_or(now, |it| it.alert.since);
        let has_lasted = since + raise_delay(condition.kind, rules) <= now;
        let is_raised = has_lasted || earlier.is_some_and(|it| it.is_raised);
        next.push(Tracked { alert: LiveAlert { condition, since, ended_at: None }, is_raised });
    }
    next.sort_by_key(|it| (it.alert.condition.kind, it.alert.since));
    next
}

/// Begins anew if only another version can read the row.
async fn load(db: &mut Db) -> Result<Vec<Tracked>> {
    let row = db.meta(ROW).await?;
    Ok(row.and_then(|row| serde_json::from_str(&row).ok()).unwrap_or_default())
}

/// Writes only if something has changed.
pub async fn update(desk: &Desk, now: Timestamp) -> Result<()> {
    let rules = Rules::load(&mut desk.store.read().await?).await?;
    let found = conditions::find(desk, &rules, now).await?;
    let known = load(&mut desk.store.read().await?).await?;
    let next = track(&known, found, &rules, now);
    if next == known {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    db.set_meta(ROW, &serde_json::to_string(&next)?).await?;
    db.commit().await
}

pub(super) async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<LiveAlert>> {
    let tracked = load(&mut cx.store.read().await?).await?.into_iter();
    Ok(Vec::from_iter(tracked.filter(|it| it.is_raised).map(|it| it.alert)).into())
}
