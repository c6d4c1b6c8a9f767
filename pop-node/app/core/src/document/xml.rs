//! XML as a tree whose attributes are taken out one by one, so that what is left over is known.

use std::ops::RangeInclusive;

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use crate::job::{Fault, Reason};

const DEPTH_MAX: usize = 12;

#[derive(Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) attributes: Vec<(String, String)>,
    pub(super) children: Vec<Element>,
    /// The text before the first child.
    pub(super) text: String,
    /// The text between this element's end and its next sibling.
    pub(super) tail: String,
    place: Position,
}

#[derive(Debug, Default, Clone, Copy)]
struct Position {
    offset: usize,
    lines_before: usize,
    line_start: usize,
}

impl Position {
    fn advance(&mut self, xml: &str, offset: usize) {
        for (at, byte) in xml.bytes().enumerate().take(offset).skip(self.offset) {
            if byte == b'\n' {
                self.lines_before += 1;
                self.line_start = at + 1;
            }
        }
        self.offset = self.offset.max(offset);
    }

    fn fault_here(self, reason: Reason, what: &str) -> Fault {
        let line = self.lines_before + 1;
        let column = self.offset - self.line_start + 1;
        reason.because(format_args!("line {line}, column {column}: {what}"))
    }
}

/// Returns the root element.
pub(super) fn parse(xml: &str) -> Result<Element, Fault> {
    let xml = xml.trim_start_matches('\u{feff}');
    let mut place = Position::default();
    read(xml, &mut place).map_err(|what| place.fault_here(Reason::BadXml, &what))
}

fn read(xml: &str, place: &mut Position) -> Result<Element, String> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut current = Element::default();
    let mut parents = Vec::new();
    loop {
        place.advance(xml, reader.buffer_position() as usize);
        match reader.read_event().map_err(|error| error.to_string())? {
            Event::Start(_) if parents.len() == DEPTH_MAX => {
                return Err("elements nest too deeply".into());
            }
            Event::Start(start) => {
                parents.push(std::mem::replace(&mut current, open(&start, *place)?))
            }
            Event::End(_) => {
                let child = std::mem::replace(&mut current, parents.pop().unwrap_or_default());
                current.children.push(child);
            }
            Event::Text(text) => current.append(&String::from_utf8_lossy(&text)),
            Event::CData(text) => current.append(&String::from_utf8_lossy(&text)),
            Event::GeneralRef(entity) => current.append(&resolve(&entity)?),
            Event::DocType(_) => return Err("a DOCTYPE is not allowed; is this a web page?".into()),
            Event::Eof => break,
            _ => {}
        }
    }
    if !parents.is_empty() {
        return Err(format!("<{}> is not closed", current.name));
    }
    let alone = current.children.len() == 1 && current.own_text().is_empty();
    current
        .children
        .pop()
        .filter(|_| alone)
        .ok_or_else(|| "one <Response> was expected, and nothing else".into())
}

fn open(start: &BytesStart<'_>, place: Position) -> Result<Element, String> {
    let name = String::from_utf8_lossy(start.local_name().as_ref()).into_owned();
    let mut attributes = Vec::new();
    for attribute in start.attributes() {
        let attribute = attribute.map_err(|error| format!("<{name}>: {error}"))?;
        let key = String::from_utf8_lossy(attribute.key.as_ref()).into_owned();
        let value = attribute.normalized_value(XmlVersion::Implicit1_0);
        let value = value.map_err(|_| format!("<{name}> {key}: write & as &amp;"))?;
        if key != "xmlns" && !key.contains(':') {
            attributes.push((key, value.into_owned()));
        }
    }
    Ok(Element { name, attributes, place, ..Element::default() })
}

fn resolve(entity: &BytesRef<'_>) -> Result<String, String> {
    let name = String::from_utf8_lossy(entity);
    let character = entity.resolve_char_ref().ok().flatten().map(String::from);
    character
        .or_else(|| resolve_xml_entity(&name).map(String::from))
        .ok_or_else(|| format!("XML has no &{name}; write the character itself, and & as &amp;"))
}

impl Element {
    fn append(&mut self, text: &str) {
        self.children.last_mut().map_or(&mut self.text, |child| &mut child.tail).push_str(text);
    }

    /// Returns all text outside the children, trimmed.
    pub(super) fn own_text(&self) -> String {
        let tails: String = self.children.iter().map(|child| child.tail.as_str()).collect();
        format!("{}{tails}", self.text).trim().to_owned()
    }

    pub(super) fn refuse(&self, what: &str) -> Fault {
        self.place.fault_here(Reason::BadDocument, &format!("<{}> {what}", self.name))
    }

    pub(super) fn take_even_empty(&mut self, name: &str) -> Option<String> {
        let at = self.attributes.iter().position(|(key, _)| key == name)?;
        Some(self.attributes.remove(at).1)
    }

    /// Templates leave an attribute empty where they mean none.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        Some(self.take_even_empty(name)?.trim().to_owned()).filter(|value| !value.is_empty())
    }

    pub(super) fn take_number(
        &mut self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>, Fault> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            let least = range.start();
            let most = range.end();
            self.refuse(&format!("{name}=\"{text}\": write a whole number from {least} to {most}"))
        })
    }

    /// Takes one of these words, written in any case. The first is the default.
    pub(super) fn take_keyword(
        &mut self,
        name: &str,
        words: &[&'static str],
    ) -> Result<&'static str, Fault> {
        let text = self.take(name).unwrap_or_default();
        let word = words.iter().find(|word| text.is_empty() || word.eq_ignore_ascii_case(&text));
        word.copied()
            .ok_or_else(|| self.refuse(&format!("{name}=\"{text}\": write {}", words.join(" or "))))
    }

    pub(super) fn take_flag(&mut self, name: &str, default: bool) -> Result<bool, Fault> {
        let words = if default { ["true", "false"] } else { ["false", "true"] };
        Ok(self.take_keyword(name, &words)? == "true")
    }
}
