//! `meshctl`: the operator's command.
//!
//! Talks to the public API of any control node; a write keeps its request id through all tries,
//! so that it takes effect once. Prints a table for people or JSON for programs. Exit codes: 0
//! done, 1 refused, 2 wrong arguments, 3 not reached or not answered, 4 `diff` found differences.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests read their own files"))]

mod api_tokens;
mod apps;
mod audit;
mod backup;
mod bans;
mod callers;
mod calls;
mod capacity;
mod caps;
mod carrier;
mod centres;
mod cli;
mod compliance;
mod config;
mod connect;
mod control;
mod data;
mod destinations;
mod dns;
mod docs;
mod doctor;
mod erase;
mod excerpt;
mod gateway;
mod grammar;
mod host;
mod hosts;
mod hours;
mod init;
mod listen;
mod numbers;
mod objects;
mod paths;
mod phone_list;
mod phones;
mod pki;
mod pool;
mod pop_state;
mod pops;
mod porting;
mod prices;
mod proxy;
mod recording;
mod recovery;
mod refusal;
mod remarks;
mod review;
mod revoke;
mod roles;
mod route_explain;
mod route_policy;
mod routes;
mod rows;
mod script;
mod setup;
mod sites;
mod status;
mod survey;
mod table;
mod takeovers;
mod tenants;
mod text;
mod tokens;
mod trace;
mod trunk_test;
mod trunks;
mod up;
mod upgrade;
mod user_tokens;
mod values;
mod versions;
mod views;
mod voters;
#[cfg(test)]
mod workbook_tests;

use std::io::{self, Write};
use std::process::ExitCode;

use audit::Audit;
use clap::CommandFactory;
use cli::{Cli, Command, Output, Pki};
use connect::{Mesh, Unreachable};
use control::Control;
use refusal::Refusal;
use table::Printer;

/// A command that runs longer, such as `console`, follows the members meanwhile.
const LONG_COMMAND: std::time::Duration = std::time::Duration::from_secs(5);

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let cli = grammar::parse(std::env::args_os().collect()).unwrap_or_else(|error| error.exit());
    let output = cli.connection.output;
    match run(cli) {
        Ok(code) => code,
        Err(mut error) => {
            if let (Output::Table, Some(refusal)) = (output, error.downcast_mut::<Refusal>())
                && let Ok(matches) = grammar::matches(std::env::args_os().collect())
            {
                refusal.name_arguments(&matches);
            }
            // A closed standard error changes nothing about the outcome.
            let _ = writeln!(io::stderr(), "{}", format_error(&error, output));
            if error.is::<Unreachable>() { ExitCode::from(3) } else { ExitCode::FAILURE }
        }
    }
}

fn format_error(error: &anyhow::Error, output: Output) -> String {
    let message = excerpt::shorten(&format!("{error:#}"));
    match output {
        Output::Table => format!("meshctl: {message}"),
        Output::Json => {
            let refusal = error.downcast_ref::<Refusal>();
            refusal
                .map_or_else(
                    || serde_json::json!({ "error": { "message": message } }),
                    |refusal| serde_json::json!({ "error": refusal }),
                )
                .to_string()
        }
    }
}

fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let printer = Printer::new(cli.connection.output);
    match cli.command {
        Command::Completions { shell } => printer.raw(&completions(shell))?,
        Command::Control(Control::Data(command)) if command.is_offline() => {
            data::run(&command, &cli.connection, &printer)?;
        }
        Command::Pki(command @ (Pki::Init { .. } | Pki::Issue { .. })) => {
            pki::run(&command, &cli.connection, &printer)?;
        }
        Command::Trunks(cli::Trunks::Options { word }) => {
            trunks::explain(word.as_deref(), &printer)?
        }
        Command::Prices(prices::Prices::Check(file)) => prices::check(&file, &printer)?,
        Command::Menus(apps::menus::Menus::Check { file }) => apps::menus::check(&file, &printer)?,
        Command::Phones(phones::Phones::Tokens(command)) => user_tokens::run(&command, &printer)?,
        Command::Capacity(capacity::Capacity {
            command: Some(capacity::Command::Plan(options)),
            ..
        }) => capacity::plan(&options, &printer)?,
        Command::Up(command) => local_runtime()?.block_on(up::run(*command, &printer))?,
        Command::Hosts(hosts::Hosts::Add(command)) => {
            local_runtime()?.block_on(hosts::add(&command, &printer))?;
        }
        Command::Join(command) => {
            local_runtime()?.block_on(hosts::join::run(&command, &printer))?
        }
        Command::Backup(command) => recovery::backup::run(&command, &cli.connection, &printer)?,
        Command::Restore(command) => recovery::restore::run(&command, &cli.connection, &printer)?,
        Command::Supervised(command) => command.exec()?,
        Command::Init(command) => init::run(command, &printer)?,
        Command::Setup(command) => setup::run(&command, &printer)?,
        Command::Recordings(command) => {
            local_runtime()?.block_on(recording::run(command, &cli.connection, &printer))?;
        }
        Command::Proxy(command) => proxy::run(&command, &printer)?,
        Command::Serve(command) => {
            local_runtime()?.block_on(gateway::team::run(command, &printer))?
        }
        Command::Dns(command) => {
            dns::run(&command, &cli.connection, &printer)?;
        }
        Command::Audit(Audit::Verify { file: Some(dir), expect_last, signed: true }) => {
            let ca = connect::ca_file(&cli.connection)?;
            audit::verify_signed(&dir, &ca, expect_last.as_deref(), &printer)?;
        }
        Command::Audit(Audit::Verify { file: Some(file), expect_last, .. }) => {
            audit::verify_file(&file, expect_last.as_deref(), &printer)?;
        }
        command => return connect_and_run(command, &cli.connection, &printer),
    }
    Ok(ExitCode::SUCCESS)
}

