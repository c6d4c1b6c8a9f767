//! Stores or deletes one object.
//!
//! Queues and calendars share one centre. So only the edited object is compared with the version that the page
//! has loaded, and a write that loses against a change of another one is made again.

use anyhow::{Error, Result, bail, ensure};
use desk_platform::error::{Refusal, check_name, conflict, invalid, not_found, refusal};
use desk_platform::http::{Context, Done};
use mesh_web::Problem;
use proto::legacy_wording;
use proto::violation::{FIELD, SUBJECT, VIOLATION};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::content::{Content, Kind};
use super::control::{self, VERSION_MISMATCH};
use super::snapshot::{DraftName, Snapshot};
use super::{history, references, schemas};

/// Of writers who collide, one wins each time.
const ATTEMPTS_MAX: usize = 16;

pub(super) struct Edit {
    pub kind: Kind,
    pub name: String,
    /// `None` deletes the object.
    pub content: Option<Content>,
    pub version: Option<String>,
    pub is_dry_run: bool,
}

pub(super) fn version_of(text: &str) -> String {
    format!("{:016x}", short_hash(text))
}

pub(super) fn short_hash(text: &str) -> u64 {
    Sha256::digest(text).first_chunk().copied().map_or(0, u64::from_be_bytes)
}

impl Edit {
    pub(super) async fn save(mut self, cx: &Context) -> Result<Done> {
        let text = self.content.as_ref().map(Content::to_text).transpose()?;
        for attempt in 0..ATTEMPTS_MAX {
            let snapshot = Snapshot::fetch(cx).await?;
            history::observe(cx, &snapshot).await?;
            self.resolve_name(&snapshot)?;
            let stored = snapshot.get(self.kind, &self.name).map(|it| it.to_text()).transpose()?;
            self.check(cx, &snapshot, stored.as_deref()).await?;
            if stored == text {
                return Ok(Done { id: self.name });
            }
            // The name was refused, yet the tenant has no such menu.
            let is_taken = attempt > 0 && self.kind == Kind::Menu && stored.is_none();
            ensure!(!is_taken, invalid("name", "belongs to another app: choose another"));
            let change = snapshot.change(self.kind, &self.name, self.content.clone())?;
            match control::apply(cx, control::user_of(cx), vec![change], self.is_dry_run).await {
                Err(error) if control::has_reason(&error, VERSION_MISMATCH) => continue,
                Err(error) => return Err(locate(error, self.kind, &self.name)),
                Ok(()) if self.is_dry_run => {}
                Ok(()) => self.record(cx, text.as_deref()).await?,
            }
            return Ok(Done { id: self.name });
        }
        Err(conflict("BUSY", "many others are changing the centre", "try again"))
    }

    /// Gives a new menu the tenant's prefix.
    fn resolve_name(&mut self, snapshot: &Snapshot) -> Result<()> {
        if let Some(only) = self.kind.only_name() {
            ensure!(self.name == only, invalid("name", format!("must be {only}")));
            ensure!(self.content.is_some(), invalid("kind", "cannot be deleted: save it empty"));
        }
        check_name("name", &self.name)?;
        if self.kind == Kind::Menu && !snapshot.menus.contains_key(&self.name) {
            let prefix = format!("{}-", snapshot.tenant);
            if !self.name.starts_with(&prefix) {
                self.name.insert_str(0, &prefix);
            }
            proto::id::PopId::new(&self.name).map_err(|why| invalid("name", why))?;
            let is_draft = DraftName::parse(&snapshot.tenant, &self.name).is_some();
            ensure!(!is_draft, invalid("name", "is reserved for test calls"));
        }
        Ok(())
    }

    pub(super) fn check_writable(&self, snapshot: &Snapshot) -> Result<()> {
        let Self { kind, name, .. } = self;
        ensure!(snapshot.may_write, control::read_only());
        if let Some(set) = snapshot.set_of(*kind, name) {
            let key = snapshot.key(*kind, name);
            let fix = format!("change that set's files, or run meshctl apply --release {key}");
            bail!(conflict("IN_SET", format!("it belongs to the set {set}"), &fix));
        }
        Ok(())
    }

    async fn check(&self, cx: &Context, snapshot: &Snapshot, stored: Option<&str>) -> Result<()> {
        let Self { kind, name, .. } = self;
        self.check_writable(snapshot)?;
        ensure!(stored.is_some() || self.content.is_some(), not_found(kind.name()));
        let is_expected = match self.version.as_deref() {
            None => true,
            Some("") => stored.is_none() || (*kind == Kind::Screening && stored == Some("")),
            Some(version) => stored.is_some_and(|text| version_of(text) == version),
        };
        ensure!(is_expected, control::changed_meanwhile());
        match &self.content {
            Some(Content::Menu(menu)) => references::check_menu(menu, snapshot.centre.as_ref()),
            Some(_) => Ok(()),
            None => references::check_unused(cx, snapshot, *kind, name).await,
        }
    }

    async fn record(&self, cx: &Context, text: Option<&str>) -> Result<()> {
        let id = self.kind.id(&self.name);
        let mut db = cx.store.write().await?;
        history::record(&mut db, &id, &cx.principal.id, text).await?;
        let action = if text.is_some() { "telephony.put" } else { "telephony.delete" };
        cx.commit(db, action, &id).await.map(drop)
    }
}

