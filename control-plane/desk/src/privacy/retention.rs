//! Deletes data that is older than the settings allow, in batches so that other writes get their turn.

use anyhow::Result;

use super::erasure::{Counts, delete_contact};
use crate::contacts::Person;
use crate::jobs::{self, Job};
use crate::packs::{MarketPack, Packs};
use crate::settings::{Section as _, Settings};
use crate::store::{Db, args};
use crate::{DAY, Desk, audit, cases, conversations, recordings};

const BATCH: usize = 200;

#[derive(Clone, Copy)]
enum Data {
    Recordings,
    Transcripts,
    Notes,
    Conversations,
    Cases,
    Contacts,
}

pub(crate) async fn apply(desk: &Desk, now: i64) -> Result<()> {
    let retention = Settings::load(&mut desk.store.read().await?).await?.retention;
    let packs = Packs::current(desk).await?;
    for (is_minor, periods) in [(false, retention.adult), (true, retention.minor)] {
        let rules = [
            (Data::Recordings, periods.recordings_days),
            (Data::Transcripts, periods.transcripts_days),
            (Data::Notes, periods.notes_days),
            (Data::Conversations, periods.conversations_days),
            (Data::Cases, periods.cases_days),
            (Data::Contacts, periods.inactive_contacts_days),
        ];
        let of_markets =
            packs.markets.iter().flat_map(|(country, MarketPack { retention, .. })| {
                [
                    (Data::Recordings, retention.recordings_days),
                    (Data::Transcripts, retention.transcripts_days),
                ]
                .map(|(data, days)| (data, days, Some(country.as_str())))
            });
        let rules = rules.into_iter().map(|(data, days)| (data, days, None)).chain(of_markets);
        for (data, days, country) in Vec::from_iter(rules) {
            let before = now - i64::from(days) * DAY;
            while days > 0 && delete_batch(desk, data, is_minor, before, country).await? > 0 {}
        }
    }
    desk.store.purge_log().await
}

/// Returns how many it has deleted.
async fn delete_batch(
    desk: &Desk,
    data: Data,
    is_minor: bool,
    before: i64,
    country: Option<&str>,
) -> Result<usize> {
    let (name, select) = match data {
        Data::Recordings => (
            "recordings",
            "recording.id FROM recording JOIN call ON call.id = call_id JOIN contact ON contact.id = contact_id \
             WHERE place IN ('mesh', 'file') AND created_at < $1",
        ),
        Data::Transcripts => (
            "transcripts",
            "t.id FROM transcript AS t JOIN call ON call.id = t.id JOIN contact ON contact.id = contact_id \
             WHERE state = 'complete' AND created_at < $1",
        ),
        Data::Notes => (
            "notes",
            "entry.id FROM entry JOIN contact ON contact.id = contact_id WHERE created_at < $1",
        ),
        Data::Conversations => (
            "conversations",
            "c.id FROM conversation AS c JOIN contact ON contact.id = contact_id WHERE state = 'closed' AND updated_at < $1",
        ),
        Data::Cases => (
            "cases",
            "c.id FROM support_case AS c JOIN contact ON contact.id = contact_id WHERE resolved_at < $1",
        ),
        Data::Contacts => {
            ("contacts", "id FROM contact WHERE merged_into IS NULL AND active_at < $1")
        }
    };
    let mut db = desk.store.write().await?;
    db.lock("people").await?;
    let market = if country.is_some() { "AND country = $3" } else { "" };
    let sql =
        format!("SELECT {select} AND is_minor = $2 AND legal_hold = 0 {market} LIMIT {BATCH}");
    let mut values = args![before, is_minor];
    values.extend(country.map(Into::into));
    let ids: Vec<String> = db.all(&sql, values).await?;
    for id in &ids {
        match data {
            Data::Recordings => {
                recordings::delete_later(desk, &mut db, "id = $1", args![id]).await?
            }
            Data::Transcripts => crate::transcripts::delete(&mut db, "id = $1", args![id]).await?,
            Data::Notes => drop(db.run("DELETE FROM entry WHERE id = $1", args![id]).await?),
            Data::Conversations => {
                conversations::delete(&mut db, "id = $1", args![id]).await.map(drop)?
            }
            Data::Cases => cases::delete(&mut db, "id = $1", args![id]).await.map(drop)?,
            Data::Contacts => delete_person(desk, &mut db, id).await?,
        }
    }
    if !ids.is_empty() {
        audit::add(&mut db, "desk", "retention", &format!("{} {name}", ids.len())).await?;
    }
    db.commit().await?;
    Ok(ids.len())
}

async fn delete_person(desk: &Desk, db: &mut Db, id: &str) -> Result<()> {
    let Some(person) = Person::find(db, id).await? else { return Ok(()) };
    for member in Vec::from_iter(person.members().map(|member| member.id.clone())) {
        for id in delete_contact(desk, db, &member, &mut Counts::default()).await? {
            jobs::add(desk, db, &Job::DeleteRecording { id: id.clone() }, Some(&id)).await?;
        }
    }
    Ok(())
}
