//! Requests to other systems.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use axum::body::Bytes;
use axum::http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use object_store::client::HttpClient;

const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// An error never quotes the URL, which may hold a customer's number.
pub(crate) async fn exchange(
    client: &HttpClient,
    request: Request<String>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes)> {
    let exchange = async {
        let response = client.execute(request.map(Into::into)).await;
        let response = response
            .map_err(|error| anyhow!("it cannot be reached: {}", anyhow!(error).root_cause()))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
        Ok((
            status,
            body.map_err(|_| anyhow!("its answer is incomplete or longer than 2 MiB"))?.to_bytes(),
        ))
    };
    let answer = tokio::time::timeout(timeout, exchange).await.ok();
    answer.with_context(|| format!("it did not answer within {timeout:?}"))?
}
