//! The response and resolution times of conversations, from which all their figures come.
//!
//! A response runs from the oldest unanswered message, or the bot's handover, to a person's reply. A resolution
//! runs while the conversation is neither pending nor resolved. The rows outlast their conversation.

use anyhow::Result;
use desk_platform::ids::UserId;
use desk_platform::store::{Db, args, label};
use desk_platform::{Desk, Timestamp, millis, new_id, now};
use serde::Serialize;

use super::{Conversation, Row, labels};
use crate::hours::BusinessHours;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::conversations) enum Outcome {
    Answered,
    /// An agent made it pending or resolved it.
    NoReply,
    Abandoned,
    Resolved,
}

impl Conversation {
    async fn insert_timing(
        &self,
        db: &mut Db,
        kind: &str,
        at: Timestamp,
        due_at: Option<Timestamp>,
    ) -> Result<()> {
        // The figures are about customers.
        if self.is_forward {
            return Ok(());
        }
        let sql = format!(
            "INSERT INTO timing (conversation_id, id, kind, channel, medium, queue, agent, started_at, \
             counted_from, due_at, label_ids) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $8, $9, {})",
            labels::IDS
        );
        let Row { id, channel, kind: medium, queue, .. } = &self.row;
        let agent = self.owner().cloned();
        db.run(&sql, args![id, new_id(), kind, channel, medium, queue, &agent, at, due_at])
            .await
            .map(drop)
    }

    /// Does nothing while a response runs.
    pub(in crate::conversations) async fn start_response(
        &mut self,
        db: &mut Db,
        at: Timestamp,
    ) -> Result<()> {
        if self.waiting_since.is_some() {
            return Ok(());
        }
        let is_first = self.answered_at.is_none() && !self.has_first_response(db).await?;
        self.begin_response(db, if is_first { "first" } else { "next" }, at).await
    }

    pub(super) async fn has_first_response(&self, db: &mut Db) -> Result<bool> {
        let sql = "SELECT id FROM timing WHERE conversation_id = $1 AND kind = 'first'";
        db.exists(sql, args![&self.id]).await
    }

    pub(super) async fn begin_response(
        &mut self,
        db: &mut Db,
        kind: &str,
        at: Timestamp,
    ) -> Result<()> {
        let due_at = self.set_deadline(db, at).await?;
        self.insert_timing(db, kind, at, Some(due_at)).await
    }

    /// Changes the queue, whose calendar the deadline of the running response follows. A missed one stays missed.
    pub(in crate::conversations) async fn move_to(
        &mut self,
        db: &mut Db,
        queue: &str,
    ) -> Result<()> {
        let is_renewed = self.queue != queue && !self.is_overdue;
        queue.clone_into(&mut self.row.queue);
        let Some(since) = self.waiting_since.filter(|_| is_renewed) else { return Ok(()) };
        let due_at = self.set_deadline(db, since).await?;
        let sql = "UPDATE timing SET due_at = $2 WHERE conversation_id = $1 AND ended_at IS NULL AND kind <> 'resolution'";
        db.run(sql, args![&self.id, due_at]).await.map(drop)
    }

    async fn set_deadline(&mut self, db: &mut Db, at: Timestamp) -> Result<Timestamp> {
        let reply_time = self.policy(db).await?.reply_time();
        let hours = BusinessHours::of_queue(db, &self.queue).await?;
        let half_time = hours.add(at, reply_time / 2);
        let due_at = hours.add(half_time, reply_time / 2);
        self.row.release_at = Some(half_time);
        self.row.waiting_since = Some(at);
        self.row.due_at = Some(due_at);
        Ok(due_at)
    }

    /// Ends the running response, if there is one. It counts for the present or last owner.
    pub(in crate::conversations) async fn end_response(
        &mut self,
        db: &mut Db,
        outcome: Outcome,
        at: Timestamp,
    ) -> Result<()> {
        let agent = self.agent.clone().filter(|_| self.state != super::State::Waiting);
        self.end_response_of(db, outcome, at, agent.as_ref()).await
    }

    pub(in crate::conversations) async fn end_response_of(
        &mut self,
        db: &mut Db,
        outcome: Outcome,
        at: Timestamp,
        agent: Option<&UserId>,
    ) -> Result<()> {
        self.row.release_at = None;
        let Some(since) = self.row.waiting_since.take() else { return Ok(()) };
        self.row.due_at = None;
        self.row.is_overdue = false;
        let business = BusinessHours::of_queue(db, &self.queue).await?.between(since, at);
        let sql = "UPDATE timing SET ended_at = $2, outcome = $3, agent = $4, queue = $5, duration_ms = $6, \
            business_ms = $7, counted_from = NULL WHERE conversation_id = $1 AND ended_at IS NULL AND kind <> 'resolution'";
        let [duration_ms, business_ms] = [at.since(since), business].map(millis);
        let agent = agent.cloned();
        let values =
            args![&self.id, at, label(&outcome), &agent, &self.queue, duration_ms, business_ms];
        db.run(sql, values).await.map(drop)
    }

