//! Chooses the POPs of a test call.

use proto::control::{FailoverProof, Pop, TestTrunkRequest, Trunk};
use proto::profile::calls_from_known_address;
use tonic::Code;

use crate::api::Failure;

/// A POP that places or awaits the call, and the POP to which the call then moves, if any.
pub(super) struct TestPops {
    pub(super) origin: String,
    pub(super) standby: String,
}

pub(super) fn not_tested(why: String) -> Failure {
    Failure::new(Code::FailedPrecondition, "NOT_TESTED", why)
}

/// Returns one origin for an outbound call, and all for an inbound call, whose POP the carrier chooses.
pub(super) fn choose(
    request: &TestTrunkRequest,
    trunk: &Trunk,
    pops: &[Pop],
    proof: &FailoverProof,
) -> Result<Vec<TestPops>, Failure> {
    let is_inbound = !request.inbound_to.is_empty();
    check_trunk(trunk, is_inbound)?;
    let origins = origins(trunk, pops, &request.pop_id)?;
    let missing = if is_inbound { &proof.missing_inbound } else { &proof.missing_outbound };
    let mut chosen = Vec::new();
    let mut failure = None;
    for origin in origins {
        let standby = match request.failover {
            true => choose_standby(trunk, pops, &origin, &request.standby_pop_id, missing),
            false => Ok(String::new()),
        };
        match standby {
            Ok(standby) => chosen.push(TestPops { origin, standby }),
            Err(why) => failure = Some(why),
        }
    }
    if !is_inbound {
        chosen.sort_by_key(|pops| !missing.contains(&pops.standby));
        chosen.truncate(1);
    }
    failure.filter(|_| chosen.is_empty()).map_or(Ok(chosen), Err)
}

fn check_trunk(trunk: &Trunk, is_inbound: bool) -> Result<(), Failure> {
    let id = &trunk.trunk_id;
    let why = if proto::profile::phone::is_phone(trunk) {
        format!("trunk {id} is an account: see `meshctl phones list {id}`")
    } else if is_inbound && !calls_from_known_address(trunk) {
        format!("trunk {id} accepts no calls: put it with --source")
    } else if !is_inbound && trunk.host.is_empty() {
        format!("trunk {id} has no host to call: put it with --host")
    } else {
        return Ok(());
    };
    Err(not_tested(why))
}

const fn is_alive(pop: &Pop) -> bool {
    !pop.expired && !pop.fenced && !pop.standby
}

/// Returns the POP that was named, or its partner if that has the address. Or else returns the trunk's live POPs, with those in service first.
fn origins(trunk: &Trunk, pops: &[Pop], named: &str) -> Result<Vec<String>, Failure> {
    let id = &trunk.trunk_id;
    let all = trunk.pop_ids.join(", ");
    if trunk.pop_ids.iter().any(|pop| pop == named) {
        let standby = pops.iter().find(|pop| pop.pop_id == named && pop.standby);
        return Ok(vec![standby.map_or(named, |pop| &pop.partner).to_owned()]);
    }
    if !named.is_empty() {
        let what = format!("{named:?} is no POP of trunk {id}: name one of {all}");
        return Err(Failure::invalid_field("pop_id", what));
    }
    let own = trunk.pop_ids.iter().filter_map(|id| pops.iter().find(|pop| pop.pop_id == *id));
    let mut alive: Vec<&Pop> = own.filter(|pop| is_alive(pop)).collect();
    if alive.is_empty() {
        let why = format!("no POP of trunk {id} ({all}) is alive: start one, see `meshctl pops`");
        return Err(not_tested(why));
    }
    alive.sort_by_key(|pop| pop.cordoned);
    Ok(alive.into_iter().map(|pop| pop.pop_id.clone()).collect())
}

/// Chooses the POP that was named, or else a live one: if possible `missing`, named by the trunk and in service.
fn choose_standby(
    trunk: &Trunk,
    pops: &[Pop],
    from: &str,
    named: &str,
    missing: &[String],
) -> Result<String, Failure> {
    let is_usable = |pop: &&Pop| pop.pop_id != from && is_alive(pop);
    let is_unlisted = |pop: &Pop| {
        !trunk.pop_ids.contains(&pop.pop_id) && !trunk.accepted_pop_ids.contains(&pop.pop_id)
    };
    let usable =
        pops.iter().filter(is_usable).filter(|pop| named.is_empty() || pop.pop_id == named);
    match usable.min_by_key(|pop| (!missing.contains(&pop.pop_id), is_unlisted(pop), pop.cordoned))
    {
        Some(pop) => Ok(pop.pop_id.clone()),
        None if named.is_empty() && pops.iter().any(|pop| pop.standby && pop.partner == from) => {
            Err(not_tested(format!(
                "no POP but the pair of {from} is alive, and that keeps its calls without a re-INVITE: \
                 test again after you have added a host"
            ))
            .with("cause", "NO_STANDBY"))
        }
        None if named.is_empty() => Err(not_tested(format!(
            "no POP but {from} is alive: start another, see `meshctl pops`"
        ))
        .with("cause", "NO_STANDBY")),
        None => {
            let usable: Vec<_> = pops.iter().filter(is_usable).map(|pop| &*pop.pop_id).collect();
            Err(Failure::invalid_field(
                "standby_pop_id",
                format!(
                    "{named:?} must be a live POP other than {from}, where the call \
                 begins: name one of [{}]",
                    usable.join(", ")
                ),
            ))
        }
    }
}
