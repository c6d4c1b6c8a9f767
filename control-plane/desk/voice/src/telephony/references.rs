//! What names a queue or a calendar. The control plane checks only the names inside a centre.

use anyhow::{Result, bail, ensure};
use desk_platform::documents::{Document, DocumentKind};
use desk_platform::error::{conflict, invalid};
use desk_platform::forms::read_values;
use desk_platform::{Desk, names};
use desk_records::conversations::references::{self, Reference};
use proto::control::{Centre, Menu, MenuStep};
use serde_json::Value;

use super::content::Kind;
use super::snapshot::Snapshot;

/// The kind that is named, the kind of the document, and the keys to the name. `*` stands for any key.
const IN_DOCUMENTS: [(Kind, &str, &[&str]); 4] = [
    (Kind::Queue, "channel", &["queue"]),
    (Kind::Queue, "campaign", &["queue"]),
    (Kind::Queue, "flow", &["steps", "*", "handover"]),
    (Kind::Calendar, "settings", &["types", "*", "calendar"]),
];

fn voicemail_queue(step: &MenuStep) -> &str {
    step.voicemail.split_once("/mesh/voicemail?queue=").map_or("", |(_, queue)| queue)
}

pub(super) fn check_menu(menu: &Menu, centre: Option<&Centre>) -> Result<()> {
    let is_queue = |name: &str| centre.is_some_and(|it| it.queues.contains_key(name));
    for step @ MenuStep { name, queue, calendar, .. } in &menu.steps {
        for (key, kind, given, exists) in [
            ("queue", "queue", queue.as_str(), is_queue(queue)),
            ("voicemail", "queue", voicemail_queue(step), is_queue(voicemail_queue(step))),
            (
                "calendar",
                "calendar",
                calendar,
                centre.is_some_and(|it| it.calendars.contains_key(calendar)),
            ),
        ] {
            let why = || format!("names {given:?}, which is no {kind}: create it first");
            ensure!(given.is_empty() || exists, invalid(&format!("steps.{name}.{key}"), why()));
        }
    }
    Ok(())
}

/// Returns the ids of the objects that name this one, such as `queue/support`.
pub(super) async fn find_users(
    desk: &Desk,
    snapshot: &Snapshot,
    kind: Kind,
    name: &str,
) -> Result<Vec<String>> {
    let mut users = users_in_mesh(snapshot, kind, name);
    for (_, document_kind, path) in IN_DOCUMENTS.into_iter().filter(|it| it.0 == kind) {
        let mut db = desk.store.read().await?;
        for document in Document::all(&mut db, DocumentKind(document_kind)).await? {
            if has_name(&read_values(&document.text)?.into(), path, name) {
                users.push(format!("{document_kind}/{}", document.name));
            }
        }
    }
    Ok(users)
}

pub(super) async fn check_unused(
    desk: &Desk,
    snapshot: &Snapshot,
    kind: Kind,
    name: &str,
) -> Result<()> {
    let users = find_users(desk, snapshot, kind, name).await?;
    let mut db = desk.store.read().await?;
    let names = names::load_all(&mut db).await?;
    let shown = names.get(&kind.id(name)).map_or(name, String::as_str);
    if !users.is_empty() {
        let show = |key: &String| {
            let (kind, id) = key.split_once('/').unwrap_or_default();
            format!("{kind} {}", names.get(key).map_or(id, String::as_str))
        };
        let users = Vec::from_iter(users.iter().map(show)).join(", ");
        let detail = format!("{} {shown} is used by {users}", kind.name());
        bail!(conflict("IN_USE", detail, "change those first"));
    }
    if kind == Kind::Queue {
        references::check_unused(desk, &mut db, Reference::Queue(name), shown).await?;
    }
    let is_last = kind == Kind::Queue && snapshot.centre.iter().all(|it| it.queues.len() == 1);
    ensure!(!is_last, conflict("IN_USE", "a centre needs a queue", "create another one first"));
    Ok(())
}

fn users_in_mesh(snapshot: &Snapshot, kind: Kind, name: &str) -> Vec<String> {
    let uses = |step: &MenuStep| match kind {
        Kind::Queue => step.queue == name || voicemail_queue(step) == name,
        Kind::Calendar => step.calendar == name,
        _ => false,
    };
    let menus = snapshot.menus.iter().filter(|(_, menu)| menu.steps.iter().any(uses));
    let queues = snapshot.centre.iter().flat_map(|centre| &centre.queues).filter(|(_, queue)| {
        let mut calendars = queue.steps.iter().map(|step| &step.calendar).chain([&queue.calendar]);
        kind == Kind::Calendar && calendars.any(|calendar| calendar == name)
    });
    let queues = queues.map(|(queue, _)| Kind::Queue.id(queue));
    menus.map(|(menu, _)| Kind::Menu.id(menu)).chain(queues).collect()
}

fn has_name(value: &Value, path: &[&str], name: &str) -> bool {
    let Some((wanted, rest)) = path.split_first() else { return value == name };
    let mut entries = value.as_object().into_iter().flatten();
    entries.any(|(key, value)| [key.as_str(), "*"].contains(wanted) && has_name(value, rest, name))
}
