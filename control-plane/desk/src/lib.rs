//! `desk`: customers, conversations, cases, reports and the agents' web app, for one tenant in one residency domain.
//!
//! No call waits for it. It learns of calls from the mesh's events, and every effect on another system is a
//! job that is committed together with its cause. Live routing stays in the mesh.
//!
//! This crate has the commands, the HTTP server and the scenarios. The layers are in the crates that [`app`] lists.

mod cli;
mod server;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use desk_platform::config::Config;
use desk_platform::{App, Desk, maintenance};

pub use self::cli::main;

async fn open(config: Config) -> anyhow::Result<Arc<Desk>> {
    let desk = Desk::open(config, app()).await?;
    maintenance::begin_signed_audit(&desk).await?;
    desk_platform::engines::stored::load(&desk).await?;
    Ok(desk)
}

fn app() -> App {
    let mut app = App::default();
    desk_platform::register(&mut app);
    desk_records::register(&mut app);
    desk_channels::register(&mut app);
    desk_automation::register(&mut app);
    desk_voice::register(&mut app);
    desk_operations::register(&mut app);
    server::register_messages(&mut app);
    app
}
