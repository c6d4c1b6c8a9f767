//! Who calls, as the trunk at another POP sees it: Alice calls at fra1, Carol is called from sin1.

use bytes::Bytes;
use pop_sip::sip::{HeaderName, Message, Request, Transport, parse};
use proptest::prelude::*;
use proto::call::call_message::Kind as CallKind;
use proto::control::resource::Kind;
use proto::id::{PopId, Revision};

use super::world::World;
use super::{numbers, script};
use crate::resources::PopCommand;
use crate::view::ViewUpdate;

const CAROL: &str = "sip:+6561234567@fra1";
const EMERGENCY: &str = "sip:112@fra1";
const ANNA: &str = "From: \"Anna\" <sip:+41446681800@pbx>;tag=1";
const ASSERTED: &str = "P-Asserted-Identity: \"Anna\" <sip:+41446681800@pbx>";
const TRUST: &str = "identity.trust=both";
const ISUP: &str = "Content-Type: application/ISUP;version=itu-t92+\r\n\
                    Content-Disposition: signal;handling=required\r\n\r\n\x01\0\n\x03\r";
const PLACE: &str = "Content-Type: application/pidf+xml\r\nContent-ID: <here@pbx>\r\n\r\n\
                     <presence entity=\"tel:+41446681800\">Zürich</presence>";

/// Several header rules are separated by commas here.
fn set(trunk: &mut proto::control::Trunk, setting: &str) {
    let Some(rules) = setting.strip_prefix("headers.rules=") else {
        return proto::profile::set(trunk, setting).unwrap();
    };
    let options =
        proto::control::HeaderOptions { rules: rules.split(',').map(str::to_owned).collect() };
    proto::profile::headers::check(&options).unwrap();
    trunk.profile.get_or_insert_default().headers = Some(options);
}

struct Scene(World);

impl Scene {
    /// Begins with these options of the two trunks. Carol takes emergency calls, too.
    fn new(alice: &[&str], carol: &[&str]) -> Self {
        let mut resources = numbers::resources();
        for resource in &mut resources {
            match &mut resource.kind {
                Some(Kind::Trunk(trunk))
                    if ["alice", "carol"].contains(&trunk.trunk_id.as_str()) =>
                {
                    for setting in if trunk.trunk_id == "alice" { alice } else { carol } {
                        set(trunk, setting);
                    }
                }
                Some(Kind::Route(route)) if route.prefix == "41112" => {
                    route.candidates[0].trunk_id = "carol".into();
                }
                _ => {}
            }
        }
        let view =
            ViewUpdate::Snapshot { cluster_id: "c".into(), revision: Revision(1), resources };
        let mut world = World::new();
        for pop in world.pops.values_mut() {
            pop.handle_view(view.clone(), world.now).unwrap();
        }
        Self(world)
    }

    fn play(&mut self, lines: &[&str]) {
        for line in lines {
            script::act(&mut self.0, &line.split(' ').collect::<Vec<_>>()).unwrap();
            script::act(&mut self.0, &["wait", "50ms"]).unwrap();
        }
    }

    /// Returns what a phone would send, with one more part before its description.
    fn compose(&mut self, line: &str, part: Option<&str>) -> Message {
        let words: Vec<&str> = line.split(' ').collect();
        let bytes = script::phone(&mut self.0, words[0], &words[1..]).unwrap();
        let mut message = parse(&bytes, Transport::Udp).unwrap();
        if let Some(part) = part {
            let sdp = String::from_utf8_lossy(message.body());
            let body = format!(
                "--b\r\n{part}\r\n--b\r\nContent-Type: application/sdp\r\n\r\n{sdp}\r\n--b--"
            );
            let kind = "multipart/mixed;boundary=b";
            match &mut message {
                Message::Request(request) => request.set_body(kind, body.into()),
                Message::Response(response) => response.set_body(kind, body.into()),
            }
        }
        message
    }

    fn invite(&mut self, uri: &str, lines: &[&str], part: Option<&str>) -> Bytes {
        let Message::Request(mut invite) = self.compose("alice calls 0 pcmu", part) else {
            panic!()
        };
        invite.uri = uri.parse().unwrap();
        for line in lines {
            let (name, value) = line.split_once(": ").unwrap();
            invite.headers.set(HeaderName::new(name), value);
        }
        invite.serialize()
    }

