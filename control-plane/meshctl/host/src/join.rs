//! `meshctl join`: makes this machine the host that a file from `hosts add` describes.

use mesh_host::diagnosis::facts::is_private;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures_util::future::join_all;
use mesh_identity::first::public_address;
use mesh_identity::join::{join, new_key};
use meshctl_client::mesh::Mesh;
use meshctl_client::paths;
use meshctl_client::table::{Printer, note};
use proto::identity::CHILD_SUFFIX;
use serde_json::json;

use crate::config::{Certificate, Detected, Floating, Host, Layout, Port, Role, Settings};
use crate::hosts::file::HostFile;
use crate::hosts::partner::SHARED_PORTS;
use crate::probe::{self, Target};
use crate::up::report::{firewall, firewall_text};
use crate::up::{self, Run, flags};

const PATH_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
#[command(after_help = "Example, on the first host:
  meshctl hosts add iad1 --region us --name us.voice.example.com | ssh root@us.voice.example.com meshctl join -

It never replaces a key, and can be repeated. Afterwards, `meshctl up` changes this host's settings.")]
pub struct Join {
    /// The output of `meshctl hosts add`, or - for standard input
    file: PathBuf,
    /// Local address for calls [default: that of the default route]
    #[arg(long, value_name = "IP", value_parser = public_address)]
    address: Option<IpAddr>,
    /// Another port for a listener, such as sip=5080; repeatable
    #[arg(long = "port", value_name = "NAME=PORT", value_parser = flags::port)]
    ports: Vec<(Port, u16)>,
    /// This host's private address for a floating address that NAT translates
    #[arg(long, value_name = "IP", value_parser = public_address)]
    floating_local: Option<IpAddr>,
    /// Your own certificate for browsers [default: from the same source as on the other host]
    #[arg(long, value_name = "FILE", requires = "key", conflicts_with = "behind_proxy")]
    cert: Option<PathBuf>,
    /// Key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Serve HTTP on port 8000 to your own proxy, which ends TLS and connects from these networks
    #[arg(long, value_name = "CIDR,…", value_delimiter = ',', value_parser = flags::network)]
    behind_proxy: Vec<String>,
}

pub async fn run(args: &Join, printer: &Printer) -> Result<()> {
    let file = HostFile::read(&args.file)?;
    let layout = Layout::default();
    ensure!(rustix::process::geteuid().is_root(), "this needs root: use sudo");
    up::check_user(&layout, false)?;
    up::check_managed(&layout)?;
    let _lock = up::lock(&layout)?;
    let mut settings = args.apply(merge(&file, &layout)?)?;
    up::settle(&mut settings, up::Occasion::First, printer)?;
    let public = settings.addresses().advertised();
    ensure!(
        public == file.public,
        "the file is for a host at {}, but this one is at {public}: correct the DNS record of its name, or \
         give `hosts add` the address with --public",
        file.public
    );
    // Without a DNS name, nothing else shows that the file was sent to another machine.
    ensure!(
        settings.has_centre()
            || public == settings.address
            || is_private(settings.address)
            || !settings.detected.contains(&Detected::Address),
        "the file is for a host at {public}, but this one is at {0}: run this on that host. If NAT \
         translates {public} to {0}, add --address {0}",
        settings.address
    );
    let mut run = Run::new(Host { layout, settings }, printer)?;
    let rules = describe_firewalls(&run.host, &file.targets);
    if let Err(error) = start(&mut run, &file, printer).await {
        note(rules.trim_end());
        return Err(error);
    }
    let Settings { id, mesh, roles, .. } = &run.host.settings;
    let names = Vec::from_iter(roles.iter().map(|role| role.name())).join(", ");
    let text = format!(
        "\n{id} has joined {mesh}, and runs: {names}.\n\n{rules}\n{}",
        file.advice.join("\n\n")
    );
    let document = json!({
        "id": id, "roles": roles, "address": run.host.settings.address, "public": public,
        "firewall": firewall(&run.host), "advice": file.advice,
    });
    printer.done(&document, text.trim_end())
}

