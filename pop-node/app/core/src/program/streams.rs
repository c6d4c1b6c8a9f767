//! The call's media streams: those of Connect and Start, and those of the calls API.

use prost::Message as _;
use proto::time::Instant;

use super::session::Session;
use super::{Effect, Program, Stage};
use crate::call_params::timestamp;
use crate::document::{Stream, Verb};
use crate::job::{Fault, Job, JobId, Reason, Report};
use crate::sound::{Frame, SILENCE, Track};
use crate::stream::FromBot;

const FORKS_MAX: usize = 4;

impl Program {
    pub(super) fn begin_connect(&mut self, stream: Stream) -> Result<(), Fault> {
        self.stage = Stage::Streaming(self.open_stream(self.name_stream(stream), true)?);
        Ok(())
    }

    pub(super) fn start_fork(&mut self, stream: Stream) -> Result<(), Fault> {
        self.add_fork(self.name_stream(stream))?;
        self.advance();
        Ok(())
    }

    fn add_fork(&mut self, stream: Stream) -> Result<(), Fault> {
        if self.state.forks.len() >= FORKS_MAX {
            return Err(Reason::Stream.because("a call may have 4 started streams: stop one first"));
        }
        if stream.is_interpreter && self.state.forks.iter().any(|fork| fork.is_interpreter) {
            return Err(Reason::Stream.because("the call has an interpreter: stop that first"));
        }
        self.state.check_size(stream.encoded_len())?;
        self.open_fork(stream.clone())?;
        self.state.forks.push(stream);
        Ok(())
    }

    pub(super) fn open_fork(&mut self, stream: Stream) -> Result<JobId, Fault> {
        let two_way = stream.is_interpreter;
        self.open_stream(stream, two_way)
    }

    pub(super) fn stop_forks(&mut self, name: &str) {
        self.close_forks(|stream| name.is_empty() || stream.name == name || stream.sid == name);
        self.advance();
    }

    /// Returns the last one that it has closed.
    fn close_forks(&mut self, is_chosen: impl Fn(&Stream) -> bool) -> Option<Stream> {
        let chosen = Vec::from_iter(self.state.forks.iter().filter(|it| is_chosen(it)).cloned());
        while let Some((&job, _)) = self.sessions.iter().find(|(_, it)| chosen.contains(&it.stream))
        {
            self.close_stream(job, None);
        }
        chosen.into_iter().next_back()
    }

    /// Starts a stream for the calls API in place of any with the same name, so that a request may be repeated.
    pub(crate) fn start_api_stream(
        &mut self,
        stream: Stream,
        now: Instant,
    ) -> Result<Stream, Fault> {
        self.now = now;
        self.close_forks(|fork| !fork.name.is_empty() && fork.name == stream.name);
        self.state.api_streams += 1;
        let id =
            u128::from_be_bytes(self.context.call.0) ^ (u128::from(self.state.api_streams) << 64);
        let stream = Stream { sid: format!("MZ{id:032x}"), ..stream };
        let added = self.add_fork(stream.clone());
        self.unsaved = true;
        self.settle();
        added.map(|()| stream)
    }

    pub(crate) fn stop_api_stream(&mut self, name: &str, now: Instant) -> Option<Stream> {
        self.now = now;
        let stopped = self.close_forks(|fork| fork.name == name || fork.sid == name);
        self.settle();
        stopped
    }

    /// Another node arrives at the same name.
    fn name_stream(&self, stream: Stream) -> Stream {
        let id = u128::from_be_bytes(self.context.call.0) ^ (u128::from(self.state.step) << 96);
        Stream { sid: format!("MZ{id:032x}"), ..stream }
    }

    /// Messages are queued at once, so that the bot also hears what is said while the socket opens.
    pub(super) fn open_stream(&mut self, stream: Stream, two_way: bool) -> Result<JobId, Fault> {
        let url = url::Url::parse(&stream.url).map_err(|error| Reason::Stream.because(error))?;
        let job = self.outbox.start(Job::Open(url));
        let session = Session::start(
            stream,
            two_way,
            &self.context.account,
            &self.call_sid(),
            self.unix_ms(),
        );
        self.sessions.insert(job, session);
        Ok(job)
    }

    pub(super) fn close_stream(&mut self, job: JobId, fault: Option<&Fault>) {
        let Some(mut session) = self.sessions.remove(&job) else { return };
        session.stop();
        self.outbox.effects.extend(session.jobs.drain(..).map(|work| Effect::Job(job, work)));
        self.state.forks.retain(|fork| fork.sid != session.stream.sid);
        self.unsaved = true;
        let event = if fault.is_some() { "stream-error" } else { "stream-stopped" };
        self.notify_stream(&session.stream, event, fault);
    }

