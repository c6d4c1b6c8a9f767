//! A tree of HTML with a bounded depth and size. It knows the end tags that HTML allows to leave out, but
//! not the rest of a browser's error recovery.

use std::convert::Infallible;

use html5gum::emitters::callback::{CallbackEmitter, CallbackEvent};
use html5gum::{Span, Tokenizer};

/// Deeper tags are ignored, and their text is kept.
const DEPTH_MAX: usize = 60;
/// Of the text in bytes, with [`ELEMENT_SIZE`] for each element. It is many times that of an article.
const SIZE_MAX: usize = 500_000;
const ELEMENT_SIZE: usize = 10;

const BLOCKS: &str = "address article aside blockquote body caption center dd details div dl dt fieldset \
    figcaption figure footer form h1 h2 h3 h4 h5 h6 header hr html li main nav ol p pre section summary table \
    tbody td tfoot th thead tr ul";
const INLINES: &str = "a abbr audio b br cite code del em embed font i iframe img ins kbd mark s samp script \
    small source span strike strong style sub sup tt u video";
const VOIDS: &str = "area base br col embed hr img input link meta source track wbr";
/// A start tag, the open elements that it ends, and those beyond which it ends none.
const IMPLIED_ENDS: [(&str, &str, &str); 6] = [
    ("li", "li", "ul ol table"),
    ("dt dd", "dt dd", "dl table"),
    ("td th", "td th", "tr table"),
    ("tr", "tr", "table"),
    ("thead tbody tfoot", "thead tbody tfoot", "table"),
    ("a", "a", "table"),
];

pub(super) fn is_one_of(name: &str, names: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

pub(super) fn is_block(name: &str) -> bool {
    is_one_of(name, BLOCKS)
}

pub(super) fn is_known(name: &str) -> bool {
    is_block(name) || is_one_of(name, INLINES)
}

pub(super) enum Node {
    Text(String),
    Element(Element),
}

#[derive(Default)]
pub(super) struct Element {
    pub(super) name: String,
    attributes: Vec<(String, String)>,
    pub(super) children: Vec<Node>,
}

impl Element {
    /// Returns an empty text for one that is missing.
    pub(super) fn attribute(&self, name: &str) -> &str {
        self.attributes.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value.trim())
    }

    pub(super) fn elements(&self) -> impl Iterator<Item = &Self> {
        self.children.iter().filter_map(|node| match node {
            Node::Element(element) => Some(element),
            Node::Text(_) => None,
        })
    }

    pub(super) fn contains(&self, is_wanted: fn(&str) -> bool) -> bool {
        self.elements().any(|it| is_wanted(&it.name) || it.contains(is_wanted))
    }

    /// Returns its text with its white space, and a line break for each that a browser shows.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for node in &self.children {
            match node {
                Node::Text(own) => text += own,
                Node::Element(element) => {
                    text += &element.text();
                    let ends_line = is_block(&element.name) && !text.ends_with('\n');
                    text.extend((ends_line || element.name == "br").then_some('\n'));
                }
            }
        }
        text
    }
}

#[derive(Default)]
struct Builder {
    root: Element,
    open: Vec<Element>,
    size: usize,
}

impl Builder {
    fn append(&mut self, node: Node) {
        self.open.last_mut().unwrap_or(&mut self.root).children.push(node);
    }

    fn close_from(&mut self, depth: usize) {
        while self.open.len() > depth
            && let Some(element) = self.open.pop()
        {
            self.append(Node::Element(element));
        }
    }

    fn close(&mut self, names: &str, boundaries: &str) {
        let is_named = |it: &Element| is_one_of(&it.name, names);
        let found =
            self.open.iter().rposition(|it| is_named(it) || is_one_of(&it.name, boundaries));
        if let Some(depth) = found.filter(|depth| self.open.get(*depth).is_some_and(is_named)) {
            self.close_from(depth);
        }
    }

    fn open(&mut self, element: Element, is_self_closing: bool) {
        self.size += ELEMENT_SIZE;
        if is_block(&element.name) {
            self.close("p", "table");
        }
        if let Some((_, names, boundaries)) =
            IMPLIED_ENDS.iter().find(|(starts, ..)| is_one_of(&element.name, starts))
        {
            self.close(names, boundaries);
        }
        if is_self_closing || is_one_of(&element.name, VOIDS) {
            self.append(Node::Element(element));
        } else if self.open.len() < DEPTH_MAX {
            self.open.push(element);
        } else if is_block(&element.name) {
            self.append(Node::Text(" ".to_owned()));
        }
    }
}

/// Returns `None` if it is too large.
pub(super) fn parse(html: &str) -> Option<Element> {
    let mut builder = Builder::default();
    let mut tag = Element::default();
    let read = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let handle = |event: CallbackEvent<'_>, _: Span<()>| {
        match event {
            _ if builder.size > SIZE_MAX => {}
            CallbackEvent::OpenStartTag { name } => {
                tag = Element { name: read(name), ..Element::default() };
            }
            CallbackEvent::AttributeName { name } => {
                tag.attributes.push((read(name), String::new()));
            }
            CallbackEvent::AttributeValue { value } => {
                tag.attributes.last_mut().into_iter().for_each(|(_, own)| *own += &read(value));
            }
            CallbackEvent::CloseStartTag { self_closing } => {
                builder.open(std::mem::take(&mut tag), self_closing);
            }
            CallbackEvent::EndTag { name } => builder.close(&read(name), "table"),
            CallbackEvent::String { value } => {
                builder.size += value.len();
                builder.append(Node::Text(read(value)));
            }
            _ => {}
        }
        None::<Infallible>
    };
    let mut emitter = CallbackEmitter::new(handle);
    emitter.naively_switch_states(true);
    let Ok(()) = Tokenizer::new_with_emitter(html, emitter).finish();
    builder.close_from(0);
    (builder.size <= SIZE_MAX).then_some(builder.root)
}
