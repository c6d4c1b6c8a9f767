//! E-mail conversations. The sender's address decides where a mail is filed, and its authentication what it
//! may cause. Filing reveals nothing, because replies go to that address and not to a forger.

pub(super) mod data;
pub mod delivery;
pub(super) mod filing;
pub mod headers;
mod participants;
pub(crate) mod reply;
pub(super) mod sender;
mod status;

use desk_platform::App;

pub use self::data::{ParticipantErased, Remains, erase_participant};
pub use self::reply::Recipients;
pub(super) use self::reply::prepare_reply;
pub(crate) use self::reply::{MailView, view};

pub(super) fn register(app: &mut App) {
    crate::personal_data::declare(app, data::Participants);
}
