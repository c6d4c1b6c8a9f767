//! The health of trunks, for `/metrics` and `/status`.

use pop_core::health::{AddressState, TrunkHealth, TrunkState};
use proto::id::TrunkId;
use serde_json::{Value, json};

use crate::telemetry::{self as t, Metric};

type Trunks = [(TrunkId, TrunkHealth)];

/// The recorder never forgets a series, so a deleted trunk would stay down for ever: these are
/// written behind what it renders.
pub(super) fn render(trunks: &Trunks) -> String {
    let down = |health: &TrunkHealth| {
        health.addresses.iter().filter(|(_, state)| matches!(state, AddressState::Down(_))).count()
    };
    gauge(t::TRUNK_UP, trunks, |health| usize::from(health.state != TrunkState::Down))
        + &gauge(t::TRUNK_ADDRESSES_DOWN, trunks, down)
}

fn gauge(metric: Metric, trunks: &Trunks, value: fn(&TrunkHealth) -> usize) -> String {
    let Metric { name, help, .. } = metric;
    let mut text = format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
    text.extend(trunks.iter().map(|(id, of)| format!("{name}{{trunk=\"{id}\"}} {}\n", value(of))));
    text
}

pub(super) fn page(trunks: &Trunks) -> Vec<Value> {
    let trunk = |(id, health): &(TrunkId, TrunkHealth)| json!({ "trunk": id.as_str(), "state": health.state.name(), "finding": health.to_string() });
    trunks.iter().map(trunk).collect()
}
