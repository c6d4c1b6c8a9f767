//! The INVITE to the trunk: address by address, challenge, session interval, forks.

use bytes::Bytes;
use pop_sip::sip::answers::ALLOW;
use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{Status, StatusClass};
use proto::call::PreparedSip;
use proto::profile::register::Account;

use super::forks::Forks;
use super::servers::Failure;
use super::*;
use crate::call::failover::Wait;
use crate::call::leg::SipPeer;
use crate::call::program::write_callee;
use crate::call::stray_answer;
use crate::caller::{CallerPresentation, emergency};
use crate::resources::registrars::domain_behind_proxy;

#[derive(Debug)]
pub(crate) struct Inviting {
    pub(super) wanted: ValidatedSetup,
    host: String,
    pub(super) tx: ClientTx,
    pub(super) request: Request,
    addresses: VecDeque<SocketAddr>,
    /// The number of challenges from this address that were answered.
    challenges: u8,
    /// We ask for this session timer.
    timer: TimerRequest,
    forks: Forks,
    pub(super) wait: Wait,
    /// If the trunk is an account, `tx` is one of several INVITEs.
    pub(super) phones: Option<Box<phones::Phones>>,
}

/// A second INVITE to a server whose media may not be of the IP version of its SIP.
#[derive(Debug, Clone, Copy)]
pub(super) struct OtherFamily {
    server: SocketAddr,
    media: IpAddr,
    cseq: u32,
}

impl ValidatedSetup {
    /// Returns the CSeq of the first INVITE to a server.
    fn first_cseq(&self) -> u32 {
        self.other_family.map_or(1, |retry| retry.cseq)
    }
}

impl Inviting {
    pub(in crate::call) const fn is_urgent(&self) -> bool {
        self.wanted.is_urgent
    }

    pub(in crate::call) fn deadline(&self) -> Instant {
        let own = self.wait.deadline();
        let phones = self.phones.as_ref();
        phones.and_then(|phones| phones.deadline()).map_or(own, |at| at.min(own))
    }

    pub(in crate::call) fn prepare_cancels(
        &self,
        half: &Half,
        resources: &Resources,
    ) -> Vec<PreparedSip> {
        let Some(phones) = &self.phones else {
            return Vec::from_iter(half.prepare_cancel(self.tx, resources));
        };
        let prepare = |(tx, phone)| {
            Some(PreparedSip { phone: Some(phone), ..half.prepare_cancel(tx, resources)? })
        };
        phones.invites().filter_map(prepare).collect()
    }

    pub(super) fn start(
        wanted: ValidatedSetup,
        host: String,
        mut addresses: VecDeque<SocketAddr>,
        turn: &mut Turn<'_>,
    ) -> State {
        if changes_family(&wanted, &addresses, turn) {
            return Preparing::again(wanted, host, addresses, turn.resources, turn.now);
        }
        let Some((tx, request)) = attempt(&wanted, &host, &mut addresses, turn) else {
            return reject(EndCause::Unreachable, Status::SERVICE_UNAVAILABLE, turn);
        };
        State::Inviting(Box::new(Self { host, addresses, ..Self::new(wanted, tx, request, turn) }))
    }

    pub(super) fn new(
        wanted: ValidatedSetup,
        tx: ClientTx,
        request: Request,
        turn: &Turn<'_>,
    ) -> Self {
        let timing = turn.resources.config.timing;
        Self {
            wanted,
            host: String::new(),
            tx,
            request,
            addresses: VecDeque::new(),
            phones: None,
            challenges: 0,
            timer: TimerRequest::new(&timing),
            forks: Forks::default(),
            wait: servers::wait(turn),
        }
    }

