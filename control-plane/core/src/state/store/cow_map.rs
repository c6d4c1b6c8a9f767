//! An ordered copy-on-write map, for everything that grows with the state.
//!
//! A clone visits no entry. While a clone lives, the first write copies the list of chunks, and each write
//! copies the chunk that it changes if that is still shared.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use super::packed::count_visit;

/// A chunk is split in half at this many entries. Larger chunks make a shorter list, and slower writes.
pub(super) const CHUNK_ENTRIES: usize = 512;

#[derive(Clone)]
pub(crate) struct CowMap<K, V> {
    /// A chunk holds the keys from its own key up to that of the next chunk.
    chunks: Arc<BTreeMap<K, Arc<Chunk<K, V>>>>,
    len: usize,
}

/// Sorted entries; at least one.
struct Chunk<K, V>(Vec<(K, V)>);

impl<K: Clone, V: Clone> Clone for Chunk<K, V> {
    fn clone(&self) -> Self {
        Self(self.0.iter().inspect(|_| count_visit()).cloned().collect())
    }
}

impl<K, V> Chunk<K, V> {
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(stored, _)| stored.borrow().cmp(key))
    }

    fn between<Q: Ord + ?Sized>(&self, from: Bound<&Q>, to: Bound<&Q>) -> &[(K, V)]
    where
        K: Borrow<Q>,
    {
        let start = match from {
            Bound::Included(from) => self.0.partition_point(|(key, _)| key.borrow() < from),
            Bound::Excluded(from) => self.0.partition_point(|(key, _)| key.borrow() <= from),
            Bound::Unbounded => 0,
        };
        let end = match to {
            Bound::Included(to) => self.0.partition_point(|(key, _)| key.borrow() <= to),
            Bound::Excluded(to) => self.0.partition_point(|(key, _)| key.borrow() < to),
            Bound::Unbounded => self.0.len(),
        };
        self.0.get(start..end).unwrap_or_default()
    }
}

impl<K, V> CowMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.chunks.values().flat_map(|chunk| &chunk.0)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    #[cfg(test)]
    pub(super) fn first_keys_of_chunks(&self) -> impl Iterator<Item = &K> {
        self.chunks.values().map(|chunk| &chunk.0[0].0)
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, chunk) = self.chunks.range::<Q, _>(up_to(key)).next_back()?;
        chunk.0.get(chunk.search(key).ok()?).map(|(_, value)| value)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let chunks = Arc::make_mut(&mut self.chunks);
        let (_, chunk) = chunks.range_mut::<Q, _>(up_to(key)).next_back()?;
        let at = chunk.search(key).ok()?;
        Arc::make_mut(chunk).0.get_mut(at).map(|(_, value)| value)
    }

    /// Yields the entries between two keys, from both ends. The bounds must not be crossed.
    pub(crate) fn range<'a, Q: Ord + ?Sized>(
        &'a self,
        from: Bound<&Q>,
        to: Bound<&Q>,
    ) -> impl DoubleEndedIterator<Item = &'a (K, V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let first = match from {
            Bound::Included(key) | Bound::Excluded(key) => {
                self.chunks.range::<Q, _>(up_to(key)).next_back()
            }
            Bound::Unbounded => None,
        };
        let first: Bound<&Q> =
            first.map_or(Bound::Unbounded, |(key, _)| Bound::Included(key.borrow()));
        let mut chunks = self.chunks.range::<Q, _>((first, to));
        let [head, tail] = [chunks.next(), chunks.next_back()]
            .map(|end| end.map(|(_, chunk)| chunk.between(from, to)).unwrap_or_default());
        head.iter().chain(chunks.flat_map(|(_, chunk)| &chunk.0)).chain(tail)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks.first_key_value().is_none_or(|(first, _)| key < *first) {
            let first = chunks.pop_first().map(|(_, chunk)| chunk);
            chunks.insert(key.clone(), first.unwrap_or_else(|| Arc::new(Chunk(Vec::new()))));
        }
        let (_, chunk) = chunks.range_mut::<K, _>(up_to(&key)).next_back()?;
        let found = chunk.search::<K>(&key);
        let Chunk(entries) = Arc::make_mut(chunk);
        match found {
            Ok(at) => return Some(std::mem::replace(&mut entries.get_mut(at)?.1, value)),
            Err(at) => entries.insert(at, (key, value)),
        }
        self.len += 1;
        if entries.len() >= CHUNK_ENTRIES {
            let upper = entries.split_off(CHUNK_ENTRIES / 2);
            // Keys that come in order never fill the lower half again.
            entries.shrink_to_fit();
            chunks.insert(upper.first()?.0.clone(), Arc::new(Chunk(upper)));
        }
        None
    }

    /// Changes the value of a key, which is the default if there is none yet.
    pub(crate) fn update(&mut self, key: K, change: impl FnOnce(&mut V))
    where
        V: Default,
    {
        if let Some(value) = self.get_mut::<K>(&key) {
            return change(value);
        }
        let mut value = V::default();
        change(&mut value);
        self.insert(key, value);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let chunks = Arc::make_mut(&mut self.chunks);
        let (first, chunk) = chunks.range_mut::<Q, _>(up_to(key)).next_back()?;
        let at = chunk.search(key).ok()?;
        let Chunk(entries) = Arc::make_mut(chunk);
        let (_, old) = entries.remove(at);
        self.len -= 1;
        if entries.is_empty() {
            let first = first.clone();
            chunks.remove::<K>(&first);
        } else if entries.len() < entries.capacity() / 4 {
            entries.shrink_to_fit();
        }
        Some(old)
    }
}

fn up_to<Q: ?Sized>(key: &Q) -> (Bound<&Q>, Bound<&Q>) {
    (Bound::Unbounded, Bound::Included(key))
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

/// Maps with the same entries are equal, wherever their chunks are split.
impl<K: PartialEq, V: PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for CowMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for CowMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}
