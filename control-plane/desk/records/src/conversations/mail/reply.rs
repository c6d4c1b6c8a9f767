//! A reply's recipients, signature and quotation.

use anyhow::{Result, ensure};
use desk_platform::error::{forbidden, invalid};
use desk_platform::http::Context;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp};
use jiff::tz::{Offset, TimeZone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::participants::{self, Role, Roles};
use crate::conversations::Conversation;
use crate::conversations::channel::{self, Channel};
use crate::conversations::message::headers::{
    Authentication, Author, Headers, Quotation, RECIPIENTS_MAX,
};
use crate::conversations::message::{Content, Kind, Message};

/// How far back participants are offered.
const MESSAGES_READ: i64 = 30;

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Recipients {
    pub to: Vec<String>,
    pub cc: Vec<String>,
    pub bcc: Vec<String>,
}

impl Recipients {
    /// Returns the addresses in lower case, and each only once.
    fn normalize(self, channel: &Channel) -> Result<Self> {
        let Self { to, cc, bcc } = self;
        ensure!(!to.is_empty(), invalid("recipients.to", "needs an address"));
        ensure!(
            to.len() + cc.len() + bcc.len() <= RECIPIENTS_MAX,
            invalid("recipients", format!("has more than {RECIPIENTS_MAX} addresses"))
        );
        let mut all = Vec::new();
        let mut read = |field: &str, texts: Vec<String>| {
            let start = all.len();
            for text in texts {
                let Some(recipient) = channel.adapter.recipient(&text) else {
                    let text = desk_platform::words::excerpt(&text, 80);
                    return Err(invalid(
                        field,
                        format!("has {text:?}: write it like name@example.com"),
                    ));
                };
                if !all.contains(&recipient.address) {
                    all.push(recipient.address);
                }
            }
            Ok(Vec::from_iter(all.iter().skip(start).cloned()))
        };
        Ok(Self {
            to: read("recipients.to", to)?,
            cc: read("recipients.cc", cc)?,
            bcc: read("recipients.bcc", bcc)?,
        })
    }
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct MailView {
    /// Who gets a reply that names no recipients. Empty for an outsourced agent.
    recipients: Recipients,
    /// Further addresses from its mail, which get a reply only if it names them.
    others: Vec<String>,
    /// False for an outsourced agent, whose replies go to the default recipients.
    may_edit: bool,
    /// What is added to the caller's replies.
    signature: String,
    /// Replies are sent as HTML too.
    is_markdown: bool,
}

/// Returns the last mails that people have written, the newest first.
async fn read_recent(db: &mut Db, conversation: &Conversation) -> Result<Vec<Message>> {
    let sql = "SELECT * FROM message WHERE conversation_id = $1 AND kind IN ('inbound', 'outbound') \
        AND author <> 'bot' ORDER BY position DESC, id DESC LIMIT $2";
    let rows = db.all(sql, args![&conversation.id, MESSAGES_READ]).await?;
    rows.into_iter().map(|row| conversation.decrypt(row)).collect()
}

fn is_genuine(message: &&Message) -> bool {
    let Content { is_automatic, mail, .. } = &message.content;
    !is_automatic
        && mail.as_ref().is_none_or(|it| it.authentication != Some(Authentication::Failed))
}

/// Returns the default recipients and the other addresses. As in a mail program, somebody whom the last mail
/// has left out gets no reply.
async fn find_recipients(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    recent: &[Message],
) -> Result<(Recipients, Vec<String>)> {
    let roles = Roles::of(db, conversation).await?;
    let has = |address: &&String, role| roles.has(&desk.keys, address, role);
    let last = recent.iter().find(is_genuine).and_then(|message| message.content.mail.as_ref());
    let mut cc = Vec::new();
    for address in last.iter().flat_map(|it| it.visible()).filter(|it| has(it, Role::Recipient)) {
        if !cc.contains(address) && cc.len() + 1 < RECIPIENTS_MAX {
            cc.push(address.clone());
        }
    }
    let mut others = Vec::new();
    for headers in recent.iter().filter_map(|message| message.content.mail.as_ref()) {
        let writers = headers.visible().filter(|it| has(it, Role::Writer));
        for address in writers.chain(headers.reply_to.iter().filter(|it| has(it, Role::Named))) {
            if !cc.contains(address) && !others.contains(address) && others.len() < RECIPIENTS_MAX {
                others.push(address.clone());
            }
        }
    }
    let to = vec![conversation.details.sender.address.clone()];
    Ok((Recipients { to, cc, bcc: Vec::new() }, others))
}

fn signature(cx: &Context, conversation: &Conversation, channel: &Channel) -> Result<String> {
    let sign = |user| channel.adapter.signature(user, conversation.language.as_deref());
    cx.principal.user.as_ref().map_or(Ok(String::new()), sign)
}

pub(crate) async fn view(
    cx: &Context,
    db: &mut Db,
    conversation: &Conversation,
    channel: Option<&Channel>,
) -> Result<Option<MailView>> {
    let Some(channel) = channel.filter(|channel| channel.kind == channel::EMAIL) else {
        return Ok(None);
    };
    let may_edit = !cx.principal.is_outsourced();
    let (recipients, others) = match may_edit {
        true => {
            let recent = read_recent(db, conversation).await?;
            find_recipients(cx, db, conversation, &recent).await?
        }
        false => Default::default(),
    };
    Ok(Some(MailView {
        recipients,
        others,
        may_edit,
        // Sending reports the failure, which must not hide the conversation.
        signature: signature(cx, conversation, channel).unwrap_or_default(),
        is_markdown: channel.adapter.to_html("", "").is_some(),
    }))
}

/// Adds the recipients, signature and quotation to a person's reply on any channel.
pub(in crate::conversations) async fn prepare_reply(
    cx: &Context,
    db: &mut Db,
    conversation: &Conversation,
    channel: &Channel,
    chosen: Option<Recipients>,
    content: &mut Content,
) -> Result<()> {
    if channel.kind != channel::EMAIL {
        ensure!(chosen.is_none(), invalid("recipients", "is only for e-mail"));
        return Ok(());
    }
    ensure!(
        chosen.is_none() || !cx.principal.is_outsourced(),
        forbidden("an outsourced agent cannot choose the recipients")
    );
    let recent = read_recent(db, conversation).await?;
    let (usual, _) = find_recipients(cx, db, conversation, &recent).await?;
    let Recipients { to, cc, bcc } = match chosen {
        Some(chosen) => chosen.normalize(channel)?,
        None => usual.clone(),
    };
    let (copied, dropped): (Vec<_>, Vec<_>) =
        usual.cc.iter().partition(|it| to.contains(it) || cc.contains(it));
    for address in dropped {
        participants::exclude(&cx.keys, db, conversation, address).await?;
    }
    for (list, role) in [(&to, Role::Recipient), (&cc, Role::Recipient), (&bcc, Role::Named)] {
        for address in list {
            participants::add(&cx.keys, db, conversation, address, role).await?;
        }
    }
    let signature = signature(cx, conversation, channel)?;
    let answered = recent.iter().filter(is_genuine).find(|message| message.kind == Kind::Inbound);
    // Only those whom the agent has just added get to read a mail that was not sent to them.
    let answered = answered.filter(|message| {
        let visible = Vec::from_iter(message.content.mail.iter().flat_map(|it| it.visible()));
        copied.iter().all(|address| visible.contains(address))
    });
    content.mail = Some(Box::new(Headers {
        to,
        cc,
        bcc,
        html: channel.adapter.to_html(&content.text, &signature),
        signature,
        quoted_id: answered.map(|message| message.id.clone()),
        ..Headers::default()
    }));
    Ok(())
}

/// Returns the zone of the mail's `Date`, or else the customer's, or else UTC.
fn find_zone(desk: &Desk, conversation: &Conversation, quoted: &Content) -> Result<TimeZone> {
    let seconds = quoted.mail.as_ref().and_then(|it| it.utc_offset_s);
    if let Some(offset) = seconds.and_then(|seconds| Offset::from_seconds(seconds).ok()) {
        return Ok(offset.to_time_zone());
    }
    let name = conversation.contact.profile(&desk.keys)?.time_zone;
    Ok(TimeZone::get(&name).unwrap_or(TimeZone::UTC))
}

fn write_date(at: Timestamp, zone: TimeZone) -> Result<String> {
    let time = jiff::Timestamp::from_millisecond(at.as_millis())?.to_zoned_datetime(zone);
    Ok(time.strftime("%F %R %:z").to_string().replace("+00:00", "UTC"))
}

/// Adds the quotation to a mail that is about to be sent, and returns its subject.
pub(crate) async fn complete(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    content: &mut Content,
) -> Result<String> {
    if let Some(headers) = &mut content.mail
        && let Some(id) = &headers.quoted_id
        && let Some(row) = db.one("SELECT * FROM message WHERE id = $1", args![id]).await?
    {
        let Message { content, created_at, .. } = conversation.decrypt(row)?;
        let customer = &conversation.details.sender;
        let customer = || Author { address: customer.address.clone(), name: customer.name.clone() };
        let zone = find_zone(desk, conversation, &content)?;
        headers.quotation = Some(Quotation {
            author: content.mail.and_then(|it| it.from).unwrap_or_else(customer),
            date: write_date(content.sent_at.unwrap_or(created_at), zone)?,
            text: content.text,
        });
    }
    // Whoever fills in a form chooses both its subject and the address.
    let is_from_form = |it: &Message| it.content.mail.as_ref().is_some_and(|it| it.via.is_some());
    let is_hidden = content.is_automatic
        && conversation.kind == channel::EMAIL
        && read_recent(db, conversation).await?.iter().any(is_from_form);
    Ok(if is_hidden { String::new() } else { conversation.details.subject.clone() })
}
