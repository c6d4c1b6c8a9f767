//! A half leaves its call and becomes a half of another one, while its peer keeps its dialog.

use pop_media::media::{Direction, Lane};
use pop_sip::sip::Status;
use proto::id::{LegId, StreamId};
use proto::time::{Duration, Instant};

use super::Transfer;
use crate::call::moving::Move;
use crate::call::reinvite::{Exchange, full_offer};
use crate::call::session::Session;
use crate::call::{Name, Turn};
use crate::resources::{EndCause, Link, Record};

const RESUMES_MAX: u8 = 3;
/// Long enough for a re-INVITE of the peer that crossed ours (RFC 3261 §14.1).
const RESUME_AGAIN: Duration = Duration::from_secs(2);

/// The half's identity in the new call.
pub(super) struct Successor {
    pub(super) name: Name,
    pub(super) record: Record,
    pub(super) link: Option<Link>,
    pub(super) peer_leg: Option<LegId>,
    pub(super) receive: StreamId,
}

/// The transferor may have left the peer on hold.
#[derive(Debug, Clone, Copy)]
pub(super) struct Resume {
    at: Instant,
    tries: u8,
}

impl Transfer {
    /// Submits the record of the old call, whose other half has sent its final message.
    pub(super) fn switch(
        &mut self,
        successor: Successor,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        let cause = EndCause::Transferred;
        let old = Name::of(turn.half);
        let ended = self.deserted.take().map_or(turn.now, |(at, _)| at);
        turn.hooks.note_end(old.other(), cause);
        turn.hooks.forget_name(old);
        let half = &mut *turn.half;
        let resources = &mut *turn.resources;
        half.leg.disconnect(resources);
        resources.records.past.add(half.call_id, half.timeline(), cause, ended);
        if half.counts() {
            let mut cdr = half.closed_record(resources.config.id.clone(), cause, Status::OK, ended);
            let missing = half.peer_leg.map(|leg| (leg, crate::resources::LegSide::Out));
            turn.hold_record(old, &mut cdr, false);
            turn.resources.records.add(cdr, missing.into_iter().collect(), turn.now);
        }
        let half = &mut *turn.half;
        let Successor { name, record, link, peer_leg, receive } = successor;
        turn.resources.history.join(half.key.0, name.call_id);
        let peer = link.as_ref().and_then(Link::peer).cloned();
        half.record = Record { answered: Some(turn.now), peer, ..record };
        half.link = link;
        half.receive = receive;
        half.far_leg = None;
        half.sent_report = None;
        turn.recount(|half| {
            half.call_id = name.call_id;
            half.side = name.side;
            half.peer_leg = peer_leg;
        });
        session.exchange.disown(turn.resources, turn.now);
        session.orphaned = None;
        session.wish = Direction::SendRecv;
        self.resume = Some(Resume { at: turn.now, tries: 0 });
    }

    pub(super) fn resume_at(&self, session: &Session) -> Option<Instant> {
        let is_free = matches!(session.exchange, Exchange::Idle) && session.moving.is_none();
        self.resume.filter(|_| is_free).map(|resume| resume.at)
    }

    pub(super) fn lift_hold(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        let is_due = self.resume_at(session).is_some_and(|at| at <= turn.now);
        let Some(Resume { tries, .. }) = self.resume.take_if(|_| is_due) else { return };
        let is_held = turn
            .half
            .leg
            .media
            .agreed
            .is_some_and(|agreed| agreed.direction != Direction::SendRecv);
        if is_held && session.wish == Direction::SendRecv && tries < RESUMES_MAX {
            self.resume = Some(Resume { at: turn.now + RESUME_AGAIN, tries: tries + 1 });
            session.offer_unasked(full_offer(turn.half, session.wish), turn);
        }
    }
}

impl Session {
    /// All legs of a call are on one lane. A leg that changes it gets another port, to which its peer is
    /// re-INVITEd. Returns false if there is none.
    pub(super) fn change_lane(&mut self, lane: Lane, turn: &mut Turn<'_>) -> bool {
        if Lane::of(turn.half.leg.id) == lane {
            return true;
        }
        if !turn.half.leg.reopen_on(lane, turn.half.key, turn.resources, turn.now) {
            return false;
        }
        let direction = turn.half.leg.media.remote.as_ref().map(|remote| remote.direction);
        let mut moving =
            Move::new(turn.resources.config.id.clone(), direction.unwrap_or_default(), turn.now);
        moving.opened = false;
        moving.has_new_port = true;
        self.moving = Some(Box::new(moving));
        true
    }
}
