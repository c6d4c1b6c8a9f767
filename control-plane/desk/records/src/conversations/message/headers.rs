//! What an e-mail has besides its text and files.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Of one mail, in To, Cc and Bcc together.
pub const RECIPIENTS_MAX: usize = 50;

/// The names that mail programs give the sender's line above a quoted or forwarded mail, in lower case.
pub const FROM_NAMES: [&str; 19] = [
    "from",
    "von",
    "de",
    "da",
    "van",
    "från",
    "fra",
    "kimden",
    "dari",
    "daripada",
    "từ",
    "จาก",
    "от",
    "من",
    "发件人",
    "寄件者",
    "寄件人",
    "差出人",
    "보낸 사람",
];

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MailAuthentication")]
pub enum Authentication {
    /// DMARC has passed, or DKIM for exactly the sender's domain.
    Verified,
    Unverified,
    /// DMARC has failed.
    Failed,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MailAuthor")]
pub struct Author {
    pub address: String,
    pub name: String,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "MailHeaders")]
pub struct Headers {
    /// The sender of a received mail.
    pub from: Option<Author>,
    /// The `From` of a form or list that has named the sender in another header, or of a user who has forwarded it.
    pub via: Option<String>,
    /// A `Reply-To` that is not the sender. It gets a reply only if an agent adds it.
    pub reply_to: Option<String>,
    /// The whole subject of a received mail, if its conversation has another one, or only its beginning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    pub to: Vec<String>,
    pub cc: Vec<String>,
    pub bcc: Vec<String>,
    /// The names that a received mail gives to those in `to` and `cc`, by address.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, String>,
    /// Only of a received mail.
    pub authentication: Option<Authentication>,
    /// The offset from UTC in the `Date` of a received mail, unless it is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset_s: Option<i32>,
    /// Its sender is not the conversation's customer.
    pub is_participant: bool,
    /// The HTML of a reply in Markdown, with its signature.
    pub html: Option<String>,
    pub signature: String,
    /// The message that a reply quotes.
    pub quoted_id: Option<String>,
    /// Read when the reply is sent, so that an erasure leaves no copy.
    #[serde(skip)]
    pub quotation: Option<Quotation>,
}

#[derive(Clone)]
pub struct Quotation {
    pub author: Author,
    /// In the time zone of its author or of the customer, if one is known.
    pub date: String,
    pub text: String,
}

/// How a received mail relates to others.
#[derive(Default)]
pub struct References {
    pub own_id: Option<String>,
    /// The ids in `References` and `In-Reply-To`.
    pub earlier_ids: Vec<String>,
    /// `Reply-To`, or else `From`. 0.3.0 took it for the sender, so it is part of the key against duplicates.
    pub reply_address: String,
    /// The addresses in its headers that lead to this mailbox.
    pub own_addresses: Vec<String>,
    /// It is an out-of-office reply, a read receipt or a reaction.
    pub is_auto_reply: bool,
    pub forward: Option<Forward>,
}

/// The mail that a mail forwards.
pub struct Forward {
    pub from: Author,
    pub subject: String,
    pub text: String,
    /// What comes before that text, with the forwarded header.
    pub comment: String,
}

impl Headers {
    /// Returns the addresses that every recipient can see, the sender's first.
    pub(in crate::conversations) fn visible(&self) -> impl Iterator<Item = &String> {
        self.from.iter().map(|from| &from.address).chain(&self.to).chain(&self.cc)
    }

    /// Returns whether it had one of the addresses.
    pub(in crate::conversations) fn remove_recipients(
        &mut self,
        is_removed: impl Fn(&str) -> bool,
    ) -> bool {
        let mut had_one = self.reply_to.take_if(|address| is_removed(address)).is_some();
        for list in [&mut self.to, &mut self.cc, &mut self.bcc] {
            had_one |= list.extract_if(.., |address| is_removed(address)).count() > 0;
        }
        self.names.retain(|address, _| !is_removed(address));
        had_one
    }

    /// Leaves only what names no customer.
    pub(crate) fn without_addresses(self) -> Self {
        let Self { subject, authentication, is_participant, html, signature, quoted_id, .. } = self;
        Self {
            subject,
            authentication,
            is_participant,
            html,
            signature,
            quoted_id,
            ..Self::default()
        }
    }
}
