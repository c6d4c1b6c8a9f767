//! Conversations as the API shows them.

pub(crate) mod message;

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::Timestamp;
use desk_platform::error::{forbidden, not_found};
use desk_platform::http::Context;
use desk_platform::ids::UserId;
use desk_platform::store::{Cell, Db, args, placeholders};
use schemars::JsonSchema;
use serde::Serialize;

use super::{CloseReason, Conversation, Priority, Row, Sentiment, State, Status, labels};
use crate::confinement::Record;
use crate::contacts::{Contact, Person};
use crate::ids::{CaseId, ContactId, ConversationId};

#[derive(Serialize, JsonSchema)]
pub struct ConversationView {
    pub id: ConversationId,
    contact_id: ContactId,
    /// Of the contact, or else the sender's address. Empty for an anonymous visitor.
    name: String,
    channel: String,
    /// The kind of the channel, such as `email`.
    medium: String,
    /// The sender's number or e-mail address, if the channel has one.
    address: Option<String>,
    /// The channel vouches for the sender of the last message.
    is_verified: bool,
    state: State,
    queue: String,
    /// The present agent, or else the last one.
    agent: Option<UserId>,
    language: Option<String>,
    subject: String,
    pub(crate) preview: String,
    is_unanswered: bool,
    /// The number of the customer's messages.
    pub received: i64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    disposition: Option<String>,
    /// From 100001. It can be null for a while after an upgrade from 0.3.0, or a restore of its backup.
    number: Option<i64>,
    status: Status,
    snoozed_until: Option<Timestamp>,
    priority: Priority,
    /// The ids of its labels.
    labels: Vec<String>,
    /// Since when the customer has waited for a person's reply.
    waiting_since: Option<Timestamp>,
    /// `waiting_since` less the head start of its priority. The inbox sorts by it.
    ranked_since: Option<i64>,
    due_at: Option<Timestamp>,
    /// The conversation that it continues, or that it has forwarded.
    linked_id: Option<ConversationId>,
    /// It is with the third party at `address`, and not with the customer.
    is_forward: bool,
    close_reason: Option<CloseReason>,
    /// The case whose resolution ends its snooze.
    awaited_case_id: Option<CaseId>,
    /// The start of the customer's first message.
    question: String,
    /// Who has passed this open chat to its owner. Null once the owner has replied.
    transferred_by: Option<String>,
    /// The length of the last voicemail.
    voicemail_s: Option<u32>,
    /// Null unless a model has judged the customer's words.
    sentiment: Option<Sentiment>,
}

impl Conversation {
    /// An outsourced agent may read only those that are or were assigned to that agent, and a confined agent
    /// also those of their queues.
    pub fn is_readable(&self, cx: &Context) -> bool {
        let is_own = cx.principal.is(self.agent.as_ref());
        let is_shared = !cx.principal.is_outsourced() && cx.principal.sees_queue(&self.queue);
        (is_own || is_shared) && self.contact.is_readable(&cx.principal)
    }

    pub fn check_readable(found: Option<Self>, cx: &Context) -> Result<Self> {
        let found = found.ok_or_else(|| not_found("conversation"))?;
        anyhow::ensure!(found.is_readable(cx), forbidden("this conversation is not yours to read"));
        Ok(found)
    }

    /// Finds a conversation that the caller may read.
    pub(crate) async fn find_with_view(
        cx: &Context,
        db: &mut Db,
        id: &ConversationId,
    ) -> Result<(Self, ConversationView)> {
        let absent = || not_found("conversation");
        let row = db.one("SELECT * FROM conversation WHERE id = $1", args![id]).await?;
        let row: Row = row.ok_or_else(absent)?;
        let person = Person::find(db, &row.contact_id).await?.ok_or_else(absent)?;
        let contact = person.member(&row.contact_id).ok_or_else(absent)?.clone();
        let found = Self::check_readable(Some(Self::open(cx, row, contact)?), cx)?;
        let mut labels = labels::of_conversations(db, std::slice::from_ref(id)).await?;
        let mut view = found.view_with(cx, person, labels.remove(id).unwrap_or_default())?;
        hide_links(cx, db, std::slice::from_mut(&mut view)).await?;
        Ok((found, view))
    }

