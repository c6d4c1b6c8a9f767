//! Two deployments in two residency domains of one mesh.

use anyhow::{Context, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, admin};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, start_mesh};
use tests::scene::{SIN, sum};

const US_HOTLINE: &str = "+12025550198";

async fn deploy(mesh: &Mesh, region: &str, pop: &str, number: &str) -> Result<(Desk, Api)> {
    let node = mesh.app(&format!("{pop}--apps"))?.clone();
    let mut desk = Desk::init(mesh, region, &[mesh.site(pop)?], &[node]).await?;
    desk.edit("centre.toml", |text| format!("regions = ['{region}']\n{text}"))?;
    desk.connect(mesh, number).await?;
    desk.record(mesh, region, region).await?;
    mesh.meshctl_line(&format!("tenants set {region} --destinations +656")).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    Ok((desk, api))
}

async fn post_erasure(desk: &Desk, mesh: &Mesh, node: &str, number: &str) -> Result<(u16, String)> {
    let token = std::fs::read_to_string(desk.dir.join("api.token"))?;
    let headers = format!(
        "Authorization: Bearer {}\r\nContent-Type: application/x-www-form-urlencoded\r\n",
        token.trim()
    );
    let body = format!("Number=%2B{}", &number[1..]);
    admin::request(
        mesh.app(node)?.api,
        "POST /2010-04-01/Accounts/ACeu/Erasures.json",
        &headers,
        &body,
    )
    .await
}

#[test]
fn no_event_program_recording_or_erasure_of_one_reaches_the_other() {
    crate::run(async {
        let scene = start_mesh(&["fra1", "iad1"]).await?;
        let mesh = &scene.mesh;
        mesh.client().import("main", &[US_HOTLINE.into()]).await?;
        let eu = deploy(mesh, "eu", "fra1", HOTLINE).await?;
        let us = deploy(mesh, "us", "iad1", US_HOTLINE).await?;
        let phone = Callers::start(mesh, "sin1")?;
        // Each call enters beside the other domain's node.
        for ((desk, api), region, entry, number) in
            [(&eu, "eu", "iad1", HOTLINE), (&us, "us", "fra1", US_HOTLINE)]
        {
            let claims = json!({ "role": "agent", "phone": SIN, "mask": true });
            let token =
                Tenant::open(region, desk.dir.join("signing.key"))?.token("remote", &claims)?;
            let agent = Client::log_in(mesh.apps(), token).await?;
            agent.set_status("available").await?;
            let callers = Callers::start(mesh, entry)?;
            let node = mesh.apps().iter().find(|node| node.region == region).context("no node")?;
            callers.dial(CUSTOMER, number);
            assert_eq!(agent.item("active").await?.from.as_deref(), Some("anonymous"));
            let count = sum(&admin::get(node.admin, "/metrics").await?, "pop_app_started_total");
            assert_eq!(count, 1.0, "the program did not run at {}", node.id);
            callers.agent.hang_up_all();
            let report = eventually("the agent's call ends", TIMEOUT, async || {
                Ok(phone.agent.reports()?.pop())
            })
            .await?;
            ensure!(!report.from.contains(&CUSTOMER[1..]), "the agent saw {}", report.from);

            let contacts = api.wait_for("/v1/contacts", "/items/0").await?;
            let path = format!(
                "/v1/contacts/{}/timeline",
                contacts["items"][0]["id"].as_str().unwrap_or_default()
            );
            api.wait_for(&path, "/items/0/recordings/0").await?;
        }
        for ((_, api), own, other) in [(&eu, "eu", "us"), (&us, "us", "eu")] {
            let contact = api.get("/v1/contacts").await?["items"][0]["id"]
                .as_str()
                .context("no contact")?
                .to_owned();
            let calls = api.get(&format!("/v1/contacts/{contact}/timeline")).await?["items"].take();
            ensure!(calls[0]["app"] == format!("{own}-line") && calls[1].is_null(), "{calls}");
            let recording = calls[0]["recordings"][0]["id"].as_str().unwrap_or_default();
            let files = |region| {
                crate::machine::sh(&format!("find {}/place-{region}", mesh.dir().display()))
            };
            ensure!(files(own)?.contains(recording) && !files(other)?.contains(recording));
            reseal_for_a_minor(api, &contact, recording, mesh).await?;
        }

        assert_eq!(post_erasure(&eu.0, mesh, "iad1--apps", CUSTOMER).await?.0, 403);
        assert_eq!(post_erasure(&eu.0, mesh, "fra1--apps", HOTLINE).await?.0, 400);
        let (_, erased) = post_erasure(&eu.0, mesh, "fra1--apps", CUSTOMER).await?;
        assert_eq!(serde_json::from_str::<Value>(&erased)?["complete"], true, "{erased}");
        for (pop, app, is_kept) in [("iad1", "eu-line", false), ("fra1", "us-line", true)] {
            let cdr = scene
                .cdrs(pop)?
                .into_iter()
                .find(|cdr| cdr["app"] == app && cdr["parent_call_id"].is_null())
                .context(app)?;
            assert_eq!(cdr["from"] == CUSTOMER, is_kept, "{cdr}");
        }
        Ok(())
    });
}

async fn reseal_for_a_minor(api: &Api, contact: &str, recording: &str, mesh: &Mesh) -> Result<()> {
    let minor = json!({ "profile": { "phones": [CUSTOMER] }, "is_minor": true });
    api.send(&format!("PUT /v1/contacts/{contact}"), &minor).await?;
    eventually("the recording leaves the mesh's store", TIMEOUT, async || {
        Ok((!mesh.meshctl_line("recording list --output json").await?.contains(recording))
            .then_some(()))
    })
    .await?;
    let (status, wav) =
        api.exchange(&format!("GET /v1/recordings/{recording}"), &Value::Null).await?;
    ensure!(status == 200 && wav.starts_with("RIFF"), "{status}");
    Ok(())
}
