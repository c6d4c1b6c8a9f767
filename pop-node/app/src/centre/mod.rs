//! The contact centre's I/O: the routers' thread, the socket server's thread, and the driver's end of
//! both. The driver never waits for either.

mod pages;
mod routers;
mod server;
mod socket;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use app_core::node::{CentreCommand, Directory, Node, RouterInput, SocketMessage, TRY_AGAIN_LATER};
use app_core::router::{LinkId, Output};
use pop_core::view::View;
use pop_shell::clock::Clock;
use pop_shell::config::Apps;
use proto::time::Instant;
use tokio::sync::{mpsc, watch};
use tokio_rustls::TlsAcceptor;

pub(crate) use self::routers::Routers;
use self::socket::SocketQueue;
use crate::events::Events;

/// Routers and sockets wait when this many of their inputs wait for the driver.
const INPUTS_MAX: usize = 256;
/// Routers and sockets learn of a changed view within this.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(200);
/// A tenant may hold this many sockets for each free one, so that it leaves some to the others.
const SOCKETS_PER_FREE_MAX: usize = 7;

/// What routers and sockets send to the driver.
pub(crate) enum CentreInput {
    Router(Vec<Output>),
    SocketOpened { socket: u64, tenant: String, queue: SocketQueue },
    SocketMessage(u64, SocketMessage),
    SocketClosed(u64),
}

/// The driver's end of the routers and the sockets.
pub(crate) struct Centres {
    inputs: mpsc::Receiver<CentreInput>,
    routers: mpsc::Sender<RouterInput>,
    /// The links that the routers know. Their queue keeps room for closing each.
    links: BTreeSet<LinkId>,
    sockets: BTreeMap<u64, SocketQueue>,
    sockets_max: usize,
    directory: watch::Sender<Arc<Directory>>,
    is_view_changed: bool,
    next_publish: Instant,
}

impl Centres {
    /// Starts the routers' thread, and listens at `[apps] centre` if that is given.
    pub(crate) fn start(
        apps: &Apps,
        tls: Option<TlsAcceptor>,
        view: &View,
        clock: Clock,
        seed: u64,
    ) -> Result<(Self, Routers)> {
        let (sender, inputs) = mpsc::channel(INPUTS_MAX);
        let (directory, copy) = watch::channel(Arc::new(Directory::new(view)));
        let shared = Shared { clock, directory: copy, driver: sender };
        server::start(apps, tls, shared.clone())?;
        let (routers, handle) = routers::start(shared, seed)?;
        Ok((Self::new(inputs, routers, directory, apps.centre_max_sockets as usize), handle))
    }

    fn new(
        inputs: mpsc::Receiver<CentreInput>,
        routers: mpsc::Sender<RouterInput>,
        directory: watch::Sender<Arc<Directory>>,
        sockets_max: usize,
    ) -> Self {
        Self {
            inputs,
            routers,
            links: BTreeSet::new(),
            sockets: BTreeMap::new(),
            sockets_max,
            directory,
            is_view_changed: false,
            next_publish: Instant::ZERO,
        }
    }

    pub(crate) async fn recv(&mut self) -> Option<CentreInput> {
        self.inputs.recv().await
    }

    pub(crate) fn note_view_change(&mut self) {
        self.is_view_changed = true;
    }

    /// Copies the centres to the other threads if the view may have changed.
    pub(crate) fn publish(&mut self, view: &View, now: Instant) {
        if self.next_publish <= now && self.is_view_changed {
            self.next_publish = now + PUBLISH_INTERVAL;
            self.publish_at_once(view);
        }
    }

    fn publish_at_once(&mut self, view: &View) {
        if std::mem::take(&mut self.is_view_changed) {
            let directory = Directory::new(view);
            if directory != **self.directory.borrow() {
                self.directory.send_replace(Arc::new(directory));
            }
        }
    }

