//! The failover tests that a trunk has passed, and those that it still needs.

use proto::control::{FailoverProof, FailoverTest};
use serde::Serialize;

use crate::values::moment;

pub const INBOUND: &str = "inbound";
const OUTBOUND: &str = "outbound";
/// Many carriers refuse anonymous calls.
const OUTBOUND_CALLER: &str = "--from YOUR_NUMBER";

#[derive(Clone, Default, Serialize)]
pub struct Proof {
    /// `proved`, `unproved` or `failed`.
    pub result: String,
    pub tests: Vec<StoredTest>,
    pub missing: Vec<MissingTest>,
}

#[derive(Clone, Default, Serialize)]
pub struct StoredTest {
    pub direction: &'static str,
    pub pop: String,
    pub standby: String,
    pub verdict: String,
    pub tested: String,
    pub expired: bool,
}

#[derive(Clone, Serialize)]
pub struct MissingTest {
    direction: &'static str,
    standby: String,
    command: String,
}

pub(crate) const fn direction(test: &FailoverTest) -> &'static str {
    if test.inbound { INBOUND } else { OUTBOUND }
}

/// Returns the command that tests one direction and standby.
pub fn command(trunk: &str, direction: &str, standby: &str) -> String {
    let numbers = match direction {
        INBOUND => "--inbound --from YOUR_PHONE --to YOUR_NUMBER".to_owned(),
        _ => format!("{OUTBOUND_CALLER} --to YOUR_PHONE"),
    };
    format!("meshctl trunks test {trunk} --failover --standby {standby} {numbers}")
}

impl Proof {
    pub fn of(proof: &FailoverProof) -> Self {
        let stored = |test: &FailoverTest| StoredTest {
            direction: direction(test),
            pop: test.pop_id.clone(),
            standby: test.standby_pop_id.clone(),
            verdict: test.verdict.clone(),
            tested: moment(test.tested_ms),
            expired: test.expired,
        };
        let missing = |(direction, standby): (&'static str, &String)| MissingTest {
            direction,
            standby: standby.clone(),
            command: command(&proof.trunk_id, direction, standby),
        };
        let outbound = proof.missing_outbound.iter().map(|standby| (OUTBOUND, standby));
        let inbound = proof.missing_inbound.iter().map(|standby| (INBOUND, standby));
        Self {
            result: proof.result.clone(),
            tests: proof.tests.iter().map(stored).collect(),
            missing: outbound.chain(inbound).map(missing).collect(),
        }
    }

    /// Puts a caller ID into the commands of the missing outbound tests.
    pub fn set_caller(&mut self, number: &str) {
        for test in &mut self.missing {
            test.command = test.command.replace(OUTBOUND_CALLER, &format!("--from {number}"));
        }
    }

    /// Says which tests are missing, and the command of the first.
    pub fn advice(&self) -> Option<String> {
        let next = &self.missing.first()?.command;
        let describe = |tests: &[MissingTest]| {
            let standbys: Vec<&str> = tests.iter().map(|test| test.standby.as_str()).collect();
            Some(format!("{} to {}", tests.first()?.direction, standbys.join(", ")))
        };
        let directions = self.missing.chunk_by(|one, next| one.direction == next.direction);
        let missing = directions.filter_map(describe).collect::<Vec<_>>().join("; ");
        let expired = match self.tests.iter().any(|test| test.expired) {
            true => "Earlier tests have expired, as they do when the hosts or the trunk change. ",
            false => "",
        };
        Some(format!("{expired}Still to pass: {missing}. Next: {next}"))
    }
}
