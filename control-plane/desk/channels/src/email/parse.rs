//! Turns a mail into a message. What cannot be read completely is kept as an attachment.

use desk_platform::keys::hex;
use desk_platform::words::excerpt;
use desk_records::conversations::attachments::Attachment;
use desk_records::conversations::channel::{Incoming, Receipt, Sender, Target};
use desk_records::conversations::mail::headers::{Authentication, References};
use desk_records::conversations::message::{Content, Status};
use mail_parser::{HeaderValue, Message, MessageParser, MessagePart, MimeHeaders as _, PartType};
use sha2::{Digest as _, Sha256};

pub use super::addresses::Policy;
use super::addresses::{find_own, first_author, header, read_headers};
use super::limits;

const ATTACHMENTS_MAX: usize = 50;
const FORWARD_DEPTH_MAX: usize = 3;
const REFERENCES_MAX: usize = 20;

#[derive(Default)]
pub struct Mail {
    pub raw: Vec<u8>,
    /// `raw` is only the header.
    pub is_cut: bool,
    pub policy: Policy,
}

pub fn parse(mail: &Mail) -> Option<(Incoming, Option<Receipt>)> {
    if !limits::is_parsable(&mail.raw) {
        let start = mail.raw.get(..limits::HEADER_BYTES_MAX).unwrap_or(&mail.raw);
        let mut incoming = read_message(mail, &MessageParser::default().parse_headers(start)?);
        let why = "this e-mail has too many parts, headers or levels of forwarded mail";
        keep_original(&mut incoming.content, mail, why);
        return Some((incoming, None));
    }
    let message = MessageParser::default().parse(&mail.raw)?;
    Some((read_message(mail, &message), read_bounce(mail, &message)))
}

/// Also returns a receipt if the mail reports that one of ours has bounced.
pub async fn read(mail: Mail) -> (Incoming, Option<Receipt>) {
    let mail = std::sync::Arc::new(mail);
    let shared = mail.clone();
    // In a task of its own, a panic of the parser cannot stop the mailbox.
    let parse = move || parse(&shared);
    tokio::task::spawn_blocking(parse).await.ok().flatten().unwrap_or_else(|| {
        let mut content = Content { is_automatic: true, ..Content::default() };
        keep_original(&mut content, &mail, "this is no e-mail that desk can read");
        (Incoming { id: hex(&Sha256::digest(&mail.raw)), content, ..Incoming::default() }, None)
    })
}

fn keep_original(content: &mut Content, mail: &Mail, why: &str) {
    content.problem = Some(why.to_owned());
    content.attachments.push(Attachment::new("original.eml", "", mail.raw.clone()));
}

fn has_type(part: &MessagePart<'_>, name: &str) -> bool {
    media_type(part).eq_ignore_ascii_case(name)
}

fn media_type(part: &MessagePart<'_>) -> String {
    let declared = part.content_type();
    declared
        .map(|it| format!("{}/{}", it.ctype(), it.subtype().unwrap_or_default()))
        .unwrap_or_default()
}

/// RFC 3834 §2, and what programs write in its place.
fn is_automatic(mail: &Mail, message: &Message<'_>, sender: &str) -> bool {
    let value = |name| header(message, name).map(str::to_lowercase);
    value("Auto-Submitted").is_some_and(|value| !value.starts_with("no"))
        || value("Precedence").is_some_and(|value| value == "auto_reply")
        || ["X-Autoreply", "X-Autorespond"].iter().any(|name| header(message, name).is_some())
        || header(message, "Return-Path") == Some("<>")
        || has_type(message.root_part(), "multipart/report")
        || sender.is_empty()
        || sender.eq_ignore_ascii_case(&mail.policy.own)
}

