//! `pop-node`: runs a POP, or checks its configuration.

use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use mesh_host::lax::Program;
use mesh_host::service::Service;
use mesh_identity::place::{self, Layout};
use pop_media::bgp::Prefix;
use pop_shell::announce::command::{self, AddressCommand};
use pop_shell::announce::pair::{self, Mover};
use pop_shell::announce::{self, Router};
use pop_shell::check;
use pop_shell::config::Config;
use pop_shell::media::kernel::{KernelRelay, capabilities};
use pop_shell::supervisor::{self, SupervisorLink};
use proto::id::PopId;

/// With the C library's allocator a call needs less memory, but its set-up a third more CPU.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A Voxmesh POP: SIP and RTP to carriers, QUIC to other POPs.
#[derive(Parser)]
#[command(version, args_conflicts_with_subcommands = true, arg_required_else_help = true)]
struct Cli {
    #[command(flatten)]
    run: Option<File>,
    /// Print a configuration that explains each key
    #[arg(long, exclusive = true)]
    example_config: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Runs voice applications, IVR menus and recorders, as configured in the table "apps"
    ///
    /// A POP whose file has that table starts this by itself. On a host of its own the file has no "sip" and
    /// no "media" (see the example app-node.toml), and `pop-node --config FILE` does the same.
    App {
        #[command(flatten)]
        file: File,
        /// Stop when standard input ends, as the child of a POP does
        #[arg(long)]
        supervised: bool,
    },
    /// Explains what is wrong with a configuration, before a start or beside the running node
    Check {
        /// The TOML file
        #[arg(long, value_name = "FILE", default_value_os_t = Layout::new(Service::Pop, None).config())]
        config: PathBuf,
        /// Send OPTIONS over UDP to this SIP server, and compare the source address that it reports with
        /// the advertised one
        #[arg(long, value_name = "HOST[:PORT]")]
        peer: Option<String>,
    },
    /// Makes this machine a POP of a mesh: key, certificate and a first configuration
    Join {
        /// As `meshctl tokens create --pop NAME` printed it
        token: String,
        /// Put all files here, as yours [default: the configuration in /etc/voxmesh, identity and
        /// data below /var/lib/voxmesh, for the unit's user]
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// The address of this machine to listen on [default: the one that leads to the mesh]
        #[arg(long, value_name = "IP")]
        address: Option<IpAddr>,
        /// The address that carriers and other hosts reach, if this machine is behind 1:1 NAT as in a cloud
        #[arg(long, value_name = "IP", value_parser = mesh_identity::first::public_address)]
        public: Option<IpAddr>,
        /// Then start the unit, now and at each boot
        #[arg(long, conflicts_with = "dir")]
        start: bool,
    },
    /// Announces the POP's prefixes through ExaBGP or FRR while it is serving, and withdraws them after a drain
    ///
    /// Runs as a separate process and polls the POP's /standing once a second. While the POP is serving, the
    /// prefixes are announced. While it is cordoned or draining, they carry the community 65535:0 (RFC 8326), so
    /// that routers prefer other routes. They are withdrawn when the last call has moved, or when the POP has
    /// not responded for 3 s.
    ///
    /// With a partner, it moves the pair's floating address instead: at once to the active POP, by BGP or by
    /// a command. The address stays when this process stops.
    Announce(Announce),
    /// Decrypts the voicemail that has not been delivered to its app, and writes it as WAV and JSON files
    ///
    /// It works beside the running node, and leaves the encrypted files where they are.
    ExportVoicemail {
        /// The directory to write to
        dir: PathBuf,
        /// The TOML file
        #[arg(long, value_name = "FILE", default_value_os_t = Layout::new(Service::Pop, None).config())]
        config: PathBuf,
    },
}

#[derive(Args)]
struct Announce {
    #[command(flatten)]
    file: File,
    /// A prefix of the POP's own, such as 192.0.2.0/24; may be given again
    #[arg(long = "prefix", value_name = "PREFIX", required_if_eq_any([("to", "exabgp"), ("to", "frr")]))]
    prefixes: Vec<Prefix>,
    /// A prefix of another POP, as fra1=198.51.100.0/24: announced while this POP holds that POP's
    /// addresses after IP failover; may be given again
    #[arg(long = "inherit", value_name = "POP=PREFIX", value_parser = announce::inherited)]
    inherited: Vec<(PopId, Prefix)>,
    /// The BGP speaker: exabgp (run as its process, with commands on standard output) or frr (through vtysh);
    /// or command, for a pair's floating address
    #[arg(long, value_name = "WHO")]
    to: Speaker,
    /// The next hop of ExaBGP's routes [default: ExaBGP itself]
    #[arg(long, value_name = "ADDRESS")]
    next_hop: Option<IpAddr>,
    /// FRR's AS
    #[arg(long = "as", value_name = "ASN", required_if_eq("to", "frr"))]
    asn: Option<u32>,
    /// How to start vtysh, with its arguments
    #[arg(long, value_name = "COMMAND", default_value = "vtysh")]
    vtysh: String,
    /// The program that moves the floating address, run as `PROGRAM take|release|check ADDRESS`
    #[arg(
        long = "command",
        value_name = "PROGRAM",
        required_if_eq("to", "command"),
        conflicts_with = "prefixes"
    )]
    program: Option<PathBuf>,
    /// The floating address for that program, such as 192.0.2.10/24; may be given again
    #[arg(long = "address", value_name = "ADDRESS[/PREFIX]", value_parser = command::address, required_if_eq("to", "command"), conflicts_with = "prefixes")]
    addresses: Vec<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Speaker {
    #[value(name = "exabgp")]
    ExaBgp,
    Frr,
    Command,
}

