//! Real processes come and go: a node joins, takes a dead one's place, leadership moves.

use std::fs;
use std::process::Command;

use proto::control::cluster_client::ClusterClient;
use proto::control::numbers_client::NumbersClient;
use proto::control::pops_client::PopsClient;
use proto::control::{
    GetNumberRequest, ImportNumbersRequest, ListMembersRequest, Pop, RegisterPopRequest,
    WriteOptions,
};
use serde_json::Value;

use crate::cluster::{Cluster, eventually};

async fn import(cluster: &Cluster, id: &str, e164: &str) {
    let options = Some(WriteOptions { request_id: id.into(), ..<_>::default() });
    let e164 = vec![e164.to_owned()];
    let request = ImportNumbersRequest { options, pool: "berlin".into(), e164, ..<_>::default() };
    let ask = async |channel, request| NumbersClient::new(channel).import(request).await;
    cluster.write(request, ask).await;
}

/// What the operator's command prints, or why it refuses.
#[expect(clippy::unwrap_in_result, reason = "only refusals are an answer")]
fn meshctl(cluster: &Cluster, arguments: &str) -> Result<Value, String> {
    let mut command = Command::new(crate::cluster::meshctl_program());
    command.args(cluster.connection("anna")).args(["--output", "json", "control"]);
    let output = command.args(arguments.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(serde_json::from_str(&text).unwrap()) } else { Err(text) }
}

