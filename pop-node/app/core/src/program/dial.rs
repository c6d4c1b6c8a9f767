//! The Dial verb: the owning POP calls the target and bridges the two, while the program plays
//! ringback and waits.

use std::mem::replace;

use pop_core::call::SCREENING_SECONDS_MAX;

use super::{Dial, DialStatus, Effect, Program, Stage};
use crate::document;
use crate::job::{Fault, Reason};
use crate::sound::{FRAMES_A_SECOND, Frame, SILENCE, ringback};

/// The owner ends the ringing. If it has not reported that this much later, the program continues anyway.
pub(super) const GRACE_S: u32 = 5;

impl DialStatus {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Completed => "completed",
            Self::Busy => "busy",
            Self::NoAnswer => "no-answer",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
        }
    }
}

impl Program {
    pub(super) fn dials(&self, attempt: u32) -> bool {
        matches!(self.stage, Stage::Dialling(_)) && self.state.attempts == attempt
    }

    pub(super) fn is_bridged(&self) -> bool {
        self.state.bridged_unix_ms.is_some() || self.is_talking_with_agent()
    }

    pub(super) fn begin_dial(&mut self, verb: document::Dial) -> Result<(), Fault> {
        if self.is_screening() {
            return Err(Reason::BadDocument
                .because("<Dial> is not allowed in the document of a <Number url> or <Sip url>"));
        }
        if !replace(&mut self.state.dialled, true) {
            self.state.attempts += 1;
        }
        if verb.records_ringing && self.context.answered {
            self.start_recording_of_verb(verb.recording.clone())?;
        }
        self.stage = Stage::Dialling(Box::new(verb));
        self.order_dial();
        Ok(())
    }

    pub(super) fn order_dial(&mut self) {
        let Stage::Dialling(verb) = &self.stage else { return };
        self.outbox.push(Effect::Dial(Dial {
            hides_caller: false,
            attempt: self.state.attempts,
            callees: verb.callees.clone(),
            caller_id: verb.caller_id.clone(),
            ring_s: verb.ring_s,
            limit_s: verb.limit_s,
        }));
    }

    /// The callee's answer answers the caller, too.
    pub(super) fn bridge(&mut self) {
        let Stage::Dialling(verb) = &self.stage else { return };
        let recording = verb.recording.clone();
        let now = self.unix_ms();
        self.state.bridged_unix_ms.get_or_insert(now);
        self.state.was_forwarded = true;
        self.state.answered_unix_ms.get_or_insert(now);
        self.context.answered = true;
        self.unsaved = true;
        if let Err(fault) = self.start_recording_of_verb(recording) {
            self.note(fault);
        }
    }

    pub(super) fn play_dial(&mut self) -> Frame {
        let Stage::Dialling(verb) = &self.stage else { return SILENCE };
        let over = match self.state.bridged_unix_ms {
            Some(bridged) => {
                self.unix_ms().saturating_sub(bridged) / 1000 >= u64::from(verb.limit_s)
            }
            None => {
                let is_screened = self.state.dialled_calls.iter().any(|call| call.is_answered);
                let screening_s = if is_screened { SCREENING_SECONDS_MAX } else { 0 };
                self.frames / FRAMES_A_SECOND >= verb.ring_s + screening_s + GRACE_S
            }
        };
        let tone = verb.ring_tone;
        if over {
            self.abandon_dial(DialStatus::NoAnswer);
        }
        match tone {
            _ if over || self.is_bridged() => SILENCE,
            Some(tone) => tone.play(self.frames),
            None => ringback(self.frames),
        }
    }

    /// Ends the calls of a Dial whose action is not requested.
    pub(super) fn cancel_dial(&mut self) {
        self.outbox.push(Effect::CancelDial { attempt: self.state.attempts });
        self.end_calls(DialStatus::Canceled, 0);
    }

    /// `unanswered` is the status unless the two have talked.
    pub(super) fn abandon_dial(&mut self, unanswered: DialStatus) {
        self.outbox.push(Effect::CancelDial { attempt: self.state.attempts });
        let status = if self.is_bridged() { DialStatus::Completed } else { unanswered };
        self.finish_dial(status, self.seconds_since(self.state.bridged_unix_ms));
    }

    pub(super) fn finish_dial(&mut self, status: DialStatus, seconds: u32) {
        let Stage::Dialling(verb) = replace(&mut self.stage, Stage::Next) else { return };
        self.state.callee_busy = status == DialStatus::Busy;
        let sid = self.end_calls(status, seconds);
        let seconds = seconds.to_string();
        let bridged = (status == DialStatus::Completed).to_string();
        let recording = self.stop_recording_of_verb();
        let mut params = vec![
            ("DialCallStatus", status.label()),
            ("DialCallDuration", seconds.as_str()),
            ("DialBridged", bridged.as_str()),
        ];
        params.extend(sid.as_deref().map(|sid| ("DialCallSid", sid)));
        params.extend(recording.iter().flat_map(super::record::name));
        self.proceed(verb.action, &params);
    }
}
