//! Phones and a PBX say ordinary things with damaged values. Their passwords and dialogs stay right, so the
//! damage reaches the registrar, transfers and messaging. Nothing panics, and calls go on.

use pop_sip::sip::{Headers, Uri};

use super::*;
use crate::random::splitmix;
use crate::resources::Refusal;

/// Each is 28 damaged messages, each of them once more without credentials, and 11 calls.
const SEEDS: u64 = 40;

const DESK: &str = "+4930555021";
const BOB: &str = "+4930901820";

const HUGE: [&str; 7] =
    ["0", "-1", "65536", "4294967295", "4294967296", "18446744073709551615", "1e999"];
const STRAY: [&str; 20] = [
    "ü", "€", "😀", "İ", "\"", "\\", "<", ">", "[", "]", "(", "%", "%f", "%ff", "%00", ";", ",",
    "=", "@", "?",
];
/// A message that is turned away for one of these has not reached the code that reads its values.
const UNAUTHENTICATED: [Refusal; 6] = [
    Refusal::AuthChallenge,
    Refusal::AuthWrong,
    Refusal::Banned,
    Refusal::MethodNotAllowed,
    Refusal::NoDialog,
    Refusal::UnknownSource,
];

const REGISTER: &str = "Supported: path, outbound\nUser-Agent: Desk 1.0\nPath: <sip:192.168.1.1;lr>\n\
    Expires: 60\nContact: <sip:me@192.168.1.2:5060>;q=0.5;expires=90;reg-id=1;\
    +sip.instance=\"<urn:uuid:00000000-0000-1000-8000-000a95a0e128>\"";
const INVITE: &str = "Content-Type: application/sdp\nSupported: timer, replaces\n\
    Session-Expires: 1800;refresher=uac\nPrivacy: id\nDiversion: <sip:+4930555021@mesh>;counter=1\n\
    P-Asserted-Identity: \"Ann\" <tel:+4930555021>";
const OFFER: &str = "v=0\r\no=- 1 1 IN IP4 192.168.1.2\r\ns=-\r\nc=IN IP4 192.168.1.2\r\nt=0 0\r\n\
    m=audio 4000 RTP/AVP 0 101\r\na=rtpmap:101 telephone-event/8000\r\na=ptime:20\r\n";
const MESSAGE: &str = "Expires: 60\nContent-Type: text/plain;charset=utf-8";
const SUBSCRIBE: [&str; 3] = [
    "Accept: application/dialog-info+xml\nEvent: dialog;id=7\nExpires: 60",
    "Accept: application/pidf+xml\nEvent: presence\nExpires: 60",
    "Accept: application/simple-message-summary\nEvent: message-summary\nExpires: 60",
];
const SUMMARY: &str = "Event: message-summary\nSubscription-State: active;expires=60\n\
    Content-Type: application/simple-message-summary";
const WAITING: &str =
    "Messages-Waiting: yes\r\nMessage-Account: sip:desk@mesh\r\nVoice-Message: 2/8 (0/2)\r\n";
const REFER: &str = "Refer-Sub: true\nReferred-By: \"Ann\" <sip:desk@mesh>";
const SIPFRAG: &str = "Event: refer;id=2\nContent-Type: message/sipfrag;version=2.0\n\
    Subscription-State: terminated;reason=noresource";
const MOVED: &str = "Diversion: <sip:+4930555021@mesh>;reason=no-answer;counter=1\n\
    Contact: <sip:+4930901820@mesh>;q=0.7, <tel:+4930901821>;q=0.2;expires=60";

struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = splitmix(self.0);
        (self.0 % end as u64) as usize
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    fn damage(&mut self, value: &[u8]) -> Bytes {
        let (head, tail) = value.split_at(self.below(value.len() + 1));
        Bytes::from(match self.below(9) {
            0 => head.to_vec(),
            1 => tail.to_vec(),
            2 => value.repeat(2),
            3 => Vec::new(),
            4 | 5 => {
                let start = head.len() + tail.iter().position(u8::is_ascii_digit).unwrap_or(0);
                let (before, rest) = value.split_at(start);
                let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
                [before, self.pick(&HUGE).as_bytes(), &rest[digits..]].concat()
            }
            _ => [head, self.pick(&STRAY).as_bytes(), tail].concat(),
        })
    }

    /// Spares the headers by which a message finds its transaction.
    fn spoil(&mut self, headers: &mut Headers, body: &mut Bytes) {
        let spared =
            [HeaderName::Via, HeaderName::CallId, HeaderName::CSeq, HeaderName::ContentLength];
        let open: Vec<_> = headers.iter().filter(|h| !spared.contains(&h.name)).cloned().collect();
        for _ in 0..=self.below(2) {
            if !body.is_empty() && self.below(2) == 0 {
                *body = self.damage(body);
                continue;
            }
            // The headers that are special to a message come last, and are hit most.
            let header = &open[self.below(open.len()).max(self.below(open.len()))];
            let name = header.name.clone();
            let value = self.damage(&header.value);
            match self.below(8) {
                0 => headers.push(name, value),
                _ => headers.replace_first(name, value),
            }
        }
    }
}

