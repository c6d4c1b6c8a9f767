//! Requests generated from the OpenAPI document cause no server error and no response outside it.

use std::process::Command;

use super::Console;
use crate::cluster::Cluster;

const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,\
                      response_schema_conformance";

#[tokio::test(flavor = "multi_thread")]
async fn a_seeded_run_finds_nothing() {
    run(&["--seed", "1", "--phases", "fuzzing", "--mode", "positive", "--max-examples", "3"]).await;
}

/// Its output names its seed.
#[tokio::test(flavor = "multi_thread")]
async fn long_run_finds_nothing() {
    run(&["--phases", "coverage,fuzzing", "--max-examples", "30"]).await;
}

async fn run(options: &[&str]) {
    // The nodes dial the addresses of members that the tool makes up.
    let links = Command::new("ip").args(["-o", "link", "show", "up"]).output().unwrap().stdout;
    let links = String::from_utf8(links).unwrap();
    let is_isolated = links.starts_with("1: lo:") && links.lines().count() == 1;
    assert!(is_isolated, "this needs a network namespace of its own: use tests/run");
    let program = std::env::var("VOXMESH_SCHEMATHESIS").expect("tests/run installs schemathesis");

    let cluster = Cluster::start().await;
    let console = Console::as_admin(&cluster).await;
    for (request, body) in [
        // The hooks keep this name out of all writes, so the other bindings may go.
        ("POST /v1/bindings", r#"{"principal": "operator/anna", "role_id": "admin"}"#),
        ("PUT /v1/trunks/a", r#"{"pop_ids": ["fra1"], "host": "192.0.2.1"}"#),
        ("PUT /v1/routes/a", r#"{"candidates": [{"trunk_id": "a"}]}"#),
        ("PUT /v1/tenants/a", "{}"),
        ("PUT /v1/caps/a", r#"{"calls": 1}"#),
        ("POST /v1/inventory/import", r#"{"pool": "a", "e164": ["+493023125001"]}"#),
    ] {
        console.send(request, &[], body).ok();
    }
    let mut command = Command::new(program);
    command.current_dir(cluster.path()).env("NO_PROXY", "*");
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosts/console"));
    command.env("SCHEMATHESIS_HOOKS", "fuzzer_hooks").env("PYTHONDONTWRITEBYTECODE", "1");
    command.args(["run", &format!("{}/v1/openapi.json", console.url), "-H", &console.session]);
    command.args(["--checks", CHECKS, "--suppress-health-check", "all", "--warnings", "off"]);
    command.args(["--request-timeout", "60"]);
    command.args(["--no-shrink", "--generation-database", "none"]).args(options);
    assert!(command.status().unwrap().success());
    // Had it lost its rights, the rest of the run would have shown nothing.
    console.get("/v1/roles").ok();
}
