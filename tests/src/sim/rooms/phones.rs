//! Everybody's SIP phones, spread over the three carriers. Each sends a tone of its own.

use std::net::SocketAddr;
use std::ops::Range;

use bytes::Bytes;
use chaos::endpoint::tones::{FRAME, TonePhone};
use chaos::rng::Rng;
use pop_media::rtp::{HEADER_BYTES, Header};
use pop_sip::sip::{
    CSeq, ClientTx, Config, Dialog, DialogId, Endpoint, Event, Flow, HeaderName, Method, NameAddr,
    Request, Response, ServerTx, Status, Uri,
};
use proto::time::{Duration, Instant};

use super::mesh::{Mesh, Udp};
use super::view::CONFERENCE;
use crate::sim::net::{REGIONS, carrier_sip, pop_sip};
use crate::sim::operator;
use crate::sim::phone::{PCMU, media_address, sdp};

pub(super) const AGENTS: Range<usize> = 0..SUPERVISOR;
pub(super) const SUPERVISOR: usize = 4;
/// Somebody outside whom agents consult.
pub(super) const EXPERT: usize = 5;
pub(super) const CUSTOMERS: Range<usize> = 6..PHONES;
pub(super) const PHONES: usize = 10;
const FIRST_PORT: u16 = 10_000;
const PTIME: Duration = Duration::from_millis(20);
/// A phone gives up a call without RTP or without an answer after this.
const TIMEOUT: Duration = Duration::from_secs(35);

pub(super) fn number(phone: usize) -> String {
    operator::number(phone % REGIONS, phone)
}

pub(super) fn hz(phone: usize) -> u16 {
    1_100 + 200 * phone as u16
}

enum State {
    Calling(ClientTx, Box<Request>),
    Ringing { tx: ServerTx, invite: Box<Request>, answer_at: Instant },
    Up,
    Over,
}

pub(super) struct Call {
    pub(super) phone: usize,
    pub(super) is_caller: bool,
    pub(super) is_conference: bool,
    pub(super) began: Instant,
    pub(super) answered: Option<Instant>,
    pub(super) ended: Option<Instant>,
    pub(super) has_timed_out: bool,
    state: State,
    dialog: Option<Dialog>,
    local: SocketAddr,
    remote: Option<SocketAddr>,
    heard_at: Instant,
    frames: u32,
}

pub(super) struct Phones {
    pub(super) calls: Vec<Call>,
    pub(super) tones: Vec<TonePhone>,
    /// The customers take no more calls.
    pub(super) is_refusing: bool,
    frames: Vec<Bytes>,
    endpoint: Endpoint,
    rng: Rng,
}

impl Call {
    fn flow(&self) -> Option<Flow> {
        let next_hop = self.dialog.as_ref()?.next_hop().socket_addr()?;
        Some(Flow::udp(carrier_sip(self.phone % REGIONS), next_hop))
    }

    fn accept(&mut self, invite: &Request) -> Option<Response> {
        let mut response = self.dialog.as_ref()?.respond(invite, Status::OK);
        response.set_body("application/sdp", sdp(self.local, &[PCMU], "sendrecv"));
        self.remote = media_address(&invite.body);
        Some(response)
    }

    fn begin_talk(&mut self, now: Instant) {
        self.state = State::Up;
        self.answered = Some(now);
        self.heard_at = now;
    }

    fn end(&mut self, now: Instant) -> State {
        self.ended.get_or_insert(now);
        std::mem::replace(&mut self.state, State::Over)
    }

    fn poll_packet(&mut self, payload: &[u8], now: Instant) -> Option<Udp> {
        self.answered.filter(|at| self.ended.is_none() && *at + PTIME * self.frames <= now)?;
        let header = Header {
            marker: false,
            payload_type: PCMU,
            sequence: self.frames as u16,
            timestamp: self.frames * FRAME as u32,
            ssrc: self.local.port().into(),
        };
        self.frames += 1;
        let mut bytes = Vec::new();
        header.write(&mut bytes);
        bytes.extend(payload);
        Some(Udp { from: self.local, to: self.remote?, bytes: bytes.into() })
    }

    /// With `is_lost`, the BYE is like the one that a POP makes for a browser that has gone.
    fn hang_up(&mut self, is_lost: bool, endpoint: &mut Endpoint, now: Instant) {
        match (self.end(now), self.flow().zip(self.dialog.as_mut())) {
            (State::Calling(tx, invite), _) => {
                endpoint.cancel(tx, now);
                // The answer may cross the CANCEL.
                self.state = State::Calling(tx, invite);
            }
            (State::Ringing { tx, invite, .. }, Some((_, dialog))) => {
                endpoint.respond(tx, dialog.respond(&invite, Status::TEMPORARILY_UNAVAILABLE), now);
            }
            (State::Up, Some((flow, dialog))) => {
                let mut bye = dialog.request(Method::Bye);
                if is_lost {
                    bye.headers.push(HeaderName::Reason, "SIP;cause=408");
                }
                endpoint.request(bye, flow, now).expect("a simulation is small");
            }
            _ => {}
        }
    }
}

