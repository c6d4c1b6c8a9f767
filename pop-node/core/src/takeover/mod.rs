//! Calls that outlive their POP: checkpoints of our halves at other POPs, and of theirs here.
//!
//! ```text
//!   our answered halves ─ feed ─▶ standbys        (own.rs, feed.rs; who they are: choose.rs)
//!   halves of others    ─▶ held ─ their POP is lost ─▶ adopted here   (hold.rs, adopt.rs)
//!                               its POP asks ──────▶ adopted here   (drain.rs, rescue.rs, handover.rs)
//! ```
//!
//! The entry points are in `entry.rs`. `claims.rs` decides which claims of other POPs are trusted.
//!
//! A POP's epoch is *lost* when the control plane says so (`Pop.fenced`), or a newer one is
//! registered. Then the first standby of a half that is not lost itself takes it; nobody asks and
//! nobody answers, so two cannot take one, as long as each acts only while it is sure not to be lost
//! itself (`Pop::handle_lease`). A POP may name an heir, which has its
//! addresses then, too (`inherit.rs`), or share its addresses with a partner (`pair.rs`). A standby without room passes the half on (`decline.rs`).
//!
//! The bounds are [`WINDOW`] checkpoints under way to a standby, [`CHECKPOINT_BYTES_MAX`] for each, and the room
//! that `shares.rs` gives out.

mod abort;
mod adopt;
mod choose;
mod claims;
mod decline;
mod drain;
mod ended;
mod entry;
mod feed;
mod gauge;
mod handover;
mod hold;
mod inherit;
mod movability;
mod notice;
mod outdated;
mod own;
mod pair;
mod partition;
mod provisional;
mod queue;
mod rate;
mod rejoin;
mod rescue;
mod retain;
mod shares;
mod slices;
mod stop;
mod unclaimed;
mod unguarded;

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash as _, Hasher as _};

pub use abort::Backlog;
pub(crate) use abort::backlogs;
use bytes::Bytes;
pub(crate) use entry::Takeover;
pub use movability::{Accepted, DrainBlocker, Standby};
use prost::Message as _;
use proto::call::Checkpoint;
use proto::id::{Epoch, PopId, TrunkId};
use proto::time::Instant;

use self::drain::HandoverState;
use self::feed::Feed;
use self::hold::Incoming;
use self::inherit::InheritStates;
use self::own::OwnHalf;
use crate::call::{Arrival, Name, RestoredHalf};
use crate::resources::{CallKey, CallStream, EndCause, Limits, Resources, is_lost};
use crate::view::View;

/// A checkpoint has about 1.2 KiB; a longer one is refused.
pub(crate) const CHECKPOINT_BYTES_MAX: usize = 4_096;
/// With a program it must still fit into one message of a stream.
const PROGRAM_CHECKPOINT_BYTES_MAX: usize = 56 << 10;
/// The number of other POPs' halves guarded here for each call this POP may have: two of its own calls, and
/// as many of those that have another POP.
const HELD_PER_CALL: usize = 4;
/// A standby may have this many checkpoints and ends unconfirmed. A call makes four, so this bounds the calls
/// that are guarded in one round trip.
const WINDOW: u32 = 256;

/// The owner of the half in a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    pub(crate) name: Name,
    pub(crate) pop: PopId,
    pub(crate) epoch: Epoch,
}

/// A half of another POP.
pub(crate) struct HeldCheckpoint {
    /// The encoded checkpoint, already validated.
    bytes: Bytes,
    version: u64,
    /// It arrived then.
    at: Instant,
    /// The other half ended here meanwhile, and that one could not be told.
    over: Option<EndCause>,
    /// Its POP is lost: since when, as far as is known here.
    lost: Option<Instant>,
    /// The standby that should have taken it over, but has no room; nor have those before it.
    declined: Option<PopId>,
    slot: shares::Slot,
    _size: gauge::Term,
}

/// A checkpoint can have keys.
impl std::fmt::Debug for HeldCheckpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeldCheckpoint").field("version", &self.version).finish_non_exhaustive()
    }
}

