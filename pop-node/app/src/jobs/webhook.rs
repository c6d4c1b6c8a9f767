//! Requests to apps: signed, followed through redirects, and tried again under the same key.

use std::time::{Duration, Instant};

use app_core::document;
use app_core::job::{Fault, Method, Reason, Report, Request};
use app_core::sound::{Sound, encode_wav};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::{Position, Url, form_urlencoded};

use super::http::{Answer, Body, Exchange, prefix_url};
use super::{Access, Task, sha256_hex};

/// One try with its redirects may take this long.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const REDIRECTS_MAX: usize = 5;
/// The delays before each retry: while a caller waits, of a notification, and of a voice message.
const AWAITED_PAUSES_S: &[u64] = &[0];
const NOTICE_PAUSES_S: &[u64] = &[1, 5, 30];
const MESSAGE_PAUSES_S: &[u64] = &[1, 5, 30, 60, 300, 600, 900, 1800];

/// A request with all its retries.
pub(super) struct RetriedRequest {
    url: Url,
    /// Parameters for the body.
    params: Vec<(String, String)>,
    body: Option<Body>,
    pub(super) headers: Vec<(&'static str, String)>,
    limit: usize,
    timeout: Duration,
    pauses_s: &'static [u64],
}

pub(super) struct Reply {
    pub(super) answer: Answer,
    redirected_to: Option<Url>,
}

pub(super) async fn fetch(task: &Task, request: &Request) -> Result<Report, Fault> {
    let began = Instant::now();
    let reply = RetriedRequest::of(request).run(task).await;
    metrics::histogram!("pop_app_webhook_seconds").record(began.elapsed().as_secs_f64());
    let Reply { answer, redirected_to } = reply?;
    let xml = match String::from_utf8(answer.body) {
        _ if answer.status == 204 => "<Response/>".to_owned(),
        Ok(xml) => xml,
        // The default of older servers is Latin-1.
        Err(error) => error.into_bytes().into_iter().map(char::from).collect(),
    };
    let url = redirected_to.map_or_else(|| request.url.clone(), remove_input);
    Ok(Report::Document { url, xml })
}

/// A redirect may repeat the query of a GET. A document's URL is saved in capsules and asked again
/// by the next Gather, so it must not keep what the caller typed or said.
fn remove_input(mut url: Url) -> Url {
    let is_input = |pair: &str| {
        ["Digits=", "FinishedOnKey=", "SpeechResult="].into_iter().any(|key| pair.starts_with(key))
    };
    let pairs = url.query().unwrap_or_default().split('&');
    let query = pairs.filter(|pair| !is_input(pair)).collect::<Vec<_>>().join("&");
    url.set_query((!query.is_empty()).then_some(query.as_str()));
    url
}

pub(super) async fn notify(
    task: &Task,
    request: Request,
    sound: Option<Sound>,
) -> Result<(), Fault> {
    let mut retried = RetriedRequest { pauses_s: NOTICE_PAUSES_S, ..RetriedRequest::of(&request) };
    if let Some(sound) = sound {
        // Minutes of sound would hold up the frames of other calls.
        let attached =
            tokio::task::spawn_blocking(move || retried.attach(&encode_wav(&sound))).await;
        retried = attached.map_err(|error| Reason::Recording.because(error))?;
    }
    retried.run(task).await.map(drop)
}

impl RetriedRequest {
    pub(super) fn get(url: Url, limit: usize) -> Self {
        Self {
            url,
            params: Vec::new(),
            body: None,
            headers: Vec::new(),
            limit,
            timeout: ATTEMPT_TIMEOUT,
            pauses_s: AWAITED_PAUSES_S,
        }
    }

    fn of(request: &Request) -> Self {
        let mut retried = Self::get(request.url.clone(), document::BYTES_MAX);
        retried.headers = ["idempotency-key", "i-twilio-idempotency-token"]
            .map(|name| (name, request.key.clone()))
            .into();
        if request.method == Method::Get {
            retried.url.query_pairs_mut().extend_pairs(&request.params);
        } else {
            let form = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(&request.params)
                .finish();
            retried.body =
                Some(Body { kind: "application/x-www-form-urlencoded".into(), bytes: form.into() });
            retried.params.clone_from(&request.params);
        }
        retried
    }

    /// The signature covers the sound by way of its hash.
    fn attach(mut self, wav: &[u8]) -> Self {
        self.params.push(("SoundSha256".into(), sha256_hex(wav)));
        let body = Some(Body::multipart(&self.params, "Sound", wav));
        Self { body, timeout: UPLOAD_TIMEOUT, pauses_s: MESSAGE_PAUSES_S, ..self }
    }

    pub(super) async fn run(&self, task: &Task) -> Result<Reply, Fault> {
        let mut pauses = self.pauses_s.iter();
        loop {
            let tried = tokio::time::timeout(self.timeout, Box::pin(self.follow(task))).await;
            let (may_pass, fault) = match tried {
                Ok(Ok(reply)) => match reply.answer.status.as_u16() {
                    200..300 | 304 => return Ok(reply),
                    status => (
                        matches!(status, 408 | 429 | 500..),
                        Reason::HttpStatus.because(format!("answered {}", reply.answer.status)),
                    ),
                },
                Ok(Err(fault)) => (fault.reason == Reason::Unreachable, fault),
                Err(_) => (
                    true,
                    Reason::Timeout
                        .because(format!("no answer within {} s", self.timeout.as_secs())),
                ),
            };
            match pauses.next() {
                Some(seconds) if may_pass => {
                    tokio::time::sleep(Duration::from_secs(*seconds)).await
                }
                _ => return Err(prefix_url(&self.url, &fault)),
            }
        }
    }

    async fn follow(&self, task: &Task) -> Result<Reply, Fault> {
        let mut url = self.url.clone();
        let mut body = self.body.clone();
        let mut params = self.params.as_slice();
        for hop in 0..=REDIRECTS_MAX {
            let headers = [self.headers.clone(), authenticate(&task.access, &url, params)].concat();
            let exchange = Exchange {
                url: &url,
                access: Some(&task.access),
                headers,
                body: body.clone(),
                limit: self.limit,
            };
            let answer = task.tools.client.exchange(exchange).await?;
            let location = answer.header("location").filter(|_| answer.status.is_redirection());
            let Some(next) = location.and_then(|location| url.join(location).ok()) else {
                return Ok(Reply { answer, redirected_to: (hop > 0).then_some(url) });
            };
            if url.scheme() == "https" && next.scheme() != "https" {
                return Err(Reason::OutOfReach.because("a redirect leaves HTTPS"));
            }
            if matches!(answer.status.as_u16(), 302 | 303) {
                body = None;
                params = &[];
            }
            url = next;
        }
        Err(Reason::Loop.because("more than 5 redirects"))
    }
}

/// Returns headers with the signature over the URL and the sorted form, and the password that the URL may
/// have.
pub(super) fn authenticate(
    access: &Access,
    url: &Url,
    params: &[(String, String)],
) -> Vec<(&'static str, String)> {
    let mut headers = Vec::new();
    if let Some(secret) = access.secrets.first() {
        let mut signed =
            format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterQuery]);
        let mut sorted: Vec<_> = params.iter().collect();
        sorted.sort();
        signed.extend(sorted.into_iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]));
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        headers.push(("x-twilio-signature", STANDARD.encode(hmac::sign(&key, signed.as_bytes()))));
    }
    if !url.username().is_empty() {
        let login = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let login: Vec<u8> = percent_encoding::percent_decode_str(&login).collect();
        headers.push(("authorization", format!("Basic {}", STANDARD.encode(login))));
    }
    headers
}
