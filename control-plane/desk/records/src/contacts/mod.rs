//! Customers. Each contact has its own data key, and a telephone number belongs to one contact.
//!
//! A merge only sets `merged_into`, so it can be undone. The contacts under one root are a [`Person`].

mod api;
mod area;
pub mod consent;
pub mod do_not_call;
mod duplicates;
pub mod emails;
pub mod events;
mod filter;
mod holders;
pub mod import;
mod merge;
mod minors;
mod profile;
mod search;
pub mod upgrade;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use desk_platform::access::Principal;
use desk_platform::error::{conflict, forbidden, not_found, refusal};
use desk_platform::events::publish;
use desk_platform::health::Level;
use desk_platform::keys::{Key, Keys};
use desk_platform::roles::Scope;
use desk_platform::rotation::SealedColumn;
use desk_platform::store::{Cell, Db, Lifetime, Restore, Treatment, args, placeholders};
use desk_platform::{App, Desk, Timestamp, new_id};
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub use self::api::ContactView;
pub use self::area::Area;
use self::events::{
    ContactCreated, ContactMarkedMinor, ContactMerged, ContactUnmerged, ContactUpdated,
    PhoneReplaced,
};
pub use self::profile::Profile;
use crate::confinement::Record;
use crate::ids::ContactId;

const MEMBERS_MAX: usize = 50;
const FORMER_PHONES_MAX: usize = 100;
const UPGRADE_INTERVAL: Duration = Duration::from_secs(10);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    app.routes(duplicates::routes);
    minors::register(app);
    app.add(SealedColumn { table: "contact", column: "data_key", prefix: "", has_minors: true });
    app.backfill("contacts", UPGRADE_INTERVAL, |desk| Box::pin(upgrade::run(desk)));
    app.backfill("contact words", UPGRADE_INTERVAL, |desk| Box::pin(upgrade::refold(desk)));
    app.check("contacts", Level::Warning, "set minors_key in desk.toml", |desk| {
        Box::pin(async {
            minors::check(desk).await?;
            upgrade::check(desk).await
        })
    });
    // A refusal holds after an erasure.
    app.tables(Treatment::Retained, &[("refusal", Restore::Journal, Lifetime::UntilDeleted)]);
    app.webhook::<ContactCreated>("contact.created");
    app.webhook::<ContactUpdated>("contact.updated");
    app.webhook::<ContactMerged>("contact.merged");
    app.webhook::<ContactUnmerged>("contact.unmerged");
}

#[derive(Clone, Deserialize)]
pub struct Contact {
    pub id: ContactId,
    data_key: String,
    profile: String,
    former_phones: Option<String>,
    claimed_emails: Option<String>,
    pub is_minor: bool,
    pub legal_hold: bool,
    merged_into: Option<ContactId>,
    pub active_at: Timestamp,
    version: i64,
    indexed_version: i64,
    automatic_merge: Option<String>,
}

pub fn phone_hash(keys: &Keys, phone: &str) -> String {
    keys.hash("phone", phone)
}

/// Returns the id of the contact that has this number.
pub async fn find_by_phone(keys: &Keys, db: &mut Db, phone: &str) -> Result<Option<ContactId>> {
    db.one("SELECT contact_id FROM identifier WHERE id = $1", args![phone_hash(keys, phone)]).await
}

impl Contact {
    pub async fn find(db: &mut Db, id: &ContactId) -> Result<Option<Self>> {
        db.one("SELECT * FROM contact WHERE id = $1", args![id]).await
    }

    /// Reads the contacts whose ids are in an SQL list, each with whether it is a whole person.
    pub(crate) async fn select(
        db: &mut Db,
        ids: &str,
        args: Vec<Cell>,
    ) -> Result<Vec<(Self, bool)>> {
        #[derive(Deserialize)]
        struct Merged {
            merged_count: i64,
        }
        let sql = format!(
            "SELECT *, (SELECT COUNT(*) FROM contact WHERE merged_into = k.id) AS merged_count \
             FROM contact AS k WHERE id IN ({ids})"
        );
        let read = |(contact, Merged { merged_count }): (Self, _)| {
            let is_alone = merged_count == 0 && contact.merged_into.is_none();
            (contact, is_alone)
        };
        Ok(db.pairs(&sql, args).await?.into_iter().map(read).collect())
    }

