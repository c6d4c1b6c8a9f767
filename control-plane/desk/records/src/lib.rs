//! desk's records: contacts, calls, recordings, conversations and cases.
//!
//! They name no feature. Each publishes the types in its module `events`, to which features subscribe.

pub mod calls;
pub mod cases;
pub mod confinement;
pub mod contacts;
pub mod conversations;
pub mod hours;
pub mod ids;
pub mod inbox;
pub mod numbers;
pub mod outbox;
pub mod personal_data;
pub mod recordings;
pub mod search;
pub mod table;
pub mod timeline;
mod users;

use desk_platform::App;
use desk_platform::changes::ForeignRecords;

pub fn register(app: &mut App) {
    // Erasure goes backwards, and recordings are found through the calls that the timeline makes anonymous.
    personal_data::register(app);
    contacts::register(app);
    calls::register(app);
    timeline::register(app);
    recordings::register(app);
    conversations::register(app);
    cases::register(app);
    inbox::register(app);
    outbox::register(app);
    search::register(app);
    app.add(ForeignRecords(|cx, ids| Box::pin(confinement::find_foreign(cx, ids))));
    app.routes(numbers::routes);
    users::register(app);
}
