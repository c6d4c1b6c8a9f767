//! The sockets of phones. Anybody may send to them, so they have a queue and connections of their own: no
//! flood here takes the room of carriers.

use std::collections::VecDeque;

use bytes::Bytes;
use pop_sip::sip::{Flow, Transport};
use proto::time::{Duration, Instant};
use tokio::sync::mpsc;

use super::{Signaling, SipEvent, Tcp, Udp};
use crate::config::Config;
use crate::drops::{Drops, Reason};
use crate::run::{EVENTS_MAX, RunError};
use crate::sip_tls::Progress;
use crate::sockets::{self, SipSocket};

/// A connection is closed after this, unless its host has registered or is in a call. A WebSocket must also
/// have logged in itself, because the proxy limits those of an address and cannot tell which have.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

pub struct PhoneSockets {
    pub(super) udp: Udp,
    pub(super) tcp: Tcp,
    pub(super) events: mpsc::Receiver<SipEvent>,
    /// Each connection is looked at again at its time, and forgotten then if it has ended.
    trials: VecDeque<(Instant, Flow)>,
}

impl PhoneSockets {
    /// A POP with a partner opens them when it becomes active.
    pub fn start(
        Config { phones: config, partner, .. }: &Config,
        drops: &Drops,
    ) -> Result<Self, RunError> {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let mut udp = Udp::start(Vec::new(), &sender, drops.clone())?;
        let mut tcp = Tcp::start(Vec::new(), config.max_connections, sender, drops.clone())?
            .for_phones(config.behind_proxy);
        for listen in config.listen.iter().filter(|_| partner.is_none()) {
            match sockets::phones(*listen)? {
                SipSocket::Udp(socket) => udp.open(socket)?,
                SipSocket::Tcp(listener) => tcp.listen(listen.transport, listener)?,
            }
        }
        Ok(Self { udp, tcp, events, trials: VecDeque::new() })
    }

    /// A phone is never dialled.
    pub(super) fn send(&mut self, flow: Flow, bytes: Bytes) -> bool {
        match flow.transport {
            Transport::Udp => self.udp.send(flow, &bytes),
            Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => {
                self.tcp.has(&flow) && self.tcp.send(flow, bytes)
            }
        }
    }
}

impl Signaling {
    pub(super) fn phone(&mut self, event: SipEvent, now: Instant) {
        self.follow_logins();
        let outputs = &mut self.outputs;
        match event {
            SipEvent::Message { flow, bytes } => {
                if outputs.phones.tcp.admit_message(flow) {
                    self.take_message(flow, &bytes, now);
                }
            }
            SipEvent::Accepted { flow, socket } => {
                let handshake = flow.transport.is_encrypted().then(|| outputs.tls.answer_phone());
                let taken = outputs.phones.tcp.accept(flow, socket, handshake);
                outputs.phones.trials.extend(taken.map(|flow| (now + REGISTRATION_TIMEOUT, flow)));
            }
            SipEvent::Tls { flow, progress: Progress::Done(_) } => {
                outputs.phones.tcp.mark_secured(flow)
            }
            SipEvent::Tls { flow, progress: Progress::Failed(why) } => {
                outputs.drops.count(Reason::TlsHandshakeFailed);
                outputs.tls.log_failure(&flow, &why, now);
            }
            SipEvent::Tls { .. } => {}
            SipEvent::Closed { flow } => {
                outputs.phones.tcp.forget(flow);
                self.pop.handle_transport_error(flow, now);
            }
        }
    }

    fn follow_logins(&mut self) {
        while let Some(connection) = self.pop.poll_logged_in() {
            self.outputs.phones.tcp.mark_logged_in(connection);
        }
    }

    pub(super) fn close_unregistered(&mut self, now: Instant) {
        self.follow_logins();
        let PhoneSockets { tcp, trials, .. } = &mut self.outputs.phones;
        while let Some((_, flow)) = trials.pop_front_if(|(at, _)| *at <= now) {
            if !tcp.has(&flow) {
                continue;
            }
            let is_overdue = flow.transport.is_websocket() && tcp.awaits_login(&flow);
            if !is_overdue && self.pop.knows_phone(flow.remote.ip(), now) {
                trials.push_back((now + REGISTRATION_TIMEOUT, flow));
            } else {
                self.outputs.drops.count(Reason::TcpIdle);
                tcp.forget(flow);
            }
        }
    }
}
