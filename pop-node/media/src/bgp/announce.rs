//! Decides from the POP's health whether its own prefixes are announced.
//!
//! In a drain, routes are first marked for graceful shutdown (RFC 8326), so that networks with
//! another route use that one. They are withdrawn when the last call has moved. A POP that is
//! silent, or must not serve, has its routes withdrawn, and must be healthy for a while before they
//! return.
//!
//! The address of an active/standby pair has no other route, so it follows the POP's role without a delay.

use proto::time::{Duration, Instant};

/// A POP that is silent for this long counts as down.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a POP must be healthy before its withdrawn routes return.
const HOLD_DOWN: Duration = Duration::from_secs(5);
/// A drained POP counts as empty after this long without a call.
const EMPTY_AFTER: Duration = Duration::from_secs(3);

macro_rules! standings {
    ($($(#[$doc:meta])* $name:ident = $label:literal,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ServiceState {
            $($(#[$doc])* $name,)+
        }

        impl ServiceState {
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $label,)+ }
            }
        }
    };
}

standings! {
    Serving = "serving",
    /// The POP takes no new calls; those it has stay.
    Cordoned = "cordoned",
    /// Its calls move to other POPs.
    Draining = "draining",
    /// A newer process has its name.
    Fenced = "fenced",
    /// It was revoked or removed from the mesh.
    Revoked = "revoked",
    /// Its partner or heir has its addresses.
    Standby = "standby",
    /// The POP has no view yet, so it does not know whose calls to take.
    NoView = "no_view",
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Announcement {
    Announced,
    /// The routes stay, as a last resort (65535:0, RFC 8326).
    Leaving,
    Withdrawn,
}

/// The result of polling one POP of a pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PairPoll {
    /// Without a quorum, the POP cannot know whether its partner has taken over.
    Answer {
        state: ServiceState,
        has_quorum: bool,
    },
    /// No process listens at its admin address.
    Refused,
    Silent,
}

#[derive(Debug, Default)]
pub struct Announcer {
    /// Nothing is known at first: routes are then left as they are.
    now_is: Option<Announcement>,
    /// The routes were withdrawn because of the POP's state, so it must prove stable first.
    distrusted: bool,
    /// The POP was drained to the last call: one that is still ending does not bring the routes back.
    emptied: bool,
    /// Since when the POP has been silent, has been healthy, and has had no call.
    silent: Option<Instant>,
    well: Option<Instant>,
    empty: Option<Instant>,
}

impl Announcer {
    /// Takes the POP's status and number of calls, if it reported any. Returns the state that the
    /// routes should have, or `None` to leave them as they are.
    pub fn update(
        &mut self,
        status: Option<(ServiceState, u64)>,
        now: Instant,
    ) -> Option<Announcement> {
        let silent = since(&mut self.silent, status.is_none(), now);
        let serves = matches!(
            status,
            Some((ServiceState::Serving | ServiceState::Cordoned | ServiceState::Draining, _))
        );
        let well = since(&mut self.well, serves, now);
        let empty =
            since(&mut self.empty, matches!(status, Some((ServiceState::Draining, 0))), now);
        let draining = matches!(status, Some((ServiceState::Draining, _)));
        self.emptied = (self.emptied && (draining || status.is_none()))
            || empty.is_some_and(|empty| empty >= EMPTY_AFTER);
        let wanted = match status {
            None if silent.is_some_and(|silent| silent >= SILENCE_TIMEOUT) => {
                Announcement::Withdrawn
            }
            None => return self.now_is,
            Some((
                ServiceState::Fenced
                | ServiceState::Revoked
                | ServiceState::Standby
                | ServiceState::NoView,
                _,
            )) => Announcement::Withdrawn,
            Some(_) if self.distrusted && well.is_none_or(|well| well < HOLD_DOWN) => {
                return self.now_is;
            }
            Some((ServiceState::Draining, _)) if self.emptied => Announcement::Withdrawn,
            Some((ServiceState::Draining | ServiceState::Cordoned, _)) => Announcement::Leaving,
            Some((ServiceState::Serving, _)) => Announcement::Announced,
        };
        self.distrusted = match wanted {
            Announcement::Withdrawn => self.distrusted || !serves,
            Announcement::Announced | Announcement::Leaving => false,
        };
        self.now_is = Some(wanted);
        self.now_is
    }

    /// Does what [`Self::update`] does, for the floating address of a pair.
    pub fn update_pair(&mut self, poll: PairPoll, now: Instant) -> Option<Announcement> {
        use ServiceState::{Cordoned, Draining, Serving};
        let is_active =
            matches!(poll, PairPoll::Answer { state: Serving | Cordoned | Draining, .. });
        let silent = since(&mut self.silent, poll == PairPoll::Silent, now);
        let active = since(&mut self.well, is_active, now);
        let wanted = match poll {
            PairPoll::Silent if silent < Some(SILENCE_TIMEOUT) => return self.now_is,
            PairPoll::Silent | PairPoll::Refused => Announcement::Withdrawn,
            PairPoll::Answer { .. } if !is_active => Announcement::Withdrawn,
            // A POP that wakes from a pause still takes itself for the active one. If nobody corrects it, the
            // control plane is down, and its calls need the address.
            PairPoll::Answer { has_quorum: false, .. }
                if self.now_is.is_none() || self.distrusted && active < Some(HOLD_DOWN) =>
            {
                return self.now_is;
            }
            // When its link returns, its route must not displace that of a partner that has taken over.
            PairPoll::Answer { has_quorum: false, .. } => Announcement::Leaving,
            PairPoll::Answer { .. } => Announcement::Announced,
        };
        self.distrusted = poll == PairPoll::Silent;
        self.now_is = Some(wanted);
        self.now_is
    }
}

