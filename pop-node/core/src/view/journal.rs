//! The events that followed a disk copy, kept in a file of their own.
//!
//! A record is a length (4 bytes, big-endian), a checksum and an encoded `Event`. The checksum covers that
//! of the copy, so a journal fits no other copy, and no other cluster.

use std::io::Read;

use prost::Message as _;
use proto::control::Event;
use sha2::{Digest as _, Sha256};

use super::View;
use super::disk::CopyChecksum;

const CHECKSUM_BYTES: usize = 8;

impl CopyChecksum {
    /// Returns the record for an encoded event in the journal of this copy.
    pub fn journal_record(&self, event: &[u8]) -> Vec<u8> {
        let length = u32::try_from(event.len()).unwrap_or(u32::MAX);
        let checksum = Sha256::new().chain_update(self.0).chain_update(event).finalize();
        let mut record = length.to_be_bytes().to_vec();
        record.extend(checksum.iter().take(CHECKSUM_BYTES));
        record.extend_from_slice(event);
        record
    }

    fn read_event(&self, journal: &mut impl Read) -> Option<Event> {
        let mut header = [0; 4 + CHECKSUM_BYTES];
        journal.read_exact(&mut header).ok()?;
        let length = u32::from_be_bytes(*header.first_chunk()?);
        let mut event = Vec::new();
        journal.take(length.into()).read_to_end(&mut event).ok()?;
        if !self.journal_record(&event).starts_with(&header) {
            return None;
        }
        Event::decode(event.as_slice()).ok()
    }
}

impl View {
    /// Applies the records before the first that is torn, damaged or foreign. The watch resumes there.
    pub(super) fn replay(&mut self, copy: &CopyChecksum, mut journal: impl Read) {
        while let Some(event) = copy.read_event(&mut journal) {
            if self.event(event).is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proto::id::Revision;

    use super::*;

    /// Returns a copy at revision 1, and its journal up to revision 4.
    fn files(cluster_id: &str) -> (Vec<u8>, Vec<u8>) {
        let view = View { cluster_id: cluster_id.into(), revision: Revision(1), ..View::default() };
        let mut copy = Cursor::new(Vec::new());
        let checksum = view.write_to(&mut copy).unwrap();
        let events = (1..4).map(|n| Event { prev_revision: n, revision: n + 1, changes: vec![] });
        let journal = events.flat_map(|event| checksum.journal_record(&event.encode_to_vec()));
        (copy.into_inner(), journal.collect())
    }

    fn revision(copy: &[u8], journal: &[u8]) -> usize {
        View::read_from(Cursor::new(copy), journal).unwrap().revision().0 as usize
    }

    #[test]
    fn a_torn_or_damaged_record_loses_only_the_tail() {
        let (copy, journal) = files("c");
        assert_eq!(revision(&copy, &journal), 4);
        for at in 0..journal.len() {
            let expected = 1 + at / (journal.len() / 3);
            assert_eq!(revision(&copy, &journal[..at]), expected);
            let mut damaged = journal.clone();
            damaged[at] ^= 0x80;
            assert_eq!(revision(&copy, &damaged), expected);
        }
    }

    #[test]
    fn the_journal_of_another_cluster_is_not_applied() {
        assert_eq!(revision(&files("c").0, &files("other").1), 1);
    }
}
