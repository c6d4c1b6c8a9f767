//! The Gather verb: prompts that a key or speech interrupts.

use std::mem::{replace, take};

use super::player::Player;
use super::{Effect, JOB_TIMEOUT_FRAMES, Outbox, Program, Stage, State};
use crate::document::Gather;
use crate::job::{Fault, Job, JobId, Reason, Utterance};
use crate::sound::{Frame, RATE, SILENCE, VoiceDetector, level};
use crate::webhook::urls::find_event;

/// Samples kept from before speech is detected, since words begin softly.
const LEAD_IN: usize = RATE * 2 / 5;
/// A longer gap separates two sounds. The one at a comma is shorter.
const WORD_GAP_FRAMES_MAX: u32 = 20;
/// The voice detector reports speech in its fourth frame.
const UNREPORTED_FRAMES: u32 = 3;

/// The length of the speech that is going on, including the gaps between its words.
#[derive(Debug, Default)]
struct SpeechRun {
    frames: u32,
    gap_frames: u32,
    /// The lowest level that the detector has taken for speech. Half of it counts as a consonant or a word's start.
    level: u32,
}

impl SpeechRun {
    fn extend(&mut self, level: u32, is_detected: bool) {
        if self.frames == 0 {
            if is_detected {
                *self = Self { frames: UNREPORTED_FRAMES + 1, gap_frames: 0, level };
            }
        } else if is_detected || level >= (self.level / 2).max(VoiceDetector::THRESHOLD_MIN) {
            self.frames += take(&mut self.gap_frames) + 1;
            if is_detected {
                self.level = self.level.min(level);
            }
        } else if self.gap_frames < WORD_GAP_FRAMES_MAX {
            self.gap_frames += 1;
        } else {
            *self = Self::default();
        }
    }
}

#[derive(Debug)]
pub(super) struct Gathering {
    verb: Gather,
    player: Player,
    digits: String,
    /// Frames since the prompts ended, the last key, or the request for a transcript.
    waited: u32,
    voice: VoiceDetector,
    run: SpeechRun,
    speech: Vec<i16>,
    transcription: Option<JobId>,
}

impl Gathering {
    pub(super) fn listens(&self) -> bool {
        self.verb.takes_speech && self.digits.is_empty() && self.transcription.is_none()
    }

    pub(super) fn awaits(&self, job: JobId) -> bool {
        self.transcription == Some(job)
    }

    /// Half a sentence is of no use: the caller is asked again.
    pub(super) fn rewind(&mut self) {
        if self.transcription.is_none() {
            self.player.rewind();
            self.waited = 0;
            self.voice = VoiceDetector::expecting_noise();
            self.run = SpeechRun::default();
        }
    }

    pub(super) fn process_audio(&mut self, frame: &Frame, outbox: &mut Outbox) {
        if !self.listens() || !(self.verb.barge_in || self.player.has_stopped()) {
            return;
        }
        self.voice.process_audio(frame);
        self.speech.extend(frame);
        if !self.voice.has_spoken {
            self.speech.drain(..self.speech.len().saturating_sub(LEAD_IN));
            return;
        }
        self.run.extend(level(frame), self.voice.quiet_frames == 0);
        if self.run.frames >= self.verb.barge_in_frames {
            self.player.stop();
        }
        self.waited = 0;
        let paused = self.voice.quiet_frames >= self.verb.speech_timeout_frames;
        let has_ended = paused || self.speech.len() >= self.verb.speech_s as usize * RATE;
        if has_ended && !self.player.has_stopped() {
            // It was too short to interrupt the prompt.
            self.voice.has_spoken = false;
            self.run = SpeechRun::default();
            self.speech.clear();
        } else if has_ended {
            self.transcription = Some(outbox.start(Job::Transcribe(Utterance {
                sound: take(&mut self.speech).into(),
                language: self.verb.language.clone(),
                hints: self.verb.hints.clone(),
            })));
        }
    }
}

impl Program {
    pub(super) fn begin_gather(&mut self, mut verb: Gather) {
        // People end with # also what needs no end; it must not skip this Gather.
        self.typed_ahead.pop_front_if(|key| verb.finish_keys.contains(*key));
        self.stage = Stage::Gathering(Box::new(Gathering {
            player: Player::new(take(&mut verb.outputs), self.state.output),
            verb,
            digits: self.state.digits.clone(),
            waited: 0,
            voice: VoiceDetector::expecting_noise(),
            run: SpeechRun::default(),
            speech: Vec::new(),
            transcription: None,
        }));
        while matches!(self.stage, Stage::Gathering(_))
            && let Some(key) = self.typed_ahead.pop_front()
        {
            self.gather_key(key);
        }
    }

