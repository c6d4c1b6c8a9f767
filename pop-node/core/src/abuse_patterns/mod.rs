//! Traffic of thieves and of honest people, varied by seed, on which the defences are judged.
//!
//! The patterns are made up by a model, and know nothing of the rules. Do not bend one to fit a rule:
//! a pattern that gets through is a limit, and docs/guides/overload-and-fraud.md names it.

pub(crate) mod calls;
pub(crate) mod logins;

use crate::random::splitmix;

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

struct Dice(u64);

impl Dice {
    fn between(&mut self, least: u64, most: u64) -> u64 {
        self.0 = splitmix(self.0);
        least + self.0 % (most - least + 1)
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.between(0, choices.len() as u64 - 1) as usize]
    }
}
