//! How many calls a predictive dialler may place.
//!
//! A call beyond the free agents must pass two tests. The estimate keeps the expected abandonment low. The guard
//! keeps it below the ceiling even if a person answers every call and no agent becomes free.

/// An agent who finishes within this time is there for most calls that ring now.
const HORIZON_S: f64 = 10.0;
/// So many answers are assumed before the first call, which makes the first estimates cautious.
const PRIOR_ANSWERS: u32 = 3;
/// The answer rate is that of so many calls.
pub const RECENT_CALLS: usize = 100;

#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    pub free: u32,
    /// Agents who talk or wrap up.
    pub busy: u32,
    /// Calls that may still need an agent.
    pub ringing: u32,
    /// Today's calls that a person has answered, with the abandoned ones.
    pub answered: u32,
    pub abandoned: u32,
    /// The largest share of abandoned calls. With 0, each call has a free agent.
    pub ceiling: f64,
    /// How many of the recent calls were answered, also by machines.
    pub recent_answers: u32,
    pub recent_calls: u32,
    pub handle_s: f64,
}

impl Pace {
    pub fn count_new_calls(self, most: u32) -> u32 {
        let allows = |calls: &u32| self.passes_guard(*calls) && self.passes_estimate(*calls);
        (self.ringing + 1..=self.ringing + most).take_while(allows).count() as u32
    }

    /// Returns whether the ceiling holds whatever becomes of so many ringing calls.
    pub fn passes_guard(self, calls: u32) -> bool {
        let excess = calls.saturating_sub(self.free);
        excess == 0
            || f64::from(self.abandoned + excess)
                <= self.ceiling * f64::from(self.answered + excess)
    }

    fn passes_estimate(self, calls: u32) -> bool {
        let rate = f64::from(self.recent_answers + PRIOR_ANSWERS)
            / f64::from(self.recent_calls + PRIOR_ANSWERS + 1);
        let agents = f64::from(self.free)
            + f64::from(self.busy) * HORIZON_S / self.handle_s.max(3.0 * HORIZON_S);
        // The binomial distribution of the answers, in logarithms because its ends are tiny.
        let mut log_chance = f64::from(calls) * (-rate).ln_1p();
        let mut abandoned = 0.0;
        for answers in 1..=calls {
            log_chance +=
                (f64::from(calls - answers + 1) / f64::from(answers) * rate / (1.0 - rate)).ln();
            abandoned += log_chance.exp() * (f64::from(answers) - agents).max(0.0);
        }
        abandoned <= self.ceiling * rate * f64::from(calls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: Pace = Pace {
        free: 4,
        busy: 16,
        ringing: 0,
        answered: 1_000,
        abandoned: 10,
        ceiling: 0.03,
        recent_answers: 30,
        recent_calls: 100,
        handle_s: 130.0,
    };

    #[test]
    fn it_overdials_only_as_far_as_the_day_has_room() {
        assert!(USUAL.count_new_calls(100) > 8);
        assert_eq!(Pace { abandoned: 28, ..USUAL }.count_new_calls(100), 6);
        assert_eq!(Pace { abandoned: 30, ringing: 1, ..USUAL }.count_new_calls(100), 3);
        assert_eq!(Pace { answered: 0, abandoned: 0, ..USUAL }.count_new_calls(100), 4);
        assert_eq!(Pace { ceiling: 0.0, ..USUAL }.count_new_calls(100), 4);
        assert_eq!(Pace { free: 0, busy: 0, ..USUAL }.count_new_calls(100), 0);
    }

    #[test]
    fn it_hardly_overdials_when_everybody_answers() {
        assert_eq!(Pace { recent_answers: 100, ..USUAL }.count_new_calls(100), 5);
    }
}
