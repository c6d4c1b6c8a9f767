//! A pending delivery, and the message that carries changes to them.

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use prost::Message;

/// The memory of an item beyond its content.
const OVERHEAD_BYTES: usize = 512;

/// The same at every node for one delivery.
pub type Key = Bytes;

pub fn make_key(parts: &[&str]) -> Key {
    let mut hash = Context::new(&SHA256);
    for part in parts {
        hash.update(&part.len().to_be_bytes());
        hash.update(part.as_bytes());
    }
    hash.finish().as_ref().iter().copied().take(16).collect()
}

/// An event or a callback that has not been delivered yet.
#[derive(Clone, PartialEq, Message)]
pub struct Item {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Key,
    #[prost(string, tag = "2")]
    pub app: String,
    /// JSON in which an erasure finds numbers: the event itself, or the parties of a callback.
    #[prost(bytes = "bytes", tag = "3")]
    pub line: Bytes,
    /// Empty for an event.
    #[prost(bytes = "bytes", tag = "4")]
    pub callback: Bytes,
    /// Its position among the items of its process.
    #[prost(uint64, tag = "5")]
    pub sequence: u64,
}

impl Item {
    pub(super) fn size(&self) -> usize {
        OVERHEAD_BYTES + self.encoded_len()
    }

    pub(in crate::outbox) fn is_event(&self) -> bool {
        self.callback.is_empty()
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(super) put: Vec<Item>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) remove: Vec<Key>,
}

/// Returns a line without the number that is being erased, or `None` if it does not have that.
pub(crate) type Mask<'a> = &'a dyn Fn(&[u8]) -> Option<Vec<u8>>;
