//! TLS towards carriers: our certificates, and what theirs must prove. The mesh's own is [`crate::tls`].
//!
//! A peer that we dial is checked in the handshake, against its trunk. A peer that dials us only proves there
//! that it has the key of its certificate, because its trunk is not known before its INVITE. That certificate
//! is then checked against each trunk of its address, and again when they change. There are deliberately no
//! revocation lists, no OCSP, and no resumed sessions, which would outlive a trunk's roots.

mod certificates;
mod handshake;
mod names;
mod policy;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

pub use certificates::{CertificateError, Certificates};
pub(crate) use handshake::{ClientAuth, Handshake, explain};
pub use handshake::{Progress, Session};
use policy::Policy;
use pop_core::pop::TlsPeer;
use pop_core::view::View;
use pop_sip::sip::{Flow, TrunkTag};
use proto::id::{Revision, TrunkId};
use proto::profile::{matching, tls};
use proto::time::{Duration, Instant};

/// The log has one line for each peer in this time, and lines for this many peers.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const LOGGED_MAX: usize = 100;

/// The TLS state of the signaling loop.
pub struct SipTls {
    certificates: Arc<Certificates>,
    policies: BTreeMap<TrunkTag, Arc<Policy>>,
    /// The policies of deleted trunks are dropped when there are so many in all.
    prune_at: usize,
    /// Peers are kept by the number of their connection.
    peers: BTreeMap<u64, Peer>,
    /// Peers are reviewed again after this revision. `None` stands for that of the view.
    pub(crate) trunks_changed_at: Option<Revision>,
    logged: BTreeSet<IpAddr>,
    logged_since: Instant,
}

struct Peer {
    session: Session,
    reviewed: Option<Revision>,
    /// Most changes leave a policy as it was, and many trunks of one carrier ask the same.
    verdicts: Vec<Verdict>,
}

#[derive(Clone)]
struct Verdict {
    policy: Arc<Policy>,
    outcome: Result<(), String>,
}

/// Who is at the other end of a connection, according to the current trunks.
pub(crate) struct Review {
    pub(crate) peer: TlsPeer,
    /// A trunk wants a certificate that the peer was not asked for when it connected.
    pub(crate) must_reconnect: bool,
}

impl SipTls {
    pub fn new(certificates: Arc<Certificates>) -> Self {
        let policies = BTreeMap::new();
        let peers = BTreeMap::new();
        let logged = BTreeSet::new();
        Self {
            certificates,
            policies,
            prune_at: 0,
            peers,
            trunks_changed_at: None,
            logged,
            logged_since: Instant::ZERO,
        }
    }

    /// Returns the handshake with a peer that connects.
    pub(crate) fn answer(&self, remote: IpAddr, view: &View) -> Handshake {
        let requests_client_cert = mutual_trunks(view, remote).next().is_some();
        Handshake::Server { certificates: self.certificates.clone(), requests_client_cert }
    }

    /// A phone shows a password or a token, and no certificate.
    pub(crate) fn answer_phone(&self) -> Handshake {
        Handshake::Server { certificates: self.certificates.clone(), requests_client_cert: false }
    }

    /// Returns the handshake with the peer of a flow, or `None` if no trunk says who that must be.
    pub(crate) fn dial(&mut self, flow: &Flow, view: &View) -> Option<Handshake> {
        let trunk = match flow.trunk {
            // This is a response whose connection is gone.
            TrunkTag::NONE => TrunkTag::of(view.acl().trunk(flow.remote.ip())?),
            trunk => trunk,
        };
        self.policy(trunk, view).map(Handshake::Client)
    }

    fn policy(&mut self, tag: TrunkTag, view: &View) -> Option<Arc<Policy>> {
        if let Some(trunk) = view.tagged(tag)
            && !self.policies.get(&tag).is_some_and(|policy| policy.is_of(trunk))
        {
            if self.policies.len() >= self.prune_at {
                // The calls of a deleted trunk go on for as long as its connections.
                self.policies
                    .retain(|tag, kept| view.tagged(*tag).is_some() || Arc::strong_count(kept) > 1);
                self.prune_at = 2 * self.policies.len();
            }
            self.policies.insert(tag, Arc::new(Policy::new(trunk, self.certificates.clone())));
        }
        self.policies.get(&tag).cloned()
    }

    /// A handshake is complete.
    pub(crate) fn enter(&mut self, flow: &Flow, session: Session) {
        self.peers.insert(flow.connection, Peer { session, reviewed: None, verdicts: Vec::new() });
    }

    pub(crate) fn forget(&mut self, flow: &Flow) {
        self.peers.remove(&flow.connection);
    }

    /// Judges the peer of a connection, unless that was done for these trunks.
    pub(crate) fn review(&mut self, flow: &Flow, view: &View, now: Instant) -> Option<Review> {
        let reviewed = self.trunks_changed_at.or(Some(view.revision()));
        if self.peers.get(&flow.connection)?.reviewed == reviewed {
            return None;
        }
        let Peer { session, verdicts: before, .. } = self.peers.remove(&flow.connection)?;
        let mut verdicts = Vec::<Verdict>::new();
        let mut certified = Vec::new();
        for id in mutual_trunks(view, flow.remote.ip()) {
            let Some(policy) = self.policy(TrunkTag::of(id), view) else { continue };
            let known = verdicts.iter().chain(&before).find(|known| known.policy == policy);
            let verdict = known.cloned().unwrap_or_else(|| Verdict {
                outcome: policy.verify_client(&session.chain, flow.remote.ip()),
                policy,
            });
            certified.extend(verdict.outcome.is_ok().then(|| id.clone()));
            verdicts.push(verdict);
        }
        if certified.is_empty()
            && let Some(Verdict { outcome: Err(why), .. }) = verdicts.first()
        {
            self.log_failure(flow, why, now);
        }
        let must_reconnect = !verdicts.is_empty() && !session.client_cert_requested;
        let peer = TlsPeer {
            server_name: session.server_name.clone(),
            is_tls13: session.is_tls13,
            certified,
        };
        self.peers.insert(flow.connection, Peer { session, reviewed, verdicts });
        Some(Review { peer, must_reconnect })
    }

    /// Says why TLS with a peer failed, but not for each of its tries.
    pub(crate) fn log_failure(&mut self, flow: &Flow, why: &str, now: Instant) {
        if now.since(self.logged_since) >= LOG_INTERVAL {
            self.logged.clear();
            self.logged_since = now;
        }
        if self.logged.len() < LOGGED_MAX && self.logged.insert(flow.remote.ip()) {
            tracing::warn!(peer = %flow.remote, "SIP over TLS failed: {why}");
        }
    }
}

/// Returns the port from which to open a TLS connection, or 0 for any.
///
/// It is the listener's, because some peers, such as Asterisk with `rewrite_contact`, connect back to the source of
/// a re-INVITE. But peers may then send new calls on our connection, which has no SNI to match a trunk by.
pub(crate) fn source_port(flow: &Flow, view: &View) -> u16 {
    let mut trunks = view.acl().trunks(flow.remote.ip()).flatten().filter_map(|id| view.trunk(id));
    if trunks.all(|trunk| matching::of(trunk).tls_names.is_empty()) { flow.local.port() } else { 0 }
}

fn mutual_trunks(view: &View, source: IpAddr) -> impl Iterator<Item = &TrunkId> {
    view.acl().trunks(source).flatten().filter(|id| view.trunk(id).is_some_and(tls::is_mutual))
}
