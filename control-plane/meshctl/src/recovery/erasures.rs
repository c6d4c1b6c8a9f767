//! Copies of desk's list of erasures beside the backups, so that a restore repeats those that came later.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use mesh_storage::seal::PublicKey;

use super::archive::{self, ERASURE, Progress, Writer};
use super::contents::{Config, list};
use super::key::RecoveryKey;
use super::target::Target;
use crate::host::{Host, Layout, Role};
use crate::table::Printer;

/// Returns where desk keeps the list. One in a bucket outlives the host anyway.
pub(crate) fn directory(layout: &Layout) -> Option<PathBuf> {
    Some(Config::read(layout, Role::Desk).ok()?.path("files", "files")?.join("erasures"))
}

/// Several meshes may share a target.
fn folder(key: &PublicKey) -> String {
    format!("erasures-{}", key.id())
}

/// Unfinished files have a dot.
fn is_id(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Copies the erasures that the target lacks, including those that are added meanwhile.
pub(super) fn copy(host: &Host, key: &PublicKey, target: &Target) -> Result<()> {
    let Some(dir) = directory(&host.layout).filter(|_| host.has(Role::Desk)) else { return Ok(()) };
    let folder = folder(key);
    let printer = Printer::capturing();
    let mut copied = std::collections::BTreeSet::from_iter(target.list(&folder)?);
    loop {
        let paths = list(&dir)?;
        let ids = paths.iter().filter_map(|path| path.file_name()?.to_str());
        let missing: Vec<&str> = ids.filter(|id| is_id(id) && !copied.contains(*id)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        for id in missing {
            let mut writer =
                Writer::new(target.create(&format!("{folder}/{id}"))?, ERASURE, key, &printer)?;
            let path = dir.join(id);
            ensure!(!path.is_symlink(), "{} is a link: remove it", path.display());
            writer.add_bytes(id, &crate::text::read_bytes(&path)?)?;
            let written = writer.finish(&host.tls_files(None)).and_then(|mut file| file.finish());
            written.with_context(|| target.failed("written"))?;
            copied.insert(id.to_owned());
        }
    }
}

/// Verifies the target's erasures, and puts them into the private directory `to`.
pub(super) fn fetch(target: &Target, key: &RecoveryKey, to: &Path) -> Result<()> {
    let folder = folder(key.private.public());
    let printer = Printer::capturing();
    for id in target.list(&folder)?.iter().filter(|id| is_id(id)) {
        let name = format!("{folder}/{id}");
        let unpack =
            |source| archive::unpack(source, ERASURE, key, to, &mut Progress::new(&printer));
        target.read(&name).and_then(unpack).with_context(|| {
            format!(
                "the erasure {}/{name} is refused, and nothing was changed. Use another copy of it, or \
                 delete it and repeat that erasure yourself",
                target.url
            )
        })?;
    }
    Ok(())
}
