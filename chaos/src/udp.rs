//! Blocking reads of UDP sockets.

use std::io;
use std::net::{SocketAddr, UdpSocket};

/// Like `recv_from`, but goes on after a signal. With a read timeout, Linux does not restart the call, and a
/// process that has children gets `SIGCHLD` at any time (signal(7)).
pub fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
    loop {
        match socket.recv_from(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
