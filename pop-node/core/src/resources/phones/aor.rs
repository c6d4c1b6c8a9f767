//! The key of bindings.

use std::fmt;
use std::sync::Arc;

use proto::centre::is_user;
use proto::id::TrunkId;

/// An address of record (RFC 3261 §6): an account, or one user of a browser trunk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Aor {
    pub(crate) trunk: TrunkId,
    pub(crate) user: Option<Arc<str>>,
}

impl Aor {
    /// An empty user stands for the account itself.
    pub(crate) fn new(trunk: &TrunkId, user: &str) -> Self {
        Self { trunk: trunk.clone(), user: (!user.is_empty()).then(|| user.into()) }
    }

    /// Reads `TRUNK` or `USER@TRUNK`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (user, trunk) = text.split_once('@').unwrap_or(("", text));
        let trunk = TrunkId::new(trunk).ok()?;
        (user.is_empty() || is_user(user)).then(|| Self::new(&trunk, user))
    }

    pub(crate) const fn is_user(&self) -> bool {
        self.user.is_some()
    }

    pub(crate) fn user(&self) -> &str {
        self.user.as_deref().unwrap_or_default()
    }
}

impl From<&TrunkId> for Aor {
    fn from(trunk: &TrunkId) -> Self {
        Self::new(trunk, "")
    }
}

impl fmt::Display for Aor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            Some(user) => write!(f, "{user}@{}", self.trunk),
            None => self.trunk.fmt(f),
        }
    }
}
