//! The console in a real browser.

pub(crate) mod pages;
mod panel;
