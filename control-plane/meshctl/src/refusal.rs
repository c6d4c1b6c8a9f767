//! A node's rejection with its google.rpc error details, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// A refusal of a node.
#[derive(Debug, Serialize)]
pub(crate) struct Refusal {
    /// gRPC's code, such as `NotFound`.
    code: String,
    /// Programs may rely on this text.
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<String>,
    /// Fields that are wrong.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u128>,
    /// The rest of what the details say.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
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

    /// Replaces the API field that starts a validation message with the flag that set it, and drops
    /// the generic fix, which only points at that field.
    pub(crate) fn name_flags(&mut self, flags_by_field: &[(&str, &str)]) {
        let field = self.message.split([' ', ':']).next().unwrap_or_default();
        let flag = flags_by_field.iter().find(|(name, _)| *name == field);
        if let Some((field, flag)) = flag.filter(|_| self.has_reason("INVALID")) {
            self.message = self.message.replacen(field, flag, 1);
            self.fix = None;
        }
    }

    pub(crate) fn has_reason(&self, reason: &str) -> bool {
        self.reason == reason
    }

    /// What it is about, such as `pops/fra1`.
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

/// Reason and sentence of a status, or what kept the connection from being made.
pub(crate) fn describe(status: &Status) -> String {
    if let Some(reason) = reason(status) {
        return format!("{reason}: {}", status.message());
    }
    // The innermost cause says it: "Connection refused", "invalid peer certificate".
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
        let print = |message: &str| {
            let mut refusal =
                Refusal::local(Code::InvalidArgument, "INVALID", message.into(), "correct it");
            refusal.name_flags(&[("pop_id", "--wrong"), ("pop_ids", "--pop")]);
            refusal.to_string()
        };
        assert_eq!(print("pop_ids is empty"), "INVALID: --pop is empty");
        assert_eq!(print("port is 0"), "INVALID: port is 0\n  fix: correct it");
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
