//! Backups of a running cluster, and a revision between two of them.

use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use control_core::replica::{HardState, Position, Restored};
use control_core::state::State;
use control_plane::wal::{Owner, offline};
use proto::control::numbers_client::NumbersClient;
use proto::control::{
    ClusterMember, ImportNumbersRequest, ListNumbersRequest, ReadConsistency, WriteOptions,
};
use proto::id::NodeId;
use proto::raft::{self, FoundMembers};
use serde_json::Value;

use crate::cluster::tools::{control, restore};
use crate::cluster::{Cluster, eventually};

async fn import(cluster: &Cluster, last: u32) -> u64 {
    let options = Some(WriteOptions { request_id: format!("import-{last}"), ..<_>::default() });
    let e164 = vec![format!("+49302312{last:04}")];
    let request = ImportNumbersRequest { options, pool: "berlin".into(), e164, ..<_>::default() };
    let ask = async |channel, request| NumbersClient::new(channel).import(request).await;
    cluster.write(request, ask).await.header.unwrap().revision
}

/// All numbers, as a majority has them.
async fn listed(cluster: &Cluster) -> Vec<String> {
    let consistency = ReadConsistency::Linearizable.into();
    let request = ListNumbersRequest { consistency, ..<_>::default() };
    let ask = async |channel, request| NumbersClient::new(channel).list(request).await;
    let numbers = cluster.write(request, ask).await.numbers;
    numbers.into_iter().map(|number| number.e164).collect()
}

