//! Plans and stores a week's shifts, and compares them with the forecast.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, ensure};
use desk_core::{first_slot, roster};
use desk_platform::access::users::User;
use desk_platform::documents::Document;
use desk_platform::error::{conflict, invalid};
use desk_platform::http::{Context, Done, Empty, List, NoParams};
use desk_platform::settings::{DOCUMENT, Section as _};
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Timestamp, new_id, now};
use jiff::ToSpan as _;
use jiff::civil::Date;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::demand::{forecast, list_queues, slot_of, slot_start};
use super::document::StoredSettings;
use super::read_monday;
use super::settings::Workforce;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Week {
    /// Any of its days, such as 2027-01-04.
    week: String,
    /// Applies where the settings name none. Default: UTC.
    time_zone: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PlannedWeek {
    /// Any of its days, such as 2027-01-04.
    week: String,
    /// Applies where the settings name none. Default: UTC.
    time_zone: Option<String>,
    /// If given, the roster must have this version.
    version: Option<String>,
}

pub(super) const COLUMNS: &str = "shift (id, week, day, agent, queue, started_at, ended_at)";

/// A shift with breaks has several.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Shift {
    pub(super) week: String,
    /// In the agent's zone.
    pub(super) day: String,
    pub(super) agent: String,
    queue: String,
    pub(super) started_at: Timestamp,
    pub(super) ended_at: Timestamp,
}

impl Shift {
    pub(super) fn slots(&self) -> Range<i64> {
        slot_of(self.started_at)..slot_of(self.ended_at)
    }
}

#[derive(Serialize, JsonSchema)]
struct Staffing {
    at: Timestamp,
    needed: u32,
    rostered: u32,
}

#[derive(Serialize, JsonSchema)]
struct QueueStaffing {
    queue: String,
    intervals: Vec<Staffing>,
}

/// Whole days in the agent's zone.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Leave {
    /// The first day, such as 2027-01-04.
    pub(super) from: String,
    /// The last day.
    pub(super) to: String,
}

#[derive(Serialize, JsonSchema)]
struct RosterMember {
    agent: String,
    name: String,
    /// Null for an agent who is in no team, and so gets no shifts.
    team: Option<String>,
    time_zone: String,
    /// The periods that touch the week.
    leave: Vec<Leave>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Roster {
    members: Vec<RosterMember>,
    shifts: Vec<Shift>,
    queues: Vec<QueueStaffing>,
    /// Changes with the week's shifts and with the settings, which hold the leave.
    version: String,
}

/// Returns the shifts that touch a time.
pub(super) async fn load(db: &mut Db, time: Range<Timestamp>) -> Result<Vec<Shift>> {
    let sql = "SELECT * FROM shift WHERE started_at > $1 AND started_at < $2 AND ended_at > $3 ORDER BY started_at, agent";
    db.all(sql, args![time.start - 2 * DAY, time.end, time.start]).await
}

/// Teams in other zones begin and end their week up to a day apart, and rest for up to two.
pub(super) async fn load_around(db: &mut Db, monday: Date) -> Result<Vec<Shift>> {
    let start = slot_start(first_slot(monday, &jiff::tz::TimeZone::UTC));
    load(db, start - 3 * DAY..start + 11 * DAY).await
}

/// Returns the shifts of other weeks, and those that begin before a slot.
async fn load_staying(db: &mut Db, monday: Date, slot: i64) -> Result<Vec<Shift>> {
    let mut shifts = load_around(db, monday).await?;
    let key = |shift: &Shift| (shift.agent.clone(), shift.day.clone());
    let begun = BTreeSet::from_iter(shifts.iter().filter(|it| it.slots().start < slot).map(key));
    shifts.retain(|shift| shift.week != monday.to_string() || begun.contains(&key(shift)));
    Ok(shifts)
}

/// Returns a hash of the week's shifts and the settings' version.
async fn read_version(cx: &Context, db: &mut Db, monday: Date) -> Result<String> {
    let settings = Document::find(db, DOCUMENT, Workforce::NAME).await?.map_or(0, |it| it.version);
    let mut shifts = load_around(db, monday).await?;
    shifts.retain(|shift| shift.week == monday.to_string());
    Ok(cx.keys.hash("roster", &serde_json::to_string(&(settings, shifts))?))
}

pub(super) async fn check_version(
    cx: &Context,
    db: &mut Db,
    monday: Date,
    given: Option<&str>,
) -> Result<()> {
    let Some(given) = given else { return Ok(()) };
    ensure!(
        given == read_version(cx, db, monday).await?,
        conflict("VERSION_MISMATCH", "somebody else has changed this roster", "read it again")
    );
    Ok(())
}

pub(super) async fn list_agents(db: &mut Db) -> Result<Vec<User>> {
    let mut users = User::all(db).await?;
    users.retain(|user| user.rights.is_agent());
    Ok(users)
}

fn count_rostered<'a>(shifts: impl Iterator<Item = &'a Shift>, queue: &str) -> BTreeMap<i64, u32> {
    let mut counts = BTreeMap::new();
    shifts
        .filter(|it| it.queue == queue)
        .flat_map(Shift::slots)
        .for_each(|slot| *counts.entry(slot).or_default() += 1);
    counts
}