impl Phones {
    pub(super) fn new(seed: u64) -> Self {
        let tones = Vec::from_iter((0..PHONES).map(hz).map(TonePhone::new));
        Self {
            calls: Vec::new(),
            is_refusing: false,
            frames: tones.iter().filter_map(|tone| tone.tape().first().cloned()).collect(),
            tones,
            endpoint: Endpoint::new(Config::default(), Instant::ZERO),
            rng: Rng::split(seed, "phones"),
        }
    }

    pub(super) fn live_calls(&self, phone: usize) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.phone == phone && call.ended.is_none())
    }

    pub(super) fn has_call(&self, phone: usize) -> bool {
        self.live_calls(phone).next().is_some()
    }

    fn add(&mut self, phone: usize, state: State, dialog: Option<Dialog>, now: Instant) {
        let local = self.next_media_address(phone);
        let is_conference = matches!(&state, State::Calling(_, invite)
            if invite.uri.user_unescaped().is_some_and(|to| to == CONFERENCE));
        self.calls.push(Call {
            phone,
            is_caller: dialog.is_none(),
            is_conference,
            began: now,
            answered: None,
            ended: None,
            has_timed_out: false,
            state,
            dialog,
            local,
            remote: None,
            heard_at: now,
            frames: 0,
        });
    }

    fn next_media_address(&self, phone: usize) -> SocketAddr {
        (carrier_sip(phone % REGIONS).ip(), FIRST_PORT + 2 * self.calls.len() as u16).into()
    }

    pub(super) fn dial(&mut self, phone: usize, to: &str, mesh: &Mesh) {
        let region = phone % REGIONS;
        let local = carrier_sip(region);
        let pop = pop_sip(if mesh.is_running(region) { region } else { (region + 1) % REGIONS });
        let own = NameAddr::new(Uri::sip(Some(&number(phone)), local));
        let mut invite = Request::new(Method::Invite, Uri::sip(Some(to), pop));
        invite.headers.push(HeaderName::From, &own.clone().with_tag(self.endpoint.new_token()));
        invite.headers.push(HeaderName::To, &NameAddr::new(Uri::sip(Some(to), pop)));
        invite.headers.push(HeaderName::CallId, self.endpoint.new_token());
        invite.headers.push(HeaderName::CSeq, &CSeq { number: 1, method: Method::Invite });
        invite.headers.push(HeaderName::Contact, &own);
        invite
            .set_body("application/sdp", sdp(self.next_media_address(phone), &[PCMU], "sendrecv"));
        let tx = self.endpoint.request(invite.clone(), Flow::udp(local, pop), mesh.now);
        let state = State::Calling(tx.expect("a simulation is small"), Box::new(invite));
        self.add(phone, state, None, mesh.now);
    }

    pub(super) fn hang_up(&mut self, phone: usize, is_lost: bool, now: Instant) {
        for call in self.calls.iter_mut().filter(|call| call.phone == phone) {
            call.hang_up(is_lost, &mut self.endpoint, now);
        }
    }

    pub(super) fn step(&mut self, mesh: &mut Mesh, now: Instant) {
        while let Some(Udp { from, to, bytes }) = mesh.to_phones.pop_front() {
            let index = to.port().checked_sub(FIRST_PORT).map(|offset| usize::from(offset / 2));
            if let Some(call) = index.and_then(|index| self.calls.get_mut(index)) {
                call.heard_at = now;
                let tone = self.tones.get(call.phone).filter(|_| call.ended.is_none());
                if let Some((tone, payload)) = tone.zip(bytes.get(HEADER_BYTES..)) {
                    tone.hearing().add(payload, now);
                }
            } else {
                mesh.trace.note(now, format_args!("{from} > {to}"), &bytes);
                self.endpoint.handle_message(Flow::udp(to, from), &bytes, now);
            }
        }
        self.endpoint.handle_timeout(now);
        while let Some(event) = self.endpoint.poll_event() {
            self.handle(event, now);
        }
        for call in self.calls.iter_mut().filter(|call| call.ended.is_none()) {
            if matches!(call.state, State::Ringing { answer_at, .. } if answer_at <= now)
                && let State::Ringing { tx, invite, .. } =
                    std::mem::replace(&mut call.state, State::Up)
                && let Some(response) = call.accept(&invite)
            {
                call.dialog.iter_mut().for_each(Dialog::confirm);
                call.begin_talk(now);
                self.endpoint.respond(tx, response, now);
            }
            if call.heard_at + TIMEOUT <= now {
                call.has_timed_out = true;
                call.hang_up(true, &mut self.endpoint, now);
            }
            let packet = self.frames.get(call.phone).and_then(|it| call.poll_packet(it, now));
            packet.into_iter().for_each(|packet| mesh.send_udp(packet));
        }
        while let Some(transmit) = self.endpoint.poll_transmit() {
            let Flow { local: from, remote: to, .. } = transmit.flow;
            mesh.trace.note(now, format_args!("{from} > {to}"), &transmit.bytes);
            mesh.send_udp(Udp { from, to, bytes: transmit.bytes });
        }
    }

    fn handle(&mut self, event: Event, now: Instant) {
        match event {
            Event::Request { tx, request, .. } => {
                let response = self.reply(tx, &request, now);
                let unknown = || Response::to_request(&request, Status::CALL_DOES_NOT_EXIST);
                self.endpoint.respond(tx, response.unwrap_or_else(unknown), now);
            }
            Event::Cancelled { tx, .. } => {
                let rings = |call: &&mut Call| matches!(call.state, State::Ringing { tx: own, .. } if own == tx);
                let Some(call) = self.calls.iter_mut().find(rings) else { return };
                if let (State::Ringing { invite, .. }, Some(dialog)) = (call.end(now), &call.dialog)
                {
                    let response = dialog.respond(&invite, Status::REQUEST_TERMINATED);
                    self.endpoint.respond(tx, response, now);
                }
            }
            Event::Response { tx, response } if response.is_final() => {
                self.handle_final(tx, &response, now);
            }
            _ => {}
        }
    }

    fn handle_final(&mut self, tx: ClientTx, response: &Response, now: Instant) -> Option<()> {
        let waits = |call: &&mut Call| matches!(call.state, State::Calling(own, _) if own == tx);
        let call = self.calls.iter_mut().find(waits)?;
        let is_cancelled = call.ended.is_some();
        let State::Calling(_, invite) = call.end(now) else { return None };
        let dialog = Dialog::uac(&invite, response).ok().filter(|_| response.is_success())?;
        let ack = call.dialog.insert(dialog).ack(1);
        self.endpoint.send_ack(tx, ack, call.flow()?, now);
        call.remote = media_address(&response.body);
        call.ended = None;
        call.begin_talk(now);
        is_cancelled.then(|| call.hang_up(false, &mut self.endpoint, now))
    }

    fn reply(&mut self, tx: ServerTx, request: &Request, now: Instant) -> Option<Response> {
        if !request.is_in_dialog() {
            return self.ring(tx, request, now);
        }
        let id = DialogId::of_request(request);
        let mut live = self.calls.iter_mut().filter(|call| call.ended.is_none());
        let call = live.find(|call| call.dialog.as_ref().map(Dialog::id) == id)?;
        let dialog = call.dialog.as_mut()?;
        if dialog.accept_request(request).is_err() {
            return Some(dialog.respond(request, Status::SERVER_INTERNAL_ERROR));
        }
        let response = dialog.respond(request, Status::OK);
        match request.method {
            Method::Invite => return call.accept(request),
            Method::Bye => _ = call.end(now),
            _ => {}
        }
        Some(response)
    }

    /// Agents' phones take a second call, so that the checks find one that the mesh should not have made.
    fn ring(&mut self, tx: ServerTx, invite: &Request, now: Instant) -> Option<Response> {
        if invite.method != Method::Invite {
            return Some(Response::to_request(invite, Status::OK));
        }
        let to = invite.uri.user_unescaped()?;
        let phone = (0..PHONES).find(|phone| number(*phone) == to)?;
        if phone >= EXPERT && (self.has_call(phone) || self.is_refusing) {
            return Some(Response::to_request(invite, Status::BUSY_HERE));
        }
        let contact = NameAddr::new(Uri::sip(Some(&to), carrier_sip(phone % REGIONS)));
        let dialog = Dialog::uas(invite, &self.endpoint.new_token(), contact).ok()?;
        let ringing = dialog.respond(invite, Status::RINGING);
        let answer_at = now + Duration::from_millis(self.rng.below(2_000));
        self.add(
            phone,
            State::Ringing { tx, invite: Box::new(invite.clone()), answer_at },
            Some(dialog),
            now,
        );
        Some(ringing)
    }
}
