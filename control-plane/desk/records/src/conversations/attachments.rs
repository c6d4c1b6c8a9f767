//! Attachments. Each is encrypted with a key of its own, which only its message has, so that it can be
//! stored before its contact is known, and is unreadable as soon as the message is deleted.

use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use axum::body::Bytes;
use axum::http::StatusCode;
use desk_platform::error::{Permanent, invalid, not_found, refuse, unavailable};
use desk_platform::http::{Download, Empty};
use desk_platform::jobs::{self, Job};
use desk_platform::keys::Key;
use desk_platform::store::{Db, args};
use desk_platform::words::excerpt;
use desk_platform::{DAY, Desk, HOUR, Timestamp, new_id, now, virus_scan};
use serde::{Deserialize, Serialize};

use super::channel::Channel;
use super::message::{Kind, Message};
use crate::ids::ConversationId;

pub const FOLDER: &str = "attachments";
pub const BYTES_MAX: usize = 25 << 20;
const LINK_DAYS: i64 = 7;
const FETCH_PERIOD: Duration = HOUR;
/// No browser runs these. All others are served as `application/octet-stream`.
const PASSIVE_TYPES: [&str; 11] = [
    "image/png",
    "image/jpeg",
    "image/gif",
    "image/webp",
    "audio/",
    "video/",
    "text/plain",
    "application/pdf",
    "application/zip",
    "application/msword",
    "application/vnd.",
];

/// For files whose name has no extension.
const EXTENSIONS: [(&str, &str); 24] = [
    ("application/ics", "ics"),
    ("application/msword", "doc"),
    ("application/pdf", "pdf"),
    ("application/vnd.ms-excel", "xls"),
    ("application/vnd.openxmlformats-officedocument.presentationml.presentation", "pptx"),
    ("application/vnd.openxmlformats-officedocument.spreadsheetml.sheet", "xlsx"),
    ("application/vnd.openxmlformats-officedocument.wordprocessingml.document", "docx"),
    ("application/zip", "zip"),
    ("audio/amr", "amr"),
    ("audio/mp4", "m4a"),
    ("audio/mpeg", "mp3"),
    ("audio/ogg", "ogg"),
    ("image/gif", "gif"),
    ("image/heic", "heic"),
    ("image/jpeg", "jpg"),
    ("image/png", "png"),
    ("image/webp", "webp"),
    ("message/delivery-status", "txt"),
    ("text/calendar", "ics"),
    ("text/csv", "csv"),
    ("text/plain", "txt"),
    ("text/vcard", "vcf"),
    ("text/x-vcard", "vcf"),
    ("video/mp4", "mp4"),
];

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Attachment {
    /// Empty while there is no file.
    id: String,
    key: Option<Key>,
    pub name: String,
    pub media_type: String,
    pub size: usize,
    /// Of a voicemail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_s: Option<u32>,
    /// The `cid:` of an inline image, or the provider's lasting id of the file.
    pub content_id: Option<String>,
    /// Where the provider has it, until it is fetched.
    pub source: Option<String>,
    pub problem: Option<String>,
    /// Until it is stored.
    #[serde(skip)]
    bytes: Option<Bytes>,
}

