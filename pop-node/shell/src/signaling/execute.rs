//! Executing the commands of the call machine, in their order.

use std::net::SocketAddr;

use pop_core::call::Cdr;
use pop_core::pop::{CallStream, InheritedAddresses, PopCommand, StreamEvent};
use pop_media::media::Lane;
use pop_sip::sip::Transport;

use super::{COMMANDS_PER_TURN, Signaling};
use crate::config::SipListen;
use crate::drops::Reason;
use crate::resolve::{Query, Resolver};
use crate::sockets::SipSocket;
use crate::{media, sockets};

impl Signaling {
    /// Executes commands until there is none left, the turn's budget is used, or the media thread is behind.
    pub(super) fn execute(&mut self) {
        self.more = false;
        while let Some(order) = self.held.pop_front() {
            if let Err(media::Busy(order)) = self.outputs.media.order(order) {
                self.held.push_front(*order);
                return;
            }
        }
        let mut unwoken = None;
        self.more = (0..COMMANDS_PER_TURN).all(|_| {
            let command = self.held.is_empty().then(|| self.pop.poll_command()).flatten();
            if let Some(PopCommand::Media(command)) = &command {
                let lane = Lane::of(command.leg());
                let other = unwoken.replace(lane).filter(|other| *other != lane);
                other.inspect(|other| self.outputs.media.wake(*other));
            }
            command.map(|command| self.carry_out(command)).is_some()
        });
        unwoken.inspect(|lane| self.outputs.media.wake(*lane));
    }

    fn carry_out(&mut self, command: PopCommand) {
        if let PopCommand::Notice(pop_core::pop::Notice::Fraud(alarm)) = &command {
            self.outputs.cdr.write_alarm(alarm, self.pop.id());
        }
        match command {
            PopCommand::SendSip { flow, bytes } => self.send_sip(flow, bytes),
            PopCommand::OpenStream { stream } => self.open_stream(stream),
            PopCommand::SendCall { stream, message } => {
                let taken = self.streams.get(&stream).is_some_and(|outbox| outbox.send(message));
                if !taken {
                    self.fail_stream(stream);
                }
            }
            PopCommand::CloseStream { stream } => {
                // The stream finishes after what was sent.
                self.streams.remove(&stream);
            }
            PopCommand::Media(command) => {
                let refused = self.outputs.media.enqueue(command).err();
                self.held.extend(refused.map(|media::Busy(order)| *order));
            }
            PopCommand::Resolve { query, host, port, transport } => {
                self.resolve(Query { number: query, host, port, transport });
            }
            PopCommand::LookUpCaller(lookup) => self.outputs.callers.clone().look_up(lookup),
            PopCommand::Cdr(cdr) => self.write_record(&cdr, false),
            PopCommand::ProvisionalCdr(cdr) => self.write_record(&cdr, true),
            PopCommand::SettleCdr { call, settlement } => self.outputs.cdr.settle(call, settlement),
            PopCommand::InterimCdr(cdr) => self.outputs.cdr.write_interim(&cdr),
            PopCommand::CloseInterimCdr { call, ended } => {
                self.outputs.cdr.close_interim(call, ended)
            }
            PopCommand::PartialCdr(cdr) => self.outputs.cdr.write_partial(&cdr),
            PopCommand::Notice(notice) => super::notice::log(notice),
            PopCommand::FloatingAddress(command) => self.move_address(command),
            PopCommand::Inherit(heritage) => self.inherit(&heritage),
            PopCommand::Disinherit(heritage) => {
                tracing::info!(pop = %heritage.pop, "the POP is back: releasing its addresses");
                self.close(&heritage.sip);
            }
        }
    }

    fn write_record(&mut self, cdr: &Cdr, is_provisional: bool) {
        if let Some(copy) = self.outputs.cdr.write(cdr, is_provisional) {
            self.outputs.copies.send(copy);
        }
    }

    /// Listens at the addresses of a lost POP, at all of them or none.
    fn inherit(&mut self, heritage: &InheritedAddresses) {
        let pop = &heritage.pop;
        let mut opened = Vec::new();
        let all = heritage.sip.iter().try_for_each(|&(transport, address)| {
            let listens = match sockets::sip(SipListen { transport, address })? {
                SipSocket::Udp(socket) => self.outputs.udp.open(socket),
                SipSocket::Tcp(listener) => self.outputs.tcp.listen(transport, listener),
            };
            listens?;
            opened.push((transport, address));
            anyhow::Ok(())
        });
        match all {
            Ok(()) => tracing::info!(%pop, "the POP failed: took over its addresses"),
            Err(error) => {
                tracing::warn!(%pop, "the POP failed, but its addresses cannot be taken over: {error:#}");
                self.close(&opened);
                self.pop.handle_not_inherited(pop, self.clock.now());
            }
        }
    }

    fn close(&mut self, addresses: &[(Transport, SocketAddr)]) {
        for (transport, address) in addresses {
            match transport {
                Transport::Udp => self.outputs.udp.close(*address),
                Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => {
                    self.outputs.tcp.close(*address)
                }
            }
        }
    }

    /// Gives the media thread an order, or holds it until there is room. What is held is bounded
    /// by the links that come and go meanwhile: commands wait.
    pub(super) fn order(&mut self, order: media::Order) {
        if !self.held.is_empty() {
            self.held.push_back(order);
        } else if let Err(media::Busy(order)) = self.outputs.media.order(order) {
            self.held.push_back(*order);
        }
    }

    fn open_stream(&mut self, stream: CallStream) {
        if !self.links.contains_key(&stream.peer) {
            let now = self.clock.now();
            self.pop.handle_call_stream(stream, StreamEvent::Failed, now);
            return;
        }
        let outbox = self.outputs.links.open(stream.clone());
        self.streams.insert(stream, outbox);
    }

    /// The peer accepts no more data: notify the call, once.
    fn fail_stream(&mut self, stream: CallStream) {
        if self.streams.remove(&stream).is_some() {
            self.outputs.drops.count(Reason::CallStreamFull);
            let now = self.clock.now();
            self.pop.handle_call_stream(stream, StreamEvent::Failed, now);
        }
    }

    fn resolve(&mut self, query: Query) {
        let answer = Resolver::literal(&query).or_else(|| self.outputs.resolver.ask(query));
        if let Some(answer) = answer {
            self.pop.handle_resolved(answer.number, answer.result, self.clock.now());
        }
    }
}
