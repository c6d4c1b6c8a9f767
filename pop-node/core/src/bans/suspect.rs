//! The failed logins of one source, and the thresholds at which it is banned.

use std::collections::BTreeMap;

use proto::time::{Duration, Instant};

use super::{Ban, BanReason, Source, make_room};

/// Consecutive failures that ban a name at a source. After a ban, fewer are enough.
pub(super) const GUESSES_MAX: u32 = 10;
const GUESSES_AFTER_BAN: u32 = 3;
/// Failures under so many names ban a source. Each user who has logged in from there allows one more.
const UNKNOWN_NAMES_MAX: usize = 10;
/// Number of nonexistent extensions, each at most a step from the next, that counts as a scan.
const SEQUENCE: usize = 5;
const STEP_MAX: u64 = 2;
/// Maximum number of names remembered for a source.
pub(super) const NAMES_MAX: usize = 64;
/// The failures of a name are forgotten after so long without another.
pub(super) const FAILURE_MEMORY: Duration = Duration::from_secs(3_600);

/// Each ban lasts twice as long as the one before. That of a name stays short, because it is mostly a
/// phone whose owner is about to correct the password.
const NAME_BAN: Duration = Duration::from_secs(60);
const NAME_BAN_MAX: Duration = Duration::from_secs(600);
const SOURCE_BAN: Duration = Duration::from_secs(600);
const SOURCE_BAN_MAX: Duration = Duration::from_secs(86_400);
/// Emergency calls pass a ban. After one with a wrong password the next has to wait for so long, or
/// dialling 112 would be the way to guess.
const EMERGENCY_PAUSE: Duration = Duration::from_secs(5);
/// Within that pause so many of them may fail under all names that exist, since names can be changed.
const EMERGENCY_GUESSES_MAX: u32 = 10;

#[derive(Clone, Copy)]
pub(super) struct LoginContext {
    /// There is an account of this name.
    pub(super) exists: bool,
    /// It has logged in from this source before.
    pub(super) is_known_login: bool,
    /// Many other sources have failed at it.
    pub(super) is_under_attack: bool,
    pub(super) is_emergency: bool,
    /// Number of users that have logged in from this source.
    pub(super) known_logins: usize,
}

#[derive(Debug, Default)]
struct BanPeriod {
    length: Duration,
    until: Instant,
}

impl BanPeriod {
    fn renew(&mut self, least: Duration, most: Duration, now: Instant) -> Instant {
        self.length = (self.length * 2).clamp(least, most);
        self.until = now + self.length;
        self.until
    }
}

#[derive(Debug, Default)]
struct Name {
    failures: u32,
    failed: Instant,
    exists: bool,
    is_known_login: bool,
    next_emergency: Instant,
    term: BanPeriod,
}

#[derive(Debug)]
pub(super) struct Suspect {
    source: Source,
    names: BTreeMap<String, Name>,
    offence: BanReason,
    term: BanPeriod,
    /// Emergency calls of those who have never logged in from here pass a ban from then on.
    next_strange_emergency: Instant,
}

impl Suspect {
    pub(super) fn new(source: Source) -> Self {
        Self {
            source,
            names: BTreeMap::new(),
            offence: BanReason::Scanning,
            term: BanPeriod::default(),
            next_strange_emergency: Instant::ZERO,
        }
    }

    pub(super) fn banned_until(&self, user: &str, is_known_login: bool) -> Instant {
        let own = self.names.get(user).map_or(Instant::ZERO, |name| name.term.until);
        if is_known_login { own } else { own.max(self.term.until) }
    }

    pub(super) fn wholly_banned_until(&self) -> Instant {
        self.term.until
    }

    pub(super) fn next_emergency(&self, user: &str, is_known_login: bool) -> Instant {
        let own = self.names.get(user).map_or(Instant::ZERO, |name| name.next_emergency);
        if is_known_login { own } else { own.max(self.next_strange_emergency) }
    }

    pub(super) fn has_tried(&self, user: &str) -> bool {
        self.names.contains_key(user)
    }

