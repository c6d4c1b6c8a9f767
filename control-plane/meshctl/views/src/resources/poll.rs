//! The nodes that one request of a view asks, and those that it has to do without.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh, Unreachable, is_retryable};
use meshctl_client::refusal::{Refusal, describe};
use meshctl_client::survey;
use proto::control::list_pops_response::Entry;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{ListPopsRequest, ListPopsResponse, Pop, ReadConsistency};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use crate::doctor::gather::{self, Facts};

/// The console's polling interval: a POP gets each question at most this often, however many tabs are open.
pub(super) const MAX_AGE_MS: u32 = 2_000;
const FIRST_NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the other control nodes once one has answered.
const OTHER_NODES_TIMEOUT: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Four heartbeats. Without a quorum, a POP that is silent for longer is still listed as alive.
const SILENT_MS_MAX: u64 = 2_000;

/// A node whose data the response lacks.
#[derive(Serialize, JsonSchema)]
pub(super) struct Missing {
    node: String,
    error: String,
}

pub(super) fn list_missing(errors: BTreeMap<String, String>) -> Vec<Missing> {
    errors.into_iter().map(|(node, error)| Missing { node, error }).collect()
}

pub(super) struct Poll {
    /// The control nodes that answer.
    pub(super) mesh: Mesh,
    pub(super) listed: ListPopsResponse,
    missing: RefCell<BTreeMap<String, String>>,
}

impl Poll {
    /// Asks all control nodes for the POPs at once, so that a dead one delays no later request.
    pub(super) async fn open(mesh: &Mesh) -> Result<Self> {
        let requests = mesh.nodes().map(async |(address, channel)| {
            let request =
                ListPopsRequest { consistency: ReadConsistency::Local.into(), read: None };
            let mut client = PopsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX);
            (address, client.list(request).await)
        });
        let mut requests: FuturesUnordered<_> = requests.collect();
        let mut deadline = Instant::now() + FIRST_NODE_TIMEOUT;
        let mut lists = Vec::new();
        let mut refusal = None;
        let silent = mesh.nodes().map(|(address, _)| (address, "no answer in time".into()));
        let mut failures: BTreeMap<String, String> = silent.collect();
        while let Ok(Some((address, outcome))) = timeout_at(deadline, requests.next()).await {
            match outcome {
                Ok(list) => lists.push((address, list.into_inner())),
                Err(status) if is_retryable(&status) => {
                    failures.insert(address, describe(&status));
                    continue;
                }
                Err(status) => refusal = Some(Refusal::of(&status)),
            }
            deadline = deadline.min(Instant::now() + OTHER_NODES_TIMEOUT);
        }
        // Each node shares answers by itself, so all requests must prefer the same one.
        lists.sort_by_key(|(address, list)| {
            (Reverse(list.header.as_ref().map(|header| header.revision)), address.clone())
        });
        let (addresses, lists): (Vec<String>, Vec<_>) = lists.into_iter().unzip();
        let Some(listed) = merge_lists(lists) else {
            let failures = failures.iter().map(|(address, why)| format!("{address} ({why})"));
            let unreachable = Unreachable::new(failures.collect::<Vec<_>>().join(", "));
            return Err(refusal.map_or_else(|| unreachable.into(), Into::into));
        };
        // A node that is cut off from the others still answers local reads, and would stay preferred.
        if let Some(newest) = addresses.first() {
            mesh.prefer(newest);
        }
        let mesh = mesh.at(&addresses)?.with_max_timeout(REQUEST_TIMEOUT);
        Ok(Self { mesh, listed, missing: RefCell::default() })
    }

    pub(super) fn pops(&self) -> impl Iterator<Item = &Pop> {
        self.listed.pops.iter().filter_map(|entry| entry.pop.as_ref())
    }

    pub(super) fn pop(&self, id: &str) -> Result<&Pop> {
        self.pops().find(|pop| pop.pop_id == id).ok_or_else(|| Refusal::not_found("pop", id).into())
    }

    /// Asks the chosen POPs the same question.
    pub(super) async fn gather<T: DeserializeOwned>(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        about: About,
    ) -> Result<Vec<(String, T)>> {
        let ask = async |pop: &str| survey::read(&self.mesh, pop, about.clone(), MAX_AGE_MS).await;
        self.each(is_chosen, ask).await
    }

    /// Returns the replies of the chosen POPs, and notes the others as missing. Fails if the caller is refused.
    pub(super) async fn each<T>(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        ask: impl AsyncFn(&str) -> Result<T>,
    ) -> Result<Vec<(String, T)>> {
        let mut asked = Vec::new();
        let mut lost = None;
        for (entry, pop) in self.listed.pops.iter().zip(self.pops()) {
            let id = &pop.pop_id;
            // A POP that was silent once is not waited for again.
            if !is_chosen(id) || self.missing.borrow().contains_key(id) {
                continue;
            } else if entry.alive && !pop.fenced {
                asked.push((id.clone(), pop.region.clone()));
                continue;
            }
            lost = Some((id.clone(), pop.region.clone()));
            // A cordoned POP may have been stopped on purpose.
            if !pop.cordoned {
                self.missing.borrow_mut().insert(id.clone(), "it is unreachable".into());
            }
        }
        // Only a question reaches the access check, and an empty result must not hide a refusal.
        if asked.is_empty() {
            asked.extend(lost);
        }
        let mut replies = Vec::new();
        for (pop, reply) in survey::each(&asked, ask).await {
            match reply {
                Ok(reply) => replies.push((pop, reply)),
                Err(error) if survey::is_rejection(&error) => return Err(error),
                Err(error) => _ = self.missing.borrow_mut().insert(pop, format!("{error:#}")),
            }
        }
        Ok(replies)
    }

    /// Returns the facts of the POPs and app nodes, optionally about one call only.
    pub(super) async fn facts(&self, seconds: u32, call: Option<String>) -> Result<Facts> {
        let mut facts = Facts::new(seconds, call);
        gather::query_pops(&self.mesh, self.listed.clone(), MAX_AGE_MS, &mut facts).await;
        self.missing.borrow_mut().extend(facts.missing.clone());
        facts.unless_rejected()
    }

    /// Returns why each missing node is missing.
    pub(super) fn errors(&self) -> BTreeMap<String, String> {
        self.missing.borrow().clone()
    }

    pub(super) fn missing(&self) -> Vec<Missing> {
        list_missing(self.errors())
    }
}

