//! Turns a mail into a message. What cannot be read completely is kept as an attachment.

mod automatic;
mod body;
mod bounce;
mod calendar;
mod charset;
mod fingerprint;
mod forward;
mod html_text;
mod part;
mod plain;
mod seven_bit;
mod smime;
#[cfg(test)]
mod tests;
mod tnef;

use desk_records::conversations::channel::{Incoming, Sender};
use desk_records::conversations::message::Content;
use desk_records::conversations::message::attachments::Attachment;
use desk_records::conversations::message::headers::{Authentication, References};
use desk_records::outbox::Bounce;
use mail_parser::{HeaderValue, Message, MessageParser};
use sha2::{Digest as _, Sha256};

use self::body::Body;
pub use super::addresses::Policy;
use super::addresses::{
    find_own, find_sender, first_author, has_further_recipients, header, read_headers,
};
use super::limits;

const REFERENCES_MAX: usize = 20;

#[derive(Default)]
pub struct Mail {
    pub raw: Vec<u8>,
    /// `raw` is only the header.
    pub is_cut: bool,
    pub policy: Policy,
}

pub fn parse(mail: &Mail) -> Option<(Incoming, Option<Bounce>)> {
    if !limits::is_parsable(&mail.raw) {
        let start = mail.raw.get(..limits::HEADER_BYTES_MAX).unwrap_or(&mail.raw);
        let mut incoming = read_message(mail, &mut MessageParser::default().parse_headers(start)?);
        let why = "this e-mail has too many parts, headers or levels of forwarded mail";
        keep_original(&mut incoming.content, mail, Some(why));
        return Some((incoming, None));
    }
    let mut message = MessageParser::default().parse(&mail.raw)?;
    let incoming = read_message(mail, &mut message);
    let bounce = bounce::read(mail, &message, &incoming.content.text);
    Some((incoming, bounce))
}

/// Also returns the mail's report about one of ours, if it has one.
pub async fn read(mail: Mail) -> (Incoming, Option<Bounce>) {
    let mail = std::sync::Arc::new(mail);
    let shared = mail.clone();
    // In a task of its own, a panic of the parser cannot stop the mailbox.
    let parse = move || parse(&shared);
    tokio::task::spawn_blocking(parse).await.ok().flatten().unwrap_or_else(|| {
        let mut content = Content { is_automatic: true, ..Content::default() };
        keep_original(&mut content, &mail, Some("this is no e-mail that desk can read"));
        (
            Incoming { id: hex::encode(Sha256::digest(&mail.raw)), content, ..Incoming::default() },
            None,
        )
    })
}

fn keep_original(content: &mut Content, mail: &Mail, problem: Option<&str>) {
    const NAME: &str = "original.eml";
    content.problem = problem.map(str::to_owned);
    content.attachments.pop_if(|file| file.name == NAME && file.size == mail.raw.len());
    content.attachments.push(Attachment::new(NAME, "", mail.raw.clone()));
}

fn read_body(mail: &Mail, message: &mut Message<'_>) -> Body {
    let mut body = Body::of(message);
    if mail.is_cut {
        let why = "this e-mail is larger than 40 MiB: open it in the mailbox";
        body.content = Content { problem: Some(why.to_owned()), ..Content::default() };
        return body;
    }
    if find_sender(message).is_none() {
        body.problem.get_or_insert("this e-mail has no sender");
    }
    if body.problem.is_some() || body.content.guessed_charset.is_some() {
        keep_original(&mut body.content, mail, body.problem);
    }
    if body.content.problem.is_none() && has_further_recipients(message) {
        let why = "this e-mail has more than 50 recipients: the others get no reply, and are only in the mailbox";
        body.content.problem = Some(why.to_owned());
    }
    body
}

fn ids<'a>(value: &'a HeaderValue<'_>) -> impl Iterator<Item = &'a str> {
    value.as_text_list().unwrap_or_default().iter().flat_map(|text| {
        // Without angle brackets, the parser takes a list for one id.
        let listed =
            Vec::from_iter(text.split([' ', '\t', '\r', '\n', ',']).filter(|id| !id.is_empty()));
        if listed.iter().all(|id| id.contains('@')) { listed } else { vec![text.as_ref()] }
    })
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

fn read_message(mail: &Mail, message: &mut Message<'_>) -> Incoming {
    let id = fingerprint::of(mail, message);
    let Body { mut content, has_attached_mail, .. } = read_body(mail, message);
    let message = &*message;
    content.mail = read_headers(&mail.policy, message).map(Box::new);
    let sender = read_sender(&content);
    let subject = message.subject().unwrap_or_default();
    let is_auto_reply = content.is_automatic || automatic::is_auto_reply(message, &sender.address);
    content.is_automatic = is_auto_reply
        || automatic::is_report(message)
        || sender.address.is_empty()
        || sender.address.eq_ignore_ascii_case(&mail.policy.own);
    let mut chain = Vec::from_iter(
        ids(message.references()).chain(ids(message.in_reply_to())).chain(message.message_id()),
    );
    chain.retain(|id| {
        id.len() < 900 && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte))
    });
    chain.dedup();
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
        is_auto_reply,
        forward: forward::read(subject, &content.text, has_attached_mail).filter(|it| {
            it.from.address != sender.address && !mail.policy.is_form(&it.from.address)
        }),
    });
    Incoming {
        id,
        is_bulk: automatic::is_bulk(message, &sender.address),
        sender,
        content,
        language: header(message, "Content-Language").map(str::to_owned),
        subject: subject.to_owned(),
        thread,
        references,
        reply_context: Vec::from_iter(chain.iter().map(|id| format!("<{id}>"))).join(" "),
        ..Incoming::default()
    }
}
