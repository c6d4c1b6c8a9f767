//! Finds the sender's own words in a mail. The pages fold the same forms of quotation, by `quotations.ts`.

use crate::conversations::message::headers::FROM_NAMES;

const FORWARD: [&str; 7] =
    ["forward", "weitergeleitet", "reenviad", "transféré", "encaminhad", "转发", "転送"];
const NAME_CHARS_MAX: usize = 20;
/// Those that follow `From:`.
const FIELDS_MIN: usize = 3;

/// Returns the name in a line such as `Sent: Monday`.
fn field_name(line: &str) -> Option<String> {
    let name = line.split_once([':', '：'])?.0.trim_start_matches('*').trim_end();
    let is_name = (1..=NAME_CHARS_MAX).contains(&name.chars().count())
        && !name.contains(|c: char| c.is_ascii_punctuation() || c.is_numeric());
    is_name.then(|| name.to_lowercase())
}

fn is_rule(line: &str) -> bool {
    line.starts_with("________") || (line.starts_with("--") && line.ends_with("--"))
}

/// Returns the line at which Outlook's header begins the earlier mail, unless that is forwarded.
fn find_header(lines: &[&str]) -> Option<usize> {
    let is_header = |block: &[&str]| {
        let from = block.first().and_then(|line| field_name(line));
        from.is_some_and(|name| FROM_NAMES.contains(&name.as_str()))
            && block.iter().all(|line| field_name(line).is_some())
    };
    let start = lines.windows(1 + FIELDS_MIN).position(is_header)?;
    let mut earlier = lines.iter().take(start).map(|line| line.trim()).enumerate();
    let Some((before, previous)) = earlier.rfind(|(_, line)| !line.is_empty()) else {
        return Some(start);
    };
    let is_forward = FORWARD.iter().any(|word| previous.to_lowercase().contains(word))
        && (is_rule(previous) || previous.ends_with(':'));
    (!is_forward).then_some(if is_rule(previous) { before } else { start })
}

fn has_time(line: &str) -> bool {
    line.as_bytes().windows(3).any(|it| matches!(it, [b'0'..=b'9', b':', b'0'..=b'9']))
}

/// Removes a last line such as "On Monday at 9:12, Ana wrote:", which may be wrapped. It has a time or an address.
fn remove_introduction(own: &mut Vec<&str>) {
    own.pop_if(|line| line.trim().is_empty());
    let count = match own.as_slice() {
        [.., last] if !last.trim_end().ends_with([':', '：']) => 0,
        [.., last] if has_time(last) => 1,
        [wrapped, _] | [.., "", wrapped, _] if has_time(wrapped) => 2,
        [.., last] => usize::from(last.contains('@')),
        [] => 0,
    };
    own.truncate(own.len() - count);
}

pub(super) fn own_text(text: &str) -> String {
    let lines = Vec::from_iter(text.lines());
    let mut own = Vec::new();
    let mut was_quoted = false;
    for line in lines.iter().take(find_header(&lines).unwrap_or(lines.len())) {
        let is_quoted = line.starts_with('>');
        if !is_quoted {
            own.push(*line);
        } else if !was_quoted {
            remove_introduction(&mut own);
        }
        was_quoted = is_quoted;
    }
    own.join("\n").trim().to_owned()
}
