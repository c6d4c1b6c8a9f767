//! Supervisors who listen, whisper, barge or take a call over. Each change is an event, for the audit log.

use proto::centre::events::{Monitoring, TICKET_MONITORED, Time};

use super::agent::{TRANSFER_RING_S, find_phone};
use super::guests::{GuestStage, Role};
use super::ticket::{Exit, SavedTicket};
use crate::centre::{
    CallState, MONITORS_MAX, Monitor, MonitorMode, PartyState, Ticket, TicketKind, TransferTarget,
};
use crate::job::Reason;
use crate::program::Program;

impl Program {
    pub(super) fn monitors(&self) -> &[Monitor] {
        self.saved_ticket().map_or(&[], |saved| &saved.current.parties.monitors)
    }

    pub(in crate::program) fn is_monitored(&self) -> bool {
        !self.monitors().is_empty()
    }

    fn change_monitor(&mut self, supervisor: &str) -> Option<&mut Monitor> {
        let mut monitors = self.change_ticket()?.current.parties.monitors.iter_mut();
        monitors.find(|monitor| monitor.supervisor == supervisor)
    }

    pub(super) fn monitor(&mut self, supervisor: String, phone: Option<&str>, mode: MonitorMode) {
        match mode {
            MonitorMode::Off => return self.remove_monitor(&supervisor),
            MonitorMode::TakeOver => return self.take_over(supervisor),
            MonitorMode::Listen | MonitorMode::Whisper | MonitorMode::Barge => {}
        }
        if let Some(monitor) = self.change_monitor(&supervisor) {
            if std::mem::replace(&mut monitor.mode, mode) != mode {
                self.report_monitor(&supervisor, mode);
            }
            return;
        }
        if self.monitors().len() >= MONITORS_MAX {
            return;
        }
        let target =
            match find_phone(supervisor.clone(), phone, self.ticket_id().unwrap_or_default()) {
                Ok(target) => target,
                Err(why) => return self.note(Reason::Forbidden.because(why)),
            };
        self.report_monitor(&supervisor, mode);
        self.call_guest(Role::Supervisor(supervisor.clone()), target, TRANSFER_RING_S);
        if let Some(saved) = self.change_ticket() {
            let state = PartyState::Ringing;
            saved.current.parties.monitors.push(Monitor { supervisor, mode, state });
        }
    }

    pub(super) fn find_barging_supervisor(&self) -> Option<String> {
        let barges =
            |one: &&Monitor| one.mode == MonitorMode::Barge && one.state == PartyState::Active;
        self.monitors().iter().find(barges).map(|one| one.supervisor.clone())
    }

    /// Ends the agent's ticket as a warm transfer does. The supervisor's call becomes that of the next ticket.
    pub(super) fn take_over(&mut self, supervisor: String) {
        let now = self.unix_ms();
        let Some(current) = self.saved_ticket().map(|saved| saved.current.clone()) else { return };
        let guest = self.take_guest(&Role::Supervisor(supervisor.clone()));
        let Some(mut guest) = guest.filter(|guest| guest.is_answered) else {
            // The supervisor has left meanwhile. A router repeats the order until the ticket has ended.
            self.transfer(TransferTarget::Queue(current.ticket.queue));
            // The caller has not asked for this, so a queue that is closed or full must not refuse them.
            if let Some(saved) = self.change_ticket() {
                saved.current.is_admitted = true;
            }
            return;
        };
        self.report_monitor(&supervisor, MonitorMode::TakeOver);
        self.end_ticket(&Exit::Transfer(TransferTarget::Agent(supervisor.clone())));
        let previous = Some(current.ticket.id.clone());
        let ticket = Ticket {
            entered_at: now,
            last_agent: None,
            agent: None,
            kind: TicketKind::Inbound,
            transferred_by: None,
            transferred_to: None,
            auto_answer: Some(false),
            ..current.ticket
        };
        guest.role = Role::Agent;
        let mut next = SavedTicket {
            previous: previous.clone(),
            answered_at: Some(now),
            agent: Some(supervisor.clone()),
            guests: vec![guest],
            ..self.make_ticket(ticket)
        };
        next.current.state = CallState::Active { agent: supervisor };
        next.current.is_admitted = true;
        next.current.parties.taken_over = previous;
        // The caller may be in the middle of a card number.
        next.current.is_recording_paused = current.is_recording_paused;
        if let Some(saved) = self.change_ticket() {
            *saved = next;
        }
        self.announce_ticket();
        self.stop_wait_document();
    }

    pub(super) fn follow_supervisor(&mut self, supervisor: &str, stage: GuestStage) {
        match self.change_monitor(supervisor) {
            Some(monitor) if stage == GuestStage::Answered => monitor.state = PartyState::Active,
            _ => self.remove_monitor(supervisor),
        }
    }

    pub(super) fn end_monitoring(&mut self) {
        for monitor in self.monitors().to_vec() {
            self.remove_monitor(&monitor.supervisor);
        }
    }

    fn remove_monitor(&mut self, supervisor: &str) {
        if self.take_guest(&Role::Supervisor(supervisor.to_owned())).is_some() {
            self.report_monitor(supervisor, MonitorMode::Off);
        }
        if let Some(saved) = self.change_ticket() {
            saved.current.parties.monitors.retain(|monitor| monitor.supervisor != supervisor);
        }
    }

    fn report_monitor(&mut self, supervisor: &str, mode: MonitorMode) {
        let now = self.unix_ms();
        if let Some(saved) = self.change_ticket() {
            saved.monitor_events += 1;
        }
        let Some(saved) = self.saved_ticket() else { return };
        let data = Monitoring {
            supervisor: supervisor.to_owned(),
            mode: mode.into(),
            agent: saved.agent.clone(),
            at: Time(now),
        };
        // A node that resumes an older state uses a number again, for another event.
        let name = format!("monitored-{}-{now}", saved.monitor_events);
        self.outbox.push(self.make_event(saved, TICKET_MONITORED, &name, &data));
    }
}
