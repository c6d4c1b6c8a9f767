//! Grants each call's merged CDR to one POP, once.
//!
//! A record whose end was measured is granted at once. An estimated one waits for a better one, which a POP that is
//! down or cut off may have. If the POP with the best claim stays away for a second wait, any other is granted.

use prost::Message;
use proto::control::{CdrClaim, CdrClaims, CdrGrants};
use proto::raft::outcome;

use super::tables::Row;
use super::{Answer, State, Store};

/// Longer than a POP repeats a claim.
const RETENTION_MS: u64 = 35 * 86_400_000;
/// Beyond this, the oldest calls are forgotten.
const CALLS_MAX: usize = 250_000;
/// More than one command can add.
const REMOVALS_MAX: usize = 2_000;

/// The best claim so far, by call id.
#[derive(Clone, PartialEq, Message)]
pub(super) struct BestClaim {
    #[prost(string, tag = "1")]
    pop_id: String,
    #[prost(uint64, tag = "2")]
    rank: u64,
    #[prost(uint64, tag = "3")]
    due_ms: u64,
    #[prost(bool, tag = "4")]
    is_granted: bool,
}

impl Row for BestClaim {
    const BYTE: u8 = b'j';
}

/// Its name is the time of a call's first claim and the call's id, so the oldest comes first.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FirstClaim {}

impl Row for FirstClaim {
    const BYTE: u8 = b'J';
}

impl<S: Store> State<S> {
    pub(super) fn claim_cdrs(&mut self, request: &CdrClaims, now_ms: u64) -> Answer {
        self.forget_old_claims(now_ms);
        let wait_ms = u64::from(request.wait_seconds) * 1_000;
        for call in &request.running {
            if let Some(best) = self.find_open_claim(call) {
                self.tables.put_at(call, &BestClaim { due_ms: now_ms + wait_ms, ..best });
            }
        }
        let mut grants = CdrGrants::default();
        for claim in &request.claims {
            let best = self.weigh_claim(&request.pop_id, claim, wait_ms, now_ms);
            if best.is_granted {
                let is_ours = best.pop_id == request.pop_id && best.rank == claim.rank;
                let list = if is_ours { &mut grants.granted } else { &mut grants.denied };
                list.push(claim.clone());
            }
        }
        Ok(outcome::Kind::CdrGrants(grants))
    }

    /// Returns whether the request would change nothing, so that it need not be logged.
    pub fn is_idle_claim(&self, request: &CdrClaims) -> bool {
        request.claims.is_empty()
            && request.running.iter().all(|call| self.find_open_claim(call).is_none())
    }

    fn find_open_claim(&self, call: &[u8]) -> Option<BestClaim> {
        self.tables.get::<BestClaim>(call).filter(|best| !best.is_granted)
    }

    fn weigh_claim(&mut self, pop: &str, claim: &CdrClaim, wait_ms: u64, now_ms: u64) -> BestClaim {
        let stored = self.tables.get::<BestClaim>(&claim.call_id);
        let due_ms = stored.as_ref().map_or(now_ms + wait_ms, |best| best.due_ms);
        let own = BestClaim { pop_id: pop.to_owned(), rank: claim.rank, due_ms, is_granted: false };
        let best = match stored.clone() {
            Some(best) if best.is_granted => return best,
            Some(best) if best.rank >= own.rank => best,
            Some(_) => own.clone(),
            None => {
                let name = [&now_ms.to_be_bytes(), claim.call_id.as_slice()].concat();
                self.tables.put_at(name, &FirstClaim {});
                self.index.cdr_claims += 1;
                own.clone()
            }
        };
        let due_ms = if best == own { due_ms } else { due_ms + wait_ms };
        let is_granted = !claim.is_estimated || due_ms <= now_ms;
        let best = if is_granted { BestClaim { is_granted, ..own } } else { best };
        if stored.as_ref() != Some(&best) {
            self.tables.put_at(&claim.call_id, &best);
        }
        best
    }

