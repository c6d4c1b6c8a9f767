//! A POP with `[apps]` starts `pop-node app` as its child, and again whenever that ends.
//!
//! The child's standard input is a pipe that only the POP holds open. So the child stops when the POP is
//! gone, however it went.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::backoff::Backoff;
use crate::telemetry;

/// A child that ran for this long is started again at once.
const STABLE_UPTIME: Duration = Duration::from_secs(10);
/// A child gets this long to store its recordings and events.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);

pub struct Supervisor {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Supervisor {
    /// Starts the child with the POP's own file.
    pub fn start(file: &Path) -> io::Result<Self> {
        // Resolve the path now: it is not available once an upgrade has replaced the file.
        let program = std::env::current_exe()?;
        let (stop, stopped) = oneshot::channel();
        Ok(Self { stop, task: tokio::spawn(supervise(program, file.to_owned(), stopped)) })
    }

    /// Stops the child and waits for it.
    pub async fn shutdown(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

async fn supervise(program: PathBuf, file: PathBuf, mut stopped: oneshot::Receiver<()>) {
    let mut command = Command::new(program);
    command
        .args(["app", "--supervised", "--config"])
        .arg(file)
        .env_remove(mesh_host::notify::SOCKET);
    // In its own process group it does not receive Ctrl-C, and serves calls while the POP drains.
    command.stdin(Stdio::piped()).process_group(0).kill_on_drop(true);
    let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(5), 1);
    for restarts in 0.. {
        telemetry::APP_RESTARTS.total(restarts);
        let started = Instant::now();
        let ended = match command.spawn() {
            Ok(mut child) => {
                let pipe = child.stdin.take();
                tokio::select! {
                    ended = child.wait() => ended,
                    _ = &mut stopped => {
                        drop(pipe);
                        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, child.wait()).await;
                        return;
                    }
                }
            }
            Err(error) => Err(error),
        };
        let why = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
        tracing::error!(why, "the child process for programs exited: restarting it");
        if started.elapsed() > STABLE_UPTIME {
            backoff.reset();
        }
        if tokio::time::timeout(backoff.delay(), &mut stopped).await.is_ok() {
            return;
        }
    }
}

/// In the child: raises SIGTERM when the POP is gone.
pub fn follow_parent() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ =
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM);
    });
}
