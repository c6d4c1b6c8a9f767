//! Views, unread counts, drafts and notifications.