/// Returns the file's settings, or those of an earlier run with the file's roles.
fn merge(file: &HostFile, layout: &Layout) -> Result<Settings> {
    let new = file.settings.clone();
    let Some(settings) = Settings::load(layout)? else { return Ok(new) };
    let old = Host { layout: layout.clone(), settings };
    let is_same_mesh = meshctl_client::text::read(&layout.ca(None)).is_ok_and(|ca| ca == file.ca);
    let has = |role| old.identity_file(Some(role)).exists();
    if !has(Role::Pop) && !has(Role::Control) && (is_same_mesh || !layout.ca(None).exists()) {
        return Ok(new);
    }
    let Settings { id, region, .. } = &old.settings;
    ensure!(
        is_same_mesh && (id, region) == (&new.id, &new.region),
        "this machine is already {id}, in the region {region} of {}: use a fresh one, or empty it with `meshctl down --wipe`",
        if is_same_mesh { "this mesh" } else { "another mesh" }
    );
    let has_run = layout.home(Role::Control).join("data").exists();
    let is_former_member =
        has_run && file.tokens.contains_key(&Role::Control) && old.settings.node_id != new.node_id;
    ensure!(
        !is_former_member,
        "this machine has the data of control node {}, which is no member any more: empty it with `meshctl down --wipe`",
        old.settings.node_id
    );
    let is_installed = |role: &Role| match role {
        Role::Signer => layout.ca(Some(Role::Signer)).exists(),
        Role::Control => has(Role::Control),
        role => layout.config(*role).exists(),
    };
    let mut settings = old.settings.clone();
    settings.roles.retain(is_installed);
    settings.roles.extend(new.roles);
    settings.hook_url = new.hook_url;
    settings.operator = new.operator;
    if new.public.is_some() {
        settings.public = new.public;
        settings.detected.remove(&Detected::Public);
    }
    settings.site = new.site.or(settings.site);
    settings.members = new.members.or(settings.members);
    settings.partner |= new.partner;
    settings.forwards |= new.forwards;
    if settings.replication.is_none() && new.replication.is_some() {
        settings.replication = new.replication;
        settings.backup = settings.backup.or(new.backup);
        settings.ports.retain(|port, _| !Port::DATABASE.contains(port));
        settings.ports.extend(new.ports.iter().filter(|it| Port::DATABASE.contains(it.0)));
    }
    if let Some(floating) = new.floating {
        let local = settings.floating.and_then(|old| old.local);
        settings.floating = Some(Floating { local, ..floating });
        settings.ports.retain(|port, _| !SHARED_PORTS.contains(port));
        settings.ports.extend(new.ports);
    }
    if !has(Role::Control) {
        settings.node_id = new.node_id;
    }
    // Other endpoints would restart a POP that has learned the members anyway.
    if !layout.config(Role::Pop).exists() {
        settings.endpoints = new.endpoints;
    }
    if !new.signers.is_empty() {
        settings.signers = new.signers;
    }
    Ok(settings)
}

impl Join {
    fn apply(&self, mut settings: Settings) -> Result<Settings> {
        ensure!(
            settings.floating.is_none()
                || self.ports.iter().all(|it| !SHARED_PORTS.contains(&it.0)),
            "the hosts of a pair have the same ports for SIP and media: leave those out of --port"
        );
        ensure!(
            settings.replication.is_none()
                || self.ports.iter().all(|it| !Port::DATABASE.contains(&it.0)),
            "the hosts of the database have the same ports for it: leave those out of --port"
        );
        settings.ports.extend(self.ports.iter().copied());
        settings.set_floating_local(self.floating_local)?;
        if let Some(address) = self.address {
            settings.address = address;
            settings.detected.remove(&Detected::Address);
        }
        if let Some((cert, key)) = self.cert.as_ref().zip(self.key.as_ref()) {
            settings.certificate =
                Certificate::Files { cert: absolute(cert)?, key: absolute(key)? };
        } else if !self.behind_proxy.is_empty() {
            settings.certificate = Certificate::Proxy { networks: self.behind_proxy.clone() };
        }
        flags::check(&settings)?;
        Ok(settings)
    }
}

