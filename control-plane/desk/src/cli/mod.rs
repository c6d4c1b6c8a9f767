//! The commands of `desk`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "these are the commands' output")]

mod backup;
mod bot;
mod copy;
mod documents;
mod import;
mod init;
pub(crate) mod model;
mod owner;
mod serve;
mod standby;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, Subcommand};
use desk_platform::access::users::{User, store_totp};
use desk_platform::config::Config;
use desk_platform::health::{self, Finding, Level};
use desk_platform::http::Api;
use desk_platform::roles::Scope;
use desk_platform::store::is_postgres;
use desk_platform::{Desk, Timestamp, access, audit, replication, rotation};
use desk_records::calls::reconcile;
use desk_records::table;

/// The actor of commands in the audit log.
const ACTOR: &str = "command";

const SERVICE_CONFIG: &str = "/var/lib/voxmesh-desk/desk.toml";

/// The agents' workspace of Voxmesh: calls, conversations, cases, customers and reports
#[derive(Parser)]
#[command(
    name = "desk",
    version,
    after_help = "Begin with desk init --help. See `meshctl docs custom-installation#add-desk-to-a-mesh`."
)]
struct Cli {
    /// Configuration file
    #[arg(
        long,
        short,
        global = true,
        value_name = "FILE",
        default_value = SERVICE_CONFIG
    )]
    config: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create the configuration, keys and database, and print a login link for the first administrator
    Init(Box<init::Options>),
    /// Serve the workspace and the API
    Serve,
    /// Check the configuration, the audit log and everything that desk depends on, as desk's user; exits with 1 on a failure
    Check,
    /// Print a channel, flow, connector or settings to start from, or list them
    Preset {
        /// The preset to print [default: list them]
        name: Option<String>,
    },
    /// Print a stored channel, flow, connector, webhook or settings, or list their names
    Get {
        #[arg(value_parser = documents::kinds())]
        kind: String,
        /// The document to print [default: list their names]
        name: Option<String>,
    },
    /// Check and store a channel, flow, connector, webhook or settings; desk may be running
    Put(documents::Put),
    /// Test a text channel
    #[command(subcommand)]
    Channel(documents::Channel),
    /// Get the embedding model for search by meaning
    #[command(subcommand)]
    Model(model::Command),
    /// Test, publish or roll back the drafts of articles, flows and the bot's settings
    #[command(subcommand)]
    Bot(bot::Command),
    /// Print a link that logs a user in once, for example after a lost password
    Link {
        /// The user's e-mail address
        email: String,
        /// Also remove the user's second factor, which the link would otherwise ask for
        #[arg(long)]
        remove_second_factor: bool,
    },
    /// Print a new API token
    Token {
        /// What the token is for
        name: String,
        /// What it allows, separated by commas
        #[arg(long, required = true, value_delimiter = ',')]
        scopes: Vec<Scope>,
        /// Lifetime
        #[arg(long, default_value_t = 365)]
        days: u32,
    },
    /// Create and update contacts from a CSV or .xlsx file
    Import {
        /// The file of contacts
        file: PathBuf,
        #[command(flatten)]
        options: table::Options,
        /// Only show the heading row, the encoding, the columns and the first numbers
        #[arg(long)]
        preview: bool,
    },
    /// Compare desk's calls with the POPs' CDRs and import what is missing; exits with 1 on a difference
    Reconcile(reconcile::Options),
    /// Write the database and the files, but not the keys, to a new file; desk may be running
    Backup {
        /// The new file, or - for standard output
        file: PathBuf,
    },
    /// Load a backup into an empty database, and repeat the erasures, revocations and opt-outs since then
    Restore {
        /// The backup, or - for standard input
        #[arg(required_unless_present = "in_place")]
        file: Option<PathBuf>,
        /// Load nothing, because the database's own tools have restored it; stop desk first
        #[arg(long, conflicts_with = "file")]
        in_place: bool,
        /// If the database has data already, keep it, and restore only the files that are missing
        #[arg(long, conflicts_with = "in_place")]
        if_empty: bool,
        /// Repeat those erasures in the mesh's CDRs too, because they are from the same backup
        #[arg(long)]
        with_mesh: bool,
    },
    /// Copy the database to PostgreSQL, and the files to a directory or bucket; stop desk first
    Copy(copy::Options),
    /// A step of `meshctl desk replicate`
    #[command(subcommand, hide = true)]
    Replication(Replication),
    /// Rotate master_key and minors_key
    #[command(subcommand)]
    Keys(Keys),
    /// Verify or export the audit log
    #[command(subcommand)]
    Audit(Audit),
    /// Print the OpenAPI document
    Openapi,
}

#[derive(Subcommand)]
enum Replication {
    /// Store this host's settings in the copy, with which all hosts begin to use it
    Begin,
    /// Delete the SQLite database and the files that were copied
    DeleteOriginals,
    /// Wait until this host's instance runs and could serve
    Wait {
        /// Wait for those of all hosts
        #[arg(long)]
        all: bool,
    },
}

