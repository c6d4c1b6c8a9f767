//! The top-level commands.

use clap::{Parser, Subcommand};
use clap_complete::Shell;
use control_core::object::Object as _;
use meshctl_host::connection::Connection;
use proto::control::Domain;

use crate::pki::Pki;
use crate::routes::Routes;
use crate::trunks::args::Trunks;

/// Operate a Voxmesh: its POPs, trunks, routes, numbers, apps and access control.
#[derive(Parser)]
#[command(name = "meshctl", version, arg_required_else_help = true)]
#[command(after_help = "Commands have the form `meshctl NOUN VERB [ID]`. A noun alone runs `list`.

Connection options can also come from VOXMESH_CONFIG, VOXMESH_ENDPOINT, VOXMESH_CA, VOXMESH_CERT
and VOXMESH_KEY, or from the --config file. Flags override the environment, which overrides the file.

The exit code is 0 on success, 1 if the request was rejected, 2 for invalid arguments, and 3 if no
control node answered, in which case it is safe to retry.")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a contact centre or a mesh for SIP trunks on this host, or apply changed settings to it
    Up(Box<meshctl_host::up::Up>),
    /// Stop this host's services; its data stays unless you add --wipe (run as root)
    Down(meshctl_host::down::Down),
    /// Add and test a carrier for the contact centre, with its numbers and outbound routes
    Connect(Box<crate::connect::Connect>),
    /// Add, list and remove the hosts of the mesh
    #[command(subcommand, alias = "host")]
    Hosts(meshctl_host::hosts::Hosts),
    /// Make this machine a further host, from the output of `hosts add` (run as root)
    Join(Box<meshctl_host::join::Join>),
    /// Let the workspace survive the loss of a host, and show or choose the host that serves it
    #[command(subcommand)]
    Desk(meshctl_host::replication::Desk),
    /// Write one sealed file with everything that this host needs to be rebuilt
    Backup(meshctl_host::backup::Backup),
    /// Rebuild an empty host from that file, at any address
    Restore(meshctl_host::restore::Restore),
    /// Run a program that ends with `meshctl up --dir`
    #[command(hide = true)]
    Supervised(meshctl_host::up::supervisor::Supervised),
    /// Create a mesh: its CA, a file for each host, and your own configuration
    Init(meshctl_host::init::Init),
    /// Install a host's keys and configuration and start its services (run as root)
    Setup(meshctl_host::setup::Setup),
    /// Make a set of trunks, routes and other objects match its files, after showing the plan
    Apply(crate::apply::Apply),
    /// Show what `apply` would change; exits 4 if anything differs
    Diff(crate::apply::Diff),
    /// Write the configuration as files for `apply`, without secrets
    Export(crate::apply::export::Export),
    /// Show the control nodes; exits 0 if there is a leader and a quorum
    Status,
    /// Summarize nodes, POPs, trunks, certificates, disks and backups; exits 0 if healthy
    Health(crate::doctor::Since),
    /// Diagnose problems and suggest fixes, worst first; exits 0 if there are none
    Doctor(crate::doctor::Doctor),
    /// List and test the receivers of notifications about problems
    #[command(subcommand, alias = "notification")]
    Notifications(crate::notifications::Notifications),
    /// Watch the load on POPs and trunks
    Top(crate::top::Top),
    /// Serve the web console and the HTTP API on this machine, with your certificate
    Console(meshctl_gateway::console::Console),
    /// Serve the web console and the HTTP API for a team, with TLS and single sign-on
    Serve(meshctl_gateway::team::Serve),
    /// Serve this host's workspace, phones, calls API and console on one HTTPS port
    Proxy(meshctl_proxy::Command),
    /// Manage control nodes: membership, leadership, backup and recovery
    #[command(subcommand)]
    Control(crate::control::Control),
    /// List, cordon, drain and delete points of presence (POPs)
    #[command(subcommand, alias = "pop")]
    Pops(crate::pops::Pop),
    /// List sites, which are groups of POPs that share their trunks' calls
    #[command(subcommand, alias = "site")]
    Sites(crate::sites::Sites),
    /// Restart all nodes on the installed version, one at a time, without dropping calls
    Upgrade(crate::upgrade::Upgrade),
    /// List, find and inspect calls
    #[command(subcommand, alias = "call")]
    Calls(crate::calls::Call),
    /// Stream a trunk's SIP messages
    #[command(hide = true)]
    Trace(crate::trunks::trace::ReleasedTrace),
    /// List or abort calls that are waiting to fail over
    #[command(subcommand, alias = "takeover")]
    Takeovers(crate::takeovers::Takeover),
    /// List or lift bans on addresses that guessed passwords or scanned for accounts
    #[command(subcommand, alias = "ban")]
    Bans(crate::bans::Bans),
    /// Preview the effect of losing a POP or region
    #[command(subcommand, alias = "drill")]
    Drills(crate::drills::Drill),
    /// Check that the live calls would survive the loss of each POP and region; exit code 1 if not
    Capacity(crate::capacity::Capacity),
    /// Inspect the network paths between POPs
    #[command(subcommand, alias = "path")]
    Paths(crate::paths::Path),
    /// Manage SIP trunks to carriers and PBXs
    #[command(subcommand, alias = "trunk")]
    Trunks(Trunks),
    /// Manage SIP accounts for phones and PBXs, and list registrations
    #[command(subcommand, alias = "phone")]
    Phones(crate::phones::Phones),
    /// Manage routes from number prefixes to trunks and apps
    #[command(subcommand, alias = "route")]
    Routes(Routes),
    /// Manage rate decks for least-cost routing (LCR) and CDRs
    #[command(subcommand, alias = "price")]
    Prices(crate::prices::Prices),
    /// List, download, play and verify call recordings
    #[command(subcommand, alias = "recording")]
    Recordings(crate::recordings::Recording),
    /// Manage voice applications (webhooks), their secrets and tokens
    #[command(subcommand, alias = "app")]
    Apps(crate::apps::Apps),
    /// Manage IVR menus: greetings, opening hours, options and voicemail
    #[command(subcommand, alias = "menu")]
    Menus(crate::menus::Menus),
    #[command(subcommand, alias = "domain", about = Domain::ABOUT)]
    Domains(crate::domains::Domains),
    #[command(flatten)]
    Objects(crate::objects::Objects),
    /// List and explain the tickets of contact centres: callers and others who need an agent
    #[command(subcommand, alias = "ticket")]
    Tickets(crate::tickets::Tickets),
    /// Manage the inventory of phone numbers (DIDs)
    #[command(subcommand, alias = "number")]
    Numbers(crate::numbers::Numbers),
    /// Manage tenants and their quotas
    #[command(subcommand, alias = "tenant")]
    Tenants(crate::tenants::Tenants),
    /// Manage mesh-wide limits on concurrent calls, CPS and minutes
    #[command(subcommand, alias = "cap")]
    Caps(crate::caps::Caps),
    /// Control where tenants and trunks may call, to prevent toll fraud
    #[command(subcommand, alias = "destination")]
    Destinations(crate::destinations::Destinations),
    /// Allow or block callers of a tenant
    #[command(subcommand, alias = "caller")]
    Callers(crate::callers::Callers),
    /// Port numbers in from and out to other carriers
    #[command(subcommand)]
    Porting(crate::porting::Porting),
    /// Manage regulatory requirements and tenants' compliance records
    #[command(subcommand)]
    Compliance(crate::compliance::Compliance),
    /// Manage roles and role bindings
    #[command(subcommand, alias = "role")]
    Roles(crate::roles::Roles),
    /// Manage join tokens for new hosts, and tokens for the HTTP API
    #[command(subcommand, alias = "token")]
    Tokens(crate::tokens::Tokens),
    /// List, export and verify the audit log
    #[command(subcommand)]
    Audit(crate::audit::Audit),
    /// Erase a person's number from CDRs, queued events and recordings, with proof
    Erase(crate::erase::Erase),
    /// Inspect DNS for the SIP domain and manage its DNSSEC key
    #[command(subcommand)]
    Dns(crate::dns::Dns),
    /// Manage the certificate authority (CA) and certificates
    #[command(subcommand)]
    Pki(Pki),
    /// List, print or search the pages of the manual
    Docs(crate::docs::Docs),
    /// Print a shell completion script
    #[command(
        alias = "completion",
        after_help = "Example, for this shell only:
  source <(meshctl completions bash)"
    )]
    Completions {
        /// Shell to generate the script for
        shell: Shell,
    },
}
