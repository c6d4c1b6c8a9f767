//! Test calls: an operator asks whether a trunk works.
//!
//! The call is an ordinary egress half, so it resolves, authenticates, negotiates and writes its
//! record as any other. A [`Test`] stands where the ingress half would: it gets that half's messages,
//! has the media plane play and listen, and hangs up.
//!
//! Guardians are deliberately absent. A test call ends with its POP.

mod checks;
mod report;

use std::collections::BTreeSet;
use std::net::SocketAddr;

pub use checks::{Check, Grade};
use pop_media::codec::Codec;
use pop_media::media::{MediaCommand, MediaEvent};
use pop_sip::sip::{Status, Transport};
use proto::call::call_message::Kind;
use proto::call::{self, CallBye, CallCancel, CallSetup, Media, MediaUpdateAnswer};
use proto::control::Trunk;
use proto::e164::E164;
use proto::id::{LegId, TrunkId};
use proto::numbering::may_be_emergency;
use proto::time::{Duration, Instant};
pub use report::{TestReport, TestVerdict};

use super::Prober;
use crate::call::{Call, Input, trunk_codecs};
use crate::health::Fault;
use crate::resources::{Begin, CallKey, EndCause, Link, Refusal, Resources};

/// A test call rings so long at most.
const RING: Duration = Duration::from_secs(30);
/// A test call lasts so long once it is answered.
const TALK: Duration = Duration::from_secs(5);
/// The time allowed for the media plane's final report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls cost money: a POP places so many within [`RETENTION`], and remembers them as long.
const TESTS_MAX: usize = 20;
const RETENTION: Duration = Duration::from_secs(600);

#[derive(Debug, Clone)]
pub struct TestOrder {
    /// The trunk as the control plane has it now.
    pub trunk: Trunk,
    pub to: E164,
    /// The call is anonymous without it.
    pub from: Option<E164>,
}

#[derive(Debug, Clone)]
pub enum TestState {
    /// The view does not have the trunk as it was ordered yet: nothing was done.
    Behind,
    /// The call is under way.
    Calling,
    Done(Box<TestReport>),
}

/// Why a test cannot be started or found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TestRefusal {
    #[error("that may be an emergency number: a test calls ordinary numbers only")]
    Emergency,
    /// Only one test runs at a time.
    #[error("another test of this trunk is in progress: try again in half a minute")]
    Running,
    #[error("this POP has placed {TESTS_MAX} test calls within ten minutes: try again later")]
    TooMany,
    /// A result was requested for a test that this process never started.
    #[error("the POP does not know this test, it may have been restarted: test again")]
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Ringing,
    Talking,
    Closing,
}

#[derive(Debug)]
struct Test {
    id: String,
    /// The egress half sends its messages here.
    key: CallKey,
    egress: CallKey,
    leg: LegId,
    began: Instant,
    /// Each stage has a deadline; `None` when the test is done.
    stage: Option<(Stage, Instant)>,
    report: TestReport,
}

/// The tests of the last few minutes.
#[derive(Debug, Default)]
pub(crate) struct Tests(Vec<Test>);

impl Prober<'_> {
    pub(crate) fn test_trunk(
        &mut self,
        trunk: &TrunkId,
        id: &str,
        order: Option<TestOrder>,
        now: Instant,
    ) -> Result<TestState, TestRefusal> {
        let tests = &mut self.tests.0;
        tests.retain(|test| test.stage.is_some() || now.since(test.began) < RETENTION);
        let of_trunk = || tests.iter().filter(|t| t.report.order.trunk.trunk_id == trunk.as_str());
        if let Some(test) = of_trunk().find(|test| test.id == id) {
            return Ok(match test.stage {
                Some(_) => TestState::Calling,
                None => TestState::Done(Box::new(test.report.clone())),
            });
        }
        let order = order.ok_or(TestRefusal::Unknown)?;
        if may_be_emergency(&order.to) {
            return Err(TestRefusal::Emergency);
        }
        if of_trunk().any(|test| test.stage.is_some()) {
            return Err(TestRefusal::Running);
        }
        if tests.len() >= TESTS_MAX {
            return Err(TestRefusal::TooMany);
        }
        if self.resources.view.trunk(trunk) != Some(&order.trunk) {
            return Ok(TestState::Behind);
        }
        self.place_test_call(id.to_owned(), order, now);
        Ok(TestState::Calling)
    }

    /// Gives an input to the egress half of a test, and notes what the carrier did: the half itself
    /// tells no more than a caller may know.
    pub(crate) fn deliver_to_test(&mut self, call: &mut Call, input: Input, now: Instant) {
        let resources = &mut *self.resources;
        let Some(test) = self.tests.running(|test| test.egress == call.half.key) else {
            return call.handle(input, resources, self.hooks, now);
        };
        if matches!(test.stage, Some((Stage::Ringing, _))) {
            test.report.note_input(&input);
        }
        call.handle(input, resources, self.hooks, now);
        let report = &mut test.report;
        let key = test.key;
        let trunk = &call.half.leg.trunk;
        report.note_leg(&call.half.leg);
        let Some(flow) = report.flow else { return };
        // The connection is not made yet when the INVITE leaves: what is known then is of another.
        let is_first = report.observed.pings.is_empty();
        if !is_first {
            let outcome = resources.tls.outcome(trunk).filter(|_| flow.transport == Transport::Tls);
            // Pings make connections to other addresses, too.
            let fits = |outcome: &&Result<_, _>| outcome.is_ok() == report.response.is_some();
            if let Some(outcome) = outcome.filter(fits) {
                report.handshake = Some(outcome.clone());
            }
            return;
        }
        let mut addresses: BTreeSet<_> = report.observed.addresses.iter().copied().collect();
        addresses.retain(|remote| resources.local_sip(flow.transport, remote.ip()).is_some());
        addresses.insert(flow.remote);
        report.observed.pings.extend(addresses.iter().map(|address| (*address, None)));
        for address in addresses {
            self.ping(trunk, address, Some(key), now);
        }
    }

    fn place_test_call(&mut self, id: String, order: TestOrder, now: Instant) {
        let resources = &mut *self.resources;
        let lane = resources.ports.idlest();
        let call_id = resources.ids.new_call_id();
        let key = resources.ids.new_key();
        let egress = resources.ids.new_key();
        let leg = resources.ids.new_leg(lane);
        let back = Link::Local(key);
        let setup = setup(&order);
        let begin = Begin { key: egress, back, leg, peer_leg: None, call_id, setup };
        let report = TestReport::new(order, resources.config.id.clone());
        let stage = Some((Stage::Ringing, now + RING));
        let mut test = Test { id, key, egress, leg, began: now, stage, report };
        if let Some(mut call) = Call::egress(begin, resources, now) {
            call.half.is_test = true;
            test.report.call_id = Some(call_id);
            self.calls.keep(Box::new(call), resources, self.hooks);
        }
        self.tests.0.push(test);
    }
}

