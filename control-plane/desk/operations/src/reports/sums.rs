//! Adds up tickets, offers and agents' time, some days at once, so that no query grows with the period.
//!
//! SQL groups times by quarters of an hour, which fit every time zone.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use desk_platform::store::{Db, Store, args};
use desk_platform::{DAY, MINUTE, Timestamp, millis};
use jiff::tz::TimeZone;

use super::cache::IS_UNCACHED;
use super::calls::SHORT_ABANDON_MS;
use super::figures::{Sums, TicketSums};
use super::first_contact::RESOLVED;
use super::source::Source;
use super::{Group, QUARTER, Selection, cache};

const PART: Duration = DAY.saturating_mul(4);
/// A call-back that was held or has expired. Up to 0.3.0, one that was dialled may lack its call too.
const IS_UNDIALLED: &str = "(t.call_id IS NULL AND t.kind <> 'inbound' \
    AND t.result NOT IN ('answered', 'busy', 'no_answer', 'failed'))";

pub(super) struct Totals {
    pub(super) all: Sums,
    /// By the start of an interval, or else by a key.
    pub(super) rows: BTreeMap<(Option<Timestamp>, String), Sums>,
    group: Group,
    zone: TimeZone,
}

/// Returns the start of the local hour or day that a quarter is in.
pub(super) fn interval_start(
    quarter: Timestamp,
    group: Group,
    zone: &TimeZone,
) -> Result<Timestamp> {
    let local =
        jiff::Timestamp::from_millisecond(quarter.as_millis())?.to_zoned_datetime(zone.clone());
    Ok(match group {
        Group::Day => local.start_of_day()?.timestamp().into(),
        Group::Hour => quarter - u32::try_from(local.minute())? * MINUTE,
        _ => quarter,
    })
}

/// Returns the SQL of the key of a source's row.
pub(super) fn key(group: Group, source: Source) -> String {
    let quarter = format!("CAST(t.entered_at - t.entered_at % {} AS TEXT)", millis(QUARTER));
    match group {
        Group::Queue => "t.queue".to_owned(),
        Group::Agent => format!("COALESCE({}.agent, '')", source.owner()),
        Group::Disposition => format!("COALESCE({}, '')", source.disposition()),
        Group::Channel => source.channel_name().to_owned(),
        Group::Label => source.label_ids().to_owned(),
        Group::QuarterQueueAndChannel => {
            format!("{quarter} || ' ' || t.queue || ' ' || {}", source.channel_name())
        }
        Group::Quarter | Group::Hour | Group::Day => quarter,
    }
}

/// Returns the query that adds up either the tickets whose values are cached, or the others.
fn sum_tickets(group: Group, condition: &str, is_cached: bool) -> String {
    let values = cache::lookups().map(|(name, lookup)| match is_cached {
        true => format!("t.cached_{name} AS {name}"),
        false => format!("{lookup} AS {name}"),
    });
    let (mode, test) = if is_cached { ("", "NOT") } else { ("MATERIALIZED", "") };
    // A campaign's call has a ticket of the kind `inbound` only once the customer has answered.
    let outcome = "CASE WHEN is_reconnection = 1 THEN 'reconnected' \
        WHEN is_outbound = 0 AND is_warm_transfer = 1 THEN 'warm_transfer' \
        WHEN kind = 'inbound' AND is_outbound = 0 THEN result \
        WHEN kind = 'inbound' OR result = 'answered' THEN 'outbound' ELSE 'outbound_unanswered' END";
    format!(
        "WITH selected AS {mode} (SELECT {} AS key, t.kind, t.result, t.ended_by, t.target_s, t.wait_ms, t.talk_ms, t.hold_ms, t.is_reconnection, {} \
         FROM ticket AS t WHERE {condition} AND t.kind <> 'consultation' AND NOT {IS_UNDIALLED} AND {test} {IS_UNCACHED}) \
         SELECT key, {outcome} AS outcome, call_result, COUNT(*) AS tickets, CAST(SUM(is_first) AS BIGINT) AS firsts, \
         COUNT(*) FILTER (WHERE ended_by = 'transfer') AS transfers, \
         COUNT(*) FILTER (WHERE wait_ms <= target_s * 1000) AS in_target, \
         COUNT(*) FILTER (WHERE wait_ms <= {SHORT_ABANDON_MS}) AS short, CAST(SUM(wait_ms) AS BIGINT) AS wait_ms, \
         CAST(SUM(talk_ms + hold_ms + wrap_ms) AS BIGINT) AS handle_ms, COUNT(*) FILTER (WHERE score > 0) AS surveys, \
         COUNT(*) FILTER (WHERE score >= 4) AS satisfied, CAST(SUM(is_repeat) AS BIGINT) AS repeats, \
         COUNT(*) FILTER (WHERE first_contact > 0) AS first_contacts, \
         COUNT(*) FILTER (WHERE first_contact = {RESOLVED}) AS first_contacts_resolved \
         FROM selected GROUP BY 1, 2, 3",
        key(group, Source::Tickets),
        values.join(", ")
    )
}

