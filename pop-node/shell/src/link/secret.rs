//! The secret behind connection ids and stateless resets, kept over restarts (RFC 9000 §10.3).
//!
//! With it a new process recognises packets meant for the one before and tells their sender so,
//! who then dials again at once instead of waiting for its idle timeout. It is not derived from the
//! certificate's key, because that changes with each renewal.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use proto::id::PopId;
use quinn::EndpointConfig;
use quinn_proto::HashedConnectionIdGenerator;

const BYTES: usize = 32;

/// The content of `overlay.key` in the data directory.
pub(super) struct Secret(Key);

impl Secret {
    /// Uses the secret on disk, or else `fresh`, which is written there. A POP also works without the file.
    pub(super) fn keep(data_dir: &Path, fresh: [u8; BYTES]) -> Self {
        let path = data_dir.join("overlay.key");
        let kept = std::fs::read(&path).ok().filter(|kept| kept.len() == BYTES);
        if kept.is_none()
            && let Err(error) = mesh_host::files::write(&path, &fresh, 0o600)
        {
            let path = path.display();
            tracing::warn!(%path, %error, "cannot save the QUIC reset key: other POPs will be slow to detect a restart");
        }
        Self(Key::new(HMAC_SHA256, kept.as_deref().unwrap_or(&fresh)))
    }

    /// Each socket gets keys of its own, also on a cloned disk. Otherwise one would hand out the
    /// tokens that reset the connections of another (RFC 9000 §21.11).
    pub(super) fn endpoint(&self, own: &PopId, socket: SocketAddr) -> EndpointConfig {
        let derive = |what: &str| hmac::sign(&self.0, format!("{what} {own} {socket}").as_bytes());
        let reset = Key::new(HMAC_SHA256, derive("reset").as_ref());
        let ids = derive("ids").as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes);
        let mut config = EndpointConfig::new(Arc::new(reset));
        config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
        config
    }
}