async fn start(run: &mut Run<'_>, file: &HostFile, printer: &Printer) -> Result<()> {
    printer.hint("testing the ports of the other hosts");
    check_outbound(&file.targets, file.public).await?;
    // `up` copies it from there.
    if let Certificate::Acme { ca: Some(_), .. } = run.host.settings.certificate {
        install_proxy_files(&run.host, file)?;
    }
    run.check_requirements().await?;
    run.state.has_objects = true;
    run.state.has_telephony_role = true;
    run.state.has_recording_store = true;
    run.state.save(&run.host.layout)?;
    run.host.settings.save(&run.host.layout)?;
    install_keys(run, file, printer).await?;
    run.converge().await?;
    if run.host.has_operator() {
        check_paths(&run.host, &file.targets, &run.mesh()?).await?;
    }
    if run.host.settings.has_centre() {
        // The workspace's name leads here only after the operator has added this host to its record.
        run.wait_for_certificate(&run.host.settings.own_name()).await?;
        if run.host.is_replicated()
            && let Err(why) = run.wait_for_certificate(&run.host.settings.name()).await
        {
            note(&format!(
                "warning: do not add this host to the workspace's name yet, because {why:#}"
            ));
        }
        check_desk(&run.host, file).await;
    }
    run.state.is_finished = true;
    run.state.save(&run.host.layout)
}

async fn check_desk(host: &Host, file: &HostFile) {
    let url = host.hook_url();
    let mut reach = file.reach.clone();
    if host.has(Role::Desk) && host.has_operator() {
        // `converge` has added these.
        reach.extend(crate::reach::entries(&url));
    }
    if let Err(why) = probe::menu_reaches_desk(&url, &reach).await {
        note(&format!(
            "warning: this host cannot reach desk at {url} ({why:#}). Until it can, its callers are \
             not looked up, and their events wait on its disk"
        ));
    }
}

async fn check_outbound(targets: &[Target], public: IpAddr) -> Result<()> {
    let results = join_all(targets.iter().map(Target::is_reachable)).await;
    let closed = targets.iter().zip(results).filter(|(_, is_open)| !is_open);
    let closed = describe_ports(closed.map(|(target, _)| target));
    ensure!(
        closed.is_empty(),
        "these ports cannot be reached:\n{closed}Admit them from {public} in each host's firewall, \
         then run both commands again. Nothing was changed here"
    );
    Ok(())
}

/// Waits until each POP of the host can carry calls, which needs them to be running.
async fn check_paths(host: &Host, targets: &[Target], mesh: &Mesh) -> Result<()> {
    // A partner on this host takes no calls yet.
    let members = host.settings.further_members().filter(|_| !host.settings.partner);
    for role in std::iter::once(Role::Pop).chain(members) {
        check_paths_of(host, role, targets, mesh).await?;
    }
    Ok(())
}

