//! A node's rejection with its google.rpc error details, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

#[derive(Debug, Serialize)]
pub struct Refusal {
    /// gRPC's code, such as `NotFound`.
    code: String,
    #[serde(skip)]
    pub status_code: Code,
    /// A stable identifier that programs may rely on.
    pub reason: String,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The invalid API fields.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u128>,
    /// The remaining `ErrorInfo` metadata.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
}

impl Refusal {
    /// A rejection by meshctl itself, in the same format as a node's.
    pub fn local(code: Code, reason: &str, message: String, fix: &str) -> Self {
        Self {
            reason: reason.into(),
            fix: Some(fix.into()),
            ..Self::of(&Status::new(code, message))
        }
    }

    /// A `NOT_FOUND` for an object that the API can only list.
    pub fn not_found(kind: &str, id: &str) -> Self {
        let fix = format!("see `meshctl {kind}s list`");
        Self::local(Code::NotFound, "NOT_FOUND", format!("there is no {kind} {id}"), &fix)
    }

    pub fn has_reason(&self, reason: &str) -> bool {
        self.reason == reason
    }

    /// The affected resource, such as `pops/fra1`.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.metadata.get("subject").map(String::as_str)
    }

    pub fn of(status: &Status) -> Self {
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
pub fn describe(status: &Status) -> String {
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

/// Returns whether the error is a refusal for this reason.
pub fn is_refusal(error: &anyhow::Error, reason: &str) -> bool {
    error.downcast_ref().is_some_and(|refusal: &Refusal| refusal.has_reason(reason))
}

/// Converts a `NOT_FOUND` into `None`.
pub fn optional<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if is_refusal(&error, "NOT_FOUND") => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use tonic::metadata::{MetadataMap, MetadataValue};
    use tonic_types::ErrorDetails;

    use super::*;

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
