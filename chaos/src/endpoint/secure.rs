//! SRTP (RFC 3711) of one call of an agent.

use pop_media::srtp::{Inbound, MasterKey, Outbound, SrtpError, TRAILER_BYTES_MAX};

/// Both directions.
#[derive(Debug)]
pub(super) struct Secure {
    outbound: Outbound,
    inbound: Inbound,
    theirs: MasterKey,
    pub(super) replayed: u64,
}

impl Secure {
    pub(super) fn new(ours: &MasterKey, theirs: &MasterKey) -> Self {
        let outbound = Outbound::new(ours);
        let inbound = Inbound::new(theirs);
        Self { outbound, inbound, theirs: theirs.clone(), replayed: 0 }
    }

    /// A new key of the far side begins anew; ours stays, and so does our packet index: many phones
    /// do it so.
    pub(super) fn follow(&mut self, theirs: &MasterKey) {
        if self.theirs != *theirs {
            self.inbound = Inbound::new(theirs);
            self.theirs = theirs.clone();
        }
    }

    /// Protects a packet; `None`: it must not be sent.
    pub(super) fn protect(&mut self, mut packet: Vec<u8>) -> Option<Vec<u8>> {
        let length = packet.len();
        packet.resize(length + TRAILER_BYTES_MAX, 0);
        let length = self.outbound.protect(&mut packet, length).ok()?;
        packet.truncate(length);
        Some(packet)
    }

    /// Opens a packet; `None`: it is of no key of the far side.
    pub(super) fn open(&mut self, packet: &[u8]) -> Option<Vec<u8>> {
        let mut packet = packet.to_vec();
        let opened = self.inbound.open(&mut packet);
        self.replayed += u64::from(matches!(opened, Err(SrtpError::Replayed)));
        packet.truncate(opened.ok()?);
        Some(packet)
    }
}
