//! `meshctl up` and `meshctl connect`.

mod addresses;
mod backups;
mod database;
mod directory;
mod emergency;
mod hosts;
mod image;
mod manual;
mod notifications;
mod pairs;
mod partition;
mod replication;
mod server;
mod tls;
mod trunks;
pub(crate) mod upgrades;
mod week;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{Browser, Page};
use chaos::peers::sipp::{Running, Sipp};
use tests::console::{self, shows};

pub(crate) use self::hosts::install;
use crate::desk::page::{click, fill};
use crate::desk::test_call::take_test_call;
use crate::machine::TIMEOUT;

const NUMBER: &str = "+493023125000";
const PASSWORD: &str = "correct horse battery";

/// `interrupt PLACES COMMAND…` kills the command at each line of progress that is new, until it has printed the
/// one that `$LAST` matches. It then fails if a key that it saw after the line `$ISSUED` has changed.
const INTERRUPT: &str = r#"interrupt() {
  places=$1; shift
  : > seen; : > keys
  until grep -q "$LAST" seen; do
    test $(wc -l < seen) -lt 40 || { cat seen; return 1; }
    # A child of the killed command may still hold the old pipe, and would end the reading by closing it.
    rm -f progress; mkfifo progress
    "$@" > progress 2>&1 &
    is_new=
    while read -r line; do
      case $line in meshctl:*) ;; *) continue;; esac
      # Times and counts differ in each run.
      line=$(printf %s "$line" | tr -d 0-9)
      grep -qxF -- "$line" seen || { echo "$line" >> seen; is_new=yes; break; }
    done < progress
    kill -9 $! || :; wait $! || :
    test "$is_new" || { cat seen; return 1; }
    ! grep -q "${ISSUED:-issued}" seen || grep -rls 'PRIVATE KEY' $places | grep -v '\.new$' | xargs sha256sum >> keys
  done
  cat seen
  sha256sum --quiet --check keys
}"#;

pub(crate) fn link_in(printed: &str) -> Result<&str> {
    printed.split_whitespace().rfind(|word| word.contains("#login=")).context(printed.to_owned())
}

async fn set_password(page: &Page) -> Result<()> {
    fill(page, "dialog [name=password]", PASSWORD).await?;
    click(page, "Save").await?;
    page.wait_for("!document.querySelector('dialog')").await
}

/// Follows a first login link, and becomes available for calls.
pub(crate) async fn log_in(browser: &Browser, link: &str) -> Result<Page> {
    let agent = console::open(browser, link).await?;
    set_password(&agent).await?;
    console::go(&agent, "/").await?;
    shows(&agent, "Connected").await?;
    click(&agent, "Start taking calls").await?;
    Ok(agent)
}

pub(crate) async fn test_call(browser: &Browser, agent: &Page) -> Result<()> {
    let caller = console::open_blank(browser).await?;
    caller.navigate(&agent.eval::<String>("location.origin + '/test-call'").await?).await?;
    take_test_call(agent, &caller).await?;
    caller.close().await
}

/// Answers every call, and echoes its audio.
fn start_carrier(address: &str, dir: &Path) -> Result<Running> {
    let local = SocketAddr::new(address.parse()?, 5060);
    Sipp { more: vec!["-rtp_echo".into()], ..Sipp::callee("carrier", local, 100) }.start(dir)
}

/// Returns whether a call from the carrier's address is answered.
async fn is_answered(
    carrier: &str,
    pop: &str,
    number: &str,
    hold: Duration,
    dir: &Path,
) -> Result<bool> {
    let local = SocketAddr::new(carrier.parse()?, 5062);
    let caller = Sipp {
        hold,
        ..Sipp::caller("caller", local, SocketAddr::new(pop.parse()?, 5060), number, 1)
    };
    Ok(caller.start(dir)?.finish(TIMEOUT).await?.successful == 1)
}

fn expect(printed: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(printed.contains(part), "{part:?} is missing in:\n{printed}");
    }
    Ok(())
}
