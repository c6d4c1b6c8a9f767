use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use desk_platform::{DAY, MINUTE, jobs, now};
use desk_voice::transcripts::utterance::{self, Speaker, Utterance};
use mesh_storage::http::signature;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::site::{MONDAY, PHONE, Site, call, call_id, serve};

on_both!(
    eight_workers_run_each_job_once_and_each_lane_in_order,
    a_worker_whose_lease_has_ended_cannot_finish,
    a_signed_webhook_is_retried_until_it_arrives,
    the_payloads_of_0_3_0_run_and_new_ones_keep_their_tags,
    only_a_commit_tells_pages_and_tasks,
    a_page_learns_the_kind_and_id_of_each_change,
);

pub(super) const SECRET: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";

async fn add(site: &Site, lanes: impl Iterator<Item = usize>) -> Vec<String> {
    let mut db = site.desk.store.write().await.unwrap();
    let mut ids = Vec::new();
    for lane in lanes.map(|lane| lane.to_string()) {
        ids.push(
            jobs::add(&site.desk, &mut db, &desk_operations::privacy::Retention {}, Some(&lane))
                .await
                .unwrap(),
        );
    }
    db.commit().await.unwrap();
    ids
}

async fn eight_workers_run_each_job_once_and_each_lane_in_order(site: Site) {
    let added = add(&site, (0..100).map(|index| index % 5)).await;
    let done = Mutex::new(Vec::new());
    let work = async |_| {
        while let Some(claim) = jobs::claim(&site.desk, now(), jobs::ALL_QUEUES).await.unwrap() {
            done.lock().unwrap().push(added.iter().position(|id| *id == claim.id).unwrap());
            assert!(jobs::finish(&site.desk, &claim, &Ok(())).await.unwrap());
        }
    };
    futures_util::future::join_all((0..8).map(work)).await;
    let done = done.into_inner().unwrap();
    for lane in 0..5 {
        let order = done.iter().copied().filter(|index| index % 5 == lane);
        assert!(order.eq((lane..100).step_by(5)), "{done:?}");
    }
}

async fn a_worker_whose_lease_has_ended_cannot_finish(site: Site) {
    let desk = &site.desk;
    add(&site, 0..1).await;
    let slow = jobs::claim(desk, now(), jobs::ALL_QUEUES).await.unwrap().unwrap();
    assert!(jobs::claim(desk, now(), jobs::ALL_QUEUES).await.unwrap().is_none());
    let next = jobs::claim(desk, now() + 2 * MINUTE, jobs::ALL_QUEUES).await.unwrap().unwrap();
    assert!(!jobs::finish(desk, &slow, &Ok(())).await.unwrap());
    assert!(jobs::finish(desk, &next, &Ok(())).await.unwrap());
}

async fn a_signed_webhook_is_retried_until_it_arrives(site: Site) {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    let receive = async move |headers: HeaderMap, body: String| {
        let mut seen = seen.lock().unwrap();
        seen.push((headers, body));
        if seen.len() == 1 { StatusCode::BAD_GATEWAY } else { StatusCode::OK }
    };
    let url = serve(Router::new().route("/", post(receive))).await;
    let text = format!("url = '{url}'\nevents = ['contact.created']");
    site.put("webhook/crm", &text, Some("short")).await.refused(400, "secret");
    site.put("webhook/crm", &text, Some(SECRET)).await.ok();
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    site.note(&id, "not subscribed").await;

    site.run_jobs(now()).await;
    assert!(site.api.items("/v1/jobs").await[0]["error"].as_str().unwrap().contains("502"));
    site.run_jobs(now() + DAY).await;
    assert!(site.rows("job").await.is_empty());
    let requests = requests.lock().unwrap();
    let [(_, first), (headers, body)] = requests.as_slice() else { panic!("{requests:?}") };
    assert_eq!(first, body);
    let event: Value = serde_json::from_str(body).unwrap();
    assert_eq!(event["data"], json!({ "contact_id": id }));
    let [id, timestamp, signed] = ["id", "timestamp", "signature"]
        .map(|name| headers[format!("webhook-{name}")].to_str().unwrap());
    let keys = [signature::key(SECRET).unwrap()];
    assert!(signature::verify(&keys, id, timestamp.parse().unwrap(), body.as_bytes(), signed));
}

