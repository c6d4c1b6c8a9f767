//! Replaces the caller of a request that has a bearer token (RFC 6750) with the token's principal.
//!
//! This layer is outside the audit layer, so that rows name the principal and not the gateway. Once a
//! request has an `authorization` header, the rights of its certificate never apply.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use control_core::replica::Replica;
use control_core::state::tokens::token_id;
use mesh_identity::revocation::Holder;
use proto::control::{ApiToken, ApiTokenKind};
use proto::identity::Identity;
use sha2::{Digest as _, Sha256};
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::{Code, Extensions};

use super::read::Freshness;
use super::{Api, Failure, holder};
use crate::accept::Caller;
use crate::access::Row;
use crate::clock::wall_ms;

type Response = http::Response<Body>;

/// A request's token without its hash, or why it is refused.
#[derive(Clone)]
struct Bearer(Result<ApiToken, Failure>);

#[derive(Clone)]
pub(super) struct BearerService<S>(pub(super) Api, pub(super) S);

impl<S> Service<http::Request<Body>> for BearerService<S>
where
    S: Service<http::Request<Body>, Error = Infallible, Future = BoxFuture<Response, Infallible>>,
    S: Clone + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.1.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let Self(api, inner) = self;
        // The router refuses a foreign or revoked certificate, whatever token comes with it.
        let is_member = |holder: &Holder| {
            !holder.is_among(api.0.cluster.driver().progress().borrow().policy.revoked())
        };
        if !request.headers().contains_key(AUTHORIZATION)
            || !holder(request.extensions()).is_ok_and(is_member)
        {
            return inner.call(request);
        }
        let hash = secret_sha256(request.headers());
        let Self(api, mut inner) = self.clone();
        Box::pin(async move {
            let token = api.resolve(hash).await;
            let holder = token.as_ref().ok().and_then(|token| {
                let identity = Identity::of_token(&api.0.mesh, &token.principal, &token.groups)?;
                Some(Holder { identity: Arc::new(identity), first_issued_ms: token.created_ms })
            });
            let caller: Caller = holder.ok_or_else(|| "came with a token that is not valid".into());
            request.extensions_mut().insert(caller);
            request.extensions_mut().insert(Bearer(token));
            inner.call(request).await
        })
    }
}

/// Returns the hash of the only bearer token among the headers.
fn secret_sha256(headers: &http::HeaderMap) -> Option<Vec<u8>> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values.next().filter(|_| values.next().is_none())?;
    let (scheme, secret) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Sha256::digest(secret).to_vec())
}

impl Api {
    async fn resolve(&self, hash: Option<Vec<u8>>) -> Result<ApiToken, Failure> {
        let invalid = || {
            let message = "this token is not valid: it is mistyped, revoked or of another mesh";
            Failure::new(Code::Unauthenticated, "API_TOKEN_INVALID", message)
        };
        let hash = hash.ok_or_else(invalid)?;
        // A known token needs no quorum. An unknown one may be newer than this node's state.
        for freshness in [Freshness::Local, Freshness::Linearizable] {
            let id = token_id(&hash);
            let inspect = move |replica: &Replica| replica.state().api_token(&id);
            let (token, _) = self.0.cluster.read(freshness, inspect).await?;
            let Some(token) = token.filter(|token| token.secret_sha256 == hash) else { continue };
            // Log time stops without writes.
            if wall_ms() >= token.expires_ms {
                let message = format!("this token of {} has expired", token.principal);
                let failure = Failure::new(Code::Unauthenticated, "API_TOKEN_EXPIRED", message);
                // The audit row then shows who still uses it.
                let resource = format!("api-tokens/{} {}", token.token_id, token.principal);
                return Err(failure.with("resource", resource));
            }
            return Ok(ApiToken { secret_sha256: Vec::new(), ..token });
        }
        Err(invalid())
    }
}

/// Refuses a bad token, and a good one where it may not be used.
pub(super) fn admit(row: &Row, extensions: &Extensions) -> Result<(), Failure> {
    let Some(Bearer(token)) = extensions.get() else { return Ok(()) };
    let token = token.as_ref().map_err(Failure::clone)?;
    if !row.takes_tokens() {
        return Err(Failure::forbidden("this method takes a certificate, not an API token"));
    }
    if token.kind() == ApiTokenKind::Login && row.rpc != "control.v1.ApiTokens/Exchange" {
        return Err(Failure::forbidden("a login link can only be exchanged for a session"));
    }
    Ok(())
}

/// Returns the token that authenticated a request.
pub(super) fn token_of(extensions: &Extensions) -> Option<ApiToken> {
    extensions.get::<Bearer>()?.0.clone().ok()
}
