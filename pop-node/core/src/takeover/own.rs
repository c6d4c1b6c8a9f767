//! Tracks our guarded halves: their versions, their standbys, and which version each standby has.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash as _, Hasher};

use prost::Message as _;
use proto::call::{Checkpoint, SdesState, Standby};
use proto::id::{Epoch, PopId, TrunkId};
use proto::time::Instant;

use super::{Accepted, Takeover, choose};
use crate::call::{Call, Calls, Name};
use crate::resources::{CallKey, Link, is_lost};
use crate::view::View;

/// The inputs from which a half's standbys were chosen. When they change, standbys are chosen again.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ChoiceInputs {
    /// The number of relevant changes of the view so far.
    pops: u64,
    /// The POP of the other half.
    pub(super) peer: Option<PopId>,
    /// That POP knows where this half is.
    joined: bool,
    /// It has a program in place of another half.
    pub(super) alone: bool,
}

/// A half of ours that is guarded.
#[derive(Debug)]
pub(super) struct OwnHalf {
    key: CallKey,
    /// A hash that shows whether the half has changed since its last review.
    hash: u64,
    pub(super) version: u64,
    pub(super) chosen: ChoiceInputs,
    /// Only these standbys may say that they have taken it.
    pub(super) offered_to: BTreeSet<PopId>,
    pub(super) standbys: Vec<StandbyState>,
    /// The standby that the others know as the first has a checkpoint. They leave the takeover to that one.
    pub(super) has_reached_first: bool,
    /// 1 while it [`is_safe`](Self::is_safe).
    safe: super::gauge::Term,
}

#[derive(Debug, Clone)]
pub(super) struct StandbyState {
    pub(super) pop: PopId,
    pub(super) epoch: Epoch,
    /// The version it is known to have, and since when.
    pub(super) has: Option<(u64, Instant)>,
    /// It had one once: it takes the half over, as it was then at least.
    pub(super) kept: bool,
    /// The carrier does not accept it, or it has no address yet: it is not asked to take the half while this POP lives.
    pub(super) ruled_out: bool,
}

/// A checkpoint without the fields that differ each time it is sent.
#[derive(Debug)]
pub(super) struct EncodedCheckpoint {
    pub(super) bytes: Vec<u8>,
    /// With those fields it may be this long.
    pub(super) bytes_max: usize,
}

impl EncodedCheckpoint {
    fn new(checkpoint: &Checkpoint) -> Self {
        Self { bytes: checkpoint.encode_to_vec(), bytes_max: super::bytes_max(checkpoint) }
    }

    fn hash(&self, sdes: Option<&SdesState>) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(&self.bytes);
        sdes.hash(&mut hasher);
        hasher.finish()
    }
}

