//! Imports contacts. The whole file is checked first, and a row with a known number updates that contact, so
//! an import that was interrupted can be repeated.

use std::collections::HashMap;

use anyhow::{Result, anyhow, ensure};
use mesh_workbook::SheetOptions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use super::sheet::LIMIT;
use super::sheet::{Row, Sheet};
use super::{Contact, phone_hash, search};
use crate::access::Scope;
use crate::error::invalid;
use crate::http::{Context, Upload};
use crate::settings::{Section as _, Settings, check_country};
use crate::store::{Cell, Db, placeholders};
use crate::{Desk, audit, now};

const BATCH: usize = 500;
const ERRORS_MAX: usize = 20;

#[derive(Default, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Options {
    /// Country of numbers without a country code, such as DE [default: that of the settings]
    #[arg(long)]
    country: Option<String>,
    /// Encoding of a file that is not Unicode, such as gbk
    #[arg(long)]
    encoding: Option<String>,
    /// Sheet to read, if a workbook has several
    #[arg(long)]
    sheet: Option<String>,
    /// Leave out the hidden rows and columns of a workbook (true), or read them (false)
    #[arg(long, value_name = "BOOL")]
    skip_hidden: Option<bool>,
    /// Only check the file and count
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct ImportResult {
    pub(crate) created: usize,
    pub(crate) updated: usize,
    /// How the file was read.
    pub(crate) notes: Vec<String>,
}

pub(super) async fn upload(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<ImportResult> {
    let importer = Importer {
        desk: &cx,
        actor: &cx.principal.id,
        sees_minors: cx.principal.has(Scope::Minors),
    };
    importer.run(bytes.into(), options, &mut |_| ()).await
}

pub(crate) struct Importer<'a> {
    pub(crate) desk: &'a Desk,
    pub(crate) actor: &'a str,
    pub(crate) sees_minors: bool,
}

fn refuse_rows(errors: &[String]) -> anyhow::Error {
    let more = if errors.len() >= ERRORS_MAX { "\nand perhaps more" } else { "" };
    invalid("", format!("nothing was imported:\n{}{more}", errors.join("\n")))
}

fn read_rows(
    bytes: &[u8],
    options: &Options,
    country: Option<&str>,
) -> Result<(Vec<Row>, Vec<String>)> {
    let hidden = options
        .skip_hidden
        .map(|skips| if skips { mesh_workbook::Hidden::Skip } else { mesh_workbook::Hidden::Read });
    let sheet = Sheet::open(
        bytes,
        options.encoding.as_deref(),
        &SheetOptions { sheet: options.sheet.clone(), hidden },
    );
    let sheet = sheet.map_err(|error| {
        let why = format!("{error:#}")
            .replace("--hidden read or --hidden skip", "--skip-hidden true or false");
        invalid("", format!("the file cannot be read: {why}"))
    })?;
    let mut rows = Vec::new();
    let mut errors = Vec::new();
    let mut lines = HashMap::new();
    for row in sheet.rows(country) {
        match row {
            Ok(row) => {
                let earlier = row
                    .identifiers()
                    .iter()
                    .filter_map(|key| lines.insert(key.clone(), row.line))
                    .min();
                errors.extend(earlier.map(|earlier| {
                    format!("line {}: it is the same contact as line {earlier}: keep one", row.line)
                }));
                rows.push(row);
            }
            Err(error) => errors.push(error),
        }
        if errors.len() >= ERRORS_MAX {
            break;
        }
    }
    ensure!(errors.is_empty(), refuse_rows(&errors));
    Ok((rows, sheet.notes))
}

impl Row {
    /// A row without a number is known by its addresses.
    fn identifiers(&self) -> &[String] {
        if self.profile.phones.is_empty() { &self.profile.emails } else { &self.profile.phones }
    }
}

