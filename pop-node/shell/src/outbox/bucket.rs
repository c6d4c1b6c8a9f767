//! A bucket: one object of JSON lines for each batch.

use anyhow::Result;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore as _, ObjectStoreExt as _, RetryConfig};

use super::Event;

pub(super) struct Bucket {
    store: AmazonS3,
    /// It ends in the name of the POP.
    prefix: String,
}

impl Bucket {
    pub(super) fn open(bucket: &str, prefix: &str) -> Result<Self> {
        // One retry is for a kept connection that was closed. Further attempts are the worker's.
        let retry = RetryConfig { max_retries: 1, ..RetryConfig::default() };
        Ok(Self { store: mesh_storage::bucket::open(bucket, retry)?, prefix: prefix.to_owned() })
    }

    /// The object is named after its first event and their count. So a batch that is sent again replaces
    /// itself, and an attempt that arrives late cannot replace a batch that has grown since.
    pub(super) async fn put(&self, events: &[Event]) -> Result<()> {
        let Some(first) = events.first() else { return Ok(()) };
        let time = first.time.replace('T', "/").replace(':', "");
        let name = format!("{}/{time}-{}-{}.jsonl", self.prefix, first.id, events.len());
        let lines: Vec<&[u8]> = events.iter().map(|event| event.line.as_ref()).collect();
        self.store.put(&Path::from(name), lines.concat().into()).await?;
        Ok(())
    }

    pub(super) async fn probe(&self) -> Result<()> {
        self.store.list_with_delimiter(Some(&Path::from(self.prefix.as_str()))).await?;
        Ok(())
    }
}