/// Where node 1 keeps its archive, when all three have begun one.
async fn archives(target: &Path) -> PathBuf {
    eventually("all nodes keep an archive", async || {
        let of_cluster = std::fs::read_dir(target).ok()?.next()?.ok()?.path();
        let is_whole =
            |path: &Path| path.extension().is_none() && path.join("manifest.json").exists();
        let has_tables = |node: u64| {
            let there = std::fs::read_dir(of_cluster.join(format!("node-{node}")));
            there.is_ok_and(|mut all| all.any(|entry| entry.is_ok_and(|e| is_whole(&e.path()))))
        };
        (1..=3).all(has_tables).then(|| of_cluster.join("node-1"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_is_saved_and_any_revision_comes_back() {
    let archive =
        |dir: &Path| format!("[backup]\ntarget = {:?}\nevery = \"100ms\"\n", dir.join("archive"));
    let mut cluster = Cluster::start_with(archive).await;
    let path = |name: &str| cluster.path().join(name);
    let (saved, archive) = (path("saved"), path("archive"));
    import(&cluster, 0).await;
    let first = import(&cluster, 1).await;

    // From whichever node answers; tables follow the log by two seconds at most.
    let manifest = eventually("a backup with both numbers", async || {
        let _ = std::fs::remove_dir_all(&saved);
        let taken = control(&cluster, &["backup", "--to", saved.to_str().unwrap()]).unwrap();
        (taken["revision"].as_u64().unwrap() >= first).then_some(taken)
    })
    .await;
    let again = control(&cluster, &["backup", "--to", saved.to_str().unwrap()]).unwrap_err();
    assert!(again.contains("already exists"), "{again}");
    let stranger = Command::new(crate::cluster::meshctl_program())
        .args(cluster.connection("portal"))
        .args(["control", "backup", "--to", path("stolen").to_str().unwrap()])
        .output()
        .unwrap();
    let error = String::from_utf8(stranger.stderr).unwrap();
    assert!(stranger.status.code() == Some(1) && error.contains("PERMISSION_DENIED"), "{error}");
    assert!(!path("stolen").exists());

    let between = import(&cluster, 2).await;
    let then = listed(&cluster).await;
    for last in 3..8 {
        import(&cluster, last).await;
    }
    let node_1 = archives(&archive).await;
    let wanted = between.to_string();
    let to_revision = ["--to-revision", wanted.as_str()];
    let trial = path("trial");
    let restored = eventually("the log is shipped", async || {
        restore(&cluster, &node_1, 1, &trial, &to_revision).ok()
    })
    .await;
    assert_eq!(restored["revision"].as_u64(), Some(between));
    let several = restore(&cluster, &archive, 1, &path("other"), &to_revision).unwrap_err();
    assert!(several.contains("several archives"), "{several}");
    let beyond = restore(&cluster, &node_1, 1, &path("other"), &["--to-revision", "1000000"]);
    assert!(beyond.unwrap_err().contains("later log entries are missing"));
    let verified = control(&cluster, &["verify", "--data-dir", trial.to_str().unwrap()]).unwrap();
    assert_eq!(verified["revision"].as_u64(), Some(between + 1_000_000_000));

    // The online backup holds what was there when it was made, and no more.
    restore(&cluster, &saved, 1, &path("from-saved"), &[]).unwrap();
    let verified = path("from-saved");
    let verified =
        control(&cluster, &["verify", "--data-dir", verified.to_str().unwrap()]).unwrap();
    let made = manifest["revision"].as_u64().unwrap();
    assert_eq!(verified["revision"].as_u64(), Some(made + 1_000_000_000));

    cluster.kill_all();
    for id in 1..=3 {
        cluster.wipe(id);
        restore(&cluster, &node_1, id, &cluster.data_dir(id), &to_revision).unwrap();
    }
    cluster.start_all();
    cluster.ready().await;
    assert_eq!(listed(&cluster).await, then, "as it was at revision {between}");
    assert_eq!(then.len(), 3);
    let more = import(&cluster, 9).await;
    assert!(more > between + 1_000_000_000, "no watcher goes on by chance: {more}");
    cluster.stop().await;
}

/// Node id and role of each member the cluster knows.
fn roles(cluster: &Cluster) -> Vec<(u64, String)> {
    let answer = control(cluster, &["members", "list"]).unwrap();
    let members = answer["members"].as_array().unwrap().iter();
    let role = |m: &Value| (m["node_id"].as_u64().unwrap(), m["role"].as_str().unwrap().into());
    members.map(role).collect()
}

/// Starts what was restored or recovered: it elects, has all numbers, and writes.
async fn goes_on(cluster: &mut Cluster, ids: &[u64], numbers: &[String], last: u32) {
    ids.iter().for_each(|id| cluster.spawn(*id));
    cluster.ready().await;
    assert_eq!(listed(cluster).await, numbers);
    import(cluster, last).await;
    let voters: Vec<_> = ids.iter().map(|id| (*id, String::from("voter"))).collect();
    eventually("these are the members, and no others", async || {
        (roles(cluster) == voters).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_a_node_that_joined_begins_anew_elsewhere() {
    let mut cluster = Cluster::start().await;
    import(&cluster, 0).await;
    cluster.join(4, "eu");
    let wait = async |cluster: &Cluster, role: &str| {
        eventually(role, async || roles(cluster).contains(&(4, role.into())).then_some(())).await;
    };
    wait(&cluster, "learner").await;
    eventually("node 4 caught up", async || control(&cluster, &["members", "promote", "4"]).ok())
        .await;
    wait(&cluster, "voter").await;
    import(&cluster, 1).await;
    let saved = cluster.path().join("saved");
    control(&cluster, &["backup", "--to", saved.to_str().unwrap()]).unwrap();
    let numbers = listed(&cluster).await;
    cluster.kill_all();

    let ids = [1, 2, 4];
    cluster.move_away(&ids);
    for id in ids {
        cluster.wipe(id);
        restore(&cluster, &saved, id, &cluster.data_dir(id), &["--voters", "1,2,4"]).unwrap();
    }
    goes_on(&mut cluster, &ids, &numbers, 2).await;

    // Two of the three are lost, the one that joined is left.
    let numbers = listed(&cluster).await;
    cluster.kill_all();
    let plan = cluster.path().join("plan.json");
    let dir = cluster.data_dir(4);
    let plan = plan.to_str().unwrap();
    let dir = dir.to_str().unwrap();
    control(&cluster, &["recover", "--plan", plan, "--data-dir", dir]).unwrap();
    control(&cluster, &["recover", "--apply", plan, "--data-dir", dir]).unwrap();
    cluster.move_away(&[4]);
    goes_on(&mut cluster, &[4], &numbers, 3).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_after_a_replacement_says_which_file_to_change() {
    let mut cluster = Cluster::start().await;
    import(&cluster, 0).await;
    cluster.join(4, "eu");
    eventually("node 4 votes", async || {
        let _ = control(&cluster, &["members", "replace", "3", "4"]);
        roles(&cluster).contains(&(3, "removed".into())).then_some(())
    })
    .await;
    cluster.kill(3);
    let saved = cluster.path().join("saved");
    let saved = saved.to_str().unwrap();
    control(&cluster, &["backup", "--to", saved]).unwrap();
    let numbers = listed(&cluster).await;
    cluster.kill_all();

    // A restore that sees no configuration leaves the check to the start.
    cluster.wipe(1);
    restore(&cluster, saved, 1, &cluster.data_dir(1), &[]).unwrap();
    cluster.spawn(1);
    assert_eq!(cluster.ended(1).await, Some(1));
    assert!(cluster.log(1).contains("lacks node 4, one of the voters 1,2,4"));

    let by_file = |cluster: &Cluster, id| {
        let file = cluster.config(id);
        control(cluster, &["restore", "--from", saved, "--node-config", file.to_str().unwrap()])
    };
    for (id, fix) in [(2, "--voters 1,2,3"), (4, "in place of node.join")] {
        cluster.wipe(id);
        let error = by_file(&cluster, id).unwrap_err();
        let file = format!("[[members]] in {}", cluster.config(id).display());
        assert!(error.contains(&file) && error.contains(fix), "{error}");
    }
    cluster.move_away(&[1, 2, 4]);
    by_file(&cluster, 2).unwrap();
    by_file(&cluster, 4).unwrap();
    goes_on(&mut cluster, &[1, 2, 4], &numbers, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_an_older_restore_left_without_address_has_a_way_back() {
    let mut cluster = Cluster::start().await;
    let members = cluster.alive().take(2).map(|node| ClusterMember {
        node_id: node.id,
        address: node.api.to_string(),
        ..<_>::default()
    });
    let kind = raft::command::Kind::FoundMembers(FoundMembers { members: members.collect() });
    let mut state = State::bootstrap(&[1, 2, 4]);
    state.apply(1, &raft::Command { kind: Some(kind), ..<_>::default() });
    let restored = Restored {
        hard_state: HardState { term: 1, vote: 0, commit: 1 },
        base: Position { index: 1, term: 1 },
        entries: Vec::new(),
        tables: state.entries().map(|(k, v)| (k.to_vec(), Bytes::copy_from_slice(v))).collect(),
        applied: 1,
    };
    cluster.kill_all();
    for id in [1, 2] {
        cluster.wipe(id);
        let owner = Owner { mesh: "demo".into(), node: NodeId(id) };
        offline::write_new(&cluster.data_dir(id), &owner, "restored", &restored).unwrap();
        cluster.spawn(id);
    }
    cluster.ready().await;
    for verb in ["update", "add"] {
        let change = ["members", verb, "4", "--address", "127.0.0.1:1", "--region", "eu"];
        let error = control(&cluster, &change).unwrap_err();
        assert!(error.contains("meshctl control members remove 4"), "{error}");
    }
    eventually("it is removed", async || control(&cluster, &["members", "remove", "4"]).ok()).await;
    cluster.join(4, "eu");
    eventually("it votes", async || control(&cluster, &["members", "promote", "4"]).ok()).await;
}
