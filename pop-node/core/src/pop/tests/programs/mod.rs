//! Calls with a program. The nodes only answer setups; what they order is in each story.

mod caps;
mod dialling;
mod dropped;
mod holding;
mod identities;
mod losses;
mod lost_callees;
mod node_hint;
mod records;
mod routing;
mod screening;

use std::collections::{BTreeMap, BTreeSet};

use pop_media::media::MediaPeer;
use pop_sip::sip::Method;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{
    CallAnswer, CallConnect, CallMessage, CallOutcome, CallProgram, CallProgress, CallSetup, Codec,
    ConnectTarget, Media, ProgramMessage, ProgramSetup, TapOpen,
};
use proto::control::{self, App, Route, RouteCandidate, TenantGrants, resource};
use proto::id::PopId;
use proto::time::Duration;

use super::script::act;
use super::world::World;
use crate::resources::{CallStream, Cdr, CdrRole, Initiator, StreamEvent};

const CALL: &str = "alice calls +81312345678 pcmu,dtmf; wait 50ms";
const BOB: &str = "+4930901820";
const CAROL: &str = "+6561234567";
/// All nodes give this name to the media that they receive.
const STREAM: u32 = 7_777;

#[derive(Default)]
pub(super) struct Nodes {
    /// The node that was set up last, and its stream.
    running: Option<(PopId, CallStream)>,
    pub(super) setups: Vec<CallSetup>,
    outcome: Option<CallOutcome>,
    taps: Vec<TapOpen>,
    tap_stream: Option<(PopId, CallStream)>,
    /// The bodies of INFOs.
    keys: Vec<Vec<u8>>,
    has_ended: bool,
    /// The `reason` of that BYE.
    end_reason: String,
    /// A node sends these again to each new owner.
    orders: Option<CallProgram>,
    screener: screening::Screener,
}

fn media() -> Option<Media> {
    Some(Media {
        codecs: vec![Codec::Pcmu.into()],
        telephone_event: true,
        stream: STREAM,
        ..Media::default()
    })
}

fn id(name: &str) -> PopId {
    PopId::new(name).unwrap()
}

fn route(ways: &[&str]) -> resource::Kind {
    let candidates =
        (0..).zip(ways).map(|(priority, way)| RouteCandidate::new(way, priority, 1)).collect();
    resource::Kind::Route(Route {
        route_id: "shop".into(),
        prefix: "81".into(),
        candidates,
        policy: None,
    })
}

fn connect(attempt: u32, numbers: &[&str]) -> CallConnect {
    let targets =
        numbers.iter().map(|to| ConnectTarget { to: (*to).into(), ..<_>::default() }).collect();
    CallConnect { attempt, targets, ring_s: 20, ..CallConnect::default() }
}

/// Its state is larger than the checkpoint of a plain call may be.
fn gather() -> CallProgram {
    CallProgram { state: vec![7; 20_000], verb: "Gather".into(), step: 2, ..CallProgram::default() }
}

impl World {
    pub(super) fn node_gets(&mut self, node: PopId, stream: CallStream, event: StreamEvent) {
        let StreamEvent::Message(CallMessage { kind: Some(kind) }) = event else { return };
        let from = Some((node, stream));
        if self.screener_gets(&from, &kind) {
            return;
        }
        match kind {
            Kind::Setup(setup) => {
                let program = setup.program.clone().unwrap();
                if let Some((node, stream)) = std::mem::replace(&mut self.nodes.running, from) {
                    self.fly(&node, stream, StreamEvent::Closed);
                }
                self.nodes.outcome = program.outcome;
                self.nodes.setups.push(*setup);
                self.node_says(Kind::Progress(CallProgress { status: 100, ..<_>::default() }));
                if program.answered_ms.is_some() {
                    self.node_says(Kind::Answer(CallAnswer { media: media() }));
                    self.send_orders();
                }
            }
            Kind::Program(message) => match message.kind {
                Some(ProgramKind::Outcome(outcome)) if from == self.nodes.running => {
                    self.nodes.outcome = Some(outcome)
                }
                Some(ProgramKind::TapOpen(open)) => {
                    self.nodes.taps.push(open);
                    self.nodes.tap_stream = from;
                }
                _ => {}
            },
            Kind::Info(info) => self.nodes.keys.push(info.body),
            Kind::Bye(bye) if from == self.nodes.running => {
                self.nodes.has_ended = true;
                self.nodes.end_reason = bye.reason;
            }
            _ => {}
        }
    }

