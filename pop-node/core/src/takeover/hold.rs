//! Stores the checkpoints of other POPs.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{Checkpoint, CheckpointAck, GuardMessage, GuardOpen, HalfName};
use proto::id::{Epoch, PopId};
use proto::time::{Duration, Instant};

use super::feed::send_guard_message;
use super::shares::Slot;
use super::{HeldCheckpoint, Owner, Takeover, WINDOW, bytes_max};
use crate::call::{Name, RestoredHalf};
use crate::resources::{CallStream, Initiator, Refusal, is_lost};

/// A POP that gave us a half asks for it within this time, if it missed our confirmation.
const HANDOVER_MEMORY: Duration = Duration::from_secs(120);

/// A stream on which a POP sends the checkpoints of its halves.
#[derive(Debug)]
pub(super) struct Incoming {
    epoch: Epoch,
    /// The halves announced since the stream began; `None` once all have been.
    announced: Option<BTreeSet<Name>>,
}

impl Takeover<'_> {
    /// A POP wants its halves guarded.
    pub(crate) fn accept_feed(&mut self, stream: CallStream, open: GuardOpen) {
        let epoch = Epoch(open.epoch);
        if stream.initiator == Initiator::Local
            || self.resources.view.pop(&stream.peer).is_none()
            || is_lost(&self.resources.view, &stream.peer, epoch)
        {
            self.resources.counters.refuse(Refusal::StaleEpoch);
            self.resources.close_stream(stream);
            return;
        }
        if self.resources.is_closing() {
            self.announce_stopping(&stream);
        }
        // One that is open yet is of a connection that is gone here, and not there.
        self.guard.incoming.retain(|other, _| other.peer != stream.peer);
        self.guard.unconfirmed_owners.retain(|_, pop| *pop != stream.peer);
        self.guard.unguarded_legs.begin_stream(stream.peer.clone(), epoch);
        self.guard.incoming.insert(stream, Incoming { epoch, announced: Some(BTreeSet::new()) });
    }

    /// Handles a message from a standby of ours, or from a POP that we guard.
    pub(super) fn handle_guard(
        &mut self,
        stream: &CallStream,
        message: GuardMessage,
        now: Instant,
    ) {
        if let Some(standby) = self.guard.standby_on(stream) {
            return match message.kind {
                Some(GuardKind::Ack(ack)) => self.handle_checkpoint_ack(&standby, &ack, now),
                Some(GuardKind::Stopping(stopping)) => {
                    self.guard.stopping.insert(standby, Epoch(stopping.epoch));
                }
                Some(GuardKind::Taken(taken)) => match Name::read(taken.half.as_ref()) {
                    Some(name) if self.guard.may_report(name, &standby) => {
                        self.finish_handover(name, taken.status, now);
                    }
                    _ => self.resources.counters.refuse(Refusal::FalseClaim),
                },
                _ => self.resources.counters.refuse(Refusal::BadPeerMessage),
            };
        }
        let Some(epoch) = self.guard.incoming.get(stream).map(|incoming| incoming.epoch) else {
            return self.resources.counters.refuse(Refusal::BadPeerMessage);
        };
        let pop = stream.peer.clone();
        if is_lost(&self.resources.view, &pop, epoch) {
            // It was fenced meanwhile: what it sends now may be of a call that is elsewhere.
            return self.resources.counters.refuse(Refusal::StaleEpoch);
        }
        match message.kind {
            Some(GuardKind::Checkpoint(bytes)) => self.hold(stream, pop, epoch, bytes, now),
            Some(GuardKind::End(end)) => {
                let Some(name) = Name::read(end.half.as_ref()) else {
                    return self.resources.counters.refuse(Refusal::BadCheckpoint);
                };
                match PopId::new(&end.taken_from) {
                    Ok(from) => self.forget_taken(name, &pop, &from),
                    Err(_) => self.guard.forget_half(name, &pop, epoch),
                }
                self.acknowledge(stream, end.half, 0);
            }
            Some(GuardKind::Synced(synced)) => {
                self.guard.sweep(stream);
                self.hold_unguarded(&pop, synced.unguarded_legs);
            }
            Some(GuardKind::Stopping(_)) => self.guard.pair.note_yield(&pop, epoch, self.resources),
            Some(GuardKind::Handover(handover)) => match Name::read(handover.half.as_ref()) {
                Some(name) => {
                    let within = Duration::from_millis(handover.within_ms.into());
                    let until = (!within.is_zero()).then(|| now + within);
                    self.take_requested(Owner { name, pop, epoch }, until, now);
                }
                None => self.resources.counters.refuse(Refusal::BadCheckpoint),
            },
            Some(GuardKind::Withdrawn(half)) => match Name::read(Some(&half)) {
                Some(name) => self.drop_withdrawn(name, &pop, now),
                None => self.resources.counters.refuse(Refusal::BadCheckpoint),
            },
            Some(
                GuardKind::Open(_)
                | GuardKind::Ack(_)
                | GuardKind::Taken(_)
                | GuardKind::RateInUse(_)
                | GuardKind::AddressesInUse(_)
                | GuardKind::TestMove(_)
                | GuardKind::TestResult(_),
            )
            | None => {
                self.resources.counters.refuse(Refusal::BadPeerMessage);
            }
        }
    }

    fn acknowledge(&mut self, stream: &CallStream, half: Option<HalfName>, version: u64) {
        send_guard_message(
            stream,
            GuardKind::Ack(CheckpointAck { half, version, window: WINDOW }),
            self.resources,
        );
    }

    fn hold(
        &mut self,
        stream: &CallStream,
        pop: PopId,
        epoch: Epoch,
        mut bytes: Vec<u8>,
        now: Instant,
    ) {
        let checkpoint = Checkpoint::decode(bytes.as_slice()).unwrap_or_default();
        let half = checkpoint.half.clone();
        let version = checkpoint.version;
        let is_too_long = bytes.len() > bytes_max(&checkpoint);
        if self.resources.was_held_up(checkpoint.unix_ms, now) {
            // Protobuf merges messages that are concatenated.
            bytes.extend(Checkpoint { is_late: true, ..Checkpoint::default() }.encode_to_vec());
        }
        let bytes = Bytes::from(bytes);
        let refused = match RestoredHalf::read(checkpoint, now) {
            None => Err(Refusal::BadCheckpoint),
            Some(_) if is_too_long => Err(Refusal::CheckpointTooLong),
            Some(restored) => {
                let owner = Owner { name: restored.name, pop, epoch };
                self.find_slot(&owner).map(|slot| (owner, slot)).ok_or(Refusal::Overload)
            }
        };
        let (owner, slot) = match refused {
            Ok(accepted) => accepted,
            Err(refusal) => {
                self.resources.counters.refuse(refusal);
                self.resources.counters.checkpoints_without_room +=
                    u64::from(refusal == Refusal::Overload);
                return self.acknowledge(stream, half, 0);
            }
        };
        // The POP that had it before is lost, or gave it away.
        self.forget_lost(owner.name);
        let guard = &mut self.guard;
        if let Some(announced) = guard.incoming.get_mut(stream).and_then(|i| i.announced.as_mut()) {
            announced.insert(owner.name);
        }
        let before = guard.find_held(&owner);
        if before.is_some_and(|held| held.version > version) {
            self.resources.counters.refuse(Refusal::StaleCheckpoint);
            return self.acknowledge(stream, half, 0);
        }
        let over = before.and_then(|held| held.over);
        let _size = guard.held_bytes.add(bytes.len());
        guard.put(
            owner,
            HeldCheckpoint {
                bytes,
                version,
                at: now,
                over,
                lost: None,
                declined: None,
                slot,
                _size,
            },
        );
        self.acknowledge(stream, half, version);
    }

    fn find_slot(&mut self, owner: &Owner) -> Option<Slot> {
        if let Some(older) = self.guard.find_held(owner) {
            return Some(older.slot.clone());
        }
        let others = self.resources.view.pops().count().saturating_sub(1);
        self.guard.shares.take(&owner.pop, self.guard.held_max, others)
    }

    /// Another POP has this half by now, or had it: not those that are lost.
    pub(super) fn forget_lost(&mut self, name: Name) {
        // Until its successor has joined our half, the checkpoint of a lost POP proves who that is.
        let known = self.known_owner(name).cloned();
        let Some(checkpoints) = self.guard.held.get_mut(&name) else { return };
        checkpoints.retain(|(pop, epoch), _| {
            Some(pop) == known.as_ref() || !is_lost(&self.resources.view, pop, *epoch)
        });
        if checkpoints.is_empty() {
            self.guard.held.remove(&name);
        }
    }
}

