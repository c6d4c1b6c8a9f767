//! The checks of `pop-node check` for outboxes.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::config::read_secret;
use super::sink::{Sink, Target, describe};
use super::spool::Spool;
use super::{Settings, directory, webhook};

const PROBE_LIMIT: Duration = Duration::from_secs(5);

/// Returns what keeps the POP from starting: secrets that cannot be used.
pub fn problems(all: &[Settings]) -> Vec<String> {
    let problem = |settings: &Settings| {
        let error = match &settings.target {
            Target::Webhook { secret_file, .. } => webhook::read_keys(secret_file).err(),
            Target::Nats { secret_file, .. } => read_secret(secret_file.as_ref()?).err(),
            Target::Bucket { .. } | Target::App { .. } => None,
        };
        Some(format!("[[outbox]] {}: {}", settings.name, error?))
    };
    all.iter().filter_map(problem).collect()
}

/// Returns destinations that are out of reach, and events that no destination will take.
pub fn notes(all: &[Settings], data_dir: &Path) -> Vec<String> {
    let mut notes: Vec<String> = std::thread::scope(|scope| {
        let probes: Vec<_> =
            all.iter().map(|settings| scope.spawn(|| unreachable(settings))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).collect()
    });
    for entry in std::fs::read_dir(directory(data_dir)).into_iter().flatten().flatten() {
        if all.iter().all(|settings| entry.file_name() != settings.name.as_str())
            && Spool::open(entry.path()).is_ok_and(|spool| spool.pending_bytes() > 0)
        {
            notes.push(format!(
                "{} holds events that were not delivered; give an [[outbox]] that name, or remove it",
                entry.path().display()
            ));
        }
    }
    notes
}

fn unreachable(settings: &Settings) -> Option<String> {
    let error = describe(&probe(settings).err()?);
    Some(format!("[[outbox]] {} is not ready: {error}; events would wait on disk", settings.name))
}

fn probe(settings: &Settings) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let probe = async { Sink::open(&settings.target).await?.probe(&settings.events).await };
    let outcome = runtime.block_on(async { tokio::time::timeout(PROBE_LIMIT, probe).await });
    // A look-up of a name may still hang.
    runtime.shutdown_background();
    outcome.context("no answer")?
}
