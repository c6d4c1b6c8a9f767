//! What the state needs from whatever keeps its records: an ordered map of bytes.
//!
//! [`Memory`] holds the state of a control node. An `Overlay` on top of it takes the writes of a dry run.

mod cow_map;
mod memory;
mod overlay;
mod packed;

use std::ops::Bound;

pub(crate) use cow_map::CowMap;
pub use memory::Memory;
pub(crate) use overlay::Overlay;
#[cfg(test)]
pub(crate) use packed::visits_of;

/// A store is an ordered map from keys to values, both bytes; keys sort in the order of their bytes.
///
/// It is called from `apply`, which is total: there is no error to return. A store that cannot
/// answer stops its process, as the log does (exit code 3).
pub trait Store {
    /// A key or value that is read may be borrowed or fetched.
    type Bytes<'a>: AsRef<[u8]>
    where
        Self: 'a;

    type Old: AsRef<[u8]>;

    fn get(&self, key: &[u8]) -> Option<Self::Bytes<'_>>;

    /// Yields the entries between two keys, from both ends. The bounds are never crossed.
    fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (Self::Bytes<'a>, Self::Bytes<'a>)> + use<'a, Self>;

    /// Writes, and gives what was there. A read sees the write at once.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Option<Self::Old>;

    /// Removes, and gives what was there.
    fn delete(&mut self, key: &[u8]) -> Option<Self::Old>;

    fn len(&self) -> usize;

    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
