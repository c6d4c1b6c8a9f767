//! A search: it scans the filters, applies rights and conditions in SQL, and decrypts what is left.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Result;
use desk_platform::http::{Context, read_cursor, write_cursor};
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, Db};
use desk_platform::{Timestamp, error};
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::kind::Kind;
use super::memory::{Entry, Memory};
use super::query::{Evidence, Excerpt, Query};
use super::source::{Owner, Part, Reader, Text, read_texts, skip_damaged};
use super::{bind_list, queue};

/// A request returns a cursor once it has looked at this many candidates, or decrypted this many.
const CANDIDATES_MAX: usize = 8_192;
const DECRYPTED_MAX: usize = 500;
const CANDIDATES_AT_ONCE: usize = 256;
const DECRYPTED_AT_ONCE: usize = 32;
/// Further searches wait, and leave the other database connections free.
const SEARCHES_AT_ONCE: usize = 3;

struct Slots(Semaphore);

impl Default for Slots {
    fn default() -> Self {
        Self(Semaphore::new(SEARCHES_AT_ONCE))
    }
}

/// The records of one kind that a request may find.
pub struct Selection {
    pub kind: Kind,
    /// About the kind's table as `c`. Minors are left out for those without the right in any case.
    pub condition: String,
    pub args: Vec<Cell>,
}

pub struct Request<'a> {
    pub query: &'a str,
    pub selections: &'a [Selection],
    /// A record must have begun before its end, and changed since its start.
    pub period: Range<Timestamp>,
    pub includes_notes: bool,
    pub limit: usize,
    pub cursor: Option<&'a str>,
}

pub struct Match {
    pub kind: Kind,
    pub id: String,
    pub contact_id: String,
    pub at: Timestamp,
    pub excerpt: Option<Excerpt>,
}

pub struct Matches {
    /// The last changed first.
    pub items: Vec<Match>,
    pub next: Option<String>,
    pub is_complete: bool,
}

#[derive(Clone, Copy)]
struct Candidate {
    /// The time of its last change, and its number.
    position: (Timestamp, i64),
    kind: Kind,
}

#[derive(Deserialize)]
struct IndexRow {
    id: String,
    number: i64,
    #[serde(flatten)]
    owner: Owner,
}

struct Permitted {
    candidate: Candidate,
    id: String,
    owner: Owner,
}

struct Search<'a> {
    cx: &'a Context,
    request: &'a Request<'a>,
    query: Arc<Query>,
}

pub async fn find(cx: &Context, request: &Request<'_>) -> Result<Matches> {
    error::check_line("query", request.query, 200)?;
    let slots = cx.state::<Slots>();
    let _slot = slots.0.acquire().await?;
    // In this order, whatever has left the queue is in memory.
    let is_current = queue::is_current(&mut cx.store.read().await?).await?;
    let is_loaded = cx.state::<Memory>().catch_up(cx).await?;
    let search = Search { cx, request, query: Arc::new(Query::new(request.query)) };
    let candidates = search.scan().await?;
    let mut items = Vec::new();
    let stop = search.confirm_all(&candidates, &mut items).await?;
    let stop = stop.filter(|stop| candidates.last().is_some_and(|last| last.position < *stop));
    let next = stop.map(|(at, number)| write_cursor(at, &number.to_string()));
    Ok(Matches { items, next, is_complete: is_current && is_loaded })
}

