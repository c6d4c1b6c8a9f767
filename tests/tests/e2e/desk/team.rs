//! Agents who share an inbox.
