//! API tokens: those of programs, the sessions of people, and login links.
//!
//! Only the hash of a secret is stored, and watchers see none of it. The table is small, so it is scanned
//! when a token is created, which also removes the expired ones. The API checks expiry by the wall clock.

use proto::control::{ApiToken, ApiTokenKind};
use proto::raft::{CreateApiToken, Done, Reason, outcome};

use super::tables::Record;
use super::tokens::token_id;
use super::{Answer, State, Step, Store, refuse};

/// The limit on the groups of one token; Microsoft Entra ID sends no more.
pub const GROUPS_MAX: usize = 200;
const PROGRAMS_MAX: usize = 1_000;
/// The limit on sessions, and separately on login links.
const SESSIONS_MAX: usize = 5_000;
/// A further login ends the oldest, so that one person cannot lock the others out.
const SESSIONS_PER_USER: usize = 20;
/// Separates the principals in `created_by`, the latest first.
const VIA: &str = " via ";

/// Returns the longest life of a kind of token, in milliseconds and in words.
pub const fn ttl_ms_max(kind: ApiTokenKind) -> Option<(u64, &'static str)> {
    match kind {
        ApiTokenKind::Program => Some((366 * 86_400_000, "a year")),
        ApiTokenKind::Session => Some((12 * 3_600_000, "12 hours")),
        ApiTokenKind::Login => Some((60_000, "a minute")),
        ApiTokenKind::Unspecified => None,
    }
}

impl Record for ApiToken {
    const TABLE: u8 = b'K';
    fn name(&self) -> String {
        self.token_id.clone()
    }
}

impl<S: Store> State<S> {
    /// Returns a token with the hash of its secret. It may have expired.
    pub fn api_token(&self, token_id: &str) -> Option<ApiToken> {
        self.tables.get(token_id)
    }

    /// Returns all tokens by id, including some that have expired.
    pub fn api_tokens(&self) -> impl Iterator<Item = ApiToken> + '_ {
        self.tables.scan(None)
    }

    pub(super) fn create_api_token(
        &mut self,
        create: &CreateApiToken,
        by: &str,
        step: &mut Step,
    ) -> Answer {
        let now_ms = self.log_time_ms();
        let login = self.api_token(&create.login_token_id).filter(|it| it.expires_ms > now_ms);
        if login.is_none() && !create.login_token_id.is_empty() {
            return refuse(Reason::NotFound, "this login link was used already or has expired");
        }
        let requested = create.token.clone().unwrap_or_default();
        // The request has the creators of the token that authenticated it.
        let created_by = match (&login, requested.created_by.as_str()) {
            (Some(login), _) => login.created_by.clone(),
            (None, "") => by.to_owned(),
            (None, earlier) => format!("{by}{VIA}{earlier}"),
        };
        let token = ApiToken {
            token_id: token_id(&requested.secret_sha256),
            created_ms: now_ms,
            expires_ms: now_ms.saturating_add(create.ttl_ms),
            created_by,
            ..requested
        };
        if self.tables.contains::<ApiToken>(&token.token_id) {
            return refuse(Reason::AlreadyExists, "this secret is in use: make a new one");
        }
        let (mut ended, mut live): (Vec<_>, Vec<_>) =
            self.api_tokens().partition(|other| other.expires_ms <= now_ms);
        live.retain(|other| other.kind == token.kind);
        let own = live.iter().filter(|other| other.principal == token.principal);
        let is_program = token.kind() == ApiTokenKind::Program;
        let most = if is_program { PROGRAMS_MAX } else { SESSIONS_MAX };
        if !is_program && own.clone().count() >= SESSIONS_PER_USER {
            ended.extend(own.min_by_key(|other| other.created_ms).cloned());
        } else if live.len() >= most {
            let message = format!("there are {most} tokens of this kind already: revoke some");
            return refuse(Reason::Limit, message);
        }
        for old in ended.iter().chain(&login) {
            self.tables.delete::<ApiToken>(&old.token_id);
        }
        self.tables.put(&token);
        step.mark_unwatched();
        Ok(outcome::Kind::ApiToken(ApiToken { secret_sha256: Vec::new(), ..token }))
    }

    pub(super) fn revoke_api_token(&mut self, token_id: &str, step: &mut Step) -> Answer {
        if !self.tables.contains::<ApiToken>(token_id) {
            return refuse(Reason::NotFound, format!("there is no API token {token_id}"));
        }
        self.tables.delete::<ApiToken>(token_id);
        step.mark_unwatched();
        Ok(outcome::Kind::Done(Done {}))
    }

    /// Deletes the tokens of a revoked principal, and all that descend from it: any would let a thief back in.
    pub(super) fn revoke_api_tokens_of(&mut self, revoked: &str) {
        let covers = |principal: &str| {
            principal == revoked || (revoked == "user/*" && principal.starts_with("user/"))
        };
        let is_ended =
            |token: &ApiToken| covers(&token.principal) || token.created_by.split(VIA).any(covers);
        let ended: Vec<_> = self.api_tokens().filter(is_ended).collect();
        ended.iter().for_each(|token| self.tables.delete::<ApiToken>(&token.token_id));
    }
}

