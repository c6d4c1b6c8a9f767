//! The thread that runs this node's routers, one for each tenant with a link here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use app_core::node::RouterInput;
use app_core::router::{Explanation, LinkId, Router, RouterStatus};
use pop_shell::clock::unix_ms;
use proto::control::Centre;
use proto::time::Instant;
use tokio::sync::{mpsc, oneshot};

use super::{CentreInput, Shared, spawn_thread};

/// Room for several nodes that resubmit all their tickets at once.
const INPUTS_MAX: usize = 32_768;
/// Timers and the driver get their turn after this many inputs or outputs.
const BATCH_MAX: usize = 256;
const QUERIES_MAX: usize = 32;
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

enum Query {
    Status(oneshot::Sender<Vec<RouterStatus>>),
    Explain { tenant: String, ticket: String, answer: oneshot::Sender<Option<Explanation>> },
}

/// Operators' access to the routers of this node. Answers are empty if the thread is too busy.
#[derive(Clone)]
pub(crate) struct Routers {
    queries: mpsc::Sender<Query>,
}

impl Routers {
    pub(crate) async fn status(&self) -> Vec<RouterStatus> {
        self.ask(Query::Status).await
    }

    /// Takes the id of a ticket or of its call.
    pub(crate) async fn explain(&self, tenant: &str, ticket: &str) -> Option<Explanation> {
        self.ask(|answer| Query::Explain { tenant: tenant.into(), ticket: ticket.into(), answer })
            .await
    }

    async fn ask<T: Default>(&self, query: impl FnOnce(oneshot::Sender<T>) -> Query) -> T {
        let (answer, answered) = oneshot::channel();
        let _ = self.queries.try_send(query(answer));
        let answered = tokio::time::timeout(QUERY_TIMEOUT, answered).await;
        answered.ok().and_then(Result::ok).unwrap_or_default()
    }
}

pub(super) fn start(
    shared: Shared,
    seed: u64,
) -> std::io::Result<(mpsc::Sender<RouterInput>, Routers)> {
    let (sender, inputs) = mpsc::channel(INPUTS_MAX);
    let (queries, queries_in) = mpsc::channel(QUERIES_MAX);
    let task = Task { shared, seed, routers: BTreeMap::new(), links: BTreeMap::new() };
    spawn_thread("routers", task.run(inputs, queries_in))?;
    Ok((sender, Routers { queries }))
}

struct Running {
    router: Router,
    centre: Arc<Centre>,
    links: usize,
}

impl Running {
    fn follow(&mut self, centre: &Arc<Centre>, now: Instant) {
        if self.centre != *centre {
            self.centre = centre.clone();
            self.router.set_centre(centre.clone(), now);
        }
    }
}

struct Task {
    shared: Shared,
    seed: u64,
    routers: BTreeMap<String, Running>,
    /// The tenant of each link.
    links: BTreeMap<LinkId, String>,
}

impl Task {
    async fn run(
        mut self,
        mut inputs: mpsc::Receiver<RouterInput>,
        mut queries: mpsc::Receiver<Query>,
    ) {
        let clock = self.shared.clock;
        let mut batch = Vec::new();
        loop {
            let due = self.routers.values().map(|running| running.router.poll_timeout()).min();
            let deadline = clock.deadline(due.unwrap_or(Instant::from_nanos(u64::MAX)));
            tokio::select! {
                // Tokio's timer would make each batch of work that is already due wait a millisecond.
                () = std::future::ready(()), if due.is_some_and(|due| due <= clock.now()) => {}
                () = tokio::time::sleep_until(deadline.into()) => {}
                count = inputs.recv_many(&mut batch, BATCH_MAX) => {
                    if count == 0 {
                        return;
                    }
                    batch.drain(..).for_each(|input| self.handle(input, clock.now()));
                }
                Ok(()) = self.shared.directory.changed() => self.follow_centres(clock.now()),
                Some(query) = queries.recv() => self.answer(query, clock.now()),
            }
            self.finish_turn().await;
        }
    }

    fn handle(&mut self, input: RouterInput, now: Instant) {
        match input {
            RouterInput::Open(link, centre) => {
                let tenant = &centre.tenant;
                self.links.insert(link, tenant.clone());
                let running = self.routers.entry(tenant.clone()).or_insert_with(|| {
                    tracing::info!(tenant, "started the router of a centre");
                    // Offers count up from the seed, so those of two routers must be far apart.
                    self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
                    let router = Router::new(centre.clone(), self.seed, unix_ms(), now);
                    Running { router, centre: centre.clone(), links: 0 }
                });
                running.links += 1;
                // The centre may have changed while this input waited.
                if let Some(centre) = self.shared.directory.borrow().centre(tenant) {
                    running.follow(centre, now);
                }
            }
            RouterInput::Message(link, message) => {
                let tenant = self.links.get(&link);
                if let Some(running) = tenant.and_then(|tenant| self.routers.get_mut(tenant)) {
                    running.router.handle_message(link, message, now);
                }
            }
            RouterInput::Close(link) => {
                let tenant = self.links.remove(&link);
                if let Some(running) = tenant.and_then(|tenant| self.routers.get_mut(&tenant)) {
                    running.links -= 1;
                    running.router.handle_link_closed(link, now);
                }
            }
        }
    }

    /// The node closes the links of a deleted centre, whose router then becomes idle.
    fn follow_centres(&mut self, now: Instant) {
        let directory = self.shared.directory.borrow().clone();
        for (tenant, running) in &mut self.routers {
            if let Some(centre) = directory.centre(tenant) {
                running.follow(centre, now);
            }
        }
    }

    fn answer(&self, query: Query, now: Instant) {
        match query {
            Query::Status(answer) => {
                let all = self.routers.values().map(|running| running.router.status(now));
                let _ = answer.send(all.collect());
            }
            Query::Explain { tenant, ticket, answer } => {
                let running = self.routers.get(&tenant);
                let _ =
                    answer.send(running.and_then(|running| running.router.explain(&ticket, now)));
            }
        }
    }

    async fn finish_turn(&mut self) {
        for Running { router, .. } in self.routers.values_mut() {
            let now = self.shared.clock.now();
            if router.poll_timeout() <= now {
                router.set_wall_clock(unix_ms(), now);
                router.handle_timeout(now);
            }
            loop {
                let outputs: Vec<_> =
                    std::iter::from_fn(|| router.poll_output()).take(BATCH_MAX).collect();
                if outputs.is_empty() {
                    break;
                }
                let _ = self.shared.driver.send(CentreInput::Router(outputs)).await;
            }
        }
        self.routers.retain(|tenant, running| {
            let is_idle = running.links == 0 && running.router.is_idle();
            if is_idle {
                tracing::info!(tenant, "stopped the idle router of a centre");
            }
            !is_idle
        });
    }
}
