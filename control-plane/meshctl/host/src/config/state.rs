//! `host.state`: what an interrupted run leaves for the next one. It is saved before the step that it announces.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use meshctl_client::text;
use serde::{Deserialize, Serialize};

use super::{Host, Layout, Role};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// The centre and its roles were created, so one that is missing now was deleted on purpose.
    pub(crate) has_objects: bool,
    /// Likewise for the role that lets desk change queues, menus and numbers.
    pub(crate) has_telephony_role: bool,
    /// Likewise for the recording store.
    pub(crate) has_recording_store: bool,
    /// Likewise for `admin` in desk.toml, which 0.4.0 did not write.
    pub(crate) has_desk_metrics: bool,
    /// A run has ended, and has printed the login link.
    pub(crate) is_finished: bool,
    /// Services that have not read their changed configuration.
    pub(crate) restart: BTreeSet<Role>,
    /// The settings from which the files may have been derived, which tell those values from an operator's.
    /// There are several only until a run ends.
    pub(crate) applied: Vec<Host>,
}

impl State {
    pub(crate) fn load(layout: &Layout) -> Result<Self> {
        let path = layout.state();
        if !path.exists() {
            return Ok(Self::default());
        }
        toml::from_str(&text::read(&path)?)
            .with_context(|| format!("{} is damaged: restore it from a backup", path.display()))
    }

    pub(crate) fn save(&self, layout: &Layout) -> Result<()> {
        let text =
            format!("# Written by `meshctl up`. Do not edit it.\n{}", toml::to_string(self)?);
        layout.write(None, &layout.state(), &text, 0o644)
    }
}
