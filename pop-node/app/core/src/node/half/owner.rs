//! Handles messages from the POP that owns a program, and the loss of that POP.

use pop_core::call::{EndCause, read_key};
use pop_core::pop::CallStream;
use pop_media::media::Lane;
use pop_media::rtp::telephone_event::Key;
use pop_sip::sip::Status as SipStatus;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{
    CallBye, CallMoved, CallProgram, CallProgress, CallSetup, Media, MediaUpdateAnswer,
    MediaUpdateReject,
};
use proto::id::PopId;
use proto::time::Instant;

use super::Half;
use crate::node::leg::DtmfSource;
use crate::node::record::Status;
use crate::node::rooms::move_pause;
use crate::node::shared::{Shared, User};
use crate::program::{GuestStage, Input};

/// Returns the `lost_by` of a call that the mesh's own failure has ended.
fn read_loss(bye: &CallBye) -> Option<&'static str> {
    let losses = [(EndCause::NotMoved, "pop_lost"), (EndCause::Shutdown, "pop_stopped")];
    losses.into_iter().find_map(|(cause, by)| (bye.reason == cause.name()).then_some(by))
}

impl Half {
    /// Takes the sender of a checked setup for its owner.
    pub(crate) fn attach(
        &mut self,
        stream: CallStream,
        setup: CallSetup,
        shared: &mut Shared,
        now: Instant,
    ) {
        self.detach(shared, now);
        self.leg.lane = Lane(u8::try_from(setup.lane).unwrap_or_default());
        shared.streams.insert(stream.clone(), User::Half(self.key));
        self.note_owner(&stream.peer, shared);
        self.owner = Some(stream);
        self.join(&setup.media.unwrap_or_default(), shared, now);
        self.send_to_owner(
            Kind::Progress(CallProgress { status: 100, ..CallProgress::default() }),
            shared,
        );
        let call_program = *setup.program.unwrap_or_default();
        self.is_ending = call_program.is_ending;
        if let Some(ago_ms) = call_program.answered_ms {
            shared.counters.resumed += u64::from(!self.record.saved.is_new_screening());
            self.note_answer(shared.unix_ms(now).saturating_sub(ago_ms));
            self.answer(shared, now);
        }
        self.outcome = call_program.outcome;
        self.room_check_at = now + move_pause(self.record.saved.moves);
        if self.program.is_some() {
            self.suspend(now);
            self.pass_agent_call(now);
            return self.resume_program(now);
        }
        let kept = call_program.kept.unwrap_or_default();
        self.orders = CallProgram { state: Vec::new(), next_node: String::new(), ..kept };
        // The streams that listened were those of another node.
        self.listen(false, shared);
        self.run(shared, now);
    }

    pub(super) fn join(&mut self, far: &Media, shared: &mut Shared, now: Instant) -> bool {
        self.owner
            .as_ref()
            .is_some_and(|owner| self.leg.join(&owner.peer, far, &mut shared.media, now))
    }

    pub(crate) fn handle_message(&mut self, kind: Kind, shared: &mut Shared, now: Instant) {
        match kind {
            kind if self.placing.is_some() => self.follow_placing(kind, shared, now),
            Kind::Bye(bye) if self.is_answered() => {
                self.ending = Some(GuestStage::of_bye(&bye));
                if let Some(by) = read_loss(&bye) {
                    self.feed(Input::Lost(by), now);
                }
                self.end(Status::Completed, shared, now);
            }
            Kind::Bye(_) | Kind::Cancel(_) => self.end(Status::Canceled, shared, now),
            Kind::Moved(_) => self.has_moved = true,
            Kind::Update(update) => {
                let answer = match self.join(&update.media.unwrap_or_default(), shared, now) {
                    true => {
                        Kind::UpdateAnswer(MediaUpdateAnswer { media: Some(self.leg.describe()) })
                    }
                    false => Kind::UpdateReject(MediaUpdateReject {
                        status: SipStatus::NOT_ACCEPTABLE_HERE.into(),
                        reason: String::new(),
                    }),
                };
                self.send_to_owner(answer, shared);
            }
            Kind::Info(info) => {
                if let Some(key) = read_key(&info.body) {
                    self.press(key, DtmfSource::Info, now);
                }
            }
            Kind::Program(message) => match message.kind {
                Some(ProgramKind::Outcome(outcome)) => {
                    self.outcome = Some(outcome);
                    self.pass_outcome(shared, now);
                }
                Some(ProgramKind::MixerAnswer(answer)) => self.join_callee(&answer, shared, now),
                _ => shared.count_refusal("bad_message"),
            },
            // The owner writes the record.
            Kind::Leg(_) | Kind::Loss(_) => {}
            _ => shared.count_refusal("bad_message"),
        }
    }

    pub(crate) fn press(&mut self, key: Key, source: DtmfSource, now: Instant) {
        match self.leg.admit(key, source, now) {
            Some(digit) if self.parent().is_some() => self.guest_digit = Some(digit),
            Some(digit) => self.feed(Input::Digit(digit), now),
            None => {}
        }
    }

    /// Has the owner go on with the program at another node.
    pub(in crate::node) fn move_to(&mut self, node: &PopId, shared: &mut Shared, now: Instant) {
        shared.counters.room_moves += 1;
        self.record.saved.moves += 1;
        self.orders.next_node = node.to_string();
        self.is_changed = true;
        self.settle(shared, now);
        self.send_to_owner(Kind::Moved(CallMoved {}), shared);
        self.has_moved = true;
    }

    pub(in crate::node) fn save_again(&mut self) {
        self.is_changed = true;
    }

    pub(in crate::node) fn arrive_in_room(&mut self) {
        self.is_changed |= std::mem::take(&mut self.record.saved.moves) != 0;
    }

    /// The stream has ended without a final message.
    pub(crate) fn lose_owner(&mut self, shared: &mut Shared, now: Instant) {
        self.detach(shared, now);
        if self.is_answered() {
            self.suspend(now);
        } else if self.record.status == Status::Queued {
            self.try_next(Status::Failed, shared, now);
        } else {
            // An unanswered call has no standby.
            self.end(Status::Failed, shared, now);
        }
    }

    /// Suspends the program while the caller's POP is unreachable, since the caller would hear nothing.
    pub(crate) fn check_owner(&mut self, shared: &Shared, now: Instant) {
        match self.owner.as_ref().filter(|_| self.is_answered()) {
            Some(owner) if shared.unseen.contains(&owner.peer) => self.suspend(now),
            Some(_) => self.resume_program(now),
            None => {}
        }
    }

    fn suspend(&mut self, now: Instant) {
        if self.suspended.is_none() {
            self.suspended = Some(now);
            self.feed(Input::Suspended, now);
        }
    }

    fn resume_program(&mut self, now: Instant) {
        if self.suspended.take().is_some() {
            self.feed(Input::Rejoined, now);
        }
    }
}
