//! Enqueue and Client: what the owner is ordered to do, and what survives the loss of a node.

use prost::Message as _;
use proto::call::{CallConnect, CallOutcome, ConnectStage, ProgramMessage};
use proto::control::{Centre, PhoneKind, Queue};
use proto::profile::phone;

use super::*;
use crate::centre::{CallState, CallTicket, OfferFailure, Order, ToRouter, TransferTarget};
use crate::node::saved::SavedCall;
use crate::node::types::{CentreCommand, RouterInput};

const ENQUEUE: &str = "<Enqueue action='/after'>support</Enqueue>";

fn ticket_id(number: u32) -> String {
    format!("CA{CALL}-{number}")
}

fn outcome(attempt: u32, stage: ConnectStage, status: u32) -> CallOutcome {
    CallOutcome { attempt, stage: stage.into(), status, ..CallOutcome::default() }
}

fn offer(phone: Option<&str>) -> Order {
    Order::Offer {
        offer: 1,
        agent: "anna".into(),
        phone: phone.map(String::from),
        ring_s: 15,
        mask: false,
    }
}

fn describe(connect: &CallConnect) -> String {
    let target = &connect.targets[0];
    let headers = target.address.iter().flat_map(|address| &address.headers);
    let headers = headers.map(|one| format!(" {}={}", one.name, one.value.escape_ascii()));
    target.to.clone() + &headers.collect::<String>()
}

impl World {
    /// The tenant may use these browser trunks, and its centre has the last one.
    fn with_browsers(trunks: &[&str], has_centre: bool) -> Self {
        let ViewUpdate::Snapshot { cluster_id, mut resources, .. } = snapshot() else { panic!() };
        for resource in &mut resources {
            if let Some(Thing::Grants(grants)) = &mut resource.kind {
                grants.trunk_ids.push("telco".into());
                grants.trunk_ids.extend(trunks.iter().map(|trunk| (*trunk).to_owned()));
            }
        }
        let browser = |name: &&str| phone::account(name, PhoneKind::Browser, "", Vec::new());
        let mut things: Vec<_> =
            trunks.iter().chain(&["foreign"]).map(browser).map(Thing::Trunk).collect();
        if has_centre {
            things.push(Thing::Object(proto::centre::to_any(&Centre {
                tenant: "acme".into(),
                trunk: trunks[trunks.len() - 1].into(),
                queues: [("support".to_owned(), Queue::default())].into_iter().collect(),
                ..Centre::default()
            })));
        }
        resources.extend(things.into_iter().map(|kind| Resource { kind: Some(kind) }));
        let mut world = Self::new();
        for node in &mut world.nodes {
            let cluster_id = cluster_id.clone();
            let resources = resources.clone();
            let update = ViewUpdate::Snapshot { cluster_id, revision: Revision(2), resources };
            node.view_mut().apply(update).unwrap();
        }
        world
    }

    fn queued(verbs: &str) -> (Self, Line) {
        let mut world = Self::with_browsers(&["web"], true);
        let line = world.call(verbs);
        (world, line)
    }

    /// Returns the latest `Put` that an input causes, which no router gets to see.
    fn put_after(&mut self, line: &Line, input: impl FnOnce(&mut Node)) -> Option<CallTicket> {
        let node = &mut self.nodes[line.node];
        node.shared.ticket_updates.clear();
        input(node);
        let put = node.shared.ticket_updates.drain(..).rev().find_map(|update| {
            assert_eq!(update.tenant, "acme");
            if let ToRouter::Put { ticket } = update.message { Some(*ticket) } else { None }
        });
        self.settle();
        put
    }

    fn order(&mut self, line: &Line, order: Order) -> Option<CallTicket> {
        let now = self.now;
        self.put_after(line, |node| {
            let key = node.calls[&CALL];
            node.change(key, now, |half, shared| {
                half.handle_order(&ticket_id(1), order, shared, now)
            });
        })
    }

    fn deliver(&mut self, line: &Line, kind: Kind) -> Option<CallTicket> {
        let now = self.now;
        let event = StreamEvent::Message(CallMessage { kind: Some(kind) });
        self.put_after(line, |node| node.handle_stream(line.stream.clone(), event, now))
    }

