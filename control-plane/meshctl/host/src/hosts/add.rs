//! `meshctl hosts add`: decides what a host runs, prepares this host and the mesh for it, and writes its file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use control_plane::config::CA_DAYS;
use control_plane::pki::{self, LEAF_DAYS};
use mesh_host::diagnosis::facts::is_private;
use mesh_identity::first::{JOIN_PORT, VOTERS_WANTED, public_address};
use meshctl_client::mesh::Mesh;
use meshctl_client::sites::host_of;
use meshctl_client::table::Printer;
use meshctl_client::tokens::{self, TokenState};
use meshctl_client::values::{Read, label};
use meshctl_client::write::{Write, new_options};
use proto::control::CreateTokenRequest;

use super::file::{DeskFiles, HostFile};
use super::inventory::{Entry, Inventory};
use super::partner::Partner;
use crate::config::{Certificate, Detected, Host, Layout, Port, Role, Settings};
use crate::probe::{self, Target};
use crate::up::database::certificates::Keys;
use crate::up::storage::DeskConfig;
use crate::up::{self, Run};
use crate::{objects, reach};

#[derive(Args, Default)]
#[command(after_help = "Examples, for a contact centre and for SIP trunks alone:
  meshctl hosts add iad1 --region us --name us.voice.example.com | ssh root@us.voice.example.com meshctl join -
  meshctl hosts add iad1 --region us --public 192.0.2.2 | ssh root@192.0.2.2 meshctl join -

Run it on the first or second host, and add one host at a time. The output holds keys, and tokens that are
valid for an hour. Both commands can be repeated. See `meshctl docs hosts`.")]
pub struct Add {
    /// Id of the host and its POP, such as iad1
    #[arg(value_parser = label)]
    id: String,
    /// Region of the host, such as us; required for a new host
    #[arg(long, value_parser = label)]
    region: Option<String>,
    /// DNS name that leads to this host alone; required for a new host of a contact centre
    #[arg(long, value_parser = crate::up::flags::name)]
    name: Option<String>,
    /// Address at which the other hosts reach it [default: that of --name]
    #[arg(long, value_name = "IP", value_parser = public_address)]
    public: Option<IpAddr>,
    #[command(flatten)]
    site: up::flags::SiteFlags,
    /// Share a floating address with this host, whose POP restarts: lan:IP/PREFIX, aws:IP, hetzner:IP or
    /// /PROGRAM:IP. Or `local`, for a standby POP on the new host
    #[arg(long, value_name = "HOW", value_parser = Partner::parse)]
    partner: Option<Partner>,
    /// This host's private address for the floating one, if NAT translates that
    #[arg(long, value_name = "IP", value_parser = public_address, requires = "partner")]
    floating_local: Option<IpAddr>,
    /// Also run desk there, which needs `meshctl up --database` and `--files` first
    #[arg(long)]
    desk: bool,
    /// Keep the centre's queues, which see callers' numbers, out of a new region
    #[arg(long)]
    keep_regions: bool,
}

pub async fn run(args: &Add, printer: &Printer) -> Result<()> {
    ensure!(
        !std::io::stdout().is_terminal(),
        "the output holds keys, and is not for a terminal: add `| ssh root@HOST meshctl join -`"
    );
    let own = load_own()?;
    let _lock = up::lock(&own.layout)?;
    let file = prepare(args, &mut Run::new(own, printer)?, printer).await?;
    printer.raw((serde_json::to_string(&file)? + "\n").as_bytes())
}

