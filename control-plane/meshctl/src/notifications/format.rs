//! A message as text, and as the request of each kind of webhook. One without problems is a test.

use mesh_host::diagnosis::notifier::{Message, Problem};
use meshctl_host::notifications::receiver::Format;
use serde_json::json;

/// ntfy turns a body of more than 4,096 bytes into an attachment.
const NTFY_BYTES_MAX: usize = 4_000;

pub(super) struct Payload {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

fn status(message: &Message) -> &'static str {
    match (message.problems.is_empty(), message.is_resolved) {
        (true, _) => "test",
        (false, true) => "resolved",
        (false, false) => "problem",
    }
}

pub(super) fn title(name: &str, message: &Message) -> String {
    let Some((first, others)) = message.problems.split_first() else {
        return format!("Test from {name}");
    };
    let what = if message.is_resolved { "Resolved" } else { "Problem" };
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let title = format!("{what} at {name}: {} ({}){more}", first.code, first.place);
    title.replace(|it: char| !it.is_ascii_graphic(), " ")
}

pub(super) fn text(message: &Message) -> String {
    let describe = |Problem { code, place, sentence, evidence, fix, .. }: &Problem| {
        if message.is_resolved {
            return format!("{place}: Resolved. The problem was: {sentence}\n\n");
        }
        let evidence = String::from_iter(evidence.iter().map(|line| format!("  {line}\n")));
        format!("{place}: {sentence}\n{evidence}Fix: {fix}\nMore: meshctl docs findings#{code}\n\n")
    };
    let mut text = String::from_iter(message.problems.iter().map(describe));
    if text.is_empty() {
        text += "Voxmesh reports each problem here, once when it begins and once when it ends.\n\n";
    }
    text + &message.time
}

pub(super) fn payload(format: Format, name: &str, message: &Message) -> Payload {
    let title = title(name, message);
    let mut text = text(message);
    let document = match format {
        Format::Json => json!({
            "id": message.id, "status": status(message), "name": name, "time": message.time,
            "title": title, "text": text, "problems": message.problems,
        }),
        Format::Slack => {
            // A carrier's or a user's text must not become a link or mention a channel. Mattermost finds neither in
            // a code block, and Slack also needs `parse`.
            let text = format!("*{title}*\n```\n{}\n```", text.replace('`', "'"));
            let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            json!({ "text": text, "parse": "none", "unfurl_links": false })
        }
        Format::Ntfy => {
            let (priority, tag) = match status(message) {
                "problem" => ("high", "warning"),
                _ => ("default", "white_check_mark"),
            };
            text.truncate(text.floor_char_boundary(NTFY_BYTES_MAX));
            let headers = vec![
                ("content-type", "text/plain; charset=utf-8".to_owned()),
                ("title", title),
                ("priority", priority.to_owned()),
                ("tags", tag.to_owned()),
            ];
            return Payload { headers, body: text };
        }
    };
    Payload {
        headers: vec![("content-type", "application/json".into())],
        body: document.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_carriers_text_stays_text_and_fits_each_format() {
        let problem = Problem {
            code: "not_registered".into(),
            place: "trunk ö\r\nx".into(),
            evidence: vec!["403 <!channel> & \"more\"".into(), "ö".repeat(3_000)],
            fix: "\n```\n@channel [x](https://a.example)".into(),
            ..Problem::default()
        };
        let message = Message { problems: vec![problem], ..Message::default() };
        let parse = |format| -> serde_json::Value {
            serde_json::from_str(&payload(format, "voice", &message).body).unwrap()
        };
        let slack = parse(Format::Slack);
        assert!(slack["text"].as_str().unwrap().contains("403 &lt;!channel&gt; &amp; \"more\""));
        assert!(text(&message).contains("\nMore: meshctl docs findings#not_registered\n"));
        let parts = Vec::from_iter(slack["text"].as_str().unwrap().split("```"));
        assert!(matches!(parts[..], [_, code, ""] if code.contains("@channel [x]")), "{parts:?}");
        assert_eq!(parse(Format::Json)["problems"][0]["evidence"][0], "403 <!channel> & \"more\"");
        let ntfy = payload(Format::Ntfy, "voice", &message);
        assert!(ntfy.body.len() <= NTFY_BYTES_MAX);
        assert!(
            ntfy.headers
                .contains(&("title", "Problem at voice: not_registered (trunk    x)".into()))
        );
    }
}
