//! Recordings in the store of their domain: how they are named, found and opened.
//!
//! A part is `TENANT/DAY/RECORDING/CALL_NODE_FROM_NONCE` with the endings [`SOUND`] and [`MARKS`].
//! Each is sealed with its name as the context. A recorder that was there until the end adds an
//! empty object that ends in `.LENGTH.end`, so that listing needs no key. A recording that its
//! app has deleted leaves an empty object `deleted`, for the recorders that upload later.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use proto::id::{CallId, PopId};
use proto::recording::{Mark, Merged, Part, RecordingId, merge};

mod store;

pub use store::Store;

use crate::seal::{Opener, PrivateKey, UnsealError};

pub const SOUND: &str = ".wav.sealed";
pub const MARKS: &str = ".marks.sealed";
/// Follows the nonce in the parts of a recording that its app gets without silence at both ends.
pub const TRIM: &str = "_trim";
const DELETED: &str = "/deleted";
/// The folder of recordings that belong to no tenant.
const NO_TENANT: &str = "no.tenant";

pub fn end(length_ms: u32) -> String {
    format!(".{length_ms}.end")
}

/// A tenant may have any name. What a path cannot hold is written as `=` and two digits.
fn escape(tenant: &str) -> String {
    let each = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("={byte:02x}"),
    };
    if tenant.is_empty() { NO_TENANT.to_owned() } else { tenant.bytes().map(each).collect() }
}

