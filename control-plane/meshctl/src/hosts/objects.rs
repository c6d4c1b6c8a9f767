//! What a new host changes in the mesh's objects. Each step keeps everything else, and can be repeated.

use anyhow::Result;
use mesh_storage::http::Reach;
use prost::Message as _;
use proto::control::objects_client::ObjectsClient;
use proto::control::{AnyObject, App, Centre, ObjectKey, PutObjectRequest};
use serde_json::Value;

use crate::apps::store;
use crate::cli::{Read, Write};
use crate::connect::new_options;
use crate::host::Settings;
use crate::script::{self, Script};

/// Adds the POP to the browser trunk, and to the carriers' trunks that have all its POPs, as those of `connect` do.
/// Returns the ids of the latter.
pub(super) async fn extend_trunks(new: &Settings, script: &Script<'_>) -> Result<Vec<String>> {
    let id = &new.id;
    let browsers = script.read(&format!("trunks get {}", new.browser_trunk())).await?;
    let mut others = script::texts(&browsers, "/pops");
    others.retain(|pop| pop != id);
    let is_carrier = |trunk: &&Value| {
        let pops = script::texts(trunk, "/pops");
        !script::text(trunk, "/host").is_empty()
            && script::text(trunk, "/profile/routing/may_call") == "own"
            && others.iter().all(|pop| pops.contains(pop))
    };
    let all = script.read("trunks list --all").await?;
    let carriers: Vec<&Value> = script::list(&all, "").iter().filter(is_carrier).collect();
    for trunk in carriers.iter().copied().chain([&browsers]) {
        if !script::texts(trunk, "/pops").contains(id) {
            let name = script::text(trunk, "/id");
            // Its warnings would be about a POP that has not joined yet.
            script.read(&format!("trunks set {name} pops+={id}")).await?;
            script.printer.hint(&format!("added {id} to the trunk {name}"));
        }
    }
    extend_to_members(new, script).await?;
    Ok(carriers.iter().map(|trunk| script::text(trunk, "/id").to_owned()).collect())
}

/// Adds a host's further members to the carriers' trunks that have its first POP.
pub(crate) async fn extend_to_members(host: &Settings, script: &Script<'_>) -> Result<()> {
    let members = Vec::from_iter(host.further_members().map(|role| host.pop_id(role)));
    let Some(last) = members.last() else { return Ok(()) };
    for trunk in script::list(&script.read("trunks list --all").await?, "") {
        let (name, pops) = (script::text(trunk, "/id"), script::texts(trunk, "/pops"));
        if script::text(trunk, "/host").is_empty()
            || !pops.contains(&host.id)
            || pops.contains(last)
        {
            continue;
        }
        let new = members.iter().filter(|id| !pops.contains(id));
        let names = Vec::from_iter(new.clone().map(String::as_str)).join(", ");
        let settings = Vec::from_iter(new.map(|id| format!("pops+={id}"))).join(" ");
        let command = format!("trunks set {name} {settings}");
        let condition = if script::text(trunk, "/transport") == "tls" && !host.has_sip_tls() {
            "It needs a TLS listener at each member, which `meshctl up --sip-tls` adds. Once they have one"
        } else if trunk["max_calls"].as_u64().is_some_and(|limit| limit > 0) {
            "Its members divide its max_calls. Once the carrier sends calls to all of them"
        } else {
            script.read(&command).await?;
            script.printer.hint(&format!("added the members of {} to the trunk {name}", host.id));
            continue;
        };
        crate::table::note(&format!(
            "the trunk {name} lacks {names}. {condition}, run `meshctl {command}`"
        ));
    }
    Ok(())
}

/// Lets the centre's router run in the new region, as its last choice.
pub(super) async fn extend_regions(new: &Settings, script: &Script<'_>) -> Result<()> {
    let Settings { tenant, region, .. } = new;
    let collection = proto::centre::COLLECTION.into();
    let key = ObjectKey { collection, tenant: tenant.clone(), id: tenant.clone() };
    let read = Read { local: false, min_revision: None, max_staleness: None };
    let stored = crate::objects::fetch(key, read, script.mesh).await?;
    let mut centre = Centre::decode(stored.body.as_slice())?;
    // An empty list allows every region.
    if centre.regions.is_empty() || centre.regions.contains(region) {
        return Ok(());
    }
    centre.regions.push(region.clone());
    let object = Some(AnyObject { body: centre.encode_to_vec(), ..stored });
    let ask = async |channel, request| ObjectsClient::new(channel).put(request).await;
    script.mesh.call(PutObjectRequest { options: new_options(), object }, ask).await?;
    script.printer.hint(&format!("the centre's queues may now also run in the region {region}"));
    Ok(())
}

