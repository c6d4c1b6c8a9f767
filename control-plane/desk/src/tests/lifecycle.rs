//! The status and the owner of conversations.
