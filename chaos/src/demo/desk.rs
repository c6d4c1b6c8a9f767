//! The demo's workspace: a queue, sample customers for its first callers, two chats and sample conversations.

use anyhow::Result;
use serde_json::Value;

use super::{Sandbox, conversations, plan, store};
use crate::lab::browsers::Tenant;
use crate::lab::desk::{Api, Desk};
use crate::lab::web::WebServer;
use crate::lab::{Mesh, Site};
use crate::peers::check_installed;

const TENANT: &str = "acme";
const STEP: &str = "[steps.start]\nqueue = 'support'\n";
/// The look-up runs during the greeting.
const GREETING: &str = "say.en = 'Welcome.'\n";
/// The demo has no mail server.
const NO_MAIL: &str = "ask_address = 'never'\n";
const CONTACTS: &str = include_str!("contacts.csv");
const ARTICLES: &str = include_str!("articles.json");

/// Returns the POPs in the order in which an agent's page tries them.
pub(super) fn agent_pops(mesh: &Mesh) -> Vec<&Site> {
    let mut sites: Vec<&Site> = mesh.sites().iter().collect();
    sites.sort_by_key(|site| site.id != Sandbox::AGENT_POP);
    sites
}

/// Also returns the simulated provider and store, which serve until they are dropped.
pub(super) async fn start(mesh: &Mesh, name: &str) -> Result<(Desk, Tenant, [WebServer; 2])> {
    let mut desk = Desk::init(mesh, TENANT, &agent_pops(mesh), mesh.apps()).await?;
    let greeting = check_installed("espeak-ng", "espeak-ng").map_or("", |()| GREETING);
    desk.edit("menu.toml", |text| text.split("[steps").take(1).chain([STEP, greeting]).collect())?;
    // A caller is always waiting, so chats must be offered during calls.
    desk.edit("centre.toml", |text| format!("blocks = {{ voice = [], chat = [] }}\n{text}"))?;
    desk.connect(mesh, plan::QUEUE_NUMBER).await?;
    // The demo's carriers are simulated.
    mesh.meshctl_line(&format!("trunks set {TENANT}-web routing.no_emergency=true")).await?;
    desk.grant_telephony(mesh, name, TENANT).await?;
    std::fs::write(desk.dir.join("contacts.csv"), CONTACTS)?;
    desk.run("import contacts.csv").await?;
    let provider = conversations::start_provider(&desk).await?;
    desk.serve().await?;
    let token = desk.run("token demo --scopes contacts,conversations,supervise --days 1").await?;
    let api = Api { address: desk.address, token: token.trim().to_owned() };
    let store = store::start(&desk).await?;
    add_chats(&desk, &api).await?;
    conversations::add(&desk, &api, &provider).await?;
    let tenant = Tenant::open(TENANT, desk.dir.join("signing.key"))?;
    Ok((desk, tenant, [provider, store]))
}

async fn add_chats(desk: &Desk, api: &Api) -> Result<()> {
    desk.put("channel web", "chat", "", |text| text + NO_MAIL).await?;
    let welcome = format!(
        "Ask me about returns, shipping costs or opening hours, or write “Where is my order {}?”. Its postcode is {}.",
        store::ORDER,
        store::POSTCODE
    );
    desk.put("channel assistant", "chat", "", |text| {
        text.replace("bot = false", "bot = true").replace("How can we help you?", &welcome)
            + NO_MAIL
    })
    .await?;
    desk.put("flow repair", "repair", "", |text| text).await?;
    for (name, article) in serde_json::from_str::<Vec<(String, Value)>>(ARTICLES)? {
        api.send(&format!("PUT /v1/articles/{name}"), &article).await?;
    }
    Ok(())
}
