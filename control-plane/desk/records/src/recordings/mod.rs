//! Recordings stay in the mesh's store, and desk opens them with the domain's private key. Those of minors,
//! and redacted ones, move to desk's files, sealed with the contact's key.

mod data;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use desk_platform::error::{Permanent, conflict, not_found, unavailable};
use desk_platform::health::Level;
use desk_platform::http::{Api, Context, Download, Empty, Id};
use desk_platform::jobs::{self, Job};
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, Db, args};
use desk_platform::{App, Desk, new_id};
use mesh_storage::recordings::{RecordingEntry, Store};
use mesh_storage::seal::PrivateKey;
use proto::recording::{Merged, RecordingId};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::contacts::events::ContactMarkedMinor;
use crate::contacts::{Contact, Person};
use crate::ids::{CallId, ContactId};
use crate::personal_data;

/// A recording is merged in memory.
static OPENING: Semaphore = Semaphore::const_new(2);
const LENGTH_MS_MAX: u32 = 4 * 3_600_000;
const FOLDER: &str = "recordings";

pub fn register(app: &mut App) {
    app.routes(routes);
    app.job::<DeleteRecording>();
    app.job::<ResealRecording>();
    app.job::<RepeatDeletions>();
    app.on::<ContactMarkedMinor>(reseal_all);
    app.personal_folder(FOLDER, "SELECT id FROM recording WHERE id = $1 AND place = 'file'");
    personal_data::declare(app, data::Recordings);
    let fix = "check [recordings] in desk.toml, and let desk read and write the place: for a directory, \
               setfacl -Rm u:voxmesh-desk:rwX,d:u:voxmesh-desk:rwX DIR";
    app.check("recordings", Level::Failure, fix, |desk| Box::pin(check(desk)));
}

#[derive(Serialize, Deserialize)]
pub struct DeleteRecording {
    pub id: String,
}

#[async_trait]
impl Job for DeleteRecording {
    const KIND: &str = "delete_recording";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        delete(desk, &self.id).await
    }
}

/// Follows the restore of a mesh's store that is older than the database.
#[derive(Serialize, Deserialize)]
pub struct RepeatDeletions {}