/// A POP needs a path to each other host, and for menus and queues to an application node.
async fn check_paths_of(host: &Host, role: Role, targets: &[Target], mesh: &Mesh) -> Result<()> {
    let id = host.settings.pop_id(role);
    let began = Instant::now();
    loop {
        let is_late = began.elapsed() >= PATH_TIMEOUT;
        let known = match paths::fetch_peers(mesh, &id).await {
            Ok(known) => known,
            Err(error) if is_late => anyhow::bail!("{id} does not report its paths: {error:#}"),
            Err(_) => Vec::new(),
        };
        let is_linked = |name: &str| known.iter().any(|it| it.peer == name && it.primary.is_some());
        let has_hosts = targets.iter().all(|target| is_linked(&target.host));
        let mut apps = known.iter().filter(|it| it.peer.ends_with(CHILD_SUFFIX)).peekable();
        let has_apps = apps.peek().is_none() || apps.any(|it| it.primary.is_some());
        if has_hosts && (has_apps || is_late) {
            if !has_apps {
                note(&format!(
                    "warning: {id} reaches no application node, so it refuses calls to menus and \
                     queues. Run `meshctl paths list {id}`"
                ));
            }
            return Ok(());
        }
        let ports = match role {
            Role::Member(_) => vec![Port::MemberOverlay],
            _ => vec![Port::Overlay, Port::AppsOverlay],
        };
        let ports = ports.into_iter().filter(|port| host.uses(*port));
        ensure!(
            !is_late,
            "the other hosts do not reach this one: admit UDP {} from them in its firewall, then run \
             both commands again",
            Vec::from_iter(ports.map(|it| host.listen_as(role, it).port().to_string()))
                .join(" and ")
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn install_proxy_files(host: &Host, file: &HostFile) -> Result<()> {
    let home = host.layout.home(Role::Proxy);
    let install = |(name, text): (&String, &String)| {
        write_new(host, Some(Role::Proxy), &home.join(name), text)
    };
    file.proxy.iter().try_for_each(install)
}

/// Writes a secret file unless it exists.
fn write_new(host: &Host, owner: Option<Role>, path: &Path, text: &str) -> Result<()> {
    match path.exists() {
        true => host.layout.give(owner, path),
        false => host.layout.write(owner, path, text, 0o600),
    }
}

async fn install_keys(run: &mut Run<'_>, file: &HostFile, printer: &Printer) -> Result<()> {
    let host = run.host.clone();
    let layout = &host.layout;
    let lacks = |role| !host.identity_file(role).exists();
    layout.write(None, &layout.ca(None), &file.ca, 0o644)?;
    for role in host.roles().filter(|it| it.node().is_some() && lacks(Some(*it))) {
        let id = &host.settings.id;
        let fix = match role {
            Role::Control if file.tokens.contains_key(&Role::Pop) => {
                format!("control members remove {}", host.settings.node_id)
            }
            _ => format!("hosts remove {id}"),
        };
        let token = file.tokens.get(&role).with_context(|| {
            format!(
                "another machine has joined as {id}, and this one lacks its keys: if that one is \
                 gone, run `meshctl {fix}`, and then both commands again"
            )
        })?;
        let joined = join(&token.parse()?, &new_key()?).await;
        let joined = joined.context("run `meshctl hosts add` again, for new tokens")?;
        host.install_identity(Some(role), &file.ca, &joined.pem)?;
        printer.hint(&format!("received a mesh certificate for {}", role.unit()));
    }
    // Only now, so that a file with expired tokens leaves no such key behind.
    if let Some(key) = &file.ca_key {
        write_new(&host, Some(Role::Signer), &layout.ca_key(), key)?;
        write_new(&host, Some(Role::Signer), &layout.ca(Some(Role::Signer)), &file.ca)?;
    }
    if let Some(pem) = file.operator.as_ref().filter(|_| lacks(None)) {
        host.install_identity(None, &file.ca, pem)?;
    }
    if let Some(key) = &file.recovery {
        write_new(&host, None, &crate::recovery::key::public_path(layout), key)?;
    }
    install_proxy_files(&host, file)?;
    let path = host.forwarding_key();
    if let Some(key) = &file.forwarding_key {
        if path.exists() && Layout::read_owned(&path)? != *key {
            run.state.restart.insert(Role::Proxy);
            run.state.save(layout)?;
        }
        layout.write(Some(Role::Proxy), &path, key, 0o600)?;
    }
    file.database.iter().try_for_each(|keys| keys.install(&host))?;
    let Some(desk) = file.desk.as_ref().filter(|_| !layout.config(Role::Desk).exists()) else {
        return Ok(());
    };
    for (name, text) in &desk.named {
        write_new(&host, Some(Role::Desk), &layout.home(Role::Desk).join(name), text)?;
    }
    desk.outside.iter().try_for_each(|file| file.install(layout))?;
    if let Some(text) = &desk.environment {
        write_new(&host, None, &layout.environment_file(Role::Desk), text)?;
    }
    host.install_identity(Some(Role::Desk), &file.ca, &desk.identity)?;
    run.replace_config(Some(Role::Desk), &desk.config)
}

fn describe_firewalls(host: &Host, targets: &[Target]) -> String {
    let addresses =
        BTreeSet::from_iter(targets.iter().map(|it| meshctl_client::sites::host_of(&it.address)));
    let own = firewall_text(&firewall(host));
    format!(
        "{own}Your other hosts are {}. Their firewalls must admit from {}:\n{}",
        Vec::from_iter(addresses).join(", "),
        host.settings.addresses().advertised(),
        describe_ports(targets.iter())
    )
}

/// Returns a line for each host.
fn describe_ports<'a>(targets: impl Iterator<Item = &'a Target>) -> String {
    let mut hosts = BTreeMap::<&str, Vec<String>>::new();
    for target in targets {
        hosts.entry(&target.host).or_default().push(target.port());
    }
    hosts.iter().map(|(host, ports)| format!("  {host}: {}\n", ports.join(", "))).collect()
}
