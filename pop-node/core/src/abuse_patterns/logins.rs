//! Requests that reach a listener for phones, at which the users 100 to 199 exist.

use std::net::IpAddr;

use super::{HOUR, MINUTE, SECOND, SeededRng};

/// How the sender answers the challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    Never,
    Right,
    /// Equal numbers stand for the same password.
    Wrong(u64),
}

#[derive(Debug, Clone)]
pub(crate) struct Login {
    pub(crate) at_ms: u64,
    pub(crate) source: IpAddr,
    pub(crate) user: String,
    pub(crate) answer: Answer,
}

/// Abuse counts as stopped if at most half of its logins are looked at. In any pattern, a login with the
/// right password must get through.
#[derive(Debug)]
pub(crate) struct Pattern {
    pub(crate) name: &'static str,
    pub(crate) is_abuse: bool,
    pub(crate) logins: Vec<Login>,
}

struct Script {
    dice: SeededRng,
    source: IpAddr,
    logins: Vec<Login>,
}

impl Script {
    /// Adds logins at about this pace. `nth` gives the user and the answer of each.
    fn repeat(&mut self, count: u64, pace_ms: u64, nth: fn(u64) -> (u64, Answer)) {
        let mut at_ms = 0;
        for (user, answer) in (0..count).map(nth) {
            at_ms += self.dice.between(pace_ms / 2, pace_ms * 3 / 2);
            self.logins.push(Login { at_ms, source: self.source, user: user.to_string(), answer });
        }
    }

    fn spread(&mut self, address: fn(u64) -> IpAddr) {
        for login in &mut self.logins {
            login.source = address(self.dice.between(1, 60_000));
        }
    }

    fn run_office(&mut self) {
        self.repeat(1200, 3 * SECOND, |n| (100 + n % 20, Answer::Right));
    }
}

type Story = (&'static str, fn(&mut Script));

const ABUSE: [Story; 8] = [
    ("a dictionary against one user", |s| s.repeat(2000, 20, |n| (101, Answer::Wrong(n)))),
    ("a patient dictionary", |s| s.repeat(400, 45 * SECOND, |n| (150, Answer::Wrong(n)))),
    ("one password against all users", |s| s.repeat(100, SECOND, |n| (100 + n, Answer::Wrong(0)))),
    ("extensions in sequence, no password", |s| s.repeat(2000, 10, |n| (n, Answer::Never))),
    ("shuffled extensions as their own passwords", |s| {
        s.repeat(900, 400, |n| (n * 379 % 1000, Answer::Wrong(n)));
    }),
    ("a new IPv6 address for each guess", |s| {
        s.repeat(1000, 200, |n| (101, Answer::Wrong(n)));
        s.spread(|n| [0x2001, 0xdb8, 0, 7, 0, 0, 1, n as u16].into());
    }),
    ("twenty hosts share a dictionary", |s| {
        s.repeat(3000, 300, |n| (101, Answer::Wrong(n)));
        s.spread(|n| [203, 0, 113, 1 + (n % 20) as u8].into());
    }),
    ("a scanner that sends one request a second", |s| {
        s.repeat(1000, SECOND, |n| (1000 + n, Answer::Never));
    }),
];

const HONEST: [Story; 5] = [
    ("an office after a power cut", |s| s.repeat(100, 30, |n| (100 + n, Answer::Right))),
    ("somebody mistypes three times", |s| {
        s.repeat(6, 20 * SECOND, |n| (120, if n < 3 { Answer::Wrong(n) } else { Answer::Right }));
    }),
    ("one phone of an office has an old password", |s| {
        s.run_office();
        s.repeat(HOUR / MINUTE * 4, 15 * SECOND, |_| (177, Answer::Wrong(0)));
    }),
    ("an office's line loses a third of the challenges", |s| {
        let nth = |n| (100 + n % 50, if n % 3 == 0 { Answer::Never } else { Answer::Right });
        s.repeat(2000, SECOND, nth);
    }),
    ("a scanner forges an office's address", |s| {
        s.run_office();
        s.repeat(3000, 500, |n| (n, Answer::Never));
    }),
];

pub(crate) fn patterns(seed: u64) -> Vec<Pattern> {
    let stories = ABUSE.iter().map(|s| (s, true)).chain(HONEST.iter().map(|s| (s, false)));
    let source = [198, 51, 100, 1 + (seed % 250) as u8].into();
    let mut script = Script { dice: SeededRng(seed), source, logins: Vec::new() };
    let mut patterns = Vec::new();
    for (&(name, tell), is_abuse) in stories {
        tell(&mut script);
        script.logins.sort_by_key(|login| login.at_ms);
        patterns.push(Pattern { name, is_abuse, logins: std::mem::take(&mut script.logins) });
    }
    patterns
}
