//! The calls API, always asked at the last node.

use pop_core::node_hint::with_node_hint;
use proto::call::{CallAnswer, CallProgress, CallReject, Caller, Cause, Forwarding};
use proto::control::PhoneKind;

use super::*;

const QUERIED: usize = 2;
const PLACE: &str = "From=%2B4930901820&To=%2B493012345678";

impl World {
    /// Sends a GET, or with a form a POST. `CA` in the path stands for the call, and `PLACED` for one that
    /// the API placed.
    pub(super) fn ask(&mut self, token: &str, path: &str, form: &str) -> Reply {
        let placed = format!("CA{}", with_node_hint(CALL, &id(NODES[QUERIED])));
        let path = path.replace("CA", &format!("CA{CALL}")).replace("PLACED", &placed);
        let request = Request {
            is_delete: false,
            token: token.into(),
            is_post: !form.is_empty(),
            path: format!("{ACCOUNTS}AC/{path}.json"),
            params: url::form_urlencoded::parse(form.as_bytes()).into_owned().collect(),
            fresh: CALL,
        };
        let before = self.done.len();
        self.nodes[QUERIED].handle_request(1, &request, self.now);
        self.settle();
        let reply = |(_, done): &(usize, Command)| {
            if let Command::Reply { reply, .. } = done { Some(reply.clone()) } else { None }
        };
        self.done[before..].iter().find_map(reply).unwrap()
    }

    pub(super) fn last_opened(&self) -> Line {
        let line = |(node, done): &(usize, Command)| {
            if let Command::OpenStream(stream) = done {
                Some(Line { node: *node, stream: stream.clone() })
            } else {
                None
            }
        };
        self.done.iter().rev().find_map(line).unwrap()
    }
}

#[test]
fn any_node_starts_and_stops_a_stream_and_names_a_wrong_parameter() {
    let mut world = World::new();
    world.call(MENU);
    let form = "Url=wss://app/ws&Name=own&Parameter1.Name=a&Parameter1.Value=b";
    assert_eq!(world.ask("other", "Calls/CA/Streams", form).status, 404);
    assert_eq!(world.ask("acme", "Calls/CA/Streams", form).body["status"], "in-progress");
    for (form, part) in [
        ("Url=https://app/", "Url must be a ws"),
        ("Url=ws://app/&Track=all", "Track must be"),
        ("Url=ws://app/&Parameter2.Value=b", "Parameter2.Name is missing"),
        ("Url=ws://app/&Agent=true", "Agent is not supported"),
    ] {
        let reply = world.ask("acme", "Calls/CA/Streams", form);
        assert!(reply.status == 400 && reply.body.to_string().contains(part), "{reply:?}");
    }
    let mut stop = || world.ask("acme", "Calls/CA/Streams/own", "Status=stopped").status;
    assert_eq!([stop(), stop()], [200, 404]);
}

#[test]
fn any_node_answers_for_a_call_but_only_to_its_tenant() {
    let mut world = World::new();
    let line = world.call(MENU);
    for (token, status) in [("guess", 401), ("expired", 401), ("reader", 403), ("other", 404)] {
        assert_eq!(world.ask(token, "Calls/CA", "Status=completed").status, status);
    }
    assert_eq!(world.ask("reader", "Calls/CA", "").body["status"], "in-progress");
    world.ask("acme", "Calls/CA", "Twiml=<Response><Pause length='9'/></Response>");
    assert_eq!(world.kept(&line).verb, "Pause");
    world.ask("acme", "Calls/CA", "Status=completed");
    assert!(matches!(world.received(&line).last(), Some(Kind::Bye(_))));
    world.wait(100);
    assert_eq!(world.ask("reader", "Calls/CA", "").body["status"], "completed");
    assert_eq!(world.ask("other", "Calls/CA", "").status, 404);
    assert!(world.is_idle());
}

#[test]
fn a_call_at_a_node_out_of_sight_is_not_denied() {
    let mut world = World::new();
    world.call(MENU);
    world.nodes[QUERIED].handle_unseen([id("n0")].into(), world.now);
    assert_eq!(world.ask("acme", "Calls/CA", "").status, 503);
}

