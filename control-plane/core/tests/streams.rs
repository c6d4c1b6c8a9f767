//! The command streams of the fuzzer: dry runs and restarts change nothing.
#![allow(clippy::indexing_slicing, clippy::unwrap_used, reason = "a test may panic")]

#[path = "../fuzz/fuzz_targets/commands.rs"]
mod commands;

use bytes::Bytes;
use control_core::state::State;
use proptest::prelude::*;

/// Commands between two restarts of the second replica.
const RESTART_EVERY: usize = 48;

fn tables(state: &State) -> Vec<(Vec<u8>, Bytes)> {
    state.entries().map(|(key, value)| (key.to_vec(), Bytes::copy_from_slice(value))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// The streams cover numbers, tenants, reservations, port orders, rules and time.
    #[test]
    fn outcomes_and_hashes_do_not_depend_on_dry_runs_or_restarts(
        bytes in proptest::collection::vec(any::<u8>(), 200..1_200),
    ) {
        let mut state = State::bootstrap(&[1, 2, 3]);
        let mut restarted = state.clone();
        for (at, record) in commands::read(&bytes).iter().enumerate() {
            let command = record.command.clone().unwrap();
            let hash = state.hash();
            let predicted = state.dry_run(record.log_time_ms, &command);
            prop_assert_eq!(state.hash(), hash);
            let applied = state.apply(record.log_time_ms, &command);
            prop_assert_eq!(&predicted, &applied.outcome);
            prop_assert_eq!(&restarted.apply(record.log_time_ms, &command), &applied);
            prop_assert_eq!(restarted.hash(), state.hash());
            prop_assert_eq!(restarted.entry_count(), state.entry_count());
            if at % RESTART_EVERY == RESTART_EVERY - 1 {
                restarted = State::from_tables(tables(&restarted)).unwrap();
            }
        }
        prop_assert_eq!(restarted.check_invariants(), Ok(()));
        prop_assert_eq!(tables(&restarted), tables(&state));
        let resources: Vec<_> = state.resources().collect();
        prop_assert_eq!(restarted.resources().collect::<Vec<_>>(), resources);
    }
}
