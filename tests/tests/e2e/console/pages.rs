//! Every page of the console in each of its states: with data, empty, forbidden and failed.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, bail, ensure};
use chaos::demo::Console;
use chaos::endpoint::{Agent, Config, Dial, Reply};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use pop_media::codec::Codec;
use serde_json::json;
use tests::console::{self, THEMES, check_no_errors, go, has_loaded, save_screenshots, shows};
use tests::scene::{FRA, IAD, SIN, Scene};
use tokio::net::UdpSocket;

const BUSY: &str = "+12025550199";
/// Valid in a Call-ID. It leaves an attribute, and creates an element if it is ever parsed as HTML.
const MARKUP: &str = "'\"><x-stranger>";
const ENCODED_MARKUP: &str = "%22%3E%3Cx-stranger%3E";
const TAB_STOPS_MAX: usize = 60;

/// A page's name, its path, and what it shows with data and in an empty mesh.
const PAGES: [[&str; 4]; 17] = [
    ["overview", "/", r"Active calls\s+3\b.*Frankfurt", "No POP has joined yet"],
    ["findings", "/findings", "Unknown source: trunk carrier-sin1", "No findings"],
    ["calls", "/calls", r"\+6561234567.*carrier-iad1", "No calls yet"],
    ["call", "/calls/CALL", "survived a failover.*INVITE.*MOS", "Not found"],
    ["centres", "/centres", "No contact centre yet", "No contact centre yet"],
    ["hosts", "/hosts", "fra1.*POP.*Voter", r"control-1.*Voter"],
    ["pops", "/pops", "3 POPs in 3 sites.*Singapore", "No POP has joined yet"],
    ["pop", "/pops/iad1", r"Washington.*Would survive\s+[1-3] of", "no POP of this name"],
    ["site", "/pops/site:sin", r"1\s*of 1.*sin1.*Would survive", "no site of this name"],
    ["paths", "/paths", "fra1.*sin1.* ms", "No links to show"],
    ["path", "/paths?from=iad1&to=sin1", "From iad1 to sin1.*0-0", "Not found"],
    ["trunks", "/trunks", r"3 trunks.*Unknown sources.*127\.", "No trunks yet"],
    ["trunk", "/trunks/carrier-iad1", r"Attempts\s+[1-9].*486", "Not found"],
    ["routing", "/routing", "3 routes.*to-4930", "No routes yet"],
    ["control-plane", "/control-plane", r"Voters up\s+3\s*of 3", r"Voters up\s+1\s*of 1"],
    ["audit", "/audit", "operator/lab.*pops/fra1", "Newest first"],
    ["access", "/access", r"operator/\*.*viewer", "No join tokens"],
];

async fn log_in(browser: &Browser, console: &mut Console) -> Result<Page> {
    let page = console::open(browser, &console.link().await?).await?;
    load_axe(&page).await?;
    Ok(page)
}

pub(crate) async fn load_axe(page: &Page) -> Result<()> {
    let axe = tests::root().join("node_modules/axe-core/axe.min.js");
    let axe = std::fs::read_to_string(axe).context("axe-core is missing: run `npm ci`")?;
    // The content security policy does not apply to the debugging protocol.
    page.command("Runtime.evaluate", json!({"expression": axe})).await.map(drop)
}

/// Checks what is on the screen in both themes.
pub(crate) async fn inspect(page: &Page, name: &str) -> Result<()> {
    save_screenshots(page, name).await?;
    let mut violations = Vec::<String>::new();
    for theme in THEMES {
        console::set_theme(page, theme).await?;
        let rules = match theme {
            // Only colours differ between the themes.
            "dark" => "runOnly: ['color-contrast', 'link-in-text-block']",
            // This rule is slow, and its findings are never serious.
            _ => "rules: {region: {enabled: false}}",
        };
        let found = format!(
            "(await axe.run({{resultTypes: ['violations'], selectors: false, {rules}}})).violations
                .filter((rule) => ['serious', 'critical'].includes(rule.impact))
                .flatMap((rule) => rule.nodes.map((node) =>
                    `{theme}: ${{rule.id}}: ${{node.html}}: ${{node.failureSummary}}`))"
        );
        violations.extend(page.eval::<Vec<String>>(&found).await?);
    }
    ensure!(violations.is_empty(), "{name} is not accessible: {violations:#?}");
    let has_markup: bool = page.eval("!!document.querySelector('x-stranger')").await?;
    ensure!(!has_markup, "{name} renders a caller's text as HTML");
    check_no_errors(page).await.context(name.to_owned())
}

