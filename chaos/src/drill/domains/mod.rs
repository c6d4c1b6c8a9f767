//! `[[load.domain]]`: contact centres that work while the carriers' calls of a drill run.

mod callers;
mod campaign;
mod chats;
mod deployment;
mod evidence;
pub(super) mod judge;
mod refunds;

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use proto::time::Instant;
use tokio::time::{sleep, timeout};

use self::callers::{Callers, MENU_HZ, MUSIC_HZ};
use self::campaign::Campaign;
use self::chats::Visitors;
use self::deployment::{Deployment, HAPROXY_PATH};
use self::judge::{DESK, MESSAGES, PLACES, REFUNDS};
use self::refunds::Refunds;
use super::fault::Target;
use super::figures::WatchPeriod;
use super::file::{Domain, Drill};
use super::timeline::Timeline;
use super::verdict::{Defect, Run};
use crate::endpoint;
use crate::lab::desk::bot_services::BotServices;
use crate::lab::web::WebServer;
use crate::lab::{Mesh, Topology};
use crate::peers::browser::{Browser, BrowserOptions, Engine, Page};
use crate::peers::{check_installed, tone, write_wav};
use crate::screen::Screen;

/// How long an operator's tools take to decide that the primary database is lost.
const PROMOTION_DELAY: Duration = Duration::from_secs(5);
/// The time for takeovers, before `two_way_for` begins.
const RECOVERY: Duration = Duration::from_secs(15);
/// For each sign that desk works. A campaign repeats a call that the mesh refused after a minute.
const STEP_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(400);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Longer than any caller stays in the menu.
const SOUND_SECONDS: usize = 150;

struct Outage {
    region: String,
    began: Instant,
    unix_ms: u128,
}

/// Empty for a drill without domains.
pub(super) struct Centres<'a> {
    all: Vec<Centre<'a>>,
    recovery: Duration,
    two_way: Duration,
    outage: Option<Outage>,
    _peers: Option<(Browser, WebServer)>,
}

struct Centre<'a> {
    domain: &'a Domain,
    hotline: String,
    callers: Callers,
    visitors: Visitors,
    /// The number of each visitor's messages, once they have stopped.
    written: Vec<u32>,
    campaign: Campaign,
    refunds: Option<Refunds<'a>>,
    chat_agent: Page,
    deployment: Deployment,
    run: Run,
}

fn add_findings(run: &mut Run, row: &'static str, checked: usize, found: Vec<String>) {
    run.checked.push((row, checked));
    run.flaws.extend(found.into_iter().map(|words| Defect { row, words }));
}

