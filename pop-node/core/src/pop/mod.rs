//! The root state machine of a POP: passes events between SIP, calls, the view and other POPs.
//!
//! It follows the contract of every core (`handle_*`, then `poll_command` until empty, then `poll_timeout`).
//! All randomness comes from the seed, so equal inputs give equal commands. A call's inputs are handled one
//! at a time, and messages between the halves of a local call are delivered before `handle_*` returns.
//!
//! Invariants: unknown sources get no response at the carriers' listeners (`handle_sip`); everything that
//! belongs to a call is in one index and is removed with it; [`Pop::is_idle`] confirms that nothing is left.
//!
//! The scenario tests are in `pop/tests`.

mod callers;
mod caps;
mod changes;
mod checkup;
mod diagnosis;
mod failover;
mod history;
mod load;
mod overload;
mod phones;
mod services;
mod streams;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

pub use changes::ViewChanges;
pub use diagnosis::Reflection;
pub use phones::{PhonesPage, PhonesQuestion, RegisteredPhone};
use pop_media::media::{MediaEvent, SilenceCause};
use pop_sip::sip::{self, Event, Flow, Method, Request, ServerTx};
use proto::id::{PopId, Revision, TrunkId};
use proto::time::{Instant, earlier};
pub use summary::{CallGuard, CallSummary, CallsPage, CallsQuery, GuardFigures};

use crate::admission;
pub use crate::admission::{CandidateReport, RouteAnswer, RouteQuery, predict_route};
use crate::call::{
    Call, Calls, Input, LinkInput, MediaInput, SipInput, TakeoverHooks as _,
    handle_pending_bye_response, stray_answer,
};
pub use crate::call::{Phase, ProgramSummary};
pub use crate::probe::{
    Check, FailoverReport, FailoverVerdict, Grade, Registration, RegistrationState, TestOrder,
    TestRefusal, TestReport, TestState, TestVerdict,
};
use crate::probe::{Pings, Prober, Registrations, Tests};
pub use crate::resources::{
    AddressCommand, Advertise, CallStream, CallTimeline, CallerCounters, CallerLookup,
    CallerSettings, InheritedAddresses, Initiator, LegSide, LegTimeline, Limits, LinkState,
    MediaAddresses, NO_KEY, Notice, PopCommand, PopConfig, PopCounters, Refusal, ResolveError,
    Secret, StreamEvent, Timing, TlsPeer, TlsSummary,
};
use crate::resources::{CallKey, Handle, Link, LocalMessage, Resources};
use crate::takeover::TakeoverState;
pub use crate::takeover::{Accepted, Backlog, DrainBlocker, Standby};
use crate::view::{Gap, View, ViewUpdate};

/// A POP: SIP, routing, calls and their records, without IO.
#[derive(Debug)]
pub struct Pop {
    resources: Resources,
    calls: Calls,
    guard: TakeoverState,
    tests: Tests,
    pings: Pings,
    messaging: crate::messaging::Messaging,
    admission_queue: admission::queue::AdmissionQueue,
    registrations: Registrations,
}

impl Pop {
    /// Makes a POP without a view: it knows no trunk and is silent to all until it has one.
    pub fn new(config: PopConfig, now: Instant) -> Self {
        Self {
            guard: TakeoverState::new(&config.limits),
            resources: Resources::new(config, now),
            calls: Calls::default(),
            tests: Tests::default(),
            pings: Pings::default(),
            messaging: <_>::default(),
            admission_queue: <_>::default(),
            registrations: Registrations::default(),
        }
    }

    /// Handles one received SIP message. A source of no trunk and no live call is not answered at all, not
    /// even to say that its message is malformed.
    pub fn handle_sip(&mut self, flow: Flow, bytes: &[u8], now: Instant) {
        if self.is_phone_flow(&flow) {
            self.registrar(now).handle_sip(flow, bytes);
            self.settle(now);
            self.note_received(&flow, bytes);
        } else if self.knows(flow.remote.ip(), now) {
            let Resources { endpoint, view, callers, .. } = &mut self.resources;
            endpoint.receive(
                flow,
                bytes,
                &|| admission::is_behind_nat(view, callers, flow.remote.ip()),
                &|dialog_flow| admission::speaks_for(view, flow.remote.ip(), dialog_flow),
                now,
            );
            self.settle(now);
            self.note_received(&flow, bytes);
        } else {
            self.resources.counters.refuse(Refusal::UnknownSource);
            self.note_unknown_source(&flow, bytes, now);
        }
    }

