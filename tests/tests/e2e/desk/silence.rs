//! Pages in Chromium whose server goes silent, or fails while they load.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result, ensure};
use chaos::lab::Mesh;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::console::{self, go, shows};
use tests::desk::widget::{FRAME, open_widget, type_into, widget_shows, write};
use tests::desk::{Api, CHAT_SECRET, CUSTOMER, HOTLINE, TIMEOUT};
use tests::desk::{init, start_small_mesh, write_in_chat};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::page::{click, fill, open_row};
use crate::run;

const BAD_GATEWAY: &[u8] = b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n";
const COMPOSER: &str = ".composer textarea";

#[derive(Default)]
struct Faults {
    /// A connection is silent once this has changed since its start.
    generation: u32,
    /// The next request with this text reaches desk, and then all present connections are silent.
    silence_at: Option<&'static str>,
    /// The next request with each of these texts gets a 502.
    refusals: Vec<&'static str>,
    heartbeats: u32,
}

/// Stands for a name with several hosts: new connections always work.
#[derive(Clone)]
struct Forwarder {
    address: SocketAddr,
    faults: Arc<Mutex<Faults>>,
}

impl Forwarder {
    async fn start(desk: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((desk.ip(), 0)).await?;
        let forwarder = Self { address: listener.local_addr()?, faults: Arc::default() };
        let shared = forwarder.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(shared.clone().forward(client, desk));
            }
        });
        Ok(forwarder)
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn forward(self, mut client: TcpStream, desk: SocketAddr) -> Result<()> {
        let generation = self.faults().generation;
        let is_silent = || self.faults().generation != generation;
        let mut server = TcpStream::connect(desk).await?;
        loop {
            let mut request = Vec::with_capacity(1 << 16);
            let mut response = Vec::with_capacity(1 << 16);
            let count = tokio::select! {
                count = client.read_buf(&mut request) => count?,
                count = server.read_buf(&mut response) => count?,
            };
            if is_silent() {
                tokio::io::copy(&mut client, &mut tokio::io::sink()).await?;
                return Ok(());
            }
            if count == 0 {
                return Ok(());
            }
            if self.inspect(&request, &response) {
                server.write_all(&request).await?;
                client.write_all(&response).await?;
            } else {
                client.write_all(BAD_GATEWAY).await?;
            }
        }
    }

    /// Returns whether to forward the bytes.
    fn inspect(&self, request: &[u8], response: &[u8]) -> bool {
        let request = String::from_utf8_lossy(request);
        let response = String::from_utf8_lossy(response);
        let mut faults = self.faults();
        if response.contains("event: heartbeat") || response.ends_with("1\r\n \r\n") {
            faults.heartbeats += 1;
        }
        if faults.silence_at.take_if(|text| request.contains(*text)).is_some() {
            faults.generation += 1;
        }
        let refusal = faults.refusals.iter().position(|text| request.contains(text));
        refusal.map(|index| faults.refusals.remove(index)).is_none()
    }

    async fn await_heartbeat(&self) -> Result<()> {
        let before = self.faults().heartbeats;
        let has_come = async || Ok((self.faults().heartbeats > before).then_some(()));
        eventually("desk sends a heartbeat", TIMEOUT, has_come).await
    }
}

struct Setup {
    browser: Browser,
    forwarder: Forwarder,
    api: Api,
    desk: Desk,
    _mesh: Mesh,
}

impl Setup {
    async fn start() -> Result<Self> {
        let mesh = start_small_mesh(1).await?.mesh;
        let mut desk = init(&mesh).await?;
        desk.connect(&mesh, HOTLINE).await?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let forwarder = Forwarder::start(desk.address).await?;
        Ok(Self { browser, forwarder, api: Api::new(&desk).await?, desk, _mesh: mesh })
    }

    async fn open_workspace(&self) -> Result<Page> {
        let [direct, forwarded] =
            [self.desk.address, self.forwarder.address].map(|it| it.to_string());
        console::open(&self.browser, &self.desk.link().await?.replace(&direct, &forwarded)).await
    }

    async fn conversation_path(&self) -> Result<String> {
        let list = self.api.wait_for("/v1/conversations", "/items/0").await?;
        Ok(format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?))
    }
}

fn count(items: &Value, text: &str) -> usize {
    items.to_string().matches(text).count()
}

async fn fill_connection_pool(page: &Page, credentials: &str) -> Result<()> {
    let request = format!("fetch('/healthz?' + index, {{ credentials: '{credentials}' }})");
    let requests = format!("[1, 2, 3, 4, 5, 6].map(async (index) => (await {request}).text())");
    page.eval::<Value>(&format!("Promise.all({requests})")).await.map(drop)
}

async fn await_draft(page: &Page, text: &str) -> Result<()> {
    page.wait_for(&format!("document.querySelector({COMPOSER:?})?.value === {text:?}")).await
}