fn is_bulk(message: &Message<'_>, sender: &str) -> bool {
    let user = sender.split('@').next().unwrap_or_default().replace(['-', '_', '.'], "");
    let precedence = header(message, "Precedence").unwrap_or_default().to_lowercase();
    ["bulk", "junk", "list"].contains(&precedence.as_str())
        || ["List-Id", "List-Unsubscribe"].iter().any(|name| header(message, name).is_some())
        || ["mailerdaemon", "postmaster", "noreply", "donotreply"].contains(&user.as_str())
}

/// Returns the part's own bytes, which for a text are not converted to UTF-8.
fn file_bytes(message: &Message<'_>, part: &MessagePart<'_>) -> Vec<u8> {
    let raw = message
        .raw_message
        .get(part.offset_body as usize..part.offset_end as usize)
        .filter(|_| part.is_text());
    let decoded = raw.and_then(|raw| match part.encoding {
        mail_parser::Encoding::None => Some(raw.to_vec()),
        mail_parser::Encoding::Base64 => mail_parser::decoders::base64::base64_decode(raw),
        mail_parser::Encoding::QuotedPrintable => {
            mail_parser::decoders::quoted_printable::quoted_printable_decode(raw)
        }
    });
    decoded.unwrap_or_else(|| part.contents().to_vec())
}

fn read_body(content: &mut Content, message: &Message<'_>, depth: usize) {
    for index in 0..message.text_body_count() {
        content.text += message.body_text(index).unwrap_or_default().replace("\r\n", "\n").trim();
        content.text += "\n\n";
    }
    for part in message.attachments() {
        let name = part.attachment_name().unwrap_or(if part.is_message() {
            "forwarded.eml"
        } else {
            "file"
        });
        let mut file = Attachment::new(name, &media_type(part), file_bytes(message, part));
        file.content_id = part.content_id().map(str::to_owned);
        content.attachments.push(file);
        if let Some(inner) = part.message().filter(|_| depth < FORWARD_DEPTH_MAX) {
            let from = first_author(inner.from()).unwrap_or_default().address;
            content.text += &format!(
                "----------\nFrom: {from}\nSubject: {}\n\n",
                inner.subject().unwrap_or_default()
            );
            read_body(content, inner, depth + 1);
        }
    }
}

fn read_content(mail: &Mail, message: &Message<'_>) -> Content {
    let mut content = Content::default();
    if mail.is_cut {
        content.problem =
            Some("this e-mail is larger than 40 MiB: open it in the mailbox".to_owned());
        return content;
    }
    read_body(&mut content, message, 0);
    content.text = content.text.trim().replace('\0', "");
    let pages = message.html_bodies().filter_map(|part| {
        if let PartType::Html(html) = &part.body { Some(&**html) } else { None }
    });
    content.html = Some(String::from_iter(pages))
        .filter(|html| !html.is_empty())
        .map(|html| Attachment::new("html", "", html));
    let is_garbled = [&*content.text, message.subject().unwrap_or_default()]
        .iter()
        .any(|text| text.contains('\u{fffd}'));
    if content.attachments.len() > ATTACHMENTS_MAX {
        content.attachments.truncate(ATTACHMENTS_MAX);
        keep_original(&mut content, mail, "further attachments are only in original.eml");
    } else if is_garbled || message.parts.iter().any(|part| part.is_encoding_problem) {
        keep_original(
            &mut content,
            mail,
            "parts of this e-mail are damaged, or in an undeclared character set",
        );
    }
    content
}

fn ids<'a>(value: &'a HeaderValue<'_>) -> impl Iterator<Item = &'a str> {
    value.as_text_list().unwrap_or_default().iter().map(AsRef::as_ref)
}

/// Returns our message that a `Message-ID` may name. A relay may have replaced ours by its own.
fn read_target(mail: &Mail, id: &str) -> Option<Target> {
    let (id, domain) = id.split_once('@')?;
    let is_own = mail.policy.own.rsplit('@').next()?.eq_ignore_ascii_case(domain)
        && uuid::Uuid::try_parse(id).is_ok();
    Some(if is_own { Target::Own(id.to_owned()) } else { Target::Provider(id.to_owned()) })
}

