//! The rules and caller lists of call screening, which the control plane and the nodes share.

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use crate::control::{CallerList, CallerShard, Challenge, Screening, ScreeningAction};

pub const COLLECTION: &str = "screenings";
pub const SHARDS_COLLECTION: &str = "caller_shards";
pub const LIST_MAX: usize = 100_000;
pub const KEY_BYTES: usize = 16;
/// A full list then has about 50 KiB in each, which fits an object.
pub const SHARDS: u64 = 16;
pub const WINDOW_MAX_S: u32 = 24 * 3_600;
/// The highest `limit`.
pub const LIMIT_MAX: u32 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    BlockList,
    Reported,
    StirFailed,
    InvalidCallerId,
    OwnNumber,
    Honeypot,
    OneRing,
    SequentialDialling,
    ShortCalls,
    CallsPerCaller,
    Reputation,
}

/// A rule as it is configured, with its defaults filled in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RuleSettings {
    pub action: ScreeningAction,
    pub is_enforced: bool,
    pub limit: u32,
    pub window_s: u32,
}

impl Rule {
    pub const ALL: [Self; 11] = [
        Self::BlockList,
        Self::Reported,
        Self::StirFailed,
        Self::InvalidCallerId,
        Self::OwnNumber,
        Self::Honeypot,
        Self::OneRing,
        Self::SequentialDialling,
        Self::ShortCalls,
        Self::CallsPerCaller,
        Self::Reputation,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::BlockList => "block_list",
            Self::Reported => "reported",
            Self::StirFailed => "stir_failed",
            Self::InvalidCallerId => "invalid_caller_id",
            Self::OwnNumber => "own_number",
            Self::Honeypot => "honeypot",
            Self::OneRing => "one_ring",
            Self::SequentialDialling => "sequential_dialling",
            Self::ShortCalls => "short_calls",
            Self::CallsPerCaller => "calls_per_caller",
            Self::Reputation => "reputation",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|rule| rule.name() == name)
    }

    /// Returns the default `limit` and `window_s`, where the rule has them.
    pub const fn defaults(self) -> (Option<u32>, Option<u32>) {
        match self {
            Self::Honeypot => (Some(2), Some(WINDOW_MAX_S)),
            Self::OneRing => (Some(3), Some(WINDOW_MAX_S)),
            Self::SequentialDialling => (Some(5), Some(3_600)),
            Self::ShortCalls => (Some(10), Some(WINDOW_MAX_S)),
            Self::CallsPerCaller => (Some(20), Some(600)),
            Self::Reputation => (Some(80), None),
            _ => (None, None),
        }
    }

    /// Somebody has put the caller on a list on purpose, so these need no trial.
    pub const fn is_list(self) -> bool {
        matches!(self, Self::BlockList | Self::Reported)
    }
}

impl Screening {
    /// Returns `None` if the rule is off.
    pub fn settings(&self, rule: Rule) -> Option<RuleSettings> {
        let given = self.rules.get(rule.name()).copied();
        let given = given.or(rule.is_list().then(Default::default))?;
        let (limit, window_s) = rule.defaults();
        Some(RuleSettings {
            action: match given.action() {
                ScreeningAction::Unspecified if rule == Rule::BlockList => ScreeningAction::Reject,
                ScreeningAction::Unspecified => ScreeningAction::Tag,
                action => action,
            },
            is_enforced: given.enforce || rule.is_list(),
            limit: given.limit.or(limit).unwrap_or_default(),
            window_s: given.window_s.or(window_s).unwrap_or_default(),
        })
    }
}

impl ScreeningAction {
    /// Returns the name in CDRs, webhooks and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "pass",
            Self::Tag => "tag",
            Self::Challenge => "challenge",
            Self::Voicemail => "voicemail",
            Self::Reject => "reject",
        }
    }
}

impl Challenge {
    pub fn digit(&self) -> &str {
        if self.key.is_empty() { "7" } else { &self.key }
    }
}

impl CallerList {
    pub const ALL: [Self; 3] = [Self::Allow, Self::Block, Self::Reported];

    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Allow => "allow",
            Self::Block => "block",
            Self::Reported => "reported",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().chain([Self::None]).find(|list| list.name() == name)
    }

    pub fn shard_id(self, shard: u64) -> String {
        format!("{}-{shard}", self.name())
    }
}

impl CallerShard {
    pub fn list(&self) -> CallerList {
        let name = self.id.split('-').next().unwrap_or_default();
        CallerList::from_name(name).unwrap_or_default()
    }

    pub fn contains(&self, hash: u64) -> bool {
        self.hashes.binary_search(&hash).is_ok()
    }
}

/// Lists store the result, so it never changes.
pub fn hash(key: &[u8], number: &str) -> u64 {
    let mac = Hmac::<Sha256>::new_from_slice(key).map(|mac| mac.chain_update(number).finalize());
    mac.ok().and_then(|mac| mac.into_bytes().first_chunk().copied()).map_or(0, u64::from_be_bytes)
}

pub const fn shard_of(hash: u64) -> u64 {
    hash >> (u64::BITS - SHARDS.ilog2())
}

/// Returns the list that has a number, given all shards of a tenant.
pub fn find_list<'a>(
    shards: impl IntoIterator<Item = &'a CallerShard>,
    number: &str,
) -> CallerList {
    let mut shards = shards.into_iter().peekable();
    let Some(hash) = shards.peek().map(|first| hash(&first.key, number)) else {
        return CallerList::None;
    };
    shards.find(|shard| shard.contains(hash)).map_or(CallerList::None, CallerShard::list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_start_of_hmac_sha_256() {
        // RFC 4231 §4.3.
        let hash = hash(b"Jefe", "what do ya want for nothing?");
        assert_eq!((hash, shard_of(hash)), (0x5bdc_c146_bf60_754e, 5));
    }
}
