//! The INVITE to the trunk: address by address, challenge, session interval, forks.

use super::forks::Forks;
use super::servers::Failure;
use super::*;
use crate::call::failover::Wait;
use crate::call::stray_answer;
use crate::caller::{Introduction, emergency};
use crate::dialplan::DialPlan;
use crate::sip::answers::ALLOW;
use crate::sip::digest::RETRIES_MAX;

#[derive(Debug)]
pub(crate) struct Inviting {
    wanted: Wanted,
    host: String,
    tx: ClientTx,
    request: Request,
    /// Not tried yet.
    addresses: VecDeque<SocketAddr>,
    /// How many challenges of this address were answered.
    challenges: u8,
    /// The session timer we ask for.
    timer: Wish,
    forks: Forks,
    wait: Wait,
}

impl Inviting {
    pub(in crate::call) fn deadline(&self) -> Instant {
        self.wait.deadline()
    }

    pub(super) fn start(
        wanted: Wanted,
        host: String,
        mut addresses: VecDeque<SocketAddr>,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        if turns(&addresses, half, resources) {
            return Preparing::again(wanted, host, addresses, resources, now);
        }
        let Some((tx, request)) = attempt(&wanted, &host, &mut addresses, half, resources, now)
        else {
            return reject(EndCause::Unreachable, 503, half, resources, now);
        };
        let timing = resources.config.timing;
        State::Inviting(Box::new(Self {
            wanted,
            host,
            tx,
            request,
            addresses,
            challenges: 0,
            timer: Wish::new(&timing),
            forks: Forks::default(),
            wait: servers::wait(half, resources, now),
        }))
    }

    pub(in crate::call) fn handle(
        mut self: Box<Self>,
        half: &mut Half,
        input: Input,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        if let Some(cause) = gave_up(&input) {
            servers::cancel(self.tx, &input, half, resources, now);
            return give_up(cause, half, resources, now);
        }
        servers::observe(self.tx, &input, &mut self.wait, half, resources, now);
        match input {
            Input::Response { tx, response } if tx == self.tx => match response.status {
                ..200 => {
                    self.provisional(&response, half, resources, now);
                    State::Inviting(self)
                }
                200..=299 => self.answered(&response, half, resources, now),
                _ => self.refused(&response, half, resources, now),
            },
            Input::Response { tx, response } if matches!(response.status, 401 | 407) => {
                self.forks.answer_challenge(tx, &response, half, resources, now);
                State::Inviting(self)
            }
            Input::Failed { tx, reason } if tx == self.tx => {
                // RFC 3261 §8.1.3.1
                let status = if reason == FailReason::Timeout { 408 } else { 503 };
                self.next_address(Failure::Unreachable(status), half, resources, now)
            }
            Input::Timeout if self.deadline() <= now => {
                resources.abandon(self.tx, now);
                if self.wait.is_heard() {
                    return reject(EndCause::RingTimeout, 480, half, resources, now);
                }
                self.next_address(Failure::Unreachable(408), half, resources, now)
            }
            Input::Shutdown => {
                resources.abandon(self.tx, now);
                reject(EndCause::Shutdown, 503, half, resources, now)
            }
            // The callee may not say BYE before the answer, but its answer may have been lost on
            // the way to us: both are over then (RFC 5407 §3.1).
            Input::Request { tx, request, .. } if request.method == Method::Bye => {
                resources.respond(tx, plain(&request, 200), now);
                resources.abandon(self.tx, now);
                reject(EndCause::CalleeHungUp, 480, half, resources, now)
            }
            Input::Request { tx, request, .. } => {
                let response = self.respond(&request, half, resources);
                resources.respond(tx, response, now);
                State::Inviting(self)
            }
            Input::Far(_) => {
                resources.counters.refuse(Refusal::BadPeerMessage);
                State::Inviting(self)
            }
            Input::Aborted
            | Input::Ack { .. }
            | Input::AckMissing { .. }
            | Input::Cancelled { .. }
            | Input::Dismissed
            | Input::Failed { .. }
            | Input::FarLost
            | Input::Forsaken
            | Input::Heard
            | Input::Home(_)
            | Input::Kept
            | Input::Key(_)
            | Input::LinkUp
            | Input::Moved
            | Input::Opened
            | Input::PortTaken
            | Input::PrackMissing { .. }
            | Input::Resolved(_)
            | Input::Response { .. }
            | Input::Silent
            | Input::Timeout => State::Inviting(self),
        }
    }

    fn provisional(
        &mut self,
        response: &Response,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) {
        if response.status == 100
            || !self.forks.acknowledge(&self.request, response, half, resources, now)
            || response.status == 199
        {
            return;
        }
        half.record.ringing.get_or_insert(now);
        // RFC 3261 §8.1.3.2: an unknown one counts as 183.
        let status =
            if matches!(response.status, 180..=182) { response.status.into() } else { 183 };
        let media = self
            .forks
            .follow(response, half, resources)
            .map(|agreed| self.join(agreed, half, resources));
        half.tell(Kind::Progress(CallProgress { status, media, invited: None }), resources);
    }

