//! `Enrollment`: a join token becomes a certificate, a certificate the next one.
//!
//! A wrong token costs a read, and only its count is audited: unauthenticated callers must not fill the log.

use control_core::replica::Replica;
use control_core::state::tokens::token_id;
use proto::control::enrollment_server::Enrollment;
use proto::control::{
    CertificateResponse, JoinRequest, Member, MemberRole, RenewRequest, Token, WriteOptions,
};
use proto::identity::Identity;
use proto::raft::{RedeemToken, command, outcome};
use sha2::{Digest, Sha256};
use tonic::{Code, Request};

use super::read::Freshness;
use super::{Answer, Api, Failure, answer, authorise, holder};
use crate::pki::signer::SigningRequest;
use crate::pki::{SignError, VerifiedCsr};

#[tonic::async_trait]
impl Enrollment for Api {
    async fn join(&self, request: Request<JoinRequest>) -> Answer<CertificateResponse> {
        answer("Enrollment.Join", async {
            self.issuing()?;
            let JoinRequest { secret, csr } = request.into_inner();
            let requested = VerifiedCsr::read(&csr)?;
            let secret_sha256 = Sha256::digest(&secret).to_vec();
            let key_sha256 = requested.key_sha256();
            self.check_redeemable(&secret_sha256, &key_sha256).await?;
            let token = self.redeem(secret_sha256, key_sha256).await?;
            let identity = identity_of(&self.0.mesh, &token)?;
            tracing::info!(
                identity = identity.to_uri(),
                token = token.token_id,
                "a machine joined"
            );
            self.certificate(&identity, csr, token.used_ms).await
        })
        .await
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Answer<CertificateResponse> {
        answer("Enrollment.Renew", async {
            // So a revocation that this node has not applied yet ends the new certificate too.
            let first_issued_ms = holder(request.extensions())?.first_issued_ms;
            let (caller, request) = authorise(request)?;
            VerifiedCsr::read(&request.csr)?;
            let answer = self.certificate(&caller, request.csr, first_issued_ms).await?;
            tracing::info!(identity = caller.to_uri(), "a certificate was renewed");
            Ok(answer)
        })
        .await
    }
}

impl Api {
    /// Refuses what cannot be redeemed, without writing.
    async fn check_redeemable(&self, secret_sha256: &[u8], key: &[u8]) -> Result<(), Failure> {
        let id = token_id(secret_sha256);
        let inspect = move |replica: &Replica| replica.state().token(&id);
        let (token, header) = self.0.cluster.read(Freshness::Linearizable, inspect).await?;
        let refused =
            |reason: &str, message: &str| Failure::new(Code::PermissionDenied, reason, message);
        let token = token.filter(|token| token.secret_sha256 == secret_sha256).ok_or_else(|| {
            refused("TOKEN_UNKNOWN", "this token is unknown here: it was revoked, has long expired, or is of another mesh")
        })?;
        if header.log_time_ms >= token.expires_ms {
            return Err(refused("TOKEN_EXPIRED", "this token expired"));
        }
        if token.used_ms > 0 && token.key_sha256 != key {
            return Err(refused("TOKEN_USED", "this token was used already"));
        }
        self.check_name_is_free(&token).await
    }

    async fn redeem(&self, secret_sha256: Vec<u8>, key_sha256: Vec<u8>) -> Result<Token, Failure> {
        let principal = format!("token/{}", token_id(&secret_sha256));
        // The same machine asking again gets the same answer.
        let request_id = format!("join-{}", token_id(&key_sha256));
        let kind = command::Kind::RedeemToken(RedeemToken { secret_sha256, key_sha256 });
        let options = Some(WriteOptions { request_id, ..<_>::default() });
        match self.0.cluster.write_as(principal, options, kind).await? {
            (outcome::Kind::Token(token), _) => Ok(token),
            _ => Err(Failure::internal("unexpected outcome of redeeming a token")),
        }
    }

    async fn certificate(
        &self,
        identity: &Identity,
        csr: Vec<u8>,
        first_issued_ms: u64,
    ) -> Result<CertificateResponse, Failure> {
        let issuing = self.issuing()?;
        let order = SigningRequest {
            identity: identity.to_uri(),
            csr,
            days: issuing.config.days,
            first_issued_ms,
        };
        let certificate_pem = issuing.signer.sign(&order).await.map_err(|error| {
            tracing::error!("no certificate was issued: {error:#}");
            Failure::unavailable("NO_SIGNER", format!("{error:#}"))
        })?;
        let members = self.0.cluster.driver().members().borrow().clone();
        let members = members.iter().filter(|m| m.role() != MemberRole::Removed).map(|m| Member {
            node_id: m.node_id,
            address: m.address.clone(),
            region: m.region.clone(),
            learner: m.role() == MemberRole::Learner,
            ..Member::default()
        });
        let feature_level =
            self.0.cluster.driver().query(|replica| replica.feature_level()).await?;
        Ok(CertificateResponse {
            certificate_pem,
            ca_pem: issuing.ca_pem.clone(),
            identity: identity.to_uri(),
            members: members.collect(),
            feature_level,
        })
    }
}

fn identity_of(mesh: &str, token: &Token) -> Result<Identity, Failure> {
    let kind = token.kind.parse().ok();
    let identity = kind.and_then(|kind| Identity::new(mesh, &token.region, kind, &token.name).ok());
    identity.ok_or_else(|| Failure::internal("a token names no identity"))
}

impl From<SignError> for Failure {
    fn from(error: SignError) -> Self {
        match error {
            SignError::Request(_) => Self::invalid(error.to_string()),
            SignError::Authority(_) => Self::internal("the authority cannot sign"),
        }
    }
}
