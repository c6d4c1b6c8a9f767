//! The state in memory. On disk it is what follows the log (`control-plane/src/wal/runs.rs`).

use std::ops::Bound;

use super::packed::{PackedBytes, count_visit};
use super::{CowMap, Store};

#[derive(Debug, Clone, Default)]
pub struct Memory(CowMap<PackedBytes, PackedBytes>);

impl Store for Memory {
    type Bytes<'a> = &'a [u8];
    type Old = PackedBytes;

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.0.get(key).map(PackedBytes::as_slice)
    }

    fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.0.range(from, to).map(|(key, value)| {
            count_visit();
            (key.as_slice(), value.as_slice())
        })
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Option<PackedBytes> {
        self.0.insert(key.into(), value.into())
    }

    fn delete(&mut self, key: &[u8]) -> Option<PackedBytes> {
        self.0.remove(key)
    }

    fn len(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::cow_map::CHUNK_ENTRIES;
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
                let edges = store.0.first_keys_of_chunks().map(PackedBytes::as_slice);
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
