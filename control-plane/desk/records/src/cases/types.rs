//! The document `settings/cases`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, check_name, check_text, invalid};
use desk_platform::settings::Section;
use desk_platform::store::Db;
use desk_platform::{Desk, mesh, preset};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) use crate::hours::BusinessHours;
use crate::hours::store_calendars;

pub(super) const OPEN: &str = "open";
/// The case waits for the customer, and its deadlines move.
pub(super) const PENDING: &str = "pending";
pub(super) const RESOLVED: &str = "resolved";
const HOURS_MAX: f64 = 1_000.0;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CaseTypes {
    pub(super) types: BTreeMap<String, CaseType>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CaseType {
    pub(super) title: String,
    /// What its form asks for.
    #[serde(default)]
    fields: Vec<String>,
    /// Besides `open`, `pending` and `resolved`.
    #[serde(default)]
    statuses: Vec<String>,
    pub(super) respond_hours: Option<f64>,
    pub(super) resolve_hours: Option<f64>,
    /// One of the centre's. Without it, every hour counts.
    calendar: Option<String>,
}

impl Section for CaseTypes {
    const NAME: &str = "cases";
    const DEFAULT: &str = preset!("cases");

    fn check(&self) -> Result<()> {
        ensure!(!self.types.is_empty(), invalid("types", "is empty"));
        for (name, kind) in &self.types {
            check_name("types", name)?;
            let field = |key: &str| format!("types.{name}.{key}");
            check_line(&field("title"), &kind.title, 100)?;
            kind.fields.iter().try_for_each(|name| check_line(&field("fields"), name, 100))?;
            for status in &kind.statuses {
                check_text(&field("statuses"), status.trim(), 64)?;
                check_line(&field("statuses"), status, 64)?;
            }
            for (key, hours) in
                [("respond_hours", kind.respond_hours), ("resolve_hours", kind.resolve_hours)]
            {
                let is_valid = hours.is_none_or(|hours| hours > 0.0 && hours <= HOURS_MAX);
                ensure!(is_valid, invalid(&field(key), "must be more than 0, and at most 1000"));
            }
        }
        Ok(())
    }
}

impl CaseTypes {
    pub fn get(&self, field: &str, name: &str) -> Result<&CaseType> {
        let names = || Vec::from_iter(self.types.keys().map(String::as_str)).join(", ");
        self.types.get(name).ok_or_else(|| invalid(field, format!("must be one of {}", names())))
    }

    pub fn any_has_status(&self, status: &str) -> bool {
        self.types.values().any(|kind| kind.statuses().contains(&status))
    }

    fn calendars(&self) -> impl Iterator<Item = &String> {
        self.types.values().filter_map(|kind| kind.calendar.as_ref())
    }
}

impl CaseType {
    pub fn statuses(&self) -> Vec<&str> {
        [OPEN]
            .into_iter()
            .chain(self.statuses.iter().map(String::as_str))
            .chain([PENDING, RESOLVED])
            .collect()
    }
}

/// Copies the calendars into the database, so that opening a case never waits for the router.
pub async fn copy_calendars(desk: &Desk) -> Result<String> {
    let types = CaseTypes::load(&mut desk.store.read().await?).await?;
    if types.calendars().next().is_none() {
        return Ok("their deadlines count every hour".to_owned());
    }
    let centre = mesh::client::ask_any(desk).await?;
    store_calendars(desk, &centre).await?;
    if let Some(missing) = types.calendars().find(|name| !centre.calendars.contains_key(*name)) {
        anyhow::bail!("the centre has no calendar {missing}, so every hour counts");
    }
    Ok("their calendars exist".to_owned())
}

impl BusinessHours {
    pub(super) async fn load(db: &mut Db, kind: Option<&CaseType>) -> Result<Self> {
        Self::of_calendar(db, kind.and_then(|kind| kind.calendar.as_deref())).await
    }
}
