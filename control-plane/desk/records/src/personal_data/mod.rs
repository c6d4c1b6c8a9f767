//! How the owner of a table with customers' data exports, erases and expires it. `privacy` carries that out.

mod archive;

use std::collections::BTreeSet;

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::http::Context;
use desk_platform::packs::MarketRetention;
use desk_platform::settings::Periods;
use desk_platform::store::{Db, Lifetime, Restore, Rules, Treatment, args};
use desk_platform::{App, Desk};
use futures_util::future::BoxFuture;
use serde::Serialize;

pub use self::archive::{Archive, ExportedFile};
use crate::contacts::{Contact, ContactView, Person};
use crate::ids::ContactId;
use crate::search::Traces;

/// Only `search` has a default, so that an owner decides each of the others.
#[async_trait]
pub trait PersonalData: Send + Sync + 'static {
    fn tables(&self) -> &'static [Rules];

    async fn export(&self, cx: &Context, person: &Person, archive: &mut Archive) -> Result<()>;

    /// Deletes the rows of a locked contact, or makes them anonymous. Owners that were declared later come
    /// first, so a feature can still find its rows through calls, conversations and cases.
    async fn erase(
        &self,
        desk: &Desk,
        db: &mut Db,
        contact: &Contact,
        erasure: &mut Erasure,
    ) -> Result<()>;

    /// Finds the person in texts that name no contact. It runs before the erasure's transaction, which keeps all
    /// other writes waiting, and not when a retention period has ended.
    async fn search(&self, _: &Desk, _: &Traces, _: &mut Erasure) -> Result<()> {
        Ok(())
    }

    /// Returns `None` if no retention period of its own applies, so that it lasts as long as its contact.
    fn expiry(&self) -> Option<Expiry>;
}

/// What an erasure has done so far, for its receipt.
#[derive(Default)]
pub struct Erasure {
    /// What [`PersonalData::search`] has found, and is still to be deleted.
    pub bot_question_ids: Vec<String>,
    pub bot_run_ids: Vec<String>,
    /// What staff have written with the person's words or addresses, such as `test/orders`.
    pub documents: BTreeSet<String>,
    pub bot_questions: u64,
    pub contacts: u64,
    pub notes: u64,
    pub calls: u64,
    pub messages: u64,
    pub cases: u64,
    /// They are hidden, and their files are still to be deleted.
    pub recordings: Vec<String>,
}

/// A retention period.
pub struct Expiry {
    /// What the audit log calls the rows.
    pub name: &'static str,
    /// What follows `SELECT` for the ids of rows older than `$1`. It joins `contact`, and ends in a condition.
    pub select: &'static str,
    pub days: fn(&Periods) -> u32,
    /// With it, `select` also joins `call`.
    pub market_days: Option<fn(&MarketRetention) -> u32>,
    pub delete: for<'a> fn(&'a Desk, &'a mut Db, &'a str) -> BoxFuture<'a, Result<()>>,
}

/// Published in the transaction of an erasure that somebody has asked for.
#[derive(Serialize)]
pub struct PersonErased {
    pub contact_ids: Vec<ContactId>,
}

pub fn declare(app: &mut App, data: impl PersonalData) {
    app.tables(Treatment::Personal, data.tables());
    app.add::<Box<dyn PersonalData>>(Box::new(data));
}

pub fn owners(app: &App) -> &[Box<dyn PersonalData>] {
    app.all()
}

/// Comes before all other declarations, so that a contact is erased last.
pub fn register(app: &mut App) {
    declare(app, Contacts);
    app.webhook::<PersonErased>("contact.erased");
    // Keeps calls that are reported late from bringing an erased contact back.
    app.tables(Treatment::Retained, &[("tombstone", Restore::Backup, Lifetime::Forever)]);
}

struct Contacts;

#[async_trait]
impl PersonalData for Contacts {
    fn tables(&self) -> &'static [Rules] {
        &[
            ("contact", Restore::Journal, Lifetime::Period),
            ("contact_email", Restore::Backup, Lifetime::Owner),
            ("distinction", Restore::Backup, Lifetime::Owner),
            ("identifier", Restore::Backup, Lifetime::Owner),
            ("term", Restore::Backup, Lifetime::Owner),
        ]
    }

    async fn export(&self, cx: &Context, person: &Person, archive: &mut Archive) -> Result<()> {
        archive.add_json("contact.json", &ContactView::new(cx, person)?).await?;
        // They may be other people, so each needs an export of its own.
        let others = person.sharing_contacts(&mut cx.store.read().await?).await?;
        archive.add_list("contacts-with-the-same-address.json", &others).await
    }

    async fn erase(
        &self,
        _: &Desk,
        db: &mut Db,
        contact: &Contact,
        erasure: &mut Erasure,
    ) -> Result<()> {
        let id = &contact.id;
        contact.unindex(db).await?;
        erasure.contacts += db.run("DELETE FROM contact WHERE id = $1", args![id]).await?;
        db.run("DELETE FROM job WHERE lane = $1", args![id]).await?;
        // A backup may be older than an undone merge.
        db.run("UPDATE contact SET merged_into = NULL WHERE merged_into = $1", args![id])
            .await
            .map(drop)
    }

    fn expiry(&self) -> Option<Expiry> {
        None
    }
}
