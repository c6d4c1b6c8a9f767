//! `meshctl setup --dir`: unpacks a host file without root or systemd, into one directory per role.
//!
//! A container runs it before each start, so it leaves an identity alone, which may have been renewed. The
//! address is not checked, because that container need not have the node's network.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use mesh_host::service::{SIGNER_SOCKET, Service};
use mesh_host::{durable, files};
use mesh_identity::place::Layout;
use meshctl_client::table::Printer;
use meshctl_client::text;
use proto::identity::Identity;
use serde_json::json;

use super::{Gateway, HostFile, Node, Setup};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Role {
    Control,
    Pop,
    Gateway,
}

/// The files of one role.
struct Files {
    role: Role,
    /// The command that starts it, without the path of the configuration.
    command: String,
    config_path: PathBuf,
    config: String,
    /// The first one holds the identity.
    keys: Vec<(PathBuf, String)>,
}

pub(super) fn run(setup: &Setup, mut host: HostFile, dir: &Path, printer: &Printer) -> Result<()> {
    for node in &mut host.nodes {
        node.config = setup.listen.adapt_node(&node.config, host.address)?;
    }
    if let Some(gateway) = &mut host.gateway {
        gateway.config = setup.listen.adapt_gateway(&gateway.config)?;
    }
    let nodes = host.nodes.into_iter().map(|node| Files::of_node(node, dir));
    let mut all = nodes.collect::<Result<Vec<_>>>()?;
    all.extend(host.gateway.map(|gateway| Files::of_gateway(gateway, dir)));
    all.retain(|files| setup.only.is_none_or(|only| only == files.role));
    ensure!(!all.is_empty(), "{} does not have the role that --only names", setup.file.display());
    all.iter().try_for_each(|files| files.check(&host.ca))?;
    all.iter().try_for_each(|files| files.write(&host.ca, setup.replace_config))?;
    let command = |files: &Files| format!("{} {}", files.command, files.config_path.display());
    let commands: Vec<String> = all.iter().map(command).collect();
    let sentence =
        format!("the files are in {}; next:\n  {}", dir.display(), commands.join("\n  "));
    printer.done(&json!({ "commands": commands, "started": false }), &sentence)
}

impl Files {
    fn of_node(node: Node, dir: &Path) -> Result<Self> {
        let (role, home) = match node.service {
            Service::Control => (Role::Control, dir.join("control")),
            Service::Pop => (Role::Pop, dir.join("pop")),
        };
        let identity = Identity::parse_uri(&node.identity)?;
        let layout = Layout::new(node.service, Some(home.clone()));
        let paths = |layout: &Layout| [layout.ca(), layout.identity(&identity), layout.data()];
        let mut config = node.config;
        for (usual, ours) in paths(&Layout::new(node.service, None)).iter().zip(paths(&layout)) {
            config = config.replace(&format!("{usual:?}"), &quote(&ours)?);
        }
        let mut keys = vec![(layout.identity(&identity), node.pem)];
        if let Some(key) = node.ca_key {
            // With one user, a signer process could not keep the key from the node.
            let path = home.join("ca.key");
            let signer = format!("signer = {SIGNER_SOCKET:?}");
            config = config.replace(&signer, &format!("key = {}", quote(&path)?));
            keys.push((path, key));
        }
        let command = format!("{} --config", node.service.program());
        Ok(Self { role, command, config_path: layout.config(), config, keys })
    }

    fn of_gateway(gateway: Gateway, dir: &Path) -> Self {
        let path = |name: &str| dir.join("gateway").join(name);
        Self {
            role: Role::Gateway,
            command: "meshctl serve".to_owned(),
            config_path: path("gateway.toml"),
            config: gateway.config,
            keys: vec![(path("console.pem"), gateway.pem), (path("web.pem"), gateway.web_pem)],
        }
    }

    /// The file that is written last, and so marks a complete directory.
    fn ca(&self) -> PathBuf {
        self.config_path.with_file_name("ca.pem")
    }

    fn check(&self, ca: &str) -> Result<()> {
        let has_identity = self.keys.first().is_some_and(|(path, _)| path.exists());
        ensure!(
            !self.ca().exists() || has_identity && text::read(&self.ca())?.contains(ca),
            "{} has the files of another node or mesh: choose another --dir",
            self.config_path.with_file_name("").display()
        );
        Ok(())
    }

    fn write(&self, ca: &str, replace_config: bool) -> Result<()> {
        if replace_config || !self.config_path.exists() {
            write(&self.config_path, &self.config, 0o644)?;
        }
        if self.ca().exists() {
            return Ok(());
        }
        self.keys.iter().try_for_each(|(path, key)| write(path, key, 0o600))?;
        write(&self.ca(), ca, 0o644)
    }
}

fn quote(path: &Path) -> Result<String> {
    Ok(toml::Value::from(path.to_str().context("--dir must be valid UTF-8")?).to_string())
}

fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    path.parent()
        .map_or(Ok(()), |dir| durable::create_dir(dir, 0o700))
        .and_then(|()| files::write(path, text.as_bytes(), mode))
        .with_context(|| format!("{} cannot be written: check --dir", path.display()))
}
