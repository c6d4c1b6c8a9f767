//! The clients' sockets: login, tokens, roles and replies.

use std::collections::BTreeMap;
use std::sync::Arc;

use pop_core::token::{Claims, Role, TokenError};
use serde_json::json;

use super::protocol::{self, Command, Error, Resume};
use super::tickets::Holder;
use super::{Clock, LinkId, Name, Output, Router};
use crate::centre::FromRouter;

const SOCKETS_MAX: usize = 10_000;
const SOCKETS_PER_SUBJECT_MAX: usize = 8;

// RFC 6455 §7.4.1 and the IANA registry.
const POLICY_VIOLATION: u16 = 1008;
const SERVICE_RESTART: u16 = 1012;
const TRY_AGAIN_LATER: u16 = 1013;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SocketId {
    pub(super) link: LinkId,
    pub(super) socket: u64,
}

/// A socket after its `hello`, with the rights of its own token.
#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(super) socket: SocketId,
    pub(super) name: Name,
    pub(super) role: Role,
    pub(super) claims: Arc<Claims>,
}

impl Client {
    pub(super) fn check_token(&self, clock: Clock) -> Result<(), Error> {
        let is_valid = clock.unix_ms / 1_000 < self.claims.exp;
        is_valid.then_some(()).ok_or(Error::Token(TokenError::Expired))
    }
}

#[derive(Debug, Default)]
pub(super) struct Sockets {
    clients: BTreeMap<SocketId, Client>,
    by_subject: BTreeMap<Name, Vec<SocketId>>,
}

impl Sockets {
    pub(super) fn get(&self, socket: SocketId) -> Option<&Client> {
        self.clients.get(&socket)
    }

    pub(super) fn of_link(&self, link: LinkId) -> Vec<SocketId> {
        let range = SocketId { link, socket: 0 }..=SocketId { link, socket: u64::MAX };
        self.clients.range(range).map(|(socket, _)| *socket).collect()
    }

    pub(super) fn of_agent(&self, name: &str) -> Vec<SocketId> {
        let sockets = self.by_subject.get(name).into_iter().flatten().copied();
        let is_agent = |socket: &SocketId| self.get(*socket).is_some_and(|c| c.role == Role::Agent);
        sockets.filter(is_agent).collect()
    }

    fn check_room(&self, name: &str) -> Result<(), Error> {
        if self.by_subject.get(name).is_some_and(|own| own.len() >= SOCKETS_PER_SUBJECT_MAX) {
            Err(Error::Limit("the sockets of one subject"))
        } else if self.clients.len() >= SOCKETS_MAX {
            Err(Error::Limit("sockets"))
        } else {
            Ok(())
        }
    }

    fn put(&mut self, client: Client) {
        let name = client.name.clone();
        let socket = client.socket;
        if self.clients.insert(socket, client).is_none() {
            self.by_subject.entry(name).or_default().push(socket);
        }
    }

    fn remove(&mut self, socket: SocketId) -> Option<Client> {
        let client = self.clients.remove(&socket)?;
        let own = self.by_subject.get_mut(&client.name)?;
        own.retain(|other| *other != socket);
        if own.is_empty() {
            self.by_subject.remove(&client.name);
        }
        Some(client)
    }
}

impl Router {
    pub(super) fn send_text(&mut self, to: SocketId, text: String) {
        let message = FromRouter::Socket { socket: to.socket, text };
        self.outputs.push_back(Output::Send(to.link, message));
    }

    pub(super) fn handle_text(&mut self, socket: SocketId, text: &str, claims: Option<Claims>) {
        let (id, command) = protocol::parse(text);
        let reply_index = self.outputs.len();
        let result =
            command.and_then(|command| match (self.sockets.get(socket).cloned(), command) {
                (Some(client), command) => self.run_command(&client, command, claims),
                (None, Command::Hello(resume)) => self.log_in(socket, claims, resume),
                (None, _) => Err(Error::NoHello),
            });
        let reply = match &result {
            Ok(()) => json!({"id": id, "type": "ok"}),
            Err(error) => {
                json!({"id": id, "type": "error", "code": error.code(), "message": error.to_string()})
            }
        };
        let reply = FromRouter::Socket { socket: socket.socket, text: reply.to_string() };
        self.outputs.insert(reply_index, Output::Send(socket.link, reply));
        let Err(error) = result else { return };
        self.count_refusal(error.code());
        if self.sockets.get(socket).is_none() {
            let is_limit = matches!(error, Error::Limit(_));
            let code = if is_limit { TRY_AGAIN_LATER } else { POLICY_VIOLATION };
            self.close_socket(socket, code, error.code());
        }
    }

