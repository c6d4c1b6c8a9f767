use proto::control::{MenuKey, MenuPrompt};

use super::*;
use crate::document::Document;

const HOUR: u64 = 3_600;
/// Thursday, 24 December 2026, noon in Berlin.
const OPEN: u64 = 1_798_110_000;

/// Its prompt is its name and the language.
fn step(name: &str, keys: &[(&str, &str)], next: &str) -> MenuStep {
    let prompt = |tag: &str| MenuPrompt {
        language: tag.into(),
        say: format!("{name}-{tag} <&>"),
        ..<_>::default()
    };
    let keys =
        keys.iter().map(|&(digits, step)| MenuKey { digits: digits.into(), step: step.into() });
    let prompts = ["de", "en"].map(prompt).into();
    MenuStep {
        name: name.into(),
        prompts,
        keys: keys.collect(),
        next: next.into(),
        ..<_>::default()
    }
}

fn menu() -> Vec<u8> {
    let steps = vec![
        MenuStep { all_languages: true, tries: 1, ..step("start", &[("2", "german")], "main") },
        MenuStep { language: "de".into(), prompts: Vec::new(), ..step("german", &[], "main") },
        MenuStep {
            hours: "mon-fri 8-18".into(),
            holidays: vec!["12-25".into(), "2026-12-23".into()],
            closed: "message".into(),
            ..step("main", &[("1", "sales"), ("#04", "message")], "")
        },
        MenuStep {
            dial: vec!["+4930901820".into(), "sip:+4930901821@pbx".into()],
            ..step("sales", &[], "message")
        },
        MenuStep { voicemail: "https://crm.example/?a='&b".into(), ..step("message", &[], "bye") },
        step("bye", &[], ""),
    ];
    let languages = vec!["en".into(), "de".into()];
    Menu { lookup: String::new(), languages, time_zone: "Europe/Berlin".into(), steps }
        .encode_to_vec()
}

/// Returns the document after these results. The interpreter must take each one on the way.
fn walk(unix_s: u64, results: &[&str]) -> String {
    let mut xml = "menu:/<".to_owned();
    for result in [""].iter().chain(results) {
        let next = xml[xml.find("menu:").unwrap()..].split(['\'', '<']).next().unwrap();
        let url = Url::parse(&next.replace("&amp;", "&")).unwrap();
        let name = if result.contains(char::is_alphabetic) { "DialCallStatus" } else { "Digits" };
        let environment = Environment {
            unix_ms: unix_s * 1_000,
            centre: None,
            lookup: &Lookup::default(),
            may_record: true,
        };
        xml = render(&menu(), &url, &[(name.into(), (*result).into())], environment).unwrap().xml;
        assert!(Document::parse(&xml, Some(&url)).is_ok(), "{xml}");
    }
    xml
}

#[test]
fn keys_and_results_lead_through_the_menu_in_the_chosen_language() {
    for (results, expected) in [
        (&[][..], "start-en &lt;&amp;&gt;</Say><Say language='de'>start-de"),
        (&[""], "main-en"),
        (&["2"], "main-de"),
        (&["2"], "numDigits='1'"),
        (&["2", "9", ""], "main-de"),
        (&["2", "9", "", "9"], HANGUP),
        (&["2", "#"], "'true'></Gather>"),
        (&["2", "#", "04"], "message-de"),
        (&["2", "#", "05", "1"], "<Number>+4930901820</Number><Sip>"),
        (&["2", "1", "completed"], HANGUP),
        (&["2", "1", "no-answer"], "sendTo='https://crm.example/"),
        (&["2", "1", "busy", "#"], "bye-de"),
        (&["2", "1", "busy", "#", ""], HANGUP),
    ] {
        let xml = walk(OPEN, results);
        assert!(xml.contains(expected), "{results:?}: {xml}");
    }
}

#[test]
fn after_hours_and_on_holidays_the_caller_gets_the_voicemail() {
    assert!(walk(OPEN + 6 * HOUR - 1, &["2"]).contains("main-de"));
    for closed in [OPEN + 6 * HOUR, OPEN + 24 * HOUR, OPEN - 24 * HOUR] {
        assert!(walk(closed, &["2"]).contains("message-de"), "{closed}");
    }
}

/// Renders one request to a menu whose step `main` has a calendar and a queue.
fn request(
    url: &str,
    params: &[(&str, &str)],
    unix_s: u64,
    lookup: &str,
) -> Result<String, String> {
    let mut waiting = step("waiting", &[("1", "message"), ("22", "bye")], "");
    waiting.prompts[1].say = "You are {position}. About {minutes} minutes! Thanks.".into();
    let steps = vec![
        MenuStep {
            prompts: Vec::new(),
            calendar: "berlin".into(),
            closed: "bye".into(),
            ..step("start", &[], "main")
        },
        MenuStep {
            queue: "support".into(),
            wait: "waiting".into(),
            closed: "bye".into(),
            ..step("main", &[], "message")
        },
        MenuStep { prompts: Vec::new(), queue: "sales".into(), ..step("sales", &[], "message") },
        MenuStep { calendar: "mars".into(), ..step("wrong", &[], "") },
        waiting,
        step("message", &[], ""),
        step("bye", &[], ""),
    ];
    let menu = Menu { languages: vec!["en".into(), "de".into()], steps, ..<_>::default() };
    let berlin = proto::control::Calendar {
        time_zone: "Europe/Berlin".into(),
        hours: "mon-fri 8-18".into(),
        ..<_>::default()
    };
    let centre = Centre { calendars: [("berlin".into(), berlin)].into(), ..<_>::default() };
    let lookup = Lookup::parse(lookup, None).map_err(|fault| fault.detail)?;
    let environment = Environment {
        unix_ms: unix_s * 1_000,
        centre: Some(&centre),
        lookup: &lookup,
        may_record: true,
    };
    let params: Vec<_> = params.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let url = Url::parse(url).map_err(|error| error.to_string())?;
    render(&menu.encode_to_vec(), &url, &params, environment).map(|rendered| rendered.xml)
}

