//! The example flow for damaged goods, through the example bridge, while desk is killed.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::wait::eventually;
use serde_json::json;
use tests::desk::{Api, TIMEOUT, init_alone, serve_http, tool};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::run;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// The path and `Idempotency-Key` of each request.
type Requests = Arc<Mutex<Vec<(String, String)>>>;

/// It carries out each request, but never answers the first attempt.
async fn start_store() -> Result<Requests> {
    let requests = Requests::default();
    let seen = requests.clone();
    serve_http("127.0.0.1:8601", move |request| {
        let key = request.lines().find_map(|line| line.strip_prefix("idempotency-key: "));
        let attempt = (request.split(' ').nth(1)?.to_owned(), key.unwrap_or_default().to_owned());
        let mut seen = seen.lock().ok()?;
        let is_repeated = seen.iter().any(|(path, _)| *path == attempt.0);
        seen.push(attempt);
        is_repeated
            .then(|| ("application/json", r#"{"total": 59.9, "currency": "EUR"}"#.to_owned()))
    })
    .await?;
    Ok(requests)
}

fn start_bridge(desk: &Desk) -> Result<tokio::process::Child> {
    let mut python = tokio::process::Command::new(tool("twilio/bin/python")?);
    python.arg(tests::root().join("docs/examples/bridge.py"));
    python.args([&format!("{}/channels/bridge", desk.url()), "8600"]);
    python.envs([("BRIDGE_SECRET", SECRET), ("NO_PROXY", "*")]);
    Ok(python.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?)
}

/// Kills desk while it waits for the store.
async fn kill_during(desk: &mut Desk, requests: &Requests, path: &str) -> Result<()> {
    let has_asked = async || {
        Ok(requests
            .lock()
            .ok()
            .and_then(|all| all.iter().any(|(asked, _)| asked.starts_with(path)).then_some(())))
    };
    eventually(&format!("desk asks for {path}"), TIMEOUT, has_asked).await?;
    desk.serve().await
}

#[test]
fn the_damaged_goods_flow_survives_a_kill_at_every_step_and_refunds_once() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let requests = start_store().await?;
        desk.put("connector store", "store", "token", |text| {
            text.replace("https://store.example.com/api", "http://127.0.0.1:8601")
        })
        .await?;
        desk.put("flow damage", "damaged-goods", "", |text| text).await?;
        desk.put("channel bridge", "api", SECRET, |text| {
            text.replace("https://bridge.example.com", "http://127.0.0.1:8600") + "bot = true"
        })
        .await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let mut bridge = start_bridge(&desk)?;
        let mut input = bridge.stdin.take().context("no input")?;
        let mut output = BufReader::new(bridge.stdout.take().context("no output")?).lines();
        let mut expect = async |part: &str| {
            let line =
                tokio::time::timeout(TIMEOUT, output.next_line()).await??.unwrap_or_default();
            ensure!(line.contains(part), "{line:?} lacks {part:?}");
            Ok(())
        };

        let steps: [(&str, &str, &[&str]); 5] = [
            ("My order arrived damaged", "", &["order number"]),
            ("EX-1", "", &["postcode"]),
            ("10115", "/orders", &["photo"]),
            ("http://127.0.0.1:8601/photo", "/photo", &["still use it", "1. No", "2. Yes"]),
            ("1", "", &["Your case is 1001"]),
        ];
        for (count, (text, request, replies)) in (1..).zip(steps) {
            input.write_all(format!("{text}\n").as_bytes()).await?;
            // As soon as the message is stored, which is while its jobs run.
            while api.get("/v1/conversations").await?["items"][0]["received"] != count {}
            desk.serve().await?;
            if !request.is_empty() {
                kill_during(&mut desk, &requests, request).await?;
            }
            for reply in replies {
                expect(reply).await?;
            }
            desk.serve().await?;
        }
        let case = api.get("/v1/cases?view=approval").await?["items"][0]["id"].take();
        let case = format!("/v1/cases/{}", case.as_str().context("no case")?);
        let approval = api.get(&case).await?["approvals"][0]["id"].take();
        api.post(
            &format!("{case}/approvals/{}", approval.as_str().context("no approval")?),
            &json!({ "is_approved": true }),
        )
        .await?;
        kill_during(&mut desk, &requests, "/refunds").await?;
        api.wait_until(&case, |answer| answer["case"]["status"] == "resolved").await?;
        desk.serve().await?;
        expect("We have refunded 59.9 EUR").await?;

        let requests = requests.lock().ok().context("poisoned")?.clone();
        let refunds = Vec::from_iter(
            requests.iter().filter(|(path, _)| path == "/refunds").map(|(_, key)| key),
        );
        ensure!(
            refunds.len() == 2
                && BTreeSet::from_iter(&refunds).len() == 1
                && !refunds[0].is_empty(),
            "{requests:?}"
        );
        ensure!(api.get("/v1/cases").await?["items"] == json!([]), "a second case was opened");
        Ok(())
    });
}
