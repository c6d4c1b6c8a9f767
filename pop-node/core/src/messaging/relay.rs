//! Relays a MESSAGE, or an unsolicited message-waiting NOTIFY, to all devices of a trunk.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use pop_sip::sip::answers::plain;
use pop_sip::sip::{
    CSeq, ClientTx, Flow, HeaderName, Method, NameAddr, Request, Response, ServerTx, Status,
    Transport, Uri,
};
use proto::call::{Bulletin, Letter, LetterReceipt, SubjectState};
use proto::control::Trunk;
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use proto::profile::phone::is_phone;
use proto::profile::transfer::takes_messages;
use proto::time::{Duration, Instant};

use super::documents::{Package, SUMMARY};
use super::presence::{SUMMARY_BYTES_MAX, mailbox_of};
use super::{AuthenticatedRequest, Context, find_addressee, is_desk_phone};
use crate::call::{authorize, credentials};
use crate::caller::identify;
use crate::dialplan::DialPlan;
use crate::resources::phones::DeviceFlow;
use crate::resources::registrars::domain_behind_proxy;
use crate::resources::{Resolved, Resources};
use crate::route::pops_of;

const BODY_BYTES_MAX: usize = 8_192;
const IN_FLIGHT_MAX: usize = 1_024;

/// The failures besides 6xx that the sender gets unchanged. All others become 480.
const PASSED_ON: [Status; 6] = [
    Status::FORBIDDEN,
    Status::NOT_FOUND,
    Status::REQUEST_ENTITY_TOO_LARGE,
    Status::UNSUPPORTED_MEDIA_TYPE,
    Status::BUSY_HERE,
    Status::NOT_ACCEPTABLE_HERE,
];
const PER_SENDER_MAX: usize = 64;
/// The sender gets a response before its own transaction ends (RFC 4320 §4.2).
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct MessageRelay {
    /// The senders of these wait for their responses.
    accepted: BTreeMap<u64, InboundMessage>,
    resolving: BTreeMap<u64, (PopId, Letter)>,
    sent: BTreeMap<ClientTx, OutboundMessage>,
}

#[derive(Debug)]
struct InboundMessage {
    tx: ServerTx,
    request: Request,
    sender: TrunkId,
    next_hop: PopId,
    until: Instant,
}

#[derive(Debug)]
struct OutboundMessage {
    origin: PopId,
    id: u64,
    trunk: TrunkId,
    flow: Flow,
    /// The original request, kept until a challenge is answered.
    request: Option<Request>,
}

impl MessageRelay {
    pub(super) fn is_idle(&self) -> bool {
        self.accepted.is_empty()
    }

    /// Hands a request to a POP of its addressee. The error is the status of the response.
    pub(super) fn accept(
        &mut self,
        incoming: &AuthenticatedRequest,
        context: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request = &incoming.request;
        let resources = &mut *context.resources;
        let is_summary = request.method == Method::Notify;
        let id = u64::from_be_bytes(resources.ids.unguessable());
        let sender = resources.view.trunk(&incoming.trunk).ok_or(Status::FORBIDDEN)?;
        match request.headers.event().as_deref() {
            _ if !is_summary => {}
            // Some phones keep their router open so.
            Some("keep-alive") => {
                resources.respond(incoming.tx, plain(request, Status::OK), context.now);
                return Ok(());
            }
            // Other events make phones restart, or fetch their settings.
            _ if Package::of(request) != Some(Package::Summary) => return Err(Status::BAD_EVENT),
            _ if is_desk_phone(sender) => return Err(Status::FORBIDDEN),
            _ => {}
        }
        if request.body.len() > if is_summary { SUMMARY_BYTES_MAX } else { BODY_BYTES_MAX } {
            return Err(Status::REQUEST_ENTITY_TOO_LARGE);
        }
        let own = self.accepted.values().filter(|other| other.sender == incoming.trunk).count();
        if self.accepted.len() >= IN_FLIGHT_MAX || own >= PER_SENDER_MAX {
            return Err(Status::SERVICE_UNAVAILABLE);
        }
        let to = find_addressee(&request.uri, &incoming.trunk, &resources.view)
            .ok_or(Status::NOT_FOUND)?;
        let mut pops = pops_of(&resources.view, &to.trunk, &resources.config.id, 0);
        pops.retain(|pop| !resources.is_out_of_reach(pop));
        let next_hop = pops.first().cloned().ok_or(Status::TEMPORARILY_UNAVAILABLE)?;
        let caller = identify(&mut request.clone(), sender).caller;
        let letter = Letter {
            id,
            trunk_id: to.trunk.to_string(),
            from: if caller.withheld { String::new() } else { caller.number },
            to: to.number.as_ref().map_or("", E164::as_str).to_owned(),
            is_summary,
            content_type: request
                .headers
                .get_str(&HeaderName::ContentType)
                .unwrap_or("text/plain")
                .to_owned(),
            body: request.body.to_vec(),
            max_forwards: u32::from(request.headers.max_forwards().unwrap_or(70)).saturating_sub(1),
        };
        if is_summary && to.is_desk_phone {
            let subject = mailbox_of(&to.trunk);
            let rank = resources.router.unix_ms(context.now);
            let mailboxes = vec![SubjectState { subject, rank, body: letter.body.clone() }];
            let bulletin = Bulletin { mailboxes, ..Bulletin::default() };
            context.bulletins.extend(pops.into_iter().map(|pop| (pop, bulletin.clone())));
            resources.respond(incoming.tx, plain(request, Status::OK), context.now);
        } else {
            let request = request.clone();
            let sender = incoming.trunk.clone();
            let until = context.now + DELIVERY_TIMEOUT;
            self.accepted.insert(
                id,
                InboundMessage {
                    tx: incoming.tx,
                    request,
                    sender,
                    next_hop: next_hop.clone(),
                    until,
                },
            );
        }
        resources.counters.messages_relayed += 1;
        context
            .bulletins
            .push_back((next_hop, Bulletin { letter: Some(letter), ..Bulletin::default() }));
        Ok(())
    }

