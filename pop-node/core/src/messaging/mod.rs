//! SIP outside of calls, within one tenant: MESSAGE (RFC 3428), and subscriptions (RFC 6665) to busy lamps
//! (RFC 4235, RFC 3856) and to waiting messages (RFC 3842).
//!
//! All state is soft. A subscription lives at the POP that got it, which asks all POPs about its subject again
//! and again, because calls move. Storing messages for later, and PUBLISH, are deliberately absent.

mod board;
mod documents;
mod letters;
mod subscriptions;

use std::collections::VecDeque;

use pop_sip::sip::answers::plain;
use pop_sip::sip::{Event, Flow, HeaderName, Method, Request, ServerTx, Uri};
use proto::call::Bulletin;
use proto::call::call_message::Kind;
use proto::control::{PhoneKind, Trunk};
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use proto::profile::phone;
use proto::profile::transfer::takes_messages;
use proto::time::{Duration, Instant};

use self::board::Board;
use self::letters::Letters;
use self::subscriptions::Subscriptions;
use crate::call::Calls;
use crate::dialplan::{DialPlan, Dialled};
use crate::resources::phones::{own_number, tenant_of};
use crate::resources::{Link, Refusal, Resolved, Resources};
use crate::route::Rule;
use crate::view::View;

/// Calls are looked at so often while anybody watches, which costs their set-up nothing and paces NOTIFY.
const TICK: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Messaging {
    board: Board,
    letters: Letters,
    subscriptions: Subscriptions,
    next_tick: Option<Instant>,
}

pub(crate) struct Asked {
    pub(crate) tx: ServerTx,
    pub(crate) flow: Flow,
    pub(crate) request: Request,
    pub(crate) trunk: TrunkId,
}

/// What the messaging handlers borrow for one event.
struct Desk<'a> {
    resources: &'a mut Resources,
    /// Updates to deliver before the event ends, including those to this POP.
    bulletins: VecDeque<(PopId, Bulletin)>,
    now: Instant,
}

impl<'a> Desk<'a> {
    fn new(resources: &'a mut Resources, now: Instant) -> Self {
        Self { resources, bulletins: VecDeque::new(), now }
    }
}

struct Addressee {
    /// An account that is asked for by its name may have none.
    number: Option<E164>,
    trunk: TrunkId,
    is_desk: bool,
}

impl Messaging {
    pub(crate) fn handle_request(
        &mut self,
        asked: &Asked,
        resources: &mut Resources,
        now: Instant,
    ) {
        let mut desk = Desk::new(resources, now);
        let handled = match asked.request.method {
            Method::Subscribe => self.subscriptions.subscribe(asked, &mut self.board, &mut desk),
            _ if asked.request.is_in_dialog() => Err(481),
            _ => self.letters.accept(asked, &mut desk),
        };
        if let Err(status) = handled {
            desk.resources.counters.messages_refused += 1;
            let mut response = plain(&asked.request, status);
            if status == 489 {
                response.headers.push(HeaderName::new("Allow-Events"), documents::PACKAGES);
            }
            desk.resources.respond(asked.tx, response, now);
        }
        self.finish(desk);
    }

    pub(crate) fn handle_bulletin(
        &mut self,
        from: &PopId,
        bulletin: Bulletin,
        resources: &mut Resources,
        now: Instant,
    ) {
        if resources.view.pop(from).is_none_or(|pop| pop.fenced) {
            return resources.counters.refuse(Refusal::BadPeerMessage);
        }
        let mut desk = Desk::new(resources, now);
        self.read(from, bulletin, &mut desk);
        self.finish(desk);
    }

    /// Handles the event if it ends a request of ours, and says whether it does.
    pub(crate) fn take_event(
        &mut self,
        event: &Event,
        resources: &mut Resources,
        now: Instant,
    ) -> bool {
        let (tx, response) = match event {
            Event::Response { tx, response } if response.is_final() => (*tx, Some(response)),
            Event::ClientFailed { tx, .. } => (*tx, None),
            _ => return false,
        };
        let mut desk = Desk::new(resources, now);
        let is_ours = self.subscriptions.take_response(tx, response)
            || self.letters.take_response(tx, response, &mut desk);
        self.finish(desk);
        is_ours
    }

