//! Plausibility checks of a BMP feed. A feed may go wrong in the middle of a session, when the
//! router is reconfigured or is fed bad routes. Measurement alone then decides.

use proto::time::{Duration, Instant};

/// A run of this many withdrawals is spurious if it exceeds the number of routes or does not end.
/// FRR sends a withdrawal for each update of its pre-policy table if it does not keep one
/// (`soft-reconfiguration inbound`). An upstream that loses its own upstreams withdraws each route
/// once, in one go.
const SPURIOUS_WITHDRAWALS: u64 = 100;
const WITHDRAWAL_RUN_MAX: Duration = Duration::from_secs(60);
/// Routes are compared with what they were at the beginning of such a window.
const WINDOW: Duration = Duration::from_secs(60);
/// Fewer routes allow no conclusion.
const ROUTES_MIN: usize = 16;
/// How many routes in ten count as all of them.
const ALL_OF_TEN: usize = 9;

/// Why the routes of a neighbor are distrusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DistrustReason {
    /// A message cannot be parsed, so its routes are missing.
    Malformed,
    OnlyWithdraws,
    /// The AS paths of all routes became longer or shorter at once.
    LengthsChanged,
    /// All routes belong to other ASes at once.
    OriginsChanged,
}

impl DistrustReason {
    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::OnlyWithdraws => "only_withdraws",
            Self::LengthsChanged => "lengths_changed",
            Self::OriginsChanged => "origins_changed",
        }
    }

    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Malformed => "a message could not be parsed, so its routes are missing",
            Self::OnlyWithdraws => "an implausible number of withdrawals without announcements",
            Self::LengthsChanged => {
                "the AS paths of all routes changed their length within a minute"
            }
            Self::OriginsChanged => "all routes changed their origin AS within a minute",
        }
    }
}

/// The attributes by which a route is compared with its earlier self.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct RouteAttribute {
    length: u16,
    origin: Option<u32>,
}

impl RouteAttribute {
    pub(super) fn of(as_path: &[u32]) -> Self {
        let length = u16::try_from(as_path.len()).unwrap_or(u16::MAX);
        Self { length, origin: as_path.last().copied() }
    }
}

#[derive(Debug, Default)]
pub(super) struct FeedCheck {
    announced: u64,
    withdrawn: u64,
    /// A run of withdrawals without an announcement: its start, its length, and the plausible length.
    run: Option<(Instant, u64, u64)>,
    window: Option<Instant>,
    /// Routes that changed within the window, and how many must have changed before the next check.
    changes: usize,
    next_check: usize,
}

impl FeedCheck {
    /// Counts the announcements and withdrawals of UPDATEs, for any prefix.
    pub(super) fn count(&mut self, announced: u32, withdrawn: u32, now: Instant) {
        let (announced, withdrawn) = (u64::from(announced), u64::from(withdrawn));
        if announced > 0 {
            self.run = None;
        } else if withdrawn > 0 {
            let there = self.announced.saturating_sub(self.withdrawn);
            let (_, sum, _) = self.run.get_or_insert((now, 0, there));
            *sum += withdrawn;
        }
        self.announced += announced;
        self.withdrawn += withdrawn;
    }

    pub(super) const fn announced(&self) -> u64 {
        self.announced
    }

    /// Returns whether nothing but withdrawals came since the session began.
    pub(super) const fn is_spurious(&self) -> bool {
        self.announced == 0 && self.withdrawn >= SPURIOUS_WITHDRAWALS
    }

    /// Counts a changed route.
    pub(super) const fn note_change(&mut self) {
        self.changes += 1;
    }

    /// Returns whether the session withdraws more than it ever announced, or does nothing else.
    pub(super) fn only_withdraws(&self, now: Instant) -> bool {
        self.run.is_some_and(|(since, withdrawn, there)| {
            withdrawn >= SPURIOUS_WITHDRAWALS
                && (withdrawn > there || now - since >= WITHDRAWAL_RUN_MAX)
        })
    }

    /// Returns whether enough of `routes` have changed to compare them all.
    pub(super) const fn is_check_due(&self, routes: usize) -> bool {
        let all = routes * ALL_OF_TEN / 10;
        let due = if self.next_check > all { self.next_check } else { all };
        routes >= ROUTES_MIN && self.changes >= due
    }

    /// Compares each route at the beginning of the window with its current state.
    pub(super) fn check(
        &mut self,
        routes: impl Iterator<Item = (RouteAttribute, RouteAttribute)>,
    ) -> Option<DistrustReason> {
        let (mut all, mut lengths, mut origins) = (0, 0, 0);
        for (before, after) in routes {
            all += 1;
            lengths += usize::from(before.length != after.length);
            origins += usize::from(before.origin != after.origin);
        }
        // Avoids comparing all routes each time that a single route flaps.
        self.next_check = self.changes + all / 16 + 1;
        let most = |some: usize| all >= ROUTES_MIN && some * 10 >= all * ALL_OF_TEN;
        match (most(origins), most(lengths)) {
            (true, _) => Some(DistrustReason::OriginsChanged),
            (_, true) => Some(DistrustReason::LengthsChanged),
            _ => None,
        }
    }

    /// Returns true if a window ended. The current routes are then the new baseline.
    pub(super) fn roll(&mut self, now: Instant) -> bool {
        let over = self.window.is_none_or(|since| now - since >= WINDOW);
        if over {
            self.window = Some(now);
            self.changes = 0;
            self.next_check = 0;
        }
        over
    }
}
