//! The state in memory. On disk it is what follows the log (`control-plane/src/wal/runs.rs`).
//!
//! The map is copy-on-write, so a clone visits no entry. While a clone lives, the first write copies the list
//! of chunks, and each write copies the chunk that it changes if that is still shared.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::Store;
use super::packed::{PackedBytes, count_visit};

/// A chunk is split in half at this many entries. Larger chunks make a shorter list, and slower writes.
const CHUNK_ENTRIES: usize = 512;

type Entry = (PackedBytes, PackedBytes);

#[derive(Debug, Clone, Default)]
pub struct Memory {
    /// A chunk is sorted, and holds the keys from its own key up to that of the next chunk.
    chunks: Arc<BTreeMap<PackedBytes, Arc<Vec<Entry>>>>,
    len: usize,
}

impl Memory {
    fn chunk_of(&self, key: &[u8]) -> Option<(&PackedBytes, &Arc<Vec<Entry>>)> {
        self.chunks.range::<[u8], _>(up_to(key)).next_back()
    }
}

impl Store for Memory {
    type Bytes<'a> = &'a [u8];
    type Old = PackedBytes;

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (_, chunk) = self.chunk_of(key)?;
        chunk.get(search(chunk, key).ok()?).map(|(_, value)| value.as_slice())
    }

    fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let first = match from {
            Bound::Included(key) | Bound::Excluded(key) => self.chunk_of(key),
            Bound::Unbounded => None,
        };
        let first = first.map_or(Bound::Unbounded, |(key, _)| Bound::Included(key.as_slice()));
        let chunks = self.chunks.range::<[u8], _>((first, to));
        let from = from.map(PackedBytes::from);
        let to = to.map(PackedBytes::from);
        chunks.flat_map(move |(_, chunk)| between(chunk, &from, &to)).map(|(key, value)| {
            count_visit();
            (key.as_slice(), value.as_slice())
        })
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Option<PackedBytes> {
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = match chunks.range_mut::<[u8], _>(up_to(key)).next_back() {
            Some((_, chunk)) => chunk,
            None => chunks.entry(PackedBytes::from([].as_slice())).or_default(),
        };
        let chunk = Arc::make_mut(chunk);
        match search(chunk, key) {
            Ok(at) => return Some(std::mem::replace(&mut chunk.get_mut(at)?.1, value.into())),
            Err(at) => chunk.insert(at, (key.into(), value.into())),
        }
        self.len += 1;
        if chunk.len() >= CHUNK_ENTRIES {
            let upper = chunk.split_off(CHUNK_ENTRIES / 2);
            // Keys that come in order never fill the lower half again.
            chunk.shrink_to_fit();
            chunks.insert(upper.first()?.0.clone(), Arc::new(upper));
        }
        None
    }

    fn delete(&mut self, key: &[u8]) -> Option<PackedBytes> {
        let chunks = Arc::make_mut(&mut self.chunks);
        let (first, chunk) = chunks.range_mut::<[u8], _>(up_to(key)).next_back()?;
        let at = search(chunk, key).ok()?;
        let chunk = Arc::make_mut(chunk);
        let (_, old) = chunk.remove(at);
        self.len -= 1;
        if chunk.is_empty() {
            let first = first.clone();
            chunks.remove(&first);
        } else if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
        Some(old)
    }

    fn len(&self) -> usize {
        self.len
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

fn search(chunk: &[Entry], key: &[u8]) -> Result<usize, usize> {
    chunk.binary_search_by(|(stored, _)| stored.as_slice().cmp(key))
}

fn between<'a>(
    chunk: &'a [Entry],
    from: &Bound<PackedBytes>,
    to: &Bound<PackedBytes>,
) -> &'a [Entry] {
    let start = match from {
        Bound::Included(from) => chunk.partition_point(|(key, _)| key < from),
        Bound::Excluded(from) => chunk.partition_point(|(key, _)| key <= from),
        Bound::Unbounded => 0,
    };
    let end = match to {
        Bound::Included(to) => chunk.partition_point(|(key, _)| key <= to),
        Bound::Excluded(to) => chunk.partition_point(|(key, _)| key < to),
        Bound::Unbounded => chunk.len(),
    };
    chunk.get(start..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEYS: u16 = 4 * CHUNK_ENTRIES as u16;

    fn bound(key: &[u8], kind: u8) -> Bound<&[u8]> {
        [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][usize::from(kind)]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

        /// Runs of writes are long enough to split chunks and to empty them.
        #[test]
        fn the_store_and_its_earlier_clones_read_as_plain_maps(
            runs in prop::collection::vec((0..KEYS, 0..KEYS, any::<bool>()), 1..8),
            ranges in prop::collection::vec((0..KEYS, 1..KEYS, 0u8..3, 0u8..3), 8),
        ) {
            let mut store = Memory::default();
            let mut map = BTreeMap::<Vec<u8>, Vec<u8>>::new();
            let mut versions = Vec::new();
            for (value, (first, count, is_put)) in (0u8..).zip(runs) {
                for key in (first..first + count).map(|key| (key % KEYS).to_be_bytes().to_vec()) {
                    prop_assert_eq!(store.get(&key), map.get(&key).map(Vec::as_slice));
                    let (old, expected) = match is_put {
                        true => (store.put(&key, &[value]), map.insert(key, vec![value])),
                        false => (store.delete(&key), map.remove(&key)),
                    };
                    prop_assert_eq!(old.map(|old| old.as_slice().to_vec()), expected);
                }
                versions.push((store.clone(), map.clone()));
            }
            for (store, map) in &versions {
                prop_assert_eq!(store.len(), map.len());
                let edges = store.chunks.values().map(|chunk| chunk[0].0.as_slice());
                let edges = edges.map(|key| u16::from_be_bytes([key[0], key[1]]));
                let edges = edges.flat_map(|key| [(key, 1, 1, 0), (key.max(1) - 1, 1, 0, 1)]);
                for (first, count, from_kind, to_kind) in ranges.iter().copied().chain(edges) {
                    let [from, to] = [first, first + count].map(u16::to_be_bytes);
                    let bounds = (bound(&from, from_kind), bound(&to, to_kind));
                    let expected = map.range::<[u8], _>(bounds).map(|(k, v)| (&k[..], &v[..]));
                    prop_assert!(store.range(bounds.0, bounds.1).eq(expected.clone()));
                    prop_assert!(store.range(bounds.0, bounds.1).rev().eq(expected.rev()));
                }
            }
        }
    }
}
