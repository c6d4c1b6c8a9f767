//! What a new host changes in the mesh's objects. Each step keeps everything else, and can be repeated.

use anyhow::Result;
use control_core::object::Object as _;
use mesh_storage::http::Reach;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::Read;
use meshctl_client::write::Write;
use meshctl_client::{apps, objects, trunks};
use prost::Message as _;
use proto::control::{AnyObject, App, Centre, MayCall, Transport, Trunk};

use crate::config::{Role, Settings};

/// Adds the POP to the browser trunk, and to the carriers' trunks that have all its POPs, as those of `connect` do.
/// Returns the ids of the latter.
pub(crate) async fn extend_trunks(
    new: &Settings,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<Vec<String>> {
    let id = &new.id;
    let browsers = trunks::fetch(&new.browser_trunk(), mesh).await?;
    let is_carrier = |trunk: &Trunk| {
        !trunk.host.is_empty()
            && proto::profile::may_call(trunk) == MayCall::Own
            && browsers.pop_ids.iter().all(|pop| pop == id || trunk.pop_ids.contains(pop))
    };
    let mut carriers = trunks::list(mesh).await?;
    carriers.retain(is_carrier);
    for trunk in carriers.iter().chain([&browsers]).filter(|trunk| !trunk.pop_ids.contains(id)) {
        change_pops(trunk, &[format!("pops+={id}")], mesh).await?;
        printer.hint(&format!("added {id} to the trunk {}", trunk.trunk_id));
    }
    Ok(carriers.into_iter().map(|trunk| trunk.trunk_id).collect())
}

/// Drops the warnings, which would be about POPs that have not joined yet.
async fn change_pops(trunk: &Trunk, settings: &[String], mesh: &Mesh) -> Result<()> {
    trunks::set::change(&trunk.trunk_id, None, settings, &Write::default(), mesh).await.map(drop)
}

/// Adds a host's further members to the carriers' trunks that have its first POP, or its partner to all of them.
pub(crate) async fn extend_to_members(
    host: &Settings,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    if let Some(partner) = host.partner_of(Role::Pop) {
        return extend_to_pair([&host.id, &partner], mesh, printer).await;
    }
    let members = Vec::from_iter(host.further_members().map(|role| host.pop_id(role)));
    let Some(last) = members.last() else { return Ok(()) };
    for trunk in trunks::list(mesh).await? {
        let Trunk { trunk_id: name, pop_ids: pops, .. } = &trunk;
        if trunk.host.is_empty() || !pops.contains(&host.id) || pops.contains(last) {
            continue;
        }
        let new = members.iter().filter(|id| !pops.contains(id));
        let names = Vec::from_iter(new.clone().map(String::as_str)).join(", ");
        let settings = Vec::from_iter(new.map(|id| format!("pops+={id}")));
        let condition = if trunk.transport() == Transport::Tls && !host.has_sip_tls() {
            "It needs a TLS listener at each member, which `meshctl up --sip-tls` adds. Once they have one"
        } else if trunk.max_calls > 0 {
            "Its members divide its max_calls. Once the carrier sends calls to all of them"
        } else {
            change_pops(&trunk, &settings, mesh).await?;
            printer.hint(&format!("added the members of {} to the trunk {name}", host.id));
            continue;
        };
        note(&format!(
            "the trunk {name} lacks {names}. {condition}, run `meshctl trunks set {name} {}`",
            settings.join(" ")
        ));
    }
    Ok(())
}

/// The lists of POPs of a trunk, each with its key in `trunks set`.
pub(crate) const fn pop_lists(trunk: &Trunk) -> [(&'static str, &Vec<String>); 2] {
    [("pops", &trunk.pop_ids), ("accepts", &trunk.accepted_pop_ids)]
}

/// Adds the other POP of a pair to each trunk and account that has one of them.
async fn extend_to_pair(pair: [&String; 2], mesh: &Mesh, printer: &Printer) -> Result<()> {
    for trunk in trunks::list(mesh).await? {
        let mut settings = Vec::new();
        for (key, pops) in pop_lists(&trunk) {
            let missing = pair.iter().filter(|id| !pops.contains(id));
            let missing = missing.filter(|_| pair.iter().any(|id| pops.contains(id)));
            settings.extend(missing.map(|id| format!("{key}+={id}")));
        }
        edit_trunk(&trunk, &settings, mesh, printer).await?;
    }
    Ok(())
}

/// Takes a POP out of each list of a trunk that has others too.
pub(crate) async fn remove_from_trunks(id: &String, mesh: &Mesh, printer: &Printer) -> Result<()> {
    for trunk in trunks::list(mesh).await? {
        let lists = pop_lists(&trunk).into_iter();
        let lists = lists.filter(|(_, pops)| pops.contains(id) && pops.len() > 1);
        let settings = Vec::from_iter(lists.map(|(key, _)| format!("{key}-={id}")));
        edit_trunk(&trunk, &settings, mesh, printer).await?;
    }
    Ok(())
}

async fn edit_trunk(
    trunk: &Trunk,
    settings: &[String],
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    if !settings.is_empty() {
        change_pops(trunk, settings, mesh).await?;
        printer.hint(&format!("changed the trunk {}: {}", trunk.trunk_id, settings.join(" ")));
    }
    Ok(())
}

/// Lets the centre's router run in the new region, as its last choice.
pub(crate) async fn extend_regions(new: &Settings, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Settings { tenant, region, .. } = new;
    let stored = objects::fetch(Centre::key(tenant, tenant), Read::default(), mesh).await?;
    let mut centre = Centre::decode(stored.body.as_slice())?;
    // An empty list allows every region.
    if centre.regions.is_empty() || centre.regions.contains(region) {
        return Ok(());
    }
    centre.regions.push(region.clone());
    objects::put(AnyObject { body: centre.encode_to_vec(), ..stored }, &Write::default(), mesh)
        .await?;
    printer.hint(&format!("the centre's queues may now also run in the region {region}"));
    Ok(())
}

/// Makes the tenant's apps reach desk at the origin `to`, which needs these entries of `reach`.
pub(crate) async fn move_hooks(
    tenant: &str,
    [from, to]: [&str; 2],
    reach: &[String],
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    for listed in apps::list(mesh).await?.iter().filter(|app| app.tenant == tenant) {
        let name = &listed.app_id;
        let stored = apps::fetch(name, false, mesh).await?.app.unwrap_or_default();
        let app = with_origin(stored.clone(), [from, to], reach)?;
        if app != stored {
            apps::put(App { secrets: Vec::new(), ..app }, &Write::default(), mesh).await?;
            printer.hint(&format!("{name} now reaches desk at {to}"));
        }
    }
    Ok(())
}

/// Returns the `reach` of the menu that `up` has created, which the operator may have deleted.
pub(crate) async fn menu_reach(settings: &Settings, mesh: &Mesh) -> Vec<String> {
    let stored = apps::fetch(&settings.menu(), false, mesh).await.ok();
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
