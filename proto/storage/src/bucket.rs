//! The client of a bucket: S3, or what speaks it. Endpoint, region and credentials come from the
//! environment that all tools for S3 know.

use std::time::Duration;

use anyhow::{Result, ensure};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};

use crate::http::Connector;

/// A connection on which no byte moves for this long is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The environment variables that supply credentials.
const CREDENTIALS: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];

/// The environment variables that name an endpoint other than Amazon's.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// Asks nothing of the bucket yet.
pub fn open(bucket: &str, retry: RetryConfig) -> Result<AmazonS3> {
    let has = CREDENTIALS.iter().any(|name| std::env::var_os(name).is_some());
    ensure!(
        has,
        "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (and \
             AWS_REGION; AWS_ENDPOINT_URL for providers other than Amazon)"
    );
    let plain = |name: &&&str| std::env::var(name).is_ok_and(|url| url.starts_with("http://"));
    let allowed = std::env::var("AWS_ALLOW_HTTP").is_ok_and(|allow| allow == "true");
    if let Some(name) = ENDPOINTS.iter().find(plain) {
        ensure!(allowed, "{name} does not use TLS: use https://, or set AWS_ALLOW_HTTP=true");
    }
    let builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry);
    Ok(builder.with_http_connector(Connector { timeout: STALL_TIMEOUT }).build()?)
}
