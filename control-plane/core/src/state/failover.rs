//! Failover tests, and what they prove.
//!
//! Only the tests are stored. Which ones a trunk needs, and which have expired, is derived when reading, so
//! those rules can change without a feature level.

use prost::Message as _;
use proto::control::{
    FailoverProof, FailoverTest, Pop, Revocation, Transport, Trunk, TrunkProfile,
};
use proto::profile::phone::is_phone;
use proto::profile::{calls_from_known_address, tls};
use proto::raft::{Done, Rejected, outcome};

use super::{Answer, State, Step, Store};
use crate::level::FAILOVER_PROOFS;
use crate::object::{Object, Reference, etag};
use crate::secrets::hide_values;

/// The limit on each list of missing standbys.
const MISSING_MAX: usize = 16;

/// Returns whether the trunk lists the POPs that its carrier accepts, and this is none of them.
fn excludes(trunk: &Trunk, pop_id: &str) -> bool {
    let mut named = trunk.pop_ids.iter().chain(&trunk.accepted_pop_ids);
    !trunk.accepted_pop_ids.is_empty() && !named.any(|id| id == pop_id || id == "*")
}

/// Returns whether a call of the trunk may be at this POP.
fn may_carry(trunk: &Trunk, pop: &Pop) -> bool {
    !excludes(trunk, &pop.pop_id) && (trunk.transport() != Transport::Tls || tls::is_spoken_by(pop))
}

fn has_direction(trunk: &Trunk, is_inbound: bool) -> bool {
    if is_inbound { calls_from_known_address(trunk) } else { !trunk.host.is_empty() }
}

/// Returns the trunk with only those settings that can change how its carrier follows a move.
fn relevant_settings(trunk: &Trunk) -> Trunk {
    let profile = trunk.profile.clone().unwrap_or_default();
    let mut relevant = Trunk {
        host: trunk.host.clone(),
        port: trunk.port,
        transport: trunk.transport,
        media_encryption: trunk.media_encryption,
        sources: trunk.sources.clone(),
        pop_ids: trunk.pop_ids.clone(),
        profile: Some(TrunkProfile {
            headers: profile.headers,
            sip: profile.sip,
            tls: profile.tls,
            advertise: profile.advertise,
            ..TrunkProfile::default()
        }),
        ..Trunk::default()
    };
    relevant.sources.sort();
    relevant.pop_ids.sort();
    // Readers see the hash, and could guess a secret from it.
    hide_values(&mut relevant);
    relevant
}

/// Returns the standbys that need a test in one direction.
fn find_missing(
    trunk: &Trunk,
    pops: &[Pop],
    tests: &[FailoverTest],
    is_inbound: bool,
) -> Vec<String> {
    if !has_direction(trunk, is_inbound) {
        return Vec::new();
    }
    let tests = || tests.iter().filter(|test| test.inbound == is_inbound && !test.expired);
    // The carrier chooses where its calls arrive, so only tests can show that.
    let mut origins: Vec<&String> = match is_inbound {
        true => tests().map(|test| &test.pop_id).collect(),
        false => trunk.pop_ids.iter().collect(),
    };
    if origins.is_empty() {
        origins.extend(trunk.pop_ids.first());
    }
    // To a carrier, the two POPs of a pair are one address, at which only the active one takes a test call.
    let is_missing = |pop: &&Pop| {
        let is_here = |id: &String| *id == pop.pop_id || *id == pop.partner;
        !origins.iter().all(|origin| is_here(origin))
            && !tests().any(|test| test.proved && is_here(&test.standby_pop_id))
    };
    let standbys = pops.iter().filter(|pop| !pop.standby && may_carry(trunk, pop));
    standbys.filter(is_missing).take(MISSING_MAX).map(|pop| pop.pop_id.clone()).collect()
}

impl<S: Store> State<S> {
    /// Returns what is proved of each trunk that is not a phone account.
    pub fn failover_proofs(&self, trunks: &[Trunk]) -> Vec<FailoverProof> {
        let pops: Vec<Pop> = self.pops().collect();
        let carriers = trunks.iter().filter(|trunk| !is_phone(trunk));
        carriers.map(|trunk| self.failover_proof(trunk, &pops)).collect()
    }

    fn failover_proof(&self, trunk: &Trunk, pops: &[Pop]) -> FailoverProof {
        let mut tests = self.failover_tests(&trunk.trunk_id);
        tests.retain(|test| {
            has_direction(trunk, test.inbound)
                && pops.iter().any(|pop| pop.pop_id == test.standby_pop_id && may_carry(trunk, pop))
        });
        if !tests.is_empty() {
            let fingerprint = self.failover_fingerprint(trunk, pops);
            // A failure does not expire: another host does not change what the carrier did.
            for test in tests.iter_mut().filter(|test| test.proved) {
                test.expired = test.fingerprint != fingerprint;
            }
        }
        let missing_outbound = find_missing(trunk, pops, &tests, false);
        let missing_inbound = find_missing(trunk, pops, &tests, true);
        let is_complete = missing_outbound.is_empty() && missing_inbound.is_empty();
        let result = if tests.iter().any(|test| !test.proved) {
            "failed"
        } else if is_complete && tests.iter().any(|test| !test.expired) {
            "proved"
        } else {
            "unproved"
        };
        FailoverProof {
            trunk_id: trunk.trunk_id.clone(),
            tests,
            result: result.to_owned(),
            missing_outbound,
            missing_inbound,
        }
    }

