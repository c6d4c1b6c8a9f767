//! Makes a panic on any thread end the process: nobody would take over the calls of a process that
//! is only partly dead.
//!
//! Not by `panic = "abort"` in the release profile: test programs need to unwind, and all dependencies would be
//! compiled twice.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, and returns the message of its panic instead of ending the process. The caller must not use
/// again what `work` was changing.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    let before = IS_CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(before);
    result.map_err(|panic| match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or_default().to_owned(),
    })
}

/// From now on; `last` runs after the panic was reported, and nothing is dropped.
pub fn abort_after(last: impl Fn() + Send + Sync + 'static) {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if IS_CONTAINED.get() {
            return;
        }
        report(panic);
        last();
        std::process::abort();
    }));
}
