//! The audit log. Rows name contacts only by id, and are chained by SHA-256 a few seconds after their commit.
//!
//! The head of the chain is sealed with the master key. A copy in the files shows a database that was set back.
//! Each row also has a MAC, so that one which was inserted by SQL shows. 0.3.0 writes none: a row with the action
//! `audit.accept` vouches for all before it.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::files::Files;
use crate::store::{Db, args};
use crate::{Desk, Timestamp, new_id, now};

const HEAD: &str = "audit_head";
pub(crate) const COPY_FOLDER: &str = crate::files::AUDIT_FOLDER;
pub const COPY: &str = "audit/head";
const BATCH: i64 = 1_000;
const ACCEPT: &str = "audit.accept";

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AuditRow {
    pub id: String,
    at: Timestamp,
    /// A user's id, `token:NAME`, `command` or `desk`.
    actor: String,
    action: String,
    subject: String,
    /// The place in the chain. Null for the newest rows.
    seq: Option<i64>,
    hash: Option<String>,
    /// The IPv4 address or IPv6 network of the request.
    client: Option<String>,
    #[serde(skip_serializing)]
    mac: Option<String>,
}

impl AuditRow {
    fn new(id: String, at: Timestamp, client: Option<&str>, fields: [&str; 3]) -> Self {
        let [actor, action, subject] = fields.map(|text| text.replace('\0', "\u{fffd}"));
        let client = client.map(str::to_owned);
        Self { id, at, actor, action, subject, seq: None, hash: None, client, mac: None }
    }

    fn sign(&self, db: &Db) -> Result<String> {
        let Self { id, at, actor, action, subject, client, .. } = self;
        let tag =
            db.sign(&serde_json::json!([id, at, actor, action, subject, client]).to_string())?;
        Ok(BASE64.encode(tag.as_ref().get(..16).unwrap_or_default()))
    }

    async fn insert(self, db: &mut Db) -> Result<()> {
        let mac = self.sign(db)?;
        let Self { id, at, actor, action, subject, client, .. } = self;
        let sql = "INSERT INTO audit (id, at, actor, action, subject, client, mac) \
            VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING";
        db.run(sql, args![id, at, actor, action, subject, &client, mac]).await.map(drop)
    }
}

#[derive(Default, Serialize, Deserialize, PartialEq)]
struct Head {
    seq: i64,
    hash: String,
}

impl Head {
    async fn read(desk: &Desk, db: &mut Db) -> Result<Self> {
        db.meta(HEAD)
            .await?
            .map_or(Ok(Self::default()), |sealed| desk.keys.master.open(HEAD, &sealed))
    }

    fn advance(&mut self, row: &AuditRow) {
        self.seq += 1;
        let fields = serde_json::json!([
            self.hash,
            self.seq,
            row.id,
            row.at,
            row.actor,
            row.action,
            row.subject
        ]);
        self.hash = hex::encode(Sha256::digest(fields.to_string()));
    }
}

pub async fn add(db: &mut Db, actor: &str, action: &str, subject: &str) -> Result<()> {
    AuditRow::new(new_id(), now(), None, [actor, action, subject]).insert(db).await
}

/// Adds the actor, action and subject of a request.
pub async fn add_from(db: &mut Db, client: &str, row: [&str; 3]) -> Result<()> {
    AuditRow::new(new_id(), now(), Some(client), row).insert(db).await
}

/// Adds the actor, action and subject of an event of the mesh, which may arrive twice.
pub async fn add_once(db: &mut Db, event: &str, at: Timestamp, row: [&str; 3]) -> Result<()> {
    let random = Sha256::digest(event).first_chunk().copied().unwrap_or_default();
    let unix_ms = at.as_millis().unsigned_abs();
    let id = uuid::Builder::from_unix_timestamp_millis(unix_ms, &random).into_uuid();
    AuditRow::new(id.to_string(), at, None, row).insert(db).await
}

async fn read_copy(desk: &Desk, files: &Files) -> Result<Option<Head>> {
    if files.paths(COPY_FOLDER).await?.is_empty() {
        return Ok(None);
    }
    desk.keys.master.open(HEAD, str::from_utf8(&files.get(COPY).await?)?).map(Some)
}

/// Returns the place in the chain that the copy of the head in `files` names. Fails for that of another key.
pub async fn copied_position(desk: &Desk, files: &Files) -> Result<Option<i64>> {
    Ok(read_copy(desk, files).await?.map(|head| head.seq))
}

/// Checks that the chain still has the row that the copy of its head names.
async fn check_copy(desk: &Desk) -> Result<()> {
    let Some(copy) = read_copy(desk, &desk.files).await? else { return Ok(()) };
    let sql = "SELECT hash FROM audit WHERE seq = $1";
    let hash: Option<String> = desk.store.one(sql, args![copy.seq]).await?;
    ensure!(
        hash == Some(copy.hash),
        "the audit log was rewritten or shortened at or before row {}; if you have restored the database, run desk restore --in-place, which deletes {COPY} in {}",
        copy.seq,
        desk.files
    );
    Ok(())
}

