//! An application node's requests for the status of each desk that receives the events of its apps.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use hyper::{Request, StatusCode};
use mesh_host::diagnosis::facts::{DeskFacts, DeskStatus, ReplicationStatus, StandbyStatus};
use mesh_storage::http::Reach;
use mesh_storage::http::signature::{NODE_HEADER, sign_as_node};
use object_store::client::HttpClient;
use pop_core::view::View;
use proto::control::App;
use tokio::sync::watch;
use url::Url;

use super::probe::{self, Condition, INTERVAL, TIMEOUT};
use crate::clock::unix_ms;
use crate::failures::redact;

/// The facts about them travel in a heartbeat.
const DESKS_MAX: usize = 64;
const CHANNELS_MAX: usize = 10;

#[derive(Clone, PartialEq)]
struct Target {
    app: String,
    origin: String,
    secrets: Vec<String>,
    reach: Vec<String>,
}

impl Target {
    fn of(app: &App) -> Option<Self> {
        let url = Url::parse(&app.events_url).ok().filter(|url| url.path() == "/mesh/events")?;
        Some(Self {
            app: app.app_id.clone(),
            origin: url.origin().ascii_serialization(),
            secrets: app.secrets.clone(),
            reach: app.reach.clone(),
        })
    }
}

pub struct Desks {
    region: String,
    /// By origin.
    targets: watch::Sender<BTreeMap<String, Target>>,
}

impl Desks {
    pub fn start(region: String) -> (Self, watch::Receiver<Vec<DeskFacts>>) {
        let (targets, wanted) = watch::channel(BTreeMap::new());
        let (sender, facts) = watch::channel(Vec::new());
        tokio::spawn(run(wanted, sender));
        (Self { region, targets }, facts)
    }

    /// Asks each desk in the name of its first app.
    pub fn follow(&self, view: &View) {
        let apps = view.apps().filter(|app| view.may_run(&app.app_id, &self.region));
        let mut targets = BTreeMap::new();
        for target in apps.filter_map(Target::of) {
            if targets.len() < DESKS_MAX {
                targets.entry(target.origin.clone()).or_insert(target);
            }
        }
        self.targets.send_replace(targets);
    }
}

async fn run(
    mut wanted: watch::Receiver<BTreeMap<String, Target>>,
    facts: watch::Sender<Vec<DeskFacts>>,
) {
    let mut probes: Vec<DeskProbe> = Vec::new();
    loop {
        let mut new = wanted.borrow_and_update().clone();
        probes.retain(|probe| new.get(&probe.target.origin) == Some(&probe.target));
        new.retain(|origin, _| probes.iter().all(|probe| probe.target.origin != *origin));
        probes.extend(new.into_values().map(DeskProbe::new));
        facts.send_replace(join_all(probes.iter_mut().map(DeskProbe::run)).await);
        tokio::time::sleep(INTERVAL).await;
    }
}

struct DeskProbe {
    target: Target,
    client: HttpClient,
    condition: Condition,
}

impl DeskProbe {
    fn new(target: Target) -> Self {
        let reach = Reach { entries: &target.reach, urls: std::slice::from_ref(&target.origin) };
        let client = mesh_storage::http::client_within(TIMEOUT, reach);
        Self { target, client, condition: Condition::default() }
    }

    async fn run(&mut self) -> DeskFacts {
        let Target { app, origin, .. } = self.target.clone();
        let mut facts = DeskFacts { app, url: origin, ..DeskFacts::default() };
        match self.fetch(&mut facts.http_status).await {
            Ok(status) => facts.status = bound(status),
            Err(error) => facts.error = Some(probe::excerpt(&format!("{error:#}"))),
        }
        facts.steady_seconds = self.condition.update(facts.is_failing(), Instant::now());
        facts
    }

