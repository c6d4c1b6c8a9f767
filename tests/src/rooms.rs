//! Two agents and a supervisor in real browsers, with customers and guests at the lab's carriers.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::drill::rooms::stage::{self, Party, Stage};
use chaos::endpoint::now;
use chaos::endpoint::tones::TonePhone;
use chaos::lab::{Mesh, Site, Topology, bin_dir};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Library, Page, Phone, PhoneOptions};
use chaos::wait::eventually;
use proto::time::Instant;
use serde_json::{Value, json};

/// The tones are far apart, because browsers send theirs loudly, and above the notes of the hold music.
pub const CALLER_HZ: u16 = 1_100;
pub const AGENT_HZ: u16 = 1_700;
pub const COLLEAGUE_HZ: u16 = 2_300;
pub const SUPERVISOR_HZ: u16 = 2_900;
pub const EXPERT_HZ: u16 = 3_400;
pub const GREETING_HZ: u16 = 1_400;
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct User {
    pub name: &'static str,
    pub tone: TonePhone,
    pub phone: Phone,
    page: Page,
}

pub struct Team {
    pub agent: User,
    pub colleague: User,
    pub supervisor: User,
    /// Somebody outside whom agents consult.
    pub expert: Party,
    pub stage: Stage,
    _browsers: [Browser; 2],
}

/// Starts two POPs with a node on a host of its own each. The app records into the domain "eu".
pub async fn open_stage() -> Result<Stage> {
    let mut plan = Topology { browsers: true, ..Topology::three_regions(&bin_dir()?) };
    plan.control.truncate(1);
    plan.pops.truncate(2);
    plan.apps.hosts = vec![("apps1".into(), "eu".into()), ("apps2".into(), "us".into())];
    let mesh = Mesh::start(&plan).await?;
    let dir = mesh.dir().display();
    std::fs::create_dir(mesh.dir().join("place"))?;
    for line in [
        format!("recording keygen {dir}/eu.key"),
        format!("domains put eu --place {dir}/place --public-key {dir}/eu.key.pub"),
    ] {
        mesh.meshctl_line(&line).await?;
    }
    Stage::open(mesh, "--domain eu").await
}

impl User {
    async fn log_in(
        stage: &Stage,
        page: Page,
        name: &'static str,
        tone: TonePhone,
    ) -> Result<Self> {
        let role = if name == "supervisor" { name } else { "agent" };
        let token = stage.tenant.token(name, &json!({ "role": role, "dial": ["+493"] }))?;
        let mut pops = Vec::from_iter(stage.mesh.sites().iter().map(Site::ws_url));
        // The caller is at the first POP, so that one agent is near and the others are not.
        pops.rotate_left(usize::from(name != "colleague"));
        let options = PhoneOptions {
            user: name,
            trunk: &stage.tenant.trunk,
            token: &token,
            pops: &pops,
            tone_hz: tone.hz,
            ..PhoneOptions::default()
        };
        let phone = Phone::add(&page, Library::Voxmesh, &options).await?;
        phone.wait_for(|state| state.is_registered).await?;
        let nodes = Vec::from_iter(stage.mesh.apps().iter().map(|node| node.centre_url()));
        phone.add_agent(&nodes, true).await?;
        phone.capture(&tone).await?;
        Ok(Self { name, tone, phone, page })
    }

    /// Reloads the page, and logs in again.
    pub async fn reload(&mut self, stage: &Stage) -> Result<()> {
        self.page.reload().await?;
        *self = Self::log_in(stage, self.page.clone(), self.name, self.tone.clone()).await?;
        Ok(())
    }

    /// Calls a method of voxmesh.js's `Agent`.
    pub async fn call(&self, method: &str, arguments: Value) -> Result<()> {
        self.phone.agent(&format!("{method}(...{arguments})")).await.map(drop)
    }

    /// Waits until the user has an item that `is_it`, and returns its ticket.
    pub async fn item(&self, is_it: impl Fn(&Value) -> bool) -> Result<String> {
        let mut items = Value::Null;
        let what = format!("the {} has the item", self.name);
        let found = eventually(&what, TIMEOUT, async || {
            items = self.phone.agent("state?.items").await?;
            let item = items.as_array().into_iter().flatten().find(|item| is_it(item));
            Ok(item.and_then(|item| Some(item.get("ticket")?.as_str()?.to_owned())))
        });
        found.await.with_context(|| items.to_string())
    }

    pub async fn active_ticket(&self) -> Result<String> {
        self.item(|item| item.get("state") == Some(&json!("active"))).await
    }

    pub async fn await_idle(&self) -> Result<()> {
        eventually(&format!("the {} has no item", self.name), TIMEOUT, async || {
            Ok((self.phone.agent("state.items.length").await? == 0).then_some(()))
        })
        .await
    }

    pub async fn hear(&self, hz: u16) -> Result<()> {
        stage::hear(&self.tone, hz, async || self.phone.capture(&self.tone).await).await
    }

    /// Returns when the browser played frames with this tone.
    pub async fn times(&self, hz: u16, period: &Range<Instant>) -> Result<Vec<Instant>> {
        self.phone.capture(&self.tone).await?;
        Ok(self.tone.hearing().times(hz, period))
    }
}

