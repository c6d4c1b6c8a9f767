//! Imports leads. Each becomes a contact, and a row that cannot be called is reported and left out.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use desk_platform::error::{conflict, not_found};
use desk_platform::http::{Context, IdWith, Upload};
use desk_platform::packs::Packs;
use desk_platform::store::{Db, args};
use desk_records::contacts::consent::{Consent, store_refusals};
use desk_records::contacts::import::{BATCH, CheckedFile, ImportPreview, Importer, People, Row};
use desk_records::contacts::{Area, find_by_phone, phone_hash};
use desk_records::table::{Options, Report};
use proto::e164::E164;
use schemars::JsonSchema;
use serde::Serialize;

use super::do_not_call::find_listed;
use super::spec::Campaign;

const LEADS_MAX: i64 = 500_000;

#[derive(Serialize, JsonSchema)]
pub(super) struct LeadImport {
    added: usize,
    /// The campaign had them. Their contacts and their consent were updated.
    known: usize,
    skipped: usize,
    /// The first 1,000 skipped rows, each with its line.
    problems: Vec<String>,
    /// How the file was read, and the countries without a market pack.
    notes: Vec<String>,
}

fn check_row(row: &Row) -> Result<()> {
    let [number, ..] = row.profile.phones.as_slice() else { bail!("it has no number") };
    ensure!(
        E164::parse(number).is_ok_and(|it| it.is_valid()),
        "its number is in no range that is in use: check its country code"
    );
    ensure!(
        Area::of(number, &row.profile.time_zone).is_known(),
        "its number has no time zone: add the column time zone"
    );
    ensure!(row.is_minor != Some(true), "minors are not called");
    row.consent_fault.as_ref().map_or(Ok(()), |fault| bail!("{fault}"))
}

async fn note_listed(cx: &Context, rows: &[Row], report: &mut Report) -> Result<()> {
    let hash =
        |row: &Row| phone_hash(&cx.keys, row.profile.phones.first().map_or("", String::as_str));
    let hashes = Vec::from_iter(rows.iter().map(hash));
    let listed = find_listed(&mut cx.store.read().await?, &hashes).await?;
    for (row, hash) in rows.iter().zip(&hashes) {
        if let Some(list) = listed.get(hash) {
            report.note_row(row.line, format!("its number is on the do-not-call list {list}"));
        }
    }
    Ok(())
}

async fn read(cx: &Context, bytes: Vec<u8>, options: Options) -> Result<CheckedFile> {
    let mut file = Importer::for_request(cx).check(bytes, options, check_row).await?;
    let People { rows, report, .. } = &mut file.people;
    if rows.iter().any(|row| row.profile.phones.len() > 1) {
        report.note("only the first number of a row is called".to_owned());
    }
    for batch in rows.chunks(BATCH) {
        note_listed(cx, batch, report).await?;
    }
    let packs = Packs::current(cx).await?;
    let numbers = rows.iter().flat_map(|row| row.profile.phones.first());
    let mut countries = BTreeSet::from_iter(numbers.map(|it| Area::of(it, "").country));
    countries.retain(|country| !packs.markets.contains_key(country));
    if !countries.is_empty() {
        let countries = Vec::from_iter(countries).join(", ");
        report
            .note(format!("no market pack applies to {countries}, only the campaign's own rules"));
    }
    Ok(file)
}

pub(super) async fn preview(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<ImportPreview> {
    let CheckedFile { sheet, people, .. } = read(&cx, bytes.into(), options).await?;
    Ok(ImportPreview::new(&sheet, people.rows.len(), &people.report))
}

/// Returns whether the lead is new. `place` orders it before all retries.
async fn add(cx: &Context, db: &mut Db, campaign: &str, row: &Row, place: i64) -> Result<bool> {
    let number = row.profile.phones.first().map_or("", String::as_str);
    let id = cx.keys.hash("lead", &format!("{campaign} {number}"));
    let contact = find_by_phone(&cx.keys, db, number).await?;
    let area = Area::of(number, &row.profile.time_zone).key(&cx.keys);
    let sql = "INSERT INTO lead (id, campaign, contact_id, number, area, has_consent, ready_at, due_at) \
        VALUES ($1, $2, $3, $4, $5, 0, $6, $6) ON CONFLICT DO NOTHING";
    let values = args![&id, campaign, &contact, phone_hash(&cx.keys, number), area, place];
    let is_new = db.run(sql, values).await? > 0;
    match row.consent {
        Consent::Unknown => {}
        Consent::Refused => {
            let sql = "UPDATE lead SET has_consent = 0, consent_at = NULL WHERE id = $1";
            db.run(sql, args![&id]).await?;
            // The rules would end it only within its calling hours.
            let sql = "UPDATE lead SET result = 'no_consent', ready_at = NULL, due_at = NULL, agent = NULL \
                WHERE id = $1 AND due_at IS NOT NULL";
            db.run(sql, args![&id]).await?;
        }
        Consent::Given(at) => {
            let sql = "UPDATE lead SET has_consent = 1, consent_at = COALESCE($2, consent_at) WHERE id = $1";
            db.run(sql, args![&id, at]).await?;
            // The rules decide again, also in the campaigns in which a refusal had ended it.
            let sql = "UPDATE lead SET result = NULL, ready_at = $2, due_at = $2 \
                WHERE contact_id = $1 AND result = 'no_consent'";
            db.run(sql, args![&contact, place]).await?;
        }
    }
    Ok(is_new)
}

pub(super) async fn upload(
    cx: Context,
    IdWith { id: campaign, query: options }: IdWith<Options>,
    Upload(bytes): Upload,
) -> Result<LeadImport> {
    let mut db = cx.store.read().await?;
    Campaign::find(&mut db, &campaign).await?.ok_or_else(|| not_found("campaign"))?;
    let sql = "SELECT COUNT(*) FROM lead WHERE campaign = $1";
    let mut place: i64 = db.one(sql, args![&campaign]).await?.unwrap_or(0);
    drop(db);
    let is_dry_run = options.dry_run;
    let CheckedFile { sheet, people, .. } = read(&cx, bytes.into(), options).await?;
    sheet.check()?;
    let People { rows, refusals, report } = people;
    if !is_dry_run {
        cx.audit("campaign.import", &campaign).await?;
        // A running campaign must not call before it knows them.
        store_refusals(&cx, &refusals, &campaign).await?;
    }
    let mut added = 0;
    for batch in rows.chunks(BATCH) {
        let mut db = cx.store.write().await?;
        Importer::for_request(&cx).store_batch(&mut db, batch, &campaign).await?;
        for row in batch {
            let is_new = add(&cx, &mut db, &campaign, row, place).await?;
            place += i64::from(is_new);
            added += usize::from(is_new);
        }
        if place > LEADS_MAX {
            let why = format!(
                "a campaign has at most 500,000 leads, so line {} and all after it were left out",
                batch.first().map_or(0, |row| row.line)
            );
            return Err(conflict("LIMIT", why, "make another campaign"));
        }
        if !is_dry_run {
            db.commit().await?;
        }
    }
    Ok(LeadImport {
        added,
        known: rows.len() - added,
        skipped: report.skipped,
        problems: report.problem_lines(),
        notes: report.notes(),
    })
}
