//! The log, to standard error.
//!
//! Lines leave through a bounded queue and a thread of their own: whoever reads them, or the disk
//! behind them, may be slow, and no call may wait for that. What finds no room is counted.

use std::io::{BufWriter, Write, stderr};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;

/// Up to this many lines may wait, which is about 2 MB.
const LINES_MAX: usize = 8_192;
/// A process that ends at once waits this long for its last line to be taken.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// Libraries that strangers can make log, and whose refusals are counted. tungstenite also traces whole
/// messages, with the tokens in them.
const SILENCED: [&str; 4] = ["bgpkit_parser=off", "dimpl=off", "is::=off", "tungstenite=off"];

static LOST: OnceLock<ErrorCounter> = OnceLock::new();

/// Begins it; `VOXMESH_LOG` chooses, `info` without it. What waits is written when the guard is dropped.
pub fn start() -> WorkerGuard {
    let chosen = mesh_host::log::filter("POP_LOG").and_then(|text| EnvFilter::try_new(text).ok());
    let filter = silence(chosen.unwrap_or_else(|| EnvFilter::new("info")));
    let queue = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(LINES_MAX);
    let (writer, guard) = queue.thread_name("log").finish(BufWriter::new(stderr()));
    LOST.get_or_init(|| writer.error_counter());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        .with_ansi(mesh_host::log::has_colours())
        .init();
    guard
}

fn silence(filter: EnvFilter) -> EnvFilter {
    let directives = SILENCED.iter().map(|text| text.parse().expect("a directive"));
    directives.fold(filter, EnvFilter::add_directive)
}

/// Returns lines that found no room.
pub fn lost() -> u64 {
    LOST.get().map_or(0, |lost| u64::try_from(lost.dropped_lines()).unwrap_or(u64::MAX))
}

/// Ends the process at once: the reason is written past the queue, which would be lost.
pub fn abort(why: &str) -> ! {
    say(why);
    std::process::abort()
}

/// Does the same with an exit code.
pub fn exit(why: &str, code: i32) -> ! {
    say(why);
    std::process::exit(code)
}

/// Nor does it wait for whoever reads it for longer than [`FINAL_FLUSH_TIMEOUT`].
fn say(why: &str) {
    let line = format!("pop-node: {why}\n");
    // A closed standard error changes nothing about the outcome.
    let writer = std::thread::spawn(move || drop(stderr().write_all(line.as_bytes())));
    let begun = Instant::now();
    while !writer.is_finished() && begun.elapsed() < FINAL_FLUSH_TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn websocket_messages_are_not_logged_at_any_level() {
        let log = tracing_subscriber::fmt().with_env_filter(silence(EnvFilter::new("trace")));
        tracing::subscriber::with_default(log.finish(), || {
            assert!(enabled!(target: "pop_shell", Level::TRACE));
            assert!(!enabled!(target: "tungstenite::protocol", Level::TRACE));
        });
    }
}
