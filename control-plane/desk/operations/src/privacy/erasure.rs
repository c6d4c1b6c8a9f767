//! Erasure. One transaction deletes a person's keys and content, and a job then reaches the recordings and
//! the mesh. Calls and tickets stay as anonymous counts.
//!
//! Each erasure is also listed in the files, outside the database, so that a restore can repeat it.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use desk_platform::error::{Permanent, invalid, not_found, unavailable};
use desk_platform::events::publish;
use desk_platform::http::{Context, Cursor, Done, Empty, Id, IdWith, List, PAGE};
use desk_platform::jobs::{self, Job};
use desk_platform::mesh::client::MeshErasure;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp, audit, mesh, new_id, now};
use desk_records::contacts::{Contact, Person, emails, find_by_phone, phone_hash, upgrade};
use desk_records::conversations::mail::{Remains, erase_participant};
use desk_records::ids::{ContactId, ConversationId};
use desk_records::personal_data::{self, Erasure, PersonErased};
use desk_records::search::Traces;
use desk_records::{conversations, recordings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::review::{Review, Subject};

pub(crate) const FOLDER: &str = desk_platform::files::ERASURES_FOLDER;
/// Each attempt adds one for each number.
const FINGERPRINTS_MAX: usize = 200;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Counts {
    contacts: u64,
    notes: u64,
    calls: u64,
    recordings: u64,
    #[serde(default)]
    messages: u64,
    #[serde(default)]
    cases: u64,
    /// Test questions of the bot that have the person's address, number or name.
    #[serde(default)]
    bot_questions: u64,
    /// Each is in the mesh's audit log as `people/FINGERPRINT`. Their salts are not kept, so they reveal no number.
    #[serde(default)]
    fingerprints: Vec<String>,
    /// Null if an earlier version has erased the person.
    review: Option<Review>,
    /// CDRs and queued events from which the mesh has removed a number.
    mesh_records: u64,
    /// What is not done yet, or was out of reach.
    problem: Option<String>,
    #[serde(default)]
    remaining: Remaining,
}

/// Where the person may still appear.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Remaining {
    /// Other contacts that have one of the person's e-mail addresses.
    contacts: Vec<ContactId>,
    /// Conversations of others in which the person took part. The other messages may quote them.
    conversations: Vec<ConversationId>,
    /// Such conversations that are unchanged, because of a legal hold or a missing key for minors.
    unchanged_conversations: Vec<ConversationId>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Receipt {
    id: String,
    contact_id: ContactId,
    /// The contact's, which is also the name of its export.
    pseudonym: String,
    requested_by: String,
    created_at: Timestamp,
    /// Null until the recordings and the mesh's records are erased too.
    finished_at: Option<Timestamp>,
    erased: Counts,
}

/// An entry of the list in the files. It has only ids and keyed hashes.
#[derive(Serialize, Deserialize)]
struct ErasureRecord {
    requested_by: String,
    erased_at: Timestamp,
    contact_ids: Vec<ContactId>,
    identifiers: Vec<String>,
    /// The hashes of the addresses whose mail the person got.
    #[serde(default)]
    emails: Vec<String>,
    #[serde(default)]
    remaining_contacts: Vec<ContactId>,
    /// The conversations of others whose bounces name one of the addresses.
    #[serde(default)]
    bounced: Vec<ConversationId>,
    review: Option<Review>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct ErasureJob {
    receipt: String,
    numbers: Vec<String>,
    recordings: Vec<String>,
    /// The calls in which the mesh has found a number.
    calls: BTreeSet<String>,
}

/// Deletes a contact and all its data from the database.
pub(super) async fn delete_contact(
    desk: &Desk,
    db: &mut Db,
    id: &ContactId,
    erasure: &mut Erasure,
) -> Result<()> {
    let Some(contact) = Contact::lock(db, id).await? else { return Ok(()) };
    for owner in personal_data::owners(&desk.app).iter().rev() {
        owner.erase(desk, db, &contact, erasure).await?;
    }
    Ok(())
}

async fn erase(
    desk: &Desk,
    db: &mut Db,
    receipt: &str,
    record: &ErasureRecord,
    numbers: Vec<String>,
    mut erasure: Erasure,
) -> Result<()> {
    for id in &record.contact_ids {
        delete_contact(desk, db, id, &mut erasure).await?;
    }
    let Remains { quoting, unchanged } =
        Box::pin(erase_participant(desk, db, &record.emails, &record.bounced, &mut erasure))
            .await?;
    let Erasure {
        contacts,
        notes,
        calls,
        messages,
        cases,
        recordings,
        bot_questions,
        documents,
        ..
    } = erasure;
    let mut review = record.review.clone();
    if let Some(review) = &mut review {
        review.documents.extend(documents);
        review.documents.sort();
        review.documents.dedup();
    }
    let counts = Counts {
        contacts,
        notes,
        calls,
        messages,
        cases,
        bot_questions,
        review,
        recordings: recordings.len() as u64,
        remaining: Remaining {
            contacts: record.remaining_contacts.clone(),
            conversations: quoting,
            unchanged_conversations: unchanged,
        },
        ..Counts::default()
    };
    let job =
        ErasureJob { receipt: receipt.to_owned(), numbers, recordings, ..ErasureJob::default() };
    for hash in record.identifiers.iter().chain(&record.emails) {
        let sql = "INSERT INTO tombstone (id, erased_at) VALUES ($1, $2) \
                   ON CONFLICT (id) DO UPDATE SET erased_at = $2 WHERE tombstone.erased_at < $2";
        db.run(sql, args![hash, record.erased_at]).await?;
    }
    let row = args![
        receipt,
        record.contact_ids.first().cloned(),
        &record.requested_by,
        record.erased_at,
        serde_json::to_string(&counts)?
    ];
    db.insert("privacy_request (id, contact_id, requested_by, created_at, receipt)", vec![row])
        .await?;
    jobs::add(desk, db, &job, None).await.map(drop)
}

/// Returns a person's numbers, and the former ones that nobody else has now.
pub(super) async fn list_numbers(desk: &Desk, db: &mut Db, person: &Person) -> Result<Vec<String>> {
    let mut numbers = BTreeSet::from_iter(person.profile(&desk.keys)?.phones);
    for member in person.members() {
        for phone in member.former_phones(&desk.keys)? {
            if find_by_phone(&desk.keys, db, &phone).await?.is_none() {
                numbers.insert(phone);
            }
        }
    }
    Ok(numbers.into_iter().collect())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Others {
    /// Contacts with one of its e-mail addresses that are the same person, as ids separated by commas.
    also: Option<String>,
}

/// Returns the person and the others that were named, and then the contacts that keep one of their addresses.
async fn find_people(
    cx: &Context,
    db: &mut Db,
    id: &ContactId,
    also: &str,
) -> Result<(Vec<Person>, Vec<ContactId>)> {
    let person = Person::open(db, &cx.principal, id).await?;
    let mut sharing = person.sharing_contacts(db).await?;
    let mut people = vec![person];
    for id in also.split(',').filter(|id| !id.is_empty()).map(ContactId::from) {
        if people.iter().all(|person| person.member(&id).is_none()) {
            let other = Person::open(db, &cx.principal, &id).await?;
            ensure!(
                sharing.iter().any(|id| other.member(id).is_some()),
                invalid(
                    "also",
                    "names a contact that has none of the addresses: erase it by itself"
                )
            );
            people.push(other);
        }
    }
    for other in people.iter().skip(1) {
        sharing.extend(other.sharing_contacts(db).await?);
    }
    sharing.retain(|id| people.iter().all(|person| person.member(id).is_none()));
    Ok((people, Vec::from_iter(BTreeSet::from_iter(sharing))))
}

async fn search_owners(desk: &Desk, traces: &Traces) -> Result<Erasure> {
    let mut erasure = Erasure::default();
    for owner in personal_data::owners(&desk.app).iter().rev() {
        owner.search(desk, traces, &mut erasure).await?;
    }
    Ok(erasure)
}

/// Searches before the transaction, which would keep all other writes waiting.
async fn search_others(
    cx: &Context,
    id: &ContactId,
    also: &str,
) -> Result<(Erasure, Review, Vec<ConversationId>)> {
    let mut db = cx.store.read().await?;
    let (people, _) = find_people(cx, &mut db, id, also).await?;
    let mut hashes = Vec::new();
    for person in &people {
        person.root.check_no_hold()?;
        let held = person.held_emails(&cx.keys, &mut db).await?;
        hashes.extend(held.iter().map(|email| emails::hash(&cx.keys, email)));
    }
    drop(db);
    let subject = Subject::new(cx, &people, &hashes);
    let mut traces = subject.collect_traces().await?;
    let (mut review, bounced) = subject.search(&mut traces).await?;
    let erasure = search_owners(cx, &traces).await?;
    review.documents.extend(erasure.documents.iter().cloned());
    Ok((erasure, review, bounced))
}

impl ErasureRecord {
    async fn read(desk: &Desk, receipt: &str) -> Result<Self> {
        let name = format!("{FOLDER}/{receipt}");
        desk.keys.master.open(&name, str::from_utf8(&desk.files.get(&name).await?)?)
    }

    /// Returns the erased numbers as far as an older state of the contacts has them.
    async fn recover_numbers(&self, desk: &Desk, db: &mut Db) -> Result<Vec<String>> {
        let keys = &desk.keys;
        let mut numbers = BTreeSet::new();
        for id in &self.contact_ids {
            if let Some(contact) = Contact::find(db, id).await? {
                numbers.extend(contact.profile(keys).unwrap_or_default().phones);
                numbers.extend(contact.former_phones(keys).unwrap_or_default());
            }
        }
        // Another contact may have got one of them before the erasure.
        numbers.retain(|number| self.identifiers.contains(&phone_hash(keys, number)));
        Ok(Vec::from_iter(numbers))
    }

    async fn recover_traces(&self, desk: &Desk) -> Result<Traces> {
        let mut people = Vec::new();
        for id in &self.contact_ids {
            let contact = Contact::find(&mut desk.store.read().await?, id).await?;
            people.extend(contact.map(|root| Person { root, merged: Vec::new() }));
        }
        Subject::new(desk, &people, &self.emails).collect_traces().await
    }

    /// Returns the person's numbers, which the record has only as hashes.
    async fn add(&mut self, desk: &Desk, db: &mut Db, person: &Person) -> Result<Vec<String>> {
        let keys = &desk.keys;
        let numbers = list_numbers(desk, db, person).await?;
        self.contact_ids.extend(person.members().map(|member| member.id.clone()));
        self.identifiers.extend(numbers.iter().map(|number| phone_hash(keys, number)));
        let (ids, values) = person.ids();
        let sql = format!("SELECT id FROM address WHERE contact_id IN ({ids})");
        self.identifiers.extend(db.all::<String>(&sql, values).await?);
        for email in person.held_emails(keys, db).await? {
            self.identifiers.extend(emails::older_hashes(keys, &email));
            self.emails.push(emails::hash(keys, &email));
        }
        Ok(numbers)
    }
}

pub(super) async fn begin(cx: Context, params: IdWith<Others>, _: Empty) -> Result<Done> {
    upgrade::index_addresses(&cx).await?;
    let id = ContactId::from(params.id);
    let also = params.query.also.unwrap_or_default();
    let (erasure, review, bounced) = Box::pin(search_others(&cx, &id, &also)).await?;
    let mut db = cx.store.write().await?;
    db.lock("people").await?;
    let (people, remaining_contacts) = find_people(&cx, &mut db, &id, &also).await?;
    let mut record = ErasureRecord {
        requested_by: cx.principal.id.clone(),
        erased_at: now(),
        contact_ids: Vec::new(),
        identifiers: Vec::new(),
        emails: Vec::new(),
        remaining_contacts,
        bounced,
        review: Some(review),
    };
    let mut numbers = Vec::new();
    for person in &people {
        person.root.check_no_hold()?;
        numbers.extend(record.add(&cx, &mut db, person).await?);
    }
    let receipt = new_id();
    erase(&cx, &mut db, &receipt, &record, numbers, erasure).await?;
    publish(&cx, &mut db, PersonErased { contact_ids: record.contact_ids.clone() }).await?;
    // The one write to the files inside a transaction: no erasure may be committed without being listed.
    let name = format!("{FOLDER}/{receipt}");
    let put = cx.files.put(&name, cx.keys.master.seal(&name, &record)?.into_bytes());
    let put = tokio::time::timeout(std::time::Duration::from_secs(5), put).await;
    if let Err(error) = put.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        drop(db);
        // It may have arrived all the same, and the next start would then erase.
        let _ = cx.files.remove(&name).await;
        return Err(unavailable(&error, "check files in desk.toml, and erase again"));
    }
    for other in people.iter().skip(1) {
        audit::add(&mut db, &cx.principal.id, "contact.erase", &other.root.id).await?;
    }
    let subject = record.contact_ids.first().map_or("", |id| id);
    cx.commit(db, "contact.erase", subject).await?;
    Ok(Done { id: receipt })
}

/// Returns the ids of the listed erasures that the database knows, and of those that it lacks.
async fn list_receipts(desk: &Desk) -> Result<(Vec<String>, Vec<String>)> {
    let known: Vec<String> = desk.store.all("SELECT id FROM privacy_request", args![]).await?;
    let known = BTreeSet::from_iter(known);
    let paths = desk.files.paths(FOLDER).await?;
    let ids =
        paths.iter().filter_map(|path| path.rsplit('/').next()).filter(|id| !id.contains('.'));
    Ok(ids.map(str::to_owned).partition(|id| known.contains(id)))
}

/// The erasures that a database has done, and that the mesh's restored CDRs may lack.
pub(crate) struct DoneErasures(Vec<(String, ErasureRecord)>);

impl DoneErasures {
    pub(crate) async fn read(desk: &Desk) -> Result<Self> {
        let mut records = Vec::new();
        for receipt in list_receipts(desk).await?.0 {
            let record = ErasureRecord::read(desk, &receipt).await?;
            records.push((receipt, record));
        }
        Ok(Self(records))
    }

    pub(crate) fn contact_ids(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(|(_, it)| &it.contact_ids).map(ToString::to_string).collect()
    }

    /// Returns a job for each erasure of which `db` has a number.
    pub(crate) async fn recover_jobs(&self, desk: &Desk, db: &mut Db) -> Result<Vec<ErasureJob>> {
        let mut jobs = Vec::new();
        for (receipt, record) in &self.0 {
            let numbers = record.recover_numbers(desk, db).await?;
            if !numbers.is_empty() {
                jobs.push(ErasureJob {
                    receipt: receipt.clone(),
                    numbers,
                    ..ErasureJob::default()
                });
            }
        }
        Ok(jobs)
    }
}

impl ErasureJob {
    /// Opens the receipt again until the job is done.
    pub(crate) async fn repeat(&self, desk: &Desk, db: &mut Db) -> Result<()> {
        let sql = "UPDATE privacy_request SET finished_at = NULL WHERE id = $1";
        if db.run(sql, args![&self.receipt]).await? > 0 {
            jobs::add(desk, db, self, None).await?;
        }
        Ok(())
    }
}

/// Repeats each listed erasure that the database does not know, and returns their number. `with_mesh` says
/// that the mesh's CDRs are as old as the database.
pub async fn replay(desk: &Desk, with_mesh: bool) -> Result<usize> {
    let mut repeated = 0;
    for receipt in list_receipts(desk).await?.1 {
        let record = ErasureRecord::read(desk, &receipt).await?;
        let traces = Box::pin(record.recover_traces(desk)).await?;
        let erasure = search_owners(desk, &traces).await?;
        let mut db = desk.store.write().await?;
        db.lock("people").await?;
        if db.exists("SELECT id FROM privacy_request WHERE id = $1", args![&receipt]).await? {
            continue;
        }
        let mut numbers = record.recover_numbers(desk, &mut db).await?;
        // The mesh may have new calls of these numbers by now, so only an erasure that was just cut off goes on.
        numbers.retain(|_| with_mesh || now() < record.erased_at + desk_platform::HOUR);
        erase(desk, &mut db, &receipt, &record, numbers, erasure).await?;
        audit::add(
            &mut db,
            "desk",
            "contact.erase",
            record.contact_ids.first().map_or("", |id| id),
        )
        .await?;
        db.commit().await?;
        repeated += 1;
    }
    Ok(repeated)
}

#[async_trait]
impl Job for ErasureJob {
    const KIND: &str = "erasure";

    async fn run(self, desk: &Desk, id: &str) -> Result<()> {
        finish(desk, id, self).await
    }
}

async fn finish(desk: &Desk, id: &str, mut job: ErasureJob) -> Result<()> {
    let mut more = Counts::default();
    let outcome = erase_outside(desk, id, &mut job, &mut more).await;
    let mut db = desk.store.write().await?;
    let stored: Option<String> = db
        .one("SELECT receipt FROM privacy_request WHERE id = $1 FOR UPDATE", args![&job.receipt])
        .await?;
    let mut counts: Counts = serde_json::from_str(&stored.context("the receipt is missing")?)?;
    counts.mesh_records += more.mesh_records;
    counts.recordings += more.recordings;
    counts.fingerprints.extend(more.fingerprints);
    counts.fingerprints.drain(..counts.fingerprints.len().saturating_sub(FINGERPRINTS_MAX));
    counts.problem = outcome.as_ref().err().map(|error| format!("{error:#}")).or(more.problem);
    let sql = "UPDATE privacy_request SET receipt = $2, finished_at = $3 WHERE id = $1";
    db.run(sql, args![&job.receipt, serde_json::to_string(&counts)?, outcome.is_ok().then(now)])
        .await?;
    db.mark_changed_as("erasure", &job.receipt);
    db.commit().await?;
    desk.store.purge_log().await?;
    outcome
}

/// Goes on after a failure, so that one POP that is down keeps nothing else from being erased.
async fn erase_outside(
    desk: &Desk,
    id: &str,
    job: &mut ErasureJob,
    counts: &mut Counts,
) -> Result<()> {
    let mut outcome = conversations::message::attachments::sweep(desk, now()).await;
    for id in &job.recordings {
        if let Err(error) = recordings::delete(desk, id).await {
            outcome = Err(error);
            break;
        }
    }
    if desk.config.mesh.api.is_empty() && !job.numbers.is_empty() {
        counts.problem = Some("the mesh's CDRs still have the numbers, because desk.toml has no mesh.api: run meshctl erase".into());
        return outcome;
    }
    for number in job.numbers.clone() {
        match mesh::client::erase(desk, &number).await {
            Ok(erasure) => {
                counts.fingerprints.extend(erasure.fingerprint(&number));
                let MeshErasure { records, calls, incomplete_at, .. } = erasure;
                counts.mesh_records += records;
                // The mesh names them only once.
                job.calls.extend(calls);
                jobs::save(desk, id, job).await?;
                if !incomplete_at.is_empty() {
                    let members = incomplete_at.join(", ");
                    outcome = Err(anyhow!(
                        "the mesh could not erase at {members}: see meshctl doctor, and remove hosts that are gone with meshctl hosts remove"
                    ));
                }
            }
            Err(error) if error.is::<Permanent>() => counts.problem = Some(format!("{error:#}")),
            Err(error) => outcome = Err(error),
        }
    }
    outcome.and(delete_recordings_of(desk, &job.calls, counts).await)
}

/// These calls may be older than desk, or their events may still be on their way.
async fn delete_recordings_of(
    desk: &Desk,
    calls: &BTreeSet<String>,
    counts: &mut Counts,
) -> Result<()> {
    if desk.config.recordings.is_none() || calls.is_empty() {
        return Ok(());
    }
    let store = recordings::mesh_store(desk)?;
    let entries = store.list(Some(&desk.config.mesh.tenant)).await?;
    let mut erased = Vec::new();
    for call in calls {
        // Another contact may have had the number at that time.
        let sql = "SELECT contact_id FROM call WHERE id = $1 AND contact_id IS NOT NULL";
        if !desk.store.exists(sql, args![call]).await? {
            erased.push(call.as_str());
        }
    }
    if let Err(error) = store.list_as_erased(&erased).await {
        counts.problem = Some(format!("{error:#}"));
    }
    for entry in entries {
        if !entry.is_deleted && erased.binary_search(&entry.call.to_string().as_str()).is_ok() {
            store.delete_with_late_parts(&entry).await?;
            counts.recordings += 1;
        }
    }
    Ok(())
}

async fn select(cx: &Context, condition: &str, id: &str) -> Result<Vec<Receipt>> {
    let sql = format!(
        "SELECT id, contact_id, requested_by, created_at, finished_at, receipt FROM privacy_request \
         WHERE {condition} ORDER BY id DESC LIMIT {PAGE}"
    );
    let mut receipts = Vec::new();
    for row in cx.store.all(&sql, args![id]).await? {
        let (id, contact_id, requested_by, created_at, finished_at, counts): (
            String,
            ContactId,
            _,
            _,
            _,
            String,
        ) = row;
        let mut erased: Counts = serde_json::from_str(&counts)?;
        if erased.review.is_none() {
            // An instance of 0.4.0 that finishes the erasure drops the fields that it does not know.
            erased.review = ErasureRecord::read(cx, &id).await.ok().and_then(|it| it.review);
        }
        receipts.push(Receipt {
            id,
            pseudonym: cx.keys.pseudonym(&contact_id),
            contact_id,
            requested_by,
            created_at,
            finished_at,
            erased,
        });
    }
    Ok(receipts)
}

pub(super) async fn list(
    cx: Context,
    Cursor { cursor }: Cursor,
    _: Empty,
) -> Result<List<Receipt>> {
    Ok(List::page(select(&cx, "id < $1", cursor.as_deref().unwrap_or("~")).await?, |receipt| {
        receipt.id.clone()
    }))
}

pub(super) async fn read(cx: Context, Id { id }: Id, _: Empty) -> Result<Receipt> {
    select(&cx, "id = $1", &id).await?.pop().ok_or_else(|| not_found("erasure"))
}
