//! Changes an agent's leave. It is stored in the settings.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use desk_platform::documents::{self, DocumentInput, DocumentStored};
use desk_platform::error::{invalid, not_found};
use desk_platform::forms::{read_values, write_values};
use desk_platform::http::{Api, Context, Done, Empty};
use desk_platform::roles::Scope::Supervise;
use desk_platform::settings::{DOCUMENT, Section as _};
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, now};
use jiff::ToSpan as _;
use jiff::civil::Date;
use serde_json::{Map, Value};

use super::read_date;
use super::rosters::{Leave, list_agents};
use super::settings::Workforce;
use super::shifts::{AgentDay, RosterDay, delete_day};

pub(super) fn routes(api: &mut Api) {
    api.route(
        "PUT /v1/leave/{agent}/{day}",
        Supervise,
        "Add leave, in place of the period that includes the day",
        put,
    );
    api.route(
        "DELETE /v1/leave/{agent}/{day}",
        Supervise,
        "Remove the period of leave that includes the day",
        delete,
    );
}

/// Returns the agent's periods without the one that includes the day, and whether there was one.
fn other_periods(edited: &RosterDay) -> (Vec<RangeInclusive<Date>>, bool) {
    let mut periods = edited.stored.settings.leave_of(&edited.agent);
    let index = periods.iter().position(|days| days.contains(&edited.day));
    let removed = index.map(|index| periods.remove(index));
    (periods, removed.is_some())
}

fn write_period(days: &RangeInclusive<Date>) -> String {
    match days.start() == days.end() {
        true => days.start().to_string(),
        false => format!("{}..{}", days.start(), days.end()),
    }
}

async fn store(cx: &Context, edited: RosterDay, periods: &[RangeInclusive<Date>]) -> Result<Done> {
    let RosterDay { agent, stored, .. } = edited;
    let mut values = read_values(&stored.text)?;
    let mut leave: Map<_, _> =
        values.get("leave").and_then(Value::as_object).cloned().unwrap_or_default();
    let is_own = |email: &String| email.eq_ignore_ascii_case(&agent.email);
    // The key keeps its spelling, and with that its comments.
    let email = leave.keys().find(|email| is_own(email)).unwrap_or(&agent.email).clone();
    leave.retain(|email, _| !is_own(email));
    if !periods.is_empty() {
        leave.insert(email, periods.iter().map(write_period).collect());
    }
    values.insert("leave".to_owned(), leave.into());
    let input = DocumentInput {
        text: write_values(&stored.text, &values)?,
        version: Some(stored.version),
        ..DocumentInput::default()
    };
    documents::replace(cx, DOCUMENT, Workforce::NAME, input).await
}

async fn put(cx: Context, query: AgentDay, input: Leave) -> Result<Done> {
    let from = read_date("from", &input.from)?;
    let to = read_date("to", &input.to)?;
    ensure!(from <= to, invalid("to", "must not be before the first day"));
    // A mistyped year would remove every shift of the agent.
    ensure!(
        to <= from.saturating_add(1.year()),
        invalid("to", "must be within a year of the first day")
    );
    let edited = RosterDay::load(&cx, &mut cx.store.read().await?, &query).await?;
    let (mut periods, _) = other_periods(&edited);
    if let Some(other) = periods.iter().find(|it| *it.start() <= to && from <= *it.end()) {
        let field = if other.contains(&from) { "from" } else { "to" };
        let why = format!("overlaps the leave from {} to {}", other.start(), other.end());
        return Err(invalid(field, why));
    }
    periods.push(from..=to);
    periods.sort_by_key(|days| *days.start());
    store(&cx, edited, &periods).await
}

async fn delete(cx: Context, query: AgentDay, _: Empty) -> Result<Done> {
    let edited = RosterDay::load(&cx, &mut cx.store.read().await?, &query).await?;
    let (periods, was_on_leave) = other_periods(&edited);
    ensure!(was_on_leave, not_found("leave"));
    store(&cx, edited, &periods).await
}

/// Removes the shifts on days of leave that have not begun, however the leave was entered.
pub(super) async fn remove_shifts(_: &Desk, db: &mut Db, stored: &DocumentStored) -> Result<()> {
    if stored.kind != DOCUMENT || stored.name != Workforce::NAME {
        return Ok(());
    }
    db.lock("rosters").await?;
    let settings = Workforce::load(db).await?;
    let agents = list_agents(db).await?;
    let sql = "SELECT agent, day FROM shift WHERE started_at > $1 GROUP BY agent, day HAVING MIN(started_at) > $2";
    for (id, day) in db.all::<(String, String)>(sql, args![now() - 2 * DAY, now()]).await? {
        if let Some(agent) = agents.iter().find(|agent| *agent.id == *id)
            && day.parse().is_ok_and(|day| settings.is_on_leave(agent, day))
        {
            delete_day(db, &id, &day).await?;
        }
    }
    Ok(())
}
