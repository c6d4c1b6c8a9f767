//! The table against the schema and the roles.

use std::sync::Arc;

use control_core::access::{Policy, VERBS};
use proto::identity::{Identity, Kind};

use super::super::Gate;
use super::*;

#[test]
fn every_rpc_has_one_line_and_every_line_an_rpc() {
    let lines: Vec<String> = TABLE.iter().map(|row| format!("/voxmesh.{}", row.rpc)).collect();
    assert!(lines.is_sorted(), "sort the table: it is searched by halves");
    let mut methods = proto::schema::methods().to_vec();
    methods.sort_unstable();
    let missing: Vec<_> = methods.iter().filter(|m| !lines.contains(m)).collect();
    assert!(missing.is_empty(), "no line in this table, so nobody can call them: {missing:?}");
    let stale: Vec<_> = lines.iter().filter(|line| !methods.contains(line)).collect();
    assert!(stale.is_empty(), "lines of no RPC: {stale:?}");
}

#[test]
fn lines_name_known_verbs() {
    for row in TABLE {
        if let Named(verb, _) | Fixed(verb, _) | Own(verb, _) = row.needs {
            assert!(VERBS.iter().any(|(known, _)| *known == verb), "{}", row.rpc);
        }
    }
}

#[test]
fn messages_name_their_resources() {
    let portal = Identity::new("demo", "eu", Kind::Service, "portal").unwrap();
    let gate = |rpc: &str| Gate::new(row(rpc).unwrap(), Arc::new(Policy::default()));
    let gate = gate("/voxmesh.control.v1.Numbers/Allocate");
    let message = c::AllocateNumberRequest {
        tenant: "acme".into(),
        which: Some(Which::E164("+4930901820".into())),
        ..<_>::default()
    };
    let error = gate.admit_message(&portal, &message).unwrap_err().to_string();
    assert_eq!(error, "service/portal may not allocate tenants/acme");
    let anna = Identity::new("demo", "eu", Kind::Operator, "anna").unwrap();
    assert_eq!(gate.admit_message(&anna, &message), Ok(()));
    assert!(gate.admit_message(&portal, &c::ListRequest::default()).is_err(), "another type");
    assert_eq!(number("+4930901820"), "numbers/de/4930901820");
    assert_eq!(number("+15062345678"), "numbers/ca/15062345678");
    assert_eq!(number("nonsense"), "numbers/unknown/nonsense");
}
