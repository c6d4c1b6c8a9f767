//! What the sickness of a POP means, for all who read it from the replicated state.

use std::fmt;

use crate::control::sickness::Stage;
use crate::control::{Pop, Sickness, Sign};

impl Sign {
    /// Those that callers hear come first.
    pub const ALL: [Self; 7] =
        [Self::Late, Self::Queue, Self::Drops, Self::Loss, Self::Stutter, Self::Disk, Self::Clock];

    /// Returns the name in configurations, metrics and lists.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Late => "late",
            Self::Queue => "queue",
            Self::Drops => "drops",
            Self::Loss => "loss",
            Self::Stutter => "stutter",
            Self::Disk => "disk",
            Self::Clock => "clock",
        }
    }

    /// Callers hear it. The others harm records only.
    pub const fn is_audible(self) -> bool {
        !matches!(self, Self::Disk | Self::Clock)
    }
}

impl Stage {
    pub const ALL: [Self; 4] = [Self::Held, Self::Leaving, Self::Resting, Self::Returning];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Held => "held",
            Self::Leaving => "leaving",
            Self::Resting => "resting",
            Self::Returning => "returning",
        }
    }
}

impl Sickness {
    pub fn new(sign: Sign, stage: Stage, percent: u32) -> Self {
        Self { sign: sign.into(), stage: stage.into(), percent }
    }
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sick ({}): {}", self.sign().name(), self.stage().name())?;
        if self.stage() == Stage::Returning { write!(f, " at {} %", self.percent) } else { Ok(()) }
    }
}

impl Pop {
    /// Returns the share of its new calls that its sickness leaves it.
    pub fn open_percent(&self) -> u32 {
        self.sickness.map_or(100, |sickness| sickness.percent.min(100))
    }

    /// It is to hand its calls over because it is sick.
    pub fn is_leaving(&self) -> bool {
        self.sickness.is_some_and(|sickness| sickness.stage() == Stage::Leaving)
    }

    /// It lives, and no operator keeps calls from it.
    pub fn is_in_service(&self) -> bool {
        !(self.expired || self.fenced || self.cordoned || self.draining)
    }

    /// It is sick in a way that makes it no place for the calls of others.
    pub fn is_unfit(&self) -> bool {
        self.sickness.is_some_and(|sick| sick.stage() != Stage::Held || sick.sign().is_audible())
    }

    /// It cannot keep up with the calls it has, so drains and restarts must not bring it more.
    pub fn lags(&self) -> bool {
        let lags = |sickness: Sickness| {
            matches!(sickness.sign(), Sign::Late | Sign::Queue | Sign::Drops)
                && matches!(sickness.stage(), Stage::Held | Stage::Leaving)
        };
        !self.fenced && self.sickness.is_some_and(lags)
    }
}
