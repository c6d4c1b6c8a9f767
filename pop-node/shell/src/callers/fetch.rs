//! HTTP requests for certificates and reputation scores, each limited in size and time.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::HeaderValue;
use mesh_storage::http::{Reach, client, client_within};
use object_store::client::HttpClient;
use proto::e164::E164;
use serde_json::{Value, json};
use url::Url;

use crate::config::ReputationConfig;

const BODY_BYTES_MAX: usize = 32 << 10;
const URL_BYTES_MAX: usize = 512;
/// Calls wait less, but the result serves later ones.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

async fn exchange(
    client: &HttpClient,
    request: hyper::Request<String>,
    timeout: Duration,
) -> Result<Bytes> {
    let exchange = async {
        let response = client.execute(request.map(Into::into)).await;
        let response = response.map_err(|error| anyhow!("{}", anyhow!(error).root_cause()))?;
        ensure!(response.status().is_success(), "it answered {}", response.status());
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
        Ok(body.map_err(|_| anyhow!("its answer is incomplete, or longer than 32 KiB"))?.to_bytes())
    };
    let late = |_| anyhow!("it did not answer within {} ms", timeout.as_millis());
    tokio::time::timeout(timeout, exchange).await.map_err(late)?
}

pub(super) struct CertificateClient {
    /// For public addresses and `reach`.
    public: HttpClient,
    /// For `reach` alone, if there is one.
    private: Option<HttpClient>,
}

impl CertificateClient {
    pub(super) fn new(reach: &[String]) -> Self {
        let within = |entries| client_within(CERTIFICATE_TIMEOUT, Reach { entries, urls: &[] });
        let all = [reach, &["0.0.0.0/0".into(), "::/0".into()]].concat();
        Self { public: within(&all), private: (!reach.is_empty()).then(|| within(reach)) }
    }

    /// Returns `None` for a URL that must not be fetched. The rules are those of ATIS-1000074 §5.3.1.
    pub(super) fn choose(&self, text: &str) -> Option<&HttpClient> {
        let url = Url::parse(text).ok().filter(|_| text.len() <= URL_BYTES_MAX)?;
        let is_plain = url.query().or(url.fragment()).or(url.password()).is_none();
        match (url.scheme(), url.port_or_known_default()) {
            _ if !is_plain || !url.username().is_empty() => None,
            ("https", Some(443 | 8443)) => Some(&self.public),
            ("http" | "https", _) => self.private.as_ref(),
            _ => None,
        }
    }
}

pub(super) async fn get_certificate(client: &HttpClient, url: &str) -> Result<Bytes> {
    exchange(client, hyper::Request::get(url).body(String::new())?, CERTIFICATE_TIMEOUT).await
}

/// The operator has chosen this URL, so it may lead anywhere.
pub(super) async fn get_own_certificate(url: &str) -> Result<Bytes> {
    get_certificate(&client(CERTIFICATE_TIMEOUT), url).await
}

pub(super) struct ReputationClient {
    client: HttpClient,
    url: String,
    authorization: Option<HeaderValue>,
    pub(super) timeout: Duration,
}

/// Returns the value of the Authorization header.
pub(super) fn read_token(config: &ReputationConfig) -> Result<Option<HeaderValue>> {
    let Some(path) = &config.token_file else { return Ok(None) };
    let read = || anyhow::Ok(format!("Bearer {}", std::fs::read_to_string(path)?.trim()).parse()?);
    read().map(Some).with_context(|| {
        format!("[reputation] token_file {} must hold a token on one line", path.display())
    })
}

impl ReputationClient {
    pub(super) fn new(config: &ReputationConfig) -> Result<Self> {
        Ok(Self {
            client: client(IDLE_TIMEOUT),
            url: config.url.clone(),
            authorization: read_token(config)?,
            timeout: config.timeout(),
        })
    }

    /// Returns 0 for a caller whom the service does not know.
    pub(super) async fn score(&self, tenant: &str, from: &E164, to: &E164) -> Result<u32> {
        let mut request =
            hyper::Request::post(&self.url).header("content-type", "application/json");
        if let Some(value) = &self.authorization {
            request = request.header("authorization", value);
        }
        let body = json!({ "tenant": tenant, "from": from.as_str(), "to": to.as_str() });
        let answer = exchange(&self.client, request.body(body.to_string())?, self.timeout).await?;
        if answer.is_empty() {
            return Ok(0);
        }
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let score = answer.get("score").and_then(Value::as_f64);
        let score = score.filter(|score| (0.0..=100.0).contains(score));
        Ok(score.context("its answer is not JSON with a score from 0 to 100")? as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests only the decision: nothing is looked up or dialled.
    #[tokio::test]
    async fn a_strangers_url_must_be_plain_https() {
        let client = CertificateClient::new(&[]);
        for url in ["https://cr.example/a.pem", "https://cr.example:8443/a.pem"] {
            assert!(client.choose(url).is_some(), "{url}");
        }
        for url in [
            "http://cr.example/a.pem",
            "https://cr.example:22/a.pem",
            "https://cr.example/a.pem?1",
            "https://cr.example/a.pem#1",
            "https://user@cr.example/a.pem",
            "file:///a.pem",
            "a.pem",
            &format!("https://cr.example/{}", "a".repeat(URL_BYTES_MAX)),
        ] {
            assert!(client.choose(url).is_none(), "{url}");
        }
    }
}