    pub(in crate::call) fn handle(mut self: Box<Self>, input: Input, turn: &mut Turn<'_>) -> State {
        if let Some(phones) = self.phones.take() {
            return phones.handle(self, input, turn);
        }
        if let Some(cause) = gave_up(&input) {
            servers::cancel(self.tx, &input, turn);
            return give_up(cause, turn);
        }
        servers::observe(self.tx, &input, &mut self.wait, turn);
        match input {
            Input::Sip(SipInput::Response { tx, response }) if tx == self.tx => {
                match response.status.class() {
                    StatusClass::Provisional => {
                        self.provisional(&response, turn);
                        State::Inviting(self)
                    }
                    StatusClass::Success => self.handle_answer(&response, turn),
                    _ => self.handle_refusal(&response, turn),
                }
            }
            Input::Sip(SipInput::Response { tx, response }) if response.status.is_challenge() => {
                self.forks.answer_challenge(tx, &response, turn);
                State::Inviting(self)
            }
            Input::Sip(SipInput::Failed { tx, reason }) if tx == self.tx => {
                // The statuses are those of RFC 3261 §8.1.3.1.
                let status = if reason == FailReason::Timeout {
                    Status::REQUEST_TIMEOUT
                } else {
                    Status::SERVICE_UNAVAILABLE
                };
                self.next_address(Failure::Unreachable(status), turn)
            }
            Input::Timeout if self.deadline() <= turn.now => {
                turn.abandon(self.tx);
                if self.wait.has_response() {
                    return reject(EndCause::RingTimeout, Status::TEMPORARILY_UNAVAILABLE, turn);
                }
                self.next_address(Failure::Unreachable(Status::REQUEST_TIMEOUT), turn)
            }
            Input::Shutdown => {
                turn.abandon(self.tx);
                reject(EndCause::Shutdown, Status::SERVICE_UNAVAILABLE, turn)
            }
            // The callee may not say BYE before the answer, but its answer may have been lost on
            // the way to us: both are over then (RFC 5407 §3.1).
            Input::Sip(SipInput::Request { tx, request, .. }) if request.method == Method::Bye => {
                turn.respond(tx, plain(&request, Status::OK));
                turn.abandon(self.tx);
                reject(EndCause::CalleeHungUp, Status::TEMPORARILY_UNAVAILABLE, turn)
            }
            Input::Sip(SipInput::Request { tx, request, .. }) => {
                let response = self.respond(&request, turn);
                turn.respond(tx, response);
                State::Inviting(self)
            }
            Input::Far(_) => {
                turn.resources.counters.refuse(Refusal::BadPeerMessage);
                State::Inviting(self)
            }
            Input::Link(_)
            | Input::Media(_)
            | Input::Resolved(_)
            | Input::Sip(_)
            | Input::Takeover(_)
            | Input::Timeout => State::Inviting(self),
        }
    }

    fn provisional(&mut self, response: &Response, turn: &mut Turn<'_>) {
        if response.status == Status::TRYING
            || !self.forks.acknowledge(&self.request, response, turn)
            || response.status == Status::EARLY_DIALOG_TERMINATED
        {
            return;
        }
        turn.half.record.ringing.get_or_insert(turn.now);
        turn.note_authentication(response.status, self.challenges > 0);
        // RFC 3261 §8.1.3.2: an unknown one counts as 183.
        let status =
            if response.status.is_alerting() { response.status } else { Status::SESSION_PROGRESS };
        let media = self.forks.follow(response, turn).map(|agreed| self.join(agreed, turn));
        self.send_progress(status, media, turn);
    }

    fn send_progress(&self, status: Status, media: Option<Media>, turn: &mut Turn<'_>) {
        let cancel = turn.prepare_cancel(self.tx);
        let progress = CallProgress { status: status.into(), media, cancel, invited: None };
        turn.send_far(Kind::Progress(progress));
    }

    /// Returns the response to a request in an early dialog. The other half is sent a new offer if more than
    /// the address changes.
    fn respond(&mut self, request: &Request, turn: &mut Turn<'_>) -> Response {
        let before = turn.half.leg.media.agreed;
        let response = self.forks.respond(request, media::direction(&self.wanted.media), turn);
        if let Some(agreed) = turn.half.leg.media.agreed.filter(|agreed| before != Some(*agreed)) {
            let media = Some(self.join(agreed, turn));
            self.send_progress(Status::SESSION_PROGRESS, media, turn);
        }
        response
    }

    /// Joins our leg with the other half and returns the media parameters for it.
    fn join(&self, agreed: NegotiatedMedia, turn: &mut Turn<'_>) -> Media {
        let far = FarMedia::with(&self.wanted.media, agreed.codec);
        turn.connect(far);
        turn.half.media(agreed, agreed.codec)
    }