async fn save_copy(desk: &Desk, head: &Head) -> Result<()> {
    check_copy(desk).await?;
    desk.files.put(COPY, desk.keys.master.seal(HEAD, head)?.into_bytes()).await
}

/// Copies the head on a standby, which chains no rows itself.
pub(crate) async fn copy_head(desk: &Desk) -> Result<()> {
    let head = Head::read(desk, &mut desk.store.read().await?).await?;
    if read_copy(desk, &desk.files).await?.unwrap_or_default() == head {
        return Ok(());
    }
    save_copy(desk, &head).await
}

/// Returns the new head, unless all rows were chained already.
async fn chain_batch(desk: &Desk, db: &mut Db) -> Result<Option<Head>> {
    db.lock(HEAD).await?;
    let sql = "SELECT * FROM audit WHERE seq IS NULL ORDER BY id LIMIT $1";
    let rows: Vec<AuditRow> = db.all(sql, args![BATCH]).await?;
    if rows.is_empty() {
        return Ok(None);
    }
    let mut head = Head::read(desk, db).await?;
    for row in &rows {
        head.advance(row);
        let sql = "UPDATE audit SET seq = $2, hash = $3 WHERE id = $1";
        db.run(sql, args![&row.id, head.seq, &head.hash]).await?;
    }
    db.set_meta(HEAD, &desk.keys.master.seal(HEAD, &head)?).await?;
    Ok(Some(head))
}

pub async fn chain(desk: &Desk) -> Result<()> {
    let mut newest = None;
    loop {
        let mut db = desk.store.write().await?;
        let Some(head) = chain_batch(desk, &mut db).await? else { break };
        db.commit().await?;
        newest = Some(head);
    }
    if let Some(head) = newest
        && let Err(error) = save_copy(desk, &head).await
    {
        tracing::warn!("{error:#}");
    }
    Ok(())
}

pub(crate) async fn has_acceptance(db: &mut Db) -> Result<bool> {
    db.exists("SELECT id FROM audit WHERE subject = 'audit' AND action = $1", args![ACCEPT]).await
}

/// Vouches for the rows so far. It is chained at once, or a row with an earlier id could get before it.
pub async fn accept(desk: &Desk, db: &mut Db, actor: &str) -> Result<()> {
    while chain_batch(desk, db).await?.is_some() {}
    add(db, actor, ACCEPT, "audit").await?;
    chain_batch(desk, db).await.map(drop)
}

#[derive(Debug)]
pub struct Verified {
    pub rows: i64,
    /// Those without a valid MAC that were accepted, or await the first acceptance.
    pub unsigned: i64,
}

/// Checks the whole chain. It writes the rows from the first to the last that fall
/// in `period` as JSON lines, each with the hash before it.
pub async fn verify(
    desk: &Desk,
    period: std::ops::Range<Timestamp>,
    out: &mut (dyn Write + Send),
) -> Result<Verified> {
    let mut db = desk.store.snapshot().await?;
    let sealed_head = Head::read(desk, &mut db).await?;
    let sql = "SELECT MIN(seq), MAX(seq) FROM audit WHERE at >= $1 AND at < $2";
    let (first, last): (Option<i64>, Option<i64>) =
        db.one(sql, args![period.start, period.end]).await?.unwrap_or_default();
    let mut head = Head::default();
    let mut unsigned = 0;
    let mut first_unaccepted = None;
    let mut has_acceptance = false;
    loop {
        let sql = "SELECT * FROM audit WHERE seq > $1 ORDER BY seq LIMIT $2";
        let rows: Vec<AuditRow> = db.all(sql, args![head.seq, BATCH]).await?;
        if rows.is_empty() {
            break;
        }
        for row in rows {
            let previous = head.hash.clone();
            head.advance(&row);
            ensure!(row.seq == Some(head.seq), "audit row {} was removed", head.seq);
            ensure!(row.hash.as_ref() == Some(&head.hash), "audit row {} was altered", head.seq);
            if row.mac != Some(row.sign(&db)?) {
                first_unaccepted.get_or_insert((head.seq, unsigned));
                unsigned += 1;
            } else if row.action == ACCEPT && (row.actor != "desk" || !has_acceptance) {
                // Hiding the first acceptance for a moment makes desk write another.
                first_unaccepted = None;
            }
            has_acceptance |= row.action == ACCEPT;
            if (first..=last).contains(&row.seq) {
                let mut line = serde_json::to_value(&row)?;
                line.as_object_mut()
                    .map(|fields| fields.insert("previous".into(), previous.into()));
                writeln!(out, "{line}")?;
            }
        }
    }
    if head != sealed_head {
        bail!(
            "the audit log was rewritten or shortened: it has {} rows and had {}",
            head.seq,
            sealed_head.seq
        );
    }
    drop(db);
    check_copy(desk).await?;
    if let Some((seq, earlier)) = first_unaccepted.filter(|_| has_acceptance) {
        bail!(
            "audit rows that desk has not signed: {}, beginning with row {seq}; somebody has inserted or altered them, unless a desk of 0.3.0 or earlier wrote them: only then run desk audit accept",
            unsigned - earlier
        );
    }
    Ok(Verified { rows: head.seq, unsigned })
}
