//! The HTML of replies and articles. Raw HTML stays text, nothing is loaded from elsewhere, and a line break stays one.

use std::ops::Range;

use pulldown_cmark::html::push_html;
use pulldown_cmark::{
    CodeBlockKind, Event, LinkType, Options, Parser, Tag, TagEnd, TextMergeWithOffset,
};

/// Where the images of articles are.
pub const IMAGE_PATH: &str = "/files/images/";
const DIAL_CODE_CHARS_MAX: usize = 40;
/// Those of the links that are shown as links.
pub const SCHEMES: [&str; 3] = ["http", "https", "mailto"];
const UNSAFE_SCHEMES: [&str; 4] = ["javascript", "vbscript", "data", "file"];
/// In plain text, a table's headings are repeated in each row.
const REPEATED_HEADING_BYTES_MAX: usize = 200;

/// Returns a text as HTML that shows it unchanged.
pub fn escape(text: &str) -> String {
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

/// Returns a text as the value of an attribute in double quotation marks.
pub fn escape_attribute(text: &str) -> String {
    escape(&text.replace(['\r', '\n'], " ")).replace('"', "&quot;")
}

pub fn to_html(markdown: &str) -> String {
    render(markdown, false)
}

/// Also has tables, struck text, the uploaded images, and links to other pages of the help centre.
pub fn article_to_html(markdown: &str) -> String {
    // The pages' policies allow no style attributes.
    ["<th", "<td"].iter().fold(render(markdown, true), |html, cell| {
        html.replace(&format!("{cell} style=\"text-align: "), &format!("{cell} class=\""))
    })
}

fn is_line_break(html: &str) -> bool {
    html.trim_end_matches(['>', '/', ' ']).eq_ignore_ascii_case("<br")
}

/// Returns a line for each row, in which each value follows its heading: `Country: Austria; Price: 7`.
fn describe_table(rows: &[Vec<String>]) -> String {
    let is_short = |heading: &String| heading.len() <= REPEATED_HEADING_BYTES_MAX;
    let (headings, rows) = match rows.split_first() {
        Some((first, rest)) if !rest.is_empty() && first.iter().all(is_short) => {
            (first.as_slice(), rest)
        }
        _ => (Default::default(), rows),
    };
    let describe = |row: &Vec<String>| {
        let filled = row.iter().enumerate().filter(|(_, cell)| !cell.is_empty());
        let cells = filled.map(|(at, cell)| match headings.get(at).filter(|it| !it.is_empty()) {
            Some(heading) => format!("{}: {cell}", heading.trim_end_matches([':', '：'])),
            None => cell.clone(),
        });
        let line = Vec::from_iter(cells).join("; ");
        if line.starts_with('#') { format!("\\{line}") } else { line }
    };
    Vec::from_iter(rows.iter().map(describe).filter(|line| !line.is_empty())).join("\n")
}

/// Replaces the tables, and keeps the Markdown within their cells.
fn without_tables(markdown: &str) -> String {
    let part = |range: Range<usize>| markdown.get(range).unwrap_or_default();
    let mut text = String::new();
    let mut copied = 0;
    let mut rows: Vec<Vec<String>> = Vec::new();
    for (event, range) in Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter() {
        let cell = rows.last_mut().and_then(|row| row.last_mut());
        match (event, cell) {
            (Event::InlineHtml(html), Some(cell)) if is_line_break(&html) => {
                *cell = cell.replacen(&*html, " / ", 1);
            }
            (Event::Start(Tag::TableHead | Tag::TableRow), _) => rows.push(Vec::new()),
            (Event::Start(Tag::TableCell), _) => {
                let cell = part(range).trim().replace("\\|", "|");
                rows.last_mut().into_iter().for_each(|row| row.push(cell.clone()));
            }
            (Event::End(TagEnd::Table), _) => {
                text += part(copied..range.start);
                text += &describe_table(&std::mem::take(&mut rows));
                copied = range.start + part(range).trim_end().len();
            }
            _ => {}
        }
    }
    text + part(copied..markdown.len())
}

/// Whether a backslash between two texts is part of a path such as `C:\*` or `\\server`.
fn is_in_path(before: &str, after: &str) -> bool {
    let word = before.rsplit(char::is_whitespace).next().unwrap_or_default();
    let is_server = word.is_empty()
        && after.strip_prefix('\\').is_some_and(|it| it.starts_with(char::is_alphanumeric));
    is_server || matches!(word.as_bytes(), [_, b':'] | [_, b':', b'\\', ..])
}

/// Removes emphasis, images, escapes and the marks of headings and code. It writes a link's URL after its
/// text, and a table's rows as lines. Everything else stays as it is written, so that a plain text does not change.
pub fn to_text(markdown: &str) -> String {
    let markdown = &without_tables(markdown);
    let mut text = String::new();
    let mut copied = 0;
    let mut replace = |range: Range<usize>, with: &str| {
        // It is `None` within what has been replaced.
        if let Some(kept) = markdown.get(copied..range.start) {
            text.extend([kept, with]);
            copied = range.end;
        }
    };
    let part = |range: Range<usize>| markdown.get(range).unwrap_or_default();
    let mut link = None;
    let mut label_end = 0;
    let mut text_end = 0;
    for (event, Range { start, end }) in Parser::new(markdown).into_offset_iter() {
        // As in 2*3*4.
        let is_literal = part(0..start).ends_with(|c: char| c.is_ascii_alphanumeric())
            || part(end..markdown.len()).starts_with(|c: char| c.is_ascii_alphanumeric())
            || is_dial_code(markdown, end);
        match event {
            Event::Start(Tag::Emphasis) if !is_literal => replace(start..start + 1, ""),
            Event::End(TagEnd::Emphasis) if !is_literal => replace(end - 1..end, ""),
            Event::Start(Tag::Strong) if !is_literal => replace(start..start + 2, ""),
            Event::End(TagEnd::Strong) if !is_literal => replace(end - 2..end, ""),
            Event::Start(Tag::Heading { .. }) => {
                let title = part(start..end).trim_start_matches('#').strip_prefix(' ');
                replace(start..title.map_or(start, |title| end - title.len()), "");
            }
            Event::Text(_) => {
                let before = part(text_end..start).strip_suffix('\\').map(|_| part(0..start - 1));
                if before.is_some_and(|it| !is_in_path(it, part(start..markdown.len()))) {
                    replace(start - 1..start, "");
                }
                text_end = end;
            }
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(_))) => {
                let code = part(start..end).split_once('\n').map_or("", |(_, code)| code);
                replace(start..end, code.trim_end().trim_end_matches(['`', '~']).trim());
            }
            Event::Code(code) => replace(start..end, &code),
            Event::Start(Tag::Image { .. }) => replace(start..end, ""),
            Event::Start(Tag::Link { dest_url, .. }) => {
                replace(start..start + 1, "");
                link = Some(dest_url);
                label_end = start + 1;
                continue;
            }
            Event::End(TagEnd::Link) => {
                let url = link.take().filter(|url| {
                    url::Url::parse(url).is_ok_and(|url| !UNSAFE_SCHEMES.contains(&url.scheme()))
                });
                let address = url.as_deref().map(|url| url.trim_start_matches("mailto:"));
                let address = address.filter(|it| *it != part(start + 1..label_end));
                replace(label_end..end, &address.map(|it| format!(" ({it})")).unwrap_or_default());
            }
            _ => {}
        }
        label_end = end;
    }
    replace(markdown.len()..markdown.len(), "");
    // An image leaves an empty paragraph.
    text.replace("\n\n\n\n", "\n\n")
}