fn essence(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

fn passive_type(declared: &str) -> String {
    let name = essence(declared);
    let is_token = name.len() < 128
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/.-".contains(&byte));
    let is_passive = is_token && PASSIVE_TYPES.iter().any(|start| name.starts_with(start));
    if is_passive { name } else { "application/octet-stream".to_owned() }
}

impl Attachment {
    fn named(name: &str, media_type: &str) -> Self {
        let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
        // Direction marks could make "fdp.exe" look like "exe.pdf".
        let name =
            name.replace(|c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'), "");
        let name = Some(excerpt(&name, 200)).filter(|name| !name.is_empty());
        let name = name.unwrap_or_else(|| "file".to_owned());
        Self { name, media_type: passive_type(media_type), ..Self::default() }
    }

    pub fn new(name: &str, media_type: &str, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self { size: bytes.len(), bytes: Some(bytes), ..Self::named(name, media_type) }
    }

    pub fn remote(name: &str, media_type: &str, source: &str) -> Self {
        Self { source: Some(source.to_owned()), ..Self::named(name, media_type) }
    }

    /// Lets the agent's computer choose the program that opens it.
    pub fn with_extension(mut self, media_type: &str) -> Self {
        let media_type = essence(media_type);
        let known = EXTENSIONS.iter().find(|(name, _)| *name == media_type);
        if let Some((_, extension)) = known.filter(|_| !self.name.contains('.')) {
            self.name = format!("{}.{extension}", self.name);
        }
        self
    }

    /// Changes a text that has not been stored yet.
    pub(super) fn edit_text(&mut self, change: fn(&str) -> String) {
        let text = self.bytes.as_deref().and_then(|bytes| str::from_utf8(bytes).ok());
        if let Some(changed) = text.map(change) {
            self.size = changed.len();
            self.bytes = Some(changed.into());
        }
    }

    pub fn is_image(&self) -> bool {
        self.media_type.starts_with("image/")
    }

    pub const fn is_stored(&self) -> bool {
        !self.id.is_empty()
    }

    /// Writes the bytes to the files. Never call it inside a transaction.
    pub async fn store(&mut self, desk: &Desk) -> Result<()> {
        let Some(bytes) = self.bytes.take() else { return Ok(()) };
        if let Some(problem) = virus_scan::find_problem(desk, &bytes).await? {
            self.problem = Some(problem.to_owned());
            return Ok(());
        }
        let id = new_id();
        desk.store
            .run("INSERT INTO attachment (id, created_at) VALUES ($1, $2)", args![&id, now()])
            .await?;
        let sealed = self.key.insert(Key::generate()?).seal_bytes(&id, bytes.into())?;
        desk.files.put(&format!("{FOLDER}/{id}"), sealed).await?;
        self.id = id;
        Ok(())
    }

    pub(super) async fn claim(&self, db: &mut Db, conversation: &ConversationId) -> Result<()> {
        if self.is_stored() {
            let sql = "UPDATE attachment SET conversation_id = $2, upload = NULL WHERE id = $1";
            db.run(sql, args![&self.id, conversation]).await?;
        }
        Ok(())
    }

    /// Has the next sweep delete the file.
    pub(super) async fn release(&self, db: &mut Db) -> Result<()> {
        let sql = "UPDATE attachment SET conversation_id = NULL, created_at = 0 WHERE id = $1";
        db.run(sql, args![&self.id]).await.map(drop)
    }

    pub async fn read(&self, desk: &Desk) -> Result<Vec<u8>> {
        if let Some(bytes) = &self.bytes {
            return Ok(bytes.to_vec());
        }
        let key = self.key.as_ref().ok_or_else(|| not_found("file"))?;
        let sealed = desk.files.get(&format!("{FOLDER}/{}", self.id)).await;
        key.open_bytes(&self.id, sealed.map_err(|error| unavailable(&error, "run desk check"))?)
    }

    pub async fn download(&self, desk: &Desk) -> Result<Download> {
        let mut download =
            Download::new(&self.media_type, self.read(desk).await?).named(&self.name);
        download.policy = Some("sandbox; default-src 'none'");
        Ok(download)
    }
}

/// Stores an agent's file until a message takes it, and returns its id.
pub(super) async fn upload(
    desk: &Desk,
    conversation: &ConversationId,
    mut file: Attachment,
) -> Result<String> {
    file.store(desk).await?;
    if let Some(problem) = &file.problem {
        return Err(invalid("", format!("the file is refused: {problem}")));
    }
    let sealed = desk.keys.master.seal(&format!("{conversation} {}", file.id), &file)?;
    desk.store
        .run("UPDATE attachment SET upload = $2 WHERE id = $1", args![&file.id, sealed])
        .await?;
    Ok(file.id)
}

pub(crate) async fn find_upload(
    desk: &Desk,
    db: &mut Db,
    conversation: &ConversationId,
    id: &str,
) -> Result<Attachment> {
    let sql =
        "SELECT upload FROM attachment WHERE id = $1 AND upload IS NOT NULL AND created_at > $2";
    let sealed: String = db.one(sql, args![id, now() - DAY + HOUR]).await?.unwrap_or_default();
    let file = desk.keys.master.open(&format!("{conversation} {id}"), &sealed);
    file.map_err(|_| invalid("attachments", "has a file that is not uploaded to this conversation"))
}

/// Deletes the files that belong to no conversation.
pub async fn sweep(desk: &Desk, now: Timestamp) -> Result<()> {
    loop {
        let sql =
            "SELECT id FROM attachment WHERE conversation_id IS NULL AND created_at < $1 LIMIT 100";
        let ids: Vec<String> = desk.store.all(sql, args![now - DAY]).await?;
        if ids.is_empty() {
            return Ok(());
        }
        for id in &ids {
            desk.files.remove(&format!("{FOLDER}/{id}")).await?;
        }
        let mut db = desk.store.write().await?;
        for id in &ids {
            db.run("DELETE FROM attachment WHERE id = $1", args![id]).await?;
        }
        db.commit().await?;
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct FetchAttachment {
    message: String,
    index: usize,
}

/// Has a message's remote files fetched, beginning with an index.
pub(super) async fn fetch_later(
    desk: &Desk,
    db: &mut Db,
    message: &Message,
    first: usize,
) -> Result<()> {
    for (index, file) in message.content.attachments.iter().enumerate().skip(first) {
        if file.source.is_some() {
            let job = FetchAttachment { message: message.id.clone(), index };
            jobs::add(desk, db, &job, None).await?;
        }
    }
    Ok(())
}

#[async_trait]
impl Job for FetchAttachment {
    const KIND: &str = "fetch_attachment";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        fetch(desk, &self.message, self.index).await
    }
}

/// Fetches one of a message's files from the provider, whose links expire.
async fn fetch(desk: &Desk, id: &str, index: usize) -> Result<()> {
    let mut db = desk.store.read().await?;
    let Some((conversation, message)) = Message::find(desk, &mut db, id).await? else {
        return Ok(());
    };
    let channel = Channel::find(desk, &mut db, &conversation.channel).await?;
    drop(db);
    let Some(Attachment { source: Some(source), name, media_type, .. }) =
        message.content.attachments.get(index)
    else {
        return Ok(());
    };
    let fetched = match &channel {
        Some(channel) => channel.adapter.fetch(&channel.link(desk), source).await,
        None => Err(anyhow::anyhow!("its channel was deleted").context(Permanent)),
    };
    let mut file = match fetched {
        Ok((served_type, bytes)) => {
            let media_type =
                if media_type.ends_with("octet-stream") { &served_type } else { media_type };
            Attachment::new(name, media_type, bytes).with_extension(media_type)
        }
        Err(error) if error.is::<Permanent>() || now() > message.created_at + FETCH_PERIOD => {
            Attachment {
                problem: Some(error.root_cause().to_string()),
                ..Attachment::named(name, media_type)
            }
        }
        // The provider's words may name the customer.
        Err(_) => anyhow::bail!("channel {} did not give out a file", conversation.channel),
    };
    file.store(desk).await?;
    let mut db = desk.store.write().await?;
    if let Some((conversation, mut message)) = Message::lock(desk, &mut db, id).await?
        && let Some(pending) = message.content.attachments.get_mut(index)
    {
        file.claim(&mut db, &conversation.id).await?;
        *pending = Attachment { content_id: pending.content_id.take(), ..file };
        conversation.update(&mut db, &message).await?;
        conversation.save(&mut db).await?;
    }
    db.commit().await
}

fn link_token(desk: &Desk, message: &str, index: usize, last_day: i64) -> String {
    let text = format!("{message}.{index}.{last_day}");
    format!("{text}.{}", desk.keys.hash("file", &text))
}

/// Returns the path at which a provider or a chat visitor can download a file for a week.
pub fn public_path(desk: &Desk, message: &str, index: usize) -> String {
    format!("/files/{}", link_token(desk, message, index, now().periods(DAY) + LINK_DAYS))
}

pub(super) async fn download_public(
    cx: desk_platform::http::Context,
    desk_platform::http::Id { id }: desk_platform::http::Id,
    _: Empty,
) -> Result<Download> {
    let mut parts = id.split('.');
    let message = parts.next().unwrap_or_default();
    let index = parts.next().and_then(|index| index.parse().ok()).unwrap_or(0);
    let last_day = parts.next().and_then(|day| day.parse().ok()).unwrap_or(0);
    ensure!(
        desk_platform::keys::is_equal(&id, &link_token(&cx, message, index, last_day)),
        not_found("file")
    );
    ensure!(
        now().periods(DAY) <= last_day,
        refuse(StatusCode::GONE, "EXPIRED", "this link has expired", "ask for the file again")
    );
    let found = Message::find(&cx, &mut cx.store.read().await?, message).await?;
    // Only the widget shows visitors their own files. Otherwise anybody could host one under desk's name.
    let header = |name| cx.headers.get(name).and_then(|value| value.to_str().ok());
    let is_widget = match header("sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => header("referer")
            .is_some_and(|page| page.starts_with(&format!("{}/chat/", cx.config.url))),
    };
    // A withdrawn reply has become a note.
    let found = found.filter(|(_, message)| {
        message.kind == Kind::Outbound || (message.kind == Kind::Inbound && is_widget)
    });
    let file = found.and_then(|(_, message)| message.content.attachments.into_iter().nth(index));
    file.ok_or_else(|| not_found("file"))?.download(&cx).await
}
