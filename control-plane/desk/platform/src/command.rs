//! Runs the programs that `desk.toml` names.

use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::config::Config;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a program without a shell, in the directory of the configuration.
pub(crate) async fn run(config: &Config, words: &[String], input: &[u8]) -> Result<Output> {
    let (program, arguments) = words.split_first().context("the command is empty")?;
    let mut command = Command::new(program);
    command.args(arguments).current_dir(&config.dir).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // Otherwise whoever can edit the configuration would become root at root's next command.
    if let Some((user, group)) = config.owner.filter(|_| rustix::process::geteuid().is_root()) {
        command.uid(user).gid(group);
    }
    let mut child = command.spawn().with_context(|| format!("{program} cannot be started"))?;
    let mut stdin = child.stdin.take().context("it has no input")?;
    // A program may decide before it has read everything.
    let write = async move { drop(stdin.write_all(input).await) };
    let finish = async { tokio::join!(write, child.wait_with_output()).1 };
    let output = tokio::time::timeout(TIMEOUT, finish).await;
    Ok(output.with_context(|| format!("{program} has not ended within {TIMEOUT:?}"))??)
}

/// Returns the exit status and the start of the error output.
pub(crate) fn describe_failure(output: &Output) -> String {
    let text = crate::words::excerpt(&String::from_utf8_lossy(&output.stderr), 300);
    format!("the command ended with {} {text}", output.status).trim_end().to_owned()
}