    /// Hashes what a passed test depends on. A restore changes the cluster's id, and a host that replaces
    /// another revokes its certificate.
    pub fn failover_fingerprint(&self, trunk: &Trunk, pops: &[Pop]) -> String {
        let mut bytes = self.cluster_id().encode_length_delimited_to_vec();
        bytes.extend(relevant_settings(trunk).encode_length_delimited_to_vec());
        for pop in pops.iter().filter(|pop| may_carry(trunk, pop)) {
            let mut host = Pop {
                pop_id: pop.pop_id.clone(),
                sip_addresses: pop.sip_addresses.clone(),
                ..Pop::default()
            };
            host.sip_addresses.sort();
            bytes.extend(host.encode_length_delimited_to_vec());
            let revocation = self.tables.get::<Revocation>(&format!("pop/{}", pop.pop_id));
            bytes.extend(revocation.map_or(0, |revocation| revocation.revoked_ms).to_be_bytes());
        }
        etag(&bytes)
    }

    fn failover_tests(&self, trunk_id: &str) -> Vec<FailoverTest> {
        match self.of_trunk::<FailoverProof>(trunk_id) {
            Some(proof) => proof.tests,
            None => Vec::from_iter(self.failover_test(trunk_id)),
        }
    }

    /// Returns the only test that a trunk can have below feature level 12.
    pub(super) fn failover_test(&self, trunk_id: &str) -> Option<FailoverTest> {
        self.of_trunk(trunk_id)
    }

    fn of_trunk<O: Object>(&self, trunk_id: &str) -> Option<O> {
        O::decode(self.object(&O::key("", trunk_id))?.body.as_slice()).ok()
    }

    pub(super) fn record_failover_test(
        &mut self,
        test: &FailoverTest,
        now_ms: u64,
        step: &mut Step,
    ) -> Answer {
        let trunk_id = &test.trunk_id;
        self.check_exists(&Reference::Trunk(trunk_id.clone()))?;
        let test = FailoverTest { tested_ms: now_ms, ..test.clone() };
        if self.feature_level() < FAILOVER_PROOFS {
            return self.record_only_test(&test, step);
        }
        let mut tests = self.failover_tests(trunk_id);
        tests.retain(|old| {
            (old.inbound, &old.standby_pop_id) != (test.inbound, &test.standby_pop_id)
                && self.pop(&old.standby_pop_id).is_some()
        });
        tests.push(test);
        self.delete_of_trunk::<FailoverTest>(trunk_id, step)?;
        let proof = FailoverProof { trunk_id: trunk_id.clone(), tests, ..FailoverProof::default() };
        self.put_object(&proof.to_any(), step)
    }

    fn record_only_test(&mut self, test: &FailoverTest, step: &mut Step) -> Answer {
        // That one standby works says nothing about another that has failed.
        let is_open = |stored: FailoverTest| {
            !stored.proved
                && stored.standby_pop_id != test.standby_pop_id
                && self.pop(&stored.standby_pop_id).is_some()
        };
        if test.proved && self.failover_test(&test.trunk_id).is_some_and(is_open) {
            return Ok(outcome::Kind::Done(Done {}));
        }
        self.put_object(&test.to_any(), step)
    }

    pub(super) fn delete_outdated_failover_tests(
        &mut self,
        old: &Trunk,
        new: &Trunk,
        step: &mut Step,
    ) -> Result<(), Rejected> {
        let peer = |of: &Trunk| (of.host.clone(), of.port, of.transport, of.media_encryption);
        let test = self.failover_test(&new.trunk_id);
        if peer(old) != peer(new) || test.is_some_and(|test| excludes(new, &test.standby_pop_id)) {
            self.delete_failover_tests(&new.trunk_id, step)?;
        }
        Ok(())
    }

    pub(super) fn delete_failover_tests(
        &mut self,
        trunk_id: &str,
        step: &mut Step,
    ) -> Result<(), Rejected> {
        self.delete_of_trunk::<FailoverTest>(trunk_id, step)?;
        self.delete_of_trunk::<FailoverProof>(trunk_id, step)
    }

    fn delete_of_trunk<O: Object>(
        &mut self,
        trunk_id: &str,
        step: &mut Step,
    ) -> Result<(), Rejected> {
        let key = O::key("", trunk_id);
        if self.object(&key).is_some() {
            self.delete_object(&key, "", step)?;
        }
        Ok(())
    }
}
