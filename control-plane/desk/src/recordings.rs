//! Recordings stay in the mesh's store, and desk opens them with the domain's private key. Those of minors
//! move to desk's files, sealed with the contact's key.

use anyhow::{Context as _, Result, ensure};
use mesh_storage::recordings::{RecordingEntry, Store};
use mesh_storage::seal::PrivateKey;
use serde::Deserialize;
use tokio::sync::Semaphore;

use crate::Desk;
use crate::access::Scope;
use crate::contacts::{Contact, Person};
use crate::error::{not_found, unavailable};
use crate::http::{Api, Context, Download, Empty, Id};
use crate::jobs::{self, Job};
use crate::store::{Cell, Db, args};

/// A recording is merged in memory.
static OPENING: Semaphore = Semaphore::const_new(2);
const LENGTH_MS_MAX: u32 = 4 * 3_600_000;
pub(crate) const FOLDER: &str = "recordings";

#[derive(Deserialize)]
struct Stored {
    id: String,
    place: String,
    contact_id: Option<String>,
}

async fn find(db: &mut Db, id: &str) -> Result<Option<Stored>> {
    let sql = "SELECT recording.id, place, contact_id FROM recording LEFT JOIN call ON call.id = call_id WHERE recording.id = $1";
    db.one(sql, args![id]).await
}

pub(crate) fn mesh_store(desk: &Desk) -> Result<Store> {
    Store::open(&desk.config.recordings.as_ref().context("desk.toml has no [recordings]")?.place)
}

pub(crate) fn read_keys(desk: &Desk) -> Result<Vec<PrivateKey>> {
    desk.config
        .recordings
        .iter()
        .flat_map(|recordings| &recordings.keys)
        .map(|path| PrivateKey::read(path))
        .collect()
}

async fn find_in_mesh(desk: &Desk, id: &str) -> Result<(Store, Option<RecordingEntry>)> {
    let store = mesh_store(desk)?;
    let id = id.parse().ok().context("the id of a recording is not valid")?;
    let entry = store.find(&desk.config.mesh.tenant, id).await?;
    Ok((store, entry))
}

async fn read_from_mesh(desk: &Desk, id: &str) -> Result<Option<Vec<u8>>> {
    let (store, entry) = find_in_mesh(desk, id).await?;
    let Some(entry) = entry.filter(|entry| !entry.is_deleted) else { return Ok(None) };
    ensure!(
        entry.length_ms <= Some(LENGTH_MS_MAX),
        "it is longer than four hours: use meshctl recordings download"
    );
    let _permit = OPENING.acquire().await?;
    let merged = store.read(&entry, &read_keys(desk)?).await?.merged;
    Ok(Some(tokio::task::spawn_blocking(move || merged.to_wav()).await?))
}

/// Returns a WAV file, or `None` if the recording was deleted in the mesh.
pub(crate) async fn read(desk: &Desk, person: &Person, id: &str) -> Result<Option<Vec<u8>>> {
    let stored = find(&mut desk.store.read().await?, id).await?;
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
pub(crate) async fn follow_contact(desk: &Desk, db: &mut Db, call_id: &str) -> Result<()> {
    let sql = "SELECT recording.id, contact.is_minor FROM recording JOIN call ON call.id = recording.call_id \
               LEFT JOIN contact ON contact.id = call.contact_id WHERE call.id = $1 AND place = 'mesh'";
    for (id, is_minor) in db.all::<(String, Option<bool>)>(sql, args![call_id]).await? {
        match is_minor {
            None => delete_later(desk, db, "id = $1", args![id]).await?,
            Some(true) => drop(
                jobs::add(desk, db, &Job::ResealRecording { id: id.clone() }, Some(&id)).await?,
            ),
            Some(false) => {}
        }
    }
    Ok(())
}

pub(crate) async fn reseal_all(desk: &Desk, db: &mut Db, contact_id: &str) -> Result<()> {
    let sql = "SELECT DISTINCT call.id FROM call JOIN recording ON recording.call_id = call.id WHERE contact_id = $1";
    for call_id in db.all::<String>(sql, args![contact_id]).await? {
        follow_contact(desk, db, &call_id).await?;
    }
    Ok(())
}

/// Hides the recordings that meet a condition, and returns their ids for [`delete`].
pub(crate) async fn hide(db: &mut Db, condition: &str, args: Vec<Cell>) -> Result<Vec<String>> {
    db.all(&format!("UPDATE recording SET place = 'deleting' WHERE place IN ('mesh', 'file') AND {condition} RETURNING id"), args).await
}

pub(crate) async fn delete_later(
    desk: &Desk,
    db: &mut Db,
    condition: &str,
    args: Vec<Cell>,
) -> Result<()> {
    for id in hide(db, condition, args).await? {
        jobs::add(desk, db, &Job::DeleteRecording { id: id.clone() }, Some(&id)).await?;
    }
    Ok(())
}

async fn delete_from_mesh(desk: &Desk, id: &str) -> Result<()> {
    match find_in_mesh(desk, id).await? {
        (store, Some(entry)) => store.delete_with_late_parts(&entry).await,
        (_, None) => Ok(()),
    }
}

pub(crate) async fn delete(desk: &Desk, id: &str) -> Result<()> {
    desk.files.remove(&format!("{FOLDER}/{id}")).await?;
    delete_from_mesh(desk, id).await?;
    let mut db = desk.store.write().await?;
    db.run("UPDATE recording SET place = 'deleted' WHERE id = $1", args![id]).await?;
    db.commit().await
}

pub(crate) async fn reseal(desk: &Desk, id: &str) -> Result<()> {
    let mut db = desk.store.read().await?;
    let Some(stored) = find(&mut db, id).await? else { return Ok(()) };
    let contact = Contact::find(&mut db, stored.contact_id.as_deref().unwrap_or_default()).await?;
    drop(db);
    if let Some(contact) = contact.filter(|_| stored.place == "mesh") {
        let key = contact.key(&desk.keys)?;
        let Some(wav) = read_from_mesh(desk, &stored.id).await? else { return Ok(()) };
        desk.files.put(&format!("{FOLDER}/{id}"), key.seal_bytes(id, wav)?).await?;
        let mut db = desk.store.write().await?;
        let sql = "UPDATE recording SET place = 'file' WHERE id = $1 AND place IN ('mesh', 'file')";
        let is_kept = db.run(sql, args![id]).await? > 0;
        db.commit().await?;
        if !is_kept {
            // It was erased meanwhile.
            desk.files.remove(&format!("{FOLDER}/{id}")).await?;
        }
    }
    delete_from_mesh(desk, id).await
}

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/recordings/{id}",
        Scope::Recordings,
        "Download a recording as WAV",
        download,
    );
}

async fn download(cx: Context, Id { id }: Id, _: Empty) -> Result<Download> {
    let mut db = cx.store.read().await?;
    let contact = find(&mut db, &id)
        .await?
        .and_then(|stored| stored.contact_id)
        .ok_or_else(|| not_found("recording"))?;
    let person = Person::open(&mut db, &cx.principal, &contact).await?;
    drop(db);
    let wav = read(&cx, &person, &id).await?.ok_or_else(|| not_found("recording"))?;
    cx.audit("recording.play", &person.root.id).await?;
    Ok(Download::new("audio/wav", wav).named(format!("{id}.wav")))
}
