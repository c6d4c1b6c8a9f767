//! The halves at this POP, and their deadlines.

use std::collections::{BTreeMap, BTreeSet};

use proto::call::call_message::Kind;
use proto::id::PopId;
use proto::time::Instant;

use super::lookup::Ids;
use super::{Call, Input, LinkInput, Name, Phase, State, TakeoverHooks};
use crate::resources::{CallKey, Link, Resources};

#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// They are boxed because the nodes of a map are half empty.
    calls: BTreeMap<CallKey, Box<Call>>,
    deadlines: BTreeSet<(Instant, CallKey)>,
    /// The number of stored halves that are not yet over for their users.
    active: usize,
    pub(crate) lookup: super::lookup::Lookup,
    /// The stored halves that wait for their other half.
    orphans: BTreeSet<CallKey>,
}

/// What the indexes have of a half.
#[derive(Debug, Default, Clone, Copy)]
struct Entries {
    deadline: Option<Instant>,
    is_active: bool,
    is_orphan: bool,
    ids: Ids,
}

impl Entries {
    fn of(call: &Call) -> Self {
        Self {
            deadline: call.deadline(),
            is_active: call.half.counts() && call.phase() != Phase::Ending,
            is_orphan: call.is_orphan(),
            ids: Ids::of(call),
        }
    }
}

/// Tells those who follow a half that it may have changed. Returns `None` if it is over.
fn note_change(
    call: &mut Call,
    resources: &mut Resources,
    hooks: &mut dyn TakeoverHooks,
) -> Option<Entries> {
    call.half.update_cost(resources);
    call.half.update_interim_cdrs(resources);
    call.update_browser(resources);
    let key = call.half.key;
    let answered = call.phase() == Phase::Answered && call.half.is_guarded();
    hooks.touch(Name::of(&call.half), key, answered);
    if call.is_over() {
        resources.index.forget(key);
        return None;
    }
    Some(Entries::of(call))
}

impl Call {
    /// Makes its next timeout end the call, as when the other half has stayed out of reach. A call with an
    /// agent waits the usual time, because the routers of a queue keep the two for each other.
    pub(crate) fn stop_waiting_for_other_half(&mut self, now: Instant) {
        if let State::Talking(session) = &mut self.state
            && !session.is_urgent
            && !self.half.program.as_ref().is_some_and(|program| program.has_urgent_callee())
        {
            session.orphaned = Some(now);
        }
    }
}

impl Calls {
    /// Returns what a message on a link, or with `None` its loss, is to the half that has the link.
    pub(crate) fn to_input(&self, key: CallKey, link: Link, message: Option<Kind>) -> Input {
        let is_secondary = |call: &Call| {
            (call.half.program.is_some() || call.half.transfer.is_some())
                && call.half.link.as_ref() != Some(&link)
        };
        if self.get(&key).is_some_and(is_secondary) {
            return Input::Link(LinkInput::SecondaryLink { link, message: message.map(Box::new) });
        }
        message.map_or(Input::Link(LinkInput::Lost), Input::Far)
    }

    /// Tells the halves that their streams to this POP or node are lost.
    pub(crate) fn lose_peer(
        &mut self,
        peer: &PopId,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        for (key, stream) in resources.index.with_peer(peer) {
            self.deliver(
                key,
                self.to_input(key, Link::Remote(stream), None),
                resources,
                hooks,
                now,
            );
        }
    }

    /// Lets a half handle an input, unless it is gone.
    pub(crate) fn deliver(
        &mut self,
        key: CallKey,
        input: Input,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        let Some(call) = self.calls.get_mut(&key) else { return };
        let before = Entries::of(call);
        call.handle(input, resources, hooks, now);
        let after = note_change(call, resources, hooks);
        if after.is_none() {
            self.calls.remove(&key);
        }
        self.reindex(key, before, after.unwrap_or_default());
    }

    fn reindex(&mut self, key: CallKey, before: Entries, after: Entries) {
        if let Some(at) = before.deadline.filter(|_| before.deadline != after.deadline) {
            self.deadlines.remove(&(at, key));
        }
        // `poll_due` may have taken one that has not changed.
        self.deadlines.extend(after.deadline.map(|at| (at, key)));
        if after.is_orphan {
            self.orphans.insert(key);
        } else {
            self.orphans.remove(&key);
        }
        self.active =
            (self.active + usize::from(after.is_active)).saturating_sub(before.is_active.into());
        self.lookup.update(key, before.ids, after.ids);
    }

    /// Takes a half out for a change that may move its deadline; [`keep`](Self::keep) puts it back.
    pub(crate) fn take(&mut self, key: CallKey) -> Option<Box<Call>> {
        let call = self.calls.remove(&key)?;
        self.reindex(key, Entries::of(&call), Entries::default());
        Some(call)
    }

    /// Stores a new or changed half, or forgets one that is over.
    pub(crate) fn keep(
        &mut self,
        mut call: Box<Call>,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
    ) {
        let key = call.half.key;
        if let Some(entries) = note_change(&mut call, resources, hooks) {
            self.reindex(key, Entries::default(), entries);
            self.calls.insert(key, call);
        }
    }

    /// Notes that another POP may take this half over, or may have.
    pub(crate) fn note_shared(&mut self, key: CallKey) {
        if let Some(call) = self.calls.get_mut(&key) {
            call.half.is_shared = true;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Returns the next half whose deadline has come.
    pub(crate) fn poll_due(&mut self, now: Instant) -> Option<CallKey> {
        self.deadline().filter(|at| *at <= now)?;
        self.deadlines.pop_first().map(|(_, key)| key)
    }

    pub(crate) fn get(&self, key: &CallKey) -> Option<&Call> {
        #[cfg(test)]
        self.lookup.reads.update(|reads| reads + 1);
        self.calls.get(key).map(|call| &**call)
    }

    pub(crate) fn get_mut(&mut self, key: &CallKey) -> Option<&mut Call> {
        self.calls.get_mut(key).map(|call| &mut **call)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&CallKey, &Call)> {
        #[cfg(test)]
        self.lookup.reads.update(|reads| reads + self.calls.len());
        self.calls.iter().map(|(key, call)| (key, &**call))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Call> {
        #[cfg(test)]
        self.lookup.reads.update(|reads| reads + self.calls.len());
        self.calls.values().map(|call| &**call)
    }

    /// Returns the halves whose other half is out of reach.
    pub(crate) fn orphans(&self) -> impl Iterator<Item = (&CallKey, &Call)> {
        self.orphans.iter().filter_map(|key| Some((key, self.get(key)?)))
    }

    /// Returns one half of each call.
    pub(crate) fn distinct(&self) -> impl Iterator<Item = &Call> {
        self.values().filter(|call| call.half.counts())
    }

    /// Counts the calls that are not yet over for their users.
    pub(crate) fn active(&self) -> usize {
        self.active
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.deadlines.is_empty() && self.active == 0
    }
}