fn add(headers: &mut Headers, lines: &str) {
    for line in lines.lines() {
        let (name, value) = line.split_once(": ").unwrap();
        headers.push(HeaderName::new(name), value);
    }
}

struct Noise {
    office: Office,
    seed: u64,
    dice: Dice,
    written: u32,
    /// The kind of each damaged message, and whether it was accepted.
    outcomes: Vec<(&'static str, bool)>,
}

impl Drop for Noise {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\nseed {}", self.office.0.trace, self.seed);
        }
    }
}

impl Noise {
    /// Bob is a PBX that is known by its address, and Carol makes the calls of transfers by herself.
    fn new(seed: u64) -> Self {
        let mut office = Office::new();
        office.0.pops.values_mut().for_each(|pop| pop.resources.config.limits.max_calls = 10);
        office.account("pbx", &["phone.kind=pbx"]);
        for (name, setting) in [("bob", "sip.messages=true"), ("carol", "transfer.pass_refer=true")]
        {
            let id = TrunkId::new(name).unwrap();
            let mut trunk = office.pop("fra1").view().trunk(&id).unwrap().clone();
            proto::profile::set(&mut trunk, setting).unwrap();
            office.0.publish(Kind::Trunk(trunk));
        }
        office.set_up("desk", "desk", "sin1");
        office.set_up("pbx", "pbx", "iad1");
        office.plug_in("stranger", "nobody", "sin1");
        Self { office, seed, dice: Dice(seed), written: 0, outcomes: Vec::new() }
    }

    /// Skips the steps that the damage has left no occasion for.
    fn attempt(&mut self, steps: &str) {
        for step in steps.split("; ") {
            let world = &mut self.office.0;
            let words = step.split(' ').collect::<Vec<_>>();
            if let Some(bytes) = script::phone(world, words[0], &words[1..]) {
                world.phone_sends(words[0], &bytes);
                world.wait(Duration::from_millis(100));
            }
        }
    }

    fn new_branch(&mut self, headers: &mut Headers) {
        self.written += 1;
        let via = format!("SIP/2.0/UDP 192.168.1.2;rport;branch=z9hG4bKnoise{}", self.written);
        headers.set(HeaderName::Via, via);
    }

    fn turned_away(&self) -> u64 {
        let pops = self.office.0.pops.values();
        pops.flat_map(|pop| UNAUTHENTICATED.map(|reason| pop.counters().refused(reason))).sum()
    }

    /// Sends a message, and returns whether it passed screening and its sender then heard `reply`.
    fn is_let_in(&mut self, name: &str, bytes: &Bytes, reply: &str) -> bool {
        let mark = self.office.0.trace.len();
        let before = self.turned_away();
        self.office.0.phone_sends(name, bytes);
        let has_passed = self.turned_away() == before && parse(bytes, Transport::Udp).is_ok();
        self.office.play("wait 100ms");
        // A MESSAGE is answered only when its addressee has answered.
        if reply.contains("MESSAGE") {
            self.attempt("desk oks; pbx oks; bob oks");
        }
        let to_sender = format!("-> {name}: ");
        // A NOTIFY gets 481 where no transfer waits for it, and then its body is not read.
        let is_reply = |line: &str| {
            line.contains(&to_sender) && line.contains(reply) && !line.contains("481 to NOTIFY")
        };
        has_passed && self.office.0.trace[mark..].lines().any(is_reply)
    }

