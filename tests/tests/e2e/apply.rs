//! An applied file carries a call, and `expect` rules stop the change that would break it.

use std::fs;

use anyhow::{Result, ensure};
use chaos::lab::SIP_PORT;
use tests::peers::sipp::Sipp;
use tests::scene::{FRA, Scene};

use crate::machine::{TIMEOUT, prepare};
use crate::run;

const FILE: &str = r#"mesh = "demo"
set = "carriers"
trunks.pbx = { pops = ["fra1"], sources = ["HOST"], default_region = "DE", profile.routing.may_call = "any" }
trunks.cheap = { pops = ["fra1"], host = "HOST" }
trunks.dear = { pops = ["fra1"], host = "HOST", port = 5999 }
tenants.acme.trunks = ["pbx"]

[routes.germany]
prefix = "49"
candidates = [{ trunk = "cheap" }, { trunk = "dear", priority = 1 }]
policy.least_cost = true

[[expect]]
call = "030 12345678"
from = "pbx"
leaves_by = "cheap"

[[expect]]
call = "0900 1234567"
from = "pbx"
refused = "destination_closed"
"#;

/// Runs a command beside the mesh's files, and checks its exit code and a part of its output.
async fn check(scene: &Scene, line: &str, code: i32, words: &str) -> Result<()> {
    let mut command = scene.mesh.meshctl_command(&line.split(' ').collect::<Vec<_>>());
    let output = command.current_dir(scene.mesh.dir()).output().await?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.code() == Some(code) && printed.contains(words), "{line}: {printed}");
    Ok(())
}

#[test]
fn an_applied_file_carries_a_call_and_its_rules_guard_it() {
    run(async {
        let scene = Scene { mesh: prepare(1, 1)?.bring_up().await?, revision: 0 };
        let dir = scene.mesh.dir();
        let host = scene.carrier("fra1")?;
        let text = FILE.replace("HOST", &host.to_string());
        fs::write(dir.join("a.toml"), &text)?;
        check(&scene, "apply -f a.toml --yes", 0, "expect rules: 2 of 2 hold").await?;
        // This waits until the POP has the change.
        check(&scene, "routes explain 09001234567 --from pbx", 1, "destination_closed").await?;
        let _callee = Sipp::callee("uas", (host, SIP_PORT).into(), 1).start(dir)?;
        let caller = Sipp::caller("uac", (host, 6060).into(), scene.sip("fra1")?, FRA, 1);
        assert_eq!(caller.start(dir)?.finish(TIMEOUT).await?.successful, 1);
        assert_eq!(scene.wait_for_cdrs("fra1", 1).await?[0]["trunk_out"], "cheap");

        fs::write(dir.join("b.toml"), text.replace("\"49\"", "\"41\""))?;
        let failure =
            "b.toml:13: 03012345678 should leave by cheap, but would be refused (no_route)";
        check(&scene, "apply -f b.toml --yes", 1, failure).await?;
        check(&scene, "diff -f a.toml", 0, "no differences").await?;

        fs::write(dir.join("b.toml"), text.replace(", priority = 1", ""))?;
        check(&scene, "diff -f b.toml", 1, "would leave by cheap or dear").await?;
        for (trunk, rate) in [("cheap", "0.01"), ("dear", "0.02")] {
            fs::write(dir.join("deck.csv"), format!("Code,Rate (EUR)\n49,{rate}\n"))?;
            check(&scene, &format!("prices import {trunk} deck.csv"), 0, "").await?;
        }
        check(&scene, &format!("routes explain {FRA}"), 0, "0.02 EUR").await?;
        check(&scene, "diff -f b.toml", 4, "2 of 2 hold").await?;
        fs::write(dir.join("b.toml"), text.replace("dear", "renamed"))?;
        check(&scene, "diff -f b.toml", 4, "this also deletes its rate decks").await?;
        fs::write(dir.join("b.toml"), text.replace("\"dear\"", "\"typo\""))?;
        check(&scene, "diff -f b.toml", 1, "b.toml:8: NOT_FOUND").await?;

        check(&scene, &format!("numbers import {FRA} --pool de"), 0, "").await?;
        check(&scene, "diff -f a.toml", 1, "one of your numbers, and takes no calls").await?;
        check(&scene, &format!("numbers allocate {FRA} --tenant acme --to dear"), 0, "").await?;
        check(&scene, "apply -f a.toml --yes", 1, "would leave by dear").await
    });
}
