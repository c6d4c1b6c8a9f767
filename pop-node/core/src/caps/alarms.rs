//! Alarms of fraud: the first at once, the same one again after a minute.

use std::collections::{BTreeSet, VecDeque};

use proto::time::{Duration, Instant};

const REPEAT: Duration = Duration::from_secs(60);
/// Beyond so many different alarms in a minute, only the refusals are counted.
const ALARMS_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    CapReached,
    DestinationClosed,
    FirstCall,
    Surge,
}

impl AlarmKind {
    pub const ALL: [Self; 4] =
        [Self::CapReached, Self::DestinationClosed, Self::FirstCall, Self::Surge];

    /// Returns the name in metrics, logs and events.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CapReached => "cap_reached",
            Self::DestinationClosed => "destination_closed",
            Self::FirstCall => "first_call",
            Self::Surge => "surge",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    pub kind: AlarmKind,
    /// "cap/NAME", "tenant/NAME" or "trunk/NAME".
    pub subject: String,
    /// The limit of the cap that was reached, or else the destination.
    pub about: String,
    /// Calls are refused or ended for it.
    pub stops_calls: bool,
}

#[derive(Debug, Default)]
pub(super) struct Alarms {
    since: Instant,
    raised: BTreeSet<Alarm>,
    pub(super) due: VecDeque<Alarm>,
}

impl Alarms {
    pub(super) fn raise(&mut self, alarm: Alarm, now: Instant) {
        if now.since(self.since) >= REPEAT {
            self.raised.clear();
            self.since = now;
        }
        if self.raised.len() < ALARMS_MAX && self.raised.insert(alarm.clone()) {
            self.due.push_back(alarm);
        }
    }
}
