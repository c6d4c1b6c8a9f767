//! `desk` with a mesh, and the systems beside it: Tryton, a mail server and Kannel.

pub mod encoder;
pub mod engines;
pub mod mail;
pub mod outbound;
pub mod sms;
pub mod speech;
pub mod widget;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chaos::endpoint::{Agent, Config, Dial};
pub use chaos::lab::desk::Api;
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, Topology, bin_dir};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::scene::Scene;

pub const HOTLINE: &str = "+493023125098";
/// Tryton's customer has this number.
pub const CUSTOMER: &str = "+493023125901";
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const CHAT_SECRET: &str = "the-secret-with-which-the-website-signs";

/// Makes a deployment whose mesh does not exist.
pub async fn init_alone(dir: &Path, address: &str, more_options: &str) -> Result<Desk> {
    let desk = Desk::new(&bin_dir()?, dir.to_owned(), address.parse()?)?;
    let mesh = "--tenant acme --pop ws://127.0.0.1:1 --centre ws://127.0.0.1:1";
    desk.run(&format!("init --admin you@example.com --url {} {mesh}{more_options}", desk.url()))
        .await?;
    reach_loopback(&desk)?;
    Ok(desk)
}

fn reach_loopback(desk: &Desk) -> Result<()> {
    desk.edit("desk.toml", |text| text.replace("reach = []", "reach = ['127.0.0.0/8']"))
}

/// Returns the path of something that `tests/run` has installed.
pub fn tool(name: &str) -> Result<String> {
    let path = bin_dir()?.with_file_name("tools").join(name);
    ensure!(path.exists(), "{} is missing: use tests/run", path.display());
    Ok(path.display().to_string())
}

/// Writes in the channel `web` as a member with these claims.
pub async fn write_in_chat(desk: &Desk, claims: &Value, id: &str, text: &str) -> Result<()> {
    let mut claims = claims.clone();
    claims.as_object_mut().context("no claims")?.insert("exp".into(), u32::MAX.into());
    let signed = [r#"{"alg":"HS256"}"#, &claims.to_string()]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let tag =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, CHAT_SECRET.as_bytes()), signed.as_bytes());
    let member =
        Api { address: desk.address, token: format!("{signed}.{}", URL_SAFE_NO_PAD.encode(tag)) };
    member.send("POST /chat/web/messages", &json!({ "id": id, "text": text })).await.map(drop)
}

/// Serves until the test ends. `answer` gets each request as text, even an empty one, and returns the media
/// type and the body, or `None` to stay silent.
pub async fn serve_http(
    address: &str,
    answer: impl Fn(&str) -> Option<(&'static str, String)> + Send + Sync + 'static,
) -> Result<()> {
    let listener = TcpListener::bind(address).await?;
    let answer = Arc::new(answer);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let answer = answer.clone();
            tokio::spawn(async move {
                let mut request = Vec::new();
                let _ = tokio::time::timeout(
                    Duration::from_millis(200),
                    socket.read_to_end(&mut request),
                )
                .await;
                let Some((media_type, body)) = answer(&String::from_utf8_lossy(&request)) else {
                    return socket.read_to_end(&mut request).await.map(drop);
                };
                let head = format!(
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: {media_type}\r\n\r\n"
                );
                socket.write_all((head + &body).as_bytes()).await
            });
        }
    });
    Ok(())
}

/// Starts a mesh whose `nodes` run programs, with [`HOTLINE`] in its inventory.
pub async fn start_mesh(nodes: &[&str]) -> Result<Scene> {
    start_mesh_with(nodes, |plan| plan.control.truncate(1)).await
}

/// Starts only the first `pops` of fra1, iad1 and sin1, because idle ones cost CPU time too. Programs run at fra1.
pub async fn start_small_mesh(pops: usize) -> Result<Scene> {
    start_mesh_with(&["fra1"], |plan| {
        plan.control.truncate(1);
        plan.pops.truncate(pops);
    })
    .await
}

pub async fn start_mesh_with(nodes: &[&str], change: impl FnOnce(&mut Topology)) -> Result<Scene> {
    let plan = |plan: &mut Topology| {
        change(plan);
        plan.browsers = true;
        plan.apps.children = nodes.iter().map(|&pop| pop.into()).collect();
    };
    let scene = Scene::with(plan, |trunk| trunk.sources.truncate(1)).await?;
    scene.mesh.client().import("main", &[HOTLINE.into()]).await?;
    Ok(scene)
}

/// Runs `desk init` for the tenant acme, and lets its connectors reach loopback.
pub async fn init(mesh: &Mesh) -> Result<Desk> {
    let desk = Desk::init(mesh, "acme", &[mesh.site("fra1")?], mesh.apps()).await?;
    reach_loopback(&desk)?;
    Ok(desk)
}

/// Callers at the carrier of one POP.
pub struct Callers {
    pub agent: Agent,
    pop: SocketAddr,
}

impl Callers {
    pub fn start(mesh: &Mesh, pop: &str) -> Result<Self> {
        let site = mesh.site(pop)?;
        Ok(Self { agent: Agent::start(Config::new((site.carrier, 5_060).into()))?, pop: site.sip })
    }

    pub fn dial(&self, from: &str, to: &str) -> u64 {
        self.dial_with(from, to, Codec::Pcma)
    }

    pub fn dial_with(&self, from: &str, to: &str, codec: Codec) -> u64 {
        self.agent.dial(Dial::new(self.pop, from, to, codec))
    }
}

/// Starts Debian's Tryton with the data of `tests/tools/tryton`, and connects desk to it by the preset.
pub async fn start_tryton(dir: &Path, api: &Api) -> Result<Process> {
    let made = std::env::var_os("VOXMESH_TRYTON").context("VOXMESH_TRYTON: use tests/run")?;
    std::fs::copy(PathBuf::from(made).join("erp.sqlite"), dir.join("erp.sqlite"))?;
    let address = SocketAddr::new(api.address.ip(), 8_000);
    let config = format!(
        "[database]\nuri = sqlite://\npath = {}\n[web]\nlisten = {address}\n",
        dir.display()
    );
    std::fs::write(dir.join("trytond.conf"), config)?;
    let arguments = ["-c", "trytond.conf", "-d", "erp"].map(Into::into).into();
    let mut process = start_in(dir, "trytond", "trytond", arguments)?;
    eventually("Tryton listens", TIMEOUT, async || {
        process.check()?;
        Ok(TcpStream::connect(address).await.ok())
    })
    .await?;
    let preset =
        std::fs::read_to_string(crate::root().join("control-plane/desk/presets/tryton.toml"))?;
    let text = preset.replace("https://erp.example.com/tryton", &format!("http://{address}/erp"));
    let body =
        json!({ "text": text.replace("\"desk\"", "\"admin\""), "secret": "erp-test-password" });
    api.send("PUT /v1/documents/connector/erp", &body).await?;
    // Its first answer can take longer than the connector waits.
    eventually("the check finds Tryton", TIMEOUT, async || {
        Ok(api.get("/v1/health").await?.to_string().contains("it answers").then_some(()))
    })
    .await?;
    Ok(process)
}
