//! A request that is too large for one packet tries TCP first (RFC 3261 §18.1.1), because many
//! routers drop fragments.
//!
//! Many peers take no TCP, and their firewalls do not say so. After an error, or T1 without a response,
//! the request goes by UDP. It keeps its branch, so a peer that gets both sees a retransmission.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use proto::time::{Duration, Instant};

use super::{Client, ClientTx, Endpoint};
use crate::sip::{Flow, HeaderName, Request, Text, Transport, TrunkTag};

const UDP_BYTES_MAX: usize = 1_300;
/// A request line and Content-Length have fewer bytes than this.
const FRAME_BYTES: usize = 200;
/// For so long a peer that took no TCP is not tried again, so that its other calls lose no time.
const MEMORY: Duration = Duration::from_secs(600);
const REMEMBERED_MAX: usize = 4_096;

/// The peers for which TCP is tried, and the requests in flight there.
#[derive(Debug, Default)]
pub struct LargeRequests {
    /// We listen for TCP here, and only these addresses may stand in such a Via.
    pub listeners: Vec<SocketAddr>,
    pub udp_only: BTreeSet<TrunkTag>,
    without_tcp: BTreeMap<SocketAddr, Instant>,
    /// All wait equally long, so the first one is due first.
    pub(super) waiting: BTreeMap<ClientTx, Fallback>,
}

/// A request as it would be sent by UDP.
#[derive(Debug)]
pub(super) struct Fallback {
    request: Request,
    flow: Flow,
    at: Instant,
}

impl LargeRequests {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.waiting.values().next().map(|fallback| fallback.at)
    }
}

fn is_large(request: &Request) -> bool {
    let headers = request.headers.iter().map(|h| h.name.as_str().len() + h.value.len() + 4);
    // Most requests are far from the limit, and need not be written out to see that.
    headers.sum::<usize>() + request.body.len() + FRAME_BYTES > UDP_BYTES_MAX
        && request.serialize().len() > UDP_BYTES_MAX
}

impl Endpoint {
    /// Moves a request to TCP if it should try that, and returns what is sent should that fail.
    pub(super) fn move_to_tcp(
        &self,
        request: &mut Request,
        flow: &mut Flow,
        now: Instant,
    ) -> Option<Fallback> {
        let large = &self.large;
        let moves = flow.transport == Transport::Udp
            && large.listeners.contains(&flow.local)
            && !large.udp_only.contains(&flow.trunk)
            && large.without_tcp.get(&flow.remote).is_none_or(|until| *until <= now)
            && is_large(request);
        if !moves {
            return None;
        }
        let mut via = request.headers.via()?;
        let fallback =
            Fallback { request: request.clone(), flow: *flow, at: now + self.out.values.t1 };
        flow.transport = Transport::Tcp;
        via.transport = Text::from_static(Transport::Tcp.as_via());
        request.headers.replace_first(HeaderName::Via, &via);
        Some(fallback)
    }

    /// Sends by UDP what waited for this connection.
    pub(super) fn fall_back_from(&mut self, failed: &Flow, now: Instant) {
        let is_hit = |udp: Flow| Flow { transport: Transport::Tcp, ..udp }.is_hit_by(failed);
        let hit = self.large.waiting.extract_if(.., |_, fallback| is_hit(fallback.flow));
        for (tx, fallback) in hit.collect::<Vec<_>>() {
            self.fall_back(tx, fallback, now);
        }
    }

    /// Sends by UDP what has waited long enough.
    pub(super) fn fall_back_when_due(&mut self, now: Instant) {
        while self.large.poll_timeout().is_some_and(|at| at <= now)
            && let Some((tx, fallback)) = self.large.waiting.pop_first()
        {
            self.fall_back(tx, fallback, now);
        }
    }

    fn fall_back(&mut self, tx: ClientTx, Fallback { request, flow, .. }: Fallback, now: Instant) {
        let known = &mut self.large.without_tcp;
        known.retain(|_, until| *until > now);
        if known.len() < REMEMBERED_MAX {
            known.insert(flow.remote, now + MEMORY);
        }
        let Some(entry) = self.clients.get_mut(&tx) else { return };
        let ctx = &mut self.out.context(now);
        match &mut entry.machine {
            Client::Invite(invite) => invite.resend_by_udp(request, flow, ctx),
            Client::Other(other) => other.resend_by_udp(request.serialize(), flow, ctx),
        }
        self.settle_client(tx);
    }
}