    /// Reads a contact, and keeps others from changing or erasing it until the commit.
    pub async fn lock(db: &mut Db, id: &ContactId) -> Result<Option<Self>> {
        db.one("SELECT * FROM contact WHERE id = $1 FOR UPDATE", args![id]).await
    }

    /// Reads the contact of a row in another table. `lock` is empty or [`desk_platform::store::FOR_UPDATE`].
    pub async fn of_row(db: &mut Db, table: &str, id: &str, lock: &str) -> Result<Option<Self>> {
        let owner = format!("SELECT contact_id FROM {table} WHERE id = $1");
        db.one(&format!("SELECT * FROM contact WHERE id = ({owner}){lock}"), args![id]).await
    }

    pub fn key(&self, keys: &Keys) -> Result<Key> {
        keys.of_class(self.is_minor)?.unwrap(&self.id, &self.data_key)
    }

    pub fn profile(&self, keys: &Keys) -> Result<Profile> {
        self.key(keys)?.open(&self.id, &self.profile)
    }

    /// Returns the numbers that were removed from it. The mesh's records may still have them.
    pub fn former_phones(&self, keys: &Keys) -> Result<Vec<String>> {
        let open = |sealed: &String| self.key(keys)?.open(&format!("{} phones", self.id), sealed);
        self.former_phones.as_ref().map_or(Ok(Vec::new()), open)
    }

    /// Notes an activity, from which retention counts.
    pub async fn touch(&self, db: &mut Db) -> Result<()> {
        if self.active_at < desk_platform::now() - desk_platform::MINUTE {
            let sql = "UPDATE contact SET active_at = $3 WHERE id IN ($1, $2)";
            let root = self.root_id(db).await?;
            db.run(sql, args![&self.id, root, desk_platform::now()]).await?;
        }
        Ok(())
    }

    /// Makes open pages read the person's timeline again.
    pub async fn mark_changed(&self, db: &mut Db) -> Result<()> {
        let root = self.root_id(db).await?;
        db.mark_changed(&root);
        Ok(())
    }

    async fn root_id(&self, db: &mut Db) -> Result<ContactId> {
        let person =
            if self.merged_into.is_some() { Person::find(db, &self.id).await? } else { None };
        Ok(person.map_or_else(|| self.id.clone(), |person| person.root.id))
    }

    /// Holds for the whole person, because only contacts of one class can be merged.
    pub fn check_readable(&self, principal: &Principal) -> Result<()> {
        if self.is_minor { principal.require(Scope::Minors) } else { Ok(()) }
    }

    pub fn is_readable(&self, principal: &Principal) -> bool {
        self.check_readable(principal).is_ok()
    }

    pub fn check_no_hold(&self) -> Result<()> {
        let held =
            || conflict("LEGAL_HOLD", "the contact has a legal hold", "ask a privacy officer");
        (!self.legal_hold).then_some(()).ok_or_else(held)
    }

