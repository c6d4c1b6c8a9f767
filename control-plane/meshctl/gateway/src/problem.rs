//! The [`mesh_web::Problem`] of a control node's [`Refusal`], or of any other error.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
pub(crate) use mesh_web::problem::CONTENT_TYPE;
use meshctl_client::mesh::Unreachable;
use meshctl_client::refusal::Refusal;
use tonic::Code;

#[derive(Debug)]
pub(crate) struct Problem(pub(super) mesh_web::Problem);

impl Problem {
    pub(crate) fn new(
        status: StatusCode,
        reason: &str,
        detail: impl Into<String>,
        fix: &str,
    ) -> Self {
        Self(mesh_web::Problem::new(status, reason, detail, fix))
    }

    pub(crate) fn invalid(field: &str, detail: impl Into<String>) -> Self {
        Self(mesh_web::Problem::invalid(field, detail))
    }
}

impl From<mesh_web::Problem> for Problem {
    fn from(problem: mesh_web::Problem) -> Self {
        Self(problem)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.0.into_response()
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
            return Self(mesh_web::Problem {
                fields: refusal.fields.clone(),
                metadata: refusal.metadata.clone(),
                ..problem.0
            });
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