/// Makes the tenant's apps reach desk at the origin `to`, which needs these entries of `reach`.
pub(crate) async fn move_hooks(
    tenant: &str,
    [from, to]: [&str; 2],
    reach: &[String],
    script: &Script<'_>,
) -> Result<()> {
    let all = script.read("apps list --all").await?;
    for listed in script::list(&all, "").iter().filter(|it| script::text(it, "/tenant") == tenant) {
        let name = script::text(listed, "/id");
        let stored = store::fetch(name, false, script.mesh).await?.app.unwrap_or_default();
        let app = with_origin(stored.clone(), [from, to], reach)?;
        if app != stored {
            let write = Write { request_id: None, dry_run: false };
            store::put(App { secrets: Vec::new(), ..app }, &write, script.mesh).await?;
            script.printer.hint(&format!("{name} now reaches desk at {to}"));
        }
    }
    Ok(())
}

/// Returns the `reach` of the menu that `up` has created, which the operator may have deleted.
pub(super) async fn menu_reach(settings: &Settings, script: &Script<'_>) -> Vec<String> {
    let stored = store::fetch(&settings.menu(), false, script.mesh).await.ok();
    stored.and_then(|stored| stored.app).map(|app| app.reach).unwrap_or_default()
}

fn with_origin(mut app: App, [from, to]: [&str; 2], reach: &[String]) -> Result<App> {
    let mut urls =
        vec![&mut app.url, &mut app.fallback_url, &mut app.status_url, &mut app.events_url];
    if let Some(menu) = &mut app.menu {
        urls.push(&mut menu.lookup);
        for step in &mut menu.steps {
            urls.extend([&mut step.voicemail, &mut step.redirect, &mut step.callback]);
            urls.extend(step.prompts.iter_mut().map(|prompt| &mut prompt.play));
        }
    }
    let mut uses_desk = false;
    for url in urls {
        if let Some(path) = url.strip_prefix(from).filter(|path| path.starts_with('/')) {
            *url = format!("{to}{path}");
        }
        uses_desk |= url.starts_with(&format!("{to}/"));
    }
    let url = to.parse()?;
    for entry in reach.iter().filter(|_| uses_desk) {
        if !(Reach { entries: &app.reach, urls: &[] }).allows(&url, entry.parse()?) {
            app.reach.push(entry.clone());
        }
    }
    Ok(app)
}

#[cfg(test)]
mod tests {
    use proto::control::{Menu, MenuStep};

    use super::*;

    const ORIGINS: [&str; 2] = ["http://127.0.0.1:8445", "https://voice.example.com"];

    fn app(origin: &str) -> App {
        let step = MenuStep {
            redirect: format!("{origin}/mesh/survey#tt=3000"),
            voicemail: "http://127.0.0.1:84450/mine".into(),
            ..MenuStep::default()
        };
        let menu =
            Menu { lookup: format!("{origin}/mesh/lookup"), steps: vec![step], ..<_>::default() };
        App { events_url: format!("{origin}/mesh/events"), menu: Some(menu), ..App::default() }
    }

    #[test]
    fn only_the_urls_of_desk_change_and_a_private_address_becomes_reachable() {
        let addresses = ["10.0.0.5".to_owned()];
        let moved = with_origin(app(ORIGINS[0]), ORIGINS, &addresses).unwrap();
        assert_eq!(moved, App { reach: vec!["10.0.0.5".into()], ..app(ORIGINS[1]) });
        assert_eq!(with_origin(moved.clone(), ORIGINS, &addresses).unwrap(), moved);
        let other = app("https://crm.example.com");
        assert_eq!(with_origin(other.clone(), ORIGINS, &addresses).unwrap(), other);
    }
}
