//! The questions that `Pops.Ask` passes on, and the rights that they need beside `read` on the POP.
//!
//! A trunk carries the calls of many tenants, so a right on those of one opens none of them here.

use proto::control::pop_question::About;
use proto::identity::Identity;

use super::{Api, Failure};
use crate::access::Gate;

const ALL_CALLS: &str = "calls/*";

impl Api {
    /// Refuses the question, or notes in the audit log that numbers were read. What was looked for is
    /// left out there, since no erasure could remove it.
    pub(super) fn admit_question(
        &self,
        gate: &Gate,
        caller: &Identity,
        about: &About,
    ) -> Result<(), Failure> {
        let read = |resource: &str| gate.check(caller, "read", resource).map_err(Failure::from);
        let read_calls =
            |audited: &str| read(ALL_CALLS).inspect(|()| self.0.reads.note_polled(caller, audited));
        let refuse = |field: &str, what: &str| {
            Err(Failure::invalid_field(&format!("question.{field}"), what))
        };
        // No wildcard, so that a new question is not open to every reader by default.
        match about {
            About::Bans(_)
            | About::Calls(_)
            | About::Capacity(_)
            | About::Paths(_)
            | About::Takeovers(_) => Ok(()),
            About::Trunk(about) => read(&format!("trunks/{}", about.trunk_id)),
            About::Phones(about) if !about.account.is_empty() => {
                read(&format!("trunks/{}", about.account))
            }
            About::Facts(_) | About::Phones(_) | About::Sources(_) => read("trunks/*"),
            About::Cdrs(_) | About::Legs(_) => read_calls("calls"),
            About::Trace(about) if about.whole => {
                gate.check(caller, "reveal", ALL_CALLS)?;
                read_calls(&format!("trunks/{}/messages", about.trunk_id))
            }
            About::Trace(about) => read_calls(&format!("trunks/{}/trace", about.trunk_id)),
            About::AbortTakeover(_) => refuse(
                "abort_takeover",
                "ends calls, so it is no question: call Pops.AbortTakeover",
            ),
            About::Centre(_) => refuse("centre", "shows tickets: call Centres.Query"),
            About::Erasure(_) | About::TenantErasure(_) => {
                refuse("erasure", "changes records: call Audit.Erase")
            }
            About::LiftBan(_) => refuse("lift_ban", "ends a ban: call Pops.LiftBan"),
            About::Route(_) => {
                refuse("route", "shows routes and prices: call Routing.ExplainRoute")
            }
            About::TestCall(_) => {
                refuse("test_call", "places a call, so it is no question: call Routing.TestTrunk")
            }
        }
    }
}
