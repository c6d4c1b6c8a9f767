//! Finds the contact of a row with unknown numbers by its e-mail address.
//!
//! A customer who has only written mail has a contact without a number, which the row completes. Colleagues
//! share mailboxes and parents share theirs with minors, so any other contact with the address stays apart.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::keys::Keys;
use desk_platform::store::{Cell, Db, placeholders};

use super::row::Row;
use crate::contacts::{Person, emails, search};
use crate::ids::ContactId;

const QUERY_HASHES_MAX: usize = 100;

/// What the rows of one file have in common.
pub(super) struct AddressMatcher {
    /// The addresses that several rows have.
    shared: BTreeSet<String>,
    /// The roots of the people who get a number from an earlier row.
    completed: BTreeSet<ContactId>,
}

/// Returns the addresses of these rows that any contact has confirmed.
pub(super) async fn find_confirmed(
    keys: &Keys,
    db: &mut Db,
    rows: &[Row],
) -> Result<BTreeSet<String>> {
    let addresses = rows.iter().flat_map(|row| &row.profile.emails);
    let addresses = BTreeMap::from_iter(addresses.map(|it| (emails::hash(keys, it), it)));
    let mut confirmed = BTreeSet::new();
    for hashes in Vec::from_iter(addresses.keys()).chunks(QUERY_HASHES_MAX) {
        let sql = format!(
            "SELECT DISTINCT hash FROM contact_email WHERE is_claimed = 0 AND hash IN ({})",
            placeholders(1, hashes.len())
        );
        let found: Vec<String> =
            db.all(&sql, hashes.iter().map(|it| Cell::from(*it)).collect()).await?;
        confirmed.extend(found.iter().filter_map(|it| addresses.get(it)).map(|it| (*it).clone()));
    }
    Ok(confirmed)
}

/// Returns up to two adults who have confirmed one of the addresses, each with the member who has.
async fn find_adults(
    keys: &Keys,
    db: &mut Db,
    addresses: &[&String],
) -> Result<Vec<(ContactId, Person)>> {
    let mut adults: Vec<(ContactId, Person)> = Vec::new();
    for address in addresses {
        for id in emails::find_confirmed(keys, db, address).await? {
            if adults.len() < 2 && adults.iter().all(|(_, known)| known.member(&id).is_none()) {
                let person = Person::find(db, &id).await?.filter(|it| !it.root.is_minor);
                adults.extend(person.map(|person| (id, person)));
            }
        }
    }
    Ok(adults)
}

impl AddressMatcher {
    pub(super) fn new(rows: &[Row]) -> Self {
        let mut seen = BTreeSet::new();
        let addresses = rows.iter().flat_map(|row| &row.profile.emails);
        let shared = addresses.filter(|it| !seen.insert(*it)).cloned().collect();
        Self { shared, completed: BTreeSet::new() }
    }

    /// Takes a row that would create a contact, and the result of [`find_confirmed`]. Notes a duplicate.
    pub(super) async fn find_contact(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        row: &mut Row,
        confirmed: &BTreeSet<String>,
    ) -> Result<Option<ContactId>> {
        let keys = &desk.keys;
        if row.profile.phones.is_empty() || row.is_minor == Some(true) || row.fault.is_some() {
            return Ok(None);
        }
        let addresses =
            Vec::from_iter(row.profile.emails.iter().filter(|it| confirmed.contains(*it)));
        let adults = find_adults(keys, db, &addresses).await?;
        if let [(id, person)] = adults.as_slice() {
            let stored = person.profile(keys)?;
            let is_colleague = addresses.iter().any(|it| self.shared.contains(*it))
                && !stored.name.is_empty()
                && search::name_hash(keys, &stored.name)
                    != search::name_hash(keys, &row.profile.name);
            if stored.phones.is_empty()
                && !is_colleague
                && !person.root.legal_hold
                && self.completed.insert(person.root.id.clone())
            {
                return Ok(Some(id.clone()));
            }
        }
        let note = "another contact has its e-mail address: if they are one person, merge them under Duplicates";
        row.notes.extend((!adults.is_empty()).then(|| note.to_owned()));
        Ok(None)
    }
}
