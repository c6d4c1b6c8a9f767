//! The numbers that a command names, each with its line, checked before anything is sent.

use std::rc::Rc;

use anyhow::Result;
use control_plane::api::checked_shelf;
use proto::control::{Block, Shelf, Tag};
use tonic::Code;

use crate::rows::RowErrors;

/// The pool, attributes and tags for numbers, shared by lines with the same values.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Place {
    /// As it was given.
    pub(super) shelf: Shelf,
    pub(super) tags: Vec<Tag>,
    /// Completed from the numbering plan; lines that differ here are never merged into a block.
    pub(super) planned: Shelf,
}

/// Consecutive numbers, as integers.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The line in the file; `None` for an argument.
    pub(super) line: Option<u64>,
    pub(super) first: u64,
    pub(super) count: u64,
    pub(super) place: Rc<Place>,
}

impl Entry {
    /// The first number beyond it.
    pub(super) fn end(&self) -> u64 {
        self.first.saturating_add(self.count)
    }

    /// Returns the numbers in `first..end`.
    pub(super) fn part(&self, first: u64, end: u64) -> Self {
        Self { first, count: end - first, ..self.clone() }
    }

    pub(super) fn block(&self) -> Block {
        let shelf = Some(self.place.shelf.clone());
        let tags = self.place.tags.clone();
        Block { first: format!("+{}", self.first), count: self.count, shelf, tags, imported_ms: 0 }
    }

    /// Unmasked: whoever named the numbers may see them.
    pub(super) fn numbers(&self) -> String {
        match self.count {
            0 | 1 => format!("+{}", self.first),
            _ => format!("+{} to +{}", self.first, self.end() - 1),
        }
    }
}

/// The digits of a number that has been checked.
pub(super) fn value(e164: &str) -> u64 {
    e164.parse().unwrap_or_default()
}

/// Entries as they are read.
#[derive(Default)]
pub(super) struct Entries {
    entries: Vec<Entry>,
    faults: RowErrors,
}

impl Entries {
    /// Adds the result of parsing a line.
    pub(super) fn add(&mut self, line: Option<u64>, block: Result<Block, String>) {
        match block.and_then(|block| self.entry(line, block)) {
            Ok(entry) => self.entries.push(entry),
            Err(what) => self.faults.add(line, what),
        }
    }

    fn entry(&self, line: Option<u64>, block: Block) -> Result<Entry, String> {
        let planned = checked_shelf(&block).map_err(|what| format!("{}: {what}", block.first))?;
        let place = Place { shelf: block.shelf.unwrap_or_default(), tags: block.tags, planned };
        let place = match self.entries.last() {
            Some(before) if *before.place == place => Rc::clone(&before.place),
            _ => Rc::new(place),
        };
        Ok(Entry { line, first: value(&block.first), count: block.count, place })
    }

    /// In the order of their numbers, none twice.
    pub(super) fn finish(self) -> Result<Vec<Entry>> {
        let Self { mut entries, mut faults } = self;
        entries.sort_by_key(|entry| entry.first);
        let mut furthest: Option<&Entry> = None;
        for entry in &entries {
            if let Some(before) = furthest.filter(|before| before.end() > entry.first) {
                let also = before.line.map(|line| format!(", also in line {line}"));
                let what = format!("+{} is named twice{}", entry.first, also.unwrap_or_default());
                faults.add(entry.line, what);
            }
            furthest = furthest.filter(|before| before.end() > entry.end()).or(Some(entry));
        }
        faults.refuse(Code::InvalidArgument, "INVALID", "correct this and repeat the command")?;
        Ok(entries)
    }
}
