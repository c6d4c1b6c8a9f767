//! `[load.desk]`: `desk` runs the queue, and calls back the customers whom the fault drops.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::Drill;
use crate::drill::fault::{Fault, Target, Verb};
use crate::drill::units::duration;

const CALLERS_MAX: u32 = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeskLoad {
    /// Earlier callers who hang up.
    pub hang_ups: u32,
    /// Earlier callers who vanish without a BYE.
    pub silent: u32,
    /// The primary database fails with the fault, and its standby is promoted so much later.
    pub promote_after: Option<Duration>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawDeskLoad {
    hang_ups: u32,
    silent: u32,
    promote_after: Option<String>,
}

impl RawDeskLoad {
    pub(super) fn checked(self) -> Result<DeskLoad> {
        let Self { hang_ups, silent, promote_after } = self;
        ensure!(hang_ups.max(silent) <= CALLERS_MAX, "hang_ups, silent: use 0 to {CALLERS_MAX}");
        let promote_after = promote_after.map(|text| duration(&text).context("promote_after"));
        Ok(DeskLoad { hang_ups, silent, promote_after: promote_after.transpose()? })
    }
}

impl Drill {
    pub(super) fn check_desk(&self) -> Result<()> {
        let load = &self.load;
        ensure!(
            self.has_queue() && load.flows.len() == 1 && load.new.is_none(),
            "[load]: write one flow, such as \"iad1 > app/queue\", and remove new"
        );
        let seats: u32 = load.agents.values().copied().map(u32::from).sum();
        ensure!(
            (seats..=CALLERS_MAX).contains(&load.calls),
            "[load]: calls: use {seats} to {CALLERS_MAX}, so that each agent talks"
        );
        ensure!(
            load.flows.iter().all(|flow| !load.agents.contains_key(&flow.from)),
            "[load]: agents: give them another POP than the callers'"
        );
        let is_supported = matches!(
            self.faults.as_slice(),
            [Fault {
                verb: Verb::Kill | Verb::Silence,
                target: Target::Pop(_) | Target::Region(_),
                lasts: None,
                ..
            }]
        );
        ensure!(
            is_supported,
            "[[fault]]: write one, without for, that kills or silences a pop or a region"
        );
        Ok(())
    }
}
