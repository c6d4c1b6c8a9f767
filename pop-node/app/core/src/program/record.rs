//! Recordings, which recorders make and the program only orders, and the verb Record.

use std::mem::replace;

use super::{Effect, Program, Stage};
use crate::centre::Capture;
use crate::document::{MESSAGE_S_MAX, Record, Recording};
use crate::job::{Fault, Job, Reason};
use crate::sound::{
    FRAMES_A_SECOND, Frame, RATE, SILENCE, Sound, VoiceDetector, audible_range, tone,
};

const RUNNING_MAX: usize = 3;
/// Includes recordings that have stopped and are not stored yet.
const TRACKED_MAX: usize = 6;
const BEEP_FRAMES: u32 = 15;

/// A voice message captured by a Record verb.
#[derive(Debug)]
pub(super) struct Message {
    verb: Record,
    beep_left: u32,
    frames: u32,
    voice: VoiceDetector,
    /// Kept only for `sendTo` and the transcript: a node cannot read what recorders have sealed.
    sound: Vec<i16>,
}

impl Message {
    pub(super) fn ends_with(&self, key: char) -> bool {
        self.verb.finish_keys.contains(key)
    }

    pub(super) fn process_audio(&mut self, frame: &Frame) {
        if self.beep_left == 0 && !self.is_over() {
            self.frames += 1;
            self.voice.process_audio(frame);
            let is_wanted = self.verb.send_to.is_some() || self.verb.transcribe_to.is_some();
            if is_wanted && self.fits_in_memory() {
                self.sound.extend(frame);
            }
        }
    }

    fn is_over(&self) -> bool {
        let quiet_s = self.voice.quiet_frames / FRAMES_A_SECOND;
        self.frames / FRAMES_A_SECOND >= self.verb.length_s
            || (1..=quiet_s).contains(&self.verb.timeout_s)
    }

    fn fits_in_memory(&self) -> bool {
        self.frames <= MESSAGE_S_MAX * FRAMES_A_SECOND
    }

    /// Returns the sound, if the caller spoke and all of it was kept.
    fn to_sound(&self) -> Option<Sound> {
        let kept = match self.verb.recording.trims_silence {
            true => self.sound.get(audible_range(&self.sound, RATE / 1000))?,
            false => self.sound.as_slice(),
        };
        (self.voice.has_spoken && self.fits_in_memory()).then(|| kept.into())
    }

    fn seconds(&self) -> String {
        self.frames.div_ceil(FRAMES_A_SECOND).to_string()
    }
}

/// Returns how requests name a recording.
pub(super) fn name(recording: &Recording) -> [(&str, &str); 2] {
    [("RecordingSid", &recording.sid), ("RecordingUrl", &recording.url)]
}

impl Program {
    /// A node that resumes it beeps again, because the audio for `sendTo` restarts.
    pub(super) fn begin_record(&mut self, verb: Record) -> Result<(), Fault> {
        self.start_recording_of_verb(Some(verb.recording.clone()))?;
        self.stage = Stage::Recording(Box::new(Message {
            beep_left: if verb.beep { BEEP_FRAMES } else { 0 },
            verb,
            frames: 0,
            voice: VoiceDetector::default(),
            sound: Vec::new(),
        }));
        Ok(())
    }

    pub(super) fn play_record(&mut self) -> Frame {
        let Stage::Recording(message) = &mut self.stage else { return SILENCE };
        if message.beep_left > 0 {
            message.beep_left -= 1;
            return tone(1000, self.frames);
        }
        if message.is_over() {
            self.finish_record("");
        }
        SILENCE
    }

    pub(super) fn finish_record(&mut self, digits: &str) {
        let Stage::Recording(mut message) = replace(&mut self.stage, Stage::Next) else { return };
        let action =
            message.verb.action.take().filter(|_| message.voice.has_spoken || digits.len() == 1);
        let seconds = message.seconds();
        let recording = self.stop_recording_of_verb();
        self.deliver(*message);
        let mut params = vec![("RecordingDuration", seconds.as_str()), ("Digits", digits)];
        params.extend(recording.iter().flat_map(name));
        self.proceed(action, &params);
    }

    pub(super) fn deliver(&mut self, message: Message) {
        let seconds = message.seconds();
        let key = format!("{}-message", self.state.step);
        let mut params = vec![("RecordingDuration", seconds.as_str())];
        params.extend(self.recording_of_verb().into_iter().flat_map(name));
        let sound = message.to_sound();
        let request =
            message.verb.send_to.and_then(|hook| self.write_request(&hook, &key, &params));
        if let Some((request, sound)) = request.zip(sound.clone()) {
            self.outbox.start(Job::Deliver(request, sound));
            self.state.has_left_message = true;
        }
        if let Some(callback) = message.verb.transcribe_to {
            self.transcribe_message(callback, sound);
        }
    }