    /// The response to a request in an early dialog. The other half hears of a new offer if more than the
    /// address changes.
    fn respond(
        &mut self,
        request: &Request,
        half: &mut Half,
        resources: &mut Resources,
    ) -> Response {
        let before = half.leg.agreed;
        let response =
            self.forks.respond(request, media::direction(&self.wanted.media), half, resources);
        if let Some(agreed) = half.leg.agreed.filter(|agreed| before != Some(*agreed)) {
            let media = Some(self.join(agreed, half, resources));
            half.tell(
                Kind::Progress(CallProgress { status: 183, media, ..CallProgress::default() }),
                resources,
            );
        }
        response
    }

    /// Joins our leg with the other half and says what it needs to know.
    fn join(&self, agreed: Agreed, half: &mut Half, resources: &mut Resources) -> Media {
        let far = FarMedia::with(&self.wanted.media, agreed.codec);
        half.connect(far, resources);
        half.media(agreed, agreed.codec)
    }

    fn answered(
        mut self: Box<Self>,
        response: &Response,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        // From now on, further answers to this INVITE are strays.
        resources.index.remove(&Handle::Client(self.tx));
        let Ok(mut dialog) = Dialog::uac(&self.request, response) else {
            stray_answer(self.tx, response, resources, now);
            return reject(EndCause::Rejected, 502, half, resources, now);
        };
        dialog.locate_callee(half.leg.flow.remote, half.leg.sip.nat());
        // A large INVITE may have gone by TCP. The dialog stays there if the callee asks for that.
        if half.leg.flow.transport == Transport::Udp
            && dialog.next_hop().transport() == Some(Transport::Tcp)
            && let Some(invited) = resources.endpoint.invited(self.tx)
        {
            half.leg.flow.transport = invited.flow.transport;
        }
        let flow = half.leg.dialog_flow(&dialog, resources, now);
        resources.endpoint.send_ack(self.tx, dialog.ack(dialog.local_cseq), flow, now);
        self.forks.carry_on(&mut dialog);
        let Some(agreed) = self.forks.follow(response, half, resources) else {
            let reason = crate::sip::reason_phrase(488).to_owned();
            half.part(
                Kind::Reject(CallReject { status: 488, reason, ..CallReject::default() }),
                resources,
            );
            half.finish(EndCause::NoMedia, 488, resources, now);
            return crate::call::ending::end(dialog, None, None, half, resources, now);
        };
        half.record.answered = Some(now);
        let media = self.join(agreed, half, resources);
        half.tell(Kind::Answer(CallAnswer { media: Some(media) }), resources);
        let wish = media::direction(&self.wanted.media);
        let terms = Terms::as_client(&response.headers);
        let liveness = Liveness::new(terms, self.timer, &response.headers, half, resources, now);
        let (exchange, infos) = (Exchange::Idle, Infos::default());
        let (moving, orphaned) = (None, None);
        let session =
            Session { dialog, mismatch: None, wish, exchange, liveness, infos, moving, orphaned };
        State::Talking(Box::new(session))
    }

    fn refused(
        mut self: Box<Self>,
        response: &Response,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        resources.index.remove(&Handle::Client(self.tx));
        self.forks.end();
        if matches!(response.status, 401 | 407)
            && self.challenges < RETRIES_MAX
            && let Some(again) = half.leg.authorized(&self.request, response, resources)
            && let Some(tx) = send(&again, half, resources, now)
        {
            self.challenges += 1;
            (self.tx, self.request) = (tx, again);
            return State::Inviting(self);
        }
        if response.status == 422
            && let Some(timer) = self.timer.raised(&response.headers)
            && let Some(again) = self.with_timer(timer, half, resources)
            && let Some(tx) = send(&again, half, resources, now)
        {
            (self.timer, self.tx, self.request) = (timer, tx, again);
            return State::Inviting(self);
        }
        if let Some(mut again) = emergency::without_location(&self.request, response.status) {
            half.leg.reuse_credentials(&mut again, &self.request.headers, resources);
            if let Some(tx) = send(&again, half, resources, now) {
                (self.tx, self.request) = (tx, again);
                return State::Inviting(self);
            }
        }
        let refusal = servers::refusal(response);
        if servers::leads_to_next(&refusal, &self.wait, &self.wanted, resources, now) {
            return self.next_address(Failure::Refused(refusal), half, resources, now);
        }
        Failure::Refused(refusal).end(half, resources, now)
    }