/// Returns for how long a condition has held.
fn since(start: &mut Option<Instant>, holds: bool, now: Instant) -> Option<Duration> {
    *start = if holds { start.or(Some(now)) } else { None };
    start.map(|start| now - start)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: Option<(ServiceState, u64)> = Some((ServiceState::Serving, 7));

    /// Looks once a second, and returns how routes are after each, if that is known.
    fn story(reports: &[(u32, Option<(ServiceState, u64)>)]) -> Vec<(u32, Announcement)> {
        replay(reports, Announcer::update)
    }

    fn replay<T: Copy>(
        reports: &[(u32, T)],
        update: fn(&mut Announcer, T, Instant) -> Option<Announcement>,
    ) -> Vec<(u32, Announcement)> {
        let mut announcer = Announcer::default();
        let mut now = Instant::from_millis(1_000_000);
        let mut runs: Vec<(u32, Announcement)> = Vec::new();
        for (seconds, status) in reports {
            for _ in 0..*seconds {
                let is = update(&mut announcer, *status, now);
                now += Duration::from_secs(1);
                let Some(is) = is else { continue };
                match runs.last_mut() {
                    Some((times, before)) if *before == is => *times += 1,
                    _ => runs.push((1, is)),
                }
            }
        }
        runs
    }

    #[test]
    fn a_pop_that_serves_is_announced_and_one_that_is_gone_is_not() {
        use Announcement::{Announced, Withdrawn};
        assert_eq!(story(&[(9, OK)]), [(9, Announced)]);
        // Routes of an announcer before this one stay until it is clear that the POP is gone.
        assert_eq!(story(&[(5, None)]), [(2, Withdrawn)]);
        assert_eq!(story(&[(2, None), (1, OK)]), [(1, Announced)]);
        // Two seconds of silence are none.
        assert_eq!(story(&[(3, OK), (3, None), (3, OK)]), [(9, Announced)]);
        let back = story(&[(3, OK), (9, None), (9, OK)]);
        assert_eq!(back, [(6, Announced), (6 + 5, Withdrawn), (4, Announced)]);
        // It comes and goes.
        let restless: Vec<_> = (0..10).flat_map(|_| [(4, None), (4, OK)]).collect();
        let all = [&[(3, OK)][..], &restless].concat();
        assert_eq!(story(&all), [(6, Announced), (77, Withdrawn)]);
    }

    #[test]
    fn a_drain_asks_first_and_withdraws_when_the_last_call_has_moved() {
        use Announcement::{Announced, Leaving, Withdrawn};
        let draining = |calls| Some((ServiceState::Draining, calls));
        let drain =
            [(2, OK), (10, draining(3)), (1, draining(0)), (1, draining(1)), (9, draining(0))];
        assert_eq!(story(&drain), [(2, Announced), (10 + 2 + 3, Leaving), (6, Withdrawn)]);
        // The drain is called off when the POP is empty; it was never ill.
        let called_off = [&drain[..], &[(2, OK)]].concat();
        assert_eq!(story(&called_off).last(), Some(&(2, Announced)));
        // An announcer begins while the POP drains.
        assert_eq!(story(&[(3, draining(2))]), [(3, Leaving)]);
        let straggler = [&drain[..], &[(2, draining(1))]].concat();
        assert_eq!(story(&straggler).last(), Some(&(8, Withdrawn)));
        let cordoned = Some((ServiceState::Cordoned, 0));
        assert_eq!(
            story(&[(2, OK), (60, cordoned), (1, OK)]),
            [(2, Announced), (60, Leaving), (1, Announced)]
        );
    }

    #[test]
    fn the_address_of_a_pair_follows_the_role_at_once_but_not_a_pop_that_was_paused() {
        use Announcement::{Announced, Leaving, Withdrawn};
        use PairPoll::{Answer, Refused, Silent};
        let story = |polls: &[(u32, PairPoll)]| replay(polls, Announcer::update_pair);
        let sure = |state| Answer { state, has_quorum: true };
        let active = sure(ServiceState::Serving);
        let standby = sure(ServiceState::Standby);
        let unsure = Answer { state: ServiceState::Serving, has_quorum: false };
        let drain = [(1, standby), (1, active), (9, sure(ServiceState::Draining)), (1, standby)];
        assert_eq!(story(&drain), [(1, Withdrawn), (10, Announced), (1, Withdrawn)]);
        let crash = [(1, active), (1, Refused), (1, unsure)];
        assert_eq!(story(&crash), [(1, Announced), (1, Withdrawn), (1, Leaving)]);
        assert_eq!(
            story(&[(1, active), (60, unsure), (1, active)]),
            [(1, Announced), (60, Leaving), (1, Announced)]
        );
        // An announcer that starts beside a POP without a quorum leaves the address where it is.
        assert_eq!(story(&[(60, unsure)]), []);
        let paused = |then: &[_]| story(&[&[(1, active), (4, Silent)], then].concat());
        assert_eq!(paused(&[(2, unsure), (1, standby)]), [(4, Announced), (4, Withdrawn)]);
        assert_eq!(paused(&[(1, active)]), [(4, Announced), (1, Withdrawn), (1, Announced)]);
        assert_eq!(paused(&[(6, unsure)]), [(4, Announced), (6, Withdrawn), (1, Leaving)]);
    }

    #[test]
    fn who_must_not_serve_is_withdrawn_at_once() {
        use Announcement::{Announced, Withdrawn};
        for standing in [ServiceState::Fenced, ServiceState::Revoked, ServiceState::NoView] {
            let reports = [(2, OK), (1, Some((standing, 3))), (6, OK)];
            assert_eq!(story(&reports), [(2, Announced), (6, Withdrawn), (1, Announced)]);
        }
    }
}
