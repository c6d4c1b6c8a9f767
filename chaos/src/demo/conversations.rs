//! Sample conversations by WhatsApp, SMS and web chat. A simulated provider accepts the replies.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use serde::Deserialize;
use serde_json::json;

use crate::lab::admin;
use crate::lab::desk::{Api, Desk};
use crate::lab::web::WebServer;

const SAMPLES: &str = include_str!("conversations.json");
const ACCOUNT: &str = "1";
const SECRET: &str = "demo";
/// The samples wait in Unassigned, so that they do not ring beside the demo's calls.
const KEYS: &str = "assignment = 'manual'\n";

#[derive(Deserialize)]
struct Sample {
    channel: String,
    /// A telephone number, or the number of a web visitor.
    from: String,
    texts: Vec<String>,
    label: Option<String>,
    priority: Option<String>,
}

/// Call it before desk serves.
pub(super) async fn start_provider(desk: &Desk) -> Result<WebServer> {
    let ip = desk.address.ip();
    desk.edit("desk.toml", |text| text.replace("reach = []", &format!("reach = ['{ip}']")))?;
    let answer = json!({ "verified_name": "A simulated provider" }).to_string();
    WebServer::start(ip, Box::new(move |_| answer.clone().into())).await
}

pub(super) async fn add(desk: &Desk, api: &Api, provider: &WebServer) -> Result<()> {
    let local = |text: String| {
        let url = format!("url = '{}'", provider.url);
        let lines = text.lines().map(|line| if line.starts_with("url =") { &url } else { line });
        KEYS.to_owned()
            + &Vec::from_iter(lines).join("\n").replace("\"ID\"", &format!("'{ACCOUNT}'"))
    };
    desk.put("channel whatsapp", "whatsapp", &format!("{SECRET} {SECRET}"), local).await?;
    desk.put("channel sms", "kannel", SECRET, local).await?;
    desk.put("channel shop", "chat", "", |text| local(text) + "\nask_address = 'never'").await?;
    let instructions = desk.run("channel check sms").await?;
    let token = instructions.split("?token=").nth(1).and_then(|rest| rest.split('&').next());
    let token = token.context("desk has printed no token for Kannel")?;
    let mut labels = BTreeMap::new();
    for sample in serde_json::from_str::<Vec<Sample>>(SAMPLES)? {
        for (id, text) in sample.texts.iter().enumerate() {
            receive(desk, &sample, &id.to_string(), text, token).await?;
        }
        if let Some(name) = sample.label.as_ref().filter(|name| !labels.contains_key(*name)) {
            labels.insert(name.clone(), api.post("/v1/labels", &json!({ "name": name })).await?);
        }
        let list = api.get("/v1/conversations").await?;
        let id =
            list.pointer("/items/0/id").and_then(|id| id.as_str()).context("no conversation")?;
        let add_labels = Vec::from_iter(sample.label.and_then(|name| labels.get(&name)));
        let change = json!({ "add_labels": add_labels, "priority": sample.priority });
        api.send(&format!("PATCH /v1/conversations/{id}"), &change).await?;
    }
    Ok(())
}

/// Sends a message as the provider or the widget would.
async fn receive(desk: &Desk, sample: &Sample, id: &str, text: &str, token: &str) -> Result<()> {
    let Sample { channel, from, .. } = sample;
    let digits = from.trim_start_matches('+');
    let (path, header, body) = match channel.as_str() {
        "whatsapp" => {
            let message =
                json!({ "from": digits, "id": id, "type": "text", "text": { "body": text } });
            let value =
                json!({ "metadata": { "phone_number_id": ACCOUNT }, "messages": [message] });
            let body = json!({ "entry": [{ "changes": [{ "value": value }] }] }).to_string();
            let tag =
                hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), body.as_bytes());
            let mut header = "X-Hub-Signature-256: sha256=".to_owned();
            tag.as_ref().iter().try_for_each(|byte| write!(header, "{byte:02x}"))?;
            (format!("/channels/{channel}"), header + "\r\n", body)
        }
        "sms" => {
            let path = format!("/channels/{channel}?token={token}&id={id}&from={digits}");
            (path, String::new(), text.to_owned())
        }
        _ => (
            format!("/chat/{channel}/messages"),
            format!("Authorization: Bearer {digits:0>32}\r\nContent-Type: application/json\r\n"),
            json!({ "id": id, "text": text }).to_string(),
        ),
    };
    let (status, answer) =
        admin::request(desk.address, &format!("POST {path}"), &header, &body).await?;
    ensure!(status < 300, "the channel {channel} answered {status}: {answer}");
    Ok(())
}