impl Importer<'_> {
    /// `progress` gets the number of rows that are done.
    pub(crate) async fn run(
        &self,
        bytes: Vec<u8>,
        options: Options,
        progress: &mut (dyn FnMut(usize) + Send),
    ) -> Result<ImportResult> {
        let store = &self.desk.store;
        let settings = Settings::load(&mut store.read().await?).await?;
        let country = options.country.as_deref().or(settings.country()).map(str::to_uppercase);
        country.as_deref().map_or(Ok(()), |country| check_country("country", country))?;
        let is_dry_run = options.dry_run;
        let (rows, notes) =
            tokio::task::spawn_blocking(move || read_rows(&bytes, &options, country.as_deref()))
                .await??;
        let updated = self.check(&rows).await?;
        let result = ImportResult { created: rows.len() - updated, updated, notes };
        if is_dry_run {
            return Ok(result);
        }
        for (index, batch) in rows.chunks(BATCH).enumerate() {
            let mut db = store.write().await?;
            if index == 0 {
                audit::add(&mut db, self.actor, "contact.import", &format!("{} rows", rows.len()))
                    .await?;
            }
            self.store_batch(&mut db, batch).await?;
            db.commit().await?;
            progress(index * BATCH + batch.len());
        }
        Ok(result)
    }

    /// Returns how many rows have a contact already.
    async fn check(&self, rows: &[Row]) -> Result<usize> {
        let mut known = 0;
        let mut errors = Vec::new();
        for batch in rows.chunks(BATCH) {
            let owners = self.find_owners(&mut self.desk.store.read().await?, batch).await?;
            for (row, owner) in batch.iter().zip(owners) {
                let is_minor =
                    |owner: &Option<Contact>| owner.as_ref().is_some_and(|owner| owner.is_minor);
                match owner {
                    Ok(owner) if is_minor(&owner) && !self.sees_minors => {
                        errors.push(format!("line {}: you may not change this contact", row.line));
                    }
                    Ok(Some(owner)) if owner.legal_hold => {
                        errors.push(format!("line {}: this contact has a legal hold", row.line));
                    }
                    Ok(owner) => {
                        self.desk.keys.of_class(is_minor(&owner) || row.is_minor == Some(true))?;
                        known += usize::from(owner.is_some());
                    }
                    Err(error) => errors.push(format!("line {}: {error}", row.line)),
                }
            }
            errors.truncate(ERRORS_MAX);
        }
        ensure!(errors.is_empty(), refuse_rows(&errors));
        Ok(known)
    }

    async fn find_owners(&self, db: &mut Db, rows: &[Row]) -> Result<Vec<Result<Option<Contact>>>> {
        let keys = &self.desk.keys;
        let hashes: Vec<Vec<String>> = rows
            .iter()
            .map(|row| row.profile.phones.iter().map(|phone| phone_hash(keys, phone)).collect())
            .collect();
        let mut owners: HashMap<String, String> = HashMap::new();
        for chunk in hashes.concat().chunks(100) {
            let sql = format!(
                "SELECT id, contact_id FROM identifier WHERE id IN ({})",
                placeholders(1, chunk.len())
            );
            owners.extend(
                db.all::<(String, String)>(&sql, chunk.iter().map(Cell::from).collect()).await?,
            );
        }
        let mut found = Vec::new();
        for (row, hashes) in rows.iter().zip(&hashes) {
            let mut ids: Vec<String> =
                hashes.iter().filter_map(|hash| owners.get(hash)).cloned().collect();
            if let Some(email) = row.profile.emails.first().filter(|_| hashes.is_empty()) {
                ids = search::find(db, &[search::email_hash(keys, email)], 2).await?;
            }
            ids.sort();
            ids.dedup();
            found.push(match ids.as_slice() {
                [] if hashes.is_empty() && row.is_minor == Some(true) => {
                    Err(anyhow!("a minor needs a number, because nothing else can find one"))
                }
                [] => Ok(None),
                [id] => Ok(Contact::find(db, id).await?),
                _ => Err(anyhow!("it fits several contacts: write one row for each")),
            });
        }
        Ok(found)
    }

    async fn store_batch(&self, db: &mut Db, rows: &[Row]) -> Result<()> {
        db.lock("people").await?;
        let mut new = Vec::new();
        for (row, owner) in rows.iter().zip(self.find_owners(db, rows).await?) {
            let Some(contact) = owner? else {
                new.push((&row.profile, row.is_minor.unwrap_or(false)));
                continue;
            };
            // An earlier row may have changed it.
            let Some(contact) = Contact::lock(db, &contact.id).await? else { continue };
            let stored = contact.profile(&self.desk.keys)?;
            let mut profile = row.profile.clone();
            profile.fill_from(stored.clone());
            profile.is_vip = row.is_vip.unwrap_or(stored.is_vip);
            let is_minor = row.is_minor.unwrap_or(contact.is_minor);
            if profile != stored || is_minor != contact.is_minor {
                contact.update(self.desk, db, &profile, is_minor).await?;
            }
        }
        Contact::create(&self.desk.keys, db, &new, now()).await.map(drop)
    }
}
