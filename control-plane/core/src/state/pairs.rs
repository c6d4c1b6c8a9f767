//! Which POP of an active/standby pair has the pair's floating address.
//!
//! The address moves in the log entry that ends the active POP's epoch, so whoever learns that its calls have lost
//! their POP also knows where they continue. It never moves back by itself.
//!
//! Invariant: of two POPs that name each other, at most one is neither fenced nor standby.

use proto::control::Pop;

use super::{State, Store};

impl<S: Store> State<S> {
    /// Sets the role of a POP that registers, and returns its partner if that has changed too.
    pub(super) fn join_pair(&mut self, pop: &mut Pop) -> Option<Pop> {
        pop.standby = false;
        let partner = self.tables.get::<Pop>(&pop.partner).filter(|_| !pop.partner.is_empty())?;
        // A partner that does not name this POP yet may have the addresses all the same.
        let is_paired = pop.is_paired_with(&partner);
        pop.standby = !partner.fenced && (!partner.standby || is_paired && !partner.expired);
        if !is_paired || partner.standby != pop.standby {
            return None;
        }
        let partner = Pop { standby: !pop.standby, ..partner };
        self.tables.put(&partner);
        Some(partner)
    }

    /// Gives the address of this POP's pair to the standby if that lives and the active POP is fenced. Returns
    /// the POPs that have changed.
    pub(super) fn fail_over_pair(&mut self, pop_id: &str) -> Vec<Pop> {
        let pop = self.tables.get::<Pop>(pop_id).filter(|pop| !pop.partner.is_empty());
        let Some(pop) = pop else { return Vec::new() };
        let partner = self.tables.get::<Pop>(&pop.partner).filter(|it| it.is_paired_with(&pop));
        let Some(partner) = partner else { return Vec::new() };
        let (active, standby) = if pop.standby { (partner, pop) } else { (pop, partner) };
        if !active.fenced || standby.expired || !standby.standby {
            return Vec::new();
        }
        let pair = vec![Pop { standby: true, ..active }, Pop { standby: false, ..standby }];
        pair.iter().for_each(|pop| self.tables.put(pop));
        pair
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::raft::command::Kind;
    use proto::raft::record_pops::Found;
    use proto::raft::{Command, PopEpoch, RecordPops};

    use super::*;

    /// Applies steps such as `a starts`, and returns the live POPs that are active after the last.
    fn active_after(story: &str) -> String {
        let mut state = State::bootstrap(&[1]);
        for (number, step) in story.split(", ").enumerate() {
            let (name, verb) = step.split_once(' ').unwrap();
            let pop_id = name.to_owned();
            let epoch = state.pop(name).map_or(0, |pop| pop.epoch);
            let partner = if name == "a" { "b" } else { "a" }.to_owned();
            let kind = match verb {
                "starts" => Kind::RegisterPop(Pop { pop_id, partner, ..Pop::default() }),
                "starts alone" => Kind::RegisterPop(Pop { pop_id, ..Pop::default() }),
                "is fenced" => {
                    let fenced = vec![PopEpoch { pop_id, epoch }];
                    Kind::RecordPops(RecordPops { fenced, ..<_>::default() })
                }
                _ => {
                    let found = vec![Found { pop_id, epoch, expired: verb == "expires" }];
                    Kind::RecordPops(RecordPops { found, ..<_>::default() })
                }
            };
            let request_id = number.to_string();
            let before = Vec::from_iter(state.pops());
            let event = state.apply(1, &Command { request_id, kind: Some(kind), ..<_>::default() });
            let changed = state.pops().filter(|pop| !before.contains(pop)).count();
            assert_eq!(event.event.map_or(0, |event| event.changes.len()), changed, "{story}");
        }
        state.pops().filter(|pop| !pop.standby && !pop.fenced).map(|pop| pop.pop_id).collect()
    }

    #[test]
    fn the_address_moves_when_the_active_epoch_ends_and_never_back() {
        for (story, active) in [
            ("b starts", "a"),
            ("b starts, a expires", "a"),
            ("b starts, a is fenced", "b"),
            ("b starts, a is fenced, a starts", "b"),
            ("b starts, a starts", "b"),
            ("b starts, b is fenced, b starts", "a"),
            ("b starts, b expires, a starts", "a"),
            ("b starts, b expires, a is fenced", ""),
            ("b starts, b expires, a is fenced, b returns", "b"),
            ("b starts, b is fenced, a is fenced, b starts, a starts", "b"),
            ("a starts alone, b starts", "a"),
            ("a starts alone, b starts, a is fenced", ""),
        ] {
            assert_eq!(active_after(&format!("a starts, {story}")), active, "{story}");
        }
    }

    proptest! {
        #[test]
        fn a_pair_never_has_two_active_pops_and_one_if_both_have_just_started(
            steps in prop::collection::vec((0..2_usize, 0..4_usize), 1..20),
        ) {
            let verbs = ["starts", "is fenced", "expires", "returns"];
            let steps = steps.iter().map(|(pop, verb)| format!("{} {}", ["a", "b"][*pop], verbs[*verb]));
            let story = Vec::from_iter(steps).join(", ");
            prop_assert!(active_after(&story).len() <= 1, "{story}");
            prop_assert_eq!(active_after(&format!("{story}, a starts, b starts")).len(), 1);
        }
    }
}
