//! The top-level commands, and the arguments that several modules share.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use control_core::object::Object as _;
use proto::control::Domain;

pub(crate) use crate::values::{Pages, Read};

const CONNECTION: &str = "Connection options";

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

#[derive(Args, Clone, Default)]
pub(crate) struct Connection {
    /// TOML file with endpoints, ca, cert, key [default: ~/.config/voxmesh/meshctl.toml]
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Control nodes, tried in order
    #[arg(long, global = true, help_heading = CONNECTION, value_delimiter = ',', value_name = "HOST:PORT,…")]
    pub(crate) endpoint: Vec<String>,
    /// The mesh's CA certificate, ca.pem (for `pki issue`: the directory from `pki init`)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "PATH")]
    pub(crate) ca: Option<PathBuf>,
    /// Your client certificate
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// Your private key (for `dns ds`: the file from `dns keygen`)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t, display_order = 900)]
    pub(crate) output: Output,
    /// How long to keep retrying, in seconds
    #[arg(long, global = true, help_heading = CONNECTION, default_value_t = 15, value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) timeout: u64,
}

#[derive(ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Output {
    /// Human-readable text
    #[default]
    Table,
    /// Machine-readable JSON
    Json,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a complete contact centre on this host, or apply changed settings to it
    Up(Box<crate::up::Up>),
    /// Add and test a carrier for the contact centre, with its numbers and outbound routes
    Connect(Box<crate::carrier::Connect>),
    /// Add, list and remove the hosts of a contact centre
    #[command(subcommand, alias = "host")]
    Hosts(crate::hosts::Hosts),
    /// Make this machine a further host, from the output of `hosts add` (run as root)
    Join(Box<crate::hosts::join::Join>),
    /// Write one sealed file with everything that this host needs to be rebuilt
    Backup(crate::recovery::backup::Backup),
    /// Rebuild an empty host from that file, at any address
    Restore(crate::recovery::restore::Restore),
    /// Run a program that ends with `meshctl up --dir`
    #[command(hide = true)]
    Supervised(crate::up::supervisor::Supervised),
    /// Create a mesh: its CA, a file for each host, and your own configuration
    Init(crate::init::Init),
    /// Install a host's keys and configuration and start its services (run as root)
    Setup(crate::setup::Setup),
    /// Make a set of trunks, routes and other objects match its files, after showing the plan
    Apply(crate::config::Apply),
    /// Show what `apply` would change; exits 4 if anything differs
    Diff(crate::config::Diff),
    /// Write the configuration as files for `apply`, without secrets
    Export(crate::config::export::Export),
    /// Show the control nodes; exits 0 if there is a leader and a quorum
    Status,
    /// Summarize nodes, POPs, trunks, certificates, disks and backups; exits 0 if healthy
    Health(crate::doctor::Since),
    /// Diagnose problems and suggest fixes, worst first; exits 0 if there are none
    Doctor(crate::doctor::Doctor),
    /// Watch the load on POPs and trunks
    Top(crate::doctor::top::Top),
    /// Serve the web console and the HTTP API on this machine, with your certificate
    Console(crate::gateway::console::Console),
    /// Serve the web console and the HTTP API for a team, with TLS and single sign-on
    Serve(crate::gateway::team::Serve),
    /// Serve this host's workspace, phones, calls API and console on one HTTPS port
    Proxy(crate::proxy::Command),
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
    Trace(crate::trace::ReleasedTrace),
    /// List or abort calls that are waiting to fail over
    #[command(subcommand, alias = "takeover")]
    Takeovers(crate::takeovers::Takeover),
    /// List or lift bans on addresses that guessed passwords or scanned for accounts
    #[command(subcommand, alias = "ban")]
    Bans(crate::bans::Bans),
    /// Preview the effect of losing a POP or region
    #[command(subcommand, alias = "drill")]
    Drills(crate::calls::Drill),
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
    Recordings(crate::recording::Recording),
    /// Manage voice applications (webhooks), their secrets and tokens
    #[command(subcommand, alias = "app")]
    Apps(crate::apps::Apps),
    /// Manage IVR menus: greetings, opening hours, options and voicemail
    #[command(subcommand, alias = "menu")]
    Menus(crate::apps::menus::Menus),
    #[command(subcommand, alias = "domain", about = Domain::ABOUT)]
    Domains(crate::apps::domains::Domains),
    #[command(flatten)]
    Objects(crate::objects::Objects),
    /// List and explain the tickets of contact centres: callers and others who need an agent
    #[command(subcommand, alias = "ticket")]
    Tickets(crate::centres::live::Tickets),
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

