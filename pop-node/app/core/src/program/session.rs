//! Our end of a media stream: JSON messages with mu-law in base64, as bot frameworks speak it.
//!
//! Frameworks rely on more than the fields: `start` is the second message, numbers are strings,
//! `timestamp` is media time and never jumps, and a mark returns only when its sound was heard.

use std::collections::VecDeque;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pop_media::codec::{ulaw_decode, ulaw_encode};
use serde_json::{Value, json};

use crate::call_params::timestamp;
use crate::document::Stream;
use crate::job::Job;
use crate::sound::{FRAME, Frame, RATE, SILENCE, Track};
use crate::stream::{FromBot, PIECE, mark_cost};

/// A `clear` can make thousands of marks due. They return in batches, so that neither the socket's
/// queue overflows nor other calls wait.
const MARKS_AT_ONCE: usize = 100;
const GROWTH_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
struct Mark {
    name: String,
    /// The mark is due when this many samples are played.
    after: usize,
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) stream: Stream,
    /// The bot also sends audio.
    pub(super) two_way: bool,
    /// The bot has left. What it sent is still played.
    pub(super) closed: bool,
    /// Only the first unreadable message is reported.
    pub(super) complained: bool,
    /// Jobs for the socket; the program drains them after each event.
    pub(super) jobs: Vec<Job>,
    /// Whom the caller talks with, as an agent-only stream was last told.
    pub(super) agent: Option<String>,
    /// An interpreter's frame of this tick.
    pub(super) playing: Option<Box<Frame>>,
    started_unix_ms: u64,
    call: Value,
    sequence: u64,
    inbound_chunks: u64,
    outbound_chunks: u64,
    /// Both are bounded by [`crate::stream::HELD_MAX`].
    sound: VecDeque<u8>,
    marks: VecDeque<Mark>,
    played: usize,
    unreleased: usize,
    /// Less than a frame was there at the last tick.
    waited: bool,
}

impl Session {
    pub(super) fn start(
        stream: Stream,
        two_way: bool,
        account: &str,
        call: &str,
        unix_ms: u64,
    ) -> Self {
        let tracks = [Track::Inbound, Track::Outbound]
            .into_iter()
            .filter(|track| stream.tracks().has(*track));
        let start = json!({
            "accountSid": account,
            "callSid": call,
            "streamSid": stream.sid,
            "startTime": format!("{:.3}", timestamp(unix_ms)),
            "tracks": tracks.map(track_name).collect::<Vec<_>>(),
            "customParameters": stream.parameters,
            "mediaFormat": { "encoding": "audio/x-mulaw", "sampleRate": RATE, "channels": 1 },
        });
        let connected = r#"{"event":"connected","protocol":"Call","version":"1.0.0"}"#;
        let mut session = Self {
            stream,
            two_way,
            closed: false,
            complained: false,
            jobs: vec![Job::Send(connected.into())],
            agent: None,
            playing: None,
            started_unix_ms: unix_ms,
            call: json!({ "accountSid": account, "callSid": call }),
            sequence: 0,
            inbound_chunks: 0,
            outbound_chunks: 0,
            sound: VecDeque::new(),
            marks: VecDeque::new(),
            played: 0,
            unreleased: 0,
            waited: false,
        };
        session.send("start", &start);
        session
    }

    fn send(&mut self, event: &str, body: &dyn std::fmt::Display) {
        if self.closed {
            return;
        }
        self.sequence += 1;
        let number = self.sequence;
        let sid = &self.stream.sid;
        self.jobs.push(Job::Send(format!(
            r#"{{"event":"{event}","sequenceNumber":"{number}","{event}":{body},"streamSid":"{sid}"}}"#
        )));
    }