    /// Creates contacts whose numbers nobody has, and returns their ids.
    pub async fn create(
        keys: &Keys,
        db: &mut Db,
        all: &[(&Profile, bool)],
        active_at: Timestamp,
    ) -> Result<Vec<ContactId>> {
        let mut ids = Vec::new();
        let mut contacts = Vec::new();
        let mut identifiers = Vec::new();
        let mut addresses = Vec::new();
        let mut terms = Vec::new();
        for &(profile, is_minor) in all {
            let id = ContactId::from(new_id());
            let key = Key::generate()?;
            contacts.push(args![
                &id,
                keys.of_class(is_minor)?.wrap(&id, &key)?,
                key.seal(&id, profile)?,
                is_minor,
                active_at,
                1_i64
            ]);
            addresses.extend(emails::rows(keys, &id, &profile.emails, &[]));
            identifiers
                .extend(profile.phones.iter().map(|phone| args![phone_hash(keys, phone), &id]));
            terms.extend(
                search::terms(keys, &id, profile, is_minor).into_iter().map(|term| args![term]),
            );
            ids.push(id);
        }
        db.insert(
            "contact (id, data_key, profile, is_minor, active_at, indexed_version)",
            contacts,
        )
        .await?;
        db.insert(emails::COLUMNS, addresses).await?;
        db.insert("identifier (id, contact_id)", identifiers).await?;
        db.insert("term (id)", terms).await?;
        crate::search::mark_created(db, "contact", &ids).await?;
        Ok(ids)
    }

    pub async fn create_one(
        desk: &Desk,
        db: &mut Db,
        profile: &Profile,
        is_minor: bool,
        active_at: Timestamp,
    ) -> Result<ContactId> {
        check_phones(&desk.keys, db, profile, None).await?;
        let id = Self::create(&desk.keys, db, &[(profile, is_minor)], active_at)
            .await?
            .pop()
            .context("no contact was made")?;
        publish(desk, db, ContactCreated { contact_id: id.clone() }).await?;
        Ok(id)
    }

    /// Names a locked contact that has no name.
    pub(crate) async fn fill_name(&self, desk: &Desk, db: &mut Db, name: String) -> Result<()> {
        let profile = self.profile(&desk.keys)?;
        if !profile.name.is_empty() || name.is_empty() || self.legal_hold {
            return Ok(());
        }
        let claimed = self.claimed_emails(&desk.keys)?;
        self.update(desk, db, &Profile { name, ..profile }, self.is_minor, &claimed).await?;
        publish(desk, db, ContactUpdated { contact_id: self.id.clone() }).await
    }

    /// Replaces the profile and the class of a locked contact.
    async fn update(
        &self,
        desk: &Desk,
        db: &mut Db,
        profile: &Profile,
        is_minor: bool,
        claimed_emails: &[String],
    ) -> Result<()> {
        let Self { id, .. } = self;
        let keys = &desk.keys;
        self.check_no_hold()?;
        if is_minor != self.is_minor {
            let merged: Option<String> =
                db.one("SELECT id FROM contact WHERE merged_into = $1", args![id]).await?;
            ensure!(
                merged.is_none() && self.merged_into.is_none(),
                conflict(
                    "MERGED",
                    "merged contacts cannot change their class",
                    "undo the merge first"
                )
            );
        }
        check_phones(keys, db, profile, Some(id)).await?;
        self.unindex(db).await?;
        let key = self.key(keys)?;
        let mut former = [self.profile(keys)?.phones, self.former_phones(keys)?].concat();
        former.retain(|phone| !profile.phones.contains(phone));
        former.truncate(FORMER_PHONES_MAX);
        let former = key.seal(&format!("{id} phones"), &former)?;
        let sql = "UPDATE contact SET data_key = $2, profile = $3, is_minor = $4, former_phones = $5, version = version + 1 WHERE id = $1";
        db.run(
            sql,
            args![
                id,
                keys.of_class(is_minor)?.wrap(id, &key)?,
                key.seal(id, profile)?,
                is_minor,
                former
            ],
        )
        .await?;
        emails::store(keys, db, self, &profile.emails, claimed_emails).await?;
        let root = self.root_id(db).await?;
        mark_profiles_changed(db, [id, &root]);
        crate::search::mark_stale(db, "contact", id).await?;
        let identifiers = profile.phones.iter().map(|phone| args![phone_hash(keys, phone), id]);
        db.insert("identifier (id, contact_id)", identifiers.collect()).await?;
        let terms = search::terms(keys, id, profile, is_minor).into_iter().map(|term| args![term]);
        db.insert("term (id)", terms.collect()).await?;
        if is_minor != self.is_minor {
            minors::record(db, id, is_minor).await?;
        }
        if is_minor && !self.is_minor {
            publish(desk, db, ContactMarkedMinor { contact_id: id.clone() }).await?;
        }
        Ok(())
    }

