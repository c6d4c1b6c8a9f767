//! The revoked login tokens of a browser trunk.

use proto::control::RevokedUsers;

use super::{Object, Scope};
use crate::check::Check;

impl Object for RevokedUsers {
    const COLLECTION: &'static str = proto::revoked_users::COLLECTION;
    const NOUN: &'static str = "revoked_users";
    const MESSAGE: &'static str = "RevokedUsers";
    const ABOUT: &'static str = "";
    const LEVEL: u32 = 11;
    /// The limit on trunks applies, because each has at most one.
    const COUNT_MAX: usize = usize::MAX;
    const SCOPE: Scope = Scope::Mesh;

    fn id(&self) -> &str {
        &self.trunk_id
    }

    fn check(&self) -> Check {
        Err("only Apps/RevokeUserForApp writes these objects".into())
    }
}
