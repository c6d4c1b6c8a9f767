//! The end of an identity: revocations, and POPs that are removed.
//!
//! A revocation does not fence a POP, which may still hold a lease. No node accepts its heartbeats any more,
//! and the usual verdict follows.

use std::sync::Arc;

use proto::control::{Pop, Resource, Revocation, Token, Trunk, resource, resource_key};
use proto::identity::CHILD_SUFFIX;
use proto::raft::{Done, Reason, outcome};

use super::tables::Record;
use super::{Answer, State, Step, Store, refuse};

/// The limit counts every principal that was ever revoked.
const REVOCATIONS_MAX: usize = 100_000;

impl Record for Revocation {
    const TABLE: u8 = b'X';
    fn name(&self) -> String {
        self.principal.clone()
    }
}

impl<S: Store> State<S> {
    /// Returns all revocations, by principal.
    pub fn revocations(&self) -> impl Iterator<Item = Revocation> + '_ {
        self.tables.scan(None)
    }

    /// Returns the last epoch of a POP that was removed, else 0.
    pub(super) fn last_epoch(&self, pop_id: &str) -> u64 {
        self.tables.get::<Revocation>(&format!("pop/{pop_id}")).map_or(0, |found| found.last_epoch)
    }

    pub(super) fn revoke(&mut self, requested: &Revocation, by: &str, step: &mut Step) -> Answer {
        let principal = &requested.principal;
        let known = self.tables.get::<Revocation>(principal);
        if known.is_none() && self.index.policy.revoked.iter().len() >= REVOCATIONS_MAX {
            let message = format!("{REVOCATIONS_MAX} names are revoked: replace the authority");
            return refuse(Reason::Limit, message);
        }
        let revocation = Revocation {
            revoked_ms: self.log_time_ms(),
            revoked_by: by.into(),
            last_epoch: requested.last_epoch.max(known.map_or(0, |known| known.last_epoch)),
            ..requested.clone()
        };
        // Either would let a thief back in. A used token stays, to show whom its maker let in.
        let is_way_back = |token: &Token| {
            let is_for = format!("{}/{}", token.kind, token.name) == *principal;
            is_for || (token.created_by == *principal && token.used_ms == 0)
        };
        let tokens: Vec<Token> = self.tokens().filter(is_way_back).collect();
        tokens.iter().for_each(|token| self.forget_token(&token.token_id));
        if self.feature_level() >= crate::level::REVOKING_APP_TOKENS {
            self.revoke_app_tokens(|token| token.principal == *principal, step)?;
        }
        self.revoke_api_tokens_of(principal);
        self.tables.put(&revocation);
        self.index.add_revocation(&revocation);
        step.put(Resource { kind: Some(resource::Kind::Revocation(revocation)) });
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(super) fn remove_pop(&mut self, pop_id: &str, by: &str, step: &mut Step) -> Answer {
        let Some(pop) = self.pop(pop_id) else {
            return refuse(Reason::NotFound, format!("there is no POP \"{pop_id}\""));
        };
        if !pop.expired {
            let fix = "drain and stop it, or revoke it, and wait until it is gone";
            return refuse(Reason::InUse, format!("POP {pop_id} is alive: {fix}"));
        }
        let names_it = |trunk: &Trunk| {
            trunk.pop_ids.iter().chain(&trunk.accepted_pop_ids).any(|id| id == pop_id)
        };
        if let Some(Trunk { trunk_id, .. }) = self.trunks().find(names_it) {
            let message =
                format!("trunk {trunk_id} names POP {pop_id}: remove it from the trunk first");
            return refuse(Reason::InUse, message);
        }
        let child = self.pop(&format!("{pop_id}{CHILD_SUFFIX}"));
        for Pop { pop_id, epoch, .. } in std::iter::once(pop).chain(child) {
            let revocation = Revocation {
                principal: format!("pop/{pop_id}"),
                reason: "removed".into(),
                last_epoch: epoch,
                ..Revocation::default()
            };
            self.revoke(&revocation, by, step)?;
            self.tables.delete::<Pop>(&pop_id);
            self.index.pops = self.index.pops.saturating_sub(1);
            step.delete(resource_key::Kind::PopId(pop_id));
        }
        Ok(outcome::Kind::Done(Done {}))
    }
}

