//! A reply's HTML. Raw HTML stays text, nothing is loaded from elsewhere, and a line break stays one.

use pulldown_cmark::html::push_html;
use pulldown_cmark::{Event, LinkType, Parser, Tag, TagEnd};

const SCHEMES: [&str; 3] = ["http", "https", "mailto"];

/// Returns a text as HTML that shows it unchanged.
pub(super) fn escape(text: &str) -> String {
    let mut html = String::new();
    push_html(&mut html, lines(text).into_iter());
    html
}

fn lines(text: &str) -> Vec<Event<'static>> {
    let mut events = Vec::new();
    for line in text.split_inclusive('\n') {
        events.push(Event::Text(line.trim_end_matches(['\r', '\n']).to_owned().into()));
        events.extend(line.ends_with('\n').then_some(Event::HardBreak));
    }
    events
}

pub(super) fn to_html(markdown: &str) -> String {
    let mut events = Vec::new();
    // For each open link or image, whether it has become a link.
    let mut links = Vec::new();
    for (event, range) in Parser::new(markdown).into_offset_iter() {
        let before = markdown.get(..range.start).unwrap_or_default();
        let is_in_word = before.ends_with(|c: char| c.is_ascii_alphanumeric());
        match event {
            // As in 2*3*4, whose numbers would run together.
            Event::Start(Tag::Emphasis) | Event::End(TagEnd::Emphasis) if is_in_word => {
                events.push(Event::Text("*".into()));
            }
            Event::Html(raw) | Event::InlineHtml(raw) => events.extend(lines(&raw)),
            Event::Start(Tag::HtmlBlock) => events.push(Event::Start(Tag::Paragraph)),
            Event::End(TagEnd::HtmlBlock) => events.push(Event::End(TagEnd::Paragraph)),
            Event::SoftBreak => events.push(Event::HardBreak),
            Event::Start(
                Tag::Link { link_type, dest_url, title, id }
                | Tag::Image { link_type, dest_url, title, id },
            ) => {
                let is_allowed = link_type == LinkType::Email
                    || url::Url::parse(&dest_url).is_ok_and(|url| SCHEMES.contains(&url.scheme()));
                let is_link = is_allowed && !links.contains(&true);
                links.push(is_link);
                events.extend(is_link.then_some(Event::Start(Tag::Link {
                    link_type,
                    dest_url,
                    title,
                    id,
                })));
            }
            Event::End(TagEnd::Link | TagEnd::Image) => {
                events.extend((links.pop() == Some(true)).then_some(Event::End(TagEnd::Link)));
            }
            other => events.push(other),
        }
    }
    let mut html = String::new();
    push_html(&mut html, events.into_iter());
    html
}
