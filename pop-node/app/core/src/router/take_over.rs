//! Supervisors who have taken a call over.
//!
//! The roster knows such a supervisor only from the ticket. Without claims and sockets there, the supervisor gets
//! no offers and no intervals, and is forgotten with the last item.

use std::collections::BTreeSet;

use super::agent::{Agent, Status};
use super::protocol::{Error, Resume};
use super::sockets::{Client, SocketId};
use super::tickets::Entry;
use super::{LinkId, Name, Router, Slot};
use crate::centre::{Monitor, MonitorMode, Order, PartyState};

/// The sockets of the supervisors who may monitor calls.
#[derive(Debug, Default)]
pub(super) struct Supervisors(BTreeSet<(Name, SocketId)>);

impl Supervisors {
    /// Returns the sockets that stand in for those of an agent who has not logged in.
    pub(super) fn sockets_for(&self, agent: &Agent) -> Vec<SocketId> {
        if agent.claims.is_some() {
            return Vec::new();
        }
        let bound = |id| (agent.name.clone(), SocketId { link: LinkId(id), socket: id });
        self.0.range(bound(0)..=bound(u64::MAX)).map(|(_, socket)| *socket).collect()
    }

    pub(super) fn remove(&mut self, client: &Client) {
        self.0.remove(&(client.name.clone(), client.socket));
    }
}

impl Router {
    pub(super) fn log_in_supervisor(&mut self, client: &Client, resume: Option<Resume>) {
        if client.claims.mask {
            return;
        }
        self.supervisors.0.insert((client.name.clone(), client.socket));
        let resume = resume.filter(|resume| !resume.items.is_empty());
        let known = self.roster.named(&client.name);
        if known.map_or(resume.is_none(), |agent| agent.claims.is_some()) {
            return;
        }
        let slot = self.roster.find_or_add(&client.name, self.clock.unix_ms);
        if let Some(resume) = resume {
            let status = Status::Offline;
            self.resume(slot, Resume { status, since: None, interval_since: None, ..resume });
        }
        if let Some(agent) = self.change_agent(slot) {
            // Makes the `agent` message due.
            agent.view.clear();
        }
    }

    /// Returns the supervisor as the agent of the calls that they have taken over.
    pub(super) fn as_agent(&self, supervisor: &Client) -> Option<&Agent> {
        self.roster.named(&supervisor.name).filter(|agent| agent.claims.is_none())
    }

    /// Returns the claim `phone` of an agent, or of a supervisor who has taken a call over.
    pub(super) fn phone_of(&self, slot: Slot) -> Option<String> {
        let agent = self.roster.get(slot)?;
        let phone_at = |socket| self.clients.get(&socket)?.claims.phone.clone();
        agent.phone().or_else(|| self.supervisors.sockets_for(agent).into_iter().find_map(phone_at))
    }

    pub(super) fn has_taken_over(&self, client: &Client, ticket: &str) -> bool {
        let mut items = self.roster.named(&client.name).into_iter().flat_map(|agent| &agent.items);
        items.any(|item| item.parties.taken_over.as_deref() == Some(ticket))
    }

    pub(super) fn check_take_over(&self, client: &Client, entry: &Entry) -> Result<(), Error> {
        let mut monitors = entry.parties.monitors.iter();
        let mut items = self.roster.named(&client.name).into_iter().flat_map(|agent| &agent.items);
        let is_rival =
            |it: &Monitor| it.mode == MonitorMode::TakeOver && it.supervisor != *client.name;
        let conflict = if entry.capture.is_none() {
            "the call runs at an application node of 0.4.0, which cannot hand it over"
        } else if !monitors
            .any(|it| it.supervisor == *client.name && it.state == PartyState::Active)
        {
            "monitor the call first, and answer your phone"
        } else if entry.parties.monitors.iter().any(is_rival) {
            "another supervisor is taking the call over"
        } else if items.any(|item| item.ticket.call.is_some() && item.state.is_in_progress()) {
            "finish your call first"
        } else {
            return Ok(());
        };
        Err(Error::Conflict(conflict))
    }

    /// Keeps the order for a node that resumes the call from before it, and tells the agent.
    pub(super) fn note_take_over(&mut self, client: &Client, id: &str, order: Order) {
        self.change_ticket(id, |router, entry| {
            entry.last_order = Some((order, router.clock.now));
            let mut monitors = entry.parties.monitors.iter_mut();
            if let Some(own) = monitors.find(|one| one.supervisor == *client.name) {
                own.mode = MonitorMode::TakeOver;
            }
        });
    }
}
