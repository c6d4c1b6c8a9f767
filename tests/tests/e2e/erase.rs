//! A person's call is erased from a running POP whose outbox has not delivered it.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use serde_json::Value;
use tests::peers::sipp::Sipp;
use tests::scene::{FRA, Scene};

use crate::run;

const TIMEOUT: Duration = Duration::from_secs(40);

async fn meshctl(scene: &Scene, line: &str) -> Result<Value> {
    let words: Vec<_> = line.split(' ').chain(["--output", "json"]).collect();
    Ok(serde_json::from_str(&scene.mesh.meshctl(&words).await?)?)
}

async fn start(outbox: &TcpListener) -> Result<Scene> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(1);
    let mut mesh = Mesh::prepare(&plan)?;
    let config = mesh.config(&Node::pop("fra1"));
    let outbox = format!("\n[[outbox]]\nname = \"b\"\nurl = \"nats://{}\"\n", outbox.local_addr()?);
    fs::write(&config, fs::read_to_string(&config)? + &outbox)?;
    mesh.launch()?;
    mesh.ready(TIMEOUT).await?;
    let scene = Scene { mesh, revision: 0 };
    let host = scene.carrier("fra1")?;
    meshctl(&scene, &format!("trunks put pbx --pop fra1 --source {host} --default-region DE"))
        .await?;
    meshctl(&scene, &format!("trunks put carrier-fra1 --pop fra1 --host {host}")).await?;
    scene.mesh.in_view(scene.route("49", &["fra1"]).await?, TIMEOUT).await?;
    Ok(scene)
}

/// Puts a file for each call into a new domain, named as recorders do.
async fn record(scene: &Scene, dir: &Path, calls: &[Value]) -> Result<Vec<PathBuf>> {
    let at = dir.display();
    let mut files = Vec::new();
    meshctl(scene, &format!("recording keygen {at}/key")).await?;
    meshctl(scene, &format!("domains put eu --place {at} --public-key {at}/key.pub")).await?;
    for (n, call) in calls.iter().filter_map(|call| call["call_id"].as_str()).enumerate() {
        let folder = dir.join(format!("acme/1970-01-01/RE{n:032}"));
        fs::create_dir_all(&folder)?;
        files.push(folder.join(format!("{call}_apps1_0_00000000.wav.sealed")));
        fs::write(&files[n], "sound")?;
    }
    Ok(files)
}

/// Counts the files of all nodes, logs included, that hold the number in any form.
fn files_with_number(scene: &Scene) -> Result<usize> {
    let grep = Command::new("grep").args(["-rla", "3012345678"]).arg(scene.mesh.dir()).output()?;
    Ok(String::from_utf8(grep.stdout)?.lines().count())
}

#[test]
fn a_person_leaves_every_file_and_a_lost_pop_is_named() {
    run(async {
        let silent = TcpListener::bind("127.0.0.1:0")?;
        let mut scene = start(&silent).await?;
        let host = scene.carrier("fra1")?;
        let dir = tempfile::tempdir()?;
        let _callee = Sipp::callee("uas", (host, SIP_PORT).into(), 2).start(dir.path())?;
        for (count, number) in [(1, "03012345678"), (2, "03087654321")] {
            let caller = Sipp::caller("uac", (host, 6060).into(), scene.sip("fra1")?, number, 1);
            assert_eq!(caller.start(dir.path())?.finish(TIMEOUT).await?.successful, 1);
            scene.wait_for_cdrs("fra1", count).await?;
        }
        let before = scene.cdrs("fra1")?;
        let recordings = record(&scene, dir.path(), &before).await?;
        let found = meshctl(&scene, &format!("erase {FRA} --dry-run")).await?;
        assert_eq!(found["calls"][0], before[0]["call_id"]);
        assert_eq!(files_with_number(&scene)?, 2, "the records and the queue");

        let receipt = meshctl(&scene, &format!("erase {FRA}")).await?;
        assert_eq!(files_with_number(&scene)?, 0, "{receipt}");
        assert!(receipt["recordings"] == 1 && !recordings[0].exists() && recordings[1].exists());
        let after = scene.cdrs("fra1")?;
        assert_eq!((&after[0]["ended"], &after[1]), (&before[0]["ended"], &before[1]));
        let proof =
            format!("people/{} pops/fra1 x2", receipt["fingerprint"].as_str().unwrap_or(""));
        let rows: Vec<Value> = serde_json::from_value(meshctl(&scene, "audit list").await?)?;
        assert!(rows.iter().any(|r| r["action"] == "erased" && r["resource"] == proof), "{rows:?}");

        scene.mesh.kill(&Node::pop("fra1"))?;
        let lost = scene.mesh.meshctl_command(&["erase", FRA]).output().await?;
        assert_eq!(lost.status.code(), Some(1));
        assert!(String::from_utf8(lost.stdout)?.contains("NOT COMPLETE: fra1"));
        Ok(())
    });
}
