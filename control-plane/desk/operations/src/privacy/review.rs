//! Finds an erased person in the conversations of others. Bounces are erased, and other messages are listed for
//! review, because only a person can tell a quotation that must go from a namesake or from another's evidence.

use std::collections::BTreeSet;

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::error::Refusal;
use desk_platform::store::args;
use desk_records::contacts::{Person, emails};
use desk_records::conversations::Conversation;
use desk_records::conversations::mail::{erase_from_bounce, find_conversations, sender};
use desk_records::conversations::message::{Kind, Message};
use desk_records::ids::ConversationId;
use desk_records::search::{Trace, Traces};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MENTIONS_MAX: usize = 200;
/// A new bounce keeps no addresses but those of its mail's recipients. One that 0.4.0 has stored may have any.
const SELECT_FAILED: &str = "SELECT conversation_id FROM message \
    WHERE kind = 'outbound' AND status IN ('failed', 'unknown') ORDER BY id DESC LIMIT 2000";

/// What others have written that quotes or names the person.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ErasureReview")]
pub(super) struct Review {
    /// Up to 200, the most certain first.
    messages: Vec<Mention>,
    /// The bot's tests, its test questions and the articles' examples, as `test/NAME`, `question/LINE` and `article/NAME`.
    pub(super) documents: Vec<String>,
    /// False if there were too many, the search index was still being built, or the key of minors was missing.
    is_complete: bool,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ErasureMention")]
struct Mention {
    conversation_id: ConversationId,
    /// The one that users see.
    conversation_number: Option<i64>,
    message_id: String,
    found: Trace,
}

/// The people of one erasure.
pub(super) struct Subject<'a> {
    desk: &'a Desk,
    people: &'a [Person],
    /// Of the addresses whose mail they get.
    hashes: &'a [String],
}

/// Returns `None` if it is gone, or a minor's on an instance without their key.
async fn read(desk: &Desk, id: &ConversationId) -> Result<Option<(Conversation, Vec<Message>)>> {
    let mut db = desk.store.read().await?;
    let found = match Conversation::find(desk, &mut db, id).await {
        Err(error) if error.is::<Refusal>() => None,
        found => found?,
    };
    let Some(conversation) = found else { return Ok(None) };
    let messages = conversation.messages(&mut db, (i64::MAX, ""), i64::MAX).await?;
    Ok(Some((conversation, messages)))
}

impl<'a> Subject<'a> {
    pub(super) const fn new(desk: &'a Desk, people: &'a [Person], hashes: &'a [String]) -> Self {
        Self { desk, people, hashes }
    }

    fn owns(&self, conversation: &Conversation) -> bool {
        self.people.iter().any(|person| person.member(&conversation.contact_id).is_some())
    }

    fn has_written(&self, conversation: &Conversation, message: &Message) -> bool {
        let is_own = |address| self.hashes.contains(&emails::hash(&self.desk.keys, address));
        let is_participant = message.content.mail.as_ref().is_some_and(|it| it.is_participant);
        sender(message).is_some_and(is_own)
            || (message.kind == Kind::Inbound && !is_participant && self.owns(conversation))
    }

    pub(super) async fn collect_traces(&self) -> Result<Traces> {
        let desk = self.desk;
        let mut traces = Traces::default();
        let mut ids = find_conversations(&mut desk.store.read().await?, self.hashes).await?;
        for person in self.people {
            for member in person.members() {
                // An instance without the key of minors can still repeat an erasure.
                let Ok(profile) = member.profile(&desk.keys) else { continue };
                traces.add_name(&profile.name);
                profile.emails.iter().for_each(|address| traces.add_address(address));
                let former = member.former_phones(&desk.keys)?;
                profile.phones.iter().chain(&former).for_each(|phone| traces.add_number(phone));
            }
            let sql = "SELECT id FROM conversation WHERE contact_id";
            ids.extend(person.select::<ConversationId>(desk, sql).await?);
        }
        for id in BTreeSet::from_iter(ids).into_iter().rev() {
            if traces.is_full() {
                break;
            }
            let Some((conversation, messages)) = read(desk, &id).await? else { continue };
            let mut answered = "";
            for message in &messages {
                if self.has_written(&conversation, message) {
                    traces.add_text(&message.content.text, answered);
                } else if matches!(message.kind, Kind::Inbound | Kind::Outbound) {
                    answered = &message.content.text;
                }
            }
        }
        Ok(traces)
    }

    /// Also returns the conversations whose bounces name one of the addresses.
    pub(super) async fn search(
        &self,
        traces: &mut Traces,
    ) -> Result<(Review, Vec<ConversationId>)> {
        let desk = self.desk;
        let (mut ids, is_complete) = traces.find_candidates(desk).await?;
        if !self.hashes.is_empty() {
            ids.extend(desk.store.all::<String>(SELECT_FAILED, args![]).await?);
        }
        let mut mentions = Vec::new();
        let mut bounced = BTreeSet::new();
        for id in ids.into_iter().map(ConversationId::from) {
            let found = read(desk, &id).await?.filter(|(conversation, _)| !self.owns(conversation));
            let Some((conversation, mut messages)) = found else { continue };
            messages.retain(|it| it.kind != Kind::Event && !self.has_written(&conversation, it));
            let mut subject = Some(&conversation.details.subject);
            for Message { id: message_id, mut content, .. } in messages {
                if erase_from_bounce(&desk.keys, &mut content, self.hashes) {
                    bounced.insert(id.clone());
                }
                let files = content.attachments.iter().map(|file| &file.name);
                let original = content.original.as_ref().map(|it| &it.text);
                let subject = subject.take().filter(|_| !content.is_deleted);
                let texts = [&content.text].into_iter().chain(original).chain(files).chain(subject);
                let texts = texts.chain(content.mail.iter().flat_map(|headers| &headers.subject));
                mentions.extend(texts.filter_map(|text| traces.find(text)).min().map(|found| {
                    Mention {
                        conversation_id: id.clone(),
                        conversation_number: conversation.number,
                        message_id,
                        found,
                    }
                }));
            }
        }
        mentions.sort_by_key(|mention| mention.found);
        let is_complete = is_complete && mentions.len() <= MENTIONS_MAX;
        mentions.truncate(MENTIONS_MAX);
        let review = Review { messages: mentions, documents: Vec::new(), is_complete };
        Ok((review, Vec::from_iter(bounced)))
    }
}
