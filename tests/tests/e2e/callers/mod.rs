//! Call screening and STIR/SHAKEN on a real mesh.

mod screening;
mod stir;

use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::endpoint::{Agent, Config, Dial, End, Report};
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::Value;
use tests::scene::Scene;

const TIMEOUT: Duration = Duration::from_secs(40);
const HOTLINE: &str = "+12025550100";
const CALLER: &str = "+13125550143";
/// How much later than a deadline a busy machine may answer.
const SLACK: Duration = Duration::from_millis(700);

/// Two POPs and an application node, not yet started.
fn prepare() -> Result<Mesh> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(2);
    plan.apps.children = vec!["fra1".into()];
    Mesh::prepare(&plan)
}

fn configure(mesh: &Mesh, pop: &str, table: &str) -> Result<()> {
    let mut file = std::fs::File::options().append(true).open(mesh.config(&Node::pop(pop)))?;
    Ok(writeln!(file, "\n{table}")?)
}

/// Runs commands, waits until all nodes know their effect, and returns the last output.
async fn operate(mesh: &Mesh, lines: &str) -> Result<String> {
    let mut printed = String::new();
    for line in lines.lines() {
        printed = mesh.meshctl_line(line).await?;
    }
    mesh.settled().await.map(|()| printed)
}

async fn put_rules(mesh: &Mesh, rules: &str) -> Result<()> {
    let file = mesh.dir().join("screening.toml");
    std::fs::write(&file, rules)?;
    operate(mesh, &format!("screenings put {} --tenant acme", file.display())).await.map(drop)
}

async fn doctor_finds(mesh: &Mesh, code: &str) -> Result<()> {
    let mut printed = String::new();
    let found = eventually(code, TIMEOUT, async || {
        let output = mesh.meshctl_command(&["doctor", "-o", "json"]).output().await?;
        printed = String::from_utf8(output.stdout)?;
        Ok(printed.find(&format!("\"{code}\"")))
    })
    .await;
    found.map(drop).context(printed)
}

/// Waits for the record of the only call with this caller ID.
async fn record_of(scene: &Scene, pop: &str, from: &str) -> Result<Value> {
    let find = async || Ok(scene.cdrs(pop)?.into_iter().find(|cdr| cdr["from"] == from));
    eventually(&format!("the record of {from}"), TIMEOUT, find).await
}

/// Subscribers of a carrier, who hang up soon after the answer.
struct Phones {
    agent: Agent,
    proxy: std::net::SocketAddr,
}

impl Phones {
    fn start(mesh: &Mesh, pop: &str) -> Result<Self> {
        let site = mesh.site(pop)?;
        Ok(Self {
            agent: Agent::start(Config::new((site.carrier, 5_070).into()))?,
            proxy: site.sip,
        })
    }

    fn dial(&self, from: &str, to: &str, talk: Option<Duration>) -> u64 {
        let (proxy, codecs) = (self.proxy, vec![Codec::Pcma]);
        let (from, to, digits) = (from.into(), to.into(), String::new());
        self.agent.dial(Dial { proxy, from, to, codecs, talk, digits, srtp: false })
    }

    async fn ended(&self) -> Result<Report> {
        eventually("the call's end", TIMEOUT, async || Ok(self.agent.reports()?.pop())).await
    }

    async fn call(&self, from: &str, to: &str) -> Result<End> {
        self.dial(from, to, Some(Duration::from_millis(200)));
        Ok(self.ended().await?.end)
    }
}