    pub(crate) fn handle(
        &mut self,
        input: CentreInput,
        node: &mut Node,
        events: &Events,
        now: Instant,
    ) {
        match input {
            CentreInput::Router(outputs) => {
                for output in outputs {
                    match output {
                        Output::Send(link, message) => {
                            node.handle_router_message(link, message, now)
                        }
                        Output::Event { kind, id, data } => events.send(kind, id, &data),
                    }
                }
            }
            CentreInput::SocketOpened { socket, tenant, queue } => {
                let free = self.sockets_max.saturating_sub(self.sockets.len());
                if node.count_sockets(&tenant) > SOCKETS_PER_FREE_MAX * free {
                    socket::count_refusal("too_many_sockets");
                    return queue.close(TRY_AGAIN_LATER, "limit".into());
                }
                self.sockets.insert(socket, queue);
                node.handle_socket_open(socket, &tenant, now);
            }
            CentreInput::SocketMessage(socket, message) => {
                node.handle_socket_message(socket, message)
            }
            CentreInput::SocketClosed(socket) => {
                self.sockets.remove(&socket);
                node.handle_socket_closed(socket);
            }
        }
    }

    pub(crate) fn execute(&mut self, command: CentreCommand, node: &mut Node) {
        match command {
            CentreCommand::Router(input) => {
                // The router must know each queue that the program has seen.
                self.publish_at_once(node.view());
                if let Err(link) = self.send_to_routers(input) {
                    node.handle_router_overflow(link);
                }
            }
            CentreCommand::Send { socket, text } => {
                if self.sockets.get(&socket).is_some_and(|queue| !queue.send(text)) {
                    self.sockets.remove(&socket);
                    node.handle_socket_closed(socket);
                }
            }
            CentreCommand::Close { socket, code, reason } => {
                if let Some(queue) = self.sockets.remove(&socket) {
                    queue.close(code, reason);
                }
            }
        }
    }

    /// Returns the link if the queue is full. The router then gets nothing more of it but its end.
    fn send_to_routers(&mut self, input: RouterInput) -> Result<(), LinkId> {
        let has_room = self.routers.capacity() > self.links.len() + 1;
        let is_sent = match &input {
            RouterInput::Close(link) => self.links.remove(link),
            RouterInput::Message(link, _) if !self.links.contains(link) => false,
            RouterInput::Open(link, _) | RouterInput::Message(link, _) if !has_room => {
                let link = *link;
                self.send_to_routers(RouterInput::Close(link))?;
                return Err(link);
            }
            RouterInput::Open(link, _) => self.links.insert(*link),
            RouterInput::Message(..) => true,
        };
        if is_sent {
            let _ = self.routers.try_send(input);
        }
        Ok(())
    }
}

/// What both threads have of the node.
#[derive(Clone)]
struct Shared {
    clock: Clock,
    directory: watch::Receiver<Arc<Directory>>,
    driver: mpsc::Sender<CentreInput>,
}

/// Runs a task on a thread and a runtime of its own, until it or the process ends.
fn spawn_thread(
    name: &str,
    task: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name(name.into()).spawn(move || runtime.block_on(task)).map(drop)
}

#[cfg(test)]
mod tests {
    use app_core::centre::ToRouter;

    use super::*;

    #[test]
    fn a_full_queue_closes_a_link_without_a_gap_and_still_takes_the_end_of_the_others() {
        let (routers, mut queue) = mpsc::channel(8);
        let mut centres = Centres::new(mpsc::channel(1).1, routers, watch::Sender::default(), 1);
        let [quiet, busy] = [1, 2].map(LinkId);
        let open = |link| RouterInput::Open(link, Arc::default());
        let message = |socket| RouterInput::Message(busy, ToRouter::SocketClosed { socket });
        let mut expected = vec![open(quiet), open(busy), message(0), message(1), message(2)];
        for input in expected.clone() {
            assert_eq!(centres.send_to_routers(input), Ok(()));
        }
        assert_eq!(centres.send_to_routers(message(3)), Err(busy));
        centres.send_to_routers(RouterInput::Close(quiet)).unwrap();
        expected.extend([busy, quiet].map(RouterInput::Close));
        assert_eq!(std::iter::from_fn(|| queue.try_recv().ok()).collect::<Vec<_>>(), expected);

        centres.send_to_routers(message(4)).unwrap();
        centres.send_to_routers(RouterInput::Close(busy)).unwrap();
        assert!(queue.is_empty());
    }
}
