//! The requests of the widget.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use desk_platform::changes::ticks;
use desk_platform::error::{
    check_line, check_name, check_text, conflict, invalid, not_found, read_email, refusal, refuse,
};
use desk_platform::events::publish;
use desk_platform::http::limits::{Admission, Rate, client};
use desk_platform::store::args;
use desk_platform::{DAY, Desk, MINUTE, Timestamp, now};
use desk_records::contacts::emails::claim;
use desk_records::conversations::channel::{Channel, Incoming, Receipt, Sender, Target};
use desk_records::conversations::events::PersonRequested;
use desk_records::conversations::lifecycle::outbound;
use desk_records::conversations::message::attachments::Attachment;
use desk_records::conversations::message::{Content, Status};
use desk_records::conversations::{Conversation, inbound, thread_hash};
use desk_records::ids::ConversationId;
use desk_records::inbox::activity::{self, Activity};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use mesh_web::request::{bearer, header, parameter, read_bytes};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::state::ChatState;
use super::uploads::Uploader;
use super::visit::Visit;
use super::{AskAddress, Chat, POLL, find_channel, presence};
use crate::bridge::Author;

const TEXT_CHARS_MAX: usize = 4_000;
const BODY_BYTES_MAX: usize = 32 << 10;
const FILE_BYTES_MAX: usize = 10 << 20;
const NAME_CHARS_MAX: usize = 100;
const PAGE_CHARS_MAX: usize = 500;
/// Of an anonymous visitor's secret, from the visitor's last message.
const SECRET_DAYS: u32 = 30;
const VISITORS_PER_MINUTE: u32 = 300;
/// An office behind one address has many visitors.
const REQUESTS_OF_ADDRESS: Rate = Rate { burst: 300, interval: Duration::from_millis(100) };
const VISITORS_OF_ADDRESS: Rate = Rate { burst: 10, interval: Duration::from_secs(30) };
const FILES_OF_ADDRESS: Rate = Rate { burst: 20, interval: MINUTE };
const REQUESTS_OF_MEMBER: Rate = Rate { burst: 200, interval: Duration::from_millis(500) };
const MESSAGES_OF_VISITOR: Rate = Rate { burst: 60, interval: Duration::from_secs(2) };

struct Visitor {
    channel: Arc<Channel>,
    sender: Sender,
    language: Option<String>,
    thread: String,
    client: String,
}

fn read_member(channel: &Channel, token: &str) -> Result<(Sender, Option<String>)> {
    let key = DecodingKey::from_secret(channel.secret.as_bytes());
    let validation = Validation::new(Algorithm::HS256);
    let decoded = key.and_then(|key| jsonwebtoken::decode::<Author>(token, &key, &validation));
    let Some(author) =
        decoded.ok().filter(|_| !channel.secret.is_empty()).map(|token| token.claims)
    else {
        let fix = "sign it by HS256 with the channel's secret, and give it sub and exp";
        return Err(refuse(
            StatusCode::UNAUTHORIZED,
            "BAD_SIGNATURE",
            "the member's token is wrong or has expired",
            fix,
        ));
    };
    let mut sender = author.to_sender()?;
    sender.member = Some(sender.address.clone());
    sender.address.insert_str(0, "member:");
    Ok((sender, author.language))
}

/// Only the visitor's own messages count, so nothing makes an expired secret valid again.
async fn check_secret_age(desk: &Desk, thread: &str) -> Result<()> {
    let sql = "SELECT MAX(received_at) FROM conversation WHERE thread = $1";
    let last = desk.store.one::<Option<Timestamp>>(sql, args![thread]).await?.flatten();
    ensure!(
        last.is_none_or(|at| now() < at + SECRET_DAYS * DAY),
        refuse(
            StatusCode::UNAUTHORIZED,
            "SECRET_EXPIRED",
            format!("this visitor has not written for {SECRET_DAYS} days"),
            "begin a new chat with a new random secret"
        )
    );
    Ok(())
}

