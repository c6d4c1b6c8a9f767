//! Whose mail it is, and what it may cause.
