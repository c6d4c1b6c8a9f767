//! Tells mail that nobody has written from mail that only must not get an automatic answer.

use desk_platform::words::{fold, has_phrase, tokens};
use mail_parser::Message;

use super::{forward, part};
use crate::email::addresses::header;

/// What programs put before the subject of an out-of-office reply.
const REPLY_PREFIXES: [&str; 23] = [
    "automatic reply",
    "auto reply",
    "auto-reply",
    "autoreply",
    "out of office autoreply",
    "automatische antwort",
    "abwesenheitsnotiz",
    "automatisch antwoord",
    "reponse automatique",
    "respuesta automatica",
    "resposta automatica",
    "risposta automatica",
    "автоматический ответ",
    "رد تلقائي",
    "स्वचालित उत्तर",
    "自动答复",
    "自动回复",
    "自動回覆",
    "自動応答",
    "balasan otomatis",
    "balasan automatik",
    "trả lời tự động",
    "การตอบกลับอัตโนมัติ",
];
/// People write these too, so they count only in an answer that a program has marked.
const ABSENCE_PHRASES: [&str; 7] = [
    "out of office",
    "out of the office",
    "abwesend",
    "abwesenheit",
    "absent",
    "absence",
    "ausente",
];

fn value(message: &Message<'_>, name: &str) -> String {
    header(message, name).unwrap_or_default().to_lowercase()
}

/// RFC 3834 §5. Ticket systems and forms also put it on what people write.
fn is_marked(message: &Message<'_>) -> bool {
    let value = value(message, "Auto-Submitted");
    !value.is_empty() && !value.starts_with("no")
}

/// Returns whether it is an out-of-office reply or a read receipt.
pub(super) fn is_auto_reply(message: &Message<'_>, sender: &str) -> bool {
    let subject = message.subject().unwrap_or_default();
    let folded = fold(subject);
    let prefix = folded.split_once(':').map_or("", |(prefix, _)| prefix.trim());
    // Exchange puts it on redirected and forwarded mail too.
    let is_exchange_rule = value(message, "X-MS-Exchange-Inbox-Rules-Loop") == sender
        && forward::strip_prefix(subject).is_none();
    let subject_words = tokens(subject);
    let is_absence = is_exchange_rule
        || prefix == "auto"
        || ABSENCE_PHRASES.iter().any(|phrase| has_phrase(&subject_words, phrase));
    value(message, "Auto-Submitted").starts_with("auto-replied")
        || value(message, "Precedence") == "auto_reply"
        || ["X-Autoreply", "X-Autorespond"].iter().any(|name| header(message, name).is_some())
        || part::parameter(message.root_part(), "report-type") == "disposition-notification"
        || REPLY_PREFIXES.iter().any(|known| fold(known) == prefix)
        || (is_marked(message) && is_absence && header(message, "In-Reply-To").is_some())
}

pub(super) fn is_report(message: &Message<'_>) -> bool {
    header(message, "Return-Path") == Some("<>")
        || part::media_type(message.root_part()) == "multipart/report"
}

pub(super) fn is_bulk(message: &Message<'_>, sender: &str) -> bool {
    let user = sender.split('@').next().unwrap_or_default().replace(['-', '_', '.'], "");
    is_marked(message)
        || ["bulk", "junk", "list"].contains(&value(message, "Precedence").as_str())
        || ["List-Id", "List-Unsubscribe"].iter().any(|name| header(message, name).is_some())
        || ["mailerdaemon", "postmaster", "noreply", "donotreply"].contains(&user.as_str())
}
