//! Follows a peer that answers our offer with a media address of the other IP version.
//!
//! An answer should have the version of the offer, but a peer that has only one may answer with that.

use super::*;
use crate::call::moving::Move;

impl Session {
    /// Moves our media port to the peer's IP version, and re-INVITEs the peer once that is open.
    pub(in crate::call) fn follow_family(&mut self, turn: &mut Turn<'_>) {
        let leg = &mut turn.half.leg;
        let Some(RemoteMedia { rtp: Some(rtp), direction, .. }) = leg.media.remote else { return };
        if self.moving.is_some()
            || leg.media.has_followed_family
            || leg.media.is_away()
            || !leg.match_family(rtp.ip(), turn.resources)
        {
            return;
        }
        leg.media.has_followed_family = true;
        let mut moving = Move::new(turn.resources.config.id.clone(), direction, turn.now);
        moving.opened = false;
        moving.has_new_port = true;
        self.moving = Some(Box::new(moving));
    }
}