/// Gives the control plane's refusal of an object the path of its field.
pub(super) fn locate(error: Error, kind: Kind, name: &str) -> Error {
    let problem = error.downcast_ref::<Refusal>().map(|refusal| &refusal.0);
    let Some(problem) = problem.filter(|it| ["INVALID", "NOT_FOUND"].contains(&&*it.reason)) else {
        return error;
    };
    let mut metadata = problem.metadata.clone();
    let subject = metadata.remove(SUBJECT).unwrap_or_default();
    let message = problem.detail.strip_prefix(&format!("{subject}: ")).unwrap_or(&problem.detail);
    let sent = metadata.remove(FIELD).unwrap_or_default();
    let path = if metadata.contains_key(VIOLATION) { sent } else { legacy_path(kind, message) };
    // The mesh has queues and calendars inside the centre.
    let parent = format!("{}s.{name}.", kind.name());
    let field = match kind {
        Kind::Queue | Kind::Calendar => path.strip_prefix(&parent).unwrap_or_default(),
        Kind::Centre if path.starts_with("queues.") => "skills",
        Kind::Menu if path == "app_id" => "name",
        _ if is_key(&schemas::of(kind), &path) => &path,
        _ => "",
    };
    let message = message.strip_prefix(&parent).unwrap_or(message);
    refusal(Problem { metadata, ..Problem::invalid(field, message) })
}

fn legacy_path(kind: Kind, message: &str) -> String {
    if kind != Kind::Menu {
        return legacy_wording::object_field(message).into();
    }
    let menu = schemas::of(kind);
    let step = menu.pointer("/properties/steps/additionalProperties");
    legacy_wording::menu_field(message, |path| step.is_some_and(|step| is_key(step, path)))
}

/// Tells whether a path leads into what the schema describes.
fn is_key(schema: &Value, path: &str) -> bool {
    let key = path.split(['.', '[']).next().unwrap_or_default();
    schema.get("properties").is_some_and(|keys| keys.get(key).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locate_problem(kind: Kind, message: &str, facts: &[(&str, &str)]) -> Problem {
        let mut problem = Problem::invalid("", format!("kinds/key: {message}"));
        let facts = facts.iter().chain(&[(SUBJECT, "kinds/key")]);
        problem.metadata.extend(facts.map(|(key, value)| ((*key).into(), (*value).into())));
        locate(refusal(problem), kind, "a.b").downcast::<Refusal>().unwrap().0
    }

    #[test]
    fn a_refusal_gets_the_path_inside_its_object_whatever_its_message_says() {
        for (kind, path, field) in [
            (Kind::Queue, "queues.a.b.steps[1].skills", "steps[1].skills"),
            (Kind::Queue, "queues", ""),
            (Kind::Calendar, "calendars.a.b.except[0].days", "except[0].days"),
            (Kind::Centre, "queues.q.steps[0].skills", "skills"),
            (Kind::Screening, "app", "app"),
            (Kind::Menu, "steps.main.keys.1", "steps.main.keys.1"),
            (Kind::Menu, "app_id", "name"),
            (Kind::Menu, "domain_id", ""),
        ] {
            let facts = [(FIELD, path), (VIOLATION, "UNKNOWN"), ("value", "x")];
            let problem = locate_problem(kind, "languages is reworded", &facts);
            assert_eq!(problem.fields.concat(), field, "{path}");
            assert_eq!(problem.detail, "languages is reworded");
            assert_eq!(Vec::from_iter(problem.metadata.values()), ["x", "UNKNOWN"]);
        }
    }

    #[test]
    fn the_path_in_a_refusal_of_0_4_0_is_read_from_its_message() {
        for (kind, message, field) in [
            (Kind::Queue, "queues.a.b.steps[1].skills has \"x\", which", "steps[1].skills"),
            (Kind::Queue, "queues has 201 entries: at most 200", ""),
            (Kind::Calendar, "calendars.a.b.except[0].days \"x\" is no date", "except[0].days"),
            (Kind::Centre, "queues.q.steps[0].skills has \"x\", which", "skills"),
            (Kind::Centre, "channels.sms.blocks has \"x\"", "channels.sms.blocks"),
            (Kind::Screening, "rules.one_ring.limit is 0: give 1", "rules.one_ring.limit"),
            (Kind::Screening, "there is no app x", "app"),
            (Kind::Menu, "step main: key 1 leads to \"x\"", "steps.main.keys.1"),
            (Kind::Menu, "step main: it has no prompt in de: add", "steps.main.say.de"),
            (Kind::Menu, "step main: dial: \"0\" is no number", "steps.main.dial"),
            (Kind::Menu, "step main: play.de must begin with", "steps.main.play.de"),
            (Kind::Menu, "step main: nothing leads to it: give", "steps.main"),
            (Kind::Menu, "step main: time_zone \"Berlin\" is", "time_zone"),
            (Kind::Menu, "step \"Main\" may contain only", "steps.Main"),
            (Kind::Menu, "there is no step start: a call", "steps.start"),
            (Kind::Menu, "languages needs 1 to 16 tags", "languages"),
            (Kind::Menu, "the menu has more than 12 KiB", ""),
        ] {
            assert_eq!(locate_problem(kind, message, &[]).fields.concat(), field, "{message}");
        }
    }
}