impl super::TakeoverState {
    /// Handles a POP's report that one of its halves has ended.
    pub(super) fn forget_half(&mut self, name: Name, sender: &PopId, epoch: Epoch) {
        if self.unconfirmed_owners.get(&name) == Some(sender) {
            self.unconfirmed_owners.remove(&name);
        }
        let Some(checkpoints) = self.held.get_mut(&name) else { return };
        checkpoints.retain(|(pop, of), _| (pop, *of) != (sender, epoch));
        if checkpoints.is_empty() {
            self.held.remove(&name);
        }
    }

    /// A half of `from` is here now, for good.
    pub(super) fn remember(&mut self, name: Name, from: &PopId, now: Instant) {
        while let Some((at, old)) =
            self.came_order.pop_front_if(|(at, _)| now.since(*at) >= HANDOVER_MEMORY)
        {
            if self.came.get(&old).is_some_and(|(_, latest)| *latest == at) {
                self.came.remove(&old);
            }
        }
        if self.came_order.len() < self.held_max {
            self.came_order.push_back((now, name));
            self.came.insert(name, (from.clone(), now));
        }
    }

    /// Returns whether the POP `from` gave us the half, which may have ended since.
    pub(super) fn has_come(&self, name: Name, from: &PopId) -> bool {
        self.came.get(&name).is_some_and(|(pop, _)| pop == from)
    }