    /// Removes its numbers and words.
    pub async fn unindex(&self, db: &mut Db) -> Result<()> {
        db.run("DELETE FROM identifier WHERE contact_id = $1", args![&self.id]).await?;
        search::delete_terms(db, &self.id).await
    }
}

fn number_taken() -> mesh_web::Problem {
    mesh_web::Problem::new(
        axum::http::StatusCode::CONFLICT,
        "NUMBER_TAKEN",
        "another contact has one of these numbers",
        "merge the two contacts",
    )
}

async fn check_phones(
    keys: &Keys,
    db: &mut Db,
    profile: &Profile,
    own: Option<&ContactId>,
) -> Result<()> {
    for phone in &profile.phones {
        // Messages and calls lock a number before its contact, which is locked by now.
        if own.is_some() && find_by_phone(keys, db, phone).await?.as_ref() == own {
            continue;
        }
        db.lock(&phone_hash(keys, phone)).await?;
        let holder = find_by_phone(keys, db, phone).await?;
        ensure!(holder.is_none() || holder.as_ref() == own, refusal(number_taken()));
    }
    Ok(())
}

/// A contact that is not merged into another, and all that are merged into it.
pub struct Person {
    pub root: Contact,
    pub merged: Vec<Contact>,
}

impl Person {
    /// `id` may be that of any member.
    pub async fn find(db: &mut Db, id: &ContactId) -> Result<Option<Self>> {
        let Some((member, is_alone)) = Contact::select(db, "$1", args![id]).await?.pop() else {
            return Ok(None);
        };
        Self::of_selected(db, member, is_alone).await
    }

    /// Takes a result of [`Contact::select`].
    pub(crate) async fn of_selected(
        db: &mut Db,
        member: Contact,
        is_alone: bool,
    ) -> Result<Option<Self>> {
        match is_alone {
            true => Ok(Some(Self { root: member, merged: Vec::new() })),
            false => Self::of(db, member).await,
        }
    }

    /// Finds the person who has a number.
    pub async fn of_phone(keys: &Keys, db: &mut Db, phone: &str) -> Result<Option<Self>> {
        match find_by_phone(keys, db, phone).await? {
            Some(id) => Self::find(db, &id).await,
            None => Ok(None),
        }
    }

    pub async fn of(db: &mut Db, member: Contact) -> Result<Option<Self>> {
        let mut root = member;
        for _ in 0..MEMBERS_MAX {
            let Some(parent) = &root.merged_into else { break };
            let Some(parent) = Contact::find(db, parent).await? else { return Ok(None) };
            root = parent;
        }
        // Few contacts are merged, and SQLite makes three temporary tables for the recursive query.
        let sql = "SELECT id FROM contact WHERE merged_into = $1 LIMIT 1";
        if !db.exists(sql, args![&root.id]).await? {
            return Ok(Some(Self { merged: Vec::new(), root }));
        }
        let sql = "WITH RECURSIVE member (id) AS (SELECT id FROM contact WHERE merged_into = $1 \
                   UNION SELECT contact.id FROM contact JOIN member ON contact.merged_into = member.id) \
                   SELECT * FROM contact WHERE id IN (SELECT id FROM member) ORDER BY id";
        Ok(Some(Self { merged: db.all(sql, args![&root.id]).await?, root }))
    }

    /// Finds a person whom the caller may see.
    pub async fn open(db: &mut Db, principal: &Principal, id: &ContactId) -> Result<Self> {
        let person = Self::find(db, id).await?.ok_or_else(|| not_found("contact"))?;
        ensure!(
            person.is_admitted(db, principal).await?,
            forbidden("this contact is not in your queues")
        );
        person.root.check_readable(principal).map(|()| person)
    }