impl Visitor {
    async fn identify(desk: &Desk, head: &Parts) -> Result<Self> {
        let client = client(desk, head);
        let token = bearer(&head.headers).unwrap_or_default();
        let is_anonymous =
            (32..=64).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_hexdigit());
        let throttle = || {
            desk.state::<Admission>()
                .visitors
                .take(format!("requests {client}"), REQUESTS_OF_ADDRESS)
        };
        if is_anonymous {
            throttle()?;
        }
        let channel = find_channel(desk, head.uri.path()).await?;
        let (sender, language) = match is_anonymous {
            true => {
                (Sender { address: desk.keys.hash("visitor", token), ..Sender::default() }, None)
            }
            false => read_member(&channel, token).or_else(|error| throttle().and(Err(error)))?,
        };
        let language = language.or_else(|| parameter(&head.uri, "language"));
        let thread = thread_hash(desk, &channel.name, &sender.address, "");
        if is_anonymous {
            check_secret_age(desk, &thread).await?;
        } else {
            desk.state::<Admission>()
                .visitors
                .take(format!("requests {thread}"), REQUESTS_OF_MEMBER)?;
        }
        Ok(Self { thread, channel, sender, language, client })
    }

    async fn admit(&self, desk: &Desk) -> Result<()> {
        desk.state::<Admission>()
            .visitors
            .take(format!("messages {}", self.thread), MESSAGES_OF_VISITOR)?;
        let sql = "SELECT id FROM conversation WHERE thread = $1 LIMIT 1";
        if self.sender.is_verified || desk.store.exists(sql, args![&self.thread]).await? {
            return Ok(());
        }
        desk.state::<Admission>()
            .visitors
            .take(format!("visitors {}", self.client), VISITORS_OF_ADDRESS)?;
        let chat = self.channel.settings::<Chat>();
        let burst = chat.and_then(|chat| chat.visitors_per_minute).unwrap_or(VISITORS_PER_MINUTE);
        desk.state::<Admission>().visitors.take(
            format!("channel {}", self.channel.name),
            Rate { burst, interval: Duration::from_millis(60_000 / u64::from(burst)) },
        )
    }

    async fn store(self, desk: &Desk, id: String, content: Content) -> Result<Response> {
        check_name("id", &id)?;
        let incoming = Incoming {
            id,
            sender: self.sender,
            content,
            language: self.language,
            ..Incoming::default()
        };
        inbound::receive(desk, &self.channel, incoming).await?;
        presence::record_request(desk, &self.thread);
        Ok(mesh_host::http::json(&"{}"))
    }

    fn chat(&self) -> Result<&Chat> {
        self.channel.settings().ok_or_else(|| not_found("chat"))
    }

    async fn confirm(&self, desk: &Desk, status: Status, at: Timestamp) -> Result<()> {
        let target = Target::Until { address: self.sender.address.clone(), at };
        let receipt = Receipt { target, status, problem: None };
        outbound::apply_receipt(desk, &self.channel.name, &receipt).await.map(drop)
    }
}

/// Sends spaces before the JSON while it waits, by which the widget knows that its server is alive.
pub(super) async fn read(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    let (head, _) = request.into_parts();
    let is_waiting = Arc::new(Notify::new());
    let mut answer = Box::pin(await_change(desk.clone(), head, is_waiting.clone()));
    // A refusal comes before the wait, and so keeps its status.
    tokio::select! {
        answer = &mut answer => return Ok(mesh_host::http::json(&answer?)),
        () = is_waiting.notified() => {}
    }
    let body = stream::unfold(Some((answer, Box::pin(ticks()))), |state| async move {
        let (mut answer, mut ticks) = state?;
        tokio::select! {
            answer = &mut answer => Some((answer.map(|answer| answer.to_string()), None)),
            _ = ticks.next() => Some((Ok(" ".to_owned()), Some((answer, ticks)))),
        }
    });
    let body = body.inspect_err(|error| tracing::warn!("a chat could not be read: {error:#}"));
    let headers = [
        ("content-type", "application/json"),
        ("cache-control", "no-store"),
        // nginx would hold the spaces back.
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(body)).into_response())
}

/// Waits while the state has the version that the widget names.
async fn await_change(desk: Arc<Desk>, head: Parts, is_waiting: Arc<Notify>) -> Result<Value> {
    let desk = &*desk;
    let visitor = Visitor::identify(desk, &head).await?;
    let Visitor { channel, sender, thread, language, .. } = &visitor;
    let language = language.as_deref();
    let chat = visitor.chat()?;
    let mut changes = desk.store.changes.follow([thread.clone()]);
    let end = tokio::time::Instant::now() + POLL;
    loop {
        let at = now();
        let state = ChatState::read(desk, channel, chat, sender, thread, language).await?;
        if state.is_ongoing {
            presence::record_request(desk, thread);
        }
        let version = desk.keys.hash("chat", &serde_json::to_string(&state)?);
        let mut is_typing = false;
        if parameter(&head.uri, "version").as_ref() == Some(&version) {
            // The widget has this state.
            if state.has_undelivered {
                visitor.confirm(desk, Status::Delivered, at).await?;
            }
            let admission = desk.state::<Admission>();
            let _slot = admission.waiting.take("chat", &visitor.client)?;
            is_waiting.notify_one();
            let asks_in = state.asks_at.map_or(POLL, |asks_at| asks_at.since(at).min(POLL));
            let end = end.min(tokio::time::Instant::now() + asks_in);
            match tokio::time::timeout_at(end, changes.recv()).await {
                Ok(Some(change)) if change.kind() == "typing" => is_typing = true,
                Ok(Some(_)) => continue,
                // The widget's next request reads the state again.
                Ok(None) | Err(_) => {}
            }
        }
        return Ok(json!({
            "version": version, "title": chat.title.get(language), "style": chat.style(), "logo": chat.logo,
            "welcome": chat.welcome.as_ref().map(|text| text.get(language)), "is_typing": is_typing, "state": state,
            "file_types": chat.file_types(), "help_centre": chat.help_centre == Some(true),
        }));
    }
}

