//! Sends the checkpoints of our halves to their standbys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{
    Checkpoint, CheckpointAck, CheckpointEnd, GuardMessage, GuardOpen, GuardSynced, Handover,
};
use proto::id::{Epoch, PopId};
use proto::time::{Duration, Instant, earlier};

use super::own::{Checkpoints, ChoiceInputs, OwnHalf, StandbyState, list};
use super::{Takeover, WINDOW, bytes_max};
use crate::call::Name;
use crate::resources::{CallKey, CallStream, Link, Refusal, Resources};
use crate::view::View;

/// A stream that broke is opened again after this.
const REOPEN: Duration = Duration::from_millis(500);
/// A standby that has refused checkpoints is offered one of them this often, and one more for each that
/// it accepts.
const OFFER_AGAIN: Duration = Duration::from_secs(1);
/// Maximum number of halves reviewed in one turn: all are reviewed when POPs come and go, and calls wait
/// meanwhile.
const REVIEWS_PER_TURN: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Feed {
    stream: Option<CallStream>,
    /// The halves it lacks, in their latest version.
    pending: BTreeSet<Name>,
    /// The halves it shall forget: ours, or those of a POP from which we took them.
    gone: BTreeSet<(Name, Option<PopId>)>,
    /// Our halves whose end it has not confirmed. Should the stream break, they are `gone` again.
    unconfirmed: BTreeSet<Name>,
    /// Of the ends that it has not confirmed, those of which it has a checkpoint. A half's name changes with each bridge.
    obsolete: BTreeMap<Name, CallKey>,
    /// The halves that it had no room for.
    refused: BTreeSet<Name>,
    /// They take turns, so that one which it never accepts does not block the others.
    last_offered: Option<Name>,
    offer_at: Option<Instant>,
    /// The legs without a checkpoint whose change it lacks.
    legs: BTreeSet<CallKey>,
    /// They go before the checkpoints, and do not wait for the window.
    are_legs_urgent: bool,
    in_flight: u32,
    synced: bool,
    reopen_at: Option<Instant>,
}

fn wrap(kind: GuardKind) -> Kind {
    Kind::Guard(GuardMessage { kind: Some(kind) })
}

/// Returns what a standby is asked; `until`: the peer has to follow by then.
fn handover(name: Name, until: Option<Instant>, now: Instant) -> GuardKind {
    let within = until.map_or(0, |until| until.since(now).as_millis().max(1));
    let within_ms = u32::try_from(within).unwrap_or(u32::MAX);
    GuardKind::Handover(Handover { half: Some(name.write()), within_ms })
}

pub(super) fn send_guard_message(stream: &CallStream, kind: GuardKind, resources: &mut Resources) {
    resources.send(&Link::Remote(stream.clone()), wrap(kind));
}

/// Encodes a checkpoint. One that is too long goes without what only an heir needs, and its peer is
/// re-INVITEd; `None` if it is too long all the same.
fn fit(mut checkpoint: Checkpoint) -> Option<Vec<u8>> {
    if checkpoint.encoded_len() > bytes_max(&checkpoint) {
        (checkpoint.local, checkpoint.theirs, checkpoint.sdes) = Default::default();
    }
    Some(checkpoint.encode_to_vec()).filter(|bytes| bytes.len() <= bytes_max(&checkpoint))
}

