//! `[[mesh.carrier]]`: the settings of the trunk to the carrier beside a POP. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use proto::control::{MediaEncryption, Transport, Trunk};
use proto::profile;
use serde::Deserialize;

use crate::lab::{SIP_PORT, SIP_TLS_PORT};

/// The carriers that are not plain, by their POP.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Carriers(BTreeMap<String, Trunk>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawCarrier {
    pop: String,
    like: Option<String>,
    #[serde(default)]
    set: Vec<String>,
}

impl RawCarrier {
    fn checked(&self) -> Result<Trunk> {
        let mut trunk = plain();
        self.like.iter().try_for_each(|name| profile::like(&mut trunk, name))?;
        self.set.iter().try_for_each(|setting| profile::set(&mut trunk, setting))?;
        profile::check(&trunk)?;
        ensure!(
            trunk.transport() != Transport::Tcp,
            "transport: the lab's carriers support only udp or tls"
        );
        Ok(trunk)
    }
}

fn plain() -> Trunk {
    Trunk { transport: Transport::Udp.into(), ..Trunk::default() }
}

impl Carriers {
    pub(super) fn read(raw: &[RawCarrier], pops: &BTreeSet<String>) -> Result<Self> {
        let mut all = BTreeMap::new();
        for carrier in raw {
            let pop = &carrier.pop;
            ensure!(pops.contains(pop), "carrier: no POP {pop:?}; there are {pops:?}");
            let trunk = carrier.checked().with_context(|| format!("carrier of {pop}"))?;
            ensure!(all.insert(pop.clone(), trunk).is_none(), "carrier: POP {pop} is listed twice");
        }
        Ok(Self(all))
    }

    /// The trunk of a carrier, still without names and addresses.
    pub(super) fn trunk(&self, pop: &str) -> Trunk {
        self.0.get(pop).cloned().unwrap_or_else(plain)
    }

    pub(super) fn need_tls(&self) -> bool {
        self.0.keys().any(|pop| self.speaks_tls(pop))
    }

    pub(super) fn speaks_tls(&self, pop: &str) -> bool {
        self.0.get(pop).is_some_and(|trunk| trunk.transport() == Transport::Tls)
    }

    /// Where a carrier listens, and where it calls POPs.
    pub(super) fn port(&self, pop: &str) -> u16 {
        if self.speaks_tls(pop) { SIP_TLS_PORT } else { SIP_PORT }
    }

    pub(super) fn follows_reinvite(&self, pop: &str) -> bool {
        self.0.get(pop).is_none_or(profile::failover::follows_reinvite)
    }

    pub(super) fn requires_srtp(&self, pop: &str) -> bool {
        self.0.get(pop).is_some_and(|trunk| trunk.media_encryption() == MediaEncryption::Required)
    }
}