    fn run_command(
        &mut self,
        client: &Client,
        command: Command,
        claims: Option<Claims>,
    ) -> Result<(), Error> {
        match (command, client.role) {
            (Command::Hello(_), _) => Err(Error::Conflict("this socket has said hello; use token")),
            (Command::Token, _) => self.renew_token(client, claims),
            (Command::Status { agent, status, reason }, Role::Agent | Role::Supervisor) => {
                self.set_status(client, agent.as_deref(), status, reason)
            }
            (Command::Item { ticket, action }, Role::Agent) => self.act(client, &ticket, action),
            (Command::Watch { queues, agents }, Role::Supervisor | Role::Service) => {
                self.watch(client, queues, agents)
            }
            (Command::Put(put), Role::Service) => self.put_service_ticket(client, *put),
            (Command::Remove { ticket, result }, Role::Service) => {
                self.remove_service_ticket(client, &ticket, result.as_deref())
            }
            _ => Err(Error::Forbidden("the token's role does not have this command")),
        }
    }

    /// Checks what the node, which has verified the signature, leaves to the router.
    fn check_claims(
        &self,
        socket: SocketId,
        claims: Option<Claims>,
    ) -> Result<(Client, Claims), Error> {
        let claims = claims.ok_or(Error::Token(TokenError::Malformed))?;
        if claims.aud != self.rules.centre.trunk {
            return Err(Error::Token(TokenError::Foreign));
        }
        let role = (claims.role)
            .ok_or(Error::Forbidden("the token needs the role agent, supervisor or service"))?;
        let name = claims.sub.as_str().into();
        let client = Client { socket, name, role, claims: Arc::new(claims.clone()) };
        client.check_token(self.clock)?;
        if role == Role::Agent && !self.roster.has_room_for(&claims) {
            return Err(Error::Limit("agents, skills or channels"));
        }
        Ok((client, claims))
    }

    fn log_in(
        &mut self,
        socket: SocketId,
        claims: Option<Claims>,
        resume: Option<Resume>,
    ) -> Result<(), Error> {
        let (client, claims) = self.check_claims(socket, claims)?;
        self.sockets.check_room(&client.name)?;
        if client.role == Role::Agent {
            let slot = self.roster.find_or_add(&client.name, self.clock.unix_ms);
            let connected = self.roster.get(slot).filter(|agent| agent.is_connected);
            let in_use = connected.and_then(|agent| agent.claims.as_ref());
            let is_older = in_use.is_some_and(|in_use| claims.exp < in_use.exp);
            if let Some(resume) = resume {
                self.resume(slot, resume);
            }
            if let Some(agent) = self.change_agent(slot) {
                agent.is_connected = true;
                agent.offline_at = None;
            }
            if !is_older {
                self.set_claims(claims);
            }
            self.settle_agents();
            self.send_agent(socket, slot);
        }
        self.sockets.put(client);
        Ok(())
    }

    fn renew_token(&mut self, old: &Client, claims: Option<Claims>) -> Result<(), Error> {
        let (client, claims) = self.check_claims(old.socket, claims)?;
        if client.name != old.name || client.role != old.role {
            return Err(Error::Forbidden("a new token must have the same sub and role"));
        }
        if client.role == Role::Agent {
            self.set_claims(claims);
        }
        self.sockets.put(client);
        Ok(())
    }

    fn set_claims(&mut self, mut claims: Claims) {
        let Some(slot) = self.roster.find(&claims.sub) else { return };
        // A second socket with an older token must not stop the offers early.
        let old = self.change_agent(slot).and_then(|agent| agent.claims.as_ref());
        claims.exp = claims.exp.max(old.map_or(0, |old| old.exp));
        self.roster.set_claims(slot, Some(claims));
        self.rules.set_skills(slot, self.roster.get(slot));
        self.request_matching();
    }

    fn close_socket(&mut self, socket: SocketId, code: u16, reason: &str) {
        let message =
            FromRouter::CloseSocket { socket: socket.socket, code, reason: reason.into() };
        self.outputs.push_back(Output::Send(socket.link, message));
        self.forget_socket(socket);
    }

    pub(super) fn close_all_sockets(&mut self) {
        for socket in self.sockets.clients.keys().copied().collect::<Vec<_>>() {
            self.close_socket(socket, SERVICE_RESTART, "trunk_changed");
        }
    }

    pub(super) fn forget_socket(&mut self, socket: SocketId) {
        let Some(client) = self.sockets.remove(socket) else { return };
        self.stop_watching(socket);
        if client.role == Role::Service {
            self.release_all(Holder::Service(socket));
        }
        if client.role == Role::Agent
            && self.sockets.of_agent(&client.name).is_empty()
            && let Some(slot) = self.roster.find(&client.name)
        {
            if let Some(agent) = self.change_agent(slot) {
                agent.is_connected = false;
            }
            self.start_offline_timer(slot);
        }
    }
}
