//! Collects the facts about apps and application nodes.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::future::join_all;
use mesh_host::diagnosis::facts::AppNodeFacts;
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh};
use meshctl_client::refusal::Refusal;
use meshctl_client::survey;
use proto::control::apps_client::AppsClient;
use proto::control::list_pops_response::Entry;
use proto::control::pop_question::About;
use proto::control::{
    App, FactsQuestion, GetAppRequest, ListRequest, Menu, MenuStep, ReadConsistency,
};
use serde::Serialize;

#[derive(Default, Serialize)]
pub struct AppNode {
    pub name: String,
    pub(crate) region: String,
    pub version: String,
    pub is_lost: bool,
    pub(super) is_cordoned: bool,
    /// `None` if it is lost or does not answer.
    pub(crate) facts: Option<AppNodeFacts>,
}

/// Each takes a request of its own.
const MENUS_MAX: usize = 100;

/// Returns `None` if it cannot be read.
pub(super) async fn fetch_app(name: &str, mesh: &Mesh) -> Option<App> {
    let consistency = ReadConsistency::Local.into();
    let request = GetAppRequest { app_id: name.to_owned(), consistency, ..<_>::default() };
    let get = async |channel, request| AppsClient::new(channel).get(request).await;
    mesh.call(request, get).await.ok()?.app
}

/// What decides the fix for an app's failures.
#[derive(Clone, Default, Serialize)]
pub struct AppKind {
    pub(super) is_menu: bool,
    /// The origin of the desk that receives its events.
    pub(crate) desk: Option<String>,
}

impl AppKind {
    fn of(app: &App) -> Self {
        let url = url::Url::parse(&app.events_url).ok().filter(|url| url.path() == "/mesh/events");
        Self {
            is_menu: app.menu.is_some(),
            desk: url.map(|url| url.origin().ascii_serialization()),
        }
    }
}

/// A step of a menu that names a queue or a calendar.
#[derive(Clone, Default, Serialize)]
pub struct MenuReference {
    pub(crate) app: String,
    pub(crate) tenant: String,
    pub(super) step: String,
    pub(crate) is_queue: bool,
    pub(crate) name: String,
    /// Callers who wait in this queue can ask for a call-back.
    pub(super) offers_callback: bool,
}

fn offers_callback(menu: &Menu, step: &MenuStep) -> bool {
    let mut keys = menu.step(&step.wait).into_iter().flat_map(|wait| &wait.keys);
    keys.any(|key| menu.step(&key.step).is_some_and(|next| !next.callback.is_empty()))
}

fn menu_references(app: &App) -> impl Iterator<Item = MenuReference> {
    app.menu.iter().flat_map(|menu| &menu.steps).flat_map(move |step| {
        let names = [(true, &step.queue), (false, &step.calendar)];
        names.into_iter().filter(|(_, name)| !name.is_empty()).map(move |(is_queue, name)| {
            MenuReference {
                app: app.app_id.clone(),
                tenant: app.tenant.clone(),
                step: step.name.clone(),
                is_queue,
                name: name.clone(),
                offers_callback: is_queue && app.menu.iter().any(|it| offers_callback(it, step)),
            }
        })
    })
}

/// Returns the node, and the reason if it should have answered but did not.
pub(super) async fn query(
    mesh: &Mesh,
    entry: Entry,
    question: FactsQuestion,
    max_age_ms: u32,
) -> (AppNode, Option<anyhow::Error>) {
    let pop = entry.pop.unwrap_or_default();
    let mut node = AppNode {
        name: pop.pop_id,
        region: pop.region,
        version: pop.version,
        is_lost: !entry.alive || pop.fenced,
        is_cordoned: pop.cordoned,
        facts: None,
    };
    if node.is_lost {
        return (node, None);
    }
    match survey::read(mesh, &node.name, About::Facts(question), max_age_ms).await {
        Ok(facts) => node.facts = Some(facts),
        Err(why) => return (node, Some(why)),
    }
    (node, None)
}

/// Returns the apps and menus by name, and the menus' references; none without permission.
pub(super) async fn fetch_apps(
    mesh: &Mesh,
) -> Result<(BTreeMap<String, AppKind>, Vec<MenuReference>)> {
    let mut request =
        ListRequest { consistency: ReadConsistency::Local.into(), ..ListRequest::default() };
    let mut kinds = BTreeMap::new();
    let mut references = Vec::new();
    let mut read = 0;
    loop {
        let list = async |channel, request| {
            AppsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
        };
        let page = match mesh.call(request.clone(), list).await {
            Err(why) if why.is::<Refusal>() => return Ok((kinds, references)),
            page => page?,
        };
        // The list leaves out the steps.
        let menus = page.apps.iter().filter(|app| app.menu.is_some()).take(MENUS_MAX - read);
        let menus = join_all(menus.map(|app| fetch_app(&app.app_id, mesh))).await;
        read += menus.len();
        references.extend(menus.iter().flatten().flat_map(menu_references));
        kinds.extend(page.apps.iter().map(|app| (app.app_id.clone(), AppKind::of(app))));
        if page.next_page_token.is_empty() {
            return Ok((kinds, references));
        }
        request.page_token = page.next_page_token;
    }
}