/// Returns when it came true, or when the wait timed out. An error counts as false.
async fn time_of(is_true: impl AsyncFn() -> Result<bool>) -> Instant {
    let deadline = endpoint::now() + STEP_TIMEOUT;
    loop {
        let began = endpoint::now();
        if is_true().await.unwrap_or(false) || endpoint::now() >= deadline {
            return endpoint::now();
        }
        // A query starts psql, which must not take scarce CPU time from desk. One that hangs has used none.
        sleep((2 * (endpoint::now() - began)).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
    }
}

async fn serve_sounds(mesh: &Mesh) -> Result<WebServer> {
    let dir = mesh.dir().to_owned();
    for hz in [MENU_HZ, MUSIC_HZ] {
        write_wav(&dir.join(format!("{hz}.wav")), 8_000, tone(hz, 8_000).repeat(SOUND_SECONDS))?;
    }
    let read = move |path: &str| {
        let hz = [MENU_HZ, MUSIC_HZ].into_iter().find(|hz| path == format!("/{hz}.wav"))?;
        std::fs::read(dir.join(format!("{hz}.wav"))).ok()
    };
    let host = mesh.sites().last().context("no POP")?.carrier;
    WebServer::start(host, Box::new(move |request| read(&request.path).unwrap_or_default())).await
}

/// Gives the nodes scripted speech engines, if a domain has `refunds`.
pub(super) async fn start_bot_services(
    drill: &Drill,
    topology: &mut Topology,
) -> Result<Option<BotServices>> {
    if !drill.load.domains.iter().any(|domain| domain.refunds) {
        return Ok(None);
    }
    let services = BotServices::start().await?;
    topology.apps.settings = services.node_settings();
    Ok(Some(services))
}

impl<'a> Centres<'a> {
    pub(super) async fn open(
        mesh: &Mesh,
        drill: &'a Drill,
        bot_services: Option<&'a BotServices>,
        screen: &mut Screen,
    ) -> Result<Self> {
        let mut all = Vec::new();
        let mut peers = None;
        if drill.has_domains() {
            ensure!(
                Path::new(HAPROXY_PATH).exists(),
                "haproxy is not installed: apt-get install haproxy"
            );
            check_installed("psql", "postgresql")?;
            check_installed("espeak-ng", "espeak-ng")?;
            let sounds = serve_sounds(mesh).await?;
            let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
            for (position, domain) in drill.load.domains.iter().enumerate() {
                screen.line(&format!("  the contact centre of {} starts", domain.name));
                let services = bot_services.filter(|_| domain.refunds);
                let centre =
                    Centre::open(mesh, drill, position, &browser, &sounds.url, services).await;
                all.push(centre.with_context(|| format!("domain {}", domain.name))?);
            }
            peers = Some((browser, sounds));
        }
        let recovery = drill.stretch(RECOVERY);
        Ok(Self { all, recovery, two_way: drill.verdict.two_way, outage: None, _peers: peers })
    }

    pub(super) async fn fill(&mut self) -> Result<()> {
        try_join_all(self.all.iter_mut().map(|it| it.callers.dial(&it.hotline))).await?;
        for Centre { domain, visitors, campaign, deployment, chat_agent, .. } in &mut self.all {
            visitors.start().await?;
            chat_agent.wait_for("drill.replies").await.context("no agent takes the chat")?;
            campaign.start(&deployment.api, domain.leads).await?;
        }
        Ok(())
    }

    /// Comes just before the fault, because the bot waits only seconds for an answer.
    pub(super) async fn begin_refunds(&mut self) -> Result<()> {
        let all = self.all.iter_mut().flat_map(|centre| &mut centre.refunds);
        try_join_all(all.map(Refunds::begin)).await.map(drop)
    }

    /// Silences what the centres have in a region whose nodes were silenced at `began`.
    pub(super) fn lose(&mut self, target: &Target, began: Instant) -> Result<()> {
        let Target::Region(region) = target else { return Ok(()) };
        let unix_ms = UNIX_EPOCH.elapsed()?.as_millis();
        self.outage = Some(Outage { region: region.clone(), began, unix_ms });
        let mut hit = self.all.iter_mut().filter(|it| it.domain.regions.contains(region));
        hit.try_for_each(|centre| centre.deployment.lose_first_region())
    }

    fn watch(&self, outage: &Outage) -> WatchPeriod {
        let fault = outage.began;
        WatchPeriod { fault, end: fault + self.recovery + self.two_way, two_way: self.two_way }
    }

    /// Promotes the standby, and waits until desk works and the callers have been listened to.
    pub(super) async fn recover(&mut self, notes: &Timeline) -> Result<()> {
        let Some(outage) = self.outage.as_ref().filter(|_| !self.all.is_empty()) else {
            return Ok(());
        };
        let end = self.watch(outage).end;
        try_join_all(self.all.iter_mut().map(|it| it.recover(&outage.region, notes))).await?;
        sleep(end - endpoint::now()).await;
        Ok(())
    }

    /// Lets the agents serve all who wait, and the campaigns finish.
    pub(super) async fn empty(&mut self, screen: &mut Screen) -> Result<()> {
        if !self.all.is_empty() {
            screen.line("  the agents empty the queues");
        }
        try_join_all(self.all.iter_mut().map(Centre::empty)).await.map(drop)
    }

    pub(super) async fn judge(mut self, mesh: &Mesh, run: &mut Run) -> Result<()> {
        let Some(outage) = self.outage.take() else { return Ok(()) };
        let watch = self.watch(&outage);
        for centre in &mut self.all {
            centre.judge(mesh, &outage, watch, run).await?;
        }
        Ok(())
    }
}

impl<'a> Centre<'a> {
    async fn open(
        mesh: &Mesh,
        drill: &'a Drill,
        position: usize,
        browser: &Browser,
        sounds: &str,
        bot_services: Option<&'a BotServices>,
    ) -> Result<Self> {
        let domain = drill.load.domains.get(position).context("no such domain")?;
        let hotline = format!("+1202555010{position}");
        let deployment =
            Deployment::start(mesh, drill, domain, &hotline, sounds, bot_services).await?;
        let region = domain.regions.first().context("no region")?;
        let refunds =
            bot_services.map(|it| Refunds::new(mesh, it, region, &hotline, &deployment.api));
        let callers = Callers::new(mesh, domain, position)?;
        let campaign = Campaign::route(mesh, &domain.name, position).await?;
        // With Opus, the browsers would need more than two cores.
        mesh.meshctl_line(&format!("trunks set {}-web codecs=PCMU", domain.name)).await?;
        mesh.settled().await?;
        for number in 1..=domain.agents {
            deployment.add_agent(browser, &format!("calls{number}"), true).await?;
        }
        Ok(Self {
            domain,
            hotline,
            callers,
            visitors: Visitors::new(drill, &deployment.api, domain.chats),
            written: Vec::new(),
            campaign,
            refunds: refunds.transpose()?,
            chat_agent: deployment.add_agent(browser, "chats", false).await?,
            deployment,
            run: Run::default(),
        })
    }

    async fn recover(&mut self, lost: &String, notes: &Timeline) -> Result<()> {
        let Some(mut refunds) = self.refunds.take() else { return self.promote(lost, notes).await };
        let ((count, found), promoted) = tokio::join!(refunds.finish(), self.promote(lost, notes));
        add_findings(&mut self.run, REFUNDS, count, found);
        self.refunds = Some(refunds);
        promoted
    }

    async fn promote(&mut self, lost: &String, notes: &Timeline) -> Result<()> {
        sleep(PROMOTION_DELAY).await;
        let name = &self.domain.name;
        let is_hit = self.domain.regions.contains(lost);
        let promoted = endpoint::now();
        if is_hit {
            notes.add("drill", format!("promotes the standby database of {name}"));
            self.deployment.query("SELECT pg_promote()").await?;
        }
        let placed = format!(
            "SELECT 1 FROM attempt WHERE call_id IS NOT NULL AND placed_at > {}",
            UNIX_EPOCH.elapsed()?.as_millis()
        );
        let dials = time_of(async || Ok(!self.deployment.query(&placed).await?.is_empty()));
        let chats = async {
            let written = timeout(STEP_TIMEOUT, self.visitors.stop()).await;
            self.written = written.context("desk takes no messages")?;
            let acknowledged = endpoint::now();
            self.chat_agent.run("drill.closesChats = true").await?;
            let is_next_served = async || {
                Ok(self.visitors.read().await?.get(1).is_some_and(|chat| !chat.replies.is_empty()))
            };
            anyhow::Ok((acknowledged, time_of(is_next_served).await))
        };
        let (dialled, chats) = tokio::join!(dials, chats);
        let (acknowledged, routed) = chats?;
        let signs =
            [("takes messages", acknowledged), ("has routed a chat", routed), ("dials", dialled)];
        for (what, at) in signs.into_iter().filter(|_| is_hit) {
            notes.add_at(at, &format!("desk of {name}"), what);
            self.run.delays.push((DESK, at - promoted));
        }
        Ok(())
    }

    async fn empty(&mut self) -> Result<()> {
        let passed = self.callers.drain().await?;
        let waited = self.domain.waiting + self.domain.in_menu;
        add_findings(&mut self.run, PLACES, waited.into(), passed);
        let open = "SELECT id FROM conversation WHERE state NOT IN ('closed', 'bot') \
                    UNION SELECT id FROM lead WHERE due_at IS NOT NULL \
                    UNION SELECT id FROM attempt WHERE result IS NULL AND to_timestamp(placed_at / 1000) > now() - interval '10 s'";
        time_of(async || Ok(self.deployment.query(open).await?.is_empty())).await;
        let mut left = Vec::from_iter(
            self.deployment.query(open).await?.lines().map(|id| format!("{id}: not finished")),
        );
        let chats = self.visitors.read().await?;
        left.extend(judge::check_chat_order(&chats));
        add_findings(&mut self.run, PLACES, chats.len(), left);
        let replies: u32 = self.chat_agent.eval("drill.replies").await?;
        let messages = (replies + self.written.iter().sum::<u32>()).try_into()?;
        add_findings(
            &mut self.run,
            MESSAGES,
            messages,
            judge::check_messages(&chats, &self.written, replies),
        );
        Ok(())
    }
}
