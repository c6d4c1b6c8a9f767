//! Backups of the control plane: their download from any running node, and their destination.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use control_plane::archive::store::Store;
use control_plane::archive::{Target, fetch};
use control_plane::config::TlsFiles;
use control_plane::rescue::{self, SealOptions};
use control_plane::snapshot::is_sound;
use control_plane::wal::spool;
use mesh_storage::seal::PublicKey;
use proto::control::backup_part::Part;
use proto::control::cluster_client::ClusterClient;
use proto::control::{BackupHead, BackupPart, BackupRequest};
use tonic::{Status, Streaming};

use crate::mesh::{Mesh, Unreachable, is_retryable};
use crate::refusal::{Refusal, describe};

/// Writes the backup into the new directory `to`, and returns its manifest and a summary.
pub async fn download(
    to: &str,
    seal_with: Option<&Path>,
    mesh: &Mesh,
) -> Result<(rescue::Manifest, String)> {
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
                return Ok((manifest, summary));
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

pub fn target(flag: &str, text: &str) -> Result<Target> {
    match text.split_once("://") {
        None => Ok(Target::Directory(std::path::absolute(text)?)),
        Some(_) => Target::parse(text).map_err(|what| anyhow!("{flag} {text} {what}")),
    }
}

/// A backup in progress, written to its destination or staged locally for encryption or upload.
pub struct PendingBackup {
    pub dir: PathBuf,
    to: Target,
    store: Option<Store>,
    sealing: Option<SealOptions>,
    /// Removed at the end.
    scratch: Option<PathBuf>,
}

impl PendingBackup {
    pub async fn begin(to: &str, sealing: Option<SealOptions>) -> Result<Self> {
        let to = target("--to", to)?;
        let store = match &to {
            Target::Directory(dir) if sealing.is_none() => {
                return Ok(Self { dir: dir.clone(), to, store: None, sealing, scratch: None });
            }
            Target::Directory(_) => None,
            Target::Bucket { bucket, prefix } => {
                let store = Store::open(bucket, prefix)?;
                fetch::check_free(&store).await?;
                Some(store)
            }
        };
        let name = format!("voxmesh-backup-{}", std::process::id());
        let scratch = rescue::begin(&std::env::temp_dir().join(name))?;
        Ok(Self { dir: scratch.join("plain"), to, store, sealing, scratch: Some(scratch) })
    }

    /// Finishes the complete backup and returns what was saved.
    pub async fn end(self, manifest: &rescue::Manifest) -> Result<String> {
        let mut ready = self.dir.clone();
        let mut how = "not sealed (see --seal-with)".to_owned();
        if let Some(sealing) = &self.sealing {
            ready = match &self.to {
                Target::Directory(dir) => dir.clone(),
                Target::Bucket { .. } => self.dir.with_file_name("sealed"),
            };
            sealing.backup(&self.dir, manifest, &ready)?;
            how = format!("sealed with the key {}", sealing.key.id());
        }
        if let Some(store) = &self.store {
            fetch::put_backup(store, &ready).await?;
        }
        let rescue::Manifest { rows, revision, hash, .. } = manifest;
        Ok(format!("{}: {rows} rows at revision {revision}, hash {hash}, {how}", self.to))
    }
}

impl Drop for PendingBackup {
    fn drop(&mut self) {
        if let Some(scratch) = &self.scratch {
            // The files that remain are readable only by their owner.
            let _ = std::fs::remove_dir_all(scratch);
        }
    }
}

pub fn sealing(key: &Path, signer: TlsFiles) -> Result<SealOptions> {
    Ok(SealOptions { key: PublicKey::read(key)?, signer })
}