    pub(crate) fn handle_resolved(
        &mut self,
        query: u64,
        result: &Resolved,
        resources: &mut Resources,
        now: Instant,
    ) {
        let mut desk = Desk::new(resources, now);
        self.letters.handle_resolved(query, result, &mut desk);
        self.finish(desk);
    }

    pub(crate) fn handle_timeout(
        &mut self,
        calls: &Calls,
        resources: &mut Resources,
        now: Instant,
    ) {
        if self.next_tick.take_if(|at| *at <= now).is_none() {
            return;
        }
        let mut desk = Desk::new(resources, now);
        self.letters.expire(&mut desk);
        self.board.renew(self.subscriptions.subjects(), &mut desk);
        self.board.publish(calls, &mut desk);
        self.deliver(&mut desk);
        self.subscriptions.notify(&mut self.board, &mut desk);
        self.finish(desk);
    }

    pub(crate) fn follow_trunks(&mut self, resources: &Resources) {
        self.board.forget_mailboxes(resources);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.next_tick
    }

    fn read(&mut self, from: &PopId, mut bulletin: Bulletin, desk: &mut Desk<'_>) {
        if let Some(letter) = bulletin.letter.take() {
            self.letters.deliver(from, letter, desk);
        }
        if let Some(receipt) = bulletin.receipt {
            self.letters.confirm(from, receipt, desk);
        }
        self.board.read(from, bulletin, desk);
    }

    fn deliver(&mut self, desk: &mut Desk<'_>) {
        while let Some((pop, bulletin)) = desk.bulletins.pop_front() {
            if pop == desk.resources.config.id {
                self.read(&pop, bulletin, desk);
            } else if !desk.resources.is_out_of_reach(&pop) {
                let link = Link::Remote(desk.resources.open_guard_stream(pop));
                desk.resources.send(&link, Kind::Bulletin(Box::new(bulletin)));
                desk.resources.close_link(link);
            }
        }
    }

    fn finish(&mut self, mut desk: Desk<'_>) {
        self.deliver(&mut desk);
        if !(self.board.is_idle() && self.letters.is_idle() && self.subscriptions.is_empty()) {
            self.next_tick.get_or_insert(desk.now + TICK);
        }
    }
}

fn is_desk(trunk: &Trunk) -> bool {
    phone::of(trunk).is_some_and(|options| options.kind() == PhoneKind::Desk)
}

/// Finds whom a request names, by a number or by the name of an account. Those of other tenants are as unknown
/// as those who do not exist.
fn find_addressee(uri: &Uri, asker: &TrunkId, view: &View) -> Option<Addressee> {
    let sender = view.trunk(asker)?;
    let dialled = Dialled::of(uri);
    let find =
        |name: &str| view.trunk(&TrunkId::new(name).ok()?).filter(|trunk| takes_messages(trunk));
    let (number, trunk) = match DialPlan::of(sender).resolve(&dialled, view, Some(asker), None) {
        Some(number) => {
            let ways = match Rule::find(view, &number) {
                Rule::Number(ways) => ways,
                Rule::Route(route) => route.candidates.as_slice(),
                Rule::Unallocated | Rule::Missing => return None,
            };
            let ways = ways.iter().filter_map(|way| Some((way.priority, find(&way.trunk_id)?)));
            (Some(number), ways.min_by_key(|(priority, _)| *priority)?.1)
        }
        None => {
            let trunk = find(&dialled.text)?;
            let number = E164::parse(own_number(trunk)).ok();
            if number.is_none() && !phone::is_phone(trunk) {
                return None;
            }
            (number, trunk)
        }
    };
    let called = number.as_ref().map_or("", E164::as_str);
    let is_of_tenant =
        tenant_of(sender, own_number(sender), view) == tenant_of(trunk, called, view);
    is_of_tenant.then_some(Addressee {
        number,
        trunk: TrunkId::new(&trunk.trunk_id).ok()?,
        is_desk: is_desk(trunk),
    })
}