/// Beeps need a codec that is encoded here, so others are offered only if the trunk has no such one.
fn offered(trunk: &Trunk) -> Vec<Codec> {
    let allowed = trunk_codecs(trunk);
    let has_beeps = allowed.iter().any(|codec| !codec.is_relayed());
    allowed.into_iter().filter(|codec| !(has_beeps && codec.is_relayed())).collect()
}

/// Makes the set-up of a caller who speaks all codecs that the trunk may use.
fn setup(order: &TestOrder) -> CallSetup {
    let codecs = offered(&order.trunk).into_iter();
    let codecs = codecs.map(|codec| i32::from(call::Codec::from(codec))).collect();
    CallSetup {
        trunk_id: order.trunk.trunk_id.clone(),
        from: order.from.as_ref().map(|from| from.as_str().to_owned()).unwrap_or_default(),
        to: order.to.as_str().to_owned(),
        max_forwards: 70,
        media: Some(Media { codecs, telephone_event: true, ..Media::default() }),
        ..CallSetup::default()
    }
}

impl Tests {
    fn running(&mut self, is: impl Fn(&Test) -> bool) -> Option<&mut Test> {
        self.0.iter_mut().find(|test| test.stage.is_some() && is(test))
    }

    /// Notes the outcome of a ping, also when the call is over.
    pub(crate) fn note_ping(
        &mut self,
        key: CallKey,
        at: SocketAddr,
        outcome: Result<Status, Fault>,
    ) {
        if let Some(test) = self.0.iter_mut().find(|test| test.key == key) {
            test.report.observed.pings.insert(at, Some(outcome));
        }
    }

    /// Handles a local message that is addressed to a test rather than a call.
    pub(crate) fn handle_local_message(
        &mut self,
        key: CallKey,
        kind: Kind,
        resources: &mut Resources,
        now: Instant,
    ) {
        let Some(test) = self.running(|test| test.key == key) else { return };
        match kind {
            Kind::Answer(_) => {
                test.report.answered_after = Some(now.since(test.began));
                test.stage = Some((Stage::Talking, now + TALK));
                resources.media(MediaCommand::Probe { leg: test.leg });
            }
            Kind::Reject(reject) => {
                if test.report.call_id.is_none() || reject.reason == EndCause::Overload.name() {
                    test.report.local_failure = Some(reject.reason);
                } else if reject.reason == Refusal::ShuttingDown.name() {
                    test.report.local_failure = Some(EndCause::Shutdown.name().to_owned());
                }
                test.stage = None;
            }
            Kind::Bye(bye) => {
                test.report.hung_up = true;
                test.report.local_failure = (bye.status != 0).then_some(bye.reason);
                test.stage = Some((Stage::Closing, now + REPORT_TIMEOUT));
            }
            // Carriers often settle on one codec by a re-INVITE: whatever they want is fine.
            Kind::Update(update) => {
                let media = update.media.map(|media| Media { direction: 0, ..media });
                resources.send(
                    &Link::Local(test.egress),
                    Kind::UpdateAnswer(MediaUpdateAnswer { media }),
                );
            }
            _ => {}
        }
    }

    /// Records the final media events of a test call's leg.
    pub(crate) fn handle_media_event(&mut self, event: &MediaEvent) {
        match event {
            MediaEvent::Latched { leg, remote } => {
                if let Some(test) = self.running(|test| test.leg == *leg) {
                    test.report.observed.media_source = Some(*remote);
                }
            }
            MediaEvent::Probed { leg, heard } => {
                if let Some(test) = self.running(|test| test.leg == *leg) {
                    test.report.heard = Some(**heard);
                }
            }
            MediaEvent::LegQuality { leg, report, last: true } => {
                if let Some(test) = self.running(|test| test.leg == *leg) {
                    test.report.quality = Some(report.clone());
                    test.stage = None;
                }
            }
            _ => {}
        }
    }

    pub(crate) fn handle_timeout(&mut self, resources: &mut Resources, now: Instant) {
        for test in &mut self.0 {
            let Some((stage, _)) = test.stage.take_if(|(_, at)| *at <= now) else { continue };
            let egress = Link::Local(test.egress);
            match stage {
                Stage::Ringing => resources.send(&egress, Kind::Cancel(CallCancel::default())),
                Stage::Talking => {
                    resources.send(&egress, Kind::Bye(CallBye::default()));
                    test.stage = Some((Stage::Closing, now + REPORT_TIMEOUT));
                }
                Stage::Closing => {}
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().filter_map(|test| test.stage).map(|(_, at)| at).min()
    }
}
