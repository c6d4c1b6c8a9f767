//! Turns the recording of queued calls on or off in all menus, and checks that desk can read what they record.

use anyhow::{Result, bail, ensure};
use desk_platform::error::{conflict, unavailable};
use desk_platform::health::Level;
use desk_platform::http::{Api, Context, Done, Empty, NoParams};
use desk_platform::mesh::control::Client;
use desk_platform::mesh::hosts::Sockets;
use desk_platform::roles::Scope;
use desk_platform::{App, Desk};
use desk_records::recordings;
use proto::control::{Menu, MenuStep};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::content::{Content, Kind};
use super::control::Denial;
use super::snapshot::Snapshot;
use super::write::{Edit, version_of};

const STORE_FIX: &str = "an operator must set up a recording store: send them /manual/recording/";

pub(super) fn register(app: &mut App) {
    app.routes(routes);
    app.check("recording store", Level::Warning, STORE_FIX, |desk| Box::pin(check(desk)));
}

fn routes(api: &mut Api) {
    api.route("GET /v1/recording", Scope::Admin, "List the menus that record calls", read);
    let summary = "Turn the recording of queued calls on or off in all menus";
    api.route("PUT /v1/recording", Scope::Admin, summary, put);
}

#[derive(Serialize, JsonSchema)]
struct RecordingState {
    /// The menus with a queue step that records.
    recording_menus: Vec<String>,
    /// The menus with a queue step that does not.
    other_menus: Vec<String>,
}

fn queue_steps(menu: &Menu) -> impl Iterator<Item = &MenuStep> {
    menu.steps.iter().filter(|step| !step.queue.is_empty())
}

fn find_menus(snapshot: &Snapshot, records: bool) -> impl Iterator<Item = (&String, &Menu)> {
    snapshot.menus.iter().filter(move |(_, menu)| queue_steps(menu).any(|it| it.record == records))
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<RecordingState> {
    let snapshot = Snapshot::fetch(&cx).await?;
    let names = |records| find_menus(&snapshot, records).map(|(name, _)| name.clone()).collect();
    Ok(RecordingState { recording_menus: names(true), other_menus: names(false) })
}

/// Returns why desk could not play or erase what the menus record.
fn find_problem(desk: &Desk, snapshot: &Snapshot) -> Option<&'static str> {
    let Some(store) = &desk.config.recordings else { return Some("desk has no recording store") };
    let own = format!("{}-recordings", snapshot.tenant);
    let has_other_hosts = !store.place.starts_with("s3://")
        && (desk.config.replication.is_some() || Sockets::of(desk).has_several_hosts());
    if !store.is_default {
        None
    } else if snapshot.domains.iter().any(|domain| *domain != own) {
        Some("a menu has a recording store that desk.toml does not name")
    } else {
        has_other_hosts.then_some("the recordings are in a directory that other hosts do not share")
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecordingSwitch {
    is_on: bool,
}

async fn put(cx: Context, _: NoParams, RecordingSwitch { is_on }: RecordingSwitch) -> Result<Done> {
    let snapshot = Snapshot::fetch(&cx).await?;
    if is_on {
        if let Some(problem) = find_problem(&cx, &snapshot) {
            bail!(conflict("NO_STORE", problem, STORE_FIX));
        }
        recordings::check(&cx).await.map_err(|error| unavailable(&error, STORE_FIX))?;
        let has_queue = snapshot.menus.values().flat_map(queue_steps).next().is_some();
        let fix = "add a queue step to a phone menu";
        ensure!(has_queue, conflict("NO_MENU", "no menu leads to a queue", fix));
    }
    // The dry runs keep a refusal from leaving only some menus changed.
    for is_dry_run in [true, false] {
        for (name, stored) in find_menus(&snapshot, !is_on) {
            let version = Some(version_of(&Content::Menu(stored.clone()).to_text()?));
            let mut menu = stored.clone();
            menu.steps.iter_mut().for_each(|step| step.record = is_on && !step.queue.is_empty());
            let content = Some(Content::Menu(menu));
            let edit = Edit { kind: Kind::Menu, name: name.clone(), content, version, is_dry_run };
            Box::pin(edit.save(&cx)).await?;
        }
    }
    Ok(Done { id: "recording".to_owned() })
}

async fn check(desk: &Desk) -> Result<String> {
    let may_ask = Client::of(desk).is_some() && !desk.state::<Denial>().is_recent();
    // Another finding says why the control plane cannot be asked.
    let snapshot = if may_ask { Snapshot::fetch(desk).await.ok() } else { None };
    let Some(snapshot) = snapshot else { return Ok("the menus are unknown".to_owned()) };
    let records_outbound = snapshot.centre.as_ref().is_some_and(|it| it.record_outbound);
    if !records_outbound && find_menus(&snapshot, true).next().is_none() {
        return Ok("no menu records".to_owned());
    }
    match find_problem(desk, &snapshot) {
        Some(problem) => bail!(problem),
        None => Ok("desk reads what the menus record".to_owned()),
    }
}
