//! The client of a bucket: S3, or what speaks it. Endpoint, region and credentials come from the
//! environment that all tools for S3 know.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};

use crate::http::{Connector, Proxy};

/// A connection on which no byte moves for this long is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The environment variables that supply credentials.
const CREDENTIALS: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
/// The environment variables that name an instance metadata service.
const METADATA: [&str; 2] = ["AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT"];
/// The environment variables that name an endpoint other than the default; the first counts.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

type Environment = BTreeMap<String, String>;

/// Asks nothing of the bucket yet.
pub fn open(bucket: &str, retry: RetryConfig) -> Result<AmazonS3> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let builder = configure(&environment.collect(), is_ec2())?;
    Ok(builder.with_bucket_name(bucket).with_retry(retry).build()?)
}

/// Asks the firmware, because elsewhere the address of the metadata service may be anybody's.
fn is_ec2() -> bool {
    let begins = |path, start| std::fs::read(path).is_ok_and(|text| text.starts_with(start));
    begins("/sys/class/dmi/id/sys_vendor", b"Amazon EC2".as_slice())
        || begins("/sys/hypervisor/uuid", b"ec2")
}

fn configure(environment: &Environment, is_ec2: bool) -> Result<AmazonS3Builder> {
    let first = |names: &[&str]| names.iter().find_map(|name| environment.get(*name));
    let is_true = |name| environment.get(name).is_some_and(|is| is.eq_ignore_ascii_case("true"));
    let has_role = (is_ec2 || first(&METADATA).is_some()) && !is_true("AWS_EC2_METADATA_DISABLED");
    ensure!(
        has_role || first(&CREDENTIALS).is_some(),
        "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (and AWS_REGION; \
         AWS_ENDPOINT_URL for providers other than Amazon); a service reads them from \
         /etc/voxmesh/pop-node.env or control-plane.env"
    );
    for name in ENDPOINTS {
        ensure!(
            is_true("AWS_ALLOW_HTTP")
                || first(&[name]).is_none_or(|url| !url.starts_with("http://")),
            "{name} does not use TLS: use https://, or set AWS_ALLOW_HTTP=true"
        );
    }
    let mut builder = if first(&ENDPOINTS).is_none_or(|url| is_amazon(url)) {
        // A bucket with object lock refuses uploads without a checksum.
        AmazonS3Builder::new().with_checksum_algorithm(Checksum::SHA256)
    } else {
        // Other providers may lack both that header and DeleteObjects.
        AmazonS3Builder::new().with_disable_bulk_delete(true)
    };
    if let Some(url) = first(&METADATA) {
        builder = builder.with_metadata_endpoint(url.trim_end_matches('/'));
    }
    for (name, value) in environment.iter().filter(|(name, _)| name.starts_with("AWS_")) {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder.with_http_connector(Connector {
        tls: None,
        timeout: STALL_TIMEOUT,
        proxy: Proxy::for_buckets,
        reach: None,
    }))
}

fn is_amazon(endpoint: &str) -> bool {
    let is_its = |host: &str| host.trim_end_matches(".cn").ends_with(".amazonaws.com");
    endpoint.parse::<hyper::Uri>().is_ok_and(|url| url.host().is_some_and(is_its))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use http_body_util::BodyExt as _;
    use hyper::body::Incoming;
    use hyper::{Request, Response};
    use object_store::ObjectStoreExt as _;

    use super::*;

    const KEYS: &str = "AWS_ACCESS_KEY_ID=anna AWS_SECRET_ACCESS_KEY=secret AWS_ALLOW_HTTP=true";
    const ROLE: &str = r#"{"AccessKeyId":"of-role","SecretAccessKey":"s","Token":"t",
        "Expiration":"2999-01-01T00:00:00Z"}"#;

    fn environment(text: &str) -> Environment {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.into(), value.into())).collect()
    }

    /// Serves as a bucket without DeleteObjects and as a metadata service. Returns its URL and the head of the
    /// last request.
    async fn serve() -> (String, Arc<Mutex<String>>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let last = Arc::new(Mutex::new(String::new()));
        let seen = last.clone();
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            *seen.lock().unwrap() = format!("{} {:?}", request.method(), request.headers());
            let status = if request.method() == "POST" { 501 } else { 200 };
            let body = if request.uri().path().ends_with("/role") { ROLE } else { "role" };
            async move {
                let _ = request.into_body().collect().await;
                Response::builder().status(status).header("etag", "1").body(body.to_owned())
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let io = hyper_util::rt::TokioIo::new(stream);
                let server = hyper::server::conn::http1::Builder::new();
                tokio::spawn(server.serve_connection(io, service.clone()));
            }
        });
        (url, last)
    }

    /// Configures a client by these variables, but sends its requests to `url`.
    fn client(variables: &str, url: &str) -> AmazonS3 {
        let builder = configure(&environment(variables), false).unwrap();
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        builder.with_endpoint(url).with_bucket_name("b").with_retry(retry).build().unwrap()
    }

    #[tokio::test]
    async fn uploads_to_amazon_have_the_checksum_that_object_lock_requires() {
        let (url, last) = serve().await;
        for (more, has_checksum) in [
            ("", true),
            ("AWS_ENDPOINT_URL=https://s3.eu-west-1.amazonaws.com", true),
            ("AWS_ENDPOINT_URL=https://s3.example", false),
            ("AWS_ENDPOINT_URL=https://s3.example AWS_CHECKSUM_ALGORITHM=sha256", true),
        ] {
            client(&format!("{KEYS} {more}"), &url).put(&"a".into(), "x".into()).await.unwrap();
            let head = last.lock().unwrap();
            assert_eq!(head.contains("\"x-amz-checksum-sha256\""), has_checksum, "{more}");
        }
    }

    #[tokio::test]
    async fn other_providers_need_no_delete_objects() {
        let (url, last) = serve().await;
        client(&format!("{KEYS} AWS_ENDPOINT_URL={url}"), &url).delete(&"a".into()).await.unwrap();
        assert!(last.lock().unwrap().starts_with("DELETE"));
    }

    #[tokio::test]
    async fn the_role_of_an_instance_signs_requests() {
        let (url, last) = serve().await;
        for name in METADATA {
            client(&format!("{name}={url}"), &url).put(&"a".into(), "x".into()).await.unwrap();
            assert!(last.lock().unwrap().contains("Credential=of-role/"), "{name}");
        }
    }

    #[test]
    fn only_an_ec2_instance_does_without_credentials() {
        let is_taken = |variables, is_ec2| configure(&environment(variables), is_ec2).is_ok();
        assert!(is_taken("", true) && !is_taken("", false));
        assert!(!is_taken("AWS_EC2_METADATA_DISABLED=true", true));
    }
}
