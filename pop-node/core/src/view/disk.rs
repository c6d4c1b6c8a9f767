//! The copy a POP keeps on disk, to serve calls when no control node answers.
//!
//! A mark with a version, the SHA-256 of the rest, then one encoded `WatchResponse` that holds the
//! whole snapshot, and behind it a field that names the release that wrote it.

use prost::Message as _;
use proto::control::resource::Kind as ResourceKind;
use proto::control::watch_response::Kind as WatchKind;
use proto::control::{Resource, SnapshotPart, WatchResponse};
use proto::id::Revision;
use sha2::{Digest as _, Sha256};

use super::{View, ViewUpdate};

const MARK: &[u8; 8] = b"vxview\x00\x01";
const HASH_BYTES: usize = 32;

/// The disk copy is of no use, and the POP begins without one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// The file is not a copy of a view, or of another version.
    #[error("the file is not a saved view, or its format version is unsupported")]
    Mark,
    /// The copy is torn or damaged.
    #[error("the view is damaged: its checksum does not match")]
    Hash,
    /// The hash is right, the content is not.
    #[error("the view cannot be decoded")]
    Content,
}

/// Returns a field that no `WatchResponse` has, so every release reads past it.
fn release_field() -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::string::encode(1_000, &env!("CARGO_PKG_VERSION").to_owned(), &mut field);
    field
}

impl View {
    /// It was read from the copy of another release, which left out all that it did not know. Events
    /// would never bring that back: only a snapshot does.
    pub fn is_from_other_release(&self) -> bool {
        self.from_other_release
    }

    pub fn encode(&self) -> Vec<u8> {
        let resources = self.resources().map(|kind| Resource { kind: Some(kind) }).collect();
        let part = SnapshotPart { revision: self.revision.0, resources, last: true };
        let content = WatchResponse {
            cluster_id: self.cluster_id.clone(),
            kind: Some(WatchKind::Snapshot(part)),
        };
        let mut content = content.encode_to_vec();
        if !self.from_other_release {
            content.extend(release_field());
        }
        let mut bytes = Vec::with_capacity(MARK.len() + HASH_BYTES + content.len());
        bytes.extend_from_slice(MARK);
        bytes.extend_from_slice(Sha256::digest(&content).as_slice());
        bytes.extend_from_slice(&content);
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DiskError> {
        let rest = bytes.strip_prefix(MARK).ok_or(DiskError::Mark)?;
        let (hash, content) = rest.split_at_checked(HASH_BYTES).ok_or(DiskError::Hash)?;
        if Sha256::digest(content).as_slice() != hash {
            return Err(DiskError::Hash);
        }
        let from_other_release = !content.ends_with(&release_field());
        let content = WatchResponse::decode(content).map_err(|_| DiskError::Content)?;
        let Some(WatchKind::Snapshot(part)) = content.kind else { return Err(DiskError::Content) };
        let mut view = Self::default();
        let update = ViewUpdate::Snapshot {
            cluster_id: content.cluster_id,
            revision: Revision(part.revision),
            resources: part.resources,
        };
        view.apply(update).map_err(|_| DiskError::Content)?;
        Ok(Self { from_other_release, ..view })
    }

    fn resources(&self) -> impl Iterator<Item = ResourceKind> {
        let pops = self.pops.values().cloned().map(ResourceKind::Pop);
        let pops = pops.chain(self.revoked.iter().map(ResourceKind::Revocation));
        let trunks = self.trunks.values().cloned().map(ResourceKind::Trunk);
        let routes = self.routes.values().cloned().map(ResourceKind::Route);
        let numbers = self.numbers.values().cloned().map(ResourceKind::Number);
        let prices = self.prices.lists().cloned().map(ResourceKind::PriceList);
        pops.chain(trunks)
            .chain(routes)
            .chain(prices)
            .chain(numbers)
            .chain(self.programs.resources())
            .chain(self.fraud.resources())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_an_older_release_wants_a_snapshot_until_it_has_one() {
        let kind = Some(WatchKind::Snapshot(SnapshotPart { revision: 7, ..<_>::default() }));
        let content = WatchResponse { cluster_id: "c".into(), kind }.encode_to_vec();
        let copy = [MARK.as_slice(), Sha256::digest(&content).as_slice(), &content].concat();
        let mut view = View::decode(&copy).unwrap();
        assert!(View::decode(&view.encode()).unwrap().is_from_other_release());
        let cluster_id = "c".into();
        let revision = Revision(7);
        view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources: Vec::new() }).unwrap();
        assert!(!View::decode(&view.encode()).unwrap().is_from_other_release());
    }
}