impl Totals {
    pub(super) fn new(selection: &Selection) -> Result<Self> {
        let (group, zone) = (selection.group, selection.zone()?);
        Ok(Self { all: Sums::default(), rows: BTreeMap::new(), group, zone })
    }

    /// Reads on two connections, which have about equally much to do.
    pub(super) async fn read(store: &Store, selection: &Selection) -> Result<Self> {
        let period = selection.period()?;
        let starts = std::iter::successors(Some(period.start), |start| Some(*start + PART));
        let starts = starts.take_while(|start| *start < period.end);
        let parts = Vec::from_iter(starts.map(|start| start..period.end.min(start + PART)));
        let (mut totals, durations) = tokio::try_join!(
            Self::read_tickets(store, selection, &parts),
            Self::read_durations(store, selection, &parts)
        )?;
        totals.all.merge_durations(durations.all);
        for (key, sums) in durations.rows {
            totals.rows.entry(key).or_default().merge_durations(sums);
        }
        Ok(totals)
    }

    async fn read_tickets(
        store: &Store,
        selection: &Selection,
        parts: &[Range<Timestamp>],
    ) -> Result<Self> {
        let mut totals = Self::new(selection)?;
        let mut db = store.snapshot().await?;
        for part in parts {
            totals.add_tickets(&mut db, selection, part).await?;
            totals.add_offers(&mut db, selection, part).await?;
            if selection.has_conversations() {
                totals.add_first_responses(&mut db, selection, part).await?;
            } else {
                totals.add_calls_without_ticket(&mut db, selection, part).await?;
            }
        }
        Ok(totals)
    }

    async fn read_durations(
        store: &Store,
        selection: &Selection,
        parts: &[Range<Timestamp>],
    ) -> Result<Self> {
        let mut totals = Self::new(selection)?;
        // An agent's time belongs to no queue, disposition, channel or label.
        let has_time =
            [&selection.queue, &selection.disposition, &selection.channel_name, &selection.label]
                .into_iter()
                .all(Option::is_none)
                && selection.confinement.is_none();
        let agent = selection.agent.as_deref();
        let mut db = store.snapshot().await?;
        for part in parts {
            if has_time && totals.group.is_by_time() {
                totals.add_time_by_quarter(&mut db, agent, part).await?;
            } else if has_time {
                totals.add_time_by_agent(&mut db, agent, part).await?;
            }
            if selection.has_conversations() {
                for source in [Source::NextResponses, Source::Resolutions] {
                    totals.add_durations(&mut db, selection, source, part).await?;
                }
            }
        }
        Ok(totals)
    }

    /// Changes both the total and the row of a key.
    pub(super) fn add(&mut self, key: &str, change: impl Fn(&mut Sums)) -> Result<()> {
        change(&mut self.all);
        if self.group == Group::Label {
            key.split(' ')
                .for_each(|label| change(self.rows.entry((None, label.to_owned())).or_default()));
            return Ok(());
        }
        let key = if self.group.is_by_time() {
            let quarter = Timestamp::from_millis(key.parse()?);
            (Some(interval_start(quarter, self.group, &self.zone)?), String::new())
        } else {
            (None, key.to_owned())
        };
        change(self.rows.entry(key).or_default());
        Ok(())
    }

    pub(super) async fn add_tickets(
        &mut self,
        db: &mut Db,
        selection: &Selection,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let (condition, args) = selection.condition(Source::Tickets, part);
        for is_cached in [true, false] {
            let sql = sum_tickets(self.group, &condition, is_cached);
            for tickets in db.all::<TicketSums>(&sql, args.clone()).await? {
                self.add(&tickets.key, |sums| sums.add_tickets(&tickets))?;
            }
        }
        Ok(())
    }