pub(crate) async fn visit(page: &Page, name: &str, path: &str, pattern: &str) -> Result<()> {
    go(page, path).await?;
    has_loaded(page, pattern).await?;
    inspect(page, name).await
}

/// Presses a key by its name or character, as the keyboard would.
async fn press(page: &Page, key: &str) -> Result<()> {
    let (code, text) = match key {
        "Tab" => (9, ""),
        "Enter" => (13, "\r"),
        "Escape" => (27, ""),
        character => (0, character),
    };
    for (kind, text) in [("keyDown", text), ("keyUp", "")] {
        let event = json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
        page.command("Input.dispatchKeyEvent", event).await?;
    }
    Ok(())
}

/// Presses Tab until the focus is on a control with matching text, and then Enter.
async fn choose(page: &Page, pattern: &str) -> Result<()> {
    for _ in 0..TAB_STOPS_MAX {
        press(page, "Tab").await?;
        if page.eval(&format!("/^{pattern}$/.test(document.activeElement.innerText)")).await? {
            page.wait_for("document.activeElement.ariaDisabled !== 'true'").await?;
            return press(page, "Enter").await;
        }
    }
    bail!("Tab does not reach {pattern}")
}

/// Types into the search, and opens its first result once that matches.
async fn search(page: &Page, text: &str, result: &str) -> Result<()> {
    press(page, "/").await?;
    page.wait_for("document.activeElement.matches('dialog input')").await?;
    for character in text.chars() {
        press(page, &character.to_string()).await?;
    }
    page.wait_for(&format!("document.querySelector('dialog a').innerText.includes({result:?})"))
        .await?;
    press(page, "Enter").await?;
    page.wait_for("!document.querySelector('dialog')").await
}

/// Returns the path of the call's page.
async fn the_keyboard_finds_a_call(page: &Page, text: &str) -> Result<String> {
    search(page, text, "Find calls").await?;
    has_loaded(page, r"\b1 call\b").await?;
    inspect(page, "search").await?;
    choose(page, "[0-9a-f]{8}").await?;
    has_loaded(page, "SIP ladder.*INVITE").await?;
    page.eval("location.pathname").await
}

async fn the_keyboard_drains_a_pop(page: &Page, mesh: &Mesh) -> Result<()> {
    search(page, "fra1", "Frankfurt").await?;
    has_loaded(page, r"Calls\s+2\s*of.*Without standby\s+0").await?;
    choose(page, "Drain").await?;
    shows(page, r"Calls now\s+2\s+Can move\s+2.*meshctl pops drain fra1").await?;
    inspect(page, "drain-preview").await?;
    let is_draining = async || {
        let pops = mesh.client().pops().await?.pops;
        anyhow::Ok(pops.into_iter().filter_map(|entry| entry.pop).any(|pop| pop.draining))
    };
    ensure!(!is_draining().await?, "the preview changed the mesh");
    choose(page, "Drain").await?;
    shows(page, "fra1 carries no calls").await?;
    ensure!(is_draining().await?);
    inspect(page, "drain-done").await?;
    press(page, "Escape").await?;
    page.wait_for("document.activeElement.innerText === 'Drain'").await
}

async fn a_route_is_explained(page: &Page) -> Result<()> {
    search(page, IAD, "Find calls").await?;
    // The number that was searched for stays.
    go(page, "/routing").await?;
    has_loaded(page, "would route this call to carrier-iad1").await?;
    inspect(page, "route").await?;
    // The navigation ends the search.
    page.click("nav a[href='/']").await
}