    pub(super) fn take_stream_report(&mut self, job: JobId, report: Report) {
        let Some(session) = self.sessions.get_mut(&job) else { return };
        let two_way = session.two_way && !session.stream.is_interpreter;
        match report {
            Report::Opened => {
                let stream = session.stream.clone();
                self.notify_stream(&stream, "stream-started", None);
            }
            Report::Message(FromBot::Unreadable(why)) if !session.complained => {
                session.complained = true;
                self.note(Reason::Stream.because(why));
            }
            Report::Message(message) => session.receive(message),
            Report::Closed if two_way => session.closed = true,
            Report::Closed => self.close_stream(job, None),
            Report::Failed(fault) => {
                self.close_stream(job, Some(&fault));
                // The fallback is for a document that has no way on of its own.
                let is_last = self.state.position as usize + 1 >= self.document.verbs.len();
                if two_way
                    && is_last
                    && matches!(self.current(), Some(Verb::Connect { action: None, .. }))
                {
                    return self.fail(fault);
                }
                self.note(fault);
            }
            _ => {}
        }
    }

    pub(super) fn play_bot(&mut self) -> Frame {
        let Stage::Streaming(job) = self.stage else { return SILENCE };
        if let Some(session) = self.sessions.get_mut(&job).filter(|session| !session.is_over()) {
            return session.play();
        }
        self.finish_connect();
        SILENCE
    }

    pub(super) fn finish_connect(&mut self) {
        if let (&Stage::Streaming(job), Some(Verb::Connect { action, .. })) =
            (&self.stage, self.current().cloned())
        {
            self.close_stream(job, None);
            self.proceed(action, &[]);
        }
    }

    /// While secrets are typed or said, streams hear silence.
    pub(super) fn stream_frame(&mut self, track: Track, frame: &Frame) {
        let muted = self.state.private || self.recordings_paused;
        let has_interpreter = track == Track::Outbound && self.is_interpreted();
        for session in self.sessions.values_mut() {
            if !(has_interpreter && session.stream.is_interpreter) {
                session.send_frame(track, if muted { &SILENCE } else { frame });
            }
        }
    }

    /// Gives an interpreter the agent's voice from the mixer, because what the caller hears has its own too.
    pub(crate) fn stream_agent(&mut self, frame: &Frame) {
        let muted = self.state.private || self.recordings_paused;
        if self.is_interpreted() {
            for session in self.sessions.values_mut().filter(|it| it.stream.is_interpreter) {
                session.send_frame(Track::Outbound, if muted { &SILENCE } else { frame });
            }
        }
    }

    pub(super) fn play_interpreter(&mut self) {
        for session in self.sessions.values_mut().filter(|it| it.stream.is_interpreter) {
            session.playing = Some(Box::new(session.play()));
        }
    }

    /// Returns what the interpreter says at this tick.
    pub(crate) fn interpreted(&self) -> Frame {
        let playing = self.sessions.values().find_map(|session| session.playing.as_deref());
        playing.filter(|_| self.is_interpreted()).copied().unwrap_or(SILENCE)
    }

    pub(super) fn announce_agent(&mut self) {
        let agent = || self.talking_agent();
        let is_news = |it: &Session| it.stream.is_agent_only && it.agent.as_deref() != agent();
        if self.sessions.values().any(is_news) {
            let agent = agent().map(str::to_owned);
            let now = self.unix_ms();
            self.sessions.values_mut().for_each(|session| session.set_agent(agent.as_deref(), now));
        }
    }

    pub(super) fn flush_streams(&mut self) {
        for (job, session) in &mut self.sessions {
            self.outbox.effects.extend(session.jobs.drain(..).map(|work| Effect::Job(*job, work)));
        }
    }

    fn notify_stream(&mut self, stream: &Stream, event: &str, fault: Option<&Fault>) {
        let name = if stream.name.is_empty() { &stream.sid } else { &stream.name };
        let time = format!("{:.3}", timestamp(self.unix_ms()));
        let mut params = vec![
            ("Timestamp", time.as_str()),
            ("StreamEvent", event),
            ("StreamSid", stream.sid.as_str()),
            ("StreamName", name.as_str()),
        ];
        params.extend(fault.map(|fault| ("StreamError", fault.detail.as_str())));
        self.notify(stream.callback.as_ref(), &format!("{}-{event}", stream.sid), &params);
    }
}
