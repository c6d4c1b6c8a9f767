//! The names that people see in place of ids, in any script. Everything else refers to an object by its id.
//!
//! A name outlasts its object, because reports and histories still show it.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::App;
use crate::error::{check_line, check_name, conflict};
use crate::events::publish;
use crate::http::{Context, Done, Empty, NoParams};
use crate::roles::Scope;
use crate::store::{Db, Lifetime, Restore, Treatment, args, label};

const NAME_CHARS_MAX: usize = 100;
/// Of each kind.
const COUNT_MAX: usize = 2_000;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "NameKind")]
pub enum Kind {
    Queue,
    Skill,
    Calendar,
    Menu,
    Channel,
    // Also a rule.
    Flow,
    Campaign,
    DoNotCallList,
    Connector,
    Webhook,
    Test,
    Token,
}

impl Kind {
    /// Returns who may read and who may change the names.
    const fn scopes(self) -> [Scope; 2] {
        match self {
            Self::Queue | Self::Skill | Self::Channel | Self::Flow => [Scope::Any, Scope::Admin],
            Self::Campaign => [Scope::Any, Scope::Supervise],
            Self::Calendar | Self::DoNotCallList | Self::Test => [Scope::Supervise; 2],
            Self::Menu | Self::Connector | Self::Webhook | Self::Token => [Scope::Admin; 2],
        }
    }
}

pub struct Renamed(pub Kind);

/// The names of one kind, by id.
#[derive(Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    pub async fn load(db: &mut Db, kind: Kind) -> Result<Self> {
        let sql = "SELECT object, name FROM display_name WHERE kind = $1";
        let rows: Vec<(String, String)> = db.all(sql, args![label(&kind)]).await?;
        Ok(Self(rows.into_iter().collect()))
    }

    /// Returns the id of an object that has no name.
    pub fn get<'a>(&'a self, id: &'a str) -> &'a str {
        self.0.get(id).map_or(id, String::as_str)
    }

    pub fn find_ids<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(_, own)| *own == name).map(|(id, _)| id.as_str())
    }
}

/// Returns the names of all kinds by `KIND/ID`.
pub async fn load_all(db: &mut Db) -> Result<BTreeMap<String, String>> {
    let rows: Vec<(String, String)> = db.all("SELECT id, name FROM display_name", args![]).await?;
    Ok(rows.into_iter().collect())
}

pub fn register(app: &mut App) {
    let table = ("display_name", Restore::Backup, Lifetime::UntilDeleted);
    app.tables(Treatment::Impersonal, &[table]);
    app.routes(|api| {
        let summary = "List the names of queues, skills, channels and other objects";
        api.route("GET /v1/names", Scope::Any, summary, list);
        let summary = "Name or rename an object, which needs the right to change it";
        api.route("PUT /v1/names/{kind}/{id}", Scope::Supervise, summary, put);
    });
}

#[derive(Serialize, JsonSchema)]
struct NameList {
    /// By `KIND/ID`, such as `queue/support`. An object without a name is shown by its id.
    names: BTreeMap<String, String>,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<NameList> {
    let sql = "SELECT kind, id, name FROM display_name";
    let rows: Vec<(Kind, String, String)> = cx.store.all(sql, args![]).await?;
    let readable = rows.into_iter().filter_map(|(kind, key, name)| {
        let [scope, _] = kind.scopes();
        (scope == Scope::Any || cx.principal.has(scope)).then_some((key, name))
    });
    Ok(NameList { names: readable.collect() })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NamedObject {
    kind: Kind,
    id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NameInput {
    /// One line of up to 100 characters. An empty one removes the name.
    name: String,
}

async fn put(cx: Context, NamedObject { kind, id }: NamedObject, input: NameInput) -> Result<Done> {
    let [_, scope] = kind.scopes();
    cx.principal.require(scope)?;
    check_name("id", &id)?;
    let name = input.name.trim();
    check_line("name", name, NAME_CHARS_MAX)?;
    let key = format!("{}/{id}", serde_json::to_value(kind)?.as_str().unwrap_or_default());
    let mut db = cx.store.write().await?;
    db.lock("names").await?;
    db.run("DELETE FROM display_name WHERE id = $1", args![&key]).await?;
    if !name.is_empty() && name != id {
        let detail = format!("there are {COUNT_MAX} of this kind");
        let has_room = Names::load(&mut db, kind).await?.0.len() < COUNT_MAX;
        ensure!(has_room, conflict("LIMIT", detail, "delete one"));
        let sql = "INSERT INTO display_name (id, kind, object, name) VALUES ($1, $2, $3, $4)";
        db.run(sql, args![&key, label(&kind), id, name]).await?;
    }
    publish(&cx, &mut db, Renamed(kind)).await?;
    cx.commit(db, "name.put", &key).await
}