#[test]
fn a_placed_call_tries_the_next_pop_and_can_begin_at_any_node() {
    let mut world = World::new();
    let form = format!("{PLACE}&Twiml=<Response>{MENU}</Response>&StatusCallbackEvent=answered")
        .replace("/keys", "http://app.test/keys");
    assert_eq!(world.ask("acme", "Calls", &form).body["status"], "queued");
    world.send_kind(
        &world.last_opened(),
        Kind::Reject(CallReject { status: 503, ..CallReject::default() }),
    );
    let line = world.last_opened();
    assert_eq!(line.stream.peer, id("fra2"));
    world.send_kind(&line, Kind::Answer(CallAnswer { media: media(&[call::Codec::Pcmu]) }));
    assert_eq!(world.kept(&line).verb, "Gather");
    assert_eq!(world.posted("/status", "CallStatus"), ["in-progress"]);

    let Kind::Setup(first) = world.received(&line).remove(0) else { panic!("no setup") };
    let line = world.set_up("fra2", 0, setup(first.program.unwrap().kept));
    assert_eq!(world.kept(&line).verb, "Gather");
}

#[test]
fn a_phone_is_sought_at_each_of_its_homes_and_at_no_other_pop() {
    let mut world = World::new();
    world.nodes[QUERIED].view_mut().apply(snapshot_with_pbx()).unwrap();
    world.nodes[QUERIED].handle_link(id("ams1"), LinkState::Up, world.now);
    world.ask("acme", "Calls", "From=%2B4930901820&To=sip:desk@pbx");
    let mut asked = [(); 2].map(|()| {
        let line = world.last_opened();
        let reason = "unreachable".into();
        let reject = CallReject { status: 480, reason, ..CallReject::default() };
        world.send_kind(&line, Kind::Reject(reject));
        line.stream.peer
    });
    asked.sort();
    assert_eq!(asked, [id("fra1"), id("fra2")]);
    assert_eq!(world.posted("/status", "CallStatus"), ["no-answer"]);
}

/// ams1 is named first, but takes no phones.
fn snapshot_with_pbx() -> ViewUpdate {
    let mut update = snapshot();
    let ViewUpdate::Snapshot { resources, .. } = &mut update else { unreachable!() };
    for resource in resources.iter_mut() {
        match &mut resource.kind {
            Some(Thing::Pop(pop)) => pop.phone_addresses = vec!["udp:192.0.2.2:5070".into()],
            Some(Thing::Grants(grants)) => grants.trunk_ids = vec!["pbx".into()],
            _ => {}
        }
    }
    let mut pbx = Trunk { trunk_id: "pbx".into(), ..Trunk::default() };
    pbx.pop_ids = ["ams1", "fra1", "fra2"].map(String::from).into();
    pbx.profile.get_or_insert_default().phone.get_or_insert_default().set_kind(PhoneKind::Pbx);
    let ams1 = Pop { pop_id: "ams1".into(), epoch: 2, ..Pop::default() };
    let added = [Thing::Trunk(pbx), Thing::Pop(ams1)];
    resources.extend(added.map(|kind| Resource { kind: Some(kind) }));
    update
}

#[test]
fn the_end_of_a_placed_call_has_the_sip_status_only_if_that_is_the_carriers() {
    for (reason, expected) in [("Not Found", Some(404)), ("no_route", None)] {
        let mut world = World::new();
        world.ask("acme", "Calls", PLACE);
        let reject = CallReject { status: 404, reason: reason.into(), ..CallReject::default() };
        for _each_route in 0..2 {
            world.send_kind(&world.last_opened(), Kind::Reject(reject.clone()));
        }
        assert_eq!(world.events_of(PROGRAM_ENDED)[0].1["sip_status"].as_u64(), expected);
    }
}

#[test]
fn a_placed_call_reports_congestion_only_if_the_callee_has_not_rung() {
    for (has_rung, status, reason, q850, expected) in [
        (false, 503, "Service Unavailable", None, Some("carrier")),
        (false, 480, "Temporarily Unavailable", Some(34), Some("carrier")),
        (false, 503, "cap_reached", None, Some("limit")),
        (false, 503, "trunk_full", None, Some("limit")),
        (false, 503, "trunk_down", None, Some("unreachable")),
        (false, 503, "unreachable", None, Some("unreachable")),
        (false, 408, "unreachable", None, Some("carrier")),
        (false, 408, "Request Timeout", None, None),
        (false, 503, "Service Unavailable", Some(1), None),
        (false, 500, "Server Internal Error", None, None),
        (false, 403, "destination_closed", None, None),
        (true, 503, "Service Unavailable", None, None),
    ] {
        let mut world = World::new();
        world.ask("acme", "Calls", PLACE);
        if has_rung {
            let ringing = CallProgress { status: 180, ..CallProgress::default() };
            world.send_kind(&world.last_opened(), Kind::Progress(ringing));
        }
        let cause = |number| Cause { protocol: "Q.850".into(), number, ..Cause::default() };
        let causes = Vec::from_iter(q850.map(cause));
        let reject = CallReject { status, reason: reason.into(), causes, ..CallReject::default() };
        for _each_route in 0..2 {
            world.send_kind(&world.last_opened(), Kind::Reject(reject.clone()));
        }
        let call = world.ask("acme", "Calls/PLACED", "").body;
        assert!(call["end_time"].is_string(), "{call}");
        assert_eq!(call["congestion"].as_str(), expected, "{reject:?}");
    }
}