pub(crate) async fn prepare(args: &Add, run: &mut Run<'_>, printer: &Printer) -> Result<HostFile> {
    let mesh = run.mesh()?.learning(&run.host.layout.operator_config());
    let mut inventory = Inventory::fetch(&mesh).await?;
    // This host's POP is listed as lost for a moment after its control node has restarted.
    for host in &mut inventory.hosts {
        host.is_alive |= host.id == run.host.settings.id;
    }
    let (mut new, public) = args.settings(&run.host, &inventory)?;
    // Without endpoints, the new host would start a mesh of its own.
    ensure!(!new.endpoints.is_empty(), "no other host is up: see `meshctl hosts list`");
    if args.desk && run.host.settings.replication.is_none() {
        check_desk(&run.host)?;
        new.roles.insert(Role::Desk);
    }
    let signers = other_signers(&run.host, &inventory, public).await;
    let node = inventory.nodes.iter().find(|node| host_of(&node.address) == public.to_string());
    let living = inventory.nodes.iter().filter(|node| !inventory.is_lost(&node.address));
    if node.is_some() || living.count() < VOTERS_WANTED {
        new.roles.insert(Role::Control);
        new.roles.extend(signers.is_empty().then_some(Role::Signer));
    }
    super::database::admit(&run.host, &mut new, public, &inventory, printer).await?;
    new.forwards = new.roles.contains(&Role::Desk);
    ensure!(
        new.forwards || !args.desk,
        "--desk is not needed: the replicated database has its three hosts, and a lost one is replaced without it"
    );

    let mut settings = run.host.settings.clone();
    if new.forwards {
        create_forwarding_key(&run.host)?;
        settings.forwards = true;
    }
    if let Some(partner) = &args.partner {
        partner.apply(&mut settings, &mut new, args.floating_local, &inventory)?;
    }
    settings.signers = signers;
    if new.roles.contains(&Role::Signer) {
        settings.signers.push(SocketAddr::new(public, JOIN_PORT).to_string());
        new.signers = vec![run.host.advertised(Port::Join).to_string()];
    }
    let has_centre = settings.has_centre();
    if has_centre {
        publish_desk(run, settings, &mesh, printer).await?;
    } else {
        run.change(settings).await?;
    }
    new.hook_url.clone_from(&run.host.settings.hook_url);

    let mut nodes = missing_pops(&new, &inventory);
    nodes.extend((new.roles.contains(&Role::Control) && node.is_none()).then_some(Role::Control));
    new.node_id = match node {
        Some(node) => node.node_id,
        None => free_node_id(&inventory, &mesh).await?,
    };
    let tokens = create_tokens(&new, &nodes, &mesh).await?;
    let carriers =
        if has_centre { objects::extend_trunks(&new, &mesh, printer).await? } else { Vec::new() };
    objects::extend_to_members(&new, &mesh, printer).await?;
    if has_centre && !args.keep_regions {
        objects::extend_regions(&new, &mesh, printer).await?;
    }
    let mut file = pack(&run.host, new, public)?;
    file.advice = advise(&file, &inventory, &carriers);
    let has_lost_voter = inventory.lost_voters().any(|lost| lost.id != file.settings.id);
    let is_waiting = run.host.is_replicated() && file.database.is_none() && has_lost_voter;
    let repeat = "After that, repeat both commands, so that it also gets desk's database.";
    file.advice.extend(is_waiting.then(|| repeat.into()));
    file.targets = targets(&run.host, &inventory, public);
    file.tokens = tokens;
    file.reach = objects::menu_reach(&file.settings, &mesh).await;
    Ok(file)
}

fn missing_pops(new: &Settings, inventory: &Inventory) -> BTreeSet<Role> {
    let known = inventory.find(&new.id);
    let has_joined = |id| known.is_some_and(|host| host.members.contains(&id));
    let further = new.further_members().filter(|role| !has_joined(new.pop_id(*role)));
    further.chain(known.is_none().then_some(Role::Pop)).collect()
}

pub(crate) fn create_forwarding_key(own: &Host) -> Result<()> {
    let path = own.forwarding_key();
    if path.exists() {
        return own.layout.give(Some(Role::Proxy), &path);
    }
    let mut key = [0; 32];
    let random = rustls::crypto::aws_lc_rs::default_provider().secure_random;
    random.fill(&mut key).ok().context("there are no random bytes")?;
    own.layout.write(Some(Role::Proxy), &path, &hex::encode(key), 0o600)
}

pub(crate) fn load_own() -> Result<Host> {
    ensure!(rustix::process::geteuid().is_root(), "this needs root: use sudo");
    let layout = Layout::default();
    up::check_managed(&layout)?;
    let settings = Settings::load(&layout)?
        .context("run this on a server that `meshctl up` has set up, without --dir")?;
    let host = Host { layout, settings };
    ensure!(
        host.has(Role::Signer),
        "this host has no CA key: run this on the first or second host"
    );
    ensure!(
        host.settings.has_dns_name() || !host.settings.has_centre(),
        "other hosts must reach the workspace at a DNS name with a trusted certificate: first run \
         `meshctl up --name NAME`"
    );
    Ok(host)
}

fn check_distinct(id: &str, other: &str) -> Result<()> {
    let is_member_of = |one: &str, host: &str| {
        (2..=Role::MEMBERS_MAX).any(|number| one == format!("{host}-{number}"))
    };
    ensure!(
        !is_member_of(id, other) && !is_member_of(other, id),
        "{id} and {other} would name a host and one of its further members: choose another id"
    );
    Ok(())
}