pub(super) async fn read(cx: Context, Week { week, time_zone }: Week, _: Empty) -> Result<Roster> {
    let monday = read_monday(&week)?;
    let sunday = monday.saturating_add(6.days());
    let mut db = cx.store.read().await?;
    // It is read first, so that it is never newer than what is shown.
    let version = read_version(&cx, &mut db, monday).await?;
    let settings = StoredSettings::load(&mut db, time_zone.as_deref()).await?.settings;
    let mut shifts = load_around(&mut db, monday).await?;
    let own = shifts.iter().filter(|shift| shift.week == monday.to_string());
    let mut names = BTreeSet::from_iter(own.map(|shift| shift.queue.clone()));
    names.extend(list_queues(&mut db, &settings).await?);
    let mut queues = Vec::new();
    for queue in names {
        let rostered = count_rostered(shifts.iter(), &queue);
        let forecast =
            forecast(&mut db, &settings, &queue, monday..monday.saturating_add(7.days())).await?;
        let intervals = forecast.intervals.iter().map(|it| Staffing {
            at: it.at,
            needed: it.agents,
            rostered: rostered.get(&slot_of(it.at)).copied().unwrap_or(0),
        });
        queues.push(QueueStaffing { intervals: intervals.collect(), queue });
    }
    let member = |user: User| {
        let team = settings.find_team(&user).and_then(|index| settings.teams.iter().nth(index));
        let time_zone = team.map_or(&settings.time_zone, |(_, team)| &team.time_zone).clone();
        let mut leave = settings.leave_of(&user);
        leave.retain(|days| *days.start() <= sunday && monday <= *days.end());
        let leave =
            leave.iter().map(|it| Leave { from: it.start().to_string(), to: it.end().to_string() });
        RosterMember {
            leave: leave.collect(),
            agent: user.id.to_string(),
            name: user.name,
            team: team.map(|(name, _)| name.clone()),
            time_zone,
        }
    };
    shifts.retain(|shift| shift.week == monday.to_string());
    Ok(Roster {
        members: list_agents(&mut db).await?.into_iter().map(member).collect(),
        shifts,
        queues,
        version,
    })
}

fn describe_agent(
    settings: &Workforce,
    user: &User,
    queues: &[String],
    others: &[Shift],
    week: &str,
) -> Option<roster::Agent> {
    let mut begun = BTreeMap::new();
    for shift in others.iter().filter(|it| it.agent == *user.id && it.week == week) {
        *begun.entry(shift.day.parse().ok()?).or_default() += shift.slots().count();
    }
    Some(roster::Agent {
        begun,
        team: settings.find_team(user)?,
        queues: (0..)
            .zip(queues)
            .filter(|(_, name)| settings.queue(name).suits(user))
            .map(|(index, _)| index)
            .collect(),
        leave: settings.leave_of(user),
        other_shifts: others.iter().filter(|it| it.agent == *user.id).map(Shift::slots).collect(),
    })
}

