//! The web chat as its visitor sees it.
