//! A node's rejection with its google.rpc error details, as text and as JSON.

mod arguments;

use std::collections::BTreeMap;
use std::fmt;

use clap::{ArgMatches, CommandFactory as _};
use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use self::arguments::Invocation;
use crate::cli::Cli;

#[derive(Debug, Serialize)]
pub(crate) struct Refusal {
    /// gRPC's code, such as `NotFound`.
    code: String,
    #[serde(skip)]
    pub(crate) status_code: Code,
    /// A stable identifier that programs may rely on.
    pub(crate) reason: String,
    pub(crate) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fix: Option<String>,
    /// The invalid API fields.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) fields: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retry_after_ms: Option<u128>,
    /// The remaining `ErrorInfo` metadata.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) metadata: BTreeMap<String, String>,
}

impl Refusal {
    /// A rejection by meshctl itself, in the same format as a node's.
    pub(crate) fn local(code: Code, reason: &str, message: String, fix: &str) -> Self {
        Self {
            reason: reason.into(),
            fix: Some(fix.into()),
            ..Self::of(&Status::new(code, message))
        }
    }

    /// A `NOT_FOUND` for an object that the API can only list.
    pub(crate) fn not_found(kind: &str, id: &str) -> Self {
        let fix = format!("see `meshctl {kind}s list`");
        Self::local(Code::NotFound, "NOT_FOUND", format!("there is no {kind} {id}"), &fix)
    }

    /// Replaces the API fields in the message with the arguments that set them. Once the invalid
    /// argument is named, the generic fix adds nothing and is dropped.
    pub(crate) fn name_arguments(&mut self, matches: &ArgMatches) {
        let root = Cli::command();
        let invocation = Invocation::new(&root, matches);
        // A node reports no field if the message starts with a singular, such as `codec`.
        let first_word = self.message.split([' ', ':']).next().unwrap_or_default();
        let field = self.fields.first().map_or(first_word, String::as_str);
        if let Some(mut name) = invocation.name_of(field).filter(|_| self.has_reason("INVALID")) {
            if field.ends_with("_ms") && self.message.contains(|c: char| c.is_ascii_digit()) {
                name += " (in milliseconds)";
            }
            self.message = if field == first_word {
                self.message.replacen(field, &name, 1)
            } else {
                format!("{name}: {}", self.message)
            };
            self.fix = None;
        }
        // Elsewhere in the text, only an underscore distinguishes a field from an English word.
        let words = self.message.split(' ').map(|word| {
            let field = word.trim_end_matches([',', ':', ';']);
            let name = field.contains('_').then(|| invocation.name_of(field)).flatten();
            name.map_or_else(|| word.to_owned(), |name| word.replacen(field, &name, 1))
        });
        self.message = words.collect::<Vec<_>>().join(" ");
    }

    pub(crate) fn has_reason(&self, reason: &str) -> bool {
        self.reason == reason
    }

    /// The affected resource, such as `pops/fra1`.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.metadata.get("subject").map(String::as_str)
    }

    pub(crate) fn of(status: &Status) -> Self {
        let details = status.get_error_details();
        let info = details.error_info();
        let mut metadata: BTreeMap<String, String> = info
            .map(|info| info.metadata.iter().map(|(k, v)| (k.clone(), v.clone())).collect())
            .unwrap_or_default();
        let violations = details.bad_request().map(|bad| bad.field_violations.as_slice());
        let fields = violations.unwrap_or_default().iter().map(|v| v.field.clone());
        let retry = details.retry_info().and_then(|info| info.retry_delay);
        Self {
            code: format!("{:?}", status.code()),
            status_code: status.code(),
            reason: reason(status).unwrap_or_default().to_owned(),
            message: reason(status).map_or_else(|| describe(status), |_| status.message().into()),
            fix: metadata.remove("fix"),
            fields: fields.filter(|field| !field.is_empty()).collect(),
            retry_after_ms: retry.map(|delay| delay.as_millis()),
            metadata,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.reason.is_empty() {
            write!(f, "{}: ", self.reason)?;
        }
        f.write_str(&self.message)?;
        match &self.fix {
            Some(fix) => write!(f, "\n  fix: {fix}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Refusal {}

pub(crate) fn reason(status: &Status) -> Option<&str> {
    status.metadata().get("voxmesh-reason").and_then(|reason| reason.to_str().ok())
}

/// Returns the reason and message of a status, or the cause of a connection failure.
pub(crate) fn describe(status: &Status) -> String {
    if let Some(reason) = reason(status) {
        return format!("{reason}: {}", status.message());
    }
    // The innermost cause is the useful one: "Connection refused", "invalid peer certificate".
    let mut cause = std::error::Error::source(status);
    let mut message = status.message().to_owned();
    while let Some(error) = cause {
        message = error.to_string();
        cause = error.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use tonic::metadata::{MetadataMap, MetadataValue};
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn a_validation_error_names_the_flag() {
        let line = "meshctl compliance records put r --tenant a --kind bundle --status draft \
                    --country DE";
        let matches = Cli::command().try_get_matches_from(line.split(' ')).unwrap();
        for (field, message, expected) in [
            ("record.country", "record.country is empty", "--country is empty"),
            ("", "record_id: too long", "ID: too long"),
            ("tenant", "the name is too long", "--tenant: the name is too long"),
            ("", "area needs content_hash, too", "--area needs --content-hash, too"),
            ("", "valid_until_ms is 5", "--valid-until (in milliseconds) is 5"),
            ("port", "port is 0", "port is 0\n  fix: correct it"),
        ] {
            let mut refusal =
                Refusal::local(Code::InvalidArgument, "INVALID", message.into(), "correct it");
            refusal.fields.extend((!field.is_empty()).then(|| field.to_owned()));
            refusal.name_arguments(&matches);
            assert_eq!(refusal.to_string(), format!("INVALID: {expected}"));
        }
    }

    #[test]
    fn reason_and_fix_are_shown_and_programs_get_all() {
        let facts = [("fix".to_owned(), "create it".to_owned()), ("pool".into(), "de".into())];
        let mut details = ErrorDetails::with_error_info("NOT_FOUND", "voxmesh", facts);
        details.add_bad_request_violation("e164", "no such number");
        let mut metadata = MetadataMap::new();
        metadata.insert("voxmesh-reason", MetadataValue::from_static("NOT_FOUND"));
        let status = Status::with_error_details_and_metadata(
            Code::NotFound,
            "no such number",
            details,
            metadata,
        );
        let refusal = Refusal::of(&status);
        assert_eq!(refusal.to_string(), "NOT_FOUND: no such number\n  fix: create it");
        let json = serde_json::to_value(&refusal).unwrap();
        assert_eq!(json["fields"][0], "e164");
        assert_eq!(json["metadata"]["pool"], "de");
        assert_eq!(json["fix"], "create it");
    }
}