#[derive(Args)]
struct File {
    /// The TOML file (--example-config prints one)
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

fn main() -> ExitCode {
    mesh_host::panics::abort_after(|| {});
    let cli = Cli::parse();
    if cli.example_config {
        let written = std::io::stdout().write_all(include_bytes!("../../deploy/pop-node.toml"));
        return written.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    match (cli.command, cli.run) {
        (Some(Command::Check { config, peer }), _) => check_file(&File { config }, peer.as_deref()),
        (Some(Command::Join { token, dir, address, public, start }), _) => {
            join(&token, dir, address, public, start)
        }
        (Some(Command::Announce(options)), _) => announce(options),
        (Some(Command::ExportVoicemail { dir, config }), _) => export_voicemail(&config, &dir)
            .unwrap_or_else(|error| {
                print_lines(format_args!("{error:#}"));
                ExitCode::FAILURE
            }),
        (Some(Command::App { file, supervised }), _) => {
            if supervised {
                pop_shell::app_child::follow_parent();
            }
            run_file(&file, true, None)
        }
        (None, Some(file)) => supervise_or_run(&file).unwrap_or_else(|error| {
            print_lines(format_args!("cannot run the POP's worker process: {error}"));
            ExitCode::FAILURE
        }),
        (None, None) => ExitCode::FAILURE,
    }
}

/// One sentence per line on standard error.
fn print_lines(text: impl std::fmt::Display) {
    // A closed standard error changes nothing about the outcome.
    let _ = writeln!(std::io::stderr(), "pop-node: {text}");
}

fn check_file(file: &File, peer: Option<&str>) -> ExitCode {
    let (config, mistakes) = Config::examine(&file.config);
    mistakes.iter().for_each(print_lines);
    let Some(config) = config else { return ExitCode::FAILURE };
    let mut findings = check::check(&config, SystemTime::now());
    if !mistakes.is_empty() {
        // They could be about what stands in for a wrong value.
        findings.notes.clear();
    }
    let service = check::access::examine(&config, &file.config);
    findings.notes.extend(service.notes);
    findings.notes.extend(Program::Pop.lax_notes(&file.config));
    findings.problems.extend(service.problems.into_iter().map(check::Problem::Service));
    findings.notes.iter().for_each(|note| print_lines(format_args!("note: {note}")));
    findings.problems.iter().for_each(print_lines);
    let seen = peer.filter(|_| mistakes.is_empty()).map(|peer| check::peer::compare(&config, peer));
    if let Some(Ok(text) | Err(text)) = &seen {
        text.lines().for_each(print_lines);
    }
    if findings.problems.is_empty() && mistakes.is_empty() && !matches!(seen, Some(Err(_))) {
        print_lines(format_args!("{} can start as {}", file.config.display(), config.id));
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn join(
    token: &str,
    dir: Option<PathBuf>,
    address: Option<IpAddr>,
    public: Option<IpAddr>,
    start: bool,
) -> ExitCode {
    let joined = token.parse().map_err(anyhow::Error::from).and_then(|token| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let layout = Layout::new(Service::Pop, dir);
        Ok(runtime.block_on(place::enter(&token, &layout, address, public, start))?)
    });
    match joined {
        Ok(text) => {
            text.lines().for_each(print_lines);
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_lines(error);
            ExitCode::FAILURE
        }
    }
}

fn announce(options: Announce) -> ExitCode {
    let _log = pop_shell::log::start();
    match run_announcer(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_lines(format_args!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run_announcer(options: Announce) -> anyhow::Result<()> {
    let Announce { file, prefixes, inherited, to, next_hop, asn, vtysh, program, addresses } =
        options;
    let config = Config::load(&file.config)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let vtysh = vtysh.split_whitespace().map(str::to_owned).collect();
    let router = match to {
        Speaker::ExaBgp => Some(Router::ExaBgp(next_hop)),
        Speaker::Frr => Some(Router::Frr { asn: asn.unwrap_or_default(), vtysh }),
        Speaker::Command => None,
    };
    if config.partner.is_none() {
        let router =
            router.context("--to command moves the address of a pair: set [pop] partner")?;
        let options = announce::Options { admin: config.admin, prefixes, inherited, router };
        return runtime.block_on(announce::run(options));
    }
    anyhow::ensure!(inherited.is_empty(), "--inherit does not go with [pop] partner: use --prefix");
    let program = program.unwrap_or_default();
    let command = |address| AddressCommand::new(program.clone(), address, config.address_move);
    let mover = match router {
        Some(router) => Mover::Router(router, prefixes),
        None => Mover::Commands(addresses.into_iter().map(command).collect()),
    };
    runtime.block_on(pair::run(config.admin, mover))
}

fn export_voicemail(config: &Path, dir: &Path) -> anyhow::Result<ExitCode> {
    let node = Config::load(config)?.app_node();
    let node = node.ok_or_else(|| anyhow::anyhow!("{} has no [apps]", config.display()))?;
    let key = node.apps.as_ref().and_then(|apps| apps.callback_key.as_deref());
    let outcomes = app_shell::jobs::export_voicemail(&node.data_dir, key, dir)?;
    let mut written = 0;
    for (name, outcome) in &outcomes {
        match outcome {
            Ok(()) => written += 1,
            Err(error) => print_lines(format_args!("voicemail {name} is incomplete: {error:#}")),
        }
    }
    print_lines(format_args!("undelivered voicemails written to {}: {written}", dir.display()));
    Ok(if written == outcomes.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_programs(config: &Config, file: &File) -> anyhow::Result<()> {
    let missing =
        || anyhow::anyhow!("[apps] is missing in the file; see the example app-node.toml");
    let node = config.app_node().ok_or_else(missing)?;
    // Programs are one loop. The second worker is for links and requests.
    let workers = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(2));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .max_blocking_threads(32)
        .enable_all()
        .build()?;
    let ended = runtime.block_on(runtime.spawn(app_shell::run(node, file.config.clone())));
    // A name server that is silent must not hold the next process up.
    runtime.shutdown_background();
    ended?
}

/// Only a POP needs a supervisor: an application node is never fenced.
fn supervise_or_run(file: &File) -> std::io::Result<ExitCode> {
    if let Some(link) = SupervisorLink::attach()? {
        return Ok(run_file(file, false, Some(link)));
    }
    // A pipe can be read only once, and the worker has another standard input.
    let is_descriptor =
        ["/dev/stdin", "/dev/fd", "/proc/self"].iter().any(|at| file.config.starts_with(at));
    let config = (file.config.is_file() && !is_descriptor)
        .then(|| Config::load(&file.config).ok())
        .flatten();
    let Some(config) = config.filter(|config| config.is_pop) else {
        return Ok(run_file(file, false, None));
    };
    Ok(supervisor::exit_like(supervisor::run(config)?))
}

fn run_file(file: &File, programs_only: bool, link: Option<SupervisorLink>) -> ExitCode {
    let config = Config::load(&file.config);
    Program::Pop.note_start(&file.config);
    let pop = config.as_ref().ok().filter(|config| config.is_pop && !programs_only);
    if pop.is_none() {
        // Huge pages cost memory, so only a POP keeps them: they speed up its call setup.
        let _ = nix::sys::prctl::set_thp_disable(true);
    }
    let kernel = pop.map(KernelRelay::start);
    // Before the first thread starts, because each has capabilities of its own.
    let given_up = capabilities::give_up();
    let _log = pop_shell::log::start();
    let outcome = config.map_err(anyhow::Error::from).and_then(|config| {
        given_up.map_err(|error| anyhow::anyhow!("cannot give up capabilities: {error}"))?;
        let Some(kernel) = kernel else { return run_programs(&config, file) };
        let one_core = std::thread::available_parallelism().is_ok_and(|cores| cores.get() == 1);
        // Calls are one loop and media is its own thread: more threads would only cost memory.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(if one_core { 1 } else { 2 })
            .max_blocking_threads(4)
            .enable_all()
            .build()?;
        let pop = pop_shell::run::run(config, file.config.clone(), link, kernel);
        if one_core {
            // On a thread of its own the loop would be interrupted for each message, some thirty
            // times a call. As a task it takes turns with the sockets.
            return Ok(runtime.block_on(runtime.spawn(pop))??);
        }
        Ok(runtime.block_on(pop)?)
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_lines(error);
            ExitCode::FAILURE
        }
    }
}