impl Add {
    /// The arguments for a host that has joined, which change nothing about its calls.
    pub(crate) fn again(id: &str) -> Self {
        Self { id: id.to_owned(), keep_regions: true, ..Self::default() }
    }

    /// Returns the new host's name and public address. Without a contact centre, either is enough.
    fn locate(&self, own: &Settings, known: Option<&Entry>) -> Result<(Option<String>, IpAddr)> {
        let known_name =
            known.and_then(|it| Some(it.url.parse::<url::Url>().ok()?.domain()?.into()));
        let name: Option<String> = self.name.clone().or(known_name.filter(|_| own.has_centre()));
        let Some(name) = name else {
            ensure!(!own.has_centre(), "--name is required");
            let public = self.public.or_else(|| known?.address.parse().ok());
            return Ok((
                None,
                public.context("--public is required: give the new host's IP address")?,
            ));
        };
        ensure!(
            !own.has_centre() || Certificate::default_for(&name).is_acme() && name != own.name(),
            "--name must be a DNS name of the new host alone, such as {}.{}",
            self.id,
            own.name()
        );
        let public = self.public.map_or_else(|| find_address(&name, own), Ok)?;
        Ok((Some(name), public))
    }

    /// Returns the settings of a host with only a POP, and its public address.
    fn settings(&self, own: &Host, inventory: &Inventory) -> Result<(Settings, IpAddr)> {
        let id = &self.id;
        ensure!(*id != own.settings.id, "{id} is this host: give the new one another id");
        let known = inventory.find(id);
        let has_centre = own.settings.has_centre();
        let (name, public) = self.locate(&own.settings, known)?;
        let region = self.region.as_ref().or(known.map(|it| &it.region));
        let region = region.context("--region is required")?;
        for host in &inventory.hosts {
            let Entry { id: other, address, .. } = host;
            check_distinct(id, other)?;
            let fix =
                format!("If {other} is gone for good, first run `meshctl hosts remove {other}`");
            match (other == id, *address == public.to_string()) {
                (true, false) => {
                    bail!("{id} exists at {address}, not {public}: choose another id. {fix}")
                }
                (false, true) => {
                    let name = name.as_deref().filter(|_| self.public.is_none());
                    let source = name.unwrap_or("--public");
                    bail!("{source} leads to {other}, at {public}: correct it. {fix}")
                }
                (true, true) => ensure!(
                    host.region == *region,
                    "--region is {}, and cannot change",
                    host.region
                ),
                (false, false) => {}
            }
        }
        let others = inventory.nodes.iter().map(|node| node.address.clone());
        let others =
            others.filter(|at| host_of(at) != public.to_string() && !inventory.is_lost(at));
        let mut settings = Settings {
            host_name: name.filter(|_| has_centre),
            address: Ipv4Addr::LOCALHOST.into(),
            public: self.public.or((!has_centre).then_some(public)),
            detected: [Detected::Address].into(),
            id: id.clone(),
            region: region.clone(),
            roles: [Role::Pop].into_iter().chain(has_centre.then_some(Role::Proxy)).collect(),
            endpoints: others.collect(),
            signers: Vec::new(),
            ports: BTreeMap::new(),
            backup: None,
            // Without flags, a host that has joined keeps its own.
            site: None,
            members: None,
            partner: false,
            floating: None,
            forwards: false,
            replication: None,
            ..own.settings.clone()
        };
        settings.detected.extend(settings.public.is_none().then_some(Detected::Public));
        self.site.apply(&mut settings);
        up::flags::check(&settings)?;
        Ok((settings, public))
    }
}

fn find_address(name: &str, own: &Settings) -> Result<IpAddr> {
    let mut records = crate::dns::records(name);
    records.retain(|ip| ip.is_ipv4() == own.address.is_ipv4());
    match *records.as_slice() {
        [only] if is_private(only) && own.certificate.has_public_ca() => {
            bail!(up::addresses::describe_private(name, only))
        }
        [only] => Ok(only),
        [] => bail!("{name} has no DNS record: create one with the new host's public address"),
        _ => bail!("{name} has several addresses: keep only that of the new host"),
    }
}

fn check_desk(own: &Host) -> Result<()> {
    let Settings { id, host_name, .. } = &own.settings;
    let name = own.settings.name();
    ensure!(own.has_workspace(), "--desk needs desk's keys: run this on a host that has desk");
    let config = DeskConfig::load(&own.layout)?;
    ensure!(
        config.has_postgres() && config.has_bucket(),
        "--desk needs data that all hosts share: first run `meshctl up --database URL --files \
         s3://BUCKET`, as `meshctl docs postgresql` describes. Without such a database, use `meshctl desk replicate`"
    );
    ensure!(
        host_name.is_some(),
        "{name} will lead to several hosts, so this one needs a name of its own: create the DNS \
         record, and run `meshctl up --host-name {id}.{name}`"
    );
    Ok(())
}

