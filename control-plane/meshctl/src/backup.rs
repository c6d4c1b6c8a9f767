//! Downloads a backup from any running control node.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use control_plane::rescue;
use control_plane::snapshot::is_sound;
use control_plane::wal::spool;
use proto::control::backup_part::Part;
use proto::control::cluster_client::ClusterClient;
use proto::control::{BackupHead, BackupPart, BackupRequest};
use tonic::{Status, Streaming};

use crate::connect::{Mesh, Unreachable, is_retryable};
use crate::data::{PendingBackup, sealing};
use crate::refusal::{Refusal, describe};
use crate::table::Printer;

/// Writes the backup into the new directory `to`.
pub(crate) async fn run(
    to: &str,
    seal_with: Option<&Path>,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let sealing = seal_with.map(|key| sealing(key, mesh.files().clone())).transpose()?;
    let pending = PendingBackup::begin(to, sealing).await?;
    let to = pending.dir.clone();
    let mut failures = Vec::new();
    for (address, channel) in mesh.nodes() {
        let beside = rescue::begin(&to)?;
        let mut client = ClusterClient::new(channel);
        let taken = async {
            let parts = client.backup(BackupRequest {}).await?.into_inner();
            receive(parts, &beside).await
        };
        let taken = taken.await;
        if taken.is_err() {
            // We created it, and an incomplete backup is useless.
            let _ = std::fs::remove_dir_all(&beside);
        }
        match taken {
            Ok(head) => {
                let manifest = rescue::finish(&beside, &to)?;
                let same = (manifest.revision, manifest.applied) == (head.revision, head.index);
                ensure!(
                    same,
                    "{} does not match the backup that node {} sent",
                    to.display(),
                    head.node_id
                );
                let summary = pending.end(&manifest).await?;
                return printer.done(&manifest, &summary);
            }
            Err(BackupError::Node(status)) if is_retryable(&status) => {
                failures.push(format!("{address} ({})", describe(&status)));
            }
            Err(BackupError::Node(status)) => return Err(Refusal::of(&status).into()),
            Err(BackupError::Local(error)) => return Err(error),
        }
    }
    Err(Unreachable::new(failures.join(", ")).into())
}

enum BackupError {
    Local(anyhow::Error),
    Node(Status),
}

impl From<Status> for BackupError {
    fn from(status: Status) -> Self {
        Self::Node(status)
    }
}

impl From<anyhow::Error> for BackupError {
    fn from(error: anyhow::Error) -> Self {
        Self::Local(error)
    }
}

/// Writes the file and verifies all of its content.
async fn receive(mut parts: Streaming<BackupPart>, dir: &Path) -> Result<BackupHead, BackupError> {
    let first = parts.message().await?.and_then(|part| part.part);
    let Some(Part::Head(head)) = first else {
        return Err(Status::data_loss("the backup stream did not start with a header").into());
    };
    let path = dir.join(spool::file_name(head.index));
    let mut file = File::create(&path).with_context(|| path.display().to_string())?;
    let mut have = 0;
    while let Some(part) = parts.message().await? {
        let Some(Part::Chunk(chunk)) = part.part else { continue };
        if chunk.offset != have || !is_sound(&chunk) {
            return Err(
                Status::unavailable("a chunk of the backup was corrupted in transit").into()
            );
        }
        file.write_all(&chunk.data).with_context(|| path.display().to_string())?;
        have += chunk.data.len() as u64;
    }
    file.sync_all().with_context(|| path.display().to_string())?;
    if have != head.bytes {
        return Err(Status::unavailable("the connection broke").into());
    }
    match whole(&path, &head) {
        Ok(()) => Ok(head),
        Err(error) => Err(error.into()),
    }
}

fn whole(path: &Path, head: &BackupHead) -> Result<()> {
    if spool::checksum(path)? != head.crc32c {
        bail!("{} differs from what node {} sent: check this disk", path.display(), head.node_id);
    }
    Ok(())
}