    fn report_outcome(&mut self, line: &Line, outcome: CallOutcome) -> Option<CallTicket> {
        let message = ProgramMessage { kind: Some(ProgramKind::Outcome(outcome)) };
        self.deliver(line, Kind::Program(Box::new(message)))
    }

    /// Returns the setup from fra2 to this node, with what the owner at `line` keeps.
    fn prepare_takeover(&self, line: &Line, node: usize, outcome: CallOutcome) -> (Line, Kind) {
        let mut setup = setup(Some(self.kept(line)));
        setup.program.as_mut().unwrap().outcome = Some(outcome);
        let stream = CallStream { peer: id("fra2"), number: 1, initiator: Initiator::Remote };
        (Line { node, stream }, Kind::Setup(Box::new(setup)))
    }

    fn take_over(&mut self, line: &Line, node: usize, outcome: CallOutcome) -> (Line, CallTicket) {
        let (line, setup) = self.prepare_takeover(line, node, outcome);
        let ticket = self.deliver(&line, setup).unwrap();
        (line, ticket)
    }

    fn messages_to_router(&self) -> impl Iterator<Item = &ToRouter> {
        self.done.iter().filter_map(|(_, done)| match done {
            Command::Centre(CentreCommand::Router(RouterInput::Message(_, message))) => {
                Some(message)
            }
            _ => None,
        })
    }

    fn has_router_got_a_removal(&self) -> bool {
        self.messages_to_router().any(|message| matches!(message, ToRouter::Remove { .. }))
    }

    /// Passes a message that reaches the router, unlike those of `deliver`.
    fn send_outcome(&mut self, line: &Line, outcome: CallOutcome) {
        let message = ProgramMessage { kind: Some(ProgramKind::Outcome(outcome)) };
        self.send_kind(line, Kind::Program(Box::new(message)));
    }

    pub(super) fn events_of(&self, wanted: &str) -> Vec<(&str, &serde_json::Value)> {
        let events = self.done.iter().filter_map(|(_, done)| match done {
            Command::Event { kind, id, data } if *kind == wanted => Some((id.as_str(), data)),
            _ => None,
        });
        events.collect()
    }
}