/// Returns the first list, with each POP's figures from the node that heard it last.
fn merge_lists(lists: Vec<ListPopsResponse>) -> Option<ListPopsResponse> {
    let silence = |entry: &Entry| entry.silent_ms.unwrap_or(u64::MAX);
    let id = |entry: &Entry| entry.pop.as_ref().map(|pop| pop.pop_id.clone());
    let mut newest = BTreeMap::new();
    for entry in lists.iter().flat_map(|list| list.pops.iter().chain(&list.app_nodes)) {
        let known = newest.entry(id(entry)).or_insert(entry);
        if silence(entry) < silence(known) {
            *known = entry;
        }
    }
    let mut merged = lists.first()?.clone();
    merged.pops.retain(|entry| entry.pop.is_some());
    for entry in merged.pops.iter_mut().chain(&mut merged.app_nodes) {
        let heard = newest.get(&id(entry))?;
        entry.alive &= silence(heard) <= SILENT_MS_MAX;
        entry.silent_ms = heard.silent_ms;
        entry.calls = heard.calls;
        entry.view_revision = heard.view_revision;
    }
    Some(merged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pop_is_lost_only_if_no_control_node_hears_it() {
        let list = |silences: [Option<u64>; 3]| {
            let entries = ["fra1", "iad1", "sin1"].into_iter().zip(silences);
            let entries = entries.map(|(id, silent_ms)| Entry {
                pop: Some(Pop { pop_id: id.into(), ..Pop::default() }),
                alive: true,
                silent_ms,
                ..Entry::default()
            });
            ListPopsResponse { pops: entries.collect(), ..ListPopsResponse::default() }
        };
        let lists = vec![list([None, Some(9_000), Some(10)]), list([Some(400), Some(8_000), None])];
        let pops = merge_lists(lists).unwrap().pops;
        let states: Vec<_> = pops.iter().map(|pop| (pop.alive, pop.silent_ms)).collect();
        assert_eq!(states, [(true, Some(400)), (false, Some(8_000)), (true, Some(10))]);
    }
}