impl Takeover<'_> {
    /// Checks whether a half is guarded as it is now.
    pub(super) fn review_half(&mut self, key: CallKey, changed: &mut Checkpoints) {
        // One that waits for the other half of its call is its old POP's yet: that one calls the peer back.
        let waits = |(name, _): &(Name, Checkpoint)| self.guard.waiting.contains_key(name);
        let call =
            self.calls.get(&key).filter(|it| !self.guard.provisional.is_unconfirmed(&it.half));
        let current = call.and_then(named).filter(|half| !waits(half));
        let Some((name, checkpoint)) = current else { return self.unguard(key) };
        let joined = self.calls.get(&key).is_some_and(|call| call.half.unjoined().is_none());
        let trunks = trunks(self.calls, key);
        let encoded = EncodedCheckpoint::new(&checkpoint);
        let hash = encoded.hash(call.and_then(|call| call.half.leg.media.sdes()));
        let basis = ChoiceInputs {
            pops: self.guard.pops,
            peer: PopId::new(&checkpoint.peer).ok(),
            joined,
            alone: self.is_alone(key),
        };
        if self.guard.names.get(&key).is_some_and(|known| *known != name) {
            // Its program has joined it with a callee, or goes on after one.
            self.unguard(key);
        }
        self.guard.names.insert(key, name);
        let staying = self.guard.own.get(&name).filter(|own| own.key == key && own.chosen == basis);
        if staying.is_some_and(|own| own.hash == hash) {
            return;
        }
        let stay = staying.is_some();
        let before = self.guard.own.remove(&name).filter(|own| own.key == key);
        let unchanged = before.as_ref().filter(|own| own.hash == hash);
        let unchanged = unchanged.map(|own| (own.version, list(&own.standbys)));
        let has_reached_first = before.as_ref().is_some_and(|own| own.has_reached_first);
        let (had, offered_to) =
            before.map(|own| (own.standbys, own.offered_to)).unwrap_or_default();
        // Both halves of a call chose at one time: their trunks may name other POPs by now.
        let standbys = if stay { had } else { self.standbys(name, key, &basis, &trunks, had) };
        let unchanged = unchanged.filter(|(_, before)| *before == list(&standbys));
        self.guard.version += 1;
        let version = unchanged.map_or(self.guard.version, |(version, _)| version);
        // A standby that had no room for an unchanged checkpoint is offered it again.
        for standby in standbys.iter().filter(|standby| !standby.is_fresh(version)) {
            self.guard.store_at(&standby.pop, name);
        }
        let safe = self.guard.safe.add(0);
        let mut own = OwnHalf {
            key,
            hash,
            version,
            chosen: basis,
            offered_to,
            standbys,
            has_reached_first,
            safe,
        };
        own.recount();
        self.guard.own.insert(name, own);
        changed.insert(key, encoded);
    }

    /// The half is over, or another's.
    fn unguard(&mut self, key: CallKey) {
        let guard = &mut self.guard;
        let Some(name) = guard.names.remove(&key) else { return };
        let Some(own) = guard.own.remove(&name) else { return };
        if guard.handing.contains_key(&name) {
            guard.past_handovers.gone.push(name);
        }
        if !guard.ended.awaits_copy(name) {
            own.standbys.iter().for_each(|standby| guard.forget_at(standby, name, key));
        }
    }

    /// Chooses who guards a half from now on; others that did shall forget it.
    fn standbys(
        &mut self,
        name: Name,
        key: CallKey,
        ChoiceInputs { peer, joined, .. }: &ChoiceInputs,
        trunks: &[TrunkId],
        mut had: Vec<StandbyState>,
    ) -> Vec<StandbyState> {
        let view = &self.resources.view;
        let config = &self.resources.config;
        let at_home = config.strict_residency
            || config.residency && choose::is_safe_at_home(view, &config.id, peer.as_ref(), trunks);
        let own = choose::Chooser { id: &config.id, heir: config.heir_or_partner(), at_home };
        let mut chosen = choose::standbys(view, own, peer.as_ref(), trunks, name.call_id);
        if !joined {
            // Should the POP of the other half be lost, too, others go on with both as they were.
            chosen.retain(|(id, _)| Some(id) == peer.as_ref());
        }
        let is_abroad =
            |id: &PopId| Some(id) != peer.as_ref() && !choose::share_region(view, &config.id, id);
        if config.residency
            && chosen.iter().any(|(id, _)| is_abroad(id))
            && !had.iter().any(|had| is_abroad(&had.pop))
        {
            self.notice_abroad();
        }
        let mut standbys: Vec<StandbyState> =
            chosen.into_iter().map(|(pop, epoch)| keep_state(pop, epoch, &mut had)).collect();
        for state in &mut standbys {
            let view = &self.resources.view;
            state.ruled_out = view.is_standby(&state.pop)
                || Accepted::by_all(view, trunks, &state.pop) == Accepted::No;
        }
        for lost in had.iter().filter(|had| !standbys.iter().any(|one| one.pop == had.pop)) {
            self.guard.forget_at(lost, name, key);
        }
        standbys
    }
}

/// Returns the trunk of a half, and that of the other one if it is here, too.
pub(super) fn trunks(calls: &Calls, key: CallKey) -> Vec<TrunkId> {
    let half = calls.get(&key).map(|call| &call.half);
    let other = half.and_then(|half| match &half.link {
        Some(Link::Local(other)) => Some(&calls.get(other)?.half),
        Some(Link::Remote(_)) | None => None,
    });
    half.into_iter().chain(other).map(|half| half.leg.trunk.clone()).collect()
}

