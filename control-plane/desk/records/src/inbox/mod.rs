//! What each user sees of conversations: lists, counts, drafts and notifications.

use desk_platform::App;

pub(crate) fn register(_: &mut App) {}
