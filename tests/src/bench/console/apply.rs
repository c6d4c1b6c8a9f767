//! `meshctl apply` of 10,000 objects to three control nodes and a POP.

use std::fs;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chaos::lab::{Mesh, Topology, bin_dir};
use serde_json::Value;

use crate::bench::Table;
use crate::bench::Target::{AtMost, Informational};

/// Each customer has a trunk, a tenant and two routes.
const CUSTOMERS: u32 = 2_500;
const OBJECTS: u32 = 4 * CUSTOMERS;
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 3, 0, 1);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the file of a set in which every object depends on `version`.
fn file(customers: u32, version: u32) -> String {
    let mut text = String::from("mesh = 'demo'\nset = 'bench'\n");
    for n in 0..customers {
        let address = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + n);
        text += &format!(
            "[trunks.c{n}]\npops = ['fra1']\nhost = '{address}'\nsources = ['{address}']\n\
             max_calls = {version}\nprofile.routing.may_call = 'own'\n\
             [tenants.c{n}]\ntrunks = ['c{n}']\nmax_numbers = {version}\n"
        );
        for area in [30, 40] {
            text += &format!(
                "[routes.c{n}-{area}]\nprefix = '49{area}{n:04}'\n\
                 candidates = [{{ trunk = 'c{n}', weight = {version} }}]\n"
            );
        }
    }
    if customers > 0 {
        text += "[[expect]]\ncall = '+493000011234'\nleaves_by = 'c1'\n";
    }
    text
}

pub(super) async fn run(table: &mut Table) -> Result<()> {
    let mut topology = Topology::three_regions(&bin_dir()?);
    topology.pops.truncate(1);
    let mesh = Mesh::prepare(&topology)?.bring_up().await?;
    let path = mesh.dir().join("set.toml").display().to_string();
    let delete = format!("--delete={OBJECTS}");
    for (what, text, changes) in [
        ("created", file(CUSTOMERS, 1), OBJECTS),
        ("unchanged", file(CUSTOMERS, 1), 0),
        ("changed", file(CUSTOMERS, 2), OBJECTS),
        ("deleted", file(0, 0), OBJECTS),
    ] {
        fs::write(&path, text)?;
        let began = Instant::now();
        let printed = mesh.meshctl(&["apply", "-f", &path, "--yes", &delete, "-ojson"]).await?;
        let took = began.elapsed().as_secs_f64();
        let report: Value = serde_json::from_str(&printed)?;
        let number = |key: &str| report.get(key).and_then(Value::as_u64).context("no such number");
        ensure!(number("applied")? == u64::from(changes), "not all objects were {what}");
        table.record(&format!("apply, {OBJECTS} objects {what}"), took, AtMost(5.0), "s");
        if changes > 0 {
            mesh.in_view(number("revision")?, TIMEOUT).await?;
            table.record(
                "… until the POP has them",
                began.elapsed().as_secs_f64(),
                Informational,
                "s",
            );
        }
    }
    Ok(())
}
