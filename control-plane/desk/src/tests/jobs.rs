use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use mesh_storage::http::signature;
use serde_json::{Value, json};

use super::site::{PHONE, Site, serve};
use crate::jobs::{self, Job};
use crate::{DAY, MINUTE, now};

on_both!(
    eight_workers_run_each_job_once_and_each_lane_in_order,
    a_worker_whose_lease_has_ended_cannot_finish,
    a_signed_webhook_is_retried_until_it_arrives,
);

const SECRET: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";

async fn add(site: &Site, lanes: impl Iterator<Item = usize>) -> Vec<String> {
    let mut db = site.desk.store.write().await.unwrap();
    let mut ids = Vec::new();
    for lane in lanes.map(|lane| lane.to_string()) {
        ids.push(jobs::add(&site.desk, &mut db, &Job::Retention, Some(&lane)).await.unwrap());
    }
    db.commit().await.unwrap();
    ids
}

async fn eight_workers_run_each_job_once_and_each_lane_in_order(site: Site) {
    let added = add(&site, (0..100).map(|index| index % 5)).await;
    let done = Mutex::new(Vec::new());
    let work = async |_| {
        while let Some(claim) = jobs::claim(&site.desk, now(), jobs::ANY).await.unwrap() {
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
    let slow = jobs::claim(desk, now(), jobs::ANY).await.unwrap().unwrap();
    assert!(jobs::claim(desk, now(), jobs::ANY).await.unwrap().is_none());
    let next = jobs::claim(desk, now() + 2 * MINUTE, jobs::ANY).await.unwrap().unwrap();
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
