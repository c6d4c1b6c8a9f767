//! The people who are chosen for a queue. They have its own skill, `queue.ID`, which one of its steps asks for.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use desk_platform::access::users::{MEMBER_SKILL_PREFIX, User, UserInput};
use desk_platform::audit;
use desk_platform::error::{invalid, not_found};
use desk_platform::http::{Api, Context, Done, Id};
use desk_platform::ids::UserId;
use desk_platform::roles::Scope;
use proto::centre::USER_BYTES_MAX;
use proto::control::{Queue, QueueStep};
use schemars::JsonSchema;
use serde::Deserialize;

use super::content::{Content, Kind};
use super::snapshot::Snapshot;
use super::write::{Edit, version_of};

pub(super) fn routes(api: &mut Api) {
    let summary = "Choose the agents who answer a queue, besides those of its steps with skills";
    api.route("PUT /v1/queues/{id}/members", Scope::Admin, summary, put);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct QueueMembers {
    /// Without any, a queue that has no other step is answered by every agent.
    members: BTreeSet<UserId>,
}

async fn put(cx: Context, Id { id }: Id, QueueMembers { members }: QueueMembers) -> Result<Done> {
    let skill = format!("{MEMBER_SKILL_PREFIX}{id}");
    let mut edits = plan(&Snapshot::fetch(&cx).await?, &id, &skill, !members.is_empty())?;
    // The step must never ask for a skill that nobody has, so it is removed first and added last.
    if members.is_empty() {
        for edit in std::mem::take(&mut edits) {
            edit.save(&cx).await?;
        }
    }
    let mut db = cx.store.write().await?;
    db.lock("accounts").await?;
    let users = User::all(&mut db).await?;
    if let Some(unknown) = members.iter().find(|id| users.iter().all(|user| user.id != **id)) {
        return Err(invalid("members", format!("has {unknown}, which is no user")));
    }
    for User { id, email, name, mut rights, .. } in users {
        if members.contains(&id) == rights.skills.contains_key(&skill) {
            continue;
        }
        if rights.skills.remove(&skill).is_none() {
            rights.skills.insert(skill.clone(), 1);
        }
        UserInput { email, name, rights, sms_anywhere: None, is_confined: None, version: None }
            .store_locked(&cx, &mut db, Some(&id))
            .await?;
        audit::add_from(&mut db, &cx.client_address, [&cx.principal.id, "user.update", &id])
            .await?;
    }
    let done = cx.commit(db, "queue.members", &id).await?;
    for edit in edits {
        edit.save(&cx).await?;
    }
    Ok(done)
}

/// Returns the changes that the mesh needs, or the reason why it would refuse them.
fn plan(snapshot: &Snapshot, id: &str, skill: &str, has_members: bool) -> Result<Vec<Edit>> {
    let (Some(Content::Queue(mut queue)), Some(Content::Centre(mut centre))) =
        (snapshot.get(Kind::Queue, id), snapshot.get(Kind::Centre, "settings"))
    else {
        return Err(not_found("queue"));
    };
    let bytes_max = USER_BYTES_MAX - MEMBER_SKILL_PREFIX.len();
    let why = format!("is too long for a queue with members: it may have {bytes_max} characters");
    ensure!(id.len() <= bytes_max, invalid("id", why));
    if has_members {
        add_step(&mut queue, skill);
        if centre.skills.iter().all(|known| known != skill) {
            centre.skills.push(skill.to_owned());
        }
    } else {
        remove_step(&mut queue, skill);
    }
    let mut edits = Vec::new();
    for (kind, name, content) in [
        (Kind::Centre, "settings", Content::Centre(centre)),
        (Kind::Queue, id, Content::Queue(queue)),
    ] {
        if let Some(stored) = snapshot.get(kind, name).filter(|stored| *stored != content) {
            let edit = Edit {
                kind,
                name: name.to_owned(),
                content: Some(content),
                version: Some(version_of(&stored.to_text()?)),
                is_dry_run: false,
            };
            edit.check_writable(snapshot)?;
            edits.push(edit);
        }
    }
    Ok(edits)
}

/// The members take the place of "every agent", and otherwise join the first step, with its hours and languages.
fn add_step(queue: &mut Queue, skill: &str) {
    if queue.steps.iter().any(|step| step.skills.contains_key(skill)) {
        return;
    }
    let first = queue.steps.first().cloned().unwrap_or_default();
    if queue.steps.len() == 1 && first.skills.is_empty() {
        queue.steps.clear();
    }
    queue.steps.insert(0, QueueStep { skills: [(skill.to_owned(), 1)].into(), ..first });
}

fn remove_step(queue: &mut Queue, skill: &str) {
    let is_own = |step: &QueueStep| step.skills.keys().eq([skill]);
    match queue.steps.as_mut_slice() {
        [only] if is_own(only) => only.skills.clear(),
        _ => queue.steps.retain(|step| !is_own(step)),
    }
    if let Some(first) = queue.steps.first_mut() {
        first.after_s = 0;
    }
}
