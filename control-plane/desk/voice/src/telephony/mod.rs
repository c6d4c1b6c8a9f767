//! Queues, calendars, menus, screening and numbers. The control plane has the only copy, and validates it.

mod announcements;
mod api;
mod content;
mod control;
mod drafts;
mod emergency;
mod history;
mod members;
mod numbers;
mod preview;
mod recording;
mod references;
mod schemas;
mod snapshot;
mod write;

use anyhow::Result;
use desk_platform::mesh::control::Client;
use desk_platform::revisions::Supervised;
use desk_platform::{App, Desk, MINUTE};

use self::snapshot::Snapshot;

pub(crate) fn register(app: &mut App) {
    app.routes(api::routes);
    app.routes(preview::routes);
    app.routes(members::routes);
    app.routes(numbers::routes);
    app.routes(drafts::routes);
    app.routes(emergency::routes);
    app.add(Supervised("calendar/"));
    app.periodic("telephony", MINUTE, |desk| Box::pin(follow(desk)));
    schemas::register(app);
    recording::register(app);
}

/// Records outside changes, and deletes old drafts.
async fn follow(desk: &Desk) -> Result<()> {
    if Client::of(desk).is_none() || desk.state::<control::Denial>().is_recent() {
        return Ok(());
    }
    // The pages and `desk check` say why the control plane cannot be asked.
    let Ok(snapshot) = Snapshot::fetch(desk).await else { return Ok(()) };
    history::observe(desk, &snapshot).await?;
    drafts::delete_expired(desk, &snapshot).await
}
