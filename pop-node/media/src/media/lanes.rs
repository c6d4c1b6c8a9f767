//! The outgoing link of each peer and lane, indexed by the time of its next burst.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use proto::id::PopId;
use proto::overlay::Frame;
use proto::time::Instant;

use super::link::Link;
use super::{DropReason, Lane, LinkKey};

#[derive(Debug, Default)]
pub(super) struct Lanes {
    links: BTreeMap<LinkKey, Link>,
    /// One entry for each link that has something to send.
    bursts: BTreeSet<(Instant, LinkKey)>,
    /// Only a full burst is due when a frame is added.
    pub(super) is_holding: bool,
}

impl Lanes {
    pub(super) fn get(&self, key: &LinkKey) -> Option<&Link> {
        self.links.get(key)
    }

    /// Adds a link that has nothing to send yet.
    pub(super) fn insert(&mut self, key: LinkKey, link: Link) {
        self.links.insert(key, link);
    }

    /// Changes a link and reschedules its burst.
    pub(super) fn update<T>(
        &mut self,
        key: &LinkKey,
        change: impl FnOnce(&mut Link) -> T,
    ) -> Option<T> {
        let link = self.links.get_mut(key)?;
        let before = link.due();
        let result = change(link);
        let after = link.due();
        if before != after {
            if let Some(before) = before {
                self.bursts.remove(&(before, key.clone()));
            }
            self.bursts.extend(after.map(|after| (after, key.clone())));
        }
        Some(result)
    }

    /// See [`Link::push`].
    pub(super) fn push(
        &mut self,
        key: &LinkKey,
        frame: &Frame<'_>,
        now: Instant,
    ) -> Result<bool, DropReason> {
        let is_holding = self.is_holding;
        let push = |link: &mut Link| Ok(link.push(frame, now)? && (!is_holding || link.is_full()));
        self.update(key, push).ok_or(DropReason::NotConnected)?
    }

    pub(super) fn with_frames(&self) -> Vec<LinkKey> {
        let keys = self.bursts.iter().map(|(_, key)| key);
        keys.filter(|key| self.get(key).is_some_and(Link::has_frames)).cloned().collect()
    }

    pub(super) fn of_peer(&self, peer: &PopId) -> impl Iterator<Item = &Link> {
        self.links.range(all_lanes(peer)).map(|(_, link)| link)
    }

    /// Lends the links for changes of their settings. Frames and bursts need [`Self::update`].
    pub(super) fn of_peer_mut(&mut self, peer: &PopId) -> impl Iterator<Item = &mut Link> {
        self.links.range_mut(all_lanes(peer)).map(|(_, link)| link)
    }

    pub(super) fn next_burst(&self) -> Option<Instant> {
        self.bursts.first().map(|(due, _)| *due)
    }

    pub(super) fn due(&self, now: Instant) -> Vec<LinkKey> {
        let due = self.bursts.iter().take_while(|(due, _)| *due <= now);
        due.map(|(_, key)| key.clone()).collect()
    }
}

fn all_lanes(peer: &PopId) -> RangeInclusive<LinkKey> {
    (peer.clone(), Lane(0))..=(peer.clone(), Lane(u8::MAX))
}
