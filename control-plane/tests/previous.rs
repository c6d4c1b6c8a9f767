//! The current version beside the previous one: log, snapshots and API both ways, and the upgrade of a
//! running cluster, node by node.
//!
//! `VOXMESH_PREVIOUS` names the directory with the programs of the last release; `tests/run long`
//! builds them from the commit that `tests/released` names.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    dead_code,
    reason = "a test: a panic is its verdict; it needs a part of what the cluster can do"
)]

mod cluster;

use std::path::Path;
use std::process::Command;

use cluster::{Cluster, Program, eventually};
use control_core::level::LEVELS;
use proto::control::cluster_client::ClusterClient;
use proto::control::numbers_client::NumbersClient;
use proto::control::{
    GetNumberRequest, ImportNumbersRequest, ListMembersRequest, MemberRole, ReadConsistency,
    TransferLeaderRequest, WriteOptions,
};

fn previous() -> Program {
    let dir = std::env::var_os("VOXMESH_PREVIOUS")
        .expect("VOXMESH_PREVIOUS names the programs of the last release: run `tests/run long`");
    let path = Path::new(&dir).join("control-plane");
    let version = |path: &Path| {
        let printed = Command::new(path).arg("--version").output();
        let printed = printed.unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        String::from_utf8(printed.stdout).unwrap()
    };
    assert_ne!(version(&path), version(&Program::current().path), "that is this version");
    Program { path, level_max: None }
}

/// A write through each node, and the read of all of them there.
async fn works(cluster: &Cluster, written: &mut Vec<String>) {
    let ids: Vec<u64> = cluster.alive().map(|node| node.id).collect();
    for id in ids {
        let e164 = format!("+4930231{:05}", written.len());
        let request = ImportNumbersRequest {
            options: Some(WriteOptions { request_id: format!("import-{e164}"), ..<_>::default() }),
            pool: "berlin".into(),
            e164: vec![e164.clone()],
            ..<_>::default()
        };
        let node = cluster.alive().find(|node| node.id == id).unwrap();
        eventually(&format!("node {id} takes a write"), async || {
            let mut numbers = NumbersClient::new(cluster.channel(node, "anna"));
            numbers.import(request.clone()).await.ok()
        })
        .await;
        written.push(e164);
    }
    for node in cluster.alive() {
        for e164 in written.iter() {
            let get = GetNumberRequest { e164: e164.clone(), ..<_>::default() };
            eventually(&format!("node {} has {e164}", node.id), async || {
                NumbersClient::new(cluster.channel(node, "anna")).get(get.clone()).await.ok()
            })
            .await;
        }
    }
}

/// Leadership goes to this node.
async fn lead(cluster: &Cluster, node_id: u64) {
    eventually(&format!("node {node_id} leads"), async || {
        let leader = cluster.leader().await;
        if leader == node_id {
            return Some(());
        }
        let node = cluster.alive().find(|node| node.id == leader)?;
        let mut client = ClusterClient::new(cluster.channel(node, "anna"));
        // It may not be up to date yet, or another one took over: asked again.
        let _ = client.transfer_leader(TransferLeaderRequest { node_id }).await;
        None
    })
    .await;
}

async fn level_now(cluster: &Cluster) -> u32 {
    let node = cluster.alive().next().unwrap();
    let mut client = ClusterClient::new(cluster.channel(node, "anna"));
    let answer = client.list_members(ListMembersRequest::default()).await.unwrap();
    answer.into_inner().feature_level
}

/// What each node itself says of the feature level, once all say `level`.
async fn level(cluster: &Cluster, level: u32) {
    for node in cluster.alive() {
        eventually(&format!("node {} is at level {level}", node.id), async || {
            let local = ReadConsistency::Local.into();
            let request = ListMembersRequest { consistency: local, ..<_>::default() };
            let mut client = ClusterClient::new(cluster.channel(node, "anna"));
            let answer = client.list_members(request).await.ok()?.into_inner();
            (answer.feature_level == level).then_some(())
        })
        .await;
    }
}

async fn learns(cluster: &Cluster, id: u64) {
    let node = cluster.alive().find(|node| node.id == id).unwrap();
    eventually(&format!("node {id} has caught up"), async || {
        let mut client = ClusterClient::new(cluster.channel(node, "anna"));
        let request = ListMembersRequest::default();
        let members = client.list_members(request).await.ok()?.into_inner().members;
        members.iter().any(|m| m.node_id == id && m.role() == MemberRole::Learner).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_upgraded_node_by_node() {
    let old = previous();
    let new = Program::current();
    let mut cluster = Cluster::start_as(&old).await;
    let mut written = Vec::new();
    works(&cluster, &mut written).await;
    let before = level_now(&cluster).await;
    level(&cluster, before).await;

    // One of three is new: it follows and forwards, then it leads those before it.
    lead(&cluster, 2).await;
    cluster.kill(1);
    cluster.run_as(1, &new);
    cluster.spawn(1);
    works(&cluster, &mut written).await;
    // A snapshot of the old version for a new node, and the other way round.
    cluster.join_as(4, "eu", &new);
    learns(&cluster, 4).await;
    lead(&cluster, 1).await;
    cluster.join_as(5, "eu", &old);
    learns(&cluster, 5).await;
    works(&cluster, &mut written).await;
    level(&cluster, before).await;

    // While one node holds the level, all may be new and there is still a way back. Without that,
    // the level rises by itself.
    let held = Program { level_max: Some(before), ..new.clone() };
    for (id, program) in [(2, &held), (3, &new), (5, &new), (3, &old), (3, &new), (2, &new)] {
        level(&cluster, before).await;
        cluster.kill(id);
        cluster.run_as(id, program);
        cluster.spawn(id);
        works(&cluster, &mut written).await;
    }
    level(&cluster, LEVELS.1).await;

    if before == LEVELS.1 {
        return cluster.kill_all();
    }
    // From here on there is no way back, and the data says so.
    cluster.kill(3);
    cluster.run_as(3, &old);
    cluster.spawn(3);
    // At the start, or where the log says it: tables follow the log at a distance.
    let refusals = ["this data is at feature level", "raises the feature level to"];
    eventually("the old version refuses newer data", async || {
        let log = cluster.log(3);
        refusals.iter().any(|refusal| log.contains(refusal)).then_some(())
    })
    .await;
    cluster.kill(3);
    works(&cluster, &mut written).await;
    cluster.kill_all();
}
