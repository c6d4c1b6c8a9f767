//! Scenarios that run on both databases.
