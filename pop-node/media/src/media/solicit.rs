//! Silence for a peer that sends RTP only after it has received some (latching, RFC 7362; RFC 6263).
//!
//! Two such peers would wait for each other forever. Short bursts are sent at doubling intervals until the peer
//! sends or has been sent as much other audio, and none after an interval in which it was sent anything else.

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::ringback::Ringback;
use super::transcode::EncodedFrame;
use super::{DropReason, Media, Timer};

/// In nearly all calls audio flows by then.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);
/// The last burst follows half a minute after the command, when SIP has given up on a lost answer too.
const INTERVAL_MAX: Duration = Duration::from_secs(16);
/// Some peers accept a source only after several packets in sequence (RFC 3550 A.1).
const BURST_PACKETS: u8 = 5;

#[derive(Debug)]
pub(super) struct Solicitation {
    due: Instant,
    interval: Duration,
    /// The packets of the current burst so far.
    burst: u8,
    /// The leg's packet counts at the last turn.
    received: u64,
    sent: u64,
    silence: Ringback,
}

impl Media {
    pub(super) fn solicit_media(&mut self, id: LegId, now: Instant) {
        self.end_solicitation(id);
        let Some(leg) = self.legs.get(&id) else { return };
        let due = now + FIRST_INTERVAL;
        let solicitation = Solicitation {
            due,
            interval: FIRST_INTERVAL,
            burst: 0,
            received: leg.reception.received(),
            sent: leg.outgoing.packets,
            silence: Ringback::silent(),
        };
        self.solicitations.insert(id, Box::new(solicitation));
        self.timers.insert((due, id, Timer::Solicit));
    }

    pub(super) fn end_solicitation(&mut self, id: LegId) {
        if let Some(solicitation) = self.solicitations.remove(&id) {
            self.timers.remove(&(solicitation.due, id, Timer::Solicit));
        }
    }

    pub(super) fn run_solicitation(&mut self, id: LegId, now: Instant) {
        let Some(mut solicitation) = self.solicitations.remove(&id) else { return };
        self.collect_flow(id);
        let Some(leg) = self.legs.get(&id) else { return };
        // Late packets from a replaced address say nothing about the new one.
        if leg.reception.received() > solicitation.received && leg.latch.has_received() {
            return;
        }
        // The kernel must not relay with sequence numbers that are used here.
        self.end_flows(id);
        let sent = self.legs.get(&id).map_or(0, |leg| leg.outgoing.packets);
        if sent - solicitation.sent >= u64::from(BURST_PACKETS) {
            return;
        }
        if let Some(packet_time) = self.send_silence(id, &mut solicitation, now) {
            solicitation.burst += 1;
            solicitation.due = now + packet_time;
        } else if solicitation.interval <= INTERVAL_MAX {
            solicitation.burst = 0;
            solicitation.due = now + solicitation.interval;
            solicitation.interval *= 2;
        } else {
            return;
        }
        solicitation.sent = self.legs.get(&id).map_or(0, |leg| leg.outgoing.packets);
        self.timers.insert((solicitation.due, id, Timer::Solicit));
        self.solicitations.insert(id, solicitation);
    }

    /// Sends the next packet of a burst and returns its duration, or `None` if the burst is over or not needed.
    fn send_silence(
        &mut self,
        id: LegId,
        solicitation: &mut Solicitation,
        now: Instant,
    ) -> Option<Duration> {
        let (params, outgoing, _) = self.legs.get_mut(&id)?.sending().ok()?;
        if solicitation.burst == BURST_PACKETS
            || outgoing.packets != solicitation.sent
            || !params.direction.receives()
        {
            return None;
        }
        let format = &params.codec;
        let ms = super::ringback::packet_ms(format);
        let units = format.codec.clock_rate() / 1_000 * ms;
        // Without an encoder, a packet with no payload has to do.
        let payload = match format.codec.is_relayed() {
            true => Ok(Vec::new()),
            false => solicitation.silence.play(format, ms).map_err(|_| DropReason::CodecFailed),
        };
        let first = solicitation.burst == 0;
        let sent = payload.and_then(|payload| {
            self.generated_to_leg(id, EncodedFrame { payload: &payload, units, first }, now)
        });
        sent.inspect_err(|reason| self.counters.drop(*reason)).ok()?;
        Some(Duration::from_millis(ms.into()))
    }
}
