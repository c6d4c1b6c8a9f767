//! The id of a call tells the calls API which node to ask first.

use proto::id::CallId;

use super::*;
use crate::node_hint::has_node_hint;

#[test]
fn the_id_of_a_call_to_an_app_names_the_node_that_runs_it() {
    let story = Story::in_menu();
    let call = CallId::from_slice(&story.world.nodes.setups[0].call_id).unwrap();
    assert_eq!(["near", "abroad"].map(|node| has_node_hint(call, &id(node))), [true, false]);
}
