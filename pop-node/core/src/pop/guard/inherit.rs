//! The addresses of a lost POP, for whose heir the network brings them here (`[[inherit]]`): its halves go on
//! as they were, and their peers hear nothing of it.
//!
//! They are ours from the verdict until the POP registers anew. Then the peers are called over to our own
//! addresses, and when the last has left, the others are given back: whoever announces them sees it
//! ([`Pop::inherited`]). A newer process of the POP that was there before any verdict has its addresses
//! itself: nothing is inherited.

use std::collections::BTreeMap;

use proto::id::PopId;
use proto::time::Instant;

use crate::call::{Call, Input, Kept, Place, TakeoverInput};
use crate::pop::Pop;
use crate::resources::{CallKey, PopCommand, Resources};
use crate::sip::Flow;

/// What there is of the addresses of a POP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    Ours,
    /// The system did not give them.
    Refused,
    /// The POP wants them back.
    Returning,
}

/// By POP; as many as the configuration names, at most.
pub(crate) type Heirlooms = BTreeMap<PopId, Hold>;

impl Pop {
    /// POPs whose addresses are in use here.
    pub fn inherited(&self) -> Vec<PopId> {
        let held = self.resources.heirlooms.iter().filter(|(_, hold)| **hold != Hold::Refused);
        held.map(|(pop, _)| pop.clone()).collect()
    }

    /// The SIP addresses of a lost POP cannot be had.
    pub fn handle_not_inherited(&mut self, pop: &PopId, now: Instant) {
        if let Some(hold) = self.resources.heirlooms.get_mut(pop) {
            *hold = Hold::Refused;
            self.send_home(pop, now);
            self.settle(now);
        }
    }

    /// Takes the addresses of POPs that are lost, and leaves those of POPs that are back.
    pub(super) fn inherit(&mut self, now: Instant) {
        for heritage in self.resources.config.inherit.clone() {
            let resources = &mut self.resources;
            let pop = heritage.pop.clone();
            let is_lost = resources.view.pop(&pop).is_some_and(|known| known.fenced);
            match (is_lost, resources.heirlooms.get(&pop)) {
                (true, None) => {
                    resources.heirlooms.insert(pop, Hold::Ours);
                    resources.command(PopCommand::Inherit(heritage));
                }
                (true, Some(Hold::Returning)) => _ = resources.heirlooms.insert(pop, Hold::Ours),
                (false, Some(Hold::Ours)) => {
                    resources.heirlooms.insert(pop.clone(), Hold::Returning);
                    self.send_home(&pop, now);
                }
                (false, Some(Hold::Refused)) => _ = resources.heirlooms.remove(&pop),
                (true, Some(Hold::Ours | Hold::Refused))
                | (false, None | Some(Hold::Returning)) => {}
            }
        }
    }

    /// The calls at the addresses of this POP, and those that are leaving them.
    fn guests(&self, pop: &PopId) -> Vec<CallKey> {
        let heritage = self.resources.config.inherit.iter().find(|heritage| heritage.pop == *pop);
        let is_there = |flow: &Flow| heritage.is_some_and(|heritage| heritage.has(flow));
        let leaves =
            |call: &Call| call.is_moving() && call.half.record.moved_from.as_ref() == Some(pop);
        let is_guest = |call: &Call| is_there(&call.half.leg.flow) || leaves(call);
        let guests = self.calls.iter().filter(|(_, call)| is_guest(call));
        guests.map(|(key, _)| *key).collect()
    }

    fn send_home(&mut self, pop: &PopId, now: Instant) {
        for key in self.guests(pop) {
            let Some(call) = self.calls.get(&key) else { continue };
            let at = self.resources.pace(call.half.leg.trunk.clone(), now);
            self.deliver(key, Input::Takeover(TakeoverInput::ReturnToOwnAddress(at)), now);
        }
    }

    /// Gives back what the last call has left.
    pub(in crate::pop) fn let_go(&mut self) {
        let is_left = |(_, hold): &(&PopId, &Hold)| **hold == Hold::Returning;
        let returning: Vec<PopId> =
            self.resources.heirlooms.iter().filter(is_left).map(|(pop, _)| pop.clone()).collect();
        for pop in returning.iter().filter(|pop| self.guests(pop).is_empty()).collect::<Vec<_>>() {
            self.resources.disinherit(pop);
        }
    }
}

impl Resources {
    fn disinherit(&mut self, pop: &PopId) {
        let heritage = self.config.inherit.iter().find(|heritage| heritage.pop == *pop);
        if self.heirlooms.remove(pop).is_some_and(|hold| hold != Hold::Refused)
            && let Some(heritage) = heritage.cloned()
        {
            self.command(PopCommand::Disinherit(heritage));
        }
    }

    /// We are lost ourselves, or another has our name.
    pub(super) fn disinherit_all(&mut self) {
        for pop in self.heirlooms.keys().cloned().collect::<Vec<_>>() {
            self.disinherit(&pop);
        }
    }

    /// Where a half of a lost POP goes on without a word to its peer; `None`: the peer is called over.
    pub(super) fn place(&self, from: &PopId, kept: &Kept) -> Option<Place> {
        let heritage = self.config.inherit.iter().find(|heritage| heritage.pop == *from)?;
        let place = kept.place.as_ref().filter(|_| !self.config.media_shared)?;
        let is_there = heritage.sip.contains(&(kept.transport, place.sip))
            && heritage.media.all().any(|media| media == place.media.ip())
            && self.heirlooms.get(from) == Some(&Hold::Ours);
        is_there.then(|| place.clone())
    }
}