    pub(super) fn confirm(
        &mut self,
        from: &PopId,
        receipt: LetterReceipt,
        context: &mut Context<'_>,
    ) {
        if self.accepted.get(&receipt.id).is_some_and(|letter| letter.next_hop == *from)
            && let Some(InboundMessage { tx, request, .. }) = self.accepted.remove(&receipt.id)
        {
            let is_passed_on = |status: &Status| {
                status.is_success() || status.is_global_failure() || PASSED_ON.contains(status)
            };
            let status = Status::from_u32(receipt.status)
                .filter(is_passed_on)
                .unwrap_or(Status::TEMPORARILY_UNAVAILABLE);
            context.resources.respond(tx, Response::to_request(&request, status), context.now);
        }
    }

    pub(super) fn expire(&mut self, context: &mut Context<'_>) {
        self.accepted.retain(|_, letter| {
            let is_lost =
                letter.until <= context.now || context.resources.is_out_of_reach(&letter.next_hop);
            if is_lost {
                context.resources.respond(
                    letter.tx,
                    plain(&letter.request, Status::TEMPORARILY_UNAVAILABLE),
                    context.now,
                );
            }
            !is_lost
        });
    }

    pub(super) fn deliver(&mut self, origin: &PopId, letter: Letter, context: &mut Context<'_>) {
        let Some((name, trunk)) =
            find_trunk(&letter, context.resources).filter(|_| self.has_room())
        else {
            return self.report(origin, letter.id, Status::TEMPORARILY_UNAVAILABLE, context);
        };
        if is_phone(&trunk) {
            for device in context.resources.devices_of(&(&name).into()) {
                self.send_to_device(origin, &letter, &trunk, &device, context);
            }
            return self.report(origin, letter.id, Status::TEMPORARILY_UNAVAILABLE, context);
        }
        let transport = Transport::of(&trunk);
        let port = u16::try_from(trunk.port).unwrap_or(0);
        match trunk.host.trim_matches(['[', ']']).parse() {
            Ok(ip) => {
                let address =
                    SocketAddr::new(ip, if port == 0 { transport.default_port() } else { port });
                self.send_to_host(origin, &letter, &[address], context);
            }
            Err(_) => {
                let query = context.resources.look_up(trunk.host, port, transport);
                self.resolving.insert(query, (origin.clone(), letter));
            }
        }
    }

    fn has_room(&self) -> bool {
        self.sent.len() + self.resolving.len() < IN_FLIGHT_MAX
    }

    /// Sends a message of our own on the flow of one binding.
    pub(super) fn deliver_to_device(
        &mut self,
        letter: &Letter,
        token: u64,
        context: &mut Context<'_>,
    ) {
        let Some((name, trunk)) = find_trunk(letter, context.resources) else { return };
        let devices = context.resources.flows_to(&(&name).into());
        let Some(device) = devices.iter().find(|device| device.token == token) else { return };
        if self.has_room() {
            let origin = context.resources.config.id.clone();
            self.send_to_device(&origin, letter, &trunk, device, context);
        } else {
            context.resources.counters.messages_refused += 1;
        }
    }

    fn send_to_device(
        &mut self,
        origin: &PopId,
        letter: &Letter,
        account: &Trunk,
        device: &DeviceFlow,
        context: &mut Context<'_>,
    ) {
        let mut request = write(letter, account, &device.flow, context.resources);
        request.iter_mut().for_each(|request| device.address(request, !is_desk_phone(account)));
        let sent = OutboundMessage {
            origin: origin.clone(),
            id: letter.id,
            trunk: device.account.trunk.clone(),
            flow: device.flow,
            request,
        };
        self.send(sent, context);
    }

    pub(super) fn handle_resolved(
        &mut self,
        query: u64,
        result: &Resolved,
        context: &mut Context<'_>,
    ) {
        if let Some((origin, letter)) = self.resolving.remove(&query) {
            self.send_to_host(&origin, &letter, result.as_deref().unwrap_or_default(), context);
        }
    }

