//! Labels, which supervisors define and agents put on conversations.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use desk_platform::error::{check_line, conflict, invalid, not_found};
use desk_platform::events::publish;
use desk_platform::http::{Api, Context, Done, Empty, Id, List, NoParams};
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, Db, Lifetime, Restore, Rules, Treatment, args, placeholders};
use desk_platform::{App, Desk, new_id};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::references::{Reference, check_unused};
use crate::contacts::{Contact, Person};
use crate::ids::ConversationId;
use crate::personal_data::{self, Archive, Erasure, Expiry, PersonalData};

const LABELS_MAX: usize = 200;
const PER_CONVERSATION_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 40;

pub(in crate::conversations) fn register(app: &mut App) {
    app.routes(routes);
    app.tables(Treatment::Impersonal, &[("label", Restore::Backup, Lifetime::UntilDeleted)]);
    personal_data::declare(app, Labelled);
}

fn routes(api: &mut Api) {
    api.route("GET /v1/labels", Scope::Any, "List the labels by name", list);
    api.route("POST /v1/labels", Scope::Supervise, "Create a label", create);
    api.route("PUT /v1/labels/{id}", Scope::Supervise, "Rename a label", rename);
    let summary = "Delete a label that no macro, rule or shared view uses, and remove it from all conversations";
    api.route("DELETE /v1/labels/{id}", Scope::Supervise, summary, delete);
}

pub(crate) struct LabelDeleted(pub(crate) String);

