//! The changes of a conversation's status and owner. Each needs a locked conversation, and a `save` after it.
//!
//! The row holds the owner. A ticket at the router only finds an agent, or occupies an agent's capacity.

mod minor_calls;
pub mod outbound;
pub(super) mod owners;
pub mod presence;
pub(super) mod rating;
mod spam;

use std::time::Duration;

use anyhow::Result;
use desk_platform::events::publish;
use desk_platform::ids::UserId;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::Db;
use desk_platform::{DAY, Desk, Timestamp, now};

use super::events::{ConversationClosed, DeliveryFailed, OwnerChanged};
use super::message::activity::{Activity, Cause};
use super::message::{Content, Event, Kind, Message};
use super::model::timing::Outcome;
use super::{BOT, CloseReason, Conversation, ROUTER, State, Status, channel};
use crate::contacts::Person;
use crate::contacts::events::ContactOptedOut;
use crate::ids::CaseId;

/// The router's limit.
pub(super) const HEAD_START_MAX: Duration = DAY;

impl Conversation {
    /// Makes a person see it: its owner if it has one, and otherwise its queue.
    pub async fn hand_over(&mut self, desk: &Desk, db: &mut Db, event: Event) -> Result<()> {
        self.details.asking = None;
        let is_undelivered = event == Event::Undelivered;
        let cause = if is_undelivered { Cause::Undelivered } else { Cause::Flow };
        // A flow chooses the queue of a resolved thread.
        if is_undelivered || self.is_paused() {
            self.open_for_owner(desk, db, BOT, cause).await?;
        }
        if is_undelivered && let Some(agent) = self.owner().cloned() {
            // The customer still lacks a reply.
            self.start_response(db, now()).await?;
            publish(desk, db, DeliveryFailed { conversation_id: self.id.clone(), agent }).await?;
        }
        if matches!(self.state, State::Waiting | State::Active) {
            return Ok(());
        }
        self.enqueue(desk, db, None).await?;
        self.start_response(db, now()).await?;
        let queue = self.queue.clone();
        self.add_event(db, BOT, event, &queue).await
    }

    /// Chooses the queue of a handover.
    pub fn set_next_queue(&mut self, queue: &str) {
        if matches!(self.state, State::Bot | State::Closed) {
            queue.clone_into(&mut self.row.queue);
        }
    }

    /// Opens a closed conversation for the bot.
    pub fn give_to_bot(&mut self) {
        if self.state == State::Closed {
            self.row.state = State::Bot;
            self.row.closed_at = None;
        }
    }

    /// Opens a pending or snoozed conversation, or a resolved e-mail thread, for its owner. It leaves others alone.
    pub(super) async fn open_for_owner(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        cause: Cause,
    ) -> Result<()> {
        let Some(agent) = self.agent.clone() else { return Ok(()) };
        let is_thread = self.state == State::Closed && self.kind == channel::EMAIL;
        let reopens = is_thread && self.may_be_owned_by(desk, db, &agent).await?;
        if !reopens && !self.is_paused() {
            return Ok(());
        }
        self.begin_ticket(db, State::Active).await?;
        self.add_activity(db, author, Activity::Opened { cause }).await?;
        if self.kind != channel::EMAIL
            && !matches!(cause, Cause::User)
            && owners::is_absent(desk, db, &agent).await?
            && !self.policy(db).await?.keeps_owner()
        {
            self.release(desk, db).await?;
        }
        Ok(())
    }

    pub(super) async fn may_be_owned_by(
        &self,
        desk: &Desk,
        db: &mut Db,
        agent: &UserId,
    ) -> Result<bool> {
        let owners = owners::load(desk, db).await?;
        Ok(owners.get(agent).is_some_and(|rights| rights.sees_minors || !self.contact.is_minor))
    }

    /// Links a new e-mail conversation to the one that it answers, and gives it that one's owner.
    pub async fn continue_from(&mut self, desk: &Desk, db: &mut Db, chat: &Self) -> Result<()> {
        self.row.linked_id = Some(chat.id.clone());
        self.row.queue.clone_from(&chat.queue);
        let number = chat.number.unwrap_or_default();
        self.add_activity(db, BOT, Activity::Continued { number }).await?;
        match &chat.agent {
            Some(agent) if self.may_be_owned_by(desk, db, agent).await? => {
                self.transfer_to_agent(desk, db, ROUTER, agent).await
            }
            _ => self.enqueue(desk, db, None).await,
        }
    }

    pub(super) async fn enqueue(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        queue: Option<&str>,
    ) -> Result<()> {
        let person = Person::find(db, &self.contact_id).await?;
        let profile = person.map(|person| person.profile(&desk.keys)).transpose()?;
        let is_vip = profile.is_some_and(|profile| profile.is_vip);
        self.row.priority_s =
            if is_vip { Settings::load(db).await?.vip_priority_s.into() } else { 0 };
        if let Some(queue) = queue {
            self.move_to(db, queue).await?;
        }
        self.begin_ticket(db, State::Waiting).await
    }

    /// Makes it open, with a new ticket at the router.
    pub(super) async fn begin_ticket(&mut self, db: &mut Db, state: State) -> Result<()> {
        if self.row.close_reason.take() == Some(CloseReason::Spam) {
            self.set_blocked(db, false).await?;
        }
        let was_unattended = matches!(self.state, State::Bot | State::Closed);
        let was_stopped = was_unattended || self.status == Status::Pending;
        self.row.state = state;
        self.row.status = Status::Open;
        self.row.snoozed_until = None;
        self.row.transferred_by = None;
        self.row.ticket += 1;
        self.row.entered_at = now();
        self.row.closed_at = None;
        if was_stopped {
            self.run_resolution(db, now()).await?;
        }
        self.row.queued_at.get_or_insert(now());
        if was_unattended && self.details.is_unanswered {
            self.start_response(db, now()).await?;
        }
        Ok(())
    }

