//! One target of a Dial or a transfer: a call with an id and a record of its own, which hunts through its trunks.

use std::collections::{BTreeMap, VecDeque};

use pop_media::media::Lane;
use pop_sip::sip::{ClientTx, Status};
use proto::call::call_message::Kind;
use proto::call::{CallCancel, CallProgress, CallReject, CallSetup, TargetCall};
use proto::id::{CallId, LegId, StreamId};
use proto::profile::failover::progress_time;
use proto::time::{Instant, earlier};

use crate::call::details::note_target;
use crate::call::failover::{self, TRUNK_DOWN};
use crate::call::forward::{Forwards, find_candidates};
use crate::call::{Input, SipInput, Turn, cause, status};
use crate::resources::{
    Begin, CANCEL_TIMEOUT, CallKey, Cancels, EndCause, Handle, Link, Record, Refusal, Resources,
    confirms_cancel,
};
use crate::route::Candidate;

#[derive(Debug)]
pub(in crate::call) struct Branch {
    /// Its position among the targets.
    pub(in crate::call) index: u32,
    pub(in crate::call) call_id: CallId,
    pub(in crate::call) record: Record,
    pub(in crate::call) setup: CallSetup,
    pub(in crate::call) candidates: VecDeque<Candidate>,
    /// Candidates tried last, because their trunks are down.
    pub(in crate::call) down: VecDeque<Candidate>,
    pub(in crate::call) forwards: Forwards,
    /// Without one, the branch has failed.
    pub(in crate::call) attempt: Option<Attempt>,
    pub(in crate::call) failure: (EndCause, Status),
}

#[derive(Debug)]
pub(in crate::call) struct Attempt {
    candidate: Candidate,
    pub(in crate::call) link: Link,
    pub(in crate::call) receive: StreamId,
    /// For a callee at this POP, the key to which it sends its messages, and its leg.
    pub(in crate::call) local: Option<(CallKey, LegId)>,
    silence_limit: Option<Instant>,
    progress_limit: Option<Instant>,
    has_rung: bool,
    cancels: Cancels,
    /// Set once the candidate's POP is lost and the link closed: the CANCELs that its callees have yet to confirm.
    cancelling: Option<Vec<ClientTx>>,
}