/// Sends an INVITE with markup wherever SIP allows it.
async fn invite(source: IpAddr, pop: SocketAddr, to: &str, call_id: &str) -> Result<()> {
    let socket = UdpSocket::bind((source, 0)).await?;
    let address = socket.local_addr()?;
    let name = MARKUP.replace('"', "\\\"");
    let sdp = format!(
        "v=0\r\no=- 1 1 IN IP4 {source}\r\ns={MARKUP}\r\nc=IN IP4 {source}\r\nt=0 0\r\n\
         m=audio 40000 RTP/AVP 0\r\n"
    );
    let request = format!(
        "INVITE sip:{to}@mesh SIP/2.0\r\nVia: SIP/2.0/UDP {address};branch=z9hG4bK{}\r\n\
         Max-Forwards: 70\r\nFrom: \"{name}\" <sip:{ENCODED_MARKUP}@{address}>;tag=1\r\n\
         To: \"{name}\" <sip:{to}@mesh>\r\nCall-ID: {call_id}\r\nCSeq: 1 INVITE\r\n\
         Contact: <sip:{address}>\r\nUser-Agent: {MARKUP}\r\nSubject: {MARKUP}\r\n\
         Content-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{sdp}",
        address.port(),
        sdp.len()
    );
    socket.send_to(request.as_bytes(), pop).await?;
    Ok(())
}

async fn markup_stays_text(page: &Page, scene: &Scene) -> Result<()> {
    go(page, "/trunks/carrier-fra1").await?;
    shows(page, "Start trace").await?;
    choose(page, "Start trace").await?;
    let is_trace = "(request) => request.name.includes('/trace')";
    page.wait_for(&format!("performance.getEntriesByType('resource').some({is_trace})")).await?;
    let call_id = format!("{MARKUP}@busy");
    invite(scene.carrier("fra1")?, scene.sip("fra1")?, BUSY, &call_id).await?;
    shows(page, &format!("486.*{call_id}")).await?;
    invite(scene.carrier("fra1")?, scene.sip("fra1")?, ENCODED_MARKUP, MARKUP).await?;
    shows(page, "4[08]4").await?;
    inspect(page, "markup-trunk").await?;

    the_keyboard_finds_a_call(page, &call_id).await?;
    let title = json!(format!("SIP Call-ID {call_id}"));
    page.wait_for(&format!(
        "[...document.querySelectorAll('[title]')].some((it) => it.title === {title})"
    ))
    .await?;
    inspect(page, "markup-call").await?;
    the_keyboard_finds_a_call(page, MARKUP).await?;
    inspect(page, "markup-refused-call").await
}

async fn a_site_is_drained_and_put_back(page: &Page, mesh: &Mesh) -> Result<()> {
    let is_draining = async || {
        let pops = mesh.client().pops().await?.pops.into_iter().filter_map(|entry| entry.pop);
        anyhow::Ok(pops.filter(|pop| pop.site == "sin").all(|pop| pop.draining))
    };
    go(page, "/pops/site:sin").await?;
    has_loaded(page, r"Members serving.*Would survive").await?;
    choose(page, "Drain").await?;
    shows(page, r"Drain site sin.*Can move\s+[1-3].*meshctl pops drain \S*site:sin").await?;
    choose(page, "Drain").await?;
    shows(page, "site sin carries no calls").await?;
    ensure!(is_draining().await?);
    inspect(page, "site-drained").await?;
    press(page, "Escape").await?;
    choose(page, "Uncordon").await?;
    shows(page, "take new calls again").await?;
    choose(page, "Uncordon").await?;
    shows(page, r"Members serving\s+1\s*of 1").await?;
    ensure!(!is_draining().await?);
    Ok(())
}

/// Starts a carrier beside each POP, and a call from each.
fn place_calls(scene: &Scene) -> Result<Vec<Agent>> {
    let mut carriers = Vec::new();
    for site in scene.mesh.sites() {
        let mut config = Config::new(SocketAddr::new(site.carrier, SIP_PORT));
        config.replies.insert(BUSY.into(), Reply::Refuse(486));
        carriers.push(Agent::start(config)?);
    }
    let calls = [[FRA, IAD], ["+12025550142", SIN], ["+6561230042", "+493012340042"]];
    for ((carrier, site), [from, to]) in carriers.iter().zip(scene.mesh.sites()).zip(calls) {
        carrier.dial(Dial::new(site.sip, from, to, Codec::Pcmu));
    }
    Ok(carriers)
}

