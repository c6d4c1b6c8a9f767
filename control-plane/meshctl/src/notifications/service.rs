//! The notifier's loop: it examines the mesh, delivers what is due, and writes its status and its ledgers.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::join_all;
use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::notifier::{Ledger, NotifierFacts, Problem};
use mesh_host::{durable, files};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::note;
use meshctl_client::{excerpt, status, text};
use meshctl_host::config::{Host, Layout, Settings};
use meshctl_host::connection::{self, Connection};
use meshctl_host::notifications::receiver::{Receiver, names};
use meshctl_views::doctor::health::Health;
use meshctl_views::doctor::place;
use proto::control::NotificationSettings;

use super::notifier::{Examination, Notifier};
use super::tracker::{OUTAGE, Tracker};
use super::{delivery, format};

const INTERVAL: Duration = Duration::from_secs(10);
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(8);
const EXAMINATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of `meshctl health`.
const LOOK_BACK_SECONDS: u32 = 600;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(55);
/// Between attempts, once they have failed for a minute.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// On a host without the CA key, nothing else renews the certificate that the notifier uses.
const RENEWAL_INTERVAL: Duration = Duration::from_mins(60);
const EVIDENCE_LINES_MAX: usize = 6;
const HEARTBEAT_ERROR: &str = "the heartbeat:";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Quorum,
    NoQuorum,
    /// It has not examined the mesh, cannot do so, or was removed from it.
    Nothing,
}

struct Service {
    host: Host,
    notifier: Notifier,
    settings: NotificationSettings,
    saved: [Ledger; 2],
    reach: Reach,
    renewal_at: Instant,
    delivery_errors: Vec<String>,
    retry_at: Instant,
    heartbeat_error: Option<String>,
    heartbeat_at: Instant,
    /// The last warning, which is not logged again.
    warning: String,
}

pub(crate) async fn serve(connection: &Connection) -> Result<()> {
    const NO_HOST: &str = "the notifier runs only on a host of `meshctl up`, which starts it";
    let layout = Layout::of(&connection::ca_file(connection)?).context(NO_HOST)?;
    let host = Host { settings: Settings::load(&layout)?.context(NO_HOST)?, layout };
    let program = std::env::current_exe()?;
    let mut service = Service::new(host);
    // The status of an earlier run would count as that of a notifier that has stopped.
    service.publish();
    loop {
        let next = tokio::time::Instant::now() + INTERVAL;
        // Opened each time, because `up` changes the endpoints and renews the certificate.
        service.run_round(connection::open(connection)).await;
        tokio::time::sleep_until(next).await;
        // No upgrade restarts it, so that it watches the mesh meanwhile.
        if std::env::current_exe().is_ok_and(|now| now != program) && program.exists() {
            let error = Command::new(&program).args(std::env::args_os().skip(1)).exec();
            return Err(error).with_context(|| format!("{} cannot be run", program.display()));
        }
    }
}

pub(super) fn timestamp() -> String {
    format!("{:.0}", jiff::Timestamp::now())
}

fn describe(id: String, host: &str, finding: &Finding) -> Problem {
    let evidence = finding.evidence.iter().take(EVIDENCE_LINES_MAX);
    Problem {
        id,
        code: finding.code.to_owned(),
        host: host.to_owned(),
        place: place(finding),
        sentence: finding.sentence.clone(),
        evidence: evidence.map(|line| excerpt::shorten(line)).collect(),
        fix: finding.fix.clone(),
    }
}

fn write(path: &Path, value: &impl serde::Serialize, mode: u32) -> Result<()> {
    let bytes = serde_json::to_vec(value)?;
    let dir = path.parent().map_or(Ok(()), |dir| durable::create_dir(dir, 0o700));
    dir.and_then(|()| files::write(path, &bytes, mode))
        .with_context(|| format!("{} cannot be written", path.display()))
}

/// Returns the key, name and text of each receiver.
fn receivers(settings: &NotificationSettings) -> impl Iterator<Item = (usize, String, &String)> {
    let named = settings.receivers.iter().zip(names(&settings.receivers));
    named.filter_map(|(text, name)| Some((Receiver::parse(text).ok()?.key(), name, text)))
}

/// Tries the oldest message of each receiver, and returns the errors by the receivers' keys.
async fn deliver(
    tracker: &mut Tracker,
    settings: &NotificationSettings,
) -> BTreeMap<usize, String> {
    let waiting = receivers(settings)
        .filter_map(|(key, to, text)| Some((tracker.next_for(key)?.clone(), key, to, text)));
    let attempts = waiting.map(|(message, key, to, text)| async move {
        let outcome = delivery::send(settings, text, &message).await;
        (key, to, message, outcome)
    });
    let attempts = Vec::from_iter(attempts);
    let mut errors = BTreeMap::new();
    for (key, to, message, outcome) in join_all(attempts).await {
        match outcome {
            Ok(()) => {
                note(&format!("sent to {to}: {}", format::title(&settings.name, &message)));
                tracker.handle_delivery(&message.id, key);
            }
            Err(error) => _ = errors.insert(key, excerpt::shorten(&format!("{to}: {error:#}"))),
        }
    }
    errors
}

