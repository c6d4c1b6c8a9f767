//! Packets of a sample of the calls through the real `Media`, from the loss until they are heard again.
//!
//! The other calls count as heard from their last re-INVITE on. The sample shows whether that is true.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bytes::Bytes;
use pop_media::media::{Media, MediaCommand, MediaTransmit, Verdict};
use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::carriers::Phase;
use super::{World, address, delay, number_at, number_of, pop_id};

const PTIME: Duration = Duration::from_millis(20);
/// The media port of all calls outside the sample.
const SILENT_PORT: u16 = 9_000;
const FIRST_PORT: u16 = 10_000;
/// Sources have latched by the time of the loss.
const LEAD: Duration = Duration::from_secs(1);

pub(super) enum Event {
    Speak(u32),
    Rtp { pop: usize, source: SocketAddr, packet: Vec<u8> },
    Datagram { from: usize, to: usize, bytes: Bytes },
}

pub(super) fn port_of(call: u32, is_callee: bool, stride: u32) -> u16 {
    let port = u32::from(FIRST_PORT) + 4 * (call / stride) + 2 * u32::from(is_callee);
    u16::try_from(port).ok().filter(|_| call.is_multiple_of(stride)).unwrap_or(SILENT_PORT)
}

/// A `Media` that has only the legs of the sample.
pub(super) struct SampledMedia {
    media: Media,
    sampled: BTreeSet<LegId>,
    /// The commands for legs whose peer is not known yet.
    undecided: BTreeMap<LegId, Vec<MediaCommand>>,
}

impl SampledMedia {
    pub(super) fn new(index: usize, seed: u64) -> Self {
        let config = crate::sim::pop::media_config(&pop_id(index), seed);
        let config = pop_media::media::MediaConfig { flush_delay: Duration::ZERO, ..config };
        let media = Media::new(config, Instant::ZERO).with_shared_port();
        Self { media, sampled: BTreeSet::new(), undecided: BTreeMap::new() }
    }

    pub(super) fn handle_command(&mut self, command: MediaCommand, now: Instant) {
        let leg = command.leg();
        match &command {
            MediaCommand::OpenLeg { .. } => drop(self.undecided.insert(leg, Vec::new())),
            MediaCommand::CloseLeg { .. } => drop(self.undecided.remove(&leg)),
            MediaCommand::SetLeg { params, .. } => {
                let earlier = self.undecided.remove(&leg);
                if params.remote_rtp.is_some_and(|remote| remote.port() != SILENT_PORT) {
                    self.sampled.insert(leg);
                    earlier.iter().flatten().for_each(|it| self.media.handle_command(it, now));
                }
            }
            _ => {}
        }
        if self.sampled.contains(&leg) {
            self.media.handle_command(&command, now);
            while self.media.poll_event().is_some() {}
        } else if let Some(commands) = self.undecided.get_mut(&leg) {
            commands.push(command);
        }
    }
}

impl World {
    fn is_sampled(&self, call: u32) -> bool {
        port_of(call, true, self.scenario.audio_stride) != SILENT_PORT
    }

    pub(super) fn begin_audio(&mut self, call: u32) {
        let at = Instant::ZERO + self.scenario.loss_at().since(Instant::ZERO + LEAD);
        if self.is_sampled(call) && self.now < at {
            self.events.push(at, super::Event::Audio(Event::Speak(call)));
        }
    }

    /// The carriers have followed both legs of a call to live POPs.
    pub(super) fn await_audio(&mut self, call: u32) {
        if self.is_sampled(call) {
            self.report.unheard.extend([(call, false), (call, true)].map(|end| (end, self.now)));
            self.events.push(self.now, super::Event::Audio(Event::Speak(call)));
        }
    }

    pub(super) fn handle_audio(&mut self, event: Event) {
        let now = self.now;
        let index = match event {
            Event::Speak(call) => return self.speak(call),
            Event::Rtp { pop, source, mut packet } if !self.is_lost(pop) => {
                let verdict =
                    self.nodes[pop].media.media.handle_shared_rtp(source, &mut packet, now);
                if let Verdict::Forward { dst, .. } = verdict {
                    self.hear(pop, dst);
                }
                pop
            }
            Event::Datagram { from, to, bytes } if !self.is_lost(to) => {
                self.nodes[to].media.media.handle_datagram(&pop_id(from), &bytes, now);
                to
            }
            Event::Rtp { .. } | Event::Datagram { .. } => return,
        };
        while let Some(transmit) = self.nodes[index].media.media.poll_transmit() {
            match transmit {
                MediaTransmit::Rtp { dst, .. } => self.hear(index, dst),
                MediaTransmit::Datagram { peer, bytes, .. } => {
                    let to = number_of(&peer);
                    let event = Event::Datagram { from: index, to, bytes };
                    self.events.push(now + delay(index, to), super::Event::Audio(event));
                }
                MediaTransmit::Rtcp { .. } => {}
            }
        }
    }

    fn speak(&mut self, call: u32) {
        let state = &self.carriers.calls[call as usize];
        let ends = [(call, false), (call, true)];
        if state.phase == Phase::Ended {
            let waits = ends.iter().filter_map(|end| self.report.unheard.remove(end));
            let unheard = waits.filter(|since| self.now.since(*since) > LEAD).count();
            self.report.ended_unheard += unheard;
            return;
        }
        let is_awaited = ends.iter().any(|end| self.report.unheard.contains_key(end));
        if self.now >= self.scenario.loss_at() && !is_awaited {
            return;
        }
        let number = self.now.as_millis() / 20;
        for (leg, (_, is_callee)) in state.legs.iter().zip(ends) {
            let (carrier, pop) = (leg.carrier.into(), leg.pop.into());
            let port = port_of(call, is_callee, self.scenario.audio_stride);
            let source = SocketAddr::new(address(carrier, 2).ip(), port);
            let header = [
                &[0x80, 0][..],
                &(number as u16).to_be_bytes(),
                &(number as u32 * 160).to_be_bytes(),
                &u32::from(port).to_be_bytes(),
            ];
            let mut packet = header.concat();
            packet.resize(172, 0x55);
            let event = Event::Rtp { pop, source, packet };
            self.events.push(self.now + delay(carrier, pop), super::Event::Audio(event));
        }
        self.events.push(self.now + PTIME, super::Event::Audio(Event::Speak(call)));
    }

    fn hear(&mut self, pop: usize, destination: SocketAddr) {
        let number = u32::from(destination.port() - FIRST_PORT);
        let end = (number / 4 * self.scenario.audio_stride, number % 4 == 2);
        if let Some(since) = self.report.unheard.remove(&end) {
            let at = self.now + delay(pop, number_at(destination));
            self.report.audio_delays.push(at.since(since));
        }
    }
}
