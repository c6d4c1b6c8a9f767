//! The copy a POP keeps on disk, to serve calls when no control node answers.
//!
//! A mark with a version, the SHA-256 of the rest, then one encoded `WatchResponse` that holds the
//! whole snapshot, and behind it a field that names the release that wrote it. The message is written
//! and read a piece at a time, because decoded as a whole it takes a hundred times the memory of the view.

use std::io::{self, BufRead, Cursor, Read, Seek, SeekFrom, Write};

use prost::Message as _;
use prost::encoding::{self, WireType};
use proto::control::Resource;
use proto::control::resource::Kind as ResourceKind;
use proto::id::Revision;
use sha2::{Digest as _, Sha256};

use super::View;

const MARK: &[u8; 8] = b"vxview\x00\x01";
const HASH_BYTES: usize = 32;
/// The snapshot is written in pieces of about this size, which protobuf merges into one message.
const PIECE_BYTES: usize = 64 << 10;

// The fields of `WatchResponse`.
const SNAPSHOT: u32 = 1;
const CLUSTER_ID: u32 = 4;
/// No `WatchResponse` has this field, so every release reads past it.
const RELEASE: u32 = 1_000;
// The fields of `SnapshotPart`.
const REVISION: u32 = 1;
const RESOURCES: u32 = 2;
const LAST: u32 = 3;

/// The SHA-256 of a copy, which ties a journal to it.
#[derive(Debug, Clone, Copy)]
pub struct CopyChecksum(pub(super) [u8; HASH_BYTES]);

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
    #[error("the view cannot be read: {0}")]
    Read(String),
}

impl From<io::Error> for DiskError {
    fn from(error: io::Error) -> Self {
        Self::Read(error.to_string())
    }
}

impl View {
    /// It was read from the copy of another release, which left out all that it did not know. Events
    /// would never bring that back: only a snapshot does.
    pub fn is_from_other_release(&self) -> bool {
        self.from_other_release
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Cursor::new(Vec::new());
        // Writing to memory does not fail.
        let _ = self.write_to(&mut bytes);
        bytes.into_inner()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DiskError> {
        Self::read_from(Cursor::new(bytes), io::empty())
    }

    /// Writes the copy to an empty `output`, in large pieces.
    pub fn write_to(&self, mut output: impl Write + Seek) -> io::Result<CopyChecksum> {
        output.write_all(MARK)?;
        output.write_all(&[0; HASH_BYTES])?;
        let mut hash = Sha256::new();
        let mut write_field = |tag, value: Vec<u8>| {
            let mut field = Vec::new();
            encoding::bytes::encode(tag, &value, &mut field);
            hash.update(&field);
            output.write_all(&field)
        };
        let mut piece = Vec::new();
        encoding::uint64::encode(REVISION, &self.revision.0, &mut piece);
        for kind in self.resources() {
            encoding::message::encode(RESOURCES, &Resource { kind: Some(kind) }, &mut piece);
            if piece.len() >= PIECE_BYTES {
                write_field(SNAPSHOT, std::mem::take(&mut piece))?;
            }
        }
        encoding::bool::encode(LAST, &true, &mut piece);
        write_field(SNAPSHOT, piece)?;
        write_field(CLUSTER_ID, self.cluster_id.as_str().into())?;
        if !self.from_other_release {
            write_field(RELEASE, env!("CARGO_PKG_VERSION").into())?;
        }
        let checksum = CopyChecksum(hash.finalize().into());
        output.seek(SeekFrom::Start(MARK.len() as u64))?;
        output.write_all(&checksum.0)?;
        Ok(checksum)
    }

    /// Reads a copy, and as much of the journal as belongs to it.
    pub fn read_from(mut copy: impl BufRead + Seek, journal: impl Read) -> Result<Self, DiskError> {
        let checksum = verify(&mut copy)?;
        copy.seek(SeekFrom::Start((MARK.len() + HASH_BYTES) as u64))?;
        let mut view = Self { from_other_release: true, ..Self::default() };
        let mut has_snapshot = false;
        while let Some((tag, value)) = read_field(&mut copy)? {
            let Value::Length(length) = value else { continue };
            if tag == SNAPSHOT {
                view.read_snapshot(&mut copy.by_ref().take(length))?;
                has_snapshot = true;
                continue;
            }
            let bytes = read_bytes(&mut copy, length)?;
            if tag == CLUSTER_ID {
                view.cluster_id = String::from_utf8(bytes).map_err(|_| DiskError::Content)?;
            } else if tag == RELEASE {
                view.from_other_release = bytes != env!("CARGO_PKG_VERSION").as_bytes();
            }
        }
        if !has_snapshot {
            return Err(DiskError::Content);
        }
        view.replay(&checksum, journal);
        Ok(view)
    }

    fn read_snapshot(&mut self, part: &mut io::Take<impl BufRead>) -> Result<(), DiskError> {
        while let Some(field) = read_field(part)? {
            match field {
                (REVISION, Value::Integer(revision)) => self.revision = Revision(revision),
                (_, Value::Integer(_)) => {}
                (RESOURCES, Value::Length(length)) => {
                    let resource = Resource::decode(read_bytes(part, length)?.as_slice());
                    self.put(resource.map_err(|_| DiskError::Content)?);
                }
                (_, Value::Length(length)) => _ = read_bytes(part, length)?,
            }
        }
        if part.limit() == 0 { Ok(()) } else { Err(DiskError::Content) }
    }

    fn resources(&self) -> impl Iterator<Item = ResourceKind> {
        let pops = self.pops.values().cloned().map(ResourceKind::Pop);
        let pops = pops.chain(self.revoked.iter().map(ResourceKind::Revocation));
        let trunks = self.trunks.values().cloned().map(ResourceKind::Trunk);
        let routes = self.routes.values().cloned().map(ResourceKind::Route);
        let numbers = self.numbers.messages().map(ResourceKind::Number);
        let prices = self.prices.lists().cloned().map(ResourceKind::PriceList);
        pops.chain(trunks)
            .chain(routes)
            .chain(prices)
            .chain(numbers)
            .chain(self.held.iter().map(ResourceKind::HeldNumbers))
            .chain(self.programs.resources())
            .chain(self.screenings.resources())
            .chain(self.token_revocations.resources())
            .chain(self.fraud.resources())
    }
}

/// Reads a whole copy, so that nothing is built from a damaged one.
fn verify(copy: &mut impl BufRead) -> Result<CopyChecksum, DiskError> {
    let mut header = Vec::new();
    copy.take((MARK.len() + HASH_BYTES) as u64).read_to_end(&mut header)?;
    let stored = header.strip_prefix(MARK).ok_or(DiskError::Mark)?;
    let mut hash = Sha256::new();
    while let bytes @ [_, ..] = copy.fill_buf()? {
        hash.update(bytes);
        let length = bytes.len();
        copy.consume(length);
    }
    let checksum = CopyChecksum(hash.finalize().into());
    if checksum.0 == stored { Ok(checksum) } else { Err(DiskError::Hash) }
}

/// What follows the key of a protobuf field.
enum Value {
    Integer(u64),
    /// So many bytes are still to be read.
    Length(u64),
}

/// Returns the tag and value of the next field, or `None` at the end.
fn read_field(input: &mut impl BufRead) -> Result<Option<(u32, Value)>, DiskError> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let key = read_varint(input)?;
    let value = match WireType::try_from(key & 7) {
        Ok(WireType::Varint) => Value::Integer(read_varint(input)?),
        Ok(WireType::LengthDelimited) => Value::Length(read_varint(input)?),
        Ok(WireType::SixtyFourBit) => Value::Length(8),
        Ok(WireType::ThirtyTwoBit) => Value::Length(4),
        Ok(WireType::StartGroup | WireType::EndGroup) | Err(_) => return Err(DiskError::Content),
    };
    Ok(Some((u32::try_from(key >> 3).map_err(|_| DiskError::Content)?, value)))
}

