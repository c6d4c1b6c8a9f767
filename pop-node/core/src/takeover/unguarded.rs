//! Has standbys end the legs that have no checkpoint when their POP is lost: those that ring or are screened.
//!
//! A standby holds the messages of `resources/prepared.rs` for each such leg, and sends them once the POP is fenced.
//! They travel on the stream of the checkpoints, and are not acknowledged: a new stream begins with all of them.
//!
//! Nobody knows which POP a peer accepts, or which are lost together, so all standbys of a leg send in turn. A peer
//! takes the later copies for retransmissions, or no longer knows their transaction.

use std::collections::BTreeMap;

use prost::Message as _;
use proto::call::{PhoneDevice, PreparedSip, UnguardedLeg};
use proto::id::{Epoch, PopId, TrunkId};
use proto::time::{Duration, Instant, earlier};

use super::{Takeover, choose};
use crate::call::{Call, send_bye};
use crate::resources::{CallKey, FENCING_TIMEOUT, PREPARED_BYTES_MAX, Refusal, Resources, is_lost};

/// Standbys learn of a leg within this time, and not in its first half. So a call that is answered or rejected at
/// once costs nothing, and the others share their messages.
const DELAY: Duration = Duration::from_millis(200);
/// The end of a leg is sent at once, unless the last batch is younger than this.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// One leg and one batch each have about this much at most, so that both fit into a message of a stream.
const BATCH_BYTES_MAX: usize = 24 << 10;
/// The time between the POPs that send one message. The POP of the other half waits for the response to its CANCEL,
/// which a callee sends to whoever came first.
const RANK_INTERVAL: Duration = Duration::from_millis(300);
const RANK_MAX: u32 = 3;

/// The legs of another POP. They may take [`PREPARED_BYTES_MAX`] for each call that this POP may have.
#[derive(Debug, Default)]
struct HeldLegs {
    epoch: Epoch,
    legs: BTreeMap<u64, UnguardedLeg>,
    bytes: usize,
    /// Set once their stream has ended.
    expires: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct UnguardedLegs {
    /// Our legs that may have changed, and by when their standbys are to know.
    changed: BTreeMap<CallKey, Instant>,
    /// None of these is due before.
    batch_at: Option<Instant>,
    last_batch: Instant,
    /// What each standby has, or is about to get.
    own: BTreeMap<CallKey, BTreeMap<PopId, UnguardedLeg>>,
    held: BTreeMap<PopId, HeldLegs>,
    /// When prepared messages are sent or dropped next.
    pending_at: Option<Instant>,
}

impl UnguardedLegs {
    pub(super) fn deadline(&self) -> Option<Instant> {
        earlier(self.batch_at, self.pending_at)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.changed.is_empty() && self.own.is_empty()
    }

    fn note_change(&mut self, key: CallKey, due: Instant) {
        self.changed.entry(key).and_modify(|at| *at = due.min(*at)).or_insert(due);
        self.batch_at = earlier(self.batch_at, Some(due.max(self.last_batch + BATCH_INTERVAL)));
    }

    fn has_bye(&self, key: CallKey) -> bool {
        let mut legs = self.own.get(&key).into_iter().flat_map(BTreeMap::values);
        legs.any(|leg| leg.messages.iter().any(|it| it.message.starts_with(b"BYE ")))
    }

    pub(super) fn standbys(&self, key: CallKey) -> impl Iterator<Item = &PopId> {
        self.own.get(&key).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn keys_at(&self, standby: &PopId) -> impl Iterator<Item = CallKey> {
        self.own.iter().filter(|(_, legs)| legs.contains_key(standby)).map(|(key, _)| *key)
    }

    /// Returns as many of these legs as fit into one message.
    pub(super) fn take_batch(
        &self,
        standby: &PopId,
        keys: impl Iterator<Item = CallKey>,
    ) -> Vec<UnguardedLeg> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for key in keys {
            let leg = self.own.get(&key).and_then(|legs| legs.get(standby)).cloned();
            let leg = leg.unwrap_or(UnguardedLeg { id: key.0, ..UnguardedLeg::default() });
            bytes += prost::encoding::message::encoded_len(1, &leg);
            batch.push(leg);
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        batch
    }

    pub(super) fn forget_own(&mut self) {
        self.changed.clear();
        self.own.clear();
        self.batch_at = None;
    }

    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }

