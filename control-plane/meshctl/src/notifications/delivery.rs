//! One attempt to hand a message to a webhook or a mail server. No error has the path or the password of a URL.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, Request};
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use mesh_host::diagnosis::notifier::Message;
use meshctl_host::notifications::receiver::{Receiver, smtp_url, web_url};
use object_store::client::HttpRequestBody;
use percent_encoding::percent_decode_str;
use proto::control::NotificationSettings;
use url::{Position, Url};

use super::format::{self, Payload};

type Smtp = AsyncSmtpTransport<Tokio1Executor>;

const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn send(
    settings: &NotificationSettings,
    receiver: &str,
    message: &Message,
) -> Result<()> {
    match Receiver::parse(receiver)? {
        Receiver::Webhook(kind, url) => {
            in_time(request(Method::POST, &url, format::payload(kind, &settings.name, message)))
                .await
        }
        Receiver::Email(address) => in_time(Box::pin(mail(settings, &address, message))).await,
    }
}

pub(super) async fn heartbeat(url: &str) -> Result<()> {
    let empty = Payload { headers: Vec::new(), body: String::new() };
    in_time(request(Method::GET, &web_url(url)?, empty)).await
}

async fn in_time(attempt: impl Future<Output = Result<()>>) -> Result<()> {
    let outcome = tokio::time::timeout(TIMEOUT, attempt).await;
    outcome.unwrap_or_else(|_| Err(anyhow!("no answer within {TIMEOUT:?}")))
}

fn login(url: &Url) -> Option<[String; 2]> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let parts = [url.username(), url.password().unwrap_or_default()];
    (parts != [""; 2]).then(|| parts.map(decode))
}

async fn request(method: Method, url: &Url, payload: Payload) -> Result<()> {
    let uri = format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterQuery]);
    let mut request = Request::builder().method(method).uri(uri).header("user-agent", "voxmesh");
    let login = login(url).map(|login| format!("Basic {}", STANDARD.encode(login.join(":"))));
    for (name, value) in payload.headers.into_iter().chain(login.map(|it| ("authorization", it))) {
        request = request.header(name, value);
    }
    let request = request.body(HttpRequestBody::from(payload.body.into_bytes()))?;
    let response = mesh_storage::http::client(TIMEOUT).execute(request).await;
    let response = response.map_err(|error| match anyhow!(error).root_cause().to_string() {
        why if why.contains("InvalidContentType") => anyhow!("it speaks no TLS on this port"),
        why => anyhow!(why),
    })?;
    ensure!(response.status().is_success(), "it has answered {}", response.status());
    Ok(())
}

async fn mail(settings: &NotificationSettings, to: &str, message: &Message) -> Result<()> {
    let from = settings.from.parse::<Mailbox>().context("the sender is not valid")?;
    let hello = ClientId::Domain(from.email.domain().to_owned());
    let mail = lettre::Message::builder()
        .from(from)
        .to(to.parse::<Mailbox>().context("the address is not valid")?)
        .message_id(None)
        .subject(format::title(&settings.name, message))
        .header(ContentType::TEXT_PLAIN)
        .body(format::text(message))?;
    let url = smtp_url(&settings.smtp_url)?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let mut server = match url.scheme() {
        "smtps" => Smtp::relay(host)?,
        _ if is_local => Smtp::builder_dangerous(host),
        _ => Smtp::starttls_relay(host)?,
    };
    if let Some(port) = url.port() {
        server = server.port(port);
    }
    if let Some([user, password]) = login(&url) {
        server = server.credentials(Credentials::new(user, password));
    }
    let sent = server.hello_name(hello).build::<Tokio1Executor>().send(mail).await;
    sent.map(drop).map_err(|error| anyhow!("{host}: {error}"))
}
