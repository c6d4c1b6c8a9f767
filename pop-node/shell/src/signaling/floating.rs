//! Opens and closes the SIP and phone sockets of a POP that shares them with a partner.

use pop_core::pop::AddressCommand;
use proto::time::{Duration, Instant};

use super::{Signaling, Tcp, Udp};
use crate::config::{Config, SipListen};
use crate::sockets::{self, SipSocket};

/// A partner on the same host closes its sockets within moments.
const FIRST_RETRY: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_secs(1);

pub struct FloatingSockets {
    sip: Vec<SipListen>,
    phones: Vec<SipListen>,
    opening: Option<Opening>,
}

struct Opening {
    since: Instant,
    retry_at: Instant,
    is_logged: bool,
}

impl FloatingSockets {
    pub fn new(config: &Config) -> Self {
        Self { sip: config.sip.clone(), phones: config.phones.listen.clone(), opening: None }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.opening.as_ref().map(|opening| opening.retry_at)
    }
}

fn bind_all(addresses: &[SipListen]) -> Result<Vec<(SipListen, SipSocket)>, sockets::BindError> {
    addresses.iter().map(|listen| Ok((*listen, sockets::floating(*listen)?))).collect()
}

fn serve(bound: Vec<(SipListen, SipSocket)>, udp: &mut Udp, tcp: &mut Tcp) -> std::io::Result<()> {
    bound.into_iter().try_for_each(|(listen, socket)| match socket {
        SipSocket::Udp(socket) => udp.open(socket),
        SipSocket::Tcp(listener) => tcp.listen(listen.transport, listener),
    })
}

impl Signaling {
    pub(super) fn move_address(&mut self, command: AddressCommand) {
        let now = self.clock.now();
        match command {
            AddressCommand::Open => {
                self.outputs.floating.opening =
                    Some(Opening { since: now, retry_at: now, is_logged: false });
                self.open_floating(now);
            }
            AddressCommand::Close => {
                tracing::info!("this POP is now the standby of its pair");
                self.outputs.floating.opening = None;
                self.close_floating();
            }
            AddressCommand::Yield => {
                tracing::info!("moving the floating address and its calls to the partner");
                self.outputs.control.yield_epoch();
            }
        }
    }

    /// Opens all sockets or none, if an attempt is due.
    pub(super) fn open_floating(&mut self, now: Instant) {
        let due = self.outputs.floating.opening.take_if(|opening| opening.retry_at <= now);
        let Some(mut opening) = due else { return };
        let Err(error) = self.listen_floating() else {
            tracing::info!("this POP is now the active one of its pair");
            return self.pop.handle_address_open(now);
        };
        self.close_floating();
        let waited = now.since(opening.since);
        if waited >= RETRY_MAX && !std::mem::replace(&mut opening.is_logged, true) {
            tracing::error!("cannot become the active POP of the pair: {error:#}");
        }
        opening.retry_at = now + (waited / 10).clamp(FIRST_RETRY, RETRY_MAX);
        self.outputs.floating.opening = Some(opening);
    }

    fn listen_floating(&mut self) -> anyhow::Result<()> {
        let outputs = &mut self.outputs;
        let sip = bind_all(&outputs.floating.sip)?;
        let phones = bind_all(&outputs.floating.phones);
        let phones = phones.map_err(|error| sockets::BindError { table: "phones", ..error })?;
        serve(sip, &mut outputs.udp, &mut outputs.tcp)?;
        Ok(serve(phones, &mut outputs.phones.udp, &mut outputs.phones.tcp)?)
    }

    fn close_floating(&mut self) {
        let outputs = &mut self.outputs;
        outputs.udp.close_all();
        outputs.tcp.close_all();
        outputs.phones.udp.close_all();
        outputs.phones.tcp.close_all();
    }
}
