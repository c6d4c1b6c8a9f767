//! References to secrets: `{ env = "NAME" }` and `{ file = "PATH" }`.

use std::path::{Path, PathBuf};

use proto::control::HeaderOptions;
use proto::profile::headers;
use serde::Deserialize;
use serde_json::Value;

use super::source::{Fields, Mistake, typed};

/// A value that is valid as any secret, for a plan that is not applied.
const PLACEHOLDER: &str = "secret-that-was-not-read";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    env: Option<String>,
    file: Option<PathBuf>,
}

pub(super) struct Secrets<'a> {
    /// The directory that relative paths begin in.
    pub(super) dir: &'a Path,
    pub(super) is_skipped: bool,
}

impl Secrets<'_> {
    fn read(&self, reference: Value) -> Result<String, Mistake> {
        if !reference.is_object() {
            let fix = "a secret must not be in this file: write { env = \"NAME\" } or { file = \"PATH\" }";
            return Err(Mistake::new("", fix));
        }
        let found = match typed(reference)? {
            Reference { env: Some(_), file: Some(_) } | Reference { env: None, file: None } => {
                return Err(Mistake::new("", "give either env or file"));
            }
            _ if self.is_skipped => Ok(PLACEHOLDER.to_owned()),
            Reference { env: Some(name), .. } => std::env::var(&name)
                .map_err(|_| format!("the environment variable {name:?} is not set")),
            Reference { file, .. } => {
                meshctl_client::text::read(&self.dir.join(file.unwrap_or_default()))
                    .map_err(|error| format!("{error:#}"))
            }
        };
        // An empty one would silently keep the stored secret.
        let why = match found.as_deref().map(|secret| secret.trim_end_matches(['\r', '\n'])) {
            Ok("") => "the secret is empty",
            Ok(secret) => return Ok(secret.to_owned()),
            Err(why) => why,
        };
        Err(Mistake::new("", format!("{why}: provide it, or use `meshctl diff --without-secrets`")))
    }

    /// Replaces the references of a trunk with their values.
    pub(super) fn fill_trunk(&self, trunk: &mut Fields) -> Result<(), Mistake> {
        for name in ["outbound_auth", "inbound_auth"] {
            let Some(auth) = trunk.get_mut(name).and_then(Value::as_object_mut) else { continue };
            let given = auth.remove("password").filter(|given| !given.is_null() && *given != "");
            let password = given.map(|given| self.read(given)).transpose();
            let password = password.map_err(|mistake| mistake.under("password").under(name))?;
            auth.insert("password".into(), password.unwrap_or_default().into());
        }
        let rules = trunk.get_mut("profile").and_then(|it| it.pointer_mut("/headers/rules"));
        for (index, rule) in rules.and_then(Value::as_array_mut).into_iter().flatten().enumerate() {
            let Value::Object(reference) = rule else { continue };
            let key = [&index.to_string(), "rules", "headers", "profile"].map(str::to_owned);
            let text = self.read_rule(std::mem::take(reference));
            *rule = text.map_err(|why| key.iter().fold(why, |why, part| why.under(part)))?.into();
        }
        Ok(())
    }

    /// Reads `{ rule = "out set X-Key", env = "NAME" }`. Checks it here, because a node's error quotes it.
    fn read_rule(&self, mut reference: Fields) -> Result<String, Mistake> {
        let head = reference.remove("rule").unwrap_or_default();
        let head = head.as_str().ok_or_else(|| Mistake::new("rule", "is missing"))?;
        let rule =
            format!("{}: {}", head.trim_end_matches([':', ' ']), self.read(reference.into())?);
        let is_valid = headers::split_secret(&rule).is_some()
            && !rule.contains(char::is_control)
            && headers::check(&HeaderOptions { rules: vec![rule.clone()] }).is_ok();
        let fix = "must set a header, as \"out set X-Key\" does, and the secret must be a valid value of it";
        is_valid.then_some(rule).ok_or_else(|| Mistake::new("rule", fix))
    }

    pub(super) fn read_list(&self, references: Vec<Value>) -> Result<Vec<String>, Mistake> {
        references.into_iter().map(|reference| self.read(reference)).collect()
    }
}