    pub(super) fn capture(&self) -> Capture {
        Capture {
            recorded: self.is_recorded || self.state.recordings.iter().any(|known| !known.stopped),
            streamed: !self.state.forks.is_empty(),
            paused: self.state.private || self.recordings_paused,
        }
    }

    pub(crate) fn trims_silence(&self, number: u32) -> bool {
        self.state.recordings.iter().any(|known| known.number == number && known.trims_silence)
    }

    pub(super) fn start_recording(&mut self, recording: Recording) -> Result<u32, Fault> {
        self.state.check_size(prost::Message::encoded_len(&recording))?;
        let known = &mut self.state.recordings;
        if known.iter().filter(|known| !known.stopped).count() >= RUNNING_MAX {
            return Err(
                Reason::Recording.because("a call may have 3 recordings at once: stop one first")
            );
        }
        if known.len() >= TRACKED_MAX
            && let Some(oldest) = known.iter().position(|known| known.stopped)
        {
            known.remove(oldest);
        }
        self.state.recordings_begun += 1;
        let number = self.state.recordings_begun;
        self.outbox.push(Effect::StartRecording { number, tracks: recording.tracks() });
        known.push(Recording { number, ..recording });
        Ok(number)
    }

    /// Starts it once, however often the verb begins.
    pub(super) fn start_recording_of_verb(
        &mut self,
        recording: Option<Recording>,
    ) -> Result<(), Fault> {
        if let (Some(recording), None) = (recording, self.state.recording_of_verb) {
            self.state.recording_of_verb = Some(self.start_recording(recording)?);
        }
        Ok(())
    }

    pub(super) fn resume_recordings(&mut self) {
        self.abandon_transcripts();
        for recording in self.state.recordings.iter().filter(|recording| !recording.stopped) {
            self.outbox.push(Effect::StartRecording {
                number: recording.number,
                tracks: recording.tracks(),
            });
        }
    }

    pub(super) fn recording_of_verb(&self) -> Option<&Recording> {
        self.state
            .recordings
            .iter()
            .find(|known| Some(known.number) == self.state.recording_of_verb)
    }

    pub(super) fn stop_recording_of_verb(&mut self) -> Option<Recording> {
        let recording = self.recording_of_verb()?.clone();
        self.stop_recordings(|known| known.number == recording.number);
        Some(recording)
    }

    pub(super) fn stop_recordings(&mut self, chosen: impl Fn(&Recording) -> bool) {
        for recording in &mut self.state.recordings {
            if chosen(recording) && !replace(&mut recording.stopped, true) {
                self.outbox.push(Effect::StopRecording { number: recording.number });
            }
        }
    }

    pub(super) fn name_recording(&mut self, number: u32, sid: String, url: String) {
        let mut known = self.state.recordings.iter_mut();
        let Some(recording) = known.find(|known| known.number == number && known.sid.is_empty())
        else {
            return;
        };
        recording.sid = sid;
        recording.url = url;
        self.unsaved = true;
        if recording.reports_start {
            let recording = recording.clone();
            self.notify_recording(&recording, "in-progress", 0);
        }
    }

    pub(super) fn close_recording(&mut self, number: u32, seconds: Result<u32, String>) {
        let Some(at) = self.state.recordings.iter().position(|known| known.number == number) else {
            return;
        };
        let recording = self.state.recordings.remove(at);
        self.unsaved = true;
        let fault = match seconds {
            Ok(_) if recording.skips_completion => return,
            Ok(seconds) => return self.notify_recording(&recording, "completed", seconds),
            Err(why) => Reason::Recording.because(why),
        };
        let status = if recording.reports_absence { "absent" } else { "failed" };
        self.notify_recording(&recording, status, 0);
        match &self.stage {
            // A call continues without its recording, but a caller must not keep dictating a message that is
            // not recorded.
            Stage::Recording(message) if self.state.recording_of_verb == Some(number) => {
                if message.verb.send_to.is_none() {
                    self.fail(fault);
                }
            }
            _ => self.note(fault),
        }
    }

    fn notify_recording(&mut self, recording: &Recording, status: &str, seconds: u32) {
        let seconds = seconds.to_string();
        let key = format!("recording-{}-{status}", recording.number);
        let params =
            [name(recording), [("RecordingStatus", status), ("RecordingDuration", &seconds)]];
        let mut params = params.concat();
        let conference = Some(recording.conference_sid.as_str()).filter(|sid| !sid.is_empty());
        params.extend(conference.map(|sid| ("ConferenceSid", sid)));
        self.notify(recording.callback.as_ref(), &key, &params);
    }
}
