//! Admission of a call setup: a program starts here, resumes here, or is refused so that the owner
//! tries another node.

use pop_core::pop::CallStream;
use pop_sip::sip::Status as SipStatus;
use proto::call::call_message::Kind;
use proto::call::{CallReject, CallSetup, Caller};
use proto::control::App;
use proto::id::CallId;
use proto::time::Instant;

use super::Node;
use super::half::Half;
use super::leg::choose_codec;
use super::saved::SavedCall;

const NO_CODEC: &str = "no_codec";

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
                let reject = CallReject {
                    status: status.into(),
                    reason: reason.to_owned(),
                    ..CallReject::default()
                };
                self.shared.send(&stream, Kind::Reject(reject));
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
        if setup.epoch < owner.epoch || (setup.epoch == owner.epoch && owner.fenced) {
            return Err("stale_epoch");
        }
        if !self.shared.may_run(&program.app_id, &self.shared.config.id) {
            return Err("outside_domain");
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
        if self.is_full() {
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
        let saved = saved.unwrap_or_else(|| {
            let is_hidden = setup.from.is_empty()
                || setup.caller.as_ref().is_some_and(|caller| caller.withheld);
            let from = if is_hidden { "anonymous" } else { &setup.from }.to_owned();
            SavedCall {
                from,
                to: setup.to.clone(),
                forwarded_from: setup.caller.as_deref().map(last_forwarder).unwrap_or_default(),
                check: setup.caller.as_ref().and_then(|caller| caller.check.clone()),
                created_unix_ms: self.shared.unix_ms(now),
                ..SavedCall::default()
            }
        });
        let half = Half::new(call, app, saved, &mut self.shared);
        Ok(self.add(half, now))
    }

    pub(super) fn is_full(&self) -> bool {
        self.halves.len() >= self.shared.config.max_calls
    }
}
