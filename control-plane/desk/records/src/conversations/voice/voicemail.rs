//! Voicemail as a conversation. A caller has one open conversation in each queue.

use anyhow::Result;
use desk_platform::events::publish;
use desk_platform::language::read_tag;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, now};

use crate::contacts::Contact;
use crate::conversations::channel::{Sender, VOICEMAIL};
use crate::conversations::events::MessageReceived;
use crate::conversations::message::activity::Cause;
use crate::conversations::message::attachments::Attachment;
use crate::conversations::message::{Content, Kind, Message};
use crate::conversations::model::Origin;
use crate::conversations::{Conversation, State, thread_hash};
use crate::ids::CallId;

/// No document can have this name, so no channel can send a reply.
const CHANNEL: &str = ".voicemail";

pub struct Voicemail {
    pub provider_id: String,
    pub call_id: CallId,
    /// `None` if the caller has withheld it.
    pub number: Option<String>,
    pub queue: String,
    /// Already stored.
    pub sound: Attachment,
}

/// Adds it to the open conversation of a locked contact, or to a new one.
pub async fn add(desk: &Desk, db: &mut Db, contact: Contact, voicemail: Voicemail) -> Result<()> {
    let Voicemail { provider_id, call_id, number, queue, sound } = voicemail;
    let mut conversation = find_or_create(desk, db, contact, queue).await?;
    let sql = "SELECT language FROM ticket WHERE call_id = $1 AND language IS NOT NULL ORDER BY entered_at DESC";
    if let Some(chosen) = db.one::<String>(sql, args![&call_id]).await? {
        conversation.row.language = conversation.row.language.take().or_else(|| read_tag(&chosen));
    }
    conversation.details.voicemail_s = sound.duration_s;
    let content = Content { call_id: Some(call_id), ..Content::file("", sound) };
    let mut message = Message::new(Kind::Inbound, "", content);
    message.provider_id = Some(provider_id);
    message.position = conversation.position.max(now().as_millis() * 1_000);
    let address = number.clone().unwrap_or_default();
    conversation.details.sender = Sender { address, phone: number, ..Sender::default() };
    conversation.details.is_unanswered = true;
    conversation.row.received += 1;
    conversation.row.received_at = Some(now());
    conversation.set_question(&message.content);
    conversation.add(db, &mut message).await?;
    conversation.open_for_owner(desk, db, "", Cause::Message).await?;
    if conversation.state == State::Closed {
        conversation.enqueue(desk, db, None).await?;
    }
    conversation.start_response(db, now()).await?;
    let received = MessageReceived {
        message_id: message.id,
        conversation_id: conversation.id.clone(),
        contact_id: conversation.contact_id.clone(),
    };
    publish(desk, db, received).await?;
    conversation.save(db).await?;
    conversation.contact.touch(db).await?;
    publish(desk, db, conversation.describe_filing(Content::default(), true)).await
}

async fn find_or_create(
    desk: &Desk,
    db: &mut Db,
    contact: Contact,
    queue: String,
) -> Result<Conversation> {
    let thread = thread_hash(desk, CHANNEL, &contact.id, &queue);
    let latest = Conversation::lock_thread(desk, db, &thread, &[]).await?;
    if let Some(open) = latest.filter(|latest| latest.state != State::Closed) {
        return Ok(open);
    }
    let origin = Origin { channel: CHANNEL.into(), kind: VOICEMAIL.into(), thread, queue };
    Conversation::create_from(desk, db, contact, origin).await
}