#[derive(Subcommand)]
enum Keys {
    /// Change to the key in the last line of each; desk may be running
    #[command(after_help = "First append a key on every instance:
  openssl rand -hex 32 >> /var/lib/voxmesh-desk/master.key")]
    Rotate,
}

#[derive(Subcommand)]
enum Audit {
    /// Check that no row was added, altered or removed
    Verify,
    /// Accept the rows that desk has not signed, such as those written after a return to 0.3.0
    Accept,
    /// Verify the log, and print the rows of a quarter as JSON lines
    Export {
        /// Such as 2027-Q1, in UTC
        #[arg(long, value_parser = parse_quarter)]
        quarter: std::ops::Range<Timestamp>,
    },
}

fn parse_quarter(text: &str) -> Result<std::ops::Range<Timestamp>, &'static str> {
    let read = || {
        let (year, quarter) = text.split_once("-Q").or_else(|| text.split_once("-q"))?;
        let month = quarter.parse::<i8>().ok().filter(|quarter| (1..=4).contains(quarter))? * 3 - 2;
        let start = jiff::civil::Date::new(year.parse().ok()?, month, 1).ok()?;
        let end = start.checked_add(jiff::Span::new().months(3)).ok()?;
        let midnight =
            |date: jiff::civil::Date| Some(Timestamp::from(date.in_tz("UTC").ok()?.timestamp()));
        Some(midnight(start)?..midnight(end)?)
    };
    read().ok_or("write it like 2027-Q1")
}

