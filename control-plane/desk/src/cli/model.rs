//! `desk model`.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use desk_platform::config::Config;
use desk_platform::engines::download::{Cause, DEFAULT_DIR, DEFAULT_HUB, DEFAULT_MODEL, Model};
use toml_edit::{DocumentMut, Item, Table};
use url::Url;

const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const MEGABYTE: u64 = 1_000_000;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Download the multilingual model (480 MB), and add it to desk.toml; then restart desk
    #[command(after_help = "It continues an interrupted download, and follows HTTPS_PROXY.")]
    Fetch(Options),
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Folder for the model [default: engines.embeddings.path, or `model` beside desk.toml]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Hugging Face, or a mirror of it
    #[arg(long, value_name = "URL", default_value = DEFAULT_HUB)]
    pub(crate) hub: Url,
}

pub(super) async fn run(config: &Path, Command::Fetch(options): &Command) -> Result<()> {
    println!("{}", fetch(&DEFAULT_MODEL, config, options).await?);
    Ok(())
}

/// Returns what the operator has to do next.
pub(crate) async fn fetch(model: &Model<'_>, path: &Path, options: &Options) -> Result<String> {
    // A machine without desk may download the model for one without internet access.
    let config =
        (path.exists() || options.dir.is_none()).then(|| Config::load(path)).transpose()?;
    let engine = config.as_ref().and_then(|config| config.engines.embeddings.as_ref());
    let configured = engine.and_then(|engine| engine.path.as_ref());
    let home = config.as_ref().map(|config| config.dir.clone()).unwrap_or_default();
    let dir = options.dir.as_ref().or(configured).cloned().unwrap_or(home.join(DEFAULT_DIR));
    let dir = std::path::absolute(dir)?;

    let total = model.bytes() / MEGABYTE;
    eprintln!("fetching {} ({total} MB) into {}", model.repository, dir.display());
    let mut last = Instant::now();
    let mut progress = |bytes: u64| {
        if last.elapsed() > Duration::from_secs(3) {
            last = Instant::now();
            eprintln!("{} of {total} MB…", bytes / MEGABYTE);
        }
    };
    let client = mesh_storage::http::client(STALL_TIMEOUT);
    let outcome = model.download(&client, &options.hub, &dir, &mut progress).await;
    outcome.map_err(|error| anyhow!("{error:#}: {}", fix(Cause::of(&error))))?;

    // A relative path stays right when a backup is restored elsewhere.
    let value = dir.strip_prefix(&home).unwrap_or(&dir).display().to_string();
    let table = format!("\n\n[engines.embeddings]\npath = {}", toml::Value::from(value.as_str()));
    let restart = "restart desk, as with `systemctl restart voxmesh-desk`";
    let next = match engine {
        _ if configured == Some(&dir) => format!("desk.toml already names it, so {restart}"),
        Some(_) => format!("to use it, replace this table in desk.toml, and restart desk:{table}"),
        None if config.is_none() => {
            format!("add its folder to desk.toml, and restart desk:{table}")
        }
        None => match add_to_config(path, &value) {
            Ok(()) => format!("added it to {}; now {restart}", path.display()),
            Err(error) => {
                format!(
                    "desk.toml cannot be changed ({error}), so add this and restart desk:{table}"
                )
            }
        },
    };
    Ok(format!("the model is complete, and its hashes are right\n{next}"))
}

const fn fix(cause: Cause) -> &'static str {
    match cause {
        Cause::Network => "try again later, set HTTPS_PROXY, or give --hub",
        Cause::Interrupted => "run the command again to continue",
        Cause::Hash => "run the command again, or check --hub",
        Cause::Foreign => "delete it, or give another --dir",
        Cause::Disk => "make room, or give another --dir",
    }
}

fn add_to_config(path: &Path, dir: &str) -> Result<()> {
    let path = path.canonicalize()?;
    let mut document: DocumentMut = mesh_host::text::read(&path)?.parse()?;
    let engines = document.entry("engines").or_insert_with(|| {
        let mut table = Table::new();
        table.set_implicit(true);
        Item::Table(table)
    });
    let engines = engines.as_table_like_mut().context("engines is not a table")?;
    engines.insert("embeddings", Item::Table(Table::from_iter([("path", dir)])));
    let old = path.metadata()?;
    mesh_host::files::write(&path, document.to_string().as_bytes(), old.mode() & 0o777)?;
    if rustix::process::geteuid().is_root() {
        lchown(&path, Some(old.uid()), Some(old.gid()))?;
        std::fs::set_permissions(&path, old.permissions())?;
    }
    Ok(())
}