    /// A waiting conversation keeps its ticket, so that the router counts it as answered.
    pub(super) async fn transfer_to_agent(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        agent: &UserId,
    ) -> Result<()> {
        let from = self.owner().cloned();
        if from.as_ref() == Some(agent) {
            return Ok(());
        }
        self.details.asking = None;
        if self.state != State::Waiting {
            self.begin_ticket(db, State::Active).await?;
        }
        self.row.state = State::Active;
        self.row.assigned_at = Some(now());
        self.row.agent = Some(agent.clone());
        let is_transfer = self.kind != channel::EMAIL && ![ROUTER, BOT, agent].contains(&author);
        self.row.transferred_by = is_transfer.then(|| author.to_owned());
        self.add_event(db, author, Event::Assigned, agent).await?;
        self.announce_owner(desk, db, author, from).await
    }

    pub(super) async fn transfer_to_queue(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        queue: &str,
    ) -> Result<()> {
        let from = self.owner().cloned();
        self.details.asking = None;
        self.row.agent = None;
        self.enqueue(desk, db, Some(queue)).await?;
        self.add_event(db, author, Event::Queued, queue).await?;
        self.announce_owner(desk, db, author, from).await
    }

    /// Takes it from an owner who cannot answer. The customer's wait becomes its head start in the queue.
    pub(super) async fn release(&mut self, desk: &Desk, db: &mut Db) -> Result<()> {
        let from = self.owner().cloned();
        self.enqueue(desk, db, None).await?;
        self.add_head_start(self.waiting_since.unwrap_or_else(now));
        let content = Content {
            event: Some(Event::Queued),
            activity: from.clone().map(|agent| Activity::Released { agent }),
            ..Content::text(&self.queue)
        };
        self.add(db, &mut Message::new(Kind::Event, ROUTER, content)).await?;
        self.announce_owner(desk, db, ROUTER, from).await
    }

    pub(super) fn add_head_start(&mut self, since: Timestamp) {
        let seconds = self.priority_s + now().since(since).as_secs().cast_signed();
        self.row.priority_s = seconds.clamp(0, HEAD_START_MAX.as_secs().cast_signed());
    }

    pub(super) async fn announce_owner(
        &self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        from: Option<UserId>,
    ) -> Result<()> {
        self.update_running_timings(db).await?;
        let to = self.owner().cloned();
        if from == to {
            return Ok(());
        }
        let conversation_id = self.id.clone();
        publish(desk, db, OwnerChanged { conversation_id, author: author.to_owned(), from, to })
            .await
    }

    /// Also retires the ticket: a router would answer its repetition with its end, which closes the conversation.
    const fn pause(&mut self, status: Status) {
        self.row.status = status;
        self.row.ticket += 1;
    }

    /// Needs an owner, whose capacity it frees.
    pub(super) async fn set_pending(&mut self, db: &mut Db, author: &str) -> Result<()> {
        if self.status == Status::Pending {
            return Ok(());
        }
        self.pause(Status::Pending);
        self.row.snoozed_until = None;
        self.details.is_unanswered = false;
        self.end_response(db, Outcome::NoReply, now()).await?;
        self.stop_resolution(db, None, now()).await?;
        self.add_activity(db, author, Activity::Pending).await
    }

    /// Needs an owner, whose capacity it frees. A reply stays due.
    pub(super) async fn snooze(
        &mut self,
        db: &mut Db,
        author: &str,
        until: Timestamp,
        case: Option<(CaseId, i64)>,
    ) -> Result<()> {
        if self.status == Status::Pending {
            self.run_resolution(db, now()).await?;
        }
        self.pause(Status::Snoozed);
        self.row.snoozed_until = Some(until);
        let (id, case) = case.unzip();
        self.row.awaited_case_id = id;
        self.add_activity(db, author, Activity::Snoozed { until, case }).await
    }

    pub(super) async fn close(&mut self, desk: &Desk, db: &mut Db, author: &str) -> Result<()> {
        self.row.state = State::Closed;
        self.row.status = Status::Open;
        self.row.snoozed_until = None;
        self.row.closed_at = Some(now());
        self.details.is_unanswered = false;
        self.end_response(db, Outcome::NoReply, now()).await?;
        self.stop_resolution(db, Some(Outcome::Resolved), now()).await?;
        self.add_event(db, author, Event::Closed, "").await?;
        if let Some(code) = &self.disposition
            && Settings::load(db).await?.is_opt_out(code)
        {
            publish(desk, db, ContactOptedOut { contact_id: self.contact_id.clone() }).await?;
        }
        Box::pin(self.ask_for_rating(desk, db)).await?;
        let closed = ConversationClosed {
            author: author.to_owned(),
            conversation_id: self.id.clone(),
            contact_id: self.contact_id.clone(),
            agent: self.agent.clone(),
            disposition: self.disposition.clone(),
        };
        publish(desk, db, closed).await
    }

    pub async fn add_event(
        &mut self,
        db: &mut Db,
        author: &str,
        event: Event,
        text: &str,
    ) -> Result<()> {
        let content = Content { event: Some(event), text: text.to_owned(), ..Content::default() };
        self.add(db, &mut Message::new(Kind::Event, author, content)).await
    }

    pub(super) async fn add_activity(
        &mut self,
        db: &mut Db,
        author: &str,
        activity: Activity,
    ) -> Result<()> {
        let content = Content { activity: Some(activity), ..Content::default() };
        self.add(db, &mut Message::new(Kind::Event, author, content)).await
    }
}