    fn node_says(&mut self, kind: Kind) {
        let (node, stream) = self.nodes.running.clone().unwrap();
        self.fly(&node, stream, StreamEvent::Message(CallMessage { kind: Some(kind) }));
    }

    fn send_orders(&mut self) {
        if let Some(orders) = self.nodes.orders.clone() {
            self.node_says(Kind::Program(Box::new(ProgramMessage {
                kind: Some(ProgramKind::Program(orders)),
            })));
        }
    }
}

struct Story {
    world: World,
    /// How many of its requests each phone has looked at.
    seen: BTreeMap<String, usize>,
    hung_up: BTreeSet<String>,
    /// Alice's response to every re-INVITE, if it is not 200.
    refusal: Option<&'static str>,
}

impl Drop for Story {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.world.trace);
        }
    }
}

impl Story {
    fn without_nodes() -> Self {
        let mut world = World::new();
        let trunk_ids = vec!["dave".into()];
        let destinations = vec!["+4".into(), "+65".into(), "+81".into()];
        world.publish(resource::Kind::App(App {
            app_id: "shop".into(),
            tenant: "acme".into(),
            ..App::default()
        }));
        world.publish(resource::Kind::Grants(TenantGrants {
            tenant: "acme".into(),
            trunk_ids,
            destinations,
        }));
        world.publish(route(&["app/shop"]));
        Self { world, seen: BTreeMap::new(), hung_up: BTreeSet::new(), refusal: None }
    }

    fn new() -> Self {
        let mut story = Self::without_nodes();
        for (name, region) in [("abroad", "us"), ("fra1--apps", "eu"), ("near", "eu")] {
            let node = control::Pop {
                pop_id: name.into(),
                region: region.into(),
                epoch: 1,
                runs_apps: true,
                ..<_>::default()
            };
            story.world.publish(resource::Kind::AppNode(node));
        }
        story
    }

    /// Alice has called, and hears the node `near`.
    fn in_menu() -> Self {
        Self::new().enter_menu()
    }

    fn enter_menu(mut self) -> Self {
        self.play(CALL);
        self.say(Kind::Answer(CallAnswer { media: media() }));
        self.play("alice acks");
        self.order(gather());
        self
    }

    /// The node `near` has called Alice, who has answered.
    fn placed() -> Self {
        let mut story = Self::placing();
        story.play("alice answers pcmu; wait 50ms");
        story
    }

    fn placing() -> Self {
        let mut story = Self::new();
        let stream = CallStream { peer: id("fra1"), number: 1, initiator: Initiator::Local };
        story.world.nodes.running = Some((id("near"), stream));
        let program =
            ProgramSetup { app_id: "shop".into(), kept: Some(gather()), ..<_>::default() };
        story.say(Kind::Setup(Box::new(CallSetup {
            call_id: vec![9; 16],
            epoch: 1,
            trunk_id: "alice".into(),
            to: "+41441234567".into(),
            max_forwards: 70,
            media: media(),
            program: Some(Box::new(program)),
            ..CallSetup::default()
        })));
        story
    }

