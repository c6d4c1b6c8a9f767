//! What an app may send: the same bytes as a sound file, a bot's message and a document, which is
//! run and resumed.
#![no_main]

use app_core::program::{
    Context, Effect, Input, Job, Program, Report, STATE_BYTES_MAX, Source, TICK,
};
use proto::time::Instant;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = app_core::sound::decode(bytes);
    let _ = app_core::stream::FromBot::parse(bytes);
    let context = Context {
        call: proto::id::CallId([1; 16]),
        account: String::new(),
        from: String::new(),
        to: String::new(),
        outbound: false,
        details: Default::default(),
        answered: false,
        fallback_url: "http://app/".into(),
        status_url: String::new(),
        sensitive: bytes.len() % 2 == 0,
        unix_ms: 0,
        centre: Some(std::sync::Arc::new(proto::control::Centre {
            queues: [("a".to_owned(), Default::default())].into_iter().collect(),
            ..Default::default()
        })),
    };
    let xml = String::from_utf8_lossy(bytes).into_owned();
    let _ = app_core::menu::lookup::Lookup::parse(&xml, None);
    let mut now = Instant::ZERO;
    let mut program = Program::start(context.clone(), Source::Xml(xml.clone()), now);
    for key in "12#3*#45#6".chars() {
        while let Some(effect) = program.poll_effect() {
            let (job, report) = match effect {
                Effect::Job(job, Job::Fetch(request)) => {
                    (job, Report::Document { url: request.url, xml: xml.clone() })
                }
                Effect::Job(job, Job::Load(_)) => (job, Report::Sound(vec![1; 100].into())),
                Effect::Job(job, Job::Open(_)) => (job, Report::Closed),
                Effect::Save { state, .. } => {
                    assert!(state.len() <= STATE_BYTES_MAX);
                    Program::resume(context.clone(), &state, now).tick(now);
                    continue;
                }
                _ => continue,
            };
            program.handle(Input::Report(job, report), now);
        }
        now += TICK;
        program.tick(now);
        program.handle(Input::Digit(key), now);
    }
    program.handle(Input::Ended, now);
});
