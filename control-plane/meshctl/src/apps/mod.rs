//! `meshctl apps`

pub(crate) mod store;
mod tokens;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, or_dash};
use meshctl_client::values::{Pages, Read};
use meshctl_client::write::Write;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Apps {
    /// Create or update an app; omitted settings are kept, and "" clears one
    #[command(after_help = "Example:
  meshctl apps put support --url https://voice.example.com/answer --tenant acme")]
    Put(Box<AppArgs>),
    /// Change the named settings of an existing app; "" clears one
    Set(Box<AppArgs>),
    /// Print an app's settings, without its secrets
    Get {
        /// App name
        name: String,
    },
    /// List apps, including menus
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete an app that no number or route uses, and its tokens
    Delete {
        /// App name
        name: String,
        #[command(flatten)]
        write: Write,
    },
    /// Print the webhook signing secret, or rotate it in two steps
    Secret(Secret),
    /// Manage tokens for the calls API
    #[command(subcommand, alias = "token")]
    Tokens(tokens::Tokens),
    /// List app nodes and their state
    Nodes(Read),
}

#[derive(Args)]
pub(crate) struct AppArgs {
    /// Webhook that returns the instructions (TwiML) for each call
    #[arg(long)]
    url: Option<String>,
    #[command(flatten)]
    settings: store::Settings,
}

#[derive(Args)]
pub(crate) struct Secret {
    /// App name
    name: String,
    /// Create and print the next secret; the current one keeps signing
    #[arg(long, conflicts_with = "switch")]
    next: bool,
    /// Start signing with the next secret and discard the current one
    #[arg(long)]
    switch: bool,
    /// Print the secret that signs the requests to --events-url instead
    #[arg(long)]
    events: bool,
    #[command(flatten)]
    write: Write,
}

pub(crate) async fn run(command: Apps, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Apps::Put(args) => put(*args, mesh, printer).await,
        Apps::Set(args) => {
            meshctl_client::apps::fetch(&args.settings.name, false, mesh).await?;
            put(*args, mesh, printer).await
        }
        Apps::Get { name } => {
            let document = store::document(
                &meshctl_client::apps::fetch(&name, false, mesh).await?.app.unwrap_or_default(),
            );
            let rows = document.as_object().into_iter().flatten().map(|(key, value)| {
                vec![key.clone(), value.as_str().map_or_else(|| value.to_string(), or_dash)]
            });
            printer.list(&document, &["SETTING", "VALUE"], &rows.collect::<Vec<_>>())
        }
        Apps::List { pages, read } => store::list(|_| true, pages, read, mesh, printer).await,
        Apps::Delete { name, write } => store::delete(&name, &write, mesh, printer).await,
        Apps::Secret(args) => print_secret(&args, mesh, printer).await,
        Apps::Tokens(command) => tokens::run(command, mesh, printer).await,
        Apps::Nodes(read) => crate::pops::list_app_nodes(read, mesh, printer).await,
    }
}

async fn put(args: AppArgs, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut app = args.settings.amend(mesh).await?;
    if let Some(url) = args.url {
        app.url = url;
        app.menu = None;
    }
    args.settings.store(app, mesh, printer).await
}

async fn print_secret(args: &Secret, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut app =
        meshctl_client::apps::fetch(&args.name, true, mesh).await?.app.unwrap_or_default();
    let stored = app.secrets.len();
    if args.switch {
        ensure!(stored > 1, "app {} has no next secret: create one with --next", args.name);
        app.secrets.remove(0);
    } else if args.next && stored == 1 {
        app.secrets.push(meshctl_client::tokens::make_secret()?);
    }
    let secret = app.secrets.get(usize::from(args.next)).cloned().unwrap_or_default();
    let secret = if args.events { control_core::secrets::event_secret(&secret) } else { secret };
    if app.secrets.len() != stored {
        meshctl_client::apps::put(app, &args.write, mesh).await?;
    }
    printer.done(&json!({ "secret": secret }), &secret)
}