fn unescape(folder: &str) -> Option<String> {
    let mut pieces = folder.split('=');
    let mut bytes = pieces.next().filter(|_| folder != NO_TENANT).unwrap_or("").as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

fn folder(tenant: &str, id: RecordingId) -> String {
    format!("{}/{}/{id}", escape(tenant), id.began().strftime("%F"))
}

/// A name for a new part, without an ending.
pub fn name_part(
    tenant: &str,
    id: RecordingId,
    call: CallId,
    node: &PopId,
    from_ms: u32,
) -> Result<String> {
    let mut nonce = [0; 4];
    aws_lc_rs::rand::fill(&mut nonce)?;
    Ok(format!("{}/{call}_{node}_{from_ms}_{:08x}", folder(tenant, id), u32::from_be_bytes(nonce)))
}

/// A recording, as far as the names of its objects describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordingEntry {
    pub id: RecordingId,
    pub tenant: String,
    pub call: CallId,
    /// `None` until a recorder has stored its end.
    pub length_ms: Option<u32>,
    pub parts: Vec<StoredPart>,
    pub trims_silence: bool,
    /// Its app has deleted it. What is left may be erased, but not served.
    pub is_deleted: bool,
    objects: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredPart {
    /// Without an ending.
    pub name: String,
    pub node: String,
    pub from_ms: u32,
}

/// Adds an object to its recording. Whatever else lies in the store is passed over.
fn enter(path: &str, all: &mut BTreeMap<String, RecordingEntry>) -> Option<()> {
    let steps: Vec<&str> = path.split('/').collect();
    let &[tenant, day, id, file] = steps.last_chunk::<4>()?;
    let (stem, ending) = file.split_at(file.find('.')?);
    let &[call, node, from_ms, _] = stem.split('_').collect::<Vec<_>>().first_chunk::<4>()?;
    let folder = format!("{tenant}/{day}/{id}");
    let new = RecordingEntry {
        id: id.parse().ok()?,
        tenant: unescape(tenant)?,
        call: CallId::parse(call)?,
        length_ms: None,
        parts: Vec::new(),
        trims_silence: false,
        is_deleted: false,
        objects: Vec::new(),
    };
    let name = format!("{folder}/{stem}");
    let listed = all.entry(folder).or_insert(new);
    listed.objects.push(format!("{name}{ending}"));
    listed.trims_silence |= stem.ends_with(TRIM);
    if ending == SOUND {
        listed.parts.push(StoredPart {
            name,
            node: node.to_owned(),
            from_ms: from_ms.parse().ok()?,
        });
    }
    let length_ms = ending.strip_prefix('.')?.strip_suffix(".end")?.parse().ok();
    listed.length_ms = listed.length_ms.max(length_ms);
    Some(())
}

fn mark_deleted(path: &str, all: &mut BTreeMap<String, RecordingEntry>) -> Option<()> {
    let steps: Vec<&str> = path.strip_suffix(DELETED)?.split('/').collect();
    all.get_mut(&steps.last_chunk::<3>()?.join("/"))?.is_deleted = true;
    Some(())
}

/// A recording, made of all that is intact of its parts.
#[derive(Debug)]
pub struct Opened {
    pub merged: Merged,
    /// For each of [`RecordingEntry::parts`]. [`UnsealError::Cut`] is what a recorder leaves that dies.
    pub faults: Vec<Option<UnsealError>>,
}

impl Store {
    async fn list_folder(&self, folder: &str) -> Result<Vec<RecordingEntry>> {
        let mut paths = self.paths(folder).await?;
        let mut all = BTreeMap::new();
        paths.sort();
        for path in &paths {
            enter(path, &mut all);
        }
        for path in &paths {
            mark_deleted(path, &mut all);
        }
        let mut all: Vec<RecordingEntry> = all.into_values().collect();
        all.sort_by_key(|listed| listed.id);
        Ok(all)
    }

    /// The oldest first.
    pub async fn list(&self, tenant: Option<&str>) -> Result<Vec<RecordingEntry>> {
        self.list_folder(&tenant.map(escape).unwrap_or_default()).await
    }

    pub async fn find(&self, tenant: &str, id: RecordingId) -> Result<Option<RecordingEntry>> {
        Ok(self.list_folder(&folder(tenant, id)).await?.pop())
    }

    /// Tells a recording that was deleted from one that has not been uploaded, since neither is found.
    pub async fn is_deleted(&self, tenant: &str, id: RecordingId) -> Result<bool> {
        Ok(self.paths(&folder(tenant, id)).await?.iter().any(|path| path.ends_with(DELETED)))
    }

    /// Waits about a minute for a recorder to store the end of a recording, and gives its length.
    pub async fn wait_for(&self, tenant: &str, id: RecordingId) -> Result<u32> {
        let mut found = Ok(None);
        for attempt in 1..=24 {
            tokio::time::sleep(Duration::from_millis(200) * attempt).await;
            found = self.find(tenant, id).await;
            if let Ok(Some(RecordingEntry { length_ms: Some(length_ms), .. })) = found {
                return Ok(length_ms);
            }
        }
        found?;
        bail!("no recorder has stored {id} within a minute: see the logs of the domain's nodes")
    }

    pub async fn read(&self, listed: &RecordingEntry, keys: &[PrivateKey]) -> Result<Opened> {
        let mut parts = Vec::new();
        let mut faults = Vec::new();
        for stored in &listed.parts {
            let sound = self.unseal(listed, stored.name.clone() + SOUND, keys).await?;
            let marks = self.unseal(listed, stored.name.clone() + MARKS, keys).await?;
            faults.push(match (sound.fault, marks.fault) {
                // A recorder finishes the sound first, so it has not died.
                (Some(UnsealError::Cut), None) => Some(UnsealError::Changed),
                (None | Some(UnsealError::Cut), fault) | (fault, _) => fault,
            });
            let lines = String::from_utf8_lossy(&marks.content);
            let (whole_lines, _) = lines.rsplit_once('\n').unwrap_or_default();
            let marks = whole_lines.lines().filter(|line| !line.is_empty()).filter_map(Mark::parse);
            let node = stored.node.clone();
            let from_ms = stored.from_ms;
            parts.push(Part { node, from_ms, wav: sound.content, marks: marks.collect() });
        }
        let failed = || format!("{} cannot be opened", listed.id);
        let merged = tokio::task::spawn_blocking(move || merge(&parts)).await?;
        if let (Err(_), Some(fault)) = (&merged, faults.iter().flatten().next()) {
            bail!("{}: {fault}", failed());
        }
        Ok(Opened { merged: merged.with_context(failed)?, faults })
    }

    async fn unseal(
        &self,
        listed: &RecordingEntry,
        name: String,
        keys: &[PrivateKey],
    ) -> Result<UnsealedContent> {
        let mut content = Vec::new();
        // Marks are stored before their sound, so somebody has removed them.
        if !listed.objects.contains(&name) {
            return Ok(UnsealedContent { content, fault: Some(UnsealError::Changed) });
        }
        let sealed = self.get(&name).await?;
        let keys = keys.to_vec();
        let open = move || {
            let opener = Opener::new(&keys, name.as_bytes(), sealed.as_slice());
            let error = opener.and_then(|mut opener| opener.read_to_end(&mut content)).err();
            let fault = error.map(|error| UnsealError::of(&error).unwrap_or(UnsealError::Changed));
            UnsealedContent { content, fault }
        };
        Ok(tokio::task::spawn_blocking(open).await?)
    }

    pub async fn delete(&self, listed: &RecordingEntry) -> Result<()> {
        for name in &listed.objects {
            self.remove(name).await?;
        }
        Ok(())
    }

    /// Deletes a recording, and also the parts that a recorder has not uploaded yet.
    pub async fn delete_with_late_parts(&self, listed: &RecordingEntry) -> Result<()> {
        let marker = folder(&listed.tenant, listed.id) + DELETED;
        // Each side writes before it lists, so one of them sees both the marker and a late part.
        self.put(&marker, Vec::new()).await?;
        self.remove_if_deleted(&marker).await
    }

    /// Removes what is stored of a recording if that was deleted. `name` is any of its objects.
    pub async fn remove_if_deleted(&self, name: &str) -> Result<()> {
        let (folder, _) = name.rsplit_once('/').unwrap_or_default();
        for listed in self.list_folder(folder).await? {
            if listed.is_deleted {
                self.delete(&listed).await?;
            }
        }
        Ok(())
    }
}

/// The content of an object up to its first fault.
struct UnsealedContent {
    content: Vec<u8>,
    fault: Option<UnsealError>,
}
