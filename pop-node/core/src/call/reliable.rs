//! Reliable provisional responses to a caller (RFC 3262); those of callees are in `egress/forks.rs`.
//!
//! One is sent at a time, and what comes meanwhile, the answer too, waits for the PRACK.

use pop_sip::sip::{HeaderName, Request, Response, ServerTx};
use proto::call::{CallAnswer, CallProgress};
use proto::time::Instant;

use crate::resources::Resources;

#[derive(Debug)]
pub(crate) struct Reliable {
    next: u32,
    waiting: Option<u32>,
    held: Option<HeldResponse>,
}

/// A response that waits for the PRACK.
#[derive(Debug)]
pub(super) enum HeldResponse {
    Progress(CallProgress),
    Answer(CallAnswer),
}

impl Reliable {
    /// `random` begins the numbers (RFC 3262 §3).
    pub(super) fn new(random: u64) -> Self {
        let next = u32::try_from(random & 0x3fff_ffff).unwrap_or(0) + 1;
        Self { next, waiting: None, held: None }
    }

    /// Returns `None` for a caller that does not require it.
    pub(crate) fn wanted(request: &Request, random: impl FnOnce() -> u64) -> Option<Self> {
        request.headers.has_token(&HeaderName::Require, "100rel").then(|| Self::new(random()))
    }

    /// Returns whether something waits for its PRACK.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    pub(super) fn holds_answer(&self) -> bool {
        matches!(self.held, Some(HeldResponse::Answer(_)))
    }

    /// Keeps it until the PRACK comes; an answer is not replaced by ringing, nor is early media.
    pub(super) fn hold(&mut self, mut held: HeldResponse) {
        if let (Some(HeldResponse::Progress(old)), HeldResponse::Progress(new)) =
            (&mut self.held, &mut held)
        {
            new.media = new.media.take().or(old.media.take());
        }
        if !self.holds_answer() {
            self.held = Some(held);
        }
    }

    pub(super) fn send(
        &mut self,
        tx: ServerTx,
        response: Response,
        resources: &mut Resources,
        now: Instant,
    ) {
        if resources.endpoint.respond_reliably(tx, response, self.next, now) {
            self.waiting = Some(self.next);
            self.next = self.next.saturating_add(1);
        }
    }

    /// Takes a PRACK for the INVITE `tx` with this CSeq. Returns `None` if nothing waits for it, else what
    /// was held.
    pub(super) fn accept_prack(
        &mut self,
        tx: ServerTx,
        invite: &Request,
        prack: &Request,
        resources: &mut Resources,
    ) -> Option<Option<HeldResponse>> {
        let rack = prack.headers.rack()?;
        let is_ours = Some(rack.rseq) == self.waiting && invite.headers.cseq() == Some(rack.cseq);
        if !is_ours || !resources.endpoint.acknowledge(tx, rack.rseq) {
            return None;
        }
        self.waiting = None;
        Some(self.held.take())
    }

    /// The candidate that was held for is gone.
    pub(super) fn forget_held(&mut self) {
        self.held = None;
    }
}
