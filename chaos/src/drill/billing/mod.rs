//! Collects the merged CDRs of a drill in both ways: from `meshctl calls export`, and as `call.billed` at a webhook.

mod judge;

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

pub(super) use self::judge::rows;
use self::judge::{CarrierRecords, EVENTS, EXPORT};
use super::file::Drill;
use super::verdict::Run;
use crate::endpoint::{self, Report};
use crate::lab::web::WebServer;
use crate::lab::{Mesh, Node};

/// Callees ring this long, as people's phones do.
pub(super) const RING: Duration = Duration::from_millis(200);
/// The shortest wait for a better record that a POP allows.
const WAIT_SECONDS: u64 = 10;
/// A POP takes up to 32 s to find that a peer has left, and an estimated record then waits.
const TIMEOUT: Duration = Duration::from_secs(60 + 2 * WAIT_SECONDS);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The billing system of a drill.
pub(super) struct Billing {
    webhook: WebServer,
    tolerance: Duration,
    timeout: Duration,
}

impl Billing {
    /// Gives each POP a sink, before the mesh starts.
    pub(super) async fn prepare(mesh: &Mesh, drill: &Drill) -> Result<Option<Self>> {
        let Some(tolerance) = drill.verdict.billed_within else { return Ok(None) };
        let webhook =
            WebServer::start(Ipv4Addr::LOCALHOST.into(), Box::new(|_| Vec::new())).await?;
        let secret = mesh.dir().join("billing.secret");
        fs::write(&secret, format!("whsec_{}", "abcd".repeat(11)))?;
        let sink = format!(
            "\n[[outbox]]\nname = 'billing'\nurl = '{}'\nsecret_file = '{}'\nevents = ['call.billed']\n",
            webhook.url,
            secret.display()
        );
        for site in mesh.sites() {
            let path = mesh.config(&Node::pop(&site.id));
            let table = format!("[pop]\ncdr_wait_seconds = {WAIT_SECONDS}\n");
            fs::write(&path, fs::read_to_string(&path)?.replacen("[pop]\n", &table, 1) + &sink)?;
        }
        Ok(Some(Self { webhook, tolerance, timeout: drill.stretch(TIMEOUT) }))
    }

    pub(super) async fn import_prices(mesh: &Mesh) -> Result<()> {
        let deck = mesh.dir().join("prices.csv");
        fs::write(&deck, judge::RATE_DECK)?;
        let deck = deck.display().to_string();
        let mut revision = 0;
        for site in mesh.sites() {
            let has_others = mesh.sites().iter().any(|other| other.region != site.region);
            for suffix in [""].into_iter().chain(has_others.then_some("-over")) {
                let trunk = format!("carrier-{}{suffix}", site.id);
                let output =
                    mesh.meshctl(&["prices", "import", &trunk, &deck, "-o", "json"]).await?;
                let written: Value = serde_json::from_str(&output)?;
                revision =
                    written.get("revision").and_then(Value::as_u64).context("no revision")?;
            }
        }
        mesh.in_view(revision, Duration::from_secs(10)).await
    }

    /// Returns each event once. A webhook gets the same event again if its response was lost.
    fn events(&self) -> Result<Vec<Value>> {
        let bodies = BTreeSet::from_iter(self.webhook.posts().into_iter().map(|post| post.body));
        let read = |body: &Vec<u8>| {
            let mut event: Value = serde_json::from_slice(body)?;
            event.get_mut("data").map(Value::take).context("an event has no data")
        };
        bodies.iter().map(read).collect()
    }

    /// Waits until every call has its records, and then for a second record that might follow.
    pub(super) async fn judge(&self, mesh: &Mesh, reports: &[Report], run: &mut Run) -> Result<()> {
        let carrier = CarrierRecords::of(reports, self.tolerance);
        let deadline = endpoint::now() + self.timeout;
        while endpoint::now() < deadline
            && (has_open_records(mesh) || !carrier.compare(EVENTS, &self.events()?).is_empty())
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let export = mesh.meshctl(&["calls", "export", "--allow-incomplete"]).await?;
        let export: Vec<Value> =
            export.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        run.flaws.extend(carrier.compare(EXPORT, &export));
        run.flaws.extend(carrier.compare(EVENTS, &self.events()?));
        run.checked.extend(carrier.count(&export));
        Ok(())
    }
}

fn has_open_records(mesh: &Mesh) -> bool {
    let mut living = mesh.sites().iter().filter(|site| mesh.is_running(&Node::pop(&site.id)));
    living.any(|site| {
        let data = mesh.dir().join("data").join(&site.id);
        ["running.jsonl", "provisional.jsonl", "claims.jsonl"]
            .iter()
            .any(|it| data.join(it).exists())
    })
}