/// Returns the join listeners of the members besides this host and the new one. A lost one still has the CA key.
async fn other_signers(own: &Host, inventory: &Inventory, public: IpAddr) -> Vec<String> {
    let mut found = Vec::new();
    for node in inventory.nodes.iter().filter(|node| node.node_id != own.settings.node_id) {
        let ip = host_of(&node.address).parse::<IpAddr>().ok().filter(|ip| *ip != public);
        let Some(usual) = ip.map(|ip| SocketAddr::new(ip, JOIN_PORT).to_string()) else { continue };
        found.push((own.settings.signers.iter().find(|at| host_of(at) == host_of(&usual)), usual));
    }
    let listed: Vec<String> = found.iter().filter_map(|(listed, _)| listed.cloned()).collect();
    if !listed.is_empty() {
        return listed;
    }
    // A signer that has moved is no longer in the settings.
    let mut answering = Vec::new();
    for (_, usual) in found {
        if probe::accepts(&usual).await {
            answering.push(usual);
        }
    }
    answering
}

/// Applies the settings to this host, and moves the menus from desk's loopback address to the workspace's name.
async fn publish_desk(
    run: &mut Run<'_>,
    mut settings: Settings,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let url = settings.hook_url.clone().unwrap_or_else(|| run.host.workspace_url());
    let reach = reach::entries(&url);
    if settings.hook_url.is_none() {
        up::hairpin::provide(&run.host, printer).await?;
        if let Err(why) = probe::menu_reaches_desk(&url, &reach).await {
            bail!(
                "the other hosts' menus will reach desk at {url}, but that fails ({why:#}): check \
                 `meshctl doctor` and the DNS record, and that /etc/hosts does not give the name 127.0.0.1. \
                 The root of a private CA belongs into /usr/local/share/ca-certificates on every host, followed by update-ca-certificates"
            );
        }
        settings.hook_url = Some(url);
    }
    run.change(settings).await?;
    run.move_menus(&format!("http://{}", run.host.listen(Port::Desk)), &reach, mesh).await
}

/// Also skips the ids of nodes that have a certificate, but never became members.
async fn free_node_id(inventory: &Inventory, mesh: &Mesh) -> Result<u64> {
    let (all, now_ms) = tokens::list(Read::default(), mesh).await?;
    let used = all.iter().filter(|token| {
        token.kind == "control" && TokenState::of(token, now_ms) == TokenState::Used
    });
    let ids = used.filter_map(|token| token.name.parse().ok());
    Ok(ids.fold(inventory.node_id_max, u64::max).saturating_add(1))
}

/// Revokes the unused tokens of an earlier run, so that no two machines get the same identity.
async fn create_tokens(
    new: &Settings,
    nodes: &BTreeSet<Role>,
    mesh: &Mesh,
) -> Result<BTreeMap<Role, String>> {
    let (mut open, now_ms) = tokens::list(Read::default(), mesh).await?;
    open.retain(|token| TokenState::of(token, now_ms) == TokenState::Open);
    let mut created = BTreeMap::new();
    for role in nodes {
        let (kind, name) = match role {
            Role::Control => ("control", new.node_id.to_string()),
            _ => ("pop", new.pop_id(*role)),
        };
        for token in open.iter().filter(|token| token.kind == kind && token.name == name) {
            tokens::revoke(&token.token_id, &Write::default(), mesh).await?;
        }
        let request = CreateTokenRequest {
            options: new_options(),
            kind: kind.into(),
            name,
            region: new.region.clone(),
            ttl_ms: tokens::DEFAULT_TTL_MS,
            ..CreateTokenRequest::default()
        };
        let (_, text) = tokens::create(request, mesh).await?;
        created.extend(text.map(|text| (*role, text)));
    }
    Ok(created)
}