#[test]
fn the_workspace_recovers_from_silence_and_a_reply_without_a_response_is_sent_once() {
    run(async {
        let setup = Setup::start().await?;
        let Setup { forwarder, api, desk, .. } = &setup;
        let customer = json!({ "sub": "7", "phone": CUSTOMER });
        write_in_chat(desk, &customer, "1", "Hello").await?;
        let path = setup.conversation_path().await?;
        let page = setup.open_workspace().await?;
        go(&page, "/inbox/unassigned").await?;
        open_row(&page, "Hello").await?;
        forwarder.await_heartbeat().await?;
        fill_connection_pool(&page, "same-origin").await?;

        fill(&page, COMPOSER, "It ships today").await?;
        forwarder.faults().silence_at = Some("draft_id");
        forwarder.faults().refusals.push("GET /v1/changes");
        click(&page, "Send").await?;
        api.wait_until(&path, |chat| count(&chat["messages"], "It ships today") == 1).await?;
        write_in_chat(desk, &customer, "2", "Thank you").await?;
        shows(&page, "Desk does not respond").await?;
        shows(&page, "It ships today.*Thank you").await?;
        await_draft(&page, "It ships today").await?;

        // desk has cleared its copy of the draft, and the page stores it again only if it was unsaved.
        let body = json!({ "reply": "It ships today", "attachments": [], "note": "", "note_attachments": [] });
        let put = json!({ "method": "PUT", "headers": { "content-type": "application/json" }, "body": body.to_string() });
        page.wait_for(&format!("(await fetch('{path}/draft', {put})).ok")).await?;
        page.reload().await?;
        await_draft(&page, "It ships today").await?;
        click(&page, "Send").await?;
        await_draft(&page, "").await?;
        let chat = api.get(&path).await?;
        ensure!(count(&chat["messages"], "It ships today") == 1, "{chat}");
        Ok(())
    });
}

#[test]
fn a_note_without_a_response_is_saved_once_and_what_was_added_meanwhile_is_kept() {
    run(async {
        let setup = Setup::start().await?;
        let Setup { forwarder, api, .. } = &setup;
        let id = api.post("/v1/contacts", &json!({ "profile": { "phones": [CUSTOMER] } })).await?;
        let timeline = format!("/v1/contacts/{id}/timeline");
        let page = setup.open_workspace().await?;
        go(&page, &format!("/contacts/{id}")).await?;
        fill(&page, COMPOSER, "Prefers mornings.").await?;
        forwarder.await_heartbeat().await?;

        forwarder.faults().silence_at = Some("Prefers mornings");
        click(&page, "Save note").await?;
        api.wait_for(&timeline, "/items/0").await?;
        fill(&page, COMPOSER, "Prefers mornings. Has a dog.").await?;
        await_draft(&page, "").await?;
        let notes = api.get(&timeline).await?;
        ensure!(count(&notes, "Prefers mornings") == 1 && count(&notes, "dog") == 1, "{notes}");
        Ok(())
    });
}

#[test]
fn the_widget_recovers_from_silence_and_keeps_its_draft() {
    run(async {
        let setup = Setup::start().await?;
        let Setup { forwarder, api, browser, .. } = &setup;
        let website = format!("http://{}/chat/web/preview", forwarder.address);
        let page = open_widget(browser, &website, "en").await?;
        write(&page, "Hello", "Hello").await?;
        let path = setup.conversation_path().await?;
        forwarder.await_heartbeat().await?;
        fill_connection_pool(&page, "omit").await?;

        forwarder.faults().silence_at = Some("Where is it");
        write(&page, "Where is it?", "Where is it?").await?;
        write(&page, "Anybody?", "Anybody?").await?;
        type_into(&page, "footer textarea", "Unfinished").await?;
        api.wait_until(&path, |chat| count(&chat["messages"], "Where is it") == 1).await?;
        api.post(&format!("{path}/messages"), &json!({ "text": "It ships today" })).await?;
        widget_shows(&page, "It ships today").await?;
        let chat = api.wait_until(&path, |chat| count(&chat["messages"], "Anybody") == 1).await?;
        ensure!(count(&chat["messages"], "Where is it") == 1, "{chat}");
        page.wait_for(&format!("{FRAME}.querySelector('footer textarea').value === 'Unfinished'"))
            .await
    });
}

#[test]
fn a_reload_completes_despite_silence_and_a_missing_file() {
    run(async {
        let setup = Setup::start().await?;
        let forwarder = &setup.forwarder;
        let page = setup.open_workspace().await?;
        forwarder.await_heartbeat().await?;
        fill_connection_pool(&page, "same-origin").await?;
        page.run("globalThis.isOld = true").await?;

        forwarder.faults().generation += 1;
        forwarder.faults().refusals.push("GET /desk.js");
        page.command("Page.reload", json!({})).await?;
        let is_refused = async || Ok(forwarder.faults().refusals.is_empty().then_some(()));
        eventually("the page is loaded again", TIMEOUT, is_refused).await?;
        page.wait_for("!globalThis.isOld && document.querySelector('nav')").await
    });
}

#[test]
fn an_open_page_connects_to_a_host_that_desk_names_later() {
    run(async {
        let mut setup = Setup::start().await?;
        let config = std::fs::read_to_string(setup.desk.dir.join("desk.toml"))?;
        // The policy names origins, so it allows the right paths from the start.
        let wrong = config.replace("/sip", "/absent").replace("/centre/v1", "/absent/centre/v1");
        setup.desk.edit("desk.toml", |_| wrong)?;
        setup.desk.serve().await?;
        let page = setup.open_workspace().await?;
        shows(&page, "Not connected").await?;
        go(&page, "/live").await?;
        page.wait_for("/Cannot connect to/.test(document.querySelector('main').innerText)").await?;

        setup.desk.edit("desk.toml", |_| config)?;
        setup.desk.serve().await?;
        shows(&page, "support.*Agents").await?;
        page.wait_for("!/Cannot connect to|Not connected/.test(document.body.innerText)").await?;
        go(&page, "/").await?;
        shows(&page, "Connected").await
    });
}