pub fn main() -> ExitCode {
    let cli = Cli::parse();
    owner::take_environment(&cli.config, cli.config == Path::new(SERVICE_CONFIG));
    // A file that is missing is a mistake in the command, and no finding.
    let is_check = matches!(cli.command, Command::Check) && cli.config.exists();
    // Root must not write where desk's user can place links.
    let is_fetch = matches!(cli.command, Command::Model(_)) && cli.config.exists();
    let prepared = if is_check || is_fetch { owner::become_owner(&cli.config) } else { Ok(()) };
    desk_platform::telemetry::start_log();
    // SQLite takes the mode of its files from this.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o027));
    let runtime = prepared.and_then(|()| Ok(tokio::runtime::Runtime::new()?));
    match runtime.and_then(|runtime| runtime.block_on(run(cli))) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) if is_check => {
            println!("FAILURE  desk cannot start: {error:#}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("desk: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all is well.
async fn run(Cli { config: path, command }: Cli) -> Result<bool> {
    match &command {
        Command::Openapi => print!("{}", Api::new(&crate::app()).document()),
        Command::Preset { name } => documents::print_preset(name.as_deref())?,
        Command::Model(command) => model::run(&path, command).await?,
        Command::Init(options) => init::run(&path, options).await?,
        _ => {
            let config = Config::load(&path)?;
            match command {
                Command::Serve if config.replication.is_some() => {
                    return Box::pin(serve::run_replicated(&path, &config)).await.map(|()| true);
                }
                Command::Replication(Replication::Begin) => {}
                _ => replication::check_switched(&config).await?,
            }
            check_database_file(
                &config,
                matches!(command, Command::Restore { in_place: false, .. }),
            )?;
            let desk = crate::open(config).await?;
            let is_well = match command {
                Command::Serve => serve::run(desk.clone()).await.map(|()| true),
                command => run_on(&desk, &path, command).await,
            };
            // The main file alone is then the whole database.
            desk.store.purge_log().await?;
            owner::give_to_owner(&path)?;
            return is_well;
        }
    }
    Ok(true)
}

/// SQLite would create a missing file, and a mistyped path would look like a database without customers.
fn check_database_file(config: &Config, may_create: bool) -> Result<()> {
    let files =
        config.database.iter().filter(|url| config.replication.is_none() && !is_postgres(url));
    for file in files.filter(|file| !Path::new(file).exists()) {
        ensure!(
            may_create,
            "database: {file} does not exist: correct desk.toml, or run desk restore"
        );
        let has_log = std::fs::metadata(format!("{file}-wal")).is_ok_and(|log| log.len() > 0);
        ensure!(
            !has_log,
            "{file}-wal has the old database's newest data: move it beside that file"
        );
    }
    Ok(())
}

async fn run_on(desk: &Desk, path: &Path, command: Command) -> Result<bool> {
    match command {
        Command::Check => {
            let mut findings = health::findings(desk).await;
            findings.push(health::check_audit_log(desk).await);
            return Ok(print_findings(&findings));
        }
        Command::Get { kind, name } => documents::print(desk, &kind, name.as_deref()).await?,
        Command::Put(options) => documents::put(desk, options).await?,
        Command::Channel(command) => return documents::check_channel(desk, command).await,
        Command::Bot(command) => return Box::pin(bot::run(desk, command)).await,
        Command::Reconcile(options) => {
            return Ok(reconcile::run(desk, &options, &mut std::io::stdout()).await? == 0);
        }
        Command::Link { email, remove_second_factor } => {
            print_link(desk, &email, remove_second_factor).await?
        }
        Command::Token { name, scopes, days } => {
            let mut db = desk.store.write().await?;
            let token =
                access::create_token(&mut db, &name, &scopes.into_iter().collect(), days).await?;
            audit::add(&mut db, ACTOR, "token.create", &name).await?;
            db.commit().await?;
            println!("{token}");
        }
        Command::Import { file, options, preview } => {
            let import = import::run(desk, &file, options, preview);
            import.await.with_context(|| file.display().to_string())?
        }
        Command::Backup { file } => backup::write(desk, &file)
            .await
            .with_context(|| format!("{} cannot be written", file.display()))?,
        Command::Restore { file, with_mesh, if_empty, .. } => {
            let name =
                file.as_ref().map_or("the database".into(), |file| file.display().to_string());
            let restore = backup::restore(desk, file.as_deref(), with_mesh, if_empty);
            restore.await.with_context(|| format!("{name} was not restored"))?;
        }
        Command::Keys(Keys::Rotate) => rotate_keys(desk).await?,
        Command::Copy(options) => copy::run(desk, path, options).await?,
        Command::Replication(Replication::Begin) => {
            replication::settings::store_first(desk).await?
        }
        Command::Replication(Replication::Wait { all }) => {
            replication::status::await_reports(desk, all).await?;
        }
        Command::Replication(Replication::DeleteOriginals) => copy::delete_originals(desk)?,
        Command::Audit(command) => run_audit(desk, command).await?,
        Command::Init(_)
        | Command::Model(_)
        | Command::Openapi
        | Command::Preset { .. }
        | Command::Serve => {}
    }
    Ok(true)
}

async fn run_audit(desk: &Desk, command: Audit) -> Result<()> {
    if matches!(command, Audit::Accept) {
        let mut db = desk.store.write().await?;
        audit::accept(desk, &mut db, ACTOR).await?;
        db.commit().await?;
    }
    audit::chain(desk).await?;
    let period = if let Audit::Export { quarter } = command { quarter } else { Default::default() };
    let audit::Verified { rows, unsigned } =
        audit::verify(desk, period, &mut std::io::stdout()).await?;
    eprintln!("all {rows} rows of the audit log are intact");
    if unsigned > 0 {
        eprintln!("{unsigned} of them are unsigned, as those of 0.3.0 and earlier are");
    }
    Ok(())
}

async fn rotate_keys(desk: &Desk) -> Result<()> {
    let settle = async || {
        eprintln!("waiting {:?} for the instances…", rotation::SETTLING_TIME);
        tokio::time::sleep(rotation::SETTLING_TIME).await;
    };
    for (name, count) in rotation::rotate(desk, settle, progress("values")).await? {
        println!("{name}: its last line is in use, and has sealed {count} values anew");
    }
    println!(
        "now make a backup, and remove the earlier lines; keep those as long as older backups"
    );
    Ok(())
}

async fn print_link(desk: &Desk, email: &str, removes_totp: bool) -> Result<()> {
    let mut db = desk.store.write().await?;
    let user = User::find(&mut db, "email", &email.trim().to_lowercase()).await?;
    let user = user.filter(|user| !user.rights.is_disabled).with_context(|| {
        format!(
            "{email} is no user, or is disabled: add or enable the user in Settings, Users, \
            or with desk token and POST /v1/users"
        )
    })?;
    if removes_totp {
        store_totp(&mut db, &user.id, None).await?;
        audit::add(&mut db, ACTOR, "user.totp_reset", &user.id).await?;
    }
    let link = access::create_link(desk, &mut db, &user.id).await?;
    audit::add(&mut db, ACTOR, "user.link", &user.id).await?;
    db.commit().await?;
    println!("{link}");
    Ok(())
}

/// Prints a count every few seconds.
fn progress(unit: &'static str) -> impl FnMut(usize) + Send {
    let mut last = Instant::now();
    move |count| {
        if last.elapsed() > Duration::from_secs(3) {
            last = Instant::now();
            eprintln!("{count} {unit}…");
        }
    }
}

fn print_findings(findings: &[Finding]) -> bool {
    for Finding { subject, level, message, fix } in findings {
        match level {
            Level::Ok => println!("ok       {subject}: {message}"),
            Level::Warning => println!("warning  {subject}: {message}\n         fix: {fix}"),
            Level::Failure => println!("FAILURE  {subject}: {message}\n         fix: {fix}"),
        }
    }
    findings.iter().all(|finding| finding.level != Level::Failure)
}
