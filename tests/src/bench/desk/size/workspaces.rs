//! The requests of open workspaces that each show a customer, and the events of the calls that they take.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chaos::lab::admin;
use chaos::lab::desk::Desk;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::unix_ms;
use crate::bench::desk::pages::cookie;

pub(super) const WINDOW: Duration = Duration::from_secs(30);
/// A machine that is too slow takes longer for the window, instead of failing requests.
static IN_FLIGHT: Semaphore = Semaphore::const_new(16);
/// An agent takes 30 calls in 8 hours.
const CALL_INTERVAL: Duration = Duration::from_mins(16);
/// The router reports five intervals for a call and the pause after it.
const AGENT_INTERVAL: Duration = Duration::from_secs(CALL_INTERVAL.as_secs() / 5);
/// Each path with its interval in seconds, as in `control-plane/desk/web`. A call and its customer are read
/// each minute, and eleven more times at first and at its five events: 27 times in 16 minutes.
const POLLS: [(&str, u64); 13] = [
    ("/v1/inbox?view=mine", 30),
    ("/v1/inbox/counts", 30),
    ("/v1/labels", 60),
    ("/v1/me/figures?time_zone=ZONE", 60),
    // Each 10 s, but not in a call.
    ("/v1/me/campaigns", 15),
    ("/v1/calls/CALL", 35),
    ("/v1/calls/CALL/transcript", 35),
    ("/v1/contacts/CONTACT/timeline", 35),
    ("/v1/settings", 60),
    ("/v1/centre", 60),
    ("/v1/colleagues", 60),
    ("/v1/connectors", 60),
    ("/v1/channels", 60),
];
const OTHER_READS: [(&str, u64); 2] = [
    // At first, and after the five events of a call and its note.
    ("/v1/contacts/CONTACT/screening", 137),
    // The phone renews its token of an hour.
    ("/v1/me/phone", 1_800),
];

/// The ids of a contact with ten calls, and of the last of them.
#[derive(Clone)]
pub(super) struct Customer {
    pub(super) contact: String,
    pub(super) call: String,
}

/// Returns the number of an agent's customer.
pub(super) fn phone(agent: u32) -> String {
    format!("+49302312{agent:04}")
}

/// Returns the connection, once the answer has begun.
pub(super) async fn open_stream(
    address: SocketAddr,
    path: &str,
    header: &str,
) -> Result<TcpStream> {
    let mut socket = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: desk\r\nConnection: close\r\n{header}\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut status = [0; 12];
    socket.read_exact(&mut status).await?;
    ensure!(status.ends_with(b"200"), "{path}: {}", String::from_utf8_lossy(&status));
    Ok(socket)
}

async fn post(address: SocketAddr, path: &str, headers: &str, body: &str) -> Result<()> {
    let (status, answer) = admin::request(address, &format!("POST {path}"), headers, body).await?;
    ensure!(status < 300, "{path}: {status} {answer}");
    Ok(())
}

fn rfc3339(unix_ms: u64) -> Result<String> {
    Ok(jiff::Timestamp::from_millisecond(unix_ms.try_into()?)?.to_string())
}

/// One agent's page, and the mesh's events about that agent.
struct Workspace {
    address: SocketAddr,
    key: hmac::Key,
    agent: u32,
    customer: Customer,
    zone: String,
}

impl Workspace {
    fn user_id(&self) -> String {
        format!("{}00-0000-7000-8000-000000000000", 100_000 + self.agent)
    }

    async fn read(&self, path: &str) -> Result<()> {
        let Customer { call, contact } = &self.customer;
        let path =
            path.replace("ZONE", &self.zone).replace("CALL", call).replace("CONTACT", contact);
        let _permit = IN_FLIGHT.acquire().await?;
        let (status, body) =
            admin::request(self.address, &format!("GET {path}"), &cookie(self.agent), "").await?;
        // There is no router to ask, and desk caches that as it does an answer.
        ensure!(
            status == 200 || (status, &*path) == (424, "/v1/centre"),
            "{path}: {status} {body}"
        );
        Ok(())
    }

