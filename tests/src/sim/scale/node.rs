//! A POP's signaling thread: its queues in the shell's order of priority, and the time that each turn takes.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use pop_core::capacity::PopLoad;
use pop_core::pop::{
    CallStream, Initiator, Limits, LinkState, Pop, PopCommand, PopConfig, StreamEvent,
};
use pop_core::view::ViewUpdate;
use pop_media::media::{MediaCommand, MediaEvent};
use pop_sip::sip::{Flow, Transport};
use proto::call::CallMessage;
use proto::id::{CallId, Epoch};
use proto::time::{Duration, Instant, earlier};

use super::audio::SampledMedia;
use super::records::Records;
use super::{
    LINK_DOWN_AFTER, Scenario, World, address, carriers, delay, number_at, number_of, pop_id,
    region_of,
};

/// The shell's queue and the socket's buffer together.
const SIP_QUEUE_MAX: usize = 2_048;
/// The inputs and commands of one leg from INVITE to BYE. Each costs an equal part of `setup_us_per_leg`.
/// It is fitted at 10,000 calls, so the signaling load only tests the plan at other sizes.
const STEPS_PER_LEG: f64 = 54.0;
/// Those of one leg that is taken over. The rest of `takeover_us_per_leg` is charged when it is adopted.
const STEPS_PER_TAKEOVER: f64 = 59.0;
/// A carrier repeats a message that the POP has dropped, with these delays (RFC 3261 §17.1.1.2).
const T1: Duration = Duration::from_millis(500);
const RETRANSMISSIONS_MAX: u8 = 6;

/// The peer, whether we opened the stream, and the opener's number for it.
type StreamKey = (u8, bool, u64);

pub(super) enum Event {
    Turn,
    Sip { carrier: usize, bytes: Bytes, tries: u8 },
    Stream(StreamKey, StreamInput),
    Unseen,
    LinksDown,
    StreamsFail,
    Copied(Vec<CallId>),
    CopyBatch,
}

pub(super) enum StreamInput {
    Opened,
    Message(Box<CallMessage>),
    Closed,
    Failed,
}

pub(super) enum Input {
    View(Box<ViewUpdate>),
    Registered(Epoch),
    Lease(Instant),
    Stream(StreamKey, StreamInput),
    Unseen(Vec<usize>),
    Link(usize, LinkState),
    Copied(Vec<CallId>),
    Media(MediaEvent),
    Sip(usize, Bytes),
}

impl Input {
    const fn priority(&self) -> usize {
        match self {
            Self::View(_) | Self::Registered(_) | Self::Lease(_) => 0,
            Self::Stream(..) | Self::Unseen(_) | Self::Link(..) => 1,
            Self::Media(_) | Self::Copied(_) => 2,
            Self::Sip(..) => 3,
        }
    }
}

pub(super) struct Node {
    /// `None` once it is lost.
    pop: Option<Pop>,
    pub(super) media: SampledMedia,
    pub(super) records: Records,
    queues: [VecDeque<Input>; 4],
    streams: BTreeSet<StreamKey>,
    busy_until: Instant,
    next_turn: Option<Instant>,
}

impl Node {
    pub(super) fn new(index: usize, scenario: &Scenario, now: Instant) -> Self {
        let seed = chaos::rng::Rng::split(scenario.seed, pop_id(index).as_str()).next_u64();
        let limits = Limits::for_calls(scenario.max_calls);
        let config = PopConfig {
            id: pop_id(index),
            region: format!("region-{}", region_of(index)),
            sip: vec![(Transport::Udp, address(index, 1))],
            media_addresses: address(index, 1).ip().into(),
            media_shared: true,
            media_threads: 1,
            limits: Limits {
                takeover_rate: scenario.takeover_rate,
                history_legs: Some(1_000),
                ..limits
            },
            ..crate::sim::pop::config(0, seed)
        };
        let mut pop = Pop::new(config, now);
        pop.expect_record_copies();
        Self {
            pop: Some(pop),
            records: Records::default(),
            media: SampledMedia::new(index, seed),
            queues: <_>::default(),
            streams: BTreeSet::new(),
            busy_until: Instant::ZERO,
            next_turn: None,
        }
    }

    pub(super) fn kill(&mut self) {
        (self.pop, self.queues, self.streams) = <_>::default();
    }

    /// Replaces the lost process with one that finds its provisional records.
    pub(super) fn restart(&mut self, index: usize, scenario: &Scenario, now: Instant) {
        let records = self.records.take_provisional();
        *self = Self {
            records,
            ..Self::new(index, &Scenario { seed: !scenario.seed, ..*scenario }, now)
        };
        self.pop.iter_mut().for_each(|pop| pop.recover_records(self.records.calls(), now));
    }

