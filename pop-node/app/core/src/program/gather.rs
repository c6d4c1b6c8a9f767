//! The Gather verb: prompts that a key or speech interrupts.

use std::mem::{replace, take};

use super::player::Player;
use super::{JOB_TIMEOUT_FRAMES, Outbox, Program, Stage};
use crate::document::Gather;
use crate::job::{Fault, Job, JobId, Reason, Utterance};
use crate::sound::{Frame, RATE, SILENCE, VoiceDetector};

/// Samples kept from before speech is detected, since words begin softly.
const LEAD_IN: usize = RATE * 2 / 5;

#[derive(Debug)]
pub(super) struct Gathering {
    verb: Gather,
    player: Player,
    digits: String,
    /// Frames since the prompts ended, the last key, or the request for a transcript.
    waited: u32,
    voice: VoiceDetector,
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
            self.voice = VoiceDetector::default();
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
        self.player.stop();
        self.waited = 0;
        let paused = self.voice.quiet_frames >= self.verb.speech_timeout_frames;
        if paused || self.speech.len() >= self.verb.speech_s as usize * RATE {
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
            voice: VoiceDetector::default(),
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
        gathering.voice = VoiceDetector::default();
        gathering.transcription = None;
        if gathering.digits.len() >= gathering.verb.digits {
            self.finish_gather("", None);
        } else if !self.state.private {
            self.state.digits.push(key);
            self.unsaved = true;
        }
    }

    pub(super) fn finish_gather(&mut self, speech: &str, key: Option<char>) {
        let Stage::Gathering(gathering) = replace(&mut self.stage, Stage::Next) else { return };
        let Gathering { verb, digits, .. } = *gathering;
        let chose = !digits.is_empty() || !speech.is_empty();
        if chose {
            self.state.failures = 0;
        }
        // Callbacks are kept until they are delivered, which secrets must not be.
        if !speech.is_empty() && !self.state.private {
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
        if speech.is_empty() && verb.takes_keys {
            self.proceed(
                action,
                &[("Digits", &digits), ("FinishedOnKey", &String::from_iter(key))],
            );
        } else {
            self.proceed(action, &[("SpeechResult", speech), ("Language", &verb.language)]);
        }
    }
}
