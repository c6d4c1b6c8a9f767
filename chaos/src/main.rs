//! The lab's command line.

use std::process::ExitCode;

use chaos::screen::Screen;
use chaos::{demo, drill, lab, live, load};
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

/// The Voxmesh lab: a whole mesh on one machine.
#[derive(Parser, Debug)]
#[command(version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Runs three regions under live calls, with a console in which you kill one of them
    Demo(demo::Options),
    /// Lists the drills
    Drills,
    /// Runs a long-lived mesh, in which you change links and inject faults by hand
    Lab(live::Options),
    /// Places test calls through your own mesh, and answers them itself
    Load(load::Options),
    /// Runs a drill, which injects a fault under live calls; exit code 0 if it meets its targets
    Run(drill::Options),
}

fn main() -> ExitCode {
    let Cli { command } = Cli::parse();
    mesh_host::panics::abort_after(lab::abandon);
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .init();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(why) => return fail(&format!("cannot start the async runtime: {why}")),
    };
    let code = runtime.block_on(perform(&command));
    // A blocking task may still be waiting for Enter on standard input.
    runtime.shutdown_background();
    code
}

async fn perform(command: &Command) -> ExitCode {
    let mut screen = Screen::stdout();
    // Leaving the select drops the demo, and with it processes, sockets and directory. Signals
    // first: Ctrl-C on a terminal also ends the nodes, and that is no failure of theirs.
    tokio::select! {
        biased;
        name = interrupted(), if !matches!(command, Command::Load(_)) => {
            print_error(&format!("{name}: stopping the mesh and cleaning up."));
            ExitCode::from(130)
        }
        result = execute(command, &mut screen) => match result {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::from(1),
            Err(why) => fail(&format!("{why:#}")),
        },
    }
}

async fn execute(command: &Command, screen: &mut Screen) -> anyhow::Result<bool> {
    match command {
        Command::Demo(options) => demo::run(options, screen).await,
        Command::Drills => {
            drill::list()?.iter().for_each(|line| screen.line(line));
            Ok(true)
        }
        Command::Lab(options) => live::run(options, screen).await,
        Command::Load(options) => load::run(options, screen, interrupted()).await,
        Command::Run(options) => drill::run(options, screen).await,
    }
}

async fn interrupted() -> &'static str {
    let mut signals = [
        (SignalKind::interrupt(), "Ctrl-C"),
        (SignalKind::terminate(), "SIGTERM"),
        (SignalKind::hangup(), "SIGHUP"),
    ]
    .into_iter()
    .filter_map(|(kind, name)| Some((signal(kind).ok()?, name)))
    .collect::<Vec<_>>();
    std::future::poll_fn(|context| {
        for (signal, name) in &mut signals {
            if signal.poll_recv(context).is_ready() {
                return std::task::Poll::Ready(*name);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

fn fail(why: &str) -> ExitCode {
    print_error(&format!("chaos: {why}"));
    ExitCode::from(2)
}

fn print_error(text: &str) {
    use std::io::Write;
    let _gone = writeln!(std::io::stderr(), "{text}");
}
