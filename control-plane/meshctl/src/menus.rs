//! `meshctl menus`

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Subcommand;
use mesh_formats::menu::MenuFile;
use meshctl_client::menus::read;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::values::{Pages, Read};
use meshctl_client::write::Write;
use proto::control::{App, Menu};
use serde_json::json;

use crate::apps::store::{self, Settings};

#[derive(Subcommand)]
pub(crate) enum Menus {
    /// Validate and store an IVR menu; calls in progress keep the version they started with
    #[command(after_help = "Example:
  meshctl menus put reception reception.toml --tenant acme")]
    Put {
        #[command(flatten)]
        settings: Box<Settings>,
        /// Menu file, in TOML or JSON
        file: PathBuf,
    },
    /// Validate a menu file offline
    Check {
        /// Menu file, in TOML or JSON
        file: PathBuf,
    },
    /// Print a menu in the format that `menus put` accepts
    Get {
        /// Menu name
        name: String,
    },
    /// List menus
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete a menu that no number or route uses
    Delete {
        /// Menu name
        name: String,
        #[command(flatten)]
        write: Write,
    },
}

pub(crate) async fn run(command: Menus, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Menus::Put { settings, file } => {
            let menu = Some(read(&file)?);
            let app = App { menu, url: String::new(), ..settings.amend(mesh).await? };
            settings.store(app, mesh, printer).await
        }
        Menus::Check { file } => check(&file, printer),
        Menus::Get { name } => {
            let file = MenuFile::from(fetch(&name, mesh).await?);
            printer.done(&file, toml::to_string(&file)?.trim_end())
        }
        Menus::List { pages, read } => {
            store::list(|app| app.menu.is_some(), pages, read, mesh, printer).await
        }
        Menus::Delete { name, write } => {
            fetch(&name, mesh).await?;
            store::delete(&name, &write, mesh, printer).await
        }
    }
}

pub(crate) fn check(file: &Path, printer: &Printer) -> Result<()> {
    let Menu { steps, languages, .. } = read(file)?;
    let sentence =
        format!("{} is valid: {} steps in {}", file.display(), steps.len(), languages.join(", "));
    printer.done(&json!({ "steps": steps.len(), "languages": languages }), &sentence)
}

async fn fetch(name: &str, mesh: &Mesh) -> Result<Menu> {
    let app = meshctl_client::apps::fetch(name, false, mesh).await?.app.unwrap_or_default();
    app.menu.with_context(|| format!("app {name} is not a menu: see `meshctl apps get {name}`"))
}