    fn view_with(
        &self,
        cx: &Context,
        person: Person,
        labels: Vec<String>,
    ) -> Result<ConversationView> {
        let sender = &self.details.sender;
        let address = sender.phone.clone().or_else(|| sender.email.clone());
        let address = address.filter(|_| !cx.principal.is_outsourced());
        let name = match cx.principal.is_outsourced() {
            true => cx.keys.pseudonym(&person.root.id),
            false => person.profile(&cx.keys)?.name,
        };
        Ok(ConversationView {
            id: self.id.clone(),
            contact_id: person.root.id,
            name: if name.is_empty() { address.clone().unwrap_or_default() } else { name },
            channel: self.channel.clone(),
            medium: self.kind.clone(),
            address,
            is_verified: sender.is_verified,
            state: self.state,
            queue: self.queue.clone(),
            agent: self.agent.clone(),
            language: self.language.clone(),
            subject: self.details.subject.clone(),
            preview: self.details.preview.clone(),
            is_unanswered: self.details.is_unanswered,
            received: self.received,
            created_at: self.created_at,
            updated_at: self.updated_at,
            disposition: self.disposition.clone(),
            number: self.number,
            status: self.status(),
            snoozed_until: self.snoozed_until,
            priority: self.priority(),
            labels,
            waiting_since: self.waiting_since,
            ranked_since: self.waiting_since.map(|_| self.rank()),
            due_at: self.due_at,
            linked_id: self.linked_id.clone(),
            is_forward: self.is_forward,
            close_reason: self.close_reason.filter(|_| self.state == State::Closed),
            awaited_case_id: self.awaited_case(),
            question: self.details.question.clone(),
            transferred_by: self.transferred_by().map(str::to_owned),
            voicemail_s: self.details.voicemail_s,
            sentiment: self.sentiment,
        })
    }
}

/// Removes the links to conversations that the caller may not read.
async fn hide_links(cx: &Context, db: &mut Db, views: &mut [ConversationView]) -> Result<()> {
    let ids = Vec::from_iter(views.iter().filter_map(|view| view.linked_id.as_deref()));
    let readable = Record::Conversation.select_readable(cx, db, &ids).await?;
    for view in views {
        view.linked_id.take_if(|id| !readable.contains(&id.to_string()));
    }
    Ok(())
}

/// Keeps the order of the ids, and leaves out those that the caller may not read.
pub async fn views(
    cx: &Context,
    db: &mut Db,
    ids: &[ConversationId],
) -> Result<Vec<ConversationView>> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let marks = placeholders(1, ids.len());
    let values = || ids.iter().map(Cell::from).collect();
    let rows: Vec<Row> =
        db.all(&format!("SELECT * FROM conversation WHERE id IN ({marks})"), values()).await?;
    let of_rows = format!("SELECT contact_id FROM conversation WHERE id IN ({marks})");
    let contacts = Contact::select(db, &of_rows, values()).await?;
    let mut labels = labels::of_conversations(db, ids).await?;
    let mut rows = BTreeMap::from_iter(rows.into_iter().map(|row| (row.id.clone(), row)));
    let mut views = Vec::new();
    for row in ids.iter().filter_map(|id| rows.remove(id)) {
        let contact = contacts.iter().find(|(contact, _)| contact.id == row.contact_id);
        // This instance may lack the key of minors.
        let Some((contact, is_alone)) =
            contact.filter(|(it, _)| cx.keys.of_class(it.is_minor).is_ok())
        else {
            continue;
        };
        let conversation = Conversation::open(cx, row, contact.clone())?;
        let person = Person::of_selected(db, contact.clone(), *is_alone).await?;
        if let Some(person) = person.filter(|_| conversation.is_readable(cx)) {
            let labels = labels.remove(&conversation.id).unwrap_or_default();
            views.push(conversation.view_with(cx, person, labels)?);
        }
    }
    hide_links(cx, db, &mut views).await.map(|()| views)
}
