//! Tells systemd that a node has started, and that its loop still turns (`Type=notify`, `WatchdogSec`).
//!
//! The crate sd-notify is not used because it sends on a blocking socket, and the loop carries calls.

use std::cell::Cell;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

/// A child must not inherit this variable.
pub const SOCKET: &str = "NOTIFY_SOCKET";
const PAUSE: Duration = Duration::from_secs(1);

thread_local!(static LAST_NOTIFIED: Cell<Option<Instant>> = const { Cell::new(None) });

/// May be called at every turn of a loop. Without systemd it does nothing.
pub fn report_alive() {
    if LAST_NOTIFIED.get().is_some_and(|notified| notified.elapsed() < PAUSE) {
        return;
    }
    LAST_NOTIFIED.set(Some(Instant::now()));
    if let Ok(Err(error)) = std::env::var(SOCKET).as_deref().map(send) {
        tracing::warn!(%error, "cannot notify systemd that this node is ready");
    }
}

fn send(path: &str) -> io::Result<usize> {
    let to = match path.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to_addr(b"READY=1\nWATCHDOG=1", &to)
}