    /// Returns whether the address is of a trunk or a live call; before there is a view, none is.
    pub fn knows(&self, ip: IpAddr, now: Instant) -> bool {
        self.resources.view.acl().knows(ip)
            || self.resources.peers.knows(ip, now)
            || self.pings.awaits(ip)
            || self.resources.registrars.trunks_at(ip).is_some()
    }

    /// A send on `flow`, or its connection, failed.
    pub fn handle_transport_error(&mut self, flow: Flow, now: Instant) {
        self.resources.tls.remove_peer(&flow);
        self.registrar(now).handle_closed(&flow);
        self.registrations.handle_transport_error(&flow, &self.resources, now);
        self.resources.endpoint.handle_transport_error(flow, now);
        self.settle(now);
    }

    /// Says who sends on a connection, until `Pop::handle_transport_error` reports its end.
    pub fn handle_tls_peer(&mut self, flow: Flow, peer: TlsPeer) {
        self.resources.tls.add_peer(&flow, peer);
    }

    /// Says in words how a handshake with a trunk went; `None` if no connection came about.
    pub fn handle_tls_outcome(&mut self, flow: Flow, outcome: Option<Result<TlsSummary, String>>) {
        self.resources.tls.note_outcome(flow.trunk, outcome, &self.resources.view);
    }

    /// Tells the time of day, by which hours of routes and dates of prices go.
    pub fn set_wall_clock(&mut self, unix_ms: u64, now: Instant) {
        self.resources.router.set_wall_clock(unix_ms, now);
    }

    /// Says what would become of a call, without placing it.
    pub fn explain_route(&self, question: &RouteQuery, now: Instant) -> RouteAnswer {
        admission::explain_route(&self.resources, question, now)
    }

    /// Handles what the control plane sent. On a gap nothing changes: a snapshot is needed. Calls in progress
    /// keep what they were set up with.
    pub fn handle_view(&mut self, update: ViewUpdate, now: Instant) -> Result<Revision, Gap> {
        let changes = ViewChanges::of(&update, &self.resources.view);
        let touches_caps = caps::touches_caps(&update);
        let revocations =
            changes.may_revoke_tokens.then(|| self.resources.view.token_revocations().clone());
        let revision = self.resources.view.apply(update)?;
        self.resources.follow_screenings(now);
        if let Some(old) = revocations {
            self.follow_revocations(&old, now);
        }
        if touches_caps {
            self.follow_caps(now);
        }
        if !changes.is_empty() {
            self.follow_changes(&changes, now);
            self.settle(now);
        }
        Ok(revision)
    }

    /// Takes a whole view, as read from disk or built elsewhere; gives the old one back, which may
    /// be long to drop.
    pub fn restore_view(&mut self, view: View, now: Instant) -> View {
        let old = std::mem::replace(&mut self.resources.view, view);
        self.resources.follow_screenings(now);
        self.follow_caps(now);
        self.follow_revocations(old.token_revocations(), now);
        self.follow_changes(&ViewChanges::between(&old, &self.resources.view), now);
        self.guard.renew();
        self.settle(now);
        old
    }

    /// A link came up or went down; a POP without a link so far counts as up.
    pub fn handle_link(&mut self, peer: PopId, state: LinkState, now: Instant) {
        // This comes first of all, or a call that hunts would choose the lost POP again.
        self.resources.set_link(peer.clone(), state);
        self.resources.caller_checks.emergencies.handle_link(&peer, state != LinkState::Down, now);
        self.review_phones(now);
        if state == LinkState::Down {
            self.resources.interrupt_phone_stream(&peer);
            self.resources.lose_taps(&peer, now);
            self.calls.lose_peer(&peer, &mut self.resources, &mut self.guard, now);
        } else {
            for key in self.resources.index.awaiting(&peer) {
                self.deliver(key, Input::Link(LinkInput::Up), now);
            }
            self.takeover().handle_link_up(&peer);
            self.registrations.repeat_reports(&peer, &mut self.resources);
        }
        self.settle(now);
    }

