//! What ends by itself, by log time. It is copy-on-write, so that a command can keep the index to return to.

use super::Expiry;
use super::store::CowMap;

type Entry = (u64, Expiry);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Expiries(CowMap<Entry, ()>);

impl Expiries {
    pub(super) fn insert(&mut self, entry: Entry) {
        self.0.insert(entry, ());
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        self.0.remove(entry);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().map(|(entry, ())| entry)
    }

    pub(super) fn first(&self) -> Option<&Entry> {
        self.iter().next()
    }
}

impl Extend<Entry> for Expiries {
    fn extend<I: IntoIterator<Item = Entry>>(&mut self, entries: I) {
        entries.into_iter().for_each(|entry| self.insert(entry));
    }
}

impl FromIterator<Entry> for Expiries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut all = Self::default();
        all.extend(entries);
        all
    }
}
