//! Phones that register: the stage, and their routers.

pub(super) mod browsers;
mod calls;
mod caps;
mod costs;
mod failed_logins;
mod losses;
mod messaging;
mod noise;
mod register;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use pop_sip::sip::digest::{self, Credentials};
use pop_sip::sip::{
    Flow, HeaderName, Message, Method, Request, Response, Status, Transport, parse,
};
use proto::control::resource::Kind;
use proto::control::{PhoneKind, Route, RouteCandidate};
use proto::id::{PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::numbers::POPS;
use super::phone::Phone;
use super::script;
use super::world::World;
use crate::pop::Pop;
use crate::resources::phones::Aor;

/// A router forgets a mapping that its phone has not used for so long.
const MAPPING: Duration = Duration::from_secs(30);

/// It lets in only those to whom its phone has sent.
#[derive(Default)]
pub(super) struct Router {
    mappings: BTreeMap<SocketAddr, Instant>,
    is_absent: bool,
    /// Its phone answers where a request came from, whatever the Via says.
    ignores_maddr: bool,
    account: String,
    cseq: u32,
    last: Bytes,
    /// Only a page's are kept.
    responses: Vec<Response>,
}

impl Router {
    pub(super) fn open(&mut self, flow: Flow, now: Instant) {
        self.mappings.insert(flow.local, now + MAPPING);
    }
}

impl World {
    /// Returns whether a message is for the script. Keep-alives are answered here.
    pub(super) fn passes_router(&mut self, name: &str, flow: Flow, bytes: &Bytes) -> bool {
        let Some(router) = self.routers.get_mut(name) else { return true };
        let phone = self.phones.get_mut(name).unwrap();
        let is_let_in = match phone.connection {
            Some(connection) => flow.connection == connection && flow.local == phone.pop,
            None => {
                router.is_absent
                    || router.mappings.get(&flow.local).is_some_and(|until| *until > self.now)
            }
        };
        if !is_let_in {
            return false;
        }
        router.last = bytes.clone();
        let request = match parse(bytes, flow.transport) {
            Ok(Message::Request(request)) => request,
            Ok(Message::Response(response)) if phone.is_page => {
                router.responses.push(response);
                return true;
            }
            _ => return true,
        };
        if request.method != Method::Options || request.is_in_dialog() {
            return true;
        }
        let via = request.headers.via().unwrap();
        let maddr = via.params.get("maddr").filter(|_| !router.ignores_maddr);
        let to = maddr
            .map_or(flow.local, |host| SocketAddr::new(host.parse().unwrap(), via.port.unwrap()));
        let server = std::mem::replace(&mut phone.pop, to);
        self.phone_sends(name, &Response::to_request(&request, Status::OK).serialize());
        self.phones.get_mut(name).unwrap().pop = server;
        false
    }
}

struct Office(World);

fn listener(pop: &str) -> SocketAddr {
    let place = POPS.iter().position(|(id, _)| *id == pop).unwrap();
    format!("127.0.{}.1:5070", place + 1).parse().unwrap()
}

fn listen(pop: &mut Pop) {
    let at = listener(pop.id().as_str());
    pop.resources.config.phones =
        vec![(Transport::Udp, at), (Transport::Tcp, at), (Transport::Wss, at)];
}

impl Office {
    /// The account `desk` has +4930555021, and its homes are sin1 and iad1. Alice and Bob are at fra1.
    fn new() -> Self {
        Self::in_world(World::new())
    }

    fn in_world(mut world: World) -> Self {
        world.pops.values_mut().for_each(listen);
        for (pop, _) in POPS {
            world.declare(pop, |known| {
                known.phone_addresses = vec![format!("udp:{}", listener(pop))]
            });
        }
        let mut office = Self(world);
        office.account("desk", &[]);
        office.route("4930555021", &["desk"]);
        office
    }

    fn account(&mut self, name: &str, settings: &[&str]) {
        let pops = vec!["sin1".to_owned(), "iad1".to_owned()];
        let mut account = proto::profile::phone::account(name, PhoneKind::Desk, "secret", pops);
        settings.iter().for_each(|setting| proto::profile::set(&mut account, setting).unwrap());
        self.0.publish(Kind::Trunk(account));
    }

    fn route(&mut self, prefix: &str, trunks: &[&str]) {
        let way = |(priority, trunk): (u32, &&str)| RouteCandidate {
            trunk_id: (*trunk).to_owned(),
            priority,
            weight: 1,
            ..<_>::default()
        };
        let candidates = (0..).zip(trunks).map(way).collect();
        self.0.publish(Kind::Route(Route {
            route_id: format!("r{prefix}"),
            prefix: prefix.to_owned(),
            candidates,
            policy: None,
        }));
    }

    fn plug_in(&mut self, name: &str, account: &str, pop: &str) -> &mut Router {
        let port = 10_000 + u16::try_from(self.0.phones.len()).unwrap();
        let address = SocketAddr::from(([198, 51, 100, 7], port));
        self.0.phones.insert(name.to_owned(), Phone::new(name, address, listener(pop)));
        let router = Router { account: account.to_owned(), ..Router::default() };
        self.0.routers.entry(name.to_owned()).or_insert(router)
    }

    /// The phone opens a connection, from a new port.
    fn connect(&mut self, name: &str, pop: &str) {
        let phone = self.phone(name);
        phone.address.set_port(phone.address.port() + 1_000);
        phone.pop = listener(pop);
        phone.connection = Some(phone.address.port().into());
    }

    fn write_register(&mut self, name: &str, lines: &str) -> Request {
        let router = self.0.routers.get_mut(name).unwrap();
        router.cseq += 1;
        let Router { cseq, account, .. } = router;
        let unique = self.0.trace.len();
        let text = format!(
            "REGISTER sip:mesh SIP/2.0\nVia: SIP/2.0/UDP 192.168.1.2;branch=z9hG4bK{unique}\n\
             From: <sip:{account}@mesh>;tag={unique}\nTo: <sip:{account}@mesh>\nCall-ID: of-{name}\n\
             CSeq: {cseq} REGISTER\n{lines}\nContent-Length: 0\n\n"
        );
        match parse(&text.replace('\n', "\r\n").into(), Transport::Udp) {
            Ok(Message::Request(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    fn exchange(&mut self, name: &str, bytes: &Bytes) -> Bytes {
        self.0.routers.get_mut(name).unwrap().last.clear();
        self.0.phone_sends(name, bytes);
        self.0.routers[name].last.clone()
    }

    fn ask(&mut self, name: &str, request: &Request) -> Response {
        match parse(&self.exchange(name, &request.serialize()), Transport::Udp) {
            Ok(Message::Response(response)) => response,
            other => panic!("{other:?}\n{}", self.0.trace),
        }
    }

    /// Fetches a challenge, and returns the REGISTER that answers it.
    fn sign(&mut self, name: &str, lines: &str, password: &str) -> Request {
        let first = self.write_register(name, lines);
        let challenge = self.ask(name, &first);
        assert_eq!(challenge.status, 401);
        let credentials = Credentials {
            username: self.0.routers[name].account.clone(),
            password: password.to_owned(),
        };
        let second = self.write_register(name, lines);
        let mut signed = digest::authorize(&second, &challenge, &credentials, "abc").unwrap();
        signed.headers.remove(&HeaderName::Via);
        signed.headers.copy(&HeaderName::Via, &second.headers);
        signed
    }

    fn register_with(&mut self, name: &str, lines: &str) -> Response {
        let request = self.sign(name, lines, "secret");
        let response = self.ask(name, &request);
        self.play("wait 100ms");
        response
    }

    /// Its Contact is private, and changes with its port.
    fn register(&mut self, name: &str) {
        let port = self.phone(name).address.port();
        let request =
            self.sign(name, &format!("Contact: <sip:{name}@192.168.1.2:{port}>"), "secret");
        self.0.phone_sends(name, &request.serialize());
        self.play("wait 100ms");
    }

    fn set_up(&mut self, name: &str, account: &str, pop: &str) {
        self.plug_in(name, account, pop);
        self.register(name);
    }

    /// Each step of a phone is given the time to cross the mesh.
    #[track_caller]
    fn play(&mut self, steps: &str) {
        for step in steps.split("; ") {
            let world = &mut self.0;
            let words = step.split(' ').collect::<Vec<_>>();
            let done = match world.phones.contains_key(words[0]) {
                true => script::phone(world, words[0], &words[1..]).map(|bytes| {
                    world.phone_sends(words[0], &bytes);
                    world.wait(Duration::from_millis(100));
                }),
                false => script::act(world, &words),
            };
            assert!(done.is_some(), "{step}?\n{}", world.trace);
        }
    }

    fn phone(&mut self, name: &str) -> &mut Phone {
        self.0.phones.get_mut(name).unwrap()
    }

    fn pop(&mut self, id: &str) -> &mut Pop {
        self.0.pop(&PopId::new(id).unwrap())
    }

    fn devices_known_at(&mut self, pop: &str, account: &str) -> usize {
        self.pop(pop).resources.devices_of(&Aor::parse(account).unwrap()).len()
    }

    /// Returns the last such request that a phone got since this was last asked.
    #[track_caller]
    fn got(&mut self, name: &str, method: &Method) -> Request {
        let found = self.phone(name).requests.drain(..).rfind(|request| request.method == *method);
        let Some(found) = found else { panic!("{name} got no {method}\n{}", self.0.trace) };
        found
    }

    #[track_caller]
    fn assert_status(&mut self, caller: &str, status: u16) {
        let got = self.phone(caller).response.as_ref().map(|response| response.status.code());
        assert_eq!(got, Some(status), "{}", self.0.trace);
    }

    /// Ends a call, and sees that nothing is left once the registrations have run out.
    #[track_caller]
    fn finish(&mut self, first: &str, second: &str) {
        self.play(&format!("{first} hangs up"));
        self.got(second, &Method::Bye);
        self.play(&format!("{second} oks; wait 300s"));
        for (id, pop) in self.0.pops.iter().filter(|(id, _)| !self.0.dead.contains(id)) {
            assert!(pop.is_idle() && pop.count_phones() == 0, "{id}\n{}", self.0.trace);
        }
    }
}