#[test]
fn a_client_is_rung_through_the_trunk_of_the_centre_or_the_only_browser_trunk() {
    let dial = r#"<Dial><Client><Identity>anna</Identity><Parameter name="Order" value="7" /></Client><Client>ben</Client></Dial>"#;
    for (trunks, has_centre, expected) in [
        (&["web"][..], false, "sip:anna@web X-Order=7"),
        (&["web", "web2"], true, "sip:anna@web2 X-Order=7"),
        (&["web", "web2"], false, "several browser trunks"),
        (&[], false, "no browser trunk"),
    ] {
        let mut world = World::with_browsers(trunks, has_centre);
        let line = world.call(dial);
        let fault = || world.events_of(PROGRAM_FAILED)[0].1["last_error"].to_string();
        let found = world.kept(&line).connect.as_ref().map_or_else(fault, describe);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn an_offer_rings_the_browser_or_a_phone_that_the_tenant_may_call() {
    for (phone, expected) in [
        (None, Some(format!("sip:anna@web X-Voxmesh-Ticket={}", ticket_id(1)))),
        (Some("+4930901821"), Some("+4930901821".to_owned())),
        (Some("+6561234567"), None),
        (Some("sip:anna@foreign"), None),
        (Some("nonsense"), None),
    ] {
        let (mut world, line) = World::queued(ENQUEUE);
        let ticket = world.order(&line, offer(phone)).unwrap();
        assert_eq!(world.kept(&line).connect.as_ref().map(describe), expected);
        let failure = ticket.failed_offer.map(|failed| failed.failure);
        assert_eq!(failure, expected.is_none().then_some(OfferFailure::NoPhone));
    }
}

#[test]
fn an_offer_is_urgent_and_a_dial_is_not() {
    let (mut world, line) = World::queued(ENQUEUE);
    world.order(&line, offer(None));
    assert!(world.kept(&line).connect.unwrap().is_urgent);
    let (world, line) = World::queued("<Dial><Client>anna</Client></Dial>");
    assert!(!world.kept(&line).connect.unwrap().is_urgent);
}

#[test]
fn only_a_phone_that_rang_out_or_declined_is_a_miss() {
    for (status, is_lost, failure) in [
        (408, false, OfferFailure::Missed),
        (603, false, OfferFailure::Missed),
        (486, false, OfferFailure::NoPhone),
        (480, false, OfferFailure::NoPhone),
        (503, false, OfferFailure::Void),
        (408, true, OfferFailure::Void),
    ] {
        let (mut world, line) = World::queued(ENQUEUE);
        world.order(&line, offer(None));
        let failed = CallOutcome { is_lost, ..outcome(1, ConnectStage::Failed, status) };
        let ticket = world.report_outcome(&line, failed).unwrap();
        assert_eq!(ticket.state, CallState::Waiting);
        assert_eq!(ticket.failed_offer.unwrap().failure, failure, "{status}");
    }
}

#[test]
fn a_phone_that_is_lost_in_every_offer_does_not_hold_up_the_queue() {
    let (mut world, line) = World::queued(ENQUEUE);
    for (attempt, failure) in [(1, OfferFailure::Void), (2, OfferFailure::NoPhone)] {
        world.order(&line, offer(None));
        let lost = CallOutcome { is_lost: true, ..outcome(attempt, ConnectStage::Failed, 503) };
        let ticket = world.report_outcome(&line, lost).unwrap();
        assert_eq!(ticket.failed_offer.unwrap().failure, failure);
    }
}

#[test]
fn a_ticket_that_may_have_moved_gets_no_end_from_its_old_node() {
    let (mut world, _) = World::queued(ENQUEUE);
    world.nodes[0].handle_link(id("fra1"), LinkState::Down, world.now);
    world.wait(61_000);
    assert_eq!(world.nodes[0].count_calls(), 0);
    assert_eq!(["ticket.queued", "ticket.ended"].map(|kind| world.events_of(kind).len()), [1, 0]);
}

#[test]
fn a_node_that_resumes_a_call_only_to_end_it_reports_who_has_lost_it() {
    for (reason, is_talking, expected) in [
        ("not_moved", true, ["pop_lost", "answered", "failure"]),
        ("not_moved", false, ["pop_lost", "dropped", "failure"]),
        ("shutdown", true, ["pop_stopped", "answered", "failure"]),
        ("peer_vanished", true, ["", "answered", "caller"]),
        ("dialog_lost", false, ["", "abandoned", "caller"]),
        ("", true, ["", "answered", "caller"]),
    ] {
        let (mut world, line) = World::queued(ENQUEUE);
        world.order(&line, offer(None));
        let stage = if is_talking { ConnectStage::Answered } else { ConnectStage::Failed };
        let (line, setup) = world.prepare_takeover(&line, 1, outcome(1, stage, 503));
        world.deliver(&line, setup);
        let bye = CallBye { status: 503, reason: reason.into(), ..<_>::default() };
        world.deliver(&line, Kind::Bye(bye));
        let ended = world.events_of("ticket.ended")[0].1;
        let field = |name: &str| ended[name].as_str().unwrap_or_default();
        assert_eq!(["lost_by", "result", "ended_by"].map(field), expected, "{reason}");
        assert_eq!(field("agent"), if is_talking { "anna" } else { "" });
    }
}

#[test]
fn a_call_that_has_ended_is_neither_offered_nor_ended_again_by_a_stale_checkpoint() {
    for node in [0, 1] {
        let (mut world, first) = World::queued(ENQUEUE);
        world.order(&first, offer(None));
        let (line, mut setup) =
            world.prepare_takeover(&first, node, outcome(1, ConnectStage::Answered, 200));
        world.deliver(&first, Kind::Bye(CallBye::default()));
        world.wait(1_000);
        let Kind::Setup(resumption) = &mut setup else { unreachable!() };
        resumption.program.as_mut().unwrap().is_ending = true;
        let put = world.deliver(&line, setup);
        assert!(put.is_none_or(|put| put.is_ending));
        world.deliver(
            &line,
            Kind::Bye(CallBye { status: 503, reason: "dialog_lost".into(), ..<_>::default() }),
        );
        // Another node cannot know. Its event has the same id.
        assert_eq!(world.events_of("ticket.ended").len(), 1 + node);
    }
}

#[test]
fn a_sip_address_may_name_any_user_only_at_a_browser_trunk() {
    for (address, expected) in [
        ("sip:7f3a9c@web", "sip:7f3a9c@web"),
        ("sip:_x@web", "sip:_x@web"),
        ("sip:00882123456789p@telco", "only a browser trunk"),
        ("sip:_4930901821@telco", "only a browser trunk"),
    ] {
        let mut world = World::with_browsers(&["web"], false);
        let line = world.call(&format!("<Dial><Sip>{address}</Sip></Dial>"));
        let fault = || world.events_of(PROGRAM_FAILED)[0].1["last_error"].to_string();
        let found = world.kept(&line).connect.as_ref().map_or_else(fault, describe);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn a_caller_whose_pop_is_lost_while_the_phone_rings_keeps_the_place() {
    let (mut world, line) = World::queued(ENQUEUE);
    let before = world.order(&line, offer(None)).unwrap();
    let (line, ticket) = world.take_over(&line, 0, outcome(1, ConnectStage::Failed, 503));
    assert_eq!((ticket.ticket, ticket.state), (before.ticket, CallState::Waiting));
    assert_eq!(ticket.failed_offer.unwrap().failure, OfferFailure::Void);
    assert_eq!(world.kept(&line).connect, None);
}

#[test]
fn a_call_that_is_answered_while_its_node_is_lost_goes_on_and_can_be_held_and_ended() {
    let (mut world, line) = World::queued(ENQUEUE);
    world.order(&line, offer(None));
    let ringing = world.kept(&line).connect;
    let (line, ticket) = world.take_over(&line, 1, outcome(1, ConnectStage::Answered, 0));
    assert_eq!(ticket.state, CallState::Active { agent: "anna".into() });
    world.wait(3_000);
    assert_eq!((world.kept(&line).connect, world.datagrams_to("fra2")), (ringing, 0));
    world.order(&line, Order::Hold { on: true });
    world.wait(1_000);
    assert!(world.kept(&line).connect.unwrap().held && world.datagrams_to("fra2") > 0);
    let (line, ticket) = world.take_over(&line, 2, outcome(1, ConnectStage::Answered, 0));
    assert_eq!(ticket.state, CallState::Held { agent: "anna".into() });
    world.order(&line, Order::Hold { on: false });
    assert!(!world.kept(&line).connect.unwrap().held);
    world.order(&line, Order::End);
    assert_eq!(world.kept(&line).connect, None);
    assert_eq!(world.posted("/after", "QueueResult"), ["bridged"]);
    let (id, event) = world.events_of("ticket.ended")[0];
    assert_eq!(id, ticket_id(1) + "-ended");
    let parties = ["tenant", "call_id", "from"].map(|name| event[name].as_str().unwrap());
    assert_eq!(parties, ["acme", CALL.to_string().as_str(), THEIRS]);
    assert_eq!([&event["talk_ms"], &event["hold_ms"]], [3_000, 1_000]);
}

/// Returns a call that the agent has given up, while the owner has not reported that yet.
fn clearing(order: Order) -> (World, Line) {
    let (mut world, line) = World::queued("<Enqueue>support</Enqueue>");
    world.order(&line, offer(None));
    world.report_outcome(&line, outcome(1, ConnectStage::Answered, 0));
    let (node, now) = (&mut world.nodes[0], world.now);
    let key = node.calls[&CALL];
    node.change(key, now, |half, shared| half.handle_order(&ticket_id(1), order, shared, now));
    world.settle();
    assert_eq!(world.kept(&line).connect, None);
    (world, line)
}

fn has_hung_up(world: &World, line: &Line) -> bool {
    world.received(line).iter().any(|kind| matches!(kind, Kind::Bye(_)))
}

#[test]
fn an_agent_is_free_only_when_the_owner_has_hung_up_on_the_phone() {
    let transfer = Order::Transfer { to: TransferTarget::Queue("support".into()) };
    for order in [Order::End, transfer] {
        let (mut world, line) = clearing(order.clone());
        world.wait(3_000);
        assert!(!has_hung_up(&world, &line) && !world.has_router_got_a_removal());
        world.send_outcome(&line, outcome(1, ConnectStage::Ended, 0));
        assert!(world.has_router_got_a_removal());
        assert_eq!(has_hung_up(&world, &line), order == Order::End);
    }
}

#[test]
fn a_call_that_is_resumed_after_its_agent_has_left_is_put_as_ending() {
    for (stage, is_ending) in [(ConnectStage::Answered, false), (ConnectStage::Ended, true)] {
        let (mut world, line) = clearing(Order::End);
        let outcome = CallOutcome { seconds: 30, ..outcome(1, stage, 0) };
        let (line, setup) = world.prepare_takeover(&line, 1, outcome);
        world.done.clear();
        world.send_kind(&line, setup);
        world.wait(1_000);
        let first = world.messages_to_router().find_map(|message| match message {
            ToRouter::Put { ticket } => Some(ticket.is_ending),
            _ => None,
        });
        assert_eq!((first, world.has_router_got_a_removal()), (Some(is_ending), is_ending));
    }
}

#[test]
fn a_call_ends_although_the_owner_never_reports_on_the_agent() {
    let (mut world, line) = clearing(Order::End);
    world.wait(10_100);
    assert!(has_hung_up(&world, &line) && world.nodes[0].count_calls() == 0);
}

#[test]
fn a_recording_keeps_both_voices_through_a_pause_a_hold_and_a_transfer() {
    let (mut world, line) = World::queued(&format!("<Start><Recording/></Start>{ENQUEUE}"));
    let taps = world.kept(&line).taps;
    assert!(taps.len() == 2 && taps.iter().all(|tap| tap.inbound && tap.outbound && !tap.paused));
    world.order(&line, offer(None));
    world.report_outcome(&line, outcome(1, ConnectStage::Answered, 0));
    world.order(&line, Order::Hold { on: true });
    assert_eq!(world.kept(&line).taps, taps);
    assert!(world.order(&line, Order::Record { on: false }).unwrap().is_recording_paused);
    let (line, _) = world.take_over(&line, 1, outcome(1, ConnectStage::Answered, 0));
    assert!(world.kept(&line).taps.iter().all(|tap| tap.paused));
    world.order(&line, Order::Transfer { to: TransferTarget::Number("+4930901821".into()) });
    let kept = world.kept(&line);
    let connect = kept.connect.unwrap();
    assert_eq!((kept.taps, connect.attempt, connect.held), (taps, 2, false));
}

#[test]
fn the_router_learns_of_a_recording_that_the_calls_api_starts_and_stops() {
    let (mut world, line) = World::queued(ENQUEUE);
    world.order(&line, offer(None));
    world.report_outcome(&line, outcome(1, ConnectStage::Answered, 0));
    let is_recorded = |world: &mut World| {
        let ticket = world.order(&line, Order::Hold { on: false });
        ticket.unwrap().capture.unwrap().recorded
    };
    assert!(!is_recorded(&mut world));
    assert_eq!(world.ask("acme", "Calls/CA/Recordings", "RecordingTrack=both").status, 201);
    assert!(is_recorded(&mut world));
    world.ask("acme", "Calls/CA/Recordings/Twilio.CURRENT", "Status=stopped");
    assert!(!is_recorded(&mut world));
}

#[test]
fn the_agent_keeps_a_call_that_cannot_be_transferred() {
    let (mut world, line) = World::queued(ENQUEUE);
    world.order(&line, offer(None));
    world.report_outcome(&line, outcome(1, ConnectStage::Answered, 0));
    let talking = world.kept(&line).connect;
    for to in [
        TransferTarget::Number("+6561234567".into()),
        TransferTarget::Queue("nowhere".into()),
        TransferTarget::Agent("a@b".into()),
    ] {
        world.order(&line, Order::Transfer { to });
        assert_eq!(world.kept(&line).connect, talking);
    }
    assert_eq!(world.events_of(PROGRAM_FAILED).len(), 3);
}

#[test]
fn a_state_is_read_with_and_without_its_prefix() {
    let (world, line) = World::queued(ENQUEUE);
    let state = world.kept(&line).state.clone();
    let prefixed = [&[0], state.as_slice()].concat();
    assert_eq!(SavedCall::read(&prefixed).unwrap().encode_to_vec(), state);
    assert_eq!(SavedCall::read(&state).unwrap().encode_to_vec(), state);
}
