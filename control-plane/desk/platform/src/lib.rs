//! desk's lowest layer: the database, keys, configuration, HTTP, access, jobs, documents and events.
//!
//! It knows no customer, call or conversation. Higher layers add to it through [`App`].

pub mod access;
pub mod accounts;
mod app;
pub mod audit;
mod bulk;
pub mod changes;
mod command;
pub mod config;
pub mod documents;
pub mod engines;
pub mod error;
pub mod events;
pub mod files;
pub mod forms;
pub mod health;
mod host_reports;
pub mod http;
pub mod ids;
mod instance;
pub mod jobs;
pub mod journal;
pub mod keys;
pub mod language;
pub mod maintenance;
pub mod markdown;
pub mod mesh;
pub mod names;
pub mod packs;
pub mod phrases;
pub mod quota;
pub mod redaction;
pub mod replication;
pub mod revisions;
pub mod roles;
pub mod rotation;
pub mod security;
pub mod settings;
pub mod store;
pub mod telemetry;
pub mod template;
mod time;
pub mod user_language;
pub mod virus_scan;
pub mod webhooks;
pub mod words;

pub use self::app::App;
pub use self::instance::Desk;
use self::store::{Lifetime, Restore, Treatment};
pub use self::time::{
    DAY, HOUR, MINUTE, SECOND, Timestamp, advance_clock, millis, new_id, now, rfc3339,
    simulate_clock,
};

/// The path under which rustfmt understands [`features!`].
pub mod cfg_if {
    pub use crate::features;
}

pub fn register(app: &mut App) {
    health::register(app);
    jobs::register(app);
    maintenance::register(app);
    journal::register(app);
    rotation::register(app);
    replication::register(app);
    accounts::register(app);
    settings::register(app);
    app.settings::<security::Security>();
    packs::register(app);
    webhooks::register(app);
    mesh::register(app);
    app.routes(changes::routes);
    app.routes(documents::routes);
    forms::register(app);
    revisions::register(app);
    names::register(app);
    engines::register(app);
    app.checks(virus_scan::checks);
    app.folder(Treatment::Retained, (audit::COPY_FOLDER, Restore::Excluded, Lifetime::Capped));
    app.tables(
        Treatment::Impersonal,
        &[
            ("document", Restore::Journal, Lifetime::UntilDeleted),
            ("meta", Restore::Journal, Lifetime::UntilDeleted),
        ],
    );
    app.tables(
        Treatment::Retained,
        &[
            ("audit", Restore::Adjusted, Lifetime::Forever),
            // These two have the files, to which the rules of their folders apply.
            ("file", Restore::Excluded, Lifetime::UntilDeleted),
            ("file_piece", Restore::Excluded, Lifetime::UntilDeleted),
            ("idempotency", Restore::Backup, Lifetime::Expires),
            ("quota", Restore::Backup, Lifetime::Expires),
        ],
    );
}
