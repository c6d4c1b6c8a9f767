//! What each user sees of conversations: lists, counts, drafts and notifications.
//!
//! Pages follow these signals: `inbox` (`USER.CONVERSATION`) for a user's own conversations, `notification`
//! (`USER`), `views` for conversations without an owner, and `activity`.

pub mod activity;
mod counts;
mod data;
mod drafts;
mod filter;
mod help;
mod list;
mod notifications;
pub mod reminders;
mod saved_views;
mod unread;

use desk_platform::changes::{Audience, Signal};
use desk_platform::health::Level;
use desk_platform::http::Api;
use desk_platform::roles::Scope::{Contacts, Conversations, Notes};
use desk_platform::store::{Lifetime, Restore, Treatment};
use desk_platform::{App, now};

pub use self::filter::{Filter, Filtered};
pub use self::notifications::notify_of_review;
use crate::conversations::references::Users;
use crate::personal_data;

pub(crate) fn register(app: &mut App) {
    app.routes(routes);
    app.routes(saved_views::routes);
    app.tables(Treatment::Impersonal, &[("saved_view", Restore::Backup, Lifetime::UntilDeleted)]);
    app.add(Signal { kind: "inbox", audience: Audience::User });
    app.add(Signal { kind: "notification", audience: Audience::User });
    app.add(Signal { kind: "views", audience: Audience::Everybody });
    let audience = Audience::Readers(|cx, ids| Box::pin(filter::find_readable(cx, ids)));
    app.add(Signal { kind: "activity", audience });
    app.add(Users(|db, reference| Box::pin(saved_views::find_users(db, reference))));
    app.on(saved_views::remove_label);
    app.on(drafts::clear_sent);
    app.on(drafts::remove_recipient);
    app.on(unread::mark_answered);
    app.on(reminders::cancel_restored);
    app.on(notifications::handle_mentions);
    app.on(notifications::remove_mentions);
    app.on(notifications::handle_new_owner);
    app.on(notifications::handle_snooze_end);
    app.on(notifications::handle_overdue);
    app.on(notifications::handle_failure);
    app.task(|desk| Box::pin(counts::warm_up(desk)));
    app.periodic("notifications", reminders::INTERVAL, |desk| {
        Box::pin(reminders::handle_due(desk, now()))
    });
    let fix = "choose a mailbox for notifications in Settings, General";
    app.check("notifications", Level::Warning, fix, |desk| Box::pin(reminders::check(desk)));
    personal_data::declare(app, data::Inbox);
}

fn routes(api: &mut Api) {
    api.route("GET /v1/inbox", Contacts, "List the conversations of a view", list::list);
    api.route("GET /v1/inbox/counts", Contacts, "Count the views' conversations", counts::read);
    api.route(
        "PUT /v1/conversations/{id}/read",
        Contacts,
        "Mark a conversation's messages and notifications as read by this user",
        unread::mark,
    );
    api.route(
        "GET /v1/conversations/{id}/draft",
        Conversations,
        "Read this user's unsent reply and note",
        drafts::read,
    );
    api.route(
        "PUT /v1/conversations/{id}/draft",
        Conversations,
        "Replace this user's unsent reply and note",
        drafts::replace,
    );
    api.route(
        "POST /v1/conversations/{id}/activity",
        Conversations,
        "Tell colleagues that this user views a conversation or types in it",
        activity::post,
    );
    api.route("POST /v1/calls/{id}/help", Notes, "Ask a supervisor to join a call", help::request);
    api.route(
        "GET /v1/notifications",
        Contacts,
        "List this user's newest notifications",
        notifications::list,
    );
    api.route(
        "POST /v1/notifications/read",
        Contacts,
        "Mark notifications as read",
        notifications::mark_read,
    );
    api.route(
        "GET /v1/notifications/settings",
        Contacts,
        "Read whether this user gets e-mails about notifications",
        reminders::read_settings,
    );
    api.route(
        "PUT /v1/notifications/settings",
        Contacts,
        "Turn this user's e-mails about notifications on or off",
        reminders::replace_settings,
    );
}
