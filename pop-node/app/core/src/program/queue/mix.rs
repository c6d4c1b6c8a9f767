//! Who hears whom in a call with guests.
//!
//! Everybody who is not on hold shares the agent's conversation. A whisper reaches the agent alone. The
//! caller and the agent are mixed only while somebody else must hear or be heard; otherwise a supervisor
//! listens to a tap of the caller's leg.

use super::guests::Role;
use crate::centre::{MonitorMode, PartyState};
use crate::mixer::Channels;
use crate::program::music::play_notes;
use crate::program::{Program, TICK};
use crate::sound::{Frame, SILENCE, ringback};

const CONVERSATION: u64 = 1;
const WHISPER: u64 = 2;
const IN_CONVERSATION: Channels = Channels { speaks: CONVERSATION, hears: CONVERSATION };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Party {
    Caller,
    /// The callee of the latest attempt.
    Callee,
    Guest(u32),
}

impl Program {
    /// Returns whether the callee's media must come to the node.
    pub(crate) fn mixes_callee(&self) -> bool {
        let mut monitors = self.monitors().iter().filter(|one| one.state == PartyState::Active);
        self.is_interpreted()
            || self.live_consultation().is_some_and(|consultation| !consultation.held)
            || monitors.any(|one| one.mode != MonitorMode::Listen || !self.is_talking_with_agent())
    }

    /// Returns whether an interpreter is between the caller and an agent who is the callee.
    pub(in crate::program) fn is_interpreted(&self) -> bool {
        self.state.forks.iter().any(|stream| stream.is_interpreter)
            && self.talking_agent().is_some()
            && self.find_guest(|guest| guest.role == Role::Agent).is_none()
    }

    /// Returns whether the caller hears the mix.
    pub(crate) fn mixes_caller(&self) -> bool {
        self.mixes_callee() || self.find_guest(|guest| guest.role == Role::Agent).is_some()
    }

    /// Returns the guest who gets the agent's keys. Without one, the caller does.
    pub(crate) fn keyed_party(&self) -> Option<Party> {
        let is_heard = self.live_consultation().is_some_and(|consultation| !consultation.held);
        match self.find_guest(|guest| guest.role == Role::Consulted).filter(|_| is_heard) {
            Some(guest) => Some(Party::Guest(guest.number)),
            None => self.is_talking_with_agent().then_some(Party::Caller),
        }
    }

    /// Returns `None` for the caller and for an unknown guest.
    fn role_of(&self, party: Party) -> Option<&Role> {
        match party {
            Party::Caller => None,
            Party::Callee => Some(&Role::Agent),
            Party::Guest(number) => Some(&self.find_guest(|guest| guest.number == number)?.role),
        }
    }

    pub(crate) fn channels(&self, party: Party) -> Channels {
        match self.role_of(party) {
            None if party == Party::Caller && self.is_talking_with_agent() => IN_CONVERSATION,
            Some(Role::Agent) => Channels { hears: CONVERSATION | WHISPER, ..IN_CONVERSATION },
            Some(Role::Consulted) if self.live_consultation().is_some_and(|it| !it.held) => {
                IN_CONVERSATION
            }
            Some(Role::Supervisor(name)) => self.supervisor_channels(name),
            None | Some(Role::Consulted) => Channels::default(),
        }
    }

    /// While recording is paused the caller may be reading out a card number, which only a participant hears.
    fn supervisor_channels(&self, name: &str) -> Channels {
        let monitor = self.monitors().iter().find(|monitor| monitor.supervisor == name);
        let hears = if self.capture().paused { 0 } else { CONVERSATION };
        match monitor.map(|monitor| monitor.mode) {
            Some(MonitorMode::Listen) => Channels { speaks: 0, hears },
            Some(MonitorMode::Whisper) => Channels { speaks: WHISPER, hears },
            Some(MonitorMode::Barge) => IN_CONVERSATION,
            Some(MonitorMode::TakeOver | MonitorMode::Off) | None => Channels::default(),
        }
    }

    /// Returns what a party other than the caller hears besides the mix.
    pub(crate) fn prompt(&self, party: Party) -> Frame {
        let number = (self.now.since(self.began).as_millis() / TICK.as_millis()) as u32;
        match (self.role_of(party), self.live_consultation()) {
            (Some(Role::Agent), Some(it)) if !it.held && it.state != PartyState::Active => {
                ringback(number)
            }
            (Some(Role::Consulted), Some(it)) if it.held => play_notes(number),
            _ if self.channels(party).hears & CONVERSATION != 0 => self.interpreted(),
            _ => SILENCE,
        }
    }
}
