//! Finds the mail that a mail forwards, by the header that mail programs write into the text.

use desk_platform::error::read_email;
use desk_platform::words::excerpt;
use desk_records::conversations::message::headers::{Author, FROM_NAMES, Forward};

const PREFIXES: [&str; 11] =
    ["fwd", "fw", "wg", "tr", "rv", "enc", "doorst", "转发", "轉寄", "転送", "إعادة توجيه"];
const NAME_CHARS_MAX: usize = 20;

/// Splits `Name: value`, also if it is quoted or bold.
fn split_field(line: &str) -> Option<(String, &str)> {
    let (name, value) = line.split_once([':', '：'])?;
    let name = name.trim_matches(|c: char| c.is_whitespace() || c == '>' || c == '*');
    let is_name = (1..=NAME_CHARS_MAX).contains(&name.chars().count());
    is_name.then(|| (name.to_lowercase(), value.trim_start_matches('*').trim()))
}

/// Returns the rest of a subject that begins with `Fwd:`.
pub(super) fn strip_prefix(subject: &str) -> Option<&str> {
    split_field(subject).filter(|(name, _)| PREFIXES.contains(&name.as_str())).map(|(_, rest)| rest)
}

/// Reads `Name <address>` and `Name [mailto:address]`.
fn read_author(line: &str) -> Option<Author> {
    let (_, value) = split_field(line).filter(|(name, _)| FROM_NAMES.contains(&name.as_str()))?;
    let mut words = value.split(|c: char| c.is_whitespace() || "<>[]():\"".contains(c));
    let address = read_email("", words.rfind(|word| word.contains('@'))?).ok()?;
    let name = value.split(['<', '[']).next().filter(|name| !name.contains('@'));
    let name = name.unwrap_or_default().trim_matches([' ', '"', '\'', '*']);
    Some(Author { address, name: excerpt(name, 200) })
}

/// `is_attached` says that the text ends in that of an attached mail.
pub(super) fn read(subject: &str, text: &str, is_attached: bool) -> Option<Forward> {
    let is_reply =
        split_field(subject).is_some_and(|(name, _)| ["re", "aw"].contains(&name.as_str()));
    let mut rest = match text.find("----------\nFrom: ").filter(|_| is_attached && !is_reply) {
        Some(start) => text.get(start..)?,
        None => strip_prefix(subject).map(|_| text)?,
    };
    let subject = strip_prefix(subject).unwrap_or(subject);
    let (from, is_quoted) = loop {
        let (line, next) = rest.split_once('\n')?;
        rest = next;
        if let Some(from) = read_author(line)
            && split_field(rest.lines().next()?).is_some()
        {
            break (from, line.starts_with('>'));
        }
    };
    let fields = rest.split_inclusive('\n').take_while(|line| split_field(line).is_some());
    let (comment, body) =
        text.split_at(text.len() - rest.len() + fields.map(str::len).sum::<usize>());
    let mut original = String::new();
    for line in body.split_inclusive('\n') {
        let unquoted = line.strip_prefix("> ").or(line.strip_prefix('>'));
        original += unquoted.filter(|_| is_quoted).unwrap_or(line);
    }
    Some(Forward {
        from,
        subject: subject.to_owned(),
        text: original.trim().to_owned(),
        comment: comment.trim().to_owned(),
    })
}
