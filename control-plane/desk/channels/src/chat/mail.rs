//! Sends the replies that a visitor has not seen by e-mail.
//!
//! The visitor may have typed a stranger's address. So only a person's reply causes an e-mail, it has nothing
//! that the visitor wrote, and each address and each channel has a daily limit.

use std::time::Duration;

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use desk_platform::error::Retry;
use desk_platform::jobs::{self, Job};
use desk_platform::language::primary;
use desk_platform::maintenance::restored_at;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, Timestamp, now, telemetry};
use desk_records::conversations::Conversation;
use desk_records::conversations::channel::{self, Channel};
use desk_records::conversations::events::{ChatReplyRetried, MessageSent};
use desk_records::conversations::message::delivery::Deliveries;
use desk_records::conversations::message::{Content, Kind, Message, Status};
use desk_records::ids::ConversationId;
use desk_records::outbox::{self, Mail, Record};
use serde::{Deserialize, Serialize};

use super::visit::Visit;
use super::{Chat, first_name};

const UNSEEN: Duration = Duration::from_mins(2);
const RETRY_PERIOD: Duration = Duration::from_mins(45);
const MAILS_OF_ADDRESS_PER_DAY: i64 = 10;
const MAILS_PER_DAY: u32 = 1_000;
const REPLIES_MAX: i64 = 100;
/// Further files go into the next e-mail, because mail servers refuse large ones.
const FILE_BYTES_MAX: usize = 15 << 20;

/// Returns the subject and the last paragraph. All but the English ones are model-translated.
fn words(language: Option<&str>) -> [&'static str; 2] {
    match primary(language.unwrap_or_default()) {
        "ar" => [
            "ردنا على محادثتك",
            "أُدخل هذا العنوان في المحادثة على موقعنا. للمتابعة، رُدّ على هذه الرسالة. إن لم تكن أنت من كتب إلينا فتجاهلها.",
        ],
        "de" => [
            "Unsere Antwort auf Ihren Chat",
            "Diese Adresse wurde im Chat auf unserer Website angegeben. Sie können auf diese E-Mail antworten. \
             Falls Sie uns nicht geschrieben haben, ignorieren Sie sie bitte.",
        ],
        "es" => [
            "Nuestra respuesta a su chat",
            "Esta dirección se indicó en el chat de nuestro sitio web. Puede responder a este correo. \
             Si no nos ha escrito, ignórelo.",
        ],
        "fr" => [
            "Notre réponse à votre chat",
            "Cette adresse a été indiquée dans le chat de notre site. Vous pouvez répondre à cet e-mail. \
             Si vous ne nous avez pas écrit, ignorez-le.",
        ],
        "id" => [
            "Balasan kami untuk obrolan Anda",
            "Alamat ini diberikan dalam obrolan di situs web kami. Anda dapat membalas email ini. \
             Jika Anda tidak menghubungi kami, abaikan saja.",
        ],
        "ja" => [
            "チャットへのご返信",
            "このアドレスは当社ウェブサイトのチャットで入力されました。このメールにそのまま返信できます。\
             お心当たりがない場合は破棄してください。",
        ],
        "ms" => [
            "Balasan kami untuk sembang anda",
            "Alamat ini diberikan dalam sembang di laman web kami. Anda boleh membalas e-mel ini. \
             Jika anda tidak menghubungi kami, sila abaikannya.",
        ],
        "pt" => [
            "Nossa resposta ao seu chat",
            "Este endereço foi informado no chat do nosso site. Você pode responder a este e-mail. \
             Se você não nos escreveu, ignore-o.",
        ],
        "th" => [
            "คำตอบสำหรับแชทของคุณ",
            "มีผู้ระบุอีเมลนี้ไว้ในแชทบนเว็บไซต์ของเรา คุณตอบกลับอีเมลฉบับนี้ได้ หากคุณไม่ได้ติดต่อเรา โปรดละเว้นอีเมลนี้",
        ],
        "vi" => [
            "Trả lời cuộc trò chuyện của bạn",
            "Địa chỉ này đã được cung cấp trong cuộc trò chuyện trên trang web của chúng tôi. \
             Bạn có thể trả lời email này. Nếu bạn không liên hệ với chúng tôi, vui lòng bỏ qua.",
        ],
        "zh" => [
            "我们对您在线咨询的回复",
            "有人在我们网站的在线客服中留下了这个邮箱。您可以直接回复本邮件。如果不是您本人，请忽略。",
        ],
        _ => [
            "Our reply to your chat",
            "This address was given in the chat on our website. You can answer this e-mail. \
             If you did not write to us, please ignore it.",
        ],
    }
}

/// The bot, or a program with an API token, may repeat what the visitor wrote.
async fn is_user(db: &mut Db, author: &str) -> Result<bool> {
    db.exists("SELECT id FROM account WHERE id = $1", args![author]).await
}

