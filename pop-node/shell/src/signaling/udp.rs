//! SIP over UDP: one reading task per socket, sends without waiting.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BytesMut;
use pop_core::view::View;
use pop_sip::sip::{Flow, MAX_MESSAGE_BYTES};
use proto::control::Trunk;
use proto::id::TrunkId;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, coop};

use super::SipEvent;
use super::gate::Gate;
use crate::drops::{Drops, Reason};

/// Received messages are cut from blocks of this size; only their own bytes stay in use.
const BLOCK_BYTES: usize = 4 * MAX_MESSAGE_BYTES;
/// Holds about 200 ms of a thousand calls a second, which is less than a peer waits before it
/// retransmits. The system grants `net.core.rmem_max` at most.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// While fewer messages wait, the call machine judges each source: it may know one that the gate
/// does not know yet.
const UNFILTERED_MAX: usize = 16;
/// An overloaded POP lets datagrams gather for this long: handling them together costs far less.
const BATCH_DELAY: std::time::Duration = std::time::Duration::from_millis(10);

/// All UDP sockets, by local address.
pub struct Udp {
    sockets: BTreeMap<SocketAddr, (Arc<UdpSocket>, AbortHandle)>,
    events: mpsc::Sender<SipEvent>,
    drops: Drops,
    gate: Gate,
}

impl Udp {
    /// Starts to read all sockets. When the loop is behind, the system's buffers fill, then drop.
    pub fn start(
        sockets: Vec<std::net::UdpSocket>,
        events: &mpsc::Sender<SipEvent>,
        drops: Drops,
    ) -> io::Result<Self> {
        let mut udp =
            Self { sockets: BTreeMap::new(), events: events.clone(), drops, gate: Gate::default() };
        sockets.into_iter().try_for_each(|socket| udp.open(socket))?;
        Ok(udp)
    }

    pub(super) fn open(&mut self, socket: std::net::UdpSocket) -> io::Result<()> {
        let options = socket2::SockRef::from(&socket);
        // A larger `net.core.rmem_default` is the operator's choice. Linux reports twice what was asked for.
        if options.recv_buffer_size()? < 2 * RECEIVE_BUFFER_BYTES {
            options.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        }
        let socket = Arc::new(UdpSocket::from_std(socket)?);
        let local = socket.local_addr()?;
        let events = self.events.clone();
        let gate = self.gate.clone();
        let drops = self.drops.clone();
        let reader = tokio::spawn(read(socket.clone(), local, events, gate, drops));
        self.sockets.insert(local, (socket, reader.abort_handle()));
        Ok(())
    }

    pub(super) fn follow_trunks(&self, view: &View) {
        self.gate.set_trunks(view.acl().clone());
    }

    pub(super) fn follow_trunk(&self, id: &TrunkId, old: Option<&Trunk>, new: Option<&Trunk>) {
        self.gate.replace_trunk(id, old, new);
    }

    pub(super) fn tick(&self, is_shedding: bool) {
        self.gate.tick(is_shedding);
    }

    pub(super) fn close(&mut self, local: SocketAddr) {
        if let Some((_, reader)) = self.sockets.remove(&local) {
            reader.abort();
        }
    }

    pub(super) fn close_all(&mut self) {
        std::mem::take(&mut self.sockets).into_values().for_each(|(_, reader)| reader.abort());
    }

    /// Returns false if the kernel reports the destination as unreachable. A full buffer is a lost packet, as any
    /// other on the way: SIP sends again.
    pub(super) fn send(&self, flow: Flow, bytes: &[u8]) -> bool {
        let Some((socket, _)) = self.sockets.get(&flow.local) else { return false };
        self.gate.add_peer(flow.remote.ip());
        match socket.try_send_to(bytes, flow.remote) {
            Ok(_) => true,
            Err(error) => {
                self.drops.count(Reason::UdpSendFailed);
                error.kind() == io::ErrorKind::WouldBlock
            }
        }
    }
}

async fn read(
    socket: Arc<UdpSocket>,
    local: SocketAddr,
    events: mpsc::Sender<SipEvent>,
    gate: Gate,
    drops: Drops,
) {
    let is_busy = || events.max_capacity() - events.capacity() >= UNFILTERED_MAX;
    let mut block = BytesMut::new();
    loop {
        if block.capacity() < MAX_MESSAGE_BYTES {
            block.reserve(BLOCK_BYTES);
        }
        let received = match gate.is_shedding().then(|| socket.try_recv_buf_from(&mut block)) {
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                tokio::time::sleep(BATCH_DELAY).await;
                continue;
            }
            Some(received) => received,
            None => socket.recv_buf_from(&mut block).await,
        };
        match received {
            Ok((_, remote)) if !gate.admits(remote.ip(), is_busy()) => {
                block.clear();
                drops.count(Reason::UdpUnknownSource);
            }
            Ok((_, remote)) => {
                let flow = Flow::udp(local, remote);
                let event = SipEvent::Message { flow, bytes: block.split().freeze() };
                // While shedding, this must not yield before the queue is full. A loop on the same thread
                // would find its queue empty, and admit new calls while datagrams wait in the socket.
                if coop::unconstrained(events.send(event)).await.is_err() {
                    return;
                }
                continue;
            }
            // This is an ICMP error of something sent before: the socket is fine.
            Err(error) => tracing::debug!(%local, %error, "receiving SIP"),
        }
        coop::consume_budget().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_stranger_cannot_fill_the_queue_of_carriers() {
        let bind = |ip| std::net::UdpSocket::bind((ip, 0)).unwrap();
        let (own, carrier, stranger) = (bind("127.0.0.1"), bind("127.0.0.2"), bind("127.0.0.3"));
        own.set_nonblocking(true).unwrap();
        let local = own.local_addr().unwrap();
        let drops = Drops::default();
        let (events, mut queue) = mpsc::channel(UNFILTERED_MAX + 1);
        let udp = Udp::start(vec![own], &events, drops.clone()).unwrap();
        udp.follow_trunks(&View::default());
        udp.send(Flow::udp(local, carrier.local_addr().unwrap()), b"OPTIONS");
        for _ in 0..UNFILTERED_MAX + 40 {
            stranger.send_to(b"junk", local).unwrap();
        }
        carrier.send_to(b"INVITE", local).unwrap();
        let fill = async {
            while events.capacity() > 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), fill).await.unwrap();
        let last = std::iter::from_fn(|| queue.try_recv().ok()).last();
        assert!(matches!(last, Some(SipEvent::Message { bytes, .. }) if bytes == "INVITE"));
        assert_eq!(drops.get(Reason::UdpUnknownSource), 40);
    }

    #[tokio::test]
    async fn an_overloaded_loop_on_the_readers_thread_sees_the_whole_backlog() {
        let bind = |ip| std::net::UdpSocket::bind((ip, 0)).unwrap();
        let (own, carrier) = (bind("127.0.0.1"), bind("127.0.0.2"));
        own.set_nonblocking(true).unwrap();
        for _ in 0..200 {
            carrier.send_to(b"INVITE", own.local_addr().unwrap()).unwrap();
        }
        let (events, mut queue) = mpsc::channel(1_024);
        let udp = Udp::start(vec![own], &events, Drops::default()).unwrap();
        udp.tick(true);
        let backlog = tokio::spawn(async move { queue.recv().await.map(|_| queue.len()) });
        assert_eq!(backlog.await.unwrap(), Some(199));
    }
}
