//! The text channels. A channel is a document whose `kind` selects an adapter.

mod adapter;
pub(crate) mod bridge;
pub(crate) mod chat;
pub(crate) mod check;
pub(crate) mod email;
mod kannel;
mod line;
mod link;
mod messenger;
mod meta;
mod telegram;
mod twilio;
pub(crate) mod webhook;
mod whatsapp;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::adapter::{Adapter, Incoming, Outgoing, Receipt, Sender, Target, Template};
use self::link::Link;
use crate::Desk;
use crate::access::Scope;
use crate::config::{parse_table, parse_toml};
use crate::conversations::message::TemplateUse;
use crate::documents::{Document, DocumentKind};
use crate::error::{Refusal, check_line, check_name, invalid};
use crate::http::{Api, Context, Empty, List, NoParams};
use crate::language::Text;
use crate::store::Db;

type Parse = fn(toml::Table) -> Result<Box<dyn Adapter>>;

fn adapter<T: Adapter + DeserializeOwned>(table: toml::Table) -> Result<Box<dyn Adapter>> {
    Ok(Box::new(parse_table::<T>(table)?))
}

macro_rules! kinds {
    ($($name:literal => $type:ty),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../presets/channels/", $name, ".toml")), adapter::<$type>)),*]
    };
}

/// The name, the preset and the adapter of each kind.
pub(crate) const KINDS: &[(&str, &str, Parse)] = kinds![
    "chat" => chat::Chat,
    "email" => email::Email,
    "whatsapp" => whatsapp::WhatsApp,
    "messenger" => messenger::Messenger<false>,
    "instagram" => messenger::Messenger<true>,
    "line" => line::Line,
    "telegram" => telegram::Telegram,
    "kannel" => kannel::Kannel,
    "twilio" => twilio::Twilio,
    "api" => bridge::Bridge,
];

const COMMON_KEYS: [&str; 5] = ["kind", "queue", "bot", "greeting", "region"];

#[derive(Deserialize)]
struct CommonKeys {
    kind: String,
    queue: String,
    #[serde(default)]
    bot: bool,
    greeting: Option<Text>,
    #[serde(default)]
    region: String,
}

pub(crate) struct Channel {
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) queue: String,
    /// The bot answers first.
    pub(crate) bot: bool,
    /// Sent when a new conversation goes straight to the queue.
    pub(crate) greeting: Option<Text>,
    pub(crate) adapter: Box<dyn Adapter>,
    region: String,
    secret: String,
}

impl Channel {
    fn parse(name: &str, text: &str, secret: String) -> Result<Self> {
        let (common, own): (toml::Table, toml::Table) = parse_toml::<toml::Table>(text)?
            .into_iter()
            .partition(|(key, _)| COMMON_KEYS.contains(&key.as_str()));
        let CommonKeys { kind, queue, bot, greeting, region } = parse_table(common)?;
        let Some(&(kind, _, parse)) = KINDS.iter().find(|(name, ..)| *name == kind) else {
            let names = Vec::from_iter(KINDS.iter().map(|(name, ..)| *name)).join(", ");
            return Err(invalid("kind", format!("must be one of {names}")));
        };
        let adapter = parse(own).map_err(|mut error| {
            if let Some(Refusal(problem)) = error.downcast_mut()
                && problem.detail.contains("unknown field")
            {
                problem.detail = format!("{}, or `{}`", problem.detail, COMMON_KEYS.join("`, `"));
            }
            error
        })?;
        Ok(Self { name: name.to_owned(), kind, queue, bot, greeting, adapter, region, secret })
    }

    pub(crate) fn open(desk: &Desk, document: &Document) -> Result<Self> {
        Self::parse(&document.name, &document.text, document.secret(desk)?)
    }

    pub(crate) async fn find(desk: &Desk, db: &mut Db, name: &str) -> Result<Option<Self>> {
        let document = Document::find(db, DocumentKind::Channel, name).await?;
        document.map(|document| Self::open(desk, &document)).transpose()
    }