impl Takeover<'_> {
    /// Sees which halves changed, and sends what standbys lack.
    pub(super) fn feed(&mut self, now: Instant) {
        self.release_outdated(now);
        if !self.guard.registered {
            // They are looked at anew when there is an epoch.
            return self.guard.dirty.clear();
        }
        let mut changed = Checkpoints::new();
        for _ in 0..REVIEWS_PER_TURN {
            let Some(key) = self.guard.dirty.pop_first() else { break };
            self.guard.outdated.remove(key);
            self.review_half(key, &mut changed);
            self.review_unguarded(key, now);
        }
        self.feed_unguarded(now);
        self.guard.review_half = (!self.guard.dirty.is_empty()).then_some(now);
        if self.guard.next_pump_at().is_some_and(|at| at <= now) {
            self.guard.pump_all();
        }
        for standby in std::mem::take(&mut self.guard.pump) {
            self.pump(&standby, &changed, now);
        }
    }

    fn pump(&mut self, standby: &PopId, changed: &Checkpoints, now: Instant) {
        let Some(mut feed) = self.guard.feeds.remove(standby) else { return };
        if feed.reopen_at.is_some_and(|at| at <= now) {
            feed.reopen_at = None;
        }
        if feed.offer_at.take_if(|at| *at <= now).is_some() {
            feed.offer_again();
        }
        if !feed.refused.is_empty() {
            feed.offer_at.get_or_insert(now + OFFER_AGAIN);
        }
        let has_link = self.resources.reaches(standby);
        if feed.stream.is_none() && has_link && feed.reopen_at.is_none() {
            self.open_feed(standby, &mut feed);
        }
        if let Some(stream) = feed.stream.clone() {
            self.fill(&stream, &mut feed, changed, now);
        }
        if feed.stream.is_some() || feed.has_news() {
            self.guard.feeds.insert(standby.clone(), feed);
        }
    }

    /// All that this POP guards is sent again.
    fn open_feed(&mut self, standby: &PopId, feed: &mut Feed) {
        let own = &self.guard.own;
        let theirs = own.iter().filter(|(_, own)| own.is_guarded_by(standby));
        feed.pending = theirs.map(|(name, _)| *name).collect();
        feed.refused.clear();
        feed.in_flight = 0;
        feed.synced = false;
        feed.legs = self.guard.unguarded_legs.keys_at(standby).collect();
        if !feed.has_news() {
            return;
        }
        let stream = self.resources.open_guard_stream(standby.clone());
        let epoch = self.resources.config.epoch.0;
        send_guard_message(&stream, GuardKind::Open(GuardOpen { epoch }), self.resources);
        feed.stream = Some(stream);
    }

    fn fill(&mut self, stream: &CallStream, feed: &mut Feed, changed: &Checkpoints, now: Instant) {
        if std::mem::take(&mut feed.are_legs_urgent) && feed.synced {
            while !feed.legs.is_empty() {
                self.send_legs(stream, feed);
            }
        }
        while feed.has_room()
            && let Some((name, from)) = feed.gone.pop_first()
        {
            feed.in_flight += 1;
            feed.unconfirmed.extend(from.is_none().then_some(name));
            let half = Some(name.write());
            let taken_from = from.map_or_else(String::new, |from| from.as_str().to_owned());
            send_guard_message(
                stream,
                GuardKind::End(CheckpointEnd { half, taken_from }),
                self.resources,
            );
        }
        while feed.has_room()
            && let Some(name) = feed.pending.pop_first()
        {
            match self.encode_checkpoint(name, &stream.peer, changed, now) {
                Some(Ok(checkpoint)) => {
                    feed.in_flight += 1;
                    self.resources.counters.checkpoints_sent += 1;
                    send_guard_message(stream, GuardKind::Checkpoint(checkpoint), self.resources);
                }
                Some(Err(refusal)) => self.resources.counters.refuse(refusal),
                None => {}
            }
        }
        if feed.pending.is_empty() && !std::mem::replace(&mut feed.synced, true) {
            send_guard_message(stream, GuardKind::Synced(GuardSynced::default()), self.resources);
            // Its results for these may have been lost with the stream before.
            for (name, until) in self.guard.offered_to(&stream.peer) {
                send_guard_message(stream, handover(name, until, now), self.resources);
            }
        }
        while feed.synced && feed.has_room() && !feed.legs.is_empty() {
            self.send_legs(stream, feed);
        }
    }

    fn send_legs(&mut self, stream: &CallStream, feed: &mut Feed) {
        let keys = std::iter::from_fn(|| feed.legs.pop_first());
        let unguarded_legs = self.guard.unguarded_legs.take_batch(&stream.peer, keys);
        let synced = GuardKind::Synced(GuardSynced { unguarded_legs });
        send_guard_message(stream, synced, self.resources);
    }

    /// Returns `None` if the half has no checkpoint.
    fn encode_checkpoint(
        &self,
        name: Name,
        standby: &PopId,
        changed: &Checkpoints,
        now: Instant,
    ) -> Option<Result<Vec<u8>, Refusal>> {
        let own = self.guard.own.get(&name)?;
        let gets_keys = self.resources.config.heir_or_partner() == Some(standby);
        let call = gets_keys.then(|| self.calls.get(&own.key())).flatten();
        let sdes = call.and_then(|call| call.half.leg.media.sdes());
        let stamp = |checkpoint| Checkpoint {
            sdes: sdes.cloned().map(Box::new),
            standbys: list(&own.standbys),
            version: own.version,
            now_ms: now.as_millis(),
            unix_ms: self.resources.router.unix_ms(now),
            ..checkpoint
        };
        if let Some(encoded) = changed.get(&own.key()) {
            // Protobuf merges messages that are concatenated.
            let bytes =
                [&encoded.bytes[..], &stamp(Checkpoint::default()).encode_to_vec()].concat();
            if bytes.len() <= encoded.bytes_max {
                return Some(Ok(bytes));
            }
        }
        Some(
            fit(stamp(self.calls.get(&own.key())?.checkpoint()?)).ok_or(Refusal::CheckpointTooLong),
        )
    }

    /// A standby has a checkpoint, or forgot one.
    pub(super) fn handle_checkpoint_ack(
        &mut self,
        standby: &PopId,
        ack: &CheckpointAck,
        now: Instant,
    ) {
        let name = Name::read(ack.half.as_ref());
        if let Some((name, feed)) = name.zip(self.guard.feeds.get_mut(standby)) {
            let is_ended = ack.version == 0 && feed.unconfirmed.remove(&name);
            if is_ended || ack.version != 0 && self.guard.own.contains_key(&name) {
                feed.obsolete.remove(&name);
            }
            if is_ended {
                self.handle_end_confirmed(standby, name);
            }
        }
        let own = name.and_then(|name| self.guard.own.get_mut(&name));
        if let Some(feed) = self.guard.feeds.get_mut(standby) {
            feed.in_flight = feed.in_flight.saturating_sub(1);
            match name.filter(|_| own.as_ref().is_some_and(|own| own.is_guarded_by(standby))) {
                Some(name) if ack.version == 0 => drop(feed.refused.insert(name)),
                Some(name) if feed.refused.remove(&name) => feed.offer_again(),
                _ => {}
            }
            if feed.has_news() || !feed.refused.is_empty() {
                self.guard.pump.insert(standby.clone());
            }
        }
        let Some(own) = own.filter(|_| ack.version != 0) else { return };
        if let Some(state) = own.standbys.iter_mut().find(|state| state.pop == *standby) {
            state.has = Some((ack.version, now));
            state.kept = true;
            own.recount();
        }
    }

    /// Asks a standby to take a half of ours now, and gives it; `None` if none has its checkpoint. Of a
    /// call with both halves here both must be there: they are taken together. `until`: the peer has to
    /// follow by then.
    pub(super) fn hand_over(
        &mut self,
        name: Name,
        until: Option<Instant>,
        now: Instant,
    ) -> Option<PopId> {
        let older = until.is_some();
        let stream = self.guard.known_at(name, older)?;
        if self.guard.own.contains_key(&name.other()) {
            self.guard.known_at(name.other(), older).filter(|other| *other == stream)?;
        }
        send_guard_message(&stream, handover(name, until, now), self.resources);
        // A standby that is asked for one half of a local call takes both.
        for half in [name, name.other()] {
            if let Some(own) = self.guard.own.get_mut(&half) {
                own.offered_to.insert(stream.peer.clone());
                self.calls.note_shared(own.key());
            }
        }
        Some(stream.peer)
    }

    pub(super) fn withdraw(&mut self, standby: &PopId, name: Name) {
        self.send_to_standby(standby, GuardKind::Withdrawn(name.write()));
    }

    /// Sends nothing if the standby has no stream.
    pub(super) fn send_to_standby(&mut self, standby: &PopId, kind: GuardKind) {
        if let Some(stream) = self.guard.feeds.get(standby).and_then(|feed| feed.stream.as_ref()) {
            send_guard_message(stream, kind, self.resources);
        }
    }

    /// The stream to a standby is gone.
    pub(super) fn handle_feed_loss(&mut self, standby: &PopId, now: Instant) {
        let guard = &mut self.guard;
        if let Some(feed) = guard.feeds.get_mut(standby) {
            feed.stream = None;
            feed.reopen_at = Some(now + REOPEN);
            feed.gone
                .extend(std::mem::take(&mut feed.unconfirmed).into_iter().map(|it| (it, None)));
            let theirs = guard.own.iter().filter(|(_, own)| own.is_guarded_by(standby));
            feed.pending = theirs.map(|(name, _)| *name).collect();
            feed.legs = guard.unguarded_legs.keys_at(standby).collect();
        }
        for own in self.guard.own.values_mut() {
            for state in own.standbys.iter_mut().filter(|state| state.pop == *standby) {
                state.has = None;
            }
            own.recount();
        }
    }
}

