//! Profiles by name: the settings that well-known peers need, from `data/profiles`.
//!
//! They are copied into a trunk when it is written, so that no upgrade changes a working trunk. A
//! file has paragraphs: the first describes the peer, each other is a fact, its source, and what is
//! set because of it.

use super::{Invalid, set};
use crate::control::Trunk;

/// The profile of one kind of peer.
pub struct NamedProfile {
    /// What `--like` takes.
    pub name: &'static str,
    pub(super) text: &'static str,
}

/// All of them.
pub static ALL: &[NamedProfile] = &[
    NamedProfile { name: "plain", text: include_str!("../../data/profiles/plain.txt") },
    NamedProfile { name: "asterisk", text: include_str!("../../data/profiles/asterisk.txt") },
    NamedProfile { name: "cucm", text: include_str!("../../data/profiles/cucm.txt") },
    NamedProfile { name: "freeswitch", text: include_str!("../../data/profiles/freeswitch.txt") },
    NamedProfile { name: "teams", text: include_str!("../../data/profiles/teams.txt") },
    NamedProfile { name: "telnyx", text: include_str!("../../data/profiles/telnyx.txt") },
    NamedProfile { name: "twilio", text: include_str!("../../data/profiles/twilio.txt") },
];

impl NamedProfile {
    /// Which peer it is, and what is left to the operator.
    pub fn describe(&self) -> String {
        let lines: Vec<_> = self.text.lines().map_while(|line| line.strip_prefix("# ")).collect();
        lines.join(" ")
    }

    /// Its lines of `KEY=VALUE`.
    pub fn assignments(&self) -> impl Iterator<Item = &'static str> {
        self.text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
    }
}

/// Sets what the profile of this name sets.
pub fn like(trunk: &mut Trunk, name: &str) -> Result<(), Invalid> {
    let named = ALL.iter().find(|named| named.name == name).ok_or_else(|| {
        let names: Vec<_> = ALL.iter().map(|named| named.name).collect();
        Invalid::new("like", format!("is {name:?}: write one of {}", names.join(", ")))
    })?;
    named.assignments().try_for_each(|assignment| set(trunk, assignment))
}
