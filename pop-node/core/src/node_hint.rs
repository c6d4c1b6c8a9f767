//! Two bytes of a call's id name the application node that it was first offered to, so that the calls API
//! knows whom to ask first. The other 112 bits stay random.
//!
//! It is only a hint: the call may have moved, and two nodes may have the same bytes.

use proto::id::{CallId, PopId};
use proto::overlay::PopTag;

use crate::route::{Candidate, Target};

/// Returns the id with the hint for `node`.
pub fn with_node_hint(mut call: CallId, node: &PopId) -> CallId {
    let [_, _, high, low] = PopTag::of(node).0.to_be_bytes();
    // Lanes, recorders and routes are chosen by other bytes.
    call.0[4] = high;
    call.0[5] = low;
    call
}

pub fn has_node_hint(call: CallId, node: &PopId) -> bool {
    with_node_hint(call, node) == call
}

/// Returns the id with the hint for the first node among the candidates, if there is one.
pub(crate) fn with_first_node_hint(call: CallId, candidates: &[Candidate]) -> CallId {
    let first = candidates.iter().find(|candidate| matches!(candidate.target, Target::App(_)));
    first.map_or(call, |candidate| with_node_hint(call, &candidate.pop))
}