fn read_sender(content: &Content) -> Sender {
    let headers = content.mail.as_deref();
    let Some(from) = headers.and_then(|it| it.from.clone()) else { return Sender::default() };
    Sender {
        email: Some(from.address.clone()),
        address: from.address,
        name: from.name,
        is_verified: headers.is_some_and(|it| it.authentication == Some(Authentication::Verified)),
        ..Sender::default()
    }
}

fn read_message(mail: &Mail, message: &Message<'_>) -> Incoming {
    let mut content = read_content(mail, message);
    content.mail = read_headers(&mail.policy, message).map(Box::new);
    let sender = read_sender(&content);
    content.is_automatic = is_automatic(mail, message, &sender.address);
    if sender.address.is_empty() && content.problem.is_none() {
        keep_original(&mut content, mail, "this e-mail has no sender");
    }
    let mut chain = Vec::from_iter(
        ids(message.references()).chain(ids(message.in_reply_to())).chain(message.message_id()),
    );
    chain.retain(|id| {
        id.len() < 900 && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte))
    });
    chain.dedup();
    // Some programs give all their mail one Message-ID, and a migration changes the other headers.
    let mut digest = Sha256::new();
    let sizes = Vec::from_iter(content.attachments.iter().map(|file| (&file.name, file.size)));
    digest.update(
        serde_json::json!([
            message.message_id(),
            header(message, "Date"),
            message.subject(),
            content.text,
            sizes
        ])
        .to_string(),
    );
    let id = hex(&digest.finalize());
    let thread = chain.first().map_or_else(|| id.clone(), |root| (*root).to_owned());
    if chain.len() > REFERENCES_MAX {
        chain.drain(1..=chain.len() - REFERENCES_MAX);
    }
    let own_id = message.message_id().filter(|id| chain.contains(id));
    let earlier = chain.iter().filter(|id| Some(**id) != own_id);
    let references = content.mail.as_ref().map(|headers| References {
        own_id: own_id.map(str::to_owned),
        earlier_ids: earlier.map(|id| (*id).to_owned()).collect(),
        reply_address: first_author(message.reply_to())
            .or_else(|| first_author(message.from()))
            .unwrap_or_default()
            .address,
        own_addresses: find_own(&mail.policy, message, headers),
    });
    Incoming {
        id,
        is_bulk: is_bulk(message, &sender.address),
        sender,
        content,
        language: header(message, "Content-Language").map(str::to_owned),
        subject: message.subject().unwrap_or_default().to_owned(),
        thread,
        references,
        reply_context: Vec::from_iter(chain.iter().map(|id| format!("<{id}>"))).join(" "),
        rank: 0,
    }
}

/// RFC 3464. A warning of a delay is no failure.
fn read_bounce(mail: &Mail, message: &Message<'_>) -> Option<Receipt> {
    let is_report = has_type(message.root_part(), "multipart/report");
    let status = message
        .parts
        .iter()
        .find(|part| is_report && media_type(part).to_lowercase().ends_with("delivery-status"))?;
    let status = String::from_utf8_lossy(status.contents())
        .replace("\r\n", "\n")
        .replace("\n ", " ")
        .replace("\n\t", " ");
    let field = |name: &str| {
        let mut fields = status.lines().filter_map(|line| line.split_once(':'));
        fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let target = message
        .parts
        .iter()
        .filter(|part| part.is_message() || has_type(part, "text/rfc822-headers"))
        .find_map(|part| {
            read_target(
                mail,
                MessageParser::default().parse_headers(part.contents())?.message_id()?,
            )
        })?;
    let has_failed = field("Action")?.eq_ignore_ascii_case("failed");
    let reason = excerpt(field("Diagnostic-Code").or(field("Status")).unwrap_or_default(), 300);
    Some(Receipt {
        target,
        status: if has_failed { Status::Failed } else { Status::Sent },
        problem: has_failed.then(|| format!("it has bounced: {reason}")),
    })
}
