//! Attachments. Each is encrypted with a key of its own, which only its message has, so that it can be
//! stored before its contact is known, and is unreadable as soon as the message is deleted.

use anyhow::Result;
use axum::body::Bytes;
use desk_platform::error::{invalid, not_found, unavailable};
use desk_platform::http::Download;
use desk_platform::keys::Key;
use desk_platform::store::{Db, args};
use desk_platform::words::excerpt;
use desk_platform::{DAY, Desk, HOUR, Timestamp, new_id, now, virus_scan};
use serde::{Deserialize, Serialize};

use super::login_links::revoke_links_in_file;
use crate::ids::ConversationId;

pub const FOLDER: &str = "attachments";
pub const BYTES_MAX: usize = 25 << 20;
const NAME_CHARS_MAX: usize = 200;
/// With its dot. A name that is cut keeps it.
const EXTENSION_BYTES_MAX: usize = 10;
const LINK_DAYS: i64 = 7;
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
    pub(in crate::conversations) fn named(name: &str, media_type: &str) -> Self {
        let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
        // Direction marks could make "fdp.exe" look like "exe.pdf".
        let name =
            name.replace(|c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'), "");
        let extension = name.rfind('.').filter(|at| name.len() - at <= EXTENSION_BYTES_MAX);
        let extension =
            excerpt(extension.and_then(|at| name.get(at..)).unwrap_or_default(), usize::MAX);
        let name = match excerpt(&name, NAME_CHARS_MAX) {
            cut if cut.ends_with('…') => {
                excerpt(&name, NAME_CHARS_MAX - extension.len()) + &extension
            }
            whole => whole,
        };
        let name = Some(name).filter(|name| !name.is_empty());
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
    pub(in crate::conversations) fn edit_text(&mut self, change: fn(&str) -> String) {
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
        revoke_links_in_file(desk, &bytes).await?;
        let id = new_id();
        desk.store
            .run("INSERT INTO attachment (id, created_at) VALUES ($1, $2)", args![&id, now()])
            .await?;
        let sealed = self.key.insert(Key::generate()?).seal_bytes(&id, bytes.into())?;
        desk.files.put(&format!("{FOLDER}/{id}"), sealed).await?;
        self.id = id;
        Ok(())
    }

    pub(in crate::conversations) async fn claim(
        &self,
        db: &mut Db,
        conversation: &ConversationId,
    ) -> Result<()> {
        if self.is_stored() {
            let sql = "UPDATE attachment SET conversation_id = $2, upload = NULL WHERE id = $1";
            db.run(sql, args![&self.id, conversation]).await?;
        }
        Ok(())
    }

    /// Has the next sweep delete the file.
    pub(in crate::conversations) async fn release(&self, db: &mut Db) -> Result<()> {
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
pub(in crate::conversations) async fn upload(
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

pub(in crate::conversations) fn link_token(
    desk: &Desk,
    message: &str,
    index: usize,
    last_day: i64,
) -> String {
    let text = format!("{message}.{index}.{last_day}");
    format!("{text}.{}", desk.keys.hash("file", &text))
}

/// Returns the path at which a provider or a chat visitor can download a file for a week.
pub fn public_path(desk: &Desk, message: &str, index: usize) -> String {
    format!("/files/{}", link_token(desk, message, index, now().periods(DAY) + LINK_DAYS))
}