    /// Takes a message out of its transaction and dialog, and returns who is to send it so.
    fn estrange(&mut self, headers: &mut Headers) -> &'static str {
        self.new_branch(headers);
        headers.set(HeaderName::CallId, format!("strange-{}", self.written));
        self.dice.pick(&["stranger", "mallory", "desk"])
    }

    /// Damages a request and sends it, first without credentials and then as its sender would.
    fn send(&mut self, kind: &'static str, name: &str, whole: &Request) {
        let mut request = whole.clone();
        self.dice.spoil(&mut request.headers, &mut request.body);
        if self.dice.below(6) == 0
            && let Ok(uri) = Uri::parse(&self.dice.damage(request.uri.to_string().as_bytes()))
        {
            request.uri = uri;
        }
        let is_damaged = request != *whole;

        let mut unsigned = request.clone();
        let stranger = self.estrange(&mut unsigned.headers);
        self.office.0.phone_sends(stranger, &unsigned.serialize());

        if self.office.0.routers.contains_key(name) && !whole.is_in_dialog() {
            let challenge = self.office.ask(name, whole);
            let credentials = Credentials { username: name.to_owned(), password: "secret".into() };
            request = digest::authorize(&request, &challenge, &credentials, "abc").unwrap();
            self.new_branch(&mut request.headers);
        }
        let reply = format!(" to {} {}", whole.method, whole.headers.cseq().unwrap().number);
        let is_let_in = self.is_let_in(name, &request.serialize(), &reply);
        self.outcomes.push((kind, is_damaged && is_let_in));
    }

    /// Sends a request outside of a dialog.
    fn ask(&mut self, method: &'static str, name: &str, user: &str, lines: &str, body: &str) {
        self.written += 1;
        let n = self.written;
        let is_register = method == "REGISTER";
        let uri = if is_register { "sip:mesh".to_owned() } else { format!("sip:{user}@mesh") };
        let contact = if is_register { "" } else { "Contact: <sip:192.168.1.2>\n" };
        let head = format!(
            "{method} {uri} SIP/2.0\nVia: SIP/2.0/UDP 192.168.1.2;rport;branch=z9hG4bKnoise{n}\n\
             Max-Forwards: 70\nFrom: \"Ann\" <sip:{name}@mesh>;tag={n}\nTo: <sip:{user}@mesh>\n\
             Call-ID: noise-{n}\nCSeq: {n} {method}\n{contact}{lines}\nContent-Length: {}\n\n",
            body.len()
        );
        let bytes = Bytes::from(head.replace('\n', "\r\n") + body);
        let Ok(Message::Request(request)) = parse(&bytes, Transport::Udp) else { panic!("{head}") };
        self.send(method, name, &request);
        self.attempt("desk oks; pbx oks; bob oks");
    }

    fn in_dialog(&mut self, name: &str, method: Method, lines: &str) -> Request {
        let bytes = self.office.phone(name).says(method, "none", "").unwrap();
        let Ok(Message::Request(mut request)) = parse(&bytes, Transport::Udp) else {
            panic!("{bytes:?}")
        };
        add(&mut request.headers, lines);
        request
    }

    /// The desk takes a call. Returns its REFER in that call, which lacks a target.
    fn take_call(&mut self, caller: &str) -> Request {
        self.office.play(&format!("{caller} calls {DESK} pcmu; desk answers pcmu; {caller} acks"));
        self.in_dialog("desk", Method::Refer, REFER)
    }

    fn transfer_blindly(&mut self) {
        let mut refer = self.take_call("alice");
        add(&mut refer.headers, &format!("Refer-To: \"Bob\" <sip:{BOB}@mesh;user=phone>"));
        self.send("REFER", "desk", &refer);
        self.attempt("desk oks; bob rejects 486; desk oks; alice hangs up; desk oks");
    }

    fn transfer_after_consulting(&mut self) {
        let mut refer = self.take_call("alice");
        self.attempt(&format!("desk calls {BOB} pcmu; desk authenticates secret"));
        self.attempt("bob answers pcmu; desk acks");
        let headers = &self.office.phone("desk").response.as_ref().unwrap().headers;
        let [id, to, from] =
            [headers.call_id(), headers.to_tag(), headers.from_tag()].map(Option::unwrap);
        let target = format!("sip:{BOB}@mesh?Replaces={id}%3Bto-tag%3D{to}%3Bfrom-tag%3D{from}");
        add(&mut refer.headers, &format!("Refer-To: <{target}>"));
        self.send("REFER with Replaces", "desk", &refer);
        self.attempt("desk oks; desk oks; alice hangs up; desk oks; bob oks");
        self.attempt("bob hangs up; desk oks");
    }

    fn report_on_transfer(&mut self) {
        let mut refer = self.take_call("carol");
        add(&mut refer.headers, &format!("Refer-To: <sip:{BOB}@mesh>"));
        self.office.0.phone_sends("desk", &refer.serialize());
        self.office.play("wait 100ms");
        self.attempt("carol refuses 202; desk oks");
        let mut notify = self.in_dialog("carol", Method::Notify, SIPFRAG);
        notify.body = self.dice.pick(&["SIP/2.0 200 OK\r\n", "SIP/2.0 486 Busy Here\r\n"]).into();
        self.send("NOTIFY with sipfrag", "carol", &notify);
        self.attempt("desk oks; carol hangs up; desk oks");
    }

    fn redirect(&mut self) {
        self.office.play(&format!("alice calls {DESK} pcmu"));
        let invite = self.office.got("desk", &Method::Invite);
        let status = [300, 301, 302, 305, 380][self.dice.below(5)];
        let mut whole = Response::to_request(&invite, Status::new(status).unwrap())
            .with_to_tag(&"gone".to_owned().into());
        add(&mut whole.headers, MOVED);
        let mut response = whole.clone();
        self.dice.spoil(&mut response.headers, &mut response.body);

        let mut stray = response.clone();
        let stranger = self.estrange(&mut stray.headers);
        self.office.0.phone_sends(stranger, &stray.serialize());

        let is_let_in = self.is_let_in("desk", &response.serialize(), ": ACK");
        self.outcomes.push(("3xx", response != whole && is_let_in));
        // The whole one ends the transaction if the damaged one was dropped.
        self.office.0.phone_sends("desk", &whole.serialize());
        self.office.play("wait 100ms");
        self.attempt("bob rejects 603; alice cancels");
    }

    fn play(&mut self) {
        for _ in 0..2 {
            self.transfer_blindly();
            self.transfer_after_consulting();
            self.report_on_transfer();
            self.redirect();
        }
        for _ in 0..4 {
            let name = self.dice.pick(&["desk", "pbx"]);
            self.ask("INVITE", name, BOB, INVITE, OFFER);
            self.attempt("bob rejects 603");
            let name = self.dice.pick(&["desk", "pbx", "bob"]);
            let to = self.dice.pick(&[DESK, BOB]);
            self.ask("MESSAGE", name, to, MESSAGE, "Grüezi");
            let name = self.dice.pick(&["desk", "pbx"]);
            let lines = self.dice.pick(&SUBSCRIBE);
            self.ask("SUBSCRIBE", name, DESK, lines, "");
            let name = self.dice.pick(&["pbx", "bob"]);
            self.ask("NOTIFY", name, DESK, SUMMARY, WAITING);
        }
        // These come last, because they may take away the bindings that the others need.
        for name in ["desk", "pbx", "desk", "pbx"] {
            self.ask("REGISTER", name, name, REGISTER, "");
        }
        // What the damage has left behind meets its timers, too.
        self.office.play("wait 130s");
    }

    fn assert_call_is_carried(&mut self) {
        let office = &mut self.office;
        office.account("spare", &[]);
        office.route("4930555099", &["spare"]);
        office.set_up("spare", "spare", "sin1");
        office.phone("alice").response = None;
        office.play("alice calls +4930555099 pcmu; spare answers pcmu");
        office.assert_status("alice", 200);
        office.play("alice acks; alice hangs up");
        office.got("spare", &Method::Bye);
    }
}

#[test]
fn damaged_values_behind_the_right_password_do_no_harm() {
    let mut shares = BTreeMap::<&str, (u32, u32)>::new();
    for seed in 0..SEEDS {
        let mut noise = Noise::new(seed);
        noise.play();
        noise.assert_call_is_carried();
        for (kind, is_let_in) in &noise.outcomes {
            let (admit_waiting, sent) = shares.entry(*kind).or_default();
            *admit_waiting += u32::from(*is_let_in);
            *sent += 1;
        }
    }
    assert_eq!(shares.len(), 9, "{shares:?}");
    assert!(
        shares.values().all(|(admit_waiting, sent)| admit_waiting * 4 >= *sent),
        "too few: {shares:?}"
    );
}
