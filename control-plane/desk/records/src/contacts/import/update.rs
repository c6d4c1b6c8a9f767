//! Writes a row to a stored person.
//!
//! The contact that the row has found gets its values, and keeps them if a merge is undone. The person shows
//! those of its root first, so the root gets the values that would otherwise stay hidden.

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::store::Db;

use super::row::Row;
use crate::contacts::{Contact, Person, Profile};
use crate::ids::ContactId;

/// Returns the texts and custom fields of `new` that differ from the shown ones.
fn find_differences(new: &Profile, shown: &Profile) -> Profile {
    let pick =
        |new: &String, shown: &String| if new == shown { String::new() } else { new.clone() };
    let mut fields = new.fields.clone();
    fields.retain(|name, value| shown.fields.get(name) != Some(value));
    Profile {
        name: pick(&new.name, &shown.name),
        company: pick(&new.company, &shown.company),
        language: pick(&new.language, &shown.language),
        time_zone: pick(&new.time_zone, &shown.time_zone),
        fields,
        ..Profile::default()
    }
}

/// Puts values before those of a contact, which an earlier row may have changed.
async fn overwrite(
    desk: &Desk,
    db: &mut Db,
    id: &ContactId,
    mut profile: Profile,
    row: &Row,
) -> Result<()> {
    let Some(contact) = Contact::lock(db, id).await? else { return Ok(()) };
    let stored = contact.profile(&desk.keys)?;
    let (confirmed, claimed): (Vec<_>, Vec<_>) =
        contact.claimed_emails(&desk.keys)?.into_iter().partition(|it| profile.emails.contains(it));
    profile.fill_from(stored.clone());
    profile.is_vip &= row.is_vip != Some(false);
    let is_minor = row.is_minor.unwrap_or(contact.is_minor);
    if profile != stored || is_minor != contact.is_minor || !confirmed.is_empty() {
        contact.update(desk, db, &profile, is_minor, &claimed).await?;
    }
    Ok(())
}

pub(super) async fn update_person(
    desk: &Desk,
    db: &mut Db,
    id: &ContactId,
    row: &Row,
) -> Result<()> {
    let Some(person) = Person::find(db, id).await? else { return Ok(()) };
    let shown = person.profile(&desk.keys)?;
    let mut new = row.profile.clone();
    if !row.has_complete_name && !shown.name.is_empty() {
        new.name.clear();
    }
    for other in person.members().filter(|member| member.id != *id) {
        let phones = other.profile(&desk.keys)?.phones;
        new.phones.retain(|phone| !phones.contains(phone));
        let is_root = other.id == person.root.id;
        let hidden = if is_root { find_differences(&new, &shown) } else { Profile::default() };
        overwrite(desk, db, &other.id, hidden, row).await?;
    }
    overwrite(desk, db, id, new, row).await
}
