//! The answer to a menu's `lookup`: what a CRM knows about the caller, as the JSON of a `<Task>`.

use proto::control::Centre;
use serde_json::{Map, Value};

use crate::document::read_ticket;
use crate::job::{Fault, Reason};

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Lookup(Map<String, Value>);

impl Lookup {
    /// Reads an answer, and refuses one that would make the Enqueue fail.
    pub fn parse(json: &str, centre: Option<&Centre>) -> Result<Self, Fault> {
        let fault = |why: &str| Reason::BadDocument.because(format_args!("lookup: {why}"));
        // An error of serde may quote the answer, which is about a person.
        let fields = serde_json::from_str(json)
            .map_err(|_| fault("answer with a JSON object and Content-Type: application/json"))?;
        let ticket = read_ticket(json).map_err(|why| fault(&why))?;
        let is_unknown = |skill: &&String| centre.is_some_and(|centre| !centre.has_skill(skill));
        match ticket.require.iter().find(is_unknown) {
            Some(skill) => {
                Err(fault(&format!("require has {skill}, which the centre does not list")))
            }
            None => Ok(Self(fields)),
        }
    }

    pub(super) fn language(&self) -> Option<&str> {
        self.0.get("language")?.as_str().filter(|tag| !tag.is_empty())
    }

    pub(super) fn with_language(&self, language: Option<String>) -> Self {
        let mut fields = self.0.clone();
        fields.extend(language.map(|language| ("language".into(), language.into())));
        Self(fields)
    }

    pub fn to_json(&self) -> String {
        // JSON allows these two characters in strings, but XML does not.
        let json = serde_json::to_string(&self.0).unwrap_or_default();
        json.replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
    }
}