impl HeldCheckpoint {
    fn standbys(&self) -> Vec<proto::call::Standby> {
        Checkpoint::decode(self.bytes.clone())
            .map(|checkpoint| checkpoint.standbys)
            .unwrap_or_default()
    }
}

/// The checkpoints of one half, by current or lost owner. A map would keep room for eleven.
#[derive(Debug, Default)]
pub(crate) struct HeldCheckpoints(Vec<((PopId, Epoch), HeldCheckpoint)>);

impl HeldCheckpoints {
    fn retain(&mut self, mut keep: impl FnMut(&(PopId, Epoch), &mut HeldCheckpoint) -> bool) {
        self.0.retain_mut(|(owner, held)| keep(owner, held));
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The state that lets halves outlive their POP.
#[derive(Debug, Default)]
pub(crate) struct TakeoverState {
    /// If a half has several owners, all but one are lost, or it is being handed over.
    pub(crate) held: BTreeMap<Name, HeldCheckpoints>,
    incoming: BTreeMap<CallStream, Incoming>,
    feeds: BTreeMap<PopId, Feed>,
    /// All answered halves here, including those whose peers have yet to follow.
    halves: BTreeMap<Name, CallKey>,
    /// The halves that are guarded, or should be.
    own: BTreeMap<Name, OwnHalf>,
    /// All halves share one count, so a half that left and came back is newer than it was.
    version: u64,
    names: BTreeMap<CallKey, Name>,
    dirty: BTreeSet<CallKey>,
    /// The POPs whose checkpoints were dropped on another standby's word. Each entry replaces such a checkpoint, and
    /// lasts until its POP ends the half here, or its stream ends.
    unconfirmed_owners: BTreeMap<Name, PopId>,
    /// Standbys to which more may be sent now.
    pump: BTreeSet<PopId>,
    /// The POPs of the view changed: standbys may be others, owners lost.
    stale: bool,
    /// Counts the changes of POPs, and of those that trunks accept, after which standbys are chosen again.
    pops: u64,
    /// A hash of the relevant parts of the view's POPs.
    pops_hash: u64,
    /// For each trunk that restricts its POPs, a hash of those that it names.
    accepted: BTreeMap<TrunkId, u64>,
    /// Halves are left to be looked at, in a turn of their own.
    review_half: Option<Instant>,
    outdated: outdated::Outdated,
    /// Nobody can have found us lost before.
    lease: Option<Instant>,
    /// The end of the last lease that was valid when it came.
    pub(crate) last_lease: Option<Instant>,
    /// When this process followed an earlier registration of its POP.
    restarted: Option<Instant>,
    /// We are registered: there is an epoch to guard.
    pub(crate) registered: bool,
    /// When the next re-INVITE to the peers of a trunk may leave, by `takeover_rate`.
    pace: BTreeMap<TrunkId, Instant>,
    /// The halves that were offered to standbys because this POP is drained, or does not reach their peers.
    handing: BTreeMap<Name, HandoverState>,
    past_handovers: drain::PastHandovers,
    drain_at: Option<Instant>,
    /// The halves that the current pass of a drain has yet to visit.
    drain_queue: VecDeque<Name>,
    /// The progress of a graceful stop, and when to check it again.
    stop: Option<stop::Stop>,
    stop_at: Option<Instant>,
    /// Standbys that announced that they are stopping, each with the epoch that ends.
    stopping: BTreeMap<PopId, Epoch>,
    noticed: notice::LoggedEvents,
    /// The halves whose peers followed here, while the other half of the same call is still to come; their
    /// POP waits for both.
    waiting: BTreeMap<Name, PopId>,
    /// POPs gave us these halves at these times, and may have missed our confirmation.
    came: BTreeMap<Name, (PopId, Instant)>,
    /// The entries of `came`, oldest first.
    came_order: VecDeque<(Instant, Name)>,
    /// The halves that were to come with another one that did not: they go back.
    to_return: BTreeSet<Name>,
    held_max: usize,
    /// One term for each checkpoint in `held`.
    held_bytes: gauge::Gauge,
    /// The number of halves in `own` that are safe.
    safe: gauge::Gauge,
    shares: shares::Shares,
    claims: claims::Claims,
    declines: decline::Declines,
    queue: queue::AdoptionQueue,
    rates: rate::Rates,
    /// Held halves that another standby has declined since the last turn.
    passed_on: BTreeSet<Name>,
    ended: ended::Ended,
    provisional: provisional::Provisional,
    unclaimed: unclaimed::Unclaimed,
    partitions: partition::Partitions,
    same_side: retain::SameSide,
    unguarded_legs: unguarded::UnguardedLegs,
    /// It was logged that halves are guarded outside the region, since the POPs last changed.
    noticed_abroad: bool,
    pair: pair::Pair,
    inherited: InheritStates,
    /// When the POPs whose addresses are still in use here are next told so.
    remind_at: Option<Instant>,
    /// Our heir has calls at our addresses until then, unless it says so again.
    lent_until: Option<Instant>,
    /// Calls that were at the addresses that a POP wants back, when all calls were last searched.
    at_inherited: BTreeMap<PopId, Vec<CallKey>>,
    /// Halves whose peers have followed, or have not, wait here until the POP returns to its shell.
    arrivals: Vec<Arrival>,
    /// Halves whose peers answer nothing wait here for as long.
    unanswered: Vec<CallKey>,
    /// So do halves that were billed here while they were offered to that standby.
    withdrawn: Vec<(PopId, Name)>,
    /// Counts the halves that takeovers and drains have visited.
    #[cfg(test)]
    pub(crate) visits: std::cell::Cell<usize>,
}

impl TakeoverState {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self { held_max: limits.max_calls.saturating_mul(HELD_PER_CALL), ..Self::default() }
    }

    fn has_lease(&self, now: Instant) -> bool {
        self.lease.is_some_and(|until| now < until)
    }

    fn checkpoints(&self, name: Name) -> impl Iterator<Item = &((PopId, Epoch), HeldCheckpoint)> {
        self.held.get(&name).into_iter().flat_map(|checkpoints| &checkpoints.0)
    }

    fn find_held(&self, owner: &Owner) -> Option<&HeldCheckpoint> {
        let mut checkpoints = self.checkpoints(owner.name);
        checkpoints.find(|(of, _)| (&of.0, of.1) == (&owner.pop, owner.epoch)).map(|(_, held)| held)
    }

    fn find_held_mut(&mut self, name: Name, pop: &PopId) -> Option<&mut HeldCheckpoint> {
        let mut checkpoints = self.held.get_mut(&name)?.0.iter_mut();
        checkpoints.find(|((of, _), _)| of == pop).map(|(_, held)| held)
    }

    fn restore(&self, owner: &Owner) -> Option<RestoredHalf> {
        #[cfg(test)]
        self.visits.update(|visits| visits + 1);
        let held = self.find_held(owner)?;
        RestoredHalf::read(Checkpoint::decode(held.bytes.clone()).ok()?, held.at)
    }

    fn put(&mut self, owner: Owner, held: HeldCheckpoint) {
        let checkpoints = &mut self.held.entry(owner.name).or_default().0;
        // They stay in the order in which their POPs first spoke.
        if let Some((_, older)) = checkpoints
            .iter_mut()
            .find(|((pop, epoch), _)| (pop, *epoch) == (&owner.pop, owner.epoch))
        {
            *older = held;
            return;
        }
        // This is nearly always the only one.
        checkpoints.reserve_exact(1);
        checkpoints.push(((owner.pop, owner.epoch), held));
    }

    fn retain(&mut self, mut keep: impl FnMut(&Owner, &mut HeldCheckpoint) -> bool) {
        self.held.retain(|name, checkpoints| {
            checkpoints.retain(|(pop, epoch), held| {
                keep(&Owner { name: *name, pop: pop.clone(), epoch: *epoch }, held)
            });
            !checkpoints.is_empty()
        });
    }

    /// A half that came to this POP stays: from now on it is ours to have guarded.
    fn stays(&mut self, name: Name) {
        self.waiting.remove(&name);
        self.dirty.extend(self.halves.get(&name));
    }

    /// The view is another one; whether POPs came, went, or were found lost is seen here. Most news of
    /// a POP change nothing for those whose calls it guards.
    pub(crate) fn note_pops(&mut self, view: &View, own: &PopId) {
        let hash = hash_of(view, own);
        self.claims.review_at_once();
        if std::mem::replace(&mut self.pops_hash, hash) != hash {
            self.choose_standbys_again();
        }
    }

    /// A trunk was added, changed or deleted. Its calls may need other standbys if it accepts other POPs now.
    pub(crate) fn note_trunk(&mut self, id: &TrunkId, resources: &Resources) {
        let trunk = resources.view.trunk(id).filter(|trunk| !trunk.accepted_pop_ids.is_empty());
        let accepted = trunk.map(|trunk| {
            let mut hasher = DefaultHasher::new();
            (&trunk.pop_ids, &trunk.accepted_pop_ids).hash(&mut hasher);
            hasher.finish()
        });
        if self.accepted.remove(id) != accepted && resources.has_calls_of(id) {
            self.choose_standbys_again();
        }
        self.accepted.extend(accepted.map(|hash| (id.clone(), hash)));
    }

    fn choose_standbys_again(&mut self) {
        self.pops += 1;
        self.noticed_abroad = false;
        self.stale = true;
    }

    /// All is to be looked at anew.
    pub(crate) fn renew(&mut self) {
        self.stale = true;
    }

    #[cfg(test)]
    pub(crate) fn holds_text(&self, text: &str) -> bool {
        let mut held = self.held.values().flat_map(|checkpoints| &checkpoints.0);
        held.any(|(_, held)| String::from_utf8_lossy(&held.bytes).contains(text))
    }

    /// Counts the halves of others kept here, and their bytes.
    pub(crate) fn count_held(&self) -> (usize, usize) {
        (self.held_bytes.terms(), self.held_bytes.sum())
    }

    /// Nothing is under way; checkpoints of others may be here.
    pub(crate) fn is_idle(&self) -> bool {
        self.own.is_empty()
            && self.names.is_empty()
            && self.halves.is_empty()
            && self.dirty.is_empty()
            && self.outdated.is_empty()
            && self.waiting.is_empty()
            && self.to_return.is_empty()
            && self.unguarded_legs.is_idle()
            && self.ended.is_empty()
            && self.provisional.deadline().is_none()
    }
}

/// Hashes all that choosing standbys and finding lost POPs asks of the POPs of a view.
fn hash_of(view: &View, own: &PopId) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (id, pop) in view.pops() {
        (id.as_str(), &pop.region, &pop.site, pop.epoch).hash(&mut hasher);
        (pop.expired, pop.fenced, pop.cordoned, pop.standby).hash(&mut hasher);
        // A POP that falls sick has no time to send all its checkpoints anew.
        (id != own && pop.is_unfit()).hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the standby that takes over a half of a lost POP: the first that is not lost. If the POP of the
/// other half (`peer`) is lost as well, those after it guard both halves, and an heir before it only one.
pub(crate) fn successor<'a>(
    view: &View,
    standbys: &'a [(PopId, Epoch)],
    peer: Option<&PopId>,
) -> Option<&'a (PopId, Epoch)> {
    let lives = |standby: &&(PopId, Epoch)| !is_lost(view, &standby.0, standby.1);
    let place = standbys.iter().position(|standby| Some(&standby.0) == peer && !lives(&standby));
    let after = place.map_or(0, |place| place + 1);
    standbys.iter().skip(after).find(lives).or_else(|| standbys.iter().find(lives))
}

fn bytes_max(checkpoint: &Checkpoint) -> usize {
    if checkpoint.program.is_some() { PROGRAM_CHECKPOINT_BYTES_MAX } else { CHECKPOINT_BYTES_MAX }
}
