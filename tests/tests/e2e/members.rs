//! A control node is replaced, and neither a POP nor `meshctl` is told of it.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use chaos::lab::{Mesh, Node, admin};
use chaos::process::{Process, Signal, start_in};
use chaos::wait::eventually;
use proto::identity::{Identity, Kind};
use rcgen::{CertificateParams, Issuer, KeyPair, SanType, date_time_ymd};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use crate::machine::{TIMEOUT, logged, prepare, set, sh};
use crate::run;

/// Waits until fra1 works with exactly these control nodes, and all of them hear it.
async fn beats_at(mesh: &Mesh, nodes: &[SocketAddr]) -> Result<()> {
    let at = mesh.site("fra1")?.admin;
    let node = |at: &SocketAddr| json!({ "endpoint": at.to_string(), "heard": true });
    let wanted = nodes.iter().map(node).collect::<Value>();
    let mut status = Value::Null;
    let waited = eventually(&format!("fra1 beats at {nodes:?}"), TIMEOUT, async || {
        let Ok(page) = admin::get(at, "/status").await else { return Ok(None) };
        status = serde_json::from_str(&page)?;
        Ok((status["control"] == wanted && status["view"]["live"] == true).then_some(()))
    })
    .await;
    waited.with_context(|| status.to_string())
}

/// Node 4, the only one that renews certificates; its API is at port 7004 of node 3's address.
fn start_fourth(mesh: &Mesh) -> Result<(Process, SocketAddr)> {
    let first = mesh.api()[0];
    let ip = mesh.api()[2].ip();
    let dir = mesh.dir().display();
    let text = format!(
        "[node]\nid = 4\nregion = 'ap'\nmesh = 'demo'\ndata_dir = '{dir}/data/4'\njoin = ['{first}']\n\
         [api]\nlisten = '{ip}:7004'\n[admin]\nlisten = '{ip}:9094'\n\
         [tls]\nca = '{dir}/pki/ca.pem'\ncert = '{dir}/ca/control-4.pem'\nkey = '{dir}/ca/control-4.key'\n\
         [ca]\nkey = '{dir}/ca/ca.key'\nlisten = '{ip}:7005'\n"
    );
    fs::write(mesh.dir().join("control-4.toml"), text)?;
    let program = mesh.bin_dir().join("control-plane").display().to_string();
    let args = ["--config", "control-4.toml"].map(String::from).into();
    Ok((start_in(mesh.dir(), "control-4", &program, args)?, SocketAddr::new(ip, 7004)))
}

/// Gives fra1 a certificate with one of its ten days left, and returns it.
fn age(dir: &Path) -> Result<String> {
    let key = KeyPair::from_pem(&fs::read_to_string(dir.join("ca/ca.key"))?)?;
    let issuer = Issuer::from_ca_cert_pem(&fs::read_to_string(dir.join("ca/ca.pem"))?, key)?;
    let identity = Identity::new("demo", "eu", Kind::Pop, "fra1")?;
    let mut params = CertificateParams::new(identity.dns_names())?;
    params.subject_alt_names.push(SanType::URI(identity.to_uri().try_into()?));
    let now = date_time_ymd(1970, 1, 1) + SystemTime::now().duration_since(UNIX_EPOCH)?;
    let day = Duration::from_secs(86_400);
    params.not_before = now - 9 * day;
    params.not_after = now + day;
    let key = KeyPair::generate()?;
    let pem = params.signed_by(&key, &issuer)?.pem() + &key.serialize_pem();
    fs::write(dir.join("pki/fra1.pem"), &pem)?;
    Ok(pem)
}

async fn renewed(dir: &Path, aged: &str) -> Result<()> {
    eventually("node 4 renews the certificate of fra1", TIMEOUT, async || {
        Ok((fs::read_to_string(dir.join("pki/fra1.pem"))? != aged).then_some(()))
    })
    .await
}

/// Waits until `meshctl status` lists these nodes, and those with `true` answer.
async fn listed(mesh: &Mesh, nodes: &[(u64, bool)]) -> Result<()> {
    eventually(&format!("status lists {nodes:?}"), TIMEOUT, async || {
        let Ok(printed) = mesh.meshctl(&["--output", "json", "status"]).await else {
            return Ok(None);
        };
        let status: Value = serde_json::from_str(&printed)?;
        let row = |node: &Value| (node["node_id"].as_u64().unwrap_or(0), node["error"].is_null());
        let rows: Vec<_> = status["nodes"].as_array().into_iter().flatten().map(row).collect();
        Ok((rows == nodes).then_some(()))
    })
    .await
}

