//! What cuts a verb short: the loss of the caller's POP, a new document, or the end of the call.

use std::mem::replace;

use super::player::Prompts;
use super::{DialStatus, Effect, Program, Stage};

impl Program {
    pub(super) fn rejoin(&mut self) {
        self.suspended = false;
        self.unsaved = true;
        self.repeat_ticket();
        match &mut self.stage {
            Stage::Playing(player) => player.rewind(),
            Stage::Gathering(gathering) => gathering.rewind(),
            Stage::Dialling(_) => self.order_dial(),
            _ => {}
        }
    }

    /// Stops the running verb without requesting its action URL.
    pub(super) fn interrupt(&mut self) {
        self.redirect_from_queue();
        match replace(&mut self.stage, Stage::Next) {
            Stage::Dialling(_) => self.cancel_dial(),
            Stage::Playing(_) => self.state.send_digits.clear(),
            Stage::Streaming(job) => self.close_stream(job, None),
            Stage::Recording(message) => self.deliver(*message),
            _ => {}
        }
        self.stop_recording_of_verb();
    }

    pub(super) fn hang_up(&mut self, busy: bool) {
        let (status, effect) = match (self.context.answered, busy) {
            (true, _) if self.has_passed_screening() => ("completed", Effect::PassScreening),
            (true, _) => ("completed", Effect::Hangup),
            (false, true) => ("busy", Effect::Reject { busy }),
            (false, false) => ("no-answer", Effect::Reject { busy }),
        };
        self.end(status);
        self.outbox.push(effect);
    }

    /// Returns the `outcome` of the event `program.ended`, which says what no ticket does.
    pub(crate) fn outcome(&self) -> Option<&'static str> {
        let outcomes = [
            (self.is_challenging(), "screened"),
            (self.state.was_forwarded, "forwarded"),
            (self.state.is_after_hours, "closed"),
            (self.state.has_left_message, "voicemail"),
        ];
        outcomes.into_iter().find_map(|(applies, name)| applies.then_some(name))
    }

    pub(super) fn end(&mut self, status: &str) {
        status.clone_into(&mut self.state.ended_as);
        // These verbs still request their action URL.
        match self.stage {
            _ if self.is_queued() => self.hang_up_in_queue(),
            Stage::Dialling(_) => self.abandon_dial(DialStatus::Canceled),
            Stage::InConference(_) => self.finish_conference(DialStatus::Completed),
            Stage::Streaming(_) => self.finish_connect(),
            Stage::Recording(_) => self.finish_record("hangup"),
            _ => {}
        }
        self.stop_forks("");
        self.stop_recordings(|_| true);
        self.notify_end();
        self.prompts = Prompts::default();
        self.stage = Stage::Ended;
        self.frames = 0;
        self.suspended = false;
    }
}
