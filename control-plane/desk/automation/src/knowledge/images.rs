//! Stores the images of articles, which are uploaded or embedded in an imported text.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::error::conflict;
use desk_platform::markdown::IMAGE_PATH;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, now};
use sha2::{Digest as _, Sha256};

use super::TEXT_CHARS_MAX;

const IMAGES_MAX: usize = 1_000;
const BYTES_MAX: usize = 1 << 20;
pub(crate) const ID_BYTES: usize = 16;

pub(crate) struct Image {
    pub(crate) id: String,
    media_type: &'static str,
    /// In Base64.
    content: String,
}

/// SVG is left out, because it can carry scripts.
fn media_type(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x89, b'P', b'N', b'G', ..] => Some("image/png"),
        [0xff, 0xd8, 0xff, ..] => Some("image/jpeg"),
        [b'G', b'I', b'F', b'8', ..] => Some("image/gif"),
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => Some("image/webp"),
        _ => None,
    }
}

impl Image {
    pub(crate) fn new(id: &[u8], bytes: &[u8]) -> Option<Self> {
        let media_type = media_type(bytes).filter(|_| bytes.len() <= BYTES_MAX)?;
        Some(Self { id: hex::encode(id), media_type, content: STANDARD.encode(bytes) })
    }

    /// Names it by its content, so that a repeated import changes nothing.
    fn decode(base64: &str) -> Option<Self> {
        let bytes = STANDARD.decode(base64).ok()?;
        let digest = Sha256::digest(&bytes);
        Self::new(digest.get(..ID_BYTES)?, &bytes)
    }

    pub(crate) fn path(&self) -> String {
        format!("{IMAGE_PATH}{}", self.id)
    }
}

/// A text in which paths have replaced the `data:` addresses of images (RFC 2397).
#[derive(Default)]
pub(super) struct Extracted {
    pub(super) text: String,
    pub(super) images: Vec<Image>,
    /// Whether it has lost data that fit neither an image nor an article.
    pub(super) has_lost_data: bool,
}

/// Takes what follows `data:` in an attribute or a link. Returns its Base64, and the text after that.
fn split_data(text: &str) -> Option<(&str, &str)> {
    let (head, rest) = text.split_once(',')?;
    let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+/=".contains(c))?;
    let (base64, after) = rest.split_at(end);
    let is_whole = head.ends_with(";base64")
        && !head.contains(char::is_whitespace)
        && after.starts_with(['"', '\'', ')', '>']);
    is_whole.then_some((base64, after))
}

pub(super) fn extract(text: &str) -> Extracted {
    let mut extracted = Extracted::default();
    let mut parts = text.split("data:");
    extracted.text += parts.next().unwrap_or_default();
    for part in parts {
        let (base64, after) = split_data(part).unwrap_or_default();
        match Image::decode(base64) {
            Some(image) => {
                extracted.text.extend([image.path().as_str(), after]);
                extracted.images.push(image);
            }
            None if base64.len() > TEXT_CHARS_MAX => {
                extracted.text.extend(["data:,", after]);
                extracted.has_lost_data = true;
            }
            None => extracted.text.extend(["data:", part]),
        }
    }
    extracted
}

/// The transaction must not be committed after a failure.
pub(crate) async fn store(db: &mut Db, mut images: Vec<Image>) -> Result<()> {
    images.sort_by(|left, right| left.id.cmp(&right.id));
    images.dedup_by(|left, right| left.id == right.id);
    images.truncate(IMAGES_MAX + 1);
    let sql = "INSERT INTO article_image (id, media_type, content, created_at) VALUES ($1, $2, $3, $4) \
        ON CONFLICT (id) DO UPDATE SET created_at = $4";
    for Image { id, media_type, content } in images {
        db.run(sql, args![id, media_type, content, now()]).await?;
    }
    let count: i64 = db.one("SELECT COUNT(*) FROM article_image", args![]).await?.unwrap_or(0);
    ensure!(
        count <= IMAGES_MAX as i64,
        conflict(
            "LIMIT",
            format!("there are {IMAGES_MAX} images"),
            "remove some from their articles"
        )
    );
    Ok(())
}

/// Drafts and the publications that can be rolled back keep theirs.
pub(crate) async fn delete_unused(desk: &Desk) -> Result<()> {
    let before = now() - 7 * DAY;
    let sql = "SELECT text FROM article WHERE text LIKE $1 UNION ALL SELECT text FROM bot_draft WHERE text LIKE $1 \
        UNION ALL SELECT content FROM bot_publication WHERE content LIKE $1";
    let texts: Vec<String> = desk.store.all(sql, args![format!("%{IMAGE_PATH}%")]).await?;
    let ids = texts.iter().flat_map(|text| text.split(IMAGE_PATH).skip(1));
    let used = BTreeSet::from_iter(ids.filter_map(|rest| rest.get(..2 * ID_BYTES)));
    let old: Vec<String> =
        desk.store.all("SELECT id FROM article_image WHERE created_at < $1", args![before]).await?;
    for id in old.iter().filter(|id| !used.contains(id.as_str())) {
        desk.store.run("DELETE FROM article_image WHERE id = $1", args![id]).await?;
    }
    Ok(())
}