impl Service {
    fn new(host: Host) -> Self {
        let state = text::read(&host.layout.notifier_state()).unwrap_or_default();
        let saved: [Ledger; 2] = serde_json::from_str(&state).unwrap_or_default();
        Self {
            notifier: Notifier::new(host.settings.node_id, host.settings.id.clone(), saved.clone()),
            settings: host.layout.load_notifications(),
            host,
            saved,
            reach: Reach::Nothing,
            renewal_at: Instant::now(),
            delivery_errors: Vec::new(),
            retry_at: Instant::now(),
            heartbeat_error: None,
            heartbeat_at: Instant::now(),
            warning: String::new(),
        }
    }

    async fn run_round(&mut self, mesh: Result<Mesh>) {
        self.refresh_settings(mesh.as_ref().ok()).await;
        let is_used =
            !self.settings.receivers.is_empty() || !self.settings.heartbeat_url.is_empty();
        self.reach = Reach::Nothing;
        match &mesh {
            _ if !is_used => {}
            Ok(mesh) => self.examine(mesh).await,
            Err(error) => self.isolate(&unreachable(error), &[]),
        }
        if self.settings.receivers.is_empty() {
            let Settings { node_id, id, .. } = &self.host.settings;
            self.notifier = Notifier::new(*node_id, id.clone(), <_>::default());
        }
        let now = Instant::now();
        self.notifier.sending(now).for_each(|tracker| tracker.queue(&timestamp(), now));
        self.publish();
        self.deliver_all().await;
        self.publish();
        // Without a heartbeat, the outside monitor also reports that nothing is delivered. A receiver that works is
        // told of the others instead.
        let reaches_nobody = self.notifier.is_failing(now)
            && self.delivery_errors.len() >= self.settings.receivers.len();
        if self.reach == Reach::Quorum && !reaches_nobody && self.heartbeat_at <= now {
            self.send_heartbeat().await;
        }
        if let Some(mesh) = mesh.ok().filter(|_| self.renewal_at <= now) {
            self.renewal_at = now + RENEWAL_INTERVAL;
            let renewal = tokio::time::timeout(SETTINGS_TIMEOUT, self.renew_certificate(&mesh));
            if let Ok(Err(error)) = renewal.await {
                self.warn(format!("{error:#}"));
            }
        }
    }

    /// A removed host's certificate is left to expire.
    async fn renew_certificate(&self, mesh: &Mesh) -> Result<()> {
        let status = status::survey(mesh).await?;
        let own = format!("control-{}", self.host.settings.node_id);
        if status.healthy && status.nodes.iter().any(|node| node.name() == own) {
            crate::pki::renew_if_due(mesh).await?;
        }
        Ok(())
    }

    async fn refresh_settings(&mut self, mesh: Option<&Mesh>) {
        let mesh = mesh.map(|mesh| mesh.failing_fast().with_max_timeout(SETTINGS_TIMEOUT));
        let fetched = match &mesh {
            Some(mesh) => self.host.fetch_notifications(mesh).await.ok(),
            None => None,
        };
        let settings = fetched.unwrap_or_else(|| self.host.layout.load_notifications());
        if let Err(error) = self.host.layout.save_notifications(&settings) {
            self.warn(format!("{error:#}"));
        }
        if settings != self.settings {
            self.settings = settings;
            self.heartbeat_error = None;
            self.heartbeat_at = Instant::now();
            self.retry_at = Instant::now();
        }
    }

    async fn examine(&mut self, mesh: &Mesh) {
        let examine = async {
            mesh.learn_revocations().await;
            let health = Health::examine(mesh, LOOK_BACK_SECONDS).await;
            mesh.learn_members().await;
            health
        };
        let health = tokio::time::timeout(EXAMINATION_TIMEOUT, Box::pin(examine)).await;
        let health = match health.unwrap_or_else(|_| Err(anyhow!("no answer in time"))) {
            Ok(health) => health,
            Err(error) => return self.isolate(&unreachable(&error), &[]),
        };
        let running = health.facts.notifiers().filter(|(.., is_running)| *is_running);
        let notifiers = running.filter_map(|(member, it, _)| Some((member.node_id()?, it.clone())));
        let notifiers = Vec::from_iter(notifiers);
        if !health.facts.has_quorum {
            self.reach = Reach::NoQuorum;
            return self.isolate(&no_quorum(&health), &notifiers);
        }
        let node_id = self.host.settings.node_id;
        if health.facts.members.iter().all(|member| member.node_id() != Some(node_id)) {
            return self.notifier.handle_removal(Instant::now());
        }
        self.reach = Reach::Quorum;
        let problems = list_problems(&health, self.settings.receivers.len());
        let examination = Examination { problems, notifiers };
        let may_be_hidden = |problem: &Problem| health.may_hide(&problem.code, &problem.host);
        self.notifier.handle_examination(examination, may_be_hidden, Instant::now());
    }

