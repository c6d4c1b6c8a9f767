//! Limits responses to unauthenticated sources, whose address may be spoofed to flood a victim.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto::time::{Duration, Instant};

/// An office needs only one, since its address is no stranger's once a phone there has registered.
const RESPONSES_PER_SECOND: u32 = 20;
const HOSTS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct ResponseLimiter {
    answered: BTreeMap<IpAddr, u32>,
    until: Instant,
}

impl ResponseLimiter {
    pub(crate) fn may_answer(&mut self, host: IpAddr, now: Instant) -> bool {
        if self.until <= now || self.answered.len() >= HOSTS_MAX {
            *self = Self { answered: BTreeMap::new(), until: now + Duration::from_secs(1) };
        }
        let answered = self.answered.entry(host).or_default();
        *answered = answered.saturating_add(1);
        *answered <= RESPONSES_PER_SECOND
    }
}