    pub(super) fn begin_stream(&mut self, pop: PopId, epoch: Epoch) {
        self.held.insert(pop, HeldLegs { epoch, ..HeldLegs::default() });
    }

    pub(super) fn end_stream(&mut self, pop: &PopId, now: Instant) {
        if let Some(held) = self.held.get_mut(pop) {
            held.expires = Some(now + FENCING_TIMEOUT);
        }
    }
}

impl Takeover<'_> {
    /// Notes that a half may have changed.
    pub(super) fn review_unguarded(&mut self, key: CallKey, now: Instant) {
        let unguarded = &mut self.guard.unguarded_legs;
        if self.calls.get(&key).is_some_and(Call::needs_prepared_end) {
            unguarded.note_change(key, now + DELAY);
        } else if unguarded.has_bye(key) {
            // A standby that still had it would end the call that it has just taken over.
            unguarded.changed.remove(&key);
            for standby in unguarded.own.remove(&key).unwrap_or_default().keys() {
                self.guard.withdraw_leg_from(standby, key);
            }
        } else if unguarded.own.contains_key(&key) {
            unguarded.note_change(key, now);
        } else if unguarded.changed.remove(&key).is_some() && unguarded.changed.is_empty() {
            unguarded.batch_at = None;
        }
    }

    /// Queues the changes that are due for their standbys.
    pub(super) fn feed_unguarded(&mut self, now: Instant) {
        let unguarded = &mut self.guard.unguarded_legs;
        if unguarded.batch_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        unguarded.last_batch = now;
        let due = unguarded.changed.extract_if(.., |_, at| *at <= now + DELAY / 2);
        let due = Vec::from_iter(due.map(|(key, _)| key));
        unguarded.batch_at = unguarded.changed.values().min().copied();
        for key in due {
            let call = self.calls.get(&key).filter(|call| call.needs_prepared_end());
            let after = call.map(|call| prepare(call, self.resources));
            let before = self.guard.unguarded_legs.own.remove(&key).unwrap_or_default();
            for standby in before.keys().chain(after.iter().flat_map(BTreeMap::keys)) {
                let leg = after.as_ref().and_then(|after| after.get(standby));
                if before.get(standby) != leg {
                    self.guard.send_leg_to(standby, key, leg.is_none());
                }
            }
            self.guard.unguarded_legs.own.extend(after.map(|after| (key, after)));
        }
    }

    pub(super) fn hold_unguarded(&mut self, pop: &PopId, legs: Vec<UnguardedLeg>) {
        let Some(held) = self.guard.unguarded_legs.held.get_mut(pop) else { return };
        let bytes_max = self.resources.config.limits.max_calls.saturating_mul(PREPARED_BYTES_MAX);
        // Empty messages take memory, too.
        let size = |leg: &UnguardedLeg| {
            leg.encoded_len() + size_of_val(leg) + size_of_val(leg.messages.as_slice())
        };
        for leg in legs {
            held.bytes -= held.legs.remove(&leg.id).as_ref().map_or(0, size);
            if leg.messages.is_empty() {
                continue;
            }
            if held.bytes + size(&leg) > bytes_max {
                self.resources.counters.refuse(Refusal::Overload);
                continue;
            }
            held.bytes += size(&leg);
            held.legs.insert(leg.id, leg);
        }
    }

