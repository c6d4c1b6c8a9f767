//! The results of failover tests. Below feature level 12, a trunk has one test in place of a proof.

use proto::control::{FailoverProof, FailoverTest};

use super::{Object, Scope};
use crate::check::{Check, label, text};

impl Object for FailoverTest {
    const COLLECTION: &'static str = "failover_tests";
    const NOUN: &'static str = "failover_test";
    const MESSAGE: &'static str = "FailoverTest";
    const ABOUT: &'static str = "";
    const LEVEL: u32 = 11;
    /// The limit on trunks applies, because each has at most one.
    const COUNT_MAX: usize = usize::MAX;
    const SCOPE: Scope = Scope::Mesh;

    fn id(&self) -> &str {
        &self.trunk_id
    }

    fn check(&self) -> Check {
        label("trunk_id", &self.trunk_id)?;
        label("pop_id", &self.pop_id)?;
        label("standby_pop_id", &self.standby_pop_id)?;
        text("verdict", &self.verdict, 64)?;
        text("fingerprint", &self.fingerprint, 64)?;
        text("call_id", &self.call_id, 64)
    }
}

impl Object for FailoverProof {
    const COLLECTION: &'static str = "failover_proofs";
    const NOUN: &'static str = "failover_proof";
    const MESSAGE: &'static str = "FailoverProof";
    const ABOUT: &'static str = "";
    const LEVEL: u32 = 12;
    const COUNT_MAX: usize = FailoverTest::COUNT_MAX;
    const SCOPE: Scope = Scope::Mesh;

    fn id(&self) -> &str {
        &self.trunk_id
    }

    fn check(&self) -> Check {
        self.tests.iter().try_for_each(FailoverTest::check)
    }
}
