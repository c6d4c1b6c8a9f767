//! Writes a tree of HTML as Markdown. Text is escaped only where it would otherwise be read as markup.

use std::collections::BTreeSet;

use desk_platform::markdown::{IMAGE_PATH, SCHEMES};
use desk_platform::words::excerpt;
use url::{ParseError, Url};

use super::table::{Grid, find_rows, has_headings};
use super::tree::{Element, Node, is_block, is_one_of};

/// Of all tables together, and of all addresses, which may grow far beyond their HTML. It is more than an article
/// may have.
const GROWN_BYTES_MAX: usize = 100_000;
pub(in crate::knowledge) const LEFT_OUT: &str =
    "a link or an image is left out, because its address is not http, https or mailto";
const HIDDEN: &str = "script style title template noscript svg";
/// Within them, white space and Markdown's characters mean what they do in HTML.
const STRICT: &str = "p h1 h2 h3 h4 h5 h6 ul ol li dl table blockquote";

pub(in crate::knowledge) struct Converted {
    pub(in crate::knowledge) text: String,
    pub(in crate::knowledge) notes: BTreeSet<&'static str>,
}

#[derive(Clone, Copy, Default)]
struct Scope {
    /// Its text is Markdown already.
    is_verbatim: bool,
    /// That of a heading or a cell, in which no block can begin.
    is_one_line: bool,
    is_link: bool,
    is_item: bool,
    /// By [`MARKS`].
    has_mark: [bool; 3],
}

const MARKS: [(&str, &str); 3] = [("b strong", "**"), ("i em cite", "*"), ("s del strike", "~~")];

/// The text of one container, such as a list item.
#[derive(Default)]
struct Output {
    text: String,
    /// Whether it continues a line of its parent.
    is_inline: bool,
    /// Whether a tag has ended the line, so that the source's own line break is not another one.
    has_ended_line: bool,
    /// The mark of the emphasis or the list that was written last, and where that ends.
    last: Option<(&'static str, usize)>,
}

/// Returns whether a word would begin a block at the start of a line, and where its backslash belongs.
fn find_block_mark(word: &str) -> Option<usize> {
    let after_digits = word.trim_start_matches(|c: char| c.is_ascii_digit());
    if after_digits.len() < word.len() {
        return matches!(after_digits, "." | ")").then(|| word.len() - 1);
    }
    let is_only = |marks: &str| word.chars().all(|c| marks.contains(c));
    (["#", "+", "=", "-:|"].into_iter().any(is_only) || word.starts_with('>')).then_some(0)
}

fn escape(word: &str, begins_line: bool, is_link: bool) -> String {
    let block_mark = find_block_mark(word).filter(|_| begins_line);
    let mut text = String::new();
    let mut previous = ' ';
    for (at, c) in word.char_indices() {
        let rest = word.split_at(at + c.len_utf8()).1;
        let next = rest.chars().next().unwrap_or(' ');
        let is_markup = match c {
            '*' | '`' => true,
            '_' => !previous.is_alphanumeric() || !next.is_alphanumeric(),
            '~' => next == '~' || previous == '~',
            '[' => is_link,
            ']' => is_link || next == '(' || next == ':',
            '<' => next.is_ascii_alphabetic() || "/!?".contains(next),
            '&' => rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '#').next().is_some_and(
                |name| !name.is_empty() && rest.split_at(name.len()).1.starts_with(';'),
            ),
            '\\' => !next.is_alphanumeric(),
            _ => false,
        };
        text.extend((is_markup || block_mark == Some(at)).then_some('\\'));
        text.push(c);
        previous = c;
    }
    text
}

fn backticks_around(code: &str, min: usize) -> String {
    "`".repeat(code.split(|c| c != '`').map(|run| run.len() + 1).fold(min, usize::max))
}

fn indent(text: &str, first: &str, further: &str) -> String {
    let lines = text.split('\n').enumerate().map(|(index, line)| {
        format!("{}{line}", if index == 0 { first } else { further }).trim_end().to_owned()
    });
    Vec::from_iter(lines).join("\n")
}

impl Output {
    fn begins_line(&self) -> bool {
        self.text.ends_with('\n') || (self.text.is_empty() && !self.is_inline)
    }

    fn follows(&self, mark: &str) -> bool {
        self.last.is_some_and(|(last, end)| last == mark && end == self.text.len())
    }

    fn push_space(&mut self) {
        if !self.begins_line() && !self.text.ends_with(' ') {
            self.text.push(' ');
        }
    }

