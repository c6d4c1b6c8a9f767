//! Taps that end at this node: for its recorders, or for the streams of one of its programs.

use pop_core::pop::CallStream;
use pop_media::media::{self, TapAudio};
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{TapOpen, TapReady};
use proto::id::{CallId, StreamId};
use proto::time::{Duration, Instant};

use super::Node;
use super::record::{account, describe_recording, recording_path};
use super::shared::User;
use super::types::{Command, PendingRecording, RECORDING_FAILED, RECORDING_STORED};
use crate::call_params::timestamp;
use crate::job::Reason;
use crate::program::Input;
use crate::recording::Decoding;
use crate::sound::Track;

/// The last packets of a tap may come this long after the message that ends it.
const LINGER: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) struct Listener {
    half: u64,
    inbound: Decoding,
    outbound: Decoding,
}

impl Node {
    pub(super) fn open_tap(&mut self, stream: CallStream, open: &TapOpen, now: Instant) {
        let id = self.shared.new_stream_id();
        let taken = match open.tap.as_ref().is_some_and(|tap| tap.purpose.is_empty()) {
            true => self.add_listener(id, open),
            false => self.recorders.open(id, open, &self.shared.view, now),
        };
        if let Err(reason) = taken {
            self.shared.count_refusal(reason);
            return self.shared.close(stream);
        }
        self.shared.media.listen(stream.peer.clone(), id);
        self.shared.send_program_message(&stream, ProgramKind::TapReady(TapReady { stream: id.0 }));
        self.shared.streams.insert(stream, User::Tap(id));
    }

    fn add_listener(&mut self, id: StreamId, open: &TapOpen) -> Result<(), &'static str> {
        let half = CallId::from_slice(&open.call_id).and_then(|call| self.calls.get(&call));
        let half = *half.ok_or("unknown_call")?;
        self.listeners.insert(
            id,
            Listener { half, inbound: Decoding::new(8_000), outbound: Decoding::new(8_000) },
        );
        Ok(())
    }

    /// Handles a message on the stream of a tap, or with `None` the end of that stream.
    pub(super) fn follow_tap(
        &mut self,
        stream: CallStream,
        id: StreamId,
        kind: Option<Kind>,
        now: Instant,
    ) {
        match kind {
            Some(Kind::Bye(_)) => self.recorders.end(id, now),
            None => self.recorders.lose(id),
            Some(Kind::Program(message)) => {
                if let Some(ProgramKind::TapState(state)) = &message.kind {
                    self.recorders.handle_state(id, state, now);
                }
                return;
            }
            Some(_) => return self.shared.count_refusal("bad_message"),
        }
        self.shared.close(stream);
        self.ended_taps.push_back((now + LINGER, id));
    }

    pub(super) fn forget_taps(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.ended_taps.front().filter(|(until, _)| *until <= now) {
            self.ended_taps.pop_front();
            self.shared.media.unlisten(id);
            self.listeners.remove(&id);
        }
    }

    pub(super) fn take_tapped(&mut self, tapped: TapAudio, now: Instant) {
        let Some(listener) = self.listeners.get_mut(&tapped.stream) else {
            return self.recorders.handle_packet(tapped, now);
        };
        let (track, decoding) = match tapped.track {
            media::Track::Inbound => (Track::Inbound, &mut listener.inbound),
            media::Track::Outbound => (Track::Outbound, &mut listener.outbound),
        };
        let Some(samples) = decoding.decode(tapped.codec, &tapped.payload) else { return };
        let key = listener.half;
        self.change(key, now, |half, _| {
            half.buffer_tapped(track, tapped.at, &samples);
            if let Some(program) = &mut half.program {
                program.handle_audio(track, tapped.at, &samples, now);
            }
        });
    }

    /// Handles the result of storing a recording: stored, or timed out.
    pub fn handle_stored(
        &mut self,
        awaited: &PendingRecording,
        stored: Result<u32, String>,
        now: Instant,
    ) {
        let &PendingRecording { id, call, ref app, .. } = awaited;
        let number = id.number();
        let length_ms = stored.as_ref().ok().copied();
        let seconds = length_ms.unwrap_or_default().div_ceil(1_000);
        let (kind, status, input) = match stored {
            Ok(_) => (RECORDING_STORED, "completed", Input::RecordingStored { number, seconds }),
            Err(why) => {
                let fault = Reason::Recording.because(&why);
                self.shared.commands.push_back(Command::Fault {
                    call,
                    app: app.app_id.clone(),
                    fault,
                });
                (RECORDING_FAILED, "absent", Input::RecordingFailed { number, why })
            }
        };
        self.change(awaited.program, now, |half, _| half.feed(input, now));
        let params: [(&str, &str); 6] = [
            ("AccountSid", &account(&app.tenant)),
            ("CallSid", &format!("CA{call}")),
            ("RecordingSid", &id.to_string()),
            (
                "RecordingUrl",
                &format!("{}{}", self.shared.config.api_url, recording_path(&app.tenant, id)),
            ),
            ("RecordingStatus", status),
            ("RecordingDuration", &seconds.to_string()),
        ];
        let name = format!("{id}-{status}");
        self.shared.notify(app, &awaited.callback, name.clone(), &params);
        let mut data = describe_recording(id, &app.tenant, call, status, length_ms);
        if let Some(fields) = data.as_object_mut() {
            fields.insert("app".into(), app.app_id.as_str().into());
            let started_at = awaited.started_unix_ms.map(|ms| format!("{:.3}", timestamp(ms)));
            fields.insert("started_at".into(), started_at.into());
            fields.insert("track".into(), awaited.track.into());
        }
        self.shared.commands.push_back(Command::Event { kind, id: name, data });
    }
}