pub(super) async fn schedule(desk: &Desk, db: &mut Db, sent: &MessageSent) -> Result<()> {
    let id = &sent.conversation_id;
    let sql = "SELECT id FROM conversation WHERE id = $1 AND kind = 'chat'";
    if sent.is_note || !db.exists(sql, args![id]).await? || !is_user(db, &sent.author).await? {
        return Ok(());
    }
    let Some(conversation) = Conversation::find(desk, db, id).await? else { return Ok(()) };
    if Visit::of(desk, db, &conversation).await?.reply_address(&conversation).is_some() {
        add_job(desk, db, id, &sent.message_id, now() + UNSEEN).await?;
    }
    Ok(())
}

pub(super) async fn retry(desk: &Desk, db: &mut Db, retried: &ChatReplyRetried) -> Result<()> {
    let ChatReplyRetried { conversation_id, message_id } = retried;
    db.run("DELETE FROM chat_mail WHERE id = $1", args![message_id]).await?;
    add_job(desk, db, conversation_id, message_id, now()).await
}

async fn add_job(
    desk: &Desk,
    db: &mut Db,
    conversation: &ConversationId,
    message: &str,
    run_at: Timestamp,
) -> Result<()> {
    let job = MailReply { message: message.to_owned(), since: now() + UNSEEN };
    jobs::add_at(desk, db, &job, Some(&format!("mail {conversation}")), run_at).await.map(drop)
}

pub(super) async fn delete_old_rows(desk: &Desk) -> Result<()> {
    desk.store.run("DELETE FROM chat_mail WHERE sent_at < $1", args![now() - DAY]).await.map(drop)
}

pub(super) async fn find_mail_channel(desk: &Desk, db: &mut Db, name: &str) -> Result<Channel> {
    let found = Channel::find(desk, db, name).await?;
    let found =
        found.with_context(|| format!("mail_channel is {name:?}, but there is no such channel"))?;
    anyhow::ensure!(
        found.kind == channel::EMAIL,
        "mail_channel is {name:?}, which has the kind {} instead of email",
        found.kind
    );
    Ok(found)
}

/// Fails if the channel has sent as many e-mails as it may.
pub(super) async fn check_daily_limit(db: &mut Db, name: &str, chat: &Chat) -> Result<()> {
    let limit = chat.mails_per_day.unwrap_or(MAILS_PER_DAY);
    let sent = count_mails(db, "channel", name).await?;
    anyhow::ensure!(sent < limit.into(), "the channel has reached its mails_per_day of {limit}");
    Ok(())
}

async fn count_mails(db: &mut Db, column: &str, value: &str) -> Result<i64> {
    let sql = format!(
        "SELECT COUNT(DISTINCT mail_id) FROM chat_mail WHERE {column} = $1 AND sent_at > $2"
    );
    Ok(db.one(&sql, args![value, now() - DAY]).await?.unwrap_or_default())
}

/// Addresses that differ only in dots or a `+tag` often reach one mailbox.
fn mailbox_hash(desk: &Desk, address: &str) -> String {
    let (user, host) = address.split_once('@').unwrap_or_default();
    let user = user.split('+').next().unwrap_or_default().replace('.', "");
    desk.keys.hash("chat mail", &format!("{user}@{}", host.trim_end_matches('.')))
}

/// Sends a reply that is still unseen, together with those that have followed it.
#[derive(Serialize, Deserialize)]
pub(super) struct MailReply {
    message: String,
    /// [`UNSEEN`] after it was queued.
    since: Timestamp,
}

#[async_trait]
impl Job for MailReply {
    const KIND: &str = "chat_mail";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        let mut db = desk.store.write().await?;
        let Some((conversation, mut reply)) = Message::lock(desk, &mut db, &self.message).await?
        else {
            return Ok(());
        };
        match reply.content.deliveries.status() {
            None => {}
            Some(Status::Sending) if reply.kind == Kind::Outbound => {
                let record = Record::Messages(vec![self.message]);
                record.change(desk, &mut db, &Deliveries::interrupt).await?;
                return db.commit().await;
            }
            // If it was seen or withdrawn, `prepare` leaves the other replies of its mail to their own jobs.
            Some(Status::Queued | Status::Sending) => {
                reply.content.deliveries = Deliveries::default();
                conversation.update(&mut db, &reply).await?;
                db.mark_changed(&conversation.id);
            }
            Some(_) => return Ok(()),
        }
        let Some(mail) = self.prepare(desk, &mut db, &conversation).await? else {
            return db.commit().await;
        };
        let attempt = outbox::send(desk, db, mail).await?;
        match attempt.status {
            None | Some(Status::Queued) => {}
            Some(Status::Sent) => {
                telemetry::count_message(&conversation.channel, "mailed");
                set_mailed(desk, &conversation.id).await?;
            }
            Some(_) => telemetry::count_message(&conversation.channel, "failed"),
        }
        attempt.job_result(Retry::SOON)
    }
}