    fn push(&mut self, markdown: &str) {
        // Emphasis cannot end between punctuation and a letter, as in **注意：**请.
        if let Some((_, mark)) = MARKS.iter().find(|(_, mark)| self.follows(mark))
            && !self.text.trim_end_matches(mark).ends_with(char::is_alphanumeric)
            && markdown.starts_with(char::is_alphanumeric)
        {
            self.text.push(' ');
        }
        self.text += markdown;
        self.has_ended_line &= markdown.is_empty();
    }

    fn push_text(&mut self, text: &str, scope: Scope) {
        if scope.is_verbatim {
            let text = match self.has_ended_line {
                true if self.text.ends_with("\n\n") => text.trim_start(),
                true => text.trim_start_matches(' ').strip_prefix('\n').unwrap_or(text),
                false => text,
            };
            self.push(text);
            self.has_ended_line = false;
            return;
        }
        for (index, word) in text.split(char::is_whitespace).enumerate() {
            if index > 0 {
                self.push_space();
            }
            self.push(&escape(word, self.begins_line() && !scope.is_one_line, scope.is_link));
        }
    }

    /// Writes the white space around an inline element's content outside its marks.
    fn push_around(&mut self, content: &str, write: impl FnOnce(&mut Self, &str)) {
        let push_blank = |output: &mut Self, blank: &str| match blank.matches('\n').count() {
            0 if blank.is_empty() => {}
            0 => output.push_space(),
            breaks => (0..breaks).for_each(|_| output.break_line()),
        };
        let (before, rest) = content.split_at(content.len() - content.trim_start().len());
        let (inner, after) = rest.split_at(rest.trim_end().len());
        push_blank(self, before);
        if !inner.is_empty() {
            write(self, inner);
        }
        push_blank(self, after);
    }

    fn push_emphasis(&mut self, mark: &'static str, content: &str) {
        if self.follows(mark) {
            self.text.truncate(self.text.len() - mark.len());
        } else if self.text.ends_with(|c: char| c.is_ascii_alphanumeric()) {
            // Within a word, the marks would be shown.
            return self.push(content);
        } else {
            if self.text.ends_with(char::is_alphanumeric)
                && !content.starts_with(char::is_alphanumeric)
            {
                self.push_space();
            }
            self.push(mark);
        }
        self.text.extend([content, mark]);
        self.last = Some((mark, self.text.len()));
    }

    fn push_link(&mut self, label: &str, address: &str) {
        // It would become an image.
        if self.text.ends_with('!') {
            self.text.insert(self.text.len() - 1, '\\');
        }
        self.push(&format!("[{label}]({address})"));
    }

    fn break_line(&mut self) {
        self.text.truncate(self.text.trim_end_matches(' ').len());
        if !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
        self.has_ended_line = true;
    }

    fn end_block(&mut self) {
        self.text.truncate(self.text.trim_end().len());
        if !self.text.is_empty() || self.is_inline {
            self.text += "\n\n";
        }
        self.has_ended_line = true;
    }

    fn push_block(&mut self, markdown: &str) {
        self.end_block();
        self.text += markdown;
        self.end_block();
    }
}

struct Writer<'a> {
    base: Option<&'a Url>,
    notes: BTreeSet<&'static str>,
    table_room: usize,
    address_room: usize,
}

