//! A half that is a guest of another call. It has no program: its parent's says what it hears.

use pop_core::call::{EndCause, reports_loss};
use proto::call::{CallBye, CallGuest, CallJoin};
use proto::id::CallId;

use super::{GuestRef, Half};
use crate::node::saved::SavedCall;
use crate::node::shared::Shared;
use crate::program::GuestStage;

impl GuestStage {
    pub(super) fn of_bye(bye: &CallBye) -> Self {
        if bye.reason == EndCause::Transferred.name() {
            Self::Joined
        } else if reports_loss(bye) {
            Self::Lost
        } else {
            Self::HungUp
        }
    }
}

impl Half {
    /// Makes the half of a guest that this call is about to place. `saved` has its numbers.
    pub(in crate::node) fn make_guest(&self, saved: SavedCall, shared: &mut Shared) -> Self {
        let saved = SavedCall {
            room_node: self.record.saved.room_node.clone(),
            room_region: self.record.saved.room_region.clone(),
            is_of_centre: true,
            ..saved
        };
        let app = proto::control::App::clone(&self.app);
        let mut guest = Self::new(CallId(shared.new_id()), app, saved, shared);
        let parent = self.record.call.0.to_vec();
        guest.orders.guest = Some(CallGuest { parent, join_id: shared.new_id().to_vec() });
        guest.orders.verb = "Guest".to_owned();
        // On another lane it would need a re-INVITE to become the callee.
        guest.leg.lane = self.leg.lane;
        guest
    }

    pub(in crate::node) fn parent(&self) -> Option<CallId> {
        CallId::from_slice(&self.orders.guest.as_ref()?.parent)
    }

    pub(in crate::node) fn verb(&self) -> &str {
        self.program.as_ref().map_or(&self.orders.verb, |program| program.verb())
    }

    /// Returns `None` while the guest is at no POP or on its way to another node.
    pub(in crate::node) fn guest_stage(&self) -> Option<GuestStage> {
        if self.has_moved || self.suspended.is_some() {
            None
        } else if !self.record.status.is_over() {
            Some(if self.is_answered() { GuestStage::Answered } else { GuestStage::Ringing })
        } else if self.record.answered_unix_ms.is_none() {
            Some(GuestStage::Refused(self.refusal()))
        } else {
            Some(self.ending.unwrap_or(GuestStage::Lost))
        }
    }

    pub(in crate::node) fn to_guest_ref(&self) -> GuestRef {
        let join = self.orders.guest.as_ref().zip(self.owner.as_ref()).map(|(guest, owner)| {
            CallJoin { call_id: guest.join_id.clone(), pop_id: owner.peer.to_string() }
        });
        GuestRef { key: self.key, number: self.record.saved.guest, join }
    }
}