/// Whether the stars before `end` belong to a code such as `*21*+4930123#`.
fn is_dial_code(markdown: &str, end: usize) -> bool {
    let rest = markdown.get(end..).unwrap_or_default().chars().take(DIAL_CODE_CHARS_MAX);
    rest.take_while(|c| c.is_ascii_alphanumeric() || "*#+<>_".contains(*c)).any(|c| c == '#')
}

fn is_own_path(url: &str, prefix: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.".contains(c);
    url.strip_prefix(prefix).is_some_and(|rest| rest.chars().all(is_plain) && !rest.contains(".."))
}

/// Makes links of the web addresses in a text, if they show their host.
fn link_addresses(mut text: &str) -> Vec<Event<'static>> {
    let mut events = Vec::new();
    let plain = |text: &str| Event::Text(text.to_owned().into());
    while let Some(start) = text.find("http") {
        let (before, rest) = text.split_at(start);
        let end = rest.find(|c: char| !c.is_ascii_graphic() || "\"<>".contains(c));
        let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
        let address = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric() && c != '/');
        let has_host = |url: url::Url| address.contains("://") && !url.authority().contains('@');
        let is_link = url::Url::parse(address).is_ok_and(has_host);
        let link = Tag::Link {
            link_type: LinkType::Autolink,
            dest_url: address.to_owned().into(),
            title: "".into(),
            id: "".into(),
        };
        events.push(plain(before));
        events.extend(is_link.then_some(Event::Start(link)));
        events.push(plain(address));
        events.extend(is_link.then_some(Event::End(TagEnd::Link)));
        events.push(plain(word.split_at(address.len()).1));
        text = after;
    }
    events.push(plain(text));
    events
}

