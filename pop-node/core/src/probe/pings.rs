//! OPTIONS to trunks outside of calls (RFC 3261 §11), for `health` and for test calls.
//!
//! A ping has as long as an INVITE has for its first response. Then its transaction is dropped, so
//! a dead address gets three packets and not eleven.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use pop_sip::sip::{
    CSeq, ClientTx, Event, Flow, HeaderName, Method, NameAddr, Request, Status, Transport, Uri,
};
use proto::id::TrunkId;
use proto::profile::failover::first_response_time;
use proto::time::Instant;

use super::Prober;
use crate::call::{SDP, failover};
use crate::health::{Fault, Sign};
use crate::resources::{CallKey, Notice, ResolveError, Resolved, Resources};

/// Maximum number of pings in flight, including their DNS lookups: calls need transactions too.
const PINGS_MAX: usize = 4_096;

#[derive(Debug)]
struct Ping {
    trunk: TrunkId,
    address: SocketAddr,
    sent: Instant,
    deadline: Instant,
    /// The test call that waits for the result.
    test: Option<CallKey>,
}

#[derive(Debug, Default)]
pub(crate) struct Pings {
    sent: BTreeMap<ClientTx, Ping>,
    deadlines: BTreeSet<(Instant, ClientTx)>,
    /// The number of pings waiting on each address, which may be listed by no trunk.
    awaited: BTreeMap<IpAddr, u32>,
    queries: BTreeMap<u64, TrunkId>,
}

impl Pings {
    pub(crate) fn awaits(&self, ip: IpAddr) -> bool {
        self.awaited.contains_key(&ip.to_canonical())
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.sent.len()
    }

    fn add(&mut self, tx: ClientTx, ping: Ping) {
        self.deadlines.insert((ping.deadline, tx));
        *self.awaited.entry(ping.address.ip().to_canonical()).or_default() += 1;
        self.sent.insert(tx, ping);
    }

    fn remove(&mut self, tx: ClientTx) -> Option<Ping> {
        let ping = self.sent.remove(&tx)?;
        self.deadlines.remove(&(ping.deadline, tx));
        let ip = ping.address.ip().to_canonical();
        if let Some(count) = self.awaited.remove(&ip).filter(|count| *count > 1) {
            self.awaited.insert(ip, count - 1);
        }
        Some(ping)
    }
}