    pub(super) fn play_gather(&mut self) -> Result<Frame, Fault> {
        let Stage::Gathering(gathering) = &mut self.stage else { return Ok(SILENCE) };
        if let Some(frame) = gathering.player.play(&mut self.prompts, &mut self.outbox)? {
            self.unsaved |=
                replace(&mut self.state.output, gathering.player.at) != gathering.player.at;
            return Ok(frame);
        }
        gathering.waited += 1;
        if gathering.voice.has_spoken && gathering.waited > JOB_TIMEOUT_FRAMES {
            return Err(Reason::Speech.because("no transcript arrived within 30 s"));
        }
        if !gathering.voice.has_spoken && gathering.waited > gathering.verb.timeout_frames {
            self.finish_gather("", None);
        }
        Ok(SILENCE)
    }

    /// A key wins over speech, which may have been its tone.
    pub(super) fn gather_key(&mut self, key: char) {
        let Stage::Gathering(gathering) = &mut self.stage else { return };
        if !gathering.verb.takes_keys {
            return;
        }
        // Digits typed while recording is paused are secret and must not enter a checkpoint.
        if self.recordings_paused && !replace(&mut self.state.private, true) {
            self.state.digits.clear();
            self.unsaved = true;
        }
        if gathering.verb.finish_keys.contains(key) {
            return self.finish_gather("", Some(key));
        }
        gathering.player.stop();
        gathering.digits.push(key);
        gathering.waited = 0;
        gathering.voice = VoiceDetector::expecting_noise();
        gathering.transcription = None;
        if gathering.digits.len() >= gathering.verb.digits {
            self.finish_gather("", None);
        } else if !self.state.private && gathering.verb.saves_input {
            self.state.digits.push(key);
            self.unsaved = true;
        }
    }

    pub(super) fn finish_gather(&mut self, speech: &str, key: Option<char>) {
        let Stage::Gathering(gathering) = replace(&mut self.stage, Stage::Next) else { return };
        let Gathering { verb, digits, transcription, .. } = *gathering;
        let chose = !digits.is_empty() || !speech.is_empty();
        if chose {
            self.state.failures = 0;
        }
        // Callbacks are kept until they are delivered, which secrets must not be.
        if !speech.is_empty() && !self.state.private && verb.saves_input {
            // An utterance is transcribed as a whole, so the only partial result is the final one.
            let params = [
                ("SequenceNumber", "0"),
                ("StableSpeechResult", speech),
                ("UnstableSpeechResult", speech),
                ("Stability", "1.0"),
                ("Language", &verb.language),
            ];
            let key = format!("{}-partial", self.step_key());
            self.notify(verb.partial_result.as_ref(), &key, &params);
        }
        let action = verb.action.filter(|_| chose || verb.action_on_empty);
        if let Some(name) = action.as_ref().and_then(|hook| find_event(&hook.url, &digits)) {
            self.outbox.push(Effect::ReportInput { step: self.step_key(), name });
        }
        let key = String::from_iter(key);
        let mut params = Vec::new();
        if speech.is_empty() && verb.takes_keys {
            params.extend([("Digits", digits.as_str()), ("FinishedOnKey", key.as_str())]);
        }
        // An empty transcript tells the app that there was a noise, and not silence.
        if transcription.is_some() || !verb.takes_keys {
            params.extend([("SpeechResult", speech), ("Language", verb.language.as_str())]);
        }
        self.proceed(action, &params);
        self.has_unsaved_params = chose && !verb.saves_input;
    }

    /// Returns the state to save while a request has input that no checkpoint may hold.
    ///
    /// Another node repeats the request as one for an empty transcript. An app that has answered it knows it by its key.
    pub(super) fn state_without_input(&self) -> Option<State> {
        (self.has_unsaved_params && self.state.request.is_some()).then(|| {
            let mut state = self.state.clone();
            state.params = [("SpeechResult".to_owned(), String::new())].into();
            state
        })
    }
}
