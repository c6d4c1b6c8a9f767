//! The conferences at this node: who may join, when one starts and ends, its callbacks, and its mix.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use proto::control::App;
use proto::id::CallId;
use proto::time::Instant;

use super::Node;
use super::record::account;
use super::rooms::conference_name;
use super::shared::Shared;
use crate::call_params::rfc2822;
use crate::document::{self, ConferenceEvent, PARTICIPANTS_MAX};
use crate::job::Reason;
use crate::mixer::{Channels, Mix, Voice};
use crate::program::{ConferenceState, DialStatus, Input, TICK};
use crate::sound::{Frame, SILENCE, tone};

const BEEP_FRAMES: u32 = 12;
const ENTER_HZ: usize = 880;
const EXIT_HZ: usize = 440;
const ENDED_MAX: usize = 1_000;
/// The channel of everybody. Each participant has one more, for its coaches.
const PUBLIC: u64 = 1;

#[derive(Debug, Default)]
pub(super) struct Conferences {
    by_key: BTreeMap<u64, Conference>,
    keys: BTreeMap<String, u64>,
    /// The ids of the last ones that a participant ended, for those who were between two nodes then.
    ended: VecDeque<String>,
}

#[derive(Debug)]
struct Conference {
    name: String,
    state: ConferenceState,
    participants: Vec<Participant>,
    beep_hz: usize,
    beep_frames: u32,
}

#[derive(Debug)]
struct Participant {
    key: u64,
    sid: String,
    app: Arc<App>,
    verb: document::Conference,
    /// What its program plays.
    prompt: Frame,
}

impl Conferences {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }
}

impl Conference {
    /// Adopts what a participant knows from another node. Of two conferences that meet, the older one stays.
    fn merge(&mut self, known: &ConferenceState) {
        let has_started = self.state.has_started || known.has_started;
        let sequence = self.state.sequence.max(known.sequence);
        if (known.created_unix_ms, &known.sid) < (self.state.created_unix_ms, &self.state.sid) {
            self.state = known.clone();
        }
        self.state.has_started = has_started;
        self.state.sequence = sequence;
    }

    /// Returns why a participant may not join. One who had joined at another node may exceed `maxParticipants`.
    fn check(
        &self,
        verb: &document::Conference,
        is_new: bool,
    ) -> Option<(DialStatus, &'static str)> {
        let limit = if is_new { self.state.participants_max } else { PARTICIPANTS_MAX };
        let mut labels = self.participants.iter().map(|one| &one.verb.label);
        if self.participants.len() >= limit as usize {
            Some((DialStatus::Busy, "it is full"))
        } else if is_new && !verb.label.is_empty() && labels.any(|label| *label == verb.label) {
            Some((DialStatus::Failed, "another participant has its participantLabel"))
        } else {
            None
        }
    }

    fn add(&mut self, participant: Participant, is_new: bool, shared: &mut Shared, now: Instant) {
        if self.state.callback.is_none() {
            self.state.callback.clone_from(&participant.verb.callback);
            self.state.events = participant.verb.events;
            self.state.callback_app.clone_from(&participant.app.app_id);
        }
        if is_new {
            self.report(ConferenceEvent::Join, &participant, shared, now);
        }
        let verbs = self.participants.iter().chain([&participant]).map(|one| &one.verb);
        let has_moderator = verbs.into_iter().any(|verb| verb.starts_on_enter);
        if !self.state.has_started && has_moderator && !self.participants.is_empty() {
            self.state.has_started = true;
            self.report(ConferenceEvent::Start, &participant, shared, now);
        }
        if is_new && participant.verb.beeps_on_enter {
            self.beep(ENTER_HZ);
        }
        self.participants.push(participant);
    }

    fn beep(&mut self, hz: usize) {
        self.beep_hz = hz;
        self.beep_frames = if self.state.has_started { BEEP_FRAMES } else { 0 };
    }