    /// Says who answers no probe on any path. Application nodes among them are replaced at once: unlike
    /// the takeover of a POP, that does no harm if they live.
    pub fn handle_unseen(&mut self, unseen: &BTreeSet<PopId>, now: Instant) {
        let (caps, at) = self.resources.caps_at(now);
        caps.handle_unseen(unseen, at);
        for node in self.resources.set_unseen(unseen) {
            self.calls.lose_peer(&node, &mut self.resources, &mut self.guard, now);
        }
        let before = std::mem::replace(&mut self.resources.unseen_pops, unseen.clone());
        for pop in before.difference(unseen) {
            self.resources.records.interruptions.note_return(pop, now);
        }
        for pop in unseen.difference(&before) {
            self.resources.note_unseen_holder(pop);
            self.calls.lose_callees(pop, &mut self.resources, &mut self.guard, now);
        }
        self.settle(now);
    }

    /// Returns the connections that a takeover from the unseen POPs would need. Opening them before the fencing
    /// saves the handshakes, and commits to nothing.
    pub fn flows_to_prepare(&mut self) -> BTreeSet<Flow> {
        self.takeover().flows_for_unseen()
    }

    /// Sets the fingerprint of the certificate that the shell shows to browsers.
    pub fn set_dtls_fingerprint(&mut self, fingerprint: pop_media::media::Fingerprint) {
        self.resources.dtls_fingerprint = fingerprint;
    }

    /// Handles an event of the media plane.
    pub fn handle_media_event(&mut self, event: MediaEvent, now: Instant) {
        self.tests.handle_media_event(&event, &mut self.resources, now);
        match event {
            MediaEvent::LegQuality { leg, report, last: true } => {
                self.resources.records.report(leg, *report);
            }
            MediaEvent::LegQuality { leg, report, last: false } => {
                let key = self.resources.index.find(&Handle::Leg(leg));
                if let Some(call) = key.and_then(|key| self.calls.get_mut(&key)) {
                    let before = call.half.leg.media.sequence;
                    call.half.note_report(report, &mut self.resources, now);
                    let key = call.half.key;
                    // Its checkpoint has changed without an input.
                    if before != call.half.leg.media.sequence
                        && let Some(call) = self.calls.take(key)
                    {
                        self.keep(call);
                    }
                }
            }
            MediaEvent::Sending { leg, is_steady } => {
                let key = self.resources.index.find(&Handle::Leg(leg));
                if let Some(mut call) = key.and_then(|key| self.calls.take(key)) {
                    let measured = &mut call.half.leg.measured;
                    let was_steady = std::mem::replace(&mut measured.sends_media, is_steady);
                    measured.stopped_at = (was_steady && !is_steady).then_some(now);
                    let may_have_moved = was_steady && !is_steady && self.guard.may_be_fenced(now);
                    measured.has_paused_without_lease = may_have_moved;
                    let is_due = may_have_moved && call.phase() == Phase::Answered;
                    let key = call.half.key;
                    self.keep(call);
                    if is_due {
                        self.deliver(key, Input::Timeout, now);
                    }
                }
            }
            MediaEvent::Lossy { leg, percent } => {
                let key = self.resources.index.find(&Handle::Leg(leg));
                if let Some(call) = key.and_then(|key| self.calls.get(&key)) {
                    call.report_loss(percent, &mut self.resources);
                }
            }
            // Whoever is muted is there, and the stream of another POP is not the peer's.
            // Its peer is there.
            MediaEvent::Silent { cause: SilenceCause::Muted | SilenceCause::NoStream, .. } => {
                return;
            }
            MediaEvent::Silent { leg, .. } => {
                self.deliver_to(&Handle::Leg(leg), Input::Media(MediaInput::Silent), now);
            }
            MediaEvent::Key { leg, key } => {
                self.deliver_to(&Handle::Leg(leg), Input::Media(MediaInput::Key(key)), now);
            }
            MediaEvent::Opened { leg } => {
                self.deliver_to(&Handle::Leg(leg), Input::Media(MediaInput::Opened), now);
            }
            MediaEvent::PortTaken { leg } => {
                self.resources.counters.ports_taken += 1;
                self.deliver_to(&Handle::Leg(leg), Input::Media(MediaInput::PortTaken), now);
            }
            MediaEvent::FirstPacket { leg } => {
                self.deliver_to(&Handle::Leg(leg), Input::Media(MediaInput::FirstPacket), now);
            }
            MediaEvent::BrowserKeys { leg, keys } => {
                let input = Input::Media(MediaInput::BrowserKeys(keys));
                self.deliver_to(&Handle::Leg(leg), input, now);
            }
            MediaEvent::BrowserFailed { leg, fault } => {
                let input = Input::Media(MediaInput::BrowserFailed(fault));
                self.deliver_to(&Handle::Leg(leg), input, now);
            }
            MediaEvent::Latched { .. } | MediaEvent::Probed { .. } => return,
        }
        self.settle(now);
    }

