//! Real browsers as phones. Pages prefer fra1; Bert's baresip and the menus are at iad1.

mod drills;
mod network;
mod refusals;

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use chaos::lab::browsers::{Tenant, wss_url};
use chaos::lab::{Mesh, Node, Site, Topology, bin_dir};
use chaos::peers::browser::{
    Browser, BrowserOptions, CallState, Engine, Library, Page, Phone, PhoneOptions,
};
use chaos::wait::eventually;
use proto::control::{Route, RouteCandidate};
use serde_json::{Value, json};
use tests::peers::baresip::{self, Baresip};
use tests::peers::tone;
use tests::scene::{IAD, Scene};

use crate::machine::TIMEOUT;
use crate::run;

/// Tones, in Hz.
const PAGE: u16 = 400;
const BERT: u16 = 750;
/// Users are named by the digits of their numbers.
const USERS: [&str; 3] = ["493023125001", "493023125002", "493023125003"];
const MENU_NUMBER: &str = "+493023126000";

struct Stage {
    bert: Baresip,
    scene: Scene,
    tenant: Tenant,
    pops: Vec<String>,
    /// Where the browsers run.
    namespace: Option<&'static str>,
    /// The servers that browsers trust.
    certificates: Vec<PathBuf>,
    /// With any, pages use only relays.
    ice_servers: Vec<Value>,
}

impl Stage {
    async fn start(change: impl FnOnce(&mut Topology)) -> Result<Self> {
        let mut plan = Topology { browsers: true, ..Topology::three_regions(&bin_dir()?) };
        plan.control.truncate(1);
        plan.pops.truncate(2);
        change(&mut plan);
        let mesh = Mesh::start(&plan).await?;
        let tenant = Tenant::create(&mesh, "acme", &[]).await?;
        let host = mesh.site("iad1")?.carrier;
        // baresip's media comes from whichever address of this machine the kernel picks.
        let public = plan.public.iter().map(IpAddr::to_string);
        let sources: Vec<_> = public.chain([host.to_string(), "127.0.0.1".into()]).collect();
        let bert = baresip::Phone::new("bert", host, 40_000);
        let bert = baresip::Phone { number: IAD, tone: Some(BERT), ..bert };
        let pops = match plan.public.is_empty() {
            true => mesh.sites().iter().map(Site::wss_url).collect(),
            false => plan.public.iter().copied().map(wss_url).collect(),
        };
        let stage = Self {
            bert: bert.start(mesh.dir()).await?,
            certificates: mesh.wss_certificates(),
            scene: Scene { mesh, revision: 0 },
            tenant,
            pops,
            namespace: None,
            ice_servers: Vec::new(),
        };
        let flags = format!("--pop iad1 --host {host} --source {}", sources.join(","));
        let patience = "--set failover.first_response_ms=32000";
        stage.operate(&format!("trunks put carrier-bert {flags} {patience}")).await?;
        stage.scene.route("1202", &["bert"]).await?;
        let candidates = vec![RouteCandidate::new("acme-web", 1, 1)];
        let prefix = "493023125".into();
        let route = Route { route_id: "web".into(), prefix, candidates, policy: None };
        stage.scene.mesh.client().put_route(route).await?;
        stage.scene.mesh.settled().await?;
        Ok(stage)
    }

    /// Starts a mesh whose menu dials `target` when the caller presses 1 and 2.
    async fn with_menu(
        target: &str,
        flags: &str,
        change: impl FnOnce(&mut Topology),
    ) -> Result<Self> {
        let stage = Self::start(|plan| {
            plan.apps.children = vec!["iad1".into()];
            change(plan);
        })
        .await?;
        let file = stage.scene.mesh.dir().join("menu.toml");
        let menu = format!(
            "languages = ['en']\nsteps.sales.dial = ['{target}']\n\
             steps.start = {{ say.en = 'Welcome.', keys.12 = 'sales', seconds = 60 }}"
        );
        std::fs::write(&file, menu)?;
        for line in [
            "tenants put acme --trunks acme-web --destinations +1202,+4930".to_owned(),
            format!("menus put desk {} --tenant acme {flags}", file.display()),
            format!("numbers import {MENU_NUMBER} --pool berlin"),
            format!("numbers allocate {MENU_NUMBER} --tenant acme --to app/desk"),
        ] {
            stage.operate(&line).await?;
        }
        Ok(stage)
    }

    async fn operate(&self, line: &str) -> Result<()> {
        self.scene.mesh.meshctl_line(line).await?;
        self.scene.mesh.settled().await
    }

    async fn open(&self, engine: Engine) -> Result<(Browser, Page)> {
        let certificates: Vec<_> = self.certificates.iter().map(PathBuf::as_path).collect();
        let options = BrowserOptions {
            namespace: self.namespace,
            certificates: &certificates,
            resolves_names: !self.ice_servers.is_empty(),
            ..BrowserOptions::new(engine)
        };
        let browser = options.start(self.scene.mesh.dir()).await?;
        let page = browser.open_test_page().await?;
        Ok((browser, page))
    }

    fn token(&self, user: &str) -> Result<String> {
        self.tenant.token(user, &json!({"dial": ["+1202", "+4930"]}))
    }