    pub(super) fn send_frame(&mut self, track: Track, frame: &Frame) {
        if !self.stream.tracks().has(track) || (self.stream.is_agent_only && self.agent.is_none()) {
            return;
        }
        let chunks = match track {
            Track::Inbound => &mut self.inbound_chunks,
            Track::Outbound => &mut self.outbound_chunks,
        };
        let ms = *chunks * 20;
        let chunk = *chunks + 1;
        *chunks = chunk;
        let track = track_name(track);
        let payload = STANDARD.encode(frame.map(ulaw_encode));
        self.send(
            "media",
            &format_args!(r#"{{"track":"{track}","chunk":"{chunk}","timestamp":"{ms}","payload":"{payload}"}}"#),
        );
    }

    pub(super) fn set_agent(&mut self, agent: Option<&str>, unix_ms: u64) {
        if !self.stream.is_agent_only || self.agent.as_deref() == agent {
            return;
        }
        self.agent = agent.map(str::to_owned);
        let elapsed = unix_ms.saturating_sub(self.started_unix_ms) / 20;
        let chunks = elapsed.max(self.inbound_chunks).max(self.outbound_chunks);
        self.inbound_chunks = chunks;
        self.outbound_chunks = chunks;
        self.send("agent", &json!({ "name": agent, "timestamp": (chunks * 20).to_string() }));
    }

    pub(super) fn send_digit(&mut self, digit: char) {
        self.send("dtmf", &json!({ "track": "inbound_track", "digit": digit }));
    }

    pub(super) fn stop(&mut self) {
        let call = self.call.take();
        self.send("stop", &call);
        self.jobs.push(Job::Close);
    }

    pub(super) fn receive(&mut self, message: FromBot) {
        match message {
            _ if !self.two_way => self.release(message.cost()),
            FromBot::Media(sound) => {
                make_room(&mut self.sound, sound.len());
                self.sound.extend(sound);
            }
            FromBot::Mark(name) => {
                make_room(&mut self.marks, 1);
                self.marks.push_back(Mark { name, after: self.played + self.sound.len() })
            }
            FromBot::Clear => {
                self.consume(self.sound.len());
                self.return_marks();
            }
            FromBot::Unreadable(_) => {}
        }
    }

    /// Returns the next 20 ms of the bot.
    pub(super) fn play(&mut self) -> Frame {
        self.return_marks();
        // Padding a piece whose rest is on its way would be heard as a click.
        self.waited = !self.waited && (1..FRAME).contains(&self.sound.len());
        if self.waited {
            return SILENCE;
        }
        let frame = std::array::from_fn(|n| self.sound.get(n).map_or(0, |byte| ulaw_decode(*byte)));
        self.consume(self.sound.len().min(FRAME));
        frame
    }

    pub(super) fn is_over(&self) -> bool {
        self.closed && self.sound.is_empty()
    }

    fn consume(&mut self, samples: usize) {
        self.sound.drain(..samples);
        if self.sound.is_empty() {
            self.sound.shrink_to(PIECE);
        }
        self.played += samples;
        self.release(samples);
    }

    fn return_marks(&mut self) {
        for _ in 0..MARKS_AT_ONCE {
            let Some(mark) = self.marks.pop_front_if(|mark| mark.after <= self.played) else {
                break;
            };
            self.release(mark_cost(&mark.name));
            self.send("mark", &json!({ "name": mark.name }));
        }
        if self.marks.is_empty() {
            self.marks.shrink_to(MARKS_AT_ONCE);
        }
    }

    fn release(&mut self, cost: usize) {
        self.unreleased += cost;
        if self.unreleased >= PIECE {
            self.jobs.push(Job::Release(std::mem::take(&mut self.unreleased)));
        }
    }
}

/// Grows a long queue in steps, because doubling would take up to twice the memory of its bound.
fn make_room<T>(queue: &mut VecDeque<T>, more: usize) {
    if queue.capacity() - queue.len() < more {
        queue.reserve_exact(queue.len().min(GROWTH_BYTES_MAX / size_of::<T>()).max(more));
    }
}

fn track_name(track: Track) -> &'static str {
    match track {
        Track::Inbound => "inbound",
        Track::Outbound => "outbound",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queues_take_little_more_memory_than_they_hold() {
        let mut session = Session::start(Stream::default(), true, "AC1", "CA1", 0);
        for _ in 0..10_000 {
            session.receive(FromBot::Media(vec![0x80; FRAME]));
            session.receive(FromBot::Mark(String::new()));
            assert!(session.sound.capacity() <= session.sound.len() + GROWTH_BYTES_MAX);
        }
        session.receive(FromBot::Clear);
        while !session.marks.is_empty() {
            session.play();
        }
        assert!(session.sound.capacity() <= PIECE && session.marks.capacity() <= MARKS_AT_ONCE);
    }

    #[test]
    fn the_marks_of_a_long_answer_return_in_order_and_in_batches() {
        let mut session = Session::start(Stream::default(), true, "AC1", "CA1", 0);
        for number in 0..3 * MARKS_AT_ONCE {
            session.receive(FromBot::Media(vec![0x80; FRAME]));
            session.receive(FromBot::Mark(number.to_string()));
        }
        session.jobs.clear();
        session.receive(FromBot::Clear);
        let mut names = Vec::new();
        for batches in 1..=3 {
            names.extend(session.jobs.drain(..).filter_map(|job| {
                let Job::Send(text) = job else { return None };
                serde_json::from_str::<Value>(&text).ok()?["mark"]["name"]
                    .as_str()?
                    .parse::<usize>()
                    .ok()
            }));
            assert_eq!(names, Vec::from_iter(0..batches * MARKS_AT_ONCE));
            assert_eq!(session.play(), SILENCE);
        }
    }
}
