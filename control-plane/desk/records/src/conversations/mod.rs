//! Conversations on text channels. A sender has one open conversation on each channel and e-mail thread.
//!
//! From the bottom: `message`, `channel`, `model`, `view`, `lifecycle`, and then the modules that use its
//! transitions, up to `inbound`, `voice` and `api`. None imports one above it.

mod api;
pub mod change;
pub mod channel;
mod data;
pub mod inbound;
pub mod lifecycle;
pub mod mail;
pub mod message;
mod model;
pub mod public_page;
pub mod routing;
pub mod view;
pub mod voice;

use std::time::Duration;

use desk_platform::health::Level;
use desk_platform::journal::Replayed;
use desk_platform::maintenance::ServerStarting;
use desk_platform::store::{Lifetime, Restore, Treatment};
use desk_platform::{App, now};

pub use self::api::messages::find as find_message;
use self::events::{ConversationClosed, ConversationCreated, MessageReceived};
use self::lifecycle::{outbound, presence, rating};
use self::message::attachments;
use self::model::timing;
pub use self::model::{
    BotOutcome, CloseReason, Conversation, Details, Priority, Row, Sentiment, State, Status,
    events, labels, references, thread_hash, upgrade,
};
use self::routing::deadlines;
use crate::personal_data;

/// The author of what the bot, flows and greetings send.
pub const BOT: &str = "bot";
/// The author of what routing and deadlines do.
pub const ROUTER: &str = "router";
/// What the author of a rule's changes begins with. The rule's name follows.
pub const RULE: &str = "rule:";
/// The author of what a colleague has sent from the provider's own app.
const EXTERNAL: &str = "external";

const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    mail::register(app);
    channel::register(app);
    app.on(voice::call_back::record);
    app.job::<outbound::SendMessage>();
    app.job::<outbound::ApplyReceipt>();
    app.job::<inbound::files::FetchAttachment>();
    app.job::<inbound::sender_name::FetchName>();
    app.webhook::<ConversationCreated>("conversation.created");
    app.webhook::<ConversationClosed>("conversation.closed");
    app.webhook::<MessageReceived>("message.received");
    app.task(|desk| Box::pin(desk_platform::mesh::submission::run::<routing::Conversations>(desk)));
    app.task(|desk| Box::pin(presence::run(desk)));
    app.deadlines(|desk, now| Box::pin(deadlines::handle_all(desk, now)));
    app.periodic("snoozes", deadlines::SNOOZE_INTERVAL, |desk| {
        Box::pin(deadlines::end_snoozes(desk, now()))
    });
    app.backfill("conversation upgrade", upgrade::INTERVAL, |desk| {
        Box::pin(upgrade::sync_all(desk))
    });
    app.periodic("timings", SWEEP_INTERVAL, |desk| Box::pin(timing::delete_orphans(desk)));
    app.periodic("attachments", SWEEP_INTERVAL, |desk| Box::pin(attachments::sweep(desk, now())));
    app.periodic("undo records", SWEEP_INTERVAL, |desk| {
        Box::pin(change::undo::delete_expired(desk))
    });
    app.on::<Replayed>(inbound::revision::repeat_deletions);
    app.on::<ServerStarting>(inbound::revision::repeat_deletions);
    app.personal_folder(attachments::FOLDER, "SELECT id FROM attachment WHERE id = $1");
    personal_data::declare(app, data::Conversations);
    labels::register(app);
    rating::register(app);
    personal_data::declare(app, data::Marks);
    // A STOP holds after an erasure, and so do the figures.
    app.tables(
        Treatment::Retained,
        &[
            ("suppression", Restore::Journal, Lifetime::UntilDeleted),
            ("timing", Restore::Backup, Lifetime::Forever),
        ],
    );
    let fix = "let desk serve: it adds them in the background";
    app.check("conversation upgrade", Level::Warning, fix, |desk| Box::pin(upgrade::check(desk)));
    let fix = "staff the queue with agents who have capacity for the channel, or create it";
    app.check("conversations", Level::Warning, fix, |desk| Box::pin(routing::check(desk)));
}