#[async_trait]
impl Job for RepeatDeletions {
    const KIND: &str = "repeat_recording_deletions";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        if desk.config.recordings.is_none() {
            return Ok(());
        }
        let store = mesh_store(desk)?;
        // The original of a minor's recording was deleted when it moved.
        let sql = "SELECT r.id FROM recording AS r LEFT JOIN call ON call.id = r.call_id \
            LEFT JOIN contact ON contact.id = call.contact_id \
            WHERE r.id = $1 AND (place = 'deleted' OR (place = 'file' AND is_minor = 1))";
        for entry in store.list(Some(&desk.config.mesh.tenant)).await? {
            if desk.store.exists(sql, args![entry.id.to_string()]).await? {
                store.delete_with_late_parts(&entry).await?;
            }
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct ResealRecording {
    id: String,
}

#[async_trait]
impl Job for ResealRecording {
    const KIND: &str = "reseal_recording";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        reseal(desk, &self.id).await
    }
}

#[derive(Deserialize)]
struct RecordingRow {
    place: String,
    call_id: CallId,
    contact_id: Option<ContactId>,
    is_unchecked: bool,
}

async fn find(db: &mut Db, id: &str) -> Result<Option<RecordingRow>> {
    let sql = "SELECT place, call_id, contact_id, is_unchecked FROM recording LEFT JOIN call ON call.id = call_id WHERE recording.id = $1";
    db.one(sql, args![id]).await
}

pub fn mesh_store(desk: &Desk) -> Result<Store> {
    Store::open(&desk.config.recordings.as_ref().context("desk.toml has no [recordings]")?.place)
}

pub fn read_keys(desk: &Desk) -> Result<Vec<PrivateKey>> {
    desk.config
        .recordings
        .iter()
        .flat_map(|recordings| &recordings.keys)
        .map(|path| PrivateKey::read(path))
        .collect()
}

fn parse_id(id: &str) -> Result<RecordingId> {
    id.parse().ok().context("the id of a recording is not valid")
}

async fn find_in_mesh(desk: &Desk, id: &str) -> Result<(Store, Option<RecordingEntry>)> {
    let store = mesh_store(desk)?;
    let entry = store.find(&desk.config.mesh.tenant, parse_id(id)?).await?;
    Ok((store, entry))
}

pub enum Original {
    Merged(Merged),
    Deleted,
    Absent,
}

/// The caller limits how many are in memory.
pub async fn read_original(desk: &Desk, id: &str) -> Result<Original> {
    let (store, entry) = find_in_mesh(desk, id).await?;
    let entry = match entry {
        Some(entry) if entry.is_deleted => return Ok(Original::Deleted),
        Some(entry) => entry,
        None if store.is_deleted(&desk.config.mesh.tenant, parse_id(id)?).await? => {
            return Ok(Original::Deleted);
        }
        None => return Ok(Original::Absent),
    };
    let too_long = "it is longer than four hours: use meshctl recordings download";
    ensure!(entry.length_ms <= Some(LENGTH_MS_MAX), anyhow!(too_long).context(Permanent));
    Ok(Original::Merged(store.read(&entry, &read_keys(desk)?).await?.merged))
}

async fn read_from_mesh(desk: &Desk, id: &str) -> Result<Option<Vec<u8>>> {
    let _permit = OPENING.acquire().await?;
    let Original::Merged(merged) = read_original(desk, id).await? else { return Ok(None) };
    Ok(Some(tokio::task::spawn_blocking(move || merged.to_wav()).await?))
}

/// Returns a WAV file, or `None` if the recording was deleted in the mesh or is still to be redacted.
pub async fn read(desk: &Desk, person: &Person, id: &str) -> Result<Option<Vec<u8>>> {
    let stored = find(&mut desk.store.read().await?, id).await?.filter(|it| !it.is_unchecked);
    let contact = stored.as_ref().and_then(|stored| person.member(stored.contact_id.as_ref()?));
    let fix = "check [recordings] and files in desk.toml with desk check";
    match stored.as_ref().map(|stored| stored.place.as_str()).zip(contact) {
        Some(("mesh", _)) => {
            read_from_mesh(desk, id).await.map_err(|error| unavailable(&error, fix))
        }
        Some(("file", contact)) => {
            let sealed = desk
                .files
                .get(&format!("{FOLDER}/{id}"))
                .await
                .map_err(|error| unavailable(&error, fix))?;
            contact.key(&desk.keys)?.open_bytes(id, sealed).map(Some)
        }
        _ => Ok(None),
    }
}

/// Decides what becomes of a call's recordings, once both they and the call are known.
pub async fn follow_contact(desk: &Desk, db: &mut Db, call_id: &CallId) -> Result<()> {
    let sql = "SELECT recording.id, contact.is_minor FROM recording JOIN call ON call.id = recording.call_id \
               LEFT JOIN contact ON contact.id = call.contact_id WHERE call.id = $1 AND place = 'mesh'";
    for (id, is_minor) in db.all::<(String, Option<bool>)>(sql, args![call_id]).await? {
        match is_minor {
            None => delete_later(desk, db, "id = $1", args![id]).await?,
            Some(true) => {
                drop(jobs::add(desk, db, &ResealRecording { id: id.clone() }, Some(&id)).await?)
            }
            Some(false) => {}
        }
    }
    Ok(())
}

async fn reseal_all(
    desk: &Desk,
    db: &mut Db,
    ContactMarkedMinor { contact_id }: &ContactMarkedMinor,
) -> Result<()> {
    let sql = "SELECT DISTINCT call.id FROM call JOIN recording ON recording.call_id = call.id WHERE contact_id = $1";
    for call_id in db.all::<CallId>(sql, args![contact_id]).await? {
        follow_contact(desk, db, &call_id).await?;
    }
    Ok(())
}

/// Hides the recordings that meet a condition, and returns their ids for [`delete`].
pub async fn hide(db: &mut Db, condition: &str, args: Vec<Cell>) -> Result<Vec<String>> {
    db.all(&format!("UPDATE recording SET place = 'deleting' WHERE place IN ('mesh', 'file') AND {condition} RETURNING id"), args).await
}

pub async fn delete_later(
    desk: &Desk,
    db: &mut Db,
    condition: &str,
    args: Vec<Cell>,
) -> Result<()> {
    for id in hide(db, condition, args).await? {
        jobs::add(desk, db, &DeleteRecording { id: id.clone() }, Some(&id)).await?;
    }
    Ok(())
}

async fn delete_from_mesh(desk: &Desk, id: &str) -> Result<()> {
    match find_in_mesh(desk, id).await? {
        (store, Some(entry)) => store.delete_with_late_parts(&entry).await,
        (_, None) => Ok(()),
    }
}

pub async fn delete(desk: &Desk, id: &str) -> Result<()> {
    desk.files.remove(&format!("{FOLDER}/{id}")).await?;
    delete_from_mesh(desk, id).await?;
    desk.store
        .run("UPDATE recording SET place = 'deleted' WHERE id = $1", args![id])
        .await
        .map(drop)
}

/// What desk plays of a recording that it has checked.
pub enum Release {
    Original,
    /// A WAV file. The original stays.
    Copy(Vec<u8>),
    /// A WAV file. A job deletes the original.
    Replacement(Vec<u8>),
}

pub async fn release(desk: &Desk, id: &str, release: Release) -> Result<()> {
    let mut db = desk.store.read().await?;
    let Some(stored) = find(&mut db, id).await? else { return Ok(()) };
    let Some(contact) = &stored.contact_id else { return Ok(()) };
    let contact = Contact::find(&mut db, contact).await?;
    drop(db);
    let Some(contact) = contact else { return Ok(()) };
    let name = format!("{FOLDER}/{id}");
    let replaces = matches!(release, Release::Replacement(_));
    let moves = !matches!(release, Release::Original);
    if let Release::Copy(wav) | Release::Replacement(wav) = release {
        desk.files.put(&name, contact.key(&desk.keys)?.seal_bytes(id, wav)?).await?;
    }
    let mut db = desk.store.write().await?;
    let sql = "UPDATE recording SET place = COALESCE($2, place), is_unchecked = 0 WHERE id = $1 AND place IN ('mesh', 'file')";
    let is_kept = db.run(sql, args![id, moves.then_some("file")]).await? > 0;
    match replaces {
        true => jobs::add(desk, &mut db, &ResealRecording { id: id.to_owned() }, Some(id))
            .await
            .map(drop)?,
        false => follow_contact(desk, &mut db, &stored.call_id).await?,
    }
    db.mark_changed(&stored.call_id);
    db.commit().await?;
    // It was erased meanwhile.
    if is_kept { Ok(()) } else { desk.files.remove(&name).await }
}

/// Moves a recording to desk's files, or deletes the original of one that has moved.
pub async fn reseal(desk: &Desk, id: &str) -> Result<()> {
    let stored = find(&mut desk.store.read().await?, id).await?;
    match stored {
        Some(stored) if stored.place != "mesh" => delete_from_mesh(desk, id).await,
        // One that is unchecked comes here again when it is released.
        Some(stored) if !stored.is_unchecked => match read_from_mesh(desk, id).await? {
            Some(wav) => release(desk, id, Release::Replacement(wav)).await,
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

pub fn routes(api: &mut Api) {
    api.route(
        "GET /v1/recordings/{id}",
        Scope::Recordings,
        "Download a recording as WAV",
        download,
    );
}

async fn download(cx: Context, Id { id }: Id, _: Empty) -> Result<Download> {
    let mut db = cx.store.read().await?;
    let stored = find(&mut db, &id).await?.ok_or_else(|| not_found("recording"))?;
    let contact = stored.contact_id.ok_or_else(|| not_found("recording"))?;
    let person = Person::open(&mut db, &cx.principal, &contact).await?;
    let call: Option<String> =
        db.one("SELECT call_id FROM recording WHERE id = $1", args![&id]).await?;
    let call = call.ok_or_else(|| not_found("recording"))?;
    crate::confinement::Record::Call.check(&mut db, &cx.principal, &call).await?;
    let fix = "wait, or see Settings, Health if it takes long";
    ensure!(
        !stored.is_unchecked,
        conflict("NOT_REDACTED", "the recording has not been redacted yet", fix)
    );
    drop(db);
    let wav = read(&cx, &person, &id).await?.ok_or_else(|| not_found("recording"))?;
    cx.audit("recording.play", &person.root.id).await?;
    Ok(Download::new("audio/wav", wav).named(format!("{id}.wav")))
}

/// Tries to read, write and delete in the store.
pub async fn check(desk: &Desk) -> Result<String> {
    if desk.config.recordings.is_none() {
        let any: Option<String> =
            desk.store.one("SELECT id FROM recording LIMIT 1", args![]).await?;
        ensure!(
            any.is_none(),
            "calls are recorded, but desk can neither play nor erase the recordings"
        );
        return Ok("none are made".to_owned());
    }
    ensure!(!read_keys(desk)?.is_empty(), "recordings.keys is empty");
    let store = mesh_store(desk)?;
    store.paths("check").await?;
    let name = format!("check-{}", new_id());
    let store = store.with_write_fix("erasure deletes there");
    store.put(&name, Vec::new()).await?;
    store.remove(&name).await?;
    Ok(store.to_string())
}
