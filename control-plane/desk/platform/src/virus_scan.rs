//! Gives files to the command of `virus_scan`, which ends with 0 for a clean one and with 1 for malware.

use anyhow::{Result, anyhow, bail, ensure};
use tokio::sync::Semaphore;

use crate::error::unavailable;
use crate::health::{Check, Level, check};
use crate::{Desk, audit, command, telemetry};

static RUNNING: Semaphore = Semaphore::const_new(4);

async fn is_infected(desk: &Desk, bytes: &[u8]) -> Result<bool> {
    let _permit = RUNNING.acquire().await?;
    let output = command::run(&desk.config, &desk.config.virus_scan, bytes).await?;
    match output.status.code() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => bail!(command::describe_failure(&output)),
    }
}

async fn probe(desk: &Desk) -> Result<String> {
    ensure!(!is_infected(desk, b"A harmless text.\n").await?, "it refuses a harmless text");
    Ok("it passes a harmless text".to_owned())
}

/// Returns why a file must not be stored. Fails while the scanner is down, so that its sender tries again.
pub async fn find_problem(desk: &Desk, bytes: &[u8]) -> Result<Option<&'static str>> {
    if desk.config.virus_scan.is_empty() {
        return Ok(None);
    }
    if matches!(is_infected(desk, bytes).await, Ok(false)) {
        return Ok(None);
    }
    // A scanner that is down must drop no file, and a file that it cannot check must block no mailbox.
    if let Err(error) = probe(desk).await {
        tracing::warn!("virus_scan has failed: {error:#}");
        return Err(unavailable(&anyhow!("the virus scanner does not work"), "try again later"));
    }
    let problem = match is_infected(desk, bytes).await {
        Ok(false) => return Ok(None),
        Ok(true) => "the virus scanner has found malware in it",
        Err(_) => "the virus scanner cannot check it",
    };
    telemetry::count_drop("virus_scan");
    let mut db = desk.store.write().await?;
    audit::add(&mut db, "desk", "attachment.refuse", problem).await?;
    db.commit().await?;
    Ok(Some(problem))
}

pub(crate) fn checks(desk: &Desk) -> Vec<Check<'_>> {
    let fix = "check virus_scan in desk.toml; messages with files wait until it works";
    let is_set = !desk.config.virus_scan.is_empty();
    Vec::from_iter(is_set.then(|| check("virus scanner", Level::Failure, fix, probe(desk))))
}