fn read_varint(input: &mut impl BufRead) -> Result<u64, DiskError> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *input.fill_buf()?.first().ok_or(DiskError::Content)?;
        input.consume(1);
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(DiskError::Content)
}

fn read_bytes(input: &mut impl Read, length: u64) -> Result<Vec<u8>, DiskError> {
    let mut bytes = Vec::with_capacity(length.min(PIECE_BYTES as u64) as usize);
    input.take(length).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == length { Ok(bytes) } else { Err(DiskError::Content) }
}

#[cfg(test)]
mod tests {
    use proto::control::watch_response::Kind as WatchKind;
    use proto::control::{Number, SnapshotPart, WatchResponse};

    use super::*;
    use crate::view::ViewUpdate;

    fn sealed(content: &[u8]) -> Vec<u8> {
        [MARK.as_slice(), Sha256::digest(content).as_slice(), content].concat()
    }

    fn snapshot(numbers: usize) -> WatchResponse {
        let number = |n| Number { e164: format!("+4930{n:08}"), state: 3, ..Number::default() };
        let resources =
            (0..numbers).map(|n| Resource { kind: Some(ResourceKind::Number(number(n))) });
        let part = SnapshotPart { revision: 7, resources: resources.collect(), last: true };
        let kind = Some(WatchKind::Snapshot(part));
        WatchResponse { cluster_id: "c".into(), kind, has_held_numbers: false }
    }

    /// Releases up to 0.2.0 wrote a copy as one message.
    #[test]
    fn a_copy_of_many_pieces_is_the_message_that_older_releases_read() {
        let message = snapshot(10_000);
        let view = View::decode(&sealed(&message.encode_to_vec())).unwrap();
        let copy = view.encode();
        assert!(copy.len() > 2 * PIECE_BYTES);
        let content = &copy[MARK.len() + HASH_BYTES..];
        assert_eq!(sealed(content), copy);
        assert_eq!(WatchResponse::decode(content).unwrap(), message);
        assert_eq!(View::decode(&copy).unwrap(), view);
    }

    #[test]
    fn a_message_that_ends_early_is_refused_despite_its_checksum() {
        let content = WatchResponse { cluster_id: String::new(), ..snapshot(3) }.encode_to_vec();
        for cut in 0..content.len() {
            assert_eq!(View::decode(&sealed(&content[..cut])), Err(DiskError::Content), "{cut}");
        }
    }

    #[test]
    fn the_copy_of_an_older_release_wants_a_snapshot_until_it_has_one() {
        let mut view = View::decode(&sealed(&snapshot(0).encode_to_vec())).unwrap();
        assert!(View::decode(&view.encode()).unwrap().is_from_other_release());
        let cluster_id = "c".into();
        let revision = Revision(7);
        view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources: Vec::new() }).unwrap();
        assert!(!View::decode(&view.encode()).unwrap().is_from_other_release());
    }
}