    /// Returns the INVITE that reaches Carol.
    fn call(&mut self, uri: &str, lines: &[&str], part: Option<&str>) -> String {
        let invite = self.invite(uri, lines, part);
        self.0.phone_sends("alice", &invite);
        self.play(&["wait 10ms"]);
        self.heard()
    }

    /// Returns the requests that Carol got since this was last asked.
    fn heard(&mut self) -> String {
        let text = |request: Request| String::from_utf8_lossy(&request.serialize()).into_owned();
        self.0.phones.get_mut("carol").unwrap().requests.drain(..).map(text).collect()
    }
}

fn told(alice: &[&str], carol: &[&str], lines: &[&str]) -> String {
    Scene::new(alice, carol).call(CAROL, lines, None)
}

#[track_caller]
fn expect(text: &str, present: &[&str], absent: &[&str]) {
    assert!(text.contains("INVITE "), "no call");
    for part in present {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    for part in absent {
        assert!(!text.contains(part), "{part:?} in\n{text}");
    }
}

#[test]
fn rfc3323_no_way_to_withhold_and_no_option_shows_the_caller() {
    let alice = [TRUST, "headers.rules=in pass X-*,in drop Pr*,in drop Remote-Party-ID"];
    let telltales = [
        ANNA,
        ASSERTED,
        "X-Ani: 0446681800",
        "Identity: signed446681800",
        "Diversion: <tel:+41446681800>",
    ];
    for wish in [
        "Privacy: id",
        "Privacy: critical; User",
        "Privacy: none, header",
        "Remote-Party-ID: <sip:+41446681800@pbx>;party=calling;privacy=full",
        "From: <sip:anonymous@anonymous.invalid>;tag=1",
        "From: \"Anna\" <sip:Restricted@pbx>;tag=1",
        "From: Anonymous <sip:+41446681800@pbx>;tag=1",
    ] {
        for option in [
            "identity.trust=in",
            "identity.caller_header=pai",
            "identity.caller_header=rpid",
            "identity.forward_header=both",
            "identity.from_user=0446681800",
            "identity.send_location=always",
            "headers.rules=out pass X-*,out set X-From: {caller},out drop Pr*",
        ] {
            let lines = [&telltales[..], &[wish]].concat();
            let invite = Scene::new(&alice, &[option]).call(CAROL, &lines, Some(PLACE));
            let from = "From: \"Anonymous\" <sip:anonymous@anonymous.invalid>;tag=";
            expect(&invite, &[from, "Privacy: id"], &["Anna", "446681800"]);
        }
    }
    expect(
        &told(&[], &[], &[ANNA, "Privacy: none"]),
        &["From: \"Anna\" <sip:+41446681800@"],
        &["Privacy"],
    );
    expect(&told(&["headers.rules=in set Privacy: id"], &[], &[ANNA]), &[], &["Anna"]);
}

#[test]
fn from_names_a_withheld_caller_only_in_an_emergency() {
    let anna = ["+41446681800", "Anna"];
    for (called, privacy, shown) in [
        (CAROL, "Privacy: id", ["", ""]),
        (CAROL, "Privacy: none", anna),
        (EMERGENCY, "Privacy: id", anna),
    ] {
        let mut scene = Scene::new(&[], &[]);
        let invite = scene.invite(called, &[ANNA, privacy], None);
        let flow = scene.0.phones["alice"].flow();
        let now = scene.0.now;
        let pop = scene.0.pop(&PopId::new("fra1").unwrap());
        pop.handle_sip(flow, &invite, now);
        let setup = loop {
            if let PopCommand::SendCall { message, .. } = pop.poll_command().unwrap()
                && let Some(CallKind::Setup(setup)) = message.kind
            {
                break setup;
            }
        };
        assert_eq!([setup.from, setup.from_display], shown);
    }
}

#[test]
fn a_withheld_caller_stays_so_after_a_takeover() {
    let mut scene = Scene::new(&[], &[]);
    scene.play(&["alice puts Privacy id", "alice calls +6561234567 pcmu", "carol answers pcmu"]);
    scene.play(&["alice acks", "wait 1s", "dies sin1", "wait 1s"]);
    scene.heard();
    scene.play(&["lost sin1", "carol answers pcmu", "alice hangs up", "carol oks", "wait 5s"]);
    expect(&scene.heard(), &["BYE ", "From: \"Anonymous\""], &["446681800"]);
    let record = scene.0.cdrs.last().unwrap();
    assert_eq!(record.from.as_ref().unwrap().as_str(), "+41446681800");
    assert!(scene.0.cdrs.iter().all(|record| record.details.withheld));
}

#[test]
fn rfc3325_only_a_trusted_peer_asserts() {
    for assertion in [
        "P-Asserted-Identity: \"Doe, J\" <sip:desk@pbx>, <tel:+41446681899>",
        "Remote-Party-ID: <sip:+41446681877@pbx>;party=called, <sip:0446681899@pbx>;privacy=off",
    ] {
        let lines = [ANNA, assertion];
        expect(&told(&["identity.trust=out"], &[TRUST], &lines), &["446681800"], &["446681899"]);
        expect(
            &told(&[TRUST], &[], &lines),
            &["From: \"Anna\" <sip:+41446681899@"],
            &["P-Asserted"],
        );
        let both = ["From: \"Anna\" <sip:+41446681800@", "Identity: \"Anna\" <sip:+41446681899@"];
        expect(&told(&[TRUST, "identity.prefer_from=true"], &[TRUST], &lines), &both, &[]);
    }
    let lines = ["From: <sip:account@pbx>;tag=1", "P-Preferred-Identity: <tel:+41446681899>"];
    expect(&told(&[], &[], &lines), &["From: <sip:+41446681899@"], &[]);
}

#[test]
fn rfc3325_a_trusted_peer_is_told_who_withholds_in_the_header_it_wants() {
    for (header, line) in [
        ("auto", "P-Asserted-Identity: \"Anna\" <sip:+41446681800@acme.example>\r"),
        ("ppi", "P-Preferred-Identity: \"Anna\" <sip:+41446681800@acme.example>\r"),
        ("rpid", "ID: \"Anna\" <sip:+41446681800@acme.example>;party=calling;privacy=full\r"),
    ] {
        let carol = [
            TRUST,
            "identity.from_domain=acme.example",
            &format!("identity.caller_header={header}"),
        ];
        let invite = told(&[], &carol, &[ANNA, "Privacy: id"]);
        expect(&invite, &[line, "Privacy: id", "From: \"Anonymous\" <sip:anonymous@"], &[]);
    }
    expect(&told(&[], &[TRUST, "identity.caller_header=none"], &[]), &[], &["Identity"]);
    let account = ["From: <sip:acme@", "P-Asserted-Identity: <sip:+41446681800@"];
    expect(&told(&[], &["identity.from_user=acme"], &[]), &account, &[]);
}

#[test]
fn a_peer_shows_only_its_own_numbers_unless_one_of_them_forwards() {
    let alice = ["identity.allowed_callers=+414466818", "identity.default_caller=+41446681811"];
    let stranger = "From: <sip:+4930901820@pbx>;tag=1";
    for (lines, shown) in [
        (&[][..], "+41446681800"),
        (&[stranger], "+41446681811"),
        (&["From: <sip:42@pbx>;tag=1"], "+41446681811"),
        (&[stranger, "Diversion: <tel:+41446681822>"], "+4930901820"),
        (&[stranger, "Diversion: <tel:+41446689999>"], "+41446681811"),
    ] {
        expect(&told(&alice, &[], lines), &[&format!("From: <sip:{shown}@")], &[]);
    }
}

#[test]
fn apps_get_the_forwarder_of_an_untrusted_peer_that_may_show_any_caller() {
    for (setting, line, expected) in [
        ("identity.trust=none", "Diversion: <tel:+4930901822>, <tel:+4930901811>", "+4930901822"),
        ("identity.trust=none", "Diversion: <tel:+4930901822>;privacy=full", ""),
        ("identity.allowed_callers=+414466818", "Diversion: <tel:+4930901822>", ""),
    ] {
        let bytes = Scene::new(&[], &[]).invite(CAROL, &[line], None);
        let Message::Request(mut invite) = parse(&bytes, Transport::Udp).unwrap() else { panic!() };
        let mut trunk = proto::control::Trunk::default();
        set(&mut trunk, setting);
        let caller = crate::caller::identify(&mut invite, &trunk).caller;
        assert_eq!((&*caller.unverified_forwarder, caller.forwardings.len()), (expected, 0));
    }
}

#[test]
fn an_entry_with_the_called_number_is_no_forwarder_and_hides_none() {
    const ECHO: &str = "Diversion: <sip:+6561234567@twilio.com>;reason=unconditional";
    const REAL: &str = "+4930901822";
    let both = format!("{ECHO}, <tel:{REAL}>;reason=no-answer");
    let history =
        |first| format!("History-Info: <sip:{first}@a>;index=1, <sip:b@a;cause=302>;index=1.1");
    for (uri, setting, lines, expected) in [
        (CAROL, "", &[ECHO][..], ""),
        (CAROL, "", &[&both], REAL),
        (CAROL, "", &[&history("+6561234567")], ""),
        (CAROL, "", &[ECHO, &history(REAL)], REAL),
        ("sip:6561234567@fra1", "numbers.format=digits", &[&both], REAL),
        ("sip:account@fra1", "numbers.called_header_in=Diversion", &[&both], REAL),
    ] {
        for trust in [TRUST, "identity.trust=none"] {
            let bytes = Scene::new(&[], &[]).invite(uri, lines, None);
            let Message::Request(mut invite) = parse(&bytes, Transport::Udp).unwrap() else {
                panic!()
            };
            let mut trunk = proto::control::Trunk::default();
            [trust, setting].iter().filter(|it| !it.is_empty()).for_each(|it| set(&mut trunk, it));
            let caller = crate::caller::identify(&mut invite, &trunk).caller;
            let verified: String = caller.forwardings.iter().map(|step| &*step.number).collect();
            assert_eq!(verified + &caller.unverified_forwarder, expected, "{lines:?} with {trust}");
        }
    }
}

#[test]
fn an_emergency_call_keeps_its_location_when_an_own_number_is_shown() {
    let alice = ["identity.default_caller=+41446681811"];
    let mut scene = Scene::new(&alice, &["identity.own_caller_only=true"]);
    let invite = scene.call(EMERGENCY, &[ANNA, "Geolocation: <cid:here@pbx>"], Some(PLACE));
    expect(&invite, &["From: <sip:+41446681811@", "Geolocation: <cid:", "Zürich"], &["Anna"]);
}

#[test]
fn rfc5806_diversion_goes_on_between_trusted_peers() {
    let lines = ["Diversion: <sip:0446681822@pbx>;reason=\"no-answer\";counter=2;privacy=full, \
                  <tel:+41446681811>;reason=user-busy"];
    let written = [
        "Diversion: <sip:+41446681822@a>;reason=no-answer;counter=2;privacy=full\r\n\
         Diversion: <sip:+41446681811@a>;reason=user-busy;counter=1\r\n",
        "History-Info: <sip:+41446681811@a>;index=1\r\n\
         History-Info: <sip:+41446681822@a;cause=486?Privacy=history>;index=1.1;mp=1\r\n\
         History-Info: <sip:+6561234567@10.0.0.3:5060;cause=408>;index=1.1.1;mp=1.1\r\n",
    ];
    expect(&told(&[TRUST], &[TRUST, "identity.from_domain=a"], &lines), &written, &["pbx"]);
    expect(&told(&[], &[TRUST], &lines), &[], &["446681811"]);
    expect(&told(&[TRUST], &[], &lines), &[], &["446681811"]);
    let invite = told(&[TRUST], &["identity.forward_header=diversion"], &lines);
    expect(&invite, &["446681811", "Diversion: <sip:anonymous@"], &["446681822", "History-Info"]);
}

#[test]
fn rfc7044_history_info_becomes_diversion() {
    let carol = ["identity.forward_header=diversion", "identity.from_domain=a"];
    let invite = |rest: &str, privacy| {
        told(&[TRUST], &carol, &[&format!("History-Info: <sip:+41446681811@pbx{rest}"), privacy])
    };
    let busy = ">;index=1, <sip:x@pbx;cause=486>;index=1.1";
    for rest in [
        busy,
        "?Reason=SIP%3Bcause%3D486>;index=1, <sip:x@pbx>;index=1.1",
        ">;index=1, <sip:desk@pbx>;index=1.1;rc=1, <sip:x@pbx;cause=486>;index=1.2;mp=1",
    ] {
        expect(&invite(rest, "Privacy: none"), &["<sip:+41446681811@a>;reason=user-busy"], &[]);
    }
    expect(&invite(">;index=1, <sip:x@pbx>;index=1.1", "Privacy: none"), &[], &["Diversion"]);
    for hidden in [
        invite(busy, "Privacy: history"),
        invite(&format!("?Privacy=history{busy}"), "Privacy: none"),
    ] {
        expect(&hidden, &["Diversion", "From: <sip:+41446681800@"], &["446681811"]);
    }
}

#[test]
fn rfc8224_a_signature_passes_untouched() {
    let signature =
        "Identity: eyJh.eyJi.c2ln ;info=<https://ca.example/a,b.pem>;alg=ES256;ppt=\"shaken\"";
    let lines = [signature, "Date: Fri, 25 Dec 2026 10:00:00 GMT"];
    expect(&told(&[], &[], &lines), &lines, &[]);
    expect(&told(&[], &[TRUST], &[signature, "Privacy: id"]), &[signature], &[]);
    expect(&told(&[], &["headers.rules=out drop Identity"], &lines), &[], &["eyJh"]);
}

#[test]
fn a_header_crosses_only_if_both_trunks_pass_it() {
    let alice = ["headers.rules=in pass x-*,in pass P-*,in drop X-Pin,in set X-Site: zrh"];
    let carol = [
        "headers.rules=out pass X-*,out pass P-*,out pass Subject,out set User-Agent: {caller}/{called}",
    ];
    let lines = ["X-Ticket: 7, 8", "X-Pin: 1234", "X-Site: forged", "Subject: hi", ASSERTED];
    let present = ["X-Ticket: 7, 8\r", "X-Site: zrh\r", "User-Agent: +41446681800/+6561234567\r"];
    expect(
        &told(&alice, &carol, &lines),
        &present,
        &["X-Pin", "forged", "Subject", "Anna", "Voxmesh"],
    );
    expect(&told(&alice, &[], &lines), &[], &["X-Ticket"]);
}

#[test]
fn rfc5621_a_call_with_isup_in_every_message_goes_as_one_without() {
    let story = [
        "alice calls +6561234567 pcmu",
        "carol progresses pcmu",
        "carol answers pcmu",
        "alice acks",
        "alice reinvites pcmu sendonly",
        "carol answers pcmu recvonly",
        "alice acks",
        "alice updates pcmu",
        "carol answers pcmu",
        "alice reinvites none",
        "alice acks pcmu",
    ];
    let [plain, with_isup] = [None, Some(ISUP)].map(|part| {
        let mut scene = Scene::new(&[], &[]);
        for line in story {
            let message = scene.compose(line, part).serialize();
            scene.0.phone_sends(&line[..5], &message);
            scene.play(&["wait 10ms"]);
        }
        assert!(scene.0.cdrs.is_empty(), "{}", scene.0.trace);
        let is_ours = |line: &&str| !line.contains("alice -> ") && !line.contains("carol -> ");
        scene.0.trace.lines().filter(is_ours).collect::<Vec<_>>().join("\n")
    });
    expect(&plain, &["183 to INVITE 1 (PCMU", "200 to UPDATE", "200 to INVITE 4"], &[]);
    assert_eq!(plain, with_isup);
}

#[test]
fn rfc5621_a_required_unknown_part_or_a_broken_body_is_refused() {
    let part = Some("Content-Type: x/y\r\nContent-Disposition: render;handling=required\r\n\r\n?");
    for (lines, status) in [(&[][..], 415), (&["Content-Type: multipart/mixed"], 400)] {
        let mut scene = Scene::new(&[], &[]);
        scene.call(CAROL, lines, part);
        assert_eq!(scene.0.cdrs[0].status, status);
    }
    expect(&Scene::new(&[], &[]).call(EMERGENCY, &[], part), &["m=audio"], &["x/y"]);
}

#[test]
fn rfc6442_an_emergency_service_learns_place_and_number() {
    let lines = [
        "Geolocation: <cid:here@pbx>, <https://lis.example/7>",
        "Geolocation-Routing: no",
        "Privacy: id",
    ];
    let mut scene = Scene::new(&[], &[]);
    let invite = scene.call(EMERGENCY, &lines, Some(PLACE));
    expect(&invite, &lines, &[]);
    let number = "P-Asserted-Identity: <sip:+41446681800@";
    expect(
        &invite,
        &["Content-ID: <here@pbx>", ">Zürich</presence>\r\n--", "m=audio", number],
        &[],
    );
    scene.play(&["carol rejects 415"]);
    let again = ["CSeq: 2 INVITE", "Geolocation: <https://lis.example/7>", "\r\n\r\nv=0"];
    expect(&scene.heard(), &again, &["multipart", "cid:"]);
    scene.play(&["carol answers pcmu"]);
    expect(&scene.0.trace, &["alice: 200 to INVITE"], &[]);
    for (when, uri, is_sent) in
        [("emergency", CAROL, false), ("always", CAROL, true), ("never", EMERGENCY, false)]
    {
        let invite = Scene::new(&[], &[&format!("identity.send_location={when}")]).call(
            uri,
            &lines[..2],
            Some(PLACE),
        );
        expect(&invite, &["m=audio"], &[]);
        assert_eq!([invite.contains("Zürich"), invite.contains("Geolocation")], [is_sent; 2]);
    }
}

#[test]
fn rfc5031_the_service_urn_reaches_the_emergency_route() {
    let urn = ["identity.send_sos_urn=true"];
    for (alice, carol, called, sent) in [
        (&[][..], &[][..], "urn:service:sos", "INVITE sip:112@"),
        (&["default_region="], &[], "URN:Service:SOS.police", "INVITE sip:112@"),
        (&["identity.sos_number=+6561234567"], &[], "urn:service:sos", "INVITE sip:+6561234567@"),
        (&[], &urn, "urn:service:sos.fire", "INVITE urn:service:sos.fire SIP"),
        (&[], &urn, EMERGENCY, "INVITE urn:service:sos SIP"),
        (&[], &urn, CAROL, "INVITE sip:+6561234567@"),
    ] {
        let mut scene = Scene::new(alice, carol);
        expect(&scene.call(called, &[&format!("To: <{called}>")], None), &[sent], &[]);
        scene.play(&["carol answers pcmu"]);
        expect(&scene.0.trace, &["alice: 200 to INVITE"], &[]);
    }
    let mut scene = Scene::new(&[], &[]);
    scene.call("urn:service:sossage", &[], None);
    expect(&scene.0.trace, &["416 to INVITE"], &[]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_garbled_header_costs_the_call_or_its_privacy(
        value in "(<sip:\\+41446681800@h(;cause=302|\\?cause=4?)?>(;mp=1|;index=1)?, |[<>\",;é]|;counter=999){0,8}",
    ) {
        let names = ["P-Asserted-Identity", "Remote-Party-ID", "Diversion", "History-Info", "Geolocation"];
        let lines = names.map(|name| format!("{name}: {value}"));
        let lines: Vec<&str> = lines.iter().map(String::as_str).chain(["Privacy: id"]).collect();
        expect(&told(&[TRUST], &["identity.forward_header=both"], &lines), &[], &["446681800"]);
    }
}

#[test]
fn a_pbx_may_name_one_of_its_own_numbers_beside_its_account() {
    let pbx = ["identity.allowed_callers=+41446681", "identity.default_caller=+41446681000"];
    for header in ["P-Asserted-Identity", "Remote-Party-ID"] {
        for (named, shown) in [("+41446681042", "+41446681042"), ("+41319990000", "+41446681000")] {
            let lines = ["From: <sip:office@pbx>;tag=1", &format!("{header}: <sip:{named}@pbx>")];
            expect(&told(&pbx, &[], &lines), &[&format!("From: <sip:{shown}@")], &[]);
        }
    }
}

#[test]
fn a_verstat_is_passed_on_if_a_trusted_peer_gives_it_for_the_number_shown() {
    let passed = ";verstat=TN-Validation-Passed-B";
    for line in [
        format!("P-Asserted-Identity: <sip:+41446681800{passed}@pbx;user=phone>"),
        format!("P-Asserted-Identity: <sip:+41446681800@pbx>, <tel:+41446681800{passed}>"),
        format!("From: <sip:+41446681800@pbx{passed}>;tag=1"),
    ] {
        expect(&told(&[TRUST], &[TRUST], &[ANNA, &line]), &[&format!("{passed}>;tag=")], &[]);
        expect(&told(&[TRUST], &[], &[ANNA, &line]), &[], &["verstat"]);
        let invite = told(&[TRUST], &[TRUST, "numbers.uri=user_phone"], &[ANNA, &line]);
        assert_eq!(invite.matches(&format!("<sip:+41446681800{passed}@")).count(), 2, "{invite}");
        expect(&told(&[], &[TRUST], &[ANNA, &line]), &[], &["verstat"]);
    }
    for line in [
        format!("P-Asserted-Identity: <tel:+41319990000{passed}>"),
        "P-Asserted-Identity: <tel:+41446681800;verstat=a%0d%0ab>".to_owned(),
    ] {
        let invite = told(&[TRUST, "identity.prefer_from=true"], &[TRUST], &[ANNA, &line]);
        expect(&invite, &[], &["verstat"]);
    }
}