    /// Returns its last failure or the end of its last ban, so that the banned are forgotten last.
    pub(super) fn matters_until(&self) -> Instant {
        let times = self.names.values().map(|name| name.failed.max(name.term.until));
        times.fold(self.term.until, Instant::max)
    }

    /// A ban in force stays: it is meant for another device than the one that has just logged in.
    pub(super) fn forgive(&mut self, user: &str, now: Instant) {
        if self.names.get(user).is_some_and(|name| name.term.until <= now) {
            self.names.remove(user);
        }
    }

    pub(super) fn fail(&mut self, user: String, how: LoginContext, now: Instant) -> Option<Ban> {
        self.names.retain(|_, name| now - name.failed <= FAILURE_MEMORY);
        make_room(&mut self.names, NAMES_MAX, |name| name.failed.max(name.term.until));
        let name = self.names.entry(user.clone()).or_default();
        name.failures = name.failures.saturating_add(1);
        name.failed = now;
        name.exists = how.exists;
        name.is_known_login = how.is_known_login;
        if how.is_emergency {
            name.next_emergency = now + EMERGENCY_PAUSE;
        }
        if how.is_emergency && how.exists && !how.is_known_login {
            let from = self.next_strange_emergency.max(now.before(EMERGENCY_PAUSE));
            self.next_strange_emergency = from + EMERGENCY_PAUSE / EMERGENCY_GUESSES_MAX;
        }
        let mut ban = None;
        if (name.failures >= GUESSES_MAX || how.is_under_attack) && name.term.until <= now {
            name.failures = GUESSES_MAX - GUESSES_AFTER_BAN;
            let least = if how.is_under_attack { NAME_BAN_MAX } else { NAME_BAN };
            let until = name.term.renew(least, NAME_BAN_MAX, now);
            let source = self.source;
            let offence = BanReason::Guessing;
            ban = Some(Ban { source, user: Some(user), offence, until });
        }
        self.ban_whole(how.known_logins, now).or(ban)
    }

    fn ban_whole(&mut self, known_logins: usize, now: Instant) -> Option<Ban> {
        if self.term.until > now {
            return None;
        }
        let strange = self.names.values().filter(|name| !name.is_known_login).count();
        self.offence = if strange >= (UNKNOWN_NAMES_MAX + known_logins).min(NAMES_MAX) {
            BanReason::Scanning
        } else if known_logins == 0 && self.has_sequence() {
            BanReason::Sequence
        } else {
            return None;
        };
        if now - self.term.until > SOURCE_BAN_MAX {
            self.term = BanPeriod::default();
        }
        self.term.renew(SOURCE_BAN, SOURCE_BAN_MAX, now);
        self.bans(now).next()
    }

    fn has_sequence(&self) -> bool {
        let unknown = self.names.iter().filter(|(_, name)| !name.exists);
        let mut numbers: Vec<u64> = unknown.filter_map(|(user, _)| extension(user)).collect();
        numbers.sort_unstable();
        numbers.dedup();
        numbers.chunk_by(|a, b| b - a <= STEP_MAX).any(|run| run.len() >= SEQUENCE)
    }

    /// Returns the bans in force, that of the whole source first.
    pub(super) fn bans(&self, now: Instant) -> impl Iterator<Item = Ban> {
        let source = self.source;
        let whole = Ban { source, user: None, offence: self.offence, until: self.term.until };
        let names = self.names.iter().filter(move |(_, name)| name.term.until > now);
        let names = names.map(move |(user, name)| Ban {
            source,
            user: Some(user.clone()),
            offence: BanReason::Guessing,
            until: name.term.until,
        });
        (whole.until > now).then_some(whole).into_iter().chain(names)
    }
}

/// Returns the last number in a name, its domain aside.
fn extension(user: &str) -> Option<u64> {
    user.split('@').next()?.rsplit(|c: char| !c.is_ascii_digit()).find_map(|run| run.parse().ok())
}