    /// Ends the legs of lost POPs, and chooses the standbys of ours again.
    pub(super) fn end_unguarded_legs(&mut self, now: Instant) {
        let unguarded = &mut self.guard.unguarded_legs;
        for key in Vec::from_iter(unguarded.own.keys().copied()) {
            unguarded.note_change(key, now + DELAY);
        }
        let view = &self.resources.view;
        let lost = unguarded.held.extract_if(.., |pop, held| is_lost(view, pop, held.epoch));
        for leg in lost.flat_map(|(_, held)| held.legs.into_values()) {
            let at = now + RANK_INTERVAL * leg.rank.min(RANK_MAX);
            self.resources.prepared.send_at(at, leg.messages);
        }
    }

    pub(super) fn send_prepared(&mut self, now: Instant) {
        for (bye, flow, trunk) in self.resources.send_prepared(now) {
            send_bye(bye, flow, &trunk, self.resources, now);
        }
        let unguarded = &mut self.guard.unguarded_legs;
        unguarded.held.retain(|_, held| held.expires.is_none_or(|at| now < at));
        let expires = unguarded.held.values().filter_map(|held| held.expires).min();
        unguarded.pending_at = earlier(expires, self.resources.prepared.deadline());
    }
}

/// Returns what each standby of a leg is to hold. The POP of the other half has it already.
fn prepare(call: &Call, resources: &Resources) -> BTreeMap<PopId, UnguardedLeg> {
    let half = &call.half;
    let peer = half.peer().filter(|_| half.link.is_some());
    let mut legs = BTreeMap::new();
    let mut bytes = 0;
    for message in call.prepare_end(resources) {
        bytes += message.encoded_len();
        if bytes > BATCH_BYTES_MAX {
            break;
        }
        let standbys = choose_standbys(call, &message, peer, resources);
        let standbys = standbys.into_iter().filter(|standby| Some(standby) != peer);
        for (rank, standby) in (u32::from(peer.is_some())..).zip(standbys) {
            let new = UnguardedLeg { id: half.key.0, messages: Vec::new(), rank };
            legs.entry(standby).or_insert(new).messages.push(message.clone());
        }
    }
    legs
}

fn choose_standbys(
    call: &Call,
    message: &PreparedSip,
    peer: Option<&PopId>,
    resources: &Resources,
) -> Vec<PopId> {
    let Resources { view, config, .. } = resources;
    // Unlike a call, this is never worth suspending residency for.
    let at_home = config.residency || config.strict_residency;
    if let Some(phone) = &message.phone {
        let standby = find_phone_standby(phone, at_home, resources);
        // A page whose socket is here notices the loss itself.
        if standby.is_some() || !phone.user.is_empty() {
            return Vec::from_iter(standby);
        }
    }
    let own = choose::Chooser { id: &config.id, heir: config.heir_or_partner(), at_home };
    let trunks = std::slice::from_ref(&call.half.leg.trunk);
    let standbys = choose::standbys(view, own, peer, trunks, call.half.call_id);
    standbys.into_iter().map(|(pop, _)| pop).collect()
}

/// Returns another POP that has a flow to the phone, or would get one.
fn find_phone_standby(phone: &PhoneDevice, at_home: bool, resources: &Resources) -> Option<PopId> {
    let own = &resources.config.id;
    let may_hold = |pop: &&PopId| !at_home || choose::share_region(&resources.view, own, pop);
    let bindings = resources.bindings_of(phone).filter(|binding| resources.is_usable(binding));
    let holders = Vec::from_iter(bindings.map(|it| it.holder.as_ref().map(|holder| &holder.pop)));
    // A POP that relays the call has its numbers anyway.
    let is_relayed = !holders.contains(&None);
    let holder = holders.into_iter().flatten().find(|pop| is_relayed || may_hold(pop));
    if holder.is_some() || !phone.user.is_empty() {
        return holder.cloned();
    }
    let homes = resources.homes(&TrunkId::new(&phone.account).ok()?);
    resources.standby_home(&homes, own).filter(may_hold).cloned()
}
