//! The messages with which another POP ends the legs of a lost one that have no checkpoint: a 503 for a caller, a
//! CANCEL for a callee that rings, and a BYE for one that is screened.
//!
//! The POP of the other half gets them on the call's stream, and standbys through `takeover/unguarded.rs`.
//!
//! They come from a POP that may be compromised. So nothing else is sent, and a connection is opened, or a BYE sent,
//! only to an address of a trunk or a registered phone.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use pop_sip::sip::{
    ClientTx, Flow, HeaderName, Message, Method, Request, Response, ServerTx, Status, Transport,
    Via, parse,
};
use prost::Message as _;
use proto::call::{CallProgress, CallSetup, PreparedSip};
use proto::id::{Epoch, PopId, TrunkId};
use proto::time::{Duration, Instant, earlier};

use super::{Link, Refusal, Resources, is_lost};

pub(crate) const PREPARED_BYTES_MAX: usize = 4_096;
/// Maximum number of INVITEs of one attempt that can be cancelled.
const CANCELS_MAX: usize = 16;
/// A callee that rings has this long to confirm a CANCEL, which is sent twice meanwhile.
pub(crate) const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);
/// A POP that is not fenced this long after its link broke is alive, and answers its callers itself.
pub(crate) const FENCING_TIMEOUT: Duration = Duration::from_secs(10);
/// The ACK goes to the lost POP, so over UDP a 503 is simply sent this often.
const REFUSAL_SENDS: u8 = 3;
const REFUSAL_INTERVAL: Duration = Duration::from_millis(500);

fn write(message: &[u8], flow: Flow) -> Option<PreparedSip> {
    let remote = match flow.transport {
        Transport::Udp => flow.remote.to_string(),
        other => format!("{}/{}", other.as_param(), flow.remote),
    };
    let prepared = PreparedSip { message: message.to_vec(), remote, ..PreparedSip::default() };
    Some(prepared).filter(is_bounded)
}

fn is_bounded(prepared: &PreparedSip) -> bool {
    prepared.encoded_len() <= PREPARED_BYTES_MAX
}

fn read_remote(prepared: &PreparedSip) -> Option<(Transport, SocketAddr)> {
    let (transport, remote) = prepared.remote.split_once('/').unwrap_or(("udp", &prepared.remote));
    let remote: SocketAddr = remote.parse().ok()?;
    let is_host = !remote.ip().is_multicast() && !remote.ip().is_unspecified();
    (is_host && remote.port() != 0).then_some((Transport::parse(transport)?, remote))
}

fn read_message(prepared: &PreparedSip) -> Option<Message> {
    let message = parse(&Bytes::copy_from_slice(&prepared.message), Transport::Udp).ok()?;
    let is_allowed = match &message {
        Message::Request(request) => matches!(request.method, Method::Cancel | Method::Bye),
        Message::Response(response) => response.status == Status::SERVICE_UNAVAILABLE,
    };
    (is_allowed && is_bounded(prepared)).then_some(message)
}

pub(crate) fn prepare_bye(mut bye: Request, flow: Flow) -> Option<PreparedSip> {
    // It would not parse without one. The POP that sends it puts its own in its place.
    bye.headers.push_front(HeaderName::Via, &Via::ours(&flow, "z9hG4bK".into()));
    write(&bye.serialize(), flow)
}

/// With 481 the INVITE is over already, as when its POP lives and has cancelled it too.
pub(crate) fn confirms_cancel(response: &Response) -> bool {
    response.is_success() || response.status == Status::CALL_DOES_NOT_EXIST
}

/// The CANCELs for the INVITEs that another POP has sent for one attempt.
#[derive(Debug, Default)]
pub(crate) struct Cancels {
    /// Each with whether its callee has sent a 18x.
    prepared: Vec<(PreparedSip, bool)>,
    /// A callee rings that cannot be cancelled from here.
    is_incomplete: bool,
}

impl Cancels {
    pub(crate) fn note(&mut self, progress: &CallProgress) {
        let rings = progress.status >= u32::from(Status::RINGING);
        let cancel = progress.cancel.as_deref().filter(|it| is_bounded(it));
        let has_room = self.prepared.len() < CANCELS_MAX;
        match (self.prepared.iter_mut().find(|(known, _)| Some(known) == cancel), cancel) {
            (Some((_, has_rung)), _) => *has_rung |= rings,
            (None, Some(cancel)) if has_room => self.prepared.push((cancel.clone(), rings)),
            (None, _) => self.is_incomplete |= rings,
        }
    }

    /// Sends them all. Returns the transactions for the callees that ring, or `None` if one has none.
    pub(crate) fn send(
        self,
        trunk: &TrunkId,
        resources: &mut Resources,
        now: Instant,
    ) -> Option<Vec<ClientTx>> {
        let mut ringing = Vec::new();
        for (cancel, has_rung) in self.prepared {
            let cancel = PreparedSip { trunk_id: trunk.to_string(), ..cancel };
            let tx = match resources.read_prepared(&cancel) {
                Some((Message::Request(cancel), flow)) => resources.send_cancel(cancel, flow, now),
                _ => None,
            };
            ringing.extend(has_rung.then_some(tx));
        }
        ringing.into_iter().collect::<Option<_>>().filter(|_| !self.is_incomplete)
    }
}

/// The 503 for a caller, and the process that has its INVITE.
#[derive(Debug)]
pub(crate) struct CallerRefusal {
    inbound: (PopId, Epoch),
    prepared: PreparedSip,
}

impl CallerRefusal {
    pub(crate) fn of(setup: &CallSetup, back: &Link) -> Option<Box<Self>> {
        let prepared = setup.caller_refusal.clone()?;
        let inbound = (back.peer()?.clone(), Epoch(setup.epoch));
        is_bounded(&prepared).then(|| Box::new(Self { inbound, prepared }))
    }
}