    /// Plays lines of a script. While time passes, the phones answer all requests in their dialogs.
    fn play(&mut self, script: &str) {
        for line in script.split(';') {
            super::scans::assert_counts(&self.world);
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["wait", time] if time.ends_with("ms") => {
                    self.wait(time.trim_end_matches("ms").parse().unwrap())
                }
                ["killed", name] => self.world.exit(&id(name)),
                ["unseen", names @ ..] => {
                    let unseen: BTreeSet<_> = names.iter().map(|name| id(name)).collect();
                    self.world
                        .pops
                        .values_mut()
                        .for_each(|pop| pop.handle_unseen(&unseen, self.world.now));
                    self.world.drain();
                }
                _ => act(&mut self.world, &words).expect(line),
            }
            if let [name, "hangs", "up"] = words.as_slice() {
                self.hung_up.insert((*name).to_owned());
            }
        }
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.world.wait(Duration::from_millis(10));
            for name in ["alice", "bob", "carol", "dave"] {
                let requests = self.world.phones[name].requests.clone();
                let seen = self.seen.insert(name.into(), requests.len()).unwrap_or(0);
                for request in requests.iter().skip(seen).filter(|request| request.is_in_dialog()) {
                    let refusal = self.refusal.filter(|_| name == "alice").unwrap_or_default();
                    let words: &[&str] = match request.method {
                        Method::Invite if !refusal.is_empty() => &[name, "rejects", refusal],
                        Method::Invite if self.hung_up.contains(name) => &[name, "rejects", "481"],
                        Method::Invite => &[name, "answers", "pcmu"],
                        Method::Bye | Method::Options => &[name, "oks"],
                        _ => continue,
                    };
                    act(&mut self.world, words);
                }
            }
        }
    }

    fn say(&mut self, kind: Kind) {
        self.world.node_says(kind);
        self.wait(50);
    }

    fn order(&mut self, orders: CallProgram) {
        self.world.nodes.orders = Some(orders);
        self.world.send_orders();
        self.wait(50);
    }

    fn dial(&mut self, connect: CallConnect) {
        self.order(CallProgram { connect: Some(connect), verb: "Dial".into(), ..<_>::default() });
    }

    fn talk_with(&mut self, name: &str, attempt: u32) {
        self.hung_up.remove(name);
        self.dial(connect(attempt, &[if name == "bob" { BOB } else { CAROL }]));
        self.play(&format!("{name} answers pcmu; wait 100ms"));
        assert_eq!(self.heard(), name);
    }

    /// Returns whom Alice hears, by what the media planes were told.
    fn heard(&self) -> String {
        let world = &self.world;
        let legs: Vec<_> = world
            .joined
            .iter()
            .filter(|((pop, _), _)| !world.dead.contains(pop))
            .map(|((pop, leg), far)| {
                let call =
                    world.pops[pop].calls.values().find(|call| call.half.leg.id == *leg).unwrap();
                (call.half.leg.trunk.as_str(), pop, *leg, far)
            })
            .collect();
        let own: Vec<_> = legs.iter().filter(|(name, ..)| *name == "alice").collect();
        let [(_, pop, leg, far)] = own.as_slice() else { return format!("{} legs", own.len()) };
        assert_eq!(
            world.phones["alice"].told.unwrap().ip(),
            world.pops[*pop].resources.config.media_addresses.first()
        );
        if let MediaPeer::Stream(stream) = far
            && stream.send.0 == STREAM
        {
            let offered =
                world.nodes.setups.last().map(|setup| setup.media.as_ref().unwrap().stream);
            assert!(offered.is_none_or(|offered| offered == stream.receive.0));
            return stream.peer.to_string();
        }
        let other = legs.iter().find(|(_, at, other, back)| match (far, back) {
            (MediaPeer::Leg(to), MediaPeer::Leg(from)) => at == pop && (to, from) == (other, leg),
            (MediaPeer::Stream(to), MediaPeer::Stream(from)) => {
                to.peer == **at && (to.send, to.receive) == (from.receive, from.send)
            }
            _ => false,
        });
        other.map_or("nobody", |(name, ..)| name).to_owned()
    }

    fn outcome(&self) -> String {
        let outcome = self.world.nodes.outcome.as_ref().unwrap();
        let lost = if outcome.is_lost { " lost" } else { "" };
        format!("{} {:?} {}{lost}", outcome.attempt, outcome.stage(), outcome.status)
    }

    fn has_got(&self, name: &str, method: &Method) -> bool {
        self.world.phones[name].requests.iter().any(|request| request.method == *method)
    }

    fn status(&self) -> u16 {
        self.world.phones["alice"].response.as_ref().unwrap().status.code()
    }

    fn hang_up(&mut self) -> Vec<Cdr> {
        self.play("alice hangs up; wait 100ms");
        assert!(self.world.nodes.has_ended);
        self.finish()
    }

    /// Checks that nothing is left and no call is billed twice. Gives the records to bill, Alice's first.
    fn finish(&mut self) -> Vec<Cdr> {
        self.play("wait 100ms; wait 70s");
        for (name, pop) in
            self.world.pops.iter().filter(|(name, _)| !self.world.dead.contains(name))
        {
            assert!(
                pop.is_idle() && pop.resources.live_calls() == 0,
                "something is left at {name}"
            );
        }
        let mut billed = self.world.cdrs.clone();
        billed.retain(|cdr| cdr.role != CdrRole::Egress);
        billed.sort_by_key(|cdr| cdr.details.parent.is_some());
        assert_eq!(
            billed.iter().map(|cdr| cdr.call_id).collect::<BTreeSet<_>>().len(),
            billed.len()
        );
        assert_eq!(billed[0].details.parent, None);
        assert!(billed[1..].iter().all(|cdr| cdr.details.parent == Some(billed[0].call_id)));
        billed
    }
}