impl Team {
    /// The colleague is in Firefox, and the others are in Chromium.
    pub async fn open() -> Result<Self> {
        let mut stage = open_stage().await?;
        let chromium = BrowserOptions::new(Engine::Chromium).start(stage.mesh.dir()).await?;
        let firefox = BrowserOptions::new(Engine::Firefox).start(stage.mesh.dir()).await?;
        let log_in = async |browser: &Browser, name, hz| {
            User::log_in(&stage, browser.open_test_page().await?, name, TonePhone::new(hz)).await
        };
        let supervisor = log_in(&chromium, "supervisor", SUPERVISOR_HZ).await?;
        let colleague = log_in(&firefox, "colleague", COLLEAGUE_HZ).await?;
        let agent = log_in(&chromium, "agent", AGENT_HZ).await?;
        let expert = stage.add_party("iad1", TonePhone::new(EXPERT_HZ))?;
        Ok(Self { agent, colleague, supervisor, expert, stage, _browsers: [chromium, firefox] })
    }

    pub fn add_customer(&mut self) -> Result<Party> {
        self.stage.add_party("fra1", TonePhone::new(CALLER_HZ).with_greeting(GREETING_HZ))
    }

    /// Returns a new caller who talks with the agent, and the ticket. The colleague is available then.
    pub async fn take_call(&mut self, line: &str) -> Result<(Party, String)> {
        let caller = self.add_customer()?;
        self.colleague.call("setStatus", json!(["away"])).await?;
        self.agent.call("setStatus", json!(["available"])).await?;
        self.stage.dial(&caller, line)?;
        let ticket = self.agent.active_ticket().await?;
        tokio::try_join!(caller.hear(AGENT_HZ), self.agent.hear(CALLER_HZ))?;
        self.colleague.call("setStatus", json!(["available"])).await?;
        Ok((caller, ticket))
    }

    pub async fn finish_call(&self, caller: &Party) -> Result<()> {
        self.stage.hang_up(caller).await?;
        tokio::try_join!(self.agent.await_idle(), self.colleague.await_idle())?;
        eventually("no room and no guest is left", TIMEOUT, async || {
            let has_expert = !self.stage.calls_of(&self.expert)?.is_empty();
            Ok((!has_expert && self.stage.sum("pop_app_rooms").await == 0.0).then_some(()))
        })
        .await
    }

    /// Returns the three kinds of targets, each with the tone of who answers.
    pub fn targets(&self) -> [(Value, u16); 3] {
        [
            (json!({ "agent": "colleague" }), COLLEAGUE_HZ),
            (json!({ "queue": "support" }), COLLEAGUE_HZ),
            (json!({ "number": self.expert.number }), EXPERT_HZ),
        ]
    }

    pub async fn guest_hears(&self, guest_hz: u16, hz: u16) -> Result<()> {
        if guest_hz == EXPERT_HZ {
            self.expert.hear(hz).await
        } else {
            self.colleague.hear(hz).await
        }
    }

    pub async fn consult(&self, ticket: &str, to: &Value, guest_hz: u16) -> Result<()> {
        self.agent.call("consult", json!([ticket, to])).await?;
        tokio::try_join!(self.agent.hear(guest_hz), self.guest_hears(guest_hz, AGENT_HZ)).map(drop)
    }

    /// Waits until the nodes mix nothing, then stops them all. The caller must keep hearing `hz`.
    pub async fn check_direct(&mut self, caller: &Party, hz: u16) -> Result<()> {
        use chaos::process::Signal;

        let is_unmixed = async || Ok((self.stage.sum("pop_app_rooms").await == 0.0).then_some(()));
        eventually("no node mixes the call", TIMEOUT, is_unmixed).await?;
        caller.hear(hz).await?;
        let count = |start| caller.tone.hearing().times(hz, &(start..now())).len();
        // A browser's fake microphone runs slow while the machine is busy.
        eventually("the speaker sends at full pace", TIMEOUT, async || {
            Ok((count(now().before(Duration::from_millis(300))) >= 13).then_some(()))
        })
        .await?;
        let nodes = Vec::from_iter(self.stage.mesh.apps().iter().map(|node| node.host()));
        nodes.iter().try_for_each(|node| self.stage.mesh.signal(node, Signal::STOP))?;
        let start = now();
        // Longer, and the POPs would give the nodes up.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let frames = count(start);
        nodes.iter().try_for_each(|node| self.stage.mesh.signal(node, Signal::CONT))?;
        ensure!(
            frames >= 10,
            "the caller heard {frames} frames of {hz} Hz while the nodes stood still"
        );
        Ok(())
    }

    /// Lets the agent call a customer. Returns how many frames of the greeting of 100 ms the agent heard.
    pub async fn dial_out(&mut self) -> Result<(Party, usize)> {
        let customer = self.add_customer()?;
        self.agent.call("dial", json!([customer.number])).await?;
        tokio::try_join!(customer.hear(AGENT_HZ), self.agent.hear(CALLER_HZ))?;
        let answered = *customer.tone.hearing().answers.first().context("no answer")?;
        let first_second = answered..answered + Duration::from_secs(1);
        let frames = self.agent.times(GREETING_HZ, &first_second).await?.len();
        Ok((customer, frames))
    }
}
