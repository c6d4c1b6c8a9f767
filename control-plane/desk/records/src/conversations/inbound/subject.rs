//! The subject of a received mail.

use desk_platform::words::excerpt;

/// Of a conversation. Its mail keeps a longer one.
const CHARS_MAX: usize = 200;
const REPLY_PREFIXES: [&str; 19] = [
    "re",
    "aw",
    "sv",
    "vs",
    "antw",
    "odp",
    "res",
    "r",
    "ynt",
    "bls",
    "trả lời",
    "ตอบกลับ",
    "回复",
    "答复",
    "回覆",
    "答覆",
    "返信",
    "회신",
    "رد",
];

pub(super) fn shorten(subject: &str) -> String {
    excerpt(subject, CHARS_MAX)
}

/// Returns the rest of a subject that begins with `Re:`, however often.
pub(super) fn strip_reply_prefixes(subject: &str) -> Option<&str> {
    std::iter::successors(Some(subject), |rest| {
        let (prefix, rest) = rest.split_once([':', '：'])?;
        REPLY_PREFIXES.contains(&prefix.trim().to_lowercase().as_str()).then(|| rest.trim())
    })
    .skip(1)
    .last()
}

pub(super) fn without_prefixes(subject: &str) -> &str {
    strip_reply_prefixes(subject).unwrap_or(subject)
}

/// Returns a mail's subject if it says more than that of its conversation.
pub(super) fn find_new(subject: &str, known: &str) -> Option<String> {
    let whole = excerpt(subject, usize::MAX);
    let is_known = ["", without_prefixes(known)].contains(&without_prefixes(&whole));
    (!is_known).then_some(whole)
}