/// Adds what only articles have to the events of a text.
fn read_article(markdown: &str) -> Vec<(Event<'_>, Range<usize>)> {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH;
    let mut events = Vec::new();
    let mut table_end = 0;
    // The end of a link, an image or code.
    let mut literal_end = 0;
    let mut skipped_end = 0;
    let parser = Parser::new_ext(markdown, options).into_offset_iter();
    for (event, range) in TextMergeWithOffset::new(parser) {
        let source = markdown.get(range.clone()).unwrap_or_default();
        match &event {
            Event::Start(Tag::Table(_)) => table_end = range.end,
            Event::Start(Tag::Link { .. } | Tag::Image { .. } | Tag::CodeBlock(_)) => {
                literal_end = literal_end.max(range.end);
            }
            _ => {}
        }
        match event {
            // Markdown has no other way to write a table without headings.
            Event::Start(Tag::TableHead) if source.trim_matches(['|', ' ', '\n']).is_empty() => {
                events.push((event, range.clone()));
                skipped_end = range.end;
            }
            Event::Start(Tag::TableCell) | Event::End(TagEnd::TableCell)
                if range.start < skipped_end => {}
            Event::InlineHtml(html) if range.start < table_end && is_line_break(&html) => {
                events.push((Event::HardBreak, range));
            }
            // As in 3~5 days.
            Event::Start(Tag::Strikethrough) | Event::End(TagEnd::Strikethrough)
                if !source.starts_with("~~") =>
            {
                events.push((Event::Text("~".into()), range));
            }
            Event::Text(text) if range.start >= literal_end => {
                events.extend(link_addresses(&text).into_iter().map(|it| (it, range.clone())));
            }
            event => events.push((event, range)),
        }
    }
    events
}

fn render(markdown: &str, is_article: bool) -> String {
    let source = match is_article {
        true => read_article(markdown),
        false => Parser::new(markdown).into_offset_iter().collect(),
    };
    let mut events = Vec::new();
    // For each open link or image, whether it has become a link.
    let mut links = Vec::new();
    // The same for whether it has stayed an image.
    let mut images = Vec::new();
    for (event, range) in source {
        let before = markdown.get(..range.start).unwrap_or_default();
        let is_in_word = before.ends_with(|c: char| c.is_ascii_alphanumeric());
        if let Event::Start(Tag::Image { dest_url, .. }) = &event {
            images.push(is_article && is_own_path(dest_url, IMAGE_PATH));
        }
        let is_image = match event {
            Event::Start(Tag::Image { .. }) => images.last() == Some(&true),
            Event::End(TagEnd::Image) => images.pop() == Some(true),
            _ => false,
        };
        match event {
            _ if is_image => events.push(event),
            // As in 2*3*4, whose numbers would run together.
            Event::Start(Tag::Emphasis) | Event::End(TagEnd::Emphasis)
                if is_in_word || is_dial_code(markdown, range.end) =>
            {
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
                    || (is_article && is_own_path(&dest_url, "/help/"))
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

#[cfg(test)]
mod tests {
    use super::{to_html, to_text};

    #[test]
    fn an_answer_loses_the_marks_of_markdown_and_nothing_else() {
        for (markdown, text) in [
            ("## Sizes\n\n- **S**: *small*, `155`\n- ***M***", "Sizes\n\n- S: small, 155\n- M"),
            ("请在**30天**内\n\n![Label](/files/images/a)\n\n寄回", "请在30天内\n\n寄回"),
            (
                "[**Shop**](https://a.example#b), [Refunds](/help/en/a)",
                "Shop (https://a.example#b), Refunds",
            ),
            (
                "<https://a.example> [a@b.example](mailto:a@b.example)",
                "https://a.example a@b.example",
            ),
        ] {
            assert_eq!(to_text(markdown), text);
        }
        let plain = "Dial *100*# or *21*5#, *21*+4930# or **21*<number>#.\n\n1) 2*3*4 <name> a_b_c C:\\*\n    #1 [sic] &amp;";
        assert_eq!(to_text(plain), plain);
        for code in ["*100*#", "*21*+4930#", "**21*+4930#"] {
            assert_eq!(to_html(code).trim(), format!("<p>{code}</p>"));
        }
    }
}