impl Writer<'_> {
    fn write_children(&mut self, output: &mut Output, parent: &Element, scope: Scope) {
        parent.children.iter().for_each(|node| self.write_node(output, node, scope));
    }

    fn inline_content(&mut self, element: &Element, scope: Scope) -> String {
        let mut output = Output { is_inline: true, ..Output::default() };
        self.write_children(&mut output, element, scope);
        output.text
    }

    fn block_content(&mut self, element: &Element, scope: Scope) -> String {
        let mut output = Output::default();
        self.write_children(&mut output, element, scope);
        output.text.trim().to_owned()
    }

    fn write_node(&mut self, output: &mut Output, node: &Node, mut scope: Scope) {
        let element = match node {
            Node::Text(text) => return output.push_text(text, scope),
            Node::Element(element) => element,
        };
        let name = element.name.as_str();
        scope.is_verbatim &= !is_one_of(name, STRICT);
        match name {
            _ if is_one_of(name, HIDDEN) => {}
            "br" => output.break_line(),
            "hr" if !scope.is_one_line => output.push_block("---"),
            "h1" | "h2" | "h3" | "h4" | "h5" | "h6" if !scope.is_one_line => {
                let scope = Scope { is_one_line: true, has_mark: [true, false, false], ..scope };
                let title = excerpt(&self.block_content(element, scope), usize::MAX);
                let level = name.trim_start_matches('h').parse().unwrap_or(1);
                let heading = format!("{} {title}", "#".repeat(level));
                output.push_block(if title.is_empty() { "" } else { &heading });
            }
            "blockquote" if !scope.is_one_line => {
                output.push_block(&indent(&self.block_content(element, scope), "> ", "> "));
            }
            "pre" if !scope.is_one_line => output.push_block(&code_block(element)),
            "ul" | "ol" => self.write_list(output, element, scope),
            "table" if !scope.is_one_line => self.write_table(output, element, scope),
            _ if is_block(name) => self.write_block(output, element, scope),
            _ => self.write_inline(output, element, scope),
        }
    }

    fn write_block(&mut self, output: &mut Output, element: &Element, scope: Scope) {
        output.end_block();
        self.write_children(output, element, scope);
        output.end_block();
    }

    fn write_inline(&mut self, output: &mut Output, element: &Element, mut scope: Scope) {
        let name = element.name.as_str();
        let mut marks = MARKS.iter().zip(&mut scope.has_mark);
        if let Some(((_, mark), is_set)) = marks.find(|((names, _), _)| is_one_of(name, names))
            && !*is_set
            && !element.contains(is_block)
        {
            *is_set = true;
            let content = self.inline_content(element, scope);
            return output.push_around(&content, |output, content| {
                for (index, paragraph) in content.split("\n\n").enumerate() {
                    if index > 0 {
                        output.end_block();
                    }
                    output.push_emphasis(mark, paragraph.trim());
                }
            });
        }
        match name {
            "a" if !scope.is_link => self.write_link(output, element, scope),
            "img" => self.write_image(output, element, scope),
            "code" | "kbd" | "samp" | "tt"
                if element.text().trim().contains('\n') && !scope.is_one_line =>
            {
                output.push_block(&code_block(element));
            }
            "code" | "kbd" | "samp" | "tt" => {
                output.push_around(&element.text(), |output, code| {
                    let marks = backticks_around(code, 1);
                    let space = if marks.len() > 1 { " " } else { "" };
                    output
                        .push(&format!("{marks}{space}{}{space}{marks}", code.replace('\n', " ")));
                })
            }
            "iframe" | "video" | "audio" | "source" | "embed" => {
                if let Some(address) = self.read_address(element.attribute("src")) {
                    output.push_space();
                    output.push_link(&escape(&address, false, true), &address);
                    output.push_space();
                }
                element.elements().for_each(|it| self.write_inline(output, it, scope));
            }
            _ => {
                // 10² must not become 102.
                let joins_digits = is_one_of(name, "sup sub")
                    && output.text.ends_with(char::is_numeric)
                    && !element.text().starts_with(char::is_alphabetic);
                if joins_digits {
                    output.push(if name == "sup" { "^" } else { "_" });
                }
                self.write_children(output, element, scope);
            }
        }
    }

    /// Returns an address as Markdown writes it, unless it is unsafe or leads nowhere.
    fn read_address(&mut self, written: &str) -> Option<String> {
        if written.is_empty() || written.starts_with('#') || self.address_room == 0 {
            return None;
        }
        let is_plain = |c: char| c.is_alphanumeric() || "/-_.~%+?=# ".contains(c);
        let is_own = written.starts_with(IMAGE_PATH);
        let url = match (Url::parse(written), self.base) {
            (Err(_), _) if written.starts_with("//") => Url::parse(&format!("https:{written}")),
            (Err(_), Some(base)) if !is_own => base.join(written),
            (url, _) => url,
        };
        let address: String = match url {
            Ok(url) if SCHEMES.contains(&url.scheme()) => url.into(),
            Err(ParseError::RelativeUrlWithoutBase) if written.chars().all(is_plain) => {
                if !is_own && !written.starts_with("/help/") {
                    self.notes.insert("a relative address leads nowhere: add a column url with the article's old page");
                }
                written.to_owned()
            }
            _ => {
                self.notes.insert(LEFT_OUT);
                return None;
            }
        };
        self.address_room = self.address_room.saturating_sub(address.len());
        let encode = |c: char| match " ()<>|\\\"".contains(c) {
            true => format!("%{:02X}", u32::from(c)),
            false => c.to_string(),
        };
        Some(address.chars().map(encode).collect())
    }

    fn write_link(&mut self, output: &mut Output, link: &Element, scope: Scope) {
        let target = link.attribute("href");
        if let Some(number) = target.strip_prefix("tel:") {
            self.write_children(output, link, scope);
            if !link.text().contains(char::is_numeric) {
                output.push_text(&format!(" ({number})"), scope);
            }
            return;
        }
        let Some(address) = self.read_address(target) else {
            return self.write_children(output, link, scope);
        };
        let content =
            self.inline_content(link, Scope { is_link: true, is_one_line: true, ..scope });
        let shown = escape(&address, false, true);
        output.push_around(
            if content.trim().is_empty() { &shown } else { &content },
            |output, label| match link.text().trim() == target
                && target.starts_with("http")
                && target.contains("://")
            {
                true => output.push(&format!("<{address}>")),
                false => output.push_link(&excerpt(label, usize::MAX), &address),
            },
        );
    }

    fn write_image(&mut self, output: &mut Output, image: &Element, scope: Scope) {
        let description = excerpt(image.attribute("alt"), usize::MAX);
        // Beside `data-src`, `src` is a placeholder.
        let source = ["data-src", "src"].map(|name| image.attribute(name));
        let source = source.into_iter().min_by_key(|it| it.is_empty() || it.starts_with("data:"));
        let Some(address) = self.read_address(source.unwrap_or_default()) else {
            return output.push_text(&description, scope);
        };
        if !address.starts_with('/') {
            self.notes
                .insert("an image of another website is shown as a link: upload it in the editor");
        }
        // A link without a text could not be seen.
        let path = address.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
        let file =
            path.rsplit('/').next().filter(|_| !path.starts_with(IMAGE_PATH)).unwrap_or_default();
        let label = escape(if description.is_empty() { file } else { &description }, false, true);
        output.push(&format!("![{label}]({address})"));
    }

    fn write_list(&mut self, output: &mut Output, list: &Element, scope: Scope) {
        let is_nested = scope.is_item;
        let scope = Scope { is_item: true, ..scope };
        // What is not in an item, such as a nested list, belongs to the item before it.
        let mut items: Vec<Output> = Vec::new();
        for node in &list.children {
            match (node, items.last_mut()) {
                (Node::Element(item), _) if item.name == "li" => {
                    items.push(Output {
                        text: self.block_content(item, scope),
                        ..Output::default()
                    });
                }
                (_, Some(item)) => self.write_node(item, node, scope),
                (_, None) => self.write_node(output, node, scope),
            }
        }
        let first: Option<u32> =
            (list.name == "ol").then(|| list.attribute("start").parse().unwrap_or(1));
        output.end_block();
        // With the same mark, two lists would be numbered as one.
        let mark = if output.follows(".") { ")" } else { "." };
        let lines = (u64::from(first.unwrap_or(1))..).zip(&items).map(|(number, item)| {
            let marker = first.map_or("- ".to_owned(), |_| format!("{number}{mark} "));
            indent(item.text.trim(), &marker, &" ".repeat(marker.len()))
        });
        // Only a list that begins with 1 can follow its item's text without an empty line.
        if is_nested && first.is_none_or(|it| it == 1) {
            output.text.pop();
        }
        output.text += &Vec::from_iter(lines).join("\n");
        output.end_block();
        output.last = first.map(|_| (mark, output.text.len()));
    }

    fn write_table(&mut self, output: &mut Output, table: &Element, scope: Scope) {
        let Some(rows) = find_rows(table) else { return self.write_block(output, table, scope) };
        for caption in table.elements().filter(|it| it.name == "caption") {
            self.write_block(output, caption, scope);
        }
        let has_headings = rows.first().is_some_and(|row| has_headings(table, row));
        let mut grid = Grid::default();
        for (index, row) in rows.iter().enumerate() {
            let is_bold = has_headings && index == 0;
            let scope = Scope { is_one_line: true, has_mark: [is_bold, false, false], ..scope };
            let cells = Vec::from_iter(row.elements().map(|cell| {
                let content = self.block_content(cell, scope).replace('|', "\\|");
                let lines = content.lines().map(str::trim).filter(|line| !line.is_empty());
                (cell, Vec::from_iter(lines).join("<br>"))
            }));
            grid.push_row(cells, &mut self.table_room);
        }
        output.push_block(&grid.to_markdown(has_headings));
    }
}

fn code_block(element: &Element) -> String {
    let code = element.text().replace('\u{a0}', " ");
    let fence = backticks_around(&code, 3);
    format!("{fence}\n{}\n{fence}", code.trim_start_matches('\n').trim_end())
}

/// `is_markdown` says that the text outside paragraphs, lists and tables is Markdown.
pub(super) fn write(root: &Element, base: Option<&Url>, is_markdown: bool) -> Converted {
    let mut writer = Writer {
        base,
        notes: BTreeSet::new(),
        table_room: GROWN_BYTES_MAX,
        address_room: GROWN_BYTES_MAX,
    };
    let text = writer.block_content(root, Scope { is_verbatim: is_markdown, ..Scope::default() });
    Converted { text, notes: writer.notes }
}