#[test]
fn a_calendar_of_the_centre_opens_and_closes_a_step() {
    assert!(request("menu:/", &[], OPEN, "{}").unwrap().contains("main-en"));
    assert!(request("menu:/", &[], OPEN + 6 * HOUR, "{}").unwrap().contains("bye-en"));
    let missing = request("menu:/wrong?at=start", &[], OPEN, "{}").unwrap_err();
    assert_eq!(missing, "step wrong: the tenant's centre has no calendar mars");
}

#[test]
fn results_and_keys_lead_into_and_out_of_a_queue() {
    const WAIT: &str = "menu:/waiting?at=wait";
    for (url, params, expected) in [
        ("menu:/", &[][..], "</Say><Redirect>menu:/main?at=queue"),
        (
            "menu:/main?at=queue",
            &[],
            "waitUrl='menu:/waiting?at=wait&amp;tried=0&amp;typed='>support<",
        ),
        (
            "menu:/sales?at=start",
            &[],
            "<Response><Enqueue action='menu:/sales?tried=0&amp;typed='>sales<",
        ),
        ("menu:/main", &[("QueueResult", "bridged")], HANGUP),
        ("menu:/main", &[("QueueResult", "closed")], "bye-en"),
        ("menu:/sales", &[("QueueResult", "closed")], "message-en"),
        ("menu:/main", &[("QueueResult", "queue-full")], "message-en"),
        ("menu:/main?language=de", &[("QueueResult", "timeout")], "message-de"),
        (
            WAIT,
            &[("QueuePosition", "3"), ("EstimatedWait", "61")],
            ">You are 3. About 2 minutes! Thanks.<",
        ),
        (WAIT, &[("QueuePosition", "3"), ("EstimatedWait", "0")], "About 1 minutes"),
        (WAIT, &[("QueuePosition", "3"), ("EstimatedWait", "")], ">You are 3. Thanks.<"),
        (WAIT, &[], "timeout='30' finishOnKey=''><Say language='en'>Thanks.<"),
        (WAIT, &[("Digits", "9")], "Thanks"),
        (WAIT, &[("Digits", "1")], "<Leave action='menu:/message?at=start"),
        (WAIT, &[("Digits", "2")], "typed=2' numDigits='1' timeout='5' finishOnKey=''></Gather>"),
        ("menu:/waiting?at=wait&typed=2", &[("Digits", "2")], "<Leave action='menu:/bye?at=start"),
        ("menu:/message?at=wait", &[], "</Say><Pause length='30'/></Response>"),
    ] {
        let xml = request(url, params, OPEN, "{}").unwrap();
        assert!(xml.contains(expected), "{url} {params:?}: {xml}");
    }
}

#[test]
fn the_ticket_has_the_chosen_language_or_else_that_of_the_lookup() {
    for (query, lookup, task) in [
        ("", "{}", r#"{"language":"en"}"#),
        (
            "",
            r#"{"data": "</Task>&", "language": "FR-ch"}"#,
            r#"{"data":"&lt;/Task&gt;&amp;","language":"fr"}"#,
        ),
        (
            "&language=de",
            r#"{"language": "fr", "priority_s": 5}"#,
            r#"{"language":"de","priority_s":5}"#,
        ),
    ] {
        let xml = request(&format!("menu:/main?at=queue{query}"), &[], OPEN, lookup).unwrap();
        assert!(xml.contains(&format!("<Task>{task}</Task>")), "{xml}");
    }
}

#[test]
fn a_menu_with_one_language_asks_for_no_language_skill() {
    let steps = vec![MenuStep { name: "start".into(), queue: "support".into(), ..<_>::default() }];
    let menu = Menu { languages: vec!["en".into()], steps, ..<_>::default() }.encode_to_vec();
    let environment =
        Environment { unix_ms: 0, centre: None, lookup: &Lookup::default(), may_record: true };
    let xml = render(&menu, &Url::parse("menu:/").unwrap(), &[], environment).unwrap().xml;
    assert!(xml.contains("<Task>{}</Task>"), "{xml}");
}

#[test]
fn a_lookup_past_a_limit_is_refused_with_its_field() {
    let centre = Centre { skills: vec!["gdpr".into()], ..<_>::default() };
    for (json, words) in [
        ("[]", "a JSON object"),
        (r#"{"requires": ["gdpr"]}"#, "unknown key"),
        (r#"{"priority_s": 86401}"#, "priority_s must be"),
        (r#"{"language": "de de"}"#, "language must be"),
        (r#"{"last_agent": "a@b"}"#, "last_agent must be"),
        (r#"{"require": ["gdpr", "vip"]}"#, "require has vip"),
        (&format!(r#"{{"require": {:?}}}"#, ["gdpr"; 17]), "require must be"),
        (&format!(r#"{{"data": "{}"}}"#, "x".repeat(2_047)), "data must be"),
    ] {
        let fault = Lookup::parse(json, Some(&centre)).expect_err(words);
        assert!(fault.detail.contains(words), "{fault}");
    }
}

proptest::proptest! {
    #[test]
    fn a_lookup_is_refused_or_saved_unchanged(
        json in r#"\{"(data|language|require|priority_s)": ?(\[?"\PC{0,9}"\]?|-?[0-9]{1,11}|\PC{0,9})\}"#,
    ) {
        if let Ok(lookup) = Lookup::parse(&json, None) {
            assert_eq!(Lookup::parse(&lookup.to_json(), None), Ok(lookup));
        }
    }
}
