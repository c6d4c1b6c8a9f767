//! The API of messages and their attachments.

use anyhow::{Result, ensure};
use desk_platform::engines::translation::translate;
use desk_platform::error::{check_line, conflict, invalid, not_found, read_language};
use desk_platform::events::publish;
use desk_platform::http::{Api, Context, Done, Download, Empty, Id, Upload};
use desk_platform::ids::UserId;
use desk_platform::packs::Packs;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{audit, now, redaction};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{lock_own, lock_readable};
use crate::conversations::change::{Actions, Change, new_message};
use crate::conversations::channel::{CALL, CHAT, Channel, EMAIL, VOICEMAIL};
use crate::conversations::events::{ConversationAnswered, MessageSent};
use crate::conversations::lifecycle::outbound;
use crate::conversations::mail::{self, Recipients};
use crate::conversations::message::attachments::{self, Attachment};
use crate::conversations::message::{Content, Kind, Message, Status, TemplateUse, Translation};
use crate::conversations::model::timing::Outcome;
use crate::conversations::{Conversation, State};
use crate::ids::ConversationId;

pub(super) const TEXT_CHARS_MAX: usize = 10_000;
const ATTACHMENTS_MAX: usize = 10;
const TRANSLATIONS_MAX: usize = 10;

pub(super) fn routes(api: &mut Api) {
    use Scope::{Contacts, Conversations};
    api.route(
        "POST /v1/conversations/{id}/messages",
        Conversations,
        "Send a message, or add a note",
        send,
    );
    api.route(
        "POST /v1/conversations/{id}/attachments",
        Conversations,
        "Upload a file of up to 25 MiB for the next message",
        upload,
    );
    api.route(
        "POST /v1/messages/{id}/retry",
        Conversations,
        "Send a failed or unknown message again, an e-mail only to those who have not got it",
        retry,
    );
    api.route(
        "POST /v1/messages/{id}/withdrawal",
        Conversations,
        "Withdraw a reply in a web chat, which makes it a note",
        super::withdrawal::withdraw,
    );
    api.route(
        "DELETE /v1/messages/{id}",
        Conversations,
        "Delete a note of a conversation",
        super::note::delete,
    );
    api.route(
        "POST /v1/messages/{id}/translations",
        Conversations,
        "Add a translation to a message",
        add_translation,
    );
    api.audited("attachment.download").route(
        "GET /v1/messages/{id}/attachments/{index}",
        Contacts,
        "Download an attachment",
        download,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Languages {
    from: String,
    to: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    #[serde(default)]
    text: String,
    /// The ids of uploads.
    #[serde(default)]
    attachments: Vec<String>,
    /// In place of text and attachments.
    template: Option<TemplateUse>,
    /// Sends a translation, and keeps `text` as its original.
    translate: Option<Languages>,
    /// Only staff see a note.
    #[serde(default)]
    is_note: bool,
    /// Any text that the client has chosen. For a day, a message with the same one is not sent again.
    draft_id: Option<String>,
    /// Only of an e-mail. Default: the conversation's `mail.recipients`.
    recipients: Option<Recipients>,
    /// The ids of the users whom a note names. Each must be able to read the conversation.
    #[serde(default)]
    mentions: Vec<UserId>,
    /// The id of the newest message that the author has seen. A reply is refused after a later one of the
    /// customer or of a colleague.
    last_seen: Option<String>,
    /// Applied together with the message.
    change: Option<Change>,
    /// Those of a macro, in place of `change`.
    actions: Option<Actions>,
}

impl NewMessage {
    fn check(&self) -> Result<()> {
        let Self { text, attachments, template, translate, is_note, .. } = self;
        let is_text = text.chars().count() <= TEXT_CHARS_MAX && !text.contains('\0');
        ensure!(is_text, invalid("text", format!("must have at most {TEXT_CHARS_MAX} characters")));
        ensure!(
            attachments.len() <= ATTACHMENTS_MAX,
            invalid("attachments", format!("has more than {ATTACHMENTS_MAX} files"))
        );
        let is_empty = text.trim().is_empty() && attachments.is_empty();
        ensure!(!is_empty || template.is_some(), invalid("text", "is empty"));
        ensure!(
            self.change.is_none() || self.actions.is_none(),
            invalid("actions", "excludes change")
        );
        let is_alone = is_empty && translate.is_none() && !is_note;
        ensure!(*is_note || self.mentions.is_empty(), invalid("mentions", "is only for a note"));
        ensure!(template.is_none() || is_alone, invalid("template", "excludes all other fields"));
        Ok(())
    }

    async fn read_text(&self, cx: &Context, packs: &Packs) -> Result<Content> {
        // An agent may have to send a new password, but never a card number.
        let text = &match self.is_note {
            true => redaction::text::mask(self.text.trim(), packs),
            false => redaction::text::mask_cards(self.text.trim()),
        };
        let Some(Languages { from, to }) = self.translate.as_ref().filter(|_| !text.is_empty())
        else {
            return Ok(Content::text(text));
        };
        let from = read_language("translate.from", from)?;
        let translated =
            translate(cx, text, Some(&from), &read_language("translate.to", to)?).await?;
        let original = Translation { language: from, text: text.to_owned() };
        Ok(Content { original: Some(original), ..Content::text(translated) })
    }
}

async fn find_channel(cx: &Context, db: &mut Db, conversation: &Conversation) -> Result<Channel> {
    ensure!(
        ![VOICEMAIL, CALL].contains(&conversation.kind.as_str()),
        conflict(
            "NO_CHANNEL",
            "a call or a voicemail takes no written reply",
            "call the customer back"
        )
    );
    let channel = Channel::find(cx, db, &conversation.channel).await?;
    channel.ok_or_else(|| conflict("NO_CHANNEL", "its channel was deleted", "use another channel"))
}

impl Conversation {
    async fn check_seen(&self, cx: &Context, db: &mut Db, last_seen: Option<&str>) -> Result<()> {
        let Some(seen) = last_seen else { return Ok(()) };
        let sql = "SELECT kind FROM message WHERE conversation_id = $1 AND kind IN ('inbound', 'outbound') \
            AND author NOT IN ('bot', $3) AND (position, id) > \
            (COALESCE((SELECT position FROM message WHERE id = $2 AND conversation_id = $1), -1), $2) LIMIT 1";
        match db.one(sql, args![&self.id, seen, &cx.principal.id]).await? {
            None => Ok(()),
            Some((Kind::Inbound,)) => Err(new_message("the customer has just written again")),
            Some(_) => Err(new_message("a colleague has just replied")),
        }
    }

    /// An agent who replies in a conversation that nobody has takes it.
    async fn record_answer(&mut self, cx: &Context, db: &mut Db) -> Result<()> {
        self.check_latest(db).await?;
        let user = cx.principal.user.as_ref().map(|user| &user.id);
        if let Some(agent) =
            user.filter(|_| self.state != State::Active && cx.principal.has(Scope::Phone))
        {
            self.transfer_to_agent(cx, db, &cx.principal.id, agent).await?;
        }
        self.row.answered_at.get_or_insert(now());
        if cx.principal.is(self.owner()) {
            self.row.transferred_by = None;
        }
        self.end_response_of(db, Outcome::Answered, now(), user).await?;
        publish(cx, db, ConversationAnswered { conversation_id: self.id.clone() }).await
    }
}

async fn find_uploads(
    cx: &Context,
    db: &mut Db,
    id: &ConversationId,
    uploads: &[String],
) -> Result<Vec<Attachment>> {
    let mut files = Vec::new();
    for upload in uploads {
        files.push(attachments::find_upload(cx, db, id, upload).await?);
    }
    let size: usize = files.iter().map(|file| file.size).sum();
    ensure!(
        size <= attachments::BYTES_MAX,
        invalid("attachments", "have more than 25 MiB together")
    );
    Ok(files)
}

/// Returns the message that a draft has become.
async fn find_sent(db: &mut Db, draft: &str) -> Result<Option<String>> {
    db.one("SELECT request FROM idempotency WHERE id = $1", args![draft]).await
}

async fn send(cx: Context, Id { id }: Id<ConversationId>, mut input: NewMessage) -> Result<Done> {
    input.check()?;
    if let Some(actions) = &mut input.actions {
        actions.remove_missing(&cx, &mut cx.store.read().await?).await?;
    }
    input.change = input.change.or(input.actions.as_ref().map(Actions::to_change));
    if let Some(change) = &mut input.change {
        change.find_original(&cx).await?;
    }
    let packs = Packs::current(&cx).await?;
    let mut content = input.read_text(&cx, &packs).await?;
    let mut db = cx.store.write().await?;
    let mut conversation = lock_readable(&cx, &mut db, &id).await?;
    // Unlike an Idempotency-Key, it commits with the message, so the outcome of a repetition is never unknown.
    let draft =
        input.draft_id.as_ref().map(|draft| cx.keys.hash("draft", &format!("{id} {draft}")));
    if let Some(draft) = &draft
        && let Some(id) = find_sent(&mut db, draft).await?
    {
        return db.confirm_earlier().await.map(|()| Done { id });
    }
    if let Some(change) = &input.change {
        conversation.check_change(change)?;
    }
    content.attachments = find_uploads(&cx, &mut db, &id, &input.attachments).await?;
    let message = if input.is_note {
        content.mentions.clone_from(&input.mentions);
        let mut note = Message::new(Kind::Note, &cx.principal.id, content);
        conversation.add(&mut db, &mut note).await?;
        note.id
    } else {
        conversation.check_own(&cx)?;
        conversation.check_seen(&cx, &mut db, input.last_seen.as_deref()).await?;
        let channel = find_channel(&cx, &mut db, &conversation).await?;
        if let Some(template) = input.template {
            content.text = channel.template(&mut db, &template).await?.render(&template.values)?;
            content.template = Some(template);
        }
        conversation.check_sendable(&cx, &mut db, &channel, &content).await?;
        conversation.admit_sms(&cx, &mut db, &channel, &content).await?;
        conversation.check_message_phrases(&mut db, &packs, &content).await?;
        mail::prepare_reply(&cx, &mut db, &conversation, &channel, input.recipients, &mut content)
            .await?;
        Box::pin(conversation.record_answer(&cx, &mut db)).await?;
        conversation.send(&cx, &mut db, &channel, &cx.principal.id, content).await?
    };
    if let Some(draft) = draft {
        let sql = "INSERT INTO idempotency (id, request, created_at) VALUES ($1, $2, $3)";
        db.run(sql, args![draft, &message, now()]).await?;
    }
    let is_closing =
        input.change.as_ref().is_some_and(|change| change.status == Some(super::Status::Resolved));
    if let Some(change) = input.change {
        Box::pin(conversation.apply(&cx, &mut db, change)).await?;
    }
    if is_closing {
        audit::add(&mut db, &cx.principal.id, "conversation.close", &id).await?;
    }
    conversation.save(&mut db).await?;
    conversation.contact.touch(&mut db).await?;
    let sent = MessageSent {
        conversation_id: id.clone(),
        message_id: message.clone(),
        author: cx.principal.id.clone(),
        is_note: input.is_note,
        mentions: input.mentions,
    };
    publish(&cx, &mut db, sent).await?;
    cx.commit(db, if input.is_note { "conversation.note" } else { "message.send" }, &id).await?;
    Ok(Done { id: message })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FileName {
    id: ConversationId,
    name: String,
}

async fn upload(
    cx: Context,
    FileName { id, name }: FileName,
    Upload(bytes): Upload<25>,
) -> Result<Done> {
    check_line("name", &name, 200)?;
    ensure!(!bytes.is_empty(), invalid("", "the file is empty"));
    Conversation::check_readable(
        Conversation::find(&cx, &mut cx.store.read().await?, &id).await?,
        &cx,
    )?;
    let media_type = cx.headers.get("content-type").and_then(|value| value.to_str().ok());
    let file = Attachment::new(
        &redaction::text::mask_cards_in_field(&name),
        media_type.unwrap_or_default(),
        bytes,
    );
    Ok(Done { id: attachments::upload(&cx, &id, file).await? })
}

async fn retry(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let packs = Packs::current(&cx).await?;
    let mut db = cx.store.write().await?;
    let (conversation, mut message) =
        Message::lock(&cx, &mut db, &id).await?.ok_or_else(|| not_found("message"))?;
    let mut conversation = lock_own(&cx, &mut db, &conversation.id).await?;
    let is_for_customer = matches!(message.status, Status::Failed | Status::Unknown);
    let has_failed =
        is_for_customer || (conversation.kind == EMAIL && message.content.deliveries.has_failure());
    ensure!(
        has_failed && message.kind == Kind::Outbound,
        conflict("NOT_FAILED", "this message has not failed", "wait for its status")
    );
    let channel = find_channel(&cx, &mut db, &conversation).await?;
    conversation.check_sendable(&cx, &mut db, &channel, &message.content).await?;
    conversation.admit_sms(&cx, &mut db, &channel, &message.content).await?;
    // The packs may have changed since. What a forward quotes is not the agent's.
    if conversation.is_forward {
        let lines = message.content.text.lines().filter(|line| !line.starts_with("> "));
        let own = Vec::from_iter(lines).join("\n");
        conversation.check_phrases(&mut db, &packs, "text", &own).await?;
    } else {
        conversation.check_message_phrases(&mut db, &packs, &message.content).await?;
    }
    if conversation.kind == EMAIL {
        Box::pin(conversation.retry_mail(&cx, &mut db, &mut message)).await?;
    } else if conversation.kind == CHAT {
        conversation.retry_chat_reply(&cx, &mut db, &mut message).await?;
    } else {
        message.status = Status::Queued;
        message.content.problem = None;
        conversation.update(&mut db, &message).await?;
        outbound::add_job(&cx, &mut db, &conversation.id, &id).await?;
    }
    if is_for_customer && !conversation.details.is_unanswered {
        let user = cx.principal.user.as_ref().map(|user| &user.id);
        conversation.end_response_of(&mut db, Outcome::Answered, now(), user).await?;
    }
    conversation.save(&mut db).await?;
    cx.commit(db, "message.send", &conversation.id).await
}

/// Finds a message that the caller may read.
pub async fn find(cx: &Context, id: &str) -> Result<(Conversation, Message)> {
    let found = Message::find(cx, &mut cx.store.read().await?, id).await?;
    let found = found.filter(|(_, message)| message.is_readable(&cx.principal));
    let (conversation, message) = found.ok_or_else(|| not_found("message"))?;
    Ok((Conversation::check_readable(Some(conversation), cx)?, message))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Language {
    language: String,
    /// Default: the language of the conversation.
    from: Option<String>,
}

async fn add_translation(cx: Context, Id { id }: Id, input: Language) -> Result<Done> {
    let language = read_language("language", &input.language)?;
    let from = input.from.map(|from| read_language("from", &from)).transpose()?;
    let (conversation, message) = find(&cx, &id).await?;
    let from = from.as_deref().or(conversation.language.as_deref());
    ensure!(
        !message.content.has_rating_link(),
        invalid("id", "is a survey, which cannot be translated")
    );
    let text = translate(&cx, &message.content.text, from, &language).await?;
    let mut db = cx.store.write().await?;
    if let Some((conversation, mut message)) = Message::lock(&cx, &mut db, &id).await? {
        let translations = &mut message.content.translations;
        if translations.len() >= TRANSLATIONS_MAX {
            translations.pop_first();
        }
        translations.insert(language, text);
        conversation.update(&mut db, &message).await?;
        db.mark_changed(&conversation.id);
    }
    db.commit().await?;
    Ok(Done { id })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FileIndex {
    id: String,
    /// From 0.
    index: usize,
}

async fn download(cx: Context, FileIndex { id, index }: FileIndex, _: Empty) -> Result<Download> {
    let (_, message) = find(&cx, &id).await?;
    message.content.attachments.get(index).ok_or_else(|| not_found("file"))?.download(&cx).await
}