    /// Returns the name, or else an address, for a supervisor's list. It is `None` without the right to read it.
    pub fn listed_name(&self, keys: &Keys, principal: &Principal) -> Result<Option<String>> {
        if !self.root.is_readable(principal) || keys.of_class(self.root.is_minor).is_err() {
            return Ok(None);
        }
        let Profile { name, phones, emails, .. } = self.profile(keys)?;
        let mut names = [name].into_iter().chain(phones).chain(emails);
        Ok(Some(names.find(|it| !it.is_empty()).unwrap_or_default()))
    }

    /// Returns false only for a confined user.
    pub async fn is_admitted(&self, db: &mut Db, principal: &Principal) -> Result<bool> {
        for member in self.members() {
            if Record::Contact.admits(db, principal, &member.id).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn members(&self) -> impl Iterator<Item = &Contact> {
        std::iter::once(&self.root).chain(&self.merged)
    }

    pub fn member(&self, id: &ContactId) -> Option<&Contact> {
        self.members().find(|member| member.id == *id)
    }

    pub fn key_of(&self, keys: &Keys, member: &ContactId) -> Result<Key> {
        self.member(member).ok_or_else(|| not_found("contact"))?.key(keys)
    }

    /// Returns the members' ids as a list of parameters that begins at `$1`, and their values.
    pub fn ids(&self) -> (String, Vec<Cell>) {
        let ids: Vec<Cell> = self.members().map(|member| Cell::from(&member.id)).collect();
        (placeholders(1, ids.len()), ids)
    }

    /// Runs a query that ends in a column with ids of contacts, for the rows of the members.
    pub async fn select<T: DeserializeOwned>(&self, desk: &Desk, query: &str) -> Result<Vec<T>> {
        let (ids, values) = self.ids();
        desk.store.all(&format!("{query} IN ({ids}) ORDER BY 1"), values).await
    }

    /// Removes the `old` numbers, and adds the first of `new`, which are forms of one locked number, unless a
    /// contact has it. A contact with a legal hold stays as it is.
    pub(crate) async fn replace_phone(
        &self,
        desk: &Desk,
        db: &mut Db,
        old: &[String],
        new: &[String],
    ) -> Result<()> {
        let mut missing = new.first().cloned();
        for form in new {
            if find_by_phone(&desk.keys, db, form).await?.is_some() {
                missing = None;
            }
        }
        for member in self.members() {
            let Some(member) = Contact::lock(db, &member.id).await? else { continue };
            let before = member.profile(&desk.keys)?;
            let kept = before.phones.iter().filter(|it| new.contains(it) || !old.contains(it));
            let phones = missing.take().into_iter().chain(kept.cloned()).collect();
            let profile = Profile { phones, ..before.clone() };
            if profile != before && !member.legal_hold {
                let claimed = member.claimed_emails(&desk.keys)?;
                member.update(desk, db, &profile, member.is_minor, &claimed).await?;
                publish(desk, db, ContactUpdated { contact_id: member.id }).await?;
            }
        }
        let hashes = |all: &[String]| all.iter().map(|it| phone_hash(&desk.keys, it)).collect();
        publish(desk, db, PhoneReplaced { old: hashes(old), new: hashes(new) }).await
    }

    /// Returns the hashes of the members' numbers.
    pub async fn phone_hashes(&self, db: &mut Db) -> Result<Vec<String>> {
        let (ids, values) = self.ids();
        db.all(&format!("SELECT id FROM identifier WHERE contact_id IN ({ids})"), values).await
    }

    pub fn profile(&self, keys: &Keys) -> Result<Profile> {
        let mut profile = self.root.profile(keys)?;
        for member in &self.merged {
            profile.fill_from(member.profile(keys)?);
        }
        Ok(profile)
    }
}

/// Makes open pages read a name and addresses again. That is audited, so they do not on every change of a contact.
fn mark_profiles_changed(db: &mut Db, ids: [&ContactId; 2]) {
    ids.into_iter().for_each(|id| db.mark_part_changed("profile", id));
}