    fn send_to_host(
        &mut self,
        origin: &PopId,
        letter: &Letter,
        addresses: &[SocketAddr],
        context: &mut Context<'_>,
    ) {
        if let Some((name, trunk)) = find_trunk(letter, context.resources)
            && let Some(flow) = addresses
                .iter()
                .find_map(|to| context.resources.flow_to(&name, Transport::of(&trunk), *to))
        {
            // Its response may come from an address that no trunk lists.
            context.resources.peers.add(flow.remote.ip());
            context.resources.peers.release(flow.remote.ip(), context.now);
            let request = write(letter, &trunk, &flow, context.resources);
            self.send(
                OutboundMessage {
                    origin: origin.clone(),
                    id: letter.id,
                    trunk: name,
                    flow,
                    request,
                },
                context,
            );
        }
        self.report(origin, letter.id, Status::TEMPORARILY_UNAVAILABLE, context);
    }

    fn send(&mut self, sent: OutboundMessage, context: &mut Context<'_>) {
        if let Some(request) = sent.request.clone()
            && let Ok(tx) = context.resources.endpoint.request(request, sent.flow, context.now)
        {
            self.sent.insert(tx, sent);
        }
    }

    /// Returns whether `tx` is that of a relayed message.
    pub(super) fn take_response(
        &mut self,
        tx: ClientTx,
        response: Option<&Response>,
        context: &mut Context<'_>,
    ) -> bool {
        let Some(mut sent) = self.sent.remove(&tx) else { return false };
        let status = response.map_or(Status::TEMPORARILY_UNAVAILABLE, |response| response.status);
        if let (Some(request), Some(challenge)) = (sent.request.take(), response)
            && status.is_challenge()
            && let Some(credentials) =
                context.resources.view.trunk(&sent.trunk).and_then(credentials)
            && let Some(again) = authorize(&request, challenge, &credentials, context.resources)
            && let Ok(tx) = context.resources.endpoint.request(again, sent.flow, context.now)
        {
            self.sent.insert(tx, sent);
        } else {
            self.report(&sent.origin, sent.id, status, context);
        }
        true
    }

    /// A success is reported at once, and a failure only if no other device may still take the message.
    fn report(&self, origin: &PopId, id: u64, status: Status, context: &mut Context<'_>) {
        if !status.is_failure() || self.sent.values().all(|sent| sent.id != id) {
            let receipt = Some(LetterReceipt { id, status: status.into() });
            context
                .bulletins
                .push_back((origin.clone(), Bulletin { receipt, ..Bulletin::default() }));
        }
    }
}

fn find_trunk(letter: &Letter, resources: &Resources) -> Option<(TrunkId, Trunk)> {
    let name = TrunkId::new(&letter.trunk_id).ok()?;
    let trunk = resources.view.trunk(&name).filter(|trunk| takes_messages(trunk))?.clone();
    Some((name, trunk))
}

/// Returns `None` for a message that no POP should have written.
fn write(
    letter: &Letter,
    trunk: &Trunk,
    flow: &Flow,
    resources: &mut Resources,
) -> Option<Request> {
    if letter.body.len() > BODY_BYTES_MAX || letter.content_type.contains(char::is_control) {
        return None;
    }
    let plan = DialPlan::of(trunk);
    let own = resources.own_uri(Some("anonymous"), flow);
    let from = E164::parse(&letter.from)
        .ok()
        .map(|from| plan.caller_uri(&from, &own.host, own.port))
        .unwrap_or(own);
    let method = if letter.is_summary { Method::Notify } else { Method::Message };
    let user = letter.to.is_empty().then_some(trunk.trunk_id.as_str());
    let to = domain_behind_proxy(trunk).unwrap_or_else(|| Uri::sip(user, flow.remote));
    let mut request = Request::new(method.clone(), to.clone().with_transport(flow.transport));
    let headers = &mut request.headers;
    headers.push(HeaderName::MaxForwards, letter.max_forwards.min(70));
    headers.push(HeaderName::From, &NameAddr::new(from).with_tag(resources.endpoint.new_token()));
    headers.push(HeaderName::To, &NameAddr::new(to));
    headers.push(HeaderName::CallId, resources.endpoint.new_token());
    headers.push(HeaderName::CSeq, &CSeq { number: 1, method });
    if letter.is_summary {
        headers.push(HeaderName::Contact, &resources.contact(flow));
        headers.push(HeaderName::Event, "message-summary");
        headers.push(HeaderName::new("Subscription-State"), "terminated");
    }
    headers.push(
        HeaderName::ContentType,
        if letter.is_summary { SUMMARY } else { letter.content_type.as_str() },
    );
    request.body = letter.body.clone().into();
    if !letter.to.is_empty() {
        plan.address(&mut request, &E164::parse(&letter.to).ok()?);
    }
    Some(request)
}
