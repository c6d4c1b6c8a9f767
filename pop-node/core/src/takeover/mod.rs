//! Calls that outlive their POP: capsules of our halves at other POPs, and of theirs here.
//!
//! ```text
//!   our answered halves ─ feed ─▶ guardians        (own.rs, feed.rs; who they are: choose.rs)
//!   halves of others    ─▶ held ─ their POP is lost ─▶ adopted here   (hold.rs, adopt.rs)
//!                               its POP asks ──────▶ adopted here   (drain.rs, rescue.rs, handover.rs)
//! ```
//!
//! The entry points are in `entry.rs`. `claims.rs` decides which claims of other POPs are trusted.
//!
//! A POP's epoch is *lost* when the control plane says so (`Pop.fenced`), or a newer one is
//! registered. Then the first guardian of a half that is not lost itself takes it; nobody asks and
//! nobody answers, so two cannot take one, as long as each acts only while it is sure not to be lost
//! itself (`Pop::handle_lease`). A POP may name an heir, which has its
//! addresses then, too (`inherit.rs`). A guardian without room passes the half on (`decline.rs`).
//!
//! The bounds are [`WINDOW`] capsules under way to a guardian, [`CAPSULE_BYTES_MAX`] for each, and the room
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
mod partition;
mod provisional;
mod queue;
mod rate;
mod rejoin;
mod rescue;
mod shares;
mod slices;
mod stop;

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash as _, Hasher as _};

pub use abort::Backlog;
pub(crate) use abort::backlogs;
use bytes::Bytes;
pub(crate) use entry::Takeover;
pub use movability::{Accepted, DrainBlocker, Guardian};
use prost::Message as _;
use proto::call::Capsule;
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

/// A capsule has about 1.2 KiB; a longer one is refused.
pub(crate) const CAPSULE_BYTES_MAX: usize = 4_096;
/// With a program it must still fit into one message of a stream.
const PROGRAM_CAPSULE_BYTES_MAX: usize = 56 << 10;
/// The number of other POPs' halves guarded here for each call this POP may have: two of its own calls, and
/// as many of those that have another POP.
const HELD_PER_CALL: usize = 4;
/// A guardian may have this many capsules and ends unconfirmed. A call makes four, so this bounds the calls
/// that are guarded in one round trip.
const WINDOW: u32 = 256;

/// The owner of the half in a capsule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    pub(crate) name: Name,
    pub(crate) pop: PopId,
    pub(crate) epoch: Epoch,
}

/// A half of another POP.
pub(crate) struct HeldCapsule {
    /// The encoded capsule, already validated.
    bytes: Bytes,
    version: u64,
    /// It arrived then.
    at: Instant,
    /// The other half ended here meanwhile, and that one could not be told.
    over: Option<EndCause>,
    /// Its POP is lost: since when, as far as is known here.
    lost: Option<Instant>,
    /// The guardian that should have taken it over, but has no room; nor have those before it.
    declined: Option<PopId>,
    slot: shares::Slot,
    _size: gauge::Term,
}

/// The capsule of a browser has keys.
impl std::fmt::Debug for HeldCapsule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeldCapsule").field("version", &self.version).finish_non_exhaustive()
    }
}

impl HeldCapsule {
    fn guardians(&self) -> Vec<proto::call::Guardian> {
        Capsule::decode(self.bytes.clone()).map(|capsule| capsule.guardians).unwrap_or_default()
    }
}

/// The capsules of one half, by current or lost owner. A map would keep room for eleven.
#[derive(Debug, Default)]
pub(crate) struct HeldCapsules(Vec<((PopId, Epoch), HeldCapsule)>);

