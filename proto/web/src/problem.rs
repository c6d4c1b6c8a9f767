//! Errors as problem details (RFC 9457).

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

/// The longest line of a message that is shown whole.
const LINE_BYTES_MAX: usize = 2_000;
/// What remains at each end of a longer line.
const END_BYTES: usize = 200;

pub const CONTENT_TYPE: &str = "application/problem+json";

#[derive(Debug)]
pub struct Problem {
    pub status: StatusCode,
    pub reason: Box<str>,
    pub detail: String,
    pub fix: String,
    pub fields: Vec<String>,
    pub metadata: BTreeMap<String, String>,
}

impl Problem {
    pub fn new(status: StatusCode, reason: &str, detail: impl Into<String>, fix: &str) -> Self {
        Self {
            status,
            reason: reason.into(),
            detail: detail.into(),
            fix: fix.into(),
            fields: Vec::new(),
            metadata: BTreeMap::new(),
        }
    }

    /// Returns a 400. `field` is empty if the request is wrong as a whole.
    pub fn invalid(field: &str, detail: impl Into<String>) -> Self {
        let fix = "correct the request: /v1/openapi.json describes it";
        let mut problem = Self::new(StatusCode::BAD_REQUEST, "INVALID", detail, fix);
        problem.fields.extend((!field.is_empty()).then(|| shorten(field)));
        problem
    }

    pub fn schema() -> Value {
        let text = |description| json!({ "type": "string", "description": description });
        json!({
            "type": "object",
            "description": "An error (RFC 9457).",
            "required": ["type", "title", "status", "detail", "reason", "fix", "fields", "metadata"],
            "properties": {
                "type": text("Always about:blank."),
                "title": text("The name of the status."),
                "status": { "type": "integer" },
                "detail": text("What is wrong."),
                "reason": text("A stable identifier for programs, such as ETAG_MISMATCH."),
                "fix": text("What to do about it."),
                "fields": { "type": "array", "items": text("An invalid field, parameter or header.") },
                "metadata": { "type": "object", "additionalProperties": { "type": "string" } },
            },
        })
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Self { status, reason, detail, fix, fields, metadata } = self;
        let body = json!({
            "type": "about:blank", "title": status.canonical_reason(), "status": status.as_u16(),
            "detail": shorten(&detail), "reason": reason, "fix": fix, "fields": fields,
            "metadata": metadata,
        });
        let mut response = mesh_host::http::respond(status, CONTENT_TYPE, format!("{body}\n"));
        let (name, value) = match status {
            StatusCode::UNAUTHORIZED => (WWW_AUTHENTICATE, "Bearer realm=\"voxmesh\""),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => (RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}

/// Leaves out the middle of each very long line. The ends say where the error is and how to fix it.
pub fn shorten(message: &str) -> String {
    let shorten_line = |line: &str| {
        if line.len() <= LINE_BYTES_MAX {
            return line.to_owned();
        }
        let (start, _) = line.split_at(line.floor_char_boundary(END_BYTES));
        let (_, end) = line.split_at(line.floor_char_boundary(line.len() - END_BYTES));
        format!("{start}...{end}")
    };
    message.split('\n').map(shorten_line).collect::<Vec<_>>().join("\n")
}
