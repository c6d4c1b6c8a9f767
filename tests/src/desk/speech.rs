//! Recorded calls between phones that say what a test gives them, through desk's menu.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::endpoint::tones::TonePhone;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::lab::{Topology, admin};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::engines::to_samples;
use super::{Api, Callers, HOTLINE, TIMEOUT};
use crate::scene::Scene;

/// The step `start` of a menu that goes straight to the queue.
pub const QUEUE: &str = "queue = 'support'\nrecord = true\n";

/// A number at a carrier.
pub struct Party {
    pub number: String,
    phone: TonePhone,
    pub carrier: Arc<Callers>,
}

impl Party {
    fn new(carrier: &Arc<Callers>, number: String) -> Self {
        let phone = TonePhone::new(0);
        carrier.agent.add_tone(&number, phone.clone());
        Self { number, phone, carrier: carrier.clone() }
    }

    /// Returns when it has been said.
    pub async fn say(&self, samples: &[i16]) {
        self.carrier.agent.say(&self.number, samples);
        tokio::time::sleep(Duration::from_millis(samples.len() as u64 / 8)).await;
    }

    /// Returns what it has heard since the last time.
    pub fn heard(&self) -> Vec<i16> {
        self.phone.hearing().take_samples()
    }

    /// Calls the hotline, and returns the carrier's number for the call.
    pub fn dial(&self) -> u64 {
        self.carrier.dial_with(&self.number, HOTLINE, Codec::Pcmu)
    }
}

pub struct Centre {
    pub scene: Scene,
    pub desk: Desk,
    pub api: Api,
    /// The store of the recordings.
    pub place: PathBuf,
    customers: Arc<Callers>,
    agents: Arc<Callers>,
}

impl Centre {
    /// Programs run at fra1. `start` is the menu from its step `start` on, where `DESK` stands for desk's URL.
    pub async fn open(plan: impl FnOnce(&mut Topology), start: &str) -> Result<Self> {
        let plan = |topology: &mut Topology| {
            topology.control.truncate(1);
            topology.browsers = true;
            topology.apps.children = vec!["fra1".into()];
            plan(topology);
        };
        let scene = Scene::with(plan, |trunk| trunk.sources.truncate(1)).await?;
        let mesh = &scene.mesh;
        mesh.client().import("main", &[HOTLINE.into()]).await?;
        let desk =
            Desk::init(mesh, "acme", &[mesh.site("fra1")?], &[mesh.app("fra1--apps")?.clone()])
                .await?;
        let place = mesh.dir().join("place");
        std::fs::create_dir(&place)?;
        let admin = SocketAddr::new(desk.address.ip(), 9_445);
        desk.edit("centre.toml", |text| format!("regions = ['eu']\n{text}"))?;
        desk.edit("desk.toml", |text| {
            format!(
                "admin = '{admin}'\n{text}[recordings]\nplace = '{}'\nkeys = ['domain.key']\n",
                place.display()
            )
        })?;
        desk.connect(mesh, HOTLINE).await?;
        let start = start.replace("DESK", &desk.url());
        desk.edit("menu.toml", |_| {
            format!(
                "languages = ['en']\nlookup = '{}/mesh/lookup'\n[steps.start]\n{start}",
                desk.url()
            )
        })?;
        let dir = desk.dir.display();
        for line in [
            format!("recording keygen {dir}/domain.key"),
            format!(
                "domains put all --place {} --public-key {dir}/domain.key.pub",
                place.display()
            ),
            format!("menus put acme-line {dir}/menu.toml --domain all"),
            "tenants set acme --destinations +656,+1202".to_owned(),
        ] {
            mesh.meshctl_line(&line).await?;
        }
        mesh.settled().await?;
        let api = Api::new(&desk).await?;
        let customers = Arc::new(Callers::start(mesh, "fra1")?);
        let agents = Arc::new(Callers::start(mesh, "sin1")?);
        Ok(Self { scene, desk, api, place, customers, agents })
    }

    /// Starts desk with these tables in place of its engines.
    pub async fn serve(&mut self, engines: &str) -> Result<()> {
        self.desk.edit("desk.toml", |text| {
            text.split("[engines.").next().unwrap_or_default().to_owned() + engines
        })?;
        self.desk.serve().await
    }

    pub async fn metric(&self, name: &str) -> Result<f64> {
        let page = admin::get(SocketAddr::new(self.desk.address.ip(), 9_445), "/metrics").await?;
        Ok(page
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .unwrap_or(0.0))
    }

    pub fn customer(&self, index: usize) -> Party {
        Party::new(&self.customers, format!("+4930231251{index:02}"))
    }

    /// Returns a customer whom the tenant may call.
    pub fn abroad(&self) -> Party {
        Party::new(&self.agents, "+6561234599".to_owned())
    }

    /// Returns an available agent, whose phone answers at once.
    pub async fn agent(&self, index: usize) -> Result<(Party, Client)> {
        let party = Party::new(&self.agents, format!("+65612345{index:02}"));
        let claims = json!({ "role": "agent", "phone": party.number });
        let token = Tenant::open("acme", self.desk.dir.join("signing.key"))?
            .token(&format!("agent{index}"), &claims)?;
        let client = Client::log_in(&[self.scene.mesh.app("fra1--apps")?.clone()], token).await?;
        client.set_status("available").await?;
        Ok((party, client))
    }

