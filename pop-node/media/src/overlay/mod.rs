//! Paths to other POPs: what is measured on them, which of them carries media, and why.
//!
//! [`Paths`] is the state machine: it takes probes and reports, and yields probes and a [`Route`]
//! for each peer. Each POP selects the path for what it sends, and the other end reports how it
//! arrived. [`choice`] makes the decision, and `describe` explains it to operators. Deliberately
//! not here: connections (the shell), frames and copies (`media`).

pub mod choice;
mod describe;
mod explain;
mod health;
mod history;
mod lane;
mod paths;
mod peer;
mod relay_keys;
mod route;
mod stats;
#[cfg(test)]
mod tests;

pub use explain::{Change, ChangeReason, PathReport, PeerReport, Reception};
pub use health::Health;
pub use history::{PathSample, PathsSnapshot};
pub use lane::LaneWindow;
pub use paths::{PathCommand, Paths, PathsConfig};
pub use relay_keys::{KeyShare, RelayKeys};
pub use route::{Hop, Route};
pub use stats::{LinkStats, PathStats};
