//! A few bytes without a heap block: most keys and records of millions of numbers fit.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// Bytes that fit without an allocation.
const INLINE: usize = 22;

/// An immutable byte string that takes 24 bytes and holds up to 22 inline. Ordered as slices are.
pub enum PackedBytes {
    Inline(u8, [u8; INLINE]),
    Heap(Arc<[u8]>),
}

#[cfg(test)]
thread_local!(static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) });

/// Lets tests count the entries that are scanned and the keys and values that are copied.
pub(super) fn count_visit() {
    #[cfg(test)]
    VISITS.set(VISITS.get() + 1);
}

#[cfg(test)]
pub(crate) fn visits_of<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = VISITS.get();
    (work(), VISITS.get() - before)
}

impl Clone for PackedBytes {
    fn clone(&self) -> Self {
        count_visit();
        match self {
            Self::Inline(len, bytes) => Self::Inline(*len, *bytes),
            Self::Heap(bytes) => Self::Heap(Arc::clone(bytes)),
        }
    }
}

impl PackedBytes {
    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => bytes.get(..usize::from(*len)).unwrap_or_default(),
            Self::Heap(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for PackedBytes {
    fn from(slice: &[u8]) -> Self {
        let mut bytes = [0; INLINE];
        match (bytes.get_mut(..slice.len()), u8::try_from(slice.len())) {
            (Some(head), Ok(len)) => {
                head.copy_from_slice(slice);
                Self::Inline(len, bytes)
            }
            _ => Self::Heap(slice.into()),
        }
    }
}

impl AsRef<[u8]> for PackedBytes {
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl Borrow<[u8]> for PackedBytes {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

impl PartialEq for PackedBytes {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for PackedBytes {}

impl PartialOrd for PackedBytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PackedBytes {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

impl fmt::Debug for PackedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_slice().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_keep_their_bytes_and_order() {
        assert_eq!(size_of::<PackedBytes>(), 24);
        let texts: Vec<Vec<u8>> = (0..60).map(|n| vec![b'a'; n]).collect();
        for pair in texts.windows(2) {
            let (short, long) = (PackedBytes::from(&*pair[0]), PackedBytes::from(&*pair[1]));
            assert_eq!(short.as_slice(), pair[0]);
            assert!(short < long);
            assert_ne!(short, long);
        }
        assert!(PackedBytes::from(b"b".as_slice()) > PackedBytes::from(texts[59].as_slice()));
    }
}