#[cfg(test)]
mod tests {
    use proto::control::Revocation;
    use proto::raft::Command;
    use proto::raft::command::Kind;

    use super::*;
    use crate::state::Applied;

    fn apply(state: &mut State, kind: Kind) -> Applied {
        let at = state.log_time_ms() + 1;
        let principal = "operator/anna".into();
        state.apply(at, &Command { request_id: at.to_string(), principal, kind: Some(kind) })
    }

    fn request(kind: ApiTokenKind, principal: &str, secret: usize) -> CreateApiToken {
        let secret_sha256 = (secret as u64).to_be_bytes().repeat(4);
        let principal = principal.into();
        let token = ApiToken { kind: kind.into(), principal, secret_sha256, ..<_>::default() };
        CreateApiToken { token: Some(token), ttl_ms: 60_000, login_token_id: String::new() }
    }

    fn is_created(state: &mut State, create: CreateApiToken) -> bool {
        let outcome = apply(state, Kind::CreateApiToken(create)).outcome;
        matches!(outcome.kind, Some(outcome::Kind::ApiToken(_)))
    }

    #[test]
    fn watchers_see_no_token() {
        let state = &mut State::bootstrap(&[1]);
        let create = request(ApiTokenKind::Program, "service/ci", 1);
        assert_eq!(apply(state, Kind::CreateApiToken(create)).event.unwrap().changes, []);
        assert_eq!((state.api_tokens().count(), state.resources().count()), (1, 0));
    }

    #[test]
    fn sessions_crowd_out_neither_programs_nor_other_people() {
        let state = &mut State::bootstrap(&[1]);
        for secret in 0..=SESSIONS_PER_USER {
            assert!(is_created(state, request(ApiTokenKind::Session, "user/anna", secret)));
        }
        assert_eq!(state.api_tokens().count(), SESSIONS_PER_USER);
        assert!(state.api_token("0000000000000000").is_none(), "the oldest has ended");
        let session = ApiToken { principal: "user/x".into(), ..state.api_tokens().next().unwrap() };
        for n in SESSIONS_PER_USER..SESSIONS_MAX {
            state.tables.put(&ApiToken { token_id: n.to_string(), ..session.clone() });
        }
        assert!(!is_created(state, request(ApiTokenKind::Session, "user/bob", 100)));
        assert!(is_created(state, request(ApiTokenKind::Program, "service/ci", 101)));

        state.apply(120_000, &Command::default());
        assert!(is_created(state, request(ApiTokenKind::Session, "user/bob", 100)));
        assert_eq!(state.api_tokens().count(), 1, "expired tokens are removed");
    }

    #[test]
    fn a_login_link_gives_one_session() {
        let state = &mut State::bootstrap(&[1]);
        assert!(is_created(state, request(ApiTokenKind::Login, "user/anna", 1)));
        for (secret, expected) in [(2, true), (3, false)] {
            let login_token_id = "0000000000000001".into();
            let session = request(ApiTokenKind::Session, "user/anna", secret);
            assert_eq!(is_created(state, CreateApiToken { login_token_id, ..session }), expected);
        }
    }

    #[test]
    fn a_revocation_ends_the_tokens_of_a_principal_and_those_that_it_made() {
        for (revoked, left) in [("user/bob", 2), ("user/*", 1), ("operator/anna", 0), ("pop/a", 3)]
        {
            let state = &mut State::bootstrap(&[1]);
            for (secret, principal) in ["user/bob", "user/eve", "service/ci"].iter().enumerate() {
                assert!(is_created(state, request(ApiTokenKind::Program, principal, secret)));
            }
            apply(state, Kind::Revoke(Revocation { principal: revoked.into(), ..<_>::default() }));
            assert_eq!(state.api_tokens().count(), left, "{revoked}");
        }
    }
}