impl super::Index {
    pub(super) fn add_revocation(&mut self, revocation: &Revocation) {
        Arc::make_mut(&mut self.policy).revoked.insert(revocation);
    }
}

#[cfg(test)]
mod tests {
    use proto::control::{App, AppToken};
    use proto::raft::command::Kind;
    use proto::raft::record_pops::Found;
    use proto::raft::{Command, CreateToken, RecordPops, RedeemToken};

    use super::*;

    /// Returns what the command is refused with, or an empty text.
    fn apply(state: &mut State, kind: Kind) -> String {
        let at = state.log_time_ms() + 1;
        let request_id = at.to_string();
        let principal = "operator/anna".into();
        match state.apply(at, &Command { request_id, principal, kind: Some(kind) }).outcome.kind {
            Some(outcome::Kind::Rejected(rejected)) => rejected.message,
            _ => String::new(),
        }
    }

    #[test]
    fn a_removed_pop_is_revoked_and_its_epochs_are_not_used_again() {
        let state = &mut State::bootstrap(&[1]);
        let register = || Kind::RegisterPop(Pop { pop_id: "fra1".into(), ..<_>::default() });
        let remove = || Kind::RemovePop("fra1".into());
        apply(state, register());
        let trunk = Trunk { trunk_id: "t".into(), pop_ids: vec!["fra1".into()], ..<_>::default() };
        apply(state, Kind::PutTrunk(trunk));
        assert!(apply(state, remove()).contains("is alive"));
        let found = vec![Found { pop_id: "fra1".into(), epoch: 1, expired: true }];
        apply(state, Kind::RecordPops(RecordPops { found, ..<_>::default() }));
        assert!(apply(state, remove()).contains("trunk t names"));
        apply(state, Kind::DeleteTrunk("t".into()));
        assert_eq!(apply(state, remove()), "");
        assert!(state.pop("fra1").is_none() && state.policy().revoked().covers("pop/fra1", 1));
        let tables = state.entries().map(|(k, v)| (k.to_vec(), v.to_vec().into()));
        assert_eq!(State::from_tables(tables).unwrap().index, state.index);
        apply(state, register());
        assert_eq!(state.pop("fra1").unwrap().epoch, 2);
    }

    /// An entry that was written below level 10 keeps the tokens.
    #[test]
    fn app_tokens_end_with_their_principal_from_level_10() {
        for (level, left) in [(9, 3), (10, 1)] {
            let state = &mut State::bootstrap(&[1]);
            let create = |principal: &str, secret| {
                Kind::CreateAppToken(AppToken {
                    app_id: "a".into(),
                    principal: principal.into(),
                    secret_sha256: vec![secret; 32],
                    ..<_>::default()
                })
            };
            let app = App { app_id: "a".into(), secrets: vec!["s".into()], ..<_>::default() };
            for kind in [
                Kind::SetFeatureLevel(level),
                Kind::PutApp(app),
                create("service/stolen", 1),
                create("service/stolen", 2),
                create("service/other", 3),
                Kind::Revoke(Revocation { principal: "service/stolen".into(), ..<_>::default() }),
            ] {
                assert_eq!(apply(state, kind), "");
            }
            assert_eq!(state.app_tokens().count(), left, "{level}");
            assert!(state.app_tokens().any(|token| token.principal == "service/other"));
            assert_eq!(apply(state, create("service/stolen", 4)), "");
        }
    }

    #[test]
    fn no_token_lets_a_thief_back_in() {
        for principal in ["pop/fra1", "operator/anna"] {
            let state = &mut State::bootstrap(&[1]);
            let kind = "pop".into();
            let name = "fra1".into();
            let token = Some(Token { kind, name, secret_sha256: vec![7; 32], ..<_>::default() });
            apply(state, Kind::CreateToken(CreateToken { token, ttl_ms: 60_000 }));
            apply(
                state,
                Kind::Revoke(Revocation { principal: principal.into(), ..<_>::default() }),
            );
            let redeem = RedeemToken { secret_sha256: vec![7; 32], key_sha256: vec![1; 32] };
            assert!(apply(state, Kind::RedeemToken(redeem)).contains("revoked"), "{principal}");
        }
    }
}
