//! Webhook requests: fetching documents, sending status callbacks, and the fallback when a request
//! fails.

use std::sync::Arc;

use pop_sip::sip::Status;
use proto::control::Centre;
use url::Url;

use super::{Effect, JOB_TIMEOUT_FRAMES, Program, Source, Stage};
use crate::call_params::{
    CallDetails, CallParams, duration_params, progress_params, response_param,
};
use crate::document::{Document, Hook, Verb};
use crate::job::{Fault, Job, Method, Reason, Request};
use crate::sound::{FRAMES_A_SECOND, Frame, SILENCE, ringback, tone};

/// The caller may notice nothing of this many documents in a row.
const IDLE_DOCUMENTS_MAX: u32 = 20;
/// A caller who has waited this long for a document is answered and hears ringing: carriers and
/// people give up on silence before the fallback's turn comes.
const SLOW_FRAMES: u32 = 3 * FRAMES_A_SECOND;
const APOLOGY: &str = "<Response><Say language=\"en\">Sorry, we cannot take your call at the \
    moment. Please call again later.</Say></Response>";

/// The parameters of a request, in addition to those common to all requests.
pub(super) type Params<'a> = [(&'a str, &'a str)];

fn post(url: &str) -> Option<Hook> {
    (!url.is_empty()).then(|| Hook { url: url.to_owned(), get: false })
}

impl Program {
    pub(super) fn load(&mut self, source: Source) {
        self.state.menu_fallback = None;
        self.state.postponed = None;
        self.state.menu.clear();
        match source {
            Source::Url { url, method } => {
                self.proceed(Some(Hook { url, get: method == Method::Get }), &[])
            }
            Source::Xml(xml) => self.run(xml, None),
            Source::Menu(menu) => {
                self.state.menu = menu;
                self.start_lookup();
                self.proceed(post("menu:/"), &[]);
            }
        }
    }

    /// Ends a verb and goes on to the document of its action, or else to the next verb.
    pub(super) fn proceed(&mut self, action: Option<Hook>, params: &Params<'_>) {
        self.advance();
        if !self.state.ended_as.is_empty() {
            self.notify(action.as_ref(), &self.state.step.to_string(), params);
        } else if action.is_some() {
            let is_menu = |url: &str| url.starts_with("menu:");
            let is_to_menu = action.as_ref().is_some_and(|hook| is_menu(&hook.url));
            if is_to_menu || is_menu(&self.state.url) {
                self.state.menu_fallback = match self.current() {
                    Some(Verb::Redirect(next)) if !is_to_menu => Some(next.clone()),
                    _ => None,
                };
            }
            self.state.request = action;
            self.has_unsaved_params = false;
            self.state.params =
                params.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            self.state.xml.clear();
            self.document = Document::default();
        }
    }

    pub(super) fn fetch(&mut self, hook: &Hook) -> Result<(), Fault> {
        if self.pass_challenge() {
            return Ok(());
        }
        self.idle_documents += 1;
        if self.idle_documents > IDLE_DOCUMENTS_MAX {
            return Err(Reason::Loop
                .because("20 documents in a row did nothing that the caller could hear"));
        }
        let request = self.write_request(hook, &self.step_key(), &[]);
        let mut request =
            request.ok_or_else(|| Reason::Unreachable.because("the app's URL is not valid"))?;
        request.params.extend(self.wait_params());
        request.params.extend(self.state.params.clone());
        if request.url.scheme() == "menu" {
            let xml = self.render_menu(&request)?;
            self.run(xml, Some(&request.url));
        } else {
            self.stage = Stage::Fetching(self.outbox.start(Job::Fetch(request)));
        }
        Ok(())
    }

    pub(super) fn await_document(&mut self) -> Result<Frame, Fault> {
        if self.frames > JOB_TIMEOUT_FRAMES {
            return Err(Reason::Timeout.because("no document arrived within 30 s"));
        }
        match self.frames.checked_sub(SLOW_FRAMES) {
            // Later in the call, ringing would sound like a transfer.
            Some(frames) if self.state.step == 1 && !self.state.outbound => {
                self.answer();
                Ok(ringback(frames))
            }
            Some(_) => {
                self.answer();
                Ok(SILENCE)
            }
            None => Ok(SILENCE),
        }
    }

    pub(super) fn run(&mut self, xml: String, url: Option<&Url>) {
        self.state.url = url.map(Url::to_string).unwrap_or_default();
        self.state.request = None;
        self.state.params.clear();
        let mut parsed = Document::parse(&xml, url);
        if self.is_queued() {
            parsed = parsed.and_then(Document::check_for_waiting);
        }
        match parsed {
            Ok(document) => {
                if document.ignored > 0 {
                    self.outbox.push(Effect::Ignored(document.ignored));
                }
                self.document = document;
                self.state.xml = xml;
                self.stage = Stage::Next;
                self.state.step_to(0);
            }
            Err(fault) => self.fail(fault),
        }
    }

