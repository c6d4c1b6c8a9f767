//! Restores a half at this POP from its checkpoint.

use pop_sip::sip::Flow;
use proto::id::{LegId, PopId};
use proto::time::Instant;

use super::checkpoint::{Name, Place, RestoredHalf};
use super::in_place::InPlace;
use super::{Move, raise_cseq, rank};
use crate::call::liveness::{Liveness, RestoredTimer};
use crate::call::reinvite::Exchange;
use crate::call::session::Session;
use crate::call::transfer::Transfer;
use crate::call::{Call, Half, HalfParams, Leg, LegSetup, State, TakeoverHooks, Turn};
use crate::resources::{CallKey, Resources};

#[derive(Debug)]
pub(crate) struct AdoptParams {
    pub(crate) key: CallKey,
    pub(crate) leg: LegId,
    pub(crate) from: PopId,
    /// The peer is re-INVITEd at this time.
    pub(crate) at: Instant,
    /// Its POP asked for it.
    pub(crate) is_requested: bool,
    /// Its POP does not reach the peer, and ends the call then.
    pub(crate) until: Option<Instant>,
    /// The POP of the other half, if that stays where it is.
    pub(crate) far: Option<PopId>,
    /// It continues there without a re-INVITE.
    pub(crate) place: Option<Place>,
}

impl Call {
    /// Makes the half of a checkpoint at this POP. Returns `None` if there is no port, no trunk or no SIP
    /// address of ours for it.
    pub(crate) fn adopt(
        restored: RestoredHalf,
        taking: AdoptParams,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) -> Option<Self> {
        let AdoptParams { key, leg, from, at, is_requested, until, far, place } = taking;
        // Its own is needed in any case, should the peer have to follow after all.
        let home = restored.first_flow(resources)?;
        let flow = place.as_ref().map_or(home, |place| Flow { local: place.sip, ..home });
        let (call_id, tag) = (restored.dialog.call_id.clone(), restored.dialog.local.tag());
        let media = place.as_ref().map(|place| place.media);
        // The previous POP gave the peer an address of its family.
        let advertised = restored.carried.sent.audio_at(restored.carried.section);
        let peer = advertised.map_or(flow.remote.ip(), |advertised| advertised.ip());
        let trunk = restored.trunk.clone();
        let opening = LegSetup { id: leg, trunk, flow, call_id, tag, media, peer };
        let mut leg = Leg::open(key, opening, resources, now)?;
        if let Some(phone) = restored.phone {
            resources.phones.changed.insert(phone.account.clone());
            leg.sip.follow(phone, key, resources, now);
        }
        let rank = rank(&restored.standbys, resources);
        leg.media.note_far(&restored.far.to_proto());
        let agreed_before = Some((restored.codec, restored.carried.encrypted));
        leg.media.resume(restored.carried, restored.described);
        leg.measured.silent_since = restored.sends_media.then_some(now);
        leg.media.skip_versions(rank);
        leg.media.sequence = restored.sequence;
        leg.media.earlier_streams = Some(rank);
        let mut dialog = restored.dialog;
        dialog.contact = resources.contact_in(&dialog, None, &flow);
        raise_cseq(&mut dialog, rank);
        // A connection that the peer opened ended at the POP before (RFC 3261 §18.4).
        leg.sip.reconnect(&dialog, resources, now);
        let Name { call_id, side } = restored.name;
        let params = HalfParams { key, call_id, side, link: None, peer_leg: None };
        let mut record = restored.record;
        record.moved_from = Some(from.clone());
        record.peer = far;
        let mut half = Half::new(params, leg, record, resources);
        half.is_shared = true;
        half.has_late_times = restored.has_late_times;
        half.failed_over = (!is_requested).then_some(now);
        half.far = Some(restored.far);
        half.transfer = restored.kept.map(|kept| Transfer::restore(*kept));
        half.adopt_cap_ticket(restored.charge, resources, now);
        half.program = restored.program.map(|program| program.resume());
        half.is_held = half.program.as_ref().is_some_and(|program| program.is_holding());
        let passed_on = restored.timer.passed_on || until.is_some();
        let timer = RestoredTimer { passed_on, ..restored.timer };
        let turn = &mut Turn { half: &mut half, resources, hooks, now };
        let mut liveness = Liveness::resume(timer, turn);
        if !is_requested {
            liveness.await_reinvite(at, turn);
        }
        let moving = Move {
            opened: false,
            at: Some(at),
            agreed_before,
            expects_media: restored.sends_media,
            is_requested,
            until,
            standbys: restored.standbys,
            in_place: place.map(|place| InPlace::new(place, restored.codec)),
            ..Move::new(from, restored.direction, now)
        };
        let mut session = Session::new(dialog, restored.wish, Exchange::Idle, liveness);
        session.moving = Some(Box::new(moving));
        Some(Self { half, state: State::Talking(Box::new(session)) })
    }
}
