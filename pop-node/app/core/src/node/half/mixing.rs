//! The audio of a call with guests: its own leg, its callee's, and the tap for supervisors who listen.

use pop_media::media::Lane;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{CallConnect, CallJoin, MixerAnswer};
use proto::id::{LegId, PopId};
use proto::time::{Duration, Instant};

use super::Half;
use crate::mixer::{JitterBuffer, Voice};
use crate::node::leg::Leg;
use crate::node::shared::Shared;
use crate::program::{GuestCall, Party, Program};
use crate::sound::{Frame, SILENCE, Track, ringback};

/// The id of a callee's leg is its half's key with this bit, which is below those of the lane.
pub(in crate::node) const CALLEE_LEG: u64 = 1 << 47;

const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(in crate::node) struct Mixing {
    /// The guests that are still to be placed.
    pub(in crate::node) calls: Vec<GuestCall>,
    /// Those at this node.
    pub(in crate::node) guests: Vec<GuestRef>,
    callee: Option<Leg>,
    /// What the caller says and hears.
    tapped: [JitterBuffer; 2],
    ringback_frames: u32,
    keepalive_at: Instant,
}

#[derive(Debug)]
pub(in crate::node) struct GuestRef {
    pub(in crate::node) key: u64,
    pub(in crate::node) number: u32,
    pub(super) join: Option<CallJoin>,
}

impl Half {
    /// Returns whether it has guests, is one, or is in a conference.
    pub(in crate::node) fn is_in_room(&self) -> bool {
        let wants_room = |program: &Program| program.has_guests() || program.conference().is_some();
        self.record.saved.guest != 0
            || self.mixing.is_some()
            || self.conference.is_some()
            || self.program.as_ref().is_some_and(wants_room)
    }

    pub(in crate::node) fn is_mixing(&self) -> bool {
        self.mixing.is_some() && self.leg.received.is_some()
    }

    /// Asks the owner for the callee's media, or gives it back, as the program needs.
    pub(super) fn follow_mixing(&mut self, shared: &mut Shared, now: Instant) {
        let Some(program) = &self.program else { return };
        let is_used = program.has_guests() || program.mixes_callee();
        if !is_used && self.mixing.is_none() {
            return;
        }
        self.leg.set_mixed(program.mixes_caller() || self.conference.is_some());
        if !program.mixes_callee() {
            self.close_callee(shared, now);
        } else if let callee @ None = &mut self.mixing.get_or_insert_default().callee {
            let leg = callee.insert(Leg::new(LegId(self.key | CALLEE_LEG), shared.new_stream_id()));
            leg.set_mixed(true);
        }
        let mixing = self.mixing.get_or_insert_default();
        let stream = mixing.callee.as_ref().map_or(0, |leg| leg.stream().0);
        if let Some(connect) = &mut self.orders.connect {
            self.is_changed |= std::mem::replace(&mut connect.mixer_stream, stream) != stream;
        }
        if let Some(owner) =
            self.owner.as_ref().filter(|_| stream != 0 && mixing.keepalive_at <= now)
        {
            mixing.keepalive_at = now + KEEPALIVE_INTERVAL;
            shared.send_program_message(owner, ProgramKind::MixerKeepalive(true));
        }
        self.mixing.take_if(|_| !is_used);
    }

    pub(super) fn close_callee(&mut self, shared: &mut Shared, now: Instant) {
        if let Some(leg) = self.mixing.as_mut().and_then(|mixing| mixing.callee.take()) {
            leg.close(&mut shared.media, now);
        }
    }

    fn callee_leg(&mut self) -> Option<&mut Leg> {
        self.mixing.as_mut()?.callee.as_mut()
    }

    pub(super) fn join_callee(&mut self, answer: &MixerAnswer, shared: &mut Shared, now: Instant) {
        let Some(leg) = self.callee_leg().filter(|leg| leg.stream().0 == answer.stream) else {
            return;
        };
        leg.lane = Lane(u8::try_from(answer.lane).unwrap_or_default());
        let is_joined = (PopId::new(&answer.pop_id).ok().zip(answer.media.as_ref()))
            .is_some_and(|(pop, media)| leg.join(&pop, media, &mut shared.media, now));
        if !is_joined {
            shared.count_refusal("bad_message");
        }
    }

    pub(super) fn join_guest(&mut self, attempt: u32, number: u32) {
        let mut guests = self.mixing.iter().flat_map(|mixing| &mixing.guests);
        let join = guests.find(|guest| guest.number == number).and_then(|guest| guest.join.clone());
        self.orders.connect = Some(CallConnect { attempt, join, ..CallConnect::default() });
        self.is_changed = true;
    }

    pub(in crate::node) fn buffer_callee(&mut self, timestamp: u32, payload: &[u8]) {
        if let Some(leg) = self.callee_leg() {
            leg.buffer(timestamp, payload);
        }
    }

    pub(in crate::node) fn buffer_tapped(&mut self, track: Track, at: u32, samples: &[i16]) {
        if let Some([inbound, outbound]) = self.mixing.as_mut().map(|mixing| &mut mixing.tapped) {
            if track == Track::Inbound { inbound } else { outbound }.push(at, samples);
        }
    }

    /// Returns the next voices of the caller and the callee. While they talk directly, these come from the tap.
    pub(in crate::node) fn pop_voices(&mut self) -> Option<[Voice; 2]> {
        let mixing = self.mixing.as_mut()?;
        let program = self.program.as_mut()?;
        let tapped = mixing.tapped.each_mut().map(JitterBuffer::pop);
        let callee = mixing.callee.as_mut().map_or(SILENCE, Leg::pop);
        let [caller, callee] = match &self.leg.received {
            Some(buffer) if self.placing.is_some() && !buffer.has_received() => {
                mixing.ringback_frames += 1;
                [ringback(mixing.ringback_frames), callee]
            }
            Some(_) => [self.leg.pop(), callee],
            None if program.is_listening() => tapped,
            None => [SILENCE; 2],
        };
        program.stream_agent(&callee);
        let voice = |party, frame| Voice { channels: program.channels(party), frame };
        Some([voice(Party::Caller, caller), voice(Party::Callee, callee)])
    }

    pub(in crate::node) fn play_mix(
        &mut self,
        caller: &Frame,
        callee: &Frame,
        shared: &mut Shared,
        now: Instant,
    ) {
        if self.is_mixing() && self.is_answered() && self.owner.is_some() {
            self.leg.play(caller, &mut shared.media, now);
        }
        if let Some(leg) = self.callee_leg() {
            leg.play(callee, &mut shared.media, now);
        }
    }
}
