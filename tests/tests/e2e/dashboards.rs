//! Makes the dashboards of deploy/grafana, and asks a Prometheus beside the lab for each of their expressions.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Node, SIP_PORT, admin};
use chaos::process::start_in;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Map, Value, json};
use tests::scene::{FRA, IAD, Scene};

use crate::machine::TIMEOUT;
use crate::run;

const PROMETHEUS: &str = "127.0.0.1:9099";

fn read_boards() -> Result<Map<String, Value>> {
    Ok(toml::from_str(include_str!("../../../deploy/grafana/dashboards.toml"))?)
}

fn panels(board: &Value) -> &[Value] {
    board["panels"].as_array().expect("a list of panels")
}

fn dashboard(name: &str, board: &Value) -> Value {
    let source = json!({ "type": "prometheus", "uid": "${source}" });
    let mut variables =
        vec![json!({ "name": "source", "query": "prometheus", "type": "datasource" })];
    if let (Some(metric), Some(label)) = (board["choose"][0].as_str(), board["choose"][1].as_str())
    {
        variables.push(json!({
            "allValue": ".*", "datasource": source, "includeAll": true, "multi": true, "name": label,
            "query": format!("label_values({metric}, {label})"), "refresh": 2, "type": "query",
        }));
    }
    let panels = panels(board).iter().zip(0..).map(|(panel, place)| {
        json!({
            "datasource": source,
            "fieldConfig": { "defaults": { "min": 0, "unit": panel[1] }, "overrides": [] },
            "gridPos": { "h": 8, "w": 12, "x": place % 2 * 12, "y": place / 2 * 8 },
            "id": place + 1,
            "targets": [{ "expr": panel[3], "legendFormat": panel[2], "refId": "A" }],
            "title": panel[0], "type": "timeseries",
        })
    });
    json!({
        "links": [{ "tags": ["voxmesh"], "type": "dashboards" }], "panels": panels.collect::<Vec<_>>(),
        "refresh": "10s", "schemaVersion": 39, "tags": ["voxmesh"], "templating": { "list": variables },
        "time": { "from": "now-3h", "to": "now" }, "title": board["title"], "uid": format!("voxmesh-{name}"),
    })
}

#[test]
fn dashboards_are_up_to_date() -> Result<()> {
    for (name, board) in read_boards()? {
        let path = tests::root().join(format!("deploy/grafana/{name}.json"));
        let text = format!("{:#}\n", dashboard(&name, &board));
        if std::env::var_os("REWRITE").is_some() {
            fs::write(&path, &text)?;
        }
        ensure!(
            fs::read_to_string(path)? == text,
            "{name}.json is out of date: see dashboards.toml"
        );
    }
    Ok(())
}

/// Returns whether the panel shows a number, and has each label that its legend names.
async fn has_data(panel: &Value) -> Result<bool> {
    let mut query = panel[3].as_str().context("no expression")?.replace("$__rate_interval", "1m");
    for (variable, chosen) in [("$pop", "fra1"), ("$node", ".+"), ("$trunk", ".+")] {
        query = query.replace(variable, chosen);
    }
    let query: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let page = admin::get(PROMETHEUS.parse()?, &format!("/api/v1/query?query={query}")).await?;
    let answer: Value = serde_json::from_str(&page)?;
    let legend = panel[2].as_str().context("no legend")?;
    let labels = || legend.split("{{").filter_map(|part| Some(part.split_once("}}")?.0));
    let is_shown = |series: &Value| {
        series["value"][1] != "NaN" && labels().all(|label| series["metric"][label].is_string())
    };
    Ok(answer["data"]["result"].as_array().is_some_and(|all| all.iter().any(is_shown)))
}

fn scrape_config(scene: &Scene) -> Result<String> {
    let mut targets = Vec::new();
    for (id, site) in (1..).zip(scene.mesh.sites()) {
        let pop = scene.mesh.admin(&Node::pop(&site.id))?;
        let control = scene.mesh.admin(&Node::Control(id))?;
        targets
            .push(json!({ "targets": [pop], "labels": { "pop": site.id, "region": site.region } }));
        targets.push(json!({ "targets": [control], "labels": { "node": id.to_string() } }));
    }
    let job =
        json!({ "job_name": "voxmesh-lab", "scrape_interval": "2s", "static_configs": targets });
    Ok(json!({ "scrape_configs": [job] }).to_string())
}

#[test]
fn every_panel_has_data() {
    run(async {
        let scene = Scene::start().await?;
        fs::write(scene.mesh.dir().join("prometheus.yml"), scrape_config(&scene)?)?;
        let args = [
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=series",
            "--web.listen-address",
            PROMETHEUS,
        ];
        let _prometheus =
            start_in(scene.mesh.dir(), "prometheus", "prometheus", args.map(String::from).into())?;
        let agent = |pop| Agent::start(Config::new(SocketAddr::new(scene.carrier(pop)?, SIP_PORT)));
        let caller = agent("fra1")?;
        let _callee = agent("iad1")?;
        let dial = Dial::new(scene.sip("fra1")?, FRA, IAD, Codec::Pcmu);
        caller.dial(dial.clone());
        let mut empty: Vec<Value> = read_boards()?.values().flat_map(panels).cloned().collect();
        let all_shown = eventually("all panels have data", TIMEOUT, async || {
            // Rates need calls and writes between two scrapes.
            if caller.open() < 2 {
                caller.dial(Dial { talk: Some(Duration::from_secs(1)), ..dial.clone() });
                scene.route("99", &["iad1"]).await?;
                for panel in std::mem::take(&mut empty) {
                    empty.extend((!has_data(&panel).await.unwrap_or(false)).then_some(panel));
                }
            }
            Ok(empty.is_empty().then_some(()))
        });
        all_shown.await.with_context(|| format!("empty: {:#}", json!(empty)))
    });
}
