//! Sees every answer of the API, so that no handler can forget the audit row of a denial.

use std::convert::Infallible;
use std::task::{Context, Poll};

use proto::identity::Identity;
use proto::raft::record_reads::Read;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{Api, caller};
use crate::access;

type Response = http::Response<Body>;

#[derive(Clone)]
pub(super) struct AuditedService<S>(pub(super) Api, pub(super) S);

impl<S> Service<http::Request<Body>> for AuditedService<S>
where
    S: Service<http::Request<Body>, Error = Infallible, Future = BoxFuture<Response, Infallible>>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.1.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let rpc = access::row(request.uri().path()).and_then(|row| row.rpc.rsplit('.').next());
        let api = self.0.clone();
        let caller = caller(request.extensions()).ok();
        let answer = self.1.call(request);
        Box::pin(async move {
            let answer = answer.await?;
            // Only a refusal has its status among the headers.
            let refusal = Status::from_header_map(answer.headers());
            if let Some(row) = row(caller.as_deref(), rpc.unwrap_or("unknown"), refusal.as_ref()) {
                api.0.reads.add(row);
            }
            Ok(answer)
        })
    }
}

fn row(caller: Option<&Identity>, rpc: &str, refusal: Option<&Status>) -> Option<Read> {
    let (action, resource) = match (refusal.map(Status::code), rpc) {
        (Some(Code::PermissionDenied | Code::Unauthenticated), _) => {
            let mut info = refusal?.get_details_error_info()?;
            (rpc, info.metadata.remove("resource").unwrap_or(info.reason))
        }
        (None, "Enrollment/Renew") => ("renew_certificate", "certificates".to_owned()),
        // A watch carries the passwords of trunks.
        (None, "Watch/Watch") => ("", "changes".to_owned()),
        _ => return None,
    };
    let principal = caller.map_or_else(|| "stranger".to_owned(), Identity::principal);
    Some(Read { principal, resource, count: 1, action: action.into(), denied: refusal.is_some() })
}
