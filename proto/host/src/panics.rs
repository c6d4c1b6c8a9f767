//! Makes a panic on any thread end the process: nobody would take over the calls of a process that
//! is only partly dead.
//!
//! Not by `panic = "abort"` in the release profile: test programs need to unwind, and all dependencies would be
//! compiled twice.

/// From now on; `last` runs after the panic was reported, and nothing is dropped.
pub fn abort_after(last: impl Fn() + Send + Sync + 'static) {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        last();
        std::process::abort();
    }));
}