    /// `by` is the participant who has caused the event.
    fn report(
        &mut self,
        event: ConferenceEvent,
        by: &Participant,
        shared: &mut Shared,
        now: Instant,
    ) {
        let state = &mut self.state;
        let Some(hook) = state.callback.as_ref().filter(|_| state.events & event.bit() != 0) else {
            return;
        };
        state.sequence += 1;
        let verb = &by.verb;
        let flag = |is_set: bool| if is_set { "true" } else { "false" };
        let account = account(&by.app.tenant);
        let sequence = state.sequence.to_string();
        let timestamp = rfc2822(shared.unix_ms(now));
        let mut params = vec![
            ("AccountSid", account.as_str()),
            ("ConferenceSid", &state.sid),
            ("FriendlyName", &verb.name),
            ("SequenceNumber", &sequence),
            ("Timestamp", &timestamp),
            ("StatusCallbackEvent", event.label()),
        ];
        match event {
            ConferenceEvent::Start => {}
            ConferenceEvent::End if verb.ends_on_exit => params.extend([
                ("ReasonConferenceEnded", "participant-with-end-conference-on-exit-left"),
                ("CallSidEndingConference", &by.sid),
            ]),
            ConferenceEvent::End => params.push(("ReasonConferenceEnded", "last-participant-left")),
            ConferenceEvent::Join | ConferenceEvent::Leave => {
                params.extend([
                    ("CallSid", by.sid.as_str()),
                    ("Muted", flag(verb.is_muted)),
                    ("Hold", "false"),
                    ("Coaching", flag(verb.coached.is_some())),
                    ("StartConferenceOnEnter", flag(verb.starts_on_enter)),
                    ("EndConferenceOnExit", flag(verb.ends_on_exit)),
                ]);
                params.extend(verb.coached.as_deref().map(|sid| ("CallSidToCoach", sid)));
                params
                    .extend((!verb.label.is_empty()).then_some(("ParticipantLabel", &*verb.label)));
            }
        }
        let key = format!("{}-{sequence}-{}-{}", state.sid, event.label(), by.sid);
        let app = shared.view.app(&state.callback_app).filter(|app| app.tenant == by.app.tenant);
        if let Some(app) = app.cloned() {
            shared.notify_hook(&Arc::new(app), hook, key, &params);
        }
    }

    fn channels(&self, index: usize, verb: &document::Conference) -> Channels {
        let private = |index: usize| PUBLIC << (index + 1);
        let speaks = match &verb.coached {
            _ if verb.is_muted => 0,
            Some(sid) => {
                self.participants.iter().position(|one| one.sid == *sid).map_or(0, private)
            }
            None => PUBLIC,
        };
        match self.state.has_started {
            true => Channels { speaks, hears: PUBLIC | private(index) },
            false => Channels::default(),
        }
    }
}

impl Node {
    /// Lets a half leave or join a conference, as its program says.
    pub(super) fn follow_conference(&mut self, key: u64, now: Instant) {
        let Some(half) = self.halves.get(&key) else { return };
        let has_joined = half.program.as_ref().is_some_and(|own| own.conference_state().is_some());
        if half.conference.is_some() && (half.has_moved || !has_joined) {
            self.leave_conference(key, now);
        }
        let half =
            self.halves.get(&key).filter(|half| half.conference.is_none() && !half.has_moved);
        let Some((half, name)) = half.and_then(|half| Some((half, conference_name(half)?))) else {
            return;
        };
        if self.find_room_node(half, now).is_none_or(|node| node == self.shared.config.id) {
            self.join_conference(key, name, now);
        }
    }

    fn join_conference(&mut self, key: u64, name: String, now: Instant) {
        let Some(half) = self.halves.get_mut(&key) else { return };
        let Some(program) = &half.program else { return };
        let Some(verb) = program.conference().cloned() else { return };
        let known = program.conference_state().cloned();
        if known.as_ref().is_some_and(|known| self.conferences.ended.contains(&known.sid)) {
            return self.dismiss(key, DialStatus::Completed, now);
        }
        let shared = &mut self.shared;
        let room =
            *self.conferences.keys.entry(name.clone()).or_insert_with(|| shared.new_number());
        let conference = self.conferences.by_key.entry(room).or_insert_with(|| {
            self.ticks.insert((now + TICK, room));
            let state = known.clone().unwrap_or_else(|| ConferenceState {
                sid: format!("CF{}", CallId(shared.new_id())),
                created_unix_ms: shared.unix_ms(now),
                participants_max: verb.participants_max,
                ..ConferenceState::default()
            });
            Conference { name, state, participants: Vec::new(), beep_hz: 0, beep_frames: 0 }
        });
        if let Some((status, why)) = conference.check(&verb, known.is_none()) {
            let why = format!("the call cannot join the <Conference>: {why}");
            half.note_fault(Reason::Forbidden.because(why), shared);
            return self.dismiss(key, status, now);
        }
        if let Some(known) = &known {
            conference.merge(known);
        }
        half.conference = Some(room);
        half.leg.set_mixed(true);
        let participant = Participant {
            key,
            sid: half.record.sid(),
            app: half.app.clone(),
            verb,
            prompt: SILENCE,
        };
        conference.add(participant, known.is_none(), shared, now);
        self.publish_conference(room, now);
    }

