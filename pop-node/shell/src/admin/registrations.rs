//! Registrations at carriers, for `/metrics` and `/status`.

use pop_core::pop::{Registration, RegistrationState};
use proto::id::TrunkId;
use serde_json::{Value, json};

use crate::telemetry::{Metric, TRUNK_REGISTERED};

/// The series of a trunk ends when another POP registers it, which the recorder could not express.
pub(super) fn render(trunks: &[(TrunkId, Registration)]) -> String {
    let Metric { name, help, .. } = TRUNK_REGISTERED;
    let mut text = format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
    for (id, of) in trunks.iter().filter(|(_, of)| of.state != RegistrationState::Standby) {
        let value = u8::from(of.state == RegistrationState::Registered);
        text += &format!("{name}{{trunk=\"{id}\"}} {value}\n");
    }
    text
}

pub(super) fn page(trunks: &[(TrunkId, Registration)]) -> Vec<Value> {
    trunks
        .iter()
        .map(|(id, of)| json!({ "trunk": id.as_str(), "state": of.state.name(), "finding": of.finding }))
        .collect()
}