#[test]
fn a_placed_call_that_is_not_taken_ends_with_its_reason() {
    for (refusal, expected) in [(Some(486), "busy"), (Some(404), "failed"), (None, "no-answer")] {
        let code = refusal.unwrap_or(487).to_string();
        let mut world = World::new();
        world.ask("acme", "Calls", &format!("{PLACE}&Timeout=2"));
        if let Some(status) = refusal {
            world.send_kind(
                &world.last_opened(),
                Kind::Reject(CallReject { status, ..CallReject::default() }),
            );
        }
        world.wait(2_100);
        assert_eq!(world.posted("/status", "CallStatus"), [expected]);
        assert_eq!(world.posted("/status", "CallDuration"), ["0"]);
        assert_eq!(world.posted("/status", "SipResponseCode"), [code]);
        assert_eq!(world.ask("acme", "Calls/PLACED", "").body["status"], expected);
        assert!(world.is_idle());
    }
}

#[test]
fn a_wrong_parameter_is_named_and_rings_nobody() {
    let mut world = World::new();
    for wrong in [
        "From=%2B4930901899",
        "To=%2B6561234567",
        "To=",
        "Timeout=0",
        "Url=menu:/",
        "Twiml=<Response>",
        "MachineDetection=Enable",
        "StatusCallbackEvent=answered+machine",
        "RecordingStatusCallbackEvent=paused&Record=true",
    ] {
        let Reply { status, body } = world.ask("acme", "Calls", &format!("{wrong}&{PLACE}"));
        let name = wrong.split('=').next().unwrap();
        assert!(status == 400 && body["message"].as_str().unwrap().starts_with(name), "{body}");
    }
    assert!(world.is_idle());
}

#[test]
fn a_pause_outlives_the_node_and_a_recorder() {
    let mut world = World::new();
    let line = world.call(MENU);
    assert_eq!(world.ask("acme", "Calls/CA/Recordings", "RecordingTrack=both").status, 201);
    let current = "Calls/CA/Recordings/Twilio.CURRENT";
    assert_eq!(world.ask("acme", current, "Status=paused").body["status"], "paused");
    let line = world.set_up("fra1", QUERIED, setup(Some(world.kept(&line))));
    let taps = |world: &World| {
        world
            .kept(&line)
            .taps
            .iter()
            .map(|tap| format!("{} {}", tap.node, tap.paused))
            .collect::<Vec<_>>()
    };
    assert_eq!(taps(&world), ["n1 true", "n2 true"]);
    world.nodes[QUERIED].handle_unseen([id("n1")].into(), world.now);
    world.wait(400);
    assert_eq!(taps(&world), ["n2 true", "n0 true"]);
    world.ask("acme", current, "Status=in-progress");
    assert_eq!(taps(&world), ["n2 false", "n0 false"]);
    world.ask("acme", current, "Status=stopped");
    assert!(taps(&world).is_empty());
}

impl World {
    /// Places a call that rings, is answered, and runs a long Pause.
    fn place_answered(&mut self, form: &str) -> Line {
        let twiml = "Twiml=<Response><Pause length='99'/></Response>";
        assert_eq!(self.ask("acme", "Calls", &format!("{PLACE}&{twiml}&{form}")).status, 201);
        let line = self.last_opened();
        self.send_kind(&line, Kind::Progress(CallProgress { status: 180, ..<_>::default() }));
        self.wait(1_000);
        self.send_kind(&line, Kind::Answer(CallAnswer { media: media(&[call::Codec::Pcmu]) }));
        line
    }
}

