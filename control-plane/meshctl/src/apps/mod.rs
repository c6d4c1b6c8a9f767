//! `meshctl apps`

pub(crate) mod domains;
mod menu_file;
pub(crate) mod menus;
mod store;
mod tokens;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use serde_json::json;

use crate::cli::{Pages, Read, Write};
use crate::connect::Mesh;
use crate::table::{Printer, or_dash};

#[derive(Subcommand)]
pub(crate) enum Apps {
    /// Create or change one; what is not given stays as it is, and "" removes it
    #[command(after_help = "Example:
  meshctl apps put support --url https://voice.example.com/answer --tenant acme")]
    Put {
        #[command(flatten)]
        settings: Box<store::Settings>,
        /// Asked what to do with each call
        #[arg(long)]
        url: Option<String>,
    },
    /// Show one, but for its secrets
    Get {
        /// Its name
        name: String,
    },
    /// List them, menus too
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete one that no number or route leads to, and its tokens
    Delete {
        /// Its name
        name: String,
        #[command(flatten)]
        write: Write,
    },
    /// Print the secret that signs its requests, or replace it in two steps
    Secret(Secret),
    /// Tokens of the calls API
    #[command(subcommand, alias = "tokens")]
    Token(tokens::Tokens),
    /// List the nodes that run programs and whether they are heard
    Nodes(Read),
}

#[derive(Args)]
pub(crate) struct Secret {
    /// Of which app
    name: String,
    /// Make and print the next secret; the present one goes on signing
    #[arg(long, conflicts_with = "switch")]
    next: bool,
    /// Sign with the next secret from now on, and forget the present one
    #[arg(long)]
    switch: bool,
    #[command(flatten)]
    write: Write,
}

pub(crate) async fn run(command: Apps, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Apps::Put { settings, url } => {
            let mut app = settings.amend(mesh).await?;
            if let Some(url) = url {
                app.url = url;
                app.menu = None;
            }
            settings.store(app, mesh, printer).await
        }
        Apps::Get { name } => {
            let document =
                store::document(&store::fetch(&name, false, mesh).await?.app.unwrap_or_default());
            let rows = document.as_object().into_iter().flatten().map(|(key, value)| {
                vec![key.clone(), value.as_str().map_or_else(|| value.to_string(), or_dash)]
            });
            printer.list(&document, &["SETTING", "VALUE"], &rows.collect::<Vec<_>>())
        }
        Apps::List { pages, read } => store::list(|_| true, pages, read, mesh, printer).await,
        Apps::Delete { name, write } => store::delete(&name, &write, mesh, printer).await,
        Apps::Secret(asked) => print_secret(&asked, mesh, printer).await,
        Apps::Token(command) => tokens::run(command, mesh, printer).await,
        Apps::Nodes(read) => crate::pops::list_app_nodes(read, mesh, printer).await,
    }
}

async fn print_secret(asked: &Secret, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut app = store::fetch(&asked.name, true, mesh).await?.app.unwrap_or_default();
    let stored = app.secrets.len();
    if asked.switch {
        ensure!(stored > 1, "app {} has no next secret: make it with --next", asked.name);
        app.secrets.remove(0);
    } else if asked.next && stored == 1 {
        app.secrets.push(store::make_secret()?);
    }
    let secret = app.secrets.get(usize::from(asked.next)).cloned().unwrap_or_default();
    if app.secrets.len() != stored {
        store::put(app, &asked.write, mesh).await?;
    }
    printer.done(&json!({ "secret": secret }), &secret)
}