    fn forget_old_claims(&mut self, now_ms: u64) {
        let cutoff = now_ms.saturating_sub(RETENTION_MS).to_be_bytes();
        let excess = self.index.cdr_claims.saturating_sub(CALLS_MAX);
        let names = self.tables.raw::<FirstClaim>().map(|(name, _)| name.to_vec());
        let old = names.enumerate().take_while(|(at, name)| *at < excess || name[..] < cutoff[..]);
        for name in Vec::from_iter(old.take(REMOVALS_MAX).map(|(_, name)| name)) {
            self.tables.delete::<BestClaim>(name.get(cutoff.len()..).unwrap_or_default());
            self.tables.delete::<FirstClaim>(name);
            self.index.cdr_claims -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::raft::Command;
    use proto::raft::command::Kind;

    use super::*;

    const EXACT: u64 = 100;

    fn send(state: &mut State, second: u64, request: CdrClaims) -> &'static str {
        let kind = Some(Kind::ClaimCdrs(CdrClaims { wait_seconds: 60, ..request }));
        let outcome = state.apply(second * 1_000, &Command { kind, ..<_>::default() }).outcome;
        let Some(outcome::Kind::CdrGrants(grants)) = outcome.kind else { panic!("{outcome:?}") };
        match (grants.granted.len(), grants.denied.len()) {
            (1, 0) => "granted",
            (0, 1) => "denied",
            _ => "waits",
        }
    }

    fn claim(state: &mut State, second: u64, pop: &str, rank: u64) -> &'static str {
        let claims = vec![CdrClaim { call_id: vec![7; 16], rank, is_estimated: rank < EXACT }];
        send(state, second, CdrClaims { pop_id: pop.into(), claims, ..<_>::default() })
    }

    fn play(steps: &[(u64, &str, u64, &str)]) -> State {
        let mut state = State::bootstrap(&[1]);
        for (second, pop, rank, expected) in steps {
            assert_eq!(claim(&mut state, *second, pop, *rank), *expected, "{pop} at {second}");
        }
        state
    }

    #[test]
    fn the_first_measured_record_is_granted_at_once_and_again_if_the_answer_was_lost() {
        play(&[
            (0, "fra1", 1, "waits"),
            (1, "sin1", EXACT, "granted"),
            (2, "sin1", EXACT, "granted"),
            (3, "sin1", EXACT + 1, "denied"),
            (4, "iad1", EXACT + 1, "denied"),
            (999, "fra1", 1, "denied"),
        ]);
    }

    #[test]
    fn the_best_estimate_is_granted_after_the_wait_unless_its_pop_stays_away() {
        let offers = [(0, "fra1", 1, "waits"), (59, "sin1", 2, "waits"), (60, "fra1", 1, "waits")];
        play(&[&offers[..], &[(61, "sin1", 2, "granted"), (62, "fra1", 1, "denied")]].concat());
        play(&[&offers[..], &[(120, "fra1", 1, "granted"), (121, "sin1", 2, "denied")]].concat());
    }

    #[test]
    fn an_estimate_waits_while_its_call_goes_on_at_another_pop() {
        let running = CdrClaims { running: vec![vec![7; 16]], ..<_>::default() };
        assert!(play(&[]).is_idle_claim(&running));
        let mut state = play(&[(0, "fra1", 1, "waits")]);
        assert!(!state.is_idle_claim(&running));
        send(&mut state, 50, running);
        assert_eq!(claim(&mut state, 109, "fra1", 1), "waits");
        assert_eq!(claim(&mut state, 110, "fra1", 1), "granted");
    }

    #[test]
    fn a_call_is_forgotten_after_35_days() {
        let mut state = play(&[(1, "fra1", EXACT, "granted")]);
        for (second, calls) in [(RETENTION_MS / 1_000, 1), (RETENTION_MS / 1_000 + 2, 0)] {
            send(&mut state, second, CdrClaims::default());
            assert_eq!(state.index.cdr_claims, calls);
            assert_eq!(state.tables.raw::<BestClaim>().count(), calls);
        }
    }
}
