//! A domain's `desk`: in each region an instance and a PostgreSQL server, behind HAProxy.
//!
//! The instances share directories for files and recordings, in place of a replicated bucket.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use super::callers::{MENU_HZ, MUSIC_HZ};
use super::refunds::MENU_KEY;
use crate::drill::file::{Domain, Drill};
use crate::lab::desk::bot_services::{BotServices, redirect_to_bot};
use crate::lab::desk::{Api, Desk};
use crate::lab::{Mesh, admin};
use crate::peers::browser::{Browser, Page};
use crate::peers::postgres::Postgres;
use crate::process::{Process, Signal, start_in};
use crate::wait::eventually;

const INSTANCE_PORT: u16 = 8_446;
/// Debian puts it outside the `PATH` of ordinary users.
pub(super) const HAPROXY_PATH: &str = "/usr/sbin/haproxy";
const START_TIMEOUT: Duration = Duration::from_secs(20);
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const HAPROXY: &str = "defaults
  timeout connect 1s
  timeout client 10m
  timeout server 10m
  default-server check inter 1s fall 2 rise 1 on-marked-down shutdown-sessions
  balance first
";

pub(super) struct Deployment {
    /// The directory of `desk init`, and the load balancer's address.
    pub(super) desk: Desk,
    pub(super) api: Api,
    pub(super) recordings: PathBuf,
    instances: Vec<Desk>,
    _load_balancer: Process,
    /// The primary comes first.
    databases: Vec<Postgres>,
}

/// While no instance has a database, requests go to one that still runs, so that the bot can ask callers to wait.
fn haproxy_config(drill: &Drill, address: SocketAddr, servers: &str) -> String {
    let check_ms = drill.stretch(HEALTH_CHECK_TIMEOUT).as_millis();
    format!(
        "{HAPROXY}  timeout check {check_ms}\nfrontend desk\n  bind {address}\n  default_backend healthy\n  \
         use_backend running if {{ nbsrv(healthy) eq 0 }}\n\
         backend healthy\n  option httpchk GET /healthz\n{servers}\
         backend running\n  option httpchk HEAD /widget.js\n{servers}"
    )
}

impl Deployment {
    /// `sounds` is the URL of the tones.
    pub(super) async fn start(
        mesh: &Mesh,
        drill: &Drill,
        domain: &Domain,
        hotline: &str,
        sounds: &str,
        bot_services: Option<&BotServices>,
    ) -> Result<Self> {
        let Domain { name, regions, .. } = domain;
        let pops =
            regions.iter().flat_map(|it| mesh.sites().iter().filter(move |pop| pop.region == *it));
        let nodes = regions.iter().flat_map(|it| mesh.apps().iter().find(|app| app.region == *it));
        let nodes = Vec::from_iter(nodes.cloned());
        let desk = Desk::init(mesh, name, &Vec::from_iter(pops), &nodes).await?;
        desk.edit("centre.toml", |text| {
            let queue = format!("wrap_s = 0\nhold_music = '{sounds}/{MUSIC_HZ}.wav'");
            format!("regions = {regions:?}\n{}", text.replace("wrap_s = 60", &queue))
        })?;
        let steps = format!(
            "[steps.start]\nplay.en = '{sounds}/{MENU_HZ}.wav'\nkeys.1 = 'support'\ntries = 10\n\
             keys.{MENU_KEY} = 'bot'\n[steps.support]\nqueue = 'support'\n[steps.bot]\n{}",
            redirect_to_bot(&desk.url())
        );
        desk.edit("menu.toml", |text| text.split("[steps").take(1).chain([&*steps]).collect())?;
        mesh.client().import("main", &[hotline.into()]).await?;
        desk.connect(mesh, hotline).await?;
        let recordings = desk.record(mesh, name, &regions.join(",")).await?;
        desk.put("channel web", "chat", "", |text| text).await?;
        if let Some(services) = bot_services {
            services.install(&desk).await?;
        }

        let primary = Postgres::start().await?;
        desk.run(&format!("copy --to {}", primary.url)).await?;
        let standby = if regions.len() > 1 { Some(primary.add_standby().await?) } else { None };
        let databases = Vec::from_iter([primary].into_iter().chain(standby));
        let urls = Vec::from_iter(databases.iter().map(|server| &server.url));
        let files = std::path::absolute(desk.dir.join("files"))?;
        desk.edit("desk.toml", |text| format!("database = {urls:?}\nfiles = {files:?}\n{text}"))?;

        let mut servers = String::new();
        let mut instances = Vec::new();
        for node in &nodes {
            let address = SocketAddr::new(node.api.ip(), INSTANCE_PORT);
            let mut instance = desk.add_instance(desk.dir.join(&node.region), address)?;
            instance.serve().await?;
            instances.push(instance);
            servers += &format!("  server {} {address}\n", node.region);
        }
        let config = haproxy_config(drill, desk.address, &servers);
        std::fs::write(desk.dir.join("haproxy.cfg"), config)?;
        let arguments = ["-db", "-n", "1000", "-f", "haproxy.cfg"].map(Into::into).into();
        let mut load_balancer = start_in(&desk.dir, "haproxy", HAPROXY_PATH, arguments)?;
        eventually("the load balancer reaches desk", START_TIMEOUT, async || {
            load_balancer.check()?;
            Ok(admin::get(desk.address, "/healthz").await.ok())
        })
        .await?;
        let api = Api::new(&desk).await?;
        Ok(Self { desk, api, recordings, instances, _load_balancer: load_balancer, databases })
    }

    /// Creates a user who takes one call or one chat at a time, and makes that user's workspace available.
    pub(super) async fn add_agent(
        &self,
        browser: &Browser,
        name: &str,
        takes_calls: bool,
    ) -> Result<Page> {
        let email = format!("{name}@example.com");
        let capacity =
            json!({ "voice": u8::from(takes_calls), "chat": u8::from(!takes_calls), "email": 0 });
        let rights = json!({ "roles": ["agent"], "capacity": capacity });
        self.api
            .post("/v1/users", &json!({ "email": email, "name": name, "rights": rights }))
            .await?;
        let link = format!("{}&no-password", self.desk.run(&format!("link {email}")).await?.trim());
        let page = browser.open_private(&link, include_str!("agent.js")).await?;
        page.wait_for("drill.click('Log in')").await?;
        let work = if takes_calls { "calls and messages" } else { "messages" };
        page.wait_for(&format!("drill.click('Start taking {work}')")).await?;
        page.wait_for("/Waiting for a (call|message)/.test(document.body.innerText)").await?;
        Ok(page)
    }

    /// Freezes the instance and the database of the first region.
    pub(super) fn lose_first_region(&mut self) -> Result<()> {
        self.databases.iter().take(1).for_each(Postgres::freeze);
        let process = self.instances.first_mut().and_then(|it| it.process.as_mut());
        process.context("desk does not run")?.signal(Signal::STOP)
    }

    /// Runs on the standby, if there is one.
    pub(super) async fn query(&self, sql: &str) -> Result<String> {
        self.databases.last().context("no database")?.query(sql).await
    }

    pub(super) fn find_crashes(&mut self) -> Vec<String> {
        let processes = self.instances.iter_mut().flat_map(|instance| &mut instance.process);
        processes.filter_map(|process| Some(process.check().err()?.to_string())).collect()
    }
}
