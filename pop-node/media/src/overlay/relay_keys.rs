//! Proves who made a datagram that a third POP passes on.
//!
//! QUIC proves only the neighbour. So two POPs give each other a share when they connect directly, and
//! end what they send through others with a tag: HMAC-SHA-256, cut to 80 bits as in RFC 3711. The POP
//! between reads only the header, and need not know of tags. Direct datagrams have none.

use aws_lc_rs::{constant_time, hmac};
use bytes::Bytes;
use proto::id::PopId;

const TAG_BYTES: usize = 10;

/// One process contributes this to the keys that it has with another.
pub type KeyShare = [u8; 32];

/// Two processes have one key for each direction.
#[derive(Debug, Clone)]
pub struct RelayKeys {
    send: Box<hmac::Key>,
    receive: Box<hmac::Key>,
}

impl RelayKeys {
    /// Returns our share for a peer. It is the same on all connections, and says nothing of those for others.
    pub fn share(secret: &[u8; 32], peer: &PopId) -> KeyShare {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let mut share = KeyShare::default();
        share.copy_from_slice(hmac::sign(&key, peer.as_str().as_bytes()).as_ref());
        share
    }

    pub fn new(ours: KeyShare, theirs: KeyShare) -> Self {
        let key = |shares: [KeyShare; 2]| {
            Box::new(hmac::Key::new(hmac::HMAC_SHA256, shares.as_flattened()))
        };
        Self { send: key([ours, theirs]), receive: key([theirs, ours]) }
    }

    pub fn sign(&self, datagram: &[u8]) -> Bytes {
        let tag = hmac::sign(&self.send, datagram);
        [datagram, tag.as_ref().split_at(TAG_BYTES).0].concat().into()
    }

    /// Returns the datagram without its tag, if the peer made it.
    pub fn verify<'a>(&self, signed: &'a [u8]) -> Option<&'a [u8]> {
        let (datagram, tag) = signed.split_last_chunk::<TAG_BYTES>()?;
        let due = hmac::sign(&self.receive, datagram);
        constant_time::verify_slices_are_equal(due.as_ref().get(..TAG_BYTES)?, tag).ok()?;
        Some(datagram)
    }
}
