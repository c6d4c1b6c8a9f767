//! What nodes provide for the console: locations, shared answers, and searches of the audit log.

use std::fs;

use anyhow::{Context, Result};
use chaos::lab::provision::Client;
use chaos::lab::{Mesh, Node, admin};
use chaos::pki;
use chaos::wait::eventually;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{
    AskPopRequest, AskPopResponse, LegsQuestion, ListPopsRequest, Pop, PopQuestion, Trunk,
};
use serde_json::Value;
use tests::scene::sum;

use crate::machine::{TIMEOUT, prepare, sh};
use crate::run;

const HELD: &str = "[node]\nfeature_level_max = 9";
/// As the lab writes it for fra1.
const FRANKFURT: &str = "[pop.location]\ncity = \"Frankfurt\"\nlatitude = 50.11\nlongitude = 8.68";
const SAO_PAULO: &str = "[pop.location]\ncity = 'São Paulo'\nlatitude = -23.55\nlongitude = -46.63";

pub(crate) fn legs() -> About {
    About::Legs(LegsQuestion { limit: 10, ..LegsQuestion::default() })
}

async fn ask_as(
    client: &Client,
    pop: &str,
    about: About,
    max_age_ms: u32,
) -> Result<AskPopResponse> {
    let question = Some(PopQuestion { number: 0, about: Some(about) });
    let request = AskPopRequest { pop_id: pop.into(), question, max_age_ms };
    Ok(PopsClient::new(client.channel(0).context("no node")?).ask(request).await?.into_inner())
}

/// Returns a POP's answer, as the first control node relays it.
pub(crate) async fn ask(mesh: &Mesh, pop: &str, about: About) -> Result<Value> {
    let answer = async || Ok(ask_as(mesh.client(), pop, about.clone(), 0).await.ok());
    let answer = eventually("an answer", TIMEOUT, answer).await?.answer.unwrap_or_default();
    Ok(serde_json::from_str(&answer.document)?)
}

fn restart_with(mesh: &mut Mesh, node: &Node, old: &str, new: &str) -> Result<()> {
    let path = mesh.config(node);
    fs::write(&path, fs::read_to_string(&path)?.replace(old, new))?;
    if mesh.is_running(node) {
        mesh.kill(node)?;
    }
    mesh.restart(node)
}

async fn registered(mesh: &Mesh, is_wanted: fn(&Pop) -> bool) -> Result<Pop> {
    eventually("the registration of fra1", TIMEOUT, async || {
        let mut pops = PopsClient::new(mesh.client().channel(0).context("no node")?);
        let Ok(list) = pops.list(ListPopsRequest::default()).await else { return Ok(None) };
        Ok(list.into_inner().pops.pop().and_then(|entry| entry.pop).filter(is_wanted))
    })
    .await
}

async fn a_location_waits_for_its_feature_level(mesh: &mut Mesh) -> Result<()> {
    let control = Node::Control(1);
    let fra1 = Node::pop("fra1");
    restart_with(mesh, &control, "[node]", HELD)?;
    restart_with(mesh, &fra1, FRANKFURT, SAO_PAULO)?;
    mesh.ready(TIMEOUT).await?;
    assert_eq!(registered(mesh, |_| true).await?.location, None);

    restart_with(mesh, &control, HELD, "[node]")?;
    let pop = registered(mesh, |pop| pop.location.is_some()).await?;
    let at = pop.location.unwrap_or_default();
    assert_eq!((at.city.as_str(), at.latitude_e6), ("São Paulo", -23_550_000));
    assert_eq!(pop.epoch, 1);

    restart_with(mesh, &fra1, SAO_PAULO, "")?;
    registered(mesh, |pop| pop.location.is_none()).await.map(drop)
}

async fn ten_viewers_ask_once_and_each_needs_the_right(mesh: &Mesh) -> Result<()> {
    let asked = async || {
        let page = admin::get(mesh.admin(&Node::Control(1))?, "/metrics").await?;
        anyhow::Ok(sum(&page, r#"control_pop_questions_total{result="asked"}"#))
    };
    mesh.meshctl(&["roles", "bind", "service/viewer", "viewer"]).await?;
    let file = |name: &str| mesh.dir().join("ca").join(name);
    let ca = mesh.operator().ca.clone();
    let files = pki::Files { ca, cert: file("viewer.pem"), key: file("viewer.key") };
    let viewer = Client::new(mesh.api(), &files)?;
    ask(mesh, "fra1", legs()).await?;
    let before = asked().await?;
    let tabs = (0..10).map(|_| ask_as(mesh.client(), "fra1", legs(), 10_000));
    futures_util::future::try_join_all(tabs).await?;
    assert_eq!(asked().await? - before, 1.0);
    assert!(ask_as(mesh.client(), "fra1", legs(), 10_000).await?.age_ms > 0);
    let refusal = ask_as(&viewer, "fra1", legs(), 10_000).await.expect_err("a refusal").to_string();
    assert!(refusal.contains("may not read calls/*"), "{refusal}");
    Ok(())
}

async fn the_audit_log_is_searched(mesh: &Mesh) -> Result<()> {
    // More rows than a node reads at once.
    for hundred in 0..11 {
        let put = |n| {
            let trunk_id = format!("t{:04}", hundred * 100 + n);
            let pop_ids = vec!["fra1".into()];
            let sources = vec![format!("127.9.{hundred}.{n}")];
            mesh.client().put_trunk(Trunk { trunk_id, pop_ids, sources, ..Trunk::default() })
        };
        futures_util::future::try_join_all((0..100).map(put)).await?;
    }
    mesh.meshctl(&["trunks", "delete", "t0007"]).await?;
    mesh.meshctl(&["trunks", "delete", "t0007"]).await.expect_err("it is gone");
    let find = async |flags: &str, field: &str| {
        let line = format!("--output json audit list {flags}");
        let printed = mesh.meshctl_line(&line).await?;
        let rows: Vec<Value> = serde_json::from_str(&printed)?;
        anyhow::Ok(rows.iter().map(|row| row[field].clone()).collect::<Vec<_>>())
    };
    assert_eq!(find("--resource t0007", "outcome").await?, ["accepted", "accepted", "NOT_FOUND"]);
    let changes = find("--resource t0007 --changes-only --newest-first", "action").await?;
    assert_eq!(changes, ["delete_trunk", "put_trunk"]);
    assert_eq!(find("--action delete --limit 1", "outcome").await?, ["NOT_FOUND"]);
    assert_eq!(find("--action put_trunk --limit 9999", "action").await?.len(), 1_100);
    assert_eq!(find("--before 1003 --limit 3", "sequence").await?, [1_000, 1_001, 1_002]);
    assert!(find("--principal nobody", "action").await?.is_empty());
    Ok(())
}

#[test]
fn nodes_provide_what_the_console_shows() {
    run(async {
        let mut mesh = prepare(1, 1)?;
        // The lab keeps no key of its authority, so the mesh trusts a second one.
        sh(&format!(
            "cd {:?}; PATH={:?}:$PATH; meshctl pki init --mesh demo --out ca; cat ca/ca.pem >>pki/ca.pem
             meshctl pki issue --ca ca --kind service --name viewer --region eu --out ca",
            mesh.dir(),
            mesh.bin_dir()
        ))?;
        a_location_waits_for_its_feature_level(&mut mesh).await?;
        ten_viewers_ask_once_and_each_needs_the_right(&mesh).await?;
        the_audit_log_is_searched(&mesh).await
    });
}