    fn handle_answer(mut self: Box<Self>, response: &Response, turn: &mut Turn<'_>) -> State {
        // From now on, further answers to this INVITE are strays.
        turn.resources.index.remove(&Handle::Client(self.tx));
        turn.note_authentication(response.status, self.challenges > 0);
        let Ok(mut dialog) = Dialog::uac(&self.request, response) else {
            stray_answer(self.tx, response, turn.resources, turn.now);
            return reject(EndCause::Rejected, Status::BAD_GATEWAY, turn);
        };
        dialog.locate_callee(turn.half.leg.sip.flow.remote, turn.half.leg.sip.options.nat());
        // A large INVITE may have gone by TCP. The dialog stays there if the callee asks for that.
        if turn.half.leg.sip.flow.transport == Transport::Udp
            && dialog.next_hop().transport() == Some(Transport::Tcp)
            && let Some(invited) = turn.resources.endpoint.invited(self.tx)
        {
            turn.half.leg.sip.flow.transport = invited.flow.transport;
        }
        let flow = turn.dialog_flow(&dialog);
        turn.resources.endpoint.send_ack(self.tx, dialog.ack(dialog.local_cseq), flow, turn.now);
        self.forks.continue_cseq(&mut dialog);
        let Some(agreed) = self.forks.follow(response, turn) else {
            turn.note_mismatch(&self.request, response);
            let reason = Status::NOT_ACCEPTABLE_HERE.reason_phrase().to_owned();
            turn.send_final(Kind::Reject(CallReject {
                status: Status::NOT_ACCEPTABLE_HERE.into(),
                reason,
                ..CallReject::default()
            }));
            turn.finish(EndCause::NoMedia, Status::NOT_ACCEPTABLE_HERE);
            return crate::call::ending::end(dialog, None, None, turn);
        };
        turn.half.record.answered = Some(turn.now);
        let media = self.join(agreed, turn);
        turn.send_answer(media);
        let wish = media::direction(&self.wanted.media);
        let terms = SessionTimerParams::as_client(&response.headers);
        let liveness = Liveness::new(terms, self.timer, &response.headers, turn);
        let session = Session::new(dialog, wish, Exchange::Idle, liveness);
        State::Talking(Box::new(Session { is_urgent: self.wanted.is_urgent, ..session }))
    }

    fn handle_refusal(mut self: Box<Self>, response: &Response, turn: &mut Turn<'_>) -> State {
        turn.resources.index.remove(&Handle::Client(self.tx));
        self.forks.end();
        if response.status.is_challenge()
            && self.challenges < RETRIES_MAX
            && let Some(again) = turn.authorize(&self.request, response)
            && let Some(tx) = send(&again, turn)
        {
            self.challenges += 1;
            self.tx = tx;
            self.request = again;
            return State::Inviting(self);
        }
        turn.note_authentication(response.status, self.challenges > 0);
        if response.status == Status::SESSION_INTERVAL_TOO_SMALL
            && let Some(timer) = self.timer.raised(&response.headers)
            && let Some(again) = self.with_timer(timer, turn)
            && let Some(tx) = send(&again, turn)
        {
            self.timer = timer;
            self.tx = tx;
            self.request = again;
            return State::Inviting(self);
        }
        if let Some(mut again) = emergency::without_location(&self.request, response.status) {
            turn.half.leg.sip.reuse_credentials(&mut again, &self.request.headers, turn.resources);
            if let Some(tx) = send(&again, turn) {
                self.tx = tx;
                self.request = again;
                return State::Inviting(self);
            }
        }
        if let Some(retry) = self.other_family(response, turn) {
            self.wanted.other_family = Some(retry);
            self.addresses.push_front(retry.server);
            return self.next_address(Failure::Refused(servers::refusal(response)), turn);
        }
        if matches!(response.status, Status::NOT_ACCEPTABLE_HERE | Status::NOT_ACCEPTABLE_ANYWHERE)
        {
            turn.note_mismatch(&self.request, response);
        }
        if response.status == Status::FORBIDDEN {
            turn.note_forbidden(&self.wanted.caller, response);
        }
        let mut refusal = servers::refusal(response);
        match redirect::read(response, &self.wanted, turn) {
            Some(redirect::Redirect::Servers(servers)) => {
                turn.resources.counters.redirects += 1;
                self.addresses = servers.addresses().collect();
                self.wanted.redirected = Some(servers);
                return self.next_address(Failure::Refused(refusal), turn);
            }
            Some(redirect::Redirect::Numbers(numbers)) => refusal.forward_to = numbers,
            None => {}
        }
        if servers::leads_to_next(&refusal, &self.wait, &self.wanted, turn.resources, turn.now) {
            return self.next_address(Failure::Refused(refusal), turn);
        }
        Failure::Refused(refusal).end(turn)
    }