    pub(super) fn load(&self) -> PopLoad {
        self.pop.as_ref().map(Pop::load).unwrap_or_default()
    }

    pub(super) fn calls(&self) -> usize {
        self.pop.as_ref().map_or(0, Pop::active_calls)
    }

    fn legs_taken(&self) -> u64 {
        self.pop.as_ref().map_or(0, |pop| pop.counters().halves_taken)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pop.as_ref().is_none_or(Pop::is_idle)
    }

    fn wake_at(&self, now: Instant) -> Option<Instant> {
        let pop = self.pop.as_ref()?;
        let has_input = self.queues.iter().any(|queue| !queue.is_empty());
        let at = if has_input { now } else { earlier(pop.poll_timeout(), pop.poll_idle())? };
        Some(at.max(now).max(self.busy_until))
    }

    /// Does what `Signaling::apply` does, and returns how many inputs it took.
    fn apply(&mut self, index: usize, now: Instant) -> u32 {
        let Some(pop) = &mut self.pop else { return 0 };
        let input = self.queues.iter_mut().find_map(VecDeque::pop_front);
        let mut steps = u32::from(input.is_some());
        match input {
            Some(Input::View(update)) => drop(pop.handle_view(*update, now).expect("no gap")),
            Some(Input::Registered(epoch)) => pop.set_epoch(epoch, now),
            Some(Input::Lease(until)) => pop.handle_lease(until, now),
            Some(Input::Unseen(peers)) => {
                pop.handle_unseen(&peers.into_iter().map(pop_id).collect(), now)
            }
            Some(Input::Link(peer, state)) => pop.handle_link(pop_id(peer), state, now),
            Some(Input::Copied(calls)) => pop.handle_records_copied(&calls, now),
            Some(Input::Media(event)) => pop.handle_media_event(event, now),
            Some(Input::Sip(carrier, bytes)) => {
                let flow = Flow::udp(address(index, 1), address(carrier, 2));
                pop.offer_sip(flow, &bytes, self.queues[3].len(), now);
            }
            Some(Input::Stream(key @ (peer, is_ours, number), input)) => {
                let initiator = if is_ours { Initiator::Local } else { Initiator::Remote };
                let event = match input {
                    StreamInput::Opened => self.streams.insert(key).then_some(StreamEvent::Opened),
                    StreamInput::Message(message) => {
                        self.streams.contains(&key).then_some(StreamEvent::Message(*message))
                    }
                    StreamInput::Closed => self.streams.remove(&key).then_some(StreamEvent::Closed),
                    StreamInput::Failed => self.streams.remove(&key).then_some(StreamEvent::Failed),
                };
                let stream = CallStream { peer: pop_id(peer.into()), number, initiator };
                event
                    .into_iter()
                    .for_each(|event| pop.handle_call_stream(stream.clone(), event, now));
            }
            None if pop.poll_idle().is_some_and(|at| at <= now) => {
                steps += 1;
                pop.handle_idle(now);
            }
            None => {}
        }
        if pop.poll_timeout().is_some_and(|at| at <= now) {
            steps += 1;
            pop.handle_timeout(now);
        }
        steps
    }
}

impl World {
    pub(super) fn offer(&mut self, index: usize, input: Input) {
        if !self.is_lost(index) {
            self.nodes[index].queues[input.priority()].push_back(input);
            self.schedule_turn(index);
        }
    }

    fn schedule_turn(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let Some(at) =
            node.wake_at(self.now).filter(|at| node.next_turn.is_none_or(|next| *at < next))
        {
            node.next_turn = Some(at);
            self.events.push(at, super::Event::Node(index, Event::Turn));
        }
    }

    pub(super) fn handle_node(&mut self, index: usize, event: Event) {
        match event {
            Event::Turn if self.nodes[index].next_turn == Some(self.now) => self.turn(index),
            Event::Turn => {}
            Event::Sip { carrier, bytes, tries }
                if self.nodes[index].queues[3].len() >= SIP_QUEUE_MAX =>
            {
                self.report.sip_dropped += 1;
                if tries < RETRANSMISSIONS_MAX {
                    let again = Event::Sip { carrier, bytes, tries: tries + 1 };
                    self.events
                        .push(self.now + T1 * (1 << tries), super::Event::Node(index, again));
                }
            }
            Event::Sip { carrier, bytes, .. } => self.offer(index, Input::Sip(carrier, bytes)),
            Event::Stream(key, input) => self.offer(index, Input::Stream(key, input)),
            Event::Unseen => self.offer(index, Input::Unseen(self.lost_pops())),
            Event::LinksDown => {
                for peer in self.lost_pops() {
                    self.offer(index, Input::Link(peer, LinkState::Down));
                }
            }
            Event::CopyBatch => self.copy_records(index),
            Event::Copied(calls) => self.offer(index, Input::Copied(calls)),
            Event::StreamsFail => {
                let streams =
                    self.nodes[index].streams.iter().filter(|key| self.is_lost(key.0.into()));
                for key in Vec::from_iter(streams.copied()) {
                    self.offer(index, Input::Stream(key, StreamInput::Failed));
                }
            }
        }
    }

