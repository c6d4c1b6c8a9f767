//! The `transcribeCallback` of Record. A job transcribes the message and makes the callback, also after the call.

use std::mem::take;

use super::Program;
use crate::document::Hook;
use crate::job::{Job, Request};
use crate::sound::Sound;

/// Only nodes up to 0.4.0 save these, while their own memory has the sound.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Transcription {
    #[prost(message, optional, tag = "1")]
    callback: Option<Hook>,
    /// The step of the Record verb.
    #[prost(uint32, tag = "2")]
    step: u32,
    #[prost(string, tag = "3")]
    recording_sid: String,
    #[prost(string, tag = "4")]
    recording_url: String,
}

impl Program {
    /// Begins the transcript of the Record that is ending. Without a sound it fails at once.
    pub(super) fn transcribe_message(&mut self, callback: Hook, sound: Option<Sound>) {
        let recording = self.recording_of_verb().cloned().unwrap_or_default();
        let transcription = Transcription {
            callback: Some(callback),
            step: self.state.step,
            recording_sid: recording.sid,
            recording_url: recording.url,
        };
        let Some(failed) = self.write_failure(&transcription) else { return };
        self.outbox.start(match sound {
            Some(sound) => Job::TranscribeMessage(failed, sound),
            None => Job::Notify(failed),
        });
    }

    pub(super) fn abandon_transcripts(&mut self) {
        for pending in take(&mut self.state.transcriptions) {
            if let Some(failed) = self.write_failure(&pending) {
                self.outbox.start(Job::Notify(failed));
            }
        }
    }

    fn write_failure(&self, transcription: &Transcription) -> Option<Request> {
        let Transcription { callback, step, recording_sid, recording_url } = transcription;
        let sid =
            format!("TR{:032x}", u128::from_be_bytes(self.context.call.0) ^ u128::from(*step));
        let params = [
            ("TranscriptionSid", sid.as_str()),
            ("TranscriptionStatus", "failed"),
            ("TranscriptionText", ""),
            ("RecordingSid", recording_sid.as_str()),
            ("RecordingUrl", recording_url.as_str()),
        ];
        let request =
            self.write_request(callback.as_ref()?, &format!("{step}-transcript"), &params);
        request.filter(|request| request.url.scheme() != "menu")
    }
}
