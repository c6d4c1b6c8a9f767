//! The figures of conversations.