/// Returns a file with the keys that the host's roles need, and no others.
fn pack(own: &Host, settings: Settings, public: IpAddr) -> Result<HostFile> {
    let layout = &own.layout;
    let new = Host { layout: layout.clone(), settings };
    let issue = |role, days| -> Result<String> {
        let identity = new.identity(role)?.context("this role has no identity")?;
        Ok(pki::issue_text(&layout.home(Role::Signer), &identity, days)?)
    };
    let desk = || DeskFiles::collect(own, issue(Some(Role::Desk), CA_DAYS)?);
    let mut proxy = BTreeMap::new();
    for path in [layout.home(Role::Proxy).join("account.key"), own.acme_ca()] {
        let name = path.file_name().unwrap_or_default().display().to_string();
        if own.settings.certificate.is_acme() && path.exists() {
            proxy.insert(name, Layout::read_owned(&path)?);
        }
    }
    let forwarding_key = || Layout::read_owned(&own.forwarding_key());
    let database = || Keys::issue(public, new.has(Role::Signer));
    let mut file = HostFile {
        public,
        forwarding_key: new.settings.forwards.then(forwarding_key).transpose()?,
        database: new.settings.replication.is_some().then(database).transpose()?,
        ca: Layout::read_owned(&layout.ca(None))?,
        ca_key: new.has(Role::Signer).then(|| Layout::read_owned(&layout.ca_key())).transpose()?,
        operator: new.has(Role::Control).then(|| issue(None, LEAF_DAYS)).transpose()?,
        desk: new.has(Role::Desk).then(desk).transpose()?,
        recovery: mesh_host::text::read(&crate::recovery::key::public_path(layout)).ok(),
        proxy,
        tokens: BTreeMap::new(),
        targets: Vec::new(),
        reach: Vec::new(),
        advice: Vec::new(),
        settings: new.settings,
    };
    if let Certificate::Acme { ca: Some(ca), .. } = &mut file.settings.certificate {
        *ca = own.acme_ca();
    }
    Ok(file)
}

fn targets(own: &Host, inventory: &Inventory, public: IpAddr) -> Vec<Target> {
    let mut signers = own.settings.signers.clone();
    signers.push(own.advertised(Port::Join).to_string());
    let mut all = Vec::new();
    for host in inventory.hosts.iter().filter(|it| it.is_alive && it.address != public.to_string())
    {
        let target = |is_udp| {
            move |at: &String| Target { host: host.id.clone(), address: at.clone(), is_udp }
        };
        all.extend(host.control.iter().map(|node| &node.address).map(target(false)));
        all.extend(signers.iter().filter(|at| host_of(at) == host.address).map(target(false)));
        all.extend(host.overlays.iter().map(target(true)));
    }
    all
}

fn advise(file: &HostFile, inventory: &Inventory, carriers: &[String]) -> Vec<String> {
    let HostFile { settings: settings @ Settings { id, roles, .. }, public, .. } = file;
    let name = settings.name();
    let mut advice = Vec::new();
    if let Some(floating) = &settings.floating {
        advice.push(format!(
            "{id} is the standby of {}. Ask your carrier to send calls to {}, and to accept calls and \
             audio from it. Neither host takes calls at its own address.",
            floating.partner,
            settings.call_addresses().advertised()
        ));
    } else if !settings.has_centre() && inventory.find(id).is_none() {
        advice.push(format!(
            "It carries calls only for the trunks that have it. For each, ask the carrier to accept {public}, and run:\n  \
             meshctl trunks set TRUNK pops+={id}"
        ));
    } else if !carriers.is_empty() {
        advice.push(format!(
            "Ask your carrier to accept calls and audio from {public}, and to send calls there when \
             the other addresses fail. Then test it:{}",
            String::from_iter(carriers.iter().map(|it| format!("\n  meshctl trunks test {it} --pop {id}")))
        ));
    }
    if settings.replication.is_some() {
        advice.push(format!(
            "Add {public} to {name} once `meshctl desk status` shows {id} as a standby."
        ));
    } else if roles.contains(&Role::Desk) {
        advice.push(format!(
            "Add {public} to {name}, behind a DNS health check or a load balancer that probes /healthz."
        ));
    }
    if !roles.contains(&Role::Control) {
        return advice;
    }
    // A host that is silent may only be cut off, so its removal is the operator's decision.
    advice.extend(inventory.lost_voters().filter(|lost| lost.id != *id).map(|Entry { id: lost, .. }| {
        format!(
            "{lost} is lost, but keeps its vote in case it returns. If it is gone for good, this \
             gives the vote to {id}:\n  meshctl hosts remove {lost}"
        )
    }));
    let others = inventory.nodes.iter().filter(|it| host_of(&it.address) != public.to_string());
    if others.count() + 1 < VOTERS_WANTED {
        advice.push("Two hosts do not survive losing the first: add a third.".to_owned());
    }
    advice
}
