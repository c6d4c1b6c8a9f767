//! `desk copy`.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use desk_operations::copy;
use desk_platform::Desk;
use desk_platform::files::is_on_each_host;
use desk_platform::store::{Folder, Store, is_postgres};

use super::{owner, progress};

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
#[command(after_help = "Example:
  desk copy --to postgres://desk@db1.example.com/desk --files s3://acme-desk/eu")]
pub(super) struct Options {
    /// An empty PostgreSQL database; of several URLs, separated by commas, the writable one is used
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Directory or s3://BUCKET/PREFIX for the files
    #[arg(long, value_name = "PLACE")]
    files: Option<String>,
    /// Put the files into that database too, as `meshctl desk replicate` does
    #[arg(long, requires = "to", conflicts_with = "files", hide = true)]
    with_files: bool,
}

/// Deletes what `--with-files` has copied, which no erasure would reach.
pub(super) fn delete_originals(desk: &Desk) -> Result<()> {
    ensure!(desk.config.replication.is_some(), "desk.toml has no [replication]");
    let folders = desk.app.all::<Folder>().iter();
    let folders = folders.filter(|it| desk.files.is_in_database() && !is_on_each_host(it.name));
    let folders = folders.map(|folder| Path::new(&desk.config.files).join(folder.name));
    for dir in folders.filter(|dir| dir.exists()) {
        std::fs::remove_dir_all(&dir).with_context(|| format!("{} stays", dir.display()))?;
    }
    for database in desk.config.database.iter().filter(|url| !is_postgres(url)) {
        let files = ["-wal", "-shm", ""].map(|end| format!("{database}{end}"));
        for file in files.iter().filter(|file| Path::new(file).exists()) {
            std::fs::remove_file(file).with_context(|| format!("{file} stays"))?;
        }
    }
    Ok(())
}

/// A password may have a comma too.
fn split_urls(list: &str) -> Vec<String> {
    list.replace(",postgres", "\npostgres").lines().map(str::to_owned).collect()
}

pub(super) async fn run(desk: &Desk, config: &Path, options: Options) -> Result<()> {
    let Options { to, files, with_files } = options;
    let urls = to.as_deref().map(split_urls);
    let are_valid =
        |urls: &Vec<String>| !urls.is_empty() && urls.iter().all(|url| is_postgres(url));
    ensure!(urls.iter().all(are_valid), "--to must be like postgres://USER@HOST/DATABASE");
    if TcpStream::connect_timeout(&desk.config.listen, Duration::from_secs(1)).is_ok() {
        eprintln!(
            "warning: desk seems to be running; stop it and copy again, or what it stores now is lost"
        );
    }
    let place = match files {
        Some(place) if !place.contains("://") => {
            Some(std::path::absolute(place)?.display().to_string())
        }
        place => place,
    };
    let target = match &place {
        Some(place) => Some(copy::open_files(desk, place).await?),
        None => None,
    };
    let mut keys = Vec::new();
    // The database is first, because it shows whether desk has run on an earlier copy.
    if let Some(urls) = urls {
        let store = Arc::new(Store::open(&urls).await?);
        let rows = copy::database(desk, &store, &mut progress("rows")).await?;
        println!("copied {rows} rows, and verified them");
        if with_files {
            let target = desk.files.in_database(store);
            let count = copy::files(desk, &target, &mut progress("files")).await?;
            println!("copied {count} files to the database, and verified them");
        }
        keys.push("database");
    }
    if let Some((target, place)) = target.zip(place) {
        let count = copy::files(desk, &target, &mut progress("files")).await?;
        if !place.contains("://") {
            owner::give_tree(config, place.into())?;
        }
        println!("copied {count} files to {target}, and verified them");
        keys.push("files");
    }
    println!(
        "the originals are unchanged; now set {} in desk.toml, and start desk",
        keys.join(" and ")
    );
    Ok(())
}