    /// Returns the retry for a refusal that may be about the IP version of our media. Few servers say so by
    /// a Warning (RFC 3261 §20.43).
    fn other_family(&self, refusal: &Response, turn: &Turn<'_>) -> Option<OtherFamily> {
        let leg = &turn.half.leg;
        let warning = refusal.headers.get_str(&HeaderName::Warning);
        let may_help = match warning.and_then(|warning| warning.get(..4)) {
            Some("300 " | "301 ") => true,
            Some("302 " | "305 ") => false,
            _ => refusal.status.rejects_offer(),
        };
        let is_first = self.wanted.other_family.is_none() && leg.media.agreed.is_none();
        (may_help && is_first && leg.sip.phone.is_none()).then_some(OtherFamily {
            server: leg.sip.flow.remote,
            media: turn.resources.other_media_address(leg.media.advertised_address().ip())?,
            cseq: self.request.headers.cseq()?.number.checked_add(1)?,
        })
    }

    /// Returns our INVITE again, for another session interval (RFC 4028 §7.3).
    fn with_timer(&self, timer: TimerRequest, turn: &mut Turn<'_>) -> Option<Request> {
        let CSeq { number, method } = self.request.headers.cseq()?;
        let mut again = self.request.clone();
        again.headers.set(HeaderName::CSeq, &CSeq { number: number.checked_add(1)?, method });
        timer.put(&mut again.headers);
        turn.half.leg.sip.reuse_credentials(&mut again, &self.request.headers, turn.resources);
        // A server that raises it again and again would have us forever.
        (number + 1 < self.wanted.first_cseq() + INVITES_MAX + u32::from(self.challenges))
            .then_some(again)
    }

    fn next_address(mut self: Box<Self>, failure: Failure, turn: &mut Turn<'_>) -> State {
        turn.resources.index.remove(&Handle::Client(self.tx));
        if changes_family(&self.wanted, &self.addresses, turn) {
            return Preparing::again(
                self.wanted,
                self.host,
                self.addresses,
                turn.resources,
                turn.now,
            );
        }
        let sent = attempt(&self.wanted, &self.host, &mut self.addresses, turn);
        let Some((tx, request)) = sent else {
            return failure.end(turn);
        };
        self.tx = tx;
        self.request = request;
        self.challenges = 0;
        self.timer = TimerRequest::new(&turn.resources.config.timing);
        self.forks = Forks::default();
        self.wait = servers::wait(turn);
        State::Inviting(self)
    }
}

/// Sends an INVITE. Its transaction remembers the trunk, for a 2xx that comes when the call is gone.
pub(super) fn send(invite: &Request, turn: &mut Turn<'_>) -> Option<ClientTx> {
    let tx = turn.request(invite.clone(), turn.half.leg.sip.flow)?;
    turn.resources.endpoint.label(tx, Text::from(turn.half.leg.trunk.as_str()));
    Some(tx)
}

/// The next server has its media at the other family than ours: the port there is opened first.
fn changes_family(
    wanted: &ValidatedSetup,
    addresses: &VecDeque<SocketAddr>,
    turn: &mut Turn<'_>,
) -> bool {
    let transport = turn.half.leg.sip.flow.transport;
    let next =
        addresses.iter().find(|remote| turn.resources.local_sip(transport, remote.ip()).is_some());
    let Some(server) = next else { return false };
    let media = match wanted.other_family.filter(|retry| retry.server == *server) {
        Some(retry) => retry.media,
        None => turn.resources.media_family(&wanted.trunk, server.ip()),
    };
    turn.half.leg.match_family(media, turn.resources)
}