    async fn add_calls_without_ticket(
        &mut self,
        db: &mut Db,
        selection: &Selection,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let source = Source::CallsWithoutTicket;
        let (condition, args) = selection.condition(source, part);
        let sql = format!(
            "SELECT {}, t.result, COUNT(*) FROM {} WHERE {condition} GROUP BY 1, 2",
            key(self.group, source),
            source.table()
        );
        for (key, result, calls) in db.all::<(String, String, i64)>(&sql, args).await? {
            self.add(&key, |sums| sums.calls.add(&result, calls))?;
        }
        Ok(())
    }

    async fn add_offers(
        &mut self,
        db: &mut Db,
        selection: &Selection,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let (condition, args) = selection.condition(Source::Offers, part);
        // For a join, PostgreSQL would read all tickets.
        let sql = format!(
            "SELECT (SELECT {} FROM ticket AS t WHERE t.id = o.ticket_id AND {condition}), \
             COUNT(*) FILTER (WHERE o.result = 'missed'), COUNT(*) FILTER (WHERE o.result <> 'missed') \
             FROM failed_offer AS o WHERE o.entered_at >= $1 AND o.entered_at < $2 GROUP BY 1",
            key(self.group, Source::Offers)
        );
        for (key, missed, declined) in db.all::<(Option<String>, i64, i64)>(&sql, args).await? {
            let Some(key) = key else { continue };
            self.add(&key, |sums| sums.add_offers(missed, declined))?;
        }
        Ok(())
    }

    /// An interval is shorter than a quarter, so it reaches at most into the next one.
    async fn add_time_by_quarter(
        &mut self,
        db: &mut Db,
        agent: Option<&str>,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let length = millis(QUARTER);
        let quarter = format!("(started_at - started_at % {length})");
        let sql = format!(
            "SELECT {quarter}, is_busy, CAST(SUM(ended_at - started_at) AS BIGINT), \
             CAST(SUM(CASE WHEN ended_at > {quarter} + {length} THEN ended_at - {quarter} - {length} ELSE 0 END) AS BIGINT) \
             FROM agent_interval WHERE started_at >= $1 AND started_at < $2 AND (is_busy = 1 OR status = 'available') \
             AND ($3 = '' OR agent = $3) GROUP BY 1, 2"
        );
        let args = args![part.start - QUARTER, part.end, agent.unwrap_or_default()];
        for (quarter, is_busy, whole_ms, later_ms) in
            db.all::<(Timestamp, bool, i64, i64)>(&sql, args).await?
        {
            for (quarter, ms) in [(quarter, whole_ms - later_ms), (quarter + QUARTER, later_ms)] {
                if ms > 0 && part.contains(&quarter) {
                    self.add(&quarter.to_string(), |sums| sums.add_time(is_busy, ms))?;
                }
            }
        }
        Ok(())
    }

    /// Reads one agent after the other from the index, because GROUP BY would sort all intervals.
    async fn add_time_by_agent(
        &mut self,
        db: &mut Db,
        agent: Option<&str>,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let sum = |condition: &str| {
            format!(
                "(SELECT CAST(COALESCE(SUM(CASE WHEN ended_at < $2 THEN ended_at ELSE $2 END \
                 - CASE WHEN started_at > $1 THEN started_at ELSE $1 END), 0) AS BIGINT) FROM agent_interval \
                 WHERE agent = name AND {condition} AND started_at >= $3 AND started_at < $2 AND ended_at > $1)"
            )
        };
        let sql = format!(
            "WITH RECURSIVE agents (name) AS (SELECT MIN(agent) FROM agent_interval UNION ALL \
             SELECT (SELECT MIN(agent) FROM agent_interval WHERE agent > name) FROM agents WHERE name IS NOT NULL) \
             SELECT name, {}, {} FROM agents WHERE name IS NOT NULL AND ($4 = '' OR name = $4)",
            sum("is_busy = 1"),
            sum("is_busy = 0 AND status = 'available'")
        );
        let args = args![part.start, part.end, part.start - QUARTER, agent.unwrap_or_default()];
        for (agent, busy_ms, free_ms) in db.all::<(String, i64, i64)>(&sql, args).await? {
            let add = |sums: &mut Sums| {
                sums.add_time(true, busy_ms);
                sums.add_time(false, free_ms);
            };
            match self.group == Group::Agent && busy_ms + free_ms > 0 {
                true => self.add(&agent, add)?,
                false => add(&mut self.all),
            }
        }
        Ok(())
    }
}