    async fn fetch(&self, http_status: &mut Option<u16>) -> Result<DeskStatus> {
        let Target { origin, secrets, .. } = &self.target;
        let signature = sign_as_node(secrets, unix_ms() / 1_000, DeskStatus::PATH.as_bytes());
        let request = Request::get(format!("{origin}{}", DeskStatus::PATH));
        let (mut status, mut body) =
            probe::fetch(&self.client, request.header(NODE_HEADER, signature)).await?;
        // 0.4.0 has only the probe for load balancers.
        let is_older = status == StatusCode::NOT_FOUND;
        if is_older {
            let request = Request::get(format!("{origin}/healthz"));
            (status, body) = probe::fetch(&self.client, request).await?;
        }
        *http_status = Some(status.as_u16());
        if is_older && (status.is_success() || status == StatusCode::SERVICE_UNAVAILABLE) {
            let problem = (!status.is_success()).then(|| String::from_utf8_lossy(&body).into());
            return Ok(DeskStatus { database_error: problem, ..DeskStatus::default() });
        }
        ensure!(status.is_success(), "it answers {status}");
        serde_json::from_slice(&body).ok().context("another program answers")
    }
}

/// A tenant may run this desk.
fn bound(status: DeskStatus) -> DeskStatus {
    let channels = status.channel_errors.iter().take(CHANNELS_MAX);
    let clean = |text: &String| redact(&probe::excerpt(text));
    DeskStatus {
        database_error: status.database_error.as_ref().map(clean),
        channel_errors: channels.map(|(name, why)| (probe::excerpt(name), clean(why))).collect(),
        replication: status.replication.as_ref().map(bound_replication),
        ..status
    }
}

fn bound_replication(status: &ReplicationStatus) -> ReplicationStatus {
    let standbys = status.standbys.iter().take(ReplicationStatus::HOSTS);
    let standbys = standbys.map(|it| StandbyStatus { host: probe::excerpt(&it.host), ..*it });
    let problems = status.problems.iter().take(ReplicationStatus::HOSTS);
    let problems = problems.map(|(host, why)| (probe::excerpt(host), probe::excerpt(why)));
    ReplicationStatus {
        active: probe::excerpt(&status.active),
        standbys: standbys.collect(),
        problems: problems.collect(),
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::HeaderMap;
    use axum::routing::get;
    use mesh_storage::http::signature::verify_node;

    use super::*;

    async fn ask(routes: Router, secret: &str) -> DeskFacts {
        let app = App {
            events_url: format!("http://{}/mesh/events", probe::serve(routes).await),
            secrets: vec![secret.into()],
            ..App::default()
        };
        DeskProbe::new(Target::of(&app).unwrap()).run().await
    }

    #[tokio::test]
    async fn the_request_is_signed_and_the_answer_loses_secrets_and_control_characters() {
        let status = async |headers: HeaderMap| {
            let header = headers[NODE_HEADER].to_str().unwrap();
            let body =
                r#"{"channel_errors":{"shop":"https://example.com/bot1:key\u001b refuses"}}"#;
            let signed = verify_node(&["right".into()], DeskStatus::PATH.as_bytes(), header);
            signed.map(|_| body).ok_or(StatusCode::UNAUTHORIZED)
        };
        let desk = Router::new().route(DeskStatus::PATH, get(status));
        let facts = ask(desk.clone(), "right").await;
        assert!(!facts.is_failing());
        assert_eq!(facts.status.channel_errors["shop"], "https://example.com  refuses");
        let facts = ask(desk, "wrong").await;
        assert!(facts.is_failing() && facts.http_status == Some(401));
    }

    #[tokio::test]
    async fn an_older_desk_is_asked_as_a_load_balancer_would() {
        let older = |status: StatusCode, text: &'static str| {
            Router::new().route("/healthz", get(async move || (status, text)))
        };
        assert!(!ask(older(StatusCode::OK, "ok\n"), "a").await.is_failing());
        let facts = ask(older(StatusCode::SERVICE_UNAVAILABLE, "it is read-only\n"), "a").await;
        assert_eq!(facts.status.database_error.as_deref(), Some("it is read-only"));
        assert!(ask(Router::new(), "a").await.error.unwrap().contains("404"));
    }
}