    pub(crate) async fn all(desk: &Desk, db: &mut Db) -> Result<Vec<Self>> {
        let documents = Document::all(db, DocumentKind::Channel).await?;
        documents.iter().map(|document| Self::open(desk, document)).collect()
    }

    pub(crate) const fn link<'a>(&'a self, desk: &'a Desk) -> Link<'a> {
        Link { desk, channel: self }
    }

    fn settings<T: Adapter>(&self) -> Option<&T> {
        let adapter: &dyn std::any::Any = &*self.adapter;
        adapter.downcast_ref()
    }

    /// Returns the text that the customer sees.
    pub(crate) fn render_template(&self, wanted: &TemplateUse) -> Result<String> {
        let mut all = self.adapter.templates().iter();
        let template = all.find(|it| it.name == wanted.name && it.language == wanted.language);
        let text =
            &template.ok_or_else(|| invalid("template", "is not one of the channel's"))?.text;
        let place = |number: usize| format!("{{{{{number}}}}}");
        let count = (1..).take_while(|number| text.contains(&place(*number))).count();
        ensure!(
            wanted.values.len() == count,
            invalid("template.values", format!("must have {count} entries"))
        );
        let mut text = text.clone();
        for (number, value) in (1..).zip(&wanted.values) {
            check_line("template.values", value, 1_000)?;
            ensure!(!value.trim().is_empty(), invalid("template.values", "has an empty entry"));
            text = text.replace(&place(number), value);
        }
        Ok(text)
    }
}

/// `kept_from` is the earlier text, if its secret is kept.
pub(crate) fn check(
    desk: &Desk,
    name: &str,
    text: &str,
    secret: &str,
    kept_from: Option<&str>,
) -> Result<()> {
    let channel = Channel::parse(name, text, String::new())?;
    check_name("queue", &channel.queue)?;
    let servers = channel.adapter.servers();
    for (key, url) in servers.iter().filter(|(key, _)| !["imap", "smtp"].contains(key)) {
        crate::connectors::check_url(key, url)?;
    }
    channel.adapter.validate(secret)?;
    if !servers.is_empty() {
        desk.config.residency.check(name, &channel.region)?;
    }
    // Otherwise an administrator could send a secret that only another one knows to any server.
    let old = kept_from.map(|old| Channel::parse(name, old, String::new())).transpose()?;
    let has_moved =
        old.is_some_and(|old| old.kind != channel.kind || old.adapter.servers() != servers);
    ensure!(!has_moved, invalid("secret", "must be entered again when the server changes"));
    Ok(())
}

pub(crate) async fn register(desk: &Desk, name: &str) -> Result<()> {
    let channel = Channel::find(desk, &mut desk.store.read().await?, name).await?;
    let Some(channel) = channel else { return Ok(()) };
    let registered = channel.adapter.register(&channel.link(desk)).await;
    registered.map_err(|error| error.context(format!("channel {name}")))
}

#[derive(Serialize, JsonSchema)]
struct ChannelInfo {
    name: String,
    kind: &'static str,
    /// An agent can begin a conversation with a telephone number, or with an e-mail address.
    writes_to_numbers: bool,
    writes_to_addresses: bool,
}

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/channels", Scope::Any, "List the text channels", list);
    api.route(
        "POST /v1/channels/{id}/check",
        Scope::Admin,
        "Try a channel at its provider, and say how to connect it",
        check::run_for_api,
    );
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<ChannelInfo>> {
    let channels = Channel::all(&cx, &mut cx.store.read().await?).await?;
    let describe = |Channel { name, kind, adapter, .. }| ChannelInfo {
        name,
        kind,
        writes_to_numbers: adapter.recipient("+12025550100").is_some(),
        writes_to_addresses: adapter.recipient("name@example.com").is_some(),
    };
    Ok(Vec::from_iter(channels.into_iter().map(describe)).into())
}
