//! `Billing`: which POP sends the merged CDR of a call.

use control_core::replica::Replica;
use proto::control::billing_server::Billing;
use proto::control::{CdrClaims, CdrGrants, WriteOptions};
use proto::raft::command::Kind;
use proto::raft::outcome;
use tonic::Request;

use super::read::Freshness;
use super::{Answer, Api, Failure, answer, authorise};

#[tonic::async_trait]
impl Billing for Api {
    async fn claim(&self, request: Request<CdrClaims>) -> Answer<CdrGrants> {
        answer("Billing.Claim", async {
            let (caller, claims) = authorise(request)?;
            let copy = claims.clone();
            let is_idle = move |replica: &Replica| replica.state().is_idle_claim(&copy);
            if self.0.cluster.read(Freshness::Linearizable, is_idle).await?.0 {
                return Ok(CdrGrants::default());
            }
            let options = Some(WriteOptions { request_id: "claim".into(), validate_only: false });
            match self.0.cluster.write(&caller, options, Kind::ClaimCdrs(claims)).await? {
                (outcome::Kind::CdrGrants(grants), _) => Ok(grants),
                _ => Err(Failure::internal("unexpected outcome of a claim")),
            }
        })
        .await
    }
}