    /// Handles the answer to a [`PopCommand::Resolve`].
    pub fn handle_resolved(
        &mut self,
        query: u64,
        result: Result<Vec<SocketAddr>, ResolveError>,
        now: Instant,
    ) {
        let handle = Handle::Query(query);
        let Some(key) = self.resources.index.find(&handle) else {
            self.registrations.handle_resolved(query, &result, &mut self.resources, now);
            self.messaging.handle_resolved(query, &result, &mut self.resources, now);
            self.prober().ping_resolved(query, result, now);
            return self.settle(now);
        };
        self.resources.index.remove(&handle);
        let leg = self.calls.get_mut(&key).map(|call| &mut call.half.leg);
        if !leg.is_some_and(|leg| leg.locate_media(query, &result, &mut self.resources)) {
            self.deliver(key, Input::Resolved(result), now);
        }
        self.settle(now);
    }

    /// Returns how far the test `id` of a trunk is. If there is none, `order` begins it: asking twice places
    /// one call.
    pub fn test_trunk(
        &mut self,
        trunk: &TrunkId,
        id: &str,
        order: Option<TestOrder>,
        now: Instant,
    ) -> Result<TestState, TestRefusal> {
        let state = self.prober().test_trunk(trunk, id, order, now);
        self.settle(now);
        state
    }

    pub fn id(&self) -> &PopId {
        &self.resources.config.id
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.resources.endpoint.handle_timeout(now);
        self.resources.records.handle_timeout(now);
        self.resources.retry_taps(now);
        self.resources.share_caller_events(now);
        self.resources.share_emergency_calls(now);
        self.registrar(now).handle_timeout();
        self.end_denied_calls(now);
        self.prober().advance_tests(now);
        self.prober().ping_due(now);
        self.prober().check_passwords(now);
        self.messaging.handle_timeout(&mut self.calls, &mut self.resources, now);
        self.registrations.handle_timeout(&mut self.resources, now);
        while let Some(key) = self.calls.poll_due(now) {
            self.deliver(key, Input::Timeout, now);
        }
        if let Some(round) = self.takeover().begin_stop_round(now) {
            self.settle(now);
            self.takeover().finish_stop_round(round, now);
        }
        self.settle(now);
    }