    /// Returns the id of the customer's newest call, once desk knows one that has not ended.
    pub async fn find_call(&self, customer: &Party) -> Result<String> {
        eventually("desk knows the call", TIMEOUT, async || {
            let found = self
                .api
                .send("POST /v1/contact-searches", &json!({ "query": customer.number }))
                .await?;
            let Some(contact) = text(&found, "/items/0/id") else { return Ok(None) };
            let timeline = self.api.get(&format!("/v1/contacts/{contact}/timeline")).await?;
            let mut items = timeline.get("items").and_then(Value::as_array).into_iter().flatten();
            let call = items.find(|item| text(item, "/kind") == Some("call"));
            let live = call.filter(|call| call.get("ended_at").is_some_and(Value::is_null));
            Ok(live.and_then(|call| text(call, "/id")).map(str::to_owned))
        })
        .await
    }

    pub async fn await_stream(&self, call: &str) -> Result<()> {
        let is_live = |transcript: &Value| text(transcript, "/state") == Some("live");
        self.api.wait_until(&format!("/v1/calls/{call}/transcript"), is_live).await.map(drop)
    }

    /// Returns the transcript's lines, like `customer: Hello`, with a translation after ` = `.
    pub async fn lines(&self, call: &str) -> Result<Vec<String>> {
        let transcript = self.api.get(&format!("/v1/calls/{call}/transcript")).await?;
        let all =
            transcript.get("utterances").and_then(Value::as_array).context("no utterances")?;
        let line = |it: &Value| {
            let translation = text(it, "/translation/text").map(|text| format!(" = {text}"));
            let said = if text(it, "/status")? == "final" { text(it, "/text")? } else { "?" };
            Some(format!("{}: {said}{}", text(it, "/speaker")?, translation.unwrap_or_default()))
        };
        Ok(all.iter().filter_map(line).collect())
    }

    /// Waits for a line that has all these parts, in any case.
    pub async fn await_line(&self, call: &str, parts: &[&str]) -> Result<()> {
        let has = |line: &String| {
            parts.iter().all(|part| line.to_lowercase().contains(&part.to_lowercase()))
        };
        let found = eventually("the line appears", TIMEOUT, async || {
            Ok(self.lines(call).await?.iter().any(has).then_some(()))
        })
        .await;
        let lines = self.lines(call).await?;
        found.with_context(|| format!("{parts:?} in {lines:#?}"))
    }

    /// Turns the interpreter on for a Spanish customer and an English agent.
    pub async fn interpret(&self, call: &str) -> Result<()> {
        let body = json!({ "language": "es", "agent_language": "en", "mode": "interpreter" });
        self.api.send(&format!("PUT /v1/calls/{call}/translation"), &body).await?;
        self.await_stream(call).await
    }

    /// Returns the customer's channel and the other, or `None` while the recording cannot be played.
    pub async fn recording(&self, call: &str) -> Result<Option<[Vec<i16>; 2]>> {
        let call = self.api.get(&format!("/v1/calls/{call}")).await?;
        let Some(id) = text(&call, "/call/recordings/0/id") else { return Ok(None) };
        let mut socket = tokio::net::TcpStream::connect(self.api.address).await?;
        let head =
            format!("Host: desk\r\nConnection: close\r\nAuthorization: Bearer {}", self.api.token);
        socket
            .write_all(format!("GET /v1/recordings/{id} HTTP/1.1\r\n{head}\r\n\r\n").as_bytes())
            .await?;
        let mut response = Vec::new();
        socket.read_to_end(&mut response).await?;
        if response.starts_with(b"HTTP/1.1 409") {
            return Ok(None);
        }
        let wav =
            response.windows(4).position(|it| it == b"RIFF").and_then(|at| response.get(at..));
        let (header, data) =
            wav.and_then(|wav| wav.split_first_chunk::<44>()).context("the response is no WAV")?;
        let length = u32::from_le_bytes(*header.last_chunk().context("no length")?);
        let samples = to_samples(data.get(..length as usize).context("the WAV is cut")?);
        Ok(Some([0, 1].map(|channel| samples.iter().skip(channel).step_by(2).copied().collect())))
    }

    /// Fails if a file of desk, of the mesh or of the store has one of these texts. That includes all logs.
    pub fn check_absent(&self, secrets: &[String]) -> Result<()> {
        let list = tempfile::NamedTempFile::new()?;
        std::fs::write(list.path(), secrets.join("\n"))?;
        let mut grep = std::process::Command::new("grep");
        let output = grep
            .args(["-rlFs", "-D", "skip", "-f"])
            .arg(list.path())
            .arg(self.scene.mesh.dir())
            .output()?;
        ensure!(
            self.desk.dir.join("desk.sqlite").starts_with(self.scene.mesh.dir()),
            "the database was not searched"
        );
        ensure!(
            output.stdout.is_empty(),
            "secrets are in {}",
            String::from_utf8_lossy(&output.stdout)
        );
        Ok(())
    }
}

pub fn text<'a>(value: &'a Value, pointer: &str) -> Option<&'a str> {
    value.pointer(pointer)?.as_str()
}

/// Returns the files below a directory that hold audio.
pub fn find_parts(dir: &Path) -> Vec<PathBuf> {
    let paths = dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let parts = |path: PathBuf| {
        if path.to_string_lossy().ends_with(".wav.sealed") { vec![path] } else { find_parts(&path) }
    };
    paths.flat_map(parts).collect()
}
