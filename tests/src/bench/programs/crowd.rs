//! The RTP of many callers on one socket. Sound carries a time as text, so whoever hears it knows its age.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::sys::socket::{setsockopt, sockopt};
use pop_media::rtp::{HEADER_BYTES, Header};

pub(super) fn micros() -> u64 {
    chaos::endpoint::now().as_micros()
}

/// So many frames of PCMU that say this time again and again.
pub(super) fn stamp(time: u64, frames: usize) -> String {
    format!("T{time:015}").repeat(10 * frames)
}

pub(super) fn read_stamp(sound: &[u8]) -> Option<u64> {
    let digits = sound.windows(16).find_map(|window| window.strip_prefix(b"T"))?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Times are those of [`micros`].
#[derive(Default)]
pub(super) struct Observations {
    /// The ports of the POP that are spoken to.
    pub(super) targets: Vec<SocketAddr>,
    pub(super) received: u64,
    pub(super) first_sound: BTreeMap<SocketAddr, u64>,
    /// If it is wanted: when each stamp was heard last.
    pub(super) last_heard: Option<BTreeMap<u64, u64>>,
}

/// Speaks and listens until it is dropped.
pub(super) struct Crowd {
    pub(super) address: SocketAddr,
    notes: Arc<Mutex<Observations>>,
}

pub(super) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Crowd {
    pub(super) fn start(ip: IpAddr) -> Result<Self> {
        let socket = UdpSocket::bind((ip, 0))?;
        socket.set_nonblocking(true)?;
        let room = 8 << 20;
        setsockopt(&socket, sockopt::RcvBufForce, &room)
            .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &room))?;
        let crowd = Self { address: socket.local_addr()?, notes: Arc::default() };
        let notes = Arc::downgrade(&crowd.notes);
        std::thread::spawn(move || run(&socket, &notes));
        Ok(crowd)
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Observations> {
        lock(&self.notes)
    }
}

/// A twentieth of the callers speaks in each millisecond.
fn run(socket: &UdpSocket, notes: &Weak<Mutex<Observations>>) {
    let began = Instant::now();
    let mut buffer = [0; 1_500];
    for ms in 0_u32.. {
        std::thread::sleep(Duration::from_millis(ms.into()).saturating_sub(began.elapsed()));
        let Some(notes) = notes.upgrade() else { return };
        let mut notes = lock(&notes);
        let frame = ms / 20;
        let mut packet = Vec::new();
        Header {
            marker: false,
            payload_type: 0,
            sequence: frame as u16,
            timestamp: frame * 160,
            ssrc: 1,
        }
        .write(&mut packet);
        packet.extend_from_slice(stamp(micros(), 1).as_bytes());
        for target in notes.targets.iter().skip(ms as usize % 20).step_by(20) {
            let _ = socket.send_to(&packet, target);
        }
        while let Ok((length, source)) = socket.recv_from(&mut buffer) {
            let sound = buffer.get(HEADER_BYTES..length).unwrap_or_default();
            notes.received += 1;
            if sound.iter().any(|sample| sample & 0x7f < 0x70) {
                notes.first_sound.entry(source).or_insert_with(micros);
            }
            if let Some(last_heard) = &mut notes.last_heard {
                last_heard.extend(read_stamp(sound).map(|stamp| (stamp, micros())));
            }
        }
    }
}
