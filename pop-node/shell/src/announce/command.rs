//! Moves a floating address with the operator's program: `PROGRAM take|release|check ADDRESS`.
//!
//! Only `check` says where the address is. A change of role kills the run that is under way, with its children, so a
//! program that hangs delays nothing. Failures are retried without end, but ever more slowly: nobody else would.

use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use mesh_host::diagnosis::facts::AnnouncerFacts;
use pop_media::bgp::{Announcement, Prefix};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt;
use tokio::process::{ChildStderr, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::pair::Order;

/// Clouds have been reported to take 20 s.
const RUN_TIMEOUT_MIN: Duration = Duration::from_secs(30);
const FIRST_RETRY: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Between these, checks take at most a twentieth of the time, which spares a cloud's API.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(5);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// A child of the program may keep its standard error open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(100);
const OUTPUT_BYTES_MAX: u64 = 16 << 10;
const MESSAGE_CHARS_MAX: usize = 300;

pub struct AddressCommand {
    program: PathBuf,
    address: String,
    time_limit: Duration,
}

/// Accepts `192.0.2.10` or `192.0.2.10/24`, as `--address` has it.
pub fn address(text: &str) -> Result<String, String> {
    let fix = "write an IP address with an optional prefix length, as 192.0.2.10/24";
    Prefix::parse_lenient(text).map(|_| text.to_owned()).ok_or_else(|| fix.to_owned())
}

/// What is known since the last change of role.
#[derive(Default)]
struct Progress {
    /// The last check agreed with the role, or did so before it failed to run.
    is_done: bool,
    was_done: bool,
    has_address: bool,
    failures: u32,
}

impl AddressCommand {
    /// `address_move` is how long calls wait for the address.
    pub fn new(program: PathBuf, address: String, address_move: Duration) -> Self {
        Self { program, address, time_limit: address_move.max(RUN_TIMEOUT_MIN) }
    }

    pub(super) async fn run(
        self,
        mut orders: watch::Receiver<Order>,
        report: watch::Sender<AnnouncerFacts>,
    ) -> Result<()> {
        loop {
            let wanted = orders.borrow().wanted;
            report.send_replace(AnnouncerFacts::default());
            let follow = self.follow(wanted, orders.clone(), &report);
            let is_stopping = tokio::select! {
                biased;
                change = orders.wait_for(|order| order.wanted != wanted) => change.is_err(),
                () = follow => true,
            };
            match wanted {
                _ if !is_stopping => {}
                Some(Announcement::Withdrawn) => return self.act("release").await,
                _ => return Ok(()),
            }
        }
    }

    /// Keeps the address as it is wanted, until `orders` ends.
    async fn follow(
        &self,
        wanted: Option<Announcement>,
        mut orders: watch::Receiver<Order>,
        report: &watch::Sender<AnnouncerFacts>,
    ) {
        let Some(wanted) = wanted else { return std::future::pending().await };
        let is_active = wanted != Announcement::Withdrawn;
        let mut progress = Progress::default();
        loop {
            let order = *orders.borrow();
            let started = Instant::now();
            // A POP that is cut off must not take the address back from its partner.
            let may_act = !is_active || !progress.was_done || order.has_quorum;
            let outcome = self.attempt(is_active, may_act, &mut progress).await;
            let took = started.elapsed();
            let error = outcome.err().map(|error| format!("{error:#}"));
            let pause = match &error {
                Some(error) => {
                    tracing::error!(address = self.address, "{error}");
                    progress.failures = progress.failures.saturating_add(1);
                    FIRST_RETRY
                        .saturating_mul(2_u32.saturating_pow(progress.failures - 1))
                        .min(RETRY_MAX)
                }
                None => {
                    progress.failures = 0;
                    (took * 20).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
                }
            };
            // A cloud's API may need a moment to show a change.
            let error = error.filter(|_| progress.failures > 1 || took >= self.time_limit);
            report.send_replace(AnnouncerFacts { has_address: progress.has_address, error });
            let has_partner_returned =
                |new: &Order| is_active && new.partner_epoch != order.partner_epoch;
            match timeout(pause, orders.wait_for(has_partner_returned)).await {
                Ok(Ok(_)) => progress.is_done = false,
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    async fn attempt(&self, is_active: bool, may_act: bool, progress: &mut Progress) -> Result<()> {
        let verb = if is_active { "take" } else { "release" };
        let acted = match may_act && !progress.is_done {
            true => Some(self.act(verb).await),
            false => None,
        };
        let checked = self.check().await;
        if let Ok(has_address) = checked {
            progress.has_address = has_address;
            progress.is_done = has_address == is_active && !matches!(acted, Some(Err(_)));
            progress.was_done |= progress.is_done;
        }
        let has_acted = acted.transpose()?.is_some();
        let place = if checked? { "is on this host" } else { "is not on this host" };
        match (progress.is_done, has_acted) {
            (true, true) => tracing::info!("{} {place}", self.address),
            (true, false) => {}
            (false, true) => bail!("`{verb}` succeeded, but `check` says that the address {place}"),
            (false, false) => bail!("`check` says that the address {place}"),
        }
        Ok(())
    }

    async fn act(&self, verb: &str) -> Result<()> {
        let (status, message) = self.execute(verb).await?;
        ensure!(status.success(), "`{verb}` failed ({status}): {message}");
        Ok(())
    }

    async fn check(&self) -> Result<bool> {
        let (status, message) = self.execute("check").await?;
        match status.code() {
            Some(0) => Ok(true),
            Some(1) => Ok(false),
            _ => Err(anyhow!("`check` failed ({status}): {message}")),
        }
    }

    /// Returns how the program ended, and the end of its standard error.
    async fn execute(&self, verb: &str) -> Result<(ExitStatus, String)> {
        let mut command = Command::new(&self.program);
        command.args([verb, &self.address]).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let child = command.spawn();
        let mut child =
            child.with_context(|| format!("cannot start {}", self.program.display()))?;
        let mut group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        let output = tokio::spawn(read_message(child.stderr.take().context("no standard error")?));
        let ended = timeout(self.time_limit, child.wait()).await.ok();
        let seconds = self.time_limit.as_secs();
        let status =
            ended.with_context(|| format!("`{verb}` did not end within {seconds} s"))??;
        group.0 = None;
        let message = timeout(OUTPUT_TIMEOUT, output).await.ok().and_then(Result::ok);
        Ok((status, message.unwrap_or_default()))
    }
}

/// Kills the group when dropped.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It may have ended just now.
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

async fn read_message(mut stderr: ChildStderr) -> String {
    let mut bytes = Vec::new();
    // An error only shortens the message. The rest is read so that the program does not block.
    let _ = (&mut stderr).take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await;
    let _ = tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await;
    let text = Vec::from_iter(String::from_utf8_lossy(&bytes).split_whitespace()).join(" ");
    text.chars().skip(text.chars().count().saturating_sub(MESSAGE_CHARS_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// The address is here while the file `held` exists. A file `VERB.sh` replaces what that verb does.
    const PROGRAM: &str = r#"#!/bin/sh
cd "$(dirname "$0")"; echo "$1" >>runs
[ ! -e "$1.sh" ] || exec sh "$1.sh"
case $1 in take) touch held ;; release) rm -f held ;; check) [ -e held ] ;; esac
"#;

    struct Host {
        dir: tempfile::TempDir,
        orders: watch::Sender<Order>,
        report: watch::Receiver<AnnouncerFacts>,
        task: tokio::task::JoinHandle<Result<()>>,
    }

    impl Host {
        fn start(time_limit: Duration) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let program = dir.path().join("program");
            std::fs::write(&program, PROGRAM).unwrap();
            std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
            let command = AddressCommand { program, address: "192.0.2.10".into(), time_limit };
            let orders = watch::Sender::new(Order { has_quorum: true, ..Order::default() });
            let (sender, report) = watch::channel(AnnouncerFacts::default());
            let task = tokio::spawn(command.run(orders.subscribe(), sender));
            Self { dir, orders, report, task }
        }

        fn file(&self, name: &str) -> PathBuf {
            self.dir.path().join(name)
        }

        fn replace(&self, verb: &str, script: &str) {
            std::fs::write(self.file(&format!("{verb}.sh")), script).unwrap();
        }

        fn want(&self, wanted: Announcement) {
            self.orders.send_modify(|order| order.wanted = Some(wanted));
        }

        fn count(&self, verb: &str) -> usize {
            std::fs::read_to_string(self.file("runs")).unwrap_or_default().matches(verb).count()
        }

        fn reports(&self, words: &str) -> bool {
            self.report.borrow().error.as_ref().is_some_and(|error| error.contains(words))
        }

        async fn until(&self, holds: impl Fn(&Self) -> bool) {
            let deadline = Instant::now() + Duration::from_secs(25);
            while !holds(self) {
                assert!(Instant::now() < deadline, "{:?}", *self.report.borrow());
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }

        async fn until_held(&self) {
            let held = AnnouncerFacts { has_address: true, error: None };
            self.until(|host| *host.report.borrow() == held).await;
        }
    }

    #[tokio::test]
    async fn a_failure_and_a_false_success_are_reported_and_retried() {
        let host = Host::start(RUN_TIMEOUT_MIN);
        host.replace("take", "echo no token >&2; exit 3");
        host.want(Announcement::Announced);
        host.until(|host| host.reports("`take` failed (exit status: 3): no token")).await;
        host.replace("take", "true");
        host.until(|host| host.reports("`take` succeeded, but `check` says")).await;
        host.replace("take", "touch held");
        host.until_held().await;
        host.replace("release", "true");
        host.want(Announcement::Withdrawn);
        host.until(|host| host.reports("`release` succeeded, but")).await;
        assert!(host.report.borrow().has_address);
    }

    #[tokio::test]
    async fn a_take_that_hangs_is_reported_and_retried() {
        let host = Host::start(Duration::from_secs(2));
        host.replace("take", "rm take.sh; sleep 60");
        host.want(Announcement::Announced);
        host.until(|host| host.reports("`take` did not end within 2 s")).await;
        host.until_held().await;
    }

    #[tokio::test]
    async fn a_release_kills_a_take_with_its_children() {
        let host = Host::start(RUN_TIMEOUT_MIN);
        host.replace("take", "sleep 60 & echo $! >new; mv new child; wait");
        host.want(Announcement::Announced);
        host.until(|host| host.file("child").exists()).await;
        host.want(Announcement::Withdrawn);
        let child = std::fs::read_to_string(host.file("child")).unwrap();
        let state = || std::fs::read_to_string(format!("/proc/{}/stat", child.trim()));
        let is_dead = || state().ok().is_none_or(|state| state.contains(") Z "));
        host.until(|host| host.count("release") > 0 && is_dead()).await;
    }

    #[tokio::test]
    async fn the_address_is_taken_again_only_with_a_quorum_and_stays_at_the_end() {
        let host = Host::start(RUN_TIMEOUT_MIN);
        host.want(Announcement::Announced);
        host.until_held().await;
        let takes = host.count("take");
        host.orders.send_modify(|order| order.partner_epoch = Some(2));
        host.until(|host| host.count("take") > takes).await;
        host.orders.send_modify(|order| order.has_quorum = false);
        host.replace("check", "exit 1");
        host.until(|host| host.reports("`check` says that the address is not on this host")).await;
        assert_eq!(host.count("take"), takes + 1);
        std::fs::remove_file(host.file("check.sh")).unwrap();
        std::fs::remove_file(host.file("held")).unwrap();
        host.orders.send_modify(|order| order.has_quorum = true);
        host.until_held().await;
        let Host { dir, orders, task, .. } = host;
        drop(orders);
        task.await.unwrap().unwrap();
        assert!(dir.path().join("held").exists());
    }
}
