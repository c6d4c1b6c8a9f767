//! Menus with a queue, through the interpreter.

use std::sync::Arc;

use prost::Message as _;
use proto::control::{Centre, Menu, MenuKey, MenuPrompt, MenuStep, Queue};

use super::*;
use crate::centre::{Order, Refusal, Ticket, ToRouter};

const ANSWER: &str = r#"{"priority_s": 60, "language": "de-CH", "last_agent": "u1", "require": ["gdpr"],
    "data": {"name": "<&>"}}"#;

fn step(name: &str, say: &str) -> MenuStep {
    let prompts = vec![MenuPrompt { language: "en".into(), say: say.into(), ..<_>::default() }];
    MenuStep { name: name.into(), prompts, ..<_>::default() }
}

fn call_menu() -> Call {
    let steps = vec![
        MenuStep {
            queue: "support".into(),
            wait: "waiting".into(),
            next: "sorry".into(),
            ..step("start", "1")
        },
        MenuStep {
            keys: vec![MenuKey { digits: "1".into(), step: "bye".into() }],
            ..step("waiting", "{position}")
        },
        step("sorry", "8"),
        step("bye", "9"),
    ];
    let lookup = "http://app/caller".into();
    let menu = Menu { languages: vec!["en".into()], lookup, steps, ..<_>::default() };
    let queues = [("support".into(), Queue::default())].into();
    let centre = Centre { skills: vec!["gdpr".into()], queues, ..<_>::default() };
    let context = Context { centre: Some(Arc::new(centre)), ..context() };
    Call::of(Program::start(context, Source::Menu(menu.encode_to_vec().into()), Instant::ZERO))
}

fn latest_ticket(call: &Call) -> Ticket {
    let tickets = call.effects.iter().rev().find_map(|effect| match effect {
        Effect::Ticket(ToRouter::Put { ticket }) => Some(ticket.ticket.clone()),
        _ => None,
    });
    tickets.unwrap()
}

fn send_order(call: &mut Call, order: Order) {
    call.send_input(Input::Order { ticket: latest_ticket(call).id, order });
}

impl Call {
    fn answer_lookup(&mut self, json: &str) {
        let report =
            Report::Document { url: "http://app/caller".parse().unwrap(), xml: json.into() };
        self.report(|job| matches!(job, Job::Fetch(_)), report);
    }
}

#[test]
fn the_lookup_runs_during_the_greeting_and_is_asked_once() {
    let mut call = call_menu();
    assert_eq!(call.sent_params("/caller", "From To"), "+49301 +49302");
    assert_eq!(call.listen(1), [1_000]);
    let key = &call.request("/caller").unwrap().key;
    assert_eq!(&call.moved().request("/caller").unwrap().key, key);
    call.answer_lookup(ANSWER);
    let moved = call.moved();
    assert!(moved.request("/caller").is_none() && moved.program.state.lookup.contains("u1"));
}