    /// Our INVITE again, for another session interval (RFC 4028 §7.3).
    fn with_timer(&self, timer: Wish, half: &Half, resources: &mut Resources) -> Option<Request> {
        let CSeq { number, method } = self.request.headers.cseq()?;
        let mut again = self.request.clone();
        again.headers.set(HeaderName::CSeq, &CSeq { number: number.checked_add(1)?, method });
        timer.put(&mut again.headers);
        half.leg.reuse_credentials(&mut again, &self.request.headers, resources);
        // A server that raises it again and again would have us forever.
        (number < INVITES_MAX + u32::from(self.challenges)).then_some(again)
    }

    fn next_address(
        mut self: Box<Self>,
        failure: Failure,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        resources.index.remove(&Handle::Client(self.tx));
        if turns(&self.addresses, half, resources) {
            return Preparing::again(self.wanted, self.host, self.addresses, resources, now);
        }
        let sent = attempt(&self.wanted, &self.host, &mut self.addresses, half, resources, now);
        let Some((tx, request)) = sent else {
            return failure.end(half, resources, now);
        };
        (self.tx, self.request) = (tx, request);
        self.challenges = 0;
        self.timer = Wish::new(&resources.config.timing);
        self.forks = Forks::default();
        self.wait = servers::wait(half, resources, now);
        State::Inviting(self)
    }
}

/// Sends an INVITE. Its transaction remembers the trunk, for a 2xx that comes when the call is gone.
fn send(
    invite: &Request,
    half: &Half,
    resources: &mut Resources,
    now: Instant,
) -> Option<ClientTx> {
    let tx = resources.request(half.key, invite.clone(), half.leg.flow, now)?;
    resources.endpoint.label(tx, Text::from(half.leg.trunk.as_str()));
    Some(tx)
}

/// The next address is of the other family than our media: the port there is opened first.
fn turns(addresses: &VecDeque<SocketAddr>, half: &mut Half, resources: &mut Resources) -> bool {
    let transport = half.leg.flow.transport;
    let next =
        addresses.iter().find(|remote| resources.local_sip(transport, remote.ip()).is_some());
    next.is_some_and(|remote| half.leg.face(remote.ip(), resources))
}

/// Sends the INVITE to the first address we have a socket for.
fn attempt(
    wanted: &Wanted,
    host: &str,
    addresses: &mut VecDeque<SocketAddr>,
    half: &mut Half,
    resources: &mut Resources,
    now: Instant,
) -> Option<(ClientTx, Request)> {
    while let Some(remote) = addresses.pop_front() {
        let transport = half.leg.flow.transport;
        let Some(flow) = resources.flow_to(&wanted.trunk, transport, remote) else { continue };
        half.leg.flow = flow;
        half.leg.meet(remote.ip(), resources, now);
        half.leg.restart_security();
        let body = half.leg.offer(Description {
            codecs: media::preferred(&wanted.codecs, &half.leg.allowed),
            telephone_event: wanted.media.telephone_event,
            comfort_noise: wanted.media.comfort_noise,
            direction: media::direction(&wanted.media),
            ptime_ms: media::ptime_ms(&wanted.media),
            opus: media::opus(&wanted.media),
            redundant: false,
        });
        let mut request = invite(wanted, host, half, resources);
        request.set_body(SDP, body);
        let (number, trunk) = (wanted.from.as_ref(), resources.view.trunk(&wanted.trunk)?);
        DialPlan::of(trunk).address(&mut request, &wanted.to);
        Introduction { caller: &wanted.caller, number, called: &wanted.to, trunk }
            .write(&mut request);
        resources.apply_scheme(&mut request, &flow);
        let tx = send(&request, half, resources, now)?;
        half.record_invite(&request, resources);
        return Some((tx, request));
    }
    None
}

fn invite(wanted: &Wanted, host: &str, half: &Half, resources: &Resources) -> Request {
    let Leg { flow, call_id, tag, .. } = &half.leg;
    let to = match host.parse::<IpAddr>() {
        Ok(_) => Uri::sip(None, flow.remote),
        Err(_) => Uri::sip_host(None, host, wanted.port),
    };
    let from = NameAddr::new(resources.own_uri(None, flow));
    let mut request = Request::new(Method::Invite, to.clone().with_transport(flow.transport));
    let headers = &mut request.headers;
    headers.push(HeaderName::MaxForwards, wanted.max_forwards);
    headers.push(HeaderName::From, &from.with_tag(tag.clone()));
    headers.push(HeaderName::To, &NameAddr::new(to));
    headers.push(HeaderName::CallId, call_id.clone());
    headers.push(HeaderName::CSeq, &CSeq { number: 1, method: Method::Invite });
    headers.push(HeaderName::Contact, &resources.contact(flow));
    headers.push(HeaderName::Allow, ALLOW);
    Wish::new(&resources.config.timing).put(headers);
    request
}
