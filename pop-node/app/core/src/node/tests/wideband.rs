//! An app with `wideband` and a caller with Opus.

use pop_media::codec::{Codec, Decoder, Encoder, EncoderConfig};
use pop_media::media::{Format, Lane, LegParams, MediaCommand, MediaPeer, Stream, TelephoneEvent};
use pop_media::rtp::Header;
use pop_media::rtp::telephone_event::Event;
use proto::id::LegId;
use proto::overlay::Datagram;

use super::*;

const LEG: LegId = LegId(1);
const EVENTS: TelephoneEvent = TelephoneEvent { payload_type: 101, clock_rate: 48_000 };

/// The media plane of the caller's POP, which sends to the first node.
struct Caller {
    media: Media,
    sequence: u16,
}

impl Caller {
    fn new(world: &World, send: StreamId) -> Self {
        let config = world.nodes[0].shared.config.media.clone();
        let mut media =
            Media::new(MediaConfig { own: PopTag::of(&id("fra1")), ..config }, world.now);
        let codec = Codec::Opus;
        let format = Format { codec, payload_type: 96, ptime_ms: 20, fmtp: None };
        let params = LegParams { telephone_event: Some(EVENTS), ..leg::params(format) };
        let receive = StreamId(9);
        let stream = Stream {
            peer: id("n0"),
            lane: Lane(0),
            send,
            receive,
            codec,
            ptime_ms: 20,
            fmtp: None,
        };
        for command in [
            MediaCommand::OpenLeg { leg: LEG, local: leg::PEER },
            MediaCommand::SetLeg { leg: LEG, params },
            MediaCommand::Connect { leg: LEG, to: MediaPeer::Stream(stream) },
        ] {
            media.handle_command(&command, world.now);
        }
        Self { media, sequence: 0 }
    }

    fn send(&mut self, world: &mut World, payload_type: u8, payload: &[u8]) {
        self.sequence += 1;
        let timestamp = u32::from(self.sequence) * 960;
        let mut packet = Vec::new();
        Header { marker: false, payload_type, sequence: self.sequence, timestamp, ssrc: 1 }
            .write(&mut packet);
        packet.extend(payload);
        self.media.handle_rtp(LEG, leg::PEER, &mut packet, world.now);
        self.media.handle_timeout(world.now);
        while let Some(transmit) = self.media.poll_transmit() {
            if let MediaTransmit::Datagram { bytes, .. } = transmit {
                world.nodes[0].shared.media.handle_datagram(&id("fra1"), &bytes, world.now);
            }
        }
        world.wait(20);
    }
}

/// Returns the pitch of the loud part of a sound.
fn pitch(samples: &[i16], rate: usize) -> usize {
    let is_loud = |sample: &i16| sample.unsigned_abs() > 1_000;
    let loud = &samples
        [samples.iter().position(is_loud).unwrap()..samples.iter().rposition(is_loud).unwrap()];
    loud.windows(2).filter(|pair| pair[0] < 0 && pair[1] >= 0).count() * rate / loud.len()
}

/// Returns what the nodes have sent, at 48 kHz.
fn decode_sent(world: &World) -> Vec<i16> {
    let mut decoder = Decoder::new(Codec::Opus, 48_000).unwrap();
    let mut heard = Vec::new();
    for (_, command) in &world.done {
        let Command::Datagram { bytes, .. } = command else { continue };
        for frame in Datagram::decode(bytes).unwrap().frames() {
            let mut pcm = Vec::new();
            decoder.decode(frame.unwrap().payload, &mut pcm).unwrap();
            heard.extend(pcm);
        }
    }
    heard
}

fn sine(hz: f64, rate: u32, samples: u32) -> Vec<i16> {
    let phase = |n| std::f64::consts::TAU * hz * f64::from(n) / f64::from(rate);
    (0..samples).map(|n| (8_000.0 * phase(n).sin()) as i16).collect()
}

#[test]
fn the_call_stays_opus_and_prompts_keys_and_messages_keep_their_rates() {
    let mut world = World::new();
    let ViewUpdate::Snapshot { cluster_id, mut resources, .. } = snapshot() else { panic!() };
    for resource in &mut resources {
        if let Some(Thing::App(app)) = &mut resource.kind {
            app.wideband = true;
        }
    }
    let update = ViewUpdate::Snapshot { cluster_id, revision: Revision(2), resources };
    world.nodes[0].view_mut().apply(update).unwrap();
    let line = world.call("<Say>Hello</Say><Record action='/done' sendTo='/m' playBeep='false'/>");
    let Kind::Answer(answer) = world.received(&line).remove(1) else { panic!("not answered") };
    let answer = answer.media.unwrap();
    assert_eq!(answer.codecs, [i32::from(call::Codec::Opus)]);

    let (program, job) = (world.done.iter().rev())
        .find_map(|(_, done)| match done {
            Command::Job { program, id, .. } => Some((*program, *id)),
            _ => None,
        })
        .unwrap();
    let prompt = Report::Sound(sine(500.0, 8_000, 8_000).into());
    world.nodes[0].handle_report(program, job, prompt, world.now);
    world.wait(1_400);
    assert!((480..520).contains(&pitch(&decode_sent(&world), 48_000)));

    let mut caller = Caller::new(&world, StreamId(answer.stream));
    let mut encoder = Encoder::new(Codec::Opus, 48_000, EncoderConfig::default()).unwrap();
    for frame in sine(700.0, 48_000, 96_000).chunks(960) {
        let mut payload = Vec::new();
        encoder.encode(frame, &mut payload).unwrap();
        caller.send(&mut world, 96, &payload);
    }
    let key = Event { code: 11, end: true, volume: 10, duration: 4_800 };
    caller.send(&mut world, EVENTS.payload_type, &key.encode());
    world.wait(200);
    assert_eq!(world.posted("/done", "Digits"), ["#"]);
    let message = world.jobs().find_map(|job| match job {
        Job::Deliver(_, sound) => Some(sound),
        _ => None,
    });
    assert!((680..720).contains(&pitch(message.unwrap(), 8_000)));
}