    fn turn(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        node.next_turn = None;
        let taken = node.legs_taken();
        let inputs = node.apply(index, now);
        let commands = Vec::from_iter(std::iter::from_fn(|| node.pop.as_mut()?.poll_command()));
        let steps = f64::from(inputs) + commands.len() as f64;
        let costs = &self.scenario.costs;
        let step_us = costs.setup_us_per_leg / STEPS_PER_LEG;
        let adoption_us = (costs.takeover_us_per_leg - STEPS_PER_TAKEOVER * step_us).max(0.0);
        let adopted = (node.legs_taken() - taken) as f64;
        let cost = Duration::from_secs_f64((steps * step_us + adopted * adoption_us) / 1e6);
        node.busy_until = now + cost;
        self.report.note_turn(now, cost, self.scenario.loss_at());
        for command in commands {
            self.execute(index, command, now + cost);
        }
        self.schedule_turn(index);
    }

    fn execute(&mut self, index: usize, command: PopCommand, at: Instant) {
        match command {
            PopCommand::SendSip { flow, bytes } => {
                let carrier = number_at(flow.remote);
                let event = carriers::Event::Sip { pop: index, carrier, bytes };
                self.events.push(at + delay(index, carrier), super::Event::Carrier(event));
            }
            PopCommand::OpenStream { stream } => self.send(index, &stream, StreamInput::Opened, at),
            PopCommand::SendCall { stream, message } => {
                self.send(index, &stream, StreamInput::Message(Box::new(message)), at);
            }
            PopCommand::CloseStream { stream } => {
                self.send(index, &stream, StreamInput::Closed, at)
            }
            PopCommand::Media(command) => {
                let event = match command {
                    MediaCommand::OpenLeg { leg, .. } => Some(MediaEvent::Opened { leg }),
                    MediaCommand::CloseLeg { leg } => {
                        Some(MediaEvent::LegQuality { leg, report: Box::default(), last: true })
                    }
                    _ => None,
                };
                self.nodes[index].media.handle_command(command, self.now);
                event.into_iter().for_each(|event| self.offer(index, Input::Media(event)));
            }
            PopCommand::Cdr(cdr) => self.note_cdr(&cdr),
            PopCommand::Notice(_) | PopCommand::LookUpCaller(_) => {}
            PopCommand::ProvisionalCdr(cdr) => self.keep_provisional(index, cdr, at),
            PopCommand::SettleCdr { call, settlement } => {
                self.settle(index, call, settlement != pop_core::call::Settlement::Discarded);
            }
            PopCommand::InterimCdr(_)
            | PopCommand::CloseInterimCdr { .. }
            | PopCommand::PartialCdr(_) => {}
            PopCommand::Resolve { .. }
            | PopCommand::Inherit(_)
            | PopCommand::Disinherit(_)
            | PopCommand::FloatingAddress(_) => {
                unreachable!("trunks have addresses, and POPs no heirs")
            }
        }
    }

    fn send(&mut self, index: usize, stream: &CallStream, input: StreamInput, at: Instant) {
        let peer = number_of(&stream.peer);
        let is_ours = stream.initiator == Initiator::Local;
        let key = (peer as u8, is_ours, stream.number);
        let streams = &mut self.nodes[index].streams;
        let is_open = match input {
            StreamInput::Opened => streams.insert(key),
            StreamInput::Closed => streams.remove(&key),
            StreamInput::Message(_) | StreamInput::Failed => streams.contains(&key),
        };
        let is_down = self.now >= self.scenario.loss_at() + LINK_DOWN_AFTER;
        if is_open && !self.is_lost(peer) {
            let event = Event::Stream((index as u8, !is_ours, stream.number), input);
            self.events.push(at + delay(index, peer), super::Event::Node(peer, event));
        } else if is_down && matches!(input, StreamInput::Opened) {
            self.offer(index, Input::Stream(key, StreamInput::Failed));
        }
    }
}
