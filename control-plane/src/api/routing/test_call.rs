//! Has a POP of a trunk place a test call. The POP keeps the test, so any node can ask how far it is.

use control_core::replica::Replica;
use proto::control::pop_question::About;
use proto::control::{Pop, TestCall, TestTrunkRequest, TestTrunkResponse, Trunk};
use proto::e164::E164;
use proto::id::TrunkId;
use proto::numbering::may_be_emergency;
use tonic::Code;

use crate::api::read::Freshness;
use crate::api::{Api, Failure};

impl Api {
    pub(super) async fn test_call(
        &self,
        principal: String,
        request: TestTrunkRequest,
    ) -> Result<TestTrunkResponse, Failure> {
        check(&request)?;
        let TestTrunkRequest { trunk_id, test_id, to, from, pop_id, begun } = request;
        let (trunk, pop_id) = if begun {
            (None, pop_id)
        } else {
            let id = trunk_id.clone();
            let inspect = move |replica: &Replica| {
                let trunk = replica.state().trunk(&id)?;
                let pops = trunk.pop_ids.iter().filter_map(|pop| replica.state().pop(pop));
                Some((pops.collect::<Vec<Pop>>(), trunk))
            };
            let (found, _) = self.0.cluster.read(Freshness::Linearizable, inspect).await?;
            let (pops, trunk) =
                found.ok_or_else(|| Failure::not_found(format!("there is no trunk {trunk_id}")))?;
            let pop_id = choose(&trunk, &pops, &pop_id)?;
            (Some(trunk), pop_id)
        };
        let call = TestCall { test_id, trunk_id, trunk, to, from, principal };
        match self.ask_pop(pop_id.clone(), About::TestCall(call)).await {
            Ok(answer) => Ok(TestTrunkResponse { pop_id, answer: Some(answer) }),
            Err(failure) if failure.reason == "POP_REFUSED" => {
                Err(not_tested(format!("{pop_id}: {}", failure.message)))
            }
            Err(failure) => Err(failure),
        }
    }
}

fn not_tested(why: String) -> Failure {
    Failure::new(Code::FailedPrecondition, "NOT_TESTED", why)
}

fn check(request: &TestTrunkRequest) -> Result<(), Failure> {
    let TestTrunkRequest { trunk_id, test_id, to, from, .. } = request;
    TrunkId::new(trunk_id)
        .map_err(|error| Failure::invalid(format!("trunk_id {trunk_id:?} {error}")))?;
    if !(1..=64).contains(&test_id.len()) {
        return Err(Failure::invalid("test_id needs 1 to 64 characters: send a new UUID per test"));
    }
    let to = E164::parse_called(to).map_err(|error| Failure::invalid(format!("to {error}")))?;
    if may_be_emergency(&to) {
        return Err(Failure::invalid("to may be an emergency number: test with an ordinary one"));
    }
    if !from.is_empty() {
        E164::parse(from).map_err(|error| Failure::invalid(format!("from {error}")))?;
    }
    Ok(())
}

/// Chooses the POP that was named, else the first of the trunk that lives, if possible one in service.
fn choose(trunk: &Trunk, pops: &[Pop], named: &str) -> Result<String, Failure> {
    let id = &trunk.trunk_id;
    let all = trunk.pop_ids.join(", ");
    if proto::profile::phone::is_phone(trunk) {
        return Err(not_tested(format!(
            "trunk {id} is an account: see `meshctl phones list {id}`"
        )));
    }
    if trunk.host.is_empty() {
        return Err(not_tested(format!("trunk {id} has no host to call: put it with --host")));
    }
    if trunk.pop_ids.iter().any(|pop| pop == named) {
        return Ok(named.to_owned());
    }
    if !named.is_empty() {
        let why = format!("pop_id {named:?} is no POP of trunk {id}: name one of {all}");
        return Err(Failure::invalid(why));
    }
    let alive = pops.iter().filter(|pop| !pop.expired && !pop.fenced);
    alive.min_by_key(|pop| pop.cordoned).map(|pop| pop.pop_id.clone()).ok_or_else(|| {
        not_tested(format!("no POP of trunk {id} ({all}) is alive: start one, see `meshctl pops`"))
    })
}
