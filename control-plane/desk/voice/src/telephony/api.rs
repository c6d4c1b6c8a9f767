//! The routes of queues, calendars, menus and screening.

use anyhow::Result;
use desk_platform::error::Refusal;
use desk_platform::forms::read_values;
use desk_platform::http::{Api, Context, Done, Empty, NoParams};
use desk_platform::roles::Scope;
use proto::control::ReadConsistency;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::content::{Content, Kind};
use super::control::{self, NO_QUORUM};
use super::snapshot::Snapshot;
use super::write::{Edit, version_of};
use super::{history, references};

pub(super) fn routes(api: &mut Api) {
    let scope = Scope::Supervise;
    api.route("GET /v1/telephony", scope, "List queues, calendars, menus and screening", list);
    api.route(
        "PUT /v1/telephony/{kind}/{name}",
        scope,
        "Create or replace one of them; supervisors may change only calendars",
        put,
    );
    api.route(
        "DELETE /v1/telephony/{kind}/{name}",
        scope,
        "Delete a queue, calendar or menu that nothing uses",
        delete,
    );
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum TelephonyAccess {
    Write,
    Read,
    None,
}

#[derive(Serialize, JsonSchema)]
struct Telephony {
    /// What the control plane allows desk, whoever the user is.
    access: TelephonyAccess,
    /// Why desk cannot write, and the fix.
    problem: Option<String>,
    objects: Vec<TelephonyObject>,
    /// Where the mesh reaches desk. The URLs of a menu's voicemail and call-back begin with it.
    hook_url: String,
}

#[derive(Serialize, JsonSchema)]
struct TelephonyObject {
    kind: Kind,
    name: String,
    /// TOML.
    text: String,
    values: Map<String, Value>,
    /// Depends only on this object.
    version: String,
    /// The set of `meshctl apply` that owns it, which makes it read-only.
    set: Option<String>,
    /// What uses a calendar, such as `queue/support`. Null for the other kinds.
    used_by: Option<Vec<String>>,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<Telephony> {
    let (snapshot, problem) = match Snapshot::fetch(&cx).await {
        Ok(snapshot) => {
            history::observe(&cx, &snapshot).await?;
            let problem = (!snapshot.may_write).then(control::read_only);
            (Some(snapshot), problem)
        }
        Err(error) if control::has_reason(&error, NO_QUORUM) => {
            (Snapshot::fetch_with(&cx, ReadConsistency::Local, 0).await.ok(), Some(error))
        }
        Err(error) if error.is::<Refusal>() => (None, Some(error)),
        Err(error) => return Err(error),
    };
    let problem = problem.map(|error| error.to_string());
    let hook_url = cx.config.hook_url().to_string();
    let mut objects = Vec::new();
    let Some(snapshot) = snapshot else {
        return Ok(Telephony { access: TelephonyAccess::None, problem, objects, hook_url });
    };
    let is_admin = cx.principal.require(Scope::Admin).is_ok();
    // A menu's URLs may hold tokens, and screening has the honeypots.
    let is_shown = |kind| is_admin || ![Kind::Menu, Kind::Screening].contains(&kind);
    for (kind, name, text) in snapshot.texts()?.into_iter().filter(|it| is_shown(it.0)) {
        let used_by = match kind {
            Kind::Calendar => Some(references::find_users(&cx, &snapshot, kind, name).await?),
            _ => None,
        };
        objects.push(TelephonyObject {
            kind,
            name: name.to_owned(),
            values: read_values(&text)?,
            version: version_of(&text),
            set: snapshot.set_of(kind, name).map(str::to_owned),
            text,
            used_by,
        });
    }
    let access = if problem.is_some() { TelephonyAccess::Read } else { TelephonyAccess::Write };
    Ok(Telephony { access, problem, objects, hook_url })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ObjectName {
    kind: Kind,
    name: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ObjectText {
    /// TOML.
    text: String,
    /// If given, the stored object must have this version. Empty: it must not exist.
    version: Option<String>,
    /// Only checks it.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Deletion {
    kind: Kind,
    name: String,
    /// If given, the stored object must have this version.
    version: Option<String>,
    /// Only checks it.
    #[serde(default)]
    dry_run: bool,
}

fn check_right(cx: &Context, kind: Kind) -> Result<()> {
    cx.principal.require(if kind == Kind::Calendar { Scope::Supervise } else { Scope::Admin })
}

async fn put(
    cx: Context,
    ObjectName { kind, name }: ObjectName,
    input: ObjectText,
) -> Result<Done> {
    check_right(&cx, kind)?;
    let content = Some(Content::parse(kind, &input.text)?);
    Edit { kind, name, content, version: input.version, is_dry_run: input.dry_run }.save(&cx).await
}

async fn delete(cx: Context, deletion: Deletion, _: Empty) -> Result<Done> {
    let Deletion { kind, name, version, dry_run } = deletion;
    check_right(&cx, kind)?;
    Edit { kind, name, content: None, version, is_dry_run: dry_run }.save(&cx).await
}
