//! Admission of a call setup: a program starts here, resumes here, or is refused so that the owner
//! tries another node.

use pop_core::pop::CallStream;
use pop_sip::sip::Status as SipStatus;
use proto::call::{CallSetup, Caller};
use proto::control::App;
use proto::id::CallId;
use proto::time::Instant;

use super::Node;
use super::half::{Half, reject};
use super::leg::choose_codec;
use super::saved::SavedCall;
use crate::menu::find_first_queues;

const NO_CODEC: &str = "no_codec";
/// The call is for a queue, and this node is cut off from all its agents.
pub(super) const CUT_OFF: &str = "cut_off";

/// Returns an empty string if the call was not forwarded, or if that number is withheld.
fn last_forwarder(caller: &Caller) -> String {
    let number = match caller.forwardings.last() {
        Some(step) if step.withheld => "",
        Some(step) => &step.number,
        None => &caller.unverified_forwarder,
    };
    if caller.withheld && number == caller.number { "" } else { number }.to_owned()
}

impl Node {
    pub(super) fn admit(&mut self, stream: CallStream, setup: CallSetup, now: Instant) {
        match self.find_or_make_half(&stream, &setup, now) {
            Ok(key) => {
                self.change(key, now, |half, shared| half.attach(stream, setup, shared, now));
            }
            Err(reason) => {
                self.shared.count_refusal(reason);
                let status = if reason == NO_CODEC {
                    SipStatus::NOT_ACCEPTABLE_HERE
                } else {
                    SipStatus::SERVICE_UNAVAILABLE
                };
                self.shared.send(&stream, reject(status, reason));
                self.shared.close(stream);
            }
        }
    }

    fn find_or_make_half(
        &mut self,
        stream: &CallStream,
        setup: &CallSetup,
        now: Instant,
    ) -> Result<u64, &'static str> {
        let call = CallId::from_slice(&setup.call_id).ok_or("bad_message")?;
        let program = setup.program.as_ref().ok_or("bad_message")?;
        setup.media.as_ref().and_then(choose_codec).ok_or(NO_CODEC)?;
        let owner = self.shared.view.pop(&stream.peer).ok_or("unknown_pop")?;
        // A POP that has yet to learn of its fencing keeps the calls that begin there: no standby has them.
        let is_new = program.kept.is_none() && program.answered_ms.is_none();
        if setup.epoch < owner.epoch || (setup.epoch == owner.epoch && owner.fenced && !is_new) {
            return Err("stale_epoch");
        }
        if !self.shared.may_run(&program.app_id, &self.shared.config.id) {
            return Err("outside_domain");
        }
        if program.is_ending && self.ended_calls.get(call).is_some_and(|it| !it.may_have_moved) {
            return Err("ended");
        }
        let saved = program.kept.as_ref().map(|saved| SavedCall::read(&saved.state));
        let saved = saved.transpose().map_err(|_| "bad_message")?;
        if let Some(half) = self.calls.get(&call).and_then(|key| self.halves.get(key)) {
            // The running program is at least as new as the state that this process sent to the owner.
            let is_ours =
                saved.as_ref().is_none_or(|saved| saved.writer == half.record.saved.writer);
            let key = half.key;
            if is_ours
                && half.is_answered()
                && program.answered_ms.is_some()
                && half.record.app == program.app_id
            {
                return Ok(key);
            }
            self.change(key, now, |half, _| half.has_moved = true);
        }
        if self.is_full() && !program.is_ending {
            return Err("overload");
        }
        let app = match self.shared.view.app(&program.app_id) {
            Some(app) if app.tenant == program.tenant_id => app.clone(),
            // Its app was deleted. A menu and a Dial need nothing of it.
            _ if saved.is_some() => App {
                app_id: program.app_id.clone(),
                tenant: program.tenant_id.clone(),
                sensitive: saved.as_ref().is_some_and(|saved| saved.is_secret),
                ..App::default()
            },
            _ => return Err("unknown_app"),
        };
        let check = setup.caller.as_ref().and_then(|caller| caller.check.clone());
        let skips_menu = saved.is_some() || check.as_ref().is_some_and(|check| check.dials_on);
        if !skips_menu && program.answered_ms.is_none() && self.lacks_agents_for_menu(&app, now) {
            return Err(CUT_OFF);
        }
        let saved = saved.unwrap_or_else(|| {
            let is_hidden = setup.from.is_empty()
                || setup.caller.as_ref().is_some_and(|caller| caller.withheld);
            let from = if is_hidden { "anonymous" } else { &setup.from }.to_owned();
            SavedCall {
                from,
                to: setup.to.clone(),
                forwarded_from: setup.caller.as_deref().map(last_forwarder).unwrap_or_default(),
                check,
                created_unix_ms: self.shared.unix_ms(now),
                ..SavedCall::default()
            }
        });
        let half = Half::new(call, app, saved, &mut self.shared);
        Ok(self.add(half, now))
    }

    /// The caller chooses a queue only after the answer, when a refusal is no longer possible.
    fn lacks_agents_for_menu(&self, app: &App, now: Instant) -> bool {
        let shared = &self.shared;
        shared.staffing.get(&app.tenant).zip(app.menu.as_ref()).is_some_and(|(staffing, menu)| {
            let centre = shared.view.centre(&app.tenant).map(AsRef::as_ref);
            staffing.lacks_agents(find_first_queues(menu, centre, shared.unix_ms(now)))
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.halves.len() >= self.shared.config.max_calls
    }
}