#[test]
fn a_pop_learns_of_a_replaced_member_and_remembers_it() {
    run(async {
        let mut mesh = prepare(3, 1)?;
        let fra = Node::pop("fra1");
        let dir = mesh.dir().to_owned();
        let meshctl = mesh.bin_dir().join("meshctl");
        // The lab keeps no key of its authority, so the mesh trusts a second one.
        sh(&format!(
            "cd {dir:?}; {meshctl:?} pki init --mesh demo --out ca
             {meshctl:?} pki issue --ca ca --kind control --name 4 --region ap --out ca
             cat ca/ca.pem >>pki/ca.pem; cat pki/fra1.key >>pki/fra1.pem"
        ))?;
        let [one, two, three]: [SocketAddr; 3] = mesh.api().try_into()?;
        set(&mesh.config(&fra), "tls", "key", dir.join("pki/fra1.pem"))?;
        set(&mesh.config(&fra), "control", "endpoints", [three.to_string()])?;
        mesh.launch()?;
        beats_at(&mesh, &[three, one, two]).await?;

        let (_fourth, four) = start_fourth(&mesh)?;
        beats_at(&mesh, &[three, one, two, four]).await?;
        mesh.kill(&Node::Control(3))?;
        listed(&mesh, &[(1, true), (2, true), (3, false), (4, true)]).await?;
        mesh.meshctl(&["control", "members", "replace", "3", "4"]).await?;
        beats_at(&mesh, &[one, two, four]).await?;
        listed(&mesh, &[(1, true), (2, true), (4, true)]).await?;
        renewed(&dir, &age(&dir)?).await?;

        // Its file names only the node that is gone.
        mesh.kill(&fra)?;
        let aged = age(&dir)?;
        mesh.restart(&fra)?;
        beats_at(&mesh, &[one, two, four]).await?;
        renewed(&dir, &aged).await
    });
}

/// Another address of a node, as behind NAT.
async fn forward(listener: TcpListener, node: SocketAddr) {
    while let Ok((mut pop, _)) = listener.accept().await {
        tokio::spawn(async move {
            tokio::io::copy_bidirectional(&mut pop, &mut TcpStream::connect(node).await?).await
        });
    }
}

#[test]
fn sighup_reads_the_endpoints_again() {
    run(async {
        let mut mesh = prepare(1, 1)?;
        let fra = Node::pop("fra1");
        let node = mesh.api()[0];
        let file = mesh.config(&fra);
        let log = mesh.dir().join("log/fra1.log");
        let silent = TcpListener::bind((node.ip(), 0)).await?;
        set(&file, "control", "endpoints", [silent.local_addr()?.to_string()])?;
        fs::write(mesh.dir().join("data/fra1/members.json"), "{\"members\":[{\"id")?;
        mesh.launch()?;
        logged(&log, "running").await?;
        let hang_up = |mesh: &mut Mesh, endpoint: String| {
            set(&file, "control", "endpoints", [endpoint])?;
            mesh.signal(&fra, Signal::HUP)
        };
        hang_up(&mut mesh, "no port".into())?;
        ensure!(logged(&log, "cannot reload [control] endpoints").await?.contains("no port"));
        hang_up(&mut mesh, node.to_string())?;
        beats_at(&mesh, &[node]).await?;
        logged(&log, "control plane members updated").await?;

        // The same member at the address that the operator gives, and not at both.
        let front = TcpListener::bind((node.ip(), 0)).await?;
        let alias = front.local_addr()?;
        tokio::spawn(forward(front, node));
        let text = fs::read_to_string(&file)?;
        fs::write(&file, text.replacen("[pop]\n", "[pop]\nsite = 'fra'\n", 1))?;
        hang_up(&mut mesh, alias.to_string())?;
        ensure!(logged(&log, "only after a restart").await?.contains(r#"keys="pop.site""#));
        beats_at(&mesh, &[alias]).await
    });
}