impl Branch {
    pub(in crate::call) fn uses_link(&self, link: &Link) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| match attempt.local {
            _ if attempt.cancelling.is_some() => false,
            Some((address, _)) => *link == Link::Local(address),
            None => *link == attempt.link,
        })
    }

    pub(in crate::call) fn deadline(&self) -> Option<Instant> {
        let attempt = self.attempt.as_ref()?;
        earlier(attempt.silence_limit, attempt.progress_limit)
    }

    pub(in crate::call) fn try_next(&mut self, turn: &mut Turn<'_>) {
        let resources = &mut *turn.resources;
        self.candidates.retain(|other| !resources.is_out_of_reach(&other.pop));
        if self.setup.is_urgent {
            let is_unseen = |other: &Candidate| resources.unseen_pops.contains(&other.pop);
            self.candidates.make_contiguous().sort_by_key(is_unseen);
        }
        let Some(candidate) = self.candidates.pop_front().or_else(|| self.down.pop_front()) else {
            return self.try_next_number(turn);
        };
        self.record.attempts += 1;
        note_target(&mut self.record, &candidate.target, resources);
        self.setup.trunk_id = candidate.target.trunk_name().to_owned();
        self.setup.has_alternative = !self.candidates.is_empty();
        let mut setup = self.setup.clone();
        let receive = resources.ids.new_stream_id();
        setup.media.get_or_insert_default().stream = receive.0;
        let (link, local) = if candidate.pop == resources.config.id {
            let key = resources.ids.new_key();
            let address = resources.ids.new_key();
            let back = Link::Local(address);
            let leg = resources.ids.new_leg(Lane::of(turn.half.leg.id));
            resources.index.add(Handle::Branch(address), turn.half.key);
            // It learns of our leg only if it wins, so that its early media is not heard.
            resources.begin_here(Begin {
                key,
                back,
                leg,
                peer_leg: None,
                call_id: self.call_id,
                setup,
            });
            (Link::Local(key), Some((address, leg)))
        } else {
            let link = resources.open_stream(turn.half.key, candidate.pop.clone());
            resources.send(&link, Kind::Setup(Box::new(setup)));
            (link, None)
        };
        self.record.peer = link.peer().cloned();
        let options = failover::options(candidate.target.find_trunk(&resources.view));
        let has_other_trunk = self.candidates.iter().any(|other| other.target != candidate.target);
        self.attempt = Some(Attempt {
            silence_limit: Some(turn.now + resources.config.timing.first_response),
            progress_limit: has_other_trunk.then(|| turn.now + progress_time(options)),
            candidate,
            link,
            receive,
            local,
            has_rung: false,
            cancels: Cancels::default(),
            cancelling: None,
        });
    }

    /// Goes on with the next number that the call was forwarded to, if there is one.
    fn try_next_number(&mut self, turn: &mut Turn<'_>) {
        if !self.failure.1.is_global_failure()
            && self.forwards.advance(&mut self.record, &mut self.setup)
        {
            self.candidates = find_candidates(&self.record.to, &self.setup.source_trunk, turn);
            self.failure = (EndCause::NoRoute, Status::NOT_FOUND);
            self.candidates.retain(|other| other.target.trunk().is_some());
            self.down.clear();
            self.try_next(turn);
        }
    }

    pub(in crate::call) fn note_progress(&mut self, progress: CallProgress, now: Instant) {
        let Some(attempt) = &mut self.attempt else { return };
        attempt.silence_limit = None;
        attempt.cancels.note(&progress);
        attempt.has_rung |= Status::from_u32(progress.status).is_some_and(Status::is_alerting);
        if progress.status >= u32::from(Status::RINGING) {
            attempt.progress_limit = None;
            self.record.ringing.get_or_insert(now);
        }
        if progress.invited.is_some() {
            self.record.details.side_out = progress.invited;
        }
    }

    pub(in crate::call) fn handle_reject(&mut self, reject: &CallReject, turn: &mut Turn<'_>) {
        let Some(attempt) = self.take_attempt(turn.resources) else { return };
        turn.resources.close_link(attempt.link);
        if reject.reason == TRUNK_DOWN && self.setup.has_alternative {
            self.down.push_back(attempt.candidate);
            return self.try_next(turn);
        }
        if self.forwards.note(reject, &self.record, &self.setup, &turn.resources.view) {
            turn.resources.counters.redirects += 1;
            return self.try_next_number(turn);
        }
        let cause = EndCause::of_reject(&reject.reason);
        self.failure = (cause, status(reject.status, Status::SERVER_INTERNAL_ERROR));
        let trunk = attempt.candidate.target.find_trunk(&turn.resources.view);
        if failover::is_route_failure(reject, trunk, attempt.has_rung) {
            turn.resources.counters.candidates_failed += 1;
            return self.try_next(turn);
        }
        self.record.details.q850 = cause::q850(&reject.causes);
        self.try_next_number(turn);
    }

    /// Cancels the INVITEs of a candidate whose POP is out of reach. A callee that rings has to confirm that
    /// before the next candidate is tried, which would give it a second call.
    pub(in crate::call) fn lose_attempt(&mut self, turn: &mut Turn<'_>) {
        let Some(attempt) = &mut self.attempt else { return };
        let Some(trunk) = attempt.candidate.target.trunk() else { return self.fail_attempt(turn) };
        let sent = std::mem::take(&mut attempt.cancels).send(trunk, turn.resources, turn.now);
        let has_next = !(self.candidates.is_empty() && self.down.is_empty());
        let may_ring_again = failover::may_ring_again(turn.resources.view.trunk(trunk));
        if !attempt.has_rung || !has_next || may_ring_again {
            return self.fail_attempt(turn);
        }
        let Some(sent) = sent.filter(|sent| !sent.is_empty()) else {
            self.skip_candidates();
            return self.fail_attempt(turn);
        };
        for tx in &sent {
            turn.resources.index.add(Handle::Client(*tx), turn.half.key);
        }
        turn.resources.send(&attempt.link, Kind::Cancel(CallCancel::default()));
        turn.resources.close_link(attempt.link.clone());
        attempt.cancelling = Some(sent);
        attempt.silence_limit = Some(turn.now + CANCEL_TIMEOUT);
    }

    /// Handles an input if it is the response to such a CANCEL, and returns whether it is.
    pub(in crate::call) fn take_cancel_response(
        &mut self,
        input: &Input,
        turn: &mut Turn<'_>,
    ) -> bool {
        let Input::Sip(SipInput::Response { tx, response }) = input else { return false };
        let cancelling = self.attempt.as_mut().and_then(|attempt| attempt.cancelling.as_mut());
        let Some(cancelling) = cancelling.filter(|all| all.contains(tx)) else { return false };
        cancelling.retain(|other| other != tx || !confirms_cancel(response));
        if cancelling.is_empty() {
            self.fail_attempt(turn);
        }
        true
    }

    fn skip_candidates(&mut self) {
        self.candidates.clear();
        self.down.clear();
    }

    /// Gives up a candidate that is lost or sends nothing usable, and tries the next.
    pub(in crate::call) fn fail_attempt(&mut self, turn: &mut Turn<'_>) {
        let unconfirmed = self.attempt.as_ref().and_then(|attempt| attempt.cancelling.as_ref());
        if unconfirmed.is_some_and(|unconfirmed| !unconfirmed.is_empty()) {
            self.skip_candidates();
        }
        self.cancel(Vec::new(), turn.resources);
        turn.resources.counters.candidates_failed += 1;
        self.failure = (EndCause::Unreachable, Status::SERVICE_UNAVAILABLE);
        self.try_next(turn);
    }

    /// Returns whether the candidate's POP is overdue with its first response.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.attempt.as_ref().and_then(|attempt| attempt.silence_limit).is_some_and(|at| at <= now)
    }

    /// Returns whether a refusal means that the way to a ringing callee has broken.
    pub(super) fn is_cut_off(&self, reject: &CallReject) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.has_rung)
            && EndCause::of_reject(&reject.reason) == EndCause::Unreachable
    }

    /// Keeps an urgent call whose way was lost from trying another. The lost POP may still ring the phone,
    /// which would then have two calls.
    pub(super) fn skip_other_ways(&mut self) {
        if self.setup.is_urgent {
            self.skip_candidates();
        }
    }

    pub(in crate::call) fn refuse(
        &mut self,
        refusal: Refusal,
        status: Status,
        resources: &mut Resources,
    ) {
        resources.counters.refuse(refusal);
        self.failure = (EndCause::of_refusal(refusal), status);
    }

    pub(in crate::call) fn take_attempt(&mut self, resources: &mut Resources) -> Option<Attempt> {
        let attempt = self.attempt.take()?;
        if let Some((address, _)) = attempt.local {
            resources.index.remove(&Handle::Branch(address));
        }
        for tx in attempt.cancelling.iter().flatten() {
            resources.index.remove(&Handle::Client(*tx));
        }
        Some(attempt)
    }

    fn cancel(&mut self, causes: Vec<proto::call::Cause>, resources: &mut Resources) {
        if let Some(Attempt { link, cancelling: None, .. }) = self.take_attempt(resources) {
            resources.send(&link, Kind::Cancel(CallCancel { causes }));
            resources.close_link(link);
        }
    }

    /// Tells a callee that still rings that another one has answered, so that it lists no missed call.
    pub(in crate::call) fn lose(&mut self, resources: &mut Resources) {
        if self.attempt.is_some() {
            self.failure = (EndCause::CallerCancelled, Status::REQUEST_TERMINATED);
            self.cancel(vec![cause::answered_elsewhere()], resources);
        }
    }

    /// Notes the callee's answer, after which no other candidate is tried.
    pub(super) fn note_answer(&mut self, now: Instant) {
        self.record.answered.get_or_insert(now);
        if let Some(attempt) = &mut self.attempt {
            attempt.silence_limit = None;
            attempt.progress_limit = None;
        }
    }

    /// Ends a branch whose callee has answered and will not be joined.
    pub(super) fn drop_callee(&mut self, cause: EndCause, resources: &mut Resources) {
        self.cancel(Vec::new(), resources);
        self.failure = match cause {
            EndCause::CalleeHungUp => (cause, Status::TEMPORARILY_UNAVAILABLE),
            _ => (cause, Status::SERVICE_UNAVAILABLE),
        };
    }

    pub(super) fn describe(&self) -> TargetCall {
        TargetCall {
            target: self.index,
            call_id: self.call_id.0.to_vec(),
            has_rung: self.record.ringing.is_some(),
            is_answered: self.record.answered.is_some(),
            status: if self.attempt.is_some() { 0 } else { self.failure.1.into() },
        }
    }

    /// Hands in the record of a branch that did not win. If it still rings, it ends for `cause`.
    pub(in crate::call) fn finish(mut self, cause: EndCause, turn: &mut Turn<'_>) {
        let (cause, status) =
            if self.attempt.is_some() { (cause, Status::REQUEST_TERMINATED) } else { self.failure };
        let status = if self.record.answered.is_some() { Status::OK } else { status };
        self.cancel(Vec::new(), turn.resources);
        let pop = turn.resources.config.id.clone();
        self.record.details.is_end_estimated = self.record.answered.is_some()
            && turn.resources.may_be_late(self.record.peer.as_ref(), turn.now);
        let cdr = self.record.close(pop, self.call_id, cause, status, turn.now);
        turn.resources.records.add(cdr, BTreeMap::new(), turn.now);
    }
}
