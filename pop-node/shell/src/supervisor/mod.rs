//! `pop-node` runs a POP as its child, the worker, so that somebody is left to report the POP's death.
//!
//! Once the supervisor has reaped a worker that failed, it resigns the worker's epoch, and the control plane
//! fences it without a timeout. A broken connection would be no such proof, because firewalls reset them.
//!
//! To its own parent, the supervisor behaves as the POP: it passes signals down and systemd's notifications up,
//! and ends as the worker ended. The worker is killed when the supervisor dies. Restarting is left to systemd or
//! the container runtime.

mod worker;

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, getpid, kill_process, setrlimit};
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
pub use worker::SupervisorLink;

use crate::config::Config;
use crate::control::Resigner;

/// The variable that marks a worker, with the supervisor's process ID. Its standard input is a datagram socket.
const SUPERVISOR_PID: &str = "VOXMESH_SUPERVISOR_PID";
/// A worker's message is a notification for systemd, or its registration with at most 16 addresses.
const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// A killed worker ends within this, unless it hangs in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// The status of a process that exited with code 1.
const FAILED: i32 = 1 << 8;

/// Runs this process's own command line as a worker, and returns how that ended.
pub fn run(config: Config) -> io::Result<ExitStatus> {
    // The kernel kills the worker when the thread that started it ends, so that is this thread.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let status = runtime.block_on(supervise(config));
    // A name server that is silent must not hold the next process up.
    runtime.shutdown_background();
    status
}

/// Ends this process by the signal that ended the worker, or returns the code to exit with.
pub fn exit_like(status: ExitStatus) -> ExitCode {
    let Some(number) = status.signal() else {
        return status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1).into();
    };
    // A core dump of this process could replace the worker's.
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    if let Some(signal) = Signal::from_named_raw(number) {
        let _ = kill_process(getpid(), signal);
    }
    // The signal has a handler here, or this is the first process of a container. Shells report it so.
    u8::try_from(128 + number).unwrap_or(1).into()
}

async fn supervise(config: Config) -> io::Result<ExitStatus> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let (mut worker, socket) = start_worker()?;
    // The worker has inherited them. The thread of the log must not.
    crate::media::kernel::capabilities::give_up()?;
    let _log = crate::log::start();
    let mut resigner = Resigner::new(config);
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    let mut is_stopping = false;
    let (status, is_killed) = loop {
        tokio::select! {
            biased;
            // Before the exit, so that the epoch is the worker's last.
            Ok(length) = socket.recv(&mut buffer) => {
                match serde_json::from_slice(buffer.get(..length).unwrap_or_default()) {
                    Ok(registration) => resigner.follow(registration),
                    Err(_) => mesh_host::notify::send_alive(),
                }
                continue;
            }
            status = worker.wait() => break (status?, false),
            _ = hangup.recv() => {
                let pid = worker.id().and_then(|id| Pid::from_raw(id.cast_signed()));
                let _gone = pid.map(|pid| kill_process(pid, Signal::HUP));
                continue;
            }
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        if !std::mem::replace(&mut is_stopping, true) {
            // Not a signal: Ctrl-C and `pkill` reach both processes, and the worker would count two.
            let _gone = socket.send(b"stop").await;
            continue;
        }
        tracing::warn!("second signal received: exiting immediately");
        worker.start_kill()?;
        match tokio::time::timeout(KILL_TIMEOUT, worker.wait()).await {
            Ok(status) => break (status?, true),
            Err(_) => return Ok(ExitStatus::from_raw(FAILED)),
        }
    };
    // After an orderly stop the calls have moved, and a restart should not look like a failure.
    if !status.success() {
        resigner.resign().await;
    }
    if !is_killed && status.signal().is_some() {
        tracing::error!(%status, "the POP's worker process was killed or crashed");
    }
    Ok(if is_killed { ExitStatus::from_raw(FAILED) } else { status })
}

fn start_worker() -> io::Result<(Child, UnixDatagram)> {
    let (ours, theirs) = std::os::unix::net::UnixDatagram::pair()?;
    ours.set_nonblocking(true)?;
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let worker = Command::new(std::env::current_exe().unwrap_or_else(|_| name.clone().into()))
        .arg0(name)
        .args(arguments)
        .env(SUPERVISOR_PID, std::process::id().to_string())
        .env_remove(mesh_host::notify::SOCKET)
        .stdin(OwnedFd::from(theirs))
        .spawn()?;
    Ok((worker, UnixDatagram::from_std(ours)?))
}