#[derive(Args, Clone)]
pub(crate) struct Write {
    /// Idempotency key: writes with the same id take effect once [default: random]
    #[arg(long, value_name = "ID")]
    pub(crate) request_id: Option<String>,
    /// Validate and show what would happen, without changing anything
    #[arg(long, conflicts_with = "request_id")]
    pub(crate) dry_run: bool,
}

#[derive(Subcommand)]
pub(crate) enum Trunks {
    /// List trunks
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Create or replace a trunk, from flags or a file
    Put(Box<PutTrunk>),
    /// Print all settings of a trunk, without its passwords
    Get {
        /// Trunk id
        id: String,
    },
    /// Show a trunk's statistics per POP: calls, limit, answer ratio (ASR), post-dial delay, SIP responses,
    /// OPTIONS
    Show {
        /// Trunk id
        id: String,
        /// Count calls that started within this period
        #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = crate::values::duration_ms)]
        since: u64,
    },
    /// List recent source addresses that were ignored because they match no trunk, with the closest trunk
    Unknown {
        /// Maximum number of entries
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
    },
    /// Change the named settings of a trunk and keep the others
    Set(crate::trunks::SetTrunk),
    /// Describe all trunk settings and the profiles for --like
    Options {
        /// Only settings whose key contains this text
        word: Option<String>,
    },
    /// Place a test call through a trunk and measure its audio; exits 0 if it works
    Test(crate::trunk_test::TestTrunk),
    /// Stream a trunk's SIP messages
    Trace {
        /// Trunk id
        id: String,
        #[command(flatten)]
        options: crate::trace::TraceOptions,
    },
    /// Test header rules on a SIP message and show what they set, drop and pass
    Headers(crate::trunks::TryHeaders),
    /// Delete a trunk that no route uses
    Delete {
        /// Trunk id
        id: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct PutTrunk {
    /// Trunk id (omit with --file)
    #[arg(required_unless_present = "file")]
    pub(crate) id: Option<String>,
    /// TOML or JSON file in the format of `trunks get` or `trunks list` with `--output json`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "like", "pop", "accepts", "host", "port",
        "transport", "source", "codec", "srtp", "low_bandwidth", "noise_suppression", "max_calls", "default_region", "outbound_auth",
        "inbound_auth", "may_call"])]
    pub(crate) file: Option<PathBuf>,
    /// Start from the profile for this kind of peer; other flags override it
    #[arg(long, value_name = "PEER", value_parser = crate::trunks::profile_names())]
    pub(crate) like: Option<String>,
    /// Any setting from `trunks options`, in the syntax of `trunks set`; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// POPs that connect to the trunk, in order of preference
    #[arg(long, value_delimiter = ',', value_name = "POP,…")]
    pub(crate) pop: Vec<String>,
    /// POPs besides those of --pop that the carrier accepts after a failover; '*' for all [default: unknown,
    /// so any POP is tried]
    #[arg(long, value_delimiter = ',', value_name = "POP,…")]
    pub(crate) accepts: Vec<String>,
    /// Host to send INVITEs to; omit for an inbound-only trunk
    #[arg(long, default_value = "")]
    pub(crate) host: String,
    /// SIP port [default: 5060, 5061 for TLS, or the host name's SRV record]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
    /// SIP transport [default: udp]
    #[arg(long, value_enum)]
    pub(crate) transport: Option<Transport>,
    /// Addresses or CIDR blocks that the trunk calls from; omit for an outbound-only trunk
    #[arg(long, value_delimiter = ',', value_name = "ADDRESS,…")]
    pub(crate) source: Vec<String>,
    /// What the trunk may call: `own` numbers and phones, for a carrier, or `any` route, for your PBX
    /// [default: any, with a warning]
    #[arg(long, value_parser = ["own", "any"], value_name = "WHAT")]
    pub(crate) may_call: Option<String>,
    /// Codecs in order of preference: opus, G722, PCMU, PCMA; pass-through only: G729, iLBC, AMR, AMR-WB, EVS
    /// [default: all]
    #[arg(long, value_delimiter = ',', value_name = "CODEC,…")]
    pub(crate) codec: Vec<String>,
    /// SRTP policy: accept it if offered, offer it but allow plain RTP, or require it; upgrade the trunk's
    /// POPs first [default: accepted]
    #[arg(long, value_enum)]
    pub(crate) srtp: Option<Srtp>,
    /// Optimize for a slow link (2G): Opus at 10 kb/s, long packets, and redundancy if the peer supports it
    #[arg(long)]
    pub(crate) low_bandwidth: bool,
    /// Suppress noise in audio from this trunk; requires transcoding its calls
    #[arg(long)]
    pub(crate) noise_suppression: bool,
    /// Maximum concurrent calls per POP; 0 for no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) max_calls: u32,
    /// Country for numbers in national format, such as DE [default: E.164 only]
    #[arg(long, default_value = "", hide_default_value = true, value_name = "COUNTRY")]
    pub(crate) default_region: String,
    /// Credentials for answering the trunk's digest challenges (prefer --file for passwords)
    #[arg(long, value_name = "USER:PASSWORD")]
    pub(crate) outbound_auth: Option<String>,
    /// Credentials that the trunk must present for its INVITEs
    #[arg(long, value_name = "USER:PASSWORD[:REALM]")]
    pub(crate) inbound_auth: Option<String>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Transport {
    Udp,
    Tcp,
    Tls,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Srtp {
    Accepted,
    Offered,
    Required,
}

#[derive(Subcommand)]
pub(crate) enum Routes {
    /// List routes
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Create or replace a route, from flags or a file
    Put(Box<PutRoute>),
    /// Print a route; its JSON output is what `routes put --file` accepts
    Get {
        /// Route id
        id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Explain how a call would be routed, without placing it; exits 1 if it would be rejected
    Explain(crate::route_explain::Explain),
    /// Delete a route
    Delete {
        /// Route id
        id: String,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct PutRoute {
    /// Route id (omit with --file)
    #[arg(required_unless_present = "file")]
    pub(crate) id: Option<String>,
    /// TOML or JSON file in the format of `routes get` or `routes list` with `--output json`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "prefix", "to"])]
    pub(crate) file: Option<PathBuf>,
    /// E.164 prefix, as digits [default: none, which makes this the default route]
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Trunks or app/NAME, tried by priority (lowest first) and balanced by weight
    #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
    pub(crate) to: Vec<String>,
    #[command(flatten)]
    pub(crate) policy: crate::route_policy::PolicyFlags,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Subcommand)]
pub(crate) enum Pki {
    /// Create the CA of a new mesh: ca.pem and ca.key
    Init {
        /// Name of the mesh
        #[arg(long)]
        mesh: String,
        /// Output directory; keep ca.key offline, since it can sign any certificate
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Issue a certificate from --ca DIR: NAME.pem and NAME.key (control nodes: control-ID.pem)
    Issue {
        /// Kind of identity
        #[arg(long, value_enum)]
        kind: KindArg,
        /// POP id, control node id, or operator or service name
        #[arg(long)]
        name: String,
        /// Region of the certificate's holder
        #[arg(long)]
        region: String,
        /// IP addresses to include, for clients that verify them
        #[arg(long, value_delimiter = ',', value_name = "ADDRESS,…")]
        ip: Vec<IpAddr>,
        /// Validity in days
        #[arg(long, default_value_t = control_plane::pki::LEAF_DAYS,
            value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
        /// Output directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Overwrite existing files
        #[arg(long)]
        force: bool,
    },
    /// Renew your own certificate (--cert, --key) before it expires
    Renew,
    /// Revoke all current certificates of a principal and close its connections
    Revoke(crate::revoke::Revoke),
    /// List revoked principals with the time and reason
    Revoked(Read),
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KindArg {
    Control,
    Operator,
    Pop,
    Service,
}
