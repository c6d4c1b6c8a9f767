//! A call with an app that the test plays. `<Say>7</Say>` sounds as 1 s of samples from 7000 up.

mod bots;
mod challenge;
mod details;
mod losses;
mod menus;
mod messages;
mod queue;
mod replies;
mod streams;
mod verbs;

use bytes::Bytes;
use proto::id::CallId;

use super::*;
use crate::job::{Prompt, Request};

struct Call {
    program: Program,
    now: Instant,
    effects: Vec<Effect>,
    /// The engine of Say answers.
    speaks: bool,
}

fn context() -> Context {
    Context {
        call: CallId([0xab; 16]),
        account: "AC1".into(),
        from: "+49301".into(),
        to: "+49302".into(),
        outbound: false,
        details: Default::default(),
        answered: false,
        fallback_url: "http://app/fallback".into(),
        status_url: "http://app/status".into(),
        sensitive: false,
        unix_ms: 1_000_000,
        centre: None,
        staffing: <_>::default(),
    }
}

fn param<'a>(request: &'a Request, name: &str) -> &'a str {
    request.params.iter().find(|(key, _)| key == name).map_or("(none)", |(_, value)| value)
}

impl Call {
    fn of(program: Program) -> Self {
        let mut call = Self { program, now: Instant::ZERO, effects: Vec::new(), speaks: true };
        call.drain();
        call
    }

    fn ring(context: Context) -> Self {
        let source = Source::Url { url: "http://app/".into(), method: Method::Post };
        Self::of(Program::start(context, source, Instant::ZERO))
    }

    fn with(verbs: &str) -> Self {
        let mut call = Self::ring(context());
        call.reply(verbs);
        call
    }

    fn states(&self) -> Vec<Bytes> {
        let state = |effect: &Effect| {
            if let Effect::Save { state, .. } = effect { Some(state.clone()) } else { None }
        };
        self.effects.iter().filter_map(state).collect()
    }

    /// Returns the same call on another node.
    fn moved(&self) -> Self {
        let context = Context { unix_ms: self.program.unix_ms(), ..self.program.context.clone() };
        Self::of(Program::resume(context, self.states().last().unwrap(), Instant::ZERO))
    }

    fn drain(&mut self) {
        while let Some(effect) = self.program.poll_effect() {
            if let (Effect::Job(job, Job::Load(Prompt::Say(phrase))), true) = (&effect, self.speaks)
            {
                let first = 1000 * phrase.text.parse::<i16>().unwrap_or(20);
                let sound = (0..8000).map(|n| first + n / 160).collect();
                self.program.handle(Input::Report(*job, Report::Sound(sound)), self.now);
            }
            self.effects.push(effect);
        }
    }

    fn send_input(&mut self, input: Input) {
        self.program.handle(input, self.now);
        self.drain();
    }

    fn press(&mut self, keys: &str) {
        keys.chars().for_each(|key| self.send_input(Input::Digit(key)));
    }

    /// The caller sends this level for so many frames. Returns the first sample of each frame heard.
    fn speak(&mut self, level: i16, frames: u32) -> Vec<i16> {
        let tick = |_| {
            self.now += TICK;
            self.program.handle_audio(
                Track::Inbound,
                self.now.as_millis() as u32 * 8,
                &[level; FRAME],
                self.now,
            );
            let frame = self.program.tick(self.now);
            self.drain();
            frame.map(|frame| frame[0])
        };
        (0..frames).filter_map(tick).collect()
    }

    fn listen(&mut self, frames: u32) -> Vec<i16> {
        self.speak(0, frames)
    }

    /// The newest comes first.
    fn jobs(&self) -> impl Iterator<Item = (JobId, &Job)> {
        self.effects.iter().rev().filter_map(|effect| {
            if let Effect::Job(id, job) = effect { Some((*id, job)) } else { None }
        })
    }

    /// Reports to the latest job of a kind.
    fn report(&mut self, kind: fn(&Job) -> bool, report: Report) {
        let job = self.jobs().find(|(_, job)| kind(job)).unwrap().0;
        self.send_input(Input::Report(job, report));
    }

    fn reply(&mut self, verbs: &str) {
        let url = "http://app/".parse().unwrap();
        let xml = format!("<Response>{verbs}</Response>");
        self.report(|job| matches!(job, Job::Fetch(_)), Report::Document { url, xml });
    }

    /// Returns the latest request to this path.
    fn request(&self, path: &str) -> Option<&Request> {
        self.jobs().find_map(|(_, job)| match job {
            Job::Fetch(request)
            | Job::Notify(request)
            | Job::Deliver(request, _)
            | Job::TranscribeMessage(request, _)
                if request.url.path() == path =>
            {
                Some(request)
            }
            _ => None,
        })
    }

    /// Returns the values of these parameters in the latest request to this path.
    fn sent_params(&self, path: &str, names: &str) -> String {
        let request = self.request(path).unwrap_or_else(|| panic!("{path} was not asked"));
        names.split(' ').map(|name| param(request, name)).collect::<Vec<_>>().join(" ")
    }

    fn did(&self, effect: Effect) -> bool {
        self.effects.contains(&effect)
    }

    fn dials(&self) -> Vec<&Dial> {
        self.effects
            .iter()
            .filter_map(|effect| if let Effect::Dial(dial) = effect { Some(dial) } else { None })
            .collect()
    }
}
