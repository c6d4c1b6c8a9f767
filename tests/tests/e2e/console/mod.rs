//! The console in a real browser.

mod panel;
