//! The rows of configuration sets. Plans have a larger limit, and their own tests.

use super::*;

fn apply(pop: &str) -> c::ApplyConfigRequest {
    let trunk = trunk(pop).map(|trunk| c::Trunk { trunk_id: "applied".into(), ..trunk });
    let object = Some(c::ConfigObject { kind: trunk.map(c::config_object::Kind::Trunk) });
    let changes = vec![c::ConfigChange { key: "trunks/applied".into(), etag: "0".into(), object }];
    c::ApplyConfigRequest { changes, ..<_>::default() }
}

pub(super) fn rows() -> Vec<Row> {
    vec![
        write!("Config/Apply", Ok(()), "pop_id", apply("fra1"), apply("a b")),
        read!(
            "Config/List",
            Ok(()),
            "kind",
            c::ListConfigRequest::default(),
            c::ListConfigRequest { kind: "numbers".into(), ..<_>::default() }
        ),
    ]
}