/// Sends the INVITE to the first address we have a socket for.
fn attempt(
    wanted: &ValidatedSetup,
    host: &str,
    addresses: &mut VecDeque<SocketAddr>,
    turn: &mut Turn<'_>,
) -> Option<(ClientTx, Request)> {
    while let Some(remote) = addresses.pop_front() {
        let transport = turn.half.leg.sip.flow.transport;
        let Some(flow) = turn.resources.flow_to(&wanted.trunk, transport, remote) else { continue };
        turn.half.leg.sip.flow = flow;
        turn.half.leg.sip.allow_source(remote.ip(), turn.resources, turn.now);
        turn.half.leg.media.restart_security();
        let body = offer(wanted, turn);
        let mut request = compose(wanted, host, body, turn)?;
        if let Some(servers) = &wanted.redirected {
            servers.address(&mut request, addresses.len());
        }
        let tx = send(&request, turn)?;
        turn.record_invite(tx, &request, wanted.signature);
        return Some((tx, request));
    }
    None
}

pub(super) fn offer(wanted: &ValidatedSetup, turn: &mut Turn<'_>) -> Bytes {
    turn.half.leg.media.offer(Description {
        codecs: media::preferred(&wanted.codecs, &turn.half.leg.media.allowed),
        telephone_event: wanted.media.telephone_event,
        comfort_noise: wanted.media.comfort_noise,
        direction: media::direction(&wanted.media),
        ptime_ms: media::ptime_ms(&wanted.media),
        opus: media::opus(&wanted.media),
        redundant: false,
    })
}

/// Writes the INVITE for the flow of the leg; `None` if the trunk is gone.
pub(super) fn compose(
    wanted: &ValidatedSetup,
    host: &str,
    body: Bytes,
    turn: &Turn<'_>,
) -> Option<Request> {
    let trunk = turn.resources.view.trunk(&wanted.trunk)?;
    let mut request = invite(wanted, trunk, host, turn);
    request.set_body(SDP, body);
    let number = wanted.from.as_ref();
    write_callee(&mut request, &wanted.to, wanted.address.as_deref(), trunk);
    CallerPresentation { caller: &wanted.caller, number, called: &wanted.to, trunk }
        .write(&mut request);
    turn.resources.apply_scheme(&mut request, &turn.half.leg.sip.flow);
    Some(request)
}

fn invite(wanted: &ValidatedSetup, trunk: &control::Trunk, host: &str, turn: &Turn<'_>) -> Request {
    let SipPeer { flow, call_id, tag, .. } = &turn.half.leg.sip;
    let to = domain_behind_proxy(trunk).unwrap_or_else(|| match host.parse::<IpAddr>() {
        Ok(_) => Uri::sip(None, flow.remote),
        Err(_) => Uri::sip_host(None, host, wanted.port),
    });
    // Some carriers know an account by the Contact that it has registered (3GPP TS 24.229 §5.1.2A).
    let contact = match Account::of(trunk) {
        Some(account) => {
            NameAddr::new(turn.resources.registered_contact(&wanted.trunk, account, flow))
        }
        None => turn.resources.contact(flow),
    };
    let from = NameAddr::new(turn.resources.own_uri(None, flow));
    let mut request = Request::new(Method::Invite, to.clone().with_transport(flow.transport));
    let headers = &mut request.headers;
    headers.push(HeaderName::MaxForwards, wanted.max_forwards);
    headers.push(HeaderName::From, &from.with_tag(tag.clone()));
    headers.push(HeaderName::To, &NameAddr::new(to));
    headers.push(HeaderName::CallId, call_id.clone());
    headers.push(HeaderName::CSeq, &CSeq { number: wanted.first_cseq(), method: Method::Invite });
    headers.push(HeaderName::Contact, &contact);
    headers.push(HeaderName::Allow, ALLOW);
    TimerRequest::new(&turn.resources.config.timing).put(headers);
    turn.offer_transfers(headers);
    request
}
