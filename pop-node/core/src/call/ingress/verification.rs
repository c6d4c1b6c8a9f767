//! The STIR verification of a call that came in.

use pop_sip::sip::Request;
use proto::call::{Caller, CallerCheck};
use proto::e164::E164;
use proto::time::Instant;

use crate::call::Turn;
use crate::dialplan::DialPlan;
use crate::stir::{self, Chain, Failure, Parties, Progress};

#[derive(Debug)]
pub(super) struct Verification {
    chain: Result<Chain, Failure>,
    deadline: Instant,
}

impl Verification {
    /// Returns `None` if this POP does not verify, or the call is unsigned and leaves the mesh again.
    pub(super) fn begin(
        request: &Request,
        caller: &Caller,
        ends_here: bool,
        turn: &Turn<'_>,
    ) -> Option<Self> {
        let deadline = turn.now + turn.resources.caller_checks.certificates.as_ref()?.timeout;
        if caller.signatures.is_empty() {
            return ends_here.then_some(Self { chain: Err(Failure::Unsigned), deadline });
        }
        let view = &turn.resources.view;
        let record = &turn.half.record;
        let trunk = view.trunk(&turn.half.leg.trunk)?;
        let plan = DialPlan::of(trunk);
        let addressed = request.headers.to().and_then(|to| plan.read_caller(&to.uri));
        let owner = |number: &E164| view.number(number.as_str()).map(|number| &number.tenant);
        let is_alias = |to: &E164| owner(to).is_some() && owner(to) == owner(&record.to);
        let parties = Parties {
            caller: record.from.as_ref().map_or("", E164::digits),
            called: record.to.digits(),
            addressed: addressed.as_ref().map(|to| (to.digits(), is_alias(to))),
        };
        let options = trunk.profile.as_ref().and_then(|profile| profile.identity.as_ref());
        let shows_signed_number = record.from.as_ref().map(E164::as_str).is_some_and(|from| {
            options.is_none_or(|options| options.default_caller != from)
                && ["", from].contains(&caller.asserted.as_str())
        });
        let chain = match Chain::read(&caller.signatures, parties, unix_s(turn)) {
            Err(Failure::WrongCaller) if !shows_signed_number => Err(Failure::CallerNotShown),
            chain => chain,
        };
        Some(Self { chain, deadline })
    }

    /// Writes the result, or returns how long to wait for a certificate. A passed call's PASSporT is returned,
    /// since it is used up by the answer.
    pub(super) fn finish(
        &self,
        caller: &mut Caller,
        check: &mut CallerCheck,
        turn: &mut Turn<'_>,
    ) -> Result<Option<u64>, Instant> {
        let unix_s = unix_s(turn);
        let waiter = turn.half.key.0;
        let checks = &mut turn.resources.caller_checks;
        let result = match (&self.chain, &mut checks.certificates) {
            (Ok(chain), Some(cache)) => {
                match chain.verify(cache, waiter, self.deadline, unix_s, turn.now) {
                    Progress::Waiting(until) => return Err(until),
                    Progress::Done(Ok(_)) if checks.log.has_passport(chain.id(), turn.now) => {
                        Err(Failure::Replayed)
                    }
                    Progress::Done(result) => result,
                }
            }
            (Ok(_), None) => Err(Failure::CertificateUnavailable),
            (Err(failure), _) => Err(*failure),
        };
        let name = result.map_or_else(Failure::name, |_| "passed");
        *checks.counters.verifications.entry(name).or_default() += 1;
        check.stir = name.to_owned();
        // A trusted carrier may have verified a call and removed its signature.
        if caller.verstat.is_empty() || !result.is_err_and(Failure::is_inconclusive) {
            check.verstat = stir::verstat(result);
            // Phones know the plain value, which stands for full attestation.
            caller.verstat = check.verstat.trim_end_matches("-A").to_owned();
        }
        Ok(self.chain.as_ref().ok().filter(|_| result.is_ok()).map(Chain::id))
    }
}

fn unix_s(turn: &Turn<'_>) -> u64 {
    turn.resources.router.unix_ms(turn.now) / 1_000
}