async fn plant_an_unknown_source(scene: &Scene) -> Result<()> {
    let IpAddr::V4(carrier) = scene.carrier("sin1")? else { bail!("the lab uses IPv4") };
    let next_door = Ipv4Addr::from_bits(carrier.to_bits() ^ 1);
    invite(next_door.into(), scene.sip("sin1")?, IAD, "unknown").await
}

async fn a_viewer_sees_no_calls(page: &Page, mesh: &Mesh, call: &str) -> Result<()> {
    for line in ["bind service/root admin", "bind operator/lab viewer", "unbind operator/* admin"] {
        let args: Vec<_> = ["roles"].into_iter().chain(line.split(' ')).collect();
        mesh.meshctl(&args).await?;
    }
    visit(page, "forbidden-calls", "/calls?show=live", "You may not read calls").await?;
    visit(page, "forbidden-call", call, "You may not read this call").await?;
    visit(page, "forbidden-audit", "/audit", "You may not read").await?;
    go(page, "/").await?;
    shows(page, r"Live, updated.*Active calls\s+3\b").await
}

async fn the_control_plane_is_gone(
    browser: &Browser,
    open: &Page,
    mesh: &mut Mesh,
    pages: &[[&str; 4]],
) -> Result<()> {
    for id in 1..=3 {
        mesh.kill(&Node::Control(id))?;
    }
    shows(open, "Stale, updated.*This is how it was at.*Frankfurt").await?;
    inspect(open, "stale-overview").await?;
    let mut console = Console::start(mesh, &[])?;
    let page = log_in(browser, &mut console).await?;
    for [name, path, ..] in pages {
        let pattern = "Could not load.*control.*Try again";
        visit(&page, &format!("error-{name}"), path, pattern).await?;
    }
    Ok(())
}

#[test]
fn every_page_shows_a_running_mesh_and_the_overview_its_failure() {
    show_a_running_mesh_and_its_failure(&PAGES[..1]);
}

#[test]
fn long_every_page_shows_a_running_mesh_and_its_failure() {
    show_a_running_mesh_and_its_failure(&PAGES);
}

fn show_a_running_mesh_and_its_failure(failed_pages: &[[&str; 4]]) {
    crate::run(async {
        let site = |plan: &mut Topology| plan.members.extend([("sin1".into(), "sin".into())]);
        let mut scene =
            Scene::with(site, |trunk| trunk.accepted_pop_ids = vec!["*".into()]).await?;
        let carriers = place_calls(&scene)?;
        plant_an_unknown_source(&scene).await?;
        let mut console = Console::start(&scene.mesh, &[])?;
        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = log_in(&browser, &mut console).await?;
        markup_stays_text(&page, &scene).await?;
        let call = the_keyboard_finds_a_call(&page, IAD).await?;
        the_keyboard_drains_a_pop(&page, &scene.mesh).await?;
        a_route_is_explained(&page).await?;
        for [name, path, with_data, _] in PAGES {
            visit(&page, name, &path.replace("/calls/CALL", &call), with_data).await?;
        }
        a_site_is_drained_and_put_back(&page, &scene.mesh).await?;
        assert!(carriers.iter().all(|carrier| carrier.live().len() == 2), "a call has ended");
        a_viewer_sees_no_calls(&page, &scene.mesh, &call).await?;
        the_control_plane_is_gone(&browser, &page, &mut scene.mesh, failed_pages).await
    });
}

#[test]
fn every_page_of_an_empty_mesh_says_so() {
    crate::run(async {
        let mut topology = Topology::three_regions(&bin_dir()?);
        topology.control.truncate(1);
        topology.pops.clear();
        let mesh = Mesh::start(&topology).await?;
        let mut console = Console::start(&mesh, &[])?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = log_in(&browser, &mut console).await?;
        for [name, path, _, when_empty] in PAGES {
            visit(&page, &format!("empty-{name}"), path, when_empty).await?;
        }
        Ok(())
    });
}