#[derive(Serialize, Deserialize, JsonSchema)]
struct Label {
    id: String,
    name: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LabelName {
    name: String,
}

async fn all(db: &mut Db) -> Result<Vec<Label>> {
    let mut labels: Vec<Label> = db.all("SELECT id, name FROM label", args![]).await?;
    labels.sort_by_cached_key(|label| label.name.to_lowercase());
    Ok(labels)
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Label>> {
    Ok(all(&mut cx.store.read().await?).await?.into())
}

async fn create(cx: Context, _: NoParams, input: LabelName) -> Result<Done> {
    store(&cx, None, &input.name).await
}

async fn rename(cx: Context, Id { id }: Id, input: LabelName) -> Result<Done> {
    store(&cx, Some(id), &input.name).await
}

async fn store(cx: &Context, id: Option<String>, name: &str) -> Result<Done> {
    let name = name.trim();
    check_line("name", name, NAME_CHARS_MAX)?;
    ensure!(!name.is_empty(), invalid("name", "is empty"));
    let mut db = cx.store.write().await?;
    db.lock("labels").await?;
    let (own, others): (Vec<_>, Vec<_>) =
        all(&mut db).await?.into_iter().partition(|label| Some(&label.id) == id.as_ref());
    ensure!(id.is_none() || !own.is_empty(), not_found("label"));
    ensure!(
        others.iter().all(|label| label.name.to_lowercase() != name.to_lowercase()),
        conflict("NAME_TAKEN", "another label has this name", "choose another name")
    );
    ensure!(
        others.len() < LABELS_MAX,
        conflict("LIMIT", format!("there are {LABELS_MAX} labels already"), "delete one first")
    );
    let id = id.unwrap_or_else(new_id);
    let sql =
        "INSERT INTO label (id, name) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET name = $2";
    db.run(sql, args![&id, name]).await?;
    db.mark_changed_as("label", &id);
    cx.commit(db, "label.put", &id).await
}

async fn delete(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let name: Option<String> =
        db.one("DELETE FROM label WHERE id = $1 RETURNING name", args![&id]).await?;
    check_unused(&cx, &mut db, Reference::Label(&id), &name.ok_or_else(|| not_found("label"))?)
        .await?;
    publish(&cx, &mut db, LabelDeleted(id.clone())).await?;
    db.mark_changed_as("label", &id);
    cx.commit(db, "label.delete", &id).await
}

/// The labels of the conversation `$1`, as its timings keep them for reports.
pub(in crate::conversations) const IDS: &str =
    "(SELECT STRING_AGG(label_id, ' ') FROM conversation_label WHERE conversation_id = $1)";

pub(in crate::conversations) async fn exists(db: &mut Db, id: &str) -> Result<bool> {
    db.exists("SELECT id FROM label WHERE id = $1", args![id]).await
}

pub async fn check(db: &mut Db, field: &str, ids: &[String]) -> Result<()> {
    ensure!(
        ids.len() <= PER_CONVERSATION_MAX,
        invalid(field, format!("allows {PER_CONVERSATION_MAX} labels on a conversation"))
    );
    for id in ids {
        ensure!(
            exists(db, id).await?,
            invalid(field, "must have ids from /v1/labels, and one of them is gone or wrong")
        );
    }
    Ok(())
}

pub(in crate::conversations) async fn change(
    db: &mut Db,
    conversation: &ConversationId,
    add: &[String],
    remove: &[String],
) -> Result<()> {
    let too_many =
        |field| invalid(field, format!("allows {PER_CONVERSATION_MAX} labels on a conversation"));
    ensure!(remove.len() <= PER_CONVERSATION_MAX, too_many("remove_labels"));
    check(db, "add_labels", add).await?;
    for label in remove {
        let sql = "DELETE FROM conversation_label WHERE id = $1";
        db.run(sql, args![format!("{conversation} {label}")]).await?;
    }
    for label in add {
        let sql = "INSERT INTO conversation_label (id, conversation_id, label_id) VALUES ($1, $2, $3) \
            ON CONFLICT DO NOTHING";
        db.run(sql, args![format!("{conversation} {label}"), conversation, label]).await?;
    }
    if !add.is_empty() || !remove.is_empty() {
        let sql = format!("UPDATE timing SET label_ids = {IDS} WHERE conversation_id = $1");
        db.run(&sql, args![conversation]).await?;
    }
    if !add.is_empty() {
        let labels = of_conversations(db, std::slice::from_ref(conversation)).await?;
        ensure!(
            labels.values().all(|ids| ids.len() <= PER_CONVERSATION_MAX),
            too_many("add_labels")
        );
    }
    Ok(())
}

pub async fn of_conversations(
    db: &mut Db,
    ids: &[ConversationId],
) -> Result<BTreeMap<ConversationId, Vec<String>>> {
    let sql = format!(
        "SELECT conversation_id, label_id FROM conversation_label WHERE conversation_id IN ({}) ORDER BY id",
        placeholders(1, ids.len())
    );
    let mut labels = BTreeMap::<_, Vec<_>>::new();
    let rows: Vec<(ConversationId, String)> =
        db.all(&sql, ids.iter().map(Cell::from).collect()).await?;
    for (conversation, label) in rows {
        labels.entry(conversation).or_default().push(label);
    }
    Ok(labels)
}

struct Labelled;

#[async_trait]
impl PersonalData for Labelled {
    fn tables(&self) -> &'static [Rules] {
        &[("conversation_label", Restore::Backup, Lifetime::Owner)]
    }

    async fn export(&self, cx: &Context, person: &Person, archive: &mut Archive) -> Result<()> {
        let sql = "SELECT c.id, l.name FROM conversation AS c JOIN conversation_label ON conversation_id = c.id \
            JOIN label AS l ON l.id = label_id WHERE contact_id";
        let rows: Vec<(ConversationId, String)> = person.select(cx, sql).await?;
        let lines = rows
            .iter()
            .map(|(id, label)| serde_json::json!({ "conversation": id, "label": label }));
        let text = String::from_iter(lines.map(|line| format!("{line}\n")));
        if text.is_empty() { Ok(()) } else { archive.add("labels.jsonl", text.as_bytes()).await }
    }

    /// The rows are deleted with their conversations.
    async fn erase(&self, _: &Desk, _: &mut Db, _: &Contact, _: &mut Erasure) -> Result<()> {
        Ok(())
    }

    fn expiry(&self) -> Option<Expiry> {
        None
    }
}