/// Node id and role of each that is or was a member.
fn roles(cluster: &Cluster) -> Vec<(u64, String)> {
    let answer = meshctl(cluster, "members list").unwrap();
    let members = answer["members"].as_array().unwrap().iter();
    let role = |m: &Value| (m["node_id"].as_u64().unwrap(), m["role"].as_str().unwrap().into());
    members.map(role).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_takes_the_place_of_a_dead_one() {
    let mut cluster = Cluster::start().await;
    import(&cluster, "before", "+493023125000").await;
    let leader = cluster.leader().await;
    let dead = (1..=3).find(|id| *id != leader).unwrap();
    cluster.kill(dead);

    cluster.join(4, "eu");
    eventually("node 4 learns", async || {
        roles(&cluster).contains(&(4, "learner".into())).then_some(())
    })
    .await;
    meshctl(&cluster, &format!("members replace {dead} 4")).unwrap();
    let voter = |id: u64| (id, if id == dead { "removed" } else { "voter" }.to_owned());
    eventually("node 4 votes", async || {
        (roles(&cluster) == (1..=4).map(voter).collect::<Vec<_>>()).then_some(())
    })
    .await;

    // It has what was written before it came, and the old one is told to go.
    import(&cluster, "after", "+493023125001").await;
    let new = cluster.alive().find(|node| node.id == 4).unwrap();
    for e164 in ["+493023125000", "+493023125001"] {
        let get = GetNumberRequest { e164: e164.into(), ..<_>::default() };
        NumbersClient::new(cluster.channel(new, "anna")).get(get).await.unwrap();
    }
    cluster.spawn(dead);
    eventually("the old one is told", async || {
        cluster.log(dead).contains("was removed from this cluster").then_some(())
    })
    .await;
    let refused = meshctl(&cluster, &format!("members promote {dead}")).unwrap_err();
    assert!(refused.contains("ILLEGAL_TRANSITION"), "{refused}");
    cluster.kill(dead);

    // Leadership moves when asked, and with the leader that is removed.
    meshctl(&cluster, "transfer-leader 4").unwrap();
    assert_eq!(cluster.leader().await, 4);
    meshctl(&cluster, "members remove 4").unwrap();
    assert_ne!(cluster.leader().await, 4);
    import(&cluster, "last", "+493023125002").await;
    let level = meshctl(&cluster, "members list").unwrap()["feature_level"].as_u64();
    assert_eq!(level, Some(control_core::level::LEVELS.1.into()));
    cluster.kill_all();
}

/// Runs `meshctl` with a configuration file, and a home directory of its own.
fn with_file(cluster: &Cluster, dir: &str, arguments: &str) -> bool {
    let mut command = Command::new(crate::cluster::meshctl_program());
    command.env_clear().env("HOME", cluster.path().join("home"));
    command.arg("--config").arg(cluster.path().join(dir).join("meshctl.toml"));
    command.args(["--timeout", "3"]).args(arguments.split(' ')).output().unwrap().status.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn meshctl_outlives_the_only_node_in_its_file() {
    let mut cluster = Cluster::start().await;
    let first = cluster.alive().next().unwrap().api;
    let file = |at| {
        format!(
            "endpoints = ['{at}']\nca = '../ca.pem'\ncert = '../anna.pem'\nkey = '../anna.key'\n"
        )
    };
    for dir in ["own", "foreign", "damaged", "explicit"] {
        fs::create_dir(cluster.path().join(dir)).unwrap();
        fs::write(cluster.path().join(dir).join("meshctl.toml"), file(first)).unwrap();
    }
    std::os::unix::fs::chown(cluster.path().join("foreign"), Some(65_534), None).expect("root");
    fs::write(cluster.path().join("damaged/meshctl.members.json"), "{").unwrap();
    assert!(with_file(&cluster, "own", "status") && with_file(&cluster, "foreign", "pops"));
    assert!(with_file(&cluster, "damaged", "pops"));
    assert!(with_file(&cluster, "explicit", &format!("--endpoint {first} pops")));
    for dir in ["foreign", "explicit"] {
        assert_eq!(cluster.path().join(dir).read_dir().unwrap().count(), 1, "{dir} is untouched");
    }

    cluster.kill(1);
    cluster.leader().await;
    for dir in ["own", "foreign", "damaged"] {
        eventually(dir, async || with_file(&cluster, dir, "pops").then_some(())).await;
    }
    assert!(!with_file(&cluster, "own", &format!("--endpoint {first} pops")), "it means that node");
    let elsewhere = crate::cluster::free_address(first.ip());
    fs::write(cluster.path().join("own/meshctl.toml"), file(elsewhere)).unwrap();
    assert!(!with_file(&cluster, "own", "pops"), "new endpoints may be another cluster's");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_role_gets_the_addresses_and_no_more() {
    let cluster = Cluster::start().await;
    let list = async |addresses_only| {
        let request = ListMembersRequest { addresses_only, ..<_>::default() };
        let channel = cluster.channel(cluster.alive().next().unwrap(), "portal");
        ClusterClient::new(channel).list_members(request).await.map(|it| it.into_inner().members)
    };
    assert_eq!(list(false).await.unwrap_err().code(), tonic::Code::PermissionDenied);
    let members = list(true).await.unwrap();
    let shown: Vec<_> = members.iter().map(|it| (it.address.clone(), it.region.as_str())).collect();
    assert_eq!(shown, cluster.alive().map(|node| (node.api.to_string(), "")).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn below_level_11_a_pop_registers_without_its_web_url() {
    let mut cluster = Cluster::start().await;
    let register = async |cluster: &Cluster, web_url: &str| {
        let (pop_id, region) = ("fra1".into(), "eu".into());
        let overlay_address = "127.0.0.9:4433".into();
        let pop =
            Pop { pop_id, region, overlay_address, web_url: web_url.into(), ..<_>::default() };
        let options = Some(WriteOptions { request_id: web_url.into(), ..<_>::default() });
        let mut client = PopsClient::new(cluster.channel(cluster.alive().next().unwrap(), "fra1"));
        let answer = client.register(RegisterPopRequest { options, pop: Some(pop) }).await;
        answer.map(|answer| answer.into_inner().pop.unwrap().web_url)
    };
    let url = "https://eu.example.com";
    let level = || meshctl(&cluster, "members list").unwrap()["feature_level"].as_u64();
    eventually("level 11", async || level().filter(|level| *level >= 11)).await;
    assert_eq!(register(&cluster, url).await.unwrap(), url);
    let refused = register(&cluster, "https://a;b").await.unwrap_err();
    assert!(refused.message().contains("web_url"), "{refused}");
    cluster.start_anew_at_level(10).await;
    assert_eq!(register(&cluster, url).await.unwrap(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_names_the_learners_that_a_mesh_needs_as_voters() {
    let cluster = Cluster::start().await;
    let doctor = || {
        let mut command = Command::new(crate::cluster::meshctl_program());
        let output = command.args(cluster.connection("anna")).arg("doctor").output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(!doctor().contains("learners_waiting"));
    eventually("node 3 is demoted", async || meshctl(&cluster, "members demote 3").ok()).await;
    let found = async || Some(doctor()).filter(|printed| printed.contains("learners_waiting"));
    let printed = eventually("it is reported", found).await;
    assert!(printed.contains("members promote 3") && printed.contains("both voters"), "{printed}");
}
