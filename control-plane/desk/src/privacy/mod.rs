//! A person's rights: export, erasure and retention, and the legal hold that suspends the last two.

mod erasure;
mod export;
mod retention;

use anyhow::Result;
use schemars::JsonSchema;
use serde::Deserialize;

pub(crate) use self::erasure::{
    ErasureJob, FOLDER as ERASURES, finish as finish_erasure, replay as replay_erasures,
};
pub(crate) use self::retention::apply as apply_retention;
use crate::access::Scope;
use crate::contacts::Person;
use crate::http::{Api, Context, Done, Id};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Hold {
    legal_hold: bool,
}

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/contacts/{id}/export",
        Scope::Privacy,
        "Download all of a person's data as a ZIP file",
        export::download,
    );
    api.route("PUT /v1/contacts/{id}/hold", Scope::Privacy, "Place or lift a legal hold", set_hold);
    api.route(
        "POST /v1/contacts/{id}/erasure",
        Scope::Privacy,
        "Erase a person, and return the id of the receipt",
        erasure::begin,
    );
    api.route(
        "GET /v1/erasures",
        Scope::Privacy,
        "List the receipts of erasures, newest first",
        erasure::list,
    );
    api.route(
        "GET /v1/erasures/{id}",
        Scope::Privacy,
        "Read the receipt of an erasure",
        erasure::read,
    );
}

async fn set_hold(cx: Context, Id { id }: Id, Hold { legal_hold }: Hold) -> Result<Done> {
    let mut db = cx.store.write().await?;
    db.lock("people").await?;
    let person = Person::open(&mut db, &cx.principal, &id).await?;
    let (ids, args) = person.ids();
    db.run(
        &format!("UPDATE contact SET legal_hold = {} WHERE id IN ({ids})", u8::from(legal_hold)),
        args,
    )
    .await?;
    cx.commit(db, if legal_hold { "contact.hold" } else { "contact.release" }, &person.root.id)
        .await
}
