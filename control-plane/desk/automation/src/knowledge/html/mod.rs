//! Turns the HTML of an imported article into Markdown.
//!
//! A text may also be Markdown with a few tags. Then only those are converted, and its lines and code stay.

mod table;
mod tree;
mod writer;

use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag};
use url::Url;

use self::tree::{is_block, is_known, is_one_of};
use self::writer::Converted;
pub(super) use self::writer::LEFT_OUT;

/// Markdown within them is not read, so their indented lines are no code.
const CONTAINERS: &str = "ul ol table pre";
/// They are markup even without an end tag.
const UNPAIRED: &str = "br hr img li p";
const ENTITY_BYTES_MAX: usize = 32;
/// The parser of Markdown may need fifty times as much memory.
const BYTES_MAX: usize = 2 << 20;

/// What a text has of Markdown if its tags are taken as words.
#[derive(Default)]
struct Outline {
    has_blocks: bool,
    code: Vec<Range<usize>>,
    tables: Vec<Range<usize>>,
}

impl Outline {
    fn of(text: &str) -> Self {
        let mut outline = Self::default();
        let without_tags = text.replace('<', "(");
        for (event, range) in
            Parser::new_ext(&without_tags, Options::ENABLE_TABLES).into_offset_iter()
        {
            outline.has_blocks |= matches!(
                event,
                Event::Start(
                    Tag::Heading { .. }
                        | Tag::List(_)
                        | Tag::Table(_)
                        | Tag::CodeBlock(CodeBlockKind::Fenced(_))
                )
            );
            match event {
                Event::Code(_) | Event::Start(Tag::CodeBlock(_)) => outline.code.push(range),
                Event::Start(Tag::Table(_)) => outline.tables.push(range),
                _ => {}
            }
        }
        outline
    }
}

/// The ranges are sorted.
fn is_within(ranges: &[Range<usize>], at: usize) -> bool {
    ranges.get(ranges.partition_point(|it| it.end <= at)).is_some_and(|it| it.contains(&at))
}

/// Returns the name of the known tag with which a text begins, and whether it is an end tag.
fn read_tag(text: &str) -> Option<(String, bool)> {
    let rest = text.strip_prefix('<')?;
    let name = rest.strip_prefix('/').unwrap_or(rest);
    let (name, after) = name.split_at(name.find(|c: char| !c.is_ascii_alphanumeric())?);
    let name = name.to_ascii_lowercase();
    let is_tag = after.starts_with(['>', '/', ' ', '\t', '\r', '\n']) && is_known(&name);
    is_tag.then(|| (name, rest.starts_with('/')))
}

fn is_entity(text: &str) -> bool {
    let mut name = text.bytes().skip(1).take(ENTITY_BYTES_MAX);
    name.find(|byte| !byte.is_ascii_alphanumeric() && *byte != b'#') == Some(b';')
}

/// Returns Markdown as HTML in which only its tags are markup, or `None` if it has none.
fn escape_markdown(text: &str, outline: &Outline) -> Option<String> {
    let mut html = String::new();
    let mut has_markup = false;
    let mut depth = 0_usize;
    for (at, c) in text.char_indices() {
        let rest = text.split_at(at).1;
        let is_code = || depth == 0 && is_within(&outline.code, at);
        match c {
            '&' if is_code() || !is_entity(rest) => html += "&amp;",
            '<' if is_code() => html += "&lt;",
            '<' => match read_tag(rest) {
                // A table's row cannot have another line break.
                Some((name, _)) if name == "br" && is_within(&outline.tables, at) => html += "&lt;",
                Some((name, is_end)) => {
                    has_markup |= is_end || is_one_of(&name, UNPAIRED);
                    if is_one_of(&name, CONTAINERS) {
                        depth = if is_end { depth.saturating_sub(1) } else { depth + 1 };
                    }
                    html.push(c);
                }
                None if depth > 0 || rest.starts_with("<!--") => html.push(c),
                None => html += "&lt;",
            },
            _ => html.push(c),
        }
    }
    has_markup.then_some(html)
}

/// Returns `None` for a text without HTML. `base` completes relative addresses.
pub(super) fn to_markdown(text: &str, base: Option<&Url>) -> Result<Option<Converted>> {
    if !text.contains('<') {
        return Ok(None);
    }
    let too_long = "its text is too long: split the article";
    ensure!(text.len() <= BYTES_MAX, too_long);
    let outline = Outline::of(text);
    let begins_with_block = read_tag(text).is_some_and(|(name, _)| is_block(&name))
        || ["<!", "<?", "<meta ", "<style"].iter().any(|it| text.starts_with(it));
    let is_html = begins_with_block && text.ends_with('>') && !outline.has_blocks;
    let html = if is_html { Some(text.to_owned()) } else { escape_markdown(text, &outline) };
    let Some(html) = html else { return Ok(None) };
    let root = tree::parse(&html).context(too_long)?;
    Ok(Some(writer::write(&root, base, !is_html)))
}
