//! What the shell found out in TLS handshakes. Certificates themselves never come here.

use std::collections::BTreeMap;

use pop_sip::sip::{Flow, TrunkTag};
use proto::id::TrunkId;

use crate::view::View;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsPeer {
    /// The name that it asked for (SNI).
    pub server_name: Option<String>,
    /// It speaks TLS 1.3.
    pub is_tls13: bool,
    /// The trunks with `tls.mutual` for which its certificate is good.
    pub certified: Vec<TrunkId>,
}

/// What a completed handshake with a trunk showed, in words.
#[derive(Debug, Clone)]
pub struct TlsSummary {
    pub text: String,
    /// Why later handshakes may fail, and the fix.
    pub warning: Option<String>,
}

/// Each open connection and each trunk has at most one entry.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    peers: BTreeMap<u64, TlsPeer>,
    outcomes: BTreeMap<TrunkTag, Result<TlsSummary, String>>,
}

impl Handshakes {
    /// Returns how the last handshake that we began with a trunk went, in words.
    pub(crate) fn outcome(&self, trunk: &TrunkId) -> Option<&Result<TlsSummary, String>> {
        self.outcomes.get(&TrunkTag::of(trunk))
    }

    pub(crate) fn note_outcome(
        &mut self,
        trunk: TrunkTag,
        outcome: Option<Result<TlsSummary, String>>,
        view: &View,
    ) {
        self.outcomes.remove(&trunk);
        let outcome = outcome.filter(|_| view.tagged(trunk).is_some());
        self.outcomes.extend(outcome.map(|outcome| (trunk, outcome)));
    }

    pub(crate) fn follow_trunk(&mut self, trunk: &TrunkId, view: &View) {
        if view.trunk(trunk).is_none() {
            self.outcomes.remove(&TrunkTag::of(trunk));
        }
    }

    pub(crate) fn peer(&self, flow: &Flow) -> Option<&TlsPeer> {
        self.peers.get(&flow.connection)
    }

    pub(crate) fn add_peer(&mut self, flow: &Flow, peer: TlsPeer) {
        self.peers.insert(flow.connection, peer);
    }

    pub(crate) fn remove_peer(&mut self, flow: &Flow) {
        self.peers.remove(&flow.connection);
    }
}
