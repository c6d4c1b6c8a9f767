//! `desk` beside a mesh, set up by the commands that `desk init` prints.

mod api;
pub mod bot_services;
pub mod customers;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::identity::{Identity, Kind};
use tokio::process::Command;

pub use self::api::Api;
use super::{AppSite, Mesh, Site, admin};
use crate::pki::Files;
use crate::process::{Process, check_executable, start_in};
use crate::wait::eventually;

pub const ADMINISTRATOR: &str = "you@example.com";
const PORT: u16 = 8_445;
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The directory of a deployment, and its server while that runs.
#[derive(Debug)]
pub struct Desk {
    pub process: Option<Process>,
    pub address: SocketAddr,
    pub dir: PathBuf,
    /// What `desk init` has printed.
    pub instructions: String,
    /// Like `NAME=value`, for the server and all commands.
    pub environment: Vec<String>,
    program: PathBuf,
}

impl Desk {
    pub fn new(bin_dir: &Path, dir: PathBuf, address: SocketAddr) -> Result<Self> {
        let program = bin_dir.join("desk");
        check_executable(&program)?;
        std::fs::create_dir_all(&dir)?;
        Ok(Self {
            process: None,
            address,
            dir,
            instructions: String::new(),
            environment: Vec::new(),
            program,
        })
    }

    /// Runs `desk init` for a deployment at the address of the first of `nodes`. Agents try `pops` in order.
    pub async fn init(
        mesh: &Mesh,
        tenant: &str,
        pops: &[&Site],
        nodes: &[AppSite],
    ) -> Result<Self> {
        Self::init_with(mesh, tenant, pops, nodes, "").await
    }

    /// Each of the further options begins with a space.
    pub async fn init_with(
        mesh: &Mesh,
        tenant: &str,
        pops: &[&Site],
        nodes: &[AppSite],
        more_options: &str,
    ) -> Result<Self> {
        let address = SocketAddr::new(nodes.first().context("no application node")?.api.ip(), PORT);
        let mut desk =
            Self::new(mesh.bin_dir(), mesh.dir().join(format!("desk-{tenant}")), address)?;
        let pops = pops.iter().map(|site| format!(" --pop {}", site.ws_url()));
        let nodes = nodes
            .iter()
            .map(|node| format!(" --centre ws://{} --api http://{}", node.centre, node.api));
        let options: String = pops.chain(nodes).chain([more_options.into()]).collect();
        let line =
            format!("init --admin {ADMINISTRATOR} --tenant {tenant} --url {}{options}", desk.url());
        desk.instructions = desk.run(&line).await?;
        Ok(desk)
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Runs a command, whose words are separated by spaces, and returns what it prints.
    pub async fn run(&self, line: &str) -> Result<String> {
        let mut command = Command::new(&self.program);
        command.envs(self.environment.iter().filter_map(|pair| pair.split_once('=')));
        command.args(["--config", "desk.toml"]).args(line.split(' '));
        run(command.current_dir(&self.dir), &format!("desk {line}")).await
    }

    /// Changes a file of the deployment.
    pub fn edit(&self, name: &str, change: impl FnOnce(String) -> String) -> Result<()> {
        let path = self.dir.join(name);
        Ok(std::fs::write(&path, change(std::fs::read_to_string(&path)?))?)
    }

    /// Stores a preset under a name such as `channel web`, after a change. The secret may be empty.
    pub async fn put(
        &self,
        name: &str,
        preset: &str,
        secret: &str,
        change: impl FnOnce(String) -> String,
    ) -> Result<()> {
        std::fs::write(
            self.dir.join("document.toml"),
            change(self.run(&format!("preset {preset}")).await?),
        )?;
        std::fs::write(self.dir.join("document.secret"), secret)?;
        let option = if secret.is_empty() { "" } else { " --secret-file document.secret" };
        self.run(&format!("put {name} document.toml{option}")).await.map(drop)
    }

    /// Runs the printed commands of `meshctl`. The number must be in the inventory.
    pub async fn connect(&self, mesh: &Mesh, number: &str) -> Result<()> {
        let pops: Vec<&str> = mesh.sites().iter().map(|site| site.id.as_str()).collect();
        let is_command = |line: &&str| line.starts_with("   ") && !line.contains("#login=");
        let commands: Vec<&str> = self.instructions.lines().filter(is_command).collect();
        let commands =
            commands.join("\n").replace("--pop POP", &format!("--pop {}", pops.join(",")));
        let commands = commands.replace("allocate NUMBER", &format!("allocate {number}"));
        let script =
            format!("meshctl() {{ \"$MESHCTL\" --config \"$OPERATOR\" \"$@\"; }}\n{commands}");
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).env("MESHCTL", mesh.bin_dir().join("meshctl"));
        run(shell.env("OPERATOR", mesh.dir().join("operator.toml")), &commands).await?;
        mesh.settled().await
    }

