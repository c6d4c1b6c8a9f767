//! Errors as problem details (RFC 9457), with the members of a [`Refusal`].

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tonic::Code;

use crate::connect::Unreachable;
use crate::excerpt::shorten;
use crate::refusal::Refusal;

pub(super) const CONTENT_TYPE: &str = "application/problem+json";

#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    reason: Box<str>,
    pub(super) detail: String,
    pub(super) fix: String,
    pub(super) fields: Vec<String>,
    metadata: BTreeMap<String, String>,
}

impl Problem {
    pub(crate) fn new(
        status: StatusCode,
        reason: &str,
        detail: impl Into<String>,
        fix: &str,
    ) -> Self {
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
    pub(crate) fn invalid(field: &str, detail: impl Into<String>) -> Self {
        let fix = "correct the request: /v1/openapi.json describes it";
        let mut problem = Self::new(StatusCode::BAD_REQUEST, "INVALID", detail, fix);
        problem.fields.extend((!field.is_empty()).then(|| shorten(field)));
        problem
    }

    pub(super) fn schema() -> Value {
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

fn status_of(refusal: &Refusal) -> StatusCode {
    match (refusal.status_code, refusal.reason.as_str()) {
        (_, "ETAG_MISMATCH") => StatusCode::PRECONDITION_FAILED,
        (_, "IDEMPOTENCY_KEY_REUSED") => StatusCode::UNPROCESSABLE_ENTITY,
        (Code::InvalidArgument | Code::OutOfRange, _) => StatusCode::BAD_REQUEST,
        (Code::Unauthenticated, _) => StatusCode::UNAUTHORIZED,
        (Code::PermissionDenied, _) => StatusCode::FORBIDDEN,
        (Code::NotFound, _) => StatusCode::NOT_FOUND,
        (Code::ResourceExhausted, _) if refusal.retry_after_ms.is_some() => {
            StatusCode::TOO_MANY_REQUESTS
        }
        (
            Code::Aborted
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::ResourceExhausted,
            _,
        ) => StatusCode::CONFLICT,
        (Code::Unimplemented, _) => StatusCode::NOT_IMPLEMENTED,
        (Code::Unavailable | Code::DeadlineExceeded, _) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_GATEWAY,
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Self {
        const CHECK: &str = "check the mesh with `meshctl doctor`";
        if let Some(refusal) = error.downcast_ref::<Refusal>() {
            let reason = if refusal.reason.is_empty() { "REFUSED" } else { &refusal.reason };
            let fix = refusal.fix.as_deref().unwrap_or(CHECK);
            let problem = Self::new(status_of(refusal), reason, &refusal.message, fix);
            return Self {
                fields: refusal.fields.clone(),
                metadata: refusal.metadata.clone(),
                ..problem
            };
        }
        let (status, reason, fix) = match error.downcast_ref() {
            // The error's own text advises a flag, which a client of the gateway cannot set.
            Some(Unreachable::Nodes(failures)) => {
                let detail = format!("no control node can answer: {failures}");
                let fix = "check with `meshctl status` that a majority of the control nodes is up";
                return Self::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", detail, fix);
            }
            Some(Unreachable::Pop(_)) => (StatusCode::SERVICE_UNAVAILABLE, "POP_NOT_HEARD", CHECK),
            None => (StatusCode::BAD_GATEWAY, "INTERNAL", CHECK),
        };
        Self::new(status, reason, format!("{error:#}"), fix)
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
