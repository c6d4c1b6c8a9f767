//! The page Live.