#[derive(Debug, Default)]
pub(crate) struct PendingMessages {
    /// The 503s of calls that have lost their link to the inbound POP; at most `max_calls` for each POP. They
    /// wait for its fencing until the given time.
    waiting: BTreeMap<(PopId, Epoch), (Instant, Vec<PreparedSip>)>,
    /// What was held for POPs that are lost now, by when it is sent. Each has the number of its earlier sends.
    due: BTreeMap<Instant, Vec<(PreparedSip, u8)>>,
}

impl PendingMessages {
    pub(crate) fn send_at(&mut self, at: Instant, messages: Vec<PreparedSip>) {
        self.due.entry(at).or_default().extend(messages.into_iter().map(|message| (message, 0)));
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let waiting = self.waiting.values().map(|(until, _)| *until).min();
        earlier(waiting, self.due.keys().next().copied())
    }
}

impl Resources {
    pub(crate) fn prepare_cancel(&self, invite: ClientTx) -> Option<PreparedSip> {
        let (cancel, flow) = self.endpoint.prepare_cancel(invite)?;
        write(&cancel.serialize(), flow)
    }

    pub(crate) fn prepare_refusal(&self, tx: ServerTx, response: &Response) -> Option<PreparedSip> {
        write(&response.serialize(), self.endpoint.reply_flow(tx)?)
    }

    fn read_prepared(&mut self, prepared: &PreparedSip) -> Option<(Message, Flow)> {
        let Some((message, (transport, remote))) =
            read_message(prepared).zip(read_remote(prepared))
        else {
            self.counters.refuse(Refusal::BadPeerMessage);
            return None;
        };
        let registered = prepared.phone.as_ref().and_then(|it| self.flow_to_device(it, transport));
        if let Some(flow) = registered {
            return Some((message, flow));
        }
        let is_bye = matches!(&message, Message::Request(request) if request.method == Method::Bye);
        let is_allowed = transport == Transport::Udp && !is_bye
            || self.view.acl().knows(remote.ip())
            || self.registrars.trunks_at(remote.ip()).is_some();
        let flow = self.find_direct_flow(prepared, transport, remote).filter(|_| is_allowed);
        match (flow, &prepared.phone) {
            (Some(_), _) => {}
            (None, Some(_)) => self.counters.phone_messages_lost += 1,
            (None, None) => self.counters.refuse(Refusal::NotAllowed),
        }
        Some((message, flow?))
    }

    fn find_direct_flow(
        &self,
        prepared: &PreparedSip,
        transport: Transport,
        remote: SocketAddr,
    ) -> Option<Flow> {
        let Ok(trunk) = TrunkId::new(&prepared.trunk_id) else {
            let local = self.local_sip(Transport::Udp, remote.ip())?;
            return (transport == Transport::Udp).then(|| Flow::udp(local, remote));
        };
        if self.account(&trunk).is_none() {
            return self.flow_to(&trunk, transport, remote);
        }
        // If the NAT of a phone admits this POP at all, it admits the port where phones register.
        let flow = self.direct_phone_flow(remote);
        flow.or_else(|| self.flow_to(&trunk, transport, remote))
            .filter(|_| transport == Transport::Udp)
    }

    fn send_cancel(&mut self, cancel: Request, flow: Flow, now: Instant) -> Option<ClientTx> {
        // The response may come from an address that no trunk lists.
        self.peers.add(flow.remote.ip());
        self.peers.release(flow.remote.ip(), now);
        self.endpoint.send_prepared_cancel(cancel, flow, now)
    }

    /// Has a caller refused as soon as its POP is fenced. Until then that POP may try another candidate.
    pub(crate) fn refuse_when_fenced(&mut self, refusal: CallerRefusal, now: Instant) {
        let (until, refusals) = self.prepared.waiting.entry(refusal.inbound).or_default();
        *until = now + FENCING_TIMEOUT;
        if refusals.len() < self.config.limits.max_calls {
            refusals.push(refusal.prepared);
        } else {
            self.counters.refuse(Refusal::Overload);
        }
    }

    /// Sends the 503s and CANCELs that are due, and returns the BYEs.
    pub(crate) fn send_prepared(&mut self, now: Instant) -> Vec<(Request, Flow, TrunkId)> {
        let mut fenced = Vec::new();
        self.prepared.waiting.retain(|(pop, epoch), (until, refusals)| {
            if is_lost(&self.view, pop, *epoch) {
                fenced.append(refusals);
            }
            !refusals.is_empty() && now < *until
        });
        if !fenced.is_empty() {
            self.prepared.send_at(now, fenced);
        }
        let mut byes = Vec::new();
        while let Some(due) = self.prepared.due.first_entry().filter(|due| *due.key() <= now) {
            for (prepared, sends) in due.remove() {
                match self.read_prepared(&prepared) {
                    Some((Message::Response(refusal), flow)) => {
                        self.send_sip(flow, refusal.serialize());
                        if !flow.transport.is_reliable() && sends + 1 < REFUSAL_SENDS {
                            let next = self.prepared.due.entry(now + REFUSAL_INTERVAL);
                            next.or_default().push((prepared, sends + 1));
                        }
                    }
                    Some((Message::Request(mut bye), flow)) if bye.method == Method::Bye => {
                        bye.headers.remove(&HeaderName::Via);
                        let trunk = TrunkId::new(&prepared.trunk_id).ok();
                        byes.extend(trunk.map(|trunk| (bye, flow, trunk)));
                    }
                    Some((Message::Request(cancel), flow)) => {
                        self.send_cancel(cancel, flow, now);
                    }
                    None => {}
                }
            }
        }
        byes
    }
}
