//! Imports contacts. The whole file is checked first, and a row with a known number updates that contact, so
//! an import that was interrupted can be repeated.
//!
//! Reading order: `fields`, `sheet` and `row`, then `people`, `addresses` and `update`.

mod addresses;
mod fields;
mod names;
mod people;
mod phones;
mod preview;
mod row;
mod sheet;
mod update;

use std::collections::HashMap;

use anyhow::{Result, anyhow};
use desk_platform::http::{Context, Upload};
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, Db, placeholders};
use desk_platform::{Desk, audit, now};
use mesh_numbers::Purpose;

use self::addresses::AddressMatcher;
pub use self::fields::Field;
pub use self::names::convert_language;
pub use self::people::{People, RowCheck};
use self::phones::is_mobile;
pub use self::preview::ImportPreview;
pub use self::row::Row;
pub(crate) use self::row::join_name;
pub use self::sheet::Sheet;
use super::consent::{Consent, lift_refusals, store_refusals};
use super::{Contact, Person, emails, find_by_phone, holders, phone_hash, search, upgrade};
use crate::ids::ContactId;
use crate::table::Options;
use crate::table::import::ImportResult;

pub const BATCH: usize = 500;

pub(super) async fn upload(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<ImportResult> {
    let importer = Importer::for_request(&cx);
    importer.run(bytes.into(), options, &mut |_| ()).await
}

pub(super) async fn preview(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<ImportPreview> {
    Importer::for_request(&cx).preview(bytes.into(), options, |_| Ok(())).await
}

pub struct Importer<'a> {
    pub desk: &'a Desk,
    pub actor: &'a str,
    pub sees_minors: bool,
}

/// A file whose rows have been compared with the stored contacts.
pub struct CheckedFile {
    pub sheet: Sheet,
    pub people: People,
    /// How many rows have a contact already.
    known: usize,
}

impl<'a> Importer<'a> {
    pub fn for_request(cx: &'a Context) -> Self {
        Self { desk: cx, actor: &cx.principal.id, sees_minors: cx.principal.has(Scope::Minors) }
    }

    pub async fn preview(
        &self,
        bytes: Vec<u8>,
        options: Options,
        check: RowCheck,
    ) -> Result<ImportPreview> {
        let CheckedFile { sheet, people, .. } = self.check(bytes, options, check).await?;
        Ok(ImportPreview::new(&sheet, people.rows.len(), &people.report))
    }

    /// `progress` gets the number of rows that are done.
    pub async fn run(
        &self,
        bytes: Vec<u8>,
        options: Options,
        progress: &mut (dyn FnMut(usize) + Send),
    ) -> Result<ImportResult> {
        let Options { skip_bad_rows, dry_run, .. } = options;
        let CheckedFile { sheet, people, known } = self.check(bytes, options, |_| Ok(())).await?;
        let People { rows, refusals, report } = people;
        sheet.check()?;
        drop(sheet);
        if !skip_bad_rows {
            report.check_complete()?;
        }
        let result = ImportResult::new(rows.len(), known, &report);
        if dry_run {
            return Ok(result);
        }
        store_refusals(self.desk, &refusals, "").await?;
        for (index, batch) in rows.chunks(BATCH).enumerate() {
            let mut db = self.desk.store.write().await?;
            if index == 0 {
                audit::add(&mut db, self.actor, "contact.import", &format!("{} rows", rows.len()))
                    .await?;
            }
            self.store_batch(&mut db, batch, "").await?;
            db.commit().await?;
            progress(index * BATCH + batch.len());
        }
        Ok(result)
    }

    /// Reads a file, and moves the rows that cannot be stored to its report.
    pub async fn check(
        &self,
        bytes: Vec<u8>,
        options: Options,
        check: RowCheck,
    ) -> Result<CheckedFile> {
        upgrade::index_addresses(self.desk).await?;
        let options = options.with_country(self.desk).await?;
        let now = now();
        let read = move || {
            let sheet = Sheet::open(&bytes, options, Purpose::Person)?;
            anyhow::Ok(CheckedFile { people: People::read(&sheet, check, now), sheet, known: 0 })
        };
        let mut file = tokio::task::spawn_blocking(read).await??;
        let mut matcher = AddressMatcher::new(&file.people.rows);
        let mut rows = std::mem::take(&mut file.people.rows).into_iter().peekable();
        while rows.peek().is_some() {
            let mut batch = Vec::from_iter(rows.by_ref().take(BATCH));
            let mut db = self.desk.store.read().await?;
            for row in batch.iter_mut().filter(|row| row.profile.phones.len() > 1) {
                self.set_aside_numbers_of_others(&mut db, row).await?;
            }
            let owners = self.find_owners(&mut db, &batch).await?;
            let confirmed = addresses::find_confirmed(&self.desk.keys, &mut db, &batch).await?;
            for (mut row, mut owner) in batch.into_iter().zip(owners) {
                if matches!(owner, Ok(None))
                    && let Some(id) =
                        matcher.find_contact(self.desk, &mut db, &mut row, &confirmed).await?
                {
                    owner = Ok(Contact::find(&mut db, &id).await?);
                    row.completes = Some(id);
                }
                if let Ok(owner) = &owner {
                    self.check_holders(&mut db, &mut row, owner.as_ref()).await?;
                }
                let People { rows, report, .. } = &mut file.people;
                match self.check_owner(&row, owner)? {
                    Ok(is_known) => {
                        file.known += usize::from(is_known);
                        row.notes.drain(..).for_each(|note| report.note_row(row.line, note));
                        rows.push(row);
                    }
                    Err(error) => report.skip(row.line, error.to_string()),
                }
            }
        }
        Ok(file)
    }

    /// Keeps a row from renaming a colleague, with whom it shares only a switchboard.
    async fn set_aside_numbers_of_others(&self, db: &mut Db, row: &mut Row) -> Result<()> {
        let keys = &self.desk.keys;
        let phones = row.profile.phones.clone();
        for phone in &phones {
            let Some(id) = find_by_phone(keys, db, phone).await? else { continue };
            let Some(owner) = Person::find(db, &id).await? else { continue };
            let Ok(mut other) = owner.profile(keys) else { continue };
            let claimed = owner.claimed_emails(keys)?;
            other.emails.retain(|email| !claimed.contains(email));
            let own = &row.profile;
            let has_own_number =
                |one: &[String], other: &[String]| one.iter().any(|it| !other.contains(it));
            let is_same_person = own.emails.iter().any(|it| other.emails.contains(it))
                || phones.iter().any(|it| other.phones.contains(it) && is_mobile(it));
            if !is_same_person
                && ![&own.name, &other.name].iter().any(|name| name.is_empty())
                && search::name_hash(keys, &own.name) != search::name_hash(keys, &other.name)
                && has_own_number(&phones, &other.phones)
                && has_own_number(&other.phones, &phones)
            {
                row.set_aside(|phone| other.phones.contains(phone));
            }
        }
        if row.profile.phones.is_empty() {
            row.fault = Some("each of its numbers belongs to another contact".to_owned());
        }
        Ok(())
    }

    /// Confined users cannot import, so minors are the only contacts that an importer may not read.
    async fn check_holders(
        &self,
        db: &mut Db,
        row: &mut Row,
        owner: Option<&Contact>,
    ) -> Result<()> {
        if self.sees_minors || owner.is_some_and(|owner| owner.is_minor) {
            return Ok(());
        }
        let becomes_minor = row.is_minor == Some(true);
        if holders::takes_from_minor(&self.desk.keys, db, &row.profile, owner, becomes_minor)
            .await?
        {
            let why = "a contact that you may not read has one of its numbers or e-mail addresses";
            row.fault = Some(why.to_owned());
        }
        Ok(())
    }

    /// Returns whether a row has a contact already, or why it cannot be stored.
    fn check_owner(&self, row: &Row, owner: Result<Option<Contact>>) -> Result<Result<bool>> {
        if let Some(fault) = &row.fault {
            return Ok(Err(anyhow!("{fault}")));
        }
        let is_minor = |owner: &Option<Contact>| owner.as_ref().is_some_and(|owner| owner.is_minor);
        Ok(match owner {
            Ok(owner) if is_minor(&owner) && !self.sees_minors => {
                Err(anyhow!("you may not change this contact"))
            }
            Ok(Some(owner)) if owner.legal_hold => Err(anyhow!("this contact has a legal hold")),
            Ok(owner) => {
                self.desk.keys.of_class(is_minor(&owner) || row.is_minor == Some(true))?;
                Ok(owner.is_some())
            }
            Err(error) => Err(error),
        })
    }

    async fn find_owners(&self, db: &mut Db, rows: &[Row]) -> Result<Vec<Result<Option<Contact>>>> {
        let keys = &self.desk.keys;
        let hashes: Vec<Vec<String>> = rows
            .iter()
            .map(|row| row.profile.phones.iter().map(|phone| phone_hash(keys, phone)).collect())
            .collect();
        let mut owners: HashMap<String, ContactId> = HashMap::new();
        for chunk in hashes.concat().chunks(100) {
            let sql = format!(
                "SELECT id, contact_id FROM identifier WHERE id IN ({})",
                placeholders(1, chunk.len())
            );
            owners.extend(
                db.all::<(String, ContactId)>(&sql, chunk.iter().map(Cell::from).collect()).await?,
            );
        }
        let mut found = Vec::new();
        for (row, hashes) in rows.iter().zip(&hashes) {
            let mut ids: Vec<ContactId> =
                hashes.iter().filter_map(|hash| owners.get(hash)).cloned().collect();
            if let Some(email) = row.profile.emails.first().filter(|_| hashes.is_empty()) {
                ids = emails::find_confirmed(keys, db, email).await?;
            }
            // It may have got a number since the file was checked.
            if let Some(id) = row.completes.as_ref().filter(|_| ids.is_empty())
                && let Some(person) = Person::find(db, id).await?
                && person.phone_hashes(db).await?.is_empty()
            {
                ids.push(id.clone());
            }
            let ids = one_of_each_person(db, ids).await?;
            found.push(match ids.as_slice() {
                [] => Ok(None),
                [id] if changes_merged_class(db, id, row).await? => Err(anyhow!(
                    "a merged contact cannot become a minor or an adult: undo the merge first"
                )),
                [id] => Ok(Contact::find(db, id).await?),
                _ => Err(anyhow!("it fits several contacts: write one row for each")),
            });
        }
        Ok(found)
    }

    /// `campaign` is empty unless the rows are its leads.
    pub async fn store_batch(&self, db: &mut Db, rows: &[Row], campaign: &str) -> Result<()> {
        db.lock("people").await?;
        let mut new = Vec::new();
        for (row, owner) in rows.iter().zip(self.find_owners(db, rows).await?) {
            if let Consent::Given(at) = row.consent {
                let at = at.or(row.earliest_consent);
                for phone in &row.profile.phones {
                    lift_refusals(&self.desk.keys, db, phone, campaign, at).await?;
                }
            }
            match owner? {
                Some(contact) => update::update_person(self.desk, db, &contact.id, row).await?,
                None => new.push((&row.profile, row.is_minor.unwrap_or(false))),
            }
        }
        Contact::create(&self.desk.keys, db, &new, now()).await.map(drop)
    }
}

async fn changes_merged_class(db: &mut Db, id: &ContactId, row: &Row) -> Result<bool> {
    let Some(is_minor) = row.is_minor else { return Ok(false) };
    let person = Person::find(db, id).await?;
    Ok(person.is_some_and(|it| !it.merged.is_empty() && it.root.is_minor != is_minor))
}

/// Returns the first contact, and one of another person if there is any.
async fn one_of_each_person(db: &mut Db, mut ids: Vec<ContactId>) -> Result<Vec<ContactId>> {
    ids.dedup();
    if let [first, _, ..] = ids.as_slice()
        && let Some(person) = Person::find(db, first).await?
    {
        let other = ids.iter().find(|id| person.member(id).is_none());
        ids = [first].into_iter().chain(other).cloned().collect();
    }
    Ok(ids)
}
