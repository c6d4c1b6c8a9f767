//! The web chat outside opening hours.