async fn read_json<T: serde::de::DeserializeOwned>(body: Body) -> Result<T> {
    let body = read_bytes(body, BODY_BYTES_MAX).await.map_err(refusal)?;
    serde_json::from_slice(&body).map_err(|error| invalid("", error))
}

/// What the widget reports besides messages.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Report {
    /// The time of the last message that the open widget shows.
    seen_until: Option<Timestamp>,
    is_typing: bool,
    wants_person: bool,
    page: Option<String>,
    name: String,
    email: Option<String>,
}

pub(super) async fn report(desk: &Desk, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let visitor = Visitor::identify(desk, &head).await?;
    let Report { seen_until, is_typing, wants_person, page, name, email } = read_json(body).await?;
    check_line("name", &name, NAME_CHARS_MAX)?;
    let email = email.map(|email| read_email("email", &email)).transpose()?;
    ensure!(
        email.is_none() || visitor.chat()?.ask_address() != AskAddress::Never,
        invalid("email", "is not asked for in this chat")
    );
    let page = page.as_deref().map(read_page).transpose()?;
    let sql = "SELECT id FROM conversation WHERE thread = $1 \
        ORDER BY CASE WHEN state = 'closed' THEN 1 ELSE 0 END, created_at DESC LIMIT 1";
    let absent = || conflict("NO_CONVERSATION", "this visitor has no chat", "send a message first");
    let id: ConversationId =
        desk.store.one(sql, args![&visitor.thread]).await?.ok_or_else(absent)?;
    if is_typing {
        activity::announce(desk, &id, activity::VISITOR, Activity::Reply);
    }
    if let Some(at) = seen_until {
        visitor.confirm(desk, Status::Read, at).await?;
    }
    if wants_person {
        let mut db = desk.store.write().await?;
        publish(desk, &mut db, PersonRequested { conversation_id: id.clone() }).await?;
        db.commit().await?;
    }
    if page.is_some() || email.is_some() {
        let mut db = desk.store.write().await?;
        let conversation = Conversation::lock(desk, &mut db, &id).await?.ok_or_else(absent)?;
        let mut visit = Visit::of(desk, &mut db, &conversation).await?;
        if let Some(page) = page {
            visit.set_page(page);
        }
        if let Some(email) = &email {
            visit.set_address(email)?;
            claim(desk, &mut db, &conversation.contact, name.trim(), Some(email)).await?;
            conversation.save(&mut db).await?;
        }
        visit.save(desk, &mut db, &conversation).await?;
        db.commit().await?;
    }
    Ok(mesh_host::http::json(&"{}"))
}

/// Leaves out the query and the fragment, which may hold secrets.
fn read_page(text: &str) -> Result<String> {
    let url = url::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| invalid("page", "must be like https://shop.example.com/cart"))?;
    let page = url.origin().ascii_serialization() + url.path();
    Ok(page.chars().take(PAGE_CHARS_MAX).collect())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    /// Chosen by the widget, so that it can send again.
    id: String,
    text: String,
}

pub(super) async fn write(desk: &Desk, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let visitor = Visitor::identify(desk, &head).await?;
    visitor.admit(desk).await?;
    let NewMessage { id, text } = read_json(body).await?;
    check_text("text", text.trim(), TEXT_CHARS_MAX)?;
    visitor.store(desk, id, Content::text(text.trim())).await
}

pub(super) async fn upload(desk: &Desk, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let visitor = Visitor::identify(desk, &head).await?;
    let admission = desk.state::<Admission>();
    let _slot = admission.uploads.take("chat", &visitor.client)?;
    admission.visitors.take(format!("files {}", visitor.client), FILES_OF_ADDRESS)?;
    visitor.admit(desk).await?;
    let bytes = read_bytes(body, FILE_BYTES_MAX).await.map_err(refusal)?;
    ensure!(!bytes.is_empty(), invalid("", "the file is empty"));
    let media_type = header(&head.headers, "Content-Type").map_err(refusal)?.unwrap_or_default();
    let file =
        Attachment::new(&parameter(&head.uri, "name").unwrap_or_default(), media_type, bytes);
    let chat = visitor.chat()?;
    chat.check_file_name(&file.name)?;
    let uploader = match visitor.sender.is_verified {
        true => Uploader::Member(&visitor.thread),
        false => Uploader::Anonymous(&visitor.client),
    };
    chat.charge_upload(desk, &visitor.channel.name, uploader, &file).await?;
    visitor
        .store(desk, parameter(&head.uri, "id").unwrap_or_default(), Content::file("", file))
        .await
}
