//! Records of calls that are not admitted.

use proto::id::PopId;

use super::carriers::tell;
use super::world::World;
use crate::resources::records::REFUSALS_MAX;

#[test]
fn a_flood_of_refusals_is_cut_off_and_hides_no_other_refusal() {
    let mut world = World::new();
    for _ in 0..REFUSALS_MAX + 5 {
        tell(&mut world, "bob calls 030123456 pcmu");
    }
    assert_eq!(std::mem::take(&mut world.cdrs).len(), REFUSALS_MAX as usize);
    assert_eq!(world.pop(&PopId::new("fra1").unwrap()).counters().refusals_unrecorded, 5);
    let others = "bob calls 911 pcmu\nbob calls a%0Ab pcmu\nfrank calls 01234 pcmu\nwait 60s\n\
                  bob calls 030123456 pcmu";
    tell(&mut world, others);
    let said: Vec<_> = world.cdrs.iter().map(|cdr| (cdr.to.as_str(), cdr.cause.name())).collect();
    let region = "no_region";
    assert_eq!(
        said,
        [("911", region), ("a?b", "bad_number"), ("01234", region), ("030123456", region)]
    );
}
