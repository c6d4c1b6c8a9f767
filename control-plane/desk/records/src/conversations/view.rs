//! Conversations as the API shows them.

use anyhow::Result;
use desk_platform::Timestamp;
use desk_platform::error::{forbidden, not_found};
use desk_platform::http::Context;
use desk_platform::ids::UserId;
use desk_platform::store::Db;
use schemars::JsonSchema;
use serde::Serialize;

use super::{Conversation, State};
use crate::contacts::Person;
use crate::ids::{ContactId, ConversationId};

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
    preview: String,
    is_unanswered: bool,
    /// The number of the customer's messages.
    received: i64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    disposition: Option<String>,
}

impl Conversation {
    /// An outsourced agent may read only those that are or were assigned to that agent.
    pub fn is_readable(&self, cx: &Context) -> bool {
        let is_own = cx.principal.is(self.agent.as_ref());
        (is_own || !cx.principal.is_outsourced()) && self.contact.is_readable(&cx.principal)
    }

    pub fn check_readable(found: Option<Self>, cx: &Context) -> Result<Self> {
        let found = found.ok_or_else(|| not_found("conversation"))?;
        anyhow::ensure!(found.is_readable(cx), forbidden("this conversation is not yours to read"));
        Ok(found)
    }

    pub async fn view(&self, cx: &Context, db: &mut Db) -> Result<ConversationView> {
        let person =
            Person::of(db, self.contact.clone()).await?.ok_or_else(|| not_found("contact"))?;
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
        })
    }
}

/// Leaves out those that the caller may not read.
pub(crate) async fn views(
    cx: &Context,
    db: &mut Db,
    ids: &[ConversationId],
) -> Result<Vec<ConversationView>> {
    let mut views = Vec::new();
    for id in ids {
        match Conversation::find(cx, db, id).await {
            Ok(Some(found)) if found.is_readable(cx) => views.push(found.view(cx, db).await?),
            // This instance lacks the key of minors.
            Err(error) if error.is::<desk_platform::error::Refusal>() => {}
            other => drop(other?),
        }
    }
    Ok(views)
}
