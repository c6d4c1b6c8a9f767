//! `meshctl`: the operator's command.
//!
//! A command is in the module of its name: here, or in `meshctl-host`, `meshctl-gateway` or `meshctl-proxy`.
//! It prints a table for people or JSON for programs. Exit codes: 0
//! done, 1 refused, 2 wrong arguments, 3 not reached or not answered, 4 `diff` found differences.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests read their own files"))]

mod apply;
mod apps;
mod arguments;
mod audit;
mod bans;
mod callers;
mod calls;
mod capacity;
mod caps;
mod centres;
mod cli;
mod compliance;
mod connect;
mod control;
mod destinations;
mod dns;
mod docs;
mod doctor;
mod domains;
mod drills;
mod erase;
mod grammar;
mod health;
mod menus;
mod notifications;
mod numbers;
mod objects;
mod paths;
mod phones;
mod pki;
mod pops;
mod porting;
mod prices;
mod recordings;
mod remarks;
mod roles;
mod routes;
mod rows;
mod sites;
mod status;
mod takeovers;
mod tenants;
mod tickets;
mod tokens;
mod top;
mod trunks;
mod upgrade;
#[cfg(test)]
mod workbook_tests;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::CommandFactory;
use meshctl_client::excerpt;
use meshctl_client::mesh::{Mesh, Unreachable, local_runtime};
use meshctl_client::refusal::Refusal;
use meshctl_client::table::{Output, Printer};
use meshctl_host::{connection, hosts, init, setup, up};

use self::audit::Audit;
use self::cli::{Cli, Command};
use self::control::{Control, data};
use self::pki::{Pki, revoke};
use self::trunks::{args, trace};

/// A command that runs longer, such as `console`, follows the members meanwhile.
const LONG_COMMAND: std::time::Duration = std::time::Duration::from_secs(5);

const EXIT_UNREACHABLE: u8 = 3;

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
                arguments::name_arguments(refusal, &matches);
            }
            // A closed standard error changes nothing about the outcome.
            let _ = writeln!(io::stderr(), "{}", format_error(&error, output));
            if error.is::<Unreachable>() {
                ExitCode::from(EXIT_UNREACHABLE)
            } else {
                ExitCode::FAILURE
            }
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
        Command::Trunks(args::Trunks::Options { word }) => {
            trunks::explain(word.as_deref(), &printer)?
        }
        Command::Prices(prices::Prices::Check(file)) => prices::check(&file, &printer)?,
        Command::Calls(calls::Call::Export(export)) if export.is_offline() => {
            calls::export::from_files(&export, &printer)?;
        }
        Command::Menus(menus::Menus::Check { file }) => menus::check(&file, &printer)?,
        Command::Phones(phones::Phones::Tokens(command)) => {
            phones::tokens::run(&command, &printer)?
        }
        Command::Capacity(capacity::Capacity {
            command: Some(capacity::Command::Plan(options)),
            ..
        }) => capacity::plan(&options, &printer)?,
        Command::Up(command) => local_runtime()?.block_on(up::run(*command, &printer))?,
        Command::Down(command) => meshctl_host::down::run(&command, &printer)?,
        Command::Hosts(hosts::Hosts::Add(command)) => {
            local_runtime()?.block_on(hosts::add(&command, &printer))?;
        }
        Command::Join(command) => {
            local_runtime()?.block_on(meshctl_host::join::run(&command, &printer))?
        }
        Command::Desk(command) => {
            local_runtime()?.block_on(meshctl_host::replication::run(&command, &printer))?
        }
        Command::Backup(command) => {
            return meshctl_host::backup::run(&command, &cli.connection, &printer);
        }
        Command::Restore(command) => {
            meshctl_host::restore::run(&command, &cli.connection, &printer)?
        }
        Command::Notifications(notifications::Notifications::Serve) => {
            local_runtime()?.block_on(notifications::serve(&cli.connection))?;
        }
        Command::Supervised(command) => command.exec()?,
        Command::Init(command) => init::run(command, &printer)?,
        Command::Setup(command) => setup::run(&command, &printer)?,
        Command::Recordings(command) => {
            local_runtime()?.block_on(recordings::run(command, &cli.connection, &printer))?;
        }
        Command::Proxy(command) => meshctl_proxy::run(&command, &printer)?,
        Command::Serve(command) => {
            local_runtime()?.block_on(meshctl_gateway::team::run(command, &printer))?
        }
        Command::Docs(args) => docs::run(&args, &cli.connection, &printer)?,
        Command::Dns(command) => {
            dns::run(&command, &cli.connection, &printer)?;
        }
        Command::Audit(Audit::Verify { file: Some(dir), expect_last, signed: true }) => {
            let ca = connection::ca_file(&cli.connection)?;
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

fn connect_and_run(
    command: Command,
    connection: &connection::Connection,
    printer: &Printer,
) -> anyhow::Result<ExitCode> {
    let runtime = local_runtime()?;
    // Lazy connections belong to a runtime from the start.
    let _entered = runtime.enter();
    let mesh = connection::open(connection)?;
    runtime.block_on(async {
        mesh.learn_revocations().await;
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
        Command::Connect(args) => return connect::run(*args, mesh, printer).await,
        Command::Doctor(args) => return doctor::run(args, mesh, printer).await,
        Command::Health(since) => return health::run(since, mesh, printer).await,
        Command::Notifications(verb) => return notifications::run(verb, mesh, printer).await,
        Command::Top(args) => top::run(args, mesh, printer).await?,
        Command::Console(args) => meshctl_gateway::console::run(args, mesh, printer).await?,
        Command::Apply(args) => apply::apply(args, mesh, printer).await?,
        Command::Diff(args) => return apply::diff(args, mesh, printer).await,
        Command::Export(args) => apply::export::run(args, mesh, printer).await?,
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
        Command::Drills(command) => drills::drill(command, mesh, printer).await?,
        Command::Paths(command) => paths::run(command, mesh, printer).await?,
        Command::Trunks(command) => return trunks::run(command, mesh, printer).await,
        Command::Routes(command) => return routes::run(command, mesh, printer).await,
        Command::Prices(command) => prices::run(command, mesh, printer).await?,
        Command::Apps(command) => apps::run(command, mesh, printer).await?,
        Command::Menus(command) => menus::run(command, mesh, printer).await?,
        Command::Domains(command) => domains::run(command, mesh, printer).await?,
        Command::Objects(command) => objects::run(command, mesh, printer).await?,
        Command::Tickets(command) => tickets::run(command, mesh, printer).await?,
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
        | Command::Desk(_)
        | Command::Dns(_)
        | Command::Docs(_)
        | Command::Down(_)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_does_not_repeat_a_long_value_whole() {
        let error = anyhow::anyhow!("unknown field {:?}: remove it", "ö".repeat(20_000));
        for output in [Output::Table, Output::Json] {
            let message = format_error(&error, output);
            assert!(message.len() < 800 && message.contains("remove it"), "{message}");
        }
    }
}