    /// Forgets a half of `pop`; gives who else guards it.
    pub(super) fn release(&mut self, name: Name, pop: &PopId) -> Vec<Vec<(PopId, Epoch)>> {
        let Some(checkpoints) = self.held.get_mut(&name) else { return Vec::new() };
        let mut released = Vec::new();
        checkpoints.retain(|(of, _), held| {
            let is_theirs = of == pop;
            if is_theirs {
                let read = |one: proto::call::Standby| {
                    Some((PopId::new(&one.pop_id).ok()?, Epoch(one.epoch)))
                };
                released.push(held.standbys().into_iter().filter_map(read).collect());
            }
            !is_theirs
        });
        if checkpoints.is_empty() {
            self.held.remove(&name);
        }
        released
    }

    /// The sync is complete: other halves of this epoch have ended.
    fn sweep(&mut self, stream: &CallStream) {
        let Some(incoming) = self.incoming.get_mut(stream) else { return };
        let (epoch, Some(announced)) = (incoming.epoch, incoming.announced.take()) else { return };
        let is_held = |name: &&Name| {
            self.find_held(&Owner { name: **name, pop: stream.peer.clone(), epoch }).is_some()
        };
        // Usually none has, and the checkpoints of all other POPs need not be searched.
        if announced.iter().filter(is_held).count() == self.shares.used_by(&stream.peer) {
            return;
        }
        #[cfg(test)]
        self.visits.update(|visits| visits + self.held.len());
        self.retain(|owner, _| {
            owner.pop != stream.peer || owner.epoch != epoch || announced.contains(&owner.name)
        });
    }

    /// The stream is one on which a POP sends its checkpoints.
    pub(super) fn is_incoming(&self, stream: &CallStream) -> bool {
        self.incoming.contains_key(stream)
    }

    /// The stream has ended. Its checkpoints stay: its POP may be lost.
    pub(super) fn forget_incoming(&mut self, stream: &CallStream) {
        self.incoming.remove(stream);
        if self.incoming_of(&stream.peer).is_none() {
            self.unconfirmed_owners.retain(|_, pop| *pop != stream.peer);
        }
    }

    /// Returns the stream of a POP that may have asked for something.
    pub(crate) fn incoming_of(&self, pop: &PopId) -> Option<CallStream> {
        self.incoming.keys().find(|stream| stream.peer == *pop).cloned()
    }
}
