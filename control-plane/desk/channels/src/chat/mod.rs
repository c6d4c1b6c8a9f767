//! Web chat. The widget is a page of desk in an iframe, and needs no cookie: a visitor is known by a random
//! secret, or by a token that the website has signed.

pub(crate) mod check;
mod color;
mod mail;
mod presence;
mod state;
mod uploads;
mod visit;
mod visitor;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use desk_platform::error::{invalid, not_found};
use desk_platform::health::Level;
use desk_platform::http::{Api, raw_routes};
use desk_platform::language::Text;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, Lifetime, Restore, Treatment, args};
use desk_platform::{App, Desk, HOUR};
use desk_records::conversations::BOT;
use desk_records::conversations::channel::adapter::{Limits, refused};
use desk_records::conversations::channel::{self, Adapter, Channel, Link, Outgoing};
use desk_records::conversations::public_page::{accepted_languages, word};
use desk_records::personal_data;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::color::Color;

/// How long a widget's request waits for news.
const POLL: Duration = Duration::from_secs(25);
const SECRET_CHARS_MIN: usize = 32;
const PAGE: &str = include_str!("../../../web/dist/chat.html");
const PREVIEW: &str = include_str!("../../../web/dist/preview.html");

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Chat {
    /// The company's name.
    title: Text,
    /// A text before the first message, which is not stored.
    welcome: Option<Text>,
    /// The websites that may show it, such as `https://*.example.com`.
    origins: Vec<String>,
    /// How many anonymous visitors may begin a conversation, on each instance. Default: 300.
    visitors_per_minute: Option<u32>,
    /// The colour of the button, the header and the visitor's messages, as `#rgb` or `#rrggbb`. Default:
    /// `#3b55d9`.
    color: Option<Color>,
    /// The URL of an image. Visitors' browsers fetch it when the chat loads.
    logo: Option<String>,
    /// `left` or `right`. `data-side` overrides it. Default: `right`, or `left` on a right-to-left page.
    side: Option<Side>,
    /// Opens with the [help centre](/manual/knowledge-base/#publish-a-help-centre), whose pages get this chat,
    /// its colour and its logo.
    help_centre: Option<bool>,
    /// `first`, `when_away` or `never`. Without a `mail_channel`, `when_away` asks nothing. Default:
    /// `when_away`.
    ask_address: Option<AskAddress>,
    /// The e-mail channel that sends [unseen replies](/manual/web-chat/#continue-by-e-mail).
    mail_channel: Option<String>,
    /// E-mails with unseen replies within 24 hours, on all instances together. Default: 1,000.
    mails_per_day: Option<u32>,
    /// The extensions that visitors may send, in lower case. `[]` turns uploads off, and `["*"]` allows all.
    /// Default: [pictures, recordings and documents](/manual/web-chat/#limit-and-scan-visitors-files).
    file_types: Option<Vec<String>>,
    /// The files of all anonymous visitors together. Default: 1,000.
    upload_mib_per_day: Option<u32>,
}

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Side {
    Left,
    Right,
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum AskAddress {
    First,
    /// When the queue is closed or has no agent, or a message has had no reply for two minutes.
    WhenAway,
    Never,
}

impl Chat {
    /// Without a `mail_channel`, the widget promises no e-mail.
    fn ask_address(&self) -> AskAddress {
        match self.ask_address.unwrap_or(AskAddress::WhenAway) {
            AskAddress::WhenAway if self.mail_channel.is_none() => AskAddress::Never,
            wanted => wanted,
        }
    }

    fn style(&self) -> Value {
        let color = self.color.unwrap_or(Color::DEFAULT);
        json!({ "color": color.to_string(), "text_color": color.for_text().to_string(), "side": self.side })
    }

    fn logo_origin(&self) -> Option<String> {
        let url = url::Url::parse(self.logo.as_ref()?).ok()?;
        Some(url.origin().ascii_serialization()).filter(|origin| is_origin(origin))
    }
}

/// It becomes part of a content security policy.
fn is_origin(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/.-".contains(&byte));
    is_plain && url::Url::parse(text).is_ok_and(|url| url.origin().ascii_serialization() == text)
}

#[async_trait]
impl Adapter for Chat {
    fn limits(&self) -> Limits {
        Limits { is_idempotent: true, shows_choices: true, ..Limits::DEFAULT }
    }

    fn servers(&self) -> Vec<(&'static str, &str)> {
        Vec::new()
    }

    fn validate(&self, secret: &str) -> Result<()> {
        for origin in &self.origins {
            ensure!(
                is_origin(&origin.replacen("://*.", "://", 1)),
                invalid(
                    "origins",
                    format!("has {origin:?}: write it like https://shop.example.com")
                )
            );
        }
        ensure!(
            self.visitors_per_minute != Some(0),
            invalid("visitors_per_minute", "must be at least 1")
        );
        self.check_file_types()?;
        ensure!(self.mails_per_day != Some(0), invalid("mails_per_day", "must be at least 1"));
        ensure!(
            self.logo.is_none() || self.logo_origin().is_some(),
            invalid("logo", "must be like https://shop.example.com/logo.png")
        );
        let rule = format!(
            "signs the tokens of members, so it must be empty or have at least {SECRET_CHARS_MIN} characters"
        );
        ensure!(secret.is_empty() || secret.len() >= SECRET_CHARS_MIN, invalid("secret", rule));
        Ok(())
    }

    async fn send(&self, _: &Link<'_>, _: &Outgoing<'_>) -> Result<Option<String>> {
        Err(refused("a visitor must write first: use the preview page"))
    }

    async fn probe(&self, _: &Link<'_>) -> Result<String> {
        Ok("desk serves the widget itself".to_owned())
    }

    fn instructions(&self, link: &Link<'_>) -> Vec<String> {
        let (url, name) = (&link.desk.config.url, &link.channel.name);
        vec![
            format!("Try it: {url}/chat/{name}/preview"),
            format!("<script src=\"{url}/widget.js\" data-channel=\"{name}\" async></script>"),
        ]
    }
}

pub(crate) fn register(app: &mut App) {
    app.raw_routes(routes);
    app.routes(staff_routes);
    app.job::<mail::MailReply>();
    app.on(visit::create);
    app.on(mail::schedule);
    app.on(mail::retry);
    app.on(presence::handle_start);
    app.deadlines(|desk, now| Box::pin(presence::handle_deadlines(desk, now)));
    app.periodic("chat mail", HOUR, |desk| Box::pin(mail::delete_old_rows(desk)));
    personal_data::declare(app, visit::Visits);
    // An erasure must not reset the limit of an address.
    app.tables(Treatment::Retained, &[("chat_mail", Restore::Backup, Lifetime::Expires)]);
    let fix = "set the channel's mail_channel to an e-mail channel, or ask_address = \"never\"";
    app.check("web chat", Level::Warning, fix, |desk| Box::pin(check::check_all(desk)));
}

fn staff_routes(api: &mut Api) {
    api.route(
        "GET /v1/conversations/{id}/visitor",
        Scope::Contacts,
        "Show a web chat's visitor: the web page, and where unseen replies are sent",
        visit::show,
    );
}

fn routes() -> Router<Arc<Desk>> {
    raw_routes! {
        "GET /chat.html" => show_unsaved,
        "GET /chat/{name}" => show_page,
        "GET /chat/{name}/preview" => show_page,
        "GET /chat/{name}/style.js" => show_style,
        "GET /chat/{name}/messages" => visitor::read,
        "POST /chat/{name}/messages" => visitor::write,
        "POST /chat/{name}/files" => visitor::upload,
        "POST /chat/{name}/visitor" => visitor::report,
    }
}

async fn find_channel(desk: &Desk, path: &str) -> Result<Arc<Channel>> {
    let name = path.split('/').nth(2).unwrap_or_default();
    let channel = Channel::find_shared(desk, &mut desk.store.read().await?, name).await?;
    channel.filter(|channel| channel.kind == channel::CHAT).ok_or_else(|| not_found("chat"))
}

/// Returns the only part of a user's name that visitors see.
async fn first_name(db: &mut Db, author: &str) -> Result<Option<String>> {
    if author.is_empty() || author == BOT {
        return Ok(None);
    }
    let name: Option<String> =
        db.one("SELECT name FROM account WHERE id = $1", args![author]).await?;
    Ok(name.and_then(|name| Some(name.split_whitespace().next()?.to_owned())))
}

/// It is a script, because a website's content security policy may allow nothing else from desk.
async fn show_style(desk: &Desk, request: Request) -> Result<Response> {
    let (head, _) = request.into_parts();
    let channel = find_channel(desk, head.uri.path()).await?;
    let style = channel.settings::<Chat>().ok_or_else(|| not_found("chat"))?.style();
    let module = format!("export default {style};\n");
    let module = mesh_host::http::respond(StatusCode::OK, "text/javascript; charset=utf-8", module);
    let headers = [
        ("access-control-allow-origin", "*"),
        ("cache-control", "max-age=60"),
        ("cross-origin-resource-policy", "cross-origin"),
    ];
    Ok((headers, module).into_response())
}

/// The page for the preview in a channel's form, which supplies all that it shows.
#[allow(clippy::unused_async, reason = "every handler is")]
async fn show_unsaved(_: &Desk, _: Request) -> Result<Response> {
    let policy =
        "default-src 'self'; img-src 'self' http: https:; base-uri 'none'; frame-ancestors 'self'";
    let page = mesh_host::http::respond(StatusCode::OK, "text/html; charset=utf-8", PAGE);
    Ok(([("content-security-policy", policy)], page).into_response())
}

async fn show_page(desk: &Desk, request: Request) -> Result<Response> {
    let languages = accepted_languages(request.headers());
    let path = request.into_parts().0.uri.path().to_owned();
    let channel = find_channel(desk, &path).await?;
    let chat = channel.settings::<Chat>().ok_or_else(|| not_found("chat"))?;
    let policy = format!(
        "default-src 'self'; img-src 'self' {}; base-uri 'none'; frame-ancestors 'self' {}",
        chat.logo_origin().unwrap_or_default(),
        chat.origins.join(" ")
    );
    let page = if path.split('/').count() > 3 {
        render_preview(&channel.name, &languages)
    } else {
        PAGE.to_owned()
    };
    let page = mesh_host::http::respond(StatusCode::OK, "text/html; charset=utf-8", page);
    let headers = [
        ("content-security-policy", policy.trim()),
        ("cross-origin-resource-policy", "cross-origin"),
    ];
    Ok((headers, page).into_response())
}

/// Writes the test page in the first of the browser's languages that has a translation.
fn render_preview(channel: &str, languages: &[String]) -> String {
    let english = word("preview_heading", Some("en"));
    let is_known =
        |tag: &&str| tag.starts_with("en") || word("preview_heading", Some(*tag)) != english;
    let language = languages.iter().map(String::as_str).find(is_known).unwrap_or("en");
    let mut page = PREVIEW.replace("lang=\"en\"", &format!("lang=\"{language}\""));
    for key in ["preview_title", "preview_heading", "preview_try", "preview_embed"] {
        page = page.replace(&key.to_uppercase(), word(key, Some(language)));
    }
    page.replace("CHANNEL", channel)
}