impl Feed {
    fn offer_again(&mut self) {
        let after = self.last_offered.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.refused.range((after, Bound::Unbounded)).next().or(self.refused.first());
        self.last_offered = next.copied();
        self.pending.extend(self.last_offered);
    }

    fn has_news(&self) -> bool {
        !(self.pending.is_empty() && self.gone.is_empty() && self.legs.is_empty())
    }

    fn has_room(&self) -> bool {
        self.in_flight < WINDOW
    }

    /// The standby has yet to confirm something that was sent.
    pub(super) const fn is_busy(&self) -> bool {
        self.is_open() && self.in_flight > 0
    }

    pub(super) const fn is_open(&self) -> bool {
        self.stream.is_some()
    }
}

impl super::TakeoverState {
    pub(super) fn store_at(&mut self, standby: &PopId, name: Name) {
        let feed = self.feeds.entry(standby.clone()).or_default();
        feed.gone.remove(&(name, None));
        feed.unconfirmed.remove(&name);
        feed.pending.insert(name);
        self.pump.insert(standby.clone());
    }

    pub(super) fn send_leg_to(&mut self, standby: &PopId, key: CallKey, is_over: bool) {
        let feed = self.feeds.entry(standby.clone()).or_default();
        // A new stream replaces all legs, so their ends need not pile up while there is none.
        if is_over && !feed.is_open() {
            feed.legs.remove(&key);
        } else {
            feed.legs.insert(key);
        }
        self.pump.insert(standby.clone());
    }

