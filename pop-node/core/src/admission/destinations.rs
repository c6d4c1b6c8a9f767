//! What destination rules and caps of 0 would do with a call that is only explained.

use proto::call::{CallSetup, Caller};
use proto::e164::E164;
use proto::time::Instant;

use super::RouteAnswer;
use crate::call::{is_exempt, read_charge, to_refusal};
use crate::caps::{CapsContext, Ticket};
use crate::view::View;

/// Marks the candidates that the rules deny, and refuses the call if they deny all.
pub(super) fn apply_rules(
    answer: &mut RouteAnswer,
    source_trunk: &str,
    from: Option<&E164>,
    to: &E164,
    view: &View,
    now: Instant,
) {
    let at = CapsContext { view, now, unix_ms: answer.unix_ms };
    let number = from.map_or("", E164::as_str).to_owned();
    let mut setup = CallSetup {
        source_trunk: source_trunk.to_owned(),
        to: to.as_str().to_owned(),
        caller: Some(Box::new(Caller { number, ..Caller::default() })),
        ..CallSetup::default()
    };
    for prospect in &mut answer.prospects {
        let Some(trunk) = prospect.candidate.target.trunk() else { continue };
        setup.trunk_id = trunk.to_string();
        if is_exempt(&setup, view) {
            continue;
        }
        let denial = Ticket::new(read_charge(&setup, at.view), trunk.clone()).find_denial(at);
        prospect.denial = denial.map(to_refusal);
    }
    if answer.prospects.iter().all(|prospect| prospect.denial.is_some()) {
        answer.refusal = answer.refusal.or(answer.prospects.last().and_then(|last| last.denial));
    }
}