#[test]
fn status_callbacks_are_numbered_and_dated_also_after_a_change_of_node() {
    let mut world = World::new();
    let line = world
        .place_answered("StatusCallbackEvent=initiated,ringing&StatusCallbackEvent=in-progress");
    let line = world.set_up("fra1", 0, setup(Some(world.kept(&line))));
    world.wait(1_000);
    world.send_kind(&line, Kind::Bye(CallBye::default()));
    let posted = |name| world.posted("/status", name);
    assert_eq!(posted("CallStatus"), ["initiated", "ringing", "in-progress", "completed"]);
    assert_eq!(posted("SequenceNumber"), ["0", "1", "2", "3"]);
    assert_eq!(
        posted("Timestamp"),
        [1, 1, 2, 3].map(|s| format!("Thu, 01 Jan 1970 00:00:0{s} +0000"))
    );
    assert_eq!(posted("ToCountry"), ["DE"; 4]);
    assert_eq!(posted("SipResponseCode"), ["200"]);
}

#[test]
fn a_caller_id_without_its_plus_is_read_only_as_a_number_of_the_tenant() {
    let mut world = World::new();
    let Reply { status, body } = world.ask("acme", "Calls", "From=4930901820&To=03012345678");
    assert_eq!((status, body["from"].as_str()), (201, Some("+4930901820")), "{body}");
    assert_eq!(world.ask("acme", "Calls", "From=4930901899&To=03012345678").status, 400);
}

#[test]
fn the_last_callback_of_a_recorded_call_names_the_recording() {
    for (is_stopped, seconds) in [(false, "5"), (true, "2")] {
        let mut world = World::new();
        let line = world.place_answered("Record=true");
        let current = "Calls/PLACED/Recordings/Twilio.CURRENT";
        let sid = world.ask("acme", current, "").body["sid"].as_str().unwrap().to_owned();
        world.wait(2_000);
        if is_stopped {
            world.ask("acme", current, "Status=stopped");
        }
        world.wait(3_000);
        world.send_kind(&line, Kind::Bye(CallBye::default()));
        let url = format!("{ACCOUNTS}ACacme/Recordings/{sid}");
        let posted = ["RecordingSid", "RecordingUrl", "RecordingDuration"]
            .map(|name| world.posted("/status", name).concat());
        assert_eq!(posted, [&sid, &url, seconds]);
    }
}

#[test]
fn the_start_of_a_recording_is_reported_if_that_is_asked_for() {
    let mut world = World::new();
    let callback = "RecordingStatusCallback=http://app.test/r";
    let asking = format!("{callback}&RecordingStatusCallbackEvent=in-progress+completed");
    world.place_answered(&format!("Record=true&{asking}"));
    for (form, count) in [(callback, 1), (&asking, 2)] {
        assert_eq!(world.ask("acme", "Calls/PLACED/Recordings", form).status, 201);
        assert_eq!(world.posted("/r", "RecordingStatus"), vec!["in-progress"; count]);
    }
}

#[test]
fn an_app_is_told_who_last_forwarded_the_call_unless_that_is_withheld() {
    let step =
        |number: &str, withheld| Forwarding { number: number.into(), withheld, ..<_>::default() };
    let by = |forwardings| Caller { forwardings, ..Caller::default() };
    let unverified = Caller { unverified_forwarder: "+3".into(), ..Caller::default() };
    for (caller, expected) in [
        (by(vec![step("+1", true), step("+2", false)]), &["+2"; 2][..]),
        (by(vec![step("+1", false), step("+2", true)]), &[]),
        (unverified.clone(), &["+3"; 2]),
        (Caller { number: "+3".into(), withheld: true, ..unverified }, &[]),
    ] {
        let mut world = World::new();
        let line =
            world.set_up("fra1", 0, CallSetup { caller: Some(caller.into()), ..setup(None) });
        world.wait(3_100);
        world.set_up("fra1", 1, setup(Some(world.kept(&line))));
        assert_eq!(world.posted("/", "ForwardedFrom"), expected);
    }
}

#[test]
fn the_owner_learns_of_a_failure_and_of_the_recovery() {
    let mut world = World::new();
    let line = world.call("<Oops/>");
    assert!(world.kept(&line).has_failed);
    world.ask("acme", "Calls/CA", "Twiml=<Response><Pause length='9'/></Response>");
    assert!(!world.kept(&line).has_failed);
}