impl MailReply {
    async fn prepare(
        &self,
        desk: &Desk,
        db: &mut Db,
        conversation: &Conversation,
    ) -> Result<Option<Mail>> {
        db.lock("chat mail").await?;
        // These are from an earlier attempt.
        db.run("DELETE FROM chat_mail WHERE mail_id = $1", args![&self.message]).await?;
        let channel = Channel::find(desk, db, &conversation.channel).await?;
        let Some(chat) = channel.as_ref().and_then(Channel::settings::<Chat>) else {
            return Ok(None);
        };
        let address = Visit::of(desk, db, conversation).await?.reply_address(conversation);
        let Some((name, address)) = chat.mail_channel.as_ref().zip(address) else {
            return Ok(None);
        };
        let since = self.since - UNSEEN;
        let mut replies = self.unsent_replies(db, conversation).await?;
        if replies.is_empty() || since <= restored_at(db).await? {
            return Ok(None);
        }
        let recipient = mailbox_hash(desk, &address);
        let channel = async {
            check_daily_limit(db, &conversation.channel, chat).await?;
            anyhow::ensure!(
                count_mails(db, "recipient", &recipient).await? < MAILS_OF_ADDRESS_PER_DAY,
                "this address has had {MAILS_OF_ADDRESS_PER_DAY} e-mails from chats within a day"
            );
            find_mail_channel(desk, db, name).await
        };
        let channel = channel.await;
        let ids = Vec::from_iter(replies.iter().map(|reply| reply.id.clone()));
        if channel.is_ok() {
            let row =
                |id: &String| args![id, &self.message, &conversation.channel, &recipient, now()];
            let rows = ids.iter().map(row).collect();
            db.insert("chat_mail (id, mail_id, channel, recipient, sent_at)", rows).await?;
        }
        let mut others = Vec::from_iter(ids.iter().skip(1).cloned());
        for reply in &mut replies {
            reply.content.deliveries = Deliveries::queued(address.clone());
            reply.content.mailed_with = std::mem::take(&mut others);
            conversation.update(db, reply).await?;
        }
        let [subject, footer] = words(conversation.language.as_deref());
        Ok(Some(Mail {
            id: self.message.clone(),
            record: Record::Messages(ids),
            channel,
            subject: subject.to_owned(),
            content: compose(db, &replies, footer).await?,
            reply_context: String::new(),
            received_at: None,
            since,
            retry_period: UNSEEN + RETRY_PERIOD,
        }))
    }

    /// Returns none if the job's own reply needs no e-mail, because each later one has its own job.
    async fn unsent_replies(
        &self,
        db: &mut Db,
        conversation: &Conversation,
    ) -> Result<Vec<Message>> {
        let messages = conversation.messages(db, (i64::MAX, ""), REPLIES_MAX).await?;
        let mut replies = Vec::<Message>::new();
        let mut bytes = 0;
        for message in messages.into_iter().skip_while(|message| message.id != self.message) {
            // Only this row tells of a reply that 0.4.0 has mailed.
            let sql = "SELECT id FROM chat_mail WHERE id = $1";
            let is_due = message.kind == Kind::Outbound
                && matches!(message.status, Status::Sent | Status::Delivered)
                && message.content.deliveries.status() <= Some(Status::Queued)
                && is_user(db, &message.author).await?
                && !db.exists(sql, args![&message.id]).await?;
            if is_due {
                bytes += message.content.attachments.iter().map(|file| file.size).sum::<usize>();
                if bytes > FILE_BYTES_MAX && !replies.is_empty() {
                    break;
                }
                replies.push(message);
            } else if replies.is_empty() {
                break;
            }
        }
        Ok(replies)
    }
}

async fn set_mailed(desk: &Desk, id: &ConversationId) -> Result<()> {
    let mut db = desk.store.write().await?;
    if let Some(conversation) = Conversation::lock(desk, &mut db, id).await? {
        let mut visit = Visit::of(desk, &mut db, &conversation).await?;
        visit.set_mailed();
        visit.save(desk, &mut db, &conversation).await?;
    }
    db.commit().await
}

async fn compose(db: &mut Db, replies: &[Message], footer: &str) -> Result<Content> {
    let mut content = Content::default();
    let mut last_author = "";
    for Message { author, content: reply, .. } in replies {
        if author != last_author
            && let Some(name) = first_name(db, author).await?
        {
            content.text += &format!("{name}:\n");
        }
        last_author = author;
        content.text += &format!("{}\n\n", reply.text);
        content.attachments.extend(reply.attachments.iter().cloned());
    }
    content.text += &format!("-- \n{footer}\n");
    Ok(content)
}