    fn isolate(&mut self, cause: &Finding, notifiers: &[(u64, NotifierFacts)]) {
        let id = &self.host.settings.id;
        let problem = describe(String::new(), id, &cause.clone().at(id));
        self.notifier.handle_isolation(problem, notifiers, Instant::now());
    }

    async fn deliver_all(&mut self) {
        let now = Instant::now();
        let mut errors = BTreeMap::new();
        for tracker in self.notifier.sending(now).filter(|_| self.retry_at <= now) {
            errors.extend(deliver(tracker, &self.settings).await);
        }
        let errors = Vec::from_iter(errors.into_values());
        let keys = Vec::from_iter(receivers(&self.settings).map(|(key, ..)| key));
        if !self.notifier.handle_deliveries(&keys, !errors.is_empty(), now) {
            self.delivery_errors.clear();
        } else if !errors.is_empty() {
            self.warn(errors.join("; "));
            self.delivery_errors = errors;
            self.retry_at = if self.notifier.is_failing(now) { now + RETRY_INTERVAL } else { now };
        }
    }

    async fn send_heartbeat(&mut self) {
        if self.settings.heartbeat_url.is_empty() {
            return;
        }
        let outcome = delivery::heartbeat(&self.settings.heartbeat_url).await;
        self.heartbeat_error = outcome.err().map(|error| format!("{HEARTBEAT_ERROR} {error:#}"));
        match self.heartbeat_error.clone() {
            Some(error) => self.warn(error),
            None => self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL,
        }
    }

    /// A full disk stops no message: the ledgers then last only as long as the process, or in other hosts' copies.
    fn publish(&mut self) {
        let ledgers = self.notifier.ledgers().map(Ledger::clone);
        let status = NotifierFacts {
            written_at: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            receivers: self.settings.receivers.len(),
            errors: self.delivery_errors.iter().chain(&self.heartbeat_error).cloned().collect(),
            // A host that cannot examine the mesh would not report the loss of its quorum.
            is_failing: self.notifier.is_failing(Instant::now()) || self.reach == Reach::Nothing,
            is_isolated: self.reach != Reach::Quorum,
            ledger: ledgers[0].clone(),
        };
        let mut outcome = write(&self.host.layout.notifier_status(), &status, 0o644);
        if ledgers != self.saved {
            match write(&self.host.layout.notifier_state(), &ledgers, 0o600) {
                Ok(()) => self.saved = ledgers,
                failed => outcome = failed,
            }
        }
        if let Err(error) = outcome {
            self.warn(format!("{error:#}"));
        }
    }

    fn warn(&mut self, warning: String) {
        if warning != self.warning {
            note(&format!("warning: notifications: {warning}"));
            self.warning = warning;
        }
    }
}

/// Returns each reason for which `meshctl health` fails, except that the only receiver does.
fn list_problems(health: &Health, receivers: usize) -> Vec<Problem> {
    let can_arrive = |one: &Finding| {
        one.code != "notify_failing"
            || receivers > 1
            || one.evidence.iter().any(|line| line.contains(HEARTBEAT_ERROR))
    };
    let outages = health.outages().map(|(id, one)| (id + OUTAGE, one));
    let gaps = health.gaps();
    let all = health.problems().into_iter().chain(outages);
    let all = all.chain(gaps.iter().map(|(id, one)| (id.clone(), one)));
    all.filter(|(_, one)| can_arrive(one))
        .map(|(id, one)| describe(id, health.host_of(&one.node), one))
        .collect()
}

fn unreachable(error: &anyhow::Error) -> Finding {
    let sentence = "This host cannot examine the mesh, so it reports no other problem.";
    let fix = "On that host: meshctl health, and systemctl status control-plane";
    Finding::new("mesh_unreachable", sentence, fix).because(format!("{error:#}"))
}

fn no_quorum(health: &Health) -> Finding {
    if let Some(cause) = health.findings.iter().find(|one| one.code == "host_address_gone") {
        return cause.clone();
    }
    let silent = health.facts.members.iter().filter(|member| member.role.is_none());
    let silent = Vec::from_iter(silent.map(|member| health.host_of(&member.name)));
    let sentence = "This host reaches no quorum: the others are down, or it is cut off from them.";
    let fix = "Start the hosts that are down, or repair the network between them.";
    let evidence = (!silent.is_empty()).then(|| format!("it does not reach {}", silent.join(", ")));
    Finding { evidence: Vec::from_iter(evidence), ..Finding::new("no_quorum", sentence, fix) }
}