    async fn report(&self, kind: &str, id: &str, data: &Value) -> Result<()> {
        let body = json!({ "type": kind, "id": id, "data": data }).to_string();
        let _permit = IN_FLIGHT.acquire().await?;
        let seconds = unix_ms()? / 1_000;
        let tag =
            STANDARD.encode(hmac::sign(&self.key, format!("{id}.{seconds}.{body}").as_bytes()));
        let headers = format!(
            "webhook-id: {id}\r\nwebhook-timestamp: {seconds}\r\nwebhook-signature: v1,{tag}\r\n"
        );
        post(self.address, "/mesh/events", &headers, &body).await
    }

    async fn report_interval(&self) -> Result<()> {
        let now_ms = unix_ms()?;
        let data = json!({
            "agent": self.user_id(), "status": "available", "busy": false,
            "started_at": rfc3339(now_ms - 1_000 * AGENT_INTERVAL.as_secs())?, "ended_at": rfc3339(now_ms)?,
        });
        self.report("agent.interval", &format!("interval-{now_ms}-{}", self.agent), &data).await
    }

    /// Reports another call of the customer, opens the contact, and saves a note.
    async fn take_call(&self) -> Result<()> {
        let now_ms = unix_ms()?;
        let id = format!("{now_ms:024}{:08}", self.agent);
        let data = json!({
            "call_id": id, "app": "line", "direction": "inbound", "from": phone(self.agent),
            "ticket": format!("CA{id}-1"), "queue": "queue0", "entered_at": rfc3339(now_ms)?,
            "result": "answered", "agent": self.user_id(), "wrap_ms": 30_000,
        });
        for kind in
            ["program.started", "ticket.queued", "ticket.ended", "call.ended", "ticket.wrapped"]
        {
            let mut data = data.clone();
            if kind == "ticket.queued" {
                data.as_object_mut().context("no data")?.remove("result");
            }
            self.report(kind, &id, &data).await?;
            // Desk sends pages the changes of 100 ms at once, and the events of a real call are further apart.
            tokio::time::sleep(Duration::from_millis(120)).await;
        }
        self.read("/v1/contacts/CONTACT").await?;
        let path = format!("/v1/contacts/{}/notes", self.customer.contact);
        let headers = format!(
            "{}Origin: http://{}\r\nContent-Type: application/json\r\n",
            cookie(self.agent),
            self.address
        );
        let note = json!({ "text": "Asked about the last invoice.", "call_id": id });
        post(self.address, &path, &headers, &note.to_string()).await?;
        // After an action, a page reads again all that it polls.
        for (path, _) in POLLS {
            self.read(path).await?;
        }
        Ok(())
    }
}

/// Returns the times within the window at which the agents do something, evenly apart, with the agent of each.
fn schedule(agents: u32, interval: Duration) -> impl Iterator<Item = (Duration, u32)> {
    (0..)
        .map(move |index| (interval * index / agents, index % agents))
        .take_while(|(at, _)| *at < WINDOW)
}

#[derive(Clone, Copy)]
enum Action {
    Read(&'static str),
    TakeCall,
    ReportInterval,
}

pub(super) async fn replay(desk: &Desk, customers: &[Customer]) -> Result<()> {
    let secret = std::fs::read_to_string(desk.dir.join("app.secret"))?;
    let key =
        hmac::Key::new(hmac::HMAC_SHA256, &Sha256::digest(format!("events {}", secret.trim())));
    // It is about noon there, so that today has the whole shift. The sign of these names is reversed.
    let offset = (unix_ms()? / 3_600_000 % 24).cast_signed() - 12;
    let zone = format!("Etc/GMT{offset:+}").replace('+', "%2B");
    let reads = POLLS.into_iter().chain(OTHER_READS);
    let actions = reads
        .map(|(path, seconds)| (Action::Read(path), Duration::from_secs(seconds)))
        .chain([(Action::TakeCall, CALL_INTERVAL), (Action::ReportInterval, AGENT_INTERVAL)]);
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    for (action, interval) in actions {
        for (at, agent) in schedule(customers.len().try_into()?, interval) {
            let customer = customers.get(agent as usize).context("no customer")?.clone();
            let workspace = Workspace {
                address: desk.address,
                key: key.clone(),
                agent,
                customer,
                zone: zone.clone(),
            };
            tasks.spawn(async move {
                sleep_until(began + at).await;
                match action {
                    Action::Read(path) => workspace.read(path).await,
                    Action::TakeCall => workspace.take_call().await,
                    Action::ReportInterval => workspace.report_interval().await,
                }
            });
        }
    }
    tasks.join_all().await.into_iter().collect()
}