impl HeldCapsules {
    fn retain(&mut self, mut keep: impl FnMut(&(PopId, Epoch), &mut HeldCapsule) -> bool) {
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
    pub(crate) held: BTreeMap<Name, HeldCapsules>,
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
    /// The POPs whose capsules were dropped on another guardian's word. Each entry replaces such a capsule, and
    /// lasts until its POP ends the half here, or its stream ends.
    unconfirmed_owners: BTreeMap<Name, PopId>,
    /// Guardians to which more may be sent now.
    pump: BTreeSet<PopId>,
    /// The POPs of the view changed: guardians may be others, owners lost.
    stale: bool,
    /// Counts the changes of POPs, and of those that trunks accept, after which guardians are chosen again.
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
    /// The halves that were offered to guardians because this POP is drained, or does not reach their peers.
    handing: BTreeMap<Name, HandoverState>,
    past_handovers: drain::PastHandovers,
    drain_at: Option<Instant>,
    /// The halves that the current pass of a drain has yet to visit.
    drain_queue: VecDeque<Name>,
    /// The progress of a graceful stop, and when to check it again.
    stop: Option<stop::Stop>,
    stop_at: Option<Instant>,
    /// Guardians that announced that they are stopping, each with the epoch that ends.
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
    /// One term for each capsule in `held`.
    held_bytes: gauge::Gauge,
    /// The number of halves in `own` that are safe.
    safe: gauge::Gauge,
    shares: shares::Shares,
    claims: claims::Claims,
    declines: decline::Declines,
    queue: queue::AdoptionQueue,
    rates: rate::Rates,
    /// Held halves that another guardian has declined since the last turn.
    passed_on: BTreeSet<Name>,
    ended: ended::Ended,
    provisional: provisional::Provisional,
    partitions: partition::Partitions,
    /// When the 503s for the callers of lost POPs need attention.
    refusals_at: Option<Instant>,
    /// It was logged that halves are guarded outside the region, since the POPs last changed.
    noticed_abroad: bool,
    inherited: InheritStates,
    /// Calls that were at the addresses that a POP wants back, when all calls were last searched.
    at_inherited: BTreeMap<PopId, Vec<CallKey>>,
    /// Halves whose peers have followed, or have not, wait here until the POP returns to its shell.
    arrivals: Vec<Arrival>,
    /// Halves whose peers answer nothing wait here for as long.
    unanswered: Vec<CallKey>,
    /// So do halves that were billed here while they were offered to that guardian.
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

    fn capsules(&self, name: Name) -> impl Iterator<Item = &((PopId, Epoch), HeldCapsule)> {
        self.held.get(&name).into_iter().flat_map(|capsules| &capsules.0)
    }

    fn find_held(&self, owner: &Owner) -> Option<&HeldCapsule> {
        let mut capsules = self.capsules(owner.name);
        capsules.find(|(of, _)| (&of.0, of.1) == (&owner.pop, owner.epoch)).map(|(_, held)| held)
    }

    fn find_held_mut(&mut self, name: Name, pop: &PopId) -> Option<&mut HeldCapsule> {
        let mut capsules = self.held.get_mut(&name)?.0.iter_mut();
        capsules.find(|((of, _), _)| of == pop).map(|(_, held)| held)
    }

    fn restore(&self, owner: &Owner) -> Option<RestoredHalf> {
        #[cfg(test)]
        self.visits.update(|visits| visits + 1);
        let held = self.find_held(owner)?;
        RestoredHalf::read(Capsule::decode(held.bytes.clone()).ok()?, held.at)
    }

    fn put(&mut self, owner: Owner, held: HeldCapsule) {
        let capsules = &mut self.held.entry(owner.name).or_default().0;
        // They stay in the order in which their POPs first spoke.
        if let Some((_, older)) =
            capsules.iter_mut().find(|((pop, epoch), _)| (pop, *epoch) == (&owner.pop, owner.epoch))
        {
            *older = held;
            return;
        }
        // This is nearly always the only one.
        capsules.reserve_exact(1);
        capsules.push(((owner.pop, owner.epoch), held));
    }

    fn retain(&mut self, mut keep: impl FnMut(&Owner, &mut HeldCapsule) -> bool) {
        self.held.retain(|name, capsules| {
            capsules.retain(|(pop, epoch), held| {
                keep(&Owner { name: *name, pop: pop.clone(), epoch: *epoch }, held)
            });
            !capsules.is_empty()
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
            self.choose_guardians_again();
        }
    }

    /// A trunk was added, changed or deleted. Its calls may need other guardians if it accepts other POPs now.
    pub(crate) fn note_trunk(&mut self, id: &TrunkId, resources: &Resources) {
        let trunk = resources.view.trunk(id).filter(|trunk| !trunk.accepted_pop_ids.is_empty());
        let accepted = trunk.map(|trunk| {
            let mut hasher = DefaultHasher::new();
            (&trunk.pop_ids, &trunk.accepted_pop_ids).hash(&mut hasher);
            hasher.finish()
        });
        if self.accepted.remove(id) != accepted && resources.has_calls_of(id) {
            self.choose_guardians_again();
        }
        self.accepted.extend(accepted.map(|hash| (id.clone(), hash)));
    }

    fn choose_guardians_again(&mut self) {
        self.pops += 1;
        self.noticed_abroad = false;
        self.stale = true;
    }

    /// All is to be looked at anew.
    pub(crate) fn renew(&mut self) {
        self.stale = true;
    }

    /// Counts the halves of others kept here, and their bytes.
    pub(crate) fn count_held(&self) -> (usize, usize) {
        (self.held_bytes.terms(), self.held_bytes.sum())
    }

    /// Nothing is under way; capsules of others may be here.
    pub(crate) fn is_idle(&self) -> bool {
        self.own.is_empty()
            && self.names.is_empty()
            && self.halves.is_empty()
            && self.dirty.is_empty()
            && self.outdated.is_empty()
            && self.waiting.is_empty()
            && self.to_return.is_empty()
            && self.ended.is_empty()
            && self.provisional.deadline().is_none()
    }
}

/// Hashes all that choosing guardians and finding lost POPs asks of the POPs of a view.
fn hash_of(view: &View, own: &PopId) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (id, pop) in view.pops() {
        (id.as_str(), &pop.region, &pop.site, pop.epoch).hash(&mut hasher);
        (pop.expired, pop.fenced, pop.cordoned).hash(&mut hasher);
        // A POP that falls sick has no time to send all its capsules anew.
        (id != own && pop.is_unfit()).hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the guardian that takes over a half of a lost POP: the first that is not lost. If the POP of the
/// other half (`peer`) is lost as well, those after it guard both halves, and an heir before it only one.
pub(crate) fn successor<'a>(
    view: &View,
    guardians: &'a [(PopId, Epoch)],
    peer: Option<&PopId>,
) -> Option<&'a (PopId, Epoch)> {
    let lives = |guardian: &&(PopId, Epoch)| !is_lost(view, &guardian.0, guardian.1);
    let place =
        guardians.iter().position(|guardian| Some(&guardian.0) == peer && !lives(&guardian));
    let after = place.map_or(0, |place| place + 1);
    guardians.iter().skip(after).find(lives).or_else(|| guardians.iter().find(lives))
}

fn bytes_max(capsule: &Capsule) -> usize {
    if capsule.program.is_some() { PROGRAM_CAPSULE_BYTES_MAX } else { CAPSULE_BYTES_MAX }
}
