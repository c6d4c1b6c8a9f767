//! Adds up the responses and resolutions of conversations.

use std::ops::Range;

use anyhow::Result;
use desk_platform::store::Db;
use desk_platform::{Timestamp, now};

use super::Selection;
use super::figures::{DurationSums, FirstResponseSums};
use super::first_contact;
use super::source::{CONVERSATION_HANDLE_MS, Source};
use super::sums::{Totals, key};

/// Whether another agent has gone on with the conversation of the first response `t`.
const IS_TRANSFERRED: &str = "EXISTS (SELECT 1 FROM timing AS later \
    WHERE later.conversation_id = t.conversation_id AND later.agent <> t.agent)";

/// Returns the aggregate that lists durations in seconds. Grouping by them would return almost one row for each.
fn list_seconds(duration_ms: &str) -> String {
    format!("STRING_AGG(CAST((COALESCE({duration_ms}, 0) + 500) / 1000 AS TEXT), ' ')")
}

impl Totals {
    pub(super) async fn add_first_responses(
        &mut self,
        db: &mut Db,
        selection: &Selection,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let (condition, mut args) = selection.condition(Source::FirstResponses, part);
        args.push(now().into());
        let sql = format!(
            "WITH selected AS MATERIALIZED (SELECT {} AS key, t.result, {} AS wait_ms, {CONVERSATION_HANDLE_MS} AS handle_ms, \
             COALESCE(t.ended_at, ${}) > t.due_at AS is_late, {IS_TRANSFERRED} AS is_transferred \
             FROM {} WHERE {condition}) \
             SELECT key, result, COUNT(*) AS conversations, COUNT(*) FILTER (WHERE is_late) AS late, \
             COUNT(*) FILTER (WHERE is_transferred) AS transfers, CAST(COALESCE(SUM(wait_ms), 0) AS BIGINT) AS wait_ms, \
             {} AS seconds, \
             COUNT(handle_ms) AS handled, CAST(COALESCE(SUM(handle_ms), 0) AS BIGINT) AS handle_ms FROM selected GROUP BY 1, 2",
            key(selection.group, Source::FirstResponses),
            selection.hours.duration_ms(),
            args.len(),
            Source::FirstResponses.table(),
            list_seconds("wait_ms")
        );
        for responses in db.all::<FirstResponseSums>(&sql, args).await? {
            self.add(&responses.key, |sums| sums.add_first_responses(&responses))?;
        }
        Ok(())
    }

    /// Adds how long the next responses or the resolutions have taken.
    pub(super) async fn add_durations(
        &mut self,
        db: &mut Db,
        selection: &Selection,
        source: Source,
        part: &Range<Timestamp>,
    ) -> Result<()> {
        let (condition, args) = selection.condition(source, part);
        let first_contact = match source {
            Source::Resolutions => first_contact::of_resolution(),
            _ => "CAST(0 AS BIGINT)".to_owned(),
        };
        let sql = format!(
            "SELECT {} AS key, {first_contact} AS first_contact, {} AS seconds, \
             COUNT(*) FILTER (WHERE t.reopenings > 0) AS reopened, COUNT(t.score) AS surveys, \
             COUNT(*) FILTER (WHERE t.score >= 4) AS satisfied \
             FROM {} WHERE {condition} AND t.result IN ('answered', 'resolved') GROUP BY 1, 2",
            key(selection.group, source),
            list_seconds(selection.hours.duration_ms()),
            source.table()
        );
        for durations in db.all::<DurationSums>(&sql, args).await? {
            self.add(&durations.key, |sums| match source {
                Source::Resolutions => sums.add_resolutions(&durations),
                _ => sums.add_next_responses(&durations),
            })?;
        }
        Ok(())
    }
}