    /// Counts a response as answered at `at` if it was running at `dialed_at`, and has since ended without a reply.
    pub(in crate::conversations) async fn correct_no_reply(
        &self,
        db: &mut Db,
        dialed_at: Timestamp,
        at: Timestamp,
    ) -> Result<()> {
        let sql = "SELECT id, started_at FROM timing WHERE conversation_id = $1 AND outcome = $2 \
            AND started_at <= $3 AND ended_at >= $3";
        let ended: Option<(String, Timestamp)> =
            db.one(sql, args![&self.id, label(&Outcome::NoReply), dialed_at]).await?;
        let Some((id, since)) = ended else { return Ok(()) };
        let business = BusinessHours::of_queue(db, &self.queue).await?.between(since, at);
        let [duration_ms, business_ms] = [at.since(since), business].map(millis);
        let sql = "UPDATE timing SET ended_at = $2, outcome = $3, duration_ms = $4, business_ms = $5 WHERE id = $1";
        db.run(sql, args![id, at, label(&Outcome::Answered), duration_ms, business_ms])
            .await
            .map(drop)
    }

    /// Records that a web visitor has left without an answer.
    pub async fn abandon(&mut self, db: &mut Db) -> Result<()> {
        self.end_response(db, Outcome::Abandoned, now()).await
    }

    /// Starts the resolution, or continues it after a pause or a reopening.
    pub(in crate::conversations) async fn run_resolution(
        &self,
        db: &mut Db,
        at: Timestamp,
    ) -> Result<()> {
        let sql = "UPDATE timing SET counted_from = COALESCE(counted_from, $2), ended_at = NULL, outcome = NULL, \
            reopenings = reopenings + CASE WHEN ended_at IS NULL THEN 0 ELSE 1 END \
            WHERE conversation_id = $1 AND kind = 'resolution'";
        if self.queued_at.is_none() || db.run(sql, args![&self.id, at]).await? == 0 {
            self.insert_timing(db, "resolution", at, None).await?;
        }
        Ok(())
    }

    /// Pauses the resolution, or ends it if there is an outcome.
    pub(in crate::conversations) async fn stop_resolution(
        &self,
        db: &mut Db,
        outcome: Option<Outcome>,
        at: Timestamp,
    ) -> Result<()> {
        let sql = "SELECT id, counted_from FROM timing WHERE conversation_id = $1 AND kind = 'resolution' \
            AND ended_at IS NULL";
        let running: Option<(String, Option<Timestamp>)> = db.one(sql, args![&self.id]).await?;
        let Some((id, from)) = running else { return Ok(()) };
        let from = from.unwrap_or(at);
        let business = BusinessHours::of_queue(db, &self.queue).await?.between(from, at);
        let sql = "UPDATE timing SET ended_at = $2, outcome = $3, agent = $4, queue = $5, counted_from = NULL, \
            duration_ms = COALESCE(duration_ms, 0) + $6, business_ms = COALESCE(business_ms, 0) + $7 WHERE id = $1";
        let [duration_ms, business_ms] = [at.since(from), business].map(millis);
        let ended_at = outcome.map(|_| at);
        let values = args![
            id,
            ended_at,
            label(&outcome),
            &self.agent,
            &self.queue,
            duration_ms,
            business_ms
        ];
        db.run(sql, values).await.map(drop)
    }

    /// Makes what still runs count for the present queue and owner.
    pub(in crate::conversations) async fn update_running_timings(&self, db: &mut Db) -> Result<()> {
        let sql = "UPDATE timing SET queue = $2, agent = $3 WHERE conversation_id = $1 AND ended_at IS NULL";
        db.run(sql, args![&self.id, &self.queue, &self.owner().cloned()]).await.map(drop)
    }
}

/// Deletes what was still running when its conversation was deleted. It would count as overdue for good.
pub(in crate::conversations) async fn delete_orphans(desk: &Desk) -> Result<()> {
    let sql = "DELETE FROM timing WHERE conversation_id IS NULL AND ended_at IS NULL";
    desk.store.run(sql, args![]).await.map(drop)
}