    pub(super) fn withdraw_leg_from(&mut self, standby: &PopId, key: CallKey) {
        self.send_leg_to(standby, key, true);
        self.feeds.entry(standby.clone()).or_default().are_legs_urgent = true;
    }

    pub(super) fn forget_at(&mut self, standby: &StandbyState, name: Name, key: CallKey) {
        let feed = self.feeds.entry(standby.pop.clone()).or_default();
        feed.obsolete.extend(standby.kept.then_some((name, key)));
        feed.pending.remove(&name);
        feed.refused.remove(&name);
        feed.gone.insert((name, None));
        self.pump.insert(standby.pop.clone());
    }

    /// Lists the halves that a standby would take over, and bill, from a checkpoint that it is to forget.
    pub(super) fn list_obsolete<'a>(&'a self, view: &'a View) -> impl Iterator<Item = CallKey> {
        let feeds = self.feeds.iter().filter(|(id, _)| view.pop(id).is_some_and(|pop| !pop.fenced));
        feeds.flat_map(|(_, feed)| feed.obsolete.values().copied())
    }

    /// A half was taken over here: those that would have done it after us need not.
    pub(super) fn announce_taken(
        &mut self,
        name: Name,
        from: &PopId,
        standbys: &[(PopId, Epoch)],
        own: &PopId,
    ) {
        for (standby, _) in standbys.iter().filter(|(id, _)| id != own) {
            let feed = self.feeds.entry(standby.clone()).or_default();
            feed.gone.insert((name, Some(from.clone())));
            self.pump.insert(standby.clone());
        }
    }

    /// All standbys may be sent more now.
    pub(super) fn pump_all(&mut self) {
        self.pump.extend(self.feeds.keys().cloned());
    }

    /// There is a link to this one.
    pub(super) fn pump(&mut self, standby: &PopId) {
        if self.feeds.contains_key(standby) {
            self.pump.insert(standby.clone());
        }
    }

    /// Returns the standby of a feed's stream.
    pub(super) fn standby_on(&self, stream: &CallStream) -> Option<PopId> {
        let feed = self.feeds.get(&stream.peer)?;
        (feed.stream.as_ref() == Some(stream)).then(|| stream.peer.clone())
    }

    /// Returns when a broken stream is opened again, or a refused checkpoint is offered again.
    pub(super) fn next_pump_at(&self) -> Option<Instant> {
        self.feeds.values().filter_map(|feed| earlier(feed.reopen_at, feed.offer_at)).min()
    }

    /// Everything must be sent again, with another epoch or to nobody.
    pub(super) fn close_feeds(&mut self) -> Vec<CallStream> {
        let feeds = std::mem::take(&mut self.feeds);
        self.unguarded_legs.forget_own();
        for own in self.own.values_mut() {
            own.standbys.clear();
            own.recount();
            // They are to be chosen anew, though the POPs are the same.
            own.chosen = ChoiceInputs::default();
        }
        self.dirty.extend(self.own.values().map(OwnHalf::key));
        feeds.into_values().filter_map(|feed| feed.stream).collect()
    }

    /// Returns the standby that could take it now; see `known_at`.
    pub(super) fn taker(&self, name: Name, older: bool) -> Option<PopId> {
        self.known_at(name, older).map(|stream| stream.peer)
    }

    /// Returns the stream to the first standby that can be reached, if it has this half of ours as it is.
    /// `older`: as it was will do. That half changed when its peer was asked whether it lives, and nobody
    /// waits for a standby's report on it; what we sent since is jumped over.
    fn known_at(&self, name: Name, older: bool) -> Option<CallStream> {
        let own = self.own.get(&name)?;
        // The standby is the same for both halves of a call. For a call with another POP it can only be that
        // one, which has the other half.
        let local = own.chosen.alone || self.own.contains_key(&name.other());
        let may = |state: &&StandbyState| local || own.chosen.peer.as_ref() == Some(&state.pop);
        let feed = |id: &PopId| self.feeds.get(id).filter(|feed| feed.stream.is_some());
        let stays = |state: &&StandbyState| !self.is_stopping(&state.pop, state.epoch);
        let first = own
            .standbys
            .iter()
            .filter(|state| may(state) && !state.ruled_out)
            .filter(stays)
            .find(|state| feed(&state.pop).is_some());
        let fresh =
            first.filter(|state| state.is_fresh(own.version) || older && state.has.is_some())?;
        // During a stream's initial sync, what is offered is sent again at the end of the sync.
        feed(&fresh.pop).filter(|feed| feed.synced)?.stream.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_that_is_too_long_leaves_its_place_out() {
        let fits = |rest: usize| {
            let remote = "x".repeat(rest);
            let local = "192.0.2.1:5060".to_owned();
            let checkpoint =
                Checkpoint { remote, local, theirs: vec![1; 1_500], ..Checkpoint::default() };
            let sent = Checkpoint::decode(fit(checkpoint)?.as_slice()).ok()?;
            Some((sent.local.len(), sent.theirs.len()))
        };
        assert_eq!(fits(2_000), Some((14, 1_500)));
        assert_eq!(fits(4_000), Some((0, 0)));
        assert_eq!(fits(5_000), None);
    }
}