    /// A half that goes on at another node leaves without a word.
    fn leave_conference(&mut self, key: u64, now: Instant) {
        let Some(half) = self.halves.get_mut(&key) else { return };
        let Some(room) = half.conference.take() else { return };
        half.leg.set_mixed(false);
        let is_silent = half.has_moved || half.record.may_have_moved;
        let Some(conference) = self.conferences.by_key.get_mut(&room) else { return };
        let Some(at) = conference.participants.iter().position(|one| one.key == key) else {
            return;
        };
        let leaver = conference.participants.remove(at);
        let is_ended = !is_silent && leaver.verb.ends_on_exit;
        if !is_silent {
            conference.report(ConferenceEvent::Leave, &leaver, &mut self.shared, now);
            if leaver.verb.beeps_on_exit {
                conference.beep(EXIT_HZ);
            }
        }
        if !is_ended && !conference.participants.is_empty() {
            return self.publish_conference(room, now);
        }
        let Some(mut conference) = self.conferences.by_key.remove(&room) else { return };
        self.conferences.keys.remove(&conference.name);
        for other in std::mem::take(&mut conference.participants) {
            conference.report(ConferenceEvent::Leave, &other, &mut self.shared, now);
            self.dismiss(other.key, DialStatus::Completed, now);
        }
        if !is_silent {
            conference.report(ConferenceEvent::End, &leaver, &mut self.shared, now);
        }
        if is_ended {
            let ended = &mut self.conferences.ended;
            ended.drain(..ended.len().saturating_sub(ENDED_MAX - 1));
            ended.push_back(conference.state.sid);
        }
    }

    /// Ends a half's Conference verb. Its next tick follows up on what its program does next.
    fn dismiss(&mut self, key: u64, status: DialStatus, now: Instant) {
        self.change_alone(key, now, |half, _| {
            half.conference = None;
            half.leg.set_mixed(false);
            half.feed(Input::ConferenceEnded(status), now);
        });
    }

    /// Gives each participant's program the state to save, and chooses the one that records.
    fn publish_conference(&mut self, room: u64, now: Instant) {
        let Some(conference) = self.conferences.by_key.get(&room) else { return };
        let is_recording = |key| {
            let program = self.halves.get(&key).and_then(|half| half.program.as_ref());
            program.is_some_and(|program| program.is_recording_conference())
        };
        let willing = conference.participants.iter().filter(|one| one.verb.recording.is_some());
        let is_coached = |one: &Participant| {
            conference.participants.iter().any(|it| it.verb.coached.as_ref() == Some(&one.sid))
        };
        let hears_coaching = |one: &Participant| one.verb.coached.is_some() || is_coached(one);
        let recorder = willing.min_by_key(|one| (hears_coaching(one), !is_recording(one.key)));
        let recorder = recorder.map(|one| one.key);
        let state = conference.state.clone();
        for key in Vec::from_iter(conference.participants.iter().map(|one| one.key)) {
            let input =
                Input::Conference { state: state.clone(), is_recorder: recorder == Some(key) };
            self.change_alone(key, now, |half, _| half.feed(input, now));
        }
    }

    pub(super) fn set_conference_prompt(&mut self, key: u64, prompt: &Frame) {
        let room = self.halves.get(&key).and_then(|half| half.conference);
        let conference = room.and_then(|room| self.conferences.by_key.get_mut(&room));
        let mut participants = conference.into_iter().flat_map(|one| &mut one.participants);
        if let Some(participant) = participants.find(|one| one.key == key) {
            participant.prompt = *prompt;
        }
    }

    /// Plays the next frame. Returns `None` if no conference has this key.
    pub(super) fn tick_conference(&mut self, room: u64, now: Instant) -> Option<()> {
        for (key, frame) in self.mix_conference(room)? {
            if let Some(half) = self.halves.get_mut(&key).filter(|half| half.owner.is_some()) {
                half.leg.play(&frame, &mut self.shared.media, now);
            }
        }
        Some(())
    }

    /// Returns the next frame for each participant's half.
    pub(super) fn mix_conference(&mut self, room: u64) -> Option<Vec<(u64, Frame)>> {
        let conference = self.conferences.by_key.get_mut(&room)?;
        let beep = conference.beep_frames.checked_sub(1);
        conference.beep_frames = beep.unwrap_or(0);
        let beep = beep.map(|left| tone(conference.beep_hz, BEEP_FRAMES - left));
        let participants = conference.participants.iter().enumerate();
        let voices = Vec::from_iter(participants.clone().map(|(index, one)| Voice {
            channels: conference.channels(index, &one.verb),
            frame: self.halves.get_mut(&one.key).map_or(SILENCE, |half| half.leg.pop()),
        }));
        let mix = Mix::new(&voices);
        let prompt = |one: &Participant| beep.unwrap_or(one.prompt);
        Some(
            participants.map(|(index, one)| (one.key, mix.heard_by(index, &prompt(one)))).collect(),
        )
    }
}