/// Returns what the shifts that stay leave open, from the day before the week to the day after it.
async fn find_demand(
    db: &mut Db,
    settings: &Workforce,
    queues: &[String],
    others: &[Shift],
    monday: Date,
) -> Result<Vec<roster::Demand>> {
    let mut demand = Vec::new();
    for queue in queues {
        let covered = count_rostered(others.iter(), queue);
        let days = monday.saturating_sub(1.day())..monday.saturating_add(8.days());
        let intervals = forecast(db, settings, queue, days).await?.intervals.into_iter();
        let open = intervals.map(|it| (slot_of(it.at), it.agents));
        demand.push(roster::Demand::from_iter(open.map(|(slot, agents)| {
            (slot, agents.saturating_sub(covered.get(&slot).copied().unwrap_or(0)))
        })));
    }
    let has_demand = demand.iter().flat_map(BTreeMap::values).any(|agents| *agents > 0);
    ensure!(
        has_demand,
        conflict(
            "NO_FORECAST",
            "no queue has a forecast",
            "wait for a week of calls, or import their history"
        )
    );
    Ok(demand)
}

/// A mistyped address would roster somebody who is away.
fn check_leave(settings: &Workforce, users: &[User]) -> Result<()> {
    if let Some(email) = settings
        .leave
        .keys()
        .find(|email| !users.iter().any(|user| user.email.eq_ignore_ascii_case(email)))
    {
        return Err(conflict(
            "UNKNOWN_AGENT",
            format!("leave names {email}, who is no agent"),
            "correct or remove the entry",
        ));
    }
    Ok(())
}

async fn delete_from(db: &mut Db, week: &str, earliest: i64) -> Result<()> {
    let sql = "DELETE FROM shift WHERE week = $1 AND NOT EXISTS (SELECT 1 FROM shift AS part WHERE part.started_at > $3 \
        AND part.started_at < $2 AND part.agent = shift.agent AND part.day = shift.day)";
    db.run(sql, args![week, slot_start(earliest), slot_start(earliest) - 9 * DAY]).await.map(drop)
}

pub(super) async fn plan(cx: Context, query: PlannedWeek, _: Empty) -> Result<Done> {
    let monday = read_monday(&query.week)?;
    let week = monday.to_string();
    let mut db = cx.store.read().await?;
    let settings = StoredSettings::load(&mut db, query.time_zone.as_deref()).await?.settings;
    let is_over =
        slot_start(first_slot(monday.saturating_add(7.days()), &settings.zone()?)) < now();
    ensure!(!is_over, invalid("week", "is over, and its adherence needs its shifts"));
    let earliest = slot_of(now()) + 1;
    let others = load_staying(&mut db, monday, earliest).await?;
    let queues = list_queues(&mut db, &settings).await?;
    let demand = find_demand(&mut db, &settings, &queues, &others, monday).await?;
    let users = list_agents(&mut db).await?;
    drop(db);
    check_leave(&settings, &users)?;
    let described = users.iter().filter_map(|user| {
        Some((&user.id, describe_agent(&settings, user, &queues, &others, &week)?))
    });
    let (ids, agents): (Vec<_>, Vec<_>) = described.unzip();
    let teams = settings
        .teams
        .iter()
        .map(|(name, team)| team.to_rules(name))
        .collect::<Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for shift in tokio::task::spawn_blocking(move || {
        roster::plan(monday, earliest, &teams, &agents, &demand)
    })
    .await?
    {
        let (agent, queue) =
            (ids.get(shift.agent).map(|id| &id[..]), queues.get(shift.queue).map(String::as_str));
        let row = |part: &Range<i64>| {
            args![
                new_id(),
                &week,
                shift.day.to_string(),
                agent,
                queue,
                slot_start(part.start),
                slot_start(part.end)
            ]
        };
        rows.extend(shift.parts.iter().map(row));
    }
    let mut db = cx.store.write().await?;
    db.lock("rosters").await?;
    check_version(&cx, &mut db, monday, query.version.as_deref()).await?;
    let current = load_staying(&mut db, monday, earliest).await?;
    let is_same = current
        .iter()
        .map(|it| (&it.agent, it.slots()))
        .eq(others.iter().map(|it| (&it.agent, it.slots())));
    ensure!(
        is_same,
        conflict("VERSION_MISMATCH", "a neighbouring week was just rostered", "try again")
    );
    delete_from(&mut db, &week, earliest).await?;
    db.insert(COLUMNS, rows).await?;
    cx.commit(db, "roster.plan", &week).await
}

pub(super) async fn list_own(cx: Context, _: NoParams, _: Empty) -> Result<List<Shift>> {
    let sql = "SELECT * FROM shift WHERE started_at > $1 AND ended_at > $2 AND agent = $3 ORDER BY started_at LIMIT 100";
    Ok(cx.store.all(sql, args![now() - 2 * DAY, now(), &cx.principal.id]).await?.into())
}