impl Prober<'_> {
    /// Follows a trunk that was added, changed or deleted.
    pub(crate) fn watch_trunk(&mut self, id: &TrunkId, now: Instant) {
        let Resources { view, health, config, .. } = &mut *self.resources;
        let ours = view.trunk(id).filter(|trunk| {
            !trunk.host.is_empty() && trunk.pop_ids.iter().any(|pop| pop == config.id.as_str())
        });
        health.follow(id, ours, now);
    }

    pub(crate) fn notice_health(&mut self, now: Instant) {
        while let Some(change) = self.resources.health.poll_change() {
            if change.fault.is_some() {
                self.registrations.refresh_early(&change.trunk, change.address, now);
            }
            self.resources.notice(Notice::Health(change));
        }
    }

    /// Ends the pings whose time is over, and begins the rounds that are due.
    pub(crate) fn ping_due(&mut self, now: Instant) {
        while let Some((at, tx)) = self.pings.deadlines.first().copied()
            && at <= now
        {
            self.end_ping(tx, Err(Fault::Silent), now);
        }
        while let Some(trunk) = self.resources.health.poll_round(now) {
            // Some peers send calls to whoever pings them.
            if self.resources.closed().is_none() {
                self.begin_round(trunk, now);
            }
        }
    }

    fn begin_round(&mut self, id: TrunkId, now: Instant) {
        let Some(trunk) = self.resources.view.trunk(&id) else { return };
        let transport = Transport::of(trunk);
        let port = u16::try_from(trunk.port).unwrap_or(0);
        if let Ok(ip) = trunk.host.parse() {
            let port = if port == 0 { transport.default_port() } else { port };
            self.ping_found(&id, vec![SocketAddr::new(ip, port)], now);
        } else if self.pings.queries.len() < PINGS_MAX {
            let host = trunk.host.clone();
            let query = self.resources.look_up(host, port, transport);
            self.pings.queries.insert(query, id);
        } else {
            self.resources.counters.pings_skipped += 1;
        }
    }

    /// Takes the answer to a query that is no call's.
    pub(crate) fn ping_resolved(&mut self, query: u64, result: Resolved, now: Instant) {
        if let Some(trunk) = self.pings.queries.remove(&query) {
            let found = match result {
                // A resolver that is busy or away says nothing of the addresses that we know.
                Err(ResolveError::Timeout) => self
                    .resources
                    .health
                    .report(&trunk, now)
                    .addresses
                    .iter()
                    .map(|(at, _)| *at)
                    .collect(),
                result => result.unwrap_or_default(),
            };
            self.ping_found(&trunk, found, now);
        }
    }

    fn ping_found(&mut self, trunk: &TrunkId, mut found: Vec<SocketAddr>, now: Instant) {
        let Some(transport) = self.resources.view.trunk(trunk).map(Transport::of) else { return };
        found.retain(|remote| self.resources.local_sip(transport, remote.ip()).is_some());
        for address in self.resources.health.choose_pinged(trunk, &found) {
            if self.ping(trunk, address, None, now).is_none() {
                self.resources.counters.pings_skipped += 1;
            }
        }
    }

    /// Sends one; `None` if there is no room or no socket for it.
    pub(crate) fn ping(
        &mut self,
        id: &TrunkId,
        address: SocketAddr,
        test: Option<CallKey>,
        now: Instant,
    ) -> Option<()> {
        let resources = &mut *self.resources;
        let trunk = resources.view.trunk(id).filter(|_| self.pings.in_flight() < PINGS_MAX)?;
        let timeout = first_response_time(failover::options(Some(trunk)));
        let deadline = now + timeout.unwrap_or(resources.config.timing.first_response);
        let port = u16::try_from(trunk.port).ok().filter(|port| *port != 0);
        let to = match trunk.host.parse::<IpAddr>() {
            Ok(_) => Uri::sip(None, address),
            Err(_) => Uri::sip_host(None, &trunk.host, port),
        };
        let flow = resources.flow_to(id, Transport::of(trunk), address)?;
        let request = options(to, &flow, resources);
        let tx = resources.endpoint.request(request, flow, now).ok()?;
        resources.counters.pings_sent += 1;
        self.pings.add(tx, Ping { trunk: id.clone(), address, sent: now, deadline, test });
        Some(())
    }

    /// Returns whether the event was the outcome of a ping.
    pub(crate) fn take_ping_event(&mut self, event: &Event, now: Instant) -> bool {
        match event {
            Event::Response { tx, response } if response.is_final() => {
                // Whoever refuses OPTIONS is there all the same.
                let status =
                    Some(response.status).filter(|status| *status != Status::SERVICE_UNAVAILABLE);
                self.end_ping(*tx, status.ok_or(Fault::Unavailable), now)
            }
            Event::ClientFailed { tx, reason } => self.end_ping(*tx, Err((*reason).into()), now),
            _ => false,
        }
    }

    fn end_ping(&mut self, tx: ClientTx, outcome: Result<Status, Fault>, now: Instant) -> bool {
        let Some(Ping { trunk, address, sent, test, .. }) = self.pings.remove(tx) else {
            return false;
        };
        self.resources.endpoint.forget(tx);
        if let Some(test) = test {
            self.tests.note_ping(test, address, outcome);
        } else {
            let sign = outcome
                .map_or_else(|fault| Sign::PingFailed { fault, sent }, |_| Sign::PingAnswered);
            self.resources.health.note(&trunk, address, sign, now);
        }
        true
    }
}

fn options(to: Uri, flow: &Flow, resources: &mut Resources) -> Request {
    let mut request = Request::new(Method::Options, to.clone().with_transport(flow.transport));
    let from =
        NameAddr::new(resources.own_uri(None, flow)).with_tag(resources.endpoint.new_token());
    let headers = &mut request.headers;
    headers.push(HeaderName::From, &from);
    headers.push(HeaderName::To, &NameAddr::new(to));
    headers.push(HeaderName::CallId, resources.endpoint.new_token());
    headers.push(HeaderName::CSeq, &CSeq { number: 1, method: Method::Options });
    headers.push(HeaderName::Contact, &resources.contact(flow));
    headers.push(HeaderName::Accept, SDP);
    resources.apply_scheme(&mut request, flow);
    request
}