    /// Lets desk edit the tenant's telephony. `name` is the mesh's name in certificates.
    pub async fn grant_telephony(&self, mesh: &Mesh, name: &str, tenant: &str) -> Result<()> {
        self.give_certificate(mesh, name, tenant)?;
        let grants = format!(
            "--grant read,write:telephony/{tenant} --grant read:tenants/{tenant}/numbers \
             --grant allocate:tenants/{tenant},numbers/*"
        );
        mesh.meshctl_line(&format!("roles put telephony-{tenant} {grants}")).await?;
        // As a viewer, desk may list the POPs.
        for role in ["viewer", &format!("telephony-{tenant}")] {
            mesh.meshctl_line(&format!("roles bind service/desk-{tenant} {role}")).await?;
        }
        Ok(())
    }

    /// Adds `[control]` with a new certificate, which has no role yet.
    pub fn give_certificate(&self, mesh: &Mesh, name: &str, tenant: &str) -> Result<Files> {
        let identity = Identity::new(name, "eu", Kind::Service, &format!("desk-{tenant}"))?;
        let files = mesh.certificate(&identity)?;
        let pem = std::fs::read_to_string(&files.cert)? + &std::fs::read_to_string(&files.key)?;
        std::fs::write(self.dir.join("control.pem"), pem)?;
        let endpoints = Vec::from_iter(mesh.api().iter().map(SocketAddr::to_string));
        let ca = std::path::absolute(&files.ca)?;
        let table =
            format!("[control]\nendpoints = {endpoints:?}\nca = {ca:?}\ncert = 'control.pem'\n");
        self.edit("desk.toml", |text| text + &table).map(|()| files)
    }

    /// Makes the menu record in a domain, and gives desk the place and the key. Call it after `connect`.
    ///
    /// Returns the place.
    pub async fn record(&self, mesh: &Mesh, tenant: &str, regions: &str) -> Result<PathBuf> {
        let place = std::path::absolute(mesh.dir().join(format!("place-{tenant}")))?;
        let (dir, path) = (self.dir.display(), place.display());
        self.edit("menu.toml", |text| text.replace("\nqueue =", "\nrecord = true\nqueue ="))?;
        self.edit("desk.toml", |text| {
            text + &format!("[recordings]\nplace = '{path}'\nkeys = ['domain.key']\n")
        })?;
        std::fs::create_dir(&place)?;
        for line in [
            format!("recording keygen {dir}/domain.key"),
            format!(
                "domains put {tenant} --place {path} --public-key {dir}/domain.key.pub --regions {regions}"
            ),
            format!("menus put {tenant}-line {dir}/menu.toml --domain {tenant} --stay-in-domain"),
        ] {
            mesh.meshctl_line(&line).await?;
        }
        mesh.settled().await.map(|()| place)
    }

    /// Copies the configuration and the keys for a further instance behind the same URL.
    pub fn add_instance(&self, dir: PathBuf, address: SocketAddr) -> Result<Self> {
        let instance = Self::new(self.program.parent().context("no directory")?, dir, address)?;
        for entry in self.dir.read_dir()?.flatten().filter(|entry| entry.path().is_file()) {
            std::fs::copy(entry.path(), instance.dir.join(entry.file_name()))?;
        }
        let listen = |address| format!("listen = \"{address}\"");
        instance.edit("desk.toml", |text| text.replace(&listen(self.address), &listen(address)))?;
        Ok(instance)
    }

    /// Starts the server, and waits until it answers.
    pub async fn serve(&mut self) -> Result<()> {
        self.start()?;
        self.await_serving().await
    }

    pub fn start(&mut self) -> Result<()> {
        self.process = None;
        let mut arguments = self.environment.clone();
        arguments.extend(
            [&self.program.to_string_lossy(), "--config", "desk.toml", "serve"].map(Into::into),
        );
        self.process = Some(start_in(&self.dir, "desk", "env", arguments)?);
        Ok(())
    }

    pub async fn await_serving(&mut self) -> Result<()> {
        let process = self.process.as_mut().context("desk was not started")?;
        eventually("desk answers", START_TIMEOUT, async || {
            process.check()?;
            Ok(admin::get(self.address, "/healthz").await.ok().map(drop))
        })
        .await
    }

    /// Returns a link that logs the administrator in once, and asks for no password.
    pub async fn link(&self) -> Result<String> {
        Ok(self.run(&format!("link {ADMINISTRATOR}")).await?.trim().to_owned() + "&no-password")
    }
}

async fn run(command: &mut Command, what: &str) -> Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    let [out, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{what}: {out}{error}");
    Ok(out.into_owned())
}