async fn the_payloads_of_0_3_0_run_and_new_ones_keep_their_tags(site: Site) {
    let receipt = json!({ "target": { "Own": "m" }, "status": "sent", "problem": null });
    let stored = [
        ("webhook", json!({ "kind": "webhook", "name": "w", "event": {} })),
        (
            "connector_action",
            json!({ "kind": "action", "connector": "c", "action": "a", "contact_id": "c", "input": {} }),
        ),
        ("reseal_recording", json!({ "kind": "reseal_recording", "id": "r" })),
        ("recheck_recording", json!({ "kind": "recheck_recording", "id": "r" })),
        ("retention", json!({ "kind": "retention" })),
        ("send", json!({ "kind": "send", "message": "m", "since": 1 })),
        ("receipt", json!({ "kind": "receipt", "channel": "c", "receipt": receipt })),
        ("fetch_attachment", json!({ "kind": "fetch", "message": "m", "index": 0 })),
        ("answer", json!({ "kind": "answer", "message": "m" })),
        ("flow_step", json!({ "kind": "flow_step", "run": "r", "turn": 1 })),
        (
            "announce_case",
            json!({ "kind": "announce_case", "case": "c", "triggers": ["case.created"] }),
        ),
        ("register_channel", json!({ "kind": "register", "channel": "c" })),
        ("embed", json!({ "kind": "embed" })),
        ("transcribe", json!({ "kind": "transcribe", "call": "c" })),
        ("score", json!({ "kind": "score", "id": "c" })),
        ("review", json!({ "kind": "review", "id": "c" })),
        ("of_a_later_release", json!({})),
    ];
    let master = &site.desk.keys.master;
    for (kind, payload) in &stored {
        let payload = master.seal(&format!("job {kind}"), payload).unwrap();
        site.sql(&format!("INSERT INTO job (id, kind, payload, run_at) VALUES ('{kind}', '{kind}', '{payload}', 0)")).await;
    }
    site.run_jobs(now()).await;
    let failed = site.api.items("/v1/jobs").await;
    assert!(
        failed.len() == 1 && failed[0]["error"] == "its kind is unknown: upgrade desk",
        "{failed:?}"
    );
}

async fn only_a_commit_tells_pages_and_tasks(site: Site) {
    let mut changes = site.desk.store.changes.subscribe();
    let woken = Arc::new(Mutex::new(Vec::new()));
    for id in ["undone", "committed"] {
        let mut db = site.desk.store.write().await.unwrap();
        let woken = woken.clone();
        db.mark_changed_as("case", id);
        db.after_commit(move || woken.lock().unwrap().push(id));
        if id == "committed" {
            db.commit().await.unwrap();
        }
    }
    assert_eq!(changes.try_recv().unwrap().id(), "committed");
    assert_eq!(*woken.lock().unwrap(), ["committed"]);
}

async fn a_page_learns_the_kind_and_id_of_each_change(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE] })).await;
    let mut lines = BufReader::new(site.api.open("GET /v1/changes", 0).await).lines();
    let mut expect = async |wanted: &[String]| {
        for line in wanted {
            let find = async { while lines.next_line().await.unwrap().unwrap() != *line {} };
            tokio::time::timeout(MINUTE, find).await.expect(line);
        }
    };
    // The event of 0.3.0 comes first.
    let events = |path: &str, kind: &str, id: &str| {
        let typed = json!({ "kind": kind, "id": id });
        [format!("data: {path}"), "event: change".to_owned(), format!("data: {typed}")]
    };
    let heartbeat = json!({ "hosts": desk_platform::mesh::hosts::Sockets::of(&site.desk).digest });
    expect(&["retry: 1000".into(), "event: heartbeat".into(), format!("data: {heartbeat}")]).await;

    site.note(&contact, "Prefers mornings").await;
    expect(&events(&contact, "contact", &contact)).await;
    let id = call_id(1);
    site.receive(&call(1, PHONE, MONDAY, &json!({}))[..1]).await;
    expect(&events(&id, "call", &id)).await;
    let said = Utterance::new(Speaker::Customer, MONDAY..MONDAY + MINUTE);
    utterance::add(&site.desk, &id.as_str().into(), said).await.unwrap();
    expect(&events(&format!("{id}/transcript"), "transcript", &id)).await;
}
