//! The users of a browser trunk whose login tokens were revoked.

use prost::Message as _;

use crate::control::{AnyObject, ObjectKey, RevokedUsers};

pub const COLLECTION: &str = "revoked_users";

impl RevokedUsers {
    pub fn covers(&self, user: &str, issued_s: u64) -> bool {
        self.issued_before_s.get(user).is_some_and(|before_s| issued_s < *before_s)
    }
}

pub fn to_any(revoked: &RevokedUsers) -> AnyObject {
    let id = revoked.trunk_id.clone();
    let key = ObjectKey { collection: COLLECTION.into(), tenant: String::new(), id };
    AnyObject { key: Some(key), body: revoked.encode_to_vec(), etag: String::new() }
}
