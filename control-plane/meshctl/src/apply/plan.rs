//! A plan as differences between fields.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use anyhow::{Result, ensure};
use meshctl_client::values::counted;
use proto::control::config_object::Kind;
use proto::control::{ConfigEntry, ConfigObject, PlanConfigResponse, plan_config_response};
use serde::Serialize;
use serde_json::Value;

use super::kinds;

/// Deleting more objects than this, or a larger share of the set, needs `--delete`.
const DELETIONS_MAX: usize = 10;
const DELETED_PERCENT_MAX: usize = 30;

#[derive(Serialize)]
pub(super) struct Plan {
    pub(super) set: String,
    pub(super) steps: Vec<Step>,
    unchanged: usize,
    #[serde(skip)]
    owned: usize,
}

#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Update,
    Delete,
}

#[derive(Serialize)]
pub(super) struct Step {
    pub(super) key: String,
    pub(super) action: Action,
    /// The set that owns it now, if that is another one; empty for none.
    taken_from: Option<String>,
    fields: Vec<Difference>,
    changed_secrets: Vec<String>,
    uncompared_secrets: Vec<String>,
    warnings: Vec<Warning>,
    #[serde(skip)]
    pub(super) before: Option<ConfigEntry>,
    #[serde(skip)]
    pub(super) after: Option<ConfigObject>,
}

#[derive(Serialize)]
struct Difference {
    field: String,
    before: Option<Value>,
    after: Option<Value>,
}

#[derive(Serialize)]
struct Warning {
    field: String,
    message: String,
    fix: String,
}

impl Plan {
    /// With `lacks_secrets`, the node has compared placeholders.
    pub(super) fn new(
        set: &str,
        response: PlanConfigResponse,
        lacks_secrets: bool,
    ) -> Result<Self> {
        let mut unchanged = response.unchanged as usize;
        let mut steps = Vec::with_capacity(response.steps.len());
        for mut planned in response.steps {
            if lacks_secrets {
                planned.uncompared_secrets.append(&mut planned.changed_secrets);
            }
            let step = Step::new(set, planned)?;
            // A stored object may differ in what no file can express, such as the order of a menu's steps.
            if step.differs() || !step.uncompared_secrets.is_empty() {
                steps.push(step);
            } else {
                unchanged += 1;
            }
        }
        Ok(Self { set: set.to_owned(), steps, unchanged, owned: response.owned as usize })
    }

    pub(super) fn differs(&self) -> bool {
        self.steps.iter().any(Step::differs)
    }

    fn count(&self, action: Action) -> usize {
        self.steps.iter().filter(|step| step.action == action && step.differs()).count()
    }

    /// Refuses a plan that deletes or takes over more than the flags allow.
    pub(super) fn check(&self, delete: Option<usize>, take_over: bool) -> Result<()> {
        let taken = self.steps.iter().filter(|step| step.taken_from.is_some()).count();
        ensure!(
            take_over || taken == 0,
            "the plan takes over {} of another set, or of none: add --take-over if that is meant",
            counted(taken, "object")
        );
        let deleted = self.count(Action::Delete);
        let usual = DELETIONS_MAX.min(self.owned * DELETED_PERCENT_MAX / 100);
        ensure!(
            deleted <= delete.unwrap_or(usual),
            "the plan deletes {deleted} of the set's {}: check that no file is missing, and add \
             --delete {deleted} if that is meant",
            counted(self.owned, "object")
        );
        Ok(())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))?;
        let Self { set, unchanged, .. } = self;
        let [created, updated, deleted] =
            [Action::Create, Action::Update, Action::Delete].map(|action| self.count(action));
        if self.differs() {
            let counts = format!("{created} to create, {updated} to change, {deleted} to delete");
            return writeln!(f, "set {set}: {counts}, {unchanged} unchanged");
        }
        writeln!(
            f,
            "set {set}: no differences in {}",
            counted(unchanged + self.steps.len(), "object")
        )
    }
}

impl Step {
    fn new(set: &str, planned: plan_config_response::Step) -> Result<Self> {
        let plan_config_response::Step { key, before, after, .. } = planned;
        let mut old = flatten(before.as_ref().and_then(|entry| entry.object.as_ref()))?;
        let new = flatten(after.as_ref())?;
        let mut fields = Vec::new();
        for (field, value) in new {
            let before = old.remove(&field);
            if before.as_ref() != Some(&value) {
                fields.push(Difference { field, before, after: Some(value) });
            }
        }
        let removed = |(field, value)| Difference { field, before: Some(value), after: None };
        fields.extend(old.into_iter().map(removed));
        fields.sort_by(|a, b| a.field.cmp(&b.field));
        let warnings = planned.warnings.into_iter().map(|warning| Warning {
            field: warning.field,
            message: warning.message,
            fix: warning.fix,
        });
        Ok(Self {
            action: match (&before, &after) {
                (None, _) => Action::Create,
                (_, None) => Action::Delete,
                _ => Action::Update,
            },
            taken_from: before.as_ref().map(|entry| entry.set.clone()).filter(|owner| owner != set),
            fields,
            changed_secrets: planned.changed_secrets,
            uncompared_secrets: planned.uncompared_secrets,
            warnings: warnings.chain(after.as_ref().and_then(warn_of_transit)).collect(),
            key,
            before,
            after,
        })
    }