    fn options<'a>(&'a self, user: &'a str, token: &'a str) -> PhoneOptions<'a> {
        PhoneOptions {
            user,
            trunk: &self.tenant.trunk,
            token,
            pops: &self.pops,
            tone_hz: PAGE,
            answers: true,
            ice_servers: &self.ice_servers,
            relay_only: !self.ice_servers.is_empty(),
        }
    }

    async fn register(&self, page: &Page, library: Library, user: &str, hz: u16) -> Result<Phone> {
        let token = self.token(user)?;
        let options = PhoneOptions { tone_hz: hz, ..self.options(user, &token) };
        let phone = Phone::add(page, library, &options).await?;
        phone.wait_for(|state| state.is_registered).await?;
        Ok(phone)
    }

    async fn converse(&self, phone: &Phone) -> Result<()> {
        phone.wait_for_call(CallState::Active).await?;
        tone::hear(&self.bert, PAGE, TIMEOUT).await.context("Bert listens")?;
        phone.wait_for_tone(BERT).await.map(drop)
    }

    /// Kills the page's POP, and waits until both sides hear each other through the other one.
    async fn kill_pop(&mut self, phone: &Phone) -> Result<()> {
        let known = phone.hearing().await?.ssrcs;
        self.scene.mesh.kill(&Node::pop("fra1"))?;
        phone.wait_for_hearing(|it| it.ssrcs.iter().any(|ssrc| !known.contains(ssrc))).await?;
        self.converse(phone).await.context("after the takeover")
    }

    async fn hang_up(&mut self, phone: &Phone) -> Result<()> {
        phone.hang_up().await?;
        self.bert.closed(TIMEOUT).await?;
        phone.wait_for_call(CallState::Ended).await.map(drop)
    }

    async fn hold_and_resume(&mut self, phone: &Phone) -> Result<()> {
        for (is_held, direction) in [(true, "a=recvonly"), (false, "a=sendrecv")] {
            let from = self.bert.log().len();
            phone.hold(is_held).await?;
            let news = || self.bert.log().split_off(from);
            let is_settled =
                async || Ok(news().split_once(direction).and_then(|(_, it)| it.find("ACK sip:")));
            eventually(direction, TIMEOUT, is_settled).await.with_context(news)?;
            phone.wait_for_hearing(|hearing| hearing.hears(BERT) != is_held).await?;
        }
        // After a hold, baresip records nothing.
        let enough = self.bert.packets_received().await? + 25;
        let arrived = async || Ok((self.bert.packets_received().await? >= enough).then_some(()));
        eventually("Bert receives again", TIMEOUT, arrived).await
    }

    async fn use_as_phone(&mut self, page: &Page, library: Library, user: &str) -> Result<()> {
        let phone = self.register(page, library, user, PAGE).await?;
        phone.call(IAD).await?;
        self.converse(&phone).await.context("the page calls")?;
        self.hold_and_resume(&phone).await.context("the page holds")?;
        self.hang_up(&phone).await?;

        self.bert.dial(&format!("sip:+{user}@{}", self.scene.sip("iad1")?)).await?;
        self.converse(&phone).await.context("Bert calls")?;
        self.bert.hang_up().await?;
        phone.wait_for_call(CallState::Ended).await?;

        pass_menu(&phone).await?;
        self.converse(&phone).await.context("through the menu")?;
        self.hang_up(&phone).await
    }

    async fn use_each_library_in_each_browser(&mut self) -> Result<()> {
        for engine in [Engine::Chromium, Engine::Firefox] {
            let (_browser, page) = self.open(engine).await?;
            let libraries = [Library::Voxmesh, Library::JsSip, Library::SipJs];
            for (library, user) in libraries.into_iter().zip(USERS) {
                let used = self.use_as_phone(&page, library, user).await;
                used.with_context(|| format!("{library:?} in {engine:?}"))?;
            }
        }
        Ok(())
    }
}

async fn pass_menu(phone: &Phone) -> Result<()> {
    phone.call(MENU_NUMBER).await?;
    phone.wait_for_call(CallState::Active).await?;
    // A browser cannot send digits before its handshake.
    phone.wait_for_hearing(|hearing| hearing.codec.is_some()).await.context("the greeting")?;
    phone.send_digits("12").await
}

#[test]
fn a_call_from_firefox_survives_its_pop() {
    run(async {
        let mut stage = Stage::start(|_| {}).await?;
        let (_browser, page) = stage.open(Engine::Firefox).await?;
        let phone = stage.register(&page, Library::Voxmesh, USERS[0], PAGE).await?;
        phone.call(IAD).await?;
        stage.converse(&phone).await?;
        stage.kill_pop(&phone).await?;
        stage.hang_up(&phone).await
    });
}

#[test]
fn long_each_library_is_a_phone_on_a_shared_port() {
    run(async {
        let mut stage = Stage::with_menu(IAD, "", |plan| plan.shared_media = true).await?;
        stage.use_each_library_in_each_browser().await
    });
}

#[test]
fn long_12_khz_passes_between_browsers_also_after_a_wideband_menu() {
    run(async {
        let number = format!("+{}", USERS[1]);
        let stage = Stage::with_menu(&number, "--wideband", |_| {}).await?;
        let (_chromium, first) = stage.open(Engine::Chromium).await?;
        let (_firefox, second) = stage.open(Engine::Firefox).await?;
        let caller = stage.register(&first, Library::Voxmesh, USERS[0], 12_000).await?;
        let callee = stage.register(&second, Library::Voxmesh, USERS[1], 12_000).await?;
        for has_menu in [false, true] {
            match has_menu {
                true => pass_menu(&caller).await?,
                false => caller.call(&number).await?,
            }
            for phone in [&caller, &callee] {
                phone.wait_for_tone(12_000).await.with_context(|| format!("menu: {has_menu}"))?;
            }
            caller.hang_up().await?;
            for phone in [&caller, &callee] {
                phone.wait_for_call(CallState::Ended).await?;
                phone.wait_for_hearing(|hearing| !hearing.hears(12_000)).await?;
            }
        }
        Ok(())
    });
}