#[test]
fn a_failed_lookup_is_reported_and_the_greeting_goes_on() {
    for answer in [Some("<html>"), Some(r#"{"require": ["gpdr"]}"#), None] {
        let mut call = call_menu();
        match answer {
            Some(json) => call.answer_lookup(json),
            None => call.report(
                |job| matches!(job, Job::Fetch(_)),
                Report::Failed(Reason::Timeout.because("slow")),
            ),
        }
        let is_reported = |effect: &Effect| matches!(effect, Effect::Fault(fault) if fault.detail.starts_with("lookup: "));
        assert!(call.effects.iter().any(is_reported) && !call.program.has_failed());
        assert_eq!(call.listen(1), [1_000]);
    }
}

#[test]
fn the_ticket_has_the_lookup_only_if_that_arrives_before_the_greeting_ends() {
    let mut call = call_menu();
    call.listen(40);
    call.answer_lookup(ANSWER);
    let mut call = call.moved();
    call.listen(60);
    let ticket = latest_ticket(&call);
    assert_eq!(
        (&*ticket.queue, ticket.priority_s, ticket.language.as_deref()),
        ("support", 60, Some("de"))
    );
    assert_eq!((ticket.last_agent.as_deref(), &*ticket.require[0]), (Some("u1"), "gdpr"));
    assert_eq!(ticket.data["name"], "<&>");

    let mut call = call_menu();
    call.listen(60);
    call.answer_lookup(ANSWER);
    let ticket = latest_ticket(&call);
    assert_eq!((ticket.priority_s, ticket.language.as_deref()), (0, None));
}

#[test]
fn a_waiting_caller_hears_the_position_and_leaves_by_a_key_on_any_node() {
    let mut call = call_menu();
    call.listen(60);
    let position = |position| Order::Position { position, estimate_s: None, waiting: 9 };
    send_order(&mut call, position(4));
    assert!(call.listen(100).contains(&4_000));
    let mut call = call.moved();
    send_order(&mut call, position(3));
    assert!(call.listen(100).contains(&3_000));
    send_order(&mut call, position(2));
    assert!(call.listen(1_700).contains(&2_000));
    call.press("1");
    assert!(call.listen(60).contains(&9_000) && call.did(Effect::Hangup));
    assert!(call.did(Effect::Ticket(ToRouter::Remove { ticket: latest_ticket(&call).id })));
}

#[test]
fn a_caller_whom_the_queue_refuses_goes_to_the_next_step() {
    for reason in [Refusal::Closed, Refusal::Full, Refusal::Timeout] {
        let mut call = call_menu();
        call.listen(60);
        send_order(&mut call, Order::Refuse { reason });
        assert!(call.listen(10).contains(&8_000), "{reason:?}");
    }
}

#[test]
fn a_redirect_that_fails_leads_to_the_next_step_on_any_node() {
    let redirect = "http://app/survey".into();
    let start = MenuStep { name: "start".into(), redirect, next: "sorry".into(), ..<_>::default() };
    let menu = Menu {
        languages: vec!["en".into()],
        steps: vec![start, step("sorry", "8")],
        ..<_>::default()
    };
    let source = Source::Menu(menu.encode_to_vec().into());
    let mut call = Call::of(Program::start(context(), source, Instant::ZERO));
    call.listen(5);
    let mut moved = call.moved();
    assert!(moved.request("/survey").is_some());
    moved.report(
        |job| matches!(job, Job::Fetch(_)),
        Report::Failed(Reason::Timeout.because("slow")),
    );
    assert!(moved.listen(20).contains(&8_000));
    call.reply("<Say>3</Say>");
    let heard = call.listen(200);
    assert!(heard.contains(&3_000) && !heard.contains(&8_000), "{heard:?}");
}

#[test]
fn the_app_of_a_redirect_returns_to_the_menu_when_it_leaves_or_fails_later() {
    let redirect = "http://app/bot".into();
    let start = MenuStep { name: "start".into(), redirect, next: "agent".into(), ..<_>::default() };
    let steps = vec![start, step("agent", "8")];
    let menu = Menu { languages: vec!["en".into()], steps, ..<_>::default() };
    for last in ["<Leave/>", "<Unknown/>"] {
        let source = Source::Menu(menu.encode_to_vec().into());
        let mut call = Call::of(Program::start(context(), source, Instant::ZERO));
        call.reply("<Say>3</Say><Redirect>/turn</Redirect>");
        call.listen(60);
        let mut moved = call.moved();
        moved.reply(last);
        assert!(moved.listen(20).contains(&8_000), "{last}");
    }
}

#[test]
fn without_speech_a_menu_reaches_its_queue_but_records_nothing_unless_it_has_a_fallback() {
    let start = MenuStep { queue: "support".into(), record: true, ..step("start", "1") };
    let menu = Menu { languages: vec!["en".into()], steps: vec![start], ..<_>::default() };
    let queues = [("support".into(), Queue::default())].into();
    let centre = Some(Arc::new(Centre { queues, ..<_>::default() }));
    let call_without_speech = |fallback_url: &str| {
        let context =
            Context { centre: centre.clone(), fallback_url: fallback_url.into(), ..context() };
        let source = Source::Menu(menu.encode_to_vec().into());
        let program = Program::start(context, source, Instant::ZERO);
        let mut call = Call { program, now: Instant::ZERO, effects: Vec::new(), speaks: false };
        call.drain();
        call.report(
            |job| matches!(job, Job::Load(_)),
            Report::Failed(Reason::Speech.because("none")),
        );
        call.listen(10);
        assert!(call.did(Effect::Fault(Reason::Speech.because("none"))));
        call
    };
    let call = call_without_speech("");
    assert_eq!(latest_ticket(&call).queue, "support");
    assert!(call.program.state.recordings.is_empty() && !call.program.has_failed());
    assert!(call_without_speech("http://app/fallback").request("/fallback").is_some());
}

#[test]
fn the_text_beside_a_file_is_spoken_only_if_the_file_fails() {
    let call_with = |play: &str, say: &str, loaded: Report| {
        let mut start = MenuStep { next: "bye".into(), ..step("start", say) };
        start.prompts[0].play = play.into();
        let steps = vec![start, step("bye", "9")];
        let menu = Menu { languages: vec!["en".into()], steps, ..<_>::default() };
        let source = Source::Menu(menu.encode_to_vec().into());
        let mut call = Call::of(Program::start(context(), source, Instant::ZERO));
        call.report(|job| matches!(job, Job::Load(_)), loaded);
        call
    };
    let fault = Reason::Unreachable.because("down");
    for play in ["http://app/a.wav", "file:a.wav"] {
        let heard = call_with(play, "4", Report::Sound(vec![7; 800].into())).listen(120);
        assert!(heard.contains(&7) && !heard.contains(&4_000));
        let mut call = call_with(play, "4", Report::Failed(fault.clone()));
        let heard = call.listen(120);
        assert!(heard.contains(&4_000) && heard.contains(&9_000), "{heard:?}");
        assert!(call.did(Effect::Fault(fault.clone())) && call.request("/fallback").is_none());
        let mut without_text = call_with(play, "", Report::Failed(fault.clone()));
        without_text.listen(5);
        assert!(without_text.request("/fallback").is_some());
    }
}

#[test]
fn the_last_check_of_hours_decides_the_outcome_also_at_another_node() {
    let hours = |name: &str, hours: &str, closed: &str| MenuStep {
        name: name.into(),
        hours: hours.into(),
        closed: closed.into(),
        next: "bye".into(),
        ..<_>::default()
    };
    // The call is on a Thursday.
    for (second_hours, outcome) in [("sun 0-24", Some("closed")), ("thu 0-24", None)] {
        let steps = vec![
            hours("start", "sat 0-24", "second"),
            hours("second", second_hours, "bye"),
            step("bye", "9"),
        ];
        let languages = vec!["en".into()];
        let menu = Menu { languages, time_zone: "UTC".into(), steps, ..<_>::default() };
        let source = Source::Menu(menu.encode_to_vec().into());
        let mut call = Call::of(Program::start(context(), source, Instant::ZERO)).moved();
        call.listen(60);
        assert!(call.did(Effect::Hangup));
        assert_eq!(call.program.outcome(), outcome);
    }
}
