//! Turns a message into a mail.

use anyhow::{Result, anyhow};
use desk_records::conversations::channel::Outgoing;
use desk_records::conversations::message::headers::{Headers, Quotation};
use lettre::Address;
use lettre::message::header::{ContentTransferEncoding, ContentType, HeaderName, HeaderValue};
use lettre::message::{Attachment, Body, Mailbox, MessageBuilder, MultiPart, SinglePart};

use desk_platform::markdown;

/// RFC 3834, and what Exchange has in its place.
const AUTOMATIC: [(&str, &str); 2] =
    [("Auto-Submitted", "auto-replied"), ("X-Auto-Response-Suppress", "All")];
const QUOTATION_STYLE: &str = "margin:0 0 0 .8ex;border-left:1px solid #ccc;padding-left:1ex";

fn subject(from: &Mailbox, message: &Outgoing<'_>) -> String {
    let subject = message.subject;
    let is_marked = subject.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("re:"));
    if subject.is_empty() {
        from.name.clone().unwrap_or_else(|| from.email.to_string())
    } else if message.received_at.is_some() && !is_marked {
        format!("Re: {subject}")
    } else {
        subject.to_owned()
    }
}

/// Writes the domain in Punycode, which needs no SMTPUTF8.
pub(super) fn to_ascii(address: &str) -> Result<Address> {
    let address: Address = address.parse()?;
    if address.domain().is_ascii() {
        return Ok(address);
    }
    Ok(Address::new(address.user(), url::quirks::domain_to_ascii(address.domain()))?)
}

fn head(mut from: Mailbox, message: &Outgoing<'_>, headers: &Headers) -> Result<MessageBuilder> {
    from.email = to_ascii(from.email.as_ref())?;
    let id = format!("<{}@{}>", message.id, from.email.domain());
    let earlier = message.reply_context;
    let mut builder = lettre::Message::builder()
        // Some relays replace `Message-ID`. Answers and bounces then still have our id.
        .references(format!("{earlier} {id}").trim_start().to_owned())
        .message_id(Some(id))
        .subject(subject(&from, message))
        .from(from);
    let customer = [message.to.address.clone()];
    let to = if message.content.mail.is_some() { &*headers.to } else { &customer };
    let lists: [(_, fn(_, _) -> _); 3] = [
        (to, MessageBuilder::to),
        (&headers.cc, MessageBuilder::cc),
        (&headers.bcc, MessageBuilder::bcc),
    ];
    for (addresses, add) in lists {
        // The envelope refuses an invalid address, and the others still get the mail.
        for address in addresses.iter().filter_map(|address| to_ascii(address).ok()) {
            builder = add(builder, Mailbox::new(None, address));
        }
    }
    if let Some(parent) = earlier.rsplit(' ').next().filter(|parent| !parent.is_empty()) {
        builder = builder.in_reply_to(parent.to_owned());
    }
    for (name, value) in AUTOMATIC.into_iter().filter(|_| message.content.is_automatic) {
        let name = HeaderName::new_from_ascii_str(name);
        builder = builder.raw_header(HeaderValue::new(name, value.to_owned()));
    }
    Ok(builder)
}

/// It has no words, so that it suits a reply in any language.
fn attribution(Quotation { author, date, .. }: &Quotation) -> String {
    let name = desk_platform::words::excerpt(&author.name, 200);
    format!("{date}, {}:", format!("{name} <{}>", author.address).trim_start())
}

/// Returns the plain text, and the HTML if there is any.
fn bodies(text: &str, headers: &Headers) -> (String, Option<String>) {
    let mut plain = text.to_owned();
    let mut html = headers.html.as_ref().map(|html| format!("<div dir=\"auto\">{html}</div>\n"));
    if !headers.signature.is_empty() {
        plain += &format!("\n\n-- \n{}", headers.signature);
    }
    if let Some(quotation) = headers.quotation.as_ref().filter(|it| !it.text.is_empty()) {
        let attribution = attribution(quotation);
        plain += &format!("\n\n{attribution}\n");
        plain.extend(
            quotation.text.lines().map(|line| format!("> {line}").trim_end().to_owned() + "\n"),
        );
        if let Some(html) = &mut html {
            let [attribution, text] =
                [&attribution, &quotation.text].map(|it| markdown::escape(it));
            *html += &format!(
                "<p>{attribution}</p>\n<blockquote type=\"cite\" dir=\"auto\" style=\"{QUOTATION_STYLE}\">{text}</blockquote>\n"
            );
        }
    }
    (plain, html)
}

/// `files` are the contents of the attachments.
pub(super) fn compose(
    from: Mailbox,
    message: &Outgoing<'_>,
    files: Vec<Vec<u8>>,
) -> Result<lettre::Message> {
    let content = message.content;
    let none = Headers::default();
    let headers = content.mail.as_deref().unwrap_or(&none);
    let builder = head(from, message, headers)?;
    let mut parts = match (bodies(&content.text, headers), files.is_empty()) {
        ((plain, None), true) => return Ok(builder.singlepart(SinglePart::plain(plain))?),
        ((plain, None), false) => MultiPart::mixed().singlepart(SinglePart::plain(plain)),
        ((plain, Some(html)), true) => MultiPart::alternative_plain_html(plain, html),
        ((plain, Some(html)), false) => {
            MultiPart::mixed().multipart(MultiPart::alternative_plain_html(plain, html))
        }
    };
    for (file, bytes) in content.attachments.iter().zip(files) {
        let media_type = ContentType::parse(&file.media_type)
            .or(ContentType::parse("application/octet-stream"))?;
        // Any other encoding would change the line ends.
        let body = Body::new_with_encoding(bytes, ContentTransferEncoding::Base64);
        let body = body.map_err(|_| anyhow!("a file cannot be encoded"))?;
        parts = parts.singlepart(Attachment::new(file.name.clone()).body(body, media_type));
    }
    Ok(builder.multipart(parts)?)
}
