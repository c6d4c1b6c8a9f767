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
        xml = render(&menu(), &url, &[(name.into(), (*result).into())], unix_s).unwrap();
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