    /// Returns when to call `handle_timeout`.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let calls = earlier(self.calls.deadline(), self.tests.poll_timeout());
        let parts =
            earlier(self.resources.endpoint.poll_timeout(), self.resources.records.poll_timeout());
        let parts =
            earlier(parts, earlier(self.resources.health.next_round(), self.pings.deadline()));
        let parts = earlier(parts, self.resources.password_checks.deadline());
        let parts = earlier(parts, self.resources.taps.poll_timeout());
        let parts = earlier(parts, self.resources.phones.poll_timeout());
        let parts = earlier(parts, self.resources.caps.poll_timeout());
        let parts = earlier(parts, self.resources.caller_checks.log.poll_timeout());
        let parts = earlier(parts, self.resources.caller_checks.emergencies.poll_timeout());
        let parts = earlier(parts, self.registrations.deadline());
        let parts = earlier(parts, self.messaging.deadline());
        earlier(earlier(calls, self.guard.deadline()), parts)
    }

    pub fn poll_command(&mut self) -> Option<PopCommand> {
        self.resources.poll_command()
    }

    pub fn counters(&self) -> &PopCounters {
        &self.resources.counters
    }

    pub fn sip_counters(&self) -> &sip::Counters {
        self.resources.endpoint.counters()
    }

    pub fn transactions(&self) -> usize {
        self.resources.endpoint.transactions()
    }

    pub fn ports_used(&self) -> usize {
        self.resources.ports.used()
    }

    /// Returns the view calls are routed by.
    pub fn view(&self) -> &View {
        &self.resources.view
    }

    /// Counts the calls not yet over for their users.
    pub fn active_calls(&self) -> usize {
        self.calls.active()
    }

    /// Returns whether nothing is left: no call, transaction, media port, counted address, unwritten record
    /// or command. Trunks may still be watched.
    pub fn is_idle(&self) -> bool {
        let resources = &self.resources;
        self.calls.is_empty()
            && resources.endpoint.transactions() == self.pings.in_flight()
            && self.guard.is_idle()
            && resources.is_idle()
    }

    /// Passes events on until none is left.
    fn settle(&mut self, now: Instant) {
        self.resources.history.set_time(now);
        self.follow_pair(now);
        self.takeover().take_over(now);
        loop {
            if let Some(event) = self.resources.endpoint.poll_event() {
                self.event(event, now);
            } else if let Some(local) = self.resources.poll_local_message() {
                self.handle_local_message(local, now);
            } else if let Some(account) = self.resources.phones.changed.pop_first() {
                self.notify_halves_of(&account, now);
            } else if let Some((account, token)) = self.resources.phones.arrived.pop() {
                self.messaging.handle_registration(&account, token, &mut self.resources, now);
            } else if !self.takeover().handle_report(now) {
                break;
            }
        }
        self.prober().notice_health(now);
        self.takeover().finish_event(now);
        self.resources.collect();
        self.resources.flush_phone_batches(now);
    }

    fn event(&mut self, mut event: Event, now: Instant) {
        sip::multipart::unpack_event(&mut event);
        if self.prober().take_ping_event(&event, now)
            || self.prober().take_password_event(&event, now)
            || self.messaging.take_event(&event, &mut self.resources, now)
            || self.registrations.take_event(&event, &mut self.resources, now)
        {
            return;
        }
        match event {
            Event::Request { tx, flow, request } => self.request(tx, flow, request, now),
            Event::Cancelled { tx, request } => {
                let causes = crate::call::cause::read(&request.headers);
                self.deliver_to(
                    &Handle::Server(tx),
                    Input::Sip(SipInput::Cancelled { tx, causes }),
                    now,
                );
            }
            Event::Ack { tx, flow, request } => {
                self.admission_queue.note_answer(self.resources.view.acl().trunk(flow.remote.ip()));
                self.deliver_to(
                    &Handle::Server(tx),
                    Input::Sip(SipInput::Ack { tx, request }),
                    now,
                );
            }
            Event::AckMissing { tx } => {
                self.deliver_to(&Handle::Server(tx), Input::Sip(SipInput::AckMissing { tx }), now);
            }
            Event::PrackMissing { tx } => {
                self.deliver_to(
                    &Handle::Server(tx),
                    Input::Sip(SipInput::PrackMissing { tx }),
                    now,
                );
            }
            Event::ClientFailed { tx, reason } => {
                self.deliver_to(
                    &Handle::Client(tx),
                    Input::Sip(SipInput::Failed { tx, reason }),
                    now,
                );
                self.resources.index.remove(&Handle::Client(tx));
                self.resources.pending_byes.remove(&tx);
            }
            Event::Response { tx, response } => {
                match self.resources.index.find(&Handle::Client(tx)) {
                    Some(key) => {
                        let is_last =
                            response.is_final() && response.method() != Some(Method::Invite);
                        self.deliver(key, Input::Sip(SipInput::Response { tx, response }), now);
                        if is_last {
                            self.resources.index.remove(&Handle::Client(tx));
                        }
                    }
                    None if response.is_success() && response.method() == Some(Method::Invite) => {
                        stray_answer(tx, &response, &mut self.resources, now);
                    }
                    None => handle_pending_bye_response(tx, &response, &mut self.resources, now),
                }
            }
        }
    }

    fn request(&mut self, tx: ServerTx, flow: Flow, request: Request, now: Instant) {
        if request.method == Method::Register
            && let Some(account) = self.resources.account_of(&flow)
        {
            let response = self.registrar(now).register(&account, flow, &request);
            return self.resources.respond(tx, response, now);
        }
        let tag = request.headers.to_tag();
        if tag.is_none() && request.method == Method::Invite {
            if self.serve(tx, flow, &request, now) {
                return;
            }
            let begin = |half, hunt, resources: &mut Resources| {
                self.tests.begin_inbound_call(half, hunt, resources, &mut self.guard, now)
            };
            if let Some(call) = admission::admit(&mut self.resources, tx, flow, request, now, begin)
            {
                self.keep(Box::new(call));
            }
            return;
        }
        let dialog =
            tag.map(|tag| Handle::Dialog(request.headers.call_id().unwrap_or_default(), tag));
        self.takeover().adopt_dialog(dialog.as_ref(), now);
        match dialog.and_then(|dialog| self.resources.index.find(&dialog)) {
            Some(key) => {
                self.deliver(key, Input::Sip(SipInput::Request { tx, flow, request }), now)
            }
            None if request.method != Method::Invite && self.serve(tx, flow, &request, now) => {}
            None => {
                let response = admission::turn_ping_away(&self.resources, &flow, &request)
                    .unwrap_or_else(|| admission::answer_outside(&mut self.resources, &request));
                self.resources.respond(tx, response, now);
            }
        }
    }

    fn handle_local_message(&mut self, local: LocalMessage, now: Instant) {
        match local {
            LocalMessage::Begin(begin) => {
                if let Some(call) = Call::egress(*begin, &mut self.resources, now) {
                    self.keep(Box::new(call));
                }
            }
            LocalMessage::Message(key, kind) if self.calls.get(&key).is_none() => {
                match self.resources.index.find(&Handle::Branch(key)) {
                    Some(owner) => self.deliver(
                        owner,
                        self.calls.to_input(owner, Link::Local(key), Some(kind)),
                        now,
                    ),
                    None => self.tests.handle_local_message(key, kind, &mut self.resources, now),
                }
            }
            LocalMessage::SecondaryLink { to, from, message } => {
                let secondary =
                    LinkInput::SecondaryLink { link: Link::Local(from), message: Some(message) };
                self.deliver(to, Input::Link(secondary), now);
            }
            LocalMessage::Pair { callee, owner, leg } => {
                self.calls.copy_hold(owner, callee, &mut self.resources);
                let Some(mut call) = self.calls.take(callee) else {
                    return self.deliver(owner, Input::Link(LinkInput::Lost), now);
                };
                call.pair(owner, leg, &mut self.resources, &mut self.guard, now);
                self.keep(call);
            }
            LocalMessage::Message(key, kind) => self.deliver(key, Input::Far(kind), now),
        }
    }

    fn deliver_to(&mut self, handle: &Handle, input: Input, now: Instant) {
        if let Some(key) = self.resources.index.find(handle) {
            self.deliver(key, input, now);
        }
    }

    fn deliver(&mut self, key: CallKey, input: Input, now: Instant) {
        let Some(mut call) = self.calls.take(key) else { return };
        if call.half.is_test {
            self.prober().deliver_to_test(&mut call, input, now);
        } else {
            call.handle(input, &mut self.resources, &mut self.guard, now);
        }
        self.keep(call);
    }

    fn keep(&mut self, call: Box<Call>) {
        self.calls.keep(call, &mut self.resources, &mut self.guard);
    }

    fn prober(&mut self) -> Prober<'_> {
        let Self { pings, registrations, tests, calls, resources, guard, .. } = self;
        Prober { pings, registrations, tests, calls, resources, hooks: guard }
    }
}