fn completions(shell: clap_complete::Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "meshctl", &mut script);
    script
}

fn local_runtime() -> io::Result<tokio::runtime::LocalRuntime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build_local(<_>::default())
}

fn connect_and_run(
    command: Command,
    connection: &cli::Connection,
    printer: &Printer,
) -> anyhow::Result<ExitCode> {
    let runtime = local_runtime()?;
    // Lazy connections belong to a runtime from the start.
    let _entered = runtime.enter();
    let mesh = Mesh::open(connection)?;
    runtime.block_on(async {
        let outcome = tokio::select! {
            outcome = run_online(command, &mesh, printer) => outcome,
            never = mesh.follow_members(LONG_COMMAND) => match never {},
        };
        mesh.learn_members().await;
        outcome
    })
}

async fn run_online(command: Command, mesh: &Mesh, printer: &Printer) -> anyhow::Result<ExitCode> {
    match command {
        Command::Control(command) => return control::run(command, mesh, printer).await,
        Command::Connect(args) => return carrier::run(*args, mesh, printer).await,
        Command::Doctor(args) => return doctor::run(args, mesh, printer).await,
        Command::Health(since) => return doctor::health::run(since, mesh, printer).await,
        Command::Top(args) => doctor::top::run(args, mesh, printer).await?,
        Command::Console(args) => gateway::console::run(args, mesh, printer).await?,
        Command::Apply(args) => config::apply(args, mesh, printer).await?,
        Command::Diff(args) => return config::diff(args, mesh, printer).await,
        Command::Export(args) => config::export::run(args, mesh, printer).await?,
        Command::Status => return status::run(mesh, printer).await,
        Command::Upgrade(order) => upgrade::run(&order, mesh, printer).await?,
        Command::Hosts(command) => hosts::run(command, mesh, printer).await?,
        Command::Sites(command) => sites::run(command, mesh, printer).await?,
        Command::Pops(command) => pops::run(command, mesh, printer).await?,
        Command::Calls(command) => calls::run(command, mesh, printer).await?,
        Command::Bans(command) => bans::run(command, mesh, printer).await?,
        Command::Trace(args) => trace::run(args.trunk, args.options, mesh, printer).await?,
        Command::Phones(command) => phones::run(command, mesh, printer).await?,
        Command::Takeovers(command) => takeovers::run(command, mesh, printer).await?,
        Command::Capacity(options) => return capacity::run(options, mesh, printer).await,
        Command::Drills(command) => calls::drill(command, mesh, printer).await?,
        Command::Paths(command) => paths::run(command, mesh, printer).await?,
        Command::Trunks(command) => return trunks::run(command, mesh, printer).await,
        Command::Routes(command) => return routes::run(command, mesh, printer).await,
        Command::Prices(command) => prices::run(command, mesh, printer).await?,
        Command::Apps(command) => apps::run(command, mesh, printer).await?,
        Command::Menus(command) => apps::menus::run(command, mesh, printer).await?,
        Command::Domains(command) => apps::domains::run(command, mesh, printer).await?,
        Command::Objects(command) => objects::run(command, mesh, printer).await?,
        Command::Tickets(command) => centres::live::run(command, mesh, printer).await?,
        Command::Tokens(command) => tokens::run(command, mesh, printer).await?,
        Command::Audit(command) => audit::run(command, mesh, printer).await?,
        Command::Erase(args) => return erase::run(args, mesh, printer).await,
        Command::Roles(command) => return roles::run(command, mesh, printer).await,
        Command::Numbers(command) => numbers::run(command, mesh, printer).await?,
        Command::Caps(command) => caps::run(command, mesh, printer).await?,
        Command::Destinations(command) => destinations::run(command, mesh, printer).await?,
        Command::Callers(command) => callers::run(command, mesh, printer).await?,
        Command::Tenants(command) => tenants::run(command, mesh, printer).await?,
        Command::Porting(command) => porting::run(command, mesh, printer).await?,
        Command::Compliance(command) => compliance::run(command, mesh, printer).await?,
        Command::Pki(Pki::Revoke(command)) => revoke::run(command, mesh, printer).await?,
        Command::Pki(Pki::Revoked(read)) => revoke::list(read, mesh, printer).await?,
        Command::Pki(_) => pki::renew(mesh, printer).await?,
        // Done before a connection is needed.
        Command::Backup(_)
        | Command::Completions { .. }
        | Command::Dns(_)
        | Command::Init(_)
        | Command::Join(_)
        | Command::Proxy(_)
        | Command::Recordings(_)
        | Command::Restore(_)
        | Command::Serve(_)
        | Command::Setup(_)
        | Command::Supervised(_)
        | Command::Up(_) => {}
    }
    Ok(ExitCode::SUCCESS)
}
