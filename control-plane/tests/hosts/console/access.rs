//! Who gets in, and what the console survives.

use std::process::Command;

use super::{Console, JSON};
use crate::cluster::{Cluster, Front, eventually, meshctl_program};

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_sessions_get_in() {
    let cluster = Cluster::start().await;
    let mut console = Console::as_admin(&cluster).await;
    no_operation_works_without_a_session(&console);
    other_sites_and_hosts_are_refused(&console);
    the_bundle_is_public_compressed_and_cached(&console);

    let secret = console.press_enter();
    let link_as_token = format!("Authorization: Bearer {secret}");
    console.curl("GET /v1/pops", &[&link_as_token], "").refused(401, "NO_SESSION");
    console.log_in("guess").refused(401, "LINK_INVALID");
    console.log_in(&secret).ok();
    console.log_in(&secret).refused(401, "LINK_INVALID");

    drop(console.child.stdin.take());
    console.get("/v1/roles").ok();
    assert_eq!(console.send("DELETE /auth/session", &[], "").status, 204);
    console.get("/v1/roles").refused(401, "NO_SESSION");

    let roleless = Console::start(&cluster.connection("portal"));
    roleless.get("/v1/trunks").refused(403, "PERMISSION_DENIED");
    let mut public = Command::new(meshctl_program());
    let public = public.args(["console", "--listen", "0.0.0.0:0"]).output().unwrap();
    assert!(String::from_utf8(public.stderr).unwrap().contains("must be a loopback address"));
}

fn no_operation_works_without_a_session(console: &Console) {
    let document = console.curl("GET /v1/openapi.json", &[], "").ok();
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 70);
    for (path, methods) in paths {
        for method in methods.as_object().unwrap().keys() {
            let request = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            let reply = console.curl(&request, &[], "").refused(401, "NO_SESSION");
            assert!(reply.headers["www-authenticate"].starts_with("Bearer"));
        }
    }
    console.curl("GET /v1/pops", &["Authorization: Bearer vxa1-a"], "").refused(401, "NO_SESSION");
    console.get("/lab").refused(404, "UNKNOWN_PATH");
}

fn other_sites_and_hosts_are_refused(console: &Console) {
    let own = format!("Origin: {}", console.url);
    for headers in [
        &["Sec-Fetch-Site: cross-site"][..],
        &["Sec-Fetch-Site: same-site", &own],
        &["Origin: http://127.0.0.1:1"],
        &["Origin: null"],
    ] {
        console.send("PUT /v1/tenants/acme", headers, "{}").refused(403, "CROSS_SITE");
        console.curl("POST /auth/session", headers, "{}").refused(403, "CROSS_SITE");
    }
    for host in ["Host: rebound.example", "Host: localhost.example:80", "Host:"] {
        console.send("PUT /v1/tenants/acme", &[host], "{}").refused(403, "WRONG_HOST");
        console.curl("GET /", &[host], "").refused(403, "WRONG_HOST");
    }
    console.get("/v1/tenants/acme").refused(404, "NOT_FOUND");
    for header in [&own, "Sec-Fetch-Site: same-origin", "Host: localhost:9", "Host: [::1]:9"] {
        console.send("PUT /v1/tenants/acme", &[header], "{}").ok();
    }
}

fn the_bundle_is_public_compressed_and_cached(console: &Console) {
    let script = console.curl("GET /console.js", &[], "");
    assert_eq!(script.text, include_str!("../../../console/dist/console.js"));
    assert_eq!(script.headers["content-encoding"], "gzip");
    let cached = format!("If-None-Match: {}", script.headers["etag"]);
    assert_eq!(console.curl("GET /console.js", &[&cached], "").status, 304);
    let page = console.curl("GET /calls/1", &[&cached, "Accept-Encoding: identity"], "");
    assert_eq!(page.text, include_str!("../../../console/dist/index.html"));
    assert!(!page.headers.contains_key("content-encoding"));
    assert!(page.headers["content-security-policy"].contains("frame-ancestors 'none'"));
    console.curl("POST /calls/1", &[JSON], "{}").refused(405, "METHOD_NOT_ALLOWED");
    assert_eq!(console.curl("GET /healthz", &[], "").status, 200);
    assert_eq!(console.curl("GET /metrics", &[], "").status, 401);
    assert!(console.get("/metrics").text.contains("gateway_responses_total{status=\"304\"} 1\n"));
    assert_eq!(console.get("/v1/pops").headers["cache-control"], "no-store");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_keeps_its_connection_and_outlives_certificates_nodes_and_the_quorum() {
    let mut cluster = Cluster::start().await;
    let front = Front::new(0, u64::MAX).await;
    front.lead_to(cluster.alive().next().unwrap().api);
    let mut connection = cluster.connection("portal");
    connection[1] = format!("{},{}", front.address, connection[1].split_once(',').unwrap().1);
    let console = Console::start(&connection);
    for _ in 0..10 {
        console.get("/v1/roles").refused(403, "PERMISSION_DENIED");
    }
    // A loaded machine may miss a ping and reconnect.
    assert!((1..5).contains(&front.brought(0).len()));

    for end in ["pem", "key"] {
        let file = |name| cluster.path().join(format!("{name}.{end}"));
        std::fs::copy(file("anna"), file("portal")).unwrap();
    }
    eventually("the new certificate", async || {
        (console.get("/v1/roles").status == 200).then_some(())
    })
    .await;

    let node = || console.get("/v1/cluster/status").ok()["header"]["node_id"].take();
    cluster.kill(1);
    console.send("PUT /v1/tenants/acme", &[], "{}").ok();
    cluster.spawn(1);
    cluster.ready().await;
    assert_ne!(node(), 1, "the last good node comes first");

    cluster.kill(2);
    cluster.kill(3);
    connection.extend(["--timeout".into(), "3".into()]);
    let alone = Console::start(&connection);
    let local = async || alone.get("/v1/pops?consistency=local").json.get("pops").map(drop);
    eventually("a local read", local).await;
    assert_eq!(alone.get("/v1/control-plane").ok()["has_quorum"], false);
    let refused = alone.send("PUT /v1/tenants/late", &[], "{}").refused(503, "UNAVAILABLE");
    assert_eq!(refused.headers["retry-after"], "1");
}