    /// Gives up the document and plays the fallback, else a spoken apology, else tones. A caller in a
    /// queue loses only the wait document.
    pub(super) fn fail(&mut self, fault: Fault) {
        self.note(fault);
        if self.is_queued() {
            return self.postpone_wait_document();
        }
        self.interrupt();
        // A prompt that cannot be played must not keep callers out.
        if self.leave_challenge() {
            return;
        }
        if let Some(next) = self.state.menu_fallback.take() {
            return self.proceed(Some(next), &[]);
        }
        self.state.menu.clear();
        self.state.failures += 1;
        self.idle_documents = 0;
        match (self.state.failures, post(&self.context.fallback_url)) {
            (1, fallback @ Some(_)) => {
                self.proceed(fallback, &[]);
                self.state.params = self.state.error.clone();
            }
            (1 | 2, _) => {
                self.state.failures = 2;
                self.run(APOLOGY.to_owned(), None);
            }
            _ => {
                self.run("<Response/>".to_owned(), None);
                self.answer();
                self.stage = Stage::Failing;
                self.frames = 0;
            }
        }
    }

    /// Plays the special information tone of ITU-T E.180, and ends the call.
    pub(super) fn play_failure(&mut self) -> Frame {
        let Some(hz) = [950, 1400, 1800].get(self.frames as usize / 17).copied() else {
            self.hang_up(false);
            return SILENCE;
        };
        tone(hz, self.frames)
    }

    /// Saves a fault for the app and reports it to the node. A follow-up fault does not replace the first.
    pub(super) fn note(&mut self, fault: Fault) {
        if self.state.failures == 0 {
            let url = self.state.request.as_ref().map_or(&self.state.url, |hook| &hook.url);
            let mut url = url.parse::<Url>().ok();
            if let Some(url) = &mut url {
                let _ = url.set_password(None);
                url.set_fragment(None);
            }
            let error = [
                ("ErrorCode", fault.reason.code().to_string()),
                ("ErrorReason", fault.reason.label().to_owned()),
                ("ErrorMessage", fault.detail.clone()),
                ("ErrorUrl", url.iter().flat_map(|url| url.as_str().chars()).take(300).collect()),
            ];
            self.state.error = error.map(|(name, value)| (name.to_owned(), value)).into();
        }
        self.outbox.push(Effect::Fault(fault));
    }

    pub(super) fn notify_end(&mut self) {
        let seconds = self.seconds_since(self.state.answered_unix_ms);
        let details = &self.context.details;
        let mut own = Vec::from(progress_params(details.status_callbacks, self.unix_ms()));
        own.extend(duration_params(seconds));
        own.extend(self.context.outbound.then(|| response_param(Status::OK)));
        if let Some(recording) = details.recording.clone() {
            let answered = self.state.answered_unix_ms.unwrap_or_default();
            let ended = recording.stopped_unix_ms.unwrap_or(self.unix_ms());
            own.extend([
                ("RecordingSid", recording.sid),
                ("RecordingUrl", recording.url),
                ("RecordingDuration", ended.saturating_sub(answered).div_ceil(1000).to_string()),
            ]);
        }
        let error = std::mem::take(&mut self.state.error);
        let mut params: Vec<_> = own.iter().map(|(name, value)| (*name, value.as_str())).collect();
        params.extend(error.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        self.notify(post(&self.context.status_url).as_ref(), "ended", &params);
    }

    pub(crate) fn set_details(&mut self, details: CallDetails) {
        self.context.details = details;
    }

    pub(crate) fn set_centre(&mut self, centre: Option<&Arc<Centre>>) {
        self.context.centre = centre.cloned();
    }

    /// Returns whether the caller has got the fallback or the apology, and has chosen nothing since.
    pub(crate) fn has_failed(&self) -> bool {
        self.state.failures > 0
    }

    pub(super) fn seconds_since(&self, unix_ms: Option<u64>) -> u32 {
        unix_ms.map_or(0, |then| self.unix_ms().saturating_sub(then).div_ceil(1000) as u32)
    }

    pub(super) fn notify(&mut self, hook: Option<&Hook>, key: &str, params: &Params<'_>) {
        let request = hook.and_then(|hook| self.write_request(hook, key, params));
        if let Some(request) = request.filter(|request| request.url.scheme() != "menu") {
            self.outbox.start(Job::Notify(request));
        }
    }

    pub(super) fn call_sid(&self) -> String {
        format!("CA{:032x}", u128::from_be_bytes(self.context.call.0))
    }

    pub(super) fn write_request(
        &self,
        hook: &Hook,
        key: &str,
        params: &Params<'_>,
    ) -> Option<Request> {
        let sid = self.call_sid();
        let status = match self.state.ended_as.as_str() {
            "" if self.context.answered => "in-progress",
            "" => "ringing",
            ended_as => ended_as,
        };
        let call = CallParams {
            sid: &sid,
            account: &self.context.account,
            status,
            direction: self.direction(),
            from: &self.state.from,
            to: &self.state.to,
        };
        let mut all = call.write();
        all.extend(self.context.details.write_optional());
        let parent = self.parent_param();
        all.extend(parent.iter().chain(params).map(|&(name, value)| (name.into(), value.into())));
        Some(Request {
            url: crate::webhook::urls::parse(&hook.url, None).ok()?,
            method: if hook.get { Method::Get } else { Method::Post },
            params: all,
            key: format!("{sid}-{key}"),
        })
    }
}