    fn differs(&self) -> bool {
        self.action != Action::Update
            || self.taken_from.is_some()
            || !self.fields.is_empty()
            || !self.changed_secrets.is_empty()
    }

    /// Compares the object as it was planned against, as it is now, and as the files have it.
    pub(super) fn describe_conflict(&self, now: Option<&ConfigEntry>) -> Result<String> {
        let stored = |entry: Option<&ConfigEntry>| flatten(entry.and_then(|it| it.object.as_ref()));
        let versions = [stored(self.before.as_ref())?, stored(now)?, flatten(self.after.as_ref())?];
        let mut rows = Vec::new();
        for name in versions.iter().flat_map(BTreeMap::keys).collect::<BTreeSet<_>>() {
            let values = versions.each_ref().map(|version| show(version.get(name)));
            if values.iter().min() != values.iter().max() {
                rows.push([name.clone()].into_iter().chain(values).collect());
            }
        }
        let what = match (&self.before, now) {
            (None, _) => "created",
            (_, None) => "deleted",
            _ => "changed",
        };
        let table =
            meshctl_client::table::table(&["FIELD", "WHEN PLANNED", "NOW", "IN THE FILES"], &rows);
        let mut text = format!("{} was {what} after the plan was made", self.key);
        table.lines().try_for_each(|line| write!(text, "\n    {line}"))?;
        Ok(text)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.action {
            Action::Create => '+',
            Action::Delete => '-',
            Action::Update if self.differs() => '~',
            Action::Update => '?',
        };
        match self.taken_from.as_deref() {
            None => writeln!(f, "{sign} {}", self.key)?,
            Some("") => writeln!(f, "{sign} {} (taken over; in no set so far)", self.key)?,
            Some(set) => writeln!(f, "{sign} {} (taken over from set {set})", self.key)?,
        }
        for Difference { field, before, after } in &self.fields {
            let [before, after] = [before, after].map(|value| show(value.as_ref()));
            match self.action {
                Action::Create => writeln!(f, "    {field} = {after}")?,
                Action::Update => writeln!(f, "    {field}: {before} -> {after}")?,
                Action::Delete => writeln!(f, "    {field} = {before}")?,
            }
        }
        self.changed_secrets
            .iter()
            .try_for_each(|name| writeln!(f, "    {name}: (secret, changed)"))?;
        for name in &self.uncompared_secrets {
            writeln!(f, "    {name}: (secret, not compared)")?;
        }
        self.warnings.iter().try_for_each(|Warning { message, fix, .. }| {
            writeln!(f, "    warning: {message}\n      fix: {fix}")
        })
    }
}

fn warn_of_transit(object: &ConfigObject) -> Option<Warning> {
    let Some(Kind::Trunk(trunk)) = &object.kind else { return None };
    proto::profile::has_transit_by_default(trunk).then(|| Warning {
        field: "profile.routing.may_call".into(),
        message: "this trunk may use every route at your expense".into(),
        fix: "add profile.routing.may_call = \"own\" for a carrier, or \"any\" for your PBX".into(),
    })
}

fn show(value: Option<&Value>) -> String {
    value.map_or_else(|| "(not set)".to_owned(), Value::to_string)
}

/// Returns an object's values by their dotted keys.
fn flatten(object: Option<&ConfigObject>) -> Result<BTreeMap<String, Value>> {
    let fields = object.cloned().map(kinds::write).transpose()?.map(|it| it.fields);
    let mut open: Vec<_> = fields.into_iter().flatten().collect();
    let mut values = BTreeMap::new();
    while let Some((key, value)) = open.pop() {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                let fields = fields.into_iter();
                open.extend(
                    fields.map(|(name, value)| (format!("{key}.{}", name.escape_debug()), value)),
                );
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                let items = items.into_iter().enumerate();
                open.extend(items.map(|(index, item)| (format!("{key}[{index}]"), item)));
            }
            value => drop(values.insert(key, value)),
        }
    }
    Ok(values)
}