impl Search<'_> {
    /// Returns the newest candidates, and one more than a request looks at if there are that many.
    async fn scan(&self) -> Result<Vec<Candidate>> {
        let (time, number) = read_cursor(self.request.cursor)?;
        let before = (time, number.parse().unwrap_or(i64::MAX));
        let kinds = Vec::from_iter(self.request.selections.iter().map(|it| it.kind));
        let period = self.request.period.clone();
        let memory = self.cx.state::<Memory>();
        let query = self.query.clone();
        let scan = move || {
            let read = |entry: &Entry| {
                let position = (entry.changed_at, entry.number);
                let is_in_period = entry.changed_at >= period.start && entry.began_at < period.end;
                let is_wanted = is_in_period && position < before && kinds.contains(&entry.kind);
                (is_wanted && query.may_match(&entry.filter))
                    .then_some(Candidate { position, kind: entry.kind })
            };
            let mut candidates = Vec::from_iter(memory.entries().iter().filter_map(read));
            candidates.sort_unstable_by_key(|candidate| Reverse(candidate.position));
            candidates.truncate(CANDIDATES_MAX + 1);
            candidates
        };
        Ok(tokio::task::spawn_blocking(scan).await?)
    }

    /// Returns the position of the last candidate that it has dealt with.
    async fn confirm_all(
        &self,
        candidates: &[Candidate],
        matches: &mut Vec<Match>,
    ) -> Result<Option<(Timestamp, i64)>> {
        let mut db = self.cx.store.read().await?;
        let mut decrypted = 0;
        let mut stop = None;
        for chunk in candidates.chunks(CANDIDATES_AT_ONCE).take(CANDIDATES_MAX / CANDIDATES_AT_ONCE)
        {
            for group in self.permit(&mut db, chunk).await?.chunks(DECRYPTED_AT_ONCE) {
                let excerpts = self.confirm(&mut db, group).await?;
                for (Permitted { candidate, id, owner }, excerpt) in group.iter().zip(excerpts) {
                    matches.extend(excerpt.map(|excerpt| Match {
                        kind: candidate.kind,
                        id: id.clone(),
                        contact_id: owner.contact_id.clone(),
                        at: candidate.position.0,
                        excerpt: Some(excerpt),
                    }));
                    decrypted += 1;
                    if matches.len() >= self.request.limit || decrypted >= DECRYPTED_MAX {
                        return Ok(Some(candidate.position));
                    }
                }
            }
            stop = chunk.last().map(|last| last.position);
        }
        Ok(stop)
    }

    /// Returns the candidates that exist, meet their condition and may be read.
    async fn permit(&self, db: &mut Db, candidates: &[Candidate]) -> Result<Vec<Permitted>> {
        let sees_minors =
            self.cx.principal.has(Scope::Minors) && self.cx.keys.of_class(true).is_ok();
        let mut found = BTreeMap::new();
        for Selection { kind, condition, args } in self.request.selections {
            let own = candidates.iter().filter(|candidate| candidate.kind == *kind);
            let numbers = Vec::from_iter(own.map(|candidate| candidate.position.1));
            if numbers.is_empty() {
                continue;
            }
            let mut args = args.clone();
            // As a scalar subquery, the condition cannot make a planner begin with the record's table.
            let sql = format!(
                "SELECT s.id, s.number, {} FROM search_index AS s JOIN contact AS k ON k.id = s.contact_id \
                 WHERE s.number IN ({}) AND k.is_minor <= {} \
                 AND (SELECT COUNT(*) FROM {} AS c WHERE c.id = s.id AND ({condition})) > 0",
                Owner::COLUMNS,
                bind_list(&mut args, numbers),
                u8::from(sees_minors),
                kind.table(),
            );
            let rows = db.all::<IndexRow>(&sql, args).await?;
            found.extend(rows.into_iter().map(|row| (row.number, row)));
        }
        let permitted = candidates.iter().filter_map(|&candidate| {
            let IndexRow { id, owner, .. } = found.remove(&candidate.position.1)?;
            Some(Permitted { candidate, id, owner })
        });
        Ok(permitted.collect())
    }

    fn is_searched(&self, text: &Text) -> bool {
        let principal = &self.cx.principal;
        let is_foreign = text.author.as_ref().is_some_and(|author| *author != principal.id);
        let is_hidden = is_foreign && principal.is_outsourced();
        !is_hidden && (self.request.includes_notes || text.part != Part::Note)
    }

    /// Returns an excerpt for each record that matches.
    async fn confirm(&self, db: &mut Db, group: &[Permitted]) -> Result<Vec<Option<Excerpt>>> {
        let keys = Vec::from_iter(group.iter().map(|it| skip_damaged(it.owner.key(&self.cx.keys))));
        let mut evidence = Vec::from_iter(group.iter().map(|_| Evidence::default()));
        let add = |evidence: &mut Evidence, text: Text| {
            if self.is_searched(&text) {
                evidence.add(&self.query, &text);
            }
        };
        for kind in Kind::ALL {
            let mut readers = Vec::new();
            for ((record, key), state) in group.iter().zip(&keys).zip(&mut evidence) {
                let key = key.as_ref().filter(|_| record.candidate.kind == kind);
                readers.extend(key.map(|key| Reader { id: &record.id, key, state }));
            }
            read_texts(self.cx, db, kind, readers, None, &add).await?;
        }
        Ok(evidence.into_iter().map(|evidence| evidence.finish(&self.query)).collect())
    }
}
