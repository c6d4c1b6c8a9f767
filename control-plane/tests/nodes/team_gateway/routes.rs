//! Every route without a token, with too weak a role, and from another tenant. `routes.txt` has the decisions.

use std::process::Command;

use proto::control::PopAnswer;

use super::Site;
use crate::api_tokens::meshctl;
use crate::apps::play;
use crate::liveness::{answering_pop, register};

const SETUP: &str = "tenants put acme
    trunks put telco --pop fra1 --host 192.0.2.1
    apps put support --url https://app.example/voice --tenant acme
    numbers import-block +442079460000 --count 1 --pool gb
    numbers allocate +442079460000 --tenant acme
    roles put owner --grant *:tenants/{tenant}/*
    roles bind service/acme owner --tenant acme
    roles bind service/rival owner --tenant rival";
/// Surrounds each status in curl's output.
const SEPARATOR: &str = "|||";

#[derive(Debug)]
struct Row {
    method: &'static str,
    /// A path of the OpenAPI document, and perhaps a query.
    target: &'static str,
    allowed: &'static str,
    body: &'static str,
}

fn rows() -> Vec<Row> {
    let lines = include_str!("routes.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let rows = lines.flat_map(|line| {
        let mut columns = line.split('|').map(str::trim);
        let (methods, target) = columns.next().unwrap().split_once(' ').unwrap();
        let allowed = columns.next().unwrap();
        let body = columns.next().unwrap_or("{}");
        methods.split(',').map(move |method| Row { method, target, allowed, body })
    });
    rows.collect()
}

fn fill_in(segment: &str) -> &str {
    match segment {
        "{tenant}" | "{id}" => "acme",
        "{app_id}" => "support",
        "{e164}" => "+442079460000",
        "{pop_id}" | "{from}" | "{to}" => "fra1",
        "{trunk_id}" => "telco",
        _ if segment.starts_with('{') => "other",
        _ => segment,
    }
}

/// Returns the status and the body of each response. One connection carries all requests.
fn send_all(site: &Site, rows: &[Row], header: &str) -> Vec<(String, String)> {
    let mut curl = Command::new("curl");
    for (index, Row { method, target, body, .. }) in rows.iter().enumerate() {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = Vec::from_iter(path.split('/').map(fill_in)).join("/");
        curl.args((index > 0).then_some("--next"));
        curl.args(["-s", "--noproxy", "*", "--cacert"]).arg(site.file("ca.pem"));
        curl.args(["-X", method, "-H", header, "-w"]);
        curl.arg(format!("{SEPARATOR}%{{http_code}}{SEPARATOR}"));
        if !matches!(*method, "GET" | "DELETE") {
            curl.args(["-H", "Content-Type: application/json", "-d", body]);
        }
        curl.arg(format!("https://{}{path}?{query}", site.address));
    }
    let output = String::from_utf8(curl.output().unwrap().stdout).unwrap();
    let parts: Vec<_> = output.split(SEPARATOR).collect();
    assert_eq!(parts.len(), 2 * rows.len() + 1, "{output}");
    parts.chunks_exact(2).map(|pair| (pair[1].to_owned(), pair[0].to_owned())).collect()
}

pub(super) async fn each_route_admits_only_its_callers(site: &Site) {
    let rows = rows();
    for (path, methods) in site.curl("/v1/openapi.json", &[]).json()["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let is_same = |row: &Row| {
                row.method.eq_ignore_ascii_case(method)
                    && row.target.split('?').next() == Some(path.as_str())
            };
            assert!(rows.iter().any(is_same), "add {method} {path} to the test's routes.txt");
        }
    }
    for (row, (status, body)) in rows.iter().zip(send_all(site, &rows, "X: y")) {
        assert_eq!(status, "401", "{row:?}: {body}");
    }

    // A view meets some of its access checks only when it has a POP to ask.
    let answer = |_| PopAnswer { document: "{}".into(), ..PopAnswer::default() };
    let _pop = answering_pop(&site.cluster, "fra1", register(&site.cluster).await, answer);
    play(&site.cluster, "anna", SETUP);
    let mut wrong = Vec::new();
    // The writes of the last three take effect.
    for (caller, flags) in [
        ("roleless", ""),
        ("viewer", " --role viewer"),
        ("rival", " --role tenant-service --tenant rival"),
        ("acme", " --role tenant-service --tenant acme"),
        ("operator", " --role operator"),
        ("admin", " --role admin"),
    ] {
        let created = meshctl(&site.cluster, &format!("tokens create --api {caller}{flags}"));
        let header = format!("Authorization: Bearer {}", created["token"].as_str().unwrap());
        for (row, (status, body)) in rows.iter().zip(send_all(site, &rows, &header)) {
            let is_allowed = caller == "admin" || row.allowed.split(' ').any(|name| name == caller);
            let leaks = caller == "rival" && status == "200" && body.contains("acme");
            if status == "401" || (status == "403") == is_allowed || leaks {
                wrong.push(format!("{caller}, {} {}: {status} {body}", row.method, row.target));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.concat());
}
