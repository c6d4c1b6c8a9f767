//! What leaves a cluster is sealed or signed, and what it denies is in its audit log.

use std::fs;
use std::path::Path;
use std::process::Command;

use proto::control::WatchRequest;
use proto::control::watch_client::WatchClient;
use serde_json::Value;

use crate::cluster::{Cluster, eventually, meshctl_program, metrics};

/// Runs meshctl in the cluster's directory: its JSON, or its refusal.
#[expect(clippy::unwrap_in_result, reason = "only refusals are an answer")]
fn meshctl(cluster: &Cluster, who: &str, line: &str) -> Result<Value, String> {
    let mut command = Command::new(meshctl_program());
    command.current_dir(cluster.path()).args(cluster.connection(who)).args(["--output", "json"]);
    let output = command.args(line.split_whitespace()).output().unwrap();
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8(output.stderr).unwrap())
}

fn holds_password(cluster: &Cluster, dir: &str) -> bool {
    assert!(cluster.path().join(dir).exists());
    let grep =
        Command::new("grep").args(["-rqa", "hunter2"]).arg(cluster.path().join(dir)).status();
    grep.unwrap().success()
}

fn sealed_archive(dir: &Path) -> String {
    let mut command = Command::new(meshctl_program());
    command.current_dir(dir).args(["control", "backup-key", "backup.key"]);
    assert!(command.output().unwrap().status.success());
    let target = dir.join("archive");
    let key = dir.join("backup.key.pub");
    format!("[backup]\ntarget = {target:?}\nevery = \"100ms\"\nseal_with = {key:?}\n")
}

async fn only_the_key_opens(cluster: &Cluster) {
    let anna = |line: &str| meshctl(cluster, "anna", line);
    let restore = |more: &str| anna(&format!("control restore --mesh demo --node 1 {more}"));
    anna("trunks put telco --pop fra1 --host 127.0.0.9 --inbound-auth user:hunter2").unwrap();
    anna("control backup --to plain").unwrap();
    let taken = anna("control backup --to sealed --seal-with backup.key.pub").unwrap();
    for (flags, why) in [
        ("--from sealed", "--open-with"),
        ("--from sealed --open-with backup.key", "operator/anna signed it"),
        ("--from plain --open-with backup.key", "not a sealed file"),
    ] {
        let error = restore(&format!("--data-dir a {flags}")).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    let back =
        restore("--data-dir a --from sealed --open-with backup.key --signed-by operator/anna");
    assert_eq!(back.unwrap(), taken);
    eventually("the archive has the trunk", async || {
        let first = |dir: &Path| Some(fs::read_dir(dir).ok()?.next()?.ok()?.path());
        let from = first(&first(&cluster.path().join("archive"))?)?;
        let flags = format!("--from {} --to-revision {}", from.display(), taken["revision"]);
        restore(&format!("--data-dir b --open-with backup.key {flags}")).ok()
    })
    .await;
    let held = ["plain", "a", "b", "sealed", "archive"].map(|dir| holds_password(cluster, dir));
    assert_eq!(held, [true, true, true, false, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_sealed_and_denials_end_in_a_signed_export() {
    let cluster = Cluster::start_with(sealed_archive).await;
    meshctl(&cluster, "portal", "trunks delete telco").unwrap_err();
    meshctl(&cluster, "portal", "audit list").unwrap_err();
    meshctl(&cluster, "anna", "pki renew").unwrap();
    let node = cluster.alive().next().unwrap();
    eventually("a watch begins", async || {
        WatchClient::new(cluster.channel(node, "fra1")).watch(WatchRequest::default()).await.ok()
    })
    .await;
    only_the_key_opens(&cluster).await;

    // Node 1 is not configured to export.
    let export = cluster.data_dir(1).join(format!("audit/audit-{:020}.ndjson", 1));
    for words in [
        ["service/portal", "Routing/DeleteTrunk", "trunks/telco x1", "DENIED"],
        ["service/portal", "Audit/List", "audit/rows x1", "DENIED"],
        ["operator/anna", "renew_certificate", "x1", "accepted"],
        ["pop/fra1", "read", "changes x1", "accepted"],
    ] {
        eventually(&words.join(" "), async || {
            let text = fs::read_to_string(&export).ok()?;
            text.lines().any(|row| words.iter().all(|word| row.contains(word))).then_some(())
        })
        .await;
    }
    let verify = async || meshctl(&cluster, "anna", "audit verify --signed data-1/audit").ok();
    assert_eq!(eventually("a signed head", verify).await["signed"]["by"], "control/1");
    let is_exported =
        async || metrics(node).contains("control_audit_room_rows 65536").then_some(());
    eventually("all room is free", is_exported).await;
}
