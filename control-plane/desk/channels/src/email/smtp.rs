//! One SMTP transaction (RFC 5321 §3.3), in which the server may refuse single recipients.
//!
//! lettre's own `send` gives up at the first refusal, or does not say who was refused.

use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow};
use desk_platform::error::Retry;
use desk_records::conversations::channel::adapter::{Envelope, RecipientError, refused};
use lettre::Address;
use lettre::transport::smtp;
use lettre::transport::smtp::client::AsyncSmtpConnection;
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{Extension, MailBodyParameter, MailParameter};
use lettre::transport::smtp::response::{Response, Severity};
use tokio::time::timeout;

use super::compose::to_ascii;

const ENVELOPE_TIMEOUT: Duration = Duration::from_secs(120);
const DATA_TIMEOUT: Duration = Duration::from_secs(300);
const QUEUE_ID_BYTES_MIN: usize = 8;

/// An error without a marker leaves it open whether the server has acted.
fn classify(error: &smtp::Error) -> Error {
    if error.is_transient() {
        anyhow!("{error}").context(Retry::SOON)
    } else if error.is_permanent() || error.is_client() {
        refused(error.to_string())
    } else {
        anyhow!("{error}")
    }
}

fn is_ascii(address: &Address) -> bool {
    address.user().is_ascii()
}

/// Returns whether the server has accepted a recipient, and waits for the text.
async fn send_envelope(
    connection: &mut AsyncSmtpConnection,
    from: &Address,
    text: &[u8],
    Envelope { recipients, refusals, last_check }: &mut Envelope<'_>,
) -> Result<bool> {
    let [has_utf8, has_eight_bits] = [Extension::SmtpUtfEight, Extension::EightBitMime]
        .map(|extension| connection.server_info().supports_feature(extension));
    let mut parameters = Vec::new();
    let is_international = |it: &String| to_ascii(it).is_ok_and(|it| !is_ascii(&it));
    if has_utf8 && (!is_ascii(from) || recipients.iter().any(is_international)) {
        parameters.push(MailParameter::SmtpUtfEight);
    }
    if !text.is_ascii() {
        anyhow::ensure!(has_eight_bits, refused("the mail server lacks 8BITMIME"));
        parameters.push(MailParameter::Body(MailBodyParameter::EightBitMime));
    }
    let begin = Mail::new(Some(from.clone()), parameters);
    connection.command(begin).await.map_err(|error| classify(&error))?;
    let mut has_recipient = false;
    for address in *recipients {
        let error = match to_ascii(address) {
            Err(_) => refused("the address is not valid"),
            Ok(to) if !has_utf8 && !is_ascii(&to) => {
                refused("the mail server lacks SMTPUTF8, which this address needs")
            }
            Ok(to) => match connection.command(Rcpt::new(to, Vec::new())).await {
                Ok(_) => {
                    has_recipient = true;
                    continue;
                }
                Err(error) if error.status().is_some() => classify(&error),
                Err(error) => return Err(classify(&error)),
            },
        };
        refusals.push(RecipientError { address: address.clone(), error });
    }
    if has_recipient {
        if let Some(check) = last_check.take() {
            check.await?;
        }
        let answer = connection.command(Data).await.map_err(|error| classify(&error))?;
        let is_ready = answer.code().severity == Severity::PositiveIntermediate;
        anyhow::ensure!(is_ready, "the server has answered DATA with {}", answer.code());
    }
    Ok(has_recipient)
}

/// Returns the id in an answer such as `250 Ok 0100019a-000000`, which a relay may use as `Message-ID`.
fn read_queue_id(response: &Response) -> Option<String> {
    let words = response.message().flat_map(|line| line.split([' ', '<', '>', '=']));
    let ids = words.filter_map(|word| word.split('@').next());
    let ids = ids
        .filter(|id| id.len() >= QUEUE_ID_BYTES_MIN && id.contains(|c: char| c.is_ascii_digit()));
    ids.max_by_key(|id| id.len()).map(str::to_owned)
}

/// Returns the server's id of the mail. The result holds for those who are not among the refusals.
pub(super) async fn transmit(
    mut connection: AsyncSmtpConnection,
    mail: &lettre::Message,
    envelope: &mut Envelope<'_>,
) -> Result<Option<String>> {
    const SILENT: &str = "the server did not answer";
    let from = mail.envelope().from().ok_or_else(|| refused("the mail has no sender"))?;
    let text = mail.formatted();
    let envelope = send_envelope(&mut connection, from, &text, envelope);
    let accepted = timeout(ENVELOPE_TIMEOUT, envelope).await.ok().context(SILENT).flatten();
    let mut id = None;
    // Until the text has ended, the server has nothing to deliver.
    if accepted.map_err(Retry::unless_decided)? {
        let answer = timeout(DATA_TIMEOUT, connection.message(&text)).await.ok().context(SILENT)?;
        let answer = answer.map_err(|error| classify(&error))?;
        let is_taken = answer.code().severity == Severity::PositiveCompletion;
        anyhow::ensure!(is_taken, "the server has answered the mail with {}", answer.code());
        id = read_queue_id(&answer);
    }
    drop(timeout(Duration::from_secs(2), connection.quit()).await);
    Ok(id)
}
