//! From carriers' CSV files to the price in a call record, with sipp on both sides.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::peers::sipp::Sipp;
use tests::scene::{FRA, Scene};

use crate::run;

const TIMEOUT: Duration = Duration::from_secs(40);

async fn document(scene: &Scene, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&scene.mesh.meshctl_line(&format!("{line} --output json")).await?)?)
}

async fn import(scene: &Scene, trunk: &str, csv: &str) -> Result<Value> {
    let path = scene.mesh.dir().join("prices.csv");
    std::fs::write(&path, csv)?;
    document(scene, &format!("prices import {trunk} {}", path.display())).await
}

/// Three carriers; the cheapest is for Sundays, once its list begins.
async fn provision(scene: &mut Scene) -> Result<()> {
    let host = scene.carrier("fra1")?;
    scene
        .mesh
        .meshctl_line(&format!("trunks put pbx --pop fra1 --source {host} --default-region DE"))
        .await?;
    for trunk in ["dear", "cheap", "sunday"] {
        scene.mesh.meshctl_line(&format!("trunks put {trunk} --pop fra1 --host {host}")).await?;
    }
    let america: String = (120..130).map(|n| format!("{n}0000-{n}9999,0.0{n}\n")).collect();
    let large = import(scene, "dear", &format!("Code,Rate (EUR)\n49,0.02\n{america}")).await?;
    assert_eq!(large["rates"], 100_001);
    let head = "Preisliste\r\nVorwahl;Preis €/Min;Taktung\r\n";
    import(scene, "cheap", &format!("{head}4930, 4940;0,0125;60/1\r\n")).await?;
    let wrong = import(scene, "cheap", &format!("{head}4930;9;60/1\r\n4940;?;60/1\r\n")).await;
    assert!(format!("{wrong:?}").contains("line 4"), "{wrong:?}");
    import(scene, "sunday", "prefix,price,valid from\n49,€0.001,2090-01-01\n").await?;
    let policy = "--least-cost --min-mos 3.6 --hours sunday=sun --time-zone Europe/Berlin";
    let put =
        document(scene, &format!("routes put de --prefix 49 --to dear,cheap,sunday {policy}"))
            .await?;
    assert_eq!(document(scene, "routes list").await?[0], put["route"]);
    scene.revision = put["revision"].as_u64().unwrap_or(u64::MAX);
    Ok(())
}

async fn explain(scene: &Scene) -> Result<()> {
    let ask = "routes explain 03012345678 --from pbx --at";
    let saturday = scene.mesh.meshctl_line(&format!("{ask} 2090-01-07T22:59:00Z")).await?;
    for printed in ["1. cheap at fra1", "costs 0.03125", "2. dear", "not sunday: outside its hours"]
    {
        assert!(saturday.contains(printed), "{saturday}");
    }
    let sunday = document(scene, &format!("{ask} 2090-01-07T23:00:00Z")).await?;
    assert_eq!(sunday["candidates"][0]["trunk"], "sunday");
    let now = document(scene, &format!("routes explain {FRA}")).await?;
    assert!(now["at"].as_str() > Some("2025"), "the POP knows the time: {now}");
    let nowhere =
        scene.mesh.meshctl_command(&["routes", "explain", "+6561234567"]).output().await?;
    assert_eq!(nowhere.status.code(), Some(1));
    assert!(String::from_utf8(nowhere.stdout)?.contains("refused (no_route)"));
    Ok(())
}

#[test]
fn a_call_takes_the_cheapest_trunk_and_is_priced_also_without_the_control_plane() {
    run(async {
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.control.truncate(1);
        plan.pops.truncate(1);
        let mut scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
        provision(&mut scene).await?;
        explain(&scene).await?;

        let host = scene.carrier("fra1")?;
        let dir = tempfile::tempdir()?;
        let _callee = Sipp::callee("uas", SocketAddr::new(host, SIP_PORT), 1).start(dir.path())?;
        scene.copy_on_disk("fra1").await?;
        for node in scene.mesh.nodes().cloned().collect::<Vec<_>>() {
            scene.mesh.kill(&node)?;
        }
        scene.mesh.restart(&Node::pop("fra1"))?;
        eventually("the POP is back", TIMEOUT, async || Ok(scene.status("fra1").await.ok()))
            .await?;
        let caller = Sipp::caller("uac", (host, 6060).into(), scene.sip("fra1")?, "03012345678", 1);
        assert_eq!(caller.start(dir.path())?.finish(TIMEOUT).await?.successful, 1);
        let record = scene.wait_for_cdrs("fra1", 1).await?.remove(0);
        for (field, expected) in [
            ("/trunk_out", json!("cheap")),
            ("/price/amount", json!("0.0125")),
            ("/price/currency", json!("EUR")),
            ("/price/billed_seconds", json!(60)),
            ("/sip_in/to", json!("03012345678")),
            ("/sip_out/to", json!(FRA)),
            ("/q850", json!(16)),
        ] {
            assert_eq!(record.pointer(field), Some(&expected), "{field} of {record}");
        }
        let call_id = record["sip_in"]["call_id"].as_str().unwrap_or_default();
        assert!(call_id.ends_with(&format!("@{host}")), "sipp's own: {record}");
        Ok(())
    });
}