/// Returns the standbys as a checkpoint names them.
pub(super) fn list(standbys: &[StandbyState]) -> Vec<Standby> {
    let standby = |state: &StandbyState| Standby {
        pop_id: state.pop.as_str().to_owned(),
        epoch: state.epoch.0,
    };
    standbys.iter().map(standby).collect()
}

/// Returns a standby as it is chosen now; it has what it had, if it is the same process.
fn keep_state(pop: PopId, epoch: Epoch, had: &mut Vec<StandbyState>) -> StandbyState {
    let same = had.iter().position(|had| had.pop == pop && had.epoch == epoch);
    let new = || StandbyState { pop, epoch, has: None, kept: false, ruled_out: false };
    same.map_or_else(new, |at| had.swap_remove(at))
}

/// Checkpoints built in this turn: each standby gets a copy, which is cheaper than building another.
pub(super) type Checkpoints = BTreeMap<CallKey, EncodedCheckpoint>;

fn named(call: &Call) -> Option<(Name, Checkpoint)> {
    Some((Name::of(&call.half), call.checkpoint()?))
}

impl OwnHalf {
    pub(super) fn is_guarded_by(&self, standby: &PopId) -> bool {
        self.standbys.iter().any(|state| state.pop == *standby)
    }

    /// Must follow each change of its version or of what its standbys have.
    pub(super) fn recount(&mut self) {
        self.safe.set(self.is_safe().into());
        // A new first standby counts once another has the list that names it.
        self.has_reached_first = self.standbys.first().is_some_and(|first| first.kept)
            || self.has_reached_first && !self.is_safe();
    }

    /// Some standby has it as it is.
    pub(super) fn is_safe(&self) -> bool {
        self.standbys.iter().any(|state| state.is_fresh(self.version))
    }

    pub(super) fn key(&self) -> CallKey {
        self.key
    }
}

impl StandbyState {
    pub(super) fn is_fresh(&self, version: u64) -> bool {
        self.has.is_some_and(|(has, _)| has == version)
    }
}

impl super::TakeoverState {
    /// Returns whether a standby may report the result of this half's handover. The report may come late.
    pub(super) fn may_report(&self, name: Name, standby: &PopId) -> bool {
        self.own.get(&name).is_none_or(|own| own.offered_to.contains(standby))
    }

    /// Lists the standbys of a half of ours for operators.
    pub(super) fn standbys(
        &self,
        name: Name,
        accepted: impl Fn(&PopId) -> Accepted,
    ) -> Vec<super::Standby> {
        let Some(own) = self.own.get(&name) else { return Vec::new() };
        let standby = |state: &StandbyState| super::Standby {
            pop: state.pop.clone(),
            fresh: state.is_fresh(own.version),
            accepted: accepted(&state.pop),
            since: state.has.map(|(_, since)| since),
        };
        own.standbys.iter().map(standby).collect()
    }

    /// Counts the halves of ours that nobody has as they are.
    pub(crate) fn unguarded(&self) -> usize {
        self.halves.len().saturating_sub(self.safe.sum())
    }

    /// Counts the halves of ours that no POP of the region could save, nor that of their other half.
    pub(crate) fn unsafe_at_home(&self, view: &View, id: &PopId, calls: &Calls) -> usize {
        let is_unsafe = |own: &&OwnHalf| {
            !choose::is_safe_at_home(view, id, own.chosen.peer.as_ref(), &trunks(calls, own.key))
        };
        self.own.values().filter(is_unsafe).count()
    }

    /// A standby that takes it over has this half of ours, or had it at its last message.
    pub(super) fn is_kept(&self, name: Name, view: &View) -> bool {
        let Some(own) = self.own.get(&name) else { return false };
        let first = own.standbys.iter().find(|one| !is_lost(view, &one.pop, one.epoch));
        let is_taken = own.has_reached_first
            || first.is_some_and(|first| first.kept)
            || !own.offered_to.is_empty();
        is_taken && self.holders(name).next().is_some()
    }

    /// Lists the standbys that have, or had, a checkpoint of this half.
    pub(super) fn holders(&self, name: Name) -> impl Iterator<Item = (&PopId, Epoch)> {
        let standbys = self.own.get(&name).into_iter().flat_map(|own| &own.standbys);
        standbys.filter(|state| state.kept).map(|state| (&state.pop, state.epoch))
    }
}
