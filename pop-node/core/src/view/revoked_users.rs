//! The revoked login tokens in the view.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use proto::control::resource::Kind;
use proto::control::{AnyObject, ObjectKey, RevokedUsers};
use proto::revoked_users::{COLLECTION, to_any};

use super::View;

/// By trunk.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TokenRevocations(BTreeMap<String, Arc<RevokedUsers>>);

impl TokenRevocations {
    pub(super) fn resources(&self) -> impl Iterator<Item = Kind> {
        self.0.values().map(|revoked| Kind::Object(to_any(revoked)))
    }

    pub fn put_object(&mut self, AnyObject { key, body, .. }: &AnyObject) {
        if key.as_ref().is_some_and(|key| key.collection == COLLECTION)
            && let Ok(revoked) = RevokedUsers::decode(body.as_slice())
        {
            self.0.insert(revoked.trunk_id.clone(), Arc::new(revoked));
        }
    }

    pub(super) fn remove_object(&mut self, key: &ObjectKey) {
        if key.collection == COLLECTION {
            self.0.remove(&key.id);
        }
    }

    pub fn covers(&self, trunk: &str, user: &str, issued_s: u64) -> bool {
        self.0.get(trunk).is_some_and(|revoked| revoked.covers(user, issued_s))
    }

    /// Returns the trunk and the user of each revocation that `old` lacks.
    pub(crate) fn added_to<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = [&'a str; 2]> {
        let changed = self.0.iter().filter(|(trunk, revoked)| old.0.get(*trunk) != Some(revoked));
        changed.flat_map(move |(trunk, revoked)| {
            let is_new = move |(user, before_s): &(&String, &u64)| {
                !old.covers(trunk, user, before_s.saturating_sub(1))
            };
            let users = revoked.issued_before_s.iter().filter(is_new);
            users.map(|(user, _)| [trunk.as_str(), user.as_str()])
        })
    }
}

impl View {
    pub fn token_revocations(&self) -> &TokenRevocations {
        &self.token_revocations
    }
}
